/* effect.c: encodes mutations for the AOF and replicas.
 *
 * An effect is a deterministic RESP command: relative times are made absolute and random choices are replaced by
 * their results. For example, `SET k v EX 60` becomes `SET k v PXAT <time>`, and `SPOP s` becomes `SREM s <member>`.
 *
 * Replicas get each effect at once, through engine_ops.on_effect. For the AOF, effects accumulate in engine->effects,
 * which the shard empties every event loop iteration. Effects on keys lent by other shards (lent.h) are buffered per
 * owner and returned with the keys, so that they reach the owner's AOF segment.
 *
 * A SELECT is inserted whenever the database changes. Each buffer starts with no database selected, so it is
 * self-contained. The dirty counter is updated even when effects are off. */
#include "core/exec/key_view.h"
#include "core/exec/lent.h"

#include "core/base/mem.h"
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

static void effect_write(struct buf *b, struct bytes name, int argc, const struct bytes *argv) {
    char head[NUM_INT_TEXT_MAX + 3];
    size_t n = 0;
    head[n++] = '*';
    n += num_from_int(head + n, argc);
    head[n++] = '\r';
    head[n++] = '\n';
    buf_put(b, head, n);
    effect_write_bulk(b, name);
    for (int i = 1; i < argc; i++)
        effect_write_bulk(b, argv[i]);
}

/* The command name to propagate. If the effect reuses the name that the client sent, and rename-command has changed
 * that name, returns the original one. */
static struct bytes effect_name(const struct exec *x, struct bytes name) {
    if (LIKELY(x->engine->names == NULL) || x->argc == 0 || name.ptr != x->argv[0].ptr)
        return name;
    struct bytes original = bytes_of(x->command->fullname, strcspn(x->command->fullname, "|"));
    return bytes_equal_nocase(name, original) ? name : original;
}

static void effect_select(struct buf *b, int *selected, int db) {
    if (LIKELY(*selected == db))
        return;
    char text[NUM_INT_TEXT_MAX];
    struct bytes argv[2] = {BYTES_LIT("SELECT"), bytes_of(text, num_from_int(text, db))};
    effect_write(b, argv[0], 2, argv);
    *selected = db;
}

uint64_t *effect_dirty_counter(const struct key_view *kv) {
    return kv->lent ? &kv->x->lent->effects[kv->lent->owner].dirty : &key_engine(kv)->stats.dirty;
}

/* The argument `is_implicit` of engine_ops.on_changed. */
static inline bool is_implicit_change(const struct exec *x) {
    return x->is_implicit || x->is_in_script;
}

static inline void signal_modified(const struct engine *engine, const struct key_view *kv) {
    if (UNLIKELY(engine->ops.on_changed != NULL) && !kv->is_metadata_only)
        engine->ops.on_changed(engine->ops.ctx, kv->db, kv->key, kv->hash, is_implicit_change(kv->x));
}

void effect_signal_modified(struct key_view *kv) {
    if (kv->lent)
        lent_uses_add_change(&kv->lent->uses, is_implicit_change(kv->x)); /* the owner signals it later */
    else
        signal_modified(key_engine(kv), kv);
}

void effect_put_for_replicas(const struct exec *x, struct effect effect) {
    const struct engine_ops *ops = &x->engine->ops;
    if (ops->on_effect == NULL || x->engine->is_replaying || x->is_replicated ||
        (x->omitted_sinks & EFFECT_SINK_REPLICAS))
        return;
    struct bytes name = effect_name(x, effect.argv[0]);
    if (LIKELY(name.ptr == effect.argv[0].ptr)) {
        ops->on_effect(ops->ctx, &effect);
        return;
    }
    struct bytes *argv = mem_alloc((size_t)effect.argc * sizeof *argv);
    memcpy(argv, effect.argv, (size_t)effect.argc * sizeof *argv);
    argv[0] = name;
    effect.argv = argv;
    ops->on_effect(ops->ctx, &effect);
    mem_free(argv);
}

static bool goes_to_aof(const struct exec *x, const struct engine *engine) {
    return engine->effects_on && !(x->omitted_sinks & EFFECT_SINK_AOF);
}

/* Slow path of effect_put: the effect may have to be encoded, signalled or charged to another shard. `db` is the
 * database in which it will be replayed. */
