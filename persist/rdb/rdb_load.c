/* rdb_load.c: turns RDB records into keyspace entries.
 *
 * Each insertion hits a random bucket and costs a cache miss. Entries are therefore inserted in groups: an entry's
 * bucket is prefetched while the next entries are decoded. */
#include "persist/rdb/rdb_load.h"

#include "core/base/crc64.h"
#include "core/base/keyhash.h"
#include "core/cmd/generic/cmd_dump.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

enum {
    LOAD_GROUP = 16,
    LOAD_RECORD_BYTES_MIN = 3, /* type, key, value */
};

/* A decoded entry awaiting insertion. */
struct load_entry {
    struct entry *entry;
    uint64_t hash;
    struct keyspace *ks;
};

struct loader {
    const struct rdb_load_file *file;
    const struct rdb_load_ops *ops;
    struct engine *engine;
    struct rdb_load_part *part;
    struct rdb_file_reader f;
    uint64_t offset; /* of the last read */
    unsigned count;
    struct load_entry group[LOAD_GROUP];
    char *why;
    size_t why_size;
};

static enum err load_read(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out) {
    struct loader *l = ctx;
    *read_out = 0;
    l->offset = offset;
    enum err e = l->ops->on_chunk(l->ops->ctx, offset);
    return e == ERR_OK ? io_fs_read(l->file->fs, l->file->fd, to, len, offset, read_out) : e;
}

static enum err load_refuse(struct loader *l, const char *what) {
    snprintf(l->why, l->why_size, "%s", what);
    return ERR_CORRUPT;
}

static enum err load_refuse_duplicate(struct loader *l, struct bytes key) {
    struct buf name;
    buf_init(&name);
    rdb_file_put_name(&name, key);
    snprintf(l->why, l->why_size, "duplicate key '%.*s'", (int)name.len, name.len ? name.ptr : "");
    buf_deinit(&name);
    return ERR_CORRUPT;
}

static enum err load_put_group(struct loader *l) {
    enum err e = ERR_OK;
    for (unsigned i = 0; i < l->count; i++) {
        const struct load_entry *item = &l->group[i];
        if (keyspace_put(item->ks, item->hash, item->entry) && e == ERR_OK)
            e = load_refuse_duplicate(l, entry_key(item->entry));
    }
    l->count = 0;
    return e;
}

/* Returns the keyspace of the current key. A new one is sized by the RESIZEDB hint, capped at the number of keys
 * that the file could hold. */
static struct keyspace *load_db(struct loader *l) {
    struct keyspace *ks = engine_find_db(l->engine, (int)l->f.db);
    if (ks)
        return ks;
    uint64_t keys = l->f.db_keys, keys_max = l->file->size / LOAD_RECORD_BYTES_MIN;
    ks = engine_get_db(l->engine, (int)l->f.db);
    keyspace_reserve(ks, (size_t)(keys < keys_max ? keys : keys_max) / l->file->part_count);
    return ks;
}

/* Implements key-load-delay for tests; clients are served between keys. */
static enum err load_delay(struct loader *l) {
    int64_t delay = l->engine->config->key_load_delay;
    if (LIKELY(delay == 0) || (delay < 0 && l->part->keys % (uint64_t)-delay != 0))
        return ERR_OK;
    usleep(delay > 0 ? (useconds_t)delay : 1);
    return l->ops->on_chunk(l->ops->ctx, l->offset);
}

static enum err load_put(struct loader *l, struct entry *e) {
    struct load_entry *item = &l->group[l->count++];
    const struct rdb_access *access = &l->f.access;
    int64_t value = access->value > INT64_MAX ? INT64_MAX : (int64_t)access->value;
    entry_set_lru(e, evict_initial_lru(&l->engine->evict));
    if (access->kind != RDB_ACCESS_NONE)
        cmd_dump_set_access(l->engine, e, access->kind == RDB_ACCESS_IDLE ? value : -1,
                            access->kind == RDB_ACCESS_FREQ ? value : -1);
    item->entry = e;
    item->ks = load_db(l);
    item->hash = keyspace_hash(item->ks, entry_key(e));
    keyspace_prefetch(item->ks, item->hash);
    l->part->keys++;
    return l->count == LOAD_GROUP ? load_put_group(l) : ERR_OK;
}

