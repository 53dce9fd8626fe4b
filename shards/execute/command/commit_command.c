/* commit_command.c: gives each command's effects their LSN, and finds the LSN that its reply must wait for.
 *
 * commit.c explains the rule, and has the invariants. This file runs for every command of a shard that has LSNs. It
 * lies above the AOF, so that it can call it directly:
 *
 *   commit_begin   aof_begin ends the current frame, if the command needs one of its own
 *   the handler    produces effects
 *   commit_end     the effects get an LSN, aof_end places them in a frame, and the command's keys remember the LSN */
#include "shards/execute/command/commit_command.h"

#include "shards/request/inflight/request_keys.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"
#include "shards/storage/persistence/aof.h"

enum { ANY_KEY = COMMIT_HASHES_MAX + 1 }; /* a hash_count that means: the command may access any key */

/* ---- what a reply waits for ---- */

/* True if a reply must wait until its effect is stored. `is_in_aof`: the command has written to the AOF. The exceptions
 * are those of aof_must_wait. */
static inline bool needs_store(const struct shard *shard, bool is_in_aof) {
    return shard->aof == NULL || aof_must_wait(shard, is_in_aof) ||
           (shard->commit->limits[COMMIT_STREAMS] != UINT64_MAX && !aof_is_failing(shard));
}

/* Returns the LSN that a read must wait for if it has seen the effect at `lsn`, or 0 if it need not wait. */
static inline uint64_t wait_for_seen(const struct shard *shard, uint64_t lsn) {
    const struct commit *commit = shard->commit;
    if ((lsn & LSN_IS_REPLICATED) && lsn > commit_replicated_limit(commit))
        return lsn;
    bool must_wait = lsn > commit->stored_limit && needs_store(shard, false) && !INJECTED(NO_READ_WAIT);
    return must_wait ? lsn & ~(uint64_t)LSN_IS_REPLICATED : 0;
}

/* Returns the LSN that the command which produced the effect at `lsn` must wait for, or 0. */
static inline uint64_t wait_for_own(const struct shard *shard, uint64_t lsn, bool is_in_aof) {
    const struct commit *commit = shard->commit;
    if ((lsn & LSN_IS_REPLICATED) && lsn > commit_replicated_limit(commit))
        return lsn;
    bool must_wait = lsn > commit->stored_limit && needs_store(shard, is_in_aof);
    return must_wait ? lsn & ~(uint64_t)LSN_IS_REPLICATED : 0;
}

/* Applies wait_for_seen to one LSN of each level, and combines the results. */
static inline uint64_t wait_for_both(const struct shard *shard, const uint64_t lsns[2]) {
    return lsn_later(wait_for_seen(shard, lsns[0]), wait_for_seen(shard, lsns[LSN_IS_REPLICATED]));
}

uint64_t commit_read_lsn(const struct shard *shard, uint64_t hash) {
    const struct commit *commit = shard->commit;
    if (commit_is_complete(commit))
        return 0;
    uint64_t last = last_writes_find(&commit->last_writes, hash);
    return lsn_later(wait_for_seen(shard, last), wait_for_both(shard, commit->floor));
}

uint64_t commit_read_all_lsn(const struct shard *shard) {
    return wait_for_both(shard, shard->commit->newest);
}

uint64_t commit_await(struct shard *shard, const struct request *r, uint64_t lsn) {
    /* On a replica, the primary's commands wait only until they are stored, because a promotion waits for their
     * replies. The commands of a slot import keep their level: the slots move only once the replicas have the keys. */
    if (UNLIKELY(r->flags & REQUEST_FROM_PRIMARY) && shard->engine.is_replica)
        lsn = wait_for_own(shard, lsn & ~(uint64_t)LSN_IS_REPLICATED, request_may_write(r));
    if (lsn != 0 && r->to.coordinator != shard->index) {
        shard_set_add(&shard->commit->to_notify[lsn & LSN_IS_REPLICATED], r->to.coordinator);
        commit_raise(&shard->commit->notify_lsn[r->to.coordinator][lsn & LSN_IS_REPLICATED], lsn);
    }
    return lsn;
}

static inline bool has_reserved_lsn(const struct shard *shard) {
    return shard->run->reservation != NULL && shard->run->reservation->lsn != 0;
}

/* A write that is still running has no LSN yet. `own` is the one that end_effects will give to its effects. */
uint64_t commit_await_all(struct shard *shard, const struct request *r) {
    struct commit *commit = shard->commit;
    uint64_t lsn = commit_read_all_lsn(shard);
    bool is_logged = commit->is_running && shard->aof != NULL && aof_has_new_effects(shard);
    if ((is_logged || commit->effects != 0) && !commit->is_part && (r->command->flags & CMD_WRITE)) {
        uint64_t own = has_reserved_lsn(shard) ? shard->run->reservation->lsn : commit_use_lsn(commit);
        lsn = lsn_later(lsn, wait_for_own(shard, own | LSN_IS_REPLICATED, is_logged));
    }
    return commit_await(shard, r, lsn);
}

uint64_t commit_fill(struct shard *shard, uint64_t lsn, uint8_t effects, bool is_in_aof) {
    return wait_for_own(shard, commit_note_newest(shard->commit, lsn, effects & COMMIT_EFFECT_DATA),
                        is_in_aof);
}

/* ---- batches ---- */

