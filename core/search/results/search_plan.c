/* search_plan.c: resolves names to columns, and turns clauses into stages.
 *
 *   command        stages; those in brackets are added only if needed
 *   FT.SEARCH      [SORT for KNN]  SORT by a property or the score
 *   FT.AGGREGATE   [SORT for KNN]  its clauses  [SORT, to collect the rows]
 *   FT.HYBRID      SORT of each list  SORT by key, for fusion  its clauses  [SORT, to collect the rows]
 *   FT.TAGVALS     GROUP by the tags of every document  FILTER out null  SORT
 *
 * LOAD is not a stage. A column is never overwritten, so the shard can read it from the document wherever the clause
 * stands.
 *
 * From dialect 3 on, the stages see the first item that a JSON path matches, but the reply shows all matches. Such a
 * property has two columns. A GROUP stage passes the second one on through an extra reducer.
 *
 * If that first item is an array, the stages see its first element, and an empty one is absent. A SORTABLE field with a
 * single value is shown without brackets. APPLY @f AS g shows only the first value. Unlike in Redis:
 *
 *   - Groups and TOLIST are ordered by value, and a NUMERIC field always sorts as a number.
 *   - APPLY and FILTER load the fields of the schema by themselves, and after LOAD * a field with an AS name has its
 *     value. With `a AS b` in the schema or in LOAD, the property b is always a, even if a hash has a field b.
 *   - The SCORE_FIELD is left out of a document's content, but is shown if the query names it.
 *   - A cluster replies as one server does: WITHSORTKEYS without SORTBY gives null keys, and a SORTABLE text that has
 *     not been loaded is in lower case.
 *
 *   I1  Every order ends with the columns that identify a row: its key, or its group's properties. So there are no
 *       ties, and results do not depend on the shard count.
 *
 * SORTBY with DESC also reverses the order of ties, and FIRST_VALUE follows that order. From dialect 3 on, a group
 * shows the matches of its first document, and TOLIST keeps apart the documents' values that differ only after their
 * first match. */
#include "core/search/results/search_plan.h"

#include "core/base/dynarray.h"
#include "core/base/min_max.h"
#include "core/json/json_path.h"

#include <ctype.h>

struct builder {
    struct search_plan *plan;
    struct search_plan_input *input;
    const struct search_schema *schema;
    struct arena *arena;
    struct buf *why;
    uint64_t bytes_max;
    bool has_blocking, has_group, loads_all;
    bool shows_all_matches; /* JSON in dialect 3 or 4 */
    /* These fields describe the current rows: the documents, or the groups of the last GROUP stage. */
    struct DYNARRAY(struct search_property) properties;
    struct DYNARRAY(struct search_name) names; /* one for each property, sorted */
    unsigned width;                            /* the number of columns */
    unsigned first_stage;                      /* the first stage that reads these rows */
    const struct search_sort_key *order;
    unsigned order_count;
    unsigned identity_count; /* the leading columns that identify a row */
};

/* ---- columns and properties ---- */

static struct search_source *source_of(const struct builder *b, unsigned column) {
    return &b->input->sources.items[column];
}

static unsigned add_column(struct builder *b, struct search_source source) {
    if (b->shows_all_matches && source.form == SEARCH_JSON_FIRST_MATCH)
        source.form = SEARCH_JSON_FIRST_ITEM;
    if (!b->has_group)
        DYNARRAY_PUSH(&b->input->sources, source);
    return b->width++;
}

/* Call after each clause or path, because a plan can be a hundred times as large as its text. */
static bool check_size(const struct builder *b) {
    if (b->arena->bytes + b->input->arena.bytes + b->input->path_bytes > b->bytes_max)
        return search_fail(b->why, SEARCH_MEMORY_ERROR);
    return b->width <= SEARCH_COLUMNS_MAX ||
           search_fail(b->why, "SEARCH_LIMIT_OVER More than %d properties", SEARCH_COLUMNS_MAX);
}

/* Notes that the next stage reads the column. */
static unsigned use_column(struct builder *b, unsigned column) {
    if (!b->has_group)
        source_of(b, column)->is_used = true;
    if (!b->has_blocking)
        source_of(b, column)->is_early = true;
    return column;
}

static unsigned score_column(struct builder *b) {
    if (b->plan->score_column < 0)
        b->plan->score_column =
            (int)add_column(b, (struct search_source){.kind = SEARCH_SOURCE_SCORE, .is_early = true});
    return (unsigned)b->plan->score_column;
}

static struct search_property *find_property(const struct builder *b, struct bytes name) {
    size_t at;
    bool is_found = search_plan_find_name(b->names.items, b->names.count, name, &at);
    dcheck(!is_found || (b->names.items != NULL && b->properties.items != NULL));
    return is_found ? &b->properties.items[b->names.items[at].nth] : NULL;
}

