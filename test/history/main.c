/* main.c: runs workloads against a server and checks the histories for consistency.
 *   history --self-test
 *   history --recorded < FILE (recorded.h)
 *   history --port 6379 [--load registers] [--seconds 5] [--threads 8] [--seed 1] [--noise]
 *           [--crash | --replica-port 6380]
 *
 * Without --load, all workloads share the time. With --crash, the workload runs until the server dies and the
 * recovered state is checked too (crash.h). With --noise, more connections send administrative commands, except
 * beside the admin-* workloads, which do that themselves.
 *
 * Exit status: 0 consistent, 1 anomaly (described on stdout), 2 usage error, 3 connection or protocol error.
 *
 * With --replica-port, some clients of a `registers` workload read from a replica, and must see a growing prefix of the
 * primary's order. pytest builds this program; by hand:
 *
 *   cc -std=c23 -D_GNU_SOURCE -O2 -pthread -I. -o history $(find test/history test/workloads -name '*.c')
 *
 * The admin-* workloads need enable-debug-command, and change the server's configuration. They, `queues` and
 * `queue-order` do not support --crash. */
#include "test/history/recorded.h"
#include "test/history/selftest.h"
#include "test/history/traffic_driver.h"
#include "test/history/workload.h"

#include <getopt.h>
#include <stdlib.h>
#include <string.h>

static const double FOREVER_S = 1e6;

static int usage(void) {
    fputs("usage: history --self-test | --recorded | --port N [--load NAME] [--seconds S] [--threads N] "
          "[--seed N] "
          "[--noise] "
          "[--crash | --replica-port N, for registers*]\n",
          stderr);
    for (int i = 0; i < workload_count; i++)
        fprintf(stderr, "  %-16s %s\n", workload_table[i].name, workload_table[i].property);
    return 2;
}

static bool run_one(const struct workload *workload, const struct workload_options *options, bool has_noise) {
    struct workload_result result = has_noise && workload->noise != WORKLOAD_NO_NOISE
                                        ? workload_admin_beside(workload, options, stdout)
                                        : workload_run(workload, options, stdout);
    printf("%s  %s: %ld commands in %ld rounds, seed %llu\n", result.is_valid ? "sound " : "BROKEN",
           workload->name, result.commands, result.rounds, (unsigned long long)options->seed);
    fflush(stdout);
    return result.is_valid;
}

int main(int argc, char **argv) {
    static const struct option names[] = {
        {"self-test", no_argument, NULL, 'T'},
        {"recorded", no_argument, NULL, 'F'},
        {"port", required_argument, NULL, 'p'},
        {"load", required_argument, NULL, 'l'},
        {"seconds", required_argument, NULL, 's'},
        {"threads", required_argument, NULL, 't'},
        {"seed", required_argument, NULL, 'r'},
        {"noise", no_argument, NULL, 'n'},
        {"crash", no_argument, NULL, 'c'},
        {"replica-port", required_argument, NULL, 'R'},
        {NULL, 0, NULL, 0},
    };
    struct workload_options options = {.threads = 8, .seconds = 5, .seed = 1};
    const char *only = NULL;
    bool has_noise = false;
    for (int c; (c = getopt_long(argc, argv, "", names, NULL)) != -1;) {
        switch (c) {
        case 'T': return selftest_run(stdout) ? 0 : 1;
        case 'F': return recorded_check(stdin, stdout);
        case 'p': options.port = (int)strtol(optarg, NULL, 10); break;
        case 'R': options.replica_port = (int)strtol(optarg, NULL, 10); break;
        case 'l': only = optarg; break;
        case 's': options.seconds = strtod(optarg, NULL); break;
        case 't': options.threads = (int)strtol(optarg, NULL, 10); break;
        case 'r': options.seed = strtoull(optarg, NULL, 10); break;
        case 'n': has_noise = true; break;
        case 'c':
            options.has_crash = true;
            options.seconds = FOREVER_S;
            break;
        default: return usage();
        }
    }
    if (options.port <= 0 || options.threads < 2 || (options.has_crash && (!only || has_noise)))
        return usage();
    if (options.replica_port && (options.has_crash || !only || strstr(only, "registers") != only))
        return usage();
    bool is_valid = true, is_known = false;
    if (!only)
        options.seconds /= workload_count;
    for (int i = 0; i < workload_count && is_valid; i++) {
        if (only && strcmp(only, workload_table[i].name) != 0)
            continue;
        is_known = true;
        is_valid = run_one(&workload_table[i], &options, has_noise);
    }
    if (!is_known)
        return usage();
    return is_valid ? 0 : 1;
}
