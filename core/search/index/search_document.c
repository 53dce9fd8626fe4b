/* search_document.c: reads the fields of hashes and JSON documents.
 *
 * A document is read and validated completely before the index changes, so that a failure leaves nothing to undo. A
 * JSON field has several values if its path has several matches, or one match that is an array. Nulls are skipped.
 *
 * The steps of all paths together are limited in proportion to the size of the document. Each indexed byte counts as
 * a step too, because a path can match the same value many times.
 *
 * Unlike in Redis, a coordinate of NaN is an invalid value, and a JSON array of tags may hold booleans. */
#include "core/search/index/search_document.h"

#include "core/base/min_max.h"
#include "core/json/json_path.h"
#include "core/json/json_write.h"
#include "core/search/index/search_reader.h"
#include "core/search/index/search_varint.h"
#include "core/search/index/search_vectors.h"
#include "core/types/json/json.h"
#include "core/value/hash.h"

#include <float.h>
#include <math.h>

enum {
    PATH_STEPS_MIN = 200000,
    PATH_STEPS_PER_BYTE = 16,
    VALUES_BYTES_MAX = 512 << 20,
    GEO_BYTES_MAX = 128,
    QUOTED_BYTES_MAX = 128,
    FIELD_WORK = 80,
    READ_STEP_WORK = 10,
    JSON_BYTE_WORK = 3,
};

/* ---- single values ---- */

/* True if a hash field has not expired. Lowers reader->due_ms to the expiry time of such a field. */
static bool is_live(struct search_reader *reader, struct search_document document,
                    const struct hash_item *item) {
    if (item->expire_ms == HASH_NO_EXPIRE)
        return true;
    if (item->expire_ms <= document.now_ms)
        return false;
    reader->due_ms = MIN_OF(reader->due_ms, item->expire_ms);
    return true;
}

static bool find_in_hash(struct search_reader *reader, struct search_document document, struct bytes name,
                         struct hash_item *item_out) {
    if (!hash_find(document.entry, name, item_out) || !is_live(reader, document, item_out))
        return false;
    if (item_out->expire_ms != HASH_NO_EXPIRE)
        reader->field_due_ms = MIN_OF(reader->field_due_ms, item_out->expire_ms);
    return true;
}

static uint64_t steps_max_of(struct search_document document) {
    return PATH_STEPS_MIN + PATH_STEPS_PER_BYTE * (uint64_t)json_doc_bytes(json_doc_of(document.entry, 0));
}

static bool find_in_json(struct search_reader *reader, struct search_document document,
                         struct json_path *path, struct json_matches *matches) {
    if (reader->is_over_limit)
        return false;
    reader->path_steps_max = steps_max_of(document);
    uint64_t steps = reader->path_steps_max - reader->path_steps;
    matches->steps_left = steps;
    matches->count_max = reader->path_steps_max / PATH_STEPS_PER_BYTE;
    reader->is_over_limit = !json_path_find(path, json_doc_root(json_doc_of(document.entry, 0)), matches);
    reader->path_steps += steps - matches->steps_left;
    reader->work += (int64_t)(steps - matches->steps_left) * READ_STEP_WORK;
    return !reader->is_over_limit;
}

static struct search_value value_of_json(const struct json_value *value, struct arena *arena) {
    switch (json_value_kind(value)) {
    case JSON_NULL: return (struct search_value){.kind = SEARCH_VALUE_NULL};
    case JSON_BOOLEAN: return search_value_of_number(value->tag == JSON_TAG_TRUE);
    case JSON_INTEGER:
    case JSON_DOUBLE: return search_value_of_number(json_value_double(value));
    case JSON_STRING: return search_value_of_string(json_value_string(value));
    case JSON_ARRAY:
    case JSON_OBJECT: break;
    }
    struct buf text = {0};
    json_write(&(struct json_writer){.out = &text, .len_max = SIZE_MAX}, value);
    struct bytes copy = arena_copy(arena, buf_bytes(&text));
    buf_deinit(&text);
    return search_value_of_string(copy);
}

