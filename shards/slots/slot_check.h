/* slot_check.h: checks that this node serves the slot of a command (ADR 61).
 *
 * The check that counts is made on the slot's shard, in the same step as the execution, so neither the view nor the
 * keys can change in between. The coordinator's slow path makes a preliminary one, which finds the slot and orders the
 * errors as Redis does. The caller holds the shard's baton. */
#pragma once

#include "shards/request/multi_batch.h"
#include "shards/slots/slots.h"

/* On the coordinator, in cluster mode or on a shard port. Sets r->slot_check, or appends the error and returns false.
 * `queued` is the transaction if the request is EXEC, else NULL. `flags` are those of all that it will run. */
bool slot_check_admit(const struct shard *shard, const struct conn *conn, struct request *r,
                      const struct multi_batch *queued, uint32_t flags, struct buf *error);

/* False if the request can run without slot_check_allows and slot_stats_record. */
static inline bool slot_check_is_needed(const struct shard *shard, const struct request *r) {
    if (LIKELY(r->slot_check == 0))
        return false;
    unsigned slot = request_slot(r);
    return !(shard->slots->stable[slot / 64] >> slot % 64 & 1);
}

/* The final check. Returns false after writing and counting the error. The caller also holds the baton of the slot's
 * shard, unless the request is about shard channels. */
bool slot_check_allows(struct shard *shard, const struct request *r, struct resp_out *out);

/* Checks the request against this shard's view, whichever keys exist. `flags` (enum command_flag) are added to those of
 * the command. Returns false after appending the error. With `error` NULL, the request's connection may be gone. */
bool slot_check_is_served(const struct shard *shard, const struct request *r, uint32_t flags,
                          struct buf *error);

/* The same for a blocked request. As in Redis, none stays blocked while the cluster is down. */
bool slot_check_may_stay_blocked(const struct shard *shard, const struct request *r, struct buf *error);

/* On a key's owner: true if the key is missing while its slot is moved key by key, so that another node may have it. */
bool slot_check_may_be_elsewhere(const struct shard *shard, struct bytes key);

/* False if another primary has a slot, or may have keys of one. */
bool slot_check_has_all_keys(const struct shard *shard);

/* The slots that a running script may use. */
struct slot_check_script {
    int slot; /* of its keys so far; -1: none */
    bool allows_cross_slot;
};

/* Checks one command of the script that `outer` runs. Returns false after appending the error. */
bool slot_check_script_call(const struct exec *outer, struct slot_check_script *script,
                            const struct request *call, struct buf *error);
