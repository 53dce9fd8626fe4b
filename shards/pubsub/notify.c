/* notify.c: publishes an event on its keyspace and keyevent channels.
 *
 * The event is sent once per shard, and the receiving shard builds the two messages.
 *
 *   I1  Collected events are sent before any other message of this shard, and before it writes to a socket.
 *   I2  collected[i] is a batch exactly if i is in collected_for. */
#include "shards/pubsub/notify.h"

#include "core/base/mem.h"
#include "core/base/shard_set.h"
#include "net/conn.h"
#include "shards/pubsub/publish_txn.h"
#include "shards/pubsub/pubsub.h"
#include "shards/request/undo_log.h"
#include "shards/runtime/message.h"
#include "shards/runtime/server.h"

enum { NOTIFY_KEEP_BYTES = 4096, NOTIFY_BATCH_BYTES_MAX = 16 << 10 };

/* Followed by the key. */
struct notify_event {
    const char *name; /* constant text */
    size_t key_len;
    int db;
};

/* The events for one shard. */
struct notify_batch {
    struct message message;
    size_t len;
    char events[];
};

/* Maps an event class to its notify-keyspace-events flag. */
static unsigned notify_flag(unsigned event_class) {
    switch ((enum event_class)event_class) {
    case EVENT_GENERIC: return CONFIG_NOTIFY_GENERIC;
    case EVENT_STRING: return CONFIG_NOTIFY_STRING;
    case EVENT_LIST: return CONFIG_NOTIFY_LIST;
    case EVENT_SET: return CONFIG_NOTIFY_SET;
    case EVENT_HASH: return CONFIG_NOTIFY_HASH;
    case EVENT_ZSET: return CONFIG_NOTIFY_ZSET;
    case EVENT_EXPIRED: return CONFIG_NOTIFY_EXPIRED;
    case EVENT_EVICTED: return CONFIG_NOTIFY_EVICTED;
    case EVENT_STREAM: return CONFIG_NOTIFY_STREAM;
    case EVENT_NEW: return CONFIG_NOTIFY_NEW;
    case EVENT_KEY_MISS: return CONFIG_NOTIFY_KEY_MISS;
    }
    return 0;
}

/* The two channels of an event, in one buffer. */
static void notify_channels(struct buf *text, unsigned wanted, int db, struct bytes key, const char *name,
                            struct bytes *by_key_out, struct bytes *by_event_out) {
    buf_clear(text, NOTIFY_KEEP_BYTES);
    buf_printf(text, "__keyspace@%d__:", db);
    buf_put_bytes(text, key);
    size_t at = text->len;
    buf_printf(text, "__keyevent@%d__:%s", db, name);
    *by_key_out = wanted & CONFIG_NOTIFY_KEYSPACE ? bytes_of(text->ptr, at) : BYTES_NONE;
    *by_event_out = wanted & CONFIG_NOTIFY_KEYEVENT ? bytes_of(text->ptr + at, text->len - at) : BYTES_NONE;
}

static void notify_deliver(struct shard *shard, struct bytes by_key, struct bytes by_event, struct bytes key,
                           const char *name) {
    shard->pubsub->skips_ports =
        shard->engine.config->shard_ports && shard_of_key(shard->server, key) != shard->index;
    if (by_key.len)
        pubsub_deliver(shard, CONN_CHANNELS, by_key, bytes_cstr(name));
    if (by_event.len)
        pubsub_deliver(shard, CONN_CHANNELS, by_event, key);
    shard->pubsub->skips_ports = false;
}

static void notify_arrive(struct shard *shard, struct message *message) {
    struct notify_batch *batch = CONTAINER_OF(message, struct notify_batch, message);
    for (size_t at = 0; at < batch->len;) {
        struct notify_event e;
        memcpy(&e, batch->events + at, sizeof e);
        struct bytes key = bytes_of(batch->events + at + sizeof e, e.key_len);
        struct bytes by_key;
        struct bytes by_event;
        notify_channels(&shard->pubsub->notify_text, shard->engine.config->notify_keyspace_events, e.db, key,
                        e.name, &by_key, &by_event);
        notify_deliver(shard, by_key, by_event, key, e.name);
        at += sizeof e + e.key_len;
    }
    mem_free(batch);
}

static void notify_send_collected(struct shard *shard) {
    struct pubsub *pubsub = shard->pubsub;
    struct shard_set set = pubsub->collected_for;
    shard->outbox.send_collected = NULL;
    pubsub->collected_for = (struct shard_set){{0}};
    for (unsigned to = shard_set_next(&set, 0); to < SHARDS_MAX; to = shard_set_next(&set, to + 1)) {
        shard_send(shard, to, &pubsub->collected[to]->message);
        pubsub->collected[to] = NULL; /* I2 */
    }
}

