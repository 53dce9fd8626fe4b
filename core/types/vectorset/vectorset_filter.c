/* vectorset_filter.c: compiles an expression to postfix order with a stack of operators, and evaluates it with a stack
 * of values. Neither recurses. For example, `.year > 1980 and .rating > 7` becomes the terms `.year 1980 > .rating 7 >
 * and`.
 *
 * An attribute is parsed only until it has given all members that the expression names. Their texts and list items are
 * appended to those of the expression's literals, so a text or list is an offset and a length, wherever it comes
 * from.
 *
 * The operators, from the highest precedence, are: not; **; * / %; + -; the comparisons and `in`; and; or. A name may
 * contain a minus sign, and a backslash stays in its literal. 0, null and the empty text are false, and JSON's true is
 * 1. `in` finds an item of a list, or a part of a text. == and != compare two texts byte by byte; otherwise a text
 * counts as the number that it spells, or as 0. A member that contains an object never matches.
 *
 * Unlike in Redis, \u escapes in attributes are decoded, and an attribute must be valid UTF-8 and strict JSON as far as
 * it is parsed. `not not x` and `(x == null)` are accepted, and `1 1 +` is not. */
#include "core/types/vectorset/vectorset_filter.h"

#include "core/base/buf.h"
#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/json/json_parse.h"

#include <ctype.h>
#include <math.h>

enum { PARSE_WORK = 200, BYTE_WORK = 4, TERM_WORK = 8, CONVERSION_WORK = 50, GROWTH_MIN_BYTES = 256 };

enum value_kind { KIND_ABSENT, KIND_NULL, KIND_NUMBER, KIND_TEXT, KIND_LIST };

struct value {
    enum value_kind kind;
    double number;  /* 0 unless it is a number */
    size_t at, len; /* of a text in `texts`, or of a list in `items` */
};

enum op {
    OP_LITERAL,
    OP_MEMBER,
    OP_OPEN,
    OP_CLOSE,
    OP_NOT,
    OP_OR,
    OP_AND,
    OP_EQ,
    OP_NE,
    OP_LT,
    OP_LE,
    OP_GT,
    OP_GE,
    OP_IN,
    OP_ADD,
    OP_SUBTRACT,
    OP_MULTIPLY,
    OP_DIVIDE,
    OP_REMAINDER,
    OP_POWER,
};

struct symbol {
    const char *text;
    enum op op;
    int precedence;
};

/* The first match wins, so a longer symbol comes before any that is a prefix of it: "<=" before "<". */
static const struct symbol symbols[] = {
    {"(", OP_OPEN, 0},     {")", OP_CLOSE, 0},      {"or", OP_OR, 1},       {"||", OP_OR, 1},
    {"and", OP_AND, 2},    {"&&", OP_AND, 2},       {"==", OP_EQ, 3},       {"!=", OP_NE, 3},
    {"<=", OP_LE, 3},      {">=", OP_GE, 3},        {"<", OP_LT, 3},        {">", OP_GT, 3},
    {"in", OP_IN, 3},      {"+", OP_ADD, 4},        {"-", OP_SUBTRACT, 4},  {"**", OP_POWER, 6},
    {"*", OP_MULTIPLY, 5}, {"/", OP_DIVIDE, 5},     {"%", OP_REMAINDER, 5}, {"not", OP_NOT, 7},
    {"!", OP_NOT, 7},      {"null", OP_LITERAL, 0},
};

struct term {
    enum op op;
    size_t member;      /* OP_MEMBER: the index in `members` */
    struct value value; /* OP_LITERAL */
};

struct member {
    struct value name, value;
};

struct vectorset_filter {
    struct DYNARRAY(struct term) terms;     /* in postfix order */
    struct DYNARRAY(struct member) members; /* the members that the expression names */
    struct DYNARRAY(uint16_t) by_name;      /* indexes into `members`, sorted by name */
    struct buf texts;                       /* the bytes of all texts; grows only through try_put */
    struct buf items;                    /* the struct value items of all lists; grows only through try_put */
    struct DYNARRAY(struct value) stack; /* reserved for one value per term; `depth` is its height */
    size_t literal_texts, literal_items; /* the bytes of `texts` and `items` that belong to the expression */

    bool has_failed;

