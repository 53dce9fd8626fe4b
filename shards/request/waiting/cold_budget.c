/* cold_budget.c: a semaphore of bytes with tickets, and a share of it for each connection.
 *
 * Two shared counts give the bytes in use: asked_bytes less returned_bytes. A shard adds its oldest large charge to
 * asked_bytes, and the count before that is its *ticket*. The charge is granted once enough of what lies before the
 * ticket has been returned. So shards take turns, and a charge above the whole budget gets its turn too. Unsent replies
 * exist already, so they take no ticket, but lower returned_bytes.
 *
 * All large output of a client is charged, wherever its values were. A connection's *share* is a quarter of the free
 * budget. Above it, the connection is suspended, which holds no lock. Its reads that were already routed wait on their
 * owners. A connection that is suspended between two commands has the flag `b` in CLIENT LIST.
 *
 * The parts of a transaction wait for each other, so they must not hold tickets meanwhile. Their values are parked
 * instead, and they need *admission* for that before they take a ticket. A request is *complete* when each of its parts
 * has either finished or waits for admission. It then has all its locks, and its size is known.
 *
 * There is no deadlock, because no charge waits for anything that can itself wait for the budget:
 *
 *   I1  A charge holds its lane only while its values are read, and for a short *lease* afterwards in which its request
 *       can run. A parked one needs no lease.
 *   I2  Promoted values are settled once nothing spills any more (cold_budget_settle).
 *   I3  Unsent replies are charged for a lease too, of half a second. A client renews it by reading them, or as much of
 *       them as the whole budget. Otherwise it is *late* until it has read them all, and its output counts towards
 *       maxmemory and maxmemory-clients instead. Replies behind a missing one count only towards the share.
 *       A cache would close a late client with more than a quarter of maxmemory. So one such client at a time is *slow*
 *       instead: it is outside both the budget and maxmemory for as long as it reads something every 3 seconds.
 *   I4  A charge waits for its own client only while no other request waits for its locks, and while its client has
 *       something to read or an earlier reply to wait for.
 *   I5  A client that sends a whole pipeline before it reads is read ahead, and may have as much output as input.
 *   I6  Requests that are not complete park at most half of the budget. A complete one is admitted while the others
 *       park at most all of it, and then needs nothing more.
 *   I7  Borrowers and tasks are open-ended, and park in a *pool* of their own. Once admitted, they never wait for that
 *       again. A borrower that has locks is refused above half of the budget, and then waits without any. A task may
 *       park for long, so if nothing is admitted to a pool for a while, one group is.
 *   I8  A large charge that holds up other requests becomes *overdue*, and is granted as a small one is. While the
 *       shard lock is wanted, that takes a short wait. Otherwise a lease of replies must have run out since its request
 *       came, and such charges are granted one at a time, so that clients that read can keep up.
 *
 * Writes and lent keys never wait for their own client, because they have a place in the logs, or locks elsewhere.
 *
 * A request that has begun does not wait. Its fetches stop at a ceiling, and it reads the rest when it gets there,
 * without a charge. It then parks more than the budget, so no other large request is admitted beside it. A stub on
 * flash does not tell the size of a compressed record, so a fetch that finds its values much larger asks again.
 *
 * So clients that read slowly or not at all delay only the large reads behind them, by one lease for each budget that
 * their replies fill. */
#include "shards/request/waiting/cold_budget.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/memory.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/server.h"
#include "shards/runtime/yield.h"

#define COLD_UNLIMITED   (INT64_C(1) << 56)
#define COLD_NO_POSITION UINT64_MAX

enum {
    COLD_DIVISOR_MIN = 4,    /* of a maxmemory that is too small for MEMORY_COLD_BYTES_MIN */
    COLD_SMALL_DIVISOR = 32, /* of the budget */
    COLD_SMALL_BYTES_MAX = 128 << 10,
    COLD_ALLOWANCE_DIVISOR = 2, /* of the budget, for the allowances of all shards */
    COLD_SHARE_DIVISOR = 4,
    COLD_COMMAND_BYTES_MIN = 64 << 20,
    COLD_OPEN_FACTOR = 8, /* an open-ended request is expected to need this many times its first values */
    COLD_LEASE_MS = 10,   /* I1 */
    COLD_COMPLETE_PAUSE_MS = 100, /* I7 */
    COLD_PARTIAL_PAUSE_MS = 1000,
    COLD_REPLY_LEASE_MS = 500, /* I3 */
    COLD_SLOW_LEASE_MS = 3000,
    COLD_OVERDUE_MS = 50,     /* I8 */
    COLD_CLOCK_STEP_MS = 50,  /* see cold_budget.clock_ns */
    COLD_READ_AHEAD_MS = 100, /* I5 */
    COLD_REVIEW_NS = 500,     /* the pause between two reviews, for each client or charge that they visit */
};