static unsigned put_property(struct builder *b, struct bytes name, unsigned column) {
    struct search_property property = {arena_copy(b->arena, name), column, true, 0};
    size_t count = b->properties.count, at;
    if (search_plan_find_name(b->names.items, count, name, &at)) {
        dcheck(b->names.items != NULL && b->properties.items != NULL);
        b->properties.items[b->names.items[at].nth] = property;
        return column;
    }
    struct search_name added = {property.name, count};
    DYNARRAY_PUSH(&b->properties, property);
    DYNARRAY_PUSH(&b->names, added);
    memmove(b->names.items + at + 1, b->names.items + at, (count - at) * sizeof added);
    b->names.items[at] = added;
    return column;
}

static bool add_property(struct builder *b, struct bytes name, unsigned column) {
    if (find_property(b, name) != NULL)
        return search_fail(b->why, "SEARCH_FIELD_DUP Property `%.*s` specified more than once",
                           SEARCH_SHOWN(name));
    put_property(b, name, column);
    return true;
}

/* Chooses where to read a field. The index is cheaper to read than the document, but it may have converted a text to
 * lower case, or kept only the first item of an array. `is_verbatim` demands the value as the document has it. */
static struct search_source field_source(const struct builder *b, const struct search_field *field,
                                         bool is_verbatim) {
    bool is_number = field->kind == SEARCH_NUMERIC;
    bool is_in_index = (field->flags & SEARCH_SORTABLE) || (is_number && !(field->flags & SEARCH_NOINDEX));
    bool is_unchanged = is_number && !b->schema->is_json;
    struct search_source source = {.kind = is_number ? SEARCH_SOURCE_NUMBER : SEARCH_SOURCE_FIELD,
                                   .nth = (unsigned)(field - b->schema->fields),
                                   .identifier = field->identifier,
                                   .path = field->path};
    if (is_in_index && (is_unchanged || !is_verbatim))
        source.kind = SEARCH_SOURCE_SORT_VALUE;
    return source;
}

/* Returns the column of a property that the next stage reads, or -1. A field of the schema needs no LOAD. */
static int resolve(struct builder *b, struct bytes name) {
    const struct search_property *property = find_property(b, name);
    if (property != NULL)
        return (int)use_column(b, property->column);
    const struct search_field *field = b->has_group ? NULL : search_schema_find_field(b->schema, name);
    if (field == NULL)
        return -1;
    bool is_loaded = b->loads_all && (b->schema->is_json || bytes_equal(field->identifier, name));
    return (int)use_column(b, put_property(b, name, add_column(b, field_source(b, field, is_loaded))));
}

static int resolve_operand(void *ctx, struct bytes name, struct buf *why) {
    int column = resolve(ctx, name);
    if (column < 0)
        search_fail(why, "SEARCH_PROP_NOT_FOUND Property not loaded nor in pipeline: `%.*s`",
                    SEARCH_SHOWN(name));
    return column;
}

/* Returns the matches_column of a property, which it adds if need be. */
static unsigned matches_column(struct builder *b, struct search_property *property) {
    if (!b->shows_all_matches || b->has_group || property->matches_column != 0)
        return property->matches_column;
    const struct search_source *source = source_of(b, property->column);
    if (source->path == NULL)
        return 0;
    const struct search_field *field = &b->schema->fields[source->nth];
    bool is_sortable = field->path == source->path && (field->flags & SEARCH_SORTABLE);
    struct search_source all = {.kind = SEARCH_SOURCE_FIELD,
                                .path = source->path,
                                .is_own_path = source->is_own_path,
                                .form = is_sortable ? SEARCH_JSON_SORTABLE : SEARCH_JSON_ALL_MATCHES};
    return property->matches_column = add_column(b, all);
}

/* Makes the reply show all matches of each JSON path. Call it after the last stage has been added. */
static bool show_all_matches(struct builder *b) {
    for (size_t i = 0; i < b->properties.count; i++) {
        struct search_property *property = &b->properties.items[i];
        if (!property->is_shown || matches_column(b, property) == 0)
            continue;
        if (!b->has_group && !source_of(b, property->column)->is_used)
            source_of(b, property->column)->kind = SEARCH_SOURCE_STAGE; /* so that it is not read */
        property->column = property->matches_column;
    }
    return check_size(b);
}

/* ---- LOAD and RETURN ---- */