    /* While an attribute is evaluated. */
    struct member *current;  /* the member whose value is being read, or NULL */
    size_t missing_count;    /* the members that the attribute has not given yet */
    size_t next_term, depth; /* where a paused evaluation continues; 0 between attributes */
    int64_t work;
};

/* Appends to a buffer whose size the client controls. Without memory, it sets has_failed and returns false. */
static bool try_put(struct vectorset_filter *filter, struct buf *to, struct bytes data) {
    if (!filter->has_failed && to->cap - to->len < data.len) {
        size_t cap = 2 * to->len + data.len + GROWTH_MIN_BYTES;
        char *grown = mem_try_realloc(to->ptr, cap);
        filter->has_failed = grown == NULL;
        if (grown != NULL)
            *to = (struct buf){.ptr = grown, .len = to->len, .cap = cap};
    }
    if (!filter->has_failed)
        buf_put_bytes(to, data);
    return !filter->has_failed;
}

bool vectorset_filter_has_failed(const struct vectorset_filter *filter) {
    return filter->has_failed;
}

static struct value new_text(struct vectorset_filter *filter, struct bytes text) {
    text.len = try_put(filter, &filter->texts, text) ? text.len : 0;
    return (struct value){.kind = KIND_TEXT, .at = filter->texts.len - text.len, .len = text.len};
}

static struct bytes text_of(const struct vectorset_filter *filter, struct value value) {
    return value.len != 0 ? bytes_of(filter->texts.ptr + value.at, value.len) : BYTES_LIT("");
}

static struct value new_number(double number) {
    return (struct value){.kind = KIND_NUMBER, .number = number};
}

static struct value new_list(const struct vectorset_filter *filter) {
    return (struct value){.kind = KIND_LIST, .at = filter->items.len / sizeof(struct value)};
}

/* Appends an item to a list, which must be the one created last. */
static void append(struct vectorset_filter *filter, struct value *list, struct value item) {
    list->len += try_put(filter, &filter->items, bytes_of((const char *)&item, sizeof item));
}

/* Finds a member by name. If there is none, returns NULL and outputs the position for it in `by_name`. */
static struct member *find_member(struct vectorset_filter *filter, struct bytes name, size_t *rank_out) {
    size_t low = 0, high = filter->by_name.count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        struct member *member = &filter->members.items[filter->by_name.items[middle]];
        int order = bytes_compare(name, text_of(filter, member->name));
        if (order == 0)
            return member;
        low = order > 0 ? middle + 1 : low;
        high = order < 0 ? middle : high;
    }
    *rank_out = low;
    return NULL;
}

/* ---- compiling ---- */

struct compiler {
    struct vectorset_filter *filter;
    struct bytes rest;
    struct DYNARRAY(const struct symbol *) pending; /* a stack of operators and open parentheses */
    bool has_operand;                               /* an operator must come next */
    bool is_misplaced;                              /* the tokens so far are in no valid order */
};

/* Returns the next character, or 0 at the end. */
static unsigned char peek(const struct compiler *c, size_t ahead) {
    return ahead < c->rest.len ? (unsigned char)c->rest.ptr[ahead] : 0;
}

static struct bytes take(struct compiler *c, size_t len) {
    c->rest = bytes_of(c->rest.ptr + len, c->rest.len - len);
    return bytes_of(c->rest.ptr - len, len);
}

/* Takes `len` characters, and the following ones that are of the class or in `others`. */
static struct bytes take_run(struct compiler *c, size_t len, int (*is_in_class)(int), const char *others) {
    while (peek(c, len) != 0 && (is_in_class(peek(c, len)) || strchr(others, peek(c, len)) != NULL))
        len++;
    return take(c, len);
}

static void skip_spaces(struct compiler *c) {
    (void)take_run(c, 0, isspace, "");
}

static bool read_number(struct compiler *c, struct value *value_out) {
    *value_out = new_number(0);
    return num_parse_double_lenient(take_run(c, 1, isdigit, ".eE"), &value_out->number);
}

/* Reads a quoted text. A backslash keeps the next character from ending the text, but is not removed. */
static bool read_text(struct compiler *c, struct value *value_out) {
    size_t len = 1;
    while (len < c->rest.len && peek(c, len) != peek(c, 0))
        len += peek(c, len) == '\\' ? 2 : 1;
    bool is_closed = len < c->rest.len;
    struct bytes quoted = take(c, is_closed ? len + 1 : c->rest.len);
    *value_out = new_text(c->filter, bytes_of(quoted.ptr + 1, is_closed ? len - 1 : 0));
    return is_closed;
}

