/* clients.h: closed-loop clients, which take no time on the modelled cores, and the phases of a run.
 *
 * The clients write every key once, with tracing off. For a full cache they write half of the keys, and maxmemory is
 * set to the memory in use. They then send the workload: half of `operations` to warm up, and `operations` to measure.
 * An error reply ends the program. */
#pragma once

#include "bench/model/settings.h"

struct server;

struct clients_progress {
    int64_t now; /* picoseconds */
    uint64_t operations;
    uint64_t replicated; /* commands that the replica has received */
    uint64_t jobs;       /* added to the queues so far */
};

/* Connects the clients. `on_mark` is called at the start and at the end of the measurement, with the machine
 * suspended; the machine then stops. Borrows its arguments for the rest of the program. */
void clients_start(const struct settings *settings, const struct server *server,
                   void (*on_mark)(const struct clients_progress *progress));

/* Sends the first requests. The caller does this only for has_basalt_replica, with the machine suspended. */
void clients_begin(int64_t now);
