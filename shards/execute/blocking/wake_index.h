/* wake_index.h: tells the coordinator of a write which shards it takes to serve the clients that the write may wake.
 *
 * A blocking command with several keys is *indexed* from before its coordinator sends it until it ends. Its *sources*
 * are the keys that can wake it, and a move's destination is its *target*. For `BLMOVE q d ...` the index has:
 *
 *   q    a source, whose clients need the owners of q and d
 *   d    a target
 *
 * If d is also a source, it is a *relay*: a push to q may then wake the clients of d, and so on. Chains are not
 * followed key by key. A move to a shard with a relay needs the shards of all relays.
 *
 * A client in `BLPOP a b` needs only the key that wakes it. But two owners must not race for it, or the later of two
 * writes could win:
 *
 *   owner of a     (slow)                       RPUSH a 1: the client has gone
 *   owner of b     LLEN b: 0     RPUSH b 2      serves it, although `RPUSH a 1; LLEN b` came first
 *
 * So the sources of such a command share a *contest*, which a write *enters* from before it is sent until it has run.
 * **All writes in a contest are to the same key.** One that cannot enter needs a serving transaction.
 *
 * Keys are known by their hash, whatever the database, and a key's shards and contests only grow while it is indexed.
 * Commands with other keys may have the same contest. So the index may ask for too much, which costs only time.
 *
 * A write misses a command only if the two are routed at the same moment. It then counts as the earlier one, and the
 * key's owner has the client served afterwards (wait_queue.h).
 *
 * There is one index per server, initially all zero. Any thread may use it. A lookup in an empty stripe writes
 * nothing. */
#pragma once

#include "core/base/shard_set.h"
#include "core/base/sync.h"
#include "core/ds/hashtable.h"
#include "shards/runtime/request.h"

#include <stdatomic.h>

struct server;
struct shard;

enum { WAKE_INDEX_STRIPES = 256, WAKE_INDEX_CONTESTS = 64 };

struct wake_stripe {
    alignas(CACHE_LINE_BYTES) struct ck_spinlock_fas lock;
    atomic_bool has_keys; /* may be read without the lock */
    struct hashtable keys;
};

/* The lock of the relays may be taken under that of a stripe. */
struct wake_relays {
    alignas(CACHE_LINE_BYTES) struct ck_spinlock_fas lock;
    atomic_uint count;       /* may be read without the lock */
    struct shard_set owners; /* of the relays */
    struct shard_set shards; /* that their clients need */
};

/* `state` has the high half of the key's hash, and the number of writes in place of the low half. */
struct wake_contest {
    alignas(CACHE_LINE_BYTES) _Atomic uint64_t state;
};

struct wake_index {
    struct wake_contest contests[WAKE_INDEX_CONTESTS];
    struct wake_stripe stripes[WAKE_INDEX_STRIPES];
    struct wake_relays relays;
};

/* Sets REQUEST_MAY_BLOCK for a connection's command that may block, and indexes it if it has several keys. Only on the
 * coordinator, before the request is sent. */
void wake_index_add(const struct shard *shard, struct conn *conn, struct request *request);

/* Removes the connection's command, if it has one. The shard that answers the command calls this before it does so. The
 * coordinator may call it whenever the connection has no such command in flight. */
void wake_index_remove(const struct server *server, struct conn *conn);

/* What is sent directly behind a write (txn_serve.h). */
enum wake_follower { WAKE_FOLLOWER_NONE, WAKE_FOLLOWER_EXIT, WAKE_FOLLOWER_TXN };

/* The indexed keys that one request may make ready. Initialize it with wake_plan_init. */
struct wake_plan {
    unsigned count;      /* of those keys, exact up to 2; if it is 0, the other fields are not set */
    unsigned owner;      /* of the first */
    uint64_t hash;       /* of the first */
    uint64_t contests;   /* one bit for each that they have */
    bool needs_all_keys; /* some client cannot be served with the ready key alone */
    struct shard_set shards;
    enum wake_follower follower;
};

static inline void wake_plan_init(struct wake_plan *plan) {
    plan->count = 0;
}

/* Adds the key with this hash, if it is indexed. */
void wake_plan_add_key(struct wake_plan *plan, const struct server *server, uint64_t hash);

/* Adds the keys that a command or an EXEC may make ready, as far as it names them. */
void wake_plan_add_request(struct wake_plan *plan, const struct shard *shard, const struct request *request);

/* Enters the contests of a plan with one key, or none of them if it returns false. */
bool wake_plan_try_enter(const struct wake_plan *plan, const struct server *server);

/* Leaves those contests, which are given as in a plan. */
void wake_index_leave(const struct server *server, uint64_t contests);

/* True if the owner of the ready key can serve its clients by itself at this moment, with no other key. */
bool wake_plan_is_simple(const struct wake_plan *plan, const struct server *server);

/* True if the key with this hash is a target. */
bool wake_index_is_target(const struct server *server, uint64_t hash);

/* False if the command never gives a blocked client anything to take. */
bool wake_index_may_wake(const struct command *command);

/* False if a command with one key, which has this hash, certainly has an empty plan. */
bool wake_index_may_need(const struct server *server, const struct command *command, uint64_t hash);
