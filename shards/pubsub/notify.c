/* notify.c: turns a keyspace event into messages on the channels that notify-keyspace-events enables.
 *
 * With `notify-keyspace-events KEA`, `SET a 1` publishes "set" on __keyspace@0__:a, and "a" on __keyevent@0__:set. The
 * key's owner looks both channels up in the subscriber index. It sends the event once to each shard that may have
 * subscribers, and that shard builds the messages. Events for one shard are *collected* into one batch where possible.
 * The messages that a transaction publishes travel in the same batches, so that they keep their order with its events.
 *
 *   I1  Collected events are sent before any other message of this shard, and before the shard writes to a socket.
 *   I2  collected[i] is a batch exactly if i is in collected_for.
 *
 * Events cannot be collected for a whole iteration, because each must be sent before its command's reply. */
#include "shards/pubsub/notify.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/base/shard_set.h"
#include "core/command/command_id.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/monitoring.h"
#include "core/exec/field_event.h"
#include "net/conn.h"
#include "shards/pubsub/embargo.h"
#include "shards/pubsub/event_order.h"
#include "shards/pubsub/publish_txn.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/receipt.h"
#include "shards/request/inflight/undo_log.h"
#include "shards/runtime/message.h"
#include "shards/runtime/server.h"

enum { NOTIFY_KEEP_BYTES = 4096, NOTIFY_BATCH_BYTES_MAX = 16 << 10 };

/* The header of a record in a batch. The key and the fields of an event follow it, or the channel and the payload of a
 * transaction's message. */
struct notify_event {
    const char *name; /* constant text; NULL: a message */
    size_t key_len;
    size_t fields_len;
    int db;
    enum topic_kind kind;    /* for a message: channel or shard channel */
    struct push_cause cause; /* the command that has caused it */
    struct event_order_rank rank;
    struct embargo_write write; /* of a change that no command has asked for; else all zero */
};

/* The events for one shard. */
struct notify_batch {
    struct message message;
    struct message *then; /* runs after the events; may be NULL */
    struct receipt *receipt;
    size_t len;
    char events[];
};

/* A record that waits for its turn. */
struct notify_queued {
    struct event_order_item item;
    struct receipt *receipt;
    struct notify_event header;
    char text[];
};

/* Maps an event class to its notify-keyspace-events flag. */
static unsigned notify_flag(unsigned event_class) {
    switch ((enum event_class)event_class) {
    case EVENT_GENERIC: return CONFIG_NOTIFY_GENERIC;
#define TYPE(id, ...)                                                                                        \
    case EVENT_##id: return CONFIG_NOTIFY_##id;
#include "core/types/types.def"
    case EVENT_MODULE: return CONFIG_NOTIFY_MODULE;
    case EVENT_EXPIRED: return CONFIG_NOTIFY_EXPIRED;
    case EVENT_EVICTED: return CONFIG_NOTIFY_EVICTED;
    case EVENT_NEW: return CONFIG_NOTIFY_NEW;
    case EVENT_KEY_MISS: return CONFIG_NOTIFY_KEY_MISS;
    case EVENT_OVERWRITTEN: return CONFIG_NOTIFY_OVERWRITTEN;
    case EVENT_TYPE_CHANGED: return CONFIG_NOTIFY_TYPE_CHANGED;
    }
    return 0;
}

/* The kinds of channel, in the order of delivery. In a template, K stands for the key, L for its length, E for the
 * event, F for all fields and I for one field. */
static const struct notify_channel {
    unsigned flag;
    const char *prefix;  /* followed by the database */
    const char *suffix;  /* template */
    const char *payload; /* template */
} notify_channels[] = {
    {CONFIG_NOTIFY_KEYSPACE, "__keyspace@", "K", "E"},
    {CONFIG_NOTIFY_KEYEVENT, "__keyevent@", "E", "K"},
    {CONFIG_NOTIFY_SUBKEYSPACE, "__subkeyspace@", "K", "E|F"},
    {CONFIG_NOTIFY_SUBKEYEVENT, "__subkeyevent@", "E", "L:K|F"},
    {CONFIG_NOTIFY_SUBKEYSPACE_ITEM, "__subkeyspaceitem@", "K\nI", "E"},
    {CONFIG_NOTIFY_SUBKEYSPACE_EVENT, "__subkeyspaceevent@", "E|K", "F"},
};

