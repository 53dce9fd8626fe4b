/* key_locks.h: the FIFO key locks of one shard.
 *
 * A shard runs one command at a time, so most commands need no lock. Locks exist for the requests that use a key across
 * several messages: a cross-shard transaction while the key is lent (txn_lend.h), and a long command that runs in
 * slices. Normally the table is empty and a command pays one comparison (key_locks_is_empty).
 *
 * A *waiter* requests all its keys at once, joins the queue of each, and is *ready* when it heads all of them. It then
 * holds the locks until it leaves.
 *
 * A waiter without keys requests the *shard lock*, which covers every key of the shard, as FLUSHALL and SWAPDB need. It
 * is ready when all older waiters have left, and all newer ones wait for it. Here five requests have arrived in the
 * order T, G, M, F, S:
 *
 *   queue of a     T (RENAME a x), G (GET a), M (MGET a b)     T is ready; G and M wait for it
 *   queue of b     M                                           M heads this queue, but not that of a
 *   shard lock     F (FLUSHALL), S (SET c 1)                   F waits for T, G and M; S waits for F
 *
 * A shard lock that only looks at keys (SCAN, DBSIZE, a snapshot) *passes* the older waiters that cannot change what it
 * sees. Otherwise it would wait for a long command, and make all later commands of the shard wait too.
 *
 * A key lock is identified by the key's 64-bit hash, regardless of the database. A collision only causes extra waiting.
 *
 * There is no deadlock: transactions enter in the same order on every shard (delivery.h), so each waits only for older
 * ones. A waiter with LOCK_USE_BORROW is outside that order, and is *recalled* when another one has to wait for it.
 * The caller holds the shard's baton. */
#pragma once

#include "core/base/buf.h"
#include "core/base/link.h"
#include "core/ds/hashtable.h"

#include <stdint.h>

struct baton;
struct shard;
struct lock_waiter;

/* The hash of a pseudo-key that orders the messages to this shard's subscribers. */
#define KEY_LOCKS_SUBSCRIBERS UINT64_C(0x7375627363726962)

/* What a waiter does with its keys, which decides whether a shard lock may pass it. Only with LOCK_USE_ANY and
 * LOCK_USE_BORROW may the keys leave their table. */
enum lock_use {
    LOCK_USE_ANY,       /* the waiter may change or lend its keys */
    LOCK_USE_READ,      /* a read that has not begun, or that checks its value before each slice */
    LOCK_USE_REARRANGE, /* the rest of a command that points into its value (struct exec_task) */
    LOCK_USE_UNORDERED, /* a write that has no place in the serial order yet (lock_wait.h) */
    LOCK_USE_BORROW,    /* a loan to a request that has no place in the serial order yet (loan.h) */
    LOCK_USE_COUNT,
};

/* Which older waiters a shard lock passes: one bit for each enum lock_use. A waiter that passes any must call
 * key_locks_leave within its on_ready. */
enum lock_passing {
    LOCK_PASS_NONE = 0,
    LOCK_PASS_READS = 1 << LOCK_USE_READ,
    LOCK_PASS_TO_SAVE = 1 << LOCK_USE_READ | 1 << LOCK_USE_UNORDERED, /* for a reader of values */
    LOCK_PASS_TO_LIST = LOCK_PASS_TO_SAVE | 1 << LOCK_USE_REARRANGE,  /* for one that reads no vector set */
    LOCK_PASS_TO_TRIM = LOCK_PASS_TO_SAVE | 1 << LOCK_USE_BORROW,     /* only for key_locks_may_pass */
    LOCK_PASS_UNRESERVED = LOCK_PASS_TO_LIST | 1 << LOCK_USE_BORROW,  /* only for key_locks_may_pass */
};

/* A waiter's entry in the queue of one key. */
struct lock_entry {
    struct hashtable_node node; /* has the key's hash; in key_locks.keys while the entry heads its queue */
    struct link link;           /* the queue: a ring of its entries, without a separate head */
    struct lock_waiter *waiter;
};

struct lock_waiter {
    /* Called on the shard when the waiter heads all its queues. It holds the locks until key_locks_leave. */
    void (*on_ready)(struct shard *shard, struct lock_waiter *waiter);
    /* With LOCK_USE_BORROW: called when a request that has its place in the serial order begins to wait for the lock.
     * It must not use the locks. */
    void (*on_recall)(struct lock_waiter *waiter);
    enum lock_use use;          /* of a waiter with keys; constant until it leaves */
    enum lock_passing passing;  /* of a waiter for the shard lock */
    struct lock_entry *entries; /* entry_count items: `only_entry`, or allocated for several keys */
    struct lock_entry only_entry;
    unsigned entry_count;
    unsigned waiting;   /* entries that are not at the head of their queue */
    bool is_shard_lock; /* the waiter has no keys, and wants the whole shard */
    bool is_running;    /* on_ready was called */
    bool prepares_keys; /* set by its owner: it relies on no state of its keys from before on_ready */
    struct link link;   /* in key_locks.ready or key_locks.shard_lock_queue */
    uint64_t *hashes;   /* the wanted keys; set only while the waiter is behind a shard lock */
    int64_t entered_ms; /* monotonic time of key_locks_enter, for key_locks_describe */
};

