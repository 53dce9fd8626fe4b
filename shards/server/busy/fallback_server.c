/* fallback_server.c: a minimal RESP server on the main thread, for the time that shard 0 is stuck.
 *
 * Shard 0 accepts all connections, so while it is stuck an operator could not even connect to send SHUTDOWN NOSAVE. The
 * main thread then stands in for it. At each sample of the watchdog, it accepts the waiting connections and serves them
 * with nonblocking reads and writes.
 *
 * Shard 0 may continue at any moment. So the listeners and the table of users are read only under their mutexes, and a
 * client keeps the ID of its user, not a pointer.
 *
 * The main thread cannot read the connections that a stuck shard already has. */
#include "shards/server/busy/fallback_server.h"

#include "core/acl/acl_check.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/io/io_tls_direct.h"
#include "core/resp/resp_parse.h"
#include "net/conn_user.h"
#include "net/tls_context.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/frontend/clients/accept.h"
#include "shards/frontend/clients/listeners.h"
#include "shards/frontend/clients/protocol_abuse.h"
#include "shards/runtime/server.h"
#include "shards/server/process/shutdown.h"

#include <errno.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    CLIENTS_MAX = 256,
    INPUT_BYTES_MAX = 16 << 10, /* of one command; a client that sends more is closed */
    LOOPBACK_NETWORK = 127,
};

struct fallback_client {
    struct io_stream stream; /* only its `fd` and `tls` are used */
    uint32_t user_id;        /* 0 until AUTH has succeeded */
    bool has_failed_auth;
    /* MULTI or WATCH was refused, so the client's later commands must not run on a shard. */
    bool has_lost_transaction;
    struct buf input;
    struct resp_parser parser;
};

/* Removes the client at index `at`. Closes its socket unless `keeps_socket` is set. */
static void client_remove(struct fallback_server *fallback, unsigned at, bool keeps_socket) {
    struct fallback_client *client = &fallback->clients[at];
    io_tls_direct_end(&client->stream);
    if (!keeps_socket)
        close(client->stream.fd);
    buf_deinit(&client->input);
    resp_parser_deinit(&client->parser);
    memmove(client, client + 1, (--fallback->count - at) * sizeof *client);
}

/* True if the peer is on this machine. This is conn_is_local for a bare socket. */
static bool is_local(int fd) {
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } peer = {.v6 = {0}};
    socklen_t len = sizeof peer;
    if (getpeername(fd, &peer.any, &len) != 0)
        return false;
    if (peer.any.sa_family == AF_INET)
        return ntohl(peer.v4.sin_addr.s_addr) >> 24 == LOOPBACK_NETWORK;
    return peer.any.sa_family == AF_UNIX ||
           (peer.any.sa_family == AF_INET6 && IN6_IS_ADDR_LOOPBACK(&peer.v6.sin6_addr));
}

/* ---- commands ---- */

static void run_auth(struct fallback_client *client, const struct acl_users *users, struct resp_out *out) {
    int argc = client->parser.argc;
    const struct bytes *argv = client->parser.argv;
    const struct acl_user *user = argc == 2 ? acl_users_default(users) : acl_users_find(users, argv[1]);
    if (argc > 3 || user == NULL || !acl_user_authenticate(user, argv[argc - 1])) {
        client->has_failed_auth = true;
        resp_err(out, REPLY_ERR_WRONGPASS);
        return;
    }
    client->user_id = user->id;
    resp_ok(out);
}

/* Returns the client's user: that of AUTH, that of its certificate, or `default` if that needs no password. Returns
 * NULL if the client has not authenticated. The caller holds the ACL mutex. */
static const struct acl_user *find_user(const struct fallback_client *client, const struct server *server) {
    const struct acl_users *users = server->acl->users;
    if (client->user_id != 0)
        return acl_users_find_id(users, client->user_id);
    struct buf name = {0};
    enum tls_user_field field = atomic_load(&server->shutdown->certified_user_field);
    const struct acl_user *user =
        client->stream.tls != NULL ? acl_enforce_find_certified(users, &client->stream, field, &name) : NULL;
    buf_deinit(&name);
    return user == NULL && conn_user_is_open(users) ? acl_users_default(users) : user;
}

/* Runs the parsed command. Returns true for a permitted SHUTDOWN NOSAVE, after which the caller must exit. Otherwise
 * appends the reply. */
static bool run_command(struct fallback_client *client, const struct server *server, struct resp_out *out) {
    const struct acl_users *users = server->acl->users;
    struct acl_call call = {.argc = client->parser.argc, .argv = client->parser.argv, .db_count = 1};
    call.command = command_names_find(server->names, call.argc, call.argv);
    bool is_valid = call.command != NULL && command_arity_ok(call.command, call.argc);
    const struct acl_user *user = find_user(client, server);
    bool is_protected = atomic_load(&server->shutdown->is_protected_mode) &&
                        acl_users_default(users)->is_nopass && !is_local(client->stream.fd);
    int denied_at;
    client->has_lost_transaction |= is_valid && call.command->group == GROUP_TRANSACTIONS;
    if (is_valid && !is_protected && command_has(call.command, TRAIT_LOGS_IN))
        run_auth(client, users, out);
    else if (!is_valid || is_protected || !shutdown_is_nosave(call.command, call.argc, call.argv))
        resp_error(out,
                   BYTES_LIT("BUSY Redis is busy running a command. You can only call SHUTDOWN NOSAVE."));
    else if (user == NULL)
        resp_err(out, REPLY_ERR_NOAUTH);
    else if (acl_check(user, &call, &denied_at) != ACL_ALLOWED)
        resp_errorf(out, "NOPERM User %s has no permissions to run the 'shutdown' command", user->name);
    else
        return true;
    return false;
}

