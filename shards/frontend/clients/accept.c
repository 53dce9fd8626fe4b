/* accept.c: admits new connections and distributes them to the shards.
 *
 * Shard 0 accepts on all listening sockets, and gives each connection to the shard that has the fewest. For example, if
 * four shards have 12, 9, 11 and 9 connections, the next client goes to shard 1. A connection to a shard port goes to
 * the shard of that port. Later, conn_balance.c may move a connection to a shard with less load.
 *
 *   shard 0                                  shard 1
 *   accept_admit    checks maxclients
 *   accept_choose   picks shard 1
 *   sends the socket in a message   ------>  accept_on_handoff     queues it, and wakes the shard's thread
 *                                            accept_open_pending   opens the connection
 *
 * The target needs two steps because another thread may run its messages while it sleeps (visit.c), and only the
 * shard's own thread may register a socket with its event loop.
 *
 * As in Valkey, the clients from outside priority-subnets may together use only maxclients - maxclients-reserved
 * connections. The test uses the peer's address alone, so that it precedes TLS and AUTH.
 *
 * The nodes of a cluster call each other on the client port. So in a cluster, a connection beyond maxclients is opened
 * too, and is refused unless it begins by logging in as a node. A TLS client then gets the error after its handshake.
 *
 *   I1  server->conn_count counts every socket from accept_admit until its connection is freed, including sockets that
 *       are on their way to a shard. maxclients limits this count, apart from loads->reserve_conns.
 *   I2  loads->conns[i] also counts the sockets on their way to shard i, so a burst of new clients is spread evenly.
 *   I3  Only shard 0 admits sockets, so client IDs follow the order of arrival.
 *   I4  loads->priority_conns counts the sockets and connections with CONN_ADMISSION_PRIORITY. It falls before
 *       server->conn_count does, and is read after it, so an ordinary client never gets a reserved place.
 *
 * A change of priority-subnets closes no connection, but counts the open ones by the new list. That list grants no
 * permissions. If maxclients-reserved is not below maxclients, no other client can connect.
 *
 * The reserve for nodes is up to 4,096 connections, as far as the limit on open files allows, so that clients cannot
 * lock the nodes out. Until a client in it is refused, it counts in connected_clients, but takes no other client's
 * place. */
#include "shards/frontend/clients/accept.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/config_subnets.h"
#include "core/config/sections/network.h"
#include "core/os/process.h"
#include "net/conn_user.h"
#include "shards/request/slots/slots.h"
#include "shards/request/stats/user_stats.h"
#include "shards/runtime/background_io.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard_loads.h"
#include "shards/runtime/traffic_counters.h"

#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#define PROTECTED_MODE_ERROR                                                                                 \
    "-DENIED Basalt is running in protected mode because protected mode is enabled and no "                  \
    "password is set for the default user. Connections are accepted from the loopback "                      \
    "interface only. Set a password with 'requirepass', or bind to the interfaces you trust "                \
    "and set 'protected-mode no'.\r\n"

#define MAXCLIENTS_ERROR         "ERR max number of clients reached"
#define CLUSTER_MAXCLIENTS_ERROR "ERR max number of clients + cluster connections reached"

/* The ages at which a client beyond maxclients is sent the error, and is closed even if it has not received that. */
enum { NODE_LOGIN_MS_MAX = 500, REFUSED_MS_MAX = 2000 };
enum { CANDIDATES_MAX = 16 }; /* shards compared for a new connection */

struct accepted_socket {
    int fd;
    bool is_shard_port;
    bool is_tls;
    enum conn_admission admission;
    uint64_t id; /* the client ID (I3) */
};

/* A socket on its way to a shard: first in the inbox, then in shard->accepted_sockets. */
struct pending_conn {
    struct message message;
    struct link link;
    struct accepted_socket socket;
};

/* Writes the error `text` to a socket that was not admitted, and closes it. A TLS client gets no text, because there
 * has been no handshake. */
static void accept_refuse(struct server *server, int fd, bool is_tls, const char *text) {
    server->shards[0]->engine.counters[COUNTER_rejected_connections]++;
    ssize_t written = is_tls ? 0 : write(fd, text, strlen(text));
    (void)written;
    close(fd);
}

/* True if protected mode refuses the connection: without a password, only this machine may connect. The test uses this
 * shard's user table, as conn_user_begin does. Shard 0 may already have a table with a password, while this shard would
 * still let the client in without one. */
