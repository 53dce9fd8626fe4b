/* undo_log.c: saved values and effect buffer positions.
 *
 *   I1  Each record in undo.dbs begins an *era*. The log holds each key once per era, with its value before the first
 *       write to it in that era (none: it did not exist). A rollback undoes the eras in reverse order. A value
 *       whose changes an earlier era records is saved as none, because that era restores it.
 *   I2  The script only appends to the effects, so a rollback truncates them. Earlier effects may be flushed
 *       meanwhile (undo_shift_effects). */
#include "shards/request/inflight/undo_log.h"

#include "core/base/mem.h"
#include "core/exec/cold.h"
#include "core/exec/databases.h"
#include "core/exec/key_view.h"
#include "core/exec/lent.h"
#include "core/value/entry_undo.h"
#include "shards/request/commit/effect_log.h"
#include "shards/request/stats/monitor.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"

enum { UNDO_UNINDEXED_KEYS_MAX = 8 }; /* searching so few costs less than making a table */

struct undo_key {
    struct hashtable_node node;
    struct undo_key *older;
    int db;
    unsigned era;
    struct entry *copy;
    struct cold_pin pin;     /* if the copy is a stub */
    struct entry_undo large; /* instead of the copy, if large.entry is not NULL */
    size_t name_bytes;
    char name[];
};

void undo_begin(struct undo *undo, struct exec *x, uint64_t subject) {
    struct shard *shard = x->host;
    const struct engine *engine = x->engine;
    *undo = (struct undo){.x = x,
                          .subject = subject,
                          .position = {engine->effects.len, engine->effects_db, engine->stats.dirty},
                          .random = {engine->rng, shard->script_random},
                          .repl_savepoint = effect_log_savepoint(shard),
                          .reply_bytes = x->out->buf->len,
                          .monitor_bytes = shard->monitor->lines.len,
                          .had_dropped_lines = shard->monitor->has_dropped};
    x->undo = shard->run->undo = undo;
    shard->run->stats_undo = &undo->stats_undo;
    memcpy(undo->counters, engine->counters, sizeof undo->counters);
}

void undo_suspend(struct undo *undo) {
    struct shard *shard = undo->x->host;
    dcheck(undo->x->lent != NULL);
    stats_withdraw(shard, &undo->stats_undo);
    undo->entered_db = shard->engine.entered.db;
    for (size_t i = 0; i < COUNTERS_ROLLED_BACK; i++) {
        undo->counters[i] = shard->engine.counters[i] - undo->counters[i];
        shard->engine.counters[i] -= undo->counters[i];
    }
}

void undo_resume(struct undo *undo) {
    struct shard *shard = undo->x->host;
    databases_enter(&shard->engine, undo->entered_db);
    for (size_t i = 0; i < COUNTERS_ROLLED_BACK; i++) {
        uint64_t others = shard->engine.counters[i];
        shard->engine.counters[i] += undo->counters[i];
        undo->counters[i] = others;
    }
}

static struct bytes undo_name(const struct undo_key *key) {
    return bytes_of(key->name, key->name_bytes);
}

static bool undo_is_for(const struct undo *undo, const struct undo_key *key, const struct key_ref *ref) {
    return key->era == undo->dbs.count && key->db == ref->db && bytes_equal(undo_name(key), ref->name);
}

static bool undo_has(const struct undo *undo, const struct key_ref *ref, uint64_t hash) {
    for (const struct undo_key *key = undo->last; key != NULL && undo->keys.count == 0; key = key->older)
        if (key->node.hash == hash && undo_is_for(undo, key, ref))
            return true;
    for (struct hashtable_node *n = hashtable_find(&undo->keys, hash); n; n = hashtable_find_next(n))
        if (undo_is_for(undo, CONTAINER_OF(n, struct undo_key, node), ref))
            return true;
    return false;
}

