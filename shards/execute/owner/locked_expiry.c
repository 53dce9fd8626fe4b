/* locked_expiry.c: gives expiry a *turn* in the queue of a lock.
 *
 * A turn is noted when the cycle skips a locked key, or when a lent key returns with something due. It joins the key's
 * queue at the next run of the cycle, so a hash whose fields expire all the time costs one turn per tick. While the
 * shard lock is wanted, every key counts as locked, and one turn for that lock stands for them all.
 *
 * A turn first waits without a place in the serial order, so it recalls no loan (loan.h). If only borrowers wait
 * behind it, it deletes at the end of the logs. Otherwise it queues again with a reservation, like a write:
 *
 *   queue of a    T1, turn, T2       T2 has reserved frame 8, so a DEL in frame 9 would undo it on replay
 *                 T2, turn, T3       the turn has reserved frame 9, and T3 frame 10
 *
 *   I1  A deletion's place in the logs follows that of each request that has used the key, and precedes that of each
 *       request that will.
 *   I2  A turn deletes in slices of a task, and checks before each whether expiry is still allowed.
 *   I3  A turn keeps its lock for at most a third of the time that it has waited, or else for one slice of the cycle.
 *       What it leaves gets a new turn after the cycle's pause. So expiry has a quarter of the time. */
#include "shards/execute/owner/locked_expiry.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/command/command_id.h"
#include "shards/execute/command/effect_reservation.h"
#include "shards/request/commit/commit.h"
#include "shards/runtime/feature_event.h"
#include "shards/runtime/server.h"
#include "shards/runtime/task.h"
#include "shards/storage/memory/active_expire.h"

struct expiry_turn {
    struct hashtable_node node; /* has the key's hash */
    struct link link;           /* in locked_expiry.unqueued */
    struct lock_waiter waiter;
    struct task task;
    struct effect_reservation reservation; /* in use if the waiter has LOCK_USE_ANY */
    int64_t queued_ns, until_ns;           /* I3 */
    int db;
    size_t name_bytes;
    char name[];
};

static struct bytes expiry_turn_key(const struct expiry_turn *turn) {
    return bytes_of(turn->name, turn->name_bytes);
}

static bool expiry_turn_is_of_shard(const struct shard *shard, const struct expiry_turn *turn) {
    return turn == shard->locked_expiry->of_shard;
}

static void expiry_turn_free(struct locked_expiry *expiry, struct expiry_turn *turn) {
    if (turn == expiry->of_shard)
        expiry->of_shard = NULL;
    else
        hashtable_remove(&expiry->of_keys, &turn->node);
    mem_free(turn);
}

void locked_expiry_init(struct locked_expiry *expiry) {
    link_init_head(&expiry->unqueued);
}

void locked_expiry_deinit(struct locked_expiry *expiry) {
    must(expiry->queued_count == 0);
    LINK_POP_EACH (struct expiry_turn, turn, &expiry->unqueued, link)
        expiry_turn_free(expiry, turn);
    hashtable_deinit(&expiry->of_keys);
}

static bool locked_expiry_is_allowed(const struct shard *shard) {
    return active_expire_is_allowed(shard) && !atomic_load(&shard->server->is_stopping);
}

/* ---- waiting for the lock ---- */

static void expiry_turn_on_ready(struct shard *shard, struct lock_waiter *waiter) {
    struct expiry_turn *turn = CONTAINER_OF(waiter, struct expiry_turn, waiter);
    turn->until_ns = 0;
    task_add(shard, &turn->task);
}

/* Joins the queue of the lock. key_locks_run_ready must follow. */
static void expiry_turn_enter(struct shard *shard, struct expiry_turn *turn, enum lock_use use) {
    if (use == LOCK_USE_ANY)
        effect_reservation_reserve(shard, &turn->reservation,
                                   &(struct request){.command = command_get(COMMAND_DEL)});
    turn->waiter = (struct lock_waiter){.on_ready = expiry_turn_on_ready, .use = use, .prepares_keys = true};
    key_locks_enter(&shard->locks, &turn->waiter, &turn->node.hash,
                    expiry_turn_is_of_shard(shard, turn) ? 0 : 1, shard->host.now_ms);
}

/* Releases the lock, and frees the turn unless it has left work (I3). */
static void expiry_turn_end(struct shard *shard, struct expiry_turn *turn, bool has_work_left) {
    struct locked_expiry *expiry = shard->locked_expiry;
    if (turn->waiter.use == LOCK_USE_ANY) {
        uint64_t lsn = effect_reservation_finish(shard, &turn->reservation);
        if (expiry_turn_is_of_shard(shard, turn))
            commit_track_write_all(shard, lsn);
        else
            commit_track_write(shard, turn->node.hash, lsn);
    }
    key_locks_leave(&shard->locks, &turn->waiter);
    expiry->queued_count--;
    if (has_work_left) {
        link_push_back(&expiry->unqueued, &turn->link);
        active_expire_run_soon(shard);
    } else {
        expiry_turn_free(expiry, turn);
    }
    key_locks_run_ready(shard, &shard->locks);
}

/* ---- with the lock ---- */