/* Compiles a JSON path, which the plan's input then owns. Returns NULL if the text is not a path. */
static struct json_path *compile_path(struct builder *b, struct bytes text) {
    if (text.len == 0 || text.ptr[0] != '$')
        return NULL;
    struct json_path *path = arena_zalloc(&b->input->arena, sizeof *path);
    DYNARRAY_PUSH(&b->input->paths, path);
    bool is_valid = search_schema_init_path(path, text);
    b->input->path_bytes += json_path_bytes(path);
    return is_valid ? path : NULL;
}

static unsigned load_column(struct builder *b, struct bytes identifier) {
    const struct search_field *field = search_schema_find_field(b->schema, identifier);
    const struct search_property *property = find_property(b, identifier);
    struct search_source source = {.kind = SEARCH_SOURCE_FIELD, .identifier = identifier};
    if (b->plan->fusion != NULL && bytes_equal(identifier, BYTES_LIT("__score")))
        return b->plan->fusion->combined_column;
    if (field != NULL)
        source = field_source(b, field, true);
    else if (property != NULL && source_of(b, property->column)->kind == SEARCH_SOURCE_DISTANCE)
        source = *source_of(b, property->column);
    else if (bytes_equal(identifier, BYTES_LIT("__key")))
        source.kind = SEARCH_SOURCE_KEY;
    else if (b->schema->is_json && (source.path = compile_path(b, identifier)) == NULL)
        source.kind = SEARCH_SOURCE_STAGE; /* always absent */
    source.is_own_path = field == NULL && source.path != NULL;
    return add_column(b, source);
}

/* True if loading `identifier` under the name of an existing property replaces its value. That needs the index's value
 * for the field of that name. As in Redis, another field replaces only a value whose case has been folded. */
static bool is_replaced(const struct builder *b, const struct search_property *property,
                        struct bytes identifier) {
    const struct search_source *source = source_of(b, property->column);
    if (source->kind != SEARCH_SOURCE_SORT_VALUE)
        return false;
    const struct search_field *field = &b->schema->fields[source->nth];
    bool is_folded = (field->flags & (SEARCH_SORTABLE | SEARCH_UNF)) == SEARCH_SORTABLE;
    return bytes_equal(field->name, property->name) && (is_folded || bytes_equal(identifier, field->name));
}

/* Shows the field `identifier` as the property `name`. */
static void load(struct builder *b, struct bytes identifier, struct bytes name) {
    struct search_property *property = find_property(b, name);
    if (property == NULL || is_replaced(b, property, identifier))
        put_property(b, name, load_column(b, identifier));
    else
        property->is_shown = true;
}

static bool load_list(struct builder *b, struct search_args list, bool is_return) {
    const char *keyword = is_return ? "RETURN" : "LOAD";
    while (list.count != 0) {
        struct bytes given = search_args_take(&list);
        struct bytes identifier = is_return ? given : search_args_property(given), name = identifier;
        if (search_args_accept(&list, "AS")) {
            if (list.count == 0)
                return search_fail(
                    b->why, "SEARCH_PARSE_ARGS %s path AS name - must be accompanied with NAME", keyword);
            name = search_args_take(&list);
            if (bytes_is_word(name, "AS"))
                return search_fail(b->why, "SEARCH_PARSE_ARGS Alias for %s cannot be `AS`", keyword);
        }
        load(b, identifier, name);
        if (!check_size(b))
            return false;
    }
    return true;
}

/* Makes the reply show the whole document. A field of a hash that is also a property is shown as it is stored. In
 * FT.SEARCH, that also holds if the schema has given its name to another field with AS. */
static void load_content(struct builder *b) {
    if (b->schema->is_json) {
        load(b, BYTES_LIT("$"), BYTES_LIT("$"));
        return;
    }
    for (size_t i = 0; i < b->properties.count; i++) {
        struct search_property *property = &b->properties.items[i];
        const struct search_source *source = source_of(b, property->column);
        bool is_converted = source->kind == SEARCH_SOURCE_SORT_VALUE || source->kind == SEARCH_SOURCE_NUMBER;
        bool is_alias = (is_converted || source->kind == SEARCH_SOURCE_FIELD) &&
                        !bytes_equal(source->identifier, property->name);
        struct search_source stored = {.kind = SEARCH_SOURCE_FIELD,
                                       .identifier = property->name,
                                       .fallback = is_alias ? property->column : 0};
        if (is_alias ? b->plan->command == SEARCH_COMMAND_SEARCH : is_converted)
            property->column = add_column(b, stored);
    }
    b->plan->content_column = (int)add_column(b, (struct search_source){.kind = SEARCH_SOURCE_CONTENT});
}

/* ---- stages ---- */

