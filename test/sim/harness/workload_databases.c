/* workload_databases.c: MSET, FLUSHDB and SWAPDB on databases 3 and 4. Readers must see all keys or none. */
#include "test/sim/harness/harness.h"

enum databases_op {
    DATABASES_COUNT,
    DATABASES_KEYS,
    DATABASES_MGET,
    DATABASES_RANDOM,
    DATABASES_SET,
    DATABASES_OTHER
};

struct databases_client {
    enum databases_op op;
};

static void databases_connect(struct client *c) {
    client_command(c, "SELECT %u", 3 + c->role % 2);
}

static void databases_request(struct client *c) {
    struct databases_client *own = c->own;
    char keys[HARNESS_KEYS][HARNESS_KEY_MAX];
    unsigned n = client_pick(c, 1000);
    for (unsigned k = 0; k < HARNESS_KEYS; k++)
        harness_key(c->harness, "d", k, keys[k]);
    own->op = client_pick(c, 6);
    switch (own->op) {
    case DATABASES_COUNT: client_command(c, "DBSIZE"); return;
    case DATABASES_KEYS: client_command(c, "KEYS *"); return;
    case DATABASES_MGET: client_command(c, "MGET %s %s %s %s", keys[0], keys[1], keys[2], keys[3]); return;
    case DATABASES_RANDOM: client_command(c, "RANDOMKEY"); return;
    case DATABASES_SET:
        client_command(c, "MSET %s %u %s %u %s %u %s %u", keys[0], n, keys[1], n, keys[2], n, keys[3], n);
        return;
    case DATABASES_OTHER:
        if (client_pick(c, 3) == 0)
            client_command(c, "%s%s", c->harness->workload_count == 1 ? "FLUSHALL" : "FLUSHDB",
                           client_pick(c, 2) ? " ASYNC" : "");
        else if (client_pick(c, 2))
            client_command(c, "SWAPDB 3 4");
        else
            client_command(c, "COPY %s %s DB %u REPLACE", keys[n % 4], keys[n % 4], 5 + n % 2);
        return;
    }
}

static void databases_check(struct client *c) {
    const struct databases_client *own = c->own;
    struct bytes reply = client_reply(c, 0);
    int64_t first = 0;
    switch (own->op) {
    case DATABASES_COUNT:
    case DATABASES_KEYS: {
        bool is_none = reply.len == 4 && reply.ptr[1] == '0';
        bool is_all = reply.len >= 4 && reply.ptr[1] == '0' + HARNESS_KEYS && reply.ptr[2] == '\r';
        if (!is_none && !is_all)
            harness_fail(c->harness, "a part of a database: %.*s", (int)reply.len, reply.ptr);
        return;
    }
    case DATABASES_MGET:
        for (unsigned k = 0; k < HARNESS_KEYS; k++) {
            int64_t value = client_number(c, client_element(c, reply, k));
            if (k > 0 && value != first)
                harness_fail(c->harness, "a torn MGET of a database: %.*s", (int)reply.len, reply.ptr);
            first = value;
        }
        return;
    case DATABASES_RANDOM:
    case DATABASES_SET:
    case DATABASES_OTHER:
        if (reply.ptr[0] == '-')
            harness_fail(c->harness, "an error: %.*s", (int)reply.len, reply.ptr);
        return;
    }
}

const struct workload workload_databases = {
    .name = "databases",
    .client_bytes = sizeof(struct databases_client),
    .clients_min = 2,
    .clients_max = 5,
    .may_disconnect = true,
    .on_connect = databases_connect,
    .request = databases_request,
    .check = databases_check,
};
