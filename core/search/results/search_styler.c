/* search_styler.c: a stack of the values that have yet to be styled. A value is one text, or the content of a hash,
 * whose fields are styled one after the other. */
#include "core/search/results/search_styler.h"

#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/search/results/search_excerpt.h"

enum { STYLED_FIELD_WORK = 150 };

struct unstyled {
    struct search_value *value; /* in its row */
    const struct search_source *source;
    const uint64_t *clauses;
};

struct search_styler {
    const struct search_plan_input *input;
    const struct search_schema *schema;
    struct search_match *match;
    struct search_pool *pool;
    struct DYNARRAY(struct search_name) identifiers; /* of the schema's fields; see find_reading_field */
    struct DYNARRAY(struct unstyled) values;         /* the last is the current one */
    struct arena arena;                              /* for their clauses */
    struct search_excerpt *excerpt;                  /* NULL between texts */
    struct buf text;                                 /* the result of `excerpt` */
    struct buf content;                              /* the finished fields of a hash; empty between values */
    struct bytes fields;                             /* the remaining ones */
};

struct search_styler *search_styler_new(const struct search_plan_input *input,
                                        const struct search_schema *schema, struct search_match *match,
                                        struct search_pool *pool) {
    struct search_styler *s = mem_alloc(sizeof *s);
    *s = (struct search_styler){.input = input, .schema = schema, .match = match, .pool = pool};
    return s;
}

void search_styler_free(struct search_styler *s) {
    if (s->excerpt != NULL)
        search_excerpt_free(s->excerpt);
    DYNARRAY_DEINIT(&s->identifiers);
    DYNARRAY_DEINIT(&s->values);
    arena_deinit(&s->arena);
    buf_deinit(&s->text);
    buf_deinit(&s->content);
    mem_free(s);
}

size_t search_styler_bytes(const struct search_styler *s) {
    return sizeof *s + s->identifiers.capacity * sizeof *s->identifiers.items +
           s->values.capacity * sizeof *s->values.items + s->arena.bytes + s->text.cap + s->content.cap +
           (s->excerpt != NULL ? search_excerpt_bytes(s->excerpt) : 0);
}

bool search_styler_is_idle(const struct search_styler *s) {
    return s->values.count == 0;
}

void search_styler_add(struct search_styler *s, struct search_row *row, uint32_t number) {
    if (search_styler_is_idle(s))
        arena_clear(&s->arena);
    const uint64_t *clauses = search_match_clauses_of(s->match, number, &s->arena, s->pool->budget);
    for (size_t i = 0; i < s->input->sources.count; i++) {
        const struct search_source *source = &s->input->sources.items[i];
        if ((source->kind == SEARCH_SOURCE_EXCERPT || source->kind == SEARCH_SOURCE_CONTENT) &&
            row->values[i].kind == SEARCH_VALUE_STRING)
            DYNARRAY_PUSH(&s->values, (struct unstyled){&row->values[i], source, clauses});
    }
}

static void sort_identifiers(struct search_styler *s, const struct search_schema *schema) {
    DYNARRAY_RESERVE(&s->identifiers, schema->field_count);
    struct search_name *names = s->identifiers.items;
    for (size_t i = 0, at; i < schema->field_count; i++) {
        struct search_name name = {schema->fields[i].identifier, i};
        if (!search_plan_find_name(names, s->identifiers.count, name.text, &at))
            memmove(names + at + 1, names + at, (s->identifiers.count++ - at) * sizeof name);
        else if (schema->fields[names[at].nth].kind == SEARCH_TEXT)
            continue;
        names[at] = name;
    }
    budget_charge(s->pool->budget, (int64_t)schema->field_count * STYLED_FIELD_WORK);
}