static void notify_expand(struct buf *text, const char *template, const struct key_event *e,
                          struct bytes field) {
    char number[NUM_INT_TEXT_MAX];
    for (; *template; template++)
        switch (*template) {
        case 'K': buf_put_bytes(text, e->key); break;
        case 'L': buf_put(text, number, num_from_uint(number, e->key.len)); break;
        case 'E': buf_put_bytes(text, bytes_cstr(e->name)); break;
        case 'F': buf_put_bytes(text, e->fields); break;
        case 'I': buf_put_bytes(text, field); break;
        default: buf_put_char(text, *template);
        }
}

/* Handles the event's message on one channel. With `found`, adds the shards that may have subscribers to that set. If
 * `found` is NULL, delivers the message to this shard's subscribers. */
static void notify_message(struct shard *shard, const struct notify_channel *channel,
                           const struct key_event *e, struct bytes field, struct shard_set *found) {
    struct buf *text = &shard->pubsub->notify_text;
    char db[NUM_INT_TEXT_MAX];
    buf_put_bytes(text, bytes_cstr(channel->prefix));
    buf_put(text, db, num_from_int(db, e->db));
    BUF_PUT_LIT(text, "__:");
    notify_expand(text, channel->suffix, e, field);
    if (found) {
        struct shard_set more = {{0}};
        pubsub_find_shards(shard, command_get(COMMAND_PUBLISH), buf_bytes(text), &more);
        for (unsigned w = 0; w < SHARD_SET_WORDS; w++)
            found->words[w] |= more.words[w];
    } else {
        size_t at = text->len;
        notify_expand(text, channel->payload, e, field);
        pubsub_deliver(shard, TOPIC_CHANNELS, bytes_of(text->ptr, at),
                       bytes_of(text->ptr + at, text->len - at));
    }
    buf_clear(text, NOTIFY_KEEP_BYTES);
}

/* Calls notify_message for each message of the event. */
static void notify_messages(struct shard *shard, const struct key_event *e, struct shard_set *found) {
    unsigned wanted = config_monitoring(shard->engine.config)->notify_keyspace_events;
    if (e->fields.len == 0)
        wanted &= ~(unsigned)CONFIG_NOTIFY_SUBKEY_CHANNELS;
    for (const struct notify_channel *c = notify_channels; c < notify_channels + COUNT_OF(notify_channels);
         c++) {
        if (!(wanted & c->flag))
            continue;
        if (c->flag != CONFIG_NOTIFY_SUBKEYSPACE_ITEM)
            notify_message(shard, c, e, BYTES_NONE, found);
        /* A key with a newline is skipped, because the name of this channel would be ambiguous. */
        else if (e->key.len == 0 || !memchr(e->key.ptr, '\n', e->key.len))
            for (struct bytes rest = e->fields; rest.len > 0;)
                notify_message(shard, c, e, field_event_next_name(&rest), found);
    }
}

static void notify_deliver(struct shard *shard, const struct key_event *e) {
    shard->pubsub->skips_ports = config_basalt(shard->engine.config)->shard_ports &&
                                 shard_of_key(shard->server, e->key) != shard->index;
    shard->pubsub->event = e->name;
    notify_messages(shard, e, NULL);
    shard->pubsub->event = NULL;
    shard->pubsub->skips_ports = false;
}

/* Delivers a record. `text` is its key or channel, and `rest` its fields or payload. */
static void notify_deliver_record(struct shard *shard, const struct notify_event *header, struct bytes text,
                                  struct bytes rest) {
    struct run run;
    run_enter(&shard->run, &run);
    run.cause = header->cause;
    shard->pubsub->subject = (struct embargo_subject){
        header->rank.cause.conn_id != 0 ? header->rank.cause : header->cause, header->write};
    if (header->name != NULL)
        notify_deliver(
            shard, &(struct key_event){.db = header->db, .name = header->name, .key = text, .fields = rest});
    else
        (void)pubsub_deliver(shard, header->kind, text, rest);
    shard->pubsub->subject = (struct embargo_subject){};
    run_leave(&shard->run, &run);
}

