/* signals.c: a dedicated thread receives signals with sigwait, so no handler interrupts a shard. SIGINT after an
 * earlier shutdown signal exits immediately, even if a script never ends. */
#include "shards/server/process/signals.h"

#include "core/io/io_worker.h"
#include "shards/runtime/server.h"
#include "shards/server/process/shutdown.h"

#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

static void signals_set(sigset_t *set) {
    sigemptyset(set);
    sigaddset(set, SIGTERM);
    sigaddset(set, SIGINT);
    sigaddset(set, SIGUSR2); /* signals_stop */
}

static void *signals_main(void *context) {
    struct server *server = context;
    sigset_t set;
    signals_set(&set);
    for (;;) {
        int number = 0;
        if (sigwait(&set, &number) != 0 || number == SIGUSR2)
            return NULL;
        if (number == SIGINT && atomic_load(&server->stop_signal) != 0) {
            logger_log(&server->logger, LOGLEVEL_WARNING, "You insist... exiting now.");
            _exit(1);
        }
        logger_log(&server->logger, LOGLEVEL_WARNING, "Received %s, scheduling shutdown...",
                   number == SIGTERM ? "SIGTERM" : "SIGINT");
        shutdown_by_signal(server, number);
    }
}

void signals_ignore_file_limit(void) {
    signal(SIGXFSZ, SIG_IGN);
}

void signals_block(void) {
    sigset_t set;
    signals_set(&set);
    pthread_sigmask(SIG_BLOCK, &set, NULL);
    signal(SIGPIPE, SIG_IGN);
    signal(SIGHUP, SIG_IGN);
}

bool signals_start(struct server *server) {
    int error = pthread_create(&server->shutdown->signal_thread, NULL, signals_main, server);
    if (error != 0)
        logger_log(&server->logger, LOGLEVEL_WARNING, "Cannot create a thread (%s): " IO_WORKER_LIMIT_ADVICE,
                   strerror(error));
    return error == 0;
}

void signals_stop(struct server *server) {
    pthread_kill(server->shutdown->signal_thread, SIGUSR2);
    pthread_join(server->shutdown->signal_thread, NULL);
}
