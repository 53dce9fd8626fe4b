/* exclusion_stress.c: scatter-gathers never overlap with the exclusions that moving connections use.
 *
 * Each thread sets a plain flag while it is inside, and reads those of the other side, so TSan checks the order too. */
#include "core/base/mem.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/runtime/server.h"
#include "test/stress/stress.h"

enum { THREADS_PER_SIDE = 2, ROUNDS = 300 };

struct exclusion_run {
    struct server *server;
    bool is_inside[2][THREADS_PER_SIDE];
    atomic_uint started, overlaps;
};

static void *work(void *ctx) {
    struct exclusion_run *run = ctx;
    unsigned index = atomic_fetch_add(&run->started, 1);
    bool excludes = index % 2;
    while (atomic_load(&run->started) < 2 * THREADS_PER_SIDE)
        stress_pause();
    for (unsigned round = 0; round < ROUNDS; round++) {
        if (!excludes)
            scatter_gather_enter_gate(run->server);
        while (excludes && !scatter_gather_try_exclude(run->server))
            stress_pause();
        run->is_inside[excludes][index / 2] = true;
        stress_pause();
        for (unsigned i = 0; i < THREADS_PER_SIDE; i++)
            atomic_fetch_add_explicit(&run->overlaps, run->is_inside[!excludes][i], memory_order_relaxed);
        run->is_inside[excludes][index / 2] = false;
        (excludes ? scatter_gather_end_exclusion : scatter_gather_leave_gate)(run->server);
        stress_pause();
    }
    return NULL;
}

int main(void) {
    struct exclusion_run run = {.server = mem_zalloc_aligned(sizeof *run.server, CACHE_LINE_BYTES)};
    struct stress_threads threads = {0};
    struct stress_tally tally = {0};
    for (unsigned i = 0; i < 2 * THREADS_PER_SIDE; i++)
        stress_start(&threads, work, &run);
    stress_join(&threads);
    stress_expect(&tally, "the two sides never overlap", run.overlaps == 0, true);
    mem_free(run.server);
    return stress_end(&tally);
}
