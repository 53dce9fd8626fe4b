/* Shards are placed by the machine's topology. The machines are hwloc's synthetic ones. */
#include "core/os/cpu.h"

#include "core/base/buf.h"

#include <criterion/criterion.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

/* Two nodes of four cores. As on Linux, CPU n + 8 is the second hardware thread of CPU n. */
#define TWO_SOCKETS "package:2 [numa] core:4 pu:2(indexes=0,8,1,9,2,10,3,11,4,12,5,13,6,14,7,15)"

/* Returns "CPU/NODE ..." for the shards, or "unpinned". The process may use the CPUs in `mask`. */
static const char *place(const char *machine, unsigned mask, unsigned shard_count) {
    static struct buf text;
    struct topology_cpu cpus[32];
    unsigned count = 0;
    setenv("HWLOC_SYNTHETIC", machine, 1);
    for (int id = 0; id < 32; id++)
        if (mask >> id & 1)
            cpus[count++].id = id;
    if (!cpu_choose(cpus, count, shard_count))
        return "unpinned";
    text.len = 0;
    for (unsigned i = 0; i < shard_count; i++)
        buf_printf(&text, "%s%d/%u", i ? " " : "", cpus[i].id, cpus[i].node);
    buf_put_char(&text, '\0');
    return text.ptr;
}

Test(cpu, physical_cores_come_before_second_threads) {
    cr_expect_str_eq(place(TWO_SOCKETS, 0xffff, 8), "0/0 1/0 2/0 3/0 4/1 5/1 6/1 7/1");
    cr_expect_str_eq(place(TWO_SOCKETS, 0xffff, 10), "0/0 1/0 2/0 3/0 11/0 4/1 5/1 6/1 7/1 15/1");
    cr_expect_str_eq(place("core:4 pu:2", 0xff, 4), "0/0 2/0 4/0 6/0");
}

Test(cpu, nodes_get_equal_shares_and_keep_their_first_cores_free) {
    cr_expect_str_eq(place(TWO_SOCKETS, 0xffff, 6), "1/0 2/0 3/0 5/1 6/1 7/1");
    cr_expect_str_eq(place("package:2 [numa] core:2 pu:1(indexes=0,2,1,3)", 0xf, 4), "0/0 2/0 1/1 3/1");
}

Test(cpu, only_the_affinity_mask_is_used) {
    cr_expect_str_eq(place(TWO_SOCKETS, 0xf0f0, 4), "4/1 5/1 6/1 7/1");
    cr_expect_str_eq(place(TWO_SOCKETS, 0x0301, 2), "0/0 9/0");
}

Test(cpu, a_small_or_oversubscribed_server_is_not_pinned) {
    cr_expect_str_eq(place(TWO_SOCKETS, 0xffff, 4), "unpinned");
    cr_expect_str_eq(place(TWO_SOCKETS, 0xffff, 17), "unpinned");
    cr_expect_str_eq(place("core:1 pu:2", 0x3, 1), "unpinned");
}

Test(cpu, unknown_cpus_count_as_cores_of_one_node) {
    cr_expect_str_eq(place("package:2 [numa] core:1 pu:1", 0x13, 3), "0/0 1/0 4/0");
}

static void get_affinity(void *set) {
    cr_assert_eq(sched_getaffinity(0, sizeof(cpu_set_t), set), 0);
}

Test(cpu, a_function_runs_pinned_and_the_affinity_is_restored) {
    cpu_set_t before, during, after;
    int cpu = sched_getcpu();
    get_affinity(&before);
    cpu_run_on(cpu, get_affinity, &during);
    get_affinity(&after);
    cr_assert(CPU_COUNT(&during) == 1 && CPU_ISSET((size_t)cpu, &during));
    cr_assert(CPU_EQUAL(&before, &after));
    cpu_run_on(-1, get_affinity, &during);
    cr_assert(CPU_EQUAL(&before, &during));
}

static void *spin(void *is_done) {
    while (!atomic_load((atomic_bool *)is_done)) {
    }
    return NULL;
}

/* Gives the CPU to another thread until the wait for it has been counted. */
static void wait_behind_another_thread(void *unused) {
    (void)unused;
    atomic_bool is_done = false;
    pthread_t other;
    int64_t before_ns = cpu_run_delay_ns();
    cr_assert_eq(pthread_create(&other, NULL, spin, &is_done), 0);
    while (cpu_run_delay_ns() < before_ns + 1000000)
        sched_yield();
    atomic_store(&is_done, true);
    cr_assert_eq(pthread_join(other, NULL), 0);
}

Test(cpu, the_run_delay_grows_while_another_thread_has_the_cpu) {
    if (access("/proc/thread-self/schedstat", R_OK) == 0)
        cpu_run_on(sched_getcpu(), wait_behind_another_thread, NULL);
    else
        cr_assert_eq(cpu_run_delay_ns(), 0);
}