static struct search_stage *add_stage(struct builder *b, enum search_stage_kind kind) {
    struct search_plan *plan = b->plan;
    if (!b->has_blocking)
        plan->first_blocking = plan->stage_count;
    b->has_blocking |= kind == SEARCH_STAGE_SORT || kind == SEARCH_STAGE_GROUP;
    plan->stages[plan->stage_count] = (struct search_stage){.kind = kind};
    return &plan->stages[plan->stage_count++];
}

/* Sets the current order to `keys`, followed by the columns that identify a row. The caller makes ties follow the
 * direction of the last property of SORTBY. Keys that grow with time then sort as in Redis, which orders ties by the
 * time of indexing. */
static void set_order(struct builder *b, const struct search_sort_key *keys, unsigned count,
                      bool has_descending_ties) {
    b->order_count = count + b->identity_count; /* I1 */
    struct search_sort_key *order = arena_alloc(b->arena, b->order_count * sizeof *order);
    for (unsigned i = 0; i < b->order_count; i++)
        order[i] = i < count ? keys[i] : (struct search_sort_key){i - count, has_descending_ties};
    b->order = order;
}

/* Sorts by the current order. */
static struct search_stage *add_sort(struct builder *b, uint64_t offset, uint64_t count) {
    struct search_stage *stage = add_stage(b, SEARCH_STAGE_SORT);
    stage->offset = offset;
    stage->layout =
        (struct search_layout){.keys = b->order, .key_count = b->order_count, .rows_max = offset + count};
    return stage;
}

/* Fixes the width of the current rows in all stages that read them. They get no more columns afterwards. */
static void end_rows(struct builder *b) {
    for (unsigned i = b->first_stage; i < b->plan->stage_count; i++)
        b->plan->stages[i].layout.width = b->width;
    b->plan->width_max = MAX_OF(b->plan->width_max, b->width);
}

/* Adds a GROUP stage and begins its rows, which have a column for each of `inputs` and no properties yet. */
static struct search_stage *add_group(struct builder *b, const unsigned *inputs, unsigned count) {
    end_rows(b);
    struct search_stage *stage = add_stage(b, SEARCH_STAGE_GROUP);
    b->has_group = true;
    b->loads_all = false;
    b->properties.count = b->names.count = 0;
    b->width = b->identity_count = count;
    b->first_stage = b->plan->stage_count;
    b->plan->score_column = b->plan->sort_column = -1;
    set_order(b, NULL, 0, false);
    stage->inputs = inputs;
    stage->sets_total = true;
    stage->layout =
        (struct search_layout){.keys = b->order, .key_count = count, .width = count, .rows_max = UINT64_MAX};
    return stage;
}

static bool build_sort(struct builder *b, const struct search_clause *clause) {
    struct search_sort_key keys[SEARCH_SORT_KEYS_MAX];
    unsigned count = 0;
    bool is_search = b->plan->command == SEARCH_COMMAND_SEARCH;
    for (struct search_args list = clause->list; list.count != 0;) {
        struct bytes given = search_args_take(&list), name = is_search ? given : search_args_property(given);
        if (b->plan->command == SEARCH_COMMAND_AGGREGATE && name.len == given.len)
            return search_fail(b->why, "SEARCH_PARSE_ARGS MISSING ASC or DESC after sort field (%.*s)",
                               SEARCH_SHOWN(name));
        if (count == SEARCH_SORT_KEYS_MAX)
            return search_fail(b->why, "SEARCH_LIMIT_OVER Cannot sort by more than %d fields",
                               SEARCH_SORT_KEYS_MAX);
        int column = resolve(b, name);
        if (column < 0)
            return search_fail(b->why, "SEARCH_PROP_NOT_FOUND Property `%.*s` not loaded nor in schema",
                               SEARCH_SHOWN(name));
        bool is_descending = !search_args_accept(&list, "ASC") && search_args_accept(&list, "DESC");
        keys[count++] = (struct search_sort_key){(unsigned)column, is_descending};
    }
    if (count != 0) {
        b->plan->sort_column = (int)keys[0].column;
        set_order(b, keys, count, keys[count - 1].is_descending);
    } else if (is_search && clause->count != 0) {
        set_order(b, &(struct search_sort_key){score_column(b), true}, 1, false);
    }
    add_sort(b, clause->offset, clause->count);
    return true;
}

static bool build_expression(struct builder *b, const struct search_clause *clause,
                             enum search_stage_kind kind) {
    struct search_stage *stage = add_stage(b, kind);
    stage->expr =
        search_expr_parse(clause->text, (struct search_columns){resolve_operand, b}, b->arena, b->why);
    if (kind == SEARCH_STAGE_APPLY)
        stage->column = put_property(b, clause->alias.ptr != NULL ? clause->alias : clause->text,
                                     add_column(b, (struct search_source){.kind = SEARCH_SOURCE_STAGE}));
    return stage->expr != NULL;
}

