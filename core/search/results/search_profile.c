/* search_profile.c: the figures of FT.PROFILE, in the shape and with the labels of RediSearch 8.8.
 *
 *   {Shards: [{times, Warning, Iterators profile: the clauses, Result processors profile: the steps on the shards}],
 *    Coordinator: {Total Coordinator time, Number of shards, Result processors profile: the steps from the merge on}}
 *
 * `Shards` has one item, the sum over all shards, because RedisInsight shows only the first. For FT.HYBRID that item
 * is {SEARCH: ..., VSIM: ...}. A clause's children come last in its map, so the clauses are written in a flat loop.
 *
 * The steps are Basalt's own. Index is matching and scoring. Projector, Filter, Grouper and Sorter are APPLY, FILTER,
 * GROUPBY, and SORTBY or LIMIT; the first of them includes reading the fields that they need. Loader reads the other
 * fields, and Merger joins the shards' rows. The coordinator's time is the elapsed time, with any wait for indexing. A
 * clause shows no time if it was not needed, or was tested as a part of an enclosing one. If the user may read only
 * some keys, Warning says so, and the clauses show only their number. Profiling reads the clock for each match. LIMITED
 * has no effect.
 *
 * For each clause, the iterators show the time to find its matches, the index entries and documents read, and the
 * matches expected. For KNN, they show the time of the whole search and the neighbours found. Each step shows the rows
 * that it has passed on.
 *
 * The expected matches include hidden documents, which is why a user who may read only some keys gets none. The sum
 * over the shards does not show that one shard is slower than the others, but a profile for each would grow with the
 * cores.
 *
 * Times are in milliseconds, and those of the shards, summed over all nodes too, can exceed the elapsed time. The
 * execution_time of FT.HYBRID is elapsed time, like the coordinator's. Hybrid Merger is the step that combines its
 * rankings. Reading the clock slows a query with many matches. RedisInsight draws the steps and the top clause. */
#include "core/search/results/search_profile.h"

#include "core/base/time_units.h"

enum { PROFILE_CLAUSE_WORK = 400 };

/* What the reply needs of a node of the query, which does not live as long as the rows. */
struct profile_clause {
    const char *type;
    struct bytes term; /* a word, a tag or the name of a field; a NULL pointer if it has none */
    unsigned child_count;
    bool is_list; /* the children form an array, even if there is only one */
    bool is_knn;
};

static const struct {
    const char *type;
    enum { SHOWS_NOTHING, SHOWS_LIST, SHOWS_TEXT, SHOWS_FIELD } shows;
} clause_kinds[] = {
    [SEARCH_NODE_NONE] = {"EMPTY", SHOWS_NOTHING},
    [SEARCH_NODE_ALL] = {"WILDCARD", SHOWS_NOTHING},
    [SEARCH_NODE_AND] = {"INTERSECT", SHOWS_LIST},
    [SEARCH_NODE_OR] = {"UNION", SHOWS_LIST},
    [SEARCH_NODE_NOT] = {"NOT", SHOWS_NOTHING},
    [SEARCH_NODE_OPTIONAL] = {"OPTIONAL", SHOWS_NOTHING},
    [SEARCH_NODE_WORD] = {"TEXT", SHOWS_TEXT},
    [SEARCH_NODE_TAG] = {"TAG", SHOWS_TEXT},
    [SEARCH_NODE_RANGE] = {"NUMERIC", SHOWS_FIELD},
    [SEARCH_NODE_GEO] = {"GEO", SHOWS_FIELD},
    [SEARCH_NODE_VECTOR_RANGE] = {"VECTOR RANGE", SHOWS_FIELD},
    [SEARCH_NODE_MISSING] = {"MISSING", SHOWS_FIELD},
    [SEARCH_NODE_KEYS] = {"ID-LIST", SHOWS_NOTHING},
};

static const char *const stage_types[] = {
    [SEARCH_STAGE_APPLY] = "Projector",
    [SEARCH_STAGE_FILTER] = "Filter",
    [SEARCH_STAGE_SORT] = "Sorter",
    [SEARCH_STAGE_GROUP] = "Grouper",
};

