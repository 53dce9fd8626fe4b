/* effect.c: mutations as text.
 *
 * An effect is a RESP command that repeats the mutation whatever the clock says: relative times have become absolute,
 * random choices have become results. Effects of a shard are collected in engine->effects and leave with the turn;
 * those on lent keys are collected per owner and go home with the keys. A SELECT is put in front where the database
 * changes; every collection starts at "unknown", so that each piece of text can stand alone.
 *
 * Changes are counted also where nobody wants their text. */
#include "core/exec/key_view.h"
#include "core/exec/lent.h"

#include "core/base/num.h"

static void effect_write_bulk(struct buf *b, struct bytes data) {
    char *to = buf_room(b, data.len + NUM_INT_TEXT_MAX + 5);
    size_t at = 0;
    to[at++] = '$';
    at += num_from_uint(to + at, data.len);
    to[at++] = '\r';
    to[at++] = '\n';
    if (data.len)
        memcpy(to + at, data.ptr, data.len);
    at += data.len;
    to[at++] = '\r';
    to[at++] = '\n';
    buf_commit(b, at);
}

static void effect_write(struct buf *b, int argc, const struct bytes *argv) {
    char head[NUM_INT_TEXT_MAX + 3];
    size_t n = 0;
    head[n++] = '*';
    n += num_from_int(head + n, argc);
    head[n++] = '\r';
    head[n++] = '\n';
    buf_put(b, head, n);
    for (int i = 0; i < argc; i++)
        effect_write_bulk(b, argv[i]);
}

static void effect_select(struct buf *b, int *selected, int db) {
    if (LIKELY(*selected == db))
        return;
    char text[NUM_INT_TEXT_MAX];
    struct bytes argv[2] = {BYTES_LIT("SELECT"), bytes_of(text, num_from_int(text, db))};
    effect_write(b, 2, argv);
    *selected = db;
}

uint64_t *effect_dirty_counter(const struct key_view *kv) {
    return kv->lent ? &kv->x->lent->effects[kv->lent->owner].dirty : &key_engine(kv)->stats.dirty;
}

static inline void tell_changed(const struct engine *engine, const struct key_view *kv) {
    if (UNLIKELY(engine->ops.on_changed != NULL) && !kv->is_metadata_only)
        engine->ops.on_changed(engine->ops.ctx, kv->db, kv->key, kv->hash);
}

void effect_signal_modified(struct key_view *kv) {
    if (kv->lent)
        kv->lent->is_changed = true; /* its owner tells */
    else
        tell_changed(key_engine(kv), kv);
}

/* An effect that somebody wants to read, or to hear of. */
ATTR_NOINLINE static void effect_put_wanted(struct key_view *kv, int argc, const struct bytes *argv) {
    if (kv->lent) {
        struct lent_effects *home = &kv->x->lent->effects[kv->lent->owner];
        home->dirty++;
        kv->lent->is_changed |= !kv->is_metadata_only;
        if (kv->x->engine->effects_on) {
            effect_select(&home->text, &home->db, kv->db);
            effect_write(&home->text, argc, argv);
        }
        return;
    }
    struct engine *engine = key_engine(kv);
    engine->stats.dirty++;
    tell_changed(engine, kv);
    if (engine->effects_on) {
        effect_select(&engine->effects, &engine->effects_db, kv->db);
        effect_write(&engine->effects, argc, argv);
    }
}

void effect_put(struct key_view *kv, int argc, const struct bytes *argv) {
    struct engine *engine = kv->x->engine;
    if (kv->lent || kv->x->engines || engine->effects_on || engine->ops.on_changed)
        effect_put_wanted(kv, argc, argv);
    else
        engine->stats.dirty++;
}

void effect_put_verbatim(struct key_view *kv) {
    effect_put(kv, kv->x->argc, kv->x->argv);
}

void effect_put_del(struct key_view *kv) {
    struct bytes argv[2] = {BYTES_LIT("DEL"), kv->key};
    effect_put(kv, 2, argv);
}

void effect_put_implicit_del(struct key_view *kv) {
    effect_put_del(kv);
    --*effect_dirty_counter(kv);
}

void effect_put_global(struct exec *x, int argc, const struct bytes *argv) {
    struct engine *engine = x->engine;
    engine->stats.dirty += engine->shard_index == 0;
    if (!engine->effects_on)
        return;
    effect_select(&engine->effects, &engine->effects_db, x->db);
    effect_write(&engine->effects, argc, argv);
}

void effect_put_select(struct engine *engine, int db) {
    effect_select(&engine->effects, &engine->effects_db, db);
}
