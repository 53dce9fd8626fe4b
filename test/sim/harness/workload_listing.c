/* workload_listing.c: KEYS, and a SCAN that needs one call, show one moment of the serial order.
 *
 * The database has LISTING_KEYS keys with consecutive numbers. One client moves that window a step at a time: with
 * RENAME, with a script that computes the names, or by flushing or swapping the database. Every reader must see one
 * whole window, from between the last step acknowledged before its request and the last one sent before its reply. */
#include "test/sim/harness/harness.h"

#include <stdlib.h>

enum {
    LISTING_KEYS = 40,
    LISTING_STEPS_MAX = 6,
    LISTING_FILLERS = 600, /* other keys, so that KEYS takes many steps */
};

static const char move_script[] = "redis.call('del','l'..ARGV[1])\treturn\tredis.call('set','l'..ARGV[2],1)";

/* Each is the number of the first key. It is 0 before the first step, which creates the keys. */
struct listing {
    unsigned sent, acknowledged;
};

struct listing_client {
    unsigned floor;
    bool is_scan;
};

static void listing_connect(struct client *c) {
    client_command(c, "SELECT 9");
}

static void put_window(struct client *c, unsigned first) {
    client_command(c, "FLUSHDB");
    for (unsigned n = first; n < first + LISTING_KEYS; n++)
        client_command(c, "SET l%u 1", n);
    for (unsigned n = 0; n < LISTING_FILLERS; n += 4)
        client_command(c, "MSET f%u 1 f%u 1 f%u 1 f%u 1", n, n + 1, n + 2, n + 3);
}

static void put_step(struct client *c, unsigned first) {
    unsigned gone = first - 1, added = gone + LISTING_KEYS;
    unsigned style = first == 1 ? 0 : client_pick(c, 32);
    if (style >= 10) {
        client_command(c, "RENAME l%u l%u", gone, added);
        return;
    }
    if (style >= 2) {
        client_command(c, "EVAL %s 1 l%u %u %u", move_script, gone, gone, added);
        return;
    }
    client_command(c, "MULTI");
    client_command(c, "SELECT %u", 9 + style);
    put_window(c, first);
    client_command(c, "SWAPDB 9 %u", 9 + style);
    client_command(c, "SELECT 9");
    client_command(c, "EXEC");
}

static void listing_request(struct client *c) {
    struct listing *listing = c->shared;
    struct listing_client *own = c->own;
    if (c->role == 0) {
        for (unsigned steps = 1 + client_pick(c, LISTING_STEPS_MAX); steps > 0; steps--)
            put_step(c, ++listing->sent);
        return;
    }
    *own = (struct listing_client){.floor = listing->acknowledged, .is_scan = client_pick(c, 3) == 0};
    if (own->is_scan)
        client_command(c, "SCAN 0 MATCH l* COUNT %u", 2 * LISTING_FILLERS);
    else
        client_command(c, "KEYS l*");
}

/* The number of the first key, or -1 unless the keys are one whole window. */
static int64_t find_window(struct client *c, struct bytes keys) {
    int64_t numbers[LISTING_KEYS], first = INT64_MAX;
    long count = strtol(keys.ptr + 1, NULL, 10);
    if (count != LISTING_KEYS)
        return count == 0 ? 0 : -1;
    for (unsigned i = 0; i < LISTING_KEYS; i++) {
        struct bytes key = client_element(c, keys, i);
        numbers[i] = strtol((const char *)memchr(key.ptr, 'l', key.len) + 1, NULL, 10);
        first = MIN_OF(first, numbers[i]);
    }
    uint64_t seen = 0;
    for (unsigned i = 0; i < LISTING_KEYS; i++)
        seen |= UINT64_C(1) << MIN_OF(numbers[i] - first, LISTING_KEYS);
    return seen == (UINT64_C(1) << LISTING_KEYS) - 1 ? first : -1;
}

static void listing_check(struct client *c) {
    struct listing *listing = c->shared;
    const struct listing_client *own = c->own;
    if (c->role == 0) {
        listing->acknowledged = listing->sent;
        return;
    }
    struct bytes reply = client_reply(c, 0);
    if (own->is_scan && client_number(c, client_element(c, reply, 0)) != 0)
        harness_fail(c->harness, "SCAN needs another call");
    int64_t first = find_window(c, own->is_scan ? client_element(c, reply, 1) : reply);
    if (first < own->floor || first > listing->sent)
        harness_fail(c->harness, "no window from %u to %u: %.*s", own->floor, listing->sent, (int)reply.len,
                     reply.ptr);
}

const struct workload workload_listing = {
    .name = "listing",
    .shared_bytes = sizeof(struct listing),
    .client_bytes = sizeof(struct listing_client),
    .clients_min = 2,
    .clients_max = 6,
    .on_connect = listing_connect,
    .request = listing_request,
    .check = listing_check,
};