bool search_profile_unwrap(struct search_part_options *options, struct buf *why) {
    struct search_args args = {options->argv + 2, options->argc - 2, why};
    if (search_args_accept(&args, "SEARCH"))
        options->command = SEARCH_COMMAND_SEARCH;
    else if (search_args_accept(&args, "AGGREGATE"))
        options->command = SEARCH_COMMAND_AGGREGATE;
    else if (search_args_accept(&args, "HYBRID"))
        options->command = SEARCH_COMMAND_HYBRID;
    else
        return search_fail(why, "SEARCH_PARSE_ARGS No `SEARCH`, `AGGREGATE`, or `HYBRID` provided");
    (void)search_args_accept(&args, "LIMITED"); /* the words that a pattern stands for are never listed */
    if (!search_args_accept(&args, "QUERY") || args.count == 0)
        return search_fail(why, "SEARCH_PARSE_ARGS The QUERY keyword is expected, and then the query");
    options->argv = args.at - 2;
    options->argc = args.count + 2;
    options->is_profiled = true;
    return true;
}

/* ---- measuring ---- */

static size_t count_nodes(const struct search_node *node) {
    size_t count = 1;
    for (const struct search_node *child = node->first_child; child != NULL; child = child->next_sibling)
        count += count_nodes(child);
    return count;
}

/* Describes a tree in preorder, from `clause` on. Returns the end of what it has written. */
static struct profile_clause *describe_nodes(const struct search_node *node,
                                             const struct search_schema *schema, struct arena *arena,
                                             struct profile_clause *clause) {
    struct profile_clause *end = clause + 1;
    clause->type = clause_kinds[node->kind].type;
    switch (clause_kinds[node->kind].shows) {
    case SHOWS_NOTHING: break;
    case SHOWS_LIST: clause->is_list = true; break;
    case SHOWS_TEXT: clause->term = arena_copy(arena, node->term.text); break;
    case SHOWS_FIELD: clause->term = arena_copy(arena, schema->fields[node->field].name); break;
    }
    for (const struct search_node *child = node->first_child; child != NULL; child = child->next_sibling) {
        end = describe_nodes(child, schema, arena, end);
        clause->child_count++;
    }
    return end;
}

struct search_profile *search_profile_new(const struct search_part_options *options,
                                          const struct search_plan *plan,
                                          const struct search_plan_input *input, struct arena *arena) {
    const struct search_query *queries[SEARCH_LISTS_MAX] = {input->match.query, input->vector_query};
    struct search_profile *profile = arena_zalloc(arena, sizeof *profile);
    size_t count = profile->written = profile->roots[0] = SEARCH_PROFILE_STAGES + plan->stage_count;
    for (unsigned i = 0; i < SEARCH_LISTS_MAX; i++) {
        count += queries[i] != NULL ? queries[i]->has_knn + count_nodes(queries[i]->root) : 0;
        profile->roots[i + 1] = count;
    }
    profile->figure_count = count;
    profile->figures = arena_zalloc(arena, count * sizeof *profile->figures);
    profile->clauses = arena_zalloc(arena, count * sizeof *profile->clauses);
    for (unsigned i = 0; i < SEARCH_LISTS_MAX && queries[i] != NULL; i++) {
        struct profile_clause *clause = &profile->clauses[profile->roots[i]];
        if (queries[i]->has_knn)
            *clause++ = (struct profile_clause){.type = "VECTOR", .child_count = 1, .is_knn = true};
        describe_nodes(queries[i]->root, search_index_schema(options->index), arena, clause);
    }
    profile->clock = options->clock;
    profile->figures[SEARCH_PROFILE_PARSING] =
        (struct search_figures){.spent_ns = (uint64_t)(input->parsed_ns - input->begun_ns), .count = 1};
    profile->lap_ns = input->parsed_ns;
    search_profile__lap(profile, SEARCH_PROFILE_PLANNING, 0);
    return profile;
}

void search_profile__lap(struct search_profile *profile, size_t step, uint64_t count) {
    int64_t now_ns = search_clock_ns(&profile->clock);
    profile->figures[step].spent_ns += (uint64_t)(now_ns - profile->lap_ns);
    profile->figures[step].count += count;
    profile->lap_ns = now_ns;
}

