/* commit.h: decides which replies must wait, and releases them.
 * commit.c opens with an example.
 *
 * While the shard has an AOF or is replicated, each effect (the command that is logged for a change) gets a log
 * sequence number (LSN). A reply carries the LSN it depends on. For a write that is its own LSN. For a read it is the
 * LSN of the last write to the same key, found in last_writes.h. The shard that has the client's connection, the
 * coordinator, holds the reply (pending_replies.h) until every condition has reached that LSN.
 *
 * LSNs never restart, and rise in the order in which requests arrived. A cut (commit_cut) ends the current LSN, for
 * example at the end of an AOF frame. All commands between two cuts share one LSN.
 *
 * The AOF and replication report their progress here. The code that runs commands uses commit_command.h.
 *
 * Thread: the holder of the shard's baton. Functions work without shard->has_lsns unless stated otherwise. */
#pragma once

#include "core/base/sync.h"
#include "shards/request/commit/commit_group.h"
#include "shards/request/commit/last_writes.h"
#include "shards/request/commit/pending_replies.h"
#include "shards/runtime/message.h"
#include "shards/runtime/request.h"

#include <stdatomic.h>

struct outbox;
struct shard;

/* What a reply can wait for. An effect is *stored* once COMMIT_AOF and COMMIT_STREAMS are met. A part of a cross-shard
 * transaction, and every later effect, also waits until the other parts are stored (commit_group.h).
 *
 * COMMIT_MERGED and COMMIT_REPLICAS concern only changes to the data, not messages or expiry. Commit groups do not
 * apply to these two, so their limits must never split a transaction. */
enum commit_condition {
    COMMIT_AOF,      /* written to the AOF, or synced under appendfsync always */
    COMMIT_STREAMS,  /* handed to the kernel for every replica that gets one stream per shard */
    COMMIT_MERGED,   /* handed to the kernel for every replica that gets the standard stream */
    COMMIT_REPLICAS, /* acknowledged by min-replicas-to-ack replicas */
    COMMIT_CONDITION_COUNT,
};

/* Flags that say what a command or a reservation has given to replicas. */
enum commit_effect {
    COMMIT_EFFECT_INCIDENTAL = 1, /* a message, an expiry or an eviction */
    COMMIT_EFFECT_DATA = 2,       /* a change that a client has asked for */
};

enum { COMMIT_HASHES_MAX = 64 };

/* Fields are private to shards/request/commit. Arrays of two are indexed by LSN_IS_REPLICATED. The invariants are in
 * commit.c. */
struct commit {
    /* Coordinators read these fields from their own threads (I4). */
    alignas(CACHE_LINE_BYTES) atomic_uint_fast64_t committed[2];
    atomic_uint_fast64_t abandoned; /* up to this LSN, replies that wait for replicas become errors */

    /* Held from the sending of `notice` until its handler begins. Nobody waits for it (I6). */
    alignas(CACHE_LINE_BYTES) struct ck_spinlock_fas notice_lock;
    struct message notice;

    alignas(CACHE_LINE_BYTES) uint64_t lsn; /* for the next effect (I1) */
    bool is_lsn_used;                       /* an effect has `lsn`, so the next cut advances it */
    bool is_replicated;                     /* see commit_set_replicated */
    bool is_quiet;                          /* see commit_set_quiet */
    bool is_running;                        /* between commit_begin and commit_end */
    bool is_part;                           /* the running command is part of a cross-shard write */
    uint8_t effects;                        /* of the running command: enum commit_effect */
    uint64_t newest[2];                     /* the highest LSN of any effect */
    uint64_t floor[2];                      /* the last write with unknown keys (I3) */
    struct last_writes last_writes;
    uint64_t stored_limit;                   /* see commit_stored_lsn */
    uint64_t limits[COMMIT_CONDITION_COUNT]; /* see commit_set_limit */
    const atomic_bool *is_aof_lost;          /* see commit_init */
    struct commit_queue groups;              /* cross-shard transactions that have not committed */
    struct shard_set to_notify[2];           /* coordinators that hold replies of this shard */
    uint64_t (*notify_lsn)[2];               /* per coordinator: the highest LSN of its held replies */
    /* The key hashes of the running command. A count above COMMIT_HASHES_MAX means that it may access any key. */
    unsigned hash_count;
    uint64_t hashes[COMMIT_HASHES_MAX];
};

/* Borrows `is_aof_lost`. While that is true, replies that are committed become errors, because the AOF lacks them. */
void commit_init(struct commit *commit, unsigned shard_count, const atomic_bool *is_aof_lost);
void commit_deinit(struct commit *commit);

/* Frees the memory that committed writes have used. */
void commit_tick(struct commit *commit);

/* ---- conditions ---- */

/* Makes effects get LSNs, and cross-shard writes get commit groups, even without an AOF. Call it on all shards at one
 * point of the serial order. A write that its coordinator sent before reaching that point may lack a group. Turning it
 * off lifts COMMIT_STREAMS and COMMIT_MERGED. */
void commit_set_replicated(struct shard *shard, bool is_on);

/* Ends the current LSN and returns the boundary, an odd number. Every effect produced or reserved so far is at or below
 * it, and every later effect above. A running command counts as later, and so does one that has yet to reserve its
 * place. The result changes only if an LSN has been used since the last call. */