static bool accept_is_protected(const struct shard *shard, const struct conn *conn) {
    return config_network(shard->engine.config)->protected_mode &&
           acl_users_default(shard->host.users)->is_nopass && !conn_is_local(conn);
}

static bool accept_is_in_subnets(const struct shard *shard, const struct conn *conn) {
    return !conn->is_unix &&
           config_subnets_has(&config_network(shard->engine.config)->priority_subnets, conn->addr);
}

/* Sets whether the connection has priority, by this shard's configuration (I4). */
static void accept_classify(const struct shard *shard, struct conn *conn) {
    bool has_priority = accept_is_in_subnets(shard, conn);
    if (conn->login.admission == CONN_ADMISSION_NORMAL && has_priority) {
        conn->login.admission = CONN_ADMISSION_PRIORITY;
        atomic_fetch_add(&shard->server->loads->priority_conns, 1);
    } else if (conn->login.admission == CONN_ADMISSION_PRIORITY && !has_priority) {
        conn->login.admission = CONN_ADMISSION_NORMAL;
        atomic_fetch_sub(&shard->server->loads->priority_conns, 1);
    }
}

void accept_configure(struct shard *shard) {
    const char *subnets = config_network(shard->engine.config)->priority_subnets.text;
    uint64_t hash = subnets != NULL ? keyhash_hash(bytes_cstr(subnets), shard->engine.hash_seed) : 0;
    if (hash == shard->accept->subnets_hash)
        return;
    shard->accept->subnets_hash = hash;
    LINK_FOR_EACH (struct conn, conn, &shard->conns, all_link)
        accept_classify(shard, conn);
}

void accept_add_conn(struct shard *shard, struct conn *conn) {
    accept_classify(shard, conn); /* priority-subnets may have changed while it was on its way */
    link_push_back(&shard->conns, &conn->all_link);
    shard_conn_of(conn)->id_node.hash = conn->id;
    hashtable_add(&shard->conns_by_id, &shard_conn_of(conn)->id_node);
    conn_user_list(conn);
    conn_usage_join(conn, &shard->user_stats->usage);
    shard->conn_count++;
    if (shard->host.on_memory_change != NULL)
        shard->host.on_memory_change(conn); /* count the client even if it never sends anything */
}

/* Stops counting a socket that was given to the shard (I1, I2, I4). */
static void accept_uncount(const struct shard *shard, enum conn_admission admission) {
    struct server *server = shard->server;
    if (admission == CONN_ADMISSION_PRIORITY)
        atomic_fetch_sub(&server->loads->priority_conns, 1);
    if (admission ==
        CONN_ADMISSION_OVER_LIMIT) /* first, so that accept_admit never sees a place that is not free */
        atomic_fetch_sub(&server->loads->reserve_conns, 1);
    atomic_fetch_sub(&server->loads->conns[shard->index], 1);
    atomic_fetch_sub(&server->loads->conns_sum, 1);
    atomic_fetch_sub(&server->conn_count, 1);
}

static void accept_open(struct shard *shard, struct accepted_socket socket) {
    listener_tune(socket.fd, config_network(shard->engine.config)->tcp_keepalive);
    struct conn *conn = conn_open(&shard->host, socket.fd, socket.id);
    if (!conn) {
        accept_uncount(shard, socket.admission);
        return;
    }
    shard_conn_init(conn);
    conn->is_shard_port = socket.is_shard_port;
    conn->login.admission = (uint8_t)socket.admission;
    if (socket.is_tls)
        conn_secure(conn);
    if (accept_is_protected(shard, conn)) { /* a TLS client is told after its handshake */
        shard->engine.counters[COUNTER_rejected_connections]++;
        BUF_PUT_LIT(&conn->out, PROTECTED_MODE_ERROR);
        conn_close_after_reply(conn, CONN_CLOSED_BY_LIMIT);
    } else {
        shard->engine.counters[COUNTER_total_connections_received] +=
            socket.admission != CONN_ADMISSION_OVER_LIMIT;
    }
    conn_user_begin(conn);
    accept_add_conn(shard, conn);
    conn_usage_add(conn->usage, CONN_USAGE_CONNECTIONS, !conn_is_closing(conn));
}

static void accept_on_handoff(struct shard *shard, struct message *message) {
    struct pending_conn *pending_conn = CONTAINER_OF(message, struct pending_conn, message);
    link_push_back(&shard->accepted_sockets, &pending_conn->link);
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

void accept_open_pending(struct shard *shard) {
    LINK_POP_EACH (struct pending_conn, pending_conn, &shard->accepted_sockets, link) {
        if (atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed)) {
            close(pending_conn->socket.fd);
            accept_uncount(shard, pending_conn->socket.admission);
        } else {
            accept_open(shard, pending_conn->socket);
        }
        mem_free(pending_conn);
    }
}

