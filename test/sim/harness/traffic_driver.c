/* traffic_driver.c: runs one round of a workload of test/workloads on the simulated network. */
#include "test/sim/harness/harness.h"
#include "test/workloads/traffic.h"

enum { TRAFFIC_LEAVE_STEPS = 60 };

struct traffic_shared {
    const struct traffic_workload *workload;
    struct traffic_round *round;
};

/* Creates the round at the first step, when all workloads and the replica have been added. */
static struct traffic_round *traffic_round_of(const struct client *c) {
    const struct harness *h = c->harness;
    struct traffic_shared *shared = c->shared;
    if (shared->round)
        return shared->round;
    struct traffic_options options = {.seed = h->seed, .pipelines = c->ops_left, .why = stdout};
    options.keeps_role = h->replica.is_up; /* it cannot load a full sync */
    options.is_alone = h->workload_count == 1;
    options.has_disk_faults = h->options.has_aof;
    for (unsigned i = 0; i < h->client_count; i++)
        options.clients += h->clients[i].shared == shared;
    return shared->round = traffic_round_new(shared->workload, &options);
}

static void traffic_step(struct client *c) {
    struct harness *h = c->harness;
    struct traffic_round *round = traffic_round_of(c);
    struct traffic_client *client = &round->clients[c->role];
    char bytes[16384];
    bool may_crash = round->workload->may_crash, was_idle = client->call_count == 0;
    if (c->fd < 0) {
        traffic_abandon(client);
        c->fd = io_sim_connect(h->sim, NODE_PORT);
    }
    if (c->fd >= 0 && traffic_poll(client)) {
        if (was_idle && may_crash && h->disconnect_one_in && client_pick(c, h->disconnect_one_in) == 0)
            c->steps_to_disconnect = 1 + client_pick(c, TRAFFIC_LEAVE_STEPS);
        struct bytes output = bytes_of(client->output.ptr, client->output.len);
        ssize_t len = output.len ? io_sim_write(h->sim, c->fd, output) : 0;
        traffic_on_sent(client, len > 0 ? (size_t)len : 0);
        len = io_sim_read(h->sim, c->fd, bytes, c->is_slow ? 1 + client_pick(c, 512) : sizeof bytes);
        if (len > 0) {
            traffic_on_received(client, bytes, (size_t)len);
        } else if (len == 0 || len == IO_SIM_RESET) {
            if (!may_crash)
                traffic_on_closed(client);
            client_drop(c);
        }
    }
    if (c->steps_to_disconnect && --c->steps_to_disconnect == 0)
        client_drop(c);
    c->ops_left = round->phase != TRAFFIC_OVER;
    if (round->has_failed)
        harness_fail(h, "%s has failed", round->workload->name);
}

static void traffic_report_hang(struct client *c) {
    struct traffic_round *round = traffic_round_of(c);
    round->has_failed = false; /* so that each client is described */
    if (round->clients[c->role].call_count != 0)
        traffic_fail(&round->clients[c->role], "waits for a reply");
}

static void traffic_free_shared(void *shared) {
    struct traffic_round *round = ((struct traffic_shared *)shared)->round;
    if (round)
        traffic_round_free(round);
}

static void traffic_begin_whole(struct harness *h, void *shared) {
    (void)h;
    ((struct traffic_shared *)shared)->workload = &traffic_whole;
}

static void traffic_begin_expiring(struct harness *h, void *shared) {
    (void)h;
    ((struct traffic_shared *)shared)->workload = &traffic_expiring;
}

#define TRAFFIC_DRIVER                                                                                       \
    .shared_bytes = sizeof(struct traffic_shared), .step = traffic_step, .report_hang = traffic_report_hang, \
    .free_shared = traffic_free_shared

const struct workload workload_whole = {
    .name = "whole", .clients_min = 2, .clients_max = 5, .begin = traffic_begin_whole, TRAFFIC_DRIVER};
const struct workload workload_expiring = {
    .name = "expiring", .clients_min = 2, .clients_max = 3, .begin = traffic_begin_expiring, TRAFFIC_DRIVER};

void harness_add_traffic(struct harness *h, const struct traffic_workload *workload, unsigned pipelines) {
    static const struct workload driver = {.name = "admin", TRAFFIC_DRIVER};
    unsigned clients = workload->clients_min + (unsigned)rng_below(&h->rng, 3);
    struct traffic_shared *shared = harness_add_clients(h, &driver, clients, pipelines);
    if (shared)
        shared->workload = workload;
}
