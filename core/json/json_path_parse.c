/* json_path_parse.c: a recursive descent parser for the grammar of RFC 9535, appendix A, with RedisJSON's extensions.
 *
 * It builds the tree of json_path_internal.h. For example, `$.a[?@.n > 1]` becomes
 *
 *     QUERY
 *       CHILDREN: NAME a
 *       CHILDREN: FILTER: GREATER of (QUERY: CHILDREN: NAME n) and (LITERAL 1)
 *
 * The first error moves the parser to the end of the text, so callers need not test for errors. Adding a part may move
 * all other parts, so they are referred to by number.
 *
 * The parser accepts both grammars at once. It notes each construct that only one of them has, and fails if a path uses
 * both kinds.
 *
 * RedisJSON lacks these parts of the RFC: `!`, functions, slices whose step is not positive, unions other than of only
 * names or only indexes, names beyond ASCII after a dot, exponents, most escapes, and blanks other than spaces. */
#include "core/base/num.h"
#include "core/ds/regex.h"
#include "core/json/json_path_internal.h"
#include "core/json/json_string.h"

enum { FILTER_NESTING = 8, PARTS_RESERVED = 8 };

#define EXACT_INT_MAX ((INT64_C(1) << 53) - 1)

enum dialect { ONLY_RFC = 1, ONLY_REDIS = 2 };

struct path_parser {
    struct json_path *path;
    const char *at;
    const char *end;
    const char *error;
    const char *error_at;
    unsigned nesting;
    unsigned dialects; /* enum dialect bits for the constructs seen so far */
};

#define PART(p, number) json_path__part((p)->path, (number))

static void fail(struct path_parser *p, const char *error) {
    if (p->error == NULL) {
        p->error = error;
        p->error_at = p->at;
    }
    p->at = p->end;
}

/* If `is_used`, records that the path has a construct that only this dialect has. */
static inline void note(struct path_parser *p, enum dialect dialect, bool is_used) {
    if (LIKELY(!is_used))
        return;
    p->dialects |= dialect;
    if (p->dialects == (ONLY_RFC | ONLY_REDIS))
        fail(p, "an extension of Redis is mixed with syntax that only RFC 9535 has");
}

static unsigned char peek(const struct path_parser *p) {
    return p->at < p->end ? (unsigned char)*p->at : 0;
}

static bool is_next(const struct path_parser *p, const char *set) {
    return peek(p) != 0 && strchr(set, *p->at) != NULL;
}

static inline bool take(struct path_parser *p, const char *word) {
    size_t len = strlen(word);
    bool is_there = (size_t)(p->end - p->at) >= len && memcmp(p->at, word, len) == 0;
    p->at += is_there ? len : 0;
    return is_there;
}

static bool is_blank(char c) {
    return c <= ' ' && (c == ' ' || c == '\t' || c == '\n' || c == '\r');
}

static inline void skip_blanks(struct path_parser *p) {
    while (p->at < p->end && is_blank(*p->at)) {
        p->path->is_plain = false;
        note(p, ONLY_RFC, *p->at++ != ' ');
    }
}

/* Like take, but also skips the blanks before and after the word. */
static bool take_spaced(struct path_parser *p, const char *word) {
    skip_blanks(p);
    bool is_there = take(p, word);
    skip_blanks(p);
    return is_there;
}

static uint32_t add(struct path_parser *p, struct json_part part) {
    size_t number = p->path->parts.count;
    if (number >= JSON_PATH_PARTS_MAX)
        fail(p, "too many parts");
    DYNARRAY_PUSH(&p->path->parts, part);
    return (uint32_t)number;
}

static uint32_t add_parent(struct path_parser *p, enum json_part_kind kind, uint32_t first) {
    return add(p, (struct json_part){.kind = kind, .first = first});
}

/* Appends `child` to the children of `parent`. *last is the previous child, or 0 for the first, and is updated. */
static void append(struct path_parser *p, uint32_t parent, uint32_t *last, uint32_t child) {
    *(*last != 0 ? &PART(p, *last)->next : &PART(p, parent)->first) = child;
    *last = child;
}

static void nest(struct path_parser *p, unsigned levels) {
    p->nesting += levels;
    if (p->nesting > JSON_PATH_NESTING_MAX)
        fail(p, "nested too deeply");
}

/* ---- strings and numbers; json_path.strings has room for the whole text, so it never moves ---- */

