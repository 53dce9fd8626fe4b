/* workload_members.c: the commands of Redis 8.12 across shards: the ZMOVE family, member TTLs and BLESS.
 *
 * Each member of the sorted sets is added in one transaction with an increment of a total, and is then only moved. So
 * their sizes add up to that total, also after a crash. A renamed set keeps its member's TTL and its mark. The other
 * writes are checked by harness_digest, on a replica and after a second recovery. */
#include "test/sim/harness/harness.h"

#define MEMBERS_DEADLINE_MS 9000000000000LL

enum members_op {
    MEMBERS_ADD,
    MEMBERS_MOVE,
    MEMBERS_COUNT,
    MEMBERS_RENAME,
    MEMBERS_EXPIRE,
    MEMBERS_OP_COUNT
};

struct members {
    unsigned added;
};

static void members_move(struct client *c, const char *from, const char *to) {
    const struct members *members = c->shared;
    unsigned member = client_pick(c, members->added + 1);
    client_command(c, "ZMOVEMEMBER mz%s mz%s MEMBERS 2 %u %u", from, to, member, member + 1);
    if (client_pick(c, 4) == 0)
        client_command(c, "BZMOVE mz%s mz%s MAX 0.001", from, to);
    else
        client_command(c, "ZMOVE mz%s mz%s MIN COUNT %u", from, to, 1 + client_pick(c, 3));
}

/* With an AOF the TTLs are long, because a member must not expire between two recoveries that are compared. */
static void members_expire(struct client *c, const char *from, const char *to) {
    unsigned ttl_ms = 1 + client_pick(c, 8) + (c->harness->options.has_aof ? 1u << 30 : 0);
    client_command(c, "SADDEX ms%s PX %u MEMBERS 2 a %u", from, ttl_ms, client_pick(c, 4));
    client_command(c, "BLESS %s ms%s NO-EVICT", client_pick(c, 2) ? "SET" : "CLEAR", from);
    client_command(c, "SMOVE ms%s ms%s %u", from, to, client_pick(c, 4));
    client_command(c, "SPERSIST ms%s MEMBERS 1 %u", to, client_pick(c, 4));
    client_command(c, "SPEXPIRE ms%s %u MEMBERS 1 %u", to, ttl_ms, client_pick(c, 4));
    client_command(c, "SUNIONSTORE munion%s ms%s ms%s", to, from, to);
}

static void members_request(struct client *c) {
    struct members *members = c->shared;
    enum members_op *op = c->own;
    const char *from = c->harness->keys[client_pick(c, HARNESS_KEYS)];
    const char *to = c->harness->keys[client_pick(c, HARNESS_KEYS)];
    switch (*op = (enum members_op)client_pick(c, MEMBERS_OP_COUNT)) {
    case MEMBERS_ADD:
        client_command(c, "MULTI");
        client_command(c, "ZADD mz%s %u %u", to, client_pick(c, 9), members->added++);
        client_command(c, "INCR members:total");
        client_command(c, "EXEC");
        break;
    case MEMBERS_COUNT:
        client_command(c, "MULTI");
        for (unsigned k = 0; k < HARNESS_KEYS; k++)
            client_command(c, "ZCARD mz%s", c->harness->keys[k]);
        client_command(c, "GET members:total");
        client_command(c, "EXEC");
        break;
    case MEMBERS_RENAME:
        client_command(c, "SADDEX mf%u%s PXAT %lld MEMBERS 1 a", c->role, from, MEMBERS_DEADLINE_MS);
        client_command(c, "BLESS SET mf%u%s NO-EVICT", c->role, from);
        client_command(c, "RENAME mf%u%s mt%u%s", c->role, from, c->role, to);
        client_command(c, "BLESS GET mt%u%s", c->role, to);
        client_command(c, "SPEXPIRETIME mt%u%s MEMBERS 1 a", c->role, to);
        break;
    case MEMBERS_MOVE: members_move(c, from, to); break;
    case MEMBERS_EXPIRE: members_expire(c, from, to); break;
    case MEMBERS_OP_COUNT: break;
    }
}

static void members_check(struct client *c) {
    const enum members_op *op = c->own;
    struct bytes last = client_reply(c, c->got - 1);
    for (unsigned i = 0; i < c->got; i++) {
        struct bytes reply = client_reply(c, i);
        if (reply.ptr[0] != '-')
            continue;
        if (!c->harness->is_disk_broken && !bytes_starts_with(reply, BYTES_LIT("-ERR no such key")))
            harness_fail(c->harness, "members: %.*s", (int)reply.len, reply.ptr);
        return;
    }
    if (*op == MEMBERS_RENAME && (client_number(c, client_element(c, last, 0)) != MEMBERS_DEADLINE_MS ||
                                  !bytes_starts_with(client_reply(c, c->got - 2), BYTES_LIT("*1"))))
        harness_fail(c->harness, "a renamed set has lost its member's TTL or its mark");
    if (*op != MEMBERS_COUNT)
        return;
    int64_t sum = 0, total = client_number(c, client_element(c, last, HARNESS_KEYS));
    for (unsigned k = 0; k < HARNESS_KEYS; k++)
        sum += client_number(c, client_element(c, last, k));
    if (sum != (total == CLIENT_NULL ? 0 : total))
        harness_fail(c->harness, "the sorted sets have %lld members of %lld", (long long)sum,
                     (long long)total);
}

const struct workload workload_members = {
    .name = "members",
    .shared_bytes = sizeof(struct members),
    .client_bytes = sizeof(enum members_op),
    .clients_min = 2,
    .clients_max = 5,
    .request = members_request,
    .check = members_check,
};
