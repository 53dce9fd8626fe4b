/* traffic_driver.c: moves bytes between sockets and the clients of a round. One mutex guards the round; it is released
 * for every system call, so the server sees the clients concurrently. */
#include "test/history/traffic_driver.h"

#include "test/history/crash.h"
#include "test/history/wire.h"
#include "test/workloads/traffic.h"

#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { NOISE_CLIENTS = 2, NOISE_PIPELINES = 10, IDLE_US = 200, READ_BYTES = 16384, SAMPLE_NS = 10000000 };

/* A copy of round->known, from which the durable state at a crash is chosen. */
struct sample {
    int64_t time_ns;
    long known[TRAFFIC_KEYS];
};

struct driver {
    struct traffic_round *round;
    bool expects_crash;
    pthread_mutex_t mutex;
    struct wire wires[TRAFFIC_CLIENTS_MAX];
    struct sample *samples;
    size_t sample_count;
};

static void take_sample(struct driver *driver) {
    int64_t now_ns = wire_now_ns();
    if (driver->sample_count != 0 && now_ns < driver->samples[driver->sample_count - 1].time_ns + SAMPLE_NS)
        return;
    driver->samples = realloc(driver->samples, (driver->sample_count + 1) * sizeof *driver->samples);
    if (!driver->samples)
        wire_fail("out of memory");
    struct sample *sample = &driver->samples[driver->sample_count++];
    sample->time_ns = now_ns;
    memcpy(sample->known, driver->round->known, sizeof sample->known);
}

static void reconnect(struct wire *wire, int port) {
    wire_close(wire);
    wire_open(wire, port);
}

/* Sends the client's output or receives some input. Called with the mutex. */
static void exchange(struct driver *driver, struct traffic_client *client) {
    char input[READ_BYTES];
    struct wire *wire = &driver->wires[client->role];
    struct traffic_bytes output = client->output; /* only this thread changes it */
    int fd = wire->fd;
    pthread_mutex_unlock(&driver->mutex);
    ssize_t len =
        output.len ? send(fd, output.ptr, output.len, MSG_NOSIGNAL) : recv(fd, input, sizeof input, 0);
    int error = len < 0 ? errno : 0;
    pthread_mutex_lock(&driver->mutex);
    if (len > 0 && output.len) {
        traffic_on_sent(client, (size_t)len);
        if (client->is_leaving) {
            unsigned delay_us = traffic_pick(client, IDLE_US);
            traffic_abandon(client);
            pthread_mutex_unlock(&driver->mutex);
            usleep(delay_us);
            reconnect(wire, wire->port);
            pthread_mutex_lock(&driver->mutex);
        }
    } else if (len > 0) {
        traffic_on_received(client, input, (size_t)len);
        if (driver->expects_crash)
            take_sample(driver);
    } else if (error == EAGAIN) {
        traffic_fail(client, "no reply came");
    } else if (error != EINTR && driver->expects_crash) {
        driver->round->phase = TRAFFIC_OVER;
    } else if (error != EINTR) {
        traffic_on_closed(client);
        reconnect(wire, wire->port);
    }
}

static void run_client(void *context, int index) {
    struct driver *driver = context;
    struct traffic_round *round = driver->round;
    pthread_mutex_lock(&driver->mutex);
    while (round->phase != TRAFFIC_OVER) {
        if (traffic_poll(&round->clients[index])) {
            exchange(driver, &round->clients[index]);
            continue;
        }
        pthread_mutex_unlock(&driver->mutex);
        usleep(IDLE_US);
        pthread_mutex_lock(&driver->mutex);
    }
    for (unsigned i = 0; round->has_failed && i < round->options.clients; i++)
        shutdown(driver->wires[i].fd, SHUT_RDWR); /* wakes those that are paused or blocked */
    pthread_mutex_unlock(&driver->mutex);
}

/* Runs the setup before the crash may come. */
static void prepare_crash(struct driver *driver, const struct workload_options *options) {
    struct traffic_round *round = driver->round;
    pthread_mutex_lock(&driver->mutex);
    while (round->phase == TRAFFIC_SETUP)
        if (traffic_poll(&round->clients[0]))
            exchange(driver, &round->clients[0]);
    pthread_mutex_unlock(&driver->mutex);
    take_sample(driver);
    crash_begin(options, &driver->wires[0]);
    driver->expects_crash = true;
}

