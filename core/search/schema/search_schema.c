/* search_schema.c: builds a schema from the arguments of FT.CREATE.
 *
 * A definition arrives from a client, from FT.ALTER or from an RDB file, and each shard needs its own copy. All of
 * these must pass the same checks, so there is only one parser. The other sources are first turned into arguments:
 *
 *     FT.CREATE bikes PREFIX 1 bike: SCHEMA price NUMERIC ------------+
 *                                                                     v
 *     a schema to copy or extend ---> search_describe_arguments ---> search_schema_new ---> struct search_schema
 *     a draft from an RDB file -----^
 *
 * The arguments are copied into the schema's arena first, and the schema points into those copies.
 *
 * INITIAL_CAP, BLOCK_SIZE, COMPRESSION SQ8, TRAINING_THRESHOLD, INDEXALL and WITHSUFFIXTRIE are accepted and ignored.
 * Unlike in Redis, a 33rd TEXT field needs no MAXTEXTFIELDS.
 *
 *   I1  A schema under construction can be freed at any point.
 *   I2  A complete schema has at least one prefix and one field. Without PREFIX, the prefix is the empty string.
 *   I3  The arguments that describe a complete schema can always be parsed again.
 *
 * A new option must be parsed here or in search_field.c, described in search_describe.c, and saved in search_rdb.c. */
#include "core/search/schema/search_schema.h"

#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/json/json_path.h"
#include "core/search/schema/search_describe.h"
#include "core/search/schema/search_field.h"

/* More TEXT fields than this imply MAXTEXTFIELDS, because Redis needs that flag to load them from an RDB file. */
enum { NARROW_TEXT_FIELDS_MAX = 32 };

static const struct bytes creator_prefix = {"basalt-creator:", 15};
static const struct bytes default_user = {"default", 7};

/* ---- options before SCHEMA ---- */

static bool check_size(struct bytes argument, struct buf *why) {
    return argument.len <= SEARCH_NAME_BYTES_MAX ||
           search_fail(why, "SEARCH_LIMIT_OVER An argument of a definition is limited to %d bytes",
                       SEARCH_NAME_BYTES_MAX);
}

static bool parse_list(struct search_args *args, const char *name, int count_max,
                       struct search_args *list_out) {
    if (!search_args_list(args, name, list_out))
        return false;
    return list_out->count <= count_max ||
           search_fail(args->why, "SEARCH_LIMIT_OVER %s is limited to %d arguments", name, count_max);
}

static bool parse_on(struct search_schema *schema, struct search_args *args) {
    struct bytes type;
    if (!search_args_text(args, "ON", &type))
        return false;
    schema->is_json = bytes_is_word(type, "JSON");
    return schema->is_json || bytes_is_word(type, "HASH") ||
           search_fail(args->why, "SEARCH_ADD_ARGS Invalid rule type: %.*s", SEARCH_SHOWN(type));
}

static bool parse_prefix(struct search_schema *schema, struct search_args *args) {
    struct search_args list;
    if (!parse_list(args, "PREFIX", SEARCH_PREFIXES_MAX, &list))
        return false;
    schema->prefixes = list.at;
    schema->prefix_count = (unsigned)list.count;
    return true;
}

struct filter_columns {
    struct DYNARRAY(struct bytes) names;
    struct arena *arena;
};

static int find_filter_column(void *ctx, struct bytes name, struct buf *why) {
    struct filter_columns *columns = ctx;
    int count = (int)columns->names.count;
    for (int i = 0; i < count; i++)
        if (bytes_equal(columns->names.items[i], name))
            return i;
    if (count == SEARCH_FIELDS_MAX) {
        search_fail(why, "SEARCH_LIMIT_OVER FILTER is limited to %d fields", SEARCH_FIELDS_MAX);
        return -1;
    }
    DYNARRAY_PUSH(&columns->names, arena_copy(columns->arena, name));
    return count;
}

static bool parse_filter(struct search_schema *schema, struct search_args *args) {
    if (!search_args_text(args, "FILTER", &schema->filter_text))
        return false;
    struct filter_columns columns = {.arena = &schema->arena};
    schema->filter =
        search_expr_parse(schema->filter_text, (struct search_columns){find_filter_column, &columns},
                          &schema->arena, args->why);
    struct bytes names = bytes_of(columns.names.items, columns.names.count * sizeof *columns.names.items);
    schema->filter_names = (const void *)arena_copy(&schema->arena, names).ptr;
    schema->filter_name_count = (unsigned)columns.names.count;
    DYNARRAY_DEINIT(&columns.names);
    return schema->filter != NULL;
}