static bool is_quote(unsigned char next) {
    return next == '"' || next == '\'';
}

static bool read_list(struct compiler *c, struct value *list_out) {
    *list_out = new_list(c->filter);
    (void)take(c, 1);
    for (skip_spaces(c); peek(c, 0) != ']'; skip_spaces(c)) {
        struct value item;
        bool is_number = isdigit(peek(c, 0)) || peek(c, 0) == '-';
        if (is_number ? !read_number(c, &item) : !is_quote(peek(c, 0)) || !read_text(c, &item))
            return false;
        append(c->filter, list_out, item);
        skip_spaces(c);
        if (peek(c, 0) != ',' && peek(c, 0) != ']')
            return false;
        (void)take(c, peek(c, 0) == ',');
    }
    (void)take(c, 1);
    return true;
}

static size_t read_member(struct compiler *c) {
    struct vectorset_filter *filter = c->filter;
    (void)take(c, 1);
    struct bytes name = take_run(c, 0, isalnum, "_-");
    size_t rank, index = filter->members.count;
    const struct member *member = find_member(filter, name, &rank);
    if (member != NULL)
        return (size_t)(member - filter->members.items);
    DYNARRAY_PUSH(&filter->members, (struct member){.name = new_text(filter, name)});
    DYNARRAY_PUSH(&filter->by_name, 0);
    uint16_t *at = filter->by_name.items + rank;
    memmove(at + 1, at, (index - rank) * sizeof *at);
    *at = (uint16_t)index;
    return index;
}

static void put_operand(struct compiler *c, struct term term) {
    c->is_misplaced |= c->has_operand;
    c->has_operand = true;
    DYNARRAY_PUSH(&c->filter->terms, term);
}

/* Emits the pending operators that have at least this precedence, which is above that of a parenthesis. */
static void emit_pending(struct compiler *c, int precedence) {
    for (; c->pending.count != 0; c->pending.count--) {
        const struct symbol *top = DYNARRAY_LAST(&c->pending);
        if (top->precedence < precedence)
            return;
        DYNARRAY_PUSH(&c->filter->terms, (struct term){.op = top->op});
    }
}

static void put_symbol(struct compiler *c, const struct symbol *symbol) {
    bool is_prefix = symbol->op == OP_OPEN || symbol->op == OP_NOT;
    c->is_misplaced |= c->has_operand == is_prefix;
    c->has_operand = symbol->op == OP_CLOSE;
    if (!is_prefix) /* powers group from the right */
        emit_pending(c, symbol->precedence + (symbol->op == OP_POWER || symbol->op == OP_CLOSE));
    if (symbol->op != OP_CLOSE)
        DYNARRAY_PUSH(&c->pending, symbol);
    else if (c->pending.count != 0)
        c->pending.count--;
    else
        c->is_misplaced = true;
}

static bool read_symbol(struct compiler *c) {
    for (const struct symbol *symbol = symbols; symbol < symbols + COUNT_OF(symbols); symbol++) {
        size_t len = strlen(symbol->text);
        if (len > c->rest.len || memcmp(c->rest.ptr, symbol->text, len) != 0)
            continue;
        (void)take(c, len);
        if (symbol->op == OP_LITERAL)
            put_operand(c, (struct term){.value.kind = KIND_NULL});
        else
            put_symbol(c, symbol);
        return true;
    }
    (void)take_run(c, 0, isalpha, "+-*%/!()<>=|&"); /* the error message quotes what follows this run */
    return false;
}

static bool read_token(struct compiler *c) {
    unsigned char next = peek(c, 0);
    struct term term = {.op = next == '.' ? OP_MEMBER : OP_LITERAL};
    bool is_valid = true;
    if (next == '.')
        term.member = read_member(c);
    else if (next == '[')
        is_valid = read_list(c, &term.value);
    else if (is_quote(next))
        is_valid = read_text(c, &term.value);
    else if (isdigit(next) || (next == '-' && !c->has_operand && isdigit(peek(c, 1))))
        is_valid = read_number(c, &term.value);
    else
        return read_symbol(c);
    put_operand(c, term);
    return is_valid;
}

static bool is_too_long(const struct compiler *c) {
    return c->filter->terms.count + c->pending.count > VECTORSET_FILTER_TERMS_MAX;
}

