/* main.c: basalt-model runs the real shards on modelled cores and reports their throughput.
 *
 * It runs in virtual time on one real thread, and shows contention that a small machine hides. Its figures are
 * modelled, not timed: they rank designs and find limits. It needs gcc on x86-64.
 *
 *     cmake --preset model && cmake --build --preset model
 *     build/model/basalt-model --shards 64 --profile 20                 and the source lines at which cores wait
 *     build/model/basalt-model --connections 64 --aof -- --visiting no  server directives follow "--"
 *
 * The server is compiled with -fsanitize=thread, but linked with hooks.c, which so sees every access. Clients are a
 * closed loop with a round trip of 50 microseconds, and use no modelled core. Contended runs can vary by a quarter,
 * even with the same seed.
 *
 * The model omits cache capacity, hardware prefetch, the overlap of independent loads, memory bandwidth, NUMA,
 * preemption, kernel locks and the network card. A run lasts some tens of virtual milliseconds, so it has no fsync and
 * few ticks. In the server, a loop that waits must call spin_pause or sched_yield, or it takes almost no modelled time.
 * Assembly is invisible.
 *
 * Any number of prefetched or written cache lines can be in transit at once, which a real core does not allow. So
 * the model may overstate the gain of overlapping them, as lanes do.
 *
 * --full-cache sets maxmemory to what half of the keys need. That is little, so shards publish their memory use more
 * often than in a cache of gigabytes. */
#include "bench/model/cache.h"
#include "bench/model/clients.h"
#include "bench/model/costs.h"
#include "bench/model/kernel.h"
#include "bench/model/profile.h"
#include "core/base/heap.h"
#include "core/base/min_max.h"
#include "core/config/sections/aof.h"
#include "core/exec/engine_counters.h"
#include "shards/frontend/clients/conn_balance.h"
#include "shards/frontend/clients/listeners.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/replica/replica_load.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/server/lifecycle/event_loop.h"
#include "shards/server/lifecycle/server_hooks.h"
#include "shards/server/lifecycle/server_lifecycle.h"
#include "shards/storage/recovery/recovery.h"
#include "test/sim/io/io_sim_server.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* Sums over all cores. */
struct totals {
    struct clients_progress progress;
    int64_t spent[SPENT_COUNT];
    uint64_t transfers, sends, messages, visits, wakes, evicted;
    int64_t replica_spent;
};

static struct server *server, *replica;
static enum injected injected;

enum injected injected_bugs_current(void) {
    return injected;
}
static struct totals marks[2];
static unsigned mark_count;

[[noreturn]] static void fail(struct bytes why) {
    fprintf(stderr, "basalt-model: %.*s\n", (int)why.len, why.ptr);
    exit(1);
}

/* ---- the server ---- */

/* Applies a server command line without its program name. */
static void apply_args(struct config *config, int argc, char **argv) {
    struct buf error = {0};
    if (argc > 1 && config_load_args(config, argc, argv, stdin, &error) != CONFIG_ARGS_RUN)
        fail(buf_bytes(&error));
}

static void configure(struct config *config, const struct settings *s, bool is_replica) {
    struct buf line = {0};
    buf_printf(&line, "-- --shards %u --bind 127.0.0.1 --maxclients 100000 --loglevel warning",
               (unsigned)s->shards);
    buf_printf(&line, " --protected-mode no"); /* modelled clients have no address */
    if (s->has_shard_ports)
        buf_printf(&line, " --shard-ports yes");
    if (s->is_cache_full)
        buf_printf(&line, " --maxmemory-policy allkeys-lru"); /* clients.c sets the limit */
    if (s->has_aof)
        buf_printf(&line, " --appendonly yes --appendfsync everysec --auto-aof-rewrite-percentage 0");
    if (s->has_replica)
        buf_printf(&line, " --repl-diskless-sync no");
    if (is_replica)
        buf_printf(&line, " --port 6380 --replicaof 127.0.0.1 6379");
    buf_put_char(&line, '\0');
    char *argv[32], *rest = line.ptr;
    int argc = 0;
    while ((argv[argc] = strsep(&rest, " ")) != NULL)
        argc++;
    config_init_defaults(config);
    apply_args(config, argc, argv);
    apply_args(config, s->server_argc, s->server_argv);
}

static void run_shard(void *ctx) {
    struct shard *shard = ctx;
    mem_use_heap(shard->engine.heap);
    while (replica != NULL && shard == replica->shards[0] && !replica->repl.replica->has_stream_start)
        event_loop_run_once(shard, true);
    if (replica != NULL && shard == replica->shards[0]) {
        struct suspension suspension = machine_suspend();
        clients_begin(suspension.core->now);
        machine_resume(suspension);
    }
    for (;;)
        event_loop_run_once(shard, true);
}