static bool name_reduction(struct builder *b, const struct search_clause *clause) {
    if (clause->alias.ptr != NULL)
        return add_property(b, clause->alias, b->width++);
    struct buf name = {0};
    BUF_PUT_LIT(&name, "__generated_alias");
    buf_put_bytes(&name, clause->text);
    for (int i = 0; i < clause->list.count; i++) {
        if (i != 0)
            buf_put_char(&name, ',');
        buf_put_bytes(&name, search_args_property(clause->list.at[i]));
    }
    for (size_t i = 0; i < name.len; i++)
        name.ptr[i] = (char)tolower((unsigned char)name.ptr[i]);
    bool is_new = add_property(b, buf_bytes(&name), b->width++);
    buf_deinit(&name);
    return is_new;
}

static bool resolve_group_key(struct builder *b, struct bytes given, unsigned *column_out) {
    struct bytes name = search_args_property(given);
    int column = resolve(b, name);
    *column_out = (unsigned)column;
    if (name.len == given.len)
        return search_fail(
            b->why,
            "SEARCH_PARSE_ARGS Bad arguments for GROUPBY: Unknown property `%.*s`. Did you mean `@%.*s`?",
            SEARCH_SHOWN(name), SEARCH_SHOWN(name));
    return column >= 0 ||
           search_fail(b->why, "SEARCH_PROP_NOT_FOUND No such property `%.*s`", SEARCH_SHOWN(name));
}

/* Returns a reducer like `reducer` that reads the matches_column of the property `given`. Returns NULL if there is no
 * such column, or if the reducer computes new values. */
static const struct search_reducer *reduce_matches(struct builder *b, const struct search_reducer *reducer,
                                                   struct bytes given) {
    unsigned column = search_reducer_picks_values(reducer)
                          ? matches_column(b, find_property(b, search_args_property(given)))
                          : 0;
    return column != 0 ? search_reducer_copy(reducer, use_column(b, column), b->arena) : NULL;
}

/* Appends a reducer to `reductions`, which belongs to the stage and has room for it. */
static void add_reduction(struct search_stage *stage, struct search_reduction *reductions,
                          const struct search_reducer *reducer) {
    reductions[stage->reduction_count++] = (struct search_reduction){reducer, stage->layout.extra_bytes};
    stage->layout.extra_bytes += search_reducer_state_bytes(reducer);
}

/* Builds a GROUPBY together with the REDUCE clauses that follow it. */
static bool build_group(struct builder *b, const struct search_clause *clause) {
    unsigned key_count = (unsigned)clause->list.count, count = 0;
    if (key_count > SEARCH_GROUP_KEYS_MAX)
        return search_fail(b->why, "SEARCH_LIMIT_OVER Cannot group by more than %d fields",
                           SEARCH_GROUP_KEYS_MAX);
    unsigned *inputs = arena_alloc(b->arena, key_count * sizeof *inputs);
    for (unsigned i = 0; i < key_count; i++)
        if (!resolve_group_key(b, clause->list.at[i], &inputs[i]))
            return false;

    const struct search_clause *clauses[SEARCH_CLAUSES_MAX];
    for (const struct search_clause *c = clause->next; c != NULL && c->kind == SEARCH_CLAUSE_REDUCE;
         c = c->next)
        clauses[count++] = c;
    struct search_reducer_input input = {{resolve_operand, b}, b->order, b->order_count};
    const struct search_reducer *reducers[SEARCH_CLAUSES_MAX];
    /* For each property of a group, the reducer of its matches_column, or NULL. */
    const struct search_reducer *of_matches[SEARCH_GROUP_KEYS_MAX + SEARCH_CLAUSES_MAX] = {0};
    for (unsigned i = 0; i < count; i++) {
        reducers[i] = search_reducer_parse(clauses[i]->text, clauses[i]->list, &input, b->arena);
        if (reducers[i] == NULL)
            return false;
        if (clauses[i]->list.count != 0)
            of_matches[key_count + i] = reduce_matches(b, reducers[i], clauses[i]->list.at[0]);
    }
    for (unsigned i = 0; b->shows_all_matches && i < key_count; i++) {
        struct search_args key = {&clause->list.at[i], 1, b->why};
        of_matches[i] = reduce_matches(
            b, search_reducer_parse(BYTES_LIT("FIRST_VALUE"), key, &input, b->arena), key.at[0]);
    }

    struct search_stage *stage = add_group(b, inputs, key_count);
    struct search_reduction *reductions = arena_alloc(b->arena, (key_count + 2 * count) * sizeof *reductions);
    stage->reductions = reductions;
    for (unsigned i = 0; i < key_count; i++)
        if (!add_property(b, search_args_property(clause->list.at[i]), i))
            return false;
    for (unsigned i = 0; i < count; i++) {
        add_reduction(stage, reductions, reducers[i]);
        if (!name_reduction(b, clauses[i]))
            return false;
    }
    for (unsigned i = 0; i < key_count + count; i++) {
        if (of_matches[i] == NULL)
            continue;
        add_reduction(stage, reductions, of_matches[i]);
        b->properties.items[i].matches_column = b->width++;
    }
    return true;
}