/* shard_conn.cold_client. The atomic fields are hints for the owners, and publish no other data. */
struct cold_client {
    _Atomic int64_t coming_bytes;  /* of the charges that have passed the share, and are not released */
    _Atomic int64_t held_bytes;    /* the output that counts towards the share; 0 unless `link` is linked */
    _Atomic uint64_t due_position; /* the reply that the client waits for with nothing to read (I4) */
    _Atomic uint64_t passed_position; /* of the last charge that has passed the share */
    atomic_bool is_late;              /* I3 */

    /* For the holder of the baton of the connection's shard. */
    struct conn *conn;
    struct link link;      /* in cold_budget.clients; holds an in_flight reference */
    int64_t charged_bytes; /* taken off returned_bytes */
    uint64_t due_bytes;    /* the lease is renewed once the socket has taken this much in all */
    int64_t leased_ns;     /* by cold_budget.clock_ns */
    bool is_suspended;
    bool is_slow; /* I3: it owns cold_budget_shared.slow_bytes */
};

#define RELAXED_LOAD(field)         atomic_load_explicit(&(field), memory_order_relaxed)
#define RELAXED_STORE(field, value) atomic_store_explicit(&(field), value, memory_order_relaxed)
#define RELAXED_ADD(field, bytes)   atomic_fetch_add_explicit(&(field), bytes, memory_order_relaxed)

static bool cold_poll_step([[maybe_unused]] struct shard *shard, [[maybe_unused]] struct task *task,
                           [[maybe_unused]] struct budget *budget) {
    return false;
}

void cold_budget_init(struct cold_budget *budget) {
    for (unsigned i = 0; i < COLD_LANE_COUNT; i++)
        link_init_head(&budget->lanes[i].waiting);
    link_init_head(&budget->held);
    link_init_head(&budget->ready);
    link_init_head(&budget->clients);
    budget->poll.step = cold_poll_step;
}

/* ---- sizes ---- */

static int64_t cold_part_of_memory(const struct shard *shard, unsigned divisor, int64_t bytes_min) {
    uint64_t maxmemory = config_memory(shard->engine.config)->maxmemory;
    return maxmemory == 0
               ? COLD_UNLIMITED
               : (int64_t)CLAMP(maxmemory / divisor, (uint64_t)bytes_min, (uint64_t)COLD_UNLIMITED);
}

static int64_t cold_limit_bytes(const struct shard *shard) {
    return MIN_OF(cold_part_of_memory(shard, MEMORY_COLD_DIVISOR, MEMORY_COLD_BYTES_MIN),
                  cold_part_of_memory(shard, COLD_DIVISOR_MIN, COLD_SMALL_BYTES_MAX));
}

/* The largest small charge. A connection's output up to this size is not charged. */
static int64_t cold_small_bytes(const struct shard *shard) {
    return MIN_OF(cold_limit_bytes(shard) / COLD_SMALL_DIVISOR, COLD_SMALL_BYTES_MAX);
}

size_t cold_budget_small_bytes_max(const struct shard *shard) {
    if (YIELD_RANDOM(0) % 4 == 1) /* simulations have no large data */
        return 0;
    return cold_limit_bytes(shard) != COLD_UNLIMITED ? (size_t)cold_small_bytes(shard) : SIZE_MAX;
}

static int64_t cold_share_bytes_min(const struct shard *shard) {
    return cold_small_bytes(shard) / 2;
}

/* The large charges that are granted or have a ticket, and the unsent replies. */
static int64_t cold_shared_bytes(const struct shard *shard) {
    struct cold_budget_shared *shared = shard->server->cold_budget;
    return RELAXED_LOAD(shared->asked_bytes) - RELAXED_LOAD(shared->returned_bytes);
}

static int64_t cold_share_bytes(const struct shard *shard) {
    int64_t free_bytes = cold_limit_bytes(shard) - cold_shared_bytes(shard);
    return MAX_OF(free_bytes / COLD_SHARE_DIVISOR, cold_share_bytes_min(shard));
}

size_t cold_budget_command_bytes_max(const struct shard *shard) {
    return (size_t)cold_part_of_memory(shard, MEMORY_COLD_REPLY_DIVISOR, COLD_COMMAND_BYTES_MIN);
}

static struct cold_pool *cold_pool_of(const struct shard *shard, const struct claim_group *group) {
    return &shard->server->cold_budget->pools[group->unfinished == NULL]; /* I7 */
}

size_t cold_budget_ahead_bytes(const struct shard *shard, const struct cold_charge *charge) {
    if (YIELD_RANDOM(0) % 8 == 1) /* simulations have no large data */
        return 0;
    int64_t bytes = (int64_t)cold_budget_command_bytes_max(shard);
    if (charge->group_bytes != 0 && charge->group->unfinished == NULL)
        bytes -= RELAXED_LOAD(cold_pool_of(shard, charge->group)->parked_bytes) -
                 RELAXED_LOAD(charge->group->parked_bytes);
    return (size_t)MAX_OF(bytes, 0);
}

