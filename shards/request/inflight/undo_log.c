/* undo_log.c: saved values and effect buffer positions.
 *
 *   I1  `keys` holds each key once, with its value before the script's first write to it (none: it did not exist).
 *   I2  The script only appends to the effects, so a rollback truncates them. Earlier effects may be flushed
 *       meanwhile (undo_shift_effects).
 *
 * WATCH entries stay dirty after a rollback, which at worst aborts an EXEC unnecessarily. */
#include "shards/request/inflight/undo_log.h"

#include "core/base/mem.h"
#include "core/exec/cold.h"
#include "core/exec/key_view.h"
#include "core/exec/lent.h"
#include "core/value/entry_undo.h"
#include "shards/request/commit/effect_log.h"
#include "shards/request/stats/monitor.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"

struct undo_key {
    struct hashtable_node node;
    int db;
    struct entry *copy;
    uint64_t pinned_location; /* if the copy is a stub */
    struct entry_undo large;  /* instead of the copy, if large.entry is not NULL */
    size_t name_bytes;
    char name[];
};

/* The end of one owner's effects when the attempt began: their length, their selected database, and the count of
 * changes. */
struct undo_position {
    size_t len;
    int db;
    uint64_t dirty;
};

static struct shard_set undo_owners(const struct exec *x) {
    const struct shard *shard = x->host;
    struct shard_set owners = {{0}};
    if (x->engines != NULL)
        return shard->stop->shards;
    if (x->lent == NULL)
        shard_set_add(&owners, shard->index);
    return owners;
}

static struct shard *undo_shard(const struct exec *x, unsigned index) {
    struct shard *shard = x->host;
    return index == shard->index ? shard : shard->server->shards[index];
}

void undo_begin(struct undo *undo, struct exec *x, uint64_t subject) {
    struct shard *shard = x->host;
    *undo = (struct undo){.x = x,
                          .subject = subject,
                          .owners = undo_owners(x),
                          .random = {x->engine->rng, shard->script_random},
                          .reply_bytes = x->out->buf->len,
                          .monitor_bytes = shard->monitor->lines.len,
                          .had_dropped_lines = shard->monitor->has_dropped};
    x->undo = undo;
    shard->undo = undo;
    shard->stats->undo = &undo->stats_undo;
    memcpy(undo->counters, x->engine->counters, sizeof undo->counters);
    undo->repl_savepoint = effect_log_savepoint(shard);
    unsigned count = x->lent ? x->lent->owner_count : shard_set_count(&undo->owners);
    struct undo_position *position = undo->positions = mem_alloc(count * sizeof *undo->positions);
    SHARD_SET_FOR_EACH (i, &undo->owners) {
        struct shard *owner = undo_shard(x, i);
        const struct engine *e = &owner->engine;
        *position++ = (struct undo_position){e->effects.len, e->effects_db, e->stats.dirty};
        owner->undo = undo;
    }
    for (unsigned i = 0; x->lent && i < count; i++) {
        const struct lent_effects *e = &x->lent->effects[i];
        *position++ = (struct undo_position){e->text.len, e->db, e->dirty};
    }
}

static struct bytes undo_name(const struct undo_key *key) {
    return bytes_of(key->name, key->name_bytes);
}

static bool undo_has(const struct undo *undo, const struct key_ref *ref, uint64_t hash) {
    for (struct hashtable_node *n = hashtable_find(&undo->keys, hash); n; n = hashtable_find_next(n)) {
        const struct undo_key *key = CONTAINER_OF(n, struct undo_key, node);
        if (key->db == ref->db && bytes_equal(undo_name(key), ref->name))
            return true;
    }
    return false;
}

static bool undo_save_value(struct undo *undo, struct undo_key *key, struct key_view *kv) {
    size_t bytes = entry_bytes(kv->entry);
    if (bytes >= UNDO_BUFFER_BYTES_MIN) {
        key_edit(kv); /* a snapshot that needs the value must freeze it first */
        if (entry_undo_begin(&key->large, kv->entry))
            return true;
    }
    undo->bytes += bytes;
    key->copy = entry_dup(kv->entry, kv->key);
    key->pinned_location = INJECTED(UNDO_STUB_UNPINNED) ? 0 : cold_pin(undo->x->engine, key->copy);
    return key->copy != NULL;
}