/* The connections of a shard, or UINT_MAX if it is stuck (watchdog.h). */
static unsigned accept_load(const struct shard_loads *loads, unsigned index) {
    if (UNLIKELY(atomic_load_explicit(&loads->is_stuck[index], memory_order_relaxed)))
        return UINT_MAX;
    return atomic_load_explicit(&loads->conns[index], memory_order_relaxed);
}

/* Returns the shard with the fewest connections. With more than CANDIDATES_MAX shards, only those that follow the
 * previous best are compared, so that each is considered in time. Shard 0 always competes, and wins a tie, because its
 * thread need not be woken. */
static struct shard *accept_choose(struct server *server) {
    struct shard_loads *loads = server->loads;
    unsigned best = 0, fewest = UINT_MAX;
    for (unsigned i = 0; i < server->shard_count && i < CANDIDATES_MAX; i++) {
        unsigned index = (loads->first_candidate + i) % server->shard_count;
        unsigned count = accept_load(loads, index);
        best = count < fewest ? index : best;
        fewest = MIN_OF(count, fewest);
    }
    if (server->shard_count > CANDIDATES_MAX)
        loads->first_candidate = best + 1;
    return server->shards[accept_load(loads, 0) <= fewest ? 0 : best];
}

unsigned accept_reserved_count(const struct config *config) {
    int64_t count = MIN_OF(config_network(config)->maxclients_reserved, config_network(config)->maxclients);
    return config_network(config)->priority_subnets.count != 0 ? (unsigned)count : 0;
}

/* True if a further client fits beside `count` connections. An ordinary one leaves free what priority clients
 * have not yet taken of their reserve (I4). */
static bool accept_has_room(const struct server *server, const struct config *config, unsigned count,
                            bool has_priority) {
    int64_t unused = (int64_t)accept_reserved_count(config) - atomic_load(&server->loads->priority_conns);
    return count + (has_priority ? 0 : MAX_OF(unused, 0)) <
           config_network(config)->maxclients + atomic_load(&server->loads->reserve_conns);
}

bool accept_is_full(const struct server *server, const struct config *config) {
    return !accept_has_room(server, config, atomic_load(&server->conn_count), false);
}

static bool accept_has_priority(const struct config *config, int fd) {
    const struct config_subnets *subnets = &config_network(config)->priority_subnets;
    char address[CONN_ADDR_MAX];
    if (subnets->count == 0)
        return false;
    conn_find_ip_peer(fd, address);
    return config_subnets_has(subnets, address);
}

/* Counts the socket towards maxclients (I1). If the limit is reached, closes the socket and returns false. */
static bool accept_admit(struct server *server, struct accepted_socket *socket) {
    struct shard *shard = server->shards[0];
    bool has_priority = accept_has_priority(server->config, socket->fd);
    unsigned count = atomic_fetch_add(&server->conn_count, 1);
    if (accept_has_room(server, server->config, count, has_priority)) {
        socket->admission = has_priority ? CONN_ADMISSION_PRIORITY : CONN_ADMISSION_NORMAL;
        if (has_priority)
            atomic_fetch_add(&server->loads->priority_conns, 1);
        return true;
    }
    socket->admission = CONN_ADMISSION_OVER_LIMIT;
    if (shard->slots != NULL && slots_view(shard)->node_count > 1 &&
        process_has_room_for_node(server->config, server->shard_count, count)) {
        atomic_fetch_add(&server->loads->reserve_conns, 1);
        return true;
    }
    atomic_fetch_sub(&server->conn_count, 1);
    shard->engine.counters[COUNTER_rejected_priority_connections] += has_priority;
    accept_refuse(server, socket->fd, socket->is_tls,
                  shard->slots != NULL ? "-" CLUSTER_MAXCLIENTS_ERROR "\r\n" : "-" MAXCLIENTS_ERROR "\r\n");
    return false;
}

bool accept_awaits_node(const struct conn *conn) {
    return conn->login.admission == CONN_ADMISSION_OVER_LIMIT && !conn->is_internal;
}

