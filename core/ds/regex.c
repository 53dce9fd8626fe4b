/* regex.c: implements regex.h with PCRE2. No other file depends on the library.
 *
 * ARGREP's patterns are rewritten into PCRE2's syntax. The rewriter emits only constructs that the dialect has, so a
 * client cannot reach PCRE2's recursion, lookaround or verbs. PCRE2's own match limit starts again at each position of
 * the text, so a callout counts the steps instead. Source of the dialect and the messages: the replies of Redis
 * 8.8.0. */
#include "core/ds/regex.h"

#include "core/base/buf.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>
#include <stdio.h>

enum {
    REPEAT_COUNT_MAX = 255,
    BACKTRACK_KIB_MAX = 16 * 1024,
    KEPT_STEPS_MAX = 1000, /* after a longer search, the memory for backtracking is freed */
};

struct regex {
    pcre2_general_context *allocator;
    pcre2_code *code;
    pcre2_match_context *context;
    pcre2_match_data *match; /* may be NULL */
    size_t bytes;            /* all that it has allocated */
    uint64_t steps_left;
    struct budget *budget; /* of the running search */
    size_t position;       /* the offset in the text at the previous step */
    uint64_t weight;       /* how many steps each step of a search counts as */
};

/* ---- rewriting ---- */

#define INVALID(why) "invalid regular expression: " why

struct rewriter {
    const char *at;
    const char *end;
    struct buf out;
    const char *error;
    unsigned depth;
    unsigned groups;
    unsigned reference_end; /* the greatest back reference plus one */
    bool can_repeat;        /* the output ends with something that PCRE2 can repeat */
    size_t item_at;         /* the offset in `out` at which the last item starts */
    size_t group_at[64];
};

static bool take(struct rewriter *r, const char *text) {
    size_t len = strlen(text);
    if ((size_t)(r->end - r->at) < len || memcmp(r->at, text, len) != 0)
        return false;
    r->at += len;
    return true;
}

static bool is_next(const struct rewriter *r, const char *set) {
    return r->at < r->end && *r->at != '\0' && strchr(set, *r->at) != NULL;
}

static void fail(struct rewriter *r, const char *error) {
    r->error = r->error != NULL ? r->error : error;
    r->at = r->end;
}

static void put_byte(struct rewriter *r, unsigned byte) {
    buf_printf(&r->out, "\\x%02x", byte & 0xff);
}

static void put_operator(struct rewriter *r, const char *text) {
    buf_put_bytes(&r->out, bytes_cstr(text));
    r->can_repeat = false;
}

/* Reads up to `digits_max` digits, saturating above 0xffff. Returns -1 if there is none. */
static int parse_digits(struct rewriter *r, int base, int digits_max) {
    int number = -1;
    for (; digits_max > 0 && is_next(r, base == 10 ? "0123456789" : "0123456789abcdefABCDEF"); digits_max--) {
        int digit = *r->at <= '9' ? *r->at - '0' : (*r->at | 0x20) - 'a' + 10;
        number = number < 0 ? digit : number > 0xffff ? number : number * base + digit;
        r->at++;
    }
    return number;
}

static void rewrite_hex(struct rewriter *r) {
    bool has_braces = take(r, "{");
    int byte = parse_digits(r, 16, has_braces ? 8 : 2);
    if (has_braces && !take(r, "}"))
        fail(r, INVALID("Missing '}'"));
    if (byte > 0xff)
        buf_put_bytes(&r->out, BYTES_LIT("[^\\x00-\\xff]"));
    else
        put_byte(r, byte < 0 ? 0 : (unsigned)byte);
}

