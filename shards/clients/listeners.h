/* listeners.h: the server's listening sockets (port, tls-port, bind, unixsocket). Only on shard 0's own thread,
 * or on the main thread while no shard runs. */
#pragma once

#include "core/os/runtime_file.h"
#include "net/listener.h"

#include <pthread.h>
#include <stdbool.h>

struct server;

/* Per server. */
struct listeners {
    pthread_mutex_t mutex; /* held to change `count` or close an item, and by other threads to read them */
    struct listener items[LISTENERS_MAX];
    unsigned count;
    unsigned polled_count;        /* the first items, which shard 0 accepts on */
    struct shard_listener *ports; /* room for every shard and address; NULL without shard-ports */
    unsigned port_count;
    struct runtime_file unix_file;
};

/* Opens the sockets other than shard ports; clients that connect wait in the kernel's queue. Needs no shard. Returns
 * false, and logs the reason, if one cannot be opened. */
bool listeners_bind(struct server *server);

/* The same for all sockets that are not open yet, and starts accepting. */
bool listeners_open(struct server *server);

/* Closes all of them and removes the Unix socket file. Connections stay open. */
void listeners_close(struct server *server);

/* Accepts one waiting connection on a socket other than a shard port, and gives it. Returns -1 if there is none. Never
 * waits for one. Any thread. */
int listeners_accept_waiting(struct server *server, bool *is_tls_out);

/* Reports readiness to the log and to systemd. */
void listeners_report_ready(const struct server *server);

/* Reopens the listeners with the current configuration; connections stay open. Returns false, with all listeners
 * closed, if one cannot be opened. */
bool listeners_reopen(struct server *server);
