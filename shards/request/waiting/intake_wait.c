/* intake_wait.c: begins and ends the fences of a shard.
 *
 * Shard 0 is always among the shards that a fence looks at, because it accepts the connections. A client may send its
 * first command before it has been accepted. And a connection may move, with its input, to a shard that the fence has
 * passed. So the fence looks again if any connection was placed meanwhile.
 *
 * A command may also come to follow a subscription that has arrived after it. It must then follow those that have
 * arrived in between, even the ones that its own shard has not dispatched yet. So a change of subscriptions makes the
 * fence look again, once, and that look or the next waits for the fence's own shard too. */
#include "shards/request/waiting/intake_wait.h"

#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard_loads.h"
#include "shards/runtime/traffic_counters.h"

enum { INTAKE_LOOKS_MAX = 3 }; /* bounds the wait while clients connect all the time */

void intake_wait_init(struct intake_wait *wait) {
    link_init_head(&wait->line);
    for (int rank = 0; rank < INTAKE_RANKS; rank++) {
        link_init_head(&wait->fences[rank].waiting);
        link_init_head(&wait->fences[rank].next);
    }
}

/* At shutdown, another shard's event loop may already be closed. */
static bool intake_wait_is_waived(const struct server *server) {
    return busy_is_any(server) || atomic_load(&server->is_stopping);
}

/* Adds a shard to those that the fence waits for, unless it has nothing to take in. */
static void intake_wait_look_at(struct shard *shard, enum intake_rank rank, unsigned index) {
    struct shard *observed = shard->server->shards[index];
    struct intake_fence *fence = &shard->intake_wait->fences[rank];
    if (observed == shard && intake_is_up_to_date(shard))
        return;
    fence->passes[index] = intake_next_pass(observed);
    if (!intake_has_reached(observed, rank, fence->passes[index]))
        shard_set_add(&fence->behind, index);
}

/* Looks at all shards that may have input, and records those that are behind. */
static void intake_wait_look(struct shard *shard, enum intake_rank rank) {
    const struct server *server = shard->server;
    struct intake_fence *fence = &shard->intake_wait->fences[rank];
    fence->behind = (struct shard_set){{0}};
    fence->placements = atomic_load(&server->loads->placements);
    fence->looks_left--;
    uint64_t subscriptions = atomic_load(&server->loads->subscriptions);
    for (unsigned i = 0; i < server->shard_count; i++)
        if (i == 0 || atomic_load(&server->loads->conns[i]) != 0)
            intake_wait_look_at(shard, rank, i);
    if (subscriptions == fence->subscriptions)
        return;
    fence->subscriptions = subscriptions;
    fence->passes[shard->index] = intake_next_pass(shard);
    shard_set_add(&fence->behind, shard->index);
}

static void intake_wait_begin(struct shard *shard, enum intake_rank rank) {
    struct intake_fence *fence = &shard->intake_wait->fences[rank];
    fence->begun_iteration = shard->iteration;
    fence->looks_left = INTAKE_LOOKS_MAX;
    intake_wait_look(shard, rank);
}

/* Returns the first shard that is still behind, or NULL if the fence has ended. */
static struct shard *intake_wait_find_behind(struct shard *shard, enum intake_rank rank) {
    const struct server *server = shard->server;
    struct intake_fence *fence = &shard->intake_wait->fences[rank];
    while (!intake_wait_is_waived(server)) {
        SHARD_SET_FOR_EACH (i, &fence->behind) {
            if (!intake_has_reached(server->shards[i], rank, fence->passes[i]))
                return server->shards[i];
            shard_set_remove(&fence->behind, i);
        }
        bool is_outdated = fence->placements != atomic_load(&server->loads->placements) ||
                           (fence->looks_left == INTAKE_LOOKS_MAX - 1 &&
                            fence->subscriptions != atomic_load(&server->loads->subscriptions));
        if (fence->looks_left == 0 || !is_outdated)
            break;
        intake_wait_look(shard, rank);
    }
    return NULL;
}

/* Sets due_ns, and returns the shard that has that debt. */
static struct shard *intake_wait_find_due(struct shard *shard) {
    struct intake_wait *wait = shard->intake_wait;
    struct shard *first = shard;
    wait->due_ns = INT64_MAX;
    for (unsigned i = 0; i < shard->server->shard_count && !intake_wait_is_waived(shard->server); i++) {
        struct shard *observed = shard->server->shards[i];
        int64_t due_ns = observed == shard ? intake_debt_due_ns(shard) : intake_due_ns(observed);
        if (due_ns < wait->due_ns) {
            wait->due_ns = due_ns;
            first = observed;
        }
    }
    return first;
}

/* True if an announcing connection whose fence has ended need not get in line. */
static bool intake_wait_is_first(struct shard *shard, struct conn *conn) {
    struct intake_wait *wait = shard->intake_wait;
    if (wait->due_iteration != shard->iteration) {
        intake_wait_find_due(shard);
        if (sequencer_has_work(&shard->sequencer) && !intake_wait_is_waived(shard->server)) /* I2 */
            return false;
        wait->due_iteration = shard->iteration;
    }
    return io_stream_arrival_ns(shard->io, &conn->stream) <= wait->due_ns;
}

