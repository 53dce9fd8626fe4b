/* watch.h: tracks which clients WATCH keys of this shard, and whether these keys have changed.
 *
 * The key's owner keeps one entry per watching client and marks it dirty at the next change (engine_ops.on_changed).
 * EXEC reaches the owners of all watched keys, removes the entries and checks that they are clean. UNWATCH, DISCARD,
 * RESET and a disconnect remove them by message (multi.h).
 *
 * Example: `WATCH a; MULTI; INCR b; EXEC`, where `a` and `b` have different owners. A watched key counts as a key of
 * the EXEC, so both keys are lent (txn_lend.h). The owner of `a` checks the watch once it has locked `a`. The lock
 * lasts until the EXEC has run, so `a` cannot change after the check. If it has changed before, no command runs and the
 * reply is null. An EXEC that runs on one owner, or as a global transaction, checks its watches in cmd_exec instead.
 * One that borrows its keys (txn_borrow.h) may be retried, so it removes its watches only when it has committed.
 *
 * A client is identified by its connection's address, which is never dereferenced here.
 *
 * The caller holds the shard's baton. There is no cost while no key is watched. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/dynarray.h"
#include "core/ds/link_groups.h"

struct key_list;
struct multi_batch;
struct conn;
struct shard;

struct watch {
    struct hashtable keys;                      /* struct watched_key */
    struct hashtable entries;                   /* struct watch_entry, by key and client */
    struct link_groups keys_by_db;              /* the watched keys of each database */
    struct DYNARRAY(struct watched_key *) held; /* the keys that the running attempt has changed */
    bool is_observing;                          /* see shard_observe_changes */
    unsigned watching_clients;                  /* this shard's connections that watch any key, for INFO */
};

void watch_deinit(struct watch *watch);

/* Starts watching a key for the client. Copies the name. Idempotent. */
void watch_add(struct shard *shard, const struct conn *client, int db, struct bytes key, uint64_t hash);

/* False if the client watches the key, and it has changed or expired since watch_add. */
bool watch_is_clean(const struct shard *shard, const struct conn *client, int db, struct bytes key,
                    uint64_t hash);

/* Stops watching a key. Returns false if it has changed or expired since watch_add. */
bool watch_take(struct shard *shard, const struct conn *client, int db, struct bytes key, uint64_t hash);

/* Marks the watchers of a created, modified or deleted key dirty. In an attempt, that waits for its end. */
void watch_note_changed(struct shard *shard, int db, struct bytes key, uint64_t hash);

/* Applies the changes of the attempt that has just ended, or forgets them if it has been rolled back. */
void watch_end_attempt(struct shard *shard, bool is_kept);

/* Marks the watchers of the keys of a flushed or swapped database dirty, unless their key exists neither before nor
 * after. */
void watch_note_replaced(struct shard *shard, int db);

/* Verifies the invariants; aborts on a violation. */
void watch_check(const struct watch *watch);

/* Calls watch_take for the batch's watched keys on this shard. Returns false if any has changed. */
bool watch_take_all(const struct multi_batch *batch, struct shard *shard);

/* On the client's shard: stops watching these keys, at once here and by message on the other owners. Takes the names,
 * and empties the list. */
void watch_forget(struct shard *shard, const struct conn *client, struct key_list *keys);
