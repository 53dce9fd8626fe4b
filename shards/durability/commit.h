/* commit.h: decides which replies must wait, and releases them (ADR 40, ADR 150).
 *
 * While the shard has an AOF or is replicated, each effect gets a log sequence number (LSN). A reply carries the LSN it
 * depends on: a write's own or, for a read, that of the last write to the same key, found in a small hash table. Its
 * coordinator holds it (pending_replies.h) until every condition has reached that LSN.
 *
 * LSNs never restart. They rise in arrival order, and commands between two cuts share one.
 *
 * Thread: the holder of the shard's baton. Functions work without shard->has_lsns unless stated otherwise. */
#pragma once

#include "shards/request/pending_replies.h"
#include "shards/runtime/commit_group.h"
#include "shards/runtime/request.h"

#include <stdatomic.h>

struct shard;

/* The first two define when an effect is *stored*. A part of a cross-shard transaction, and all that follows it, also
 * waits until the other parts are stored (commit_group.h). The others concern only changes to the data, not messages or
 * expiry, and their owners must never split a transaction. */
enum commit_condition {
    COMMIT_AOF,      /* written to the AOF, or synced under appendfsync always */
    COMMIT_STREAMS,  /* handed to the kernel for every replica that gets one stream per shard */
    COMMIT_MERGED,   /* not too far ahead of the merged stream; reads do not wait for it */
    COMMIT_REPLICAS, /* acknowledged by min-replicas-to-ack replicas */
    COMMIT_CONDITION_COUNT,
};

/* Flags that say what a command or a reservation has given to replicas. */
enum commit_effect {
    COMMIT_EFFECT_INCIDENTAL = 1, /* see struct effect */
    COMMIT_EFFECT_DATA = 2,
};

enum { COMMIT_HASHES_MAX = 64 };

/* Fields are private. Arrays of two are indexed by LSN_IS_REPLICATED. The invariants are in commit.c. */
struct commit {
    /* Read by coordinators (I4). */
    _Alignas(CACHE_LINE_BYTES) atomic_uint_fast64_t committed[2];
    atomic_uint_fast64_t abandoned;

    _Alignas(CACHE_LINE_BYTES) uint64_t lsn; /* I1 */
    bool is_lsn_used;
    bool is_replicated;
    bool is_quiet;
    bool is_running;      /* between commit_begin and commit_end */
    bool is_part;         /* the running command is one of a cross-shard transaction */
    uint8_t effects;      /* of the running command: enum commit_effect */
    uint64_t newest[2];   /* the highest LSN of any effect */
    uint64_t floor[2];    /* I3 */
    uint64_t *last_write; /* by key hash; NULL until a write has to wait */
    uint64_t stored_limit;
    uint64_t limits[COMMIT_CONDITION_COUNT];
    int64_t alarm_ns;
    void (*on_alarm)(struct shard *shard, int64_t now_ns);
    struct commit_queue groups;
    struct shard_set to_notify[2];
    uint64_t (*notify_lsn)[2]; /* per coordinator: the highest LSN of its held replies */
    /* The keys of the running command; above COMMIT_HASHES_MAX: it may access any. */
    unsigned hash_count;
    uint64_t hashes[COMMIT_HASHES_MAX];
};

void commit_init(struct commit *commit, unsigned shard_count);
void commit_deinit(struct commit *commit);

/* ---- conditions ---- */

/* Makes effects get LSNs, and cross-shard writes commit groups, even without an AOF. Call on all shards at one point
 * of the serial order. Writes that a coordinator has sent before it got there may lack their group. Turning it off
 * lifts COMMIT_STREAMS and COMMIT_MERGED. */
void commit_set_replicated(struct shard *shard, bool is_on);

/* Returns an LSN such that every effect produced or reserved so far has one that is no higher, and every later effect a
 * higher one. A running command, and one that has yet to reserve its place, count as later. The result changes only if
 * an LSN has been used since the last call. */
uint64_t commit_cut(struct shard *shard);

