/* cmd_debug_state.c: DEBUG SHARDS and DEBUG LOCKS, for diagnosing hangs.
 *
 * Both query every shard, so they also hang if a shard is not processing messages. In that case send SIGABRT: the
 * crash report (crash_report.c) reads the shards' state directly. */
#include "shards/server/admin/cmd_debug_state.h"

#include "shards/request/inflight/scatter_gather.h"
#include "shards/runtime/key_locks.h"
#include "shards/runtime/shard.h"

#include <inttypes.h>

/* ---- SHARDS ---- */

struct debug_shard_result {
    uint64_t iteration, outstanding, waiters, locked_keys, conns, effects_bytes, keys;
    bool is_awake;
};

static void debug_shards_collect(struct shard *shard, const void *input, void *result) {
    struct debug_shard_result *a = result;
    (void)input;
    *a = (struct debug_shard_result){
        .iteration = shard->iteration,
        .outstanding = shard->outbox.outstanding,
        .waiters = shard->locks.waiters,
        .locked_keys = (unsigned)shard->locks.keys.count,
        .conns = shard->conn_count,
        .effects_bytes = shard->engine.effects.len,
        .is_awake = pthread_equal(pthread_self(), shard->thread) != 0,
    };
    for (int db = 0; db < shard->engine.db_count; db++) {
        const struct keyspace *ks = engine_find_db(&shard->engine, db);
        a->keys += ks ? keyspace_count(ks) : 0;
    }
    key_locks_check(&shard->locks);
}

static void debug_shards_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    struct buf text;
    (void)shard;
    buf_init(&text);
    for (unsigned s = 0; s < scatter_gather_count(gather); s++) {
        const struct debug_shard_result *a = scatter_gather_result(gather, s);
        buf_printf(&text,
                   "shard %u: %s, iteration %" PRIu64 ", %" PRIu64 " keys, %" PRIu64 " clients, %" PRIu64
                   " batches in flight, %" PRIu64 " keys lent, %" PRIu64 " waiters, %" PRIu64
                   " bytes of effects\n",
                   s, a->is_awake ? "awake" : "visited", a->iteration, a->keys, a->conns, a->outstanding,
                   a->locked_keys, a->waiters, a->effects_bytes);
    }
    resp_verbatim(out, "txt", buf_bytes(&text));
    buf_deinit(&text);
}

static const struct scatter_gather_ops debug_shards_ops = {.result_bytes = sizeof(struct debug_shard_result),
                                                           .collect = debug_shards_collect,
                                                           .finish = debug_shards_finish,
                                                           .is_report = true};

void cmd_debug_state_shards(struct exec *x) {
    scatter_gather_start(x, &debug_shards_ops, NULL);
}

/* ---- LOCKS ---- */

struct debug_locks_result {
    struct buf text; /* a line per locked key */
};

static void debug_locks_collect(struct shard *shard, const void *input, void *result) {
    struct debug_locks_result *a = result;
    (void)input;
    buf_init(&a->text);
    key_locks_check(&shard->locks);
    key_locks_describe(&shard->locks, shard->host.now_ms, &a->text);
}

static void debug_locks_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    struct buf text;
    (void)shard;
    buf_init(&text);
    for (unsigned s = 0; s < scatter_gather_count(gather); s++) {
        struct debug_locks_result *a = scatter_gather_result(gather, s);
        buf_printf(&text, "shard %u:\n", s);
        buf_put_bytes(&text, buf_bytes(&a->text));
        buf_deinit(&a->text);
    }
    resp_verbatim(out, "txt", buf_bytes(&text));
    buf_deinit(&text);
}

static const struct scatter_gather_ops debug_locks_ops = {.result_bytes = sizeof(struct debug_locks_result),
                                                          .collect = debug_locks_collect,
                                                          .finish = debug_locks_finish,
                                                          .is_report = true};

void cmd_debug_state_locks(struct exec *x) {
    scatter_gather_start(x, &debug_locks_ops, NULL);
}
