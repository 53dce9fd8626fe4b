/* profile.c: an open-addressing table of code addresses. */
#include "bench/model/profile.h"

#include "bench/model/costs.h"
#include "core/base/attr.h"

#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

struct site {
    uintptr_t address;
    uint64_t transfers;
    int64_t time;
};

static struct site sites[1 << 15]; /* more than a workload reaches */

void profile_add(const void *site, uint64_t transfers, int64_t time) {
    size_t i = (uintptr_t)site % COUNT_OF(sites);
    while (sites[i].address != (uintptr_t)site && sites[i].address != 0)
        i = (i + 1) % COUNT_OF(sites);
    sites[i].address = (uintptr_t)site;
    sites[i].transfers += transfers;
    sites[i].time += time;
}

void profile_clear(void) {
    memset(sites, 0, sizeof sites);
}

static int compare_times(const void *a, const void *b) {
    const struct site *x = a, *y = b;
    return (x->time < y->time) - (x->time > y->time);
}

static void print_source(uintptr_t return_address) {
    char tool[] = "addr2line", flags[] = "-fipse", program[32], address[32];
    char *argv[] = {tool, flags, program, address, NULL};
    pid_t child;
    snprintf(program, sizeof program, "/proc/%d/exe", (int)getpid());
    snprintf(address, sizeof address, "%zx", (size_t)return_address - 1);
    fflush(stdout);
    if (posix_spawnp(&child, tool, NULL, NULL, argv, environ) == 0)
        waitpid(child, NULL, 0);
    else
        puts(address);
}

void profile_print(unsigned count, uint64_t operations) {
    qsort(sites, COUNT_OF(sites), sizeof *sites, compare_times);
    for (unsigned i = 0; i < count && i < COUNT_OF(sites) && sites[i].time != 0; i++) {
        printf("%8.1f ns %5.2f transfers  ", (double)sites[i].time / (double)NS / (double)operations,
               (double)sites[i].transfers / (double)operations);
        print_source(sites[i].address);
    }
}