static bool compile(struct compiler *c) {
    for (skip_spaces(c); c->rest.len != 0; skip_spaces(c))
        if (!read_token(c) || is_too_long(c))
            return false;
    emit_pending(c, 1);
    return c->has_operand && !c->is_misplaced && c->pending.count == 0;
}

struct vectorset_filter *vectorset_filter_new(struct bytes text, struct vectorset_filter_error *error_out) {
    *error_out = (struct vectorset_filter_error){text.len > VECTORSET_FILTER_BYTES_MAX, text};
    if (error_out->is_too_long || text.len == 0)
        return NULL;
    struct compiler c = {.filter = mem_zalloc(sizeof *c.filter), .rest = text};
    if (compile(&c)) {
        DYNARRAY_RESERVE(&c.filter->stack, c.filter->terms.count);
        c.filter->literal_texts = c.filter->texts.len;
        c.filter->literal_items = c.filter->items.len;
    } else {
        *error_out = (struct vectorset_filter_error){is_too_long(&c), c.rest.len != 0 ? c.rest : text};
        vectorset_filter_free(c.filter);
        c.filter = NULL;
    }
    DYNARRAY_DEINIT(&c.pending);
    return c.filter;
}

void vectorset_filter_free(struct vectorset_filter *filter) {
    if (filter == NULL)
        return;
    DYNARRAY_DEINIT(&filter->terms);
    DYNARRAY_DEINIT(&filter->members);
    DYNARRAY_DEINIT(&filter->by_name);
    buf_deinit(&filter->texts);
    buf_deinit(&filter->items);
    DYNARRAY_DEINIT(&filter->stack);
    mem_free(filter);
}

/* ---- reading an attribute ---- */

static struct value value_of(struct vectorset_filter *filter, const struct json_token *token) {
    if (token->kind == JSON_TOKEN_STRING)
        return new_text(filter, token->text);
    if (token->kind == JSON_TOKEN_ARRAY)
        return new_list(filter);
    if (token->kind == JSON_TOKEN_NULL)
        return (struct value){.kind = KIND_NULL};
    bool is_boolean = token->kind == JSON_TOKEN_TRUE || token->kind == JSON_TOKEN_FALSE;
    return new_number(is_boolean ? token->kind == JSON_TOKEN_TRUE : token->number);
}

/* Collects the values of the members that the expression names. It stops the parser when none is missing, or when one
 * of them contains an object. If a name is repeated, its first value counts. */
static bool on_token(void *ctx, const struct json_token *token) {
    struct vectorset_filter *filter = ctx;
    struct member *member = filter->current;
    if (token->depth == 0)
        return token->kind == JSON_TOKEN_OBJECT;
    if (token->depth == 1 && token->kind == JSON_TOKEN_NAME) {
        member = find_member(filter, token->text, &(size_t){0});
        filter->current = member != NULL && member->value.kind == KIND_ABSENT ? member : NULL;
        return true;
    }
    if (member == NULL || token->kind == JSON_TOKEN_OBJECT)
        return member == NULL;
    if (token->depth == 2 && token->kind != JSON_TOKEN_END)
        append(filter, &member->value, value_of(filter, token));
    else if (token->depth == 1 && token->kind != JSON_TOKEN_END)
        member->value = value_of(filter, token);
    return token->depth > 1 || token->kind == JSON_TOKEN_ARRAY || --filter->missing_count != 0;
}

static bool read_members(struct vectorset_filter *filter, struct bytes attribute) {
    filter->texts.len = filter->literal_texts;
    filter->items.len = filter->literal_items;
    filter->current = NULL;
    filter->missing_count = filter->members.count;
    filter->work += (int64_t)filter->missing_count;
    for (size_t i = 0; i < filter->missing_count; i++)
        filter->members.items[i].value.kind = KIND_ABSENT;
    if (filter->missing_count != 0) {
        filter->work += PARSE_WORK + BYTE_WORK * (int64_t)attribute.len;
        (void)json_parse(attribute, on_token, filter, NULL);
    }
    return filter->missing_count == 0;
}

/* ---- evaluating ---- */

static double number_of(struct vectorset_filter *filter, struct value value) {
    double number;
    if (value.kind != KIND_TEXT)
        return value.number;
    filter->work += CONVERSION_WORK + BYTE_WORK * (int64_t)value.len;
    return num_parse_double_lenient(text_of(filter, value), &number) ? number : 0;
}