static bool build_clause(struct builder *b, const struct search_clause *clause) {
    switch (clause->kind) {
    case SEARCH_CLAUSE_LOAD:
    case SEARCH_CLAUSE_LOAD_ALL:
        if (b->has_group)
            return search_fail(b->why,
                               "SEARCH_QUERY_BAD LOAD cannot be applied after projectors or reducers");
        b->loads_all |= clause->kind == SEARCH_CLAUSE_LOAD_ALL;
        return load_list(b, clause->list, false);
    case SEARCH_CLAUSE_APPLY: return build_expression(b, clause, SEARCH_STAGE_APPLY);
    case SEARCH_CLAUSE_FILTER: return build_expression(b, clause, SEARCH_STAGE_FILTER);
    case SEARCH_CLAUSE_SORT: return build_sort(b, clause);
    case SEARCH_CLAUSE_GROUP: return build_group(b, clause);
    case SEARCH_CLAUSE_REDUCE: break;
    }
    return true;
}

/* ---- commands ---- */

static bool build_distances(struct builder *b, const struct search_query *query) {
    for (unsigned nth = 0; nth < query->vector_count; nth++) {
        unsigned i =
            (nth + query->vector_count - query->has_knn) % query->vector_count; /* KNN is shown first */
        struct bytes name = query->vectors[i].distance_name;
        bool is_knn = query->has_knn && i == query->vector_count - 1;
        if (name.len == 0 && !is_knn)
            continue;
        unsigned column =
            add_column(b, (struct search_source){.kind = SEARCH_SOURCE_DISTANCE, .nth = i, .is_early = true});
        if (!add_property(b, name, column) || !check_size(b))
            return false;
        if (is_knn) {
            set_order(b, &(struct search_sort_key){column, false}, 1, false);
            add_sort(b, 0, query->vectors[i].count)->sets_total = true;
        }
    }
    return true;
}

static bool build_query(struct builder *b, const struct search_request *request) {
    if (!build_distances(b, b->input->match.query))
        return false;
    if (request->flags & SEARCH_WITHSCORES)
        score_column(b);
    if (request->flags & SEARCH_ADDSCORES)
        put_property(b, BYTES_LIT("__score"), score_column(b));
    for (const struct search_clause *clause = request->clauses; clause != NULL; clause = clause->next)
        if (!build_clause(b, clause) || !check_size(b))
            return false;
    if (b->plan->score_column >= 0 || (request->flags & (SEARCH_WITHSCORES | SEARCH_ADDSCORES)))
        b->input->match.scorer = request->scorer;

    bool has_content = !(request->flags & SEARCH_NOCONTENT);
    if (!has_content || request->returned.count != 0) {
        for (size_t i = 0; i < b->properties.count; i++)
            b->properties.items[i].is_shown = false;
        return !has_content || load_list(b, request->returned, true);
    }
    if (b->loads_all || b->plan->command == SEARCH_COMMAND_SEARCH)
        load_content(b);
    return true;
}

static void put_default_property(struct builder *b, struct bytes name, unsigned column, bool is_shown) {
    if (find_property(b, name) != NULL)
        return;
    put_property(b, name, column);
    find_property(b, name)->is_shown = is_shown;
}

static bool is_load(const struct search_clause *clause) {
    return clause->kind == SEARCH_CLAUSE_LOAD || clause->kind == SEARCH_CLAUSE_LOAD_ALL;
}

/* Adds the columns and stages of FT.HYBRID that come before its clauses. */
static void build_fusion(struct builder *b, const struct search_hybrid *hybrid) {
    struct search_fusion *fusion = arena_alloc(b->arena, sizeof *fusion);
    *fusion = hybrid->fusion;
    fusion->metric = b->schema->fields[b->input->vector_query->vectors[0].field].vector.metric;
    fusion->order_column = score_column(b);
    b->plan->fusion = fusion;
    for (unsigned i = 0; i < SEARCH_LISTS_MAX; i++)
        fusion->score_columns[i] = add_column(b, (struct search_source){.kind = SEARCH_SOURCE_STAGE});
    fusion->combined_column = add_column(b, (struct search_source){.kind = SEARCH_SOURCE_STAGE});
    set_order(b, &(struct search_sort_key){fusion->order_column, true}, 1, false);
    add_sort(b, 0, fusion->length_max[SEARCH_LIST_TEXT]);
    set_order(b, NULL, 0, false);
    add_sort(b, 0, UINT64_MAX)->sets_total = true;
    set_order(b, &(struct search_sort_key){fusion->combined_column, true}, 1, false);
}

