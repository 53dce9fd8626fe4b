/* workload_slots.c: clients increment counters while the node gives all its slots away and takes them back.
 *
 * From the completion of the update that gives them away, no counter may change. No increment that was answered with
 * MOVED may count. */
#include "shards/request/slots/slots.h"
#include "shards/runtime/delivery.h"
#include "test/sim/harness/harness.h"

struct handover {
    struct message message; /* starts an update on shard 0 */
    struct harness *harness;
    bool is_updating;
    bool is_owner;
    int64_t given_sum;    /* of the counters, when the slots were given away */
    int64_t possible_sum; /* increments sent and not redirected */
};

static int64_t counter_sum(const struct harness *h) {
    int64_t sum = 0;
    for (unsigned n = 0; n < HARNESS_KEYS; n++) {
        char key[HARNESS_KEY_MAX];
        harness_key(h, "n", n, key);
        sum += harness_number(h, key, 0);
    }
    return sum;
}

static void handover_done(struct shard *shard, void *ctx) {
    struct handover *handover = ctx;
    (void)shard;
    handover->is_updating = false;
    handover->given_sum = counter_sum(handover->harness);
    if (handover->given_sum > handover->possible_sum)
        harness_fail(handover->harness, "a redirected increment was applied");
}

static void handover_start(struct shard *shard, struct message *message) {
    struct handover *handover = CONTAINER_OF(message, struct handover, message);
    if (!handover->is_owner && counter_sum(handover->harness) != handover->given_sum)
        harness_fail(handover->harness, "a write in a slot that had been given away");
    handover->is_owner = !handover->is_owner;
    struct cluster_view *view = cluster_view_new(2);
    view->is_ok = true;
    for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT; slot++)
        view->owner[slot] = handover->is_owner ? CLUSTER_VIEW_MYSELF : 1;
    slots_install(shard, view, handover_done, handover);
}

static void slots_request(struct client *c) {
    static const char *const in_multi[] = {"PING", "DBSIZE",
                                           "CLIENT KILL ID 999999"}; /* the last one yields */
    struct handover *handover = c->shared;
    if (!handover->is_updating && client_pick(c, 6) == 0) {
        struct shard *first = c->harness->node.server->shards[0];
        handover->harness = c->harness;
        handover->is_updating = true;
        handover->message.run = handover_start;
        delivery_post(first, &handover->message);
    }
    char key[HARNESS_KEY_MAX];
    harness_key(c->harness, "n", client_pick(c, HARNESS_KEYS), key);
    handover->possible_sum++;
    unsigned kind = client_pick(c, COUNT_OF(in_multi) + 2);
    if (kind < COUNT_OF(in_multi)) {
        client_command(c, "WATCH w%s", key);
        client_command(c, "MULTI");
        client_command(c, "%s", in_multi[kind]);
        client_command(c, "INCR %s", key);
        client_command(c, "EXEC");
        return;
    }
    if (kind == COUNT_OF(in_multi))
        client_command(c, "BLPOP l%s 0.002", key);
    client_command(c, "INCR %s", key);
}

static void slots_check(struct client *c) {
    struct handover *handover = c->shared;
    handover->possible_sum -= client_reply(c, c->due - 1).ptr[0] == '-';
}

const struct workload workload_slots = {
    .name = "slots",
    .shared_bytes = sizeof(struct handover),
    .clients_min = 3,
    .clients_max = 6,
    .may_disconnect = true,
    .request = slots_request,
    .check = slots_check,
};
