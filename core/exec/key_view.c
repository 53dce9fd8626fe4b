/* key_view.c: opens and modifies local and lent keys.
 *
 *   I1  An entry in a keyspace is modified only between keyspace_edit_begin (on opening) and key_swap.
 *   I2  A lent entry belongs to the lent set. Its owner updates the keyspace and accounting when it is returned.
 *   I3  Handlers never see an expired entry: opening the key deletes it, with DEL effect and event.
 *   I4  A read hides an expired entry instead if the DEL could be out of order in the AOF: when the key is lent, or
 *       when requests queued on key locks have reserved earlier AOF positions (x->is_lazy_expiry_paused).
 *       On a replica it always does.
 *   I5  With lent_set.only_key set, the handler may open other keys, which appear missing, but never creates one.
 *   I6  A handler sees a stub only if it needs no value (cold.h).
 *
 * Always hiding on reads would be simpler, but DBSIZE would then count a key that GET has just reported missing. */
#include "core/exec/key_view.h"

#include "core/base/mem.h"
#include "core/exec/cold.h"
#include "core/exec/command_counters.h"
#include "core/exec/databases.h"
#include "core/exec/engine_counters.h"
#include "core/exec/lent.h"
#include "core/exec/part_clock.h"
#include "core/value/hash.h"

/* Looks the key up in a lent set. Returns true if the view is complete, and false if the key must still be looked up in
 * the keyspace. */
ATTR_NOINLINE static bool key_init_lent(struct lent_set *set, struct key_view *kv) {
    kv->ks = NULL;
    if (set->only_key != NULL) {
        kv->hash = 0;
        kv->entry = NULL;
        return !bytes_equal(*set->only_key, kv->key); /* I5 */
    }
    kv->lent = lent_set_find(set, kv->db, kv->key);
    must(kv->lent != NULL);
    kv->hash = kv->lent->hash;
    kv->entry = kv->lent->entry;
    return true;
}

/* In a global transaction: returns the key's engine, and allocates from its heap from now on. */
ATTR_NOINLINE static struct engine *key_enter_owner(const struct key_view *kv) {
    struct engine *engine = key_engine(kv);
    mem_use_heap(engine->heap);
    shard_set_add(&kv->x->engine->used_shards, engine->shard_index);
    return engine;
}

/* The hash of the key if the caller of the handler has computed it, else 0. */
static inline uint64_t key_known_hash(const struct exec *x, struct bytes key) {
    /* In copied arguments, an empty key has the address of the next one. */
    return x->argc > 1 && key.ptr == x->argv[1].ptr && key.len == x->argv[1].len ? x->first_key_hash : 0;
}

/* Looks the key up. `hash` is 0 if it is not known. */
ATTR_HOT_INLINE void key_init(struct exec *x, int db, struct bytes key, uint64_t hash, struct key_view *kv) {
    kv->x = x;
    kv->key = key;
    kv->db = db;
    kv->lent = NULL;
    kv->is_metadata_only = false;
    databases_enter(x->engine, db);
    if (UNLIKELY(x->lent != NULL) && key_init_lent(x->lent, kv))
        return;
    struct engine *engine = x->engine;
    if (UNLIKELY(x->engines != NULL))
        engine = key_enter_owner(kv);
    kv->ks = engine_find_db(engine, db);
    kv->hash = LIKELY(hash != 0) ? hash : keyhash_hash(key, x->engine->hash_seed);
    kv->entry = kv->ks ? keyspace_find_next(kv->ks, key, kv->hash) : NULL;
    if (UNLIKELY(x->part != NULL))
        part_clock_open_key(x->part, x->engine, kv->entry, kv->hash);
}

/* Called for a key whose TTL has ended by the engine's clock. Returns false if the command must still see it. */
ATTR_NOINLINE static bool key_confirm_expiry(const struct key_view *kv) {
    const struct exec *x = kv->x;
    if (exec_is_replay(x) || (x->part != NULL && !entry_is_expired(kv->entry, x->part->now_ms)))
        return false;
    if (kv->lent == NULL) /* the owner notes a lent key */
        part_clock_note_expiry(key_engine(kv), kv->hash, entry_expire_ms(kv->entry));
    return true;
}

static inline bool key_is_expired(const struct key_view *kv) {
    return kv->entry && UNLIKELY(entry_has_expire(kv->entry)) &&
           entry_is_expired(kv->entry, kv->x->engine->now_ms) && key_confirm_expiry(kv);
}

enum key_use { KEY_USE_LOOK, KEY_USE_READ, KEY_USE_WRITE };

/* Replaces the stub in the view with the value, if the command needs that (I6). Returns false if the key then appears
 * to be missing. Only an undeclared key can fail here (I1 of cold.h), which stops the command. */