/* YIELD_SCORE_AS. The score takes the place of a loaded field with that name. */
static bool name_score(struct builder *b, struct bytes name, unsigned column) {
    if (name.ptr == NULL)
        return true;
    const struct search_property *property = find_property(b, name);
    const unsigned *scores = b->plan->fusion->score_columns;
    if (property == NULL || property->column == scores[SEARCH_LIST_TEXT] ||
        property->column == scores[SEARCH_LIST_VECTOR])
        return add_property(b, name, column);
    put_property(b, name, column);
    return true;
}

/* Adds the properties of a fused row, in the order of Redis. Every LOAD applies here, wherever it stands. */
static bool build_fused_properties(struct builder *b, const struct search_request *request) {
    const struct search_hybrid *hybrid = request->hybrid;
    const struct search_fusion *fusion = b->plan->fusion;
    bool has_load = false;
    (void)name_score(b, hybrid->score_names[SEARCH_LIST_TEXT], fusion->score_columns[SEARCH_LIST_TEXT]);
    for (const struct search_clause *clause = request->clauses; clause != NULL; clause = clause->next) {
        has_load |= is_load(clause);
        if (is_load(clause) && !build_clause(b, clause))
            return false;
    }
    put_default_property(b, BYTES_LIT("__key"), SEARCH_KEY_COLUMN, !has_load);
    put_default_property(b, BYTES_LIT("__score"), fusion->combined_column,
                         !has_load && hybrid->combined_name.ptr == NULL);
    return name_score(b, hybrid->score_names[SEARCH_LIST_VECTOR],
                      fusion->score_columns[SEARCH_LIST_VECTOR]) &&
           name_score(b, hybrid->combined_name, fusion->combined_column);
}

static bool build_hybrid(struct builder *b, const struct search_request *request) {
    struct search_query_options options = request->query;
    options.similarity = &request->hybrid->similarity;
    b->input->match.scorer = request->scorer;
    b->input->vector_query = search_query_parse(request->hybrid->queries[SEARCH_LIST_VECTOR], b->schema,
                                                &options, &b->input->arena, b->why);
    if (b->input->vector_query == NULL)
        return false;
    build_fusion(b, request->hybrid);
    if (!build_fused_properties(b, request))
        return false;
    for (const struct search_clause *clause = request->clauses; clause != NULL; clause = clause->next)
        if (!is_load(clause) && !(build_clause(b, clause) && check_size(b)))
            return false;
    if (b->plan->stage_count == SEARCH_FUSION_STAGE + 1)
        add_sort(b, 0, UINT64_MAX);
    if (b->loads_all)
        load_content(b);
    return true;
}

/* Gives each shown property with a style a new column, because a stage may need its original value. */
static bool build_excerpts(struct builder *b, const struct search_request *request) {
    struct search_styles *styles = &b->input->styles;
    if (request->styles == NULL || (request->flags & SEARCH_NOCONTENT))
        return true;
    if (!search_style_resolve(request->styles, b->schema, request->returned.count != 0, &b->input->arena,
                              styles))
        return false;
    if (styles->has_summary) /* fragments are ranked by the statistics of all shards */
        b->input->match.scorer = request->scorer;
    for (size_t i = 0; i < b->properties.count; i++) {
        struct search_property *property = &b->properties.items[i];
        const struct search_field *field = search_schema_find_field(b->schema, property->name);
        struct search_source source = *source_of(b, property->column);
        bool is_text = source.kind == SEARCH_SOURCE_FIELD;
        if (!property->is_shown || !is_text || field == NULL ||
            !bytes_equal(field->identifier, source.identifier))
            continue;
        source = field_source(b, field, true);
        source.kind = SEARCH_SOURCE_EXCERPT;
        if (!search_style_is_plain(styles->fields[source.nth]))
            property->column = add_column(b, source);
    }
    return check_size(b);
}