static void put_utf8(struct buf *out, uint32_t code) {
    unsigned more = (unsigned)(code >= 0x80) + (code >= 0x800) + (code >= 0x10000);
    buf_put_char(out, (char)((more != 0 ? 0xff80u >> more : 0) | code >> 6 * more));
    while (more-- > 0)
        buf_put_char(out, (char)(0x80 | (code >> 6 * more & 0x3f)));
}

static void read_escape(struct path_parser *p, char quote, struct buf *out) {
    const char letters[] = {'\\', '/', 'b', 'f', 'n', 'r', 't', quote, '\0'};
    const char bytes[] = {'\\', '/', '\b', '\f', '\n', '\r', '\t', quote};
    uint32_t code;
    size_t len = json_string_read_unicode(bytes_of(p->at, (size_t)(p->end - p->at)), &code);
    p->path->is_plain = false;
    p->at += len != 0 ? len : 1;
    bool is_simple = len == 0 && (peek(p) == '\\' || peek(p) == (unsigned char)quote);
    if (len != 0)
        put_utf8(out, code);
    else if (is_next(p, letters))
        buf_put_char(out, bytes[strchr(letters, *p->at++) - letters]);
    else
        fail(p, "invalid escape");
    note(p, ONLY_RFC, !is_simple);
}

static struct bytes read_string(struct path_parser *p) {
    struct buf *out = &p->path->strings;
    size_t start = out->len;
    char quote = *p->at++;
    while (p->at < p->end && *p->at != quote) {
        if (*p->at == '\\') {
            read_escape(p, quote, out);
            continue;
        }
        buf_put_char(out, *p->at);
        note(p, ONLY_REDIS, (unsigned char)*p->at++ < ' ');
    }
    if (p->at < p->end)
        p->at++;
    else
        fail(p, "expected a closing quote");
    return bytes_of(out->ptr + start, out->len - start);
}

static bool is_digit(unsigned c) {
    return c - '0' <= 9;
}

static uint32_t parse_shorthand(struct path_parser *p) {
    struct buf *out = &p->path->strings;
    const char *start = p->at;
    if (take(p, "*"))
        return add_parent(p, PART_WILDCARD, 0);
    bool is_ascii = true, is_extended = is_digit(peek(p));
    for (;; p->at++) {
        unsigned c = peek(p);
        if (c >= 0x80 || (c | 0x20) - 'a' < 26 || is_digit(c) || c == '_')
            is_ascii &= c < 0x80;
        else if (is_next(p, "-$/:#%+~^`"))
            is_extended = true;
        else
            break;
    }
    p->path->is_plain &= is_ascii;
    struct bytes name = bytes_of(out->ptr + out->len, (size_t)(p->at - start));
    buf_put(out, start, name.len);
    if (name.len == 0)
        fail(p, "expected a name");
    note(p, ONLY_RFC, !is_ascii);
    note(p, ONLY_REDIS, is_extended);
    bool ends_in_tilde = name.len != 0 && name.ptr[name.len - 1] == '~';
    return add(p, (struct json_part){.kind = PART_NAME, .ends_in_tilde = ends_in_tilde, .name = name});
}

/* Reads an integer, or returns JSON_PART_NO_BOUND if there is none. Redis accepts any size, so the digits after the
 * value has passed EXACT_INT_MAX are ignored. */
static int64_t read_index(struct path_parser *p) {
    int64_t index = 0;
    bool is_negative = take(p, "-");
    if (is_negative && !is_digit(peek(p)))
        fail(p, "expected a digit");
    if (!is_digit(peek(p)))
        return JSON_PART_NO_BOUND;
    if (p->end - p->at > 1 && p->at[0] == '0' && is_digit((unsigned char)p->at[1]))
        fail(p, "leading zero");
    for (; is_digit(peek(p)); p->at++)
        index = index > EXACT_INT_MAX ? index : index * 10 + (*p->at - '0');
    p->path->is_plain &= !is_negative;
    note(p, ONLY_REDIS, index > EXACT_INT_MAX || (is_negative && index == 0));
    return is_negative ? -index : index;
}

static bool add_literal(void *ctx, const struct json_token *token) {
    union json_scratch scratch;
    buf_put_bytes(ctx, json_value_view(json_value_from_token(token, &scratch)));
    return true;
}