static void notify_deliver_queued(struct shard *shard, struct event_order_item *item) {
    struct notify_queued *queued = CONTAINER_OF(item, struct notify_queued, item);
    const struct notify_event *header = &queued->header;
    notify_deliver_record(shard, header, bytes_of(queued->text, header->key_len),
                          bytes_of(queued->text + header->key_len, header->fields_len));
    receipt_sign(shard, queued->receipt);
    mem_free(queued);
}

/* Like notify_deliver_record, but queues a copy if the record's turn has not come. The caller signs the receipt. */
static void notify_accept(struct shard *shard, const struct notify_event *header, struct bytes text,
                          struct bytes rest, struct receipt *receipt) {
    if (!event_order_must_wait(shard->event_order, &header->rank)) {
        notify_deliver_record(shard, header, text, rest);
        return;
    }
    struct notify_queued *queued = mem_alloc_uncounted(sizeof *queued + text.len + rest.len);
    *queued = (struct notify_queued){.item = {.rank = header->rank, .deliver = notify_deliver_queued},
                                     .receipt = receipt_retain(receipt),
                                     .header = *header};
    (void)bytes_copy_short(bytes_copy_short(queued->text, text), rest);
    event_order_add(shard, &queued->item);
}

static void notify_arrive(struct shard *shard, struct message *message) {
    struct notify_batch *batch = CONTAINER_OF(message, struct notify_batch, message);
    for (size_t at = 0; at < batch->len;) {
        struct notify_event header;
        memcpy(&header, batch->events + at, sizeof header);
        struct bytes text = bytes_of(batch->events + at + sizeof header, header.key_len);
        notify_accept(shard, &header, text, bytes_of(text.ptr + text.len, header.fields_len), batch->receipt);
        at += sizeof header + header.key_len + header.fields_len;
    }
    receipt_sign(shard, batch->receipt);
    struct message *then = batch->then;
    mem_free(batch);
    if (then != NULL)
        then->run(shard, then);
}

static void notify_send_collected(struct shard *shard) {
    struct pubsub *pubsub = shard->pubsub;
    struct shard_set set = pubsub->collected_for;
    shard->outbox.send_collected = NULL;
    pubsub->collected_for = (struct shard_set){{0}};
    SHARD_SET_FOR_EACH (to, &set) {
        shard_send(shard, to, &pubsub->collected[to]->message);
        pubsub->collected[to] = NULL; /* I2 */
    }
}

/* Returns the batch for shard `to`, with room for `more_bytes`. */
static struct notify_batch *notify_get_batch(struct shard *shard, unsigned to, size_t more_bytes) {
    struct pubsub *pubsub = shard->pubsub;
    if (pubsub->collected == NULL)
        pubsub->collected = mem_zalloc(shard->server->shard_count * sizeof(struct notify_batch *));
    struct notify_batch *batch = pubsub->collected[to];
    size_t len = batch ? batch->len : 0;
    struct receipt *receipt = batch ? batch->receipt : NULL;
    size_t bytes = sizeof *batch + len + more_bytes;
    if (batch == NULL || bytes > mem_usable(batch))
        batch = pubsub->collected[to] = mem_realloc_uncounted(batch, bytes + len);
    *batch = (struct notify_batch){.message.run = notify_arrive, .receipt = receipt, .len = len};
    shard_set_add(&pubsub->collected_for, to);
    shard->outbox.send_collected = notify_send_collected; /* I1 */
    return batch;
}

static void notify_put(struct notify_batch *batch, struct bytes text) {
    if (text.len)
        memcpy(batch->events + batch->len, text.ptr, text.len);
    batch->len += text.len;
}