struct key_locks {
    unsigned waiters;              /* waiters that have entered and not left */
    struct link ready;             /* waiters whose on_ready is due */
    struct link shard_lock_queue;  /* the oldest waiter for the shard lock, then all later waiters */
    struct hashtable keys;         /* struct lock_entry: the first in the queue of each locked key */
    const struct baton *baton;     /* the shard's baton, for assertions; may be NULL */
    unsigned uses[LOCK_USE_COUNT]; /* counts the waiters in the queues of keys, by enum lock_use */
};

void key_locks_init(struct key_locks *locks);
void key_locks_deinit(struct key_locks *locks);

static inline bool key_locks_is_empty(const struct key_locks *locks) {
    return __builtin_expect(locks->waiters == 0, 1);
}

/* True when a command on this key must wait. */
bool key_locks_is_locked(const struct key_locks *locks, uint64_t hash);

/* True if some waiter is in the queue of this key, whatever the state of the shard lock. */
bool key_locks_has_queue(const struct key_locks *locks, uint64_t hash);

/* True if a waiter is ready and has this key, or if one without `prepares_keys` waits for it. */
bool key_locks_is_in_use(const struct key_locks *locks, uint64_t hash);

/* True if some waiter holds the shard lock or waits for it. */
static inline bool key_locks_has_shard_lock(const struct key_locks *locks) {
    return !link_is_empty(&locks->shard_lock_queue);
}

/* True if a new waiter for the shard lock, with this `passing`, would be ready at once. */
bool key_locks_may_pass(const struct key_locks *locks, enum lock_passing passing);

/* For a ready waiter: true if a request that already has its place in the serial order waits for it. That is any waiter
 * for the shard lock, or a later waiter for one of its keys that is neither LOCK_USE_UNORDERED nor
 * LOCK_USE_BORROW. */
bool key_locks_has_ordered_follower(const struct key_locks *locks, const struct lock_waiter *waiter);

/* For a ready waiter with keys: true if any other waiter must wait for it. */
bool key_locks_is_awaited(const struct key_locks *locks, const struct lock_waiter *waiter);

/* True if the waiter heads the queue of this key. */
bool key_locks_is_held_by(const struct key_locks *locks, uint64_t hash, const struct lock_waiter *waiter);

/* The hash of the key whose queue the entry is in. */
uint64_t key_locks_hash(const struct lock_entry *entry);

/* Joins the queue of each key, ignoring duplicate hashes. A `count` of 0 requests the shard lock. Set the waiter's
 * on_ready, `use` and `passing` first. Borrows `waiter` until key_locks_leave. on_ready is called only from a later
 * key_locks_run_ready. */
void key_locks_enter(struct key_locks *locks, struct lock_waiter *waiter, const uint64_t *hashes,
                     unsigned count, int64_t now_ms);

/* Like key_locks_enter, for a running command that goes on using its key. The new waiter precedes all others, even one
 * for the shard lock. If the command is itself running under a lock on this key, the new waiter comes directly after
 * that one. Otherwise the key must not be in use, and it holds the lock at once: is_running is set, and on_ready is not
 * called. */
void key_locks_keep(struct key_locks *locks, struct lock_waiter *waiter, uint64_t hash, int64_t now_ms);

/* Releases the locks of a ready waiter. Other waiters may become ready, so key_locks_run_ready must follow. */
void key_locks_leave(struct key_locks *locks, struct lock_waiter *waiter);

/* Calls on_ready for each ready waiter, in order, until none is left. */
void key_locks_run_ready(struct shard *shard, struct key_locks *locks);

/* Has `owner` call key_locks_run_ready in a message of its own. The caller holds the batons of both shards. */
void key_locks_resume(struct shard *shard, const struct shard *owner);

/* Appends one line per locked key (hash, queue length, age of the first waiter) and one for a pending shard lock. */
void key_locks_describe(const struct key_locks *locks, int64_t now_ms, struct buf *text);

/* Verifies the invariants; aborts on a violation. */
void key_locks_check(const struct key_locks *locks);
