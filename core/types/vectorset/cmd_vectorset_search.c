/* cmd_vectorset_search.c: VSIM.
 *
 * The search and the writing of its reply are one task (struct exec_task), which runs in steps. Unless NOTHREAD is
 * given, other commands may use the key between the steps. The task then checks vectorset.version: it can continue
 * after additions, but not after any other change.
 *
 * VADD, VREM and VSETATTR wait for the search, unless other commands need the key too; all others go first. The search
 * ignores added elements, but starts again once the set has grown by an eighth. A shutdown or the end of its connection
 * cancels it, except with NOTHREAD. It is exact if the set has at most EF elements. With BIN, a score is the share of
 * components with equal signs. EPSILON e keeps the scores of at least 1 - e.
 *
 * A filtered search gives up when it would follow the edges of its FILTER-EF-th element. An element without an
 * attribute never matches a filter. With REDUCE, a query may have the original dimension or the reduced one.
 *
 * Versions come from a counter, because a retried script would draw the same random numbers again.
 *
 * A search that needs more than about a millisecond pauses. After two restarts it keeps its key locked. It is also
 * cancelled if its client is killed, or closes only its sending side. While it waits for the key, it reserves no place
 * in the logs. */
#include "core/base/min_max.h"
#include "core/types/vectorset/cmd_vectorset.h"
#include "core/types/vectorset/vectorset_filter.h"

#include "core/types/vectorset/errors.def"

enum { COUNT_DEFAULT = 10, SEARCH_BREADTH_DEFAULT = 100, EXPANSIONS_PER_RESULT = 100, RESULT_WORK = 200 };
/* A version ends with the index of the shard that assigned it, so it stays unique when a set moves to another shard. */
enum { SHARD_INDEX_BITS = 10 };

struct search_args {
    int64_t count;
    int64_t breadth;
    int64_t expansions_max; /* FILTER-EF, or 0 */
    double epsilon;
    bool has_scores, has_attributes, is_exact, is_unthreaded;
};

struct search_task {
    struct exec_task task;
    const struct vectorset *set;
    uint64_t version; /* set->version when the search began */
    struct vector *vector;
    struct vectorset_filter *filter; /* may be NULL */
    struct search_args args;
    struct hnsw_search search;
    size_t written;                 /* the number of results in `results` */
    struct buf results;             /* the results written so far, RESP-encoded */
    struct mem_exemption exemption; /* a search that waits for its next slice must not evict keys */
};

static void put_result(const struct search_task *t, struct hnsw_result result, struct resp_out *out) {
    const struct vectorset_element *element = vectorset_get(t->set, result.id);
    resp_bulk(out, vectorset_name(element));
    if (out->proto >= 3 && t->args.has_scores && t->args.has_attributes)
        resp_array(out, 2);
    if (t->args.has_scores)
        resp_double(out, cmd_vectorset_score(result.distance));
    if (t->args.has_attributes)
        cmd_vectorset_reply_attribute(out, element);
}

static bool search_advance(struct search_task *t, struct resp_out *out, struct budget *budget) {
    bool is_found = hnsw_search_step(&t->search, budget);
    if (t->filter != NULL && vectorset_filter_has_failed(t->filter)) {
        resp_err(out, REPLY_ERR_OOM);
        return true;
    }
    if (!is_found)
        return false;
    struct resp_out results = resp_piece(out, &t->results);
    while (t->written < hnsw_search_count(&t->search)) {
        struct hnsw_result result = hnsw_search_get(&t->search, t->written);
        if (result.distance / 2 > (float)t->args.epsilon || resp_is_dropped(&results))
            break;
        size_t before = t->results.len;
        put_result(t, result, &results);
        t->written++;
        if (!resp_is_dropped(&results) &&
            !budget_spend(budget, RESULT_WORK + (int64_t)(t->results.len - before) / 8))
            return false;
    }
    size_t extras = (size_t)t->args.has_scores + t->args.has_attributes;
    if (out->proto >= 3 && extras != 0)
        resp_map(out, t->written);
    else
        resp_array(out, t->written * (1 + extras));
    resp_put_piece(out, &results);
    return true;
}

