/* commit.c: holds back each reply until the writes that it reveals are safe. Read this file first, then aof.c for the
 * order of the AOF and snapshot.c for snapshots.
 *
 * The problem. A command changes memory at once, but its effect reaches the AOF and the replicas later. If the reply
 * left first, a crash could undo a write that a client has seen. That also holds for a read which returns another
 * client's new value. Stopping the shard for each write would be too slow, so commands keep running and only their
 * replies wait.
 *
 * Each effect gets a log sequence number (LSN) of its shard. Each condition (the AOF, the replicas; see commit.h)
 * reports the LSN up to which it is met, its limit. A reply carries the LSN that it depends on. The coordinator, which
 * is the shard that has the client's connection, holds the reply until all limits have reached that LSN.
 *
 * Example: appendfsync everysec, no replicas. `lsn` is 10, and everything up to 9 is committed.
 *
 *   client A   SET a 1      the effect gets LSN 10, noted in last_write; the reply waits for 10
 *   client B   GET a        finds 10 in last_write; the reply waits for 10
 *   client C   GET b        finds no recent write; the reply leaves at once
 *   then       commit_cut   ends the AOF frame with both levels of LSN 10: returns 11, and `lsn` becomes 12
 *              write()      returns; the AOF sets its limit to 11, and A and B get their replies
 *
 *   the key's shard                                                       the coordinator
 *   commit_end ------------------------ reply, LSN 10 ------------------> holds it (pending_replies.h)
 *   AOF, replicas: commit_set_limit(11)
 *     `-> committed = 11 -------------- commit_notice ------------------> releases the replies up to 11
 *
 * Levels. The low bit of a reply's LSN says how far the effect must get. So effects use only even numbers, and under
 * min-replicas-to-ack the SET above would wait for 11 instead of 10.
 *
 *   level 0, stored       committed[0] follows the lower of COMMIT_AOF and COMMIT_STREAMS
 *   level 1, replicated   committed[1] follows the lowest of committed[0], COMMIT_MERGED and COMMIT_REPLICAS
 *
 * A reply gets the lowest level that it needs. Replicas that do not answer therefore delay neither a PUBLISH nor the
 * reads of other keys.
 *
 * Transactions. Recovery drops a cross-shard MSET that lacks a part, and every later frame of the other participants.
 * So committed[0] stops before a part until all parts are stored (commit_group.h). For `MSET a 1 b 2`, both owners
 * change their keys at once, and the OK leaves only after both have stored their frames:
 *
 *   appendfsync    the reply waits for        the MSET then survives
 *   everysec, no   write() on both shards     a process crash; a power loss only after a later marker (aof_epoch.h)
 *   always         fsync on both shards       a process crash and a power loss
 *
 *   I1  `lsn` is even and goes to the next effect. A cut is odd, so it covers both levels of every earlier LSN.
 *   I2  `committed` only rises and stays below `lsn`. A coordinator in to_notify gets a notice of every rise until its
 *       LSN is reached.
 *   I3  A write whose keys are not known raises `floor`, which all later reads wait for. A hash collision in last_write
 *       can make a read wait unnecessarily, but never makes it skip a required wait.
 *   I4  `abandoned` is stored before `committed` passes it, and loaded after. Otherwise a coordinator could see an
 *       abandoned LSN as committed and acknowledge it.
 *   I5  committed[1] <= committed[0]: an effect counts as replicated only once it is stored. */
#include "shards/durability/commit.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "shards/durability/aof.h"
#include "shards/durability/aof_state.h"
#include "shards/request/request_keys.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"

enum {
    LAST_WRITES = 32768,             /* entries of last_write; a power of two */
    ANY_KEY = COMMIT_HASHES_MAX + 1, /* a hash_count that means: the command may access any key */
};

static inline void raise_to(uint64_t *value, uint64_t at_least) {
    if (at_least > *value)
        *value = at_least;
}