/* Does what server_run and the shards' threads do before they serve. */
static struct server *open_server(struct config *config, struct io_sim *sim) {
    char why[256] = "";
    struct server *opened = server_new(config, "basalt-model", why, sizeof why);
    if (opened == NULL || !logger_open(&opened->logger, config))
        fail(bytes_cstr(why));
    opened->logger.fd = STDERR_FILENO;
    io_sim_attach_server(opened, sim, 0);
    opened->backend = &kernel_backend;
    opened->ticks_per_us = 1000;
    for (unsigned i = 0; i < opened->shard_count; i++) {
        struct shard *shard = opened->shards[i];
        shard->thread = (pthread_t)(uintptr_t)machine_add(run_shard, shard);
        shard_set_heap(shard, heap_new());
        shard->turns.tick_work = 1 << TURN_TICK_SHIFT; /* a modelled tick is a nanosecond */
        server_set_up_shard(shard);
        must(event_loop_open(shard, why, sizeof why));
        shard->is_open = true;
    }
    if (config_aof(config)->appendonly) {
        opened->recovery = recovery_new(opened);
        must(recovery_run_single_thread(opened->recovery));
    }
    return opened;
}

/* Both are empty and get the same history, so the link starts without a full sync. */
static void open_replica(const struct settings *s, struct io_sim *sim) {
    static const char id[] = "0123456789012345678901234567890123456789";
    static struct config config;
    if (s->has_aof)
        fail(BYTES_LIT("--basalt-replica cannot be combined with --aof"));
    configure(&config, s, true);
    replica = open_server(&config, sim);
    replica_load_adopt_history(server, id, 0, 0);
    replica_load_adopt_history(replica, id, 0, 0);
    server->repl.primary->last_replica_ms = repl_now_ms(server->shards[0]);
}

/* ---- the report ---- */

static void on_mark(const struct clients_progress *progress) {
    struct totals *t = &marks[mark_count++];
    *t = (struct totals){.progress = *progress, .sends = kernel_send_count()};
    for (unsigned i = 0; i < server->shard_count; i++) {
        const struct shard *shard = server->shards[i];
        for (int on = 0; on < SPENT_COUNT; on++)
            t->spent[on] += machine.cores[i].spent[on];
        t->transfers += machine.cores[i].transfers;
        t->messages += shard->engine.counters[COUNTER_messages];
        t->visits += shard->engine.counters[COUNTER_visits];
        t->wakes += shard->engine.counters[COUNTER_wakes];
        t->evicted += shard->engine.counters[COUNTER_evicted_keys];
    }
    for (unsigned i = 0; replica != NULL && i < replica->shard_count; i++) {
        t->progress.replicated += replica->shards[i]->engine.stats.dirty;
        for (int on = 0; on < SPENT_COUNT; on++)
            t->replica_spent += machine.cores[server->shard_count + i].spent[on];
    }
    if (mark_count == 1)
        profile_clear();
}

#define CHANGE(field) ((double)(marks[1].field - marks[0].field))

static void report(const struct settings *s) {
    double operations = (double)marks[1].progress.operations;
    double us = CHANGE(progress.now) / (double)US;
    double percent = 100 / CHANGE(progress.now) / (double)s->shards;
    double busy = 0;
    for (int on = 0; on < SPENT_COUNT; on++)
        busy += CHANGE(spent[on]);
    const struct {
        const char *name;
        double value;
    } figures[] = {
        {"million_ops_per_s", operations / us},
        {"cpu_us_per_op", busy / (double)US / operations},
        {"work_percent", CHANGE(spent[SPENT_WORK]) * percent},
        {"transfer_percent", CHANGE(spent[SPENT_TRANSFER]) * percent},
        {"spin_percent", CHANGE(spent[SPENT_SPIN]) * percent},
        {"kernel_percent", CHANGE(spent[SPENT_KERNEL]) * percent},
        {"sleep_percent", MAX_OF(100 - busy * percent, 0)},
        {"transfers_per_op", CHANGE(transfers) / operations},
        {"messages_per_op", CHANGE(messages) / operations},
        {"sends_per_op", CHANGE(sends) / operations},
        {"visits_per_op", CHANGE(visits) / operations},
        {"wakes_per_op", CHANGE(wakes) / operations},
        {"evictions_per_op", CHANGE(evicted) / operations},
        {"replicated_per_op", CHANGE(progress.replicated) / operations},
        {"replica_busy_percent", CHANGE(replica_spent) * percent},
        {"thousand_jobs_per_s", CHANGE(progress.jobs) / us * 1000},
        {"duration_ms", us / 1000},
    };
    printf(s->is_json ? "{\"modelled\": true, \"shards\": %u" : "modelled: shards=%u", (unsigned)s->shards);
    for (size_t i = 0; i < COUNT_OF(figures); i++)
        printf(s->is_json ? ", \"%s\": %.4g" : " %s=%.3g", figures[i].name, figures[i].value);
    puts(s->is_json ? "}" : "");
    profile_print((unsigned)s->profile, marks[1].progress.operations);
}

int main(int argc, char **argv) {
    static struct config config;
    static struct settings settings;
    settings_read(&settings, argc, argv);
    injected = settings.is_unordered ? INJECTED_NO_STAMP : INJECTED_NOTHING;
    configure(&config, &settings, false);
    machine.transfer = (int64_t)settings.transfer_ns * NS;
    cache_init();
    struct io_sim *sim = io_sim_new(&(struct io_sim_options){0});
    kernel_init(sim);
    server = open_server(&config, sim);
    for (unsigned i = 0; settings.balance_ms != 0 && i < server->shard_count; i++)
        server->shards[i]->conn_balance->period_min_ms = (int64_t)settings.balance_ms;
    if (settings.has_basalt_replica)
        open_replica(&settings, sim);
    clients_start(&settings, server, on_mark);
    must(listeners_open(server));
    machine_run();
    report(&settings);
    return 0;
}
