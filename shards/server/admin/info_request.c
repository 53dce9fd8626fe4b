/* info_request.c: brings the published statistics up to date for a command.
 *
 * The command itself publishes the sleeping shards that have changed. A shard that is awake is asked to publish between
 * two of its messages. All waiting commands share that message, so a shard publishes at most once per pass over its
 * inbox, however many clients send INFO.
 *
 * Writes get their replication offset in a later round (repl_round.c). If a published write has none yet, a command
 * that shows the offset also waits for a round, which it shares in the same way.
 *
 *   I1  A shard has at most one ask outstanding.
 *   I2  An ask serves only the commands that began before it was sent, and so follows the messages that they must see.
 *   I3  An ask waits for the shard's running transactions, whose lent keys are in no table. */
#include "shards/server/admin/info_request.h"

#include "core/base/mem.h"
#include "shards/request/commit/effect_log.h"
#include "shards/request/inflight/deferred.h"
#include "shards/runtime/barrier.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/server/admin/info_publish.h"

/* The message that asks one shard to publish. */
struct info_ask {
    struct message message;
    struct lock_waiter waiter;
    uint64_t ticket; /* the last one that had been issued when the message was sent */
};

/* A waiting command. */
struct info_request {
    struct message message;
    struct link link; /* in a list of struct info_requests */
    uint64_t ticket;
    struct shard_set missing; /* the shards that have yet to publish */
    struct info_query query;
    info_reply_fn *reply;
    struct deferred *deferred;
};

void info_request_init(struct server *server) {
    struct info_requests *all = server->info_requests;
    pthread_mutex_init(&all->mutex, NULL);
    link_init_head(&all->waiting);
    link_init_head(&all->in_round);
    link_init_head(&all->after_round);
    all->asks = mem_zalloc(server->shard_count * sizeof *all->asks);
}

void info_request_deinit(struct server *server) {
    mem_free(server->info_requests->asks);
}

static void request_put_reply(struct shard *shard, const struct info_request *r,
                              const struct request *command, struct resp_out *out) {
    struct info info;
    info_read(shard, r->query, &info);
    r->reply(&info, command, out);
    info_release(&info);
}

static void request_on_return(struct shard *shard, struct message *message) {
    struct info_request *r = CONTAINER_OF(message, struct info_request, message);
    shard->engine.counters[COUNTER_stats_messages]++;
    deferred_resume(r->deferred);
    request_put_reply(shard, r, &r->deferred->request, &r->deferred->out);
    deferred_reply_merged(shard, r->deferred, NULL, 0);
    mem_free(r);
}

static void request_return(struct shard *shard, struct info_request *r) {
    r->message.run = request_on_return;
    shard_send(shard, r->deferred->owner, &r->message);
}

/* ---- the replication offset ---- */

static bool request_needs_round(const struct server *server, struct info_query query) {
    struct info_shared *shared = server->info;
    if (!(query.sections & 1u << INFO_REPLICATION))
        return false;
    pthread_mutex_lock(&shared->mutex);
    bool is_behind = shared->node.replication.has_backlog &&
                     shared->sum.figures.written_round > shared->node.replication.merged_round;
    pthread_mutex_unlock(&shared->mutex);
    return is_behind;
}

static void request_on_merged(struct shard *shard) {
    struct info_requests *all = shard->server->info_requests;
    info_publish_node(shard);
    LINK_POP_EACH (struct info_request, r, &all->in_round, link)
        request_return(shard, r);
    struct link *next = link_pop_front(&all->after_round);
    if (next != NULL) /* it arrives again and starts the next round, which must not happen inside a merge */
        shard_send(shard, 0, &CONTAINER_OF(next, struct info_request, link)->message);
}

static void request_on_barrier(struct shard *shard, void *ctx ATTR_UNUSED) {
    request_on_merged(shard);
}

static void request_on_first_shard(struct shard *shard, struct message *message) {
    static const struct barrier_ops ops = {.on_done = request_on_barrier, .passing = LOCK_PASS_TO_LIST};
    struct info_requests *all = shard->server->info_requests;
    shard->engine.counters[COUNTER_stats_messages]++;
    link_push_back(&all->after_round, &CONTAINER_OF(message, struct info_request, message)->link);
    if (!link_is_empty(&all->in_round))
        return;
    link_move_all(&all->in_round, &all->after_round);
    if (!replication_collect_then(shard, request_on_merged))
        barrier_broadcast(shard, &ops, NULL); /* it follows the rounds that are running */
}

/* Takes a command for which all shards have published. */
static void request_continue(struct shard *shard, struct info_request *r) {
    if (!request_needs_round(shard->server, r->query)) {
        request_return(shard, r);
        return;
    }
    r->message.run = request_on_first_shard;
    shard_send(shard, 0, &r->message);
}

