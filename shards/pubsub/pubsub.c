/* pubsub.c: the subscriptions of one shard's connections, and the delivery of messages to them.
 *
 * A subscriber may be on any shard, and a publisher on any other. Sending each message to all shards would make PUBLISH
 * slower with every core. So each shard stores the subscriptions of its own connections, and a shared index
 * (subscriber_index.h) tells a publisher which shards have any. A *topic* is a channel, a pattern, a shard channel or a
 * tracking prefix.
 *
 *   SUBSCRIBE news, on shard 1               PUBLISH news hello, later, on shard 0
 *   1. pin: adds `news` to the index         1. finds shard 1 in the index, and sends the command there
 *   2. announce: waits until every shard     2. shard 1 encodes the message once, and copies it to each subscriber
 *      has answered a scatter-gather         3. shard 0 sums the receiver counts of all shards, and replies
 *   3. subscribes, unpins and replies
 *
 * Without the first two steps, a subscriber could see a gap. Suppose that the last subscriber leaves while message 1 is
 * in transit, so that message 2 skips this shard. A new client subscribes, and receives message 1 and then message 3.
 * The announcement prevents this. A shard answers it between two pushes of its outbox, so every message that the shard
 * has routed earlier arrives before its answer, and no later message skips this shard. A topic that is announced
 * already needs no new announcement.
 *
 * RESP2 and RESP3 messages differ only in their first byte, so one encoding serves both. Subscribers share a long
 * payload as a reference-counted blob.
 *
 *   I1  The subscriber index counts a topic for this shard exactly while the topic has local subscribers or pins.
 *   I2  A topic's home (pubsub.h) counts the same shards as the index. It is updated under a mutex and not by message,
 *       so a global transaction, which does not process the inboxes, reads current counts.
 *   I3  client_class is CONFIG_CLASS_PUBSUB exactly while the connection has a subscription.
 *   I4  is_announced is set only if the topic has been in the index continuously since all shards acknowledged it.
 *
 * A lone SUBSCRIBE to a new channel costs two messages per shard. Delivering during the announcement could cause the
 * gap, and delaying PUBLISH meanwhile would make a channel's publishers wait for a slow command on any shard. */
#include "shards/pubsub/pubsub.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/ds/glob.h"
#include "core/resp/resp_write.h"
#include "shards/pubsub/embargo.h"
#include "shards/pubsub/receipt.h"
#include "shards/pubsub/subscriber_index.h"
#include "shards/pubsub/topics.h"
#include "shards/request/slots/slot_stats.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard_loads.h"

enum {
    PUBSUB_KEEP_BYTES = 64 * 1024,
    SKIP_LOG_INTERVAL_MS = 60 * 1000,
};

void pubsub_init(struct pubsub *pubsub) {
    *pubsub = (struct pubsub){.mutex = PTHREAD_MUTEX_INITIALIZER, .home_mutex = PTHREAD_MUTEX_INITIALIZER};
    link_init_head(&pubsub->announcing);
    link_init_head(&pubsub->unannounced);
    link_init_head(&pubsub->waiting_changes);
    for (int kind = 0; kind < TOPIC_KINDS; kind++) {
        topics_init(&pubsub->of[kind], (enum topic_kind)kind);
        topics_init(&pubsub->home[kind], (enum topic_kind)kind);
    }
}

void pubsub_deinit(struct pubsub *pubsub) {
    for (int kind = 0; kind < TOPIC_KINDS; kind++) {
        topics_deinit(&pubsub->of[kind]);
        topics_deinit(&pubsub->home[kind]);
    }
    buf_deinit(&pubsub->text);
    buf_deinit(&pubsub->notify_text);
    mem_free(pubsub->collected);
}

/* ---- topics of the whole server ---- */

