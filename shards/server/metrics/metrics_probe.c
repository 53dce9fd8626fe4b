/* metrics_probe.c: a *probe* is an empty message that records when it runs. There is one per shard, and it is reused.
 * Commands pay nothing for the measurement. A sleeping shard without messages is not woken, and counts as no wait.
 * Shard 0 is the exception, so that a lack of CPU time always shows.
 *
 *   I1  A probe is sent again only after it has run, so a stuck shard's inbox holds at most one.
 *   I2  While ran_ns is 0, `message` belongs to the shard. Storing ran_ns is the shard's last access. Everything else
 *       belongs to the probing thread.
 *   I3  A probe that is still waiting is recorded at every call of metrics_probe_send. Otherwise a long stall would
 *       count as one slow probe among many fast ones. */
#include "shards/server/metrics/metrics_probe.h"

#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/io/io_system.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/server.h"

#include <math.h>

struct probe {
    struct message message;
    int64_t sent_ns;
    _Atomic int64_t ran_ns;
};

struct metrics_probes {
    struct server *server;
    double sum_s, max_s;
    unsigned count;
    struct probe of_shard[];
};

static void run_probe([[maybe_unused]] struct shard *shard, struct message *message) {
    atomic_store(&CONTAINER_OF(message, struct probe, message)->ran_ns,
                 io_clock_ns(CLOCK_MONOTONIC)); /* I2 */
}

struct metrics_probes *metrics_probe_new(struct server *server) {
    struct metrics_probes *probes = mem_zalloc(sizeof *probes + server->shard_count * sizeof(struct probe));
    probes->server = server;
    for (unsigned i = 0; i < server->shard_count; i++)
        probes->of_shard[i].ran_ns = probes->of_shard[i].sent_ns = io_clock_ns(CLOCK_MONOTONIC);
    return probes;
}

void metrics_probe_send(struct metrics_probes *probes) {
    for (unsigned i = 0; i < probes->server->shard_count; i++) {
        struct probe *probe = &probes->of_shard[i];
        int64_t ran_ns = atomic_load(&probe->ran_ns), now_ns = io_clock_ns(CLOCK_MONOTONIC);
        double wait_s = (double)((ran_ns ? ran_ns : now_ns) - probe->sent_ns) / NS_PER_S; /* I3 */
        probes->sum_s += wait_s;
        probes->max_s = fmax(probes->max_s, wait_s);
        probes->count++;
        if (ran_ns == 0) /* I1 */
            continue;
        probe->message = (struct message){.run = run_probe};
        probe->sent_ns = now_ns;
        struct shard *shard = probes->server->shards[i];
        bool is_idle = i != 0 && inbox_is_empty(shard->inbox) && !baton_is_held(&shard->baton);
        atomic_store(&probe->ran_ns, is_idle ? now_ns : 0);
        if (!is_idle)
            delivery_post(shard, &probe->message);
    }
}

struct metrics_waits metrics_probe_take(struct metrics_probes *probes) {
    struct metrics_waits waits = {probes->count ? probes->sum_s / probes->count : 0, probes->max_s};
    probes->sum_s = probes->max_s = probes->count = 0;
    return waits;
}

double metrics_probe_pending_s(const struct metrics_probes *probes, unsigned shard) {
    const struct probe *probe = &probes->of_shard[shard];
    return atomic_load(&probe->ran_ns) ? 0
                                       : (double)(io_clock_ns(CLOCK_MONOTONIC) - probe->sent_ns) / NS_PER_S;
}

void metrics_probe_free(struct metrics_probes *probes, struct shard *shard) {
    for (unsigned i = 0; i < probes->server->shard_count; i++)
        SHARD_WAIT_UNTIL(shard, atomic_load(&probes->of_shard[i].ran_ns) != 0);
    mem_free(probes);
}
