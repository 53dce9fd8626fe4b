/* workload_cache.c: skewed writes and cross-shard transactions in a small cache whose limit and policy change. Half of
 * the time, database 1 has its own. No write may be refused or wait for ever. It evicts any key, so it runs alone. */
#include "test/sim/harness/harness.h"

enum { CACHE_BYTES = 600 * 1000, CACHE_KEYS = 100, CACHE_PIPELINE_MAX = 12 };

static void cache_configure(struct client *c) {
    static const char *const policies[] = {"auto", "auto", "lru", "lfu", "random"};
    const char *policy = policies[client_pick(c, COUNT_OF(policies))];
    unsigned tenacity = client_pick(c, 2) * 100;
    unsigned own_bytes = client_pick(c, 2) * (CACHE_BYTES + client_pick(c, CACHE_BYTES));
    unsigned bytes =
        (unsigned)c->harness->node.server->base_bytes + CACHE_BYTES + client_pick(c, CACHE_BYTES);
    char own[64], total[16];
    snprintf(own, sizeof own, "1 %u allkeys-%s", own_bytes, policies[client_pick(c, COUNT_OF(policies))]);
    snprintf(total, sizeof total, "%u", bytes + own_bytes);
    client_command(c, "CONFIG SET maxmemory-policy allkeys-%s maxmemory-eviction-tenacity %u", policy,
                   tenacity);
    client_put(c, 6, (const char *[]){"CONFIG", "SET", "maxmemory", total, "db-maxmemory", own});
}

static void cache_command(struct client *c) {
    const char *own = c->harness->keys[c->role % HARNESS_KEYS],
               *any = c->harness->keys[client_pick(c, HARNESS_KEYS)];
    unsigned n = client_pick(c, CACHE_KEYS);
    switch (client_pick(c, 16)) {
    case 0: client_command(c, "SETRANGE %s%u 56000 x", any, n); return; /* over 64 KiB may be refused */
    case 1:
    case 2: client_command(c, "COPY %s%u %scopy%u REPLACE", own, n, any, n); return;
    case 3: client_command(c, "MSET %ssmall%u 1 %ssmall%u 2", own, n, any, n); return;
    case 4: client_command(c, "SELECT %u", n % 2); return;
    case 5: client_command(c, "%s", n < 5 ? "FLUSHDB" : n < 8 ? "SWAPDB 0 1" : "DBSIZE"); return;
    case 6: client_command(c, "STRLEN %s%u", any, n); return;
    case 7: client_command(c, "RM 0 MATCH *%u COUNT %u", n % 10, 1 + n); return;
    default: client_command(c, "SETRANGE %s%u 8000 x", own, n); return;
    }
}

static void cache_request(struct client *c) {
    if (client_pick(c, 30) == 0)
        cache_configure(c);
    for (unsigned count = 1 + client_pick(c, CACHE_PIPELINE_MAX); count > 0; count--)
        cache_command(c);
}

static void cache_check(struct client *c) {
    for (unsigned i = 0; i < c->got; i++) {
        struct bytes reply = client_reply(c, i);
        if (reply.ptr[0] == '-')
            harness_fail(c->harness, "a cache refused a command: %.*s", (int)reply.len, reply.ptr);
    }
}

const struct workload workload_cache = {
    .name = "cache",
    .clients_min = 1,
    .clients_max = 4,
    .may_disconnect = true,
    .on_connect = cache_configure,
    .request = cache_request,
    .check = cache_check,
};