static struct bytes tag_of_boolean(const struct json_value *value) {
    return bytes_cstr(value->tag == JSON_TAG_TRUE ? "true" : "false");
}

/* Returns the matches as the text of a JSON array. Each byte counts as a step of the paths, because a path can match
 * the same value many times. */
static struct search_value text_of_matches(struct search_reader *reader, const struct json_matches *matches,
                                           struct arena *arena) {
    struct buf text = {0};
    size_t steps_left = MIN_OF(reader->path_steps_max - reader->path_steps, INT32_MAX);
    struct json_writer writer = {.out = &text, .len_max = MIN_OF(steps_left, reader->matches_bytes_max)};
    bool is_complete = json_write_matches(&writer, matches);
    reader->is_over_limit = text.len > steps_left || (!is_complete && text.len <= reader->matches_bytes_max);
    struct bytes copy = reader->is_over_limit ? BYTES_LIT("") : arena_copy(arena, buf_bytes(&text));
    reader->path_steps += copy.len;
    buf_deinit(&text);
    return search_value_of_string(copy);
}

/* Converts one or more matches to a form of dialect 3. */
static struct search_value value_of_matches(struct search_reader *reader, const struct json_matches *matches,
                                            enum search_json_form form, struct arena *arena) {
    const struct json_value *first = matches->at[0].value;
    enum json_kind kind = json_value_kind(first);
    struct json_iter item = {.value = first};
    if (kind == JSON_ARRAY && !json_value_find_index(first, 0, &item))
        return (struct search_value){.kind = SEARCH_VALUE_ABSENT};
    if (form == SEARCH_JSON_FIRST_ITEM)
        return value_of_json(item.value, arena);
    if (form == SEARCH_JSON_ALL_MATCHES || matches->count > 1 || kind == JSON_ARRAY)
        return text_of_matches(reader, matches, arena);
    return kind == JSON_BOOLEAN ? search_value_of_string(tag_of_boolean(first)) : value_of_json(first, arena);
}

static struct search_value get_in_form(struct search_reader *reader, struct search_document document,
                                       struct json_path *path, enum search_json_form form,
                                       struct arena *arena) {
    struct search_value value = {.kind = SEARCH_VALUE_ABSENT};
    struct json_matches matches = {.wants_one =
                                       form == SEARCH_JSON_FIRST_MATCH || form == SEARCH_JSON_FIRST_ITEM};
    if (find_in_json(reader, document, path, &matches) && matches.count > 0)
        value = form == SEARCH_JSON_FIRST_MATCH ? value_of_json(matches.at[0].value, arena)
                                                : value_of_matches(reader, &matches, form, arena);
    json_matches_deinit(&matches);
    return value;
}

static struct search_value get(struct search_reader *reader, struct search_document document,
                               const struct search_field *field, enum search_json_form form,
                               struct arena *arena) {
    struct hash_item item;
    if (field->path != NULL)
        return get_in_form(reader, document, field->path, form, arena);
    if (entry_type(document.entry) != VALUE_HASH || !find_in_hash(reader, document, field->identifier, &item))
        return (struct search_value){.kind = SEARCH_VALUE_ABSENT};
    /* A short value is copied, because it may point into `item`. */
    return search_value_of_string(item.value.len <= NUM_INT_TEXT_MAX ? arena_copy(arena, item.value)
                                                                     : item.value);
}

struct search_value search_document_get(struct search_loader *loader, struct bytes identifier,
                                        struct json_path *path, enum search_json_form form,
                                        struct arena *arena, struct budget *budget) {
    struct search_reader reader = {.work = FIELD_WORK,
                                   .path_steps = loader->path_steps,
                                   .matches_bytes_max = loader->bytes_max,
                                   .is_over_limit = loader->is_over_limit};
    struct search_value value =
        get(&reader, loader->document, &(struct search_field){.identifier = identifier, .path = path}, form,
            arena);
    loader->path_steps = reader.path_steps;
    loader->is_over_limit = reader.is_over_limit;
    budget_charge(budget, reader.work + (path != NULL ? (int64_t)value.len * JSON_BYTE_WORK : 0));
    return value;
}