static uint32_t parse_literal(struct path_parser *p) {
    struct buf *literals = &p->path->literals;
    uint32_t literal = add(p, (struct json_part){.kind = PART_LITERAL, .offset = literals->len});
    if (is_next(p, "\"'")) {
        (void)add_literal(literals, &(struct json_token){.kind = JSON_TOKEN_STRING, .text = read_string(p)});
        return literal;
    }
    struct buf word = {0};
    while (is_digit(peek(p)) || (peek(p) | 0x20u) - 'a' < 26 || is_next(p, ".+-"))
        buf_put_char(&word, *p->at++);
    if (word.len == 0 || json_parse(buf_bytes(&word), add_literal, literals, NULL) != JSON_PARSED)
        fail(p, "expected a value");
    else if (is_digit((unsigned char)word.ptr[word.len - 1])) /* a number; Redis knows no exponent */
        note(p, ONLY_RFC, memchr(word.ptr, 'e', word.len) != NULL || memchr(word.ptr, 'E', word.len) != NULL);
    buf_deinit(&word);
    return literal;
}

/* ---- filters ---- */

static void parse_segments(struct path_parser *p, uint32_t query);
static uint32_t parse_operand(struct path_parser *p);
static uint32_t parse_list(struct path_parser *p, enum json_part_kind kind);

static bool is_value(const struct json_part *part) {
    return part->kind == PART_QUERY ? part->is_singular : part->kind < PART_OR;
}

/* Gives the part a slot for its compiled regular expression, if it needs one. Returns `number`. */
static uint32_t with_pattern(struct path_parser *p, uint32_t number) {
    if (PART(p, number)->kind != PART_MATCH && PART(p, number)->kind != PART_SEARCH)
        return number;
    if (p->path->patterns.count == JSON_PATH_PATTERNS_MAX)
        fail(p, "too many regular expressions");
    PART(p, number)->offset = p->path->patterns.count;
    DYNARRAY_PUSH(&p->path->patterns, (struct json_pattern){0});
    return number;
}

/* Parses the arguments of a function. `parameters` has one letter for each: v for a value, q for a query. */
static uint32_t parse_call(struct path_parser *p, enum json_part_kind kind, const char *parameters) {
    uint32_t call = add_parent(p, kind, 0);
    note(p, ONLY_RFC, true);
    nest(p, 1);
    skip_blanks(p);
    for (uint32_t last = 0; *parameters != '\0'; parameters++) {
        append(p, call, &last, parse_operand(p));
        if (*parameters == 'v' ? !is_value(PART(p, last)) : PART(p, last)->kind != PART_QUERY)
            fail(p, "wrong type of argument");
        if (!take_spaced(p, parameters[1] != '\0' ? "," : ")"))
            fail(p, "wrong number of arguments");
    }
    p->nesting--;
    return with_pattern(p, call);
}

static uint32_t parse_operand(struct path_parser *p) {
    static const struct {
        const char *opening;
        enum json_part_kind kind;
        const char *parameters;
    } functions[] = {
        {"length(", PART_LENGTH, "v"}, {"count(", PART_COUNT, "q"},    {"value(", PART_VALUE, "q"},
        {"match(", PART_MATCH, "vv"},  {"search(", PART_SEARCH, "vv"},
    };
    if (is_next(p, "@$")) {
        uint32_t query = add(p, (struct json_part){.kind = PART_QUERY, .is_absolute = *p->at++ == '$'});
        parse_segments(p, query);
        return query;
    }
    for (size_t i = 0; i < COUNT_OF(functions); i++)
        if (take(p, functions[i].opening))
            return parse_call(p, functions[i].kind, functions[i].parameters);
    return parse_literal(p);
}

static uint32_t parse_comparison(struct path_parser *p, bool is_negated) {
    static const struct {
        const char *word;
        enum json_part_kind kind;
    } operators[] = {
        {"==", PART_EQUAL},         {"!=", PART_EQUAL}, {"=~", PART_SEARCH}, {"<=", PART_LESS_EQUAL},
        {">=", PART_GREATER_EQUAL}, {"<", PART_LESS},   {">", PART_GREATER},
    };
    uint32_t left = parse_operand(p);
    for (size_t i = 0; i < COUNT_OF(operators) && !is_negated; i++) {
        if (!take_spaced(p, operators[i].word))
            continue;
        uint32_t right = parse_operand(p);
        if (PART(p, left)->kind >= PART_OR || PART(p, right)->kind >= PART_OR)
            fail(p, "a test cannot be compared");
        note(p, ONLY_REDIS,
             operators[i].kind == PART_SEARCH || !is_value(PART(p, left)) || !is_value(PART(p, right)));
        PART(p, left)->next = right;
        uint32_t comparison = with_pattern(p, add_parent(p, operators[i].kind, left));
        return operators[i].word[0] == '!' ? add_parent(p, PART_NOT, comparison) : comparison;
    }
    if (PART(p, left)->kind > PART_LITERAL && PART(p, left)->kind < PART_OR)
        fail(p, "expected a comparison");
    note(p, ONLY_REDIS, PART(p, left)->kind == PART_LITERAL);
    return left;
}