/* Answers the complete commands in the input. Returns false after a protocol error or an HTTP request. */
static bool run_input(struct fallback_client *client, struct server *server, struct resp_out *out) {
    static const struct resp_limits limits = {INPUT_BYTES_MAX, INPUT_BYTES_MAX, INPUT_BYTES_MAX,
                                              INPUT_BYTES_MAX, true};
    enum resp_status status = RESP_MORE;
    for (size_t used; client->input.len != 0; buf_consume(&client->input, used)) {
        status = resp_parse(&client->parser, &limits, buf_bytes(&client->input), &used);
        if (status != RESP_COMMAND)
            break;
        if (client->parser.argc != 0 && protocol_abuse_is_http_word(client->parser.argv[0]))
            return false;
        pthread_mutex_lock(&server->acl->mutex);
        bool must_exit = client->parser.argc != 0 && run_command(client, server, out);
        pthread_mutex_unlock(&server->acl->mutex);
        if (must_exit) {
            logger_log(&server->logger, LOGLEVEL_WARNING, "User requested shutdown...");
            shutdown_exit_now(server);
        }
    }
    return status != RESP_ERROR;
}

/* Appends what has arrived. Returns false if the connection has ended, or its input is full. */
static bool client_read(struct fallback_client *client) {
    size_t room = INPUT_BYTES_MAX - client->input.len, count;
    if (room == 0)
        return false;
    char *to = buf_room(&client->input, room);
    bool is_open;
    if (client->stream.tls != NULL) {
        is_open = io_tls_direct_read(&client->stream, to, room, &count);
    } else {
        ssize_t got = recv(client->stream.fd, to, room, MSG_DONTWAIT);
        is_open = got > 0 || (got < 0 && (errno == EAGAIN || errno == EINTR));
        count = (size_t)MAX_OF(got, 0);
    }
    buf_commit(&client->input, count);
    return is_open;
}

/* Sends the data without waiting. Returns false unless the socket takes all of it. */
static bool client_write(struct fallback_client *client, struct bytes data) {
    if (client->stream.tls != NULL)
        return io_tls_direct_write(&client->stream, data);
    return send(client->stream.fd, data.ptr, data.len, MSG_DONTWAIT | MSG_NOSIGNAL) == (ssize_t)data.len;
}

/* Returns false if the client is to be closed, which includes one that does not read its replies. */
static bool client_serve(struct fallback_client *client, struct server *server) {
    if (!client_read(client))
        return false;
    bool had_failed_auth = client->has_failed_auth;
    struct buf replies = {0};
    struct resp_out out;
    resp_out_init(&out, &replies, 2);
    bool is_ok = run_input(client, server, &out);
    if (client->has_failed_auth && !had_failed_auth) /* ACL LOG belongs to the shards */
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "AUTH has failed on a new connection while shard 0 is stuck. ACL LOG will not show it.");
    is_ok = is_ok && (replies.len == 0 || client_write(client, buf_bytes(&replies)));
    buf_deinit(&replies);
    return is_ok;
}

/* ---- connections ---- */

void fallback_server_serve(struct fallback_server *fallback, struct server *server) {
    if (fallback->clients == NULL)
        fallback->clients = mem_alloc(CLIENTS_MAX * sizeof *fallback->clients);
    /* A new client displaces the oldest. Each call therefore accepts only an eighth of CLIENTS_MAX, so that a client
     * stays long enough to send AUTH and SHUTDOWN. */
    bool is_tls;
    for (int i = 0, fd; i < CLIENTS_MAX / 8 && (fd = listeners_accept_waiting(server, &is_tls)) >= 0; i++) {
        if (fallback->count == CLIENTS_MAX)
            client_remove(fallback, 0, false);
        struct fallback_client *client = &fallback->clients[fallback->count++];
        *client = (struct fallback_client){.stream.fd = fd};
        resp_parser_init(&client->parser);
        if (is_tls && !tls_context_secure_direct(server->tls, &client->stream))
            client_remove(fallback, fallback->count - 1, false);
    }
    for (unsigned i = fallback->count; i-- > 0;)
        if (!client_serve(&fallback->clients[i], server))
            client_remove(fallback, i, false);
}

void fallback_server_end(struct fallback_server *fallback, struct server *server) {
    while (fallback->count != 0) {
        const struct fallback_client *client = &fallback->clients[0];
        bool is_like_new = client->stream.tls == NULL && client->user_id == 0 &&
                           !client->has_lost_transaction && client->input.len == 0;
        client_remove(fallback, 0, is_like_new && accept_post(server, client->stream.fd));
    }
    mem_free(fallback->clients);
    fallback->clients = NULL;
}
