/* slot_check.h: checks that this node serves the slot of a command. Read this file first.
 *
 * In cluster mode a client that sends `GET foo` to the wrong node must get `MOVED 12182 host:port`. While the slot is
 * being migrated key by key, the answer even depends on whether `foo` still exists here; if not, it is ASK. The rules
 * are in cluster/view/redirect.h. This module decides where and when to apply them, because the slot can move, and the
 * key can be migrated, while the command travels to its shard:
 *
 *   coordinator                                    owner of the slot
 *   slot_check_admit         --- request --->      slot_check_allows, then the handler
 *   (slow path only; looks up no keys)             (skipped if the slot is stable)
 *
 * The coordinator's check is preliminary. It finds the slot, and orders the errors as Redis does. The fast path omits
 * it and only notes the slot in request.slot_check.
 *
 *   I1  The check that counts is made on the slot's shard, in the same step as the execution, so neither the view nor
 *       the keys can change in between. Commands for shard channels have only the coordinator's check.
 *   I2  It is skipped only for a *stable* slot: the cluster is up, this node owns the slot, and no migration of single
 *       keys is open for it.
 *   I3  The keys of an admitted request are all in one slot, and so on one shard.
 *
 * The caller holds the shard's baton. */
#pragma once

#include "shards/request/inflight/multi_batch.h"
#include "shards/request/slots/slots.h"

/* The preliminary check, on the coordinator, in cluster mode or on a shard port. Sets r->slot_check, or appends the
 * error and returns false. `queued` is the transaction if the request is EXEC, else NULL. `flags` (enum command_flag)
 * are those of all commands that the request will run. */
bool slot_check_admit(const struct shard *shard, const struct conn *conn, struct request *r,
                      const struct multi_batch *queued, uint32_t flags, struct buf *error);

/* False if the request can run without slot_check_allows, because it has no slot or its slot is stable (I2). */
static inline bool slot_check_is_needed(const struct shard *shard, const struct request *r) {
    if (LIKELY(r->slot_check == 0))
        return false;
    unsigned slot = request_slot(r);
    return !(shard->slots->stable[slot / 64] >> slot % 64 & 1);
}

/* The final check (I1). Returns false after writing and counting the error. The caller also holds the baton of the
 * slot's shard, unless the request is about shard channels. */
bool slot_check_allows(struct shard *shard, const struct request *r, struct resp_out *out);

/* Checks the request against this shard's view, whichever keys exist. `flags` (enum command_flag) are added to those of
 * the command. Returns false after appending the error. With `error` NULL, the request's connection may be gone. */
bool slot_check_is_served(const struct shard *shard, const struct request *r, uint32_t flags,
                          struct buf *error);

/* True if this shard's view lets the request run, whichever keys exist, so that the check needs no owner. */
bool slot_check_is_settled(const struct shard *shard, const struct request *r);

/* Like slot_check_is_served, for a blocked request. As in Redis, no client stays blocked while the cluster is down. */
bool slot_check_may_stay_blocked(const struct shard *shard, const struct request *r, struct buf *error);

/* On a key's owner: true if the key is missing while its slot is moved key by key, so that another node may have it. */
bool slot_check_may_be_elsewhere(const struct shard *shard, struct bytes key);

/* The slots that a running script may use. */
struct slot_check_script {
    int slot; /* the slot of the script's keys so far; -1: none */
    bool allows_cross_slot;
};

/* Checks one command of the script that `outer` runs. Returns false after appending the error. */
bool slot_check_script_call(const struct exec *outer, struct slot_check_script *script,
                            const struct request *call, struct buf *error);
