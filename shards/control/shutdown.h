/* shutdown.h: the decision to end, for SHUTDOWN and for signals. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/link.h"
#include "core/config/config.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

struct deferred;
struct server;
struct shard;

enum { SHUTDOWN_ABORT = CONFIG_SHUTDOWN_FORCE << 1 }; /* beside enum config_shutdown */

/* Per server. Any thread may use the atomic fields. */
struct shutdown {
    atomic_uint on_sigint;  /* enum config_shutdown: options of the shutdown that the signal starts */
    atomic_uint on_sigterm; /* the same */
    struct link stops;      /* shard 0: wishes to end that are being looked at (shutdown.c) */
    pthread_t signal_thread;
};

/* Reads the words behind SHUTDOWN. False: they make no sense. */
bool shutdown_parse_options(int argc, const struct bytes *argv, unsigned *options_out);

/* Ends the server in order, as soon as no script is busy, after saving a snapshot where the configuration asks for
 * one. From the thread that waits for signals. */
void shutdown_by_signal(struct server *server, int number);

/* The same for SHUTDOWN. Takes `caller`, which is answered if the server goes on. On shard 0. */
void shutdown_by_command(struct shard *shard, unsigned options, struct deferred *caller);

/* On shard 0, now and then: looks after wishes that meet a long script. */
void shutdown_tick(struct shard *shard);

/* Whether a stop with these options saves a snapshot first. On shard 0. */
bool shutdown_must_save(const struct server *server, unsigned options);

/* False, with a line in the server's log: the data would be in no file that the next start reads. On shard 0. */
bool shutdown_may_begin(struct server *server, unsigned options);

/* SHUTDOWN NOSAVE while a script is busy: ends all long scripts and stops the server; where one has written, and
 * would leave half of its work in the log, the process ends at once. Any thread. */
void shutdown_while_busy(struct server *server);