/* Adds one shard to the topic's count on its home, or removes one. Any thread. */
static void pubsub_count_shard(const struct shard *home_shard, enum topic_kind kind,
                               const struct topic *local, bool is_added) {
    struct pubsub *home = home_shard->pubsub;
    pthread_mutex_lock(&home->home_mutex);
    struct topic *topic = topics_get(&home->home[kind], topic_name(local), local->node.hash);
    must(is_added || topic->shards != 0);
    topic->shards += is_added ? 1 : UINT32_MAX;
    if (topic->shards == (is_added ? 1 : 0))
        atomic_fetch_add(&home_shard->server->subscribers->topic_counts[kind], is_added ? 1 : UINT32_MAX);
    topics_release(&home->home[kind], topic);
    pthread_mutex_unlock(&home->home_mutex);
}

uint32_t pubsub_count_topics(const struct server *server, enum topic_kind kind) {
    return atomic_load(&server->subscribers->topic_counts[kind]);
}

/* Registers or unregisters this shard for the topic, in the index and on the topic's home. */
static void pubsub_set_registered(struct shard *shard, enum topic_kind kind, struct topic *topic,
                                  bool is_added) {
    struct server *server = shard->server;
    uint64_t hash = topic->node.hash;
    dcheck(topic->count + topic->pins == (is_added ? 1u : 0u)); /* I1 */
    dcheck(!topic->is_announced);                               /* I4 */
    if (is_added)
        subscriber_index_add(server->subscribers, kind, topic_name(topic), shard->index); /* I1 */
    else
        subscriber_index_remove(server->subscribers, kind, topic_name(topic), shard->index);
    unsigned home = (unsigned)(hash >> 32) % server->shard_count;
    pubsub_count_shard(server->shards[home], kind, topic, is_added); /* I2 */
}

/* ---- subscriptions ---- */

/* Updates the client class. Tracking prefixes do not count as subscriptions. */
static void pubsub_note_change(struct shard *shard, struct conn *conn) {
    atomic_fetch_add(&shard->server->loads->subscriptions, 1);
    bool was_subscribed = conn_is_subscribed(conn);
    bool is_subscribed = topics_count(conn, TOPIC_CHANNELS) || topics_count(conn, TOPIC_PATTERNS) ||
                         topics_count(conn, TOPIC_SHARD_CHANNELS);
    if (was_subscribed == is_subscribed)
        return;
    conn->client_class = is_subscribed ? CONFIG_CLASS_PUBSUB : CONFIG_CLASS_NORMAL; /* I3 */
    shard_conn_of(conn)->can_receive_pushes = is_subscribed || shard_conn_of(conn)->tracking != NULL;
    shard->pubsub->clients += is_subscribed ? 1 : UINT32_MAX;
}

bool pubsub_pin(struct shard *shard, enum topic_kind kind, struct bytes name) {
    pthread_mutex_lock(&shard->pubsub->mutex);
    struct topic *topic =
        topics_get(&shard->pubsub->of[kind], name, keyhash_hash(name, shard->engine.hash_seed));
    pthread_mutex_unlock(&shard->pubsub->mutex);
    if (topic->pins++ == 0 && topic->count == 0)
        pubsub_set_registered(shard, kind, topic, true); /* I1 */
    return topic->is_announced;
}

/* Unregisters and releases the topic if it has no subscribers or pins. */
static void pubsub_release_if_unused(struct shard *shard, enum topic_kind kind, struct topic *topic) {
    if (topic->count != 0 || topic->pins != 0)
        return;
    topic->is_announced = false; /* I4 */
    pubsub_set_registered(shard, kind, topic, false);
    pthread_mutex_lock(&shard->pubsub->mutex);
    topics_release(&shard->pubsub->of[kind], topic);
    pthread_mutex_unlock(&shard->pubsub->mutex);
}

void pubsub_unpin(struct shard *shard, enum topic_kind kind, struct bytes name) {
    struct topic *topic =
        topics_find(&shard->pubsub->of[kind], name, keyhash_hash(name, shard->engine.hash_seed));
    must(topic != NULL && topic->pins != 0);
    topic->pins--;
    topic->is_announced = true; /* I4 */
    pubsub_release_if_unused(shard, kind, topic);
}

