/* cmd_array_grep.c: ARGREP, which searches a range with text predicates.
 *
 * EXACT and MATCH take time in proportion to the element. RE may backtrack, and GLOB may read a long pattern for each
 * element. So those two share a limit on their steps, which grows with the bytes searched. A search that reaches it
 * gets an error.
 *
 * RE matches bytes, and a dot matches a line feed. Unlike in Redis, (?n) is ignored, and over 64 nested groups or large
 * counted repetitions of groups are errors. $ does not match before a zero byte, \xHH follows NOCASE, and an optional
 * anchor is optional. */
#include "core/ds/glob.h"
#include "core/ds/regex.h"
#include "core/handlers/scan_args.h"
#include "core/types/array/cmd_array.h"

#include "core/types/array/errors.def"

enum {
    PREDICATE_COUNT_MAX = 250,
    REGEX_BYTES_MAX = 2048,
    STEPS_PER_BYTE = 256,  /* each byte that GLOB or RE searches adds this many steps */
    SHORT_TEXT_BYTES = 24, /* up to here a plain loop is faster than the setup of memmem */
};

enum kind { KIND_EXACT, KIND_MATCH, KIND_GLOB, KIND_RE, KIND_COUNT };

struct predicate {
    enum kind kind;
    struct bytes pattern;
    struct regex *regex; /* owned */
};

struct search {
    uint64_t limit;
    uint64_t steps_left;   /* 0: the search has failed */
    struct budget *budget; /* the command's */
    bool needs_all;        /* AND: every predicate must match */
    bool has_values;       /* WITHVALUES */
    bool is_caseless;
    struct buf patterns; /* with NOCASE, the patterns of EXACT and MATCH in lower case */
    struct buf folded;   /* with NOCASE, the current element in lower case */
    int count;
    struct predicate *predicates; /* borrowed; room for PREDICATE_COUNT_MAX */
};

/* ---- arguments ---- */

static enum kind kind_of(struct bytes word) {
    static const char *const names[KIND_COUNT] = {"exact", "match", "glob", "re"};
    unsigned kind = 0;
    while (kind < KIND_COUNT && !bytes_is_word(word, names[kind]))
        kind++;
    return (enum kind)kind;
}

static bool add_predicate(struct exec *x, struct search *s, enum kind kind, struct bytes pattern) {
    if (s->count == PREDICATE_COUNT_MAX) {
        resp_errorf(x->out, "ERR too many predicates, maximum is %d", PREDICATE_COUNT_MAX);
        return false;
    }
    if (kind == KIND_RE && pattern.len > REGEX_BYTES_MAX) {
        resp_errorf(x->out, "ERR regular expression is too long, maximum is %d bytes", REGEX_BYTES_MAX);
        return false;
    }
    if (kind == KIND_GLOB && !scan_args_check_pattern(x, pattern))
        return false;
    s->predicates[s->count++] = (struct predicate){.kind = kind, .pattern = pattern};
    return true;
}

static bool parse_flag(struct search *s, struct bytes word) {
    if (bytes_is_word(word, "and") || bytes_is_word(word, "or"))
        s->needs_all = bytes_is_word(word, "and");
    else if (bytes_is_word(word, "withvalues"))
        s->has_values = true;
    else if (bytes_is_word(word, "nocase"))
        s->is_caseless = true;
    else
        return false;
    return true;
}

static bool parse_search(struct exec *x, struct search *s) {
    int i = 4;
    for (; i < x->argc; i++) {
        struct bytes word = x->argv[i];
        enum kind kind = kind_of(word);
        if (parse_flag(s, word))
            continue;
        if (i + 1 == x->argc || (kind == KIND_COUNT && !bytes_is_word(word, "limit")))
            break;
        i++;
        if (!(kind == KIND_COUNT ? cmd_array_arg_limit(x, i, &s->limit)
                                 : add_predicate(x, s, kind, x->argv[i])))
            return false;
    }
    if (i == x->argc && s->count != 0)
        return true;
    resp_err(x->out, REPLY_ERR_SYNTAX);
    return false;
}

/* Parses an index, "-" or "+". "-" gives 0, and "+" gives UINT64_MAX, which stands for the last index. */
static bool parse_bound(struct exec *x, int i, uint64_t *index_out) {
    *index_out = bytes_equal(x->argv[i], BYTES_LIT("+")) ? UINT64_MAX : 0;
    return *index_out != 0 || bytes_equal(x->argv[i], BYTES_LIT("-")) || cmd_array_arg_index(x, i, index_out);
}

static bool compile(struct exec *x, struct predicate *p, bool is_caseless) {
    char why[REGEX_ERROR_MAX];
    if (p->pattern.len == 0) {
        resp_err(x->out, REPLY_ERR_ARRAY_REGEX_EMPTY);
        return false;
    }
    p->regex = regex_new(p->pattern, is_caseless, why);
    if (p->regex == NULL)
        resp_errorf(x->out, "ERR %s", why);
    return p->regex != NULL;
}