/* What a shard has for each of its small lanes, and for parking. */
static int64_t cold_allowance_bytes(const struct shard *shard) {
    return MAX_OF(cold_limit_bytes(shard) / COLD_ALLOWANCE_DIVISOR / shard->server->shard_count,
                  2 * cold_small_bytes(shard));
}

size_t cold_budget_spare_bytes(const struct shard *shard) {
    return (size_t)MAX_OF(cold_allowance_bytes(shard) - shard->cold_budget->parked_bytes, 0);
}

void cold_budget_park(struct shard *shard, int64_t bytes) {
    shard->cold_budget->parked_bytes += bytes;
    dcheck(shard->cold_budget->parked_bytes >= 0);
}

static int64_t cold_pooled_bytes(const struct server *server) {
    const struct cold_pool *pools = server->cold_budget->pools;
    return RELAXED_LOAD(pools[0].parked_bytes) + RELAXED_LOAD(pools[1].parked_bytes);
}

size_t cold_budget_used_bytes(const struct shard *shard) {
    const struct cold_budget *budget = shard->cold_budget;
    int64_t bytes = budget->lanes[COLD_LANE_READS].granted_bytes +
                    budget->lanes[COLD_LANE_KEEPERS].granted_bytes + budget->parked_bytes;
    if (shard->index == 0)
        bytes += cold_shared_bytes(shard) + cold_pooled_bytes(shard->server) +
                 RELAXED_LOAD(shard->server->cold_budget->slow_bytes);
    return (size_t)MAX_OF(bytes, 0);
}

/* ---- connections ---- */

static struct cold_client *cold_client_find(const struct conn *conn) {
    return atomic_load_explicit(&shard_conn_of(conn)->cold_client, memory_order_acquire);
}

/* Several owners may find at once that the connection has none. */
static struct cold_client *cold_client_get(struct conn *conn) {
    struct cold_client *client = cold_client_find(conn);
    if (LIKELY(client != NULL))
        return client;
    struct cold_client *fresh = mem_alloc_uncounted(sizeof *fresh);
    *fresh = (struct cold_client){
        .conn = conn, .due_position = COLD_NO_POSITION, .passed_position = COLD_NO_POSITION};
    if (atomic_compare_exchange_strong(&shard_conn_of(conn)->cold_client, &client, fresh))
        return fresh;
    mem_free(fresh);
    return client;
}

void cold_budget_free_client(struct conn *conn) {
    struct cold_client *client = cold_client_find(conn);
    must(client == NULL || !link_is_linked(&client->link));
    mem_free(client);
}

bool cold_budget_is_late(const struct conn *conn) {
    struct cold_client *client = cold_client_find(conn);
    return client != NULL && RELAXED_LOAD(client->is_late);
}

static bool cold_limits_output(const struct shard *shard) {
    return shard->engine.may_have_stubs && cold_limit_bytes(shard) != COLD_UNLIMITED;
}

size_t cold_budget_output_bytes_min(const struct shard *shard) {
    return cold_limits_output(shard) ? (size_t)cold_share_bytes_min(shard) : SIZE_MAX;
}

size_t cold_budget_share_bytes_max(const struct shard *shard) {
    return cold_limits_output(shard) ? (size_t)cold_limit_bytes(shard) / COLD_SHARE_DIVISOR : SIZE_MAX;
}

/* Suspending a subscriber or a monitor would not slow its messages down. */
bool cold_budget_paces(const struct shard *shard, const struct conn *conn) {
    return cold_limits_output(shard) && conn->client_class == CONFIG_CLASS_NORMAL && !conn->is_monitor &&
           !conn->is_internal && !conn->is_primary && !cold_budget_is_late(conn);
}

static bool cold_client_is_linked(const struct cold_client *client) {
    return client != NULL && link_is_linked(&client->link);
}

static bool cold_has_much_output(const struct shard *shard, const struct conn *conn) {
    return conn_output_bytes(conn) > cold_budget_output_bytes_min(shard);
}

bool cold_budget_covers(const struct conn *conn) {
    const struct shard *shard = conn->host->ctx;
    return (cold_client_is_linked(cold_client_find(conn)) || cold_has_much_output(shard, conn)) &&
           cold_budget_paces(shard, conn);
}

/* The output that the client can read now. */
static int64_t cold_unsent_bytes(const struct conn *conn) {
    return conn->close_asap ? 0 : (int64_t)(conn_output_bytes(conn) - conn->order.stored_bytes);
}

