/* search_describe.c: describes a schema as arguments of FT.CREATE, and for FT.INFO.
 *
 * The arguments spell out every default value, so that a stored definition keeps its meaning if a default changes.
 * Every field is written with AS, which makes its identifier unambiguous (I1 in search_field.c).
 *
 * search_describe_arguments does not use the compiled paths or the compiled filter. So search_rdb.c can describe a
 * schema that has not been checked yet. */
#include "core/search/schema/search_describe.h"

#include "core/base/dynarray.h"
#include "core/search/schema/search_field.h"

static const char *key_type(const struct search_schema *schema) {
    return schema->is_json ? "JSON" : "HASH";
}

/* ---- arguments ---- */

struct arguments {
    struct DYNARRAY(struct bytes) list;
    struct arena *arena;
};

static void put(struct arguments *args, struct bytes text) {
    DYNARRAY_PUSH(&args->list, text);
}

static void put_option(struct arguments *args, const char *word, struct bytes value) {
    put(args, bytes_cstr(word));
    put(args, value);
}

static void put_integer(struct arguments *args, const char *word, uint64_t value) {
    char *text = arena_alloc(args->arena, NUM_INT_TEXT_MAX);
    put_option(args, word, bytes_of(text, num_from_uint(text, value)));
}

static void put_double(struct arguments *args, const char *word, double value) {
    char *text = arena_alloc(args->arena, NUM_DOUBLE_SHORT_MAX);
    put_option(args, word, bytes_of(text, num_from_double(text, value)));
}

static void put_flags(struct arguments *args, const struct search_flag_word *rows, unsigned flags) {
    for (; rows->word != NULL; rows++)
        if (flags & rows->flag)
            put(args, bytes_cstr(rows->word));
}

static void put_vector_arguments(struct arguments *args, const struct search_vector_options *vector) {
    put_integer(args, search_field_algorithms[vector->is_hnsw], vector->is_hnsw ? 14 : 6);
    put_option(args, "TYPE", bytes_cstr(search_field_components[vector->component]));
    put_integer(args, "DIM", vector->dimension);
    put_option(args, "DISTANCE_METRIC", bytes_cstr(search_field_metrics[vector->metric]));
    if (!vector->is_hnsw)
        return;
    put_integer(args, "M", vector->degree);
    put_integer(args, "EF_CONSTRUCTION", vector->ef_construction);
    put_integer(args, "EF_RUNTIME", vector->ef_runtime);
    put_double(args, "EPSILON", vector->epsilon);
}

static void put_field(struct arguments *args, const struct search_field *field, bool is_json) {
    const unsigned last_flags = SEARCH_SORTABLE | SEARCH_UNF | SEARCH_NOINDEX;
    put(args, field->identifier);
    put_option(args, "AS", field->name);
    put(args, bytes_cstr(search_field_kinds[field->kind]));
    if (field->kind == SEARCH_TEXT)
        put_double(args, "WEIGHT", field->weight);
    if (field->kind == SEARCH_TAG && (field->separator != '\0' || !is_json))
        put_option(args, "SEPARATOR", bytes_of(&field->separator, 1));
    if (field->kind == SEARCH_VECTOR)
        put_vector_arguments(args, &field->vector);
    put_flags(args, search_field_flag_words, field->flags & ~last_flags);
    put_flags(args, search_field_flag_words, field->flags & last_flags);
}

const struct bytes *search_describe_arguments(const struct search_schema *schema, struct arena *arena,
                                              int *argc_out) {
    struct arguments args = {.arena = arena};
    put(&args, schema->name);
    put_option(&args, "ON", bytes_cstr(key_type(schema)));
    put_integer(&args, "PREFIX", schema->prefix_count);
    for (unsigned i = 0; i < schema->prefix_count; i++)
        put(&args, schema->prefixes[i]);
    if (schema->filter_text.len != 0)
        put_option(&args, "FILTER", schema->filter_text);
    put_option(&args, "LANGUAGE", bytes_cstr(schema->language->name));
    put_double(&args, "SCORE", schema->score);
    if (schema->score_field.identifier.len != 0)
        put_option(&args, "SCORE_FIELD", schema->score_field.identifier);
    if (schema->idle_ms_max != 0)
        put_integer(&args, "TEMPORARY", (uint64_t)schema->idle_ms_max / 1000);
    if (schema->creator.len != 0)
        put_option(&args, "PAYLOAD_FIELD", schema->creator);
    if (schema->flags & SEARCH_INDEXALL)
        put_option(&args, "INDEXALL", BYTES_LIT("ENABLE"));
    put_flags(&args, search_schema_flag_words, schema->flags);
    if (schema->stop_words != NULL) {
        size_t count = search_stop_words_count(schema->stop_words);
        put_integer(&args, "STOPWORDS", count);
        for (size_t i = 0; i < count; i++)
            put(&args, search_stop_words_get(schema->stop_words, i));
    }
    put(&args, BYTES_LIT("SCHEMA"));
    for (unsigned i = 0; i < schema->field_count; i++)
        put_field(&args, &schema->fields[i], schema->is_json);
    const struct bytes *argv =
        (const void *)arena_copy(arena, bytes_of(args.list.items, args.list.count * sizeof *argv)).ptr;
    *argc_out = (int)args.list.count;
    DYNARRAY_DEINIT(&args.list);
    return argv;
}

