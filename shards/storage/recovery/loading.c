/* loading.c: runs the event loop during loading.
 *
 * A loading thread keeps its baton, the exclusive right to its shard's data, while it fills its engine. Only inside the
 * event loop may it sleep, and let another thread take the baton.
 *
 * loading_wait_for_threads is a thread barrier whose waiting threads keep serving clients. The last thread to arrive
 * wakes the others. It is reusable: `arrived` is reset before `cycle` advances, and no thread arrives again before it
 * sees that.
 *
 * With a flash tier, the data need not fit into RAM, and neither does one large value for each thread. A value cannot
 * move before it is complete. So above maxmemory, a thread goes on with a large one only while it has the *turn*, and
 * keeps that until the value has moved. A thread gives up the turn before it waits for input or for another thread.
 *
 * A stream or an AOF does not show its writer's settings, nor always its version: not after a partial resync, in a
 * slot migration, or without a snapshot. A write is *ambiguous* if Redis 8.12 could have given it another result. It
 * is applied as in Redis 8.8 and counted, and the first 16 keys and few later ones are logged. In a chain of
 * replicas, only the first Basalt node does that.
 *
 * Slices are measured in time, because a megabyte of one string loads far faster than one of sorted set members. One
 * command of an AOF is not divided. With more shards than CPUs, INFO waits tens of milliseconds for all threads. */
#include "shards/storage/recovery/loading.h"

#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/base/time_units.h"
#include "core/io/io_system.h"
#include "persist/rdb/rdb_load.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/storage/compression/compression.h"
#include "shards/storage/compression/training.h"
#include "shards/storage/flash/tier.h"
#include "shards/storage/memory/memory_limits.h"

/* A time slice of loading lasts at least as long as the event loop iteration before it, up to SLICE_MAX_NS, so clients
 * cannot starve the load. */
enum { SLICE_NS = 250000, SLICE_MAX_NS = 2000000 };

void loading_note_start(const struct shard *shard) {
    shard->server->loading->started_ms = io_wall_ms(shard->io);
    shard->server->loading->started_monotonic_ms = io_now_ns(shard->io) / NS_PER_MS;
}

void loading_add_progress(struct loading *loading, int64_t bytes) {
    atomic_fetch_add_explicit(&loading->loaded_bytes, (uint64_t)bytes, memory_order_relaxed);
}

static bool is_stopping(const struct shard *shard) {
    return atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed);
}

bool loading_is_due(const struct shard *shard) {
    const struct loading_thread *own = &shard->server->loading->threads[shard->index];
    int64_t now_ns = io_fresh_ns(shard->io);
    return now_ns >= own->slice_end_ns ||
           (now_ns >= own->earliest_end_ns && sequencer_has_work(&shard->sequencer));
}

static uint64_t count_work(const struct shard *shard) {
    return shard->host.reads + shard->engine.counters[COUNTER_messages];
}

/* Runs one event loop iteration and sets the length of the next slice. An iteration that had work is soon followed by
 * another, which submits its sends or takes its results. */
static void serve_between_slices(struct shard *shard) {
    struct loading_thread *own = &shard->server->loading->threads[shard->index];
    uint64_t work = count_work(shard);
    int64_t begun_ns = io_clock_ns(CLOCK_THREAD_CPUTIME_ID); /* stands still while the thread is preempted */
    shard_run_loop_once(shard, false);
    int64_t ns = io_clock_ns(CLOCK_THREAD_CPUTIME_ID) - begun_ns, now_ns = io_fresh_ns(shard->io);
    own->earliest_end_ns = now_ns + MIN_OF(ns, SLICE_MAX_NS);
    own->slice_end_ns = count_work(shard) != work || ns > SLICE_NS ? own->earliest_end_ns : now_ns + SLICE_NS;
}

void loading_attach_engine(struct shard *shard, struct engine *engine) {
    compression_attach_engine(shard, engine);
    tier_attach_engine(shard, engine);
}

void loading_detach_engines(struct shard *shard) {
    compression_detach_engines(shard);
    tier_detach_engines(shard);
}

void loading_end_turn(const struct shard *shard) {
    atomic_uint *turn = &shard->server->loading->turn;
    if (atomic_load_explicit(turn, memory_order_relaxed) == shard->index + 1)
        atomic_store_explicit(turn, 0, memory_order_relaxed);
}

static bool must_wait_for_memory(struct shard *shard) {
    if (compression_is_behind_load(shard)) {
        /* Compression needs only CPU time, so this wait is no stall, however long it takes. */
        gate_cause_note_progress(shard->server, GATE_CAUSE_FLASH_LOAD);
        return true;
    }
    if (tier_is_behind_load(shard))
        return true;
    if (!tier_load_needs_turn(shard)) {
        loading_end_turn(shard);
        return false;
    }
    unsigned holder = 0;
    return !atomic_compare_exchange_strong(&shard->server->loading->turn, &holder, shard->index + 1) &&
           holder != shard->index + 1;
}

bool loading_process_events(struct shard *shard, bool may_sleep) {
    if (may_sleep) {
        loading_end_turn(shard);
        shard_run_loop_once(shard, true);
    } else if (loading_is_due(shard)) {
        serve_between_slices(shard);
    }
    if (must_wait_for_memory(shard)) {
        gate_cause_set(shard->server, GATE_CAUSE_FLASH_LOAD, true);
        while (must_wait_for_memory(shard) && !is_stopping(shard))
            shard_run_loop_once(shard, true);
        gate_cause_set(shard->server, GATE_CAUSE_FLASH_LOAD, false);
    }
    return !is_stopping(shard);
}