static uint64_t cold_sent_bytes(const struct conn *conn) {
    return conn->activity.net_out_bytes - conn->stream.unsent_bytes;
}

static int64_t cold_held_bytes(const struct conn *conn) {
    size_t output = conn_output_bytes(conn), input = conn->input.query.len - conn->input.query_start;
    return conn->close_asap || output < input ? 0 : (int64_t)(output - input); /* I5 */
}

static void cold_client_publish(const struct shard *shard, struct cold_client *client) {
    const struct conn *conn = client->conn;
    bool is_linked = link_is_linked(&client->link);
    RELAXED_STORE(client->held_bytes, is_linked ? cold_held_bytes(conn) : 0);
    RELAXED_STORE(client->due_position, is_linked && cold_unsent_bytes(conn) < cold_share_bytes_min(shard)
                                            ? conn->order.head
                                            : COLD_NO_POSITION);
}

static void cold_client_lease(const struct shard *shard, struct cold_client *client) { /* I3 */
    const struct conn *conn = client->conn;
    client->due_bytes =
        cold_sent_bytes(conn) +
        (uint64_t)MIN_OF(cold_unsent_bytes(conn), client->is_slow ? 1 : cold_limit_bytes(shard));
    client->leased_ns = shard->cold_budget->clock_ns;
    RELAXED_STORE(client->is_late, false);
}

void cold_budget__note_reply(struct shard *shard, struct conn *conn) {
    struct cold_client *client = cold_client_find(conn);
    if (!cold_client_is_linked(client)) {
        if (LIKELY(!cold_has_much_output(shard, conn)) || conn->close_asap || !cold_budget_paces(shard, conn))
            return;
        client = cold_client_get(conn);
        conn->in_flight++;
        cold_client_lease(shard, client);
        link_push_back(&shard->cold_budget->clients, &client->link);
    }
    cold_client_publish(shard, client);
}

/* True if the connection's output and the replies that it expects fill its share. While a script is busy, the next
 * command may be SCRIPT KILL. */
static bool cold_client_is_full(const struct shard *shard, const struct cold_client *client) {
    const struct conn *conn = client->conn;
    int64_t expected = (int64_t)(reply_order_outstanding(&conn->order) * conn->reply_bytes_estimate);
    return link_is_linked(&client->link) && cold_held_bytes(conn) + expected > cold_share_bytes(shard) &&
           !busy_is_any(shard->server);
}

bool cold_budget__suspend(struct shard *shard, struct conn *conn) {
    cold_budget__note_reply(shard, conn);
    struct cold_client *client = cold_client_find(conn);
    if (LIKELY(client == NULL))
        return false;
    client->is_suspended = cold_client_is_full(shard, client);
    if (client->is_suspended)
        conn_suspend(conn, SUSPEND_COLD_REPLIES);
    return client->is_suspended;
}

/* Renews or ends the lease. Returns true if the client is late (I3). */
static bool cold_client_check_lease(const struct shard *shard, struct cold_client *client) {
    struct conn *conn = client->conn;
    int64_t unsent = cold_unsent_bytes(conn);
    if (unsent == 0 || cold_sent_bytes(conn) >= client->due_bytes)
        cold_client_lease(shard, client);
    int64_t age_ms = (shard->cold_budget->clock_ns - client->leased_ns) / NS_PER_MS;
    if (age_ms >= COLD_READ_AHEAD_MS)
        conn_read_ahead(conn); /* I5 */
    if (RELAXED_LOAD(client->is_late) ||
        age_ms < (client->is_slow ? COLD_SLOW_LEASE_MS : COLD_REPLY_LEASE_MS))
        return RELAXED_LOAD(client->is_late);
    struct cold_budget_shared *shared = shard->server->cold_budget;
    RELAXED_STORE(shared->late_ms, shard->host.now_ms); /* I8 */
    if (unsent > cold_part_of_memory(shard, MEMORY_CLIENTS_DIVISOR, 0) &&
        atomic_compare_exchange_strong(&shared->slow_bytes, &(int64_t){0}, unsent)) {
        client->is_slow = true;
        cold_client_lease(shard, client);
        return false;
    }
    RELAXED_STORE(client->is_late, true);
    client->due_bytes = cold_sent_bytes(conn) + (uint64_t)unsent;
    conn_schedule_flush(conn); /* which applies maxmemory-clients */
    return true;
}

