/* admin_noise.c: pipelines of administrative commands, inside and outside MULTI, that must not disturb other clients.
 * The invariants are those of the workload that runs beside it. */
#include "test/workloads/traffic.h"

enum { PIPELINE_MAX = 3, MULTI_MAX = 3 };

enum noise_flag {
    LOUD = 1 << 0,  /* not in admin_noise_quiet */
    FILES = 1 << 1, /* needs traffic_options.has_files; may be refused, and is never queued */
};

static const struct {
    const char *command;
    unsigned flags;
} noises[] = {
    {"CONFIG SET latency-monitor-threshold 1$n", 0},
    {"CONFIG SET maxclients 500$n timeout 10000$n", 0},
    {"CONFIG SET slowlog-log-slower-than $n000", 0},
    {"CONFIG GET max*", 0},
    {"CONFIG RESETSTAT", LOUD},
    {"ACL SETUSER noise reset on nopass ~$n +get", 0},
    {"ACL SETUSER default on", 0},
    {"ACL DELUSER noise", 0},
    {"ACL LIST", 0},
    {"ACL LOG RESET", 0},
    {"CLIENT LIST", 0},
    {"CLIENT KILL LADDR 127.0.0.1:1", 0},
    {"CLIENT TRACKING ON", 0},
    {"CLIENT TRACKING OFF", 0},
    {"CLIENT PAUSE 1", LOUD},
    {"CLIENT PAUSE 1 WRITE", LOUD},
    {"CLIENT UNPAUSE", LOUD},
    {"SCRIPT LOAD \"return $n\"", 0},
    {"SCRIPT FLUSH", LOUD},
    {"FUNCTION LOAD REPLACE \"#!lua name=noise\nredis.register_function('noise', function() return $n end)\"",
     LOUD},
    {"FUNCTION FLUSH", LOUD},
    {"FUNCTION STATS", 0},
    {"INFO", 0},
    {"INFO commandstats", 0},
    {"DEBUG DIGEST", 0},
    {"MEMORY STATS", 0},
    {"SLOWLOG GET", 0},
    {"SLOWLOG RESET", 0},
    {"LATENCY LATEST", 0},
    {"PUBSUB CHANNELS", 0},
    {"REPLICAOF NO ONE", LOUD},
    {"SAVE", LOUD | FILES},
    {"BGSAVE", LOUD | FILES},
    {"BGREWRITEAOF", LOUD | FILES},
};

static void add_command(struct traffic_client *client, unsigned excluded) {
    unsigned i;
    do
        i = traffic_pick(client, TRAFFIC_COUNT(noises));
    while (noises[i].flags & excluded);
    client->number = 1 + traffic_pick(client, 9);
    traffic_add(client, noises[i].flags & FILES ? "+*|-ERR *" : TRAFFIC_NO_ERROR, "%s", noises[i].command);
}

void admin_noise_add(struct traffic_client *client, bool is_quiet) {
    unsigned excluded = (is_quiet ? LOUD : 0) | (client->round->options.has_files ? 0 : FILES);
    for (unsigned left = 1 + traffic_pick(client, PIPELINE_MAX); left > 0; left--) {
        if (traffic_pick(client, 3) != 0) {
            add_command(client, excluded);
            continue;
        }
        traffic_add(client, TRAFFIC_ANY, "MULTI");
        for (unsigned queued = 1 + traffic_pick(client, MULTI_MAX); queued > 0; queued--)
            add_command(client, excluded | FILES);
        traffic_add(client, TRAFFIC_ANY, "EXEC");
    }
}

static void noise_request(struct traffic_client *client) {
    admin_noise_add(client, false);
}

static void quiet_request(struct traffic_client *client) {
    admin_noise_add(client, true);
}

const struct traffic_workload admin_noise_quiet = {
    .name = "admin-noise",
    .clients_min = 2,
    .request = quiet_request,
};

const struct traffic_workload admin_noise = {
    .name = "admin-noise",
    .clients_min = 2,
    .request = noise_request,
};