ATTR_NOINLINE static bool key_load(struct key_view *kv, enum key_use use) {
    struct exec *x = kv->x;
    bool is_write = use == KEY_USE_WRITE, is_hit = use == KEY_USE_READ && !x->is_no_touch;
    if (x->command == NULL || !cold_needs_values(x->command, x->argc, x->argv))
        return true;
    if (kv->lent != NULL) {
        const struct reply_err *error = cold_read_lent(x, kv->lent, &kv->entry);
        if (error != NULL)
            exec_fail(x, error);
        else if (is_write)
            cold_promote_lent(x, kv->lent);
        else if (is_hit)
            cold_note_lent_read(x, kv->lent);
        return error == NULL;
    }
    struct cold_key key = {key_engine(kv), kv->ks, kv->hash, kv->entry};
    const struct reply_err *error = cold_read(&key, exec_is_replay(x) ? COLD_REPLAY : COLD_READ, &kv->entry);
    if (error != NULL)
        exec_fail(x, error);
    else if (kv->entry != NULL && is_write)
        cold_promote(&key);
    else if (kv->entry != NULL && is_hit)
        cold_note_read(&key);
    x->has_hidden_key |= kv->entry == NULL;
    return kv->entry != NULL;
}

bool key_open_no_effects(struct exec *x, struct bytes key, struct key_view *kv) {
    key_init(x, x->db, key, key_known_hash(x, key), kv);
    if (UNLIKELY(key_is_expired(kv)))
        kv->entry = NULL; /* I3 */
    return kv->entry != NULL && (!entry_is_stub(kv->entry) || key_load(kv, KEY_USE_LOOK));
}

size_t key_ram_bytes(struct exec *x, struct bytes key) {
    struct key_view kv;
    key_init(x, x->db, key, key_known_hash(x, key), &kv);
    return kv.entry != NULL ? entry_bytes(kv.entry) : 0;
}

size_t key_usage_bytes(const struct key_view *kv) {
    return cold_usage_bytes(kv->x->engine, kv->entry);
}

struct key_size key_size_as_stored(const struct engine *engine, const struct entry *e) {
    return (struct key_size){entry_bytes(e),
                             engine->tier != NULL ? keyspace_tier_cold_bytes(&engine->tier->keyspace, e) : 0};
}

struct key_size key_size_in_isolation(const struct engine *engine, const struct entry *e) {
    if (!entry_is_compressed(e))
        return (struct key_size){.ram_bytes =
                                     entry_is_stub(e) ? entry_bytes(e) : cold_usage_bytes(engine, e)};
    struct entry *copy = cold_expand(engine, e);
    struct key_size size = {.ram_bytes =
                                copy != NULL ? cold_usage_bytes(engine, copy) : cold_expanded_bytes(e)};
    entry_free(copy);
    return size;
}

void key_report_expiry(struct key_view *kv, const struct entry *e) {
    effect_put_implicit_del(kv);
    if (UNLIKELY(cold_is_lost(e))) {
        databases_count_eviction(kv->x->engine, kv->db);
        exec_event(kv, EVENT_EVICTED, "evicted");
    } else {
        kv->x->engine->counters[COUNTER_expired_keys]++;
        exec_event(kv, EVENT_EXPIRED, "expired");
    }
}

/* Deletes an expired key (I3). */
static void key_expire_now(struct key_view *kv) {
    key_report_expiry(kv, kv->entry);
    key_delete(kv);
}

static void key_expire_for_read(struct key_view *kv) {
    if (kv->lent != NULL || kv->x->is_lazy_expiry_paused || kv->x->engine->is_replica) {
        kv->entry = NULL; /* I4 */
        kv->x->has_hidden_key = true;
    } else {
        key_expire_now(kv);
    }
}

/* Applies lazy expiry to a key that has been looked up for reading, and counts the hit or miss. */
ATTR_HOT_INLINE bool key_count_read(struct exec *x, struct key_view *kv) {
    if (UNLIKELY(key_is_expired(kv)))
        key_expire_for_read(kv);
    if (!kv->entry) {
        x->engine->counters[COUNTER_keyspace_misses]++;
        return false;
    }
    x->engine->counters[COUNTER_keyspace_hits]++;
    return true;
}

bool key_open_quiet(struct exec *x, struct bytes key, struct key_view *kv) {
    key_init(x, x->db, key, key_known_hash(x, key), kv);
    return key_count_read(x, kv) && (!entry_is_stub(kv->entry) || key_load(kv, KEY_USE_LOOK));
}