static uint32_t parse_basic(struct path_parser *p) {
    bool is_negated = take_spaced(p, "!");
    uint32_t test;
    note(p, ONLY_RFC, is_negated);
    if (take(p, "(")) {
        nest(p, 1);
        test = parse_list(p, PART_OR);
        p->nesting--;
        if (!take_spaced(p, ")"))
            fail(p, "expected ')'");
    } else {
        test = parse_comparison(p, is_negated);
    }
    return is_negated ? add_parent(p, PART_NOT, test) : test;
}

/* Parses operands joined by || (`kind` is PART_OR) or by && (PART_AND). A single operand is returned as it is. */
static uint32_t parse_list(struct path_parser *p, enum json_part_kind kind) {
    uint32_t first = 0;
    uint32_t last = 0;
    do {
        uint32_t item = kind == PART_OR ? parse_list(p, PART_AND) : parse_basic(p);
        *(last != 0 ? &PART(p, last)->next : &first) = item;
        last = item;
    } while (take_spaced(p, kind == PART_OR ? "||" : "&&"));
    return first == last ? first : add_parent(p, kind, first);
}

/* ---- path segments ---- */

static uint32_t parse_selector(struct path_parser *p) {
    if (is_next(p, "\"'"))
        return add(p, (struct json_part){.kind = PART_NAME, .name = read_string(p)});
    if (take(p, "*"))
        return add_parent(p, PART_WILDCARD, 0);
    if (take(p, "?")) {
        nest(p, FILTER_NESTING);
        uint32_t test = parse_list(p, PART_OR);
        p->nesting -= FILTER_NESTING;
        return add_parent(p, PART_FILTER, test);
    }
    struct json_part part = {.kind = PART_INDEX, .start = read_index(p)};
    if (take_spaced(p, ":")) {
        part.kind = PART_SLICE;
        part.end = read_index(p);
        bool has_step = take_spaced(p, ":");
        if (has_step && take(p, "-0"))
            fail(p, "negative zero");
        part.step = has_step ? read_index(p) : 1;
        part.step = part.step != JSON_PART_NO_BOUND ? part.step : 1;
        if (part.step < -EXACT_INT_MAX)
            fail(p, "step out of range");
        note(p, ONLY_RFC, part.step <= 0);
    } else if (part.start == JSON_PART_NO_BOUND) {
        fail(p, "expected a selector");
    }
    return add(p, part);
}

/* Parses one path segment. `has_dot` says that the caller has already taken a dot. */
static uint32_t parse_segment(struct path_parser *p, bool has_dot) {
    uint32_t segment = add_parent(p, has_dot && take(p, ".") ? PART_DESCENDANTS : PART_CHILDREN, 0);
    uint32_t last = 0;
    while (take(p, " ")) {
        p->path->is_plain = false;
        note(p, ONLY_REDIS, true);
    }
    if (!take(p, "[")) {
        append(p, segment, &last, parse_shorthand(p));
        return segment;
    }
    /* A dot before a bracket is an extension, unless json_path_init has added that dot to a legacy path. */
    note(p, ONLY_REDIS,
         has_dot && PART(p, segment)->kind == PART_CHILDREN && !(p->path->is_legacy && segment == 1));
    skip_blanks(p);
    append(p, segment, &last, parse_selector(p));
    for (enum json_part_kind kind = PART(p, last)->kind; take_spaced(p, ",");) {
        append(p, segment, &last, parse_selector(p));
        note(p, ONLY_RFC,
             kind > PART_INDEX || PART(p, last)->kind != kind); /* Redis lists only names or indexes */
    }
    if (!take(p, "]"))
        fail(p, "expected ']'");
    return segment;
}

static void parse_segments(struct path_parser *p, uint32_t query) {
    uint32_t last = 0;
    bool is_singular = true;
    for (skip_blanks(p); peek(p) == '.' || peek(p) == '['; skip_blanks(p)) {
        append(p, query, &last, parse_segment(p, take(p, ".")));
        const struct json_part *selector = PART(p, PART(p, last)->first);
        bool is_simple = PART(p, last)->kind == PART_CHILDREN && selector->next == 0;
        is_singular &= is_simple && selector->kind <= PART_INDEX;
        p->path->is_plain &= is_simple && (selector->kind <= PART_INDEX || selector->kind == PART_WILDCARD);
    }
    PART(p, query)->is_singular = is_singular;
    p->path->last_segment = last;
}