/* ---- the values of a field ---- */

ATTR_PRINTF(2, 3) static bool fail(struct search_reader *reader, const char *format, ...) {
    va_list args;
    va_start(args, format);
    reader->error.len = 0;
    buf_vprintf(&reader->error, format, args);
    va_end(args);
    return false;
}

static bool put_code(struct search_reader *reader, uint64_t code) {
    buf_put(&reader->values, &code, sizeof code);
    return true;
}

static bool put_point(struct search_reader *reader, struct bytes text) {
    if (text.len > GEO_BYTES_MAX)
        return fail(reader, "SEARCH_PARSE_ARGS Geo string cannot be longer than %d bytes", GEO_BYTES_MAX);
    struct geohash_point point;
    if (!search_value_to_point(search_value_of_string(text), &point))
        return fail(reader, "SEARCH_PARSE_ARGS Invalid geo string");
    if (!geohash_is_valid_point(point))
        return fail(reader, "SEARCH_GEO_COORDINATES_INVALID Invalid geo coordinates: %f, %f", point.lon,
                    point.lat);
    return put_code(reader, geohash_encode_in_grid(point));
}

static bool fail_paths(struct search_reader *reader) {
    return fail(reader, SEARCH_PATHS_ERROR);
}

bool search_reader_check_growth(struct search_reader *reader, size_t copy_bytes, size_t kept_bytes) {
    const struct search_growth_limit *limit = &reader->growth;
    size_t bytes = copy_bytes + kept_bytes;
    size_t covered = MIN_OF(copy_bytes, limit->own_bytes) + reader->charged_bytes;
    if (limit->used_bytes == NULL || bytes <= covered)
        return true;
    if (*limit->used_bytes + (bytes - covered) > limit->shared_bytes)
        return fail(reader, "SEARCH_OOM The document needs more memory in the index than maxmemory allows");
    *limit->used_bytes += bytes - covered;
    reader->charged_bytes += bytes - covered;
    return true;
}

static bool has_room(struct search_reader *reader, size_t bytes) {
    if (reader->schema->is_json && (reader->path_steps += bytes) > reader->path_steps_max)
        return fail_paths(reader);
    if (!search_reader_check_growth(reader, reader->values.len + reader->arena.bytes + bytes, 0))
        return false;
    return reader->values.len + bytes <= VALUES_BYTES_MAX ||
           fail(reader, "SEARCH_LIMIT_OVER The indexed fields exceed %d bytes", VALUES_BYTES_MAX);
}

static bool put_string(struct search_reader *reader, const struct search_field *field, struct bytes text) {
    struct search_input *input = &reader->inputs[field - reader->schema->fields];
    double number;
    if (!has_room(reader, text.len))
        return false;
    if ((field->flags & SEARCH_SORTABLE) && input->first.ptr == NULL)
        input->first = text.len ? arena_copy(&reader->arena, text) : BYTES_LIT("");
    switch (field->kind) {
    case SEARCH_NUMERIC:
        if (num_parse_double(text, &number))
            return put_code(reader, search_reader_encode(number));
        return fail(reader, "SEARCH_NUMERIC_VALUE_INVALID Invalid numeric value: '%.*s'",
                    (int)MIN_OF(text.len, QUOTED_BYTES_MAX), text.ptr);
    case SEARCH_GEO: return put_point(reader, text);
    case SEARCH_VECTOR:
        if (text.len != field->vector.blob_bytes)
            return fail(
                reader,
                "SEARCH_VECTOR_BLOB_SIZE_MISMATCH Could not add vector with blob size %zu (expected size %u)",
                text.len, field->vector.blob_bytes);
        break;
    case SEARCH_TEXT:
    case SEARCH_TAG: search_varint_put(&reader->values, text.len); break;
    }
    buf_put_bytes(&reader->values, text);
    return true;
}

static bool put_component(struct search_reader *reader, const struct search_field *field,
                          const struct json_value *value, size_t nth) {
    return (json_value_is_number(value) &&
            search_vectors_put_component(&field->vector, json_value_double(value), &reader->values)) ||
           fail(reader, "SEARCH_VALUE_BAD Invalid vector element at index %zu", nth);
}