static void rewrite_escape(struct rewriter *r) {
    if (r->at == r->end) {
        fail(r, INVALID("Trailing backslash"));
    } else if (is_next(r, "0123456789")) {
        unsigned end = (unsigned)(*r->at++ - '0') + 1;
        r->reference_end = MAX_OF(end, r->reference_end);
        put_byte(r, 0);
    } else if (is_next(r, "dDsSwWtnrfae")) {
        buf_printf(&r->out, "\\%c", *r->at++);
    } else if (is_next(r, "bB<>")) {
        static const char *const forms[] = {"(?:\\b|\\A|\\z)", "(?:(?!\\A|\\z)\\B)", "(?:\\b(?=\\w))",
                                            "(?:\\b(?<=\\w))"};
        static const char letters[] = "bB<>";
        buf_put_bytes(&r->out, bytes_cstr(forms[strchr(letters, *r->at++) - letters]));
    } else if (take(r, "x")) {
        rewrite_hex(r);
    } else if (take(r, "Q")) {
        r->can_repeat = false; /* a repetition after \E repeats nothing */
        while (r->at < r->end && !take(r, "\\E"))
            put_byte(r, (unsigned char)*r->at++);
    } else {
        put_byte(r, (unsigned char)*r->at++);
    }
}

static void rewrite_class_name(struct rewriter *r) {
    static const char *const names[] = {"alnum:]", "alpha:]", "blank:]", "cntrl:]", "digit:]", "graph:]",
                                        "lower:]", "print:]", "punct:]", "space:]", "upper:]", "xdigit:]"};
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        if (take(r, names[i])) {
            buf_printf(&r->out, "[:%s", names[i]);
            return;
        }
    }
    fail(r, INVALID("Unknown character class name"));
}

/* Rewrites a bracket expression, whose "[" has been read. A backslash is literal in it, and so is "]" at the start. */
static void rewrite_bracket(struct rewriter *r) {
    buf_put_bytes(&r->out, take(r, "^") ? BYTES_LIT("[^") : BYTES_LIT("["));
    for (const char *first = r->at; r->at == first || !take(r, "]");) {
        if (r->at == r->end) {
            fail(r, INVALID("Missing ']'"));
            return;
        }
        if (r->end - r->at > 2 && r->at[1] == '-' && r->at[2] != ']') {
            buf_printf(&r->out, "\\x%02x-\\x%02x", (unsigned char)r->at[0], (unsigned char)r->at[2]);
            r->at += 3;
            if ((unsigned char)r->at[-3] > (unsigned char)r->at[-1])
                fail(r, INVALID("Invalid character range"));
        } else if (take(r, "[.") || take(r, "[=")) {
            fail(r, INVALID("Unknown collating element"));
        } else if (take(r, "[:")) {
            rewrite_class_name(r);
        } else if (*r->at == '-' && r->at != first && r->end - r->at > 1 && r->at[1] != ']') {
            fail(r, INVALID("Invalid character range"));
        } else {
            put_byte(r, (unsigned char)*r->at++);
        }
    }
    buf_put_char(&r->out, ']');
}

/* Rewrites what follows "(?": a comment, or flags for a new group or for the rest of the current one. Returns true if a
 * group opens. */
static bool rewrite_extension(struct rewriter *r) {
    if (take(r, "#")) {
        const char *close = memchr(r->at, ')', (size_t)(r->end - r->at));
        r->at = close == NULL ? r->at : close + 1;
        if (close == NULL)
            fail(r, INVALID("Invalid regexp"));
        return false;
    }
    const char *flag = "";
    for (bool is_on = true; is_next(r, "inrU-"); r->at++) {
        is_on = is_on && *r->at != '-';
        flag = *r->at != 'i' ? flag : is_on ? "i" : "-i";
    }
    bool is_group = take(r, ":");
    if (!is_group && !take(r, ")"))
        fail(r, INVALID("Invalid regexp"));
    if (is_group || *flag != '\0')
        buf_printf(&r->out, "(?%s%c", flag, is_group ? ':' : ')');
    return is_group;
}

static void rewrite_open(struct rewriter *r) {
    r->can_repeat = false;
    if (!take(r, "?")) {
        r->groups++;
        put_operator(r, "(?:");
    } else if (!rewrite_extension(r)) {
        return;
    }
    if (r->depth == COUNT_OF(r->group_at))
        fail(r, INVALID("more than 64 nested groups"));
    else
        r->group_at[r->depth++] = r->item_at;
}

