/* watch.h: which clients watch keys of this shard (WATCH), and whether the keys have changed since.
 *
 * A mark says that one client watches one key. It stands with the key's owner, who hears of every change
 * (engine_ops.on_changed) and makes the mark dirty. EXEC, which reaches the owners of all watched keys as it reaches
 * those of its commands' keys, takes the marks away and looks whether they were clean. Who gives up (UNWATCH,
 * DISCARD, RESET, the end of the connection) has them taken away by message (multi.h).
 *
 * Clients are known by the address of their connection, which nobody here follows.
 *
 * Owner: whoever acts as the shard. Cost while nobody watches: nothing. */
#pragma once

#include "core/base/bytes.h"
#include "core/ds/hashtable.h"

struct exec_batch;
struct conn;
struct shard;

struct watch {
    struct hashtable keys; /* struct watched_key */
    bool is_observing;     /* see shard_observe_changes */
    unsigned watching_clients;
};

void watch_deinit(struct watch *watch);

/* The client watches the key from now on. Once more has no effect. */
void watch_add(struct shard *shard, const struct conn *client, int db, struct bytes key, uint64_t hash);

/* The client watches the key no longer. False: the key has changed since watch_add, or has expired. */
bool watch_take(struct shard *shard, const struct conn *client, int db, struct bytes key, uint64_t hash);

/* The key was changed, made or removed. */
void watch_note_changed(struct shard *shard, int db, struct bytes key, uint64_t hash);

/* Other keys, or none, have come in the place of all keys of the database. */
void watch_note_replaced(struct shard *shard, int db);

/* Verifies counts and lists; must() on damage. */
void watch_check(const struct watch *watch);

/* Forgets what its client watches among the keys of this shard. False: some of it has changed. */
bool watch_take_all(const struct exec_batch *bundle, struct shard *shard);