/* The condition is met up to `lsn`, a result of commit_cut; UINT64_MAX: it does not apply. Releases replies and
 * sends notices, so the outbox must be notified afterwards. Lowering a limit does not affect what is committed.
 *
 * An LSN may be used without leaving anything in a log, for example by a transaction that changes nothing. The owner of
 * a condition must therefore compare commit_cut with its limit after each iteration and visit, even when idle. */
void commit_set_limit(struct shard *shard, enum commit_condition condition, uint64_t lsn);

static inline uint64_t commit_get_limit(const struct commit *commit, enum commit_condition condition) {
    return commit->limits[condition];
}

/* For a condition that depends on time: has `on_alarm` called before commands run at or after `at_ns` (monotonic;
 * INT64_MAX: never). There is one alarm, and it stays set. */
static inline void commit_set_alarm(struct commit *commit, int64_t at_ns,
                                    void (*on_alarm)(struct shard *shard, int64_t now_ns)) {
    commit->alarm_ns = at_ns;
    commit->on_alarm = on_alarm;
}

/* Call before each iteration and batch of a replicated shard. `now_ns` is a recent time, or 0. */
void commit_check_alarm(struct shard *shard, int64_t now_ns);

/* Lifts COMMIT_REPLICAS. The replies that it holds become errors. */
void commit_abandon(struct shard *shard);

/* While quiet, limits are recorded but nobody is told: no reply is held, and other shards may have stopped. */
void commit_set_quiet(struct shard *shard, bool is_quiet);

/* The highest LSN that is stored, with all it depends on; may be UINT64_MAX. */
static inline uint64_t commit_stored_lsn(const struct commit *commit) {
    return commit->stored_limit;
}

/* ---- commands ---- */

/* Around a batch that holds parts of cross-shard write transactions. Takes `member`. A replica keeps or drops such a
 * batch whole (repl_cut.h), so with shard streams all its commands wait for the group. */
void commit_begin_group(struct shard *shard, struct commit_member *member);
void commit_end_group(struct shard *shard);

/* Around any command, if shard->has_lsns; the command itself may change that. commit_end returns the LSN that the reply
 * must wait for, or 0, and has requested a notice for it. */
void commit_begin(struct shard *shard, const struct request *request);
uint64_t commit_end(struct shard *shard, const struct request *request);

/* Call for each effect that replicas get. */
void commit_note_effect(struct shard *shard, enum commit_effect effect);

/* Makes all later reads wait as if every key had just been written. */
void commit_note_unkeyed(struct shard *shard, enum commit_effect effect);

/* The key with this hash has been evicted. */
void commit_note_eviction(struct shard *shard, uint64_t hash);

/* Gives an LSN of its own to effects that come later. `is_part`: of a transaction in the open group. */
uint64_t commit_reserve(struct shard *shard, bool is_part);

/* The effects of reserved `lsn` are complete. Returns the LSN that a reply to them must wait for, or 0. `effects` are
 * flags of enum commit_effect; `is_in_aof`: this shard's AOF has got some. */
uint64_t commit_fill(struct shard *shard, uint64_t lsn, uint8_t effects, bool is_in_aof);

/* ---- what a reply waits for ---- */

/* Records that `lsn`, which may be 0, writes the key with this hash. */
void commit_track_write(struct shard *shard, uint64_t hash, uint64_t lsn);

/* Returns the LSN that a read of this key must wait for, or 0. */
uint64_t commit_read_lsn(const struct shard *shard, uint64_t hash);

/* The same two operations for a write and a read that may touch any key. */
void commit_track_write_all(struct shard *shard, uint64_t lsn);
uint64_t commit_read_all_lsn(const struct shard *shard);

/* The reply to `request` depends on `lsn`, which may be 0. Has its coordinator notified, and returns the LSN to send
 * with the reply. Call before any limit changes. */
uint64_t commit_await(struct shard *shard, const struct request *request, uint64_t lsn) ATTR_MUST_USE;

/* The same for a reply that may depend on any write so far, and on the effects of its running command. */
uint64_t commit_await_all(struct shard *shard, const struct request *request) ATTR_MUST_USE;

/* On a coordinator: learns what shard `from` has committed, ahead of its notice, and releases those replies. */
void commit_poll(struct shard *shard, unsigned from);
