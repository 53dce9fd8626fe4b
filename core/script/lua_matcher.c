/* lua_matcher.c: runs a Lua pattern as a program, with an explicit stack of choice points.
 *
 * Each item of the pattern is one instruction. A literal, '.', a class and a [set] all become a bitmap of bytes. An
 * item is decoded when a match first reaches it, because a malformed item is an error only then. The first
 * MATCHER_PROGRAM_MAX instructions are kept; later ones are decoded at each visit.
 *
 * A pattern has no alternation and no repeated groups, so every match executes the same instructions in the same
 * order. Backtracking therefore restores only the registers: the captures after the choice point are written again.
 *
 *   I1  All work is charged to count_steps(), so that SCRIPT KILL can interrupt a match.
 *   I2  Each choice point on the stack has added one to `complexity`, so the stack cannot overflow. */
#include "core/script/lua_matcher.h"

#include "core/base/attr.h"
#include "core/base/min_max.h"
#include "core/script/lua_compat51.h"

#include <lauxlib.h>
#include <string.h>

enum {
    MATCHER_COMPLEXITY_MAX = 199,
    MATCHER_STEPS = 1 << 17, /* between two interrupt checks */
};

enum opcode {
    OP_ONE,       /* x */
    OP_OPTIONAL,  /* x? */
    OP_STAR,      /* x* */
    OP_PLUS,      /* x+ */
    OP_LAZY,      /* x- */
    OP_OPEN,      /* ( */
    OP_CLOSE,     /* ) */
    OP_POSITION,  /* () */
    OP_REFERENCE, /* %1 */
    OP_BALANCED,  /* %bxy */
    OP_FRONTIER,  /* %f[set] */
    OP_AT_END,    /* a final $ */
    OP_ACCEPT,    /* the end of the pattern */
};

/* ---- sets of bytes ---- */

/* The bits from `first` to `last`, which are in the same word of a byte_set. */
#define BITS(first, last) ((2ULL << (last) % 64) - (1ULL << (first) % 64))
#define LETTERS           (BITS('A', 'Z') | BITS('a', 'z'))

/* The ASCII characters of each class, as in the C locale. Other letters name no class. */
static const uint64_t classes['z' - 'a' + 1][2] = {
    ['a' - 'a'] = {0, LETTERS}, /* NOLINT(misc-redundant-expression) */
    ['c' - 'a'] = {BITS(0, 31), BITS(127, 127)},
    ['d' - 'a'] = {BITS('0', '9'), 0},
    ['l' - 'a'] = {0, BITS('a', 'z')},
    ['p' - 'a'] = {BITS('!', '/') | BITS(':', '?'), BITS('@', '~') & ~LETTERS},
    ['s' - 'a'] = {BITS('\t', '\r') | BITS(' ', ' '), 0},
    ['u' - 'a'] = {0, BITS('A', 'Z')},
    ['w' - 'a'] = {BITS('0', '9'), LETTERS},
    ['x' - 'a'] = {BITS('0', '9'), BITS('A', 'F') | BITS('a', 'f')},
    ['z' - 'a'] = {BITS(0, 0), 0},
};

static bool set_has(const struct byte_set *set, char byte) {
    return set->words[(uint8_t)byte / 64] >> (uint8_t)byte % 64 & 1;
}

static void set_add(struct byte_set *set, char byte) {
    set->words[(uint8_t)byte / 64] |= 1ULL << (uint8_t)byte % 64;
}

static void set_add_range(struct byte_set *set, unsigned first, unsigned last) {
    for (; first <= last; first = (first | 63) + 1)
        set->words[first / 64] |= BITS(first, MIN_OF(last, first | 63));
}

static void set_invert(struct byte_set *set) {
    for (size_t i = 0; i < COUNT_OF(set->words); i++)
        set->words[i] = ~set->words[i];
}

/* Adds what '%' and `name` stand for: a class, its complement if the letter is a capital, or else `name` itself. */
static void set_add_escape(struct byte_set *set, char name) {
    unsigned row = (unsigned)((name | ' ') - 'a');
    if (row >= COUNT_OF(classes) || (classes[row][0] | classes[row][1]) == 0) {
        set_add(set, name);
        return;
    }
    uint64_t complement = name < 'a' ? UINT64_MAX : 0;
    set->words[0] |= classes[row][0] ^ complement;
    set->words[1] |= classes[row][1] ^ complement;
    set->words[2] |= complement;
    set->words[3] |= complement;
}

