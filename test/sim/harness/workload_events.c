/* workload_events.c: transactions of every kind write, publish, write and publish, with keyspace events on.
 * Pipelines and MSET do the like.
 *
 * A subscriber receives each writer's events and messages in that order. The pipelines also create and delete a key
 * that all writers share, whose events must alternate. */
#include "test/sim/harness/harness.h"

#include <stdio.h>

enum { EVENTS_SUBSCRIBERS = 2, EVENTS_CLIENTS_MAX = 4, EVENTS_STEPS = 4 };

/* Keys and channels are named ev:<role><step>. */
static const char script[] = "redis.call('set',ARGV[1],0)redis.call('publish',ARGV[2],0)"
                             "redis.call('set',ARGV[3],0)redis.call('publish',ARGV[4],0)";

struct events {
    unsigned subscribed; /* bit set */
};

struct events_client {
    unsigned next[EVENTS_CLIENTS_MAX]; /* step, per writer */
    bool has_shared_key;
};

static void events_on_connect(struct client *c) {
    if (c->role >= EVENTS_SUBSCRIBERS)
        return;
    client_command(c, "CONFIG SET notify-keyspace-events K$g");
    client_command(c, "PSUBSCRIBE *ev:*");
}

static void events_write_pipeline(struct client *c, char names[EVENTS_STEPS][HARNESS_KEY_MAX + 8]) {
    for (unsigned step = 0; step < EVENTS_STEPS; step++) {
        unsigned choice = client_pick(c, 6);
        if (choice < 2)
            client_command(c, "%s", choice == 0 ? "SETNX ev:shared 0" : "DEL ev:shared");
        if (choice == 2 && step + 1 < EVENTS_STEPS) {
            client_command(c, "MSET %s 0 %s 0", names[step], names[step + 1]);
            step++;
        } else {
            client_command(c, "%s %s 0", choice == 3 ? "PUBLISH" : "SET", names[step]);
        }
    }
}

static void events_write(struct client *c, unsigned style) {
    char names[EVENTS_STEPS][HARNESS_KEY_MAX + 8];
    for (unsigned step = 0; step < EVENTS_STEPS; step++)
        snprintf(names[step], sizeof names[step], "ev:%u%u%s", c->role, step,
                 c->harness->keys[client_pick(c, HARNESS_KEYS)]);
    if (style >= 6) {
        events_write_pipeline(c, names);
        return;
    }
    if (style < 2) { /* the second key is declared or not */
        client_command(c, "EVAL %s 2 %s %s %s %s %s %s", script, names[0], names[2 * style], names[0],
                       names[1], names[2], names[3]);
        return;
    }
    if (style == 2)
        client_command(c, "WATCH %s", names[0]);
    client_command(c, "MULTI");
    for (unsigned step = 0; step < EVENTS_STEPS; step++)
        client_command(c, "%s %s 0", step % 2 ? "PUBLISH" : "SET", names[step]);
    if (style == 3)
        client_command(c, "DBSIZE");
    client_command(c, "EXEC");
}

static void events_request(struct client *c) {
    const struct events *shared = c->shared;
    if (c->role < EVENTS_SUBSCRIBERS)
        client_command(c, "PING");
    else if (shared->subscribed == (1u << EVENTS_SUBSCRIBERS) - 1)
        events_write(c, client_pick(c, 10));
    else
        c->ops_left++;
}

static void events_check(struct client *c) {
    struct events *shared = c->shared;
    if (c->role < EVENTS_SUBSCRIBERS)
        shared->subscribed |= 1u << c->role;
}

static void events_on_message(struct client *c, struct bytes message) {
    struct events_client *own = c->own;
    struct bytes channel = client_element(c, message, 2);
    const char *name = memmem(channel.ptr, channel.len, "ev:", 3);
    if (name[3] == 's') {
        bool is_set = bytes_equal(client_element(c, message, 3), BYTES_LIT("$3\r\nset\r\n"));
        if (is_set == own->has_shared_key)
            harness_fail(c->harness, "the events of the shared key do not alternate");
        own->has_shared_key = is_set;
        return;
    }
    unsigned *next = &own->next[name[3] - '0'];
    if ((unsigned)(name[4] - '0') != *next)
        harness_fail(c->harness, "step %c of a transaction arrived instead of %u", name[4], *next);
    *next = (*next + 1) % EVENTS_STEPS;
}

const struct workload workload_events = {
    .name = "events",
    .shared_bytes = sizeof(struct events),
    .client_bytes = sizeof(struct events_client),
    .clients_min = EVENTS_SUBSCRIBERS + 1,
    .clients_max = EVENTS_CLIENTS_MAX,
    .may_receive_pushes = true,
    .on_connect = events_on_connect,
    .request = events_request,
    .check = events_check,
    .on_message = events_on_message,
};