bool intake_wait_try_clear(struct shard *shard, struct conn *conn, enum intake_rank rank) {
    struct intake_fence *fence = &shard->intake_wait->fences[rank];
    intake_debt_find(shard);
    if (fence->begun_iteration == shard->iteration && intake_has_debts(shard)) {
        intake_wait_look_at(shard, rank, shard->index); /* a debt may be newer than the fence */
        fence->cleared_iteration = 0;
    }
    if (fence->cleared_iteration != shard->iteration && !intake_wait_is_waived(shard->server)) {
        if (!link_is_empty(&fence->waiting))
            return false;
        if (fence->begun_iteration != shard->iteration)
            intake_wait_begin(shard, rank);
        if (intake_wait_find_behind(shard, rank) != NULL || sequencer_has_work(&shard->sequencer)) /* I2 */
            return false;
        fence->cleared_iteration = shard->iteration;
    }
    if (rank == INTAKE_ANNOUNCER && !intake_wait_is_first(shard, conn))
        return false;
    intake_conn_get(conn)->cleared_bytes = conn->activity.net_in_bytes;
    return true;
}

void intake_wait_join(struct shard *shard, struct intake_conn *c, enum intake_rank rank) {
    struct intake_fence *fence = &shard->intake_wait->fences[rank];
    c->rank = rank;
    c->waiting_bytes = c->conn->activity.net_in_bytes;
    link_remove(&c->wait_link);
    link_push_back(fence->begun_iteration == shard->iteration ? &fence->waiting : &fence->next, /* I1 */
                   &c->wait_link);
    shard->intake_wait->is_running = true;
}

void intake_wait_suspend(struct shard *shard, struct conn *conn, enum intake_rank rank) {
    intake_wait_join(shard, intake_conn_get(conn), rank);
    shard->engine.counters[COUNTER_intake_waits]++;
    conn_suspend(conn, SUSPEND_INTAKE);
    conn->is_waiting_for_turn = true; /* the wait is as short, so the socket is not paused either */
}

static void intake_wait_resume(struct intake_conn *c) {
    link_remove(&c->wait_link);
    c->cleared_bytes = c->waiting_bytes;
    link_remove(&c->conn->paused_link);
    conn_resume_soon(c->conn);
}

/* Lets the fence's connections go on and returns true, if it has ended. */
static bool intake_wait_try_end(struct shard *shard, enum intake_rank rank) {
    struct intake_fence *fence = &shard->intake_wait->fences[rank];
    if (intake_wait_find_behind(shard, rank) != NULL)
        return false;
    fence->cleared_iteration = fence->begun_iteration;
    if (rank == INTAKE_ANNOUNCER)
        link_move_all(&shard->intake_wait->line, &fence->waiting);
    LINK_FOR_EACH_SAFE (struct intake_conn, c, &fence->waiting, wait_link)
        intake_wait_resume(c);
    return true;
}

/* Returns true if the rank's fence is still running afterwards. */
static bool intake_wait_advance(struct shard *shard, enum intake_rank rank) {
    struct intake_fence *fence = &shard->intake_wait->fences[rank];
    if (!link_is_empty(&fence->waiting) && !intake_wait_try_end(shard, rank))
        return true;
    if (link_is_empty(&fence->next))
        return false;
    link_move_all(&fence->waiting, &fence->next);
    LINK_FOR_EACH (struct intake_conn, c, &fence->waiting, wait_link)
        c->waiting_bytes = c->conn->activity.net_in_bytes;
    if (!intake_wait_is_waived(shard->server))
        intake_wait_begin(shard, rank);
    return !intake_wait_try_end(shard, rank);
}

/* Uses the result of intake_wait_find_due. A connection without a debt has no place in the line. */
static bool intake_wait_may_leave(const struct intake_wait *wait, const struct intake_conn *c) {
    return !link_is_linked(&c->debt_link) || c->debt.arrived_ns <= wait->due_ns;
}

/* Returns true if a connection is still in line afterwards. */
static bool intake_wait_advance_line(struct shard *shard) {
    struct intake_wait *wait = shard->intake_wait;
    if (link_is_empty(&wait->line))
        return false;
    intake_debt_find(shard);
    intake_wait_find_due(shard);
    LINK_FOR_EACH_SAFE (struct intake_conn, c, &wait->line, wait_link)
        if (intake_wait_may_leave(wait, c))
            intake_wait_resume(c);
    return !link_is_empty(&wait->line);
}

void intake_wait_run(struct shard *shard) {
    bool is_running = false;
    for (enum intake_rank rank = 0; rank < INTAKE_RANKS; rank++)
        is_running |= intake_wait_advance(shard, rank);
    shard->intake_wait->is_running = intake_wait_advance_line(shard) || is_running;
}

static bool intake_wait_prepare_fence(struct shard *shard, enum intake_rank rank) {
    const struct intake_fence *fence = &shard->intake_wait->fences[rank];
    if (link_is_empty(&fence->waiting))
        return link_is_empty(&fence->next);
    struct shard *asked = NULL, *behind;
    while ((behind = intake_wait_find_behind(shard, rank)) != NULL && behind != asked) {
        intake_request_wake(shard, behind);
        asked = behind;
    }
    return behind != NULL;
}

static bool intake_wait_prepare_line(struct shard *shard) {
    const struct intake_wait *wait = shard->intake_wait;
    if (link_is_empty(&wait->line))
        return true;
    struct shard *asked = shard, *first;
    while ((first = intake_wait_find_due(shard)) != shard && first != asked) {
        intake_request_wake(shard, first);
        asked = first;
    }
    LINK_FOR_EACH (const struct intake_conn, c, &wait->line, wait_link)
        if (intake_wait_may_leave(wait, c))
            return false;
    return true;
}

bool intake_wait_prepare_sleep(struct shard *shard) {
    return intake_wait_prepare_line(shard) && intake_wait_prepare_fence(shard, INTAKE_ANNOUNCER) &&
           intake_wait_prepare_fence(shard, INTAKE_OTHER);
}