/* ---- decoding ---- */

static void count_steps(struct lua_matcher *m, ptrdiff_t steps) {
    m->steps_left -= steps;
    if (UNLIKELY(m->steps_left <= 0)) {
        m->steps_left = MATCHER_STEPS;
        lua_compat51_run_hook(m->L);
    }
}

/* The number of bytes before the ']' that closes a set. The first member and an escaped one cannot close it. */
static size_t members_length(struct lua_matcher *m, const char *members) {
    bool is_escaped = false;
    for (size_t len = 0; members[len] != '\0'; len++) {
        if (members[len] == ']' && len > 0 && !is_escaped)
            return len;
        is_escaped = !is_escaped && members[len] == '%';
    }
    return (size_t)luaL_error(m->L, "malformed pattern (missing ']')");
}

/* Decodes the [set] at `item` into the empty `set`, and returns the rest of the pattern. */
static const char *decode_brackets(struct lua_matcher *m, const char *item, struct byte_set *set) {
    bool is_complement = item[1] == '^';
    const char *member = item + 1 + is_complement;
    const char *closing = member + members_length(m, member);
    count_steps(m, closing - member);
    while (member < closing) {
        int len = member[0] == '%' ? 2 : closing - member >= 3 && member[1] == '-' ? 3 : 1;
        if (len == 2)
            set_add_escape(set, member[1]);
        else
            set_add_range(set, (uint8_t)member[0], (uint8_t)member[len - 1]);
        member += len;
    }
    if (is_complement)
        set_invert(set);
    return closing + 1;
}

/* Decodes an item that matches single bytes, with its quantifier. */
static void decode_repetition(struct lua_matcher *m, const char *item, struct matcher_instruction *out) {
    static const uint8_t quantifiers[UINT8_MAX + 1] = {
        ['?'] = OP_OPTIONAL, ['*'] = OP_STAR, ['+'] = OP_PLUS, ['-'] = OP_LAZY};
    if (item[0] == '[')
        out->next = decode_brackets(m, item, &out->set);
    else if (item[0] == '.')
        set_invert(&out->set);
    else if (item[0] == '%')
        set_add_escape(&out->set, *out->next++);
    else
        set_add(&out->set, item[0]);
    out->opcode = quantifiers[(uint8_t)*out->next];
    out->next += out->opcode != OP_ONE;
}

/* Decodes an item that starts with '%'. */
static void decode_escape(struct lua_matcher *m, const char *item, struct matcher_instruction *out) {
    const char *rest = item + 2;
    if (item[1] == '\0') {
        luaL_error(m->L, "malformed pattern (ends with '%%')");
    } else if (item[1] >= '0' && item[1] <= '9') {
        *out = (struct matcher_instruction){.opcode = OP_REFERENCE, .operand = item + 1, .next = rest};
    } else if (item[1] == 'b') {
        if (strnlen(rest, 2) < 2)
            luaL_error(m->L, "unbalanced pattern");
        *out = (struct matcher_instruction){.opcode = OP_BALANCED, .operand = rest, .next = rest + 2};
    } else if (item[1] == 'f') {
        if (*rest != '[')
            luaL_error(m->L, "missing '[' after '%%f' in pattern");
        out->opcode = OP_FRONTIER;
        out->next = decode_brackets(m, rest, &out->set);
    } else {
        decode_repetition(m, item, out);
    }
}

static void decode(struct lua_matcher *m, const char *item, struct matcher_instruction *out) {
    *out = (struct matcher_instruction){.next = item + 1};
    if (item[0] == '\0') {
        out->opcode = OP_ACCEPT;
    } else if (item[0] == '%') {
        decode_escape(m, item, out);
    } else if (item[0] == '(') {
        out->opcode = item[1] == ')' ? OP_POSITION : OP_OPEN;
        out->next += out->opcode == OP_POSITION;
    } else if (item[0] == ')') {
        out->opcode = OP_CLOSE;
    } else if (item[0] == '$' && item[1] == '\0') {
        out->opcode = OP_AT_END;
    } else {
        decode_repetition(m, item, out);
    }
}

