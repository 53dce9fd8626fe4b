/* traffic_driver.c: moves bytes between sockets and the clients of a round. One mutex guards the round; it is released
 * for every system call, so the server sees the clients concurrently. */
#include "test/history/traffic_driver.h"

#include "test/history/crash.h"
#include "test/history/wire.h"
#include "test/workloads/traffic.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/socket.h>
#include <unistd.h>

enum { PIPELINES = 40, NOISE_CLIENTS = 2, NOISE_PIPELINES = 10, IDLE_US = 200, READ_BYTES = 16384 };

struct driver {
    struct traffic_round *round;
    int port;
    bool expects_crash, has_crashed;
    pthread_mutex_t mutex;
    struct wire wires[TRAFFIC_CLIENTS_MAX];
};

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
    } else if (len > 0) {
        traffic_on_received(client, input, (size_t)len);
    } else if (error == EAGAIN) {
        traffic_fail(client, "no reply came");
    } else if (error != EINTR && driver->expects_crash) {
        driver->has_crashed = true;
        driver->round->phase = TRAFFIC_OVER;
    } else if (error != EINTR) {
        traffic_on_closed(client);
        wire_close(wire);
        wire_open(wire, driver->port);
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

/* Runs one more round and adds it to `result`. Returns false if the expected crash has ended it. */
static bool run_round(const struct traffic_workload *workload, int port, bool expects_crash,
                      struct traffic_options options, struct workload_result *result) {
    options.seed = options.seed * 100003 + (uint64_t)result->rounds++;
    options.has_files = options.is_alone = true;
    struct driver driver = {.round = traffic_round_new(workload, &options),
                            .port = port,
                            .expects_crash = expects_crash,
                            .mutex = PTHREAD_MUTEX_INITIALIZER};
    unsigned clients = driver.round->options.clients;
    for (unsigned i = 0; i < clients; i++)
        wire_open(&driver.wires[i], port);
    workload_run_threads((int)clients, run_client, &driver);
    for (unsigned i = 0; i < clients; i++)
        wire_close(&driver.wires[i]);
    result->is_valid = !driver.round->has_failed;
    result->commands += driver.round->commands;
    traffic_round_free(driver.round);
    return !driver.has_crashed;
}

static struct workload_result run_rounds(const struct traffic_workload *workload,
                                         const struct workload_options *options, FILE *why) {
    struct workload_result result = {.is_valid = true};
    struct traffic_options round = {
        .seed = options->seed, .clients = (unsigned)options->threads, .pipelines = PIPELINES, .why = why};
    int64_t until_ns = wire_now_ns() + (int64_t)(options->seconds * 1e9);
    struct wire wire;
    if (options->has_crash && !workload->may_crash)
        wire_fail("%s does not support --crash", workload->name);
    wire_open(&wire, options->port);
    crash_begin(options, &wire);
    bool is_up;
    do
        is_up = run_round(workload, options->port, options->has_crash, round, &result);
    while (is_up && result.is_valid && wire_now_ns() < until_ns);
    crash_end(options, &wire);
    if (!is_up && result.is_valid) {
        round.pipelines = 0; /* only the final checks */
        run_round(workload, wire.port, false, round, &result);
    }
    wire_close(&wire);
    return result;
}

struct workload_result workload_whole(const struct workload_options *options, FILE *why) {
    return run_rounds(&traffic_whole, options, why);
}

struct workload_result workload_expiring(const struct workload_options *options, FILE *why) {
    return run_rounds(&traffic_expiring, options, why);
}

struct workload_result workload_admin_registers(const struct workload_options *options, FILE *why) {
    return run_rounds(&admin_registers, options, why);
}

struct workload_result workload_admin_sequence(const struct workload_options *options, FILE *why) {
    return run_rounds(&admin_sequence, options, why);
}

struct workload_result workload_admin_fences(const struct workload_options *options, FILE *why) {
    return run_rounds(&admin_fences, options, why);
}

struct workload_result workload_admin_census(const struct workload_options *options, FILE *why) {
    return run_rounds(&admin_census, options, why);
}

struct workload_result workload_admin_saves(const struct workload_options *options, FILE *why) {
    return run_rounds(&admin_saves, options, why);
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
        pair->result = pair->workload->run(pair->options, pair->why);
        atomic_store(&pair->is_over, true);
        return;
    }
    struct traffic_options round = {.seed = pair->options->seed,
                                    .clients = NOISE_CLIENTS,
                                    .pipelines = NOISE_PIPELINES,
                                    .why = pair->why};
    bool is_quiet = pair->workload->noise == WORKLOAD_QUIET_NOISE;
    do
        run_round(is_quiet ? &admin_noise_quiet : &admin_noise, pair->options->port, false, round,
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