static struct undo_key *undo_alloc_key(struct undo *undo, size_t name_bytes) {
    enum { ALIGNMENT = alignof(struct undo_key) };
    size_t bytes = sizeof(struct undo_key) + name_bytes, at = undo->first_keys_bytes;
    if (bytes > sizeof undo->first_keys - at)
        return mem_alloc(bytes);
    undo->first_keys_bytes += (bytes + ALIGNMENT - 1) / ALIGNMENT * ALIGNMENT;
    return (void *)(undo->first_keys + at);
}

static void undo_free_key(const struct undo *undo, struct undo_key *key) {
    if ((uintptr_t)key - (uintptr_t)undo->first_keys >= sizeof undo->first_keys)
        mem_free(key);
}

static void undo_add(struct undo *undo, struct undo_key *key) {
    key->older = undo->last;
    undo->last = key;
    if (++undo->key_count <= UNDO_UNINDEXED_KEYS_MAX)
        return;
    for (; undo->keys.count < undo->key_count; key = key->older)
        hashtable_add(&undo->keys, &key->node);
}

static bool undo_save_value(struct undo *undo, struct undo_key *key, struct key_view *kv) {
    size_t bytes = entry_bytes(kv->entry);
    undo->old_bytes += bytes;
    if (undo->dbs.count != 0 && entry_undo_is_recording(kv->entry))
        return true; /* I1 */
    if (bytes >= UNDO_BUFFER_BYTES_MIN) {
        key_edit(kv); /* a snapshot that needs the value must freeze it first */
        if (entry_undo_begin(&key->large, kv->entry))
            return true;
    }
    undo->bytes +=
        bytes + cold_expanded_bytes(kv->entry); /* an attempt cannot compress what it has promoted */
    if (undo->is_guard && UNLIKELY(key_engine(kv)->may_have_stubs))
        undo->cold_bytes += MAX_OF(cold_expanded_bytes(kv->entry),
                                   key_size_as_stored(key_engine(kv), kv->entry).device_bytes);
    key->copy = entry_dup(kv->entry, kv->key);
    key->pin = cold_pin(key_engine(kv), key->copy);
    return key->copy != NULL;
}

static bool undo_save_key(struct undo *undo, const struct key_ref *ref) {
    if (undo->last != NULL && undo_is_for(undo, undo->last, ref))
        return true; /* as in most loops */
    struct exec x = {
        .engine = undo->x->engine, .engines = undo->x->engines, .lent = undo->x->lent, .db = ref->db};
    struct key_view kv;
    /* An expired key must be restored too, because a rollback discards its DEL effect. */
    if (!key_open_no_effects(&x, ref->name, &kv))
        kv.entry = kv.lent ? kv.lent->entry : kv.ks ? keyspace_find(kv.ks, kv.key, kv.hash) : NULL;
    if (undo_has(undo, ref, kv.hash))
        return true; /* I1 */
    struct undo_key *key = undo_alloc_key(undo, ref->name.len);
    *key = (struct undo_key){
        .node.hash = kv.hash, .db = ref->db, .era = (unsigned)undo->dbs.count, .name_bytes = ref->name.len};
    if (ref->name.len != 0)
        memcpy(key->name, ref->name.ptr, ref->name.len);
    undo->bytes += sizeof *key + ref->name.len;
    if ((undo->bytes > UNDO_BYTES_MAX && !undo->is_guard) ||
        (kv.entry != NULL && !undo_save_value(undo, key, &kv))) {
        undo_free_key(undo, key);
        return false;
    }
    undo_add(undo, key);
    return true;
}

bool undo_save_keys(struct undo *undo, const struct key_list *keys) {
    for (unsigned i = 0; i < keys->count && !undo_has_failed(undo); i++)
        if (!undo_save_key(undo, &keys->items[i]))
            undo_fail(undo, UNDO_NEEDS_ROOM);
    if (UNLIKELY(undo->x->engines != NULL))
        mem_use_heap(undo->x->engine->heap); /* opening a key has selected its owner's heap */
    return !undo_has_failed(undo);
}

