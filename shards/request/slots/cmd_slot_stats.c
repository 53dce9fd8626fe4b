/* cmd_slot_stats.c: CLUSTER SLOT-STATS. Every shard reports its non-zero rows; shard 0 sums and sorts them.
 *
 * The replies to MULTI and to queued commands are not counted, nor is traffic to replicas that lag by more than
 * min-replicas-max-lag. */
#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/cluster.h"
#include "core/handlers/cmd.h"
#include "core/keyspace/keyspace_slots.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/slots/slot_stats.h"
#include "shards/runtime/server.h"

#include <stdlib.h>

enum metric { METRIC_KEYS, METRIC_MEMORY, METRIC_CPU, METRIC_IN, METRIC_OUT, METRIC_COUNT };

static const struct {
    const char *name;
    unsigned needs; /* enum config_slot_stats */
} metrics[METRIC_COUNT] = {
    [METRIC_KEYS] = {"key-count", 0},
    [METRIC_MEMORY] = {"memory-bytes", CONFIG_SLOT_STATS_MEM},
    [METRIC_CPU] = {"cpu-usec", CONFIG_SLOT_STATS_CPU},
    [METRIC_IN] = {"network-bytes-in", CONFIG_SLOT_STATS_NET},
    [METRIC_OUT] = {"network-bytes-out", CONFIG_SLOT_STATS_NET},
};

struct query {
    unsigned first;
    unsigned last;
    unsigned enabled;  /* enum config_slot_stats */
    enum metric order; /* METRIC_COUNT: by slot */
    bool is_ascending;
    int64_t limit;
};

struct row {
    unsigned slot;
    uint64_t values[METRIC_COUNT];
};

struct row_array DYNARRAY(struct row);

static bool is_enabled(const struct query *q, enum metric metric) {
    return (metrics[metric].needs & ~q->enabled) == 0;
}

/* Reports this shard's non-zero rows. The result is a struct row_array. */
static void stats_collect(struct shard *shard, const void *input, void *result) {
    const struct query *q = input;
    struct row_array *rows = result;
    const struct keyspace *ks = engine_find_db(&shard->engine, 0);
    for (unsigned slot = q->first; slot <= q->last; slot++) {
        const struct slot_counters *found = slot_stats_find(shard, slot);
        struct slot_counters c = found != NULL ? *found : (struct slot_counters){0};
        if (keyspace_slot_count(ks, slot) == 0 && (c.ticks | c.in_bytes | c.out_bytes) == 0)
            continue;
        uint64_t us = (uint64_t)((double)c.ticks / shard->server->ticks_per_us);
        struct row row = {
            slot,
            {keyspace_slot_count(ks, slot), keyspace_slot_bytes(ks, slot), us, c.in_bytes, c.out_bytes}};
        DYNARRAY_PUSH(rows, row);
    }
}

/* Gives one row for each slot of the query. Frees the shards' results. */
static struct row *rows_sum(struct scatter_gather *gather, const struct query *q) {
    struct row *rows = mem_zalloc((q->last - q->first + 1) * sizeof *rows);
    for (unsigned slot = q->first; slot <= q->last; slot++)
        rows[slot - q->first].slot = slot;
    for (unsigned i = 0; i < scatter_gather_count(gather); i++) {
        struct row_array *result = scatter_gather_result(gather, i);
        for (size_t at = 0; at < result->count; at++) {
            const struct row *row = &result->items[at];
            for (enum metric m = 0; m < METRIC_COUNT; m++)
                rows[row->slot - q->first].values[m] += row->values[m];
        }
        DYNARRAY_DEINIT(result);
    }
    return rows;
}

static int row_compare(const void *left, const void *right, void *ctx) {
    const struct row *a = left;
    const struct row *b = right;
    const struct query *q = ctx;
    if (a->values[q->order] == b->values[q->order])
        return (int)a->slot - (int)b->slot;
    return (a->values[q->order] < b->values[q->order]) == q->is_ascending ? -1 : 1;
}

