/* txn_lend.h: two-phase transactions, for commands whose keys are on several shards and depend on each other.
 *
 * `RENAME a b` cannot be split, because the owner of `b` needs the value of `a`. So the owners *lend* their keys: each
 * takes the entries out of its table and gives the pointers to the coordinator, which runs the ordinary handler. No
 * value is copied, and all other keys of the owners stay available.
 *
 *   route   the coordinator sends each owner the list of keys to lend, in one ordered multicast
 *   lend    each owner locks its keys and moves their entries to the transaction; the last one tells the coordinator
 *   run     the coordinator runs the ordinary handler on the lent keys (core/exec/lent.h)
 *   return  each owner reinserts its entries, appends its effects to the AOF and unlocks the keys
 *
 *   owner of a        coordinator        owner of b
 *       <---- lend a -------+------- lend b ---->
 *                           +<---- all are lent -
 *                      cmd_rename
 *       <-- effects --------+-- entry, effects ->
 *
 * The reply may be sent right after `run`, because no command can see the keys until they are unlocked. If replies can
 * be held (the AOF or replication is on), or the client can receive pushes, the reply waits until the last owner has
 * reported that all keys are back.
 *
 * A transaction with k owners takes 3k + 1 messages, or one more if its reply waits (docs/design/messages.md). */
#pragma once

#include "shards/runtime/request.h"

struct shard;

/* Starts a command or EXEC whose keys have several owners. Copies the request and takes request->publish. Only on the
 * coordinator's own thread. */
void txn_lend_begin(struct shard *shard, const struct request *request);

/* Retries the blocked commands that are due and need keys of several shards. Once per event loop iteration. */
void txn_lend_retry_blocked(struct shard *shard);
