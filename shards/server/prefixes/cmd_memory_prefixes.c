/* cmd_memory_prefixes.c: MEMORY PREFIXES, as a query on all shards (exec_query.h).
 *
 * A report has these stages. With the operator's prefixes, it begins at the third.
 *
 *   sample   the shards walk their keys, and collect candidates for one sample. A pass ends when they have about
 *            PASS_CANDIDATES together, which the coordinator merges; the next pass goes on with a higher threshold
 *   find     shard 0 makes groups from the sample
 *   count    the shards walk their keys again, and add each to its group
 *   reply    the coordinator adds up the shards' counts
 *
 * The groups come from the first 128 bytes of each name, and one with less than 0.2 % of the memory may end in the
 * rest. The counts are exact. As in DBSIZE, an expired key counts until it is removed. A compressed value counts at
 * that size; the hash table, shared field names and search indexes do not count. For a user who may not read all
 * keys, flash-bytes is null.
 *
 * The idle share is a lower bound. Under LFU a key becomes idle up to a minute late, and under LRM only writes are
 * uses. Under allkeys-auto it becomes idle only once about 1 % of maxmemory has been written since its last use, and
 * up to half of IDLE late. A replica knows only its own reads. A report itself uses no key.
 *
 * A report usually takes under 1 MiB, which counts as the memory of a query, so it can fail with SEARCH_OOM. In
 * MULTI or a script it is atomic, and stops all shards until it ends or is killed.
 *
 * ALLDBS needs access to all databases. PREFIX shows all its prefixes unless COUNT is given, and with ALLDBS their
 * `db` is null. flash-bytes counts for the order of the groups too. While the server loads its data, the reply is
 * LOADING.
 *
 *   I1  During a pass, a shard writes only its own element of `parts`. In the stage that finds the groups, shard 0 also
 *       has `finder` and `groups`. All else changes only between passes.
 *
 * In a cluster a report asks no other node, because memory is a matter of each node. Each shard has its own
 * counters, since shared ones would be written for each key. The number of sampling passes grows with the logarithm
 * of the number of keys. */
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/config/sections/monitoring.h"
#include "core/handlers/cmd.h"
#include "shards/runtime/server.h"
#include "shards/server/prefixes/prefix_finder.h"
#include "shards/server/prefixes/prefix_list.h"
#include "shards/server/prefixes/prefix_reply.h"
#include "shards/server/prefixes/prefix_status.h"
#include "shards/server/prefixes/prefix_walk.h"

enum {
    ROWS_DEFAULT = 20,
    IDLE_SECONDS_DEFAULT = 3600,
    PASS_CANDIDATES = 1024, /* merging them takes about a slice */
    PART_CANDIDATES_MIN = 8,
    WALK_UNITS = 100, /* of progress: the percent of one walk on one shard */
    SUM_GROUP_WORK = 3,
};

enum report_stage { STAGE_SAMPLE, STAGE_FIND, STAGE_COUNT };

/* One shard's part of a report. */
struct report_part {
    alignas(CACHE_LINE_BYTES) const struct prefix_report *report;
    struct prefix_walk walk;
    struct prefix_candidates candidates;
    struct prefix_counts *counts; /* by group; NULL until a key is counted */
    uint64_t done;                /* the progress that the part has added to prefix_status */
    bool is_filtered;             /* the user may not read all keys */
};

struct prefix_report {
    const struct shard *coordinator;
    struct prefix_reply_options options;
    enum report_stage stage;
    uint64_t work;         /* the units of progress in all */
    size_t candidates_max; /* for each part in this pass */
    struct prefix_sample sample;
    struct prefix_finder *finder;
    struct prefix_groups *groups;
    struct prefix_reply *reply;
    unsigned summed_count, part_count;
    struct report_part parts[]; /* I1 */
};

/* ---- arguments ---- */

static bool parse_number(struct exec *x, int at, int64_t low, int64_t *value_out) {
    if (!cmd_require(x, at < x->argc, REPLY_ERR_SYNTAX) || !cmd_arg_int(x, at, value_out))
        return false;
    if (*value_out >= low && *value_out <= INT32_MAX)
        return true;
    resp_errorf(x->out, "ERR %.*s must be between %d and %d", (int)x->argv[at - 1].len, x->argv[at - 1].ptr,
                (int)low, INT32_MAX);
    return false;
}