static bool search_step([[maybe_unused]] struct engine *engine, struct exec_task *task, struct resp_out *out,
                        struct budget *budget) {
    struct search_task *t = CONTAINER_OF(task, struct search_task, task);
    int64_t counted_before = mem_counted_bytes();
    bool is_done = search_advance(t, out, budget);
    mem_exemption_add(&t->exemption, counted_before);
    return is_done;
}

static bool search_resume(struct exec_task *task, const struct entry *e) {
    struct search_task *t = CONTAINER_OF(task, struct search_task, task);
    t->set = e != NULL && entry_type(e) == VALUE_VECTORSET ? entry_object(e) : NULL;
    return t->set != NULL && t->set->version == t->version && hnsw_search_resume(&t->search, &t->set->graph);
}

static void search_free(struct exec_task *task) {
    struct search_task *t = CONTAINER_OF(task, struct search_task, task);
    hnsw_search_deinit(&t->search);
    buf_deinit(&t->results);
    vectorset_filter_free(t->filter);
    mem_free(t->vector);
    mem_exemption_end(&t->exemption);
    mem_free(t);
}

static enum hnsw_verdict passes_filter(void *filter, const void *item, struct budget *budget) {
    const struct flat *attribute = ((const struct vectorset_element *)item)->attribute;
    return attribute != NULL ? vectorset_filter_matches(filter, flat_view(attribute), budget) : HNSW_REJECTED;
}

/* ---- arguments ---- */

/* Gives the query vector for ELE. As in Redis, it is the vector that VEMB shows, normalized again, because quantization
 * has changed its length a little. */
static struct vector *query_of(const struct hnsw *graph, uint32_t id) {
    float *components = mem_alloc(graph->space.dimension * sizeof(float));
    for (uint32_t i = 0; i < graph->space.dimension; i++)
        components[i] = vector_component(&graph->space, hnsw_get(graph, id)->vector, i);
    struct vector *vector = vector_new(&graph->space, components);
    mem_free(components);
    return vector;
}

/* Sets t->vector, and outputs the index of the first option. */
static bool parse_query(struct exec *x, struct search_task *t, int *end_out) {
    struct cmd_vectorset_input input = {.end = 4};
    bool is_element = bytes_is_word(x->argv[2], "ele");
    const struct vectorset_element *element = is_element ? vectorset_find(t->set, x->argv[3]) : NULL;
    if (element != NULL) {
        t->vector = query_of(&t->set->graph, element->id);
    } else if (is_element) {
        resp_err(x->out, REPLY_ERR_VECTORSET_NO_ELEMENT);
    } else if (cmd_vectorset_parse_input(x, false, &input)) {
        t->vector = cmd_vectorset_new_vector(x, t->set, &input);
        mem_free(input.components);
    }
    *end_out = input.end;
    return t->vector != NULL;
}

static bool parse_filter(struct exec *x, struct bytes text, struct search_task *t) {
    struct vectorset_filter_error error;
    vectorset_filter_free(t->filter);
    t->filter = vectorset_filter_new(text, &error);
    if (t->filter == NULL && error.is_too_long)
        resp_err(x->out, REPLY_ERR_VECTORSET_FILTER_SIZE);
    else if (t->filter == NULL)
        resp_errorf(x->out, "ERR syntax error in FILTER expression near: %.*s", (int)error.near.len,
                    error.near.len != 0 ? error.near.ptr : "");
    return t->filter != NULL;
}

static bool parse_epsilon(struct exec *x, struct bytes text, struct search_args *args) {
    if (num_parse_double(text, &args->epsilon) && args->epsilon > 0)
        return true;
    resp_err(x->out, REPLY_ERR_VECTORSET_EPSILON);
    return false;
}

