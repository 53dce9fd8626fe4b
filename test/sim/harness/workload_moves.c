/* workload_moves.c: clients with pipelines, whose connections the fast ticks of these seeds move. No command may
 * be lost, repeated or reordered, and CLIENT LIST and INFO must count each connection exactly once. */
#include "test/sim/harness/harness.h"

#include <stdlib.h>

enum { MOVES_CLIENTS_MAX = 5, MOVES_PIPELINE_MAX = 6, MOVES_SWITCH_ONE_IN = 12 };

struct moves {
    int64_t ids[MOVES_CLIENTS_MAX]; /* 0: not known yet */
};

/* Role 0 only lists the others. */
struct moves_client {
    unsigned key;
    int64_t counts[HARNESS_KEYS];
    int64_t listed_id;
    unsigned known_count; /* connections when INFO was sent */
};

static void moves_request(struct client *c) {
    const struct moves *shared = c->shared;
    struct moves_client *own = c->own;
    if (c->role == 0 && client_pick(c, 2)) {
        own->known_count = 1;
        for (unsigned i = 0; i < MOVES_CLIENTS_MAX; i++)
            own->known_count += shared->ids[i] != 0;
        client_command(c, "MULTI");
        client_command(c, "INFO clients threads");
        client_command(c, "EXEC");
        return;
    }
    if (c->role == 0) {
        own->listed_id = shared->ids[client_pick(c, MOVES_CLIENTS_MAX)];
        client_command(c, "CLIENT LIST ID %lld", (long long)own->listed_id);
        return;
    }
    if (client_pick(c, MOVES_SWITCH_ONE_IN) == 0)
        own->key = client_pick(c, HARNESS_KEYS);
    client_command(c, "CLIENT ID");
    for (unsigned count = 1 + client_pick(c, MOVES_PIPELINE_MAX); count > 0; count--)
        client_command(c, "INCR moves%u%s", c->role, c->harness->keys[own->key]);
}

static void moves_check_list(struct client *c) {
    const struct moves_client *own = c->own;
    struct bytes text = client_reply(c, 0);
    unsigned lines = 0;
    for (size_t i = 1; i < text.len; i++)
        lines += text.ptr[i] == '\n' && text.ptr[i - 1] != '\r';
    if (lines != (own->listed_id != 0))
        harness_fail(c->harness, "client %lld is listed %u times", (long long)own->listed_id, lines);
}

/* The sum of the clients of each shard in INFO threads. Unlike connected_clients, it misses a connection in transit. */
static unsigned long moves_sum_shards(struct bytes text) {
    static const char field[] = ",clients=";
    const char *at = text.ptr, *end = text.ptr + text.len;
    unsigned long sum = 0;
    while ((at = memmem(at, (size_t)(end - at), field, sizeof field - 1)) != NULL) {
        at += sizeof field - 1;
        sum += strtoul(at, NULL, 10);
    }
    return sum;
}

static void moves_check_info(struct client *c) {
    static const char field[] = "connected_clients:";
    const struct moves_client *own = c->own;
    struct bytes text = client_reply(c, 2);
    const char *line = memmem(text.ptr, text.len, field, sizeof field - 1);
    if (line == NULL || strtoul(line + sizeof field - 1, NULL, 10) < own->known_count ||
        moves_sum_shards(text) < own->known_count)
        harness_fail(c->harness, "INFO inside EXEC misses one of %u clients", own->known_count);
}

static void moves_check(struct client *c) {
    struct moves *shared = c->shared;
    struct moves_client *own = c->own;
    if (c->role == 0) {
        (c->got == 1 ? moves_check_list : moves_check_info)(c);
        return;
    }
    shared->ids[c->role] = client_number(c, client_reply(c, 0));
    for (unsigned i = 1; i < c->got; i++)
        if (client_number(c, client_reply(c, i)) != ++own->counts[own->key])
            harness_fail(c->harness, "INCR number %lld has another reply", (long long)own->counts[own->key]);
}

const struct workload workload_moves = {
    .name = "moves",
    .shared_bytes = sizeof(struct moves),
    .client_bytes = sizeof(struct moves_client),
    .clients_min = 2,
    .clients_max = MOVES_CLIENTS_MAX,
    .request = moves_request,
    .check = moves_check,
};
