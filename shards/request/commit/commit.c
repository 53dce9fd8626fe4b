/* commit.c: holds back each reply until the writes that it reveals are safe. Read this file first, then
 * commit_command.c for what a command waits for, and aof.c for the order of the AOF.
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
 *   client A   SET a 1      the effect gets LSN 10, noted in last_writes; the reply waits for 10
 *   client B   GET a        finds 10 in last_writes; the reply waits for 10
 *   client C   GET b        finds no recent write; the reply leaves at once
 *   then       commit_cut   ends the AOF frame with both levels of LSN 10: returns 11, and `lsn` becomes 12
 *              write()      returns; the AOF sets its limit to 11, and A and B get their replies
 *
 *   the key's shard                                                       the coordinator
 *   commit_end ------------------------ reply, LSN 10 ------------------> holds it (pending_replies.h)
 *   AOF, replicas: commit_set_limit(11)
 *     `-> committed = 11 ------------------ notice ---------------------> releases the replies up to 11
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
 *   I3  A write whose keys are not known raises `floor`, which all later reads wait for. A collision in last_writes
 *       can make a read wait unnecessarily, but never makes it skip a required wait.
 *   I4  `abandoned` is stored before `committed` passes it, and loaded after. Otherwise a coordinator could see an
 *       abandoned LSN as committed and acknowledge it.
 *   I5  committed[1] <= committed[0]: an effect counts as replicated only once it is stored.
 *   I6  A shard has one notice, which carries no data: its handler reads the progress of the shards that it waits for.
 *       A message per rise and coordinator would grow with the square of the shards. The losing interleaving: the
 *       handler reads `committed`, the owner raises it and sees the lock still held, and the handler releases it. So
 *       each side writes first, and reads after a fence. */
#include "shards/request/commit/commit.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "shards/runtime/batch.h"
#include "shards/runtime/server.h"
#include "shards/runtime/visit.h"
#include "shards/runtime/yield.h"

void commit_init(struct commit *commit, unsigned shard_count, const atomic_bool *is_aof_lost) {
    commit->is_aof_lost = is_aof_lost;
    commit->lsn = 2;
    commit->stored_limit = UINT64_MAX;
    for (unsigned i = 0; i < COMMIT_CONDITION_COUNT; i++)
        commit->limits[i] = UINT64_MAX;
    commit_queue_init(&commit->groups);
    commit->notify_lsn = mem_zalloc(shard_count * sizeof *commit->notify_lsn);
}

void commit_deinit(struct commit *commit) {
    commit_queue_deinit(&commit->groups);
    mem_free(commit->notify_lsn);
    last_writes_clear(&commit->last_writes);
}

/* ---- LSNs ---- */

uint64_t commit_cut(struct shard *shard) {
    struct commit *commit = shard->commit;
    commit->lsn += commit->is_lsn_used ? 2 : 0;
    commit->is_lsn_used = false;
    dcheck(commit->lsn % 2 == 0); /* I1 */
    return commit->lsn - 1;
}

uint64_t commit_reserve(struct shard *shard, bool is_part) {
    struct commit *commit = shard->commit;
    (void)commit_cut(shard);
    uint64_t lsn = commit_use_lsn(commit);
    (void)commit_cut(shard);
    if (is_part && commit_has_store(commit))
        commit_queue_add_part(&commit->groups, lsn);
    return lsn;
}

/* ---- committing ---- */

static struct pending_progress load_progress(const struct commit *commit) {
    struct pending_progress progress;
    for (unsigned level = 0; level < 2; level++)
        progress.committed[level] = atomic_load_explicit(&commit->committed[level], memory_order_acquire);
    progress.abandoned = atomic_load_explicit(&commit->abandoned, memory_order_relaxed); /* I4 */
    return progress;
}

/* An AOF that is given up after a failed fsync commits its remaining frames without writing them. */
static bool is_aof_lost(const struct shard *shard) {
    return atomic_load_explicit(shard->commit->is_aof_lost, memory_order_relaxed);
}