/* May free the connection. */
static void cold_client_review(struct shard *shard, struct cold_client *client) {
    struct conn *conn = client->conn;
    bool is_late = cold_client_check_lease(shard, client);
    bool expects_replies = !reply_order_is_idle(&conn->order) && conn->blocked_client == NULL;
    bool stays = !conn->close_asap && (cold_has_much_output(shard, conn) || expects_replies) &&
                 (is_late || cold_budget_paces(shard, conn));
    int64_t bytes = is_late || !stays ? 0 : MAX_OF(cold_unsent_bytes(conn) - cold_small_bytes(shard), 0);
    if (client->is_slow) {
        RELAXED_STORE(shard->server->cold_budget->slow_bytes, bytes);
        client->is_slow = bytes != 0;
        bytes = 0;
    }
    if (bytes != client->charged_bytes)
        RELAXED_ADD(shard->server->cold_budget->returned_bytes, client->charged_bytes - bytes);
    client->charged_bytes = bytes;
    if (!stays)
        link_remove(&client->link);
    cold_client_publish(shard, client);
    if (client->is_suspended && !conn->close_asap && !cold_client_is_full(shard, client)) {
        client->is_suspended = false;
        link_remove(&conn->paused_link);
        conn_resume_soon(conn);
    }
    if (stays)
        return;
    RELAXED_STORE(client->is_late, false);
    conn_release(conn, 1);
}

/* ---- charges ---- */

/* True if the charge must leave its client time to read (I4). The parts of one command pass together. */
static bool cold_is_behind_client(const struct shard *shard, const struct cold_charge *charge) {
    struct conn *conn = charge->reader;
    if (conn == NULL || (charge->group != NULL && RELAXED_LOAD(charge->group->asked_bytes) != 0))
        return false;
    struct cold_client *client = cold_client_get(conn);
    uint64_t position = charge->position;
    int64_t bytes = RELAXED_LOAD(client->coming_bytes) + RELAXED_LOAD(client->held_bytes) +
                    (int64_t)RELAXED_LOAD(shard_conn_of(conn)->undelivered.bytes);
    return bytes > cold_share_bytes_min(shard) && bytes > cold_share_bytes(shard) &&
           position != RELAXED_LOAD(client->due_position) &&
           position != RELAXED_LOAD(client->passed_position) &&
           !key_locks_is_awaited(&shard->locks, charge->waiter);
}

/* A part that stops waiting finishes later, so this order of the loads cannot count it twice. */
static bool cold_is_complete(const struct claim_group *group) {
    if (group->unfinished == NULL)
        return true;
    unsigned unfinished = atomic_load(group->unfinished);
    YIELD_POINT();
    return atomic_load(&group->waiting) == unfinished;
}

/* True if the charge's group may be admitted as a whole, while the other groups park `others_bytes` (I6). */
static bool cold_may_admit_whole(const struct shard *shard, const struct cold_charge *charge,
                                 int64_t others_bytes) {
    struct cold_pool *pool = cold_pool_of(shard, charge->group);
    if (charge->may_be_refused) /* I7 */
        return others_bytes <= cold_limit_bytes(shard) / 2;
    bool is_complete = cold_is_complete(charge->group);
    int64_t now_ns = io_now_ns(shard->io);
    if (is_complete && others_bytes <= cold_limit_bytes(shard)) {
        RELAXED_STORE(pool->admitted_ns, now_ns);
        return true;
    }
    int64_t last_ns = RELAXED_LOAD(pool->admitted_ns);
    int64_t pause_ms = is_complete ? COLD_COMPLETE_PAUSE_MS : COLD_PARTIAL_PAUSE_MS;
    return now_ns - MAX_OF(last_ns, charge->since_ns) >= pause_ms * NS_PER_MS &&
           atomic_compare_exchange_strong(&pool->admitted_ns, &last_ns, now_ns);
}

/* Parks all that the charge's group has asked for, and returns true, unless the group must wait (I6). */
static bool cold_admit(const struct shard *shard, const struct cold_charge *charge) {
    struct cold_pool *pool = cold_pool_of(shard, charge->group);
    struct claim_group *group = charge->group;
    bool is_open_ended = group->unfinished == NULL;
    int64_t limit = cold_limit_bytes(shard);
    for (;;) {
        int64_t own = RELAXED_LOAD(group->parked_bytes), asked = RELAXED_LOAD(group->asked_bytes);
        if (own >= asked)
            return true;
        if (is_open_ended)
            asked = MAX_OF(asked, MIN_OF(asked * COLD_OPEN_FACTOR, limit / COLD_SHARE_DIVISOR));
        int64_t all = RELAXED_LOAD(pool->parked_bytes), added = asked - own;
        bool may_go_on = is_open_ended ? own != 0 : all + added <= limit / 2;
        if (!may_go_on && !cold_may_admit_whole(shard, charge, all - own))
            return false;
        YIELD_POINT();
        if (!atomic_compare_exchange_strong(&pool->parked_bytes, &all, all + added))
            continue;
        if (atomic_compare_exchange_strong(&group->parked_bytes, &own, asked))
            return true;
        RELAXED_ADD(pool->parked_bytes, -added);
    }
}

