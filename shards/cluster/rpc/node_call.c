/* node_call.c: a pool of connections to each node, with one call at a time on each.
 *
 * Replies on one connection keep their order, so a shared connection would make every call wait for the slowest. A call
 * therefore takes a connection for itself. Beyond node_call.running_max, calls wait for one in order of arrival.
 *
 * A command may take any time, so no deadline can tell a slow command from a dead node. Instead, while calls wait and
 * nothing arrives from their node, a *probe* sends PING on another connection. The calls fail if that stays unanswered.
 * A lookup of the node's name gets as long as a probe.
 *
 *   I1  A started call is in `unsent` or `waiting`, or has a socket, or is in `ended`.
 *   I2  Only node_call_run calls on_end, and not while it iterates over sockets or peers.
 *   I3  An idle connection has authenticated, and expects no reply.
 *   I4  Each connection counts towards maxclients or the reserve beyond it, so calls leave descriptors for files.
 *
 * Several calls on one connection would need their own cancellation, and their own wait for commits. */
#include "shards/cluster/rpc/node_call.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/base/time_units.h"
#include "core/config/sections/cluster.h"
#include "core/os/process.h"
#include "core/resp/resp_auth.h"
#include "core/resp/resp_read.h"
#include "net/conn_user.h"
#include "shards/cluster/rpc/peer_pool.h"
#include "shards/runtime/server.h"

enum {
    PROBE_AFTER_MS = 200,
    SHORT_REPLY_BYTES = 64 << 10, /* always accepted, also for AUTH and for an unwanted call */
    RESERVED_BYTES_MAX = 1 << 30,
    SHOWN_ERROR_BYTES = 200,
};

/* The shard's connections of one pool to one address. */
struct node_peer {
    struct link link;
    struct peer address;
    enum node_call_pool pool;
    struct peer_pool conns;
    struct link busy; /* struct node_socket, oldest first */
    unsigned busy_count;
    struct link waiting; /* struct node_call, held back by its running_max; oldest first */
    int64_t heard_ms;    /* when data last arrived */
    int64_t probed_ms;   /* when the first probe since then was started; 0: none */
    struct node_call probe;
};

/* A connection while it awaits the reply to one call. */
struct node_socket {
    struct link link;
    struct shard *shard;
    struct node_peer *peer;
    struct peer_pool_conn *conn;
    struct node_call *call; /* NULL after the call has been cancelled */
    struct buf input;
    int64_t since_ms; /* when the call was sent */
    bool is_authenticated;
};

/* shard->node_calls */
struct node_calls {
    struct link unsent, ended; /* struct node_call */
    struct link peers;
    bool has_turns; /* a waiting call may be able to start */
    struct outbound_set sockets;
    struct resolver resolver; /* a node's cluster-announce-ip may be a hostname */
    struct task alarm;        /* wakes the shard for a delayed call */
};

static int64_t now_ms(const struct shard *shard) {
    return io_fresh_ns(shard->io) / NS_PER_MS;
}