void commit_poll(struct shard *shard, unsigned from) {
    struct pending_progress progress = load_progress(shard->server->shards[from]->commit);
    if (LIKELY(!is_aof_lost(shard))) /* after a loss, only the notice may settle the replies in transit */
        pending_replies_commit(shard, from, &progress, false);
}

static void update_commit_state(struct shard *shard, struct shard_set *notify);

/* Releases the replies that other shards have committed, and checks this shard's commit groups. */
static void on_notice(struct shard *shard, [[maybe_unused]] struct message *message) {
    struct shard *const *shards = shard->server->shards;
    sync_unlock(&shard->commit->notice_lock);
    baton_fence(&shard->baton); /* I6 */
    YIELD_POINT();
    struct shard_set sources = shard->pending_replies->awaited;
    /* Replies that are still on their way must fail too. */
    for (unsigned from = 0; UNLIKELY(is_aof_lost(shard)) && from < shard->server->shard_count; from++)
        shard_set_add(&sources, from);
    shard_set_remove(&sources, shard->index);
    SHARD_SET_FOR_EACH (from, &sources)
        prefetch_line(shards[from]->commit->committed);
    SHARD_SET_FOR_EACH (from, &sources) {
        struct pending_progress progress = load_progress(shards[from]->commit);
        pending_replies_commit(shard, from, &progress, is_aof_lost(shard));
    }
    update_commit_state(shard, &(struct shard_set){{0}});
}

/* Sends shard `to` its notice, unless that is on its way (I6). */
static void send_notice(struct shard *shard, unsigned to) {
    struct commit *target = shard->server->shards[to]->commit;
    YIELD_POINT();
    if (sync_is_locked(&target->notice_lock, memory_order_relaxed) || !sync_try_lock(&target->notice_lock)) {
        /* The notice's sender may run a slow command before it wakes `to`. */
        shard_set_add(&shard->outbox.to_notify, to);
        return;
    }
    YIELD_POINT();
    target->notice = (struct message){.run = on_notice, .run_while_busy = shard_run_while_busy};
    shard_send(shard, to, &target->notice);
}

static void send_notices(struct shard *shard, struct shard_set *targets) {
    shard_set_remove(targets, shard->index);
    if (shard_set_is_empty(targets))
        return;
    baton_fence(&shard->baton); /* I6 */
    SHARD_SET_FOR_EACH (to, targets)
        prefetch_line(&shard->server->shards[to]->commit->notice_lock);
    SHARD_SET_FOR_EACH (to, targets)
        send_notice(shard, to);
}

/* Only a coordinator's own thread can send its replies, so a visit would end in a wake-up anyway. Meanwhile the
 * visitor would keep all the other coordinators of a large commit group waiting. */
static void wake_coordinators(struct shard *shard, const struct shard_set *coordinators) {
    SHARD_SET_FOR_EACH (to, coordinators) {
        struct shard *target = shard->server->shards[to];
        if (!atomic_load_explicit(&target->is_waking, memory_order_relaxed))
            visit_wake(shard, target);
    }
}

void commit_catch_up(struct shard *shard, unsigned from, uint64_t lsn) {
    if (from == shard->index)
        return;
    if (lsn <= load_progress(shard->server->shards[from]->commit).committed[lsn & LSN_IS_REPLICATED])
        send_notice(shard, shard->index);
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
    struct shard_set waiting = {{0}};
    advance(shard, 0, stored, &waiting);
    commit_raise(&stored, atomic_load_explicit(&commit->committed[0], memory_order_relaxed));
    commit->stored_limit = stored;
    advance(shard, LSN_IS_REPLICATED, MIN_OF(stored, commit_replicated_limit(commit)), &waiting);
    if (commit->is_quiet)
        return;
    struct pending_progress progress = load_progress(commit);
    shard_set_add_all(notify, &waiting);
    send_notices(shard, notify);
    wake_coordinators(shard, &waiting);
    pending_replies_commit(shard, shard->index, &progress, is_aof_lost(shard));
}

uint64_t commit_name_effects(struct shard *shard) {
    return commit_use_lsn(shard->commit);
}