/* Rewrites the bounds of a repetition, such as {2,5}, whose "{" has been read. */
static void rewrite_bounds(struct rewriter *r) {
    int least = parse_digits(r, 10, INT32_MAX);
    bool has_comma = take(r, ",");
    int most = has_comma ? parse_digits(r, 10, INT32_MAX) : least;
    if (most >= 0 && least > most)
        fail(r, INVALID("Invalid contents of {}"));
    if (least > REPEAT_COUNT_MAX || most > REPEAT_COUNT_MAX)
        fail(r, INVALID("Maximum repetition in {} larger than 255"));
    if (r->at == r->end)
        fail(r, INVALID("Missing '}'"));
    if (!take(r, "}") || (least < 0 && !has_comma))
        fail(r, INVALID("Invalid contents of {}"));
    buf_printf(&r->out, "{%d,", MAX_OF(least, 0));
    if (most >= 0)
        buf_printf(&r->out, "%d", most);
    buf_put_char(&r->out, '}');
}

/* Puts the last item into a group. */
static void enclose_item(struct rewriter *r) {
    size_t len = r->out.len - r->item_at;
    buf_put(&r->out, "(?:)", 4);
    memmove(r->out.ptr + r->item_at + 3, r->out.ptr + r->item_at, len);
    memcpy(r->out.ptr + r->item_at, "(?:", 3);
}

/* A repetition may follow another one, or nothing. Whether it is lazy does not change which texts match. */
static void rewrite_repetitions(struct rewriter *r) {
    if (!r->can_repeat)
        r->item_at = r->out.len;
    for (bool needs_group = !r->can_repeat; is_next(r, "*+?{"); needs_group = true) {
        if (needs_group)
            enclose_item(r);
        if (take(r, "{"))
            rewrite_bounds(r);
        else
            buf_put_char(&r->out, *r->at++);
        if (!take(r, "?") && is_next(r, "*+"))
            fail(r, INVALID("Invalid use of repetition operators"));
    }
}

static void rewrite_item(struct rewriter *r) {
    char c = *r->at++;
    r->item_at = r->out.len;
    r->can_repeat = true;
    if (c == ')' && r->depth > 0) {
        r->item_at = r->group_at[--r->depth];
        buf_put_char(&r->out, c);
        return;
    }
    switch (c) {
    case '\\': rewrite_escape(r); return;
    case '[': rewrite_bracket(r); return;
    case '(': rewrite_open(r); return;
    case '|': put_operator(r, "|"); return;
    case '.': buf_put_char(&r->out, c); return;
    case '^':
    case '$': buf_printf(&r->out, is_next(r, "*+?{") ? "(?:%c)" : "%c", c); return;
    default: put_byte(r, (unsigned char)c); return;
    }
}

static void rewrite(struct rewriter *r) {
    while (r->at < r->end) {
        if (is_next(r, "*+?{"))
            rewrite_repetitions(r);
        else
            rewrite_item(r);
    }
    if (r->depth > 0)
        fail(r, INVALID("Missing ')'"));
    if (r->reference_end > r->groups + 1)
        fail(r, INVALID("Invalid back reference"));
    if (r->reference_end > 0)
        fail(r, "regular expression backreferences are not supported");
}

/* ---- matching ---- */

static int on_step(pcre2_callout_block *block, void *ctx) {
    struct regex *regex = ctx;
    size_t position = block->current_position;
    uint64_t steps = regex->weight * (1 + (position > regex->position ? position - regex->position : 0));
    regex->position = position;
    if (steps >= regex->steps_left || !budget_spend(regex->budget, (int64_t)steps * REGEX_STEP_WORK))
        return PCRE2_ERROR_CALLOUT;
    regex->steps_left -= steps;
    return 0;
}

/* PCRE2 allocates through these two, so that its memory is part of used_memory. */
static void *pcre_alloc(size_t bytes, void *regex) {
    void *block = mem_alloc(bytes);
    ((struct regex *)regex)->bytes += mem_usable(block);
    return block;
}