/* Appends a record to the batch for shard `to`. Returns true if the batch is now full, and should be sent. */
static bool notify_collect(struct shard *shard, unsigned to, const struct notify_event *header,
                           struct bytes text, struct bytes rest, struct receipt *receipt) {
    struct notify_batch *batch = notify_get_batch(shard, to, sizeof *header + text.len + rest.len);
    if (batch->receipt == NULL)
        batch->receipt = receipt_retain(receipt);
    notify_put(batch, bytes_of(header, sizeof *header));
    notify_put(batch, text);
    notify_put(batch, rest);
    return batch->len >= NOTIFY_BATCH_BYTES_MAX;
}

/* Completes the header, and passes the record to these shards, of which there is at least one. Returns true if a batch
 * is full. */
static bool notify_distribute(struct shard *shard, const struct shard_set *shards,
                              struct notify_event *header, struct bytes text, struct bytes rest) {
    header->cause = shard_get_cause(shard);
    header->key_len = text.len;
    header->fields_len = rest.len;
    struct receipt *receipt = receipt_issue(shard, header->cause);
    bool delivers_all = shard_stops_all(shard);
    const struct shard_set *stopped = shard->run->serving_shards;
    bool is_full = false;
    SHARD_SET_FOR_EACH (to, shards) {
        if (to != shard->index && !delivers_all && (stopped == NULL || !shard_set_has(stopped, to))) {
            is_full |= notify_collect(shard, to, header, text, rest, receipt);
            continue;
        }
        notify_accept(shard->server->shards[to], header, text, rest, receipt);
        receipt_sign(shard->server->shards[to], receipt_retain(receipt));
    }
    receipt_release(shard, receipt);
    return is_full;
}

/* The rank of what the running command causes, without a key. */
static struct event_order_rank notify_rank(const struct shard *shard) {
    const struct run *run = shard->run;
    if (run->waker.conn_id != 0)
        return (struct event_order_rank){.cause = run->waker, .is_pipelined = run->is_waker_pipelined};
    struct push_cause cause = shard_get_cause(shard);
    bool is_pipelined = run->request != NULL && (run->request->flags & REQUEST_IS_PIPELINED);
    return (struct event_order_rank){.cause = cause, .is_pipelined = is_pipelined && cause.conn_id != 0};
}

void notify_publish_message(struct shard *shard, const struct shard_set *shards, enum topic_kind kind,
                            struct bytes channel, struct bytes payload) {
    struct notify_event header = {.kind = kind, .rank.cause = shard_get_cause(shard)};
    if (!shard_set_is_empty(shards) && notify_distribute(shard, shards, &header, channel, payload))
        shard_send_collected(shard);
}

void notify_collect_last(struct shard *shard, unsigned to, struct message *message) {
    notify_get_batch(shard, to, 0)->then = message;
}

void notify_begin_batch(struct shard *shard) {
    shard->pubsub->is_collecting = true;
}

void notify_end_batch(struct shard *shard) {
    shard->pubsub->is_collecting = false;
    shard_send_collected(shard); /* I1 */
}

/* Publishes an event that has passed the filter. */
static void notify_publish(struct shard *shard, const struct key_event *event) {
    struct shard_set subscribed = {{0}};
    notify_messages(shard, event, &subscribed);
    notify_pace_note_sent(&shard->pubsub->pace, &subscribed);
    if (shard_set_is_empty(&subscribed))
        return;
    /* These are no changes that the command has asked for, so they have no place among those of its connection. */
    bool is_incidental = event->event_class == EVENT_EXPIRED || event->event_class == EVENT_EVICTED ||
                         event->event_class == EVENT_KEY_MISS;
    struct notify_event header = {.name = event->name, .db = event->db};
    if (!is_incidental)
        header.rank = notify_rank(shard);
    if (header.rank.cause.conn_id == 0 && event->event_class != EVENT_KEY_MISS)
        header.write = embargo_name_write(shard);
    uint64_t hash = keyhash_hash(event->key, shard->engine.hash_seed);
    header.rank.key_id = hash;
    bool is_full = notify_distribute(shard, &subscribed, &header, event->key, event->fields);
    receipt_note_key(shard, hash);
    if (is_full || !shard->pubsub->is_collecting)
        shard_send_collected(shard);
}

