/* migrate_dump.c: serializes the keys of a MIGRATE on their owners, in time slices.
 *
 * The keys are locked meanwhile, so their entries are neither lent nor changed. No lock is held during network I/O. */
#include "core/base/digest/crc64.h"
#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/snapshots.h"
#include "core/exec/read_ahead.h"
#include "core/handlers/generic/cmd_dump.h"
#include "shards/cluster/migration/migrate_internal.h"

#include <endian.h>

enum { STEP_BYTES = 64 << 10, AHEAD_KEYS_MAX = 256 };

/* One shard's part of a job. It travels from shard 0 to the owner of the keys, and back. */
struct dump {
    struct message message;
    struct lock_waiter waiter;
    struct task task;
    struct migrate_job *job;
    struct DYNARRAY(struct transfer_key *) keys; /* yet to be serialized; the last is in progress */
    struct DYNARRAY(uint64_t) hashes;            /* of all keys, for the key locks */
    struct rdb_saver saver;
    uint64_t crc;
    struct entry *copy;  /* the value that `saver` reads, if that is not in the table */
    struct shard *shard; /* the owner */
    struct read_ahead ahead;
    struct read_ahead_waiter reader;
};

static void on_dumped(struct shard *shard, struct message *message) {
    struct dump *dump = CONTAINER_OF(message, struct dump, message);
    dump->job->pending_dumps--;
    DYNARRAY_DEINIT(&dump->keys);
    DYNARRAY_DEINIT(&dump->hashes);
    mem_free(dump);
    migration__wake(shard);
}

/* Returns the entry of a key, or NULL if it does not exist or has expired. */
static struct entry *find_entry(const struct dump *dump, const struct transfer_key *key) {
    const struct keyspace *ks = engine_find_db(&dump->shard->engine, dump->job->db);
    struct entry *e = ks == NULL ? NULL : keyspace_find(ks, key->name, key->node.hash);
    return e != NULL && !entry_is_expired(e, dump->shard->engine.now_ms) ? e : NULL;
}

static void on_values_read(struct read_ahead_waiter *reader) {
    struct dump *dump = CONTAINER_OF(reader, struct dump, reader);
    task_add(dump->shard, &dump->task);
}

/* Returns false if the next key can be serialized now. Otherwise on_values_read will be called. */
static bool await_values(struct dump *dump) {
    const struct engine *engine = &dump->shard->engine;
    const struct transfer_key *next = DYNARRAY_LAST(&dump->keys);
    if (next->payload.len != 0 || read_ahead_is_ready(engine, find_entry(dump, next)))
        return false;
    if (!read_ahead_is_waiting(&dump->ahead)) {
        read_ahead_clear(&dump->ahead);
        size_t end = dump->keys.count - MIN_OF(dump->keys.count, (size_t)AHEAD_KEYS_MAX);
        for (size_t i = dump->keys.count; i > end; i--)
            if (!read_ahead_add(&dump->ahead, engine, find_entry(dump, dump->keys.items[i - 1])))
                break;
    }
    dump->reader.wake = on_values_read;
    read_ahead_await(engine, &dump->reader);
    return true;
}

/* Starts serializing a key. Returns false if it does not exist, has expired or cannot be read. */
static bool begin_key(struct shard *shard, struct dump *dump, struct transfer_key *key) {
    struct entry *e = find_entry(dump, key);
    key->state = TRANSFER_KEY_MISSING;
    if (e == NULL)
        return false;
    struct read_ahead_value value = read_ahead_open(
        &shard->engine, engine_find_db(&shard->engine, dump->job->db), key->node.hash, e, READ_AHEAD_TAKE);
    e = value.entry;
    if (value.is_unreadable)
        key->state = TRANSFER_KEY_UNREADABLE;
    if (value.is_unreadable || entry_is_expired(e, shard->engine.now_ms))
        return false;
    dump->copy = value.is_copy ? e : NULL;
    key->state = TRANSFER_KEY_SERIALIZED;
    key->expire_ms = entry_expire_ms(e);
    key->is_blessed = entry_is_blessed(e);
    key->skip_mark = engine_skip_mark(&shard->engine, e, false);
    key->has_field_ttls = entry_type(e) == VALUE_HASH && hash_has_ttls(e);
    key->is_modified = false;
    dump->crc = 0;
    rdb_saver_begin(&dump->saver, e, dump->job->transfer.format | cmd_dump_target(shard->engine.config));
    buf_put_char(&key->payload, (char)rdb_type_out(dump->saver.type));
    return true;
}

