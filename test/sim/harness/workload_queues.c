/* workload_queues.c: producers push to lists on several shards, and as many consumers pop from all of them, blocking
 * without a timeout.
 *
 * Each element is delivered once, and in its producer's order within a list. Pushes
 * and pops are equal in number, so a missed wake-up leaves a client hanging. */
#include "test/sim/harness/harness.h"

enum { QUEUES_CLIENTS = 4, QUEUES_ELEMENTS_MAX = 1024 };

struct queues_element {
    unsigned producer;
    unsigned key;
    bool is_delivered;
};

struct queues {
    struct queues_element elements[QUEUES_ELEMENTS_MAX];
    unsigned count;
};

struct queues_client {
    int64_t next[QUEUES_CLIENTS][HARNESS_KEYS]; /* lower bound of the next element, per producer and list */
};

static void queues_push(struct client *c) {
    struct queues *shared = c->shared;
    char key[HARNESS_KEY_MAX], other[HARNESS_KEY_MAX];
    unsigned value = shared->count++;
    must(value < QUEUES_ELEMENTS_MAX);
    shared->elements[value] =
        (struct queues_element){.producer = c->role, .key = client_pick(c, HARNESS_KEYS)};
    harness_key(c->harness, "q", shared->elements[value].key, key);
    harness_key(c->harness, c->role == 0 ? "qa" : "qb", client_pick(c, HARNESS_KEYS), other);
    switch (client_pick(c, 4)) {
    case 0: client_command(c, "RPUSH %s %u", key, value); return;
    case 1:
        client_command(c, "RPUSH %s %u", other, value);
        client_command(c, "BLMOVE %s %s LEFT RIGHT 0", other, key);
        return;
    case 2:
        client_command(c, "MULTI");
        client_command(c, "DEL %s", other);
        client_command(c, "RPUSH %s %u", key, value);
        client_command(c, "EXEC");
        return;
    default:
        client_command(c, "EVAL return(redis.call('RPUSH',KEYS[1],ARGV[1])) 2 %s %s %u", key, other, value);
        return;
    }
}

static void queues_request(struct client *c) {
    char keys[HARNESS_KEYS][HARNESS_KEY_MAX];
    if (c->role % 2 == 0) {
        queues_push(c);
        return;
    }
    for (unsigned k = 0, first = client_pick(c, HARNESS_KEYS); k < HARNESS_KEYS; k++)
        harness_key(c->harness, "q", (first + k) % HARNESS_KEYS, keys[k]);
    client_command(c, "BLPOP %s %s %s %s 0", keys[0], keys[1], keys[2], keys[3]);
}

static void queues_check(struct client *c) {
    struct queues *shared = c->shared;
    struct queues_client *own = c->own;
    if (c->role % 2 == 0)
        return;
    int64_t value = client_number(c, client_element(c, client_reply(c, 0), 1));
    if (value < 0 || value >= shared->count || shared->elements[value].is_delivered) {
        harness_fail(c->harness, "element %lld was not pushed, or is delivered twice", (long long)value);
        return;
    }
    struct queues_element *element = &shared->elements[value];
    int64_t *next = &own->next[element->producer][element->key];
    if (value < *next)
        harness_fail(c->harness, "element %lld was overtaken in its list", (long long)value);
    element->is_delivered = true;
    *next = value + 1;
}

const struct workload workload_queues = {
    .name = "queues",
    .shared_bytes = sizeof(struct queues),
    .client_bytes = sizeof(struct queues_client),
    .clients_min = QUEUES_CLIENTS,
    .clients_max = QUEUES_CLIENTS,
    .request = queues_request,
    .check = queues_check,
};
