/* repl_merge_bench.c: CPU time per command of the replication merger, including one replica's copy of the stream.
 *
 * The logs hold pipelines of 16 SETs with 32-byte values, spread at random over the shards, one multicast each.
 * They are in this core's cache; in a server they come from other cores. */
#include "bench/micro/measure.h"
#include "cluster/replication/repl_merge.h"
#include "core/base/rng.h"
#include "core/base/shard_set.h"

#include <stdio.h>

enum { PIPELINE = 16, PIPELINES_PER_ROUND = 256, ROUNDS = 300 };

static void keep_segment(void *ctx, struct repl_segment *segment) {
    *(struct repl_segment **)ctx = segment;
}

static void log_pipeline(struct repl_log *logs, unsigned shard_count, struct rng *rng, unsigned group) {
    struct bytes argv[] = {BYTES_LIT("SET"), BYTES_LIT("key:000000123456"),
                           BYTES_LIT("01234567890123456789012345678901")};
    struct shard_set set = {{0}};
    unsigned owners[PIPELINE];
    for (unsigned i = 0; i < PIPELINE; i++) {
        owners[i] = (unsigned)rng_below(rng, shard_count);
        shard_set_add(&set, owners[i]);
    }
    for (unsigned i = 0; i < PIPELINE; i++) {
        struct repl_log *log = &logs[owners[i]];
        repl_log_observe(log, group);
        if (log->position.group == 0)
            repl_log_begin_group(log, group, shard_set_count(&set));
        log->position.sequence = i + 1;
        repl_log_put(log, 0, REPL_LEVEL_REDIS_7, COUNT_OF(argv), argv);
    }
    for (unsigned i = 0; i < PIPELINE; i++)
        repl_log_end_group(&logs[owners[i]]);
}

static double time_round(struct repl_backlog *backlog, unsigned shard_count, struct rng *rng) {
    struct repl_log logs[SHARDS_MAX];
    struct repl_segment *segments[SHARDS_MAX] = {0};
    struct buf out = {0};
    for (unsigned i = 0; i < shard_count; i++)
        logs[i] = (struct repl_log){.is_on = true};
    for (unsigned group = 1; group <= PIPELINES_PER_ROUND; group++)
        log_pipeline(logs, shard_count, rng, group);
    for (unsigned i = 0; i < shard_count; i++)
        repl_log_seal(&logs[i], keep_segment, &segments[i]);
    uint64_t start_ns = thread_cpu_ns();
    must(repl_merge(backlog, segments, shard_count));
    (void)repl_backlog_read(backlog, backlog->start, SIZE_MAX, &out);
    repl_backlog_trim(backlog, backlog->end);
    buf_deinit(&out);
    for (unsigned i = 0; i < shard_count; i++)
        repl_log_free_segment(segments[i]);
    return (double)(thread_cpu_ns() - start_ns);
}

int main(void) {
    struct repl_backlog backlog = {0};
    struct rng rng;
    rng_init(&rng, 1);
    for (unsigned shard_count = 2; shard_count <= 64; shard_count *= 2) {
        double ns = 0;
        for (unsigned i = 0; i < ROUNDS; i++)
            ns += time_round(&backlog, shard_count, &rng);
        printf("%2u shards: %5.1f ns per command\n", shard_count,
               ns / (ROUNDS * PIPELINES_PER_ROUND * PIPELINE));
    }
    repl_backlog_clear(&backlog);
    return 0;
}