void loading_wait_for_threads(struct shard *shard) {
    struct server *server = shard->server;
    struct loading *loading = server->loading;
    loading_end_turn(shard);
    unsigned cycle = atomic_load_explicit(&loading->cycle, memory_order_acquire);
    if (atomic_fetch_add_explicit(&loading->arrived, 1, memory_order_acq_rel) + 1 < server->shard_count) {
        SHARD_WAIT_UNTIL(shard, atomic_load_explicit(&loading->cycle, memory_order_acquire) != cycle);
        return;
    }
    atomic_store_explicit(&loading->arrived, 0, memory_order_relaxed);
    atomic_fetch_add_explicit(&loading->cycle, 1, memory_order_release);
    for (unsigned i = 0; i < server->shard_count; i++)
        if (i != shard->index)
            io_wake(server->shards[i]->io);
}

/* Shows the shard's values of a database to the training. It pauses for each training, after which a sample is free. */
static void offer_values(struct shard *shard, int db) {
    for (uint64_t position = 0; position != KEYSPACE_POSITION_END && !is_stopping(shard);) {
        position = compression_offer_values(shard, db, position);
        if (loading_is_due(shard))
            serve_between_slices(shard);
        SHARD_WAIT_UNTIL(shard, !compression_is_training(shard));
    }
}

/* Only a few kinds of values can be sampled at a time. So all shards go through one database together, and repeat that
 * for as long as it gives new dictionaries. A start waits for this, and takes longer with many databases or kinds. */
void loading_train_dictionaries(struct shard *shard) {
    struct loading *loading = shard->server->loading;
    const atomic_uint *version = &shard->server->dictionaries->version;
    if (shard->index == 0) {
        SHARD_WAIT_UNTIL(shard, !memory_limits_is_any_set(shard) || !compression_is_training(shard));
        loading->training_db = compression_find_overfull_db(shard, 0);
    }
    for (;;) {
        unsigned version_before = atomic_load(version);
        loading_wait_for_threads(shard);
        int db = loading->training_db;
        if (db < 0)
            return;
        offer_values(shard, db);
        loading_wait_for_threads(shard);
        if (shard->index != 0)
            continue;
        training_end_samples(shard);
        SHARD_WAIT_UNTIL(shard, !compression_is_training(shard));
        int next_db = atomic_load(version) != version_before ? db : db + 1;
        loading->training_db = is_stopping(shard) ? -1 : compression_find_overfull_db(shard, next_db);
    }
}

void loading_log_index(struct server *server, const struct rdb_load_result *result) {
    if (result->is_second_attempt)
        logger_log(
            &server->logger, LOGLEVEL_WARNING,
            "The index of the RDB file does not match its contents, so one thread has read the file again. "
            "The data is complete; the next save writes a new index.");
    else if (result->block_count != 0)
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "The RDB file has an index: the shards have read its %zu block%s", result->block_count,
                   num_plural(result->block_count));
}

void loading_note_skipped_index(void *shard, struct bytes name, struct bytes why) {
    struct server *server = ((const struct shard *)shard)->server;
    struct buf text = {0};
    rdb_file_put_name(&text, why);
    BUF_PUT_LIT(&text, " (index '");
    rdb_file_put_name(&text, name);
    BUF_PUT_LIT(&text, "')\0");
    logger_log_detail(
        &server->logger, LOGLEVEL_WARNING, text.ptr,
        "A search index is left out, but its keys are kept. Create it again without this cause");
    buf_deinit(&text);
    atomic_fetch_add(&server->loading->skipped_indexes, 1);
}

void loading_note_writer(struct loading *loading, bool is_basalt, unsigned rdb_version) {
    bool is_8_12 = rdb_version > RDB_VERSION_8_10 && rdb_version < RDB_VERSION_VALKEY;
    atomic_store_explicit(&loading->may_replay_8_12, !is_basalt && (is_8_12 || rdb_version == 0),
                          memory_order_relaxed);
}

/* A stream or an AOF does not show its writer's settings. Only a snapshot shows the version, so an older Redis causes
 * harmless warnings after a partial resync, in a slot migration, or in an AOF without one. In a chain of replicas, only
 * the first Basalt node warns. */
void loading_note_ambiguous_write(void *shard, struct bytes key, const char *why) {
    enum { ALL_LOGGED_MAX = 16 }; /* after these, only when the count has doubled */
    struct server *server = ((const struct shard *)shard)->server;
    if (!atomic_load(&server->loading->may_replay_8_12))
        return;
    uint64_t count = atomic_fetch_add(&server->loading->ambiguous_writes, 1) + 1;
    if (count > ALL_LOGGED_MAX && (count & (count - 1)) != 0)
        return;
    struct buf text = {0};
    buf_printf(&text, "%s (key '", why);
    rdb_file_put_name(&text, key);
    BUF_PUT_LIT(&text, "')\0");
    logger_log_detail(&server->logger, LOGLEVEL_WARNING, text.ptr,
                      "A replayed write may have another result here; to be sure of the data, move a "
                      "snapshot. If its source is Redis 8.12 or later");
    buf_deinit(&text);
}