static void pcre_free(void *block, void *regex) {
    ((struct regex *)regex)->bytes -= block != NULL ? mem_usable(block) : 0;
    mem_free(block);
}

static struct regex *compile(struct bytes pattern, uint32_t options, char *why_out) {
    options |= PCRE2_AUTO_CALLOUT | PCRE2_DOLLAR_ENDONLY;
    int error;
    PCRE2_SIZE offset;
    PCRE2_UCHAR text[120] = "";
    struct regex *regex = mem_alloc(sizeof *regex);
    *regex = (struct regex){.bytes = sizeof *regex, .weight = 1};
    regex->allocator = pcre2_general_context_create(pcre_alloc, pcre_free, regex);
    pcre2_compile_context *context = pcre2_compile_context_create(regex->allocator);
    regex->code = pcre2_compile((PCRE2_SPTR)(pattern.len != 0 ? pattern.ptr : ""), pattern.len, options,
                                &error, &offset, context);
    pcre2_compile_context_free(context);
    if (regex->code == NULL) {
        regex_free(regex);
        (void)pcre2_get_error_message(error, text, sizeof text);
        snprintf(why_out, REGEX_ERROR_MAX, INVALID("%s"), (const char *)text);
        return NULL;
    }
    regex->context = pcre2_match_context_create(regex->allocator);
    pcre2_set_callout(regex->context, on_step, regex);
    pcre2_set_heap_limit(regex->context, BACKTRACK_KIB_MAX);
    pcre2_set_match_limit(regex->context, UINT32_MAX);
    return regex;
}

struct regex *regex_new(struct bytes pattern, bool is_caseless, char why_out[REGEX_ERROR_MAX]) {
    struct rewriter r = {.at = pattern.ptr, .end = pattern.ptr + pattern.len};
    uint32_t options = PCRE2_DOTALL | PCRE2_NEVER_UTF | (is_caseless ? PCRE2_CASELESS : 0);
    rewrite(&r);
    snprintf(why_out, REGEX_ERROR_MAX, "%s", r.error != NULL ? r.error : "");
    struct regex *regex = r.error != NULL ? NULL : compile(buf_bytes(&r.out), options, why_out);
    buf_deinit(&r.out);
    return regex;
}

/* True if the text after a "(" begins a plain group, a named group or flags. The flag x is refused, because its
 * comments could hide a bracket from is_common_syntax. */
static bool is_common_group(struct rewriter r) {
    if (!take(&r, "?"))
        return !take(&r, "*");
    if (take(&r, "P<") || take(&r, "<"))
        return !is_next(&r, "=!*");
    while (is_next(&r, "imsU-"))
        r.at++;
    return is_next(&r, ":)");
}

/* True if the pattern has only the syntax that regex_new_unicode accepts. Brackets are tracked only so that a pattern
 * such as "[(*]" passes. Every search is limited by its steps, whatever this function accepts. */
static bool is_common_syntax(struct bytes pattern) {
    struct rewriter r = {.at = pattern.ptr, .end = pattern.ptr + pattern.len};
    for (bool is_in_bracket = false; r.at < r.end;) {
        char c = *r.at++;
        if (c == '\\' ? is_next(&r, "0123456789cgkCEGKQRX")
                      : c == '(' && !is_in_bracket && !is_common_group(r))
            return false;
        r.at += c == '\\' && r.at < r.end;
        is_in_bracket = c == '[' || (is_in_bracket && c != ']');
    }
    return true;
}

/* Estimates the steps that compiling takes. With the flag i, PCRE2 looks up the other case of each character in a
 * range, so a range that may extend beyond ASCII is expensive. */