/* ---- execution ---- */

struct registers {
    const char *at;   /* in the subject */
    const char *item; /* in the pattern: the next instruction */
    uint32_t unclosed;
    uint8_t slot; /* the index of that instruction in the program, or MATCHER_PROGRAM_MAX if it is not kept */
    uint8_t capture_count;
    uint8_t complexity; /* the parentheses and quantified items that have matched */
};

/* A quantified item that can match in another way. */
struct choice {
    struct registers before; /* `item` is the quantified item, and `at` the end of its latest attempt */
    const char *shortest;    /* the end of its shortest match */
};

struct choices {
    size_t count;
    struct choice items[MATCHER_COMPLEXITY_MAX + 1];
};

static inline const struct matcher_instruction *fetch(struct lua_matcher *m, const struct registers *r) {
    struct matcher_instruction *instruction = &m->program[r->slot];
    if (r->slot >= m->decoded_count) {
        decode(m, r->item, instruction);
        m->decoded_count += r->slot < MATCHER_PROGRAM_MAX;
    }
    return instruction;
}

static inline void advance(struct registers *r, const struct matcher_instruction *done) {
    r->item = done->next;
    r->slot = (uint8_t)(r->slot + (r->slot < MATCHER_PROGRAM_MAX));
}

static inline void add_complexity(struct lua_matcher *m, struct registers *r) {
    if (++r->complexity > MATCHER_COMPLEXITY_MAX)
        luaL_error(m->L, "pattern too complex");
}

static const char *subject_end(const struct lua_matcher *m) {
    return m->subject.ptr + m->subject.len;
}

static bool can_take(const struct lua_matcher *m, const struct byte_set *set, const char *at) {
    return at < subject_end(m) && set_has(set, *at);
}

/* Makes the first attempt of a quantified item, and pushes a choice point if there can be another. */
static inline bool run_quantified(struct lua_matcher *m, struct registers *r,
                                  const struct matcher_instruction *in, struct choices *choices) {
    const char *shortest = r->at + (in->opcode == OP_PLUS);
    if (in->opcode == OP_OPTIONAL) {
        if (!can_take(m, &in->set, r->at))
            return true;
        r->at++;
    } else if (in->opcode != OP_LAZY) {
        while (can_take(m, &in->set, r->at))
            r->at++;
        if (r->at < shortest)
            return false;
        count_steps(m, r->at - shortest);
    }
    if (r->at > shortest || in->opcode == OP_LAZY)
        choices->items[choices->count++] = (struct choice){*r, shortest};
    add_complexity(m, r); /* I2 */
    return true;
}

/* Resumes after the latest quantified item that has another attempt. Returns false if none has. */
static inline bool backtrack(struct lua_matcher *m, struct registers *r, struct choices *choices) {
    for (; choices->count > 0; choices->count--) {
        struct choice *choice = &choices->items[choices->count - 1];
        const struct matcher_instruction *in = fetch(m, &choice->before);
        if (in->opcode == OP_LAZY && !can_take(m, &in->set, choice->before.at))
            continue;
        *r = choice->before;
        r->at += in->opcode == OP_LAZY ? 1 : -1;
        choice->before.at = r->at;
        choices->count -= r->at == choice->shortest;
        if (in->opcode != OP_OPTIONAL) /* an optional item that is left out does not count */
            r->complexity++;
        advance(r, in);
        return true;
    }
    return false;
}

static inline void run_parenthesis(struct lua_matcher *m, struct registers *r, enum opcode opcode) {
    if (opcode == OP_CLOSE) {
        if (r->unclosed == 0)
            luaL_error(m->L, "invalid pattern capture");
        int innermost = 31 - __builtin_clz(r->unclosed);
        m->captures[innermost].end = r->at;
        r->unclosed ^= 1U << innermost;
    } else {
        if (r->capture_count == MATCHER_CAPTURES_MAX)
            luaL_error(m->L, "too many captures");
        r->unclosed |= (uint32_t)(opcode == OP_OPEN) << r->capture_count;
        m->captures[r->capture_count++] = (struct matcher_span){r->at, NULL};
    }
    add_complexity(m, r);
}