/* Waits for the restart, and runs the rest of the round without further requests. */
static void check_recovery(struct driver *driver, const struct workload_options *options) {
    struct traffic_round *round = driver->round;
    int64_t safe_ns = crash_end(options, &driver->wires[0]);
    struct traffic_crash crash = {.may_lose = safe_ns != INT64_MAX,
                                  .keeps_prefix = !round->options.has_disk_faults};
    size_t sample = driver->sample_count - 1; /* crash_begin has made the first one durable */
    while (sample > 0 && driver->samples[sample].time_ns >= safe_ns)
        sample--;
    memcpy(crash.durable, crash.may_lose ? driver->samples[sample].known : round->known,
           sizeof crash.durable);
    for (unsigned i = 0; i < round->options.clients; i++)
        round->clients[i].pipelines_left = 0;
    driver->expects_crash = false;
    traffic_on_crash(round, &crash);
    run_client(driver, 0);
}

/* Runs one more round and adds it to `result`. With options->has_crash, the round lasts until the crash. */
static void run_round(const struct traffic_workload *workload, const struct workload_options *options,
                      unsigned pipelines, FILE *why, struct workload_result *result) {
    struct traffic_options round = {.seed = options->seed * 100003 + (uint64_t)result->rounds++,
                                    .clients = (unsigned)options->threads,
                                    .pipelines = options->has_crash ? INT_MAX : pipelines,
                                    .has_files = true,
                                    .is_alone = true,
                                    .expects_crash = options->has_crash,
                                    .why = why};
    struct driver driver = {.round = traffic_round_new(workload, &round), .mutex = PTHREAD_MUTEX_INITIALIZER};
    unsigned clients = driver.round->options.clients;
    for (unsigned i = 0; i < clients; i++) {
        bool is_on_replica = driver.round->clients[i].is_on_replica =
            options->replica_port != 0 && i % 4 == 1;
        wire_open(&driver.wires[i], is_on_replica ? options->replica_port : options->port);
    }
    if (options->has_crash)
        prepare_crash(&driver, options);
    workload_run_threads((int)clients, run_client, &driver);
    if (options->has_crash)
        check_recovery(&driver, options);
    for (unsigned i = 0; i < clients; i++)
        wire_close(&driver.wires[i]);
    result->is_valid = !driver.round->has_failed;
    result->commands += driver.round->commands;
    traffic_round_free(driver.round);
    free(driver.samples);
}

struct workload_result workload_run(const struct workload *workload, const struct workload_options *options,
                                    FILE *why) {
    if (workload->run)
        return workload->run(options, why);
    if (options->has_crash && !workload->traffic->may_crash)
        wire_fail("%s does not support --crash", workload->name);
    struct workload_result result = {.is_valid = true};
    int64_t until_ns = wire_now_ns() + (int64_t)(options->seconds * 1e9);
    struct wire wire;
    wire_open(&wire, options->port);
    do {
        wire_call(&wire, "FLUSHALL");
        if (options->replica_port != 0 && result.rounds == 0)
            wire_call(&wire, "WAIT 1 0"); /* an earlier run may have used the same keys */
        run_round(workload->traffic, options, workload->pipelines, why, &result);
    } while (result.is_valid && !options->has_crash && wire_now_ns() < until_ns);
    wire_close(&wire);
    return result;
}

struct pair {
    const struct workload *workload;
    const struct workload_options *options;
    FILE *why;
    struct workload_result result, noise;
    atomic_bool is_over;
};

static void run_half(void *context, int index) {
    struct pair *pair = context;
    if (index == 0) {
        pair->result = workload_run(pair->workload, pair->options, pair->why);
        atomic_store(&pair->is_over, true);
        return;
    }
    struct workload_options options = {
        .port = pair->options->port, .threads = NOISE_CLIENTS, .seed = pair->options->seed};
    bool is_quiet = pair->workload->noise == WORKLOAD_QUIET_NOISE;
    do
        run_round(is_quiet ? &admin_noise_quiet : &admin_noise, &options, NOISE_PIPELINES, pair->why,
                  &pair->noise);
    while (pair->noise.is_valid && !atomic_load(&pair->is_over));
}

struct workload_result workload_admin_beside(const struct workload *workload,
                                             const struct workload_options *options, FILE *why) {
    struct pair pair = {.workload = workload, .options = options, .why = why};
    workload_run_threads(2, run_half, &pair);
    pair.result.is_valid &= pair.noise.is_valid;
    pair.result.commands += pair.noise.commands;
    return pair.result;
}