static bool check_prefixes(struct exec *x, int first) {
    bool is_valid = first < x->argc && x->argc - first <= PREFIX_LIST_MAX;
    for (int at = first; is_valid && at < x->argc; at++)
        is_valid = x->argv[at].len <= PREFIX_LIST_BYTES_MAX;
    if (!is_valid)
        resp_errorf(x->out, "ERR PREFIX takes 1 to %d prefixes of up to %d bytes each", PREFIX_LIST_MAX,
                    PREFIX_LIST_BYTES_MAX);
    return is_valid;
}

/* Outputs the position of the first prefix, or argc. acl_check.c looks for ALLDBS in the same arguments. */
static bool parse_options(struct exec *x, struct prefix_reply_options *options_out, int *first_prefix_out) {
    *options_out = (struct prefix_reply_options){.db = x->db, .idle_seconds = IDLE_SECONDS_DEFAULT};
    *first_prefix_out = x->argc;
    int64_t count = 0;
    bool is_valid = true;
    for (int at = 2; is_valid && at < *first_prefix_out; at++) {
        if (bytes_is_word(x->argv[at], "count"))
            is_valid = parse_number(x, ++at, 1, &count);
        else if (bytes_is_word(x->argv[at], "idle"))
            is_valid = parse_number(x, ++at, 1, &options_out->idle_seconds);
        else if (bytes_is_word(x->argv[at], "alldbs"))
            options_out->db = PREFIX_ANY_DB;
        else if (bytes_is_word(x->argv[at], "prefix"))
            is_valid = check_prefixes(x, *first_prefix_out = at + 1);
        else
            is_valid = cmd_require(x, false, REPLY_ERR_SYNTAX);
    }
    options_out->shows_empty = *first_prefix_out < x->argc;
    options_out->rows_max = count != 0 ? (size_t)count : options_out->shows_empty ? SIZE_MAX : ROWS_DEFAULT;
    return is_valid;
}

/* ---- stages ---- */

static struct prefix_status *status_of(const struct prefix_report *report) {
    return report->coordinator->server->prefixes;
}

static void begin_walks(struct prefix_report *report, enum report_stage stage) {
    int db = report->options.db, db_count = report->coordinator->engine.db_count;
    report->stage = stage;
    for (unsigned i = 0; i < report->part_count; i++)
        report->parts[i].walk =
            prefix_walk_of(db != PREFIX_ANY_DB ? db : 0, db != PREFIX_ANY_DB ? db : db_count - 1,
                           report->options.idle_seconds * MS_PER_S);
}

/* Divides PASS_CANDIDATES among the shards that have keys left. Returns false if there are none. */
static bool share_candidates(struct prefix_report *report) {
    size_t walking_count = 0;
    for (unsigned i = 0; i < report->part_count; i++)
        walking_count += !prefix_walk_has_ended(&report->parts[i].walk);
    if (walking_count != 0)
        report->candidates_max = MAX_OF(PASS_CANDIDATES / walking_count, (size_t)PART_CANDIDATES_MIN);
    return walking_count != 0;
}

static void *report_begin(struct exec *x, unsigned shard_count) {
    struct prefix_reply_options options;
    int first_prefix;
    if (!parse_options(x, &options, &first_prefix))
        return NULL;
    struct prefix_report *report =
        mem_zalloc_aligned(sizeof *report + shard_count * sizeof report->parts[0], CACHE_LINE_BYTES);
    report->coordinator = x->engine->ops.ctx;
    report->options = options;
    report->part_count = shard_count;
    for (unsigned i = 0; i < shard_count; i++)
        report->parts[i].report = report;
    if (first_prefix < x->argc)
        report->groups = prefix_list_new(x->argv + first_prefix, (size_t)(x->argc - first_prefix));
    begin_walks(report, report->groups != NULL ? STAGE_COUNT : STAGE_SAMPLE);
    (void)share_candidates(report);
    report->work = (uint64_t)(report->groups != NULL ? 1 : 2) * shard_count * WALK_UNITS;
    prefix_status_begin(status_of(report), report->work);
    return report;
}

static bool sample_key(void *ctx, int db, struct bytes key, const struct prefix_counts *counts) {
    struct report_part *part = ctx;
    prefix_sample_offer(&part->report->sample, db, key, prefix_counts_weight(counts), &part->candidates);
    return part->candidates.count < part->report->candidates_max;
}

static bool count_key(void *ctx, int db, struct bytes key, const struct prefix_counts *counts) {
    struct report_part *part = ctx;
    const struct prefix_groups *groups = part->report->groups;
    if (part->counts == NULL)
        part->counts = mem_zalloc(groups->count * sizeof *part->counts);
    prefix_counts_add(&part->counts[groups->find(groups, db, key)], counts);
    return true;
}

