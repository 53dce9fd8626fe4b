/* seeds.c: each child process runs a range of seeds and reports its progress in shared memory.
 *
 * A failure prints its seed, which reproduces it. If it does not, repeat the whole run: the seeds of one process share
 * their heaps, so earlier ones affect the memory figures of later ones. SIM_LOG=1 prints the server's log, and
 * SIM_COUNTERS=1 the counters of a tier or of compression.
 *
 * Code between two yield points is atomic here, so add a YIELD_POINT wherever another thread could observe an
 * intermediate state.
 *
 * Only about one seed in 130 has both compression and the workload `flash`, so set SIM_TIER=flash and
 * SIM_COMPRESS=yes to search there. group_sim prints no counters. */
#include "test/sim/harness/seeds.h"

#include "core/base/attr.h"
#include "shards/runtime/injected_bugs.h"
#include "test/unit/seed.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { SEEDS_FAILED_MAX = 5, SEEDS_ALARM_S = 60 };

struct seeds_progress {
    uint64_t seed;   /* current seed */
    uint64_t failed; /* failures in this child */
};

static enum injected seeds_injected;

enum injected injected_bugs_current(void) {
    return seeds_injected;
}

enum seeds_tier seeds_tier_of(uint64_t seed) {
    enum { PERIOD = 23 }; /* the simulators choose nothing else by this modulus */
    static const enum seeds_tier shares[PERIOD] = {
        [2] = SEEDS_TIER_USUAL, [6] = SEEDS_TIER_FLASH, [11] = SEEDS_TIER_USUAL, [19] = SEEDS_TIER_USUAL};
    const char *name = getenv("SIM_TIER");
    if (name == NULL)
        return shares[seed % PERIOD];
    if (strcmp(name, "none") == 0)
        return SEEDS_TIER_NONE;
    must(strcmp(name, "usual") == 0 || strcmp(name, "flash") == 0);
    return strcmp(name, "usual") == 0 ? SEEDS_TIER_USUAL : SEEDS_TIER_FLASH;
}

bool seeds_has_compression(uint64_t seed) {
    enum { PERIOD = 17 }; /* the simulators choose nothing else by this modulus */
    const char *choice = getenv("SIM_COMPRESS");
    if (choice == NULL)
        return seed % PERIOD == 1 || seed % PERIOD == 6 || seed % PERIOD == 11;
    must(strcmp(choice, "yes") == 0 || strcmp(choice, "no") == 0);
    return strcmp(choice, "yes") == 0;
}

bool seeds_has_members(uint64_t seed) {
    enum { PERIOD = 13 }; /* the simulators choose nothing else by this modulus */
    return seed % PERIOD == 4;
}

enum seeds_fault seeds_fault_of(uint64_t seed) {
    enum { PERIOD = 29 }; /* the simulators choose nothing else by this modulus */
    static const enum seeds_fault shares[PERIOD] = {[7] = SEEDS_FAULT_BUSY,
                                                    [9] = SEEDS_FAULT_REPLACED_DIR,
                                                    [18] = SEEDS_FAULT_BUSY,
                                                    [25] = SEEDS_FAULT_REPLACED_DIR};
    static const char *const names[] = {"none", "busy", "replaced-dir"};
    const char *name = getenv("SIM_FAULT");
    if (seeds_tier_of(seed) == SEEDS_TIER_FLASH)
        return SEEDS_FAULT_NONE;
    if (name == NULL)
        return shares[seed % PERIOD];
    unsigned fault = 0;
    while (strcmp(name, names[fault]) != 0)
        must(++fault < COUNT_OF(names));
    return (enum seeds_fault)fault;
}

static void seeds_child(struct seeds_progress *progress, uint64_t end, const struct seeds_options *options) {
    while (progress->seed < end) {
        alarm(SEEDS_ALARM_S);
        if (!options->one(progress->seed))
            progress->failed++;
        progress->seed++;
        if (progress->failed)
            break;
    }
    fflush(stdout);
    if (progress->failed || options->leaks)
        _exit(0);
    exit(0); /* runs the leak checker */
}

static int seeds_end(uint64_t ran, uint64_t failed, bool must_fail) {
    if (must_fail && failed)
        printf("caught by seed %llu of these\n1 passed, 0 failed\n", (unsigned long long)ran);
    else if (must_fail)
        printf("not caught by %llu seeds\n0 passed, 1 failed\n", (unsigned long long)ran);
    else
        printf("%llu passed, %llu failed\n", (unsigned long long)(ran - failed), (unsigned long long)failed);
    return must_fail ? failed == 0 : failed != 0;
}

int seeds_main(int argc, char **argv, const struct seeds_options *options) {
    bool must_fail = argc > 2 && strcmp(argv[1], "--inject") == 0;
    if (must_fail) {
        seeds_injected = (enum injected)strtoul(argv[2], NULL, 10);
        argc -= 2;
        argv += 2;
    }
    uint64_t seeds = argc > 1 ? strtoull(argv[1], NULL, 10) : test_rounds((unsigned)options->count);
    uint64_t first = argc > 2 ? strtoull(argv[2], NULL, 10) : 1;
    uint64_t failed = 0;
    uint64_t end = first + seeds;
    if (seeds == 1) {
        int status = seeds_end(1, !options->one(first), must_fail);
        fflush(stdout);
        if (options->leaks)
            _exit(status);
        return status;
    }
    struct seeds_progress *progress =
        mmap(NULL, sizeof *progress, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    must(progress != MAP_FAILED);
    progress->seed = first;
    while (progress->seed < end && failed < (must_fail ? 1 : SEEDS_FAILED_MAX)) {
        uint64_t stop = progress->seed + options->per_child < end ? progress->seed + options->per_child : end;
        int status = 0;
        progress->failed = 0;
        fflush(stdout);
        pid_t child = fork();
        must(child >= 0);
        if (child == 0)
            seeds_child(progress, stop, options);
        must(waitpid(child, &status, 0) == child);
        failed += progress->failed;
        if (status == 0)
            continue;
        if (progress->failed == 0) {
            failed++;
            printf("seed %llu: the program ended with %s %d\n", (unsigned long long)progress->seed,
                   WIFSIGNALED(status) ? "signal" : "status",
                   WIFSIGNALED(status) ? WTERMSIG(status) : WEXITSTATUS(status));
            progress->seed++;
        }
    }
    return seeds_end(progress->seed - first, failed, must_fail);
}