void undo_save_db(struct exec *x, int db, int other_db) {
    struct undo *undo = x->undo;
    dcheck(undo->is_guard);
    struct keyspace *flushed = db == other_db ? engine_exchange_db(x->engine, db, NULL) : NULL;
    if (flushed != NULL)
        undo->flushed_bytes += keyspace_bytes(flushed) + keyspace_table_bytes(flushed);
    if (flushed != NULL || db != other_db)
        DYNARRAY_PUSH(&undo->dbs, ((struct undo_db){x->engine, db, other_db, flushed}));
}

bool undo_have_keys_grown(const struct undo *undo) {
    struct exec x = {.engine = undo->x->engine, .engines = undo->x->engines, .lent = undo->x->lent};
    size_t bytes = 0;
    for (const struct undo_key *key = undo->last; key != NULL; key = key->older) {
        x.db = key->db;
        bytes += key_ram_bytes(&x, undo_name(key));
    }
    if (x.engines != NULL)
        mem_use_heap(x.engine->heap); /* opening a key has selected its owner's heap */
    return bytes > undo->old_bytes;
}

bool undo_may_hold_messages(struct undo *undo) {
    if (undo->messages.len > UNDO_MESSAGE_BYTES_MAX)
        undo_fail(undo, UNDO_NEEDS_ROOM);
    return !undo_has_failed(undo);
}

/* Restores the saved values from `first` up to `end`. All keys are deleted first, because a large value may have been
 * renamed to any of them. */
static void undo_restore_keys(const struct undo *undo, struct undo_key *first, const struct undo_key *end) {
    struct exec x = {.engine = undo->x->engine, .engines = undo->x->engines, .lent = undo->x->lent};
    struct key_view kv;
    for (const struct undo_key *key = first; key != end; key = key->older) {
        x.db = key->db;
        if (key_open_write(&x, undo_name(key), &kv))
            key_delete(&kv);
        if (undo->is_guard && x.lent == NULL) /* a query or txn_global_yield may have indexed the new value */
            effect_signal_modified(&kv);
    }
    for (struct undo_key *key = first; key != end; key = key->older) {
        struct entry *e = key->large.entry != NULL ? entry_undo_rollback(&key->large) : key->copy;
        if (e == NULL)
            continue;
        uint32_t lru = entry_lru(e);
        key->copy = NULL;
        x.db = key->db;
        (void)key_open_write(&x, undo_name(key), &kv);
        key_put(&kv, e);
        entry_set_lru(e, lru);
    }
}

static void undo_restore_db(const struct undo_db *saved) {
    mem_use_heap(saved->engine->heap);
    if (saved->flushed == NULL)
        engine_swap_dbs(saved->engine, saved->db, saved->other_db);
    else /* the keys of later eras are gone, so this frees only a table */
        keyspace_free(engine_exchange_db(saved->engine, saved->db, saved->flushed));
}

static void undo_restore_eras(struct undo *undo) {
    for (struct undo_key *first = undo->last, *end = first;; first = end) {
        while (end != NULL && end->era == undo->dbs.count)
            end = end->older;
        undo_restore_keys(undo, first, end);
        if (undo->dbs.count == 0)
            return;
        undo_restore_db(&undo->dbs.items[--undo->dbs.count]);
    }
}

/* The header of a line in undo.log_lines. `len` bytes of text follow it. */
struct undo_log_line {
    enum loglevel level;
    size_t len;
};

void undo_hold_log_line(struct undo *undo, enum loglevel level, struct bytes text) {
    buf_put(&undo->log_lines, &(struct undo_log_line){level, text.len}, sizeof(struct undo_log_line));
    buf_put_bytes(&undo->log_lines, text);
    if (undo->log_lines.len > UNDO_LOG_LINE_BYTES_MAX)
        undo_write_log_lines(undo);
}