ATTR_NOINLINE static void effect_put_slow(struct key_view *kv, int db, int argc, const struct bytes *argv) {
    effect_put_for_replicas(kv->x, (struct effect){db, argc, argv, kv->key, kv->entry, kv->x->is_implicit});
    if (kv->lent) {
        struct lent_effects *owner_effects = &kv->x->lent->effects[kv->lent->owner];
        owner_effects->dirty++;
        if (!kv->is_metadata_only)
            lent_uses_add_change(&kv->lent->uses, is_implicit_change(kv->x));
        if (goes_to_aof(kv->x, kv->x->engine)) {
            effect_select(&owner_effects->text, &owner_effects->db, db);
            effect_write(&owner_effects->text, effect_name(kv->x, argv[0]), argc, argv);
        }
        return;
    }
    struct engine *engine = key_engine(kv);
    engine->stats.dirty++;
    signal_modified(engine, kv);
    if (goes_to_aof(kv->x, engine)) {
        effect_select(&engine->effects, &engine->effects_db, db);
        effect_write(&engine->effects, effect_name(kv->x, argv[0]), argc, argv);
    }
}

ATTR_LINK_INLINE bool effect_try_count(struct key_view *kv) {
    struct engine *engine = kv->x->engine;
    if (kv->lent || kv->x->engines || effect_is_wanted(engine) || engine->ops.on_changed)
        return false;
    engine->stats.dirty++;
    return true;
}

void effect_put(struct key_view *kv, int argc, const struct bytes *argv) {
    if (!effect_try_count(kv))
        effect_put_slow(kv, kv->db, argc, argv);
}

void effect_put_verbatim(struct key_view *kv) {
    effect_put(kv, kv->x->argc, kv->x->argv);
}

/* True if one shard owns `dest` and all keys that the running command has read. */
static bool keys_share_shard(const struct exec *x, struct bytes dest) {
    if (x->has_remote_source)
        return false;
    if (x->lent == NULL && x->engines == NULL)
        return true;
    if (x->lent != NULL && !x->is_nested &&
        x->lent->owner_count > 1) /* the set has just the command's keys */
        return false;
    unsigned owner = placement_owner(&x->engine->placement, dest);
    struct command_keys keys;
    command_keys_init(&keys);
    bool is_shared = command_keys_find(x->command, x->argc, x->argv, &keys);
    for (int i = 0; is_shared && i < keys.count; i++)
        is_shared = placement_owner(&x->engine->placement, x->argv[keys.index[i]]) == owner;
    command_keys_deinit(&keys);
    return is_shared;
}

/* An AOF segment is always replayed with the key placement that wrote it, so the keys need only share a shard, not a
 * slot. If the command treated an expired source as missing without deleting it (has_hidden_key), the command cannot be
 * propagated: nothing expires during replay, so the source would reappear. */
bool effect_try_put(struct key_view *dest, int argc, const struct bytes *argv) {
    struct exec *x = dest->x;
    const struct engine_ops *ops = &x->engine->ops;
    if (x->has_hidden_key || (ops->may_replay_differ != NULL && ops->may_replay_differ(ops->ctx, x)))
        return false;
    if (!keys_share_shard(x, dest->key)) { /* replicas have all keys in one stream */
        effect_put_for_replicas(x, (struct effect){x->db, argc, argv, dest->key, dest->entry, false});
        x->is_replicated = true;
        return false;
    }
    effect_put_slow(dest, x->db, argc, argv);
    return true;
}

bool effect_try_put_command(struct key_view *dest) {
    return effect_try_put(dest, dest->x->argc, dest->x->argv);
}

void effect_put_del(struct key_view *kv) {
    struct bytes argv[2] = {BYTES_LIT("DEL"), kv->key};
    effect_put(kv, 2, argv);
}

void effect_put_implicit(struct key_view *kv, int argc, const struct bytes *argv) {
    uint8_t omitted_sinks = kv->x->omitted_sinks;
    kv->x->omitted_sinks = 0;
    kv->x->is_implicit = true;
    effect_put(kv, argc, argv);
    kv->x->is_implicit = false;
    kv->x->omitted_sinks = omitted_sinks;
    --*effect_dirty_counter(kv);
}

void effect_put_implicit_del(struct key_view *kv) {
    struct bytes argv[2] = {BYTES_LIT("DEL"), kv->key};
    effect_put_implicit(kv, 2, argv);
}

void effect_put_global(struct exec *x, int argc, const struct bytes *argv) {
    struct engine *engine = x->engine;
    engine->stats.dirty += engine->shard_index == 0;
    if (engine->shard_index == 0)
        effect_put_for_replicas(x, (struct effect){.db = x->db, .argc = argc, .argv = argv});
    if (!goes_to_aof(x, engine))
        return;
    effect_select(&engine->effects, &engine->effects_db, x->db);
    effect_write(&engine->effects, effect_name(x, argv[0]), argc, argv);
}

void effect_put_select(struct engine *engine, int db) {
    effect_select(&engine->effects, &engine->effects_db, db);
}
