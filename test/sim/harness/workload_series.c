/* workload_series.c: clients add samples to time series while transactions and scripts give those a compaction rule,
 * whose destination is usually on another shard.
 *
 * A rule is made atomically with an empty source. So a destination that exists equals the compaction of its source:
 * for every reader, on a replica and after a crash. Each sample is 1, and the total that has been read never falls,
 * also if a label query reads it. No command is refused because a rule is new. */
#include "core/types/timeseries/ts_scan.h"
#include "test/sim/harness/harness.h"

#include <stdio.h>
#include <stdlib.h>

enum { SERIES_MAX = 256, SERIES_OPERATIONS = 12, SERIES_BUCKET = 4, SERIES_WRITERS = 4, SERIES_ADDS_MAX = 5 };

static const char link_script[] = "if\tARGV[1]=='all'\tthen\tredis.call('dbsize')\tend\t"
                                  "if\tredis.call('exists',KEYS[2])==1\tthen\treturn\tend\t"
                                  "redis.call('del',KEYS[1])\tredis.call('ts.create',KEYS[1])\tredis.call('"
                                  "ts.create',KEYS[2],'labels','name',KEYS[2])\t"
                                  "redis.call('ts.createrule',KEYS[1],KEYS[2],'aggregation','sum',4)";

static const char rename_script[] =
    "if\tredis.call('exists',KEYS[1])==1\tthen\t"
    "redis.call('rename',KEYS[1],KEYS[2])\tredis.call('rename',KEYS[2],KEYS[1])\tend";

struct series {
    unsigned operations;
    int64_t time;
    int64_t seen[SERIES_MAX]; /* the largest total that has been read in the destination */
};

struct series_client {
    unsigned nth;
    int64_t floor;     /* of the total that it reads */
    unsigned total_at; /* the reply with that total */
    bool compares;     /* the last reply has both series */
};

struct series_names {
    char source[HARNESS_KEY_MAX * 2], dest[HARNESS_KEY_MAX * 2];
};

/* Every fourth destination has the hash tag of its source. */
static struct series_names series_names(const struct harness *h, unsigned nth) {
    struct series_names names;
    snprintf(names.source, sizeof names.source, "source%u%s", nth, h->keys[0]);
    snprintf(names.dest, sizeof names.dest, "dest%u%s", nth, h->keys[nth % HARNESS_KEYS]);
    return names;
}

static void series_add(struct client *c, const char *source) {
    struct series *shared = c->shared;
    long long time = shared->time += client_pick(c, SERIES_BUCKET);
    unsigned style = client_pick(c, 12);
    if (style == 0)
        client_command(c, "MULTI");
    if (style == 1)
        client_command(c,
                       "EVAL return\tredis.call('ts.add',KEYS[1],ARGV[1],1,'on_duplicate','sum') 1 %s %lld",
                       source, time);
    else
        client_command(c, "TS.ADD %s %lld 1 ON_DUPLICATE sum", source, time);
    if (style == 0)
        client_command(c, "EXEC");
}

static void series_write(struct client *c, const struct series_names *names) {
    struct series_client *own = c->own;
    bool is_linked = own->floor != 0;
    if (!is_linked && client_pick(c, 2) == 0)
        client_command(c, "EVAL %s 2 %s %s %s", link_script, names->source, names->dest,
                       client_pick(c, 2) ? "all" : "keys");
    if (client_pick(c, 10) == 0)
        client_command(c, "EVAL %s 2 %s other%u", rename_script,
                       client_pick(c, 2) ? names->source : names->dest, client_pick(c, 100));
    for (unsigned left = client_pick(c, SERIES_ADDS_MAX); left != 0; left--) {
        series_add(c, names->source);
        own->floor += is_linked && !c->harness->is_disk_broken;
    }
}

static void series_request(struct client *c) {
    struct series *shared = c->shared;
    struct series_client *own = c->own;
    bool is_writer = c->role < SERIES_WRITERS;
    shared->operations += is_writer;
    own->nth = shared->operations / SERIES_OPERATIONS % SERIES_MAX;
    own->floor = is_writer ? shared->seen[own->nth] : 0;
    struct series_names names = series_names(c->harness, own->nth);
    if (is_writer)
        series_write(c, &names);
    own->total_at = c->due;
    if (client_pick(c, 3) == 0)
        client_command(c, "TS.MRANGE - + LATEST AGGREGATION sum 1000000000 FILTER name=%s", names.dest);
    else
        client_command(c, "TS.RANGE %s - + LATEST AGGREGATION sum 1000000000", names.dest);
    own->compares = client_pick(c, 4) == 0;
    if (!own->compares)
        return;
    client_command(c, "MULTI");
    client_command(c, "TS.RANGE %s - + AGGREGATION sum %d", names.source, SERIES_BUCKET);
    client_command(c, "TS.RANGE %s - + LATEST", names.dest);
    client_command(c, "EXEC");
}

