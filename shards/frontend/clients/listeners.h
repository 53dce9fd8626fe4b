/* listeners.h: the server's listening sockets (port, tls-port, bind, unixsocket). Only on shard 0's own thread,
 * or on the main thread while no shard runs. */
#pragma once

#include "core/os/runtime_file.h"
#include "net/listener.h"

#include <pthread.h>

struct buf;
struct server;

/* Per server. */
struct listeners {
    /* Held to change `count` or close an item, and by other threads while they read either. */
    pthread_mutex_t mutex;
    struct listener items[LISTENERS_MAX];
    unsigned count;
    unsigned polled_count; /* shard 0 accepts on this many items; the rest are only bound */
    /* The shard ports, with room for every shard and address; NULL without shard-ports. */
    struct shard_listener *ports;
    unsigned port_count;
    struct runtime_file unix_file; /* the Unix socket's file, which is removed on closing */
};

/* Opens the sockets other than shard ports; clients that connect wait in the kernel's queue. Needs no shard. Returns
 * false, and logs the reason, if one cannot be opened. */
bool listeners_bind(struct server *server);

/* Opens all sockets that are not open yet, including the shard ports, and starts accepting on shard 0. Returns false if
 * one cannot be opened. */
bool listeners_open(struct server *server);

/* Closes all listening sockets and removes the Unix socket file. Connections stay open. */
void listeners_close(struct server *server);

/* Accepts one waiting connection on a socket other than a shard port, and gives it. Returns -1 if there is none. Never
 * waits for one. Any thread. */
int listeners_accept_waiting(struct server *server, bool *is_tls_out);

/* Reports readiness to the log and to systemd. */
void listeners_report_ready(const struct server *server);

/* Reopens the listeners if they depend on the changed directive; connections stay open. If one cannot be opened, closes
 * all, appends the reason and returns false. live_config_needs_thread must name each directive that reopens them. */
bool listeners_apply(struct server *server, unsigned directive, struct buf *error_out);
