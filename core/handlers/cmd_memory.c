/* cmd_memory.c: compares sizes with maxmemory, and tries large allocations in advance.
 *
 * A trial allocation does not touch its pages, so it takes little time compared with the work that follows.
 *
 * A command that would create a large value may take the free memory and, if keys can be evicted, a quarter of
 * maxmemory. Deleted values that are not yet freed count as evictable under every policy. RESTORE and the commands
 * that store a result check the value only once it is built, so they briefly use its memory, but evict nothing if it
 * is refused.
 *
 * That limit on one command covers SETBIT, BITFIELD and SETRANGE; COPY, BITOP, RESTORE, SORT with STORE and whatever
 * stores a set or sorted set; the creation of a probabilistic value; the matrix of VADD with REDUCE; and JSON writes
 * to several paths. Its error is the usual one, which says "used memory > 'maxmemory'" even on an empty server.
 * Commands on different shards share the amount, so any of them can be the one that is refused. If keys can be
 * evicted, they may together add up to maxmemory before eviction has caught up. A request that stops all shards
 * claims nothing in advance, so it can take the same free memory as another command.
 *
 * Setting a TTL is never refused, because it is a way to drain a full server. It adds a bounded amount, once for each
 * key, field or member: 8 to 16 bytes, and for a hash its own copy of the names that it has shared.
 *
 * Like a request that stops all shards, a JSON command that appends to or inserts into several values claims nothing.
 * A probe fails where the operating system refuses memory, as under `ulimit -v`. */
#include "core/handlers/cmd_memory.h"

#include "core/base/mem.h"
#include "core/exec/databases.h"

enum {
    UNCHECKED_BYTES_MAX = 64 << 10, /* a command may pass maxmemory by this much, as any write may */
    PROBE_BYTES_MIN = 1 << 20,
    PAYLOAD_COPIES = 3, /* the payload, its effect, and the buffer of the AOF or the replicas */
};

static bool is_unchecked(const struct exec *x, uint64_t bytes) {
    return bytes <= UNCHECKED_BYTES_MAX || exec_is_replay(x);
}

bool cmd_memory_fits_limit(const struct exec *x, uint64_t bytes, uint64_t allocated_bytes) {
    const struct engine_ops *ops = &x->engine->ops;
    return is_unchecked(x, bytes) || ops->room_bytes == NULL ||
           bytes <= ops->room_bytes(ops->ctx, x->db, allocated_bytes);
}

static bool claim_in(const struct exec *x, int db, uint64_t bytes, uint64_t allocated_bytes) {
    const struct engine_ops *ops = &x->engine->ops;
    dcheck(bytes == 0 || x->command == NULL || (x->command->flags & CMD_AMPLIFIES));
    return exec_is_replay(x) || ops->claim_bytes == NULL ||
           ops->claim_bytes(ops->ctx, db, bytes, allocated_bytes);
}

bool cmd_memory_claim(const struct exec *x, uint64_t bytes, uint64_t allocated_bytes) {
    return is_unchecked(x, bytes) || claim_in(x, x->db, bytes, allocated_bytes);
}

bool cmd_memory_has_other_limit(const struct key_view *kv) {
    const struct engine *engine = kv->x->engine;
    return UNLIKELY(kv->db != kv->x->db) &&
           (databases_own_limit(engine, kv->db) != 0 || databases_own_limit(engine, kv->x->db) != 0);
}

static bool may_replace(const struct key_view *kv, uint64_t new_bytes, uint64_t allocated_bytes) {
    bool is_admitted = !cmd_memory_has_other_limit(kv);
    if (LIKELY(new_bytes <= UNCHECKED_BYTES_MAX && is_admitted))
        return true;
    uint64_t old_bytes = kv->entry != NULL ? entry_bytes(kv->entry) : 0;
    return new_bytes <= old_bytes + (is_admitted ? UNCHECKED_BYTES_MAX : 0) ||
           cmd_require(kv->x, claim_in(kv->x, kv->db, new_bytes - old_bytes, allocated_bytes),
                       databases_oom_error(kv->x->engine, kv->db));
}

bool cmd_memory_may_resize(const struct key_view *kv, uint64_t new_bytes) {
    return may_replace(kv, new_bytes, 0);
}

bool cmd_memory_may_store(const struct key_view *kv, struct entry *e, uint64_t sent_bytes) {
    uint64_t bytes = entry_bytes(e);
    if (bytes <= sent_bytes || may_replace(kv, bytes - sent_bytes, bytes))
        return true;
    entry_free(e);
    return false;
}

bool cmd_memory_may_drain(struct exec *x, bool is_modest) {
    return LIKELY(is_modest) ||
           cmd_require(x, claim_in(x, x->db, 0, 0), databases_oom_error(x->engine, x->db));
}

bool cmd_memory_probe(struct exec *x, uint64_t bytes) {
    if (LIKELY(bytes < PROBE_BYTES_MIN))
        return true;
    void *trial = mem_try_alloc(bytes);
    mem_free(trial);
    if (trial == NULL)
        cmd_reply_no_memory(x);
    return trial != NULL;
}

bool cmd_memory_probe_store(const struct key_view *kv, uint64_t new_bytes, uint64_t payload_bytes) {
    return cmd_memory_probe(kv->x,
                            new_bytes + (cmd_effect_is_recorded(kv) ? PAYLOAD_COPIES * payload_bytes : 0));
}