static void series_check(struct client *c) {
    struct series *shared = c->shared;
    const struct series_client *own = c->own;
    struct bytes reply = client_reply(c, own->total_at), last = client_reply(c, c->got - 1);
    const char *value = reply.ptr[0] == '*' ? memchr(reply.ptr, '+', reply.len) : NULL;
    int64_t total = value != NULL ? strtoll(value, NULL, 10) : 0;
    if (memmem(c->received.ptr, c->parsed, "TRYAGAIN", 8) != NULL)
        harness_fail(c->harness, "a command for series %u gets TRYAGAIN", own->nth);
    if (total < own->floor)
        harness_fail(c->harness, "destination %u has %lld samples; expected at least %lld", own->nth,
                     (long long)total, (long long)own->floor);
    if (total > shared->seen[own->nth])
        shared->seen[own->nth] = total;
    if (!own->compares || last.ptr[0] != '*')
        return;
    struct bytes dest = client_element(c, last, 1);
    if (dest.ptr[0] == '*' && !bytes_equal(dest, client_element(c, last, 0)))
        harness_fail(c->harness, "destination %u is not the compaction of its source: %.*s", own->nth,
                     (int)last.len, last.ptr);
}

static const struct ts_series *series_find(const struct harness *h, const char *name) {
    const struct keyspace *ks = node_keyspace(&h->node, 0, bytes_cstr(name));
    const struct entry *e = keyspace_find(ks, bytes_cstr(name), keyspace_hash(ks, bytes_cstr(name)));
    return e != NULL ? entry_object(e) : NULL;
}

static int64_t series_sum(const struct ts_series *series, int64_t from, int64_t to) {
    struct ts_scan scan;
    int64_t sum = 0;
    ts_scan_init(&scan, series, from, to, false);
    for (struct ts_sample sample; ts_scan_next(&scan, &sample);)
        sum += (int64_t)sample.value;
    ts_scan_deinit(&scan);
    return sum;
}

static bool series_is_compaction(const struct ts_series *source, const struct ts_series *dest) {
    if (source == NULL || ts_series_rule_count(source) != 1 || !ts_series_has_source(dest))
        return false;
    const struct ts_rule *rule = &ts_series_link(source, 0)->rule;
    return series_sum(dest, 0, INT64_MAX) == series_sum(source, 0, rule->open - 1) &&
           series_sum(source, rule->open, INT64_MAX) == (int64_t)rule->state.value;
}

static void series_check_recovery(struct harness *h, void *state) {
    struct series *shared = state;
    for (unsigned nth = 0; nth < SERIES_MAX; nth++) {
        struct series_names names = series_names(h, nth);
        const struct ts_series *source = series_find(h, names.source), *dest = series_find(h, names.dest);
        int64_t total = source != NULL && dest != NULL ? series_sum(source, 0, INT64_MAX) : 0;
        if (dest != NULL && !series_is_compaction(source, dest))
            harness_fail(h, "after recovery, destination %u is not the compaction of its source", nth);
        if (total < shared->seen[nth] && !harness_may_lose(h))
            harness_fail(h, "series %u has lost samples that were read in its destination", nth);
        shared->seen[nth] = total;
    }
}

#define SERIES_WORKLOAD                                                                                      \
    .name = "series", .shared_bytes = sizeof(struct series), .client_bytes = sizeof(struct series_client),   \
    .may_disconnect = true, .request = series_request, .check = series_check

const struct workload workload_series = {
    SERIES_WORKLOAD,
    .clients_min = 2,
    .clients_max = SERIES_WRITERS,
    .check_recovery = series_check_recovery,
};

const struct workload workload_series_with_replica = {
    SERIES_WORKLOAD,
    .clients_min = SERIES_WRITERS + 1,
    .clients_max = SERIES_WRITERS + 3,
    .first_replica_role = SERIES_WRITERS,
};