void commit_init(struct commit *commit, unsigned shard_count) {
    commit->lsn = 2;
    commit->alarm_ns = INT64_MAX;
    commit->stored_limit = UINT64_MAX;
    for (unsigned i = 0; i < COMMIT_CONDITION_COUNT; i++)
        commit->limits[i] = UINT64_MAX;
    commit_queue_init(&commit->groups);
    commit->notify_lsn = mem_zalloc(shard_count * sizeof *commit->notify_lsn);
}

void commit_deinit(struct commit *commit) {
    commit_queue_deinit(&commit->groups);
    mem_free(commit->notify_lsn);
    mem_free(commit->last_write);
}

/* ---- LSNs ---- */

uint64_t commit_cut(struct shard *shard) {
    struct commit *commit = shard->commit;
    commit->lsn += commit->is_lsn_used ? 2 : 0;
    commit->is_lsn_used = false;
    dcheck(commit->lsn % 2 == 0); /* I1 */
    return commit->lsn - 1;
}

/* Records an effect at the even `lsn`. Returns `lsn` with the level bit set if the effect changes data. */
static inline uint64_t note_newest(struct commit *commit, uint64_t lsn, bool is_data) {
    raise_to(&commit->newest[0], lsn);
    if (is_data)
        raise_to(&commit->newest[LSN_IS_REPLICATED], lsn | LSN_IS_REPLICATED);
    return lsn | is_data;
}

static inline uint64_t use_lsn(struct commit *commit) {
    commit->is_lsn_used = true;
    return commit->lsn;
}

uint64_t commit_reserve(struct shard *shard, bool is_part) {
    struct commit *commit = shard->commit;
    (void)commit_cut(shard);
    uint64_t lsn = use_lsn(commit);
    (void)commit_cut(shard);
    is_part &= shard->aof != NULL || !INJECTED(NO_STREAM_GROUP);
    if (is_part && MIN_OF(commit->limits[COMMIT_AOF], commit->limits[COMMIT_STREAMS]) != UINT64_MAX)
        commit_queue_add_part(&commit->groups, lsn);
    return lsn;
}

/* ---- committing ---- */

/* Tells a shard how far shard `from` has committed. The receiver releases the replies that it holds for `from`, and
 * checks whether one of its own commit groups has committed meanwhile. */
struct commit_notice {
    struct message message;
    unsigned from;
    struct pending_progress progress;
};

static struct pending_progress load_progress(const struct commit *commit) {
    struct pending_progress progress;
    for (unsigned level = 0; level < 2; level++)
        progress.committed[level] = atomic_load_explicit(&commit->committed[level], memory_order_acquire);
    progress.abandoned = atomic_load_explicit(&commit->abandoned, memory_order_relaxed); /* I4 */
    return progress;
}

/* An AOF that is given up after a failed fsync commits its remaining frames without writing them. */
static bool is_aof_lost(const struct shard *shard) {
    return atomic_load_explicit(&shard->server->aof->is_lost, memory_order_relaxed);
}

void commit_poll(struct shard *shard, unsigned from) {
    struct pending_progress progress = load_progress(shard->server->shards[from]->commit);
    if (LIKELY(!is_aof_lost(shard))) /* after a loss, only the notice may settle the replies in transit */
        pending_replies_commit(shard, from, &progress, false);
}

static void update_commit_state(struct shard *shard, struct shard_set *notify);

static void on_notice(struct shard *shard, struct message *message) {
    struct commit_notice *notice = CONTAINER_OF(message, struct commit_notice, message);
    pending_replies_commit(shard, notice->from, &notice->progress, is_aof_lost(shard));
    mem_free(notice);
    update_commit_state(shard, &(struct shard_set){{0}});
}

static void send_notices(struct shard *shard, const struct shard_set *targets,
                         const struct pending_progress *progress) {
    SHARD_SET_FOR_EACH (to, targets) {
        if (to == shard->index)
            continue;
        struct commit_notice *notice = mem_alloc(sizeof *notice);
        *notice =
            (struct commit_notice){.message = {.run = on_notice, .run_while_busy = shard_run_while_busy},
                                   .from = shard->index,
                                   .progress = *progress};
        shard_send(shard, to, &notice->message);
    }
}

