/* faults.c: what can go wrong during a step. To add a fault, write a function and add a row to the table at the end.
 *
 * A fault that takes data from a node sets its has_lost_data. A group with two such nodes may lose writes. */
#include "test/sim/group/round.h"

#include "core/base/time_units.h"

#include <limits.h>

enum { LOAD_MS_MAX = 6000, BOOT_MS_MAX = 5000 };

/* Half of the starts load for a while, often for longer than it takes to detect a failure. */
static void choose_load_time(const struct node *node) {
    if (deployment_has(TRAIT_FILES) && node->group != NULL && random_one_in(2))
        node->machine->loaded_at_ms = simulation_now_ms() + random_below(LOAD_MS_MAX);
}

static void await_load(const struct node *node) {
    while (simulation_now_ms() < node->machine->loaded_at_ms)
        thread_sleep_ms(POLL_MS);
}

static void start_and_load(struct node *node) {
    choose_load_time(node);
    node_start(node);
    await_load(node);
}

static void crash(struct node *victim, int64_t ms) {
    victim->has_lost_data |= !deployment_has(TRAIT_AOF);
    machine_kill(victim->machine);
    thread_sleep_ms(random_one_in(2) ? ms : ms / 100);
    start_and_load(victim);
}

static void cut_power(struct node *victim, int64_t ms) {
    victim->has_lost_data |= !deployment_has(TRAIT_FSYNC_ALWAYS);
    machine_set_power(victim->machine, false);
    thread_sleep_ms(ms);
    machine_set_power(victim->machine, true);
    start_and_load(victim);
}

static void *boot(void *ctx) {
    struct node *node = ctx;
    thread_sleep_ms(node->group != NULL && random_one_in(2) ? random_below(BOOT_MS_MAX)
                                                            : random_scale(1, 300));
    machine_set_power(node->machine, true);
    start_and_load(node);
    return NULL;
}

static void boot_all(int64_t ms) {
    thread_sleep_ms(ms);
    const struct thread *boots[MACHINES_MAX];
    unsigned count = deployment.node_count;
    for (unsigned i = 0; i < count; i++)
        boots[i] = thread_start(boot, &deployment.nodes[i]);
    for (unsigned i = 0; i < count; i++)
        thread_join(boots[i]);
}

static void crash_all([[maybe_unused]] struct node *victim, int64_t ms) {
    EACH_NODE(node) {
        node->has_lost_data |= !deployment_has(TRAIT_AOF);
        machine_kill(node->machine);
    }
    boot_all(ms);
}

static void cut_all_power([[maybe_unused]] struct node *victim, int64_t ms) {
    EACH_NODE(node) {
        node->has_lost_data |= !deployment_has(TRAIT_FSYNC_ALWAYS);
        machine_set_power(node->machine, false);
    }
    boot_all(ms);
}

static void restart(struct node *victim, int64_t ms) {
    if (victim->is_held)
        return;
    node_stop(victim);
    thread_sleep_ms(random_one_in(2) ? ms : ms / 100);
    choose_load_time(victim);
    node_release(victim);
    await_load(victim);
}

static void pause_process(struct node *victim, int64_t ms) {
    victim->machine->is_paused = victim->machine->is_running;
    thread_sleep_ms(ms);
    victim->machine->is_paused = false;
}

/* As a long command or a busy host does. */
static void stall_threads(struct node *victim, int64_t ms) {
    machine_stall_threads(victim->machine, ms);
    thread_sleep_ms(ms);
}

/* A process may exit because of its disk, and its supervisor then starts it again. A stop counts as a crash. */
static void break_disk(struct node *victim, int64_t ms, struct io_sim_faults disk) {
    unsigned end_count = victim->machine->end_count;
    victim->has_had_bad_disk = true;
    *machine_disk_faults(victim->machine) = disk;
    thread_sleep_ms(ms);
    *machine_disk_faults(victim->machine) = (struct io_sim_faults){0};
    while (reply_has(ask(victim->machine, "PING"), "-TIMEOUT"))
        thread_sleep_ms(POLL_MS);
    thread_sleep_ms(POLL_MS);
    victim->has_lost_data |= victim->machine->end_count != end_count;
    node_start(victim);
}