void search_profile_end_list(struct search_profile *profile, enum search_list_kind list,
                             const struct search_match *match, uint64_t kept_count) {
    struct search_figures *figures = profile->figures;
    size_t root = profile->roots[list];
    figures[SEARCH_PROFILE_KEEPING + (unsigned)list].count =
        figures[SEARCH_PROFILE_LOADING + (unsigned)list].count = kept_count;
    if (profile->clauses[root].is_knn)
        figures[root++] = figures[SEARCH_PROFILE_MATCHING + (unsigned)list];
    figures[SEARCH_PROFILE_PLANNING].count += !search_match_figures(match, &figures[root]);
}

void search_profile_add(struct search_profile *sum, const struct search_profile *other) {
    must(sum->figure_count == other->figure_count);
    for (size_t i = 0; i < sum->figure_count; i++) {
        sum->figures[i].spent_ns += other->figures[i].spent_ns;
        sum->figures[i].count += other->figures[i].count;
        sum->figures[i].estimate += other->figures[i].estimate;
    }
}

void search_profile_export(const struct search_profile *profile, struct buf *out) {
    for (size_t i = 0; i < profile->figure_count; i++) {
        pack_put_u64(out, profile->figures[i].spent_ns);
        pack_put_u64(out, profile->figures[i].count);
        pack_put_u64(out, profile->figures[i].estimate);
    }
}

void search_profile_import(struct search_profile *sum, struct pack_reader *reader) {
    for (size_t i = 0; i < sum->figure_count; i++) {
        sum->figures[i].spent_ns += pack_take_u64(reader);
        sum->figures[i].count += pack_take_u64(reader);
        sum->figures[i].estimate += pack_take_u64(reader);
    }
}

/* ---- the reply ---- */

static void write_time(struct resp_out *out, const char *label, uint64_t ns) {
    resp_simple(out, bytes_cstr(label));
    resp_double(out, (double)ns / NS_PER_MS);
}

static void write_count(struct resp_out *out, const char *label, uint64_t count) {
    resp_simple(out, bytes_cstr(label));
    resp_int(out, (int64_t)count);
}

static void write_step(struct resp_out *out, const char *type, struct search_figures figures) {
    resp_map(out, 3);
    RESP_SIMPLE_LIT(out, "Type");
    resp_simple(out, bytes_cstr(type));
    write_time(out, "Time", figures.spent_ns);
    write_count(out, "Results processed", figures.count);
}

static bool has_key_filter(const struct search_profile *profile) {
    return profile->figures[SEARCH_PROFILE_PLANNING].count != 0;
}

static void write_clause(const struct search_profile *profile, size_t at, struct resp_out *out) {
    const struct profile_clause *clause = &profile->clauses[at];
    bool has_estimate = !clause->is_knn && !has_key_filter(profile);
    resp_map(out, 3u + (clause->term.ptr != NULL) + has_estimate + (clause->child_count != 0));
    RESP_SIMPLE_LIT(out, "Type");
    resp_simple(out, bytes_cstr(clause->type));
    if (clause->term.ptr != NULL) {
        RESP_SIMPLE_LIT(out, "Term");
        resp_bulk(out, clause->term);
    }
    write_time(out, "Time", profile->figures[at].spent_ns);
    write_count(out, "Number of reading operations", profile->figures[at].count);
    if (has_estimate)
        write_count(out, "Estimated number of matches", profile->figures[at].estimate);
    if (clause->child_count == 0)
        return;
    resp_simple(out, bytes_cstr(clause->is_list ? "Child iterators" : "Child iterator"));
    if (clause->is_list)
        resp_array(out, clause->child_count);
}