static bool begin_vector(struct search_reader *reader, const struct search_field *field, size_t count) {
    if (count != field->vector.dimension)
        return fail(reader, "SEARCH_VECTOR_LEN_BAD Invalid vector length. Expected %u, got %zu",
                    field->vector.dimension, count);
    reader->work += (int64_t)count * READ_STEP_WORK;
    return has_room(reader, field->vector.blob_bytes);
}

static bool put_vector(struct search_reader *reader, const struct search_field *field,
                       const struct json_value *array) {
    struct json_iter it;
    bool is_valid = begin_vector(reader, field, json_value_count(array));
    for (json_iter_init(&it, array, 0, NULL); is_valid && json_iter_next(&it);)
        is_valid = put_component(reader, field, it.value, it.index);
    return is_valid;
}

static const struct json_rule {
    unsigned field_kinds;
    const char *error;
} json_rules[] = {
    [JSON_BOOLEAN] = {1 << SEARCH_TAG, "Boolean type can represent only TAG field"},
    [JSON_INTEGER] = {1 << SEARCH_NUMERIC, "Numeric type can represent only NUMERIC field"},
    [JSON_DOUBLE] = {1 << SEARCH_NUMERIC, "Numeric type can represent only NUMERIC field"},
    [JSON_STRING] = {1 << SEARCH_TEXT | 1 << SEARCH_TAG | 1 << SEARCH_GEO,
                     "String type can represent only TEXT, TAG, GEO or GEOMETRY field"},
    [JSON_ARRAY] = {1 << SEARCH_VECTOR, "Nested arrays can represent only VECTOR field"},
    [JSON_OBJECT] = {0, "Object type cannot represent a field"},
};

static bool put_json(struct search_reader *reader, const struct search_field *field,
                     const struct json_value *value) {
    enum json_kind kind = json_value_kind(value);
    reader->work += READ_STEP_WORK;
    if (!has_room(reader, 1))
        return false;
    if (kind == JSON_NULL)
        return true;
    if (!(json_rules[kind].field_kinds >> field->kind & 1))
        return fail(reader, "SEARCH_JSON_TYPE_INVALID Invalid JSON type: %s", json_rules[kind].error);
    if (kind == JSON_ARRAY)
        return put_vector(reader, field, value);
    if (json_value_is_number(value))
        return has_room(reader, sizeof(uint64_t)) &&
               put_code(reader, search_reader_encode(json_value_double(value)));
    if (kind == JSON_BOOLEAN)
        return put_string(reader, field, tag_of_boolean(value));
    return put_string(reader, field, json_value_string(value));
}

static bool put_matches(struct search_reader *reader, const struct search_field *field,
                        const struct json_matches *matches) {
    const struct json_value *first = matches->at[0].value;
    struct json_iter it;
    bool is_valid = true;
    if (field->kind == SEARCH_VECTOR && matches->count > 1 && json_value_is_number(first)) {
        is_valid = begin_vector(reader, field, matches->count);
        for (size_t i = 0; is_valid && i < matches->count; i++)
            is_valid = put_component(reader, field, matches->at[i].value, i);
        return is_valid;
    }
    bool is_list = matches->count == 1 && json_value_kind(first) == JSON_ARRAY;
    if (is_list && field->kind == SEARCH_VECTOR)
        is_list = !field->path->is_singular && json_value_find_index(first, 0, &it) &&
                  !json_value_is_number(it.value);
    if (is_list) {
        for (json_iter_init(&it, first, 0, NULL); is_valid && json_iter_next(&it);)
            is_valid = put_json(reader, field, it.value);
        return is_valid;
    }
    for (size_t i = 0; is_valid && i < matches->count; i++)
        is_valid = put_json(reader, field, matches->at[i].value);
    return is_valid;
}