/* Counts a connection beyond the limit that has turned out to be no node. */
static void accept_count_dismissed(struct shard *shard, const struct conn *conn) {
    shard->engine.counters[COUNTER_rejected_connections]++;
    shard->engine.counters[COUNTER_rejected_priority_connections] += accept_is_in_subnets(shard, conn);
}

void accept_dismiss(struct shard *shard, struct conn *conn, struct buf *error) {
    must(accept_awaits_node(conn));
    accept_count_dismissed(shard, conn);
    BUF_PUT_LIT(error, CLUSTER_MAXCLIENTS_ERROR);
    conn_close_after_reply(conn, CONN_CLOSED_BY_LIMIT);
}

void accept_dismiss_if_late(struct shard *shard, struct conn *conn) {
    int64_t age_ms = shard->host.now_ms - conn->activity.created_ms;
    if (conn->close_after_reply && age_ms >= REFUSED_MS_MAX && !link_is_linked(&conn->output_link))
        conn_close(conn, CONN_CLOSED_BY_LIMIT);
    if (conn->close_after_reply || age_ms < NODE_LOGIN_MS_MAX)
        return;
    buf_put_char(&conn->out, '-');
    accept_dismiss(shard, conn, &conn->out);
    BUF_PUT_LIT(&conn->out, "\r\n");
}

/* Admits a new socket and passes it to a shard. `self` is shard 0. `port_shard` is the shard on whose port the
 * connection arrived, or NULL if it came to an ordinary port. */
static void accept_assign(struct shard *self, int fd, bool is_tls, struct shard *port_shard) {
    struct accepted_socket socket = {.fd = fd, .is_shard_port = port_shard != NULL, .is_tls = is_tls};
    struct server *server = self->server;
    dcheck(self->index == 0); /* I3 */
    if (!accept_admit(server, &socket))
        return;
    struct shard *target = port_shard ? port_shard : accept_choose(server);
    atomic_fetch_add(&server->loads->conns[target->index], 1); /* I2 */
    atomic_fetch_add(&server->loads->conns_sum, 1);
    socket.id = atomic_fetch_add_explicit(&server->next_conn_id, 1, memory_order_relaxed) + 1;
    if (target == self) {
        accept_open(self, socket);
        return;
    }
    struct pending_conn *pending_conn = mem_zalloc(sizeof *pending_conn);
    pending_conn->message.run = accept_on_handoff;
    pending_conn->message.run_while_busy = shard_run_while_busy;
    pending_conn->socket = socket;
    shard_send(self, target->index, &pending_conn->message);
    atomic_fetch_add(&server->loads->placements, 1);
}

void accept_on_connection(struct io_listener *io, int fd) {
    const struct listener *listener = CONTAINER_OF(io, struct listener, io);
    accept_assign(listener->ctx, fd, listener->is_tls, NULL);
}

void accept_on_shard_port(struct io_listener *io, int fd) {
    const struct shard_listener *port = CONTAINER_OF(io, struct shard_listener, listener.io);
    accept_assign(port->listener.ctx, fd, port->listener.is_tls, port->shard);
}

/* Shard 0 receives a socket from accept_post, and keeps it for itself. */
static void accept_on_posted(struct shard *shard, struct message *message) {
    struct pending_conn *posted = CONTAINER_OF(message, struct pending_conn, message);
    posted->socket.id = atomic_fetch_add_explicit(&shard->server->next_conn_id, 1, memory_order_relaxed) + 1;
    if (accept_admit(shard->server, &posted->socket)) {
        atomic_fetch_add(&shard->server->loads->conns[shard->index], 1);
        atomic_fetch_add(&shard->server->loads->conns_sum, 1);
        accept_on_handoff(shard, message);
    } else {
        mem_free(posted);
    }
}

bool accept_post(struct server *server, int fd) {
    struct pending_conn *posted = mem_zalloc(sizeof *posted);
    posted->message.run = accept_on_posted;
    posted->message.run_while_busy = shard_run_while_busy;
    posted->socket.fd = fd;
    bool is_posted = background_io_post(server, &posted->message);
    if (!is_posted)
        mem_free(posted);
    return is_posted;
}

void accept_on_closed(struct conn *conn) {
    struct shard *shard = conn->host->ctx;
    conn_user_unlist(conn);
    conn_usage_leave(conn);
    shard->conn_count--;
    if (accept_awaits_node(conn) &&
        conn->close_reason != CONN_CLOSED_BY_LIMIT) /* it has left before its error */
        accept_count_dismissed(shard, conn);
    accept_uncount(shard, conn->login.admission);
    conn_free(conn);
}
