/* workload_expiry.c: a token with a short TTL is renamed across shards, so it expires before, during and after
 * transactions. It is never duplicated and keeps its value and TTL. */
#include "test/sim/harness/harness.h"

enum expiry_op { EXPIRY_COUNT, EXPIRY_SET, EXPIRY_RENAME, EXPIRY_MGET, EXPIRY_TTL };

enum { EXPIRY_MS_MAX = 8 };

struct expiry_client {
    enum expiry_op op;
    bool is_none; /* client 0, the only creator, saw no token */
};

/* Client 0 creates a token only if none exists. */
static enum expiry_op expiry_choose(struct client *c, const struct expiry_client *own) {
    if (c->role == 0)
        return own->is_none ? EXPIRY_SET : EXPIRY_COUNT;
    return (enum expiry_op[]){EXPIRY_COUNT, EXPIRY_RENAME, EXPIRY_RENAME, EXPIRY_MGET,
                              EXPIRY_TTL}[client_pick(c, 5)];
}

static void expiry_request(struct client *c) {
    struct expiry_client *own = c->own;
    char keys[HARNESS_KEYS][HARNESS_KEY_MAX];
    for (unsigned k = 0; k < HARNESS_KEYS; k++)
        harness_key(c->harness, "e", k, keys[k]);
    unsigned from = client_pick(c, HARNESS_KEYS), to = client_pick(c, HARNESS_KEYS);
    own->op = expiry_choose(c, own);
    own->is_none = false;
    switch (own->op) {
    case EXPIRY_COUNT: client_command(c, "EXISTS %s %s %s %s", keys[0], keys[1], keys[2], keys[3]); return;
    case EXPIRY_SET:
        client_command(c, "SET %s 77 PX %u", keys[from], 1 + client_pick(c, EXPIRY_MS_MAX));
        return;
    case EXPIRY_RENAME:
        client_command(c, "%s %s %s", from % 2 ? "RENAME" : "RENAMENX", keys[from], keys[to]);
        return;
    case EXPIRY_MGET: client_command(c, "MGET %s %s %s %s", keys[0], keys[1], keys[2], keys[3]); return;
    case EXPIRY_TTL: client_command(c, "PTTL %s", keys[from]); return;
    }
}

static void expiry_check(struct client *c) {
    struct expiry_client *own = c->own;
    int64_t count = 0;
    switch (own->op) {
    case EXPIRY_SET:
    case EXPIRY_RENAME: return;
    case EXPIRY_COUNT:
        count = client_number(c, client_reply(c, 0));
        own->is_none = count == 0;
        break;
    case EXPIRY_MGET:
        for (unsigned k = 0; k < HARNESS_KEYS; k++) {
            int64_t value = client_number(c, client_element(c, client_reply(c, 0), k));
            if (value != CLIENT_NULL && value != 77)
                harness_fail(c->harness, "the token has another value: %lld", (long long)value);
            count += value == 77;
        }
        break;
    case EXPIRY_TTL: {
        int64_t ttl = client_number(c, client_reply(c, 0));
        if (ttl == -1)
            harness_fail(c->harness, "the token lost its TTL");
        return;
    }
    }
    if (count > 1)
        harness_fail(c->harness, "%lld tokens", (long long)count);
}

const struct workload workload_expiry = {
    .name = "expiry",
    .client_bytes = sizeof(struct expiry_client),
    .clients_min = 2,
    .clients_max = 5,
    .request = expiry_request,
    .check = expiry_check,
};
