/* groups.c: a group of keys that always change together, in two databases.
 *
 * Writers set, delete, flush and swap the group. Readers must see either no keys or all keys with one value. In the
 * expiring variant the keys have a TTL of a few milliseconds, and must expire together although each shard has its own
 * clock. Both invariants hold after a crash too. */
#include "test/workloads/traffic.h"

#include <string.h>

#define GROUP            "w0 w1 w2 w3 w4 w5"
#define GROUP_AND_VALUES "w0 $n w1 $n w2 $n w3 $n w4 $n w5 $n"

enum { GROUP_KEYS = 6, PIPELINE_MAX = 4, WHOLE_DB = 3, COPY_DB = 5, EXPIRING_DB = 7 };

enum read { READ_MGET, READ_EXISTS, READ_TOUCH, READ_KEYS, READ_MULTI, READ_RANDOMKEY, READ_DBSIZE, READS };

static bool is_expiring(const struct traffic_client *client) {
    return client->round->workload == &traffic_expiring;
}

static unsigned first_db(const struct traffic_client *client) {
    return is_expiring(client) ? EXPIRING_DB : WHOLE_DB;
}

/* The elements are equal if the text after the array header repeats with the length of one element. */
static void on_values(struct traffic_client *client, const struct traffic_call *call) {
    const char *elements = strchr(call->reply, ' ');
    size_t len = strlen(elements), one = len / GROUP_KEYS;
    if (len % GROUP_KEYS != 0 || memcmp(elements, elements + one, len - one) != 0)
        traffic_fail(client, "MGET sees only some keys, or several values");
}

static void on_next_key(struct traffic_client *client, const struct traffic_call *call) {
    if (strcmp(call->reply, call[-1].reply) != 0)
        traffic_fail(client, "a transaction sees keys of the group differ");
}

/* Runs `command key tail` for each key in one transaction. All replies must be equal. */
static void add_multi(struct traffic_client *client, const char *command, const char *tail) {
    traffic_add(client, TRAFFIC_ANY, "MULTI");
    for (unsigned i = 0; i < GROUP_KEYS; i++)
        traffic_add(client, TRAFFIC_NO_ERROR, "%s w%u %s", command, i, tail)->on_reply =
            i ? on_next_key : NULL;
    traffic_add(client, TRAFFIC_ANY, "EXEC");
}

static void add_read(struct traffic_client *client, enum read read) {
    switch (read) {
    case READ_MGET: traffic_add(client, "[*]6 *", "MGET " GROUP)->on_reply = on_values; break;
    case READ_EXISTS: traffic_add(client, ":0|:6", "EXISTS " GROUP); break;
    case READ_TOUCH: traffic_add(client, ":0|:6", "TOUCH " GROUP); break;
    case READ_KEYS: traffic_add(client, "[*]0|[*]6 *", "KEYS *"); break;
    case READ_MULTI: add_multi(client, traffic_pick(client, 3) ? "PEXPIRETIME" : "GET", ""); break;
    case READ_RANDOMKEY: traffic_add(client, TRAFFIC_NO_ERROR, "RANDOMKEY"); break;
    case READ_DBSIZE:
    case READS: traffic_add(client, ":0|:6", "DBSIZE"); break;
    }
}

/* As in Redis, DBSIZE counts expired keys until they are deleted, so the expiring variant omits it. */
static unsigned read_count(const struct traffic_client *client) {
    return is_expiring(client) ? READ_RANDOMKEY : READS;
}

static void add_write(struct traffic_client *client) {
    unsigned choice = traffic_pick(client, 20), key = traffic_pick(client, GROUP_KEYS);
    bool is_all = client->round->options.is_alone && choice == 15;
    client->number = traffic_pick(client, 1000000);
    if (choice < 6 && is_expiring(client))
        add_multi(client, "SET", choice % 2 ? "$n PX 1" : "$n PX 2");
    else if (choice < 12 && is_expiring(client))
        traffic_add(client, ":1", "MSETEX 6 " GROUP_AND_VALUES " PX %u", 1 + key);
    else if (choice < 12)
        traffic_add(client, TRAFFIC_OK, "MSET " GROUP_AND_VALUES);
    else if (choice < 14)
        traffic_add(client, ":0|:6", "%s " GROUP, choice == 12 ? "DEL" : "UNLINK");
    else if (choice < 16)
        traffic_add(client, TRAFFIC_OK, "%s %s", is_all ? "FLUSHALL" : "FLUSHDB", key % 2 ? "ASYNC" : "");
    else if (choice < 18)
        traffic_add(client, TRAFFIC_OK, "SWAPDB %u %u", first_db(client), first_db(client) + 1);
    else
        traffic_add(client, TRAFFIC_NO_ERROR, "COPY w%u w%u DB %u REPLACE", key, key, COPY_DB + choice % 2);
}

static void groups_request(struct traffic_client *client) {
    if (client->is_new)
        traffic_add(client, TRAFFIC_OK, "SELECT %u", first_db(client) + (client->role % 3 == 2));
    for (unsigned left = 1 + traffic_pick(client, PIPELINE_MAX); left > 0; left--) {
        if (traffic_pick(client, 3) == 0)
            add_write(client);
        else
            add_read(client, traffic_pick(client, read_count(client)));
    }
}

static void groups_finish(struct traffic_client *client) {
    if (client->step == 2)
        return;
    traffic_add(client, TRAFFIC_OK, "SELECT %u", first_db(client) + client->step);
    for (unsigned read = 0; read < read_count(client); read++)
        add_read(client, read);
}

const struct traffic_workload traffic_whole = {
    .name = "whole",
    .clients_min = 2,
    .may_disconnect = true,
    .may_crash = true,
    .request = groups_request,
    .finish = groups_finish,
};

const struct traffic_workload traffic_expiring = {
    .name = "expiring",
    .clients_min = 2,
    .may_disconnect = true,
    .may_crash = true,
    .request = groups_request,
    .finish = groups_finish,
};