static void fill_disk(struct node *victim, int64_t ms) {
    break_disk(victim, ms, (struct io_sim_faults){.capacity_bytes = 1});
}

static void fail_disk(struct node *victim, int64_t ms) {
    struct io_sim_faults disk = {0};
    *(random_one_in(3) ? &disk.fail_fsyncs : &disk.fail_writes) = random_one_in(3) ? 1 : UINT_MAX;
    break_disk(victim, ms, disk);
}

/* Delays asynchronous file operations and the saves of state files, but no other synchronous call. */
static void hang_disk(struct node *victim, int64_t ms) {
    machine_disk_faults(victim->machine)->stall_until_ns = simulation_now_ns() + ms * NS_PER_MS;
    victim->has_had_bad_disk = true;
    thread_sleep_ms(ms);
}

/* The wall clock jumps by up to a day in either direction. Half of the time it stays wrong. */
static void skew_clock(struct node *victim, int64_t ms) {
    victim->machine->clock_error_ms = random_scale(100, 24 * 3600 * MS_PER_S) * (random_one_in(2) ? 1 : -1);
    victim->has_had_wrong_clock = true;
    simulation_log("the clock of %d is off by %lld ms", victim->machine->port,
                   (long long)victim->machine->clock_error_ms);
    thread_sleep_ms(ms);
    if (random_one_in(2))
        victim->machine->clock_error_ms = 0;
}

/* Separates the machines whose bit is set in `side` from the others. Clients still reach all. */
static void partition(uint32_t side, int64_t ms) {
    for (int is_cut = 1; is_cut >= 0; is_cut--) {
        for (unsigned a = 0; a < deployment.node_count; a++)
            for (unsigned b = 0; b < a; b++)
                if ((side >> a & 1) != (side >> b & 1))
                    machine_cut(deployment.nodes[a].machine, deployment.nodes[b].machine, is_cut);
        thread_sleep_ms(is_cut ? ms : 0);
    }
}

static void isolate(struct node *victim, int64_t ms) {
    partition(1U << (victim - deployment.nodes), ms);
}

static void split_network([[maybe_unused]] struct node *victim, int64_t ms) {
    uint32_t side = random_below(1U << deployment.node_count);
    simulation_log("one side has the hosts of the bits %#x", side << 1);
    partition(side, ms);
}

static void cut_one_link(struct node *victim, int64_t ms) {
    struct machine *other = deployment.nodes[random_below(deployment.node_count)].machine;
    if (other == victim->machine)
        return;
    simulation_log("%d cannot reach %d", victim->machine->port, other->port);
    machine_cut(victim->machine, other, true);
    thread_sleep_ms(ms);
    machine_cut(victim->machine, other, false);
}

static void drop_links(struct node *victim, [[maybe_unused]] int64_t ms) {
    (void)order(victim->machine, "CLIENT KILL TYPE replica");
    (void)order(victim->machine, "CLIENT KILL TYPE master");
}

/* Another operator asks for a failover, and does not know of the step. */
static void fail_over_meanwhile(struct node *victim, [[maybe_unused]] int64_t ms) {
    if (victim->group != NULL)
        (void)group_fail_over(victim->group, "");
}

const struct fault faults[] = {
    {.name = "crash", .run = crash},
    {.name = "power-cut", .run = cut_power},
    {.name = "crash-of-all", .run = crash_all},
    {.name = "power-cut-of-all", .run = cut_all_power},
    {.name = "restart", .run = restart},
    {.name = "pause", .run = pause_process},
    {.name = "stalled-threads", .run = stall_threads},
    {.name = "full-disk", .run = fill_disk},
    {.name = "failing-disk", .run = fail_disk},
    {.name = "hung-disk", .run = hang_disk},
    {.name = "clock-skew", .run = skew_clock},
    {.name = "isolation", .run = isolate},
    {.name = "split", .run = split_network},
    {.name = "cut-link", .run = cut_one_link},
    {.name = "dropped-links", .run = drop_links},
    {.name = "failover", .run = fail_over_meanwhile},
    {0},
};