static bool parse_language(struct search_schema *schema, struct search_args *args) {
    return search_args_language(args, "SEARCH_ADD_ARGS Invalid language", &schema->language);
}

static bool parse_score(struct search_schema *schema, struct search_args *args) {
    struct bytes text;
    if (!search_args_text(args, "SCORE", &text))
        return false;
    return (num_parse_double(text, &schema->score) && schema->score >= 0 && schema->score <= 1) ||
           search_fail(args->why, "SEARCH_ADD_ARGS Invalid score");
}

static bool parse_score_field(struct search_schema *schema, struct search_args *args) {
    struct bytes identifier;
    bool is_valid = search_args_text(args, "SCORE_FIELD", &identifier);
    schema->score_field.identifier = identifier.len != 0 ? identifier : BYTES_NONE;
    return is_valid;
}

static bool parse_temporary(struct search_schema *schema, struct search_args *args) {
    int64_t seconds = 0;
    if (!search_args_accept(args, "-1") && !search_args_int(args, "TEMPORARY", 1, INT64_C(1) << 48, &seconds))
        return false;
    schema->idle_ms_max = seconds * 1000;
    return true;
}

static bool parse_creator(struct search_schema *schema, struct search_args *args) {
    if (!search_args_text(args, "PAYLOAD_FIELD", &schema->creator))
        return false;
    return (schema->creator.len >= creator_prefix.len && schema->creator.len <= SEARCH_CREATOR_BYTES_MAX &&
            bytes_equal(bytes_of(schema->creator.ptr, creator_prefix.len), creator_prefix)) ||
           search_fail_unsupported(args->why, "PAYLOAD_FIELD");
}

static bool parse_stop_words(struct search_schema *schema, struct search_args *args) {
    struct search_args list;
    if (!search_args_list(args, "STOPWORDS", &list))
        return false;
    list.count = MIN_OF(list.count, SEARCH_STOP_WORDS_MAX); /* Redis ignores the rest too */
    search_stop_words_free(schema->stop_words);
    schema->stop_words = search_stop_words_new(list.at, (size_t)list.count);
    /* The sizes are checked again, because converting a word to lower case may lengthen it. */
    for (size_t i = 0; i < search_stop_words_count(schema->stop_words); i++)
        if (!check_size(search_stop_words_get(schema->stop_words, i), args->why))
            return false;
    return true;
}

static bool parse_index_all(struct search_schema *schema, struct search_args *args) {
    if (search_args_accept(args, "ENABLE"))
        schema->flags |= SEARCH_INDEXALL;
    else if (search_args_accept(args, "DISABLE"))
        schema->flags &= ~(unsigned)SEARCH_INDEXALL;
    else
        return search_fail(args->why, "SEARCH_ADD_ARGS Invalid argument for `INDEXALL`, use ENABLE/DISABLE");
    return true;
}

static const struct {
    const char *word;
    bool (*parse)(struct search_schema *schema, struct search_args *args); /* NULL: not supported */
} options[] = {
    {"ON", parse_on},
    {"PREFIX", parse_prefix},
    {"FILTER", parse_filter},
    {"LANGUAGE", parse_language},
    {"SCORE", parse_score},
    {"SCORE_FIELD", parse_score_field},
    {"TEMPORARY", parse_temporary},
    {"STOPWORDS", parse_stop_words},
    {"INDEXALL", parse_index_all},
    {"LANGUAGE_FIELD", NULL},
    {"PAYLOAD_FIELD", parse_creator},
};