void undo_write_log_lines(struct undo *undo) {
    const struct shard *shard = undo->x->host;
    struct undo_log_line line;
    for (size_t at = 0; at < undo->log_lines.len && !undo_has_failed(undo); at += sizeof line + line.len) {
        memcpy(&line, undo->log_lines.ptr + at, sizeof line);
        logger_log(&shard->server->logger, line.level, "%.*s", (int)line.len,
                   undo->log_lines.ptr + at + sizeof line);
    }
    undo->log_lines.len = 0;
}

void undo_shift_effects(struct undo *undo, size_t bytes) {
    if (undo->x->lent != NULL || undo->x->engines != NULL)
        return; /* the attempt's effects are not in the shard's buffer */
    must(undo->position.len >= bytes);
    undo->position.len -= bytes;
    if (undo->position.len == 0)
        undo->position.db = -1;
}

/* Discards the reply, and the lines for MONITOR, which shows the retry instead. */
static void undo_output(const struct undo *undo) {
    struct shard *shard = undo->x->host;
    struct resp_out *out = undo->x->out;
    resp_undo(out, undo->reply_bytes);
    out->errors = out->dropped_bytes = 0;
    shard->monitor->lines.len = undo->monitor_bytes;
    shard->monitor->has_dropped = undo->had_dropped_lines;
}

/* Truncates the effects (I2). */
static void undo_effects(const struct undo *undo) {
    struct engine *engine = undo->x->engine;
    struct lent_set *lent = undo->x->lent;
    effect_log_rollback(undo->x->host, undo->repl_savepoint);
    if (undo->x->engines != NULL)
        return; /* see undo.stopped */
    if (lent == NULL) {
        engine->effects.len = undo->position.len;
        engine->effects_db = undo->position.db;
        engine->stats.dirty = undo->position.dirty;
        return;
    }
    for (unsigned i = 0; i < lent->key_count; i++)
        lent->keys[i].uses = (struct lent_uses){0};
    for (unsigned i = 0; i < lent->owner_count; i++) {
        buf_deinit(&lent->effects[i].text);
        lent->effects[i] = (struct lent_effects){.db = -1};
    }
}

void undo_rollback(struct undo *undo) {
    dcheck(undo_has_failed(undo));
    if (!undo->is_guard)
        undo_output(undo);
    if (!INJECTED(NO_ROLLBACK))
        undo_restore_eras(undo);
    undo->messages.len = 0; /* including events caused by the rollback */
    memcpy(undo->x->engine->counters, undo->counters, sizeof undo->counters);
    undo_effects(undo);
}

void undo_end(struct undo *undo) {
    struct shard *shard = undo->x->host;
    dcheck(shard->run->undo == undo);
    shard->run->undo = NULL;
    shard->run->stats_undo = NULL;
    stats_end_attempt(shard, &undo->stats_undo, !undo_has_failed(undo));
    buf_deinit(&undo->messages);
    undo_write_log_lines(undo);
    buf_deinit(&undo->log_lines);
    while (undo->last != NULL) {
        struct undo_key *key = undo->last;
        undo->last = key->older;
        if (key->large.entry != NULL)
            entry_undo_commit(&key->large, &undo->x->engine->lazyfree);
        entry_free(key->copy);
        cold_unpin(undo->x->engine, key->pin);
        undo_free_key(undo, key);
    }
    if (undo->keys.count != 0)
        hashtable_deinit(&undo->keys);
    for (size_t i = 0; i < undo->dbs.count; i++) {
        const struct undo_db *saved = &undo->dbs.items[i];
        mem_use_heap(saved->engine->heap);
        if (saved->flushed != NULL)
            engine_discard(saved->engine, saved->flushed);
    }
    DYNARRAY_DEINIT(&undo->dbs);
    undo->x->undo = NULL;
}