static void wake(struct shard *shard) {
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

/* ---- ending ---- */

static void end_call(struct shard *shard, struct node_call *call, enum node_call_status status) {
    call->status = status;
    call->socket = NULL;
    link_remove(&call->link);
    link_push_back(&shard->node_calls->ended, &call->link); /* I2 */
}

/* Frees the socket, and ends its call if it has one. The connection is kept only if it has been answered (I3). */
static void release_socket(struct node_socket *socket, enum node_call_status status) {
    if (socket->call != NULL) {
        socket->call->reply = socket->input;
        buf_init(&socket->input);
        end_call(socket->shard, socket->call, status);
    }
    buf_deinit(&socket->input);
    socket->peer->busy_count--;
    socket->shard->node_calls->has_turns |= !link_is_empty(&socket->peer->waiting);
    link_remove(&socket->link);
    peer_pool_release(socket->conn, status == NODE_CALL_ANSWERED);
    mem_free(socket);
}

void node_call_deinit(struct node_call *call) {
    if (call->socket != NULL)
        call->socket->call = NULL;
    call->socket = NULL;
    link_remove(&call->link);
    buf_deinit(&call->request);
    buf_deinit(&call->reply);
}

/* ---- receiving ---- */

static bool is_unwanted(struct shard *shard, struct node_call *call) {
    return call != NULL && call->is_wanted != NULL &&
           !call->is_wanted(shard, call, call->socket != NULL ? call->socket->input.cap : 0);
}

/* `call` is NULL if it has been cancelled. `silent_ms` is how long it has waited while a probe or the lookup of its
 * node's name was unanswered. */
static bool must_end(struct shard *shard, struct node_call *call, int64_t silent_ms,
                     enum node_call_status *status_out) {
    *status_out = NODE_CALL_UNREACHABLE;
    if (call == NULL || atomic_load(&shard->server->is_stopping))
        return true;
    *status_out = NODE_CALL_UNWANTED;
    if (is_unwanted(shard, call))
        return true;
    *status_out = NODE_CALL_SILENT;
    return silent_ms >= config_cluster(shard->engine.config)->cluster_node_timeout ||
           (call->silence_ms != 0 && silent_ms >= call->silence_ms);
}

/* If `input` begins with the header of a bulk string of at most `bytes_max`, makes room for the whole string. */
static void reserve_bulk(struct buf *input, size_t bytes_max) {
    const char *end = input->len != 0 && input->ptr[0] == '$' ? memchr(input->ptr, '\r', input->len) : NULL;
    int64_t bytes;
    if (end != NULL && num_parse_int(bytes_of(input->ptr + 1, (size_t)(end - input->ptr) - 1), &bytes) &&
        (uint64_t)bytes <= MIN_OF(bytes_max, (size_t)RESERVED_BYTES_MAX))
        buf_reserve(input, (size_t)(end - input->ptr) + 2 + (size_t)bytes + 2);
}

/* Valkey and Redis 7 take the name of internal connections for that of an unknown user. */
static enum node_call_status status_of_reply(const struct node_socket *socket) {
    struct bytes reply = buf_bytes(&socket->input);
    if (bytes_starts_with(reply, BYTES_LIT("-ERR unknown command")) ||
        bytes_starts_with(reply, BYTES_LIT("-ERR unknown subcommand")) ||
        bytes_starts_with(reply, BYTES_LIT("-WRONGPASS invalid username")))
        return NODE_CALL_UNSUPPORTED;
    return socket->is_authenticated ? NODE_CALL_ANSWERED : NODE_CALL_REFUSED;
}

static void on_socket_data(void *ctx, struct bytes data) {
    struct node_socket *socket = ctx;
    struct bytes ok = BYTES_LIT("+OK\r\n");
    socket->peer->heard_ms = now_ms(socket->shard);
    socket->peer->probed_ms = 0;
    buf_put_bytes(&socket->input, data);
    if (!socket->is_authenticated && bytes_starts_with(buf_bytes(&socket->input), ok)) {
        socket->is_authenticated = true;
        buf_consume(&socket->input, ok.len);
    }
    size_t bytes = resp_reply_skip(buf_bytes(&socket->input));
    size_t bytes_max =
        MAX_OF(socket->call != NULL ? socket->call->reply_bytes_max : 0, (size_t)SHORT_REPLY_BYTES);
    bool has_excess = socket->is_authenticated && bytes != 0 && bytes != socket->input.len;
    if (bytes == 0 && socket->call != NULL)
        reserve_bulk(&socket->input, socket->call->reserved_bytes_max);
    if (is_unwanted(socket->shard, socket->call) && socket->input.cap > SHORT_REPLY_BYTES) {
        release_socket(socket, NODE_CALL_UNWANTED);
    } else if (bytes == RESP_REPLY_BROKEN || has_excess || socket->input.len > bytes_max) {
        release_socket(socket, NODE_CALL_INVALID);
    } else if (bytes != 0) {
        socket->input.len = bytes;
        release_socket(socket, status_of_reply(socket));
    }
}

static void on_socket_end(void *ctx) {
    release_socket(ctx, NODE_CALL_UNREACHABLE);
}

struct bytes node_call_error(const struct node_call *call) {
    struct bytes reply = buf_bytes(&call->reply);
    return reply.len > 3 && reply.ptr[0] == '-' ? bytes_of(reply.ptr + 1, reply.len - 3) : BYTES_LIT("");
}

bool node_call_may_pass(const struct shard *shard, const struct node_call *call) {
    return (call->status == NODE_CALL_UNREACHABLE || call->status == NODE_CALL_REFUSED) &&
           !call->node.is_failed && call->node.ip[0] != '\0' && !atomic_load(&shard->server->is_stopping);
}

void node_call_put_failure(const struct node_call *call, struct buf *why) {
    static const struct {
        const char *code, *text;
    } failures[] = {
        [NODE_CALL_UNREACHABLE] = {"CLUSTERDOWN",
                                   "cannot be reached; try again when it is back or has been replaced"},
        [NODE_CALL_SILENT] = {"CLUSTERDOWN",
                              "does not answer; try again when it is back or has been replaced"},
        [NODE_CALL_REFUSED] = {"TRYAGAIN", "has refused the connection: "},
        [NODE_CALL_UNSUPPORTED] =
            {"ERR",
             "is Redis, Valkey or an older Basalt; this command needs a current Basalt on every primary"},
        [NODE_CALL_INVALID] = {"ERR", "has sent an invalid reply; check that all nodes run the same version"},
        [NODE_CALL_UNWANTED] = {"TRYAGAIN", "has not answered in time"},
    };
    must(call->status != NODE_CALL_ANSWERED);
    struct bytes detail = call->status == NODE_CALL_REFUSED ? node_call_error(call) : BYTES_LIT("");
    const char *text = call->status == NODE_CALL_REFUSED && call->reply.len == 0
                           ? "cannot be called, because the calling node has too many open connections"
                           : failures[call->status].text;
    buf_printf(why, "%s The node ", failures[call->status].code);
    if (call->node.ip[0] == '\0')
        buf_printf(why, "%s has no known address and", call->node.id);
    else
        buf_printf(why, "%s:%u", call->node.ip,
                   cluster_view_client_port(call->node.port, call->node.tls_port, false));
    buf_printf(why, " %s%.*s", text, (int)MIN_OF(detail.len, (size_t)SHOWN_ERROR_BYTES), detail.ptr);
}

/* ---- sending ---- */

static struct node_peer *open_peer(struct shard *shard, const struct node_call *call) {
    static const struct outbound_ops ops = {on_socket_data, on_socket_end};
    struct peer address = peer_of_node(shard, PEER_NODE_CALL, &call->node);
    LINK_FOR_EACH (struct node_peer, known, &shard->node_calls->peers, link) {
        const struct outbound_target *old = &known->address.target, *now = &address.target;
        if (known->pool == call->pool && old->port == now->port && old->tls == now->tls &&
            strcmp(old->host, now->host) == 0) {
            known->address = address; /* bind-source-addr may have changed */
            return known;
        }
    }
    struct node_peer *peer = mem_alloc(sizeof *peer);
    *peer = (struct node_peer){
        .address = address, .pool = call->pool, .probe = {.node = call->node, .pool = call->pool}};
    peer->conns = (struct peer_pool){.shard = shard,
                                     .kind = PEER_NODE_CALL,
                                     .ops = &ops,
                                     .sockets = &shard->node_calls->sockets,
                                     .resolver = &shard->node_calls->resolver,
                                     .counts_as_clients = true}; /* I4 */
    link_init_head(&peer->conns.idle);
    link_init_head(&peer->busy);
    link_init_head(&peer->waiting);
    link_push_back(&shard->node_calls->peers, &peer->link);
    return peer;
}

/* Gives a socket with an idle connection, or with a new one to which AUTH has been written. NULL on failure. */
static struct node_socket *open_socket(struct shard *shard, struct node_peer *peer) {
    struct node_socket *socket = mem_alloc(sizeof *socket);
    *socket = (struct node_socket){.shard = shard, .peer = peer, .since_ms = now_ms(shard)};
    socket->conn = peer_pool_take(&peer->conns, peer->address, socket);
    if (socket->conn == NULL) {
        mem_free(socket);
        return NULL;
    }
    link_push_back(&peer->busy, &socket->link);
    peer->busy_count++;
    socket->is_authenticated = socket->conn->is_reused; /* I3 */
    if (socket->is_authenticated)
        return socket;
    char secret[RUN_ID_CHARS + 1];
    struct buf auth = {0};
    shard->server->hooks->get_cluster_secret(shard->server, secret);
    resp_auth_put(&auth, "AUTH", CONN_USER_INTERNAL, bytes_cstr(secret));
    outbound_write(socket->conn->outbound, buf_bytes(&auth));
    buf_deinit(&auth);
    return socket;
}

/* Shards may ask at the same time, so each may exceed the reserve by one socket. */
static bool can_get_socket(const struct shard *shard, const struct node_peer *peer,
                           const struct node_call *call) {
    return peer->conns.idle_count != 0 || call->ignores_maxclients ||
           process_has_room_for_node(shard->engine.config, shard->server->shard_count,
                                     atomic_load(&shard->server->conn_count));
}

/* Tries again in a moment, unless the call has waited as long as it would for a silent node. */
static void await_lookup(struct shard *shard, struct node_call *call) {
    int64_t at_ms = now_ms(shard);
    if (call->unresolved_since_ms == 0)
        call->unresolved_since_ms = at_ms;
    enum node_call_status status;
    if (must_end(shard, call, at_ms - call->unresolved_since_ms, &status)) {
        end_call(shard, call, status);
        return;
    }
    call->send_at_ms = at_ms + 1;
    link_push_back(&shard->node_calls->unsent, &call->link);
}

static void send_call(struct shard *shard, struct node_peer *peer, struct node_call *call) {
    link_remove(&call->link);
    bool has_room = can_get_socket(shard, peer, call);
    if (has_room && !atomic_load(&shard->server->is_stopping))
        call->socket = open_socket(shard, peer);
    if (call->socket == NULL && has_room &&
        resolver_is_pending(&shard->node_calls->resolver, call->node.ip)) {
        await_lookup(shard, call);
        return;
    }
    if (call->socket == NULL) {
        end_call(shard, call, has_room ? NODE_CALL_UNREACHABLE : NODE_CALL_REFUSED);
        return;
    }
    call->socket->call = call;
    outbound_write(call->socket->conn->outbound, buf_bytes(&call->request));
    buf_deinit(&call->request);
}

static bool has_running_call(const struct node_peer *peer, uint32_t user) {
    LINK_FOR_EACH (struct node_socket, socket, &peer->busy, link)
        if (socket->call != NULL && socket->call->user == user)
            return true;
    return false;
}

/* A call waits only for a busy socket, whose end sets has_turns. */
static void send_waiting(struct shard *shard, struct node_peer *peer) {
    LINK_FOR_EACH_SAFE (struct node_call, call, &peer->waiting, link) {
        if (peer->busy_count >= (can_get_socket(shard, peer, call) ? call->running_max : 1))
            return;
        if (peer->busy_count < call->running_max / 2 || !has_running_call(peer, call->user))
            send_call(shard, peer, call);
    }
}

static void send_or_queue(struct shard *shard, struct node_call *call, int64_t at_ms) {
    struct node_peer *peer = open_peer(shard, call);
    if (call->running_max == 0) {
        send_call(shard, peer, call);
        return;
    }
    call->send_at_ms = at_ms;
    link_remove(&call->link);
    link_push_back(&peer->waiting, &call->link);
}

void node_call_start(struct shard *shard, struct node_call *call) {
    shard_assert_baton(shard);
    must(call->socket == NULL && !link_is_linked(&call->link)); /* I1 */
    call->send_at_ms = call->delay_ms != 0 ? now_ms(shard) + call->delay_ms : 0;
    call->unresolved_since_ms = 0;
    link_push_back(&shard->node_calls->unsent, &call->link);
    wake(shard);
}

void node_call_run(struct shard *shard) {
    struct node_calls *calls = shard->node_calls;
    while (!link_is_empty(&calls->ended)) {
        struct node_call *call = CONTAINER_OF(calls->ended.next, struct node_call, link);
        link_remove(&call->link);
        call->on_end(shard, call);
    }
    if (LIKELY(link_is_empty(&calls->unsent) && !calls->has_turns))
        return;
    int64_t begun_ms = now_ms(shard);
    LINK_FOR_EACH_SAFE (struct node_call, call, &calls->unsent, link)
        if (atomic_load(&shard->server->is_stopping))
            end_call(shard, call, NODE_CALL_UNREACHABLE);
        else if (call->send_at_ms <= begun_ms)
            send_or_queue(shard, call, begun_ms);
    calls->has_turns = false;
    LINK_FOR_EACH (struct node_peer, peer, &calls->peers, link)
        send_waiting(shard, peer);
    if (!link_is_empty(&calls->ended))
        wake(shard);
    outbound_flush(&calls->sockets);
    if (!link_is_empty(&calls->unsent) && !link_is_linked(&calls->alarm.link))
        task_add_delayed(shard, &calls->alarm, (begun_ms + 1) * NS_PER_MS);
}

static bool ring_alarm(struct shard *shard, [[maybe_unused]] struct task *task,
                       [[maybe_unused]] struct budget *budget) {
    wake(shard);
    return false;
}

/* ---- ticks ---- */

static void on_probe_end([[maybe_unused]] struct shard *shard, struct node_call *call) {
    node_call_deinit(call);
}

static void start_probe(struct shard *shard, struct node_peer *peer) {
    if (peer->probed_ms == 0)
        peer->probed_ms = now_ms(shard);
    if (peer->probe.socket != NULL || link_is_linked(&peer->probe.link))
        return;
    BUF_PUT_LIT(&peer->probe.request, "*1\r\n$4\r\nPING\r\n");
    peer->probe.on_end = on_probe_end;
    node_call_start(shard, &peer->probe);
}

/* How long a call that has waited since `since_ms` has seen a probe unanswered. -1 if none is. */
static int64_t unanswered_ms(const struct node_peer *peer, int64_t since_ms, int64_t at_ms) {
    return peer->probed_ms != 0 ? at_ms - MAX_OF(peer->probed_ms, since_ms) : -1;
}

static void check_busy_socket(struct shard *shard, struct node_socket *socket, int64_t at_ms) {
    struct node_peer *peer = socket->peer;
    enum node_call_status status;
    if (must_end(shard, socket->call, unanswered_ms(peer, socket->since_ms, at_ms), &status))
        release_socket(socket, status);
    else if (at_ms - MAX_OF(peer->heard_ms, socket->since_ms) >= PROBE_AFTER_MS)
        start_probe(shard, peer);
}

void node_call_tick(struct shard *shard) {
    if (shard->node_calls == NULL)
        return;
    int64_t at_ms = now_ms(shard);
    LINK_FOR_EACH_SAFE (struct node_peer, peer, &shard->node_calls->peers, link) {
        LINK_FOR_EACH_SAFE (struct node_socket, socket, &peer->busy, link)
            check_busy_socket(shard, socket, at_ms);
        enum node_call_status status;
        LINK_FOR_EACH_SAFE (struct node_call, call, &peer->waiting, link)
            if (must_end(shard, call, unanswered_ms(peer, call->send_at_ms, at_ms), &status))
                end_call(shard, call, status);
        peer_pool_trim(&peer->conns, UINT32_MAX);
        if (link_is_empty(&peer->busy) && peer->conns.idle_count == 0 && link_is_empty(&peer->waiting)) {
            node_call_deinit(&peer->probe);
            link_remove(&peer->link);
            mem_free(peer);
        }
    }
    if (!link_is_empty(&shard->node_calls->ended) || shard->node_calls->has_turns)
        wake(shard);
}

int64_t node_call_due_ms(const struct shard *shard) {
    if (shard->node_calls == NULL)
        return DUE_NEVER;
    LINK_FOR_EACH (const struct node_peer, peer, &shard->node_calls->peers, link)
        if (!link_is_empty(&peer->busy) || !link_is_empty(&peer->waiting))
            return DUE_NOW;
    return due_soon_if(!link_is_empty(&shard->node_calls->peers));
}

/* ---- life cycle ---- */

void node_call_init_shard(struct shard *shard) {
    if (!config_cluster(shard->engine.config)->cluster_enabled)
        return;
    struct node_calls *calls = shard->node_calls = mem_zalloc(sizeof *calls);
    link_init_head(&calls->unsent);
    link_init_head(&calls->ended);
    link_init_head(&calls->peers);
    link_init_head(&calls->sockets.all);
    resolver_init(&calls->resolver, shard);
    calls->alarm.step = ring_alarm;
}

void node_call_deinit_shard(struct shard *shard) {
    if (shard->node_calls != NULL)
        resolver_deinit(&shard->node_calls->resolver);
    mem_free(shard->node_calls);
}

void node_call_stop(struct shard *shard) {
    const struct node_calls *calls = shard->node_calls;
    if (calls == NULL)
        return;
    node_call_tick(shard);
    SHARD_WAIT_UNTIL(shard, link_is_empty(&calls->unsent) && link_is_empty(&calls->ended) &&
                                link_is_empty(&calls->sockets.all) && calls->resolver.pending == 0);
}