/* ---- shards that are awake ---- */

static void ask_finish(struct shard *shard, struct info_ask *ask) {
    struct info_requests *all = shard->server->info_requests;
    struct link served;
    bool has_later = false;
    link_init_head(&served);
    pthread_mutex_lock(&all->mutex);
    LINK_FOR_EACH_SAFE (struct info_request, r, &all->waiting, link) {
        if (!shard_set_has(&r->missing, shard->index))
            continue;
        has_later = r->ticket > ask->ticket;
        if (has_later) /* I2 */
            break;
        shard_set_remove(&r->missing, shard->index);
        if (shard_set_is_empty(&r->missing)) {
            link_remove(&r->link);
            link_push_back(&served, &r->link);
        }
    }
    ask->ticket = all->last_ticket;
    if (!has_later)
        shard_set_remove(&all->asked, shard->index);
    pthread_mutex_unlock(&all->mutex);
    if (has_later)
        shard_send(shard, shard->index, &ask->message);
    LINK_POP_EACH (struct info_request, r, &served, link)
        request_continue(shard, r);
}

static void ask_on_locked(struct shard *shard, struct lock_waiter *waiter) {
    key_locks_leave(&shard->locks, waiter);
    info_publish(shard);
    ask_finish(shard, CONTAINER_OF(waiter, struct info_ask, waiter));
}

static void ask_on_arrival(struct shard *shard, struct message *message) {
    struct info_ask *ask = CONTAINER_OF(message, struct info_ask, message);
    shard->engine.counters[COUNTER_stats_messages]++;
    if (key_locks_may_pass(&shard->locks, LOCK_PASS_TO_LIST)) {
        info_publish(shard);
        ask_finish(shard, ask);
        return;
    }
    ask->waiter = (struct lock_waiter){.on_ready = ask_on_locked, .passing = LOCK_PASS_TO_LIST}; /* I3 */
    key_locks_enter(&shard->locks, &ask->waiter, NULL, 0, shard->host.now_ms);
    key_locks_run_ready(shard, &shard->locks);
}

/* Takes a command, and asks its missing shards. */
static void request_wait(struct shard *shard, struct info_request *r) {
    struct info_requests *all = shard->server->info_requests;
    struct shard_set to_ask = {{0}};
    pthread_mutex_lock(&all->mutex);
    r->ticket = ++all->last_ticket;
    link_push_back(&all->waiting, &r->link);
    SHARD_SET_FOR_EACH (s, &r->missing) {
        if (shard_set_has(&all->asked, s)) /* I1 */
            continue;
        shard_set_add(&to_ask, s);
        all->asks[s].message.run = ask_on_arrival;
        all->asks[s].ticket = r->ticket;
    }
    shard_set_add_all(&all->asked, &to_ask);
    pthread_mutex_unlock(&all->mutex);
    SHARD_SET_FOR_EACH (s, &to_ask)
        shard_send(shard, s, &all->asks[s].message);
}

/* ---- the command ---- */

/* The number of shards, from shard 0 on, whose figures the query needs to be current. */
static unsigned request_shard_count(const struct shard *shard, struct info_query query) {
    unsigned of_node = 1u << INFO_SERVER | 1u << INFO_TLS | 1u << INFO_CPU | 1u << INFO_MODULES |
                       1u << INFO_CLUSTER | 1u << INFO_SENTINEL |
                       (effect_log_is_on(shard) ? 0 : 1u << INFO_REPLICATION);
    return query.sections & ~of_node ? shard->server->shard_count : 1;
}

void info_request_run(struct exec *x, struct info_query query, info_reply_fn *reply) {
    struct shard *shard = x->host;
    struct server *server = shard->server;
    struct info_request r = {.query = query, .reply = reply};
    for (unsigned s = 0, count = request_shard_count(shard, query); s < count; s++) {
        if (x->is_nested) /* the transaction holds all batons */
            info_publish(server->shards[s]);
        else if (!info_publish_try(shard, server->shards[s]))
            shard_set_add(&r.missing, s);
    }
    if (x->is_nested || (shard_set_is_empty(&r.missing) && !request_needs_round(server, query))) {
        request_put_reply(shard, &r, shard->current, x->out);
        return;
    }
    r.deferred = deferred_begin(x);
    deferred_pause(r.deferred); /* waiting is not execution time */
    struct info_request *waiting = memcpy(mem_alloc_uncounted(sizeof r), &r, sizeof r);
    if (shard_set_is_empty(&r.missing))
        request_continue(shard, waiting);
    else
        request_wait(shard, waiting);
}