static void row_reply(const struct row *row, const struct query *q, struct resp_out *out) {
    size_t count = 0;
    for (enum metric m = 0; m < METRIC_COUNT; m++)
        count += is_enabled(q, m);
    resp_array(out, 2);
    resp_int(out, row->slot);
    resp_map(out, count);
    for (enum metric m = 0; m < METRIC_COUNT; m++) {
        if (!is_enabled(q, m))
            continue;
        resp_bulk_cstr(out, metrics[m].name);
        resp_int(out, (int64_t)row->values[m]);
    }
}

static void stats_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    struct query *q = scatter_gather_input(gather);
    struct row *rows = rows_sum(gather, q);
    size_t count = 0;
    for (unsigned i = 0; i <= q->last - q->first; i++)
        if (cluster_view_holds(slots_view(shard), rows[i].slot))
            rows[count++] = rows[i];
    if (q->order != METRIC_COUNT)
        qsort_r(rows, count, sizeof *rows, row_compare, q);
    count = MIN_OF(count, (size_t)q->limit);
    resp_array(out, count);
    for (size_t i = 0; i < count; i++)
        row_reply(&rows[i], q, out);
    mem_free(rows);
}

static const struct scatter_gather_ops stats_ops = {.result_bytes = sizeof(struct row_array),
                                                    .collect = stats_collect,
                                                    .finish = stats_finish,
                                                    .is_report = true,
                                                    .free_input = mem_free};

/* Replies with an error and returns false, which is how the parsers of this file fail. */
static bool refuse(struct exec *x, const char *text) {
    resp_errorf(x->out, "ERR %s", text);
    return false;
}

static bool parse_range(struct exec *x, struct query *q) {
    if (!slot_parse(x->argv[3], &q->first) || !slot_parse(x->argv[4], &q->last))
        return refuse(x, "Invalid or out of range slot");
    if (q->first > q->last)
        resp_errorf(x->out, "ERR Start slot number %u is greater than end slot number %u", q->first, q->last);
    return q->first <= q->last;
}

static bool parse_order(struct exec *x, struct query *q) {
    for (enum metric m = 0; m < METRIC_COUNT; m++)
        if (is_enabled(q, m) && bytes_is_word(x->argv[3], metrics[m].name))
            q->order = m;
    if (q->order == METRIC_COUNT)
        return refuse(x, "Unrecognized sort metric for ORDERBY.");
    for (int i = 4, limits = 0, directions = 0; i < x->argc; i++) {
        if (bytes_is_word(x->argv[i], "limit") && i + 1 < x->argc) {
            limits++;
            if (!num_parse_int(x->argv[++i], &q->limit) || q->limit < 1 || q->limit > KEYHASH_SLOT_COUNT)
                return refuse(x, "Limit has to lie in between 1 and 16384 (maximum number of slots).");
        } else if (bytes_is_word(x->argv[i], "asc") || bytes_is_word(x->argv[i], "desc")) {
            directions++;
            q->is_ascending = bytes_is_word(x->argv[i], "asc");
        } else {
            return refuse(x, "syntax error");
        }
        if (limits > 1 || directions > 1)
            return refuse(x, "Multiple filters of the same type are disallowed.");
    }
    return true;
}

static bool parse_query(struct exec *x, struct query *q) {
    if (bytes_is_word(x->argv[2], "slotsrange") && x->argc == 5)
        return parse_range(x, q);
    if (bytes_is_word(x->argv[2], "orderby"))
        return parse_order(x, q);
    resp_errorf(x->out, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try CLUSTER HELP.",
                (int)x->argv[1].len, x->argv[1].ptr);
    return false;
}

/* CLUSTER SLOT-STATS SLOTSRANGE first last | ORDERBY metric [LIMIT count] [ASC | DESC] */
void cmd_cluster_slot_stats(struct exec *x) {
    struct query q = {.last = KEYHASH_SLOT_COUNT - 1,
                      .enabled = config_cluster(x->engine->config)->cluster_slot_stats_enabled,
                      .order = METRIC_COUNT,
                      .limit = KEYHASH_SLOT_COUNT};
    if (!config_cluster(x->engine->config)->cluster_enabled)
        resp_err(x->out, REPLY_ERR_CLUSTER_OFF);
    else if (parse_query(x, &q))
        scatter_gather_start(x, &stats_ops, memcpy(mem_alloc_uncounted(sizeof q), &q, sizeof q));
}