/* Parks a small charge on its shard if there is room, and otherwise makes it wait for the admission of its group. The
 * reply of a small split request is left to its client's share. */
static void cold_join_group(struct shard *shard, struct cold_charge *charge) {
    bool is_small = charge->lane != COLD_LANE_LARGE;
    if (charge->group == NULL || (is_small && charge->is_split_part))
        return;
    if (is_small && charge->bytes <= cold_budget_spare_bytes(shard)) {
        cold_budget_park(shard, charge->shard_bytes = (int64_t)charge->bytes);
        return;
    }
    charge->stage = COLD_STAGE_ADMISSION;
    charge->since_ns = io_now_ns(shard->io);
    RELAXED_ADD(charge->group->asked_bytes, charge->group_bytes = (int64_t)charge->bytes);
    atomic_fetch_add(&charge->group->waiting, 1);
}

/* Ends the wait of a charge for admission, if it has one. */
static void cold_end_admission(struct cold_charge *charge) {
    if (charge->stage != COLD_STAGE_ADMISSION)
        return;
    atomic_fetch_sub(&charge->group->waiting, 1);
    charge->stage = COLD_STAGE_LANE;
}

void cold_budget__end_group(struct shard *shard, struct claim_group *group) {
    RELAXED_ADD(cold_pool_of(shard, group)->parked_bytes, -atomic_exchange(&group->parked_bytes, 0));
}

/* Even a small charge may exceed the whole allowance, if maxmemory was lowered while it waited. */
static bool cold_fits_allowance(const struct shard *shard, const struct cold_charge *charge) {
    int64_t granted = shard->cold_budget->lanes[charge->lane].granted_bytes;
    return granted == 0 || granted + (int64_t)charge->bytes <= cold_allowance_bytes(shard);
}

static bool cold_has_ticket(const struct cold_budget *budget, const struct cold_charge *charge) {
    return budget->has_ticket && budget->lanes[COLD_LANE_LARGE].waiting.next == &charge->link;
}

/* True if the first waiting charge of a lane must now be granted. One above half of the budget needs that half. */
static bool cold_has_room(struct shard *shard, const struct cold_charge *charge) {
    struct cold_budget *budget = shard->cold_budget;
    struct cold_budget_shared *shared = shard->server->cold_budget;
    int64_t limit = cold_limit_bytes(shard), bytes = (int64_t)charge->bytes;
    if (charge->lane != COLD_LANE_LARGE)
        return cold_fits_allowance(shard, charge);
    if (!budget->has_ticket)
        budget->ticket = RELAXED_ADD(shared->asked_bytes, bytes);
    YIELD_POINT();
    budget->has_ticket =
        budget->ticket + MIN_OF(bytes, limit / 2) - RELAXED_LOAD(shared->returned_bytes) > limit;
    return !budget->has_ticket;
}

static void cold_grant(struct shard *shard, struct cold_charge *charge) {
    charge->stage = COLD_STAGE_GRANTED;
    shard->cold_budget->lanes[charge->lane].granted_bytes += (int64_t)charge->bytes;
    charge->on_granted(shard, charge);
}

/* Negative `bytes` are taken without a wait. */
static void cold_give_back(struct shard *shard, enum cold_lane lane, int64_t bytes) {
    shard->cold_budget->lanes[lane].granted_bytes -= bytes;
    dcheck(shard->cold_budget->lanes[lane].granted_bytes >= 0);
    if (lane == COLD_LANE_LARGE && bytes != 0)
        RELAXED_ADD(shard->server->cold_budget->returned_bytes, bytes);
}

/* Takes a new or held charge as far towards its lane as it may go. Returns true if it may enter the lane. Without
 * `is_its_turn`, it leaves the admission to older charges. */
static bool cold_advance(struct shard *shard, struct cold_charge *charge, bool is_its_turn) {
    if (charge->stage == COLD_STAGE_CLIENT) {
        if (cold_is_behind_client(shard, charge))
            return false;
        if (charge->reader != NULL) {
            struct cold_client *client = cold_client_get(charge->reader);
            RELAXED_ADD(client->coming_bytes, (int64_t)charge->bytes);
            RELAXED_STORE(client->passed_position, charge->position);
            charge->counts_for_client = true;
        }
        charge->stage = COLD_STAGE_LANE;
        cold_join_group(shard, charge);
    }
    if (charge->stage == COLD_STAGE_ADMISSION && is_its_turn && cold_admit(shard, charge))
        cold_end_admission(charge);
    return charge->stage == COLD_STAGE_LANE;
}

/* Grants or queues a charge. Returns true if it is granted. */
static bool cold_enter_lane(struct shard *shard, struct cold_charge *charge) {
    struct link *waiting = &shard->cold_budget->lanes[charge->lane].waiting;
    bool is_granted = link_is_empty(waiting) && cold_has_room(shard, charge);
    if (is_granted)
        cold_grant(shard, charge);
    else
        link_push_back(waiting, &charge->link);
    return is_granted;
}