static uint64_t compile_steps(struct bytes pattern) {
    enum { BASE_STEPS = 4096, BYTE_STEPS = 16, WIDE_RANGE_STEPS = 1 << 20 };
    uint64_t steps = BASE_STEPS + BYTE_STEPS * pattern.len;
    bool has_flags = false;
    for (size_t i = 1; i < pattern.len; i++) {
        has_flags = has_flags || (pattern.ptr[i - 1] == '(' && pattern.ptr[i] == '?');
        if (has_flags && pattern.ptr[i - 1] == '-' &&
            (pattern.ptr[i] == '\\' || (pattern.ptr[i] & 0x80) != 0))
            steps += WIDE_RANGE_STEPS;
    }
    return steps;
}

/* Estimates how many steps one callout stands for, because PCRE2 makes no callout within an item. An item with a
 * repetition count may pass that many characters before it fails. For each of them, it scans the members of its
 * brackets that are properties or are not ASCII. Both factors are overestimated here. */
static uint64_t step_weight(struct bytes pattern) {
    enum { TESTS_PER_STEP = 16, COUNT_MAX = 65535 };
    const char *end = pattern.ptr + pattern.len;
    const char *open = pattern.len != 0 ? memchr(pattern.ptr, '[', pattern.len) : NULL;
    const char *close = open != NULL ? memrchr(open, ']', (size_t)(end - open)) : NULL;
    uint64_t members = 1;
    uint64_t repeats = 1;
    for (const char *at = open; close != NULL && at < close; at++)
        members += *at == '\\' || (uint8_t)*at >= 0xc0;
    for (const char *at = pattern.ptr; at < end;) {
        uint64_t count = 0;
        char c = *at++;
        if (c == '\\' && at < end)
            at += end - at > 1 && at[0] == 'x' && at[1] == '{' ? 2 : 1;
        if (c != '{')
            continue;
        for (; at < end && ((*at >= '0' && *at <= '9') || *at == ' ' || *at == '\t') && count <= COUNT_MAX;
             at++)
            count = *at >= '0' ? count * 10 + (uint64_t)(*at - '0') : count;
        repeats = MAX_OF(count, repeats);
    }
    return 1 + members * repeats / TESTS_PER_STEP;
}

struct regex *regex_new_unicode(struct bytes pattern, bool is_whole, uint64_t *steps_left) {
    char why[REGEX_ERROR_MAX];
    struct buf text = {0};
    uint64_t steps = compile_steps(pattern);
    *steps_left -= MIN_OF(steps, *steps_left);
    if (*steps_left == 0 || !is_common_syntax(pattern))
        return NULL;
    BUF_PUT_LIT(&text, "(*ANYCRLF)");
    buf_put_bytes(&text, pattern);
    struct regex *regex = compile(
        buf_bytes(&text), PCRE2_UTF | PCRE2_UCP | (is_whole ? PCRE2_ANCHORED | PCRE2_ENDANCHORED : 0), why);
    buf_deinit(&text);
    if (regex != NULL)
        regex->weight = step_weight(pattern);
    return regex;
}

void regex_free(struct regex *regex) {
    if (regex == NULL)
        return;
    pcre2_match_data_free(regex->match);
    pcre2_match_context_free(regex->context);
    pcre2_code_free(regex->code);
    pcre2_general_context_free(regex->allocator);
    mem_free(regex);
}

size_t regex_bytes(const struct regex *regex) {
    return regex != NULL ? regex->bytes : 0;
}

bool regex_search(struct regex *regex, struct bytes text, uint64_t *steps_left, struct budget *budget) {
    if (regex->match == NULL)
        regex->match = pcre2_match_data_create(1, regex->allocator);
    regex->steps_left = *steps_left;
    regex->budget = budget;
    regex->position = 0;
    int result = pcre2_match(regex->code, (PCRE2_SPTR)(text.len != 0 ? text.ptr : ""), text.len, 0, 0,
                             regex->match, regex->context);
    /* A command may have hundreds of patterns, which must not all keep their memory for backtracking. */
    if (*steps_left - regex->steps_left > KEPT_STEPS_MAX) {
        pcre2_match_data_free(regex->match);
        regex->match = NULL;
    }
    *steps_left = result >= 0 || result == PCRE2_ERROR_NOMATCH ? regex->steps_left : 0;
    return result >= 0;
}

#undef INVALID