/* Parses the option at argv[*at], and moves to its last argument. */
static bool parse_search_option(struct exec *x, int *at, struct search_task *t) {
    struct search_args *args = &t->args;
    const struct {
        const char *word;
        bool *flag;
        int64_t *number;
        int64_t max;
        const struct reply_err *err;
    } options[] = {
        {"withscores", .flag = &args->has_scores},
        {"withattribs", .flag = &args->has_attributes},
        {"truth", .flag = &args->is_exact},
        {"nothread", .flag = &args->is_unthreaded},
        {"count", NULL, &args->count, INT64_MAX, REPLY_ERR_VECTORSET_COUNT},
        {"ef", NULL, &args->breadth, CMD_VECTORSET_BREADTH_MAX, REPLY_ERR_VECTORSET_EF},
        {"filter-ef", NULL, &args->expansions_max, INT64_MAX, REPLY_ERR_VECTORSET_FILTER_EF},
    };
    struct bytes word = x->argv[*at];
    bool has_value = *at + 1 < x->argc;
    for (size_t i = 0; i < COUNT_OF(options); i++) {
        if (options[i].flag != NULL && bytes_is_word(word, options[i].word))
            return *options[i].flag = true;
        if (has_value && bytes_is_word(word, options[i].word))
            return cmd_vectorset_parse_int(x, ++*at, 1, options[i].max, options[i].err, options[i].number);
    }
    if (has_value && bytes_is_word(word, "epsilon"))
        return parse_epsilon(x, x->argv[++*at], args);
    if (has_value && bytes_is_word(word, "filter"))
        return parse_filter(x, x->argv[++*at], t);
    resp_err(x->out, REPLY_ERR_VECTORSET_SEARCH_SYNTAX);
    return false;
}

static void begin_search(struct search_task *t) {
    const struct search_args *args = &t->args;
    const struct hnsw *graph = &t->set->graph;
    struct hnsw_query query = {.vector = t->vector,
                               .count = (size_t)MIN_OF(args->count, graph->count),
                               .breadth = (size_t)args->breadth,
                               .is_exact = args->is_exact};
    if (t->filter != NULL) {
        query.accepts = passes_filter;
        query.ctx = t->filter;
        query.expansions_max =
            args->expansions_max != 0 ? (size_t)args->expansions_max : query.count * EXPANSIONS_PER_RESULT;
    }
    hnsw_search_begin(&t->search, graph, &query);
}

/* VSIM key (ELE element | FP32 blob | VALUES count value...) [WITHSCORES] [WITHATTRIBS] [COUNT count] [EPSILON delta]
 *      [EF breadth] [FILTER expression] [FILTER-EF effort] [TRUTH] [NOTHREAD] */
void cmd_vsim(struct exec *x) {
    struct vectorset *set;
    if (!cmd_vectorset_open(x, &set))
        return;
    if (set == NULL) {
        resp_array(x->out, 0);
        return;
    }
    int64_t counted_before = mem_counted_bytes();
    struct search_task *t = mem_zalloc(sizeof *t);
    t->task = (struct exec_task){.step = search_step, .free = search_free, .keeps_key = true};
    if (set->version == 0)
        set->version = ++x->engine->version_count << SHARD_INDEX_BITS | x->engine->shard_index;
    t->set = set;
    t->version = set->version;
    t->args = (struct search_args){.count = COUNT_DEFAULT, .breadth = SEARCH_BREADTH_DEFAULT, .epsilon = 1};
    int at;
    bool is_valid = parse_query(x, t, &at);
    for (; is_valid && at < x->argc; at++)
        is_valid = parse_search_option(x, &at, t);
    if (!is_valid) {
        search_free(&t->task);
        return;
    }
    t->task.resume = t->args.is_unthreaded ? NULL : search_resume;
    begin_search(t);
    mem_exemption_add(&t->exemption, counted_before);
    exec_run_task(x, &t->task, CMD_VECTORSET_FIRST_STEPS);
}
