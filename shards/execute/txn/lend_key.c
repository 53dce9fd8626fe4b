/* lend_key.c: lending of warm, cold and expired keys. */
#include "shards/execute/txn/lend_key.h"

#include "core/exec/cold.h"
#include "core/exec/databases.h"
#include "core/exec/key_view.h"
#include "core/exec/part_clock.h"
#include "core/exec/read_ahead.h"
#include "core/value/hash.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/command/effect_reservation.h"
#include "shards/execute/owner/locked_expiry.h"
#include "shards/request/gate/gate.h"
#include "shards/storage/flash/tier_fetch.h"
#include "shards/storage/memory/defrag.h"

/* Prepares a key for lending if it is cold. A write gets the value promoted, and a read gets a copy. If the value is
 * not needed, has not been fetched or cannot be read, the stub will be lent. A loan always gets a compressed stub:
 * a borrower gathers its keys over many iterations, so the budget of one would not bound their sum. */
ATTR_NOINLINE static void lend_key_warm(struct shard *shard, const struct request *r, struct lent_key *key,
                                        bool is_loan) {
    struct engine *engine = &shard->engine;
    struct keyspace *ks = engine_find_db(engine, key->db);
    struct cold_key cold = {engine, ks, key->hash, keyspace_find(ks, key->key, key->hash)};
    if (cold.entry == NULL || !entry_is_stub(cold.entry))
        return;
    bool is_replay = r->flags & REQUEST_FROM_PRIMARY, is_write = request_may_write(r);
    bool is_wanted =
        key->needs_value && (!entry_is_expired(cold.entry, engine->now_ms) || (is_replay && is_write));
    key->is_unread =
        is_wanted && (entry_is_compressed(cold.entry)
                          ? is_loan || !engine->compressor->ops->has_room(engine->compressor, cold.entry)
                          : tier_fetch_is_left_out(shard, cold.entry));
    if (is_wanted && !key->is_unread) {
        key->read_error = cold_prepare(&cold, is_replay ? COLD_REPLAY : is_write ? COLD_WRITE : COLD_READ);
        bool has_copy = key->read_error == NULL && entry_is_stub(cold.entry);
        key->is_copy = has_copy && !is_write;
        if (key->is_copy)
            key->entry = cold_take(&cold);
        else if (has_copy)
            cold_promote(&cold);
    }
    key->pin = cold_pin(engine, cold.entry);
}

/* Frees the copy of a cold value, and records its use in the stub. */
ATTR_NOINLINE static void lend_key_drop_copy(const struct engine *engine, struct lent_key *key) {
    must(key->entry != NULL);
    const struct keyspace *ks = engine_find_db(engine, key->db);
    struct entry *stub = ks != NULL ? keyspace_find(ks, key->key, key->hash) : NULL;
    if (stub != NULL)
        entry_set_lru(stub, entry_lru(key->entry));
    entry_free(key->entry);
    key->entry = NULL;
}

/* Deletes a key that has been taken out of its table, and has expired. */
ATTR_NOINLINE static void lend_key_expire(struct shard *shard, struct lent_key *key,
                                          struct effect_reservation *reservation) {
    struct exec x = {.engine = &shard->engine, .db = key->db};
    struct key_view kv = {.x = &x, .key = key->key, .hash = key->hash, .db = key->db};
    effect_reservation_enter(shard, reservation, REPL_PHASE_BEFORE);
    key_report_expiry(&kv, key->entry);
    effect_reservation_leave(shard);
    lazyfree_put(&shard->engine.lazyfree, key->entry);
    key->entry = NULL;
    key->is_ready = true;
}

size_t lend_key_take(struct shard *shard, const struct request *r, struct lent_key *key,
                     struct effect_reservation *reservation) {
    struct engine *engine = &shard->engine;
    struct keyspace *ks = engine_find_db(engine, key->db);
    if (UNLIKELY(r->multi != NULL))
        key->has_waiters = wait_queue_has_key(shard->wait_queue, key->db, key->key, key->hash);
    if (!ks)
        return 0;
    if (read_ahead_may_copy(engine))
        lend_key_warm(shard, r, key, reservation == NULL);
    bool stays = false;
    if (!request_may_write(r)) {
        const struct entry *e = keyspace_find(ks, key->key, key->hash);
        stays = e == NULL || key->is_copy || entry_is_expired(e, engine->now_ms);
        if (e != NULL && entry_is_expired(e, engine->now_ms))
            part_clock_note_expiry(engine, key->hash, entry_expire_ms(e));
    }
    if (!stays)
        key->entry = keyspace_lend(ks, key->key, key->hash, &key->loan);
    key->was_expired = key->entry != NULL && entry_is_expired(key->entry, engine->now_ms);
    /* On a replica an expired key is lent, because the primary's commands must see it. During a pause its deletion is
     * left to the handler, since a script may only read. */
    if (!stays && key->was_expired && reservation != NULL && !engine->is_replica &&
        !gate_stops_lazy_expiry(shard))
        lend_key_expire(shard, key, reservation);
    return key->entry != NULL && !entry_is_blessed(key->entry) ? entry_bytes(key->entry) : 0;
}

bool lend_key_lacks_room(const struct lent_key *key) {
    return key->read_error == REPLY_ERR_OOM ||
           (key->is_unread && (key->entry == NULL || !entry_is_compressed(key->entry)));
}

bool lend_key_lacks_value(const struct lent_key *key) {
    return !key->needs_value && !key->is_unread && key->entry != NULL && entry_is_stub(key->entry);
}

void lend_key_return(struct shard *shard, const struct request *r, struct lent_key *key,
                     bool may_be_changed) {
    struct engine *engine = &shard->engine;
    /* The transaction may have found the key expired. */
    int64_t deadline_ms =
        key->is_copy && key->entry != NULL ? entry_expire_ms(key->entry) : key->loan.expire_ms;
    if (deadline_ms != ENTRY_NO_EXPIRE && deadline_ms <= engine->now_ms)
        part_clock_note_expiry(engine, key->hash, deadline_ms);
    if (UNLIKELY(key->is_copy))
        lend_key_drop_copy(engine, key);
    may_be_changed |= key->is_unread; /* even a read may have promoted the value */
    if (key->entry && may_be_changed && r->to.coordinator != shard->index)
        key->entry = defrag_adopt(key->entry);
    if (key->entry && may_be_changed)
        hash_adopt(key->entry, databases_hash_names(engine, key->db));
    if (key->entry) {
        locked_expiry_note(shard, key->db, key->entry, key->hash); /* it may leave again before a tick */
        keyspace_put(engine_get_db(engine, key->db), key->hash, key->entry);
    }
    keyspace_end_loan(engine_find_db(engine, key->db), &key->loan);
    cold_unpin(engine, key->pin);
}
