/* workload_large.c: each client stores a value that is received into a blob, and changes, moves and deletes it while
 * replies still reference it. Every reply must show the value as it was when its command ran. */
#include "test/sim/harness/harness.h"

#include <stdio.h>

enum { LARGE_BYTES = 33000, LARGE_ONE_IN = 16 };

struct large_client {
    size_t len;
    char letter;
};

static void large_request(struct client *c) {
    struct large_client *own = c->own;
    char prefix[8], from[HARNESS_KEY_MAX], to[HARNESS_KEY_MAX], value[LARGE_BYTES + 1];
    bool is_large = !c->is_slow && !c->harness->has_small_window && client_pick(c, LARGE_ONE_IN) == 0;
    *own = (struct large_client){is_large ? LARGE_BYTES : 2, (char)('a' + client_pick(c, 26))};
    memset(value, own->letter, own->len);
    value[own->len] = '\0';
    snprintf(prefix, sizeof prefix, "big%u", c->number % HARNESS_CLIENTS_MAX);
    harness_key(c->harness, prefix, client_pick(c, HARNESS_KEYS), from);
    harness_key(c->harness, prefix, client_pick(c, HARNESS_KEYS), to);
    client_put(c, 3, (const char *[]){"SET", from, value});
    client_command(c, "MGET %s %s", to, from);
    client_command(c, "SETRANGE %s 0 -", from);
    client_command(c, "RENAME %s %s", from, to);
    client_command(c, "GETDEL %s", to);
}

static void large_expect(struct client *c, struct bytes reply, char first) {
    const struct large_client *own = c->own;
    bool is_right = reply.len > own->len + 2;
    for (size_t i = 0; is_right && i < own->len; i++)
        is_right = reply.ptr[reply.len - 2 - own->len + i] == (i == 0 ? first : own->letter);
    if (!is_right)
        harness_fail(c->harness, "a value of %zu bytes has changed in a reply", own->len);
}

static void large_check(struct client *c) {
    const struct large_client *own = c->own;
    large_expect(c, client_element(c, client_reply(c, 1), 1), own->letter);
    large_expect(c, client_reply(c, 4), '-');
}

const struct workload workload_large = {
    .name = "large",
    .client_bytes = sizeof(struct large_client),
    .clients_min = 1,
    .clients_max = 2,
    .request = large_request,
    .check = large_check,
};
