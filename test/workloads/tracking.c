/* tracking.c: a client-side cache never keeps a stale value (CLIENT TRACKING).
 *
 * Client 0 changes keys in every way that the server can run a write. Each other client tracks one key, by reading it
 * or with BCAST, and sends one GET at a time. If two consecutive replies differ, the first value has become stale, and
 * an invalidation must follow the first reply. It must also precede the second:
 *
 *   GET -> 1, invalidate, GET -> 2    valid
 *   GET -> 1, GET -> 2, invalidate    the client has seen the write, and its cache still has 1
 *   invalidate, GET -> 1, GET -> 2    the cache would have kept 1 */
#include "test/workloads/traffic.h"

#include <string.h>

enum { TRACKING_DB = 9, TRACKING_REPLY_MAX = 32, TRACKING_READS_MAX = 200 };

/* The client's last read. */
struct tracking_client {
    char reply[TRACKING_REPLY_MAX]; /* empty if there has been none */
    long pushes;                    /* received before the reply */
};

static void tracking_on_value(struct traffic_client *client, const struct traffic_call *call) {
    struct tracking_client *own = client->own;
    if (own->reply[0] != '\0' && strcmp(own->reply, call->reply) != 0 && client->pushes == own->pushes)
        traffic_fail(client, "%s became %s without an invalidation", own->reply, call->reply);
    own->pushes = client->pushes;
    snprintf(own->reply, TRACKING_REPLY_MAX, "%s", call->reply);
}

static void tracking_add_write(struct traffic_client *client) {
    static const char *const writes[] = {"SET $a $n", "DEL $a $b", "COPY $a $b REPLACE",
                                         "MULTI; SET $a $n; RENAME $a $b; EXEC"};
    unsigned choice = traffic_pick(client, 2 * TRAFFIC_COUNT(writes) + 2);
    traffic_pick_keys(client);
    client->number++;
    if (choice < TRAFFIC_COUNT(writes)) {
        traffic_add(client, TRAFFIC_NO_ERROR, "%s", writes[choice]);
    } else if (choice == TRAFFIC_COUNT(writes)) {
        traffic_add(client, TRAFFIC_OK, "FLUSHDB");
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
    .client_bytes = sizeof(struct tracking_client),
    .clients_min = 3,
    .request = tracking_request,
};
