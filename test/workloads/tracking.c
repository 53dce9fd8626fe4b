/* tracking.c: a client-side cache never keeps a stale value (CLIENT TRACKING).
 *
 * Client 0 changes keys in every way that the server can run a write. Each other client tracks one key, by reading it
 * or with BCAST, and sends one GET at a time. If two consecutive replies differ, the first value has become stale, and
 * an invalidation must follow the first reply. A push waits behind an outstanding reply, so it may follow the second
 * reply too, but it must precede the third:
 *
 *   GET -> 1, invalidate, GET -> 2, GET    valid
 *   GET -> 1, GET -> 2, invalidate, GET    valid
 *   invalidate, GET -> 1, GET -> 2, GET    the cache would have kept 1
 *
 * The invalidation of FLUSHDB comes from the client's own shard, which may flush later than the key's owner. It is due
 * only before the reply to a GET that was sent after FLUSHDB had replied. */
#include "test/workloads/traffic.h"

#include <string.h>

enum { TRACKING_DB = 9, TRACKING_REPLY_MAX = 32, TRACKING_READS_MAX = 200 };

struct tracking_round {
    int64_t flush_ended; /* round->clock at the reply to the last FLUSHDB; INT64_MAX while one runs */
};

struct tracking_read {
    char reply[TRACKING_REPLY_MAX]; /* empty if there has been no such read */
    long pushes;                    /* received before the reply */
};

struct tracking_client {
    struct tracking_read first, second; /* the last two reads */
};

static void tracking_on_value(struct traffic_client *client, const struct traffic_call *call) {
    const struct tracking_round *shared = client->round->shared;
    struct tracking_client *own = client->own;
    bool is_stale = own->first.reply[0] != '\0' && strcmp(own->first.reply, own->second.reply) != 0;
    if (is_stale && client->begun < shared->flush_ended)
        return;
    if (is_stale && client->pushes == own->first.pushes)
        traffic_fail(client, "%s became %s without an invalidation", own->first.reply, own->second.reply);
    own->first = own->second;
    own->second.pushes = client->pushes;
    snprintf(own->second.reply, TRACKING_REPLY_MAX, "%s", call->reply);
}

static void tracking_on_flushed(struct traffic_client *client, const struct traffic_call *call) {
    struct tracking_round *shared = client->round->shared;
    (void)call;
    shared->flush_ended = client->round->clock;
}

static void tracking_add_write(struct traffic_client *client) {
    struct tracking_round *shared = client->round->shared;
    static const char *const writes[] = {"SET $a $n", "DEL $a $b", "COPY $a $b REPLACE",
                                         "MULTI; SET $a $n; RENAME $a $b; EXEC"};
    unsigned choice = traffic_pick(client, 2 * TRAFFIC_COUNT(writes) + 2);
    traffic_pick_keys(client);
    client->number++;
    if (choice < TRAFFIC_COUNT(writes)) {
        traffic_add(client, TRAFFIC_NO_ERROR, "%s", writes[choice]);
    } else if (choice == TRAFFIC_COUNT(writes)) {
        shared->flush_ended = INT64_MAX;
        traffic_add(client, TRAFFIC_OK, "FLUSHDB")->on_reply = tracking_on_flushed;
    } else {
        traffic_add_write(client, TRAFFIC_NO_ERROR, "$n");
    }
}

static void tracking_request(struct traffic_client *client) {
    if (client->is_new)
        traffic_add(client, TRAFFIC_OK, "SELECT %u", TRACKING_DB);
    if (client->role == 0) {
        tracking_add_write(client);
        return;
    }
    if (client->is_new) {
        traffic_pick_keys(client);
        traffic_add(client, TRAFFIC_NO_ERROR, "HELLO 3; CLIENT TRACKING ON %s",
                    client->role % 2 ? "" : "BCAST PREFIX $a");
    }
    traffic_add(client, TRAFFIC_NO_ERROR, "GET $a")->on_reply = tracking_on_value;
    /* It reads as long as there are writes. The limit lets the server become idle if the writer hangs. */
    client->pipelines_left +=
        client->round->clients[0].pipelines_left != 0 && client->step < TRACKING_READS_MAX;
}

const struct traffic_workload traffic_tracking = {
    .name = "tracking",
    .shared_bytes = sizeof(struct tracking_round),
    .client_bytes = sizeof(struct tracking_client),
    .clients_min = 3,
    .request = tracking_request,
};