static bool read_field(struct search_reader *reader, struct search_document document, unsigned nth,
                       struct json_matches *matches) {
    const struct search_field *field = &reader->schema->fields[nth];
    struct search_input *input = &reader->inputs[nth];
    if (!reader->schema->is_json) {
        struct hash_item item;
        input->is_present = find_in_hash(reader, document, field->identifier, &item);
        return !input->is_present || put_string(reader, field, item.value);
    }
    if (!find_in_json(reader, document, field->path, matches))
        return fail_paths(reader);
    input->is_present = matches->count > 0;
    return !input->is_present || put_matches(reader, field, matches);
}

/* ---- documents ---- */

static struct search_value get_column(struct search_reader *reader, struct search_document document,
                                      struct bytes name) {
    const struct search_field *field = search_schema_find_field(reader->schema, name);
    struct search_value value =
        get(reader, document, field ? field : &(struct search_field){.identifier = name},
            SEARCH_JSON_FIRST_MATCH, &reader->arena);
    double number;
    if (field != NULL && field->kind == SEARCH_NUMERIC && search_value_to_number(value, &number))
        return search_value_of_number(number);
    return value;
}

static bool passes_filter(struct search_reader *reader, struct bytes key, struct search_document document) {
    const struct search_schema *schema = reader->schema;
    struct search_value *row = arena_alloc(&reader->arena, schema->filter_name_count * sizeof *row);
    for (unsigned i = 0; i < schema->filter_name_count; i++) {
        struct bytes name = schema->filter_names[i];
        row[i] = bytes_equal(name, BYTES_LIT("__key")) ? search_value_of_string(key)
                                                       : get_column(reader, document, name);
        reader->work += FIELD_WORK;
    }
    struct buf why = {0};
    struct budget counter = budget_fixed(0);
    struct search_expr_context context = {
        .row = row, .arena = &reader->arena, .budget = &counter, .why = &why, .allows_absent = true};
    struct search_value result;
    bool passes = search_expr_evaluate(schema->filter, &context, &result) && search_value_is_true(result);
    reader->work += budget_spent(&counter);
    buf_deinit(&why);
    return passes;
}

static float read_score(struct search_reader *reader, struct search_document document) {
    const struct search_field *field = &reader->schema->score_field;
    double score;
    if (field->identifier.len > 0 &&
        search_value_to_number(get(reader, document, field, SEARCH_JSON_FIRST_MATCH, &reader->arena),
                               &score) &&
        fabs(score) <= FLT_MAX)
        return (float)score;
    return (float)reader->schema->score;
}

/* True if a hash has a field that has not expired. A hash disappears with its last field, whether that is indexed or
 * not. The document becomes due when the first live field expires, and is then checked again. */
static bool has_live_field(struct search_reader *reader, struct search_document document) {
    struct hash_iter iter = hash_iter_begin(document.entry);
    for (struct hash_item item; hash_iter_next(&iter, &item); reader->work += READ_STEP_WORK)
        if (is_live(reader, document, &item))
            return true;
    return false;
}

enum search_reading search_reader_read(struct search_reader *reader, struct bytes key,
                                       struct search_document document) {
    reader->path_steps = 0;
    reader->is_over_limit = false;
    reader->due_ms = entry_has_expire(document.entry) ? entry_expire_ms(document.entry) : INT64_MAX;
    if (!reader->schema->is_json && hash_has_ttls(document.entry) && !has_live_field(reader, document))
        return SEARCH_READ_FILTERED;
    /* If the paths are over their limit, the filter has not seen all values. Reading the first field then fails. */
    if (reader->schema->filter != NULL && !passes_filter(reader, key, document) && !reader->is_over_limit)
        return SEARCH_READ_FILTERED;
    reader->score = read_score(reader, document);
    struct json_matches matches = {0};
    bool is_valid = true;
    for (unsigned i = 0; is_valid && i < reader->schema->field_count; i++) {
        struct search_input *input = &reader->inputs[i];
        *input = (struct search_input){.from = reader->values.len};
        is_valid = read_field(reader, document, i, &matches);
        input->len = reader->values.len - input->from;
        reader->work += FIELD_WORK + (int64_t)input->len / 4;
    }
    if (reader->schema->is_json)
        json_matches_deinit(&matches);
    return is_valid ? SEARCH_READ : SEARCH_READ_FAILED;
}
