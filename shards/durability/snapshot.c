/* snapshot.c: the cut, and each shard's walk.
 *
 *   I1  the cut waits as a barrier (key_locks.h) until all that arrived before it has run and nothing is lent; what
 *       arrived later waits behind it. So the tables hold exactly what the order of arrival says, and every entry is
 *       in its table.
 *   I2  a share's job is on the shard's list, or it rests, or `is_asleep` and a write is under way whose end wakes it.
 *   I3  a share that gives up goes on walking in silence, so that the tables are ready for the next cut.
 *
 * How fast. A shard without commands gives the walk one slice after the other. When it has run some since the last
 * slice, the walk rests BUSY_SHARE times as long as a slice takes; the shard may sleep then. What changes is written
 * down when it changes, whatever the share: that part of the work follows the writes. */
#include "shards/durability/snapshot.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "shards/durability/aof_state.h"
#include "shards/request/exec_batch.h"
#include "shards/request/key_list.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/server.h"
#include "shards/script_store/function_store.h"

enum {
    BUSY_SHARE = 9,           /* of a busy shard's time the walk gets one part, commands nine */
    LOOK_EVERY = 16,          /* entries between two looks at the clock */
    LARGE_BYTES = 256 << 10,  /* of a value that is written down in slices before it changes */
    WALK_BYTES_MAX = 2 << 20, /* in memory from which on the walk waits for the disk */
    DELAY_LOOK_NS = 10000000, /* between two looks whether a walk that is delayed was given up */
};

/* ---- beginning and end ---- */

void snapshot_fail(struct snapshot *s, enum err why) {
    int none = ERR_OK;
    atomic_compare_exchange_strong(&s->fault, &none, (int)why);
}

static struct snapshot_part *share_of(struct shard *shard) {
    return CONTAINER_OF(shard->engine.snapshot, struct snapshot_part, cut);
}

static bool has_failed(const struct snapshot *s) {
    return atomic_load_explicit(&s->fault, memory_order_relaxed) != ERR_OK;
}

/* Puts together what the shares know. */
static void snapshot_end(struct shard *shard, struct snapshot *s) {
    struct snapshot_frame *frame = &s->frame;
    for (unsigned i = 0; i < s->server->shard_count; i++) {
        struct snapshot_part *share = &s->shares[i];
        frame->sum ^= share->writer.sum;
        if (share->writer.version > frame->version)
            frame->version = share->writer.version;
        s->dirty += share->dirty;
        snapshot_writer_deinit(&share->writer);
    }
    frame->end = atomic_load(&s->end);
    mem_free(s->shares);
    s->shares = NULL;
    s->on_end(shard, s);
}

static void share_end_arrive(struct shard *shard, struct message *message) {
    struct snapshot *s = CONTAINER_OF(message, struct snapshot_part, message)->snapshot;
    if (--s->left == 0)
        snapshot_end(shard, s);
}

/* ---- what is about to change ---- */

/* Commands change more than the disk takes: all writes wait, as they do when a log is full. */
static void share_check_memory(struct snapshot_part *share) {
    size_t bytes = snapshot_writer_memory(&share->writer);
    if (bytes > share->peak_bytes)
        share->peak_bytes = bytes;
    bool is_choked = bytes > (share->is_choked ? SNAPSHOT_EARLY_BYTES_MAX / 2 : SNAPSHOT_EARLY_BYTES_MAX);
    if (LIKELY(is_choked == share->is_choked))
        return;
    share->is_choked = is_choked;
    atomic_uint *full = &share->shard->server->aof->full_count;
    if (is_choked)
        atomic_fetch_add_explicit(full, 1, memory_order_relaxed);
    else
        atomic_fetch_sub_explicit(full, 1, memory_order_relaxed);
}

static void share_save(void *ctx, int db, struct entry *e) {
    struct snapshot_part *share = ctx;
    snapshot_writer_save(&share->writer, db, e);
    share_check_memory(share);
}

/* ---- large values that somebody wants to change ---- */

struct snapshot_wanted {
    struct link link;
    struct lock_waiter waiter;
    struct keyspace *ks;
    struct entry *entry; /* it cannot go away while its key is locked */
    int db;
};

/* The job sleeps while the disk has work; there is other work now. */
static void share_wake(struct snapshot_part *share) {
    if (!share->is_asleep)
        return;
    share->is_asleep = false;
    task_add(share->shard, &share->job);
}