/* A position capture has no text, so a reference to it never matches. */
static inline bool run_reference(struct lua_matcher *m, struct registers *r, char digit) {
    unsigned index = (unsigned)(digit - '1');
    if (index >= r->capture_count || (r->unclosed >> index & 1))
        luaL_error(m->L, "invalid capture index");
    struct matcher_span wanted = m->captures[index];
    if (!wanted.end || wanted.end - wanted.begin > subject_end(m) - r->at)
        return false;
    size_t len = (size_t)(wanted.end - wanted.begin);
    count_steps(m, (ptrdiff_t)len / 16);
    r->at += len;
    return memcmp(r->at - len, wanted.begin, len) == 0;
}

/* The length of the text at `from` that the two `delimiters` enclose, with them; 0 if there is none. */
static ptrdiff_t balanced_length(struct lua_matcher *m, const char *from, const char *delimiters) {
    ptrdiff_t available = subject_end(m) - from;
    ptrdiff_t nesting = available > 0 && *from == delimiters[0];
    ptrdiff_t len = nesting;
    for (; nesting > 0 && len < available; len++)
        nesting += from[len] == delimiters[1] ? -1 : from[len] == delimiters[0];
    count_steps(m, len);
    return nesting == 0 ? len : 0;
}

/* Executes one instruction; returns false if it does not match. */
static inline bool run(struct lua_matcher *m, struct registers *r, const struct matcher_instruction *in,
                       struct choices *choices) {
    switch ((enum opcode)in->opcode) {
    case OP_ONE: return can_take(m, &in->set, r->at++);
    case OP_OPTIONAL:
    case OP_STAR:
    case OP_PLUS:
    case OP_LAZY: return run_quantified(m, r, in, choices);
    case OP_OPEN:
    case OP_CLOSE:
    case OP_POSITION: run_parenthesis(m, r, (enum opcode)in->opcode); break;
    case OP_REFERENCE: return run_reference(m, r, *in->operand);
    case OP_BALANCED: {
        ptrdiff_t len = balanced_length(m, r->at, in->operand);
        r->at += len;
        return len > 0;
    }
    case OP_FRONTIER: /* the subject counts as having a zero byte on each side */
        return set_has(&in->set, r->at < subject_end(m) ? *r->at : '\0') &&
               !set_has(&in->set, r->at > m->subject.ptr ? r->at[-1] : '\0');
    case OP_AT_END: return r->at == subject_end(m);
    case OP_ACCEPT: break;
    }
    return true;
}

/* Runs the program at `begin`, and stores the match if there is one. */
static inline bool attempt(struct lua_matcher *m, const char *begin, struct choices *choices) {
    struct registers r = {.at = begin, .item = m->pattern};
    choices->count = 0;
    for (const struct matcher_instruction *in; (in = fetch(m, &r))->opcode != OP_ACCEPT;) {
        count_steps(m, 1); /* I1 */
        if (run(m, &r, in, choices))
            advance(&r, in);
        else if (!backtrack(m, &r, choices))
            return false;
    }
    m->match = (struct matcher_span){begin, r.at};
    m->capture_count = r.capture_count;
    m->unclosed = r.unclosed;
    return true;
}

void lua_matcher_init(struct lua_matcher *m, lua_State *L, struct bytes subject, const char *pattern,
                      bool may_anchor) {
    m->L = L;
    m->subject = subject;
    m->is_anchored = may_anchor && pattern[0] == '^';
    m->pattern = pattern + m->is_anchored;
    m->offset = 0;
    m->steps_left = MATCHER_STEPS;
    m->decoded_count = 0;
}

void lua_matcher_charge(struct lua_matcher *m, size_t steps) {
    count_steps(m, (ptrdiff_t)steps);
}

/* Not inlined, so that the choice points are off the C stack when string.gsub calls a script's function. */
ATTR_NOINLINE bool lua_matcher_next(struct lua_matcher *m) {
    struct choices choices;
    bool is_found = false;
    while (!is_found && m->offset <= m->subject.len) {
        is_found = attempt(m, m->subject.ptr + m->offset, &choices);
        m->offset = m->is_anchored ? SIZE_MAX : m->offset + 1;
    }
    if (is_found)
        m->offset = MAX_OF(m->offset, (size_t)(m->match.end - m->subject.ptr));
    return is_found;
}
