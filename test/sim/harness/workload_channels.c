/* workload_channels.c: two clients publish, and the others subscribe to the channel or to a pattern.
 *
 * Every subscriber receives every message, all in the same order, which respects pipeline order and real time. */
#include "test/sim/harness/harness.h"

enum { CHANNELS_PUBLISHERS = 2, CHANNELS_PIPELINE = 2, CHANNELS_MESSAGES_MAX = 1024 };

struct channels_message {
    unsigned publisher;
    uint64_t begun, ended; /* steps; ended is 0 until it is acknowledged */
};

struct channels {
    struct channels_message sent[CHANNELS_MESSAGES_MAX];
    unsigned sent_count;
    int64_t order[CHANNELS_MESSAGES_MAX]; /* as the fastest subscriber saw it */
    unsigned order_count;
    unsigned subscribed_count;
};

struct channels_client {
    bool is_subscribed;
    unsigned received;
    unsigned first; /* message of a publisher's pipeline */
    unsigned reply_of[CHANNELS_PIPELINE];
};

static unsigned channels_count_subscribers(const struct harness *h) {
    unsigned count = 0;
    for (unsigned i = 0; i < h->client_count; i++)
        count += h->clients[i].workload == &workload_channels;
    return count - CHANNELS_PUBLISHERS;
}

static void channels_publish(struct client *c) {
    struct channels *shared = c->shared;
    struct channels_client *own = c->own;
    own->first = shared->sent_count;
    for (unsigned i = 0; i < CHANNELS_PIPELINE; i++) {
        unsigned value = shared->sent_count++;
        must(value < CHANNELS_MESSAGES_MAX);
        shared->sent[value] = (struct channels_message){.publisher = c->role, .begun = c->begun};
        client_command(c, "PUBLISH news %u", value);
        own->reply_of[i] = c->due - 1;
    }
}

static void channels_request(struct client *c) {
    const struct channels *shared = c->shared;
    const struct channels_client *own = c->own;
    if (c->role >= CHANNELS_PUBLISHERS && own->is_subscribed) {
        c->due++; /* the next message */
    } else if (c->role >= CHANNELS_PUBLISHERS) {
        c->ops_left = (c->ops_left + 1) * CHANNELS_PUBLISHERS * CHANNELS_PIPELINE;
        client_command(c, c->role % 2 ? "PSUBSCRIBE n*" : "SUBSCRIBE news");
    } else if (shared->subscribed_count == channels_count_subscribers(c->harness)) {
        channels_publish(c);
    } else {
        c->ops_left++;
    }
}

static void channels_check_published(struct client *c) {
    struct channels *shared = c->shared;
    const struct channels_client *own = c->own;
    for (unsigned i = 0; i < CHANNELS_PIPELINE; i++) {
        struct bytes reply = client_reply(c, own->reply_of[i]);
        int64_t count = client_number(c, reply.ptr[0] == '*' ? client_element(c, reply, 1) : reply);
        if (count != shared->subscribed_count)
            harness_fail(c->harness, "PUBLISH counted %lld of %u subscribers", (long long)count,
                         shared->subscribed_count);
        shared->sent[own->first + i].ended = c->harness->step;
    }
}

/* Appends a message to the common order. */
static void channels_extend_order(struct harness *h, struct channels *shared, int64_t value) {
    const struct channels_message *message = &shared->sent[value];
    for (unsigned i = 0; i < shared->order_count; i++) {
        const struct channels_message *earlier = &shared->sent[shared->order[i]];
        if ((earlier->publisher == message->publisher && shared->order[i] >= value) ||
            (message->ended && message->ended < earlier->begun))
            harness_fail(h, "message %lld arrived after %lld", (long long)value, (long long)shared->order[i]);
    }
    shared->order[shared->order_count++] = value;
}

static void channels_check(struct client *c) {
    struct channels *shared = c->shared;
    struct channels_client *own = c->own;
    if (c->role < CHANNELS_PUBLISHERS) {
        channels_check_published(c);
        return;
    }
    if (!own->is_subscribed) {
        own->is_subscribed = true;
        shared->subscribed_count++;
        return;
    }
    int64_t value = client_number(c, client_element(c, client_reply(c, 0), 2 + c->role % 2));
    if (value < 0 || value >= shared->sent_count)
        harness_fail(c->harness, "a message that nobody published: %lld", (long long)value);
    else if (own->received == shared->order_count)
        channels_extend_order(c->harness, shared, value);
    else if (value != shared->order[own->received])
        harness_fail(c->harness, "two subscribers disagree about message number %u", own->received);
    own->received++;
}

const struct workload workload_channels = {
    .name = "channels",
    .shared_bytes = sizeof(struct channels),
    .client_bytes = sizeof(struct channels_client),
    .clients_min = CHANNELS_PUBLISHERS + 1,
    .clients_max = CHANNELS_PUBLISHERS + 3,
    .may_receive_pushes = true,
    .request = channels_request,
    .check = channels_check,
};
