/* field_expiry.h: expiry of hash fields and set members.
 *
 * Like keys, fields expire lazily on access and actively in the background. Expiring a field propagates HDEL and
 * publishes "hexpired", followed by "del" if it was the last field of the hash. The functions also take a set with
 * TTLs, for which they use SREM and "sexpired" (field_kind.h). */
#pragma once

#include "core/exec/effect_batch.h"
#include "core/exec/field_event.h"
#include "core/exec/field_kind.h"
#include "core/value/hash.h"

/* True if a field with this expire time has expired. Always false for a command from the AOF or the primary, since the
 * deletions arrive as commands of their own. */
static inline bool field_expiry_is_past(const struct exec *x, int64_t expire_ms) {
    return UNLIKELY(expire_ms != HASH_NO_EXPIRE) && expire_ms <= x->engine->now_ms && !exec_is_replay(x);
}

/* True if a read command may delete expired fields of this key. Otherwise it must only hide them, for the same
 * reasons as expired keys (key_view.c, I4). */
bool field_expiry_reader_may_delete(const struct key_view *kv);

/* The expired fields that one command or step has removed. Zero-initialized when empty. */
struct field_expiry {
    struct field_event event;
    struct effect_batch unsent; /* those that are not propagated yet */
};

/* Adds an expired field, which the caller removes. Its HDEL is propagated at once, unless the key name is long. kv must
 * be open for writing or have had key_edit called. */
void field_expiry_add(struct field_expiry *expiry, struct key_view *kv, struct bytes field);

/* Propagates the remaining fields, publishes the event and releases the memory. Call it before any effect that adds
 * fields. The caller deletes the key if the hash is empty. */
void field_expiry_end(struct field_expiry *expiry, struct key_view *kv);

/* Removes all expired fields of an open hash, publishes the events, and deletes the key if no field is left.
 * It calls exec_spend, so check exec_is_stopped afterwards. What a stopped call has removed stays removed. */
void field_expiry_purge(struct key_view *kv);

/* Like field_expiry_purge, for a private copy of a hash, which has no effects or events and may become empty. */
void field_expiry_purge_copy(struct exec *x, struct entry *copy);

/* One step of active expiry: removes a few dozen expired fields from `e`, an entry in database `db`, with effect and
 * events. Returns true if the hash is now empty; the caller must then delete the entry. */
bool field_expiry_step(struct exec *x, int db, struct entry *e, uint64_t hash);