static bool undo_save_key(struct undo *undo, const struct key_ref *ref) {
    struct exec x = {
        .engine = undo->x->engine, .engines = undo->x->engines, .lent = undo->x->lent, .db = ref->db};
    struct key_view kv;
    /* An expired key must be restored too, because a rollback discards its DEL effect. */
    if (!key_open_no_effects(&x, ref->name, &kv))
        kv.entry = kv.lent ? kv.lent->entry : kv.ks ? keyspace_find(kv.ks, kv.key, kv.hash) : NULL;
    if (undo_has(undo, ref, kv.hash))
        return true; /* I1 */
    struct undo_key *key = mem_alloc(sizeof *key + ref->name.len);
    *key = (struct undo_key){.node.hash = kv.hash, .db = ref->db, .name_bytes = ref->name.len};
    if (ref->name.len != 0)
        memcpy(key->name, ref->name.ptr, ref->name.len);
    undo->bytes += sizeof *key + ref->name.len;
    if (undo->bytes > UNDO_BYTES_MAX || (kv.entry != NULL && !undo_save_value(undo, key, &kv))) {
        mem_free(key);
        return false;
    }
    hashtable_add(&undo->keys, &key->node);
    return true;
}

bool undo_save_keys(struct undo *undo, const struct key_list *keys) {
    for (unsigned i = 0; i < keys->count && !undo->has_refused; i++)
        undo->has_refused = !undo_save_key(undo, &keys->items[i]);
    return !undo->has_refused;
}

bool undo_may_hold_messages(struct undo *undo) {
    bool is_full = undo->messages.len > UNDO_MESSAGE_BYTES_MAX;
    undo->has_refused |= is_full;
    return !is_full;
}

/* Restores the saved values. All keys are deleted first, because a large value may have been renamed to any of them. */
static void undo_restore_keys(struct undo *undo) {
    struct exec x = {.engine = undo->x->engine, .engines = undo->x->engines, .lent = undo->x->lent};
    struct key_view kv;
    for (struct hashtable_node *n = hashtable_first(&undo->keys); n; n = hashtable_next(&undo->keys, n)) {
        const struct undo_key *key = CONTAINER_OF(n, struct undo_key, node);
        x.db = key->db;
        if (key_open_write(&x, undo_name(key), &kv))
            key_delete(&kv);
    }
    for (struct hashtable_node *n = hashtable_first(&undo->keys); n; n = hashtable_next(&undo->keys, n)) {
        struct undo_key *key = CONTAINER_OF(n, struct undo_key, node);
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
        return; /* the attempt's effects follow no others in the shard's buffer */
    must(undo->positions[0].len >= bytes);
    undo->positions[0].len -= bytes;
    if (undo->positions[0].len == 0)
        undo->positions[0].db = -1;
}

/* Rolls back the statistics, because the retry counts the commands again. */
static void undo_counts(const struct undo *undo) {
    stats_rollback(undo->x->host, &undo->stats_undo);
    memcpy(undo->x->engine->counters, undo->counters, sizeof undo->counters);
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

void undo_rollback(struct undo *undo) {
    struct exec *x = undo->x;
    undo_counts(undo);
    undo_output(undo);
    if (!INJECTED(NO_ROLLBACK))
        undo_restore_keys(undo);
    undo->messages.len = 0; /* including events caused by the rollback */
    effect_log_rollback(x->host, undo->repl_savepoint);
    const struct undo_position *position = undo->positions;
    SHARD_SET_FOR_EACH (i, &undo->owners) { /* I2 */
        struct engine *engine = &undo_shard(x, i)->engine;
        if (x->engines == NULL || !INJECTED(KEEP_STOP_EFFECTS)) {
            engine->effects.len = position->len;
            engine->effects_db = position->db;
        }
        engine->stats.dirty = position++->dirty;
    }
    if (x->engines != NULL)
        mem_use_heap(x->engine->heap); /* opening a key has selected its owner's heap */
    if (!x->lent)
        return;
    for (unsigned i = 0; i < x->lent->key_count; i++)
        x->lent->keys[i].uses = (struct lent_uses){0};
    for (unsigned i = 0; i < x->lent->owner_count; i++) {
        x->lent->effects[i].text.len = undo->positions[i].len;
        x->lent->effects[i].db = undo->positions[i].db;
        x->lent->effects[i].dirty = undo->positions[i].dirty;
    }
}

void undo_end(struct undo *undo) {
    struct shard *shard = undo->x->host;
    shard->undo = NULL;
    SHARD_SET_FOR_EACH (i, &undo->owners)
        undo_shard(undo->x, i)->undo = NULL;
    shard->stats->undo = NULL;
    commandlog_add_held(shard);
    DYNARRAY_DEINIT(&undo->stats_undo);
    buf_deinit(&undo->messages);
    undo_write_log_lines(undo);
    buf_deinit(&undo->log_lines);
    for (struct hashtable_node *n = hashtable_first(&undo->keys), *next; n; n = next) {
        struct undo_key *key = CONTAINER_OF(n, struct undo_key, node);
        next = hashtable_next(&undo->keys, n);
        if (key->large.entry != NULL)
            entry_undo_commit(&key->large, &undo->x->engine->lazyfree);
        entry_free(key->copy);
        cold_unpin(undo->x->engine, key->pinned_location);
        mem_free(key);
    }
    hashtable_deinit(&undo->keys);
    mem_free(undo->positions);
    undo->x->undo = NULL;
}