static void wanted_ready(struct shard *shard, struct lock_waiter *waiter) {
    struct snapshot_part *share = share_of(shard);
    link_push_back(&share->wanted, &CONTAINER_OF(waiter, struct snapshot_wanted, waiter)->link);
    share_wake(share);
    if (share->is_resting) {
        link_remove(&share->job.link); /* of those that rest, or, if its time has come, of the others */
        share->is_resting = false;
        task_add(shard, &share->job);
    }
}

void snapshot_protect_key(struct shard *shard, int db, struct bytes key, uint64_t hash) {
    bool has_db = db >= 0 && db < shard->engine.db_count; /* COPY may name another */
    struct keyspace *ks = has_db ? engine_find_db(&shard->engine, db) : NULL;
    struct entry *e = ks == NULL ? NULL : keyspace_find(ks, key, hash);
    if (LIKELY(e == NULL || !keyspace_snapshot_is_pending(ks, e) || entry_bytes(e) < LARGE_BYTES) ||
        key_locks_is_locked(&shard->locks, hash))
        return;
    struct snapshot_wanted *wanted = mem_zalloc(sizeof *wanted);
    wanted->ks = ks;
    wanted->entry = e;
    wanted->db = engine_snapshot_db(shard->engine.snapshot, ks);
    wanted->waiter.on_ready = wanted_ready;
    key_locks_enter(&shard->locks, &wanted->waiter, &hash, 1, shard->engine.now_ms);
    key_locks_run_ready(shard, &shard->locks);
}

static void protect_list(struct shard *shard, const struct key_list *keys) {
    for (unsigned i = 0; i < keys->count; i++) {
        const struct key_ref *key = &keys->items[i];
        snapshot_protect_key(shard, key->db, key->name, keyhash_hash(key->name, shard->engine.hash_seed));
    }
}

void snapshot_protect(struct shard *shard, const struct request *r) {
    struct key_list keys;
    if (r->command->id == COMMAND_EXEC) {
        const struct exec_batch *bundle = exec_batch_of(r->argc, r->argv);
        if (bundle->flags & CMD_WRITE)
            protect_list(shard, &bundle->keys);
        return;
    }
    if (!(r->command->flags & CMD_WRITE) || r->command->keyspec_count == 0)
        return;
    key_list_init(&keys);
    key_list_add_command(&keys, shard->server, r->command, r->argc, r->argv, r->db);
    protect_list(shard, &keys);
    key_list_deinit(&keys);
}

/* It has been written down, or need not be any more: whoever waits for the key goes on. */
static void wanted_end(struct snapshot_part *share, struct snapshot_wanted *wanted) {
    link_remove(&wanted->link);
    key_locks_leave(&share->shard->locks, &wanted->waiter);
    mem_free(wanted);
    key_locks_run_ready(share->shard, &share->shard->locks);
}

/* True when it has been written down. The walk may be in the middle of it. */
static bool wanted_step(struct snapshot_part *share, struct snapshot_wanted *wanted) {
    struct snapshot_writer *w = &share->writer;
    struct snapshot_stream *stream = w->walk.record.entry == wanted->entry ? &w->walk : &w->apart;
    if (!keyspace_snapshot_is_pending(wanted->ks, wanted->entry))
        return true;
    if (stream->record.entry == NULL)
        snapshot_writer_begin(stream, w, wanted->db, wanted->entry);
    if (!snapshot_writer_step(stream, w))
        return false;
    keyspace_snapshot_mark_saved(wanted->ks, wanted->entry);
    return true;
}

/* False: time is over, and there is more. */
static bool share_serve_wanted(struct snapshot_part *share) {
    while (!link_is_empty(&share->wanted)) {
        struct snapshot_wanted *wanted = CONTAINER_OF(share->wanted.next, struct snapshot_wanted, link);
        if (wanted_step(share, wanted))
            wanted_end(share, wanted);
        else if (io_fresh_ns(share->shard->io) >= share->deadline_ns)
            return false;
    }
    return true;
}

/* ---- the walk ---- */

static bool share_is_late(struct snapshot_part *share) {
    if (++share->looked < LOOK_EVERY)
        return false;
    share->looked = 0;
    return io_fresh_ns(share->shard->io) >= share->deadline_ns ||
           snapshot_writer_memory(&share->writer) >= WALK_BYTES_MAX;
}

