/* workload.h: the workload interface. A workload runs client threads against a server, checks the replies and describes
 * any anomaly in `why`. To add one, add a row to workload_table. */
#pragma once

#include <stdint.h>
#include <stdio.h>

struct workload_options {
    int port;
    int replica_port; /* where some threads of a registers workload read; 0: none */
    int threads;
    double seconds;
    uint64_t seed;
    /* Run until the server crashes (crash.h) instead of for `seconds`. */
    bool has_crash;
};

struct workload_result {
    bool is_valid;
    long rounds;
    long commands;
};

/* The administrative commands that may run beside a workload (test/workloads/traffic.h). */
enum workload_noise { WORKLOAD_ANY_NOISE, WORKLOAD_QUIET_NOISE, WORKLOAD_NO_NOISE };

struct traffic_workload;

struct workload {
    const char *name;
    const char *property; /* the property checked, for the usage text */
    struct workload_result (*run)(const struct workload_options *options, FILE *why);
    enum workload_noise noise;
    /* If `run` is NULL: a workload of test/workloads, and the pipelines per client in each of its rounds. */
    const struct traffic_workload *traffic;
    unsigned pipelines;
};

struct wire;

extern const struct workload workload_table[];
extern const int workload_count;

/* splitmix64, with one state per thread. workload_below returns a value in [0, limit). */
uint64_t workload_random(uint64_t *state);
unsigned workload_below(uint64_t *state, unsigned limit);

/* Runs `body(context, index)` in `threads` threads and waits for them all. */
void workload_run_threads(int threads, void (*body)(void *context, int index), void *context);

/* Runs `body` in options->threads threads, each with its own connection. An expected crash ends the threads. */
void workload_run_clients(const struct workload_options *options,
                          void (*body)(void *context, struct wire *wire, int index), void *context);

/* Runs `body`; returns false if an expected server crash interrupted it. */
bool workload_try(const struct workload_options *options, struct wire *wire,
                  void (*body)(struct wire *wire, void *context), void *context);