static bool is_true(struct value value) {
    return value.kind == KIND_LIST || value.number != 0 || value.len != 0;
}

static bool is_equal(struct vectorset_filter *filter, struct value a, struct value b) {
    filter->work += TERM_WORK + (int64_t)a.len / 8;
    if (a.kind == KIND_TEXT && b.kind == KIND_TEXT)
        return bytes_equal(text_of(filter, a), text_of(filter, b));
    if (a.kind == KIND_NULL || b.kind == KIND_NULL)
        return a.kind == b.kind;
    return number_of(filter, a) == number_of(filter, b);
}

static bool is_in(struct vectorset_filter *filter, struct value part, struct value whole) {
    if (part.kind == KIND_TEXT && whole.kind == KIND_TEXT) {
        filter->work += (int64_t)whole.len;
        return memmem(text_of(filter, whole).ptr, whole.len, text_of(filter, part).ptr, part.len) != NULL;
    }
    struct value converted = part; /* once, not for each number of the list */
    for (size_t i = 0; whole.kind == KIND_LIST && i < whole.len; i++) {
        struct value item = ((const struct value *)(const void *)filter->items.ptr)[whole.at + i];
        if (item.kind != KIND_TEXT && converted.kind == KIND_TEXT)
            converted = new_number(number_of(filter, part));
        if (is_equal(filter, item.kind == KIND_TEXT ? part : converted, item))
            return true;
    }
    return false;
}

static double apply(struct vectorset_filter *filter, enum op op, struct value a, struct value b) {
    switch (op) {
    case OP_OR: return is_true(a) || is_true(b);
    case OP_AND: return is_true(a) && is_true(b);
    case OP_EQ: return is_equal(filter, a, b);
    case OP_NE: return !is_equal(filter, a, b);
    case OP_IN: return is_in(filter, a, b);
    case OP_LT: return number_of(filter, a) < number_of(filter, b);
    case OP_LE: return number_of(filter, a) <= number_of(filter, b);
    case OP_GT: return number_of(filter, a) > number_of(filter, b);
    case OP_GE: return number_of(filter, a) >= number_of(filter, b);
    case OP_ADD: return number_of(filter, a) + number_of(filter, b);
    case OP_SUBTRACT: return number_of(filter, a) - number_of(filter, b);
    case OP_MULTIPLY: return number_of(filter, a) * number_of(filter, b);
    case OP_DIVIDE: return number_of(filter, a) / number_of(filter, b);
    case OP_REMAINDER: return fmod(number_of(filter, a), number_of(filter, b));
    case OP_POWER: return pow(number_of(filter, a), number_of(filter, b));
    case OP_LITERAL:
    case OP_MEMBER:
    case OP_OPEN:
    case OP_CLOSE:
    case OP_NOT: break;
    }
    must(op == OP_NOT);
    return !is_true(b);
}

static enum hnsw_verdict evaluate(struct vectorset_filter *filter, int64_t work_max) {
    struct value *stack = filter->stack.items;
    size_t depth = filter->depth;
    for (size_t i = filter->next_term; i < filter->terms.count; i++) {
        const struct term *term = &filter->terms.items[i];
        if (filter->work >= work_max && i > filter->next_term) {
            filter->next_term = i;
            filter->depth = depth;
            return HNSW_UNDECIDED;
        }
        filter->work += TERM_WORK;
        if (term->op == OP_LITERAL) {
            stack[depth++] = term->value;
        } else if (term->op == OP_MEMBER) {
            stack[depth++] = filter->members.items[term->member].value;
        } else {
            struct value last = stack[depth - 1];
            depth -= term->op != OP_NOT;
            stack[depth - 1] = new_number(apply(filter, term->op, stack[depth - 1], last));
        }
    }
    filter->next_term = filter->depth = 0;
    return is_true(stack[0]) ? HNSW_ACCEPTED : HNSW_REJECTED;
}

enum hnsw_verdict vectorset_filter_matches(struct vectorset_filter *filter, struct bytes attribute,
                                           struct budget *budget) {
    filter->work = 0;
    bool has_members = filter->next_term != 0 || read_members(filter, attribute);
    enum hnsw_verdict verdict = has_members ? evaluate(filter, budget_allowance(budget)) : HNSW_REJECTED;
    budget_charge(budget, filter->work);
    return verdict;
}