static enum keyspace_snapshot_action share_visit(void *ctx, int db, struct entry *e) {
    struct snapshot_part *share = ctx;
    struct snapshot_writer *w = &share->writer;
    snapshot_writer_begin(&w->walk, w, db, e);
    if (!snapshot_writer_step(&w->walk, w))
        return KEYSPACE_SNAPSHOT_LATER;
    return share_is_late(share) ? KEYSPACE_SNAPSHOT_PAUSE : KEYSPACE_SNAPSHOT_SAVED;
}

/* Goes on until time or memory is used up. */
static void share_walk(struct snapshot_part *share) {
    struct snapshot_writer *w = &share->writer;
    do {
        const struct entry *large = w->walk.record.entry;
        if (large == NULL)
            share->is_walked = engine_snapshot_step(&share->cut);
        else if (snapshot_writer_step(&w->walk, w))
            engine_snapshot_mark_saved(&share->cut, (struct entry *)(uintptr_t)large);
        share->looked = LOOK_EVERY;
    } while (!share->is_walked && !share_is_late(share));
    if (share->is_walked)
        snapshot_writer_finish(w);
}

static void share_give_up(struct snapshot_part *share) {
    if (!share->is_walked)
        engine_snapshot_cancel(&share->cut);
    snapshot_writer_drop(&share->writer);
    share_check_memory(share);
    while (!link_is_empty(&share->wanted))
        wanted_end(share, CONTAINER_OF(share->wanted.next, struct snapshot_wanted, link));
}

/* True: there is more to do now. */
static bool share_go_on(struct snapshot_part *share) {
    struct snapshot *s = share->snapshot;
    struct snapshot_writer *w = &share->writer;
    if (has_failed(s))
        share_give_up(share);
    if (!share_serve_wanted(share))
        return true;
    if (!share->is_walked && snapshot_writer_memory(w) < WALK_BYTES_MAX)
        share_walk(share);
    if (!has_failed(s))
        snapshot_writer_submit(w, share->shard->io, s->fd);
    atomic_fetch_add_explicit(&s->keys_done, w->keys - share->told_keys, memory_order_relaxed);
    share->told_keys = w->keys;
    if (!share->is_walked && snapshot_writer_memory(w) < WALK_BYTES_MAX)
        return true;
    share->is_asleep = w->flying > 0; /* I2 */
    return !share->is_asleep && !share->is_walked;
}

static void share_end(struct snapshot_part *share) {
    struct shard *shard = share->shard;
    share_check_memory(share);
    atomic_fetch_add_explicit(&share->snapshot->peak_bytes, share->peak_bytes, memory_order_relaxed);
    share->message.run = share_end_arrive;
    shard_send(shard, 0, &share->message);
}

/* True while keys that were written down have not yet taken as long as `rdb-key-save-delay` wants. */
static bool share_is_delayed(const struct snapshot_part *share, int64_t now_ns) {
    return UNLIKELY(share->shard->engine.config->rdb_key_save_delay != 0) && now_ns < share->delayed_ns &&
           !has_failed(share->snapshot);
}

static void share_delay(struct snapshot_part *share, uint64_t keys) {
    int64_t delay = share->shard->engine.config->rdb_key_save_delay;
    if (LIKELY(delay == 0))
        return;
    int64_t us = delay > 0 ? delay * (int64_t)keys : (int64_t)keys / -delay;
    share->delayed_ns = share->rested_ns + us * 1000;
}

/* When the next slice may begin. A shard that has run commands since the last one is busy: it rests for a while. */
static int64_t share_next_ns(const struct snapshot_part *share, int64_t now_ns) {
    if (!link_is_empty(&share->wanted))
        return now_ns;
    if (share_is_delayed(share, now_ns))
        return now_ns + DELAY_LOOK_NS;
    if (share->shard->engine.stats.commands == share->commands)
        return now_ns;
    return share->rested_ns + (int64_t)TASK_SLICE_NS * BUSY_SHARE;
}

static bool share_step(struct shard *shard, struct task *job, int64_t deadline_ns) {
    struct snapshot_part *share = CONTAINER_OF(job, struct snapshot_part, job);
    int64_t now_ns = deadline_ns - TASK_SLICE_NS, next_ns = share_next_ns(share, now_ns);
    if (next_ns > now_ns) {
        share->is_resting = true;
        task_add_delayed(shard, job, next_ns);
        return false;
    }
    share->is_resting = false;
    share->deadline_ns = deadline_ns;
    uint64_t keys = share->told_keys;
    bool is_more = share_go_on(share);
    share->rested_ns = io_fresh_ns(shard->io);
    share->commands = shard->engine.stats.commands;
    share_delay(share, share->told_keys - keys);
    if (is_more || share->is_asleep)
        return is_more;
    if (share_is_delayed(share, share->rested_ns))
        return true;
    share_end(share);
    return false;
}