static bool build_tag_values(struct builder *b, struct bytes name) {
    const struct search_field *field = search_schema_find_field(b->schema, name);
    if (field == NULL || field->kind != SEARCH_TAG)
        return search_fail(b->why, "SEARCH_ATTR_BAD %s", field == NULL ? "No such field" : "Not a tag field");
    unsigned *input = arena_alloc(b->arena, sizeof *input);
    *input = add_column(b, (struct search_source){.kind = SEARCH_SOURCE_TAGS,
                                                  .nth = (unsigned)(field - b->schema->fields),
                                                  .is_early = true});
    add_group(b, input, 1);
    put_property(b, BYTES_LIT("tag"), 0);
    return build_expression(b, &(struct search_clause){.text = BYTES_LIT("@tag != NULL")},
                            SEARCH_STAGE_FILTER);
}

static void finish(struct builder *b) {
    struct search_plan *plan = b->plan;
    if (plan->stage_count == 0 || plan->stages[plan->stage_count - 1].kind != SEARCH_STAGE_SORT)
        add_sort(b, 0, UINT64_MAX);
    end_rows(b);
    /* Timestamps and counters tend to grow with the document numbers. If a descending SORT got its hits in ascending
     * order, every hit would displace a row. So the matcher runs backwards for it. */
    const struct search_layout *first = &plan->stages[plan->first_blocking].layout;
    b->input->match.is_reversed = first->key_count != 0 && first->keys[0].is_descending &&
                                  source_of(b, first->keys[0].column)->kind != SEARCH_SOURCE_SCORE;
    b->input->match.is_counting = plan->first_blocking == 0 && first->rows_max == 0;
    struct search_property *shown = arena_alloc(b->arena, b->properties.count * sizeof *shown);
    for (size_t i = 0; i < b->properties.count; i++)
        if (b->properties.items[i].is_shown)
            shown[plan->shown_count++] = b->properties.items[i];
    plan->shown = shown;
    struct search_name *names = arena_alloc(b->arena, plan->shown_count * sizeof *names);
    plan->shown_names = names;
    for (size_t i = 0; i < b->names.count; i++)
        if (b->properties.items[b->names.items[i].nth].is_shown)
            *names++ = (struct search_name){.text = b->names.items[i].text};
}

bool search_plan_build(const struct search_part_options *options, struct arena *arena, struct buf *why,
                       struct search_plan *plan_out, struct search_plan_input *input_out) {
    enum { IMPLIED_STAGES_MAX = 3 };
    *plan_out = (struct search_plan){
        .command = options->command, .score_column = -1, .sort_column = -1, .content_column = -1};
    *input_out = (struct search_plan_input){.match.filter = options->filter};
    const struct search_schema *schema = search_index_schema(options->index);
    bool is_tag_values = options->command == SEARCH_COMMAND_TAGVALS;
    struct search_request request;
    input_out->begun_ns = options->is_profiled ? search_clock_ns(&options->clock) : 0;
    if (!search_request_parse(options, &input_out->arena, why, &request))
        return false;
    input_out->timeout_ms = request.timeout_ms;
    input_out->match.query = search_query_parse(is_tag_values ? BYTES_LIT("*") : request.text, schema,
                                                &request.query, &input_out->arena, why);
    if (input_out->match.query == NULL)
        return false;
    input_out->parsed_ns = options->is_profiled ? search_clock_ns(&options->clock) : 0;
    plan_out->flags = request.flags;
    plan_out->cursor = request.cursor;
    plan_out->stages =
        arena_alloc(arena, (request.clause_count + IMPLIED_STAGES_MAX) * sizeof *plan_out->stages);

    struct builder b = {.plan = plan_out,
                        .input = input_out,
                        .schema = schema,
                        .arena = arena,
                        .why = why,
                        .bytes_max =
                            options->limits.plan_bytes_max != 0 ? options->limits.plan_bytes_max : UINT64_MAX,
                        .shows_all_matches = schema->is_json && request.query.dialect >= 3,
                        .identity_count = 1};
    add_column(&b, (struct search_source){.kind = SEARCH_SOURCE_KEY, .is_early = true});
    set_order(&b, NULL, 0, false);
    bool is_built = is_tag_values            ? build_tag_values(&b, request.text)
                    : request.hybrid != NULL ? build_hybrid(&b, &request)
                                             : build_query(&b, &request);
    is_built = is_built && show_all_matches(&b) && build_excerpts(&b, &request);
    if (is_built)
        finish(&b);
    DYNARRAY_DEINIT(&b.properties);
    DYNARRAY_DEINIT(&b.names);
    return is_built;
}

void search_plan_input_deinit(struct search_plan_input *input) {
    for (size_t i = 0; i < input->paths.count; i++)
        json_path_deinit(input->paths.items[i]);
    DYNARRAY_DEINIT(&input->paths);
    DYNARRAY_DEINIT(&input->sources);
    arena_deinit(&input->arena);
}