static bool parse_option(struct search_schema *schema, struct search_args *args) {
    if (args->count == 0)
        return search_fail(args->why, "SEARCH_PARSE_ARGS No schema found");
    for (size_t i = 0; i < COUNT_OF(options); i++)
        if (search_args_accept(args, options[i].word))
            return options[i].parse != NULL ? options[i].parse(schema, args)
                                            : search_fail_unsupported(args->why, options[i].word);
    for (const struct search_flag_word *row = search_schema_flag_words; row->word != NULL; row++) {
        if (search_args_accept(args, row->word)) {
            schema->flags |= row->flag;
            return true;
        }
    }
    if (search_args_accept(args, "ASYNC") || search_args_accept(args, "NOSCOREIDX")) /* obsolete */
        return true;
    return search_fail(args->why, "SEARCH_ARG_UNRECOGNIZED Unknown argument `%.*s`",
                       SEARCH_SHOWN(args->at[0]));
}

/* ---- fields ---- */

bool search_schema_init_path(struct json_path *path, struct bytes text) {
    if (text.len > 1 && text.ptr[0] == '$' && search_text_is_letter(text.ptr[1]))
        text = bytes_of(text.ptr + 1, text.len - 1);
    struct buf reason = {0};
    bool is_valid = json_path_init(path, text, &reason);
    buf_deinit(&reason);
    return is_valid;
}

static bool compile_path(struct search_schema *schema, struct search_field *field, struct buf *why) {
    if (!schema->is_json)
        return true;
    field->path = arena_zalloc(&schema->arena, sizeof *field->path);
    return search_schema_init_path(field->path, field->identifier) ||
           search_fail(why, "SEARCH_PATH_BAD Invalid JSONPath '%.*s' in attribute '%.*s' in index '%.*s'",
                       SEARCH_SHOWN(field->identifier), SEARCH_SHOWN(field->name),
                       SEARCH_SHOWN(schema->name));
}

struct field_array DYNARRAY(struct search_field);

/* Parses one field and appends it to `fields`. Points the schema at that array, so that it can find the field. */
static bool add_field(struct search_schema *schema, struct search_args *args, struct field_array *fields) {
    struct search_field field;
    if (schema->field_count == SEARCH_FIELDS_MAX)
        return search_fail(args->why, "SEARCH_LIMIT_OVER Schema is limited to %d fields", SEARCH_FIELDS_MAX);
    if (!search_field_parse(args, schema->is_json, &field))
        return false;
    if (search_schema_find_field(schema, field.name) != NULL)
        return search_fail(args->why, "SEARCH_QUERY_BAD Duplicate field in schema - %.*s",
                           SEARCH_SHOWN(field.name));
    if (field.kind == SEARCH_TEXT) {
        if (schema->text_field_count == SEARCH_TEXT_FIELDS_MAX)
            return search_fail(args->why, "SEARCH_LIMIT_OVER Schema is limited to %d TEXT fields",
                               SEARCH_TEXT_FIELDS_MAX);
        field.text_number = schema->text_field_count++;
        if (field.text_number >= NARROW_TEXT_FIELDS_MAX && !(schema->flags & SEARCH_NOFIELDS))
            schema->flags |= SEARCH_MAXTEXTFIELDS;
    }
    bool is_valid = compile_path(schema, &field, args->why);
    DYNARRAY_PUSH(fields, field); /* I1: even an invalid path must be freed */
    schema->fields = fields->items;
    schema->field_count++;
    return is_valid;
}

static bool add_fields(struct search_schema *schema, struct search_args *args) {
    if (args->count == 0)
        return search_fail(args->why, "SEARCH_PARSE_ARGS Fields arguments are missing");
    struct field_array fields = {0};
    for (unsigned i = 0; i < schema->field_count; i++)
        DYNARRAY_PUSH(&fields, schema->fields[i]);
    bool is_valid = true;
    while (is_valid && args->count > 0)
        is_valid = add_field(schema, args, &fields);
    schema->fields =
        (const void *)arena_copy(&schema->arena, bytes_of(fields.items, fields.count * sizeof *fields.items))
            .ptr;
    DYNARRAY_DEINIT(&fields);
    return is_valid;
}

/* ---- schemas ---- */

static bool parse_definition(struct search_schema *schema, struct search_args *args) {
    static const struct bytes every_key = {"", 0};
    if (!search_args_text(args, "the index name", &schema->name))
        return false;
    while (!search_args_accept(args, "SCHEMA"))
        if (!parse_option(schema, args))
            return false;
    if ((schema->flags & SEARCH_MAXTEXTFIELDS) && (schema->flags & SEARCH_NOFIELDS))
        return search_fail(args->why, "SEARCH_QUERY_BAD MAXTEXTFIELDS cannot be used with NOFIELDS");
    if (schema->flags & SEARCH_NOOFFSETS)
        schema->flags |= SEARCH_NOHL;
    if (schema->prefix_count == 0) {
        schema->prefixes = &every_key;
        schema->prefix_count = 1;
    }
    if (schema->score_field.identifier.len != 0 && !compile_path(schema, &schema->score_field, args->why))
        return false;
    return add_fields(schema, args);
}