/* The field of the schema that reads this field of a hash, preferring one of the type TEXT; NULL if there is none. */
static const struct search_field *find_reading_field(struct search_styler *s, struct bytes identifier) {
    const struct search_schema *schema = s->schema;
    size_t at;
    if (s->identifiers.count == 0)
        sort_identifiers(s, schema);
    bool is_found = search_plan_find_name(s->identifiers.items, s->identifiers.count, identifier, &at);
    return is_found ? &schema->fields[s->identifiers.items[at].nth] : NULL;
}

/* Begins the excerpt of a text of `field`, which may be NULL. Returns false if that field has no style. */
static bool begin_excerpt(struct search_styler *s, const struct search_field *field, struct bytes text) {
    const struct search_styles *styles = &s->input->styles;
    struct search_excerpt_options options = {
        .match = s->match,
        .clauses = DYNARRAY_LAST(&s->values).clauses,
        .schema = s->schema,
        .field = field,
        .style = field != NULL ? styles->fields[field - s->schema->fields] : styles->others,
    };
    if (!search_style_is_plain(options.style))
        s->excerpt = search_excerpt_new(&options, text, &s->text);
    return s->excerpt != NULL;
}

/* Removes the first bulk string from the remaining fields of a hash, which this shard has encoded itself. */
static struct bytes take_bulk(struct search_styler *s) {
    size_t len = 0, at = 1;
    for (; s->fields.ptr[at] != '\r'; at++)
        len = 10 * len + (size_t)(s->fields.ptr[at] - '0');
    struct bytes text = bytes_of(s->fields.ptr + at + 2, len);
    s->fields = bytes_of(text.ptr + len + 2, s->fields.len - (at + 2 + len + 2));
    return text;
}

static void put_bulk(struct search_styler *s, struct bytes text) {
    budget_charge(s->pool->budget, (int64_t)text.len);
    resp_bulk(&(struct resp_out){.buf = &s->content, .proto = 2}, text);
}

/* Does one piece of work on the current value. Returns the buffer with its new text once that is complete, and
 * otherwise NULL. */
static struct buf *style_next(struct search_styler *s) {
    const struct unstyled *current = &DYNARRAY_LAST(&s->values);
    struct bytes old = bytes_of(current->value->text, current->value->len);
    bool is_one_text = current->source->kind == SEARCH_SOURCE_EXCERPT;
    if (s->excerpt != NULL) {
        if (!search_excerpt_step(s->excerpt, s->pool->budget))
            return NULL;
        search_excerpt_free(s->excerpt);
        s->excerpt = NULL;
        if (is_one_text)
            return &s->text;
        put_bulk(s, buf_bytes(&s->text));
    } else if (is_one_text) {
        must(begin_excerpt(s, &s->schema->fields[current->source->nth], old));
    } else if (s->content.len == 0) { /* the count of the fields stays */
        buf_put(&s->content, old.ptr, sizeof(uint32_t));
        s->fields = bytes_of(old.ptr + sizeof(uint32_t), old.len - sizeof(uint32_t));
    } else if (s->fields.len != 0) {
        struct bytes name = take_bulk(s), text = take_bulk(s);
        put_bulk(s, name);
        if (!begin_excerpt(s, find_reading_field(s, name), text))
            put_bulk(s, text);
    } else {
        return &s->content;
    }
    return NULL;
}

bool search_styler_step(struct search_styler *s, struct buf *why) {
    for (; !search_styler_is_idle(s) && budget_has_left(s->pool->budget);
         budget_charge(s->pool->budget, STYLED_FIELD_WORK)) {
        struct buf *styled = style_next(s);
        if (styled == NULL)
            continue;
        if (styled->len > UINT32_MAX)
            return search_fail(why, "SEARCH_LIMIT_OVER A document is too large to be returned");
        struct search_value *value = DYNARRAY_POP(&s->values).value;
        search_tree_deallocate(s->pool, value->text, value->len);
        *value = search_tree_keep(s->pool, search_value_of_string(buf_bytes(styled)));
        styled->len = 0;
    }
    return !search_match_has_failed(s->match, why);
}