void pubsub_subscribe(struct shard *shard, struct conn *conn, enum topic_kind kind, struct bytes name) {
    struct topics *topics = &shard->pubsub->of[kind];
    uint64_t hash = keyhash_hash(name, shard->engine.hash_seed);
    pthread_mutex_lock(&shard->pubsub->mutex);
    struct topic *topic = topics_get(topics, name, hash);
    bool is_added = topics_subscribe(topics, topic, conn);
    pthread_mutex_unlock(&shard->pubsub->mutex);
    if (!is_added)
        return;
    if (topic->count == 1 && topic->pins == 0)
        pubsub_set_registered(shard, kind, topic, true);
    pubsub_note_change(shard, conn);
}

void pubsub_unsubscribe(struct shard *shard, struct conn *conn, enum topic_kind kind, struct bytes name) {
    struct topics *topics = &shard->pubsub->of[kind];
    uint64_t hash = keyhash_hash(name, shard->engine.hash_seed);
    struct topic *topic = topics_find(topics, name, hash);
    pthread_mutex_lock(&shard->pubsub->mutex);
    bool is_removed = topic && topics_unsubscribe(topics, topic, conn);
    pthread_mutex_unlock(&shard->pubsub->mutex);
    if (!is_removed)
        return;
    pubsub_note_change(shard, conn);
    pubsub_release_if_unused(shard, kind, topic);
}

void pubsub_unsubscribe_kind(struct shard *shard, struct conn *conn, enum topic_kind kind) {
    while (topics_count(conn, kind)) {
        const struct topic *last = topics_at(conn, kind, topics_count(conn, kind) - 1);
        pubsub_unsubscribe(shard, conn, kind, topic_name(last));
    }
}

void pubsub_unsubscribe_all(struct conn *conn) {
    for (int kind = 0; kind < TOPIC_KINDS; kind++)
        pubsub_unsubscribe_kind(conn->host->ctx, conn, (enum topic_kind)kind);
    topics_free_subscriptions(conn);
}

/* Unsubscribes the last subscriber of a shard channel, and sends it `sunsubscribe`. May free the topic. */
static void pubsub_drop_last_subscriber(struct shard *shard, const struct topic *topic) {
    struct conn *conn = topic->subscribers[topic->count - 1].conn;
    struct resp_out out;
    resp_out_init(&out, &shard->pubsub->text, conn->proto);
    resp_push(&out, 3);
    resp_bulk_cstr(&out, "sunsubscribe");
    resp_bulk(&out, topic_name(topic));
    resp_int(&out, topics_count(conn, TOPIC_SHARD_CHANNELS) - 1);
    conn_push(conn, buf_bytes(out.buf));
    buf_clear(out.buf, PUBSUB_KEEP_BYTES);
    pubsub_unsubscribe(shard, conn, TOPIC_SHARD_CHANNELS, topic_name(topic));
}

void pubsub_drop_foreign_channels(struct shard *shard) {
    const struct link *all = &shard->pubsub->of[TOPIC_SHARD_CHANNELS].all;
    LINK_FOR_EACH_SAFE (const struct topic, topic, all, link) {
        unsigned slot = keyhash_slot(topic_name(topic));
        if (cluster_view_holds(slots_view(shard), slot) && !slot_set_has(&shard->slots->reassigned, slot))
            continue;
        for (uint32_t left = topic->count; left > 0; left--)
            pubsub_drop_last_subscriber(shard, topic);
    }
    shard->slots->reassigned = (struct slot_set){0};
}

/* ---- messages ---- */

unsigned pubsub_find_shards(const struct shard *shard, const struct command *command, struct bytes channel,
                            struct shard_set *shards_out) {
    return subscriber_index_find(shard->server->subscribers, pubsub_kind(command), channel, shards_out);
}

/* True if the patterns need more than command-work-limit for this channel. Each candidate searches the name, and copies
 * it if it matches. Without `is_exact`, each is assumed to pass over all of it. The homes are asked, and not this
 * shard's own subscriptions, so that all shards come to the same result. */