/* Raises committed[level] to `limit`, and adds the coordinators that wait at this level to `notify` (I2). */
static void advance(struct shard *shard, unsigned level, uint64_t limit, struct shard_set *notify) {
    struct commit *commit = shard->commit;
    uint64_t lsn = limit >= commit->lsn ? commit_cut(shard) : limit;
    if (lsn <= atomic_load_explicit(&commit->committed[level], memory_order_relaxed))
        return;
    dcheck(lsn < commit->lsn);                                                                      /* I2 */
    dcheck(level == 0 || lsn <= atomic_load_explicit(&commit->committed[0], memory_order_relaxed)); /* I5 */
    atomic_store_explicit(&commit->committed[level], lsn, memory_order_release);
    struct shard_set *waiting = &commit->to_notify[level];
    for (unsigned c = shard_set_next(waiting, 0); c < SHARDS_MAX; c = shard_set_next(waiting, c + 1)) {
        shard_set_add(notify, c);
        if (commit->notify_lsn[c][level] <= lsn)
            shard_set_remove(waiting, c);
    }
}

/* Recomputes both levels from the limits and the commit groups. Then sends a notice to the shards in `notify` and to
 * the coordinators that wait, and releases the replies that this shard holds itself. */
static void update_commit_state(struct shard *shard, struct shard_set *notify) {
    struct commit *commit = shard->commit;
    const uint64_t *limits = commit->limits;
    uint64_t stored =
        commit_queue_limit(&commit->groups, MIN_OF(limits[COMMIT_AOF], limits[COMMIT_STREAMS]), notify);
    advance(shard, 0, stored, notify);
    raise_to(&stored, atomic_load_explicit(&commit->committed[0], memory_order_relaxed));
    commit->stored_limit = stored;
    advance(shard, LSN_IS_REPLICATED, MIN_OF(stored, MIN_OF(limits[COMMIT_MERGED], limits[COMMIT_REPLICAS])),
            notify);
    if (commit->is_quiet)
        return;
    struct pending_progress progress = load_progress(commit);
    send_notices(shard, notify, &progress);
    pending_replies_commit(shard, shard->index, &progress, is_aof_lost(shard));
}

/* Turns LSNs on or off. Without an AOF and replicas no reply can wait, so commands skip commit_begin and commit_end. */
static void switch_lsns(struct shard *shard) {
    struct commit *commit = shard->commit;
    shard->has_lsns = commit->is_replicated || commit->limits[COMMIT_AOF] != UINT64_MAX ||
                      commit->limits[COMMIT_REPLICAS] != UINT64_MAX;
    if (shard->has_lsns)
        return;
    commit->is_running = commit->is_part = false;
    commit->effects = 0;
    mem_free(commit->last_write);
    commit->last_write = NULL;
}

void commit_set_limit(struct shard *shard, enum commit_condition condition, uint64_t lsn) {
    uint64_t *limit = &shard->commit->limits[condition];
    if (lsn == *limit)
        return;
    bool is_switched = lsn == UINT64_MAX || *limit == UINT64_MAX;
    *limit = lsn;
    update_commit_state(shard, &(struct shard_set){{0}});
    if (is_switched)
        switch_lsns(shard);
}

void commit_set_replicated(struct shard *shard, bool is_on) {
    if (is_on == shard->commit->is_replicated)
        return;
    shard->commit->is_replicated = is_on;
    if (!is_on) {
        commit_set_limit(shard, COMMIT_STREAMS, UINT64_MAX);
        commit_set_limit(shard, COMMIT_MERGED, UINT64_MAX);
    }
    switch_lsns(shard);
}