static bool report_step_shard(void *query, const struct exec_query_shard *view, struct budget *budget) {
    struct prefix_report *report = query;
    struct report_part *part = &report->parts[view->index];
    if (report->stage == STAGE_FIND) /* I1 */
        return view->index != 0 || (report->groups = prefix_finder_step(report->finder, budget)) != NULL;
    struct prefix_visitor visitor = {report->stage == STAGE_SAMPLE ? sample_key : count_key, part};
    unsigned percent = part->walk.percent;
    bool is_done = prefix_walk_step(&part->walk, view, visitor, budget);
    part->is_filtered = view->is_visible != NULL;
    if (part->walk.percent != percent) {
        part->done += part->walk.percent - percent;
        prefix_status_advance(status_of(report), part->walk.percent - percent);
    }
    return is_done;
}

static bool report_end_pass(void *query) {
    struct prefix_report *report = query;
    switch (report->stage) {
    case STAGE_SAMPLE:
        for (unsigned i = 0; i < report->part_count; i++)
            prefix_sample_merge(&report->sample, &report->parts[i].candidates);
        if (!share_candidates(report)) {
            report->finder = prefix_finder_new(&report->sample, report->coordinator->engine.hash_seed);
            report->stage = STAGE_FIND;
        }
        return true;
    case STAGE_FIND:
        prefix_finder_free(report->finder);
        report->finder = NULL;
        begin_walks(report, STAGE_COUNT);
        return true;
    case STAGE_COUNT: break;
    }
    report->options.groups = report->groups;
    report->options.is_device_hidden = report->parts[0].is_filtered;
    report->reply = prefix_reply_new(&report->options);
    return false;
}

/* Shard 0 answers for the whole report, because the part of one shard would be too small to be counted. */
static size_t report_shard_bytes(const void *query, unsigned index) {
    const struct prefix_report *report = query;
    if (index != 0)
        return 0;
    size_t bytes = sizeof *report + report->part_count * sizeof report->parts[0];
    switch (report->stage) {
    case STAGE_SAMPLE: return bytes + report->sample.bytes;
    case STAGE_FIND: return bytes + prefix_finder_bytes(report->finder);
    case STAGE_COUNT: break;
    }
    return bytes + report->groups->bytes +
           (size_t)(report->part_count + 1) * report->groups->count * sizeof(struct prefix_counts);
}

/* ---- the reply ---- */

/* The status page shows only results that cover all keys of their databases. */
static void publish(const struct prefix_report *report) {
    if (report->parts[0].is_filtered ||
        !config_monitoring(report->coordinator->engine.config)->metrics_key_names)
        return;
    struct buf json = {0};
    prefix_reply_put_json(report->reply, &json);
    prefix_status_publish(status_of(report), buf_bytes(&json));
    buf_deinit(&json);
}

static bool report_step_reply(void *query, struct resp_out *out, struct budget *budget,
                              [[maybe_unused]] struct buf *why) {
    struct prefix_report *report = query;
    while (report->summed_count < report->part_count) {
        const struct prefix_counts *counts = report->parts[report->summed_count++].counts;
        if (counts != NULL)
            prefix_reply_add(report->reply, counts);
        if (!budget_spend(budget, SUM_GROUP_WORK * (int64_t)report->groups->count))
            return false;
    }
    if (!prefix_reply_step(report->reply, out, budget))
        return false;
    publish(report);
    return true;
}

static void report_free(void *query) {
    struct prefix_report *report = query;
    uint64_t done = 0;
    for (unsigned i = 0; i < report->part_count; i++) {
        done += report->parts[i].done;
        prefix_candidates_deinit(&report->parts[i].candidates);
        mem_free(report->parts[i].counts);
    }
    prefix_status_end(status_of(report), report->work, done);
    prefix_candidates_deinit(&report->sample.heap);
    prefix_finder_free(report->finder);
    prefix_reply_free(report->reply);
    if (report->groups != NULL)
        report->groups->free(report->groups);
    mem_free(report);
}

/* MEMORY PREFIXES [COUNT count] [IDLE seconds] [ALLDBS] [PREFIX prefix [prefix ...]] */
void cmd_memory_prefixes(struct exec *x) {
    static const struct exec_query_ops ops = {.begin = report_begin,
                                              .step_shard = report_step_shard,
                                              .shard_bytes = report_shard_bytes,
                                              .end_pass = report_end_pass,
                                              .step_reply = report_step_reply,
                                              .free = report_free,
                                              .is_local = true};
    exec_query_run(x, &ops);
}