enum cold_answer cold_budget_ask(struct shard *shard, struct cold_charge *charge) {
    charge->stage = COLD_STAGE_CLIENT;
    bool is_large = (int64_t)(charge->bytes * charge->shard_count) > cold_small_bytes(shard);
    if (is_large)
        charge->lane = COLD_LANE_LARGE;
    else
        charge->lane = charge->keeps_values ? COLD_LANE_KEEPERS : COLD_LANE_READS;
    if (cold_advance(shard, charge, charge->may_be_refused || link_is_empty(&shard->cold_budget->held)))
        return cold_enter_lane(shard, charge) ? COLD_GRANTED : COLD_WAITING;
    if (charge->may_be_refused) {
        cold_budget_release(shard, charge, false);
        return COLD_REFUSED;
    }
    link_push_back(&shard->cold_budget->held, &charge->link);
    return COLD_WAITING;
}

static void cold_leave_lane(struct shard *shard, struct cold_charge *charge) {
    link_remove(&charge->link);
    charge->stage = COLD_STAGE_OUT_OF_LANE;
    cold_give_back(shard, charge->lane, (int64_t)charge->bytes);
}

void cold_budget_note_ready(struct shard *shard, struct cold_charge *charge, size_t bytes) {
    dcheck(charge->stage == COLD_STAGE_GRANTED);
    int64_t surplus = (int64_t)charge->bytes - (int64_t)bytes;
    if (surplus != 0 && charge->counts_for_client)
        RELAXED_ADD(cold_client_find(charge->reader)->coming_bytes, -surplus);
    cold_give_back(shard, charge->lane, surplus);
    charge->bytes = bytes;
    charge->since_ns = io_now_ns(shard->io);
    if (charge->group != NULL && !charge->is_split_part) /* I1 */
        cold_leave_lane(shard, charge);
    else
        link_push_back(&shard->cold_budget->ready, &charge->link);
}

static void cold_uncount_for_client(struct cold_charge *charge) {
    if (charge->counts_for_client)
        RELAXED_ADD(cold_client_find(charge->reader)->coming_bytes, -(int64_t)charge->bytes);
    charge->counts_for_client = false;
}

void cold_budget_forget_reader(struct cold_charge *charge) {
    cold_uncount_for_client(charge);
    charge->reader = NULL;
    if (!charge->is_split_part)
        return;
    cold_end_admission(charge);
    charge->group = NULL;
    charge->group_bytes = 0;
}

void cold_budget_release(struct shard *shard, struct cold_charge *charge, bool has_promoted) {
    struct cold_budget *budget = shard->cold_budget;
    int64_t bytes = (int64_t)charge->bytes;
    if (cold_has_ticket(budget, charge)) {
        budget->has_ticket = false;
        RELAXED_ADD(shard->server->cold_budget->returned_bytes, bytes);
    }
    link_remove(&charge->link);
    cold_end_admission(charge);
    cold_uncount_for_client(charge);
    int64_t promoted = has_promoted ? bytes : 0;
    budget->lanes[charge->lane].promoted_bytes += promoted;
    cold_give_back(shard, charge->lane, (charge->stage == COLD_STAGE_GRANTED ? bytes : 0) - promoted);
    cold_budget_park(shard, -charge->shard_bytes);
    if (charge->group_bytes != 0 && !charge->is_split_part &&
        RELAXED_ADD(charge->group->asked_bytes, -charge->group_bytes) == charge->group_bytes)
        cold_budget__end_group(shard, charge->group);
    charge->shard_bytes = charge->group_bytes = 0;
}

bool cold_budget_has_promoted(const struct shard *shard) {
    const struct cold_budget_lane *lanes = shard->cold_budget->lanes;
    return lanes[COLD_LANE_KEEPERS].promoted_bytes != 0 || lanes[COLD_LANE_LARGE].promoted_bytes != 0;
}

void cold_budget_settle(struct shard *shard) {
    for (enum cold_lane lane = COLD_LANE_KEEPERS; lane < COLD_LANE_COUNT; lane++) {
        cold_give_back(shard, lane, shard->cold_budget->lanes[lane].promoted_bytes); /* I2 */
        shard->cold_budget->lanes[lane].promoted_bytes = 0;
    }
}

/* ---- the event loop ---- */

bool cold_budget_has_work(const struct shard *shard) {
    const struct cold_budget *budget = shard->cold_budget;
    bool has_work = !link_is_empty(&budget->held) || !link_is_empty(&budget->ready) ||
                    !link_is_empty(&budget->clients) || cold_budget_has_promoted(shard);
    for (unsigned i = 0; i < COLD_LANE_COUNT; i++)
        has_work |= !link_is_empty(&budget->lanes[i].waiting);
    return has_work;
}