/* The header of a record in undo->messages, which waits until its script commits. The channel and the payload of a
 * message follow it, or the key and the fields of an event. */
struct held_message {
    const struct command *command; /* NULL: an event */
    const char *event;
    unsigned event_class;
    int db;
    size_t first_len;
    size_t text_len;
    uint64_t receivers; /* of a message: what PUBLISH has replied */
};

void notify_hold_message(struct undo *undo, const struct command *command, struct bytes channel,
                         struct bytes payload, uint64_t receivers) {
    struct held_message m = {
        .command = command, .first_len = channel.len, .text_len = payload.len, .receivers = receivers};
    buf_put(&undo->messages, &m, sizeof m);
    buf_put_bytes(&undo->messages, channel);
    buf_put_bytes(&undo->messages, payload);
}

static void notify_hold_event(struct undo *undo, const struct key_event *e) {
    struct held_message m = {.event = e->name,
                             .event_class = e->event_class,
                             .db = e->db,
                             .first_len = e->key.len,
                             .text_len = e->fields.len};
    buf_put(&undo->messages, &m, sizeof m);
    buf_put_bytes(&undo->messages, e->key);
    buf_put_bytes(&undo->messages, e->fields);
}

bool notify_has_same_receivers(const struct undo *undo) {
    struct shard_set missed = {{0}};
    struct held_message m;
    for (size_t at = 0; at < undo->messages.len; at += sizeof m + m.first_len + m.text_len) {
        memcpy(&m, undo->messages.ptr + at, sizeof m);
        struct bytes channel = bytes_of(undo->messages.ptr + at + sizeof m, m.first_len);
        if (m.command && publish_txn_count(undo->x, m.command, channel, &missed) != m.receivers)
            return false;
    }
    return shard_set_is_empty(&missed);
}

void notify_release_held(const struct undo *undo) {
    const struct shard *shard = undo->x->host;
    for (size_t at = 0; at < undo->messages.len;) {
        struct held_message m;
        memcpy(&m, undo->messages.ptr + at, sizeof m);
        struct bytes first = bytes_of(undo->messages.ptr + at + sizeof m, m.first_len);
        struct bytes text = bytes_of(first.ptr + first.len, m.text_len);
        bool is_message = m.command != NULL && m.command->scope == SCOPE_SUBSCRIBERS;
        if (is_message && shard->server->gossip)
            shard->server->hooks->publish_to_cluster(undo->x->host, m.command, first, text,
                                                     shard_get_cause(shard));
        if (is_message)
            publish_txn_send(undo->x, m.command, first, text);
        else if (m.command == NULL)
            notify_publish(
                undo->x->host,
                &(struct key_event){
                    .db = m.db, .event_class = m.event_class, .name = m.event, .key = first, .fields = text});
        at += sizeof m + m.first_len + m.text_len;
    }
}

/* engine_ops.on_event */
static void notify_on_event(void *ctx, const struct key_event *event) {
    struct shard *shard = ctx;
    unsigned wanted = config_monitoring(shard->engine.config)->notify_keyspace_events;
    if (!(wanted & notify_flag(event->event_class)) || shard->engine.is_replaying)
        return;
    if (UNLIKELY(shard->run->undo != NULL))
        notify_hold_event(shard->run->undo, event);
    else
        notify_publish(shard, event);
}

void notify_configure(struct shard *shard) {
    unsigned wanted = config_monitoring(shard->engine.config)->notify_keyspace_events;
    unsigned channels = CONFIG_NOTIFY_KEYSPACE | CONFIG_NOTIFY_KEYEVENT | CONFIG_NOTIFY_SUBKEY_CHANNELS;
    bool is_on = (wanted & channels) && (wanted & ~channels);
    shard->engine.ops.on_event = is_on ? notify_on_event : NULL;
}
