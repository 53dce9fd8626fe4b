/* undo_log.c: copies of values, and how far the effects had come.
 *
 *   I1  keys[] holds each key once, with its value before the script's first write to it (NULL: there was none).
 *   I2  effects are text that only grows while the script runs, so taking them back is cutting the text off. (What
 *       stands before them may leave: undo_shift_effects.)
 *
 * What else the script has caused stays: marks of WATCH are dirty, which is an EXEC too few at worst. */
#include "shards/request/undo_log.h"

#include "core/base/mem.h"
#include "core/exec/key_view.h"
#include "core/exec/lent.h"
#include "shards/runtime/shard.h"
#include "shards/stats/stats.h"

struct undo_key {
    struct bytes name; /* ours */
    int db;
    struct entry *before;
};

struct undo_mark {
    size_t len;
    int db;
    uint64_t dirty;
};

void undo_begin(struct undo *undo, struct exec *x, bool is_trusting) {
    *undo = (struct undo){.x = x, .is_trusting = is_trusting};
    struct shard *shard = x->host;
    x->undo = undo;
    shard->undo = undo;
    shard->metrics->journal = &undo->noted;
    undo->before = x->engine->stats;
    unsigned owners = x->lent ? x->lent->owner_count : 1;
    undo->marks = mem_alloc(owners * sizeof *undo->marks);
    if (!x->lent)
        undo->marks[0] =
            (struct undo_mark){x->engine->effects.len, x->engine->effects_db, x->engine->stats.dirty};
    for (unsigned i = 0; x->lent && i < owners; i++) {
        const struct lent_effects *e = &x->lent->effects[i];
        undo->marks[i] = (struct undo_mark){e->text.len, e->db, e->dirty};
    }
}

static bool undo_has(const struct undo *undo, const struct key_ref *place) {
    for (unsigned i = 0; i < undo->count; i++)
        if (undo->keys[i].db == place->db && bytes_equal(undo->keys[i].name, place->name))
            return true;
    return false;
}

/* The value as it is, or NULL. */
static const struct entry *undo_look(const struct undo *undo, const struct key_ref *place) {
    struct exec x = {.engine = undo->x->engine, .lent = undo->x->lent, .db = place->db};
    struct key_view kv;
    return key_open_no_effects(&x, place->name, &kv) ? kv.entry : NULL;
}

static bool undo_keep_one(struct undo *undo, const struct key_ref *place) {
    if (undo->is_lost || undo_has(undo, place))
        return true; /* I1 */
    const struct entry *e = undo_look(undo, place);
    size_t bytes = sizeof(struct undo_key) + place->name.len + (e ? entry_bytes(e) : 0);
    if (undo->bytes + bytes > UNDO_BYTES_MAX) {
        undo->is_lost = undo->is_trusting;
        return undo->is_trusting;
    }
    if (undo->count == undo->cap) {
        undo->cap = undo->cap ? undo->cap * 2 : 8;
        undo->keys = mem_realloc(undo->keys, undo->cap * sizeof *undo->keys);
    }
    char *name = mem_alloc(place->name.len + 1);
    memcpy(name, place->name.ptr, place->name.len);
    undo->bytes += bytes;
    undo->keys[undo->count++] = (struct undo_key){.name = bytes_of(name, place->name.len),
                                                  .db = place->db,
                                                  .before = e ? entry_dup(e, place->name) : NULL};
    return true;
}

bool undo_save_keys(struct undo *undo, const struct key_list *keys) {
    for (unsigned i = 0; i < keys->count; i++)
        if (!undo_keep_one(undo, &keys->items[i]))
            return false;
    return true;
}

static void undo_key(struct undo *undo, struct undo_key *key) {
    struct exec x = {.engine = undo->x->engine, .lent = undo->x->lent, .db = key->db};
    struct key_view kv;
    bool is_there = key_open_write(&x, key->name, &kv);
    if (key->before)
        key_put(&kv, key->before);
    else if (is_there)
        key_delete(&kv);
    key->before = NULL;
}

void undo_shift_effects(struct undo *undo, size_t bytes) {
    if (undo->x->lent != NULL)
        return; /* its effects are not in the shard's buffer */
    must(undo->marks[0].len >= bytes);
    undo->marks[0].len -= bytes;
    if (undo->marks[0].len == 0)
        undo->marks[0].db = -1;
}

/* The script's commands have not run: they will, and be counted then. */
static void undo_counts(const struct undo *undo) {
    struct engine_stats *stats = &undo->x->engine->stats;
    stats_rollback(undo->x->host, buf_bytes(&undo->noted));
    stats->errors = undo->before.errors;
    stats->hits = undo->before.hits;
    stats->misses = undo->before.misses;
}

bool undo_rollback(struct undo *undo) {
    struct exec *x = undo->x;
    if (undo->is_lost)
        return false;
    undo_counts(undo);
    for (unsigned i = undo->count; i-- > 0;)
        undo_key(undo, &undo->keys[i]);
    undo->messages.len = 0; /* those of putting things back, too */
    if (!x->lent) {         /* I2 */
        x->engine->effects.len = undo->marks[0].len;
        x->engine->effects_db = undo->marks[0].db;
        x->engine->stats.dirty = undo->marks[0].dirty;
        return true;
    }
    for (unsigned i = 0; i < x->lent->owner_count; i++) {
        x->lent->effects[i].text.len = undo->marks[i].len;
        x->lent->effects[i].db = undo->marks[i].db;
        x->lent->effects[i].dirty = undo->marks[i].dirty;
    }
    return true;
}

void undo_end(struct undo *undo) {
    struct shard *shard = undo->x->host;
    shard->undo = NULL;
    shard->metrics->journal = NULL;
    buf_deinit(&undo->noted);
    buf_deinit(&undo->messages);
    for (unsigned i = 0; i < undo->count; i++) {
        mem_free((void *)(uintptr_t)undo->keys[i].name.ptr);
        entry_free(undo->keys[i].before);
    }
    mem_free(undo->keys);
    mem_free(undo->marks);
    undo->x->undo = NULL;
}