static bool exceeds_work_limit(const struct shard *shard, struct bytes channel, bool is_exact) {
    struct budget limit = budget_fixed(exec_engine_work_max(&shard->engine) / TOPICS_BYTE_WORK);
    for (unsigned i = 0; i < shard->server->shard_count && !budget_has_ended(&limit); i++) {
        struct pubsub *home = shard->server->shards[i]->pubsub;
        pthread_mutex_lock(&home->home_mutex);
        struct topics_candidates candidates = topics_candidates_of(&home->home[TOPIC_PATTERNS], channel);
        for (const struct topic *topic;
             budget_has_left(&limit) && (topic = topics_next_candidate(&candidates)) != NULL;)
            if (!is_exact || glob_match_spending(topic_name(topic), channel, GLOB_CASE, &limit))
                budget_charge(&limit, (int64_t)channel.len);
        pthread_mutex_unlock(&home->home_mutex);
    }
    return budget_has_ended(&limit);
}

static bool is_too_long_for_patterns(const struct shard *shard, struct bytes channel) {
    return UNLIKELY(channel.len > TOPICS_SHORT_CHANNEL_BYTES) && exceeds_work_limit(shard, channel, false) &&
           exceeds_work_limit(shard, channel, true);
}

bool pubsub_check_channel(struct exec *x, const struct command *command, struct bytes channel) {
    if (pubsub_kind(command) != TOPIC_CHANNELS || !is_too_long_for_patterns(x->host, channel) ||
        exec_is_replay(x))
        return true;
    resp_error(x->out, BYTES_LIT("ERR the channel name is too long for the number of subscribed patterns; "
                                 "shorten it, or raise command-work-limit"));
    return false;
}

static void log_skipped_patterns(struct shard *shard, struct bytes channel) {
    if (shard->host.now_ms < shard->pubsub->next_skip_log_ms)
        return;
    shard->pubsub->next_skip_log_ms = shard->host.now_ms + SKIP_LOG_INTERVAL_MS;
    logger_log(
        &shard->server->logger, LOGLEVEL_WARNING,
        "Pattern subscribers have missed a message, because its channel name of %zu bytes is too long for "
        "the number of patterns. Use shorter key and channel names, or raise command-work-limit.",
        channel.len);
}

static uint64_t pubsub_count_locked(const struct pubsub *pubsub, const struct command *command,
                                    struct bytes channel, uint64_t hash) {
    enum topic_kind kind = pubsub_kind(command);
    const struct topic *topic = topics_find(&pubsub->of[kind], channel, hash);
    uint64_t count = topic ? topic->count : 0;
    const struct topics *patterns = &pubsub->of[TOPIC_PATTERNS];
    if (kind != TOPIC_CHANNELS || patterns->subscribers == 0 || command->scope != SCOPE_SUBSCRIBERS)
        return count;
    struct topics_candidates candidates = topics_candidates_of(patterns, channel);
    for (const struct topic *pattern; (pattern = topics_next_candidate(&candidates)) != NULL;) {
        if (pattern->count && glob_match(topic_name(pattern), channel, GLOB_CASE))
            count += pattern->count;
    }
    return count;
}

uint64_t pubsub_count(const struct shard *shard, const struct command *command, struct bytes channel) {
    uint64_t hash = keyhash_hash(channel, shard->server->hash_seed);
    pthread_mutex_lock(&shard->pubsub->mutex);
    uint64_t count = pubsub_count_locked(shard->pubsub, command, channel, hash);
    pthread_mutex_unlock(&shard->pubsub->mutex);
    return count;
}

const struct topic *pubsub_find_channel(const struct shard *shard, struct bytes channel) {
    return topics_find(&shard->pubsub->of[TOPIC_CHANNELS], channel,
                       keyhash_hash(channel, shard->server->hash_seed));
}

/* Completes the message that `out` has begun, and copies it to each subscriber of the topic, with the first byte that
 * the subscriber's RESP version needs. */