void commit_begin_batch(struct shard *shard, struct commit_member *member) {
    bool is_txn = shard->aof != NULL && commit_group_txn(member) != 0;
    if (is_txn)
        aof_end_frame(shard); /* the earlier effects do not wait for the group */
    commit_begin_group(shard, member);
    if (is_txn)
        aof_begin_txn(shard, commit_group_txn(member), commit_group_participants(member));
}

void commit_end_batch(struct shard *shard) {
    if (shard->aof != NULL)
        aof_end_txn(shard);
    commit_end_group(shard);
}

/* ---- commands ---- */

/* True if the command reads or writes no data. The channel of SPUBLISH is not a key, although it has a slot. */
static bool uses_no_data(const struct command *command) {
    return (command->flags & CMD_PUBSUB) || (command->scope != SCOPE_ALL && command->keyspec_count == 0 &&
                                             !command_has(command, TRAIT_FINDS_KEYS));
}

/* True for the subcommands of FUNCTION that read or change the libraries, which count as unknown keys. So no
 * reply shows a change of a library before the replicas have it. */
static bool uses_libraries(const struct command *command) {
    return command->group == GROUP_SCRIPTING && command->scope == SCOPE_NODE;
}

/* Sets commit->hashes to the keys that the request may access. */
static void collect_hashes(struct shard *shard, const struct request *r) {
    struct commit *commit = shard->commit;
    if (r->multi == NULL && uses_no_data(r->command))
        commit->hash_count = uses_libraries(r->command) ? ANY_KEY : 0;
    else if (r->command->scope == SCOPE_ALL || request_has_undeclared_keys(shard, r))
        commit->hash_count = ANY_KEY;
    else
        commit->hash_count = request_key_hashes(shard, r, commit->hashes, COMMIT_HASHES_MAX);
}

void commit_begin(struct shard *shard, const struct request *r) {
    struct commit *commit = shard->commit;
    commit->is_running = true;
    commit->is_part = request_is_txn_part(r) && request_may_write(r);
    if (UNLIKELY(r->multi != NULL)) /* EXEC frees its commands */
        collect_hashes(shard, r);
    if (shard->aof != NULL)
        aof_begin(shard, commit->is_part);
}

static uint64_t lsn_for_read(const struct shard *shard) {
    const struct commit *commit = shard->commit;
    if (commit->hash_count > COMMIT_HASHES_MAX)
        return commit_read_all_lsn(shard);
    uint64_t lsn = 0;
    for (unsigned i = 0; i < commit->hash_count; i++)
        lsn = lsn_later(lsn, commit_read_lsn(shard, commit->hashes[i]));
    return lsn;
}

/* Makes later reads of the command's keys wait for `lsn`. A write without keys may show in any reply, so all
 * reads wait for it. */
static void track_command(struct shard *shard, const struct request *r, uint64_t lsn) {
    const struct commit *commit = shard->commit;
    if (commit->hash_count > COMMIT_HASHES_MAX ||
        (commit->hash_count == 0 && request_may_write(r) && r->command->scope != SCOPE_SUBSCRIBERS)) {
        commit_track_write_all(shard, lsn);
        return;
    }
    for (unsigned i = 0; i < commit->hash_count; i++)
        commit_track_write(shard, commit->hashes[i], lsn);
}

/* Gives the command's effects their LSN. Returns what its reply must wait for because of them, or 0. */
static inline uint64_t end_effects(struct shard *shard, const struct request *r, bool *is_data_out) {
    struct commit *commit = shard->commit;
    bool is_reserved = has_reserved_lsn(shard), is_part = commit->is_part;
    bool is_logged = shard->aof != NULL && aof_has_new_effects(shard);
    bool is_in_aof = is_logged && request_may_write(r);
    uint8_t effects = commit->effects;
    commit->is_running = commit->is_part = false;
    commit->effects = 0;
    /* A transaction part always counts as data, because only one part of a FLUSHALL has an effect for replicas. */
    *is_data_out = (effects & COMMIT_EFFECT_DATA) || is_part || (is_in_aof && !commit->is_replicated);
    uint64_t lsn = 0;
    if (UNLIKELY(is_reserved))
        lsn = shard->run->reservation->lsn;
    else if (UNLIKELY(is_part))
        lsn = commit_reserve(shard, true);
    else if (effects != 0 || is_logged)
        lsn = commit_use_lsn(commit);
    if (shard->aof != NULL)
        aof_end(shard, r);
    if (lsn == 0)
        return 0;
    lsn = commit_note_newest(commit, lsn, *is_data_out);
    bool is_only_message = !*is_data_out && !is_logged && !is_reserved;
    if (UNLIKELY(is_only_message) && commit->limits[COMMIT_STREAMS] == UINT64_MAX)
        return 0;
    return wait_for_own(shard, lsn, is_in_aof);
}

uint64_t commit_end(struct shard *shard, const struct request *r) {
    struct commit *commit = shard->commit;
    bool is_data, has_begun = commit->is_running;
    uint64_t own = end_effects(shard, r, &is_data), lsn = own;
    if (own == 0 && commit_is_complete(commit))
        return 0;
    if (LIKELY(r->command->scope == SCOPE_KEY && r->hash != 0 && r->multi == NULL)) {
        commit->hash_count = 1;
        commit->hashes[0] = r->hash;
    } else if (r->multi == NULL) {
        collect_hashes(shard, r);
    } else if (!has_begun) {
        commit->hash_count = ANY_KEY;
    }
    if (!is_data || own == 0 || has_reserved_lsn(shard))
        lsn = lsn_later(own, lsn_for_read(shard));
    if (own != 0)
        track_command(shard, r, own);
    return commit_await(shard, r, lsn);
}