ATTR_HOT_INLINE bool key_begin_read(struct exec *x, struct key_view *kv) {
    if (!key_count_read(x, kv)) {
        exec_event(kv, EVENT_KEY_MISS, "keymiss");
        return false;
    }
    if (LIKELY(!x->is_no_touch))
        evict_touch_read(kv->entry, x->engine->entered.rules, &x->engine->rng);
    return !entry_is_stub(kv->entry) || key_load(kv, KEY_USE_READ);
}

bool key_open_read(struct exec *x, struct bytes key, struct key_view *kv) {
    key_init(x, x->db, key, key_known_hash(x, key), kv);
    return key_begin_read(x, kv);
}

ATTR_LINK_INLINE bool key_open_first_read(struct exec *x, struct key_view *kv) {
    key_init(x, x->db, x->argv[1], x->first_key_hash, kv);
    return key_begin_read(x, kv);
}

void key_expire_if_due(struct exec *x, struct bytes key) {
    struct key_view kv;
    key_init(x, x->db, key, key_known_hash(x, key), &kv);
    if (key_is_expired(&kv))
        key_expire_for_read(&kv);
}

ATTR_HOT_INLINE bool key_begin_write(struct exec *x, struct key_view *kv, bool may_need_value) {
    if (!kv->entry ||
        (may_need_value && entry_is_stub(kv->entry) && !key_is_expired(kv) && !key_load(kv, KEY_USE_WRITE)))
        return false;
    if (kv->ks)
        keyspace_edit_begin(kv->ks, kv->entry, kv->hash, &kv->edit);
    if (UNLIKELY(key_is_expired(kv))) {
        key_expire_now(kv);
        return false;
    }
    if (LIKELY(!x->is_no_touch) || evict_policy_is_lrm(x->engine->entered.rules->policy))
        evict_touch_write(kv->entry, x->engine->entered.rules, &x->engine->rng);
    return true;
}

bool key_open_write_db(struct exec *x, int db, struct bytes key, struct key_view *kv) {
    key_init(x, db, key, key_known_hash(x, key), kv);
    return key_begin_write(x, kv, false);
}

bool key_open_write(struct exec *x, struct bytes key, struct key_view *kv) {
    key_init(x, x->db, key, key_known_hash(x, key), kv);
    return key_begin_write(x, kv, true);
}

ATTR_LINK_INLINE bool key_open_first_write(struct exec *x, struct key_view *kv) {
    key_init(x, x->db, x->argv[1], x->first_key_hash, kv);
    return key_begin_write(x, kv, true);
}

void key_edit(struct key_view *kv) {
    dcheck(kv->ks == NULL || keyspace_find(kv->ks, kv->key, kv->hash) == kv->entry); /* not a copy */
    if (kv->ks)
        keyspace_edit_begin(kv->ks, kv->entry, kv->hash, &kv->edit);
}

/* The hostile test build validates a small value after every change. That takes time in proportion to the size, so a
 * value n times as large is validated after one change in n. */
static void key_verify([[maybe_unused]] const struct key_view *kv, [[maybe_unused]] const struct entry *e) {
#if BASALT_HOSTILE
    enum { SMALL_BYTES = 4096 };
    struct rng rng; /* not the engine's, whose numbers decide replies */
    rng_init(&rng, kv->x->engine->stats.dirty + (uint64_t)kv->x->engine->now_us);
    if (rng_below(&rng, entry_bytes(e)) < SMALL_BYTES)
        entry_check(e);
#endif
}

/* Sets or clears ENTRY_FLAG_LOCAL on a replica. The primary does not know the keys that clients write to a writable
 * replica, so the replica's own active expiry must delete them. */
static inline void key_note_writer(const struct exec *x, struct entry *e) {
    if (LIKELY(!x->engine->is_replica))
        return;
    if (exec_is_replay(x))
        e->flags &= (uint8_t)~ENTRY_FLAG_LOCAL;
    else if (x->command != NULL && (x->command->flags & CMD_WRITE))
        e->flags |= ENTRY_FLAG_LOCAL;
}