/* Writes all that comes before the clauses of a list. */
static void write_list_head(const struct search_profile *profile, const struct search_plan *plan,
                            enum search_list_kind list, struct resp_out *out) {
    const struct search_figures *figures = profile->figures;
    uint64_t total_ns = figures[SEARCH_PROFILE_PARSING].spent_ns + figures[SEARCH_PROFILE_PLANNING].spent_ns;
    for (unsigned i = SEARCH_PROFILE_MATCHING + (unsigned)list; i < SEARCH_PROFILE_STAGES;
         i += SEARCH_LISTS_MAX)
        total_ns += figures[i].spent_ns;
    for (unsigned i = 0; i < plan->first_blocking; i++)
        total_ns += figures[SEARCH_PROFILE_STAGES + i].spent_ns;
    if (list == SEARCH_LIST_TEXT) {
        resp_map(out, 2);
        RESP_SIMPLE_LIT(out, "Shards");
        resp_array(out, 1);
        if (plan->fusion != NULL)
            resp_map(out, SEARCH_LISTS_MAX);
    }
    if (plan->fusion != NULL)
        resp_simple(out, bytes_cstr(list == SEARCH_LIST_TEXT ? "SEARCH" : "VSIM"));
    resp_map(out, 6);
    write_time(out, "Total profile time", total_ns);
    write_time(out, "Parsing time", figures[SEARCH_PROFILE_PARSING].spent_ns);
    write_time(out, "Pipeline creation time", figures[SEARCH_PROFILE_PLANNING].spent_ns);
    RESP_SIMPLE_LIT(out, "Warning");
    resp_array(out, 1);
    if (has_key_filter(profile))
        RESP_SIMPLE_LIT(out, "The query may see only some keys, so it has tested each of them");
    else
        RESP_SIMPLE_LIT(out, "None");
    RESP_SIMPLE_LIT(out, "Iterators profile");
}

static void write_shard_steps(const struct search_profile *profile, const struct search_plan *plan,
                              enum search_list_kind list, struct resp_out *out) {
    enum search_stage_kind last = plan->stages[plan->first_blocking].kind;
    RESP_SIMPLE_LIT(out, "Result processors profile");
    resp_array(out, 2 + plan->first_blocking + (last == SEARCH_STAGE_SORT));
    write_step(out, "Index", profile->figures[SEARCH_PROFILE_MATCHING + (unsigned)list]);
    for (unsigned i = 0; i < plan->first_blocking; i++)
        write_step(out, stage_types[plan->stages[i].kind], profile->figures[SEARCH_PROFILE_STAGES + i]);
    write_step(out, stage_types[last], profile->figures[SEARCH_PROFILE_KEEPING + (unsigned)list]);
    if (last == SEARCH_STAGE_SORT)
        write_step(out, "Loader", profile->figures[SEARCH_PROFILE_LOADING + (unsigned)list]);
}

static void write_coordinator(const struct search_profile *profile, const struct search_plan *plan,
                              int64_t begun_ns, struct resp_out *out) {
    RESP_SIMPLE_LIT(out, "Coordinator");
    resp_map(out, 3);
    write_time(out, "Total Coordinator time", (uint64_t)(search_clock_ns(&profile->clock) - begun_ns));
    write_count(out, "Number of shards", profile->figures[SEARCH_PROFILE_PARSING].count);
    RESP_SIMPLE_LIT(out, "Result processors profile");
    resp_array(out, plan->stage_count - plan->first_blocking);
    write_step(out, "Merger", profile->figures[SEARCH_PROFILE_STAGES + plan->first_blocking]);
    for (unsigned i = plan->first_blocking + 1; i < plan->stage_count; i++) {
        bool is_fusion = plan->fusion != NULL && i == SEARCH_FUSION_STAGE;
        write_step(out, is_fusion ? "Hybrid Merger" : stage_types[plan->stages[i].kind],
                   profile->figures[SEARCH_PROFILE_STAGES + i]);
    }
}

bool search_profile_reply_step(struct search_profile *profile, const struct search_plan *plan,
                               int64_t begun_ns, struct resp_out *out, struct budget *budget) {
    while (profile->written < profile->figure_count) {
        size_t at = profile->written++;
        enum search_list_kind list =
            at < profile->roots[SEARCH_LIST_VECTOR] ? SEARCH_LIST_TEXT : SEARCH_LIST_VECTOR;
        if (at == profile->roots[list])
            write_list_head(profile, plan, list, out);
        write_clause(profile, at, out);
        if (at + 1 == profile->roots[list + 1])
            write_shard_steps(profile, plan, list, out);
        if (!budget_spend(budget, PROFILE_CLAUSE_WORK + (int64_t)profile->clauses[at].term.len))
            return false;
    }
    write_coordinator(profile, plan, begun_ns, out);
    return true;
}
