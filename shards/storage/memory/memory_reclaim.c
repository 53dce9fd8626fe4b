/* memory_reclaim.c: moves a reclaim run between the shards, and resumes the clients that wait for it.
 *
 * For example, a write takes shard 0 over the limit, and shard 2 offers the best victim:
 *
 *   shard 0   starts a run, with a budget of at least 256 keys by default, and sends it to shard 2
 *   shard 2   evicts until shard 1 has the better victims, and sends the run there
 *   shard 1   evicts until memory fits, and sends the run back
 *   shard 0   resumes the clients that have waited
 *
 * Redis evicts down to maxmemory before each command. Here most commands do not wait for other shards. Only commands
 * that could tell the difference wait, for one run. These are commands such as INFO and DBSIZE, and all commands of
 * clients that receive notifications. The notifications about the evicted keys reach the inbox ahead of the returning
 * run.
 *
 *   I1  A shard has at most one run under way for each limit, and that is a single message. A run goes only to shards
 *       that offer a victim, and then back.
 *   I2  A run carries no amount to free. It reads the total before every eviction, so concurrent runs do not add up.
 *   I3  Clients begin to wait only in the states RUNNING and UNFINISHED, and the end of every run resumes them.
 *
 * On busy shards each move takes about an event loop iteration, which can hold more writes than the budget. So a run
 * may also evict a key for each write that its shard has run during the previous one, up to eight times the budget. If
 * a slow command holds up a run for a second, writes stop waiting, and shards evict locally until it returns. */
#include "shards/storage/memory/memory_reclaim.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/monitoring.h"
#include "core/exec/databases.h"
#include "shards/request/gate/gate.h"
#include "shards/request/stats/latency.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/ranking.h"

enum {
    RECLAIM_KEYS_MIN = 16,      /* budget at tenacity 0 */
    RECLAIM_KEYS_PER_STEP = 24, /* per step of tenacity, up to the default */
    RECLAIM_TENACITY_DEFAULT = 10,
    RECLAIM_TENACITY_FULL = 100,
    RECLAIM_BUDGETS_MAX = 8, /* writes can multiply a run's budget by at most this */
    /* Limits what a run frees in advance, so that freed blocks are reused while they are in the CPU cache. */
    RECLAIM_ROOM_BYTES_PER_SHARD = 32 * 1024,
    RECLAIM_WAIT_MS = 1000,           /* clients wait at most this long for a run */
    RECLAIM_OFFER_MS = 60 * MS_PER_S, /* LFU counters decay at the start of a minute */
    RECLAIM_OFFER_MODEL_TICKS = 16,   /* allkeys-auto recomputes its scores this often */
};

/* Returns the keys that one run may evict. The number grows linearly up to the default tenacity and by 15 % per step
 * above it, and is unlimited at 100. */
static int64_t reclaim_budget_keys(int tenacity) {
    if (tenacity >= RECLAIM_TENACITY_FULL)
        return INT64_MAX;
    int64_t keys = RECLAIM_KEYS_MIN;
    for (int i = 0; i < tenacity; i++)
        keys += i < RECLAIM_TENACITY_DEFAULT ? RECLAIM_KEYS_PER_STEP : keys * 15 / 100;
    return keys;
}

/* Returns the budget of the next run. A run waits about one iteration in the inbox of each busy shard, so a fixed
 * budget could not keep up when iterations are long. The run may therefore evict one more key for each write that this
 * shard has made during its previous run. */
static int64_t reclaim_next_budget(struct eviction *eviction) {
    struct memory_reclaim *reclaim = &eviction->reclaim;
    int64_t keys =
        reclaim_budget_keys(config_memory(eviction->shard->engine.config)->maxmemory_eviction_tenacity);
    uint64_t dirty = eviction->shard->engine.stats.dirty;
    uint64_t writes =
        (reclaim->state == RECLAIM_UNFINISHED ? dirty : reclaim->returned_dirty) - reclaim->started_dirty;
    reclaim->started_dirty = dirty;
    if (keys == INT64_MAX)
        return keys;
    uint64_t writes_max = (RECLAIM_BUDGETS_MAX - 1) * (uint64_t)keys;
    return keys + (int64_t)MIN_OF(writes, writes_max);
}

static bool reclaim_is_over(struct eviction *eviction, const struct memory_reclaim_run *run) {
    uint64_t room = eviction->limit_bytes / MEMORY_SLACK_DIVISOR;
    uint64_t room_max = (uint64_t)RECLAIM_ROOM_BYTES_PER_SHARD * eviction->shard->server->shard_count;
    return run->budget_keys <= 0 || !eviction_is_allowed(eviction) ||
           eviction_fits(eviction, MIN_OF(room, room_max)); /* I2 */
}

/* Frees the tables of emptied databases, unless a command, a global transaction or a loader may be using one. */
static void reclaim_empty_dbs(struct shard *shard) {
    const struct databases *all = shard->engine.databases;
    if (UNLIKELY(!link_is_empty(&all->unlimited.emptied) || !link_is_empty(&all->limited.emptied)) &&
        shard->run->request == NULL && !key_locks_has_shard_lock(&shard->locks) &&
        !gate_is_loading(shard->server))
        engine_free_empty_dbs(&shard->engine);
}

