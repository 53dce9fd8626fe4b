/* workload_admin.c: runs one round of a workload of test/admin on the simulated network. */
#include "test/admin/admin.h"
#include "test/sim/harness/harness.h"

struct admin_shared {
    struct admin_round *round;
};

static void admin_step(struct client *c) {
    struct harness *h = c->harness;
    struct admin_round *round = ((struct admin_shared *)c->shared)->round;
    struct admin_client *client = &round->clients[c->role];
    char bytes[16384];
    if (c->fd < 0)
        c->fd = io_sim_connect(h->sim, NODE_PORT);
    if (c->fd >= 0 && admin_poll(client)) {
        struct bytes output = bytes_of(client->output.ptr, client->output.len);
        ssize_t len = output.len ? io_sim_write(h->sim, c->fd, output) : 0;
        admin_on_sent(client, len > 0 ? (size_t)len : 0);
        len = io_sim_read(h->sim, c->fd, bytes, c->is_slow ? 1 + client_pick(c, 512) : sizeof bytes);
        if (len > 0) {
            admin_on_received(client, bytes, (size_t)len);
        } else if (len == 0 || len == IO_SIM_RESET) {
            admin_on_closed(client);
            client_drop(c);
        }
    }
    c->ops_left = round->phase != ADMIN_OVER;
    if (round->has_failed)
        harness_fail(h, "%s has failed", round->workload->name);
}

static void admin_report_hang(struct client *c) {
    struct admin_round *round = ((struct admin_shared *)c->shared)->round;
    round->has_failed = false; /* so that each client is described */
    if (round->clients[c->role].call_count != 0)
        admin_fail(&round->clients[c->role], "waits for a reply");
}

static void admin_free_shared(void *shared) {
    admin_round_free(((struct admin_shared *)shared)->round);
}

static const struct workload workload_admin = {
    .name = "admin",
    .shared_bytes = sizeof(struct admin_shared),
    .step = admin_step,
    .report_hang = admin_report_hang,
    .free_shared = admin_free_shared,
};

void harness_add_admin(struct harness *h, const struct admin_workload *workload, unsigned pipelines) {
    struct admin_options options = {.seed = h->seed, .pipelines = pipelines, .why = stdout};
    options.keeps_role = h->replica.is_up; /* it cannot load a full sync */
    options.clients = workload->clients_min + (unsigned)rng_below(&h->rng, 3);
    struct admin_shared *shared = harness_add_clients(h, &workload_admin, options.clients, 1);
    if (shared)
        shared->round = admin_round_new(workload, &options);
}