/* The RFC allows blanks between "$" and the first path segment. */
bool json_path_is_legacy(struct bytes text) {
    size_t at = 1;
    if (text.len == 0 || text.ptr[0] != '$')
        return true;
    while (at < text.len && is_blank(text.ptr[at]))
        at++;
    return at < text.len ? text.ptr[at] != '.' && text.ptr[at] != '[' : at != 1;
}

bool json_path_init(struct json_path *path, struct bytes text, struct buf *why) {
    struct buf whole = {0};
    bool is_root = text.len == 1 && (text.ptr[0] == '$' || text.ptr[0] == '.');
    *path = (struct json_path){
        .is_legacy = json_path_is_legacy(text), .is_root = is_root, .is_singular = true, .is_plain = true};
    if (is_root)
        return true;
    if (path->is_legacy) {
        buf_put(&whole, "$.", text.len != 0 && text.ptr[0] == '.' ? 1 : 2);
        buf_put_bytes(&whole, text);
        text = buf_bytes(&whole);
    }
    struct path_parser p = {.path = path, .at = text.ptr + 1, .end = text.ptr + text.len};
    buf_reserve(&path->strings, text.len);
    DYNARRAY_RESERVE(&path->parts, PARTS_RESERVED);
    if (json_string_valid_len(text) != text.len)
        fail(&p, "invalid UTF-8");
    parse_segments(&p, add_parent(&p, PART_QUERY, 0));
    if (p.at != p.end)
        fail(&p, "expected a segment");
    note(&p, ONLY_REDIS, is_blank(p.end[-1]));
    path->is_root = path->last_segment == 0;
    path->is_singular = json_path__part(path, 0)->is_singular;
    for (const char *sign = "(?~+-*/%"; p.error != NULL && p.error_at != p.end && *sign != '\0'; sign++)
        path->may_be_newer |= memchr(text.ptr, *sign, text.len) != NULL;
    if (p.error != NULL)
        buf_printf(why, "%s at position %td", p.error, p.error_at - text.ptr + 1);
    buf_deinit(&whole);
    return p.error == NULL;
}

void json_path_deinit(struct json_path *path) {
    if (path->parts.items == NULL)
        return;
    for (size_t i = 0; i < path->patterns.count; i++) {
        struct json_pattern *pattern = &path->patterns.items[i];
        regex_free(pattern->regex);
        buf_deinit(&pattern->text);
    }
    DYNARRAY_DEINIT(&path->parts);
    buf_deinit(&path->strings);
    buf_deinit(&path->literals);
    DYNARRAY_DEINIT(&path->patterns);
}

size_t json_path_bytes(const struct json_path *path) {
    size_t bytes = path->parts.capacity * sizeof *path->parts.items + path->strings.cap + path->literals.cap +
                   path->patterns.capacity * sizeof *path->patterns.items;
    for (size_t i = 0; i < path->patterns.count; i++)
        bytes += path->patterns.items[i].text.cap + regex_bytes(path->patterns.items[i].regex);
    return bytes;
}

struct bytes json_path_last_name(const struct json_path *path) {
    if (path->is_root)
        return BYTES_NONE;
    const struct json_part *segment = json_path__part(path, path->last_segment);
    const struct json_part *selector = json_path__part(path, segment->first);
    bool is_name = segment->kind == PART_CHILDREN && selector->kind == PART_NAME && selector->next == 0;
    return is_name ? selector->name : BYTES_NONE;
}

/* Only quotes and backslashes are escaped, because RedisJSON reads no other escapes in a path. */
void json_path_put_place(struct buf *out, const struct json_place *place) {
    buf_put_char(out, '$');
    for (const struct json_step *step = place->steps; step < place->steps + place->depth; step++) {
        if (step->name.ptr == NULL) {
            buf_printf(out, "[%u]", step->index);
            continue;
        }
        BUF_PUT_LIT(out, "[\"");
        for (size_t i = 0; i < step->name.len; i++) {
            if (step->name.ptr[i] == '"' || step->name.ptr[i] == '\\')
                buf_put_char(out, '\\');
            buf_put_char(out, step->name.ptr[i]);
        }
        BUF_PUT_LIT(out, "\"]");
    }
}

#undef PART
