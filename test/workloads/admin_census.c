/* admin_census.c: commands that describe the whole data set see all of it, at one point of the serial order.
 *
 * Transactions take the data apart and restore it. Only client 0 changes it, by adding and removing one key. Its own
 * key counts and digests must show the state at their place in its pipeline, and those of the others one of the two
 * states. */
#include "test/workloads/traffic.h"

#include <string.h>

enum { PIPELINE_MAX = 4, DIGEST_MAX = 64, ROLE_NOISE = 1 };

struct census {
    char digests[2][DIGEST_MAX]; /* by has_extra_key */
    bool has_extra_key;          /* after the commands that client 0 has sent */
};

static void on_digest(struct traffic_client *client, const struct traffic_call *call) {
    struct census *census = client->round->shared;
    snprintf(census->digests[call->tag], DIGEST_MAX, "%s", call->reply);
    if (strcmp(census->digests[0], census->digests[1]) == 0)
        traffic_fail(client, "two data sets have one digest");
}

/* One command at a time, so that the digests do not depend on what is tested. */
static void census_setup(struct traffic_client *client) {
    static const char *const commands[] = {"FLUSHALL", "MSET $0 x $1 x $2 x $3 x $4 x", "DEBUG DIGEST",
                                           "DEL $4", "DEBUG DIGEST"};
    if (client->step == TRAFFIC_COUNT(commands))
        return;
    struct traffic_call *call = traffic_add(client, TRAFFIC_NO_ERROR, "%s", commands[client->step]);
    call->tag = client->step + 1 != TRAFFIC_COUNT(commands);
    if (strcmp(call->text, "DEBUG DIGEST") == 0)
        call->on_reply = on_digest;
}

static void add_observation(struct traffic_client *client, const struct census *census) {
    /* The reply to each has the number of keys between these two patterns. */
    static const struct {
        const char *command, *before, *after;
    } counts[] = {
        {"DBSIZE", ":", ""},
        {"INFO keyspace", "* db0:keys=", ",*"},
        {"MEMORY STATS", "* keys.count :", " *"},
        {"KEYS *", "[*]", " *"},
        {"SCAN 0 COUNT 1000", "[*]2 ?1 0 [*]", " *"},
    };
    char expected[2 * DIGEST_MAX + 1];
    int low = client->role == 0 && census->has_extra_key, high = client->role != 0 || census->has_extra_key;
    if (traffic_pick(client, 4) == 0) {
        snprintf(expected, sizeof expected, "%s|%s", census->digests[low], census->digests[high]);
        traffic_add(client, expected, "DEBUG DIGEST");
        return;
    }
    unsigned row = traffic_pick(client, TRAFFIC_COUNT(counts));
    const char *before = counts[row].before, *after = counts[row].after;
    snprintf(expected, sizeof expected, "%s%d%s|%s%d%s", before, TRAFFIC_KEYS + low, after, before,
             TRAFFIC_KEYS + high, after);
    traffic_add(client, expected, "%s", counts[row].command);
}

static void add_step(struct traffic_client *client, struct census *census) {
    static const char *const round_trips[] = {
        "COPY $a $b REPLACE",
        "BITOP OR $a $0 $1 $2 $3",
        "LCS $a $b",
        "MULTI; RENAME $a $5; RENAME $5 $a; EXEC",
        "MULTI; DEL $a $b; MSET $a x $b x; EXEC",
        "MULTI; DEL $a; ACL SETUSER noise; SET $a x; EXEC",
        "EVAL \"redis.call('del', KEYS[1]) redis.call('copy', ARGV[1], KEYS[1])\" 1 $a $b",
    };
    unsigned choice = traffic_pick(client, 6);
    traffic_pick_keys(client);
    if (choice == 0) {
        traffic_add_write(client, TRAFFIC_NO_ERROR, "x");
    } else if (choice == 1 || (choice == 2 && client->role != 0)) {
        traffic_add(client, TRAFFIC_NO_ERROR, "%s",
                    round_trips[traffic_pick(client, TRAFFIC_COUNT(round_trips))]);
    } else if (choice == 2) {
        census->has_extra_key = !census->has_extra_key;
        traffic_add(client, ":1", census->has_extra_key ? "COPY $a $4" : "DEL $4");
    } else if (choice == 3) {
        traffic_add(client, TRAFFIC_NO_ERROR, "MULTI; COPY $a $b REPLACE");
        add_observation(client, census);
        traffic_add(client, TRAFFIC_ANY, "EXEC");
    } else {
        add_observation(client, census);
    }
}

static void census_request(struct traffic_client *client) {
    if (client->role == ROLE_NOISE) {
        admin_noise_add(client, true);
        return;
    }
    for (unsigned left = 1 + traffic_pick(client, PIPELINE_MAX); left > 0; left--)
        add_step(client, client->round->shared);
}

const struct traffic_workload admin_census = {
    .name = "admin-census",
    .shared_bytes = sizeof(struct census),
    .clients_min = 4,
    .setup = census_setup,
    .request = census_request,
};