/* Appends `text` in lower case, and returns that part of the buffer. */
static struct bytes fold(struct buf *to, struct bytes text) {
    char *folded = buf_room(to, text.len + 1);
    for (size_t i = 0; i < text.len; i++)
        folded[i] = text.ptr[i] >= 'A' && text.ptr[i] <= 'Z' ? (char)(text.ptr[i] - 'A' + 'a') : text.ptr[i];
    buf_commit(to, text.len);
    return bytes_of(folded, text.len);
}

static bool prepare(struct exec *x, struct search *s) {
    size_t bytes = 1;
    for (struct predicate *p = s->predicates; p < s->predicates + s->count; p++) {
        if (p->kind == KIND_RE && !compile(x, p, s->is_caseless))
            return false;
        bytes += p->pattern.len;
    }
    if (!s->is_caseless)
        return true;
    (void)buf_room(&s->patterns, bytes); /* reserved at once, because the predicates point into it */
    for (struct predicate *p = s->predicates; p < s->predicates + s->count; p++)
        if (p->kind == KIND_EXACT || p->kind == KIND_MATCH)
            p->pattern = fold(&s->patterns, p->pattern);
    return true;
}

/* ---- searching ---- */

static bool contains(struct bytes text, struct bytes part) {
    if (part.len == 0)
        return true;
    if (text.len > SHORT_TEXT_BYTES)
        return memmem(text.ptr, text.len, part.ptr, part.len) != NULL;
    for (size_t at = 0; at + part.len <= text.len; at++)
        if (text.ptr[at] == part.ptr[0] && text.ptr[at + part.len - 1] == part.ptr[part.len - 1] &&
            memcmp(text.ptr + at, part.ptr, part.len) == 0)
            return true;
    return false;
}

static bool satisfies(struct search *s, const struct predicate *p, struct bytes text) {
    if (!budget_spend(s->budget, CMD_ELEMENT_WORK + (int64_t)text.len)) {
        s->steps_left = 0;
        return false;
    }
    if (p->kind == KIND_EXACT)
        return bytes_equal(text, p->pattern);
    if (p->kind == KIND_MATCH)
        return contains(text, p->pattern);
    s->steps_left += STEPS_PER_BYTE * (text.len + 1);
    if (p->kind == KIND_RE)
        return regex_search(p->regex, text, &s->steps_left, s->budget);
    int64_t before = budget_spent(s->budget);
    bool is_hit = glob_match_spending(p->pattern, text, s->is_caseless ? GLOB_NOCASE : GLOB_CASE, s->budget);
    uint64_t steps = budget_has_ended(s->budget) ? UINT64_MAX : (uint64_t)(budget_spent(s->budget) - before);
    s->steps_left -= MIN_OF(steps, s->steps_left);
    return is_hit;
}

static bool is_match(struct search *s, struct bytes text) {
    struct bytes folded = text;
    if (s->is_caseless) {
        buf_truncate(&s->folded, 0);
        folded = fold(&s->folded, text);
    }
    for (const struct predicate *p = s->predicates; p < s->predicates + s->count && s->steps_left != 0; p++)
        if (satisfies(s, p, p->kind == KIND_GLOB || p->kind == KIND_RE ? text : folded) != s->needs_all)
            return !s->needs_all;
    return s->needs_all;
}

static void reply_matches(struct exec *x, struct search *s, uint64_t from, uint64_t to) {
    const struct array *a = cmd_array_open_read(x);
    if (a == NULL)
        return;
    char scratch[ARRAY_CELL_TEXT_MAX];
    struct sparse_array_iter it;
    uint64_t last = sparse_array_length(&a->elements) - 1;
    size_t mark = resp_defer(x->out);
    size_t count = 0;
    sparse_array_iter_init(&it, &a->elements, NULL, from == UINT64_MAX ? last : from,
                           to == UINT64_MAX ? last : to);
    while (count < s->limit && s->steps_left != 0 && sparse_array_iter_next(&it)) {
        struct bytes text = array_cell_text(it.cell, scratch);
        if (!is_match(s, text))
            continue;
        if (s->has_values)
            resp_array(x->out, 2);
        cmd_array_reply_index(x, it.index);
        if (s->has_values)
            resp_bulk(x->out, text);
        count++;
    }
    if (s->steps_left != 0) {
        resp_defer_array(x->out, mark, count);
        return;
    }
    resp_undo(x->out, mark);
    resp_err(x->out, REPLY_ERR_ARRAY_SEARCH_STEPS);
}

/* ARGREP key start end (EXACT string | MATCH string | GLOB pattern | RE pattern) ...
 *        [AND | OR] [LIMIT count] [WITHVALUES] [NOCASE] */
void cmd_argrep(struct exec *x) {
    struct predicate predicates[PREDICATE_COUNT_MAX];
    struct search s = {.limit = UINT64_MAX,
                       .steps_left = (uint64_t)exec_work_max(x) / REGEX_STEP_WORK,
                       .budget = exec_budget(x),
                       .predicates = predicates};
    uint64_t from, to;
    if (parse_bound(x, 2, &from) && parse_bound(x, 3, &to) && parse_search(x, &s) && prepare(x, &s))
        reply_matches(x, &s, from, to);
    for (int i = 0; i < s.count; i++)
        regex_free(predicates[i].regex);
    buf_deinit(&s.patterns);
    buf_deinit(&s.folded);
}
