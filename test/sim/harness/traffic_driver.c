/* traffic_driver.c: runs one round of a workload of test/workloads on the simulated network. */
#include "test/sim/harness/harness.h"
#include "test/workloads/traffic.h"

enum { TRAFFIC_LEAVE_STEPS = 60, TRAFFIC_RECOVERY_STEPS = 1000000 };

struct traffic_shared {
    const struct traffic_workload *workload; /* NULL: that of the struct workload */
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
    options.expects_crash = h->options.has_aof;
    for (unsigned i = 0; i < h->client_count; i++)
        options.clients += h->clients[i].shared == shared;
    shared->round = traffic_round_new(shared->workload ? shared->workload : c->workload->traffic, &options);
    for (unsigned i = 0; i < TRAFFIC_KEYS; i++)
        snprintf(shared->round->tags[i], TRAFFIC_TAG_MAX, "%s", h->keys[i]);
    return shared->round;
}

static void traffic_step(struct client *c) {
    struct harness *h = c->harness;
    struct traffic_round *round = traffic_round_of(c);
    struct traffic_client *client = &round->clients[c->role];
    char bytes[16384];
    bool may_disconnect = round->workload->may_disconnect, was_idle = client->call_count == 0;
    round->options.has_disk_faults = h->is_disk_broken;
    if (c->fd < 0) {
        traffic_abandon(client);
        c->fd = io_sim_connect(h->sim, NODE_PORT);
    }
    if (c->fd >= 0 && traffic_poll(client)) {
        if (was_idle && (client->is_leaving || (may_disconnect && h->disconnect_one_in &&
                                                client_pick(c, h->disconnect_one_in) == 0)))
            c->steps_to_disconnect = 1 + client_pick(c, TRAFFIC_LEAVE_STEPS);
        struct bytes output = bytes_of(client->output.ptr, client->output.len);
        ssize_t len = output.len ? io_sim_write(h->sim, c->fd, output) : 0;
        traffic_on_sent(client, len > 0 ? (size_t)len : 0);
        len = io_sim_read(h->sim, c->fd, bytes, c->is_slow ? 1 + client_pick(c, 512) : sizeof bytes);
        if (len > 0) {
            traffic_on_received(client, bytes, (size_t)len);
        } else if (len == 0 || len == IO_SIM_RESET) {
            if (!may_disconnect && h->node.is_up)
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

/* If a second recovery follows at once, it must keep what the first crash allowed. */
static void traffic_on_restart(struct harness *h, void *shared) {
    struct traffic_round *round = ((struct traffic_shared *)shared)->round;
    if (!round || round->phase == TRAFFIC_RECOVERY)
        return;
    struct traffic_crash crash = {.may_lose = harness_may_lose(h), .keeps_prefix = !h->is_disk_broken};
    if (!crash.may_lose)
        memcpy(crash.durable, round->known, sizeof crash.durable);
    traffic_on_crash(round, &crash);
}

void harness_check_traffic(struct harness *h) {
    for (struct client *c = h->clients; c < h->clients + h->client_count; c++) {
        const struct traffic_round *round = c->workload->step == traffic_step && c->role == 0
                                                ? ((struct traffic_shared *)c->shared)->round
                                                : NULL;
        for (unsigned i = 0; round && round->phase == TRAFFIC_RECOVERY && !h->has_failed; i++) {
            harness_step_server(h);
            traffic_step(c);
            if (i == TRAFFIC_RECOVERY_STEPS)
                harness_fail(h, "the server does not answer after its restart");
        }
    }
}

static void traffic_begin_registers(struct harness *h, void *shared) {
    /* The simulators choose nothing else by the seed modulo 13. */
    static const struct traffic_workload *const variants[13] = {
        &traffic_registers_types, &traffic_registers_types, &traffic_registers_types, &traffic_registers,
        &traffic_registers,       &traffic_registers_multi, &traffic_registers_multi};
    ((struct traffic_shared *)shared)->workload = variants[h->seed % COUNT_OF(variants)];
}

#define TRAFFIC_DRIVER(title, min, max)                                                                      \
    .name = (title), .clients_min = (min), .clients_max = (max),                                             \
    .shared_bytes = sizeof(struct traffic_shared), .step = traffic_step, .report_hang = traffic_report_hang, \
    .check_recovery = traffic_on_restart, .free_shared = traffic_free_shared

const struct workload workload_registers = {
    TRAFFIC_DRIVER("registers", 2, 5), .traffic = &traffic_registers_calls, .begin = traffic_begin_registers};
const struct workload workload_causal = {TRAFFIC_DRIVER("causal", 2, 4), .traffic = &traffic_causal};
const struct workload workload_counters = {TRAFFIC_DRIVER("counters", 3, 6), .traffic = &traffic_counters};
const struct workload workload_ring = {TRAFFIC_DRIVER("ring", 2, 5), .traffic = &traffic_ring};
const struct workload workload_lock = {TRAFFIC_DRIVER("lock", 2, 4), .traffic = &traffic_lock};
const struct workload workload_queues = {TRAFFIC_DRIVER("queues", 4, 6), .traffic = &traffic_queues};
const struct workload workload_messages = {TRAFFIC_DRIVER("messages", 5, 7), .traffic = &traffic_messages};
const struct workload workload_whole = {TRAFFIC_DRIVER("whole", 2, 5), .traffic = &traffic_whole};
const struct workload workload_expiring = {TRAFFIC_DRIVER("expiring", 2, 3), .traffic = &traffic_expiring};

void harness_add_traffic(struct harness *h, const struct traffic_workload *workload, unsigned pipelines) {
    static const struct workload driver = {TRAFFIC_DRIVER("admin", 0, 0)};
    unsigned clients = workload->clients_min + (unsigned)rng_below(&h->rng, 3);
    struct traffic_shared *shared = harness_add_clients(h, &driver, clients, pipelines);
    if (shared)
        shared->workload = workload;
}
