/* repl_merge_bench.c: CPU time per command of the replication merger, including one replica's copy of the stream.
 *
 * The logs hold pipelines of 16 SETs with 32-byte values, spread at random over the shards, one multicast each.
 * They are in this core's cache; in a server they come from other cores. */
#include "bench/micro/measure.h"
#include "cluster/replication/repl_backlog.h"
#include "cluster/replication/repl_log.h"
#include "core/base/rng.h"
#include "core/base/shard_set.h"

#include <stdio.h>

enum { PIPELINE = 16, PIPELINES_PER_ROUND = 256, ROUNDS = 300 };

static void log_pipeline(struct repl_log *logs, unsigned shard_count, struct rng *rng, unsigned group) {
    struct bytes argv[] = {BYTES_LIT("SET"), BYTES_LIT("key:000000123456"),
                           BYTES_LIT("01234567890123456789012345678901")};
    unsigned owners[PIPELINE];
    for (unsigned i = 0; i < PIPELINE; i++)
        owners[i] = (unsigned)rng_below(rng, shard_count);
    for (unsigned i = 0; i < PIPELINE; i++) {
        struct repl_log *log = &logs[owners[i]];
        repl_log_observe(log, group, group);
        repl_log_begin_group(log, 0, 0);
        log->record.sequence = i + 1;
        repl_log_put(log, 0, REPL_LEVEL_REDIS_7, COUNT_OF(argv), argv);
    }
    for (unsigned i = 0; i < PIPELINE; i++)
        repl_log_end_group(&logs[owners[i]]);
}

static double time_round(struct repl_backlog *backlog, unsigned shard_count, struct rng *rng) {
    struct repl_log logs[SHARDS_MAX];
    struct buf out = {0}, parts[SHARDS_MAX];
    for (unsigned i = 0; i < shard_count; i++) {
        repl_log_init(&logs[i]);
        logs[i].is_on = true;
    }
    for (unsigned group = 1; group <= PIPELINES_PER_ROUND; group++)
        log_pipeline(logs, shard_count, rng, group);
    for (unsigned i = 0; i < shard_count; i++) {
        buf_init(&parts[i]);
        buf_put_span(&parts[i], repl_log_take_records(&logs[i], false));
        repl_log_deinit(&logs[i]);
    }
    uint64_t start_ns = thread_cpu_ns();
    (void)repl_backlog_merge(backlog, (struct repl_round_records){parts, shard_count, 0});
    (void)repl_backlog_read(backlog, backlog->start, SIZE_MAX, &out);
    repl_backlog_trim(backlog, backlog->end);
    buf_deinit(&out);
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