/* Returns the size of the batch. */
static size_t notify_collect(struct shard *shard, unsigned to, struct notify_event e, struct bytes key) {
    struct pubsub *pubsub = shard->pubsub;
    if (pubsub->collected == NULL)
        pubsub->collected = mem_zalloc(shard->server->shard_count * sizeof(struct notify_batch *));
    struct notify_batch *batch = pubsub->collected[to];
    size_t at = batch ? batch->len : 0;
    size_t bytes = sizeof *batch + at + sizeof e + key.len;
    if (batch == NULL || bytes > mem_usable(batch))
        batch = pubsub->collected[to] = mem_realloc(batch, bytes + at);
    batch->message = (struct message){.run = notify_arrive};
    batch->len = at + sizeof e + key.len;
    memcpy(batch->events + at, &e, sizeof e);
    if (key.len)
        memcpy(batch->events + at + sizeof e, key.ptr, key.len);
    shard_set_add(&pubsub->collected_for, to);
    shard->outbox.send_collected = notify_send_collected; /* I1 */
    return batch->len;
}

void notify_begin_batch(struct shard *shard) {
    shard->pubsub->is_collecting = true;
}

void notify_end_batch(struct shard *shard) {
    shard->pubsub->is_collecting = false;
    shard_send_collected(shard); /* I1 */
}

void notify_publish(struct shard *shard, int db, struct bytes key, const char *name) {
    unsigned wanted = shard->engine.config->notify_keyspace_events;
    struct bytes by_key;
    struct bytes by_event;
    struct shard_set subscribed = {{0}};
    struct shard_set more = {{0}};
    notify_channels(&shard->pubsub->notify_text, wanted, db, key, name, &by_key, &by_event);
    if (by_key.len)
        pubsub_find_shards(shard, command_get(COMMAND_PUBLISH), by_key, &subscribed);
    if (by_event.len)
        pubsub_find_shards(shard, command_get(COMMAND_PUBLISH), by_event, &more);
    for (unsigned w = 0; w < SHARD_SET_WORDS; w++)
        subscribed.words[w] |= more.words[w];
    struct notify_event event = {.name = name, .key_len = key.len, .db = db};
    bool must_send = !shard->pubsub->is_collecting;
    for (unsigned to = shard_set_next(&subscribed, 0); to < SHARDS_MAX;
         to = shard_set_next(&subscribed, to + 1))
        if (to != shard->index)
            must_send |= notify_collect(shard, to, event, key) >= NOTIFY_BATCH_BYTES_MAX;
    if (must_send)
        shard_send_collected(shard);
    if (shard_set_has(&subscribed, shard->index))
        notify_deliver(shard, by_key, by_event, key, name);
}

/* The header of a held message, followed by the channel and payload, or by the key of an event. */
struct held_message {
    const struct command *command; /* NULL: an event */
    const char *event;
    int db;
    size_t first_len;
    size_t text_len;
};

void notify_hold_message(struct undo *undo, const struct command *command, const struct bytes *argv) {
    struct held_message m = {.command = command, .first_len = argv[1].len, .text_len = argv[2].len};
    buf_put(&undo->messages, &m, sizeof m);
    buf_put_bytes(&undo->messages, argv[1]);
    buf_put_bytes(&undo->messages, argv[2]);
}

static void notify_hold_event(struct undo *undo, int db, struct bytes key, const char *name) {
    struct held_message m = {.event = name, .db = db, .first_len = key.len};
    buf_put(&undo->messages, &m, sizeof m);
    buf_put_bytes(&undo->messages, key);
}

void notify_release_held(const struct undo *undo) {
    const struct shard *shard = undo->x->host;
    for (size_t at = 0; at < undo->messages.len;) {
        struct held_message m;
        memcpy(&m, undo->messages.ptr + at, sizeof m);
        struct bytes first = bytes_of(undo->messages.ptr + at + sizeof m, m.first_len);
        struct bytes text = bytes_of(first.ptr + first.len, m.text_len);
        if (m.command && shard->server->gossip)
            shard->server->hooks->publish_to_cluster(shard->server, m.command, first, text);
        if (m.command)
            publish_txn_send(undo->x, m.command, first, text);
        else
            notify_publish(undo->x->host, m.db, first, m.event);
        at += sizeof m + m.first_len + m.text_len;
    }
}

/* engine_ops.on_event */
static void notify_on_event(void *ctx, int db, struct bytes key, unsigned event_class, const char *name) {
    struct shard *shard = ctx;
    unsigned wanted = shard->engine.config->notify_keyspace_events;
    if (!(wanted & notify_flag(event_class)) || shard->engine.is_replaying)
        return;
    if (UNLIKELY(shard->undo != NULL))
        notify_hold_event(shard->undo, db, key, name);
    else
        notify_publish(shard, db, key, name);
}

void notify_configure(struct shard *shard) {
    unsigned wanted = shard->engine.config->notify_keyspace_events;
    unsigned channels = CONFIG_NOTIFY_KEYSPACE | CONFIG_NOTIFY_KEYEVENT;
    bool is_on = (wanted & channels) && (wanted & ~channels);
    shard->engine.ops.on_event = is_on ? notify_on_event : NULL;
}