static uint16_t version_of(const struct rdb_saver *saver) {
    unsigned needed = rdb_saver_version(saver);
    return (uint16_t)MAX_OF(needed, RDB_VERSION_COMMON);
}

/* Serializes about STEP_BYTES more of a key. Returns true when its DUMP payload (rdb_dump.h) is complete, or if the key
 * is missing. */
static bool step_key(struct shard *shard, struct dump *dump, struct transfer_key *key) {
    struct rdb_writer w;
    size_t from = key->payload.len;
    if (from == 0 && !begin_key(shard, dump, key))
        return true;
    rdb_writer_init(&w, &key->payload, config_snapshots(shard->engine.config)->rdbcompression);
    bool is_complete = rdb_saver_step(&dump->saver, &w, STEP_BYTES);
    if (is_complete)
        rdb_writer_raw(&w, &(uint16_t){htole16(version_of(&dump->saver))}, sizeof(uint16_t));
    dump->crc = crc64_feed(dump->crc, key->payload.ptr + from, key->payload.len - from);
    if (!is_complete)
        return false;
    rdb_writer_u64(&w, dump->crc);
    entry_free(dump->copy);
    dump->copy = NULL;
    return true;
}

static bool step(struct shard *shard, struct task *task, struct budget *budget) {
    struct dump *dump = CONTAINER_OF(task, struct dump, task);
    while (dump->keys.count != 0) {
        if (await_values(dump))
            return false;
        if (step_key(shard, dump, DYNARRAY_LAST(&dump->keys)))
            dump->keys.count--;
        if (!budget_spend(budget, BUDGET_ALLOWANCE))
            return true;
    }
    read_ahead_clear(&dump->ahead);
    key_locks_leave(&shard->locks, &dump->waiter);
    dump->message.run = on_dumped;
    shard_send(shard, 0, &dump->message);
    key_locks_run_ready(shard, &shard->locks);
    return false;
}

static void on_locked(struct shard *shard, struct lock_waiter *waiter) {
    task_add(shard, &CONTAINER_OF(waiter, struct dump, waiter)->task);
    migration__wake(shard);
}

static void on_arrival(struct shard *shard, struct message *message) {
    struct dump *dump = CONTAINER_OF(message, struct dump, message);
    dump->shard = shard;
    key_locks_enter(&shard->locks, &dump->waiter, dump->hashes.items, (unsigned)dump->hashes.count,
                    shard->host.now_ms);
    key_locks_run_ready(shard, &shard->locks);
}

void migrate_dump__start(struct shard *shard, struct migrate_job *job) {
    struct dump *dumps[SHARDS_MAX] = {0};
    for (size_t i = 0; i < job->transfer.key_count; i++) {
        struct transfer_key *key = &job->transfer.keys[i];
        struct dump **dump = &dumps[shard_of_key(shard->server, key->name)];
        if (key->state != TRANSFER_KEY_WANTED)
            continue;
        if (*dump == NULL) {
            *dump = mem_alloc_uncounted(sizeof **dump);
            **dump = (struct dump){
                .message.run = on_arrival, .waiter.on_ready = on_locked, .task.step = step, .job = job};
            job->pending_dumps++;
        }
        DYNARRAY_PUSH(&(*dump)->keys, key);
        DYNARRAY_PUSH(&(*dump)->hashes, key->node.hash);
    }
    for (unsigned i = 0; i < shard->server->shard_count; i++)
        if (dumps[i] != NULL)
            shard_send(shard, i, &dumps[i]->message);
}