bool commit_is_stored(const struct shard *shard, unsigned from, uint64_t lsn) {
    const struct commit *commit = shard->server->shards[from]->commit;
    return (lsn & ~(uint64_t)LSN_IS_REPLICATED) <=
           atomic_load_explicit(&commit->committed[0], memory_order_acquire);
}

struct commit_request {
    struct message message;
    unsigned from;
    uint64_t lsn;
};

static void on_notice_request(struct shard *shard, struct message *message) {
    struct commit_request *request = CONTAINER_OF(message, struct commit_request, message);
    struct shard_set notify = {};
    bool is_stored = commit_is_stored(shard, shard->index, request->lsn);
    shard_set_add(is_stored ? &notify : &shard->commit->to_notify[0], request->from);
    commit_raise(&shard->commit->notify_lsn[request->from][0], request->lsn);
    mem_free(request);
    update_commit_state(shard, &notify);
}

void commit_request_notice(struct shard *shard, unsigned from, uint64_t lsn) {
    struct commit_request *request = mem_alloc_uncounted(sizeof *request);
    *request =
        (struct commit_request){.message = {.run = on_notice_request, .run_while_busy = shard_run_while_busy},
                                .from = shard->index,
                                .lsn = lsn & ~(uint64_t)LSN_IS_REPLICATED};
    shard_send(shard, from, &request->message);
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
    last_writes_clear(&commit->last_writes);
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
    if (commit->newest[LSN_IS_REPLICATED] > commit->limits[COMMIT_REPLICAS])
        atomic_store_explicit(&commit->abandoned, commit_cut(shard), memory_order_relaxed); /* I4 */
    commit_set_limit(shard, COMMIT_REPLICAS, UINT64_MAX);
}

void commit_set_quiet(struct shard *shard, bool is_quiet) {
    shard->commit->is_quiet = is_quiet;
}

void commit_attach_group(struct outbox *outbox) {
    struct commit_group *group = commit_group_new(&outbox->writing);
    bool has_chain = false, has_parts = false;
    SHARD_SET_FOR_EACH (to, &outbox->ordered) {
        has_chain |= outbox->to[to]->has_chain;
        has_parts |= outbox->to[to]->has_parts;
    }
    if (has_chain)
        commit_group_set_txn(group, shard_next_txn_id(CONTAINER_OF(outbox, struct shard, outbox)));
    unsigned rank = 0;
    SHARD_SET_FOR_EACH (to, &outbox->writing) {
        outbox->to[to]->commit_member = commit_group_member(group, rank++);
        outbox->to[to]->is_only_chain = !has_parts;
    }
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

/* ---- the last writes ---- */

void commit_track_write(struct shard *shard, uint64_t hash, uint64_t lsn) {
    struct commit *commit = shard->commit;
    struct pending_progress progress = load_progress(commit);
    if (lsn != 0)
        last_writes_put(&commit->last_writes, hash, lsn, progress.committed);
}

void commit_tick(struct commit *commit) {
    struct pending_progress progress = load_progress(commit);
    last_writes_trim(&commit->last_writes, progress.committed);
}

void commit_track_write_all(struct shard *shard, uint64_t lsn) {
    commit_raise(&shard->commit->floor[lsn & LSN_IS_REPLICATED], lsn);
}

/* ---- effects ---- */

void commit_note_unkeyed(struct shard *shard, enum commit_effect effect) {
    struct commit *commit = shard->commit;
    commit_track_write_all(shard,
                           commit_note_newest(commit, commit_use_lsn(commit), effect == COMMIT_EFFECT_DATA));
}

void commit_note_effect(struct shard *shard, enum commit_effect effect) {
    if (LIKELY(shard->commit->is_running))
        shard->commit->effects |= (uint8_t)effect;
    else if (shard->run->reservation != NULL && shard->run->reservation->noted_in != NULL)
        shard->run->reservation->noted_in->effects |= (uint8_t)effect;
    else
        commit_note_unkeyed(shard, effect);
}

void commit_note_eviction(struct shard *shard, uint64_t hash) {
    struct commit *commit = shard->commit;
    if (commit->limits[COMMIT_REPLICAS] != UINT64_MAX)
        commit_track_write(shard, hash, commit_note_newest(commit, commit_use_lsn(commit), true));
}
