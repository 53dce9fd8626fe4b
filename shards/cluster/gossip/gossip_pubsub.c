/* gossip_pubsub.c: carries published messages between the shards and the bus thread, in order and in batches. Neither
 * side waits for the other: beyond QUEUE_BYTES_MAX in either direction, messages are dropped with a warning.
 *
 * A message under an embargo (embargo.h) also keeps back all later ones, which may have been published in answer to the
 * writes that it announces.
 *
 * Each PUBLISH takes the queue's mutex, which all shards share. */
#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/command/command_id.h"
#include "shards/cluster/gossip/gossip_internal.h"
#include "shards/pubsub/embargo.h"
#include "shards/pubsub/pubsub.h"
#include "shards/runtime/delivery.h"

enum {
    QUEUE_BYTES_MAX = 256 << 20,
    FORWARD_COUNT_MAX = 256, /* messages per iteration; each becomes over 2 KiB per node */
    WARNING_PERIOD_MS = 1000,
};

/* Appends a message as a record: the struct, whose pointers are ignored, followed by the channel and the payload. */
static void put_record(struct buf *records, const struct gossip_message *message) {
    buf_put(records, message, sizeof *message);
    buf_put_bytes(records, message->channel);
    buf_put_bytes(records, message->payload);
}

static struct gossip_message read_record(const struct buf *records, size_t *at) {
    struct gossip_message message;
    memcpy(&message, records->ptr + *at, sizeof message);
    message.channel.ptr = records->ptr + *at + sizeof message;
    message.payload.ptr = message.channel.ptr + message.channel.len;
    *at += sizeof message + message.channel.len + message.payload.len;
    return message;
}

/* ---- to other nodes ---- */

/* Precedes each record for other nodes. */
struct bus_embargo {
    unsigned shard;
    uint64_t number; /* 0: none */
};

static void on_embargo_lifted(struct shard *shard, uint64_t number) {
    struct gossip_host *host = shard->server->gossip;
    atomic_store(&host->lifted[shard->index], number);
    gossip_host__wake(host);
}

void gossip_host_publish(struct shard *shard, const struct command *command, struct bytes channel,
                         struct bytes payload, struct push_cause announcer) {
    struct gossip_host *host = shard->server->gossip;
    struct bus_embargo embargo = {shard->index, embargo_impose_on_bus(shard, announcer, on_embargo_lifted)};
    pthread_mutex_lock(&host->queue_mutex);
    bool is_first = host->published.len == 0;
    if (host->published.len < QUEUE_BYTES_MAX) {
        buf_put(&host->published, &embargo, sizeof embargo);
        put_record(&host->published,
                   &(struct gossip_message){command_has(command, TRAIT_SHARD_CHANNELS), channel, payload});
    } else {
        atomic_fetch_add(&host->dropped_count, 1);
    }
    pthread_mutex_unlock(&host->queue_mutex);
    if (is_first)
        gossip_host__wake(host);
}

void gossip_pubsub__forward(struct gossip_host *host) {
    pthread_mutex_lock(&host->queue_mutex);
    host->sleeping_io = host->sockets.io;
    if (host->forwarding.len == 0) {
        host->forwarding = host->published;
        host->forwarded_bytes = 0;
        buf_init(&host->published);
    }
    bool has_more = host->published.len != 0;
    pthread_mutex_unlock(&host->queue_mutex);
    for (int i = 0; i < FORWARD_COUNT_MAX && host->forwarded_bytes < host->forwarding.len; i++) {
        struct bus_embargo embargo;
        memcpy(&embargo, host->forwarding.ptr + host->forwarded_bytes, sizeof embargo);
        if (embargo.number > atomic_load(&host->lifted[embargo.shard]))
            return; /* sleeping_io has been set before this load, so the lifting wakes the thread */
        host->forwarded_bytes += sizeof embargo;
        struct gossip_message message = read_record(&host->forwarding, &host->forwarded_bytes);
        gossip_publish(host->gossip, &message);
    }
    if (host->forwarded_bytes == host->forwarding.len)
        buf_deinit(&host->forwarding);
    if (has_more || host->forwarding.len != 0)
        gossip_host__wake(host);
}

/* ---- to local subscribers ---- */

struct delivery {
    struct message message;
    struct buf records;
};

static void on_delivery(struct shard *shard, struct message *message) {
    struct delivery *delivery = CONTAINER_OF(message, struct delivery, message);
    for (size_t at = 0; at < delivery->records.len;) {
        struct gossip_message m = read_record(&delivery->records, &at);
        pubsub_deliver(shard, m.is_sharded ? TOPIC_SHARD_CHANNELS : TOPIC_CHANNELS, m.channel, m.payload);
    }
    atomic_fetch_sub(&shard->server->gossip->undelivered_bytes, delivery->records.len);
    buf_deinit(&delivery->records);
    mem_free(delivery);
}

void gossip_pubsub__deliver(void *ctx, const struct gossip_message *message) {
    struct gossip_host *host = ctx;
    struct shard_set to = {0};
    if (atomic_load(&host->undelivered_bytes) >= QUEUE_BYTES_MAX) {
        atomic_fetch_add(&host->dropped_count, 1);
        return;
    }
    pubsub_find_shards(host->server->shards[0],
                       command_get(message->is_sharded ? COMMAND_SPUBLISH : COMMAND_PUBLISH),
                       message->channel, &to);
    SHARD_SET_FOR_EACH (i, &to)
        put_record(&host->deliveries[i], message);
}

void gossip_pubsub__post(struct gossip_host *host) {
    for (unsigned i = 0; i < host->server->shard_count; i++) {
        if (host->deliveries[i].len == 0)
            continue;
        struct delivery *delivery = mem_alloc(sizeof *delivery);
        *delivery = (struct delivery){.message.run = on_delivery, .records = host->deliveries[i]};
        buf_init(&host->deliveries[i]);
        atomic_fetch_add(&host->undelivered_bytes, delivery->records.len);
        delivery_post(host->server->shards[i], &delivery->message);
    }
    if (atomic_load(&host->dropped_count) == 0 ||
        gossip_host__now_ms(host) - host->warned_ms < WARNING_PERIOD_MS)
        return;
    host->warned_ms = gossip_host__now_ms(host);
    size_t count = atomic_exchange(&host->dropped_count, 0);
    logger_log(&host->server->logger, LOGLEVEL_WARNING,
               "Dropped %zu Pub/Sub message%s, because the cluster bus cannot keep up. Publish less, or use "
               "SPUBLISH",
               count, num_plural(count));
}
