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
 * A transaction with k owners takes 3k + 1 messages, or one more if its reply waits. */
#pragma once

#include "shards/execute/command/call.h"
#include "shards/runtime/request.h"

struct key_list;
struct loan_set;
struct retry_needs;
struct shard;
struct shard_set;

/* Starts a command or EXEC whose keys have several owners. Copies the request and takes request->publish. A retry also
 * gets the keys in `needs`, which is NULL otherwise. Only on the coordinator's own thread. */
void txn_lend_begin(struct shard *shard, const struct request *request, const struct retry_needs *needs);

/* Like txn_lend_begin, for the attempt of a script. It gets these keys, whichever it has declared. */
void txn_lend_begin_attempt(struct shard *shard, const struct request *request, const struct key_list *keys);

/* A request that has run on borrowed keys (txn_borrow.h). */
struct txn_lend_placed {
    struct request request; /* request.argv points to the copy in `argv` */
    struct bytes *argv;
    struct blob_list blobs; /* keeps the long arguments alive */
    struct buf reply;
    struct loan_set *loans;
    /* Called on the coordinator in place of the handler, inside the transaction's reservation. Returns CALL_DONE, or
     * CALL_RETRY after a rollback, which it must do if loan_set_is_recalled. */
    enum call_result (*finish)(struct shard *shard, struct txn_lend_placed *placed);
    void (*free)(struct txn_lend_placed *placed);
};

/* Gives the request its place in the serial order, as a transaction whose keys are lent already. Takes the request and
 * the loans that it has used, and locks the subscribers of these shards. Only on the coordinator's own thread. */
void txn_lend_place(struct shard *shard, struct txn_lend_placed *placed, const struct shard_set *subscribers);
