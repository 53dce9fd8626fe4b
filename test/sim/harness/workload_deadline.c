/* workload_deadline.c: MULTI sets keys of several shards with one short TTL. Although each shard has its own clock,
 * another MULTI must find all of them or none. */
#include "test/sim/harness/harness.h"

static void deadline_request(struct client *c) {
    unsigned ttl_ms = 1 + client_pick(c, 2);
    bool is_write = c->role == 0 && client_pick(c, 4) == 0;
    client_command(c, "MULTI");
    for (unsigned k = 0; k < HARNESS_KEYS; k++) {
        char key[HARNESS_KEY_MAX];
        harness_key(c->harness, "ttl", k, key);
        if (is_write)
            client_command(c, "SET %s 1 PX %u", key, ttl_ms);
        else
            client_command(c, "PEXPIRETIME %s", key);
    }
    client_command(c, "EXEC");
}

static void deadline_check(struct client *c) {
    struct bytes reply = client_reply(c, c->got - 1);
    if (reply.ptr[0] == '-' && c->harness->is_disk_broken)
        return;
    for (unsigned k = 1; k < HARNESS_KEYS; k++)
        if (!bytes_equal(client_element(c, reply, k), client_element(c, reply, 0)))
            harness_fail(c->harness, "keys of one transaction expire differently: %.*s", (int)reply.len,
                         reply.ptr);
}

const struct workload workload_deadline = {
    .name = "deadline",
    .clients_min = 2,
    .clients_max = 3,
    .may_disconnect = true,
    .request = deadline_request,
    .check = deadline_check,
};