bool cold_budget_needs_owner(const struct shard *shard) {
    return cold_budget_has_work(shard) && !link_is_linked(&shard->cold_budget->poll.link);
}

/* I8. A charge without a reader has a place in the logs, or locks on shards whose queues cannot be seen from here. */
static bool cold_is_overdue(const struct shard *shard, const struct cold_charge *charge, int64_t now_ns) {
    const struct lock_waiter *waiter = charge->waiter;
    if (waiter == NULL || !waiter->is_running || shard->host.now_ms - waiter->entered_ms < COLD_OVERDUE_MS)
        return false;
    return key_locks_has_shard_lock(&shard->locks) ||
           (now_ns - shard->cold_budget->overdue_ns >= COLD_OVERDUE_MS * NS_PER_MS &&
            RELAXED_LOAD(shard->server->cold_budget->late_ms) > waiter->entered_ms &&
            (charge->reader == NULL || key_locks_is_awaited(&shard->locks, waiter)));
}

/* Visits all charged clients, all held charges and the large ones that wait. The pause after it limits its part of the
 * CPU time. */
static void cold_review(struct shard *shard, int64_t now_ns) {
    struct cold_budget *budget = shard->cold_budget;
    budget->clock_ns += MIN_OF(now_ns - budget->reviewed_ns, COLD_CLOCK_STEP_MS * NS_PER_MS);
    budget->next_review_ns = budget->reviewed_ns = now_ns;
    LINK_FOR_EACH_SAFE (struct cold_client, client, &budget->clients, link) {
        budget->next_review_ns += COLD_REVIEW_NS;
        cold_client_review(shard, client);
    }
    LINK_FOR_EACH_SAFE (struct cold_charge, charge, &budget->held, link) {
        budget->next_review_ns += COLD_REVIEW_NS;
        if (!cold_advance(shard, charge, true))
            continue;
        link_remove(&charge->link);
        (void)cold_enter_lane(shard, charge);
    }
    LINK_FOR_EACH_SAFE (struct cold_charge, charge, &budget->lanes[COLD_LANE_LARGE].waiting, link) {
        budget->next_review_ns += COLD_REVIEW_NS;
        if (!cold_fits_allowance(shard, charge) || !cold_is_overdue(shard, charge, now_ns))
            continue;
        budget->overdue_ns = now_ns;
        if (cold_has_ticket(budget, charge))
            budget->has_ticket = false;
        else
            RELAXED_ADD(shard->server->cold_budget->asked_bytes, (int64_t)charge->bytes);
        link_remove(&charge->link);
        cold_grant(shard, charge);
    }
}

static void cold_serve_lane(struct shard *shard, struct link *waiting) {
    LINK_FOR_EACH_SAFE (struct cold_charge, charge, waiting, link) {
        if (!cold_has_room(shard, charge))
            return;
        link_remove(&charge->link);
        cold_grant(shard, charge);
    }
}

static void cold_end_leases(struct shard *shard, int64_t now_ns) {
    LINK_FOR_EACH_SAFE (struct cold_charge, charge, &shard->cold_budget->ready, link) {
        if (now_ns - charge->since_ns < COLD_LEASE_MS * NS_PER_MS)
            return;
        cold_leave_lane(shard, charge); /* I1 */
    }
}

void cold_budget__run(struct shard *shard) {
    struct cold_budget *budget = shard->cold_budget;
    if (!cold_budget_has_work(shard))
        return;
    int64_t now_ns = io_now_ns(shard->io);
    cold_end_leases(shard, now_ns);
    if (now_ns >= budget->next_review_ns)
        cold_review(shard, now_ns);
    for (unsigned i = 0; i < COLD_LANE_COUNT; i++)
        cold_serve_lane(shard, &budget->lanes[i].waiting);
    if (cold_budget_needs_owner(shard))
        task_add_delayed(shard, &budget->poll, now_ns + NS_PER_MS);
}

bool cold_budget_is_idle(const struct server *server) {
    for (unsigned i = 0; i < server->shard_count; i++)
        if (cold_budget_has_work(server->shards[i]) || server->shards[i]->cold_budget->parked_bytes != 0)
            return false;
    for (unsigned i = 0; i < server->shard_count; i++)
        for (unsigned lane = 0; lane < COLD_LANE_COUNT; lane++)
            if (server->shards[i]->cold_budget->lanes[lane].granted_bytes != 0)
                return false;
    must(atomic_load(&server->cold_budget->slow_bytes) == 0);
    must(atomic_load(&server->cold_budget->asked_bytes) == atomic_load(&server->cold_budget->returned_bytes));
    return cold_pooled_bytes(server) == 0;
}