/* ---- FT.INFO ---- */

struct pairs {
    struct resp_out *out;
    size_t count;
};

/* Writes the key of a pair and counts it. Returns the output, to which the caller writes the value. */
static struct resp_out *key(struct pairs *pairs, const char *name) {
    resp_simple(pairs->out, bytes_cstr(name));
    pairs->count++;
    return pairs->out;
}

/* Writes a simple string as Redis does, or a bulk string if the text has control characters. */
static void reply_text(struct resp_out *out, struct bytes text) {
    bool is_printable = true;
    for (size_t i = 0; i < text.len; i++)
        is_printable &= (uint8_t)text.ptr[i] >= ' ';
    if (is_printable)
        resp_simple(out, text);
    else
        resp_bulk(out, text);
}

/* Writes the keyword of each flag that is set, and returns their number. */
static size_t reply_flag_words(struct resp_out *out, const struct search_flag_word *rows, unsigned flags) {
    struct pairs words = {out, 0};
    for (; rows->word != NULL; rows++)
        if (flags & rows->flag)
            key(&words, rows->word);
    return words.count;
}

static void reply_flags(struct resp_out *out, const struct search_flag_word *rows, unsigned flags) {
    size_t mark = resp_defer(out);
    resp_defer_array(out, mark, reply_flag_words(out, rows, flags));
}

static void reply_definition(struct resp_out *out, const struct search_schema *schema) {
    size_t mark = resp_defer(out);
    struct pairs pairs = {out, 0};
    resp_simple(key(&pairs, "key_type"), bytes_cstr(key_type(schema)));
    resp_array(key(&pairs, "prefixes"), schema->prefix_count);
    for (unsigned i = 0; i < schema->prefix_count; i++)
        reply_text(out, schema->prefixes[i]);
    if (schema->filter != NULL)
        reply_text(key(&pairs, "filter"), schema->filter_text);
    if (strcmp(schema->language->name, "english") != 0)
        resp_simple(key(&pairs, "default_language"), bytes_cstr(schema->language->name));
    if (schema->score != 0)
        resp_double(key(&pairs, "default_score"), schema->score);
    if (schema->score_field.identifier.len != 0)
        reply_text(key(&pairs, "score_field"), schema->score_field.identifier);
    resp_simple(key(&pairs, "indexes_all"), bytes_cstr(schema->flags & SEARCH_INDEXALL ? "true" : "false"));
    resp_defer_map(out, mark, pairs.count);
}

static void reply_vector(struct pairs *pairs, const struct search_vector_options *vector) {
    resp_simple(key(pairs, "algorithm"), bytes_cstr(search_field_algorithms[vector->is_hnsw]));
    resp_simple(key(pairs, "data_type"), bytes_cstr(search_field_components[vector->component]));
    resp_int(key(pairs, "dim"), vector->dimension);
    resp_simple(key(pairs, "distance_metric"), bytes_cstr(search_field_metrics[vector->metric]));
    if (vector->is_hnsw) {
        resp_int(key(pairs, "M"), vector->degree);
        resp_int(key(pairs, "ef_construction"), vector->ef_construction);
    }
}

static void reply_field(struct resp_out *out, const struct search_field *field) {
    size_t mark = resp_defer(out);
    struct pairs pairs = {out, 0};
    reply_text(key(&pairs, "identifier"), field->identifier);
    reply_text(key(&pairs, "attribute"), field->name);
    resp_simple(key(&pairs, "type"), bytes_cstr(search_field_kinds[field->kind]));
    if (field->kind == SEARCH_TEXT)
        resp_double(key(&pairs, "WEIGHT"), field->weight);
    if (field->kind == SEARCH_TAG)
        reply_text(key(&pairs, "SEPARATOR"), bytes_of(&field->separator, field->separator != '\0'));
    if (field->kind == SEARCH_VECTOR)
        reply_vector(&pairs, &field->vector);
    if (out->proto == 3) {
        reply_flags(key(&pairs, "flags"), search_field_flag_words, field->flags);
        resp_defer_map(out, mark, pairs.count);
    } else {
        resp_defer_array(out, mark,
                         2 * pairs.count + reply_flag_words(out, search_field_flag_words, field->flags));
    }
}

size_t search_describe_info(const struct search_schema *schema, struct resp_out *out) {
    struct pairs pairs = {out, 0};
    reply_text(key(&pairs, "index_name"), schema->name);
    reply_flags(key(&pairs, "index_options"), search_schema_flag_words,
                schema->flags & ~(unsigned)SEARCH_SKIPINITIALSCAN);
    reply_definition(key(&pairs, "index_definition"), schema);
    resp_array(key(&pairs, "attributes"), schema->field_count);
    for (unsigned i = 0; i < schema->field_count; i++)
        reply_field(out, &schema->fields[i]);
    return pairs.count;
}

size_t search_describe_stop_words(const struct search_schema *schema, struct resp_out *out) {
    if (schema->stop_words == NULL)
        return 0;
    size_t count = search_stop_words_count(schema->stop_words);
    RESP_SIMPLE_LIT(out, "stopwords_list");
    resp_array(out, count);
    for (size_t i = 0; i < count; i++)
        resp_bulk(out, search_stop_words_get(schema->stop_words, i));
    return 1;
}