ATTR_HOT_INLINE enum key_overwrite key_store(struct key_view *kv, struct entry *e) {
    dcheck(e != NULL && (kv->x->lent == NULL || kv->x->lent->only_key == NULL || kv->hash != 0)); /* I5 */
    key_verify(kv, e);
    key_note_writer(kv->x, e);
    bool is_new = kv->entry == NULL;
    bool is_same_type = !is_new && entry_type(kv->entry) == entry_type(e);
    bool is_object = entry_type(e) != VALUE_STRING || (kv->entry && entry_type(kv->entry) != VALUE_STRING);
    if (is_new)
        evict_touch_new(e, kv->hash, databases_rules(kv->x->engine, kv->db));
    else /* opening the key has recorded this access */
        entry_copy_eviction_state(e, kv->entry);
    if (kv->lent) { /* I2 */
        lazyfree_put(&kv->x->engine->lazyfree, kv->lent->entry);
        kv->lent->entry = e;
    } else {
        if (!kv->ks)
            kv->ks = engine_get_db(key_engine(kv), kv->db);
        keyspace_put(kv->ks, kv->hash, e);
        keyspace_edit_begin(kv->ks, e, kv->hash, &kv->edit);
    }
    kv->entry = e;
    if (UNLIKELY(is_object))
        exec_ready(kv);
    return is_new ? KEY_CREATED : is_same_type ? KEY_OVERWRITTEN : KEY_TYPE_CHANGED;
}

void key_publish_overwrite(struct key_view *kv, enum key_overwrite overwrite) {
    if (overwrite != KEY_CREATED)
        exec_event(kv, EVENT_OVERWRITTEN, "overwritten");
    if (overwrite == KEY_TYPE_CHANGED)
        exec_event(kv, EVENT_TYPE_CHANGED, "type_changed");
}

void key_put(struct key_view *kv, struct entry *e) {
    enum key_overwrite overwrite = key_store(kv, e);
    if (overwrite == KEY_CREATED)
        exec_event(kv, EVENT_NEW, "new");
    else
        key_publish_overwrite(kv, overwrite);
}

void key_put_silently(struct key_view *kv, struct entry *e) {
    (void)key_store(kv, e);
}

enum key_overwrite key_put_as_new(struct key_view *kv, struct entry *e) {
    hash_share(e, databases_hash_names(key_engine(kv), kv->db));
    enum key_overwrite overwrite = key_store(kv, e);
    exec_event(kv, EVENT_NEW, "new");
    return overwrite;
}

void key_swap(struct key_view *kv, struct entry *updated) {
    dcheck(updated != NULL && kv->entry != NULL);
    key_verify(kv, updated);
    key_note_writer(kv->x, updated);
    if (kv->lent) { /* I2 */
        kv->lent->entry = updated;
    } else {
        keyspace_edit_end(kv->ks, &kv->edit, updated); /* I1 */
    }
    kv->entry = updated;
}

void key_set_blessed(struct key_view *kv, bool is_blessed) {
    entry_set_blessed(kv->entry, is_blessed);
    key_swap(kv, kv->entry);
}

void key_reindex(const struct key_view *kv) {
    if (kv->lent == NULL) /* I2 */
        keyspace_reindex(kv->ks, kv->entry, kv->hash);
}

struct entry *key_take(struct key_view *kv) {
    struct entry *e = kv->entry;
    kv->entry = NULL;
    if (!e)
        return NULL;
    if (kv->lent) {
        kv->lent->entry = NULL;
    } else {
        struct entry *taken = keyspace_take(kv->ks, kv->key, kv->hash);
        must(taken == e);
    }
    if (UNLIKELY(entry_type(e) != VALUE_STRING))
        exec_ready(kv);
    return e;
}

bool key_delete(struct key_view *kv) {
    struct entry *e = key_take(kv);
    if (!e)
        return false;
    lazyfree_put(&kv->x->engine->lazyfree, e); /* the executing shard frees it */
    return true;
}

ATTR_LINK_INLINE bool key_check_type(struct key_view *kv, enum value_type type) {
    if (LIKELY(!kv->entry || entry_type(kv->entry) == type))
        return true;
    resp_err(kv->x->out, REPLY_ERR_WRONGTYPE);
    return false;
}

void exec_ready(struct key_view *kv) {
    if (kv->lent != NULL) {
        struct lent_set *set = kv->x->lent;
        if (!kv->lent->is_ready)
            kv->lent->ready_rank = set->ready_count != UINT16_MAX ? ++set->ready_count : UINT16_MAX;
        kv->lent->is_ready = true;
        return;
    }
    const struct engine *engine = key_engine(kv);
    if (engine->ops.on_ready != NULL)
        engine->ops.on_ready(engine->ops.ctx, kv->db, kv->key, kv->hash);
}

ATTR_NOINLINE static void key_send_event(const struct key_view *kv, enum event_class event_class,
                                         const char *name) {
    const struct engine *engine = kv->x->engine;
    engine->ops.on_event(engine->ops.ctx,
                         &(struct key_event){kv->db, event_class, name, kv->key, BYTES_NONE});
}

ATTR_LINK_INLINE void exec_event(struct key_view *kv, enum event_class event_class, const char *name) {
    if (UNLIKELY(kv->x->engine->ops.on_event != NULL))
        key_send_event(kv, event_class, name);
}