static bool copy_arguments(struct search_args *args, struct arena *arena) {
    enum { ARGUMENTS_MAX = 64 * SEARCH_FIELDS_MAX }; /* more than any schema is described with */
    if (args->count > ARGUMENTS_MAX)
        return search_fail(args->why, "SEARCH_LIMIT_OVER A definition is limited to %d arguments",
                           ARGUMENTS_MAX);
    struct bytes *copies = arena_alloc(arena, (size_t)args->count * sizeof *copies);
    for (int i = 0; i < args->count; i++) {
        if (!check_size(args->at[i], args->why))
            return false;
        copies[i] = arena_copy(arena, args->at[i]);
    }
    args->at = copies;
    return true;
}

struct search_schema *search_schema_new(const struct bytes *argv, int argc, struct buf *why) {
    struct search_schema *schema = mem_alloc(sizeof *schema);
    *schema = (struct search_schema){.language = search_language_find(BYTES_LIT("english")), .score = 1};
    struct search_args args = {argv, argc, why};
    if (copy_arguments(&args, &schema->arena) && parse_definition(schema, &args)) {
        dcheck(schema->prefix_count > 0); /* I2 */
        dcheck(schema->field_count > 0);  /* I2 */
        return schema;
    }
    search_schema_free(schema);
    return NULL;
}

struct search_schema *search_schema_copy(const struct search_schema *schema) {
    struct arena arena = {0};
    struct buf why = {0};
    int argc;
    const struct bytes *argv = search_describe_arguments(schema, &arena, &argc);
    struct search_schema *copy = search_schema_new(argv, argc, &why);
    must(copy != NULL); /* I3 */
    arena_deinit(&arena);
    return copy;
}

struct search_schema *search_schema_extend(const struct search_schema *schema, const struct bytes *argv,
                                           int argc, struct buf *why) {
    struct search_schema *copy = search_schema_copy(schema);
    struct search_args args = {argv, argc, why};
    if (copy_arguments(&args, &copy->arena) && add_fields(copy, &args))
        return copy;
    search_schema_free(copy);
    return NULL;
}

void search_schema_free(struct search_schema *schema) {
    if (schema == NULL)
        return;
    for (unsigned i = 0; schema->is_json && i < schema->field_count; i++)
        json_path_deinit(schema->fields[i].path);
    if (schema->score_field.path != NULL)
        json_path_deinit(schema->score_field.path);
    search_stop_words_free(schema->stop_words);
    arena_deinit(&schema->arena);
    mem_free(schema);
}

struct bytes search_schema_creator(const struct search_schema *schema) {
    if (schema->creator.len == 0)
        return default_user;
    return bytes_of(schema->creator.ptr + creator_prefix.len, schema->creator.len - creator_prefix.len);
}

void search_schema_set_creator(struct search_schema *schema, struct bytes name) {
    if (bytes_equal(name, default_user))
        return;
    struct buf text = {0};
    buf_put_bytes(&text, creator_prefix);
    if (name.len <= SEARCH_CREATOR_BYTES_MAX - creator_prefix.len)
        buf_put_bytes(&text, name);
    schema->creator = arena_copy(&schema->arena, buf_bytes(&text));
    buf_deinit(&text);
}

const struct search_field *search_schema_find_field(const struct search_schema *schema, struct bytes name) {
    for (unsigned i = 0; i < schema->field_count; i++)
        if (bytes_equal(schema->fields[i].name, name))
            return &schema->fields[i];
    return NULL;
}

bool search_schema_has_prefix_of(const struct search_schema *schema, struct bytes key) {
    for (unsigned i = 0; i < schema->prefix_count; i++) {
        struct bytes prefix = schema->prefixes[i];
        if (prefix.len <= key.len && bytes_equal(prefix, bytes_of(key.ptr, prefix.len)))
            return true;
    }
    return false;
}