/* Evicts keys of this shard, within the bounds of run->choice. */
static void reclaim_evict(struct eviction *eviction, struct memory_reclaim_run *run) {
    struct shard *shard = eviction->shard;
    bool is_timed = config_monitoring(shard->engine.config)->latency_monitor_threshold > 0;
    int64_t begun_ns = is_timed ? io_fresh_ns(shard->io) : 0;
    for (uint64_t i = 0; i < run->choice.keys_max && !reclaim_is_over(eviction, run); i++) {
        unsigned work = eviction_victim_evict(eviction, run->choice.score_min, UINT64_MAX);
        run->budget_keys -= work != 0 ? work : 1;
        if (work == 0)
            break;
        reclaim_empty_dbs(shard);
    }
    eviction_publish(eviction);
    if (is_timed)
        latency_record(shard, LATENCY_EVICTION_CYCLE,
                       (uint64_t)(io_fresh_ns(shard->io) - begun_ns) / NS_PER_MS);
}

static void reclaim_on_return(struct shard *shard, struct message *message) {
    struct eviction *eviction = CONTAINER_OF(message, struct memory_reclaim_run, message)->origin;
    struct memory_reclaim *reclaim = &eviction->reclaim;
    must(eviction->shard == shard && message == &reclaim->run.message);
    reclaim->returned_dirty = shard->engine.stats.dirty;
    if (eviction_fits(eviction, 0) || !eviction_is_allowed(eviction)) {
        reclaim->state = RECLAIM_IDLE;
    } else if (reclaim->run.budget_keys <= 0) {
        reclaim->state = RECLAIM_UNFINISHED;
        if (!eviction_is_of_server(eviction)) /* makes the event loop look at this database */
            shard->engine.databases->limited.changed_dbs |= keyspace_db_bit(eviction->db);
        atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
    } else {
        reclaim->state = reclaim->run.choice.keys_max == 0 ? RECLAIM_STUCK : RECLAIM_IDLE;
    }
    conn_suspend_end(shard, SUSPEND_RECLAIM); /* I3 */
}

/* Evicts for as long as this shard is chosen, then passes the run on. */
static void reclaim_advance(struct eviction *eviction, struct memory_reclaim_run *run) {
    struct shard *shard = eviction->shard;
    while (!reclaim_is_over(eviction, run)) {
        run->choice = eviction_victim_choose(eviction);
        if (run->choice.keys_max == 0)
            break;
        if (run->choice.shard != shard->index) {
            shard_send(shard, run->choice.shard, &run->message);
            return;
        }
        /* The shards that no longer offer a move may have freed enough since the total was read. */
        if (ranking_store(eviction) != NULL)
            eviction_publish(eviction);
        reclaim_evict(eviction, run);
    }
    run->message.run = reclaim_on_return;
    if (run->origin == eviction)
        reclaim_on_return(shard, &run->message);
    else
        shard_send(shard, run->origin->shard->index, &run->message);
}

/* This shard's state for the limit of `other`. The shard must have made an offer for that limit. */
static struct eviction *reclaim_own_state(struct shard *shard, const struct eviction *other) {
    struct eviction *own =
        eviction_is_of_server(other) ? shard->eviction : &other->shared->shards[shard->index];
    must(own->shard == shard);
    return own;
}

static void reclaim_on_arrival(struct shard *shard, struct message *message) {
    struct memory_reclaim_run *run = CONTAINER_OF(message, struct memory_reclaim_run, message);
    struct eviction *eviction = reclaim_own_state(shard, run->origin);
    reclaim_evict(eviction, run);
    reclaim_advance(eviction, run);
}

struct offer_request {
    struct message message;
    const struct eviction *origin;
};

static void reclaim_on_offer_request(struct shard *shard, struct message *message) {
    struct offer_request *request = CONTAINER_OF(message, struct offer_request, message);
    struct eviction *eviction = reclaim_own_state(shard, request->origin);
    mem_free(request);
    eviction_publish(eviction);
}

/* Under LFU and allkeys-auto, the score of an unused key rises, but a sleeping shard's offer does not. Busy shards
 * would then lose their new keys first. So the first run of each period asks the sleeping ones for new offers. */