void commit_abandon(struct shard *shard) {
    struct commit *commit = shard->commit;
    if (commit->limits[COMMIT_REPLICAS] == UINT64_MAX)
        return;
    if (commit->newest[LSN_IS_REPLICATED] > commit->limits[COMMIT_REPLICAS] && !INJECTED(ACK_ON_DEMOTION))
        atomic_store_explicit(&commit->abandoned, commit_cut(shard), memory_order_relaxed); /* I4 */
    commit_set_limit(shard, COMMIT_REPLICAS, UINT64_MAX);
}

void commit_check_alarm(struct shard *shard, int64_t now_ns) {
    if (now_ns >= shard->commit->alarm_ns)
        shard->commit->on_alarm(shard, now_ns);
}

void commit_set_quiet(struct shard *shard, bool is_quiet) {
    shard->commit->is_quiet = is_quiet;
}

void commit_begin_group(struct shard *shard, struct commit_member *member) {
    commit_queue_begin(&shard->commit->groups, member);
    if (shard->commit->limits[COMMIT_STREAMS] != UINT64_MAX)
        (void)commit_reserve(shard, true);
}

void commit_end_group(struct shard *shard) {
    struct shard_set notify = {{0}};
    commit_queue_end(&shard->commit->groups, &notify);
    update_commit_state(shard, &notify); /* a busy script in the batch may have stored the parts already */
}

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
    if ((lsn & LSN_IS_REPLICATED) && lsn > commit->limits[COMMIT_REPLICAS] && !INJECTED(NO_READ_ACK_WAIT))
        return lsn;
    bool must_wait = lsn > commit->stored_limit && needs_store(shard, false) && !INJECTED(NO_READ_WAIT);
    return must_wait ? lsn & ~(uint64_t)LSN_IS_REPLICATED : 0;
}

/* Returns the LSN that the command which produced the effect at `lsn` must wait for, or 0. Unlike a read, it also waits
 * for COMMIT_MERGED. */
static inline uint64_t wait_for_own(const struct shard *shard, uint64_t lsn, bool is_in_aof) {
    const struct commit *commit = shard->commit;
    if ((lsn & LSN_IS_REPLICATED) &&
        lsn > MIN_OF(commit->limits[COMMIT_MERGED], commit->limits[COMMIT_REPLICAS]))
        return lsn;
    bool must_wait = lsn > commit->stored_limit && needs_store(shard, is_in_aof);
    return must_wait ? lsn & ~(uint64_t)LSN_IS_REPLICATED : 0;
}

void commit_track_write(struct shard *shard, uint64_t hash, uint64_t lsn) {
    struct commit *commit = shard->commit;
    if (lsn == 0)
        return;
    if (UNLIKELY(commit->last_write == NULL))
        commit->last_write = mem_zalloc(LAST_WRITES * sizeof *commit->last_write);
    uint64_t *last = &commit->last_write[hash & (LAST_WRITES - 1)];
    /* No entry is later than the newest LSN, so the common case avoids a load that would miss the cache. */
    if (LIKELY(lsn >= commit->lsn) &&
        ((lsn & LSN_IS_REPLICATED) || commit->limits[COMMIT_REPLICAS] == UINT64_MAX))
        *last = lsn;
    else
        *last = *last > MIN_OF(commit->stored_limit, commit->limits[COMMIT_REPLICAS]) ? lsn_later(*last, lsn)
                                                                                      : lsn;
}

void commit_track_write_all(struct shard *shard, uint64_t lsn) {
    raise_to(&shard->commit->floor[lsn & LSN_IS_REPLICATED], lsn);
}

/* Applies wait_for_seen to one LSN of each level, and combines the results. */
static inline uint64_t wait_for_both(const struct shard *shard, const uint64_t lsns[2]) {
    return lsn_later(wait_for_seen(shard, lsns[0]), wait_for_seen(shard, lsns[LSN_IS_REPLICATED]));
}