static void share_on_written(void *ctx) {
    struct snapshot_part *share = ctx;
    if (share->writer.fault != ERR_OK)
        snapshot_fail(share->snapshot, share->writer.fault);
    share_check_memory(share);
    share_wake(share);
}

/* ---- the cut ---- */

static uint64_t share_reserve(void *ctx, uint64_t bytes) {
    struct snapshot_part *share = ctx;
    return atomic_fetch_add_explicit(&share->snapshot->end, bytes, memory_order_relaxed);
}

/* Readers make room for so many keys. Shards have about equally many, and which block is read first is not known. */
static void share_announce(struct snapshot_part *share) {
    uint64_t shards = share->shard->server->shard_count;
    for (unsigned i = 0; i < share->cut.source_count; i++) {
        const struct engine_snapshot_source *source = &share->cut.sources[i];
        snapshot_writer_put_resizedb(&share->writer, source->db, keyspace_count(source->ks) * shards,
                                     keyspace_expiring_count(source->ks) * shards);
    }
}

/* Libraries of functions belong to shard 0, whose log has their changes: so they are taken where its cut is. */
static void share_put_functions(struct snapshot_part *share) {
    struct rdb_writer w;
    rdb_writer_init(&w, &share->writer.walk.fill.buf, false);
    function_store_save(share->shard->server->functions, &w);
}

/* Everything older has run (I1). */
static void share_begin(struct shard *shard, struct lock_waiter *waiter) {
    struct snapshot_part *share = CONTAINER_OF(waiter, struct snapshot_part, waiter);
    struct snapshot *s = share->snapshot;
    struct engine_snapshot_ops ops = {share_save, share_visit, share};
    struct snapshot_writer_options options = {
        .reserve = share_reserve,
        .on_written = share_on_written,
        .ctx = share,
        .access = shard->engine.evict,
        .reach = s->is_aof_base ? RDB_TARGET_BASALT : RDB_TARGET_PORTABLE,
        .is_compressing = shard->engine.config->rdbcompression,
        .is_summing = s->is_summing,
    };
    key_locks_leave(&shard->locks, waiter);
    link_init_head(&share->wanted);
    snapshot_writer_init(&share->writer, &options);
    engine_snapshot_begin(&share->cut, &shard->engine, &ops);
    if (shard->index == 0)
        share_put_functions(share);
    share_announce(share);
    share->dirty = shard->engine.stats.dirty;
    atomic_fetch_add_explicit(&s->keys, share->cut.key_count, memory_order_relaxed);
    share->job.step = share_step;
    task_add(shard, &share->job);
}

static void share_cut_arrive(struct shard *shard, struct message *message) {
    struct snapshot_part *share = CONTAINER_OF(message, struct snapshot_part, message);
    share->shard = shard;
    if (share->snapshot->on_cut != NULL)
        share->snapshot->on_cut(shard, share->snapshot);
    share->waiter.on_ready = share_begin;
    key_locks_enter(&shard->locks, &share->waiter, NULL, 0, shard->engine.now_ms);
    key_locks_run_ready(shard, &shard->locks);
}

void snapshot_begin(struct shard *shard, struct snapshot *s) {
    struct server *server = s->server;
    struct rdb_file_info info = {
        .redis_version = server->config->redis_version,
        .created_s = shard->engine.now_ms / 1000,
        .used_bytes = atomic_load_explicit(&server->used_bytes, memory_order_relaxed),
        .is_aof_base = s->is_aof_base,
    };
    s->left = server->shard_count;
    s->shares = mem_zalloc(server->shard_count * sizeof *s->shares);
    snapshot_frame_init(&s->frame, &info, s->is_summing);
    atomic_store(&s->end, s->frame.end);
    struct message *messages[SHARDS_MAX];
    for (unsigned i = 0; i < server->shard_count; i++) {
        s->shares[i].snapshot = s;
        s->shares[i].message.run = share_cut_arrive;
        messages[i] = &s->shares[i].message;
    }
    delivery_broadcast(shard, messages);
}