static bool load_owns_key(const struct loader *l) {
    return placement_owner(&l->engine->placement, l->f.key.bytes) == l->engine->shard_index;
}

static enum err load_entry(struct loader *l) {
    if (!load_owns_key(l))
        return ERR_OK;
    if (l->f.db >= (uint64_t)l->engine->db_count)
        return load_refuse(l, "it has more databases than are configured (databases)");
    if (l->f.expire_ms != ENTRY_NO_EXPIRE && l->f.expire_ms < l->engine->now_ms && !l->file->keeps_expired) {
        l->part->expired++;
        return ERR_OK;
    }
    struct rdb_rules rules = cmd_dump_rules(l->engine);
    enum rdb_loaded result;
    struct entry *e = rdb_file_load(&l->f, &rules, &result);
    if (e != NULL) {
        enum err waited = load_delay(l), put = load_put(l, e);
        return waited == ERR_OK ? put : waited;
    }
    if (result != RDB_LOAD_EMPTY)
        return load_refuse(l, l->f.why);
    l->part->empty++;
    if (l->ops->on_empty)
        l->ops->on_empty(l->ops->ctx, l->f.key.bytes);
    return ERR_OK;
}

static enum err load_items(struct loader *l) {
    for (;;) {
        enum err e = ERR_OK;
        enum rdb_item item = rdb_file_next(&l->f);
        if (item == RDB_ITEM_BAD)
            e = load_refuse(l, l->f.why);
        else if (item == RDB_ITEM_ENTRY)
            e = load_entry(l);
        else if (l->engine->shard_index == 0 && !l->ops->on_item(l->ops->ctx, item, &l->f))
            e = load_refuse(l, l->f.why);
        if (e != ERR_OK || item == RDB_ITEM_END)
            return e;
    }
}

/* The byte range that a part checksums. */
static uint64_t load_sum_from(const struct rdb_load_file *file, unsigned part) {
    return file->size / file->part_count * part;
}

static uint64_t load_sum_to(const struct rdb_load_file *file, unsigned part) {
    return part + 1 == file->part_count ? UINT64_MAX : load_sum_from(file, part + 1);
}

enum err rdb_load(const struct rdb_load_file *file, struct engine *engine, const struct rdb_load_ops *ops,
                  struct rdb_load_part *part_out, char *why, size_t why_size) {
    struct loader l = {
        .file = file, .ops = ops, .engine = engine, .part = part_out, .why = why, .why_size = why_size};
    *part_out = (struct rdb_load_part){0};
    rdb_file_open(&l.f, (struct rdb_source){load_read, &l});
    l.f.window.sum.from = load_sum_from(file, engine->shard_index);
    l.f.window.sum.to = load_sum_to(file, engine->shard_index);
    enum err e = load_items(&l);
    enum err last = load_put_group(&l);
    if (l.f.window.fault == ERR_CANCELED)
        e = ERR_CANCELED;
    part_out->checksum_offset = l.f.checksum_offset;
    part_out->end = l.f.end;
    part_out->sum = l.f.checksum_computed;
    part_out->checksum_stored = l.f.checksum_stored;
    rdb_file_close(&l.f);
    return e == ERR_OK ? last : e;
}

bool rdb_load_is_checksum_valid(const struct rdb_load_file *file, const struct rdb_load_part *parts) {
    uint64_t sum = 0;
    for (unsigned i = 0; i < file->part_count; i++) {
        uint64_t from = load_sum_from(file, i), to = load_sum_to(file, i);
        uint64_t end = parts[i].checksum_offset < to ? parts[i].checksum_offset : to;
        if (end > from)
            sum = crc64_combine(sum, parts[i].sum, end - from);
    }
    return rdb_file_is_checksum_valid(parts[0].checksum_stored, sum);
}