uint64_t commit_read_lsn(const struct shard *shard, uint64_t hash) {
    const struct commit *commit = shard->commit;
    if (commit->newest[0] <= MIN_OF(commit->stored_limit, commit->limits[COMMIT_REPLICAS]))
        return 0;
    uint64_t last = commit->last_write != NULL ? commit->last_write[hash & (LAST_WRITES - 1)] : 0;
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
        raise_to(&shard->commit->notify_lsn[r->to.coordinator][lsn & LSN_IS_REPLICATED], lsn);
    }
    return lsn;
}

static inline bool has_reserved_lsn(const struct shard *shard) {
    return shard->reservation != NULL && shard->reservation->lsn != 0;
}

/* A write that is still running has no LSN yet. `own` is the one that end_effects will give to its effects. */
uint64_t commit_await_all(struct shard *shard, const struct request *r) {
    struct commit *commit = shard->commit;
    uint64_t lsn = commit_read_all_lsn(shard);
    bool is_logged = commit->is_running && shard->aof != NULL && aof_has_new_effects(shard);
    if ((is_logged || commit->effects != 0) && !commit->is_part && (r->command->flags & CMD_WRITE)) {
        uint64_t own = has_reserved_lsn(shard) ? shard->reservation->lsn : use_lsn(commit);
        lsn = lsn_later(lsn, wait_for_own(shard, own | LSN_IS_REPLICATED, is_logged));
    }
    return commit_await(shard, r, lsn);
}

/* ---- effects ---- */

void commit_note_unkeyed(struct shard *shard, enum commit_effect effect) {
    struct commit *commit = shard->commit;
    commit_track_write_all(shard, note_newest(commit, use_lsn(commit), effect == COMMIT_EFFECT_DATA));
}

void commit_note_effect(struct shard *shard, enum commit_effect effect) {
    if (LIKELY(shard->commit->is_running))
        shard->commit->effects |= (uint8_t)effect;
    else if (shard->reservation != NULL && shard->reservation->noted_in != NULL)
        shard->reservation->noted_in->effects |= (uint8_t)effect;
    else
        commit_note_unkeyed(shard, effect);
}

void commit_note_eviction(struct shard *shard, uint64_t hash) {
    struct commit *commit = shard->commit;
    if (commit->limits[COMMIT_REPLICAS] != UINT64_MAX)
        commit_track_write(shard, hash, note_newest(commit, use_lsn(commit), true));
}

uint64_t commit_fill(struct shard *shard, uint64_t lsn, uint8_t effects, bool is_in_aof) {
    return wait_for_own(shard, note_newest(shard->commit, lsn, effects & COMMIT_EFFECT_DATA), is_in_aof);
}

/* ---- commands ---- */

/* True if the command reads or writes no data. The channel of SPUBLISH is not a key, although it has a slot. */
static bool uses_no_data(const struct command *command) {
    return (command->flags & CMD_PUBSUB) || (command->scope != SCOPE_ALL && command->keyspec_count == 0 &&
                                             !command_has(command, TRAIT_FINDS_KEYS));
}

/* True for the subcommands of FUNCTION that read or change the libraries, which count as unknown keys. */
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
        lsn = shard->reservation->lsn;
    else if (UNLIKELY(is_part))
        lsn = commit_reserve(shard, true);
    else if (effects != 0 || is_logged)
        lsn = use_lsn(commit);
    if (shard->aof != NULL)
        aof_end(shard, r);
    if (lsn == 0)
        return 0;
    lsn = note_newest(commit, lsn, *is_data_out);
    bool is_only_message = !*is_data_out && !is_logged && !is_reserved;
    if (UNLIKELY(is_only_message) && commit->limits[COMMIT_STREAMS] == UINT64_MAX)
        return 0;
    return wait_for_own(shard, lsn, is_in_aof);
}

uint64_t commit_end(struct shard *shard, const struct request *r) {
    struct commit *commit = shard->commit;
    bool is_data, has_begun = commit->is_running;
    uint64_t own = end_effects(shard, r, &is_data), lsn = own;
    if (own == 0 && commit->newest[0] <= MIN_OF(commit->stored_limit, commit->limits[COMMIT_REPLICAS]))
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
