/* info_request.c: brings the published statistics up to date for a command.
 *
 * The command itself publishes the sleeping shards that have changed. A shard that is awake is asked to publish between
 * two of its messages. All waiting commands share that message, so a shard publishes at most once per pass over its
 * inbox, however many clients send INFO.
 *
 * Writes get their replication offset in a later round (repl_round.c). If a published write has none yet, a command
 * that shows the offset also waits for a round, which it shares in the same way (repl_offset.h).
 *
 *   I1  A shard has at most one ask outstanding.
 *   I2  An ask serves only the commands that began before it was sent, and so follows the messages that they must see.
 *   I3  An ask takes no key lock. It would wait for a slow transaction, and all later commands of the shard with it.
 *
 * INFO includes every command that had been answered when it began, but outside MULTI it is not one point of the
 * serial order: it may count the key of a concurrent RENAME twice or not at all. While a shard is stalled, it waits.
 * The kernel walks all threads for the CPU times, so INFO without arguments reuses those and the resident size for
 * 100 ms. */
#include "shards/server/admin/info_request.h"

#include "core/base/mem.h"
#include "shards/execute/owner/lock_wait.h"
#include "shards/replication/primary/repl_offset.h"
#include "shards/request/commit/effect_log.h"
#include "shards/request/inflight/deferred.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/server/admin/info_publish.h"
#include "shards/storage/compression/compression_estimate.h"

/* The message that asks one shard to publish. */
struct info_ask {
    struct message message;
    uint64_t ticket; /* the last one that had been issued when the message was sent */
};

/* A waiting command. */
struct info_request {
    struct message message;
    struct link link; /* in info_requests.waiting */
    struct repl_offset_waiter offset;
    struct compression_estimate_waiter estimate;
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
    all->asks = mem_zalloc(server->shard_count * sizeof *all->asks);
}

void info_request_deinit(struct server *server) {
    mem_free(server->info_requests->asks);
}

static void request_put_reply(struct shard *shard, const struct info_request *r,
                              const struct request *command, struct resp_out *out) {
    struct info info;
    info_read(shard, r->query, &info);
    if (r->query.needs_estimate)
        info.compression_estimate_bytes =
            compression_estimate_saved_bytes(shard, info.sum.figures.entry_bytes);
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

/* Replies with `error` and frees the command. Any shard may do so. */
static void request_refuse(struct shard *shard, struct info_request *r, struct bytes error) {
    lock_wait_refuse(shard, &r->deferred->request, error);
    deferred_free(r->deferred);
    mem_free(r);
}

static bool request_on_return_while_busy(struct shard *shard, struct message *message,
                                         const struct message_busy *busy) {
    struct info_request *r = CONTAINER_OF(message, struct info_request, message);
    if (!lock_wait_may_refuse(shard, &r->deferred->request))
        return false;
    request_refuse(shard, r, busy->error);
    return true;
}

static void request_return(struct shard *shard, struct info_request *r) {
    r->message.run = request_on_return;
    r->message.run_while_busy = request_on_return_while_busy;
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

static void request_on_offset(struct shard *shard, struct repl_offset_waiter *waiter) {
    info_publish_node(shard);
    request_return(shard, CONTAINER_OF(waiter, struct info_request, offset));
}

/* ---- the estimate of compression ---- */

/* Returns the bytes of all entries if the command must wait for a survey of them, and otherwise 0. */
static uint64_t request_bytes_to_survey(struct shard *shard, struct info_query query) {
    struct info_shared *shared = shard->server->info;
    if (!query.needs_estimate)
        return 0;
    pthread_mutex_lock(&shared->mutex);
    uint64_t bytes = shared->sum.figures.entry_bytes;
    pthread_mutex_unlock(&shared->mutex);
    return compression_estimate_is_due(shard, bytes) ? bytes : 0;
}

static void request_on_estimate(struct shard *shard, struct compression_estimate_waiter *waiter) {
    request_return(shard, CONTAINER_OF(waiter, struct info_request, estimate));
}

/* Takes a command for which all shards have published. No command needs both a round and an estimate. */
static void request_continue(struct shard *shard, struct info_request *r) {
    uint64_t survey_bytes = request_bytes_to_survey(shard, r->query);
    if (survey_bytes != 0) {
        r->estimate.on_ready = request_on_estimate;
        compression_estimate_await(shard, survey_bytes, &r->estimate);
    } else if (request_needs_round(shard->server, r->query)) {
        r->offset.on_current = request_on_offset;
        repl_offset_await(shard, &r->offset);
    } else {
        request_return(shard, r);
    }
}

/* ---- shards that are awake ---- */

/* A busy shard cannot publish, so the commands that wait for it get -BUSY. The ask is postponed if one must wait. */
static bool ask_while_busy(struct shard *shard, [[maybe_unused]] struct message *message,
                           const struct message_busy *busy) {
    struct info_requests *all = shard->server->info_requests;
    struct link refused;
    bool is_needed = false;
    link_init_head(&refused);
    pthread_mutex_lock(&all->mutex);
    LINK_FOR_EACH_SAFE (struct info_request, r, &all->waiting, link) {
        if (!shard_set_has(&r->missing, shard->index))
            continue;
        if (lock_wait_may_refuse(shard, &r->deferred->request)) {
            link_remove(&r->link);
            link_push_back(&refused, &r->link);
        } else {
            is_needed = true;
        }
    }
    if (!is_needed)
        shard_set_remove(&all->asked, shard->index);
    pthread_mutex_unlock(&all->mutex);
    LINK_POP_EACH (struct info_request, r, &refused, link)
        request_refuse(shard, r, busy->error);
    return !is_needed;
}

static void ask_send(struct shard *shard, unsigned to, struct info_ask *ask) {
    ask->message.run_while_busy = ask_while_busy;
    shard_send(shard, to, &ask->message);
}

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
        ask_send(shard, shard->index, ask);
    LINK_POP_EACH (struct info_request, r, &served, link)
        request_continue(shard, r);
}

static void ask_on_arrival(struct shard *shard, struct message *message) {
    shard->engine.counters[COUNTER_stats_messages]++;
    info_publish(shard); /* I3 */
    ask_finish(shard, CONTAINER_OF(message, struct info_ask, message));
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
        ask_send(shard, s, &all->asks[s]);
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
    if (x->is_nested || (shard_set_is_empty(&r.missing) && !request_needs_round(server, query) &&
                         request_bytes_to_survey(shard, query) == 0)) {
        request_put_reply(shard, &r, shard->run->request, x->out);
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