/* Deletes until the budget ends. Returns true if more is due. */
static bool expiry_turn_delete(struct shard *shard, struct expiry_turn *turn, struct budget *budget) {
    bool has_place = turn->waiter.use == LOCK_USE_ANY;
    if (has_place && (shard->aof != NULL) != (turn->reservation.aof != NULL))
        return false; /* an AOF that has begun since then has no place for it */
    if (has_place)
        effect_reservation_enter(shard, &turn->reservation, REPL_PHASE_BEFORE);
    bool has_more =
        expiry_turn_is_of_shard(shard, turn)
            ? active_expire_held_shard(shard, budget)
            : active_expire_held_key(shard, turn->db, expiry_turn_key(turn), turn->node.hash, budget);
    if (has_place)
        effect_reservation_leave(shard);
    return has_more;
}

static bool expiry_turn_step(struct shard *shard, struct task *task, struct budget *budget) {
    struct expiry_turn *turn = CONTAINER_OF(task, struct expiry_turn, task);
    if (!locked_expiry_is_allowed(shard)) { /* I2: a pause or a load may have begun */
        expiry_turn_end(shard, turn, false);
        return false;
    }
    if (turn->waiter.use == LOCK_USE_UNORDERED &&
        key_locks_has_ordered_follower(&shard->locks, &turn->waiter)) {
        key_locks_leave(&shard->locks, &turn->waiter); /* I1: those requests have earlier places */
        expiry_turn_enter(shard, turn, LOCK_USE_ANY);
        key_locks_run_ready(shard, &shard->locks);
        return false;
    }
    int64_t now_ns = io_fresh_ns(shard->io);
    if (turn->until_ns == 0)
        turn->until_ns = now_ns + MAX_OF((now_ns - turn->queued_ns) / 3, active_expire_slice_ns(shard));
    bool has_more = expiry_turn_delete(shard, turn, budget);
    if (has_more && io_fresh_ns(shard->io) < turn->until_ns)
        return true;
    expiry_turn_end(shard, turn, has_more);
    return false;
}

/* ---- noting and queueing ---- */

static struct expiry_turn *expiry_turn_new(struct locked_expiry *expiry, struct bytes name) {
    struct expiry_turn *turn = mem_zalloc(sizeof *turn + name.len);
    turn->task = (struct task){.step = expiry_turn_step, .task_class = TASK_CLASS_COMMAND};
    turn->name_bytes = name.len;
    (void)bytes_copy_short(turn->name, name);
    link_push_back(&expiry->unqueued, &turn->link);
    return turn;
}

static bool locked_expiry_has_turn(const struct locked_expiry *expiry, int db, struct bytes name,
                                   uint64_t hash) {
    for (struct hashtable_node *n = hashtable_find(&expiry->of_keys, hash); n; n = hashtable_find_next(n)) {
        const struct expiry_turn *turn = CONTAINER_OF(n, struct expiry_turn, node);
        if (turn->db == db && bytes_equal(expiry_turn_key(turn), name))
            return true;
    }
    return false;
}

void locked_expiry_note(struct shard *shard, int db, const struct entry *e, uint64_t hash) {
    struct locked_expiry *expiry = shard->locked_expiry;
    if (LIKELY(!active_expire_is_due(shard, e)) || locked_expiry_has_turn(expiry, db, entry_key(e), hash))
        return;
    struct expiry_turn *turn = expiry_turn_new(expiry, entry_key(e));
    turn->db = db;
    turn->node.hash = hash;
    hashtable_add(&expiry->of_keys, &turn->node);
}

static void locked_expiry_on_skipped(struct shard *shard, int db, const struct entry *e, uint64_t hash) {
    struct locked_expiry *expiry = shard->locked_expiry;
    if (!key_locks_has_shard_lock(&shard->locks))
        locked_expiry_note(shard, db, e, hash);
    else if (expiry->of_shard == NULL)
        expiry->of_shard = expiry_turn_new(expiry, BYTES_LIT(""));
}

void locked_expiry_run(struct shard *shard) {
    struct locked_expiry *expiry = shard->locked_expiry;
    active_expire_run(shard, locked_expiry_on_skipped);
    if (LIKELY(link_is_empty(&expiry->unqueued)))
        return;
    bool is_allowed = locked_expiry_is_allowed(shard);
    int64_t now_ns = io_fresh_ns(shard->io);
    LINK_POP_EACH (struct expiry_turn, turn, &expiry->unqueued, link) {
        bool is_of_shard = expiry_turn_is_of_shard(shard, turn);
        bool is_locked = is_of_shard ? key_locks_has_shard_lock(&shard->locks)
                                     : key_locks_is_locked(&shard->locks, turn->node.hash);
        if (!is_allowed || !is_locked) { /* the cycle finds what is free */
            expiry_turn_free(expiry, turn);
            continue;
        }
        expiry->queued_count++;
        turn->queued_ns = now_ns;
        expiry_turn_enter(shard, turn, is_of_shard ? LOCK_USE_ANY : LOCK_USE_UNORDERED);
    }
    key_locks_run_ready(shard, &shard->locks);
}

int64_t locked_expiry_due_ms(const struct shard *shard) {
    return link_is_empty(&shard->locked_expiry->unqueued) ? active_expire_due_ms(shard) : DUE_NOW;
}

void locked_expiry_drain(struct shard *shard) {
    SHARD_WAIT_UNTIL(shard, shard->locked_expiry->queued_count == 0);
}