uint64_t commit_cut(struct shard *shard);

/* Reports that the condition is met up to `lsn`, a result of commit_cut. UINT64_MAX means that it does not apply.
 * Releases replies and sends notices, so the outbox must be notified afterwards. Lowering a limit does not affect what
 * is committed.
 *
 * An LSN may be used without leaving anything in a log, for example by a transaction that changes nothing. The owner of
 * a condition must therefore compare commit_cut with its limit after each iteration and visit, even when idle. */
void commit_set_limit(struct shard *shard, enum commit_condition condition, uint64_t lsn);

static inline uint64_t commit_get_limit(const struct commit *commit, enum commit_condition condition) {
    return commit->limits[condition];
}

/* True if effects are stored anywhere: in an AOF, or on shard streams. */
static inline bool commit_has_store(const struct commit *commit) {
    return MIN_OF(commit->limits[COMMIT_AOF], commit->limits[COMMIT_STREAMS]) != UINT64_MAX;
}

/* The limit of the two conditions that concern only changes to the data. */
static inline uint64_t commit_replicated_limit(const struct commit *commit) {
    return MIN_OF(commit->limits[COMMIT_MERGED], commit->limits[COMMIT_REPLICAS]);
}

/* Stops waiting for COMMIT_REPLICAS. The replies that still wait for it become errors, because their outcome is
 * unknown. */
void commit_abandon(struct shard *shard);

/* While quiet, the shard records limits but sends no notices and releases no replies. Use it only when no reply is
 * held, such as at shutdown, when other shards may have stopped. */
void commit_set_quiet(struct shard *shard, bool is_quiet);

/* The highest LSN that is stored, with all it depends on; may be UINT64_MAX. */
static inline uint64_t commit_stored_lsn(const struct commit *commit) {
    return commit->stored_limit;
}

/* True if no read has to wait for any of the shard's effects. */
static inline bool commit_is_complete(const struct commit *commit) {
    return commit->newest[0] <= MIN_OF(commit->stored_limit, commit_replicated_limit(commit));
}

/* ---- effects ---- */

static inline void commit_raise(uint64_t *lsn, uint64_t at_least) {
    if (at_least > *lsn)
        *lsn = at_least;
}

/* Returns the LSN for an effect that is produced now. */
static inline uint64_t commit_use_lsn(struct commit *commit) {
    commit->is_lsn_used = true;
    return commit->lsn;
}

/* Records an effect at the even `lsn`. Returns `lsn` with the level bit set if the effect changes data. */
static inline uint64_t commit_note_newest(struct commit *commit, uint64_t lsn, bool is_data) {
    commit_raise(&commit->newest[0], lsn);
    if (is_data)
        commit_raise(&commit->newest[LSN_IS_REPLICATED], lsn | LSN_IS_REPLICATED);
    return lsn | is_data;
}

/* Gives each of the outbox's batches with cross-shard writes its place in one commit group, so that the writes of one
 * push commit together. */
void commit_attach_group(struct outbox *outbox);

/* Call before and after a batch that holds parts of cross-shard write transactions. Takes `member`. A replica keeps or
 * drops such a batch whole (repl_cut.h), so with shard streams all its commands wait for the group. */
void commit_begin_group(struct shard *shard, struct commit_member *member);
void commit_end_group(struct shard *shard);

/* Call for each effect that replicas get. */
void commit_note_effect(struct shard *shard, enum commit_effect effect);

/* Makes all later reads wait as if every key had just been written. */
void commit_note_unkeyed(struct shard *shard, enum commit_effect effect);

/* Reports the eviction of the key with this hash. Under min-replicas-to-ack, later reads of it wait for the
 * replicas. */
void commit_note_eviction(struct shard *shard, uint64_t hash);

/* Returns an LSN that is shared with no other command, for effects that will be produced later. `is_part`: they are
 * this shard's part of a transaction in the open commit group. */
uint64_t commit_reserve(struct shard *shard, bool is_part);

/* Makes later reads of the key with this hash wait for `lsn`. Does nothing if `lsn` is 0. */
void commit_track_write(struct shard *shard, uint64_t hash, uint64_t lsn);

/* Like commit_track_write, for a write that may touch any key. */
void commit_track_write_all(struct shard *shard, uint64_t lsn);

/* On a coordinator: learns what shard `from` has committed, ahead of its notice, and releases those replies. */
void commit_poll(struct shard *shard, unsigned from);

/* Returns an LSN for commit_is_stored that covers the effects which the shard has just produced outside a command. */
uint64_t commit_name_effects(struct shard *shard);

/* True if shard `from` has stored its effects up to `lsn`, whatever the level of that. */
bool commit_is_stored(const struct shard *shard, unsigned from, uint64_t lsn);

/* Makes shard `from` send a notice to this one when commit_is_stored has become true. */
void commit_request_notice(struct shard *shard, unsigned from, uint64_t lsn);

/* On a coordinator that has begun to wait for a level of shard `from`, by holding a reply with this LSN. The notice for
 * that LSN may have overtaken the reply, and is then repeated. */
void commit_catch_up(struct shard *shard, unsigned from, uint64_t lsn);