static void pubsub_send(struct shard *shard, const struct topic *topic, struct resp_out *out,
                        struct bytes message) {
    struct buf *text = out->buf;
    if (LIKELY(message.len < BLOB_SHARE_MIN_BYTES)) {
        resp_bulk(out, message);
    } else {
        struct blob *blob = shard_find_arg_blob(shard, message);
        blob = blob ? blob_retain(blob) : blob_new_copy(message);
        resp_bulk_ref(out, blob, bytes_of(blob->data, message.len));
        blob_release(blob);
    }
    for (uint32_t i = 0; i < topic->count; i++) {
        struct conn *conn = topic->subscribers[i].conn;
        if (UNLIKELY(shard->pubsub->skips_ports) && conn->is_shard_port)
            continue;
        text->ptr[0] = (char)(conn->proto >= 3 ? RESP_PUSH : RESP_ARRAY);
        if (UNLIKELY(shard->has_lsns))
            embargo_impose(shard, conn, shard->pubsub->subject);
        if (!shard_push(shard, conn, buf_span_all(text)))
            /* Keep later pushes behind this one, so that all subscribers see one order. */
            reply_order_fence(&conn->order);
        if (UNLIKELY(shard->pubsub->event != NULL))
            notify_pace_note_delivered(shard, conn, shard->pubsub->event);
    }
    buf_clear(text, PUBSUB_KEEP_BYTES);
}

/* Delivers a message to the subscribers of all patterns that match the channel, and adds their number to *receivers. */
static void pubsub_match(struct shard *shard, struct bytes channel, struct bytes message,
                         struct resp_out *out, uint64_t *receivers) {
    const struct topics *patterns = &shard->pubsub->of[TOPIC_PATTERNS];
    if (patterns->subscribers == 0)
        return;
    if (is_too_long_for_patterns(shard, channel)) {
        log_skipped_patterns(shard, channel);
        return;
    }
    struct topics_candidates candidates = topics_candidates_of(patterns, channel);
    for (const struct topic *pattern; (pattern = topics_next_candidate(&candidates)) != NULL;) {
        if (pattern->count == 0 || !glob_match(topic_name(pattern), channel, GLOB_CASE))
            continue;
        resp_push(out, 4);
        resp_bulk_cstr(out, "pmessage");
        resp_bulk(out, topic_name(pattern));
        resp_bulk(out, channel);
        pubsub_send(shard, pattern, out, message);
        *receivers += pattern->count;
    }
}

uint64_t pubsub_deliver(struct shard *shard, enum topic_kind kind, struct bytes channel,
                        struct bytes message) {
    struct pubsub *pubsub = shard->pubsub;
    uint64_t hash = keyhash_hash(channel, shard->engine.hash_seed);
    const struct topic *topic = topics_find(&pubsub->of[kind], channel, hash);
    uint64_t receivers = 0;
    struct resp_out out;
    resp_out_init(&out, &pubsub->text, 3);
    if (topic && topic->count) {
        resp_push(&out, 3);
        resp_bulk_cstr(&out, kind == TOPIC_SHARD_CHANNELS ? "smessage" : "message");
        resp_bulk(&out, channel);
        pubsub_send(shard, topic, &out, message);
        receivers = topic->count;
        if (kind == TOPIC_SHARD_CHANNELS && slot_stats_is_on(shard)) {
            uint64_t bytes =
                stats_command_bytes(3, (struct bytes[]){BYTES_LIT("smessage"), channel, message});
            slot_stats_add(shard, keyhash_slot(channel),
                           (struct slot_counters){.out_bytes = receivers * bytes});
        }
    }
    if (kind == TOPIC_CHANNELS)
        pubsub_match(shard, channel, message, &out, &receivers);
    return receivers;
}

struct push_cause pubsub_find_announcer(const struct shard *shard) {
    const struct request *r = shard->run->request;
    /* A single shard never sets that flag. */
    bool is_alone = r->command->scope == SCOPE_SUBSCRIBERS && !(r->flags & REQUEST_IS_PIPELINED) &&
                    !engine_has_all_keys(&shard->engine);
    return is_alone ? (struct push_cause){} : shard_get_cause(shard);
}

uint64_t pubsub_publish(struct shard *shard, enum topic_kind kind, struct bytes channel,
                        struct bytes message) {
    shard->pubsub->subject.command = pubsub_find_announcer(shard);
    uint64_t receivers = pubsub_deliver(shard, kind, channel, message);
    shard->pubsub->subject.command = (struct push_cause){};
    if (receivers != 0)
        receipt_sign(shard, receipt_issue(shard, shard_get_cause(shard)));
    return receivers;
}