static void reclaim_request_offers(struct eviction *eviction) {
    struct server *server = eviction->shard->server;
    const struct evict_rules *rules = eviction->rules;
    bool is_auto = rules->policy == EVICT_ALLKEYS_AUTO;
    if (!is_auto && !evict_policy_is_lfu(rules->policy))
        return;
    unsigned period = is_auto ? rules->model_clock / RECLAIM_OFFER_MODEL_TICKS
                              : (unsigned)(rules->now_ms / RECLAIM_OFFER_MS);
    unsigned last = atomic_load_explicit(&eviction->shared->offer_period, memory_order_relaxed);
    if (last - period <= 1 || /* this shard's clock may be slightly behind */
        !atomic_compare_exchange_strong(&eviction->shared->offer_period, &last, period))
        return;
    for (unsigned i = 0; i < server->shard_count; i++) {
        const struct eviction_offer *offer = &eviction_of_shard(eviction, i)->offer;
        if (baton_is_held(&server->shards[i]->baton) ||
            atomic_load_explicit(&offer->keys, memory_order_relaxed) == 0)
            continue;
        struct offer_request *request = mem_alloc(sizeof *request);
        *request = (struct offer_request){.message.run = reclaim_on_offer_request, .origin = eviction};
        shard_send(eviction->shard, i, &request->message);
    }
}

static void reclaim_begin(struct eviction *eviction) {
    struct memory_reclaim *reclaim = &eviction->reclaim;
    dcheck(reclaim->state != RECLAIM_RUNNING && reclaim->state != RECLAIM_LATE); /* I1 */
    reclaim->run = (struct memory_reclaim_run){
        .message.run = reclaim_on_arrival,
        .origin = eviction,
        .budget_keys = reclaim_next_budget(eviction),
    };
    reclaim->state = RECLAIM_RUNNING;
    reclaim->started_ms = eviction->shard->host.now_ms;
    eviction_publish(eviction);
    reclaim_request_offers(eviction);
    if (eviction_must_keep_values(eviction))
        shard_send(eviction->shard, eviction->shard->index, &reclaim->run.message);
    else
        reclaim_advance(eviction, &reclaim->run);
    int64_t used = eviction->published_bytes;
    eviction->growth = (struct eviction_growth){.start_bytes = used, .last_bytes = used};
}

bool memory_reclaim_start(struct eviction *eviction) {
    const struct memory_reclaim *reclaim = &eviction->reclaim;
    bool may_start =
        reclaim->state == RECLAIM_IDLE ||
        (reclaim->state == RECLAIM_STUCK && reclaim->started_ms != eviction->shard->host.now_ms); /* I1 */
    if (!may_start || !(eviction_is_possible(eviction) || eviction_victim_exists(eviction)))
        return false;
    reclaim_begin(eviction);
    return true;
}

void memory_reclaim_unstick(struct eviction *eviction) {
    if (eviction->reclaim.state == RECLAIM_STUCK)
        eviction->reclaim.state = RECLAIM_IDLE;
}

void memory_reclaim_continue(struct eviction *eviction) {
    if (UNLIKELY(eviction->reclaim.state == RECLAIM_UNFINISHED))
        reclaim_begin(eviction);
}

static bool reclaim_is_active(const struct memory_reclaim *reclaim) {
    return reclaim->state == RECLAIM_RUNNING || reclaim->state == RECLAIM_UNFINISHED;
}

ATTR_LINK_INLINE bool memory_reclaim_allows_fast_path(struct eviction *eviction) {
    return reclaim_is_active(&eviction->reclaim) ? eviction_has_headroom(eviction, 0)
                                                 : eviction_fits(eviction, 0);
}

bool memory_reclaim_allows_growth(struct eviction *eviction) {
    if (LIKELY(eviction_fits(eviction, 0)) || !eviction_is_allowed(eviction))
        return true;
    (void)memory_reclaim_start(eviction);
    return !reclaim_is_active(&eviction->reclaim) || !eviction_is_behind(eviction);
}

bool memory_reclaim_must_wait(struct eviction *eviction, struct conn *conn, const struct command *command,
                              bool may_grow) {
    struct memory_reclaim *reclaim = &eviction->reclaim;
    if (eviction_fits(eviction, 0) || !eviction_is_allowed(eviction) || busy_is_any(eviction->shard->server))
        return false;
    (void)memory_reclaim_start(eviction);
    bool is_observer = (shard_conn_of(conn)->can_receive_pushes && !conn_is_in_short_pipeline(conn)) ||
                       command->scope == SCOPE_NODE || command->scope == SCOPE_ALL;
    bool is_first_wait = reclaim->state == RECLAIM_RUNNING &&
                         shard_conn_of(conn)->reclaim_command != conn->activity.commands + 1;
    if (!reclaim_is_active(reclaim) ||
        !((is_observer && is_first_wait) || (may_grow && eviction_is_behind(eviction))))
        return false;
    shard_conn_of(conn)->reclaim_command = conn->activity.commands + 1;
    conn_suspend(conn, SUSPEND_RECLAIM);
    return true;
}

void memory_reclaim_tick(struct eviction *eviction) {
    struct shard *shard = eviction->shard;
    reclaim_empty_dbs(shard);
    struct memory_reclaim *reclaim = &eviction->reclaim;
    int64_t waited_ms = shard->host.now_ms - reclaim->started_ms;
    if (reclaim->state != RECLAIM_RUNNING || (waited_ms < RECLAIM_WAIT_MS && !busy_is_any(shard->server)))
        return;
    reclaim->state = RECLAIM_LATE;
    conn_suspend_end(shard, SUSPEND_RECLAIM); /* I3 */
}
