/* undo_log.c: saved values and effect buffer positions.
 *
 *   I1  keys[] holds each key once, with its value before the script's first write to it (NULL: it did not exist).
 *   I2  The script only appends to the effects, so a rollback truncates them. Earlier effects may be flushed
 *       meanwhile (undo_shift_effects).
 *
 * WATCH entries stay dirty after a rollback, which at worst aborts an EXEC unnecessarily. */
#include "shards/request/undo_log.h"

#include "cluster/replication/repl_log.h"
#include "core/base/mem.h"
#include "core/exec/key_view.h"
#include "core/exec/lent.h"
#include "shards/runtime/shard.h"
#include "shards/stats/stats.h"

struct undo_key {
    struct bytes name; /* owned */
    int db;
    struct entry *before;
};

struct undo_position {
    size_t len;
    int db;
    uint64_t dirty;
};

void undo_begin(struct undo *undo, struct exec *x, bool may_skip_copy) {
    *undo = (struct undo){.x = x, .may_skip_copy = may_skip_copy};
    struct shard *shard = x->host;
    x->undo = undo;
    shard->undo = undo;
    shard->metrics->journal = &undo->stats_journal;
    undo->before = x->engine->stats;
    undo->repl_savepoint = repl_log_savepoint(shard->repl_log);
    unsigned owners = x->lent ? x->lent->owner_count : 1;
    undo->positions = mem_alloc(owners * sizeof *undo->positions);
    if (!x->lent)
        undo->positions[0] =
            (struct undo_position){x->engine->effects.len, x->engine->effects_db, x->engine->stats.dirty};
    for (unsigned i = 0; x->lent && i < owners; i++) {
        const struct lent_effects *e = &x->lent->effects[i];
        undo->positions[i] = (struct undo_position){e->text.len, e->db, e->dirty};
    }
}

static bool undo_has(const struct undo *undo, const struct key_ref *ref) {
    for (unsigned i = 0; i < undo->count; i++)
        if (undo->keys[i].db == ref->db && bytes_equal(undo->keys[i].name, ref->name))
            return true;
    return false;
}

/* Returns the current entry, or NULL. */
static const struct entry *undo_lookup(const struct undo *undo, const struct key_ref *ref) {
    struct exec x = {.engine = undo->x->engine, .lent = undo->x->lent, .db = ref->db};
    struct key_view kv;
    if (key_open_no_effects(&x, ref->name, &kv))
        return kv.entry;
    /* An expired key must be restored too, because a rollback discards its DEL effect. */
    return kv.lent ? kv.lent->entry : kv.ks ? keyspace_find(kv.ks, kv.key, kv.hash) : NULL;
}

static bool undo_save_key(struct undo *undo, const struct key_ref *ref) {
    if (undo->is_irreversible || undo_has(undo, ref))
        return true; /* I1 */
    const struct entry *e = undo_lookup(undo, ref);
    size_t bytes = sizeof(struct undo_key) + ref->name.len + (e ? entry_bytes(e) : 0);
    if (undo->bytes + bytes > UNDO_BYTES_MAX) {
        undo->is_irreversible = undo->may_skip_copy;
        return undo->may_skip_copy;
    }
    if (undo->count == undo->cap) {
        undo->cap = undo->cap ? undo->cap * 2 : 8;
        undo->keys = mem_realloc(undo->keys, undo->cap * sizeof *undo->keys);
    }
    char *name = mem_alloc(ref->name.len + 1);
    memcpy(name, ref->name.ptr, ref->name.len);
    undo->bytes += bytes;
    undo->keys[undo->count++] = (struct undo_key){
        .name = bytes_of(name, ref->name.len), .db = ref->db, .before = e ? entry_dup(e, ref->name) : NULL};
    return true;
}

bool undo_save_keys(struct undo *undo, const struct key_list *keys) {
    for (unsigned i = 0; i < keys->count; i++)
        if (!undo_save_key(undo, &keys->items[i]))
            return false;
    return true;
}

static void undo_key(struct undo *undo, struct undo_key *key) {
    struct exec x = {.engine = undo->x->engine, .lent = undo->x->lent, .db = key->db};
    struct key_view kv;
    bool exists = key_open_write(&x, key->name, &kv);
    if (key->before)
        key_put(&kv, key->before);
    else if (exists)
        key_delete(&kv);
    key->before = NULL;
}

void undo_shift_effects(struct undo *undo, size_t bytes) {
    if (undo->x->lent != NULL)
        return; /* its effects are not in the shard's buffer */
    must(undo->positions[0].len >= bytes);
    undo->positions[0].len -= bytes;
    if (undo->positions[0].len == 0)
        undo->positions[0].db = -1;
}

/* Rolls back the statistics, because the retry counts the commands again. */
static void undo_counts(const struct undo *undo) {
    struct engine_stats *stats = &undo->x->engine->stats;
    stats_rollback(undo->x->host, buf_bytes(&undo->stats_journal));
    stats->errors = undo->before.errors;
    stats->hits = undo->before.hits;
    stats->misses = undo->before.misses;
}

bool undo_rollback(struct undo *undo) {
    struct exec *x = undo->x;
    if (undo->is_irreversible)
        return false;
    undo_counts(undo);
    for (unsigned i = undo->count; i-- > 0;)
        undo_key(undo, &undo->keys[i]);
    undo->messages.len = 0; /* including events caused by the rollback */
    repl_log_rollback(((struct shard *)x->host)->repl_log, undo->repl_savepoint);
    if (!x->lent) { /* I2 */
        x->engine->effects.len = undo->positions[0].len;
        x->engine->effects_db = undo->positions[0].db;
        x->engine->stats.dirty = undo->positions[0].dirty;
        return true;
    }
    for (unsigned i = 0; i < x->lent->owner_count; i++) {
        x->lent->effects[i].text.len = undo->positions[i].len;
        x->lent->effects[i].db = undo->positions[i].db;
        x->lent->effects[i].dirty = undo->positions[i].dirty;
    }
    return true;
}

void undo_end(struct undo *undo) {
    struct shard *shard = undo->x->host;
    shard->undo = NULL;
    shard->metrics->journal = NULL;
    buf_deinit(&undo->stats_journal);
    buf_deinit(&undo->messages);
    for (unsigned i = 0; i < undo->count; i++) {
        mem_free((void *)(uintptr_t)undo->keys[i].name.ptr);
        entry_free(undo->keys[i].before);
    }
    mem_free(undo->keys);
    mem_free(undo->positions);
    undo->x->undo = NULL;
}
