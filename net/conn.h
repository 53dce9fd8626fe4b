/* conn.h: a client connection: socket, query buffer, output buffers and client state. Read this file first.
 *
 * This layer turns bytes into commands and replies into bytes. It knows nothing of keys or shards: it offers each
 * command to its *host*, the shard, through the callbacks of struct conn_host.
 *
 *   socket --> receive buffer --> window of parsed commands --> host->on_commands
 *                    |                                             |           |
 *                  query (what is incomplete or must wait)         |      other shards
 *                                                                  v           v
 *   socket <-- sending <-- waiting (full blocks) <-------------- out <------ order
 *
 * For example, one read brings `SET a 1`, `GET b` and half of a third command. conn_read.c parses the two commands in
 * place and offers them to the host, and copies only the half to `query`. If the host sends `SET a 1` to another shard,
 * both replies go through `order`, which releases them to `out` in request order (reply_order.h). At the end of the
 * event loop iteration, conn_write.c sends `out` with one send.
 *
 *   I1  A connection belongs to one shard at a time. Only the holder of that shard's baton (shards/runtime/baton.h) may
 *       use it. Other shards read only a few fields, such as those marked as constant or as read by any shard.
 *   I2  Functions that use the socket run on the shard's own thread (conn_host_io).
 *   I3  A connection is freed only when its socket is closed and in_flight is 0, so cross-shard messages may carry a
 *       plain pointer to it.
 *   I4  Commands are offered in the order of their arrival. If the host refuses one, nothing more is offered until
 *       conn_resume. */
#pragma once

#include "core/acl/acl_users.h"
#include "core/base/buf.h"
#include "core/config/config.h"
#include "core/ds/link_groups.h"
#include "core/io/io.h"
#include "core/resp/resp_parse.h"
#include "net/conn_usage.h"
#include "net/large_args.h"
#include "net/out_queue.h"
#include "net/reply_order.h"

struct conn;
struct entry;
struct fieldset;
struct io_sender;
struct blocked_client;
struct tls_context;

/* A parsed command. argv is borrowed from the input. on_prefetch fills in the fields from `command` on. */
struct conn_request {
    int argc;
    const struct bytes *argv;
    size_t end;                    /* offset just past the command in the input being parsed */
    const struct command *command; /* NULL: unknown */
    uint64_t hash;                 /* the hash of the first key, if has_hash */
    unsigned owner;                /* shard of the first key, if has_hash */
    uint16_t slot;                 /* the slot of the first key, if has_hash; only in cluster mode */
    bool has_hash;
    bool is_simple; /* fit for the router's fast path: valid arity, one key, never blocks */
};

/* Pipelined commands are parsed a *window* at a time, so that the host can prefetch their keys before running them.
 * These are the most commands per window, arguments per window, and arguments of a command that is stored in it. */
enum { CONN_WINDOW = 32, CONN_WINDOW_ARGS = 288, CONN_WINDOW_ARGC_MAX = 32 };

enum { CONN_LARGE_REQUEST_BYTES = 100000 };

/* A pipeline of up to this size is *short*: the host runs it without a break. Redis reads as much at a time. */
enum { CONN_SHORT_PIPELINE_BYTES = 16 << 10 };

/* All input of a connection that is waiting when parsing begins or resumes. */
struct conn_pipeline {
    uint64_t commands_before; /* conn->activity.commands at its beginning */
    size_t bytes;             /* the size of the input */
    struct bytes unparsed;    /* the input after the current window */
    bool is_short;            /* the host may clear this */

    /* The host's fields, initially zero. */
    bool is_rest;        /* this is a later part of a long or slow pipeline */
    bool may_spread;     /* the pipeline is short, and may need another shard from the current window on */
    bool has_kept_place; /* a long command has been routed without a wait */
    bool is_retracted;   /* the host has taken back all its commands, and refuses the next one */
    bool is_throttled;   /* writes had to wait for the server when it began */
    int64_t excess_work; /* how slow the pipeline has been (shards/runtime/turn.h) */
};

struct conn_window {
    int count;
    int arg_count;
    bool has_slow_parse; /* resp_parse was used, so limits were applied */
    bool is_timed;       /* set by on_prefetch if the cost of a command with a key is not known in advance */
    bool may_be_large;   /* set if a request may have CONN_LARGE_REQUEST_BYTES; cleared by the host */
    struct conn_pipeline
        *pipeline; /* what the window is a part of; NULL unless a client's input is being parsed */
    struct conn_request requests[CONN_WINDOW];
    struct bytes args[CONN_WINDOW_ARGS];
};

/* Client errors that close the connection; the host logs them. */
enum conn_error {
    CONN_ERROR_PROTOCOL,    /* protocol error, described by `detail` */
    CONN_ERROR_QUERY_LIMIT, /* client-query-buffer-limit exceeded */
};

/* The fields of CLIENT LIST that only the host knows. All zero describes a connection that uses none of these
 * features. */
struct conn_features {
    bool is_in_multi;         /* flag x */
    bool is_tracking;         /* flag t */
    bool is_redirect_broken;  /* flag R */
    bool is_broadcast;        /* flag B */
    unsigned channels;        /* sub */
    unsigned patterns;        /* psub */
    unsigned shard_channels;  /* ssub */
    unsigned queued_commands; /* multi, if is_in_multi */
    unsigned watched_keys;    /* watch */
    uint64_t redirect;        /* redir, if is_tracking */
};

enum { CONN_SPARES_MAX = 8 };

/* Per-shard state shared by its connections, and callbacks into the shard. Callbacks run on the shard's thread. */
struct conn_host {
    void *ctx;
    unsigned index; /* shard index */
    /* How many zeroed bytes follow each struct conn in its allocation. The host keeps its own state there. */
    size_t extra_bytes;
    struct io *io;
    struct tls_context *tls;
    struct conn_window window; /* commands of the connection being read */
    /* Prefetch hint: this input will be parsed soon. May be NULL. */
    void (*on_lookahead)(const struct conn *conn, struct bytes data);
    /* Looks up the window's commands and prefetches their keys. */
    void (*on_prefetch)(struct conn *conn, struct conn_window *window);
    /* Routes the first of `count` commands, and may go on with simple ones (is_simple) until conn_is_closing. Returns
     * how many it has routed. 0 refuses the first for now (too many commands in flight, or the client is blocked); it
     * is offered again after conn_resume. */
    int (*on_commands)(struct conn *conn, const struct conn_request *requests, int count);
    /* Takes the place of on_commands while some arguments are in the blobs of conn->input.large_args. */
    int (*on_large_commands)(struct conn *conn, const struct conn_request *requests, int count);
    /* A window has been routed, and input remains. Returns false to leave it until conn_resume. May be NULL. */
    bool (*on_more_input)(struct conn *conn);
    /* Input processing was deferred; the host must call conn_resume in a later iteration. */
    void (*on_deferred)(struct conn *conn);
    /* Input is left in input.query until conn_resume, or more of it has arrived. May be NULL, or repeated. */
    void (*on_held)(struct conn *conn);
    /* Optional. Debug builds call it before each use of a socket. */
    void (*assert_own_thread)(const struct conn_host *host);
    /* The socket is closed and in_flight is 0: the last call about this connection, which the host then frees. */
    void (*on_gone)(struct conn *conn);
    /* The connection is being closed, for whatever reason. Called before io_stream_close; may be NULL. */
    void (*on_closing)(struct conn *conn);
    /* The peer has left (conn_has_peer_left): cancels any blocking command. May be NULL, or repeated. */
    void (*on_abandoned)(struct conn *conn);
    /* The connection's last command has been answered, and it is going to close. Returns false if that must wait until
     * conn_resume. May be NULL, or repeated. */
    bool (*try_leave)(struct conn *conn);
    /* RESET: the host clears its state for the connection. May be NULL. */
    void (*on_reset)(struct conn *conn);
    /* The connection has begun or ended MONITOR; may be NULL. */
    void (*on_monitor)(struct conn *conn, bool is_on);
    /* True if this is the secret that the nodes of the cluster share. Set in cluster mode. */
    bool (*is_cluster_secret)(const struct conn *conn, struct bytes password);
    /* Authentication as `user` failed. May be NULL. */
    void (*on_auth_failure)(struct conn *conn, struct bytes command_name, struct bytes user);
    /* The TLS handshake is complete, and no command has run yet. May be NULL. */
    void (*on_secured)(struct conn *conn);
    /* The connection is about to be closed for this error. May be NULL. */
    void (*on_client_error)(struct conn *conn, enum conn_error what, const char *detail);
    /* Enforces client-output-buffer-limit. Called while output exceeds output_check_bytes or the soft limit timer
     * runs. */
    void (*on_output_check)(struct conn *conn);
    /* Updates the maxmemory-clients accounting after a read or send; NULL if disabled. Returns true if the limit is
     * exceeded and clients will be evicted at the end of the iteration. */
    bool (*on_memory_change)(struct conn *conn);
    /* Reports the host's part of the connection's line in CLIENT LIST. May be NULL. */
    struct conn_features (*get_features)(const struct conn *conn);
    struct buf spares[CONN_SPARES_MAX]; /* cache-warm output buffers freed by early sends */
    unsigned spare_count;
    size_t spare_bytes;        /* the total capacity of `spares` */
    size_t long_output_bytes;  /* large output accumulated since the last early send or flush */
    size_t output_check_bytes; /* the output size above which on_output_check is called */
    size_t conn_bytes;         /* sum of conn->counted.total_bytes: the clients' part of used_memory */
    struct link with_output;   /* connections with pending output (conn->output_link) */
    struct resp_limits limits;
    size_t query_max_bytes; /* client-query-buffer-limit; see also CONN_UNAUTH_QUERY_MAX_BYTES */
    int64_t now_ms;         /* monotonic time of this iteration, for all timeouts and ages */
    const struct acl_users *users;
    struct link_groups conns_by_user; /* by the ID of conn->user; maintained by conn_user.h */
    uint64_t net_in_bytes;
    uint64_t net_out_bytes;
    uint64_t reads;  /* reads from sockets */
    uint64_t writes; /* sends */
    uint64_t protocol_errors;
};

/* The host's io, for a socket call. Only on the host's own thread. */
static inline struct io *conn_host_io(const struct conn_host *host) {
#ifndef NDEBUG
    if (host->assert_own_thread)
        host->assert_own_thread(host); /* I2 */
#endif
    return host->io;
}

enum conn_close_reason : uint8_t {
    CONN_OPEN,
    CONN_CLOSED_BY_PEER,
    CONN_CLOSED_BY_QUIT,
    CONN_CLOSED_BY_KILL,
    CONN_CLOSED_BY_PROTOCOL,
    CONN_CLOSED_BY_TIMEOUT,
    CONN_CLOSED_BY_LIMIT,
    CONN_CLOSED_BY_SHUTDOWN,
    CONN_CLOSED_BY_HAND_OVER,
};

/* Whether the command at which a connection is suspended is cancelled if the peer leaves. */
enum conn_postponement : uint8_t {
    CONN_NOT_POSTPONED,     /* no: it runs once the connection is resumed */
    CONN_POSTPONED,         /* yes, with the input after it, as under CLIENT PAUSE */
    CONN_POSTPONED_IF_LAST, /* only if no input follows it */
};

/* Who has the connection's socket. */
enum conn_socket_state : uint8_t {
    CONN_SOCKET_ATTACHED, /* the host's event loop has it; also the state of a connection that never had a socket */
    CONN_SOCKET_DETACHED, /* no event loop has it: the connection is between conn_detach and conn_attach */
    CONN_SOCKET_GONE,     /* it is closed or handed over */
};

/* CLIENT REPLY. The mode is SKIP_NEXT while CLIENT REPLY SKIP itself runs, and SKIP for the command that follows it. */
enum conn_reply_mode : uint8_t { CONN_REPLY_ON, CONN_REPLY_OFF, CONN_REPLY_SKIP_NEXT, CONN_REPLY_SKIP };

enum {
    CONN_ADDR_MAX = 128,
    CONN_UNAUTH_QUERY_MAX_BYTES = 1 << 20, /* query buffer limit before authentication */
    CONN_LONG_OUTPUT_BYTES = 16 << 10,     /* output of this size may be sent early */
    CONN_SEND_EARLY_BYTES = 128 << 10,     /* per-shard total that triggers early sends */
    CONN_OUTPUT_BLOCK_BYTES = 1 << 20,     /* output size at which a new block starts */
    CONN_REPLY_INITIAL_ESTIMATE_BYTES = 256 << 10,
    CONN_READ_AHEAD_MAX_BYTES = 1 << 20,   /* read-ahead limit while a connection waits for the server */
    CONN_TURN_READ_AHEAD_BYTES = 64 << 10, /* read-ahead limit while waiting for a turn */
};

/* What a connection contributes to used_memory (conn_memory.c). */
struct conn_counted {
    size_t total_bytes; /* the connection's state, which the allocator counts, plus held_bytes */
    size_t held_bytes;  /* added to used_memory by hand: the MULTI queue, query_bytes and output_bytes */
    size_t query_bytes;
    size_t output_bytes;
    /* The last measurement of the queued output: the memory that it kept alive, and all output produced until then. */
    size_t queue_charge_bytes;
    uint64_t measured_at_bytes;
    bool has_input; /* the total includes a query buffer or queued MULTI commands */
};

/* Input that has been received and has not run yet. Only conn_read.c changes it. */
struct conn_input {
    struct resp_parser parser;
    struct buf query;    /* unprocessed input */
    size_t query_start;  /* leading bytes of `query` that were already executed; 0 unless conn->is_blocked */
    size_t taken_bytes;  /* size of the last command offered to the host */
    uint8_t short_reads; /* receives left that stay short, because a large argument may follow */
    struct buf deferred; /* input received while conn->is_reading */
    struct large_args *large_args; /* the large arguments of the first command in `query`; NULL: none */
};

/* Output that is kept back briefly, so that it shares a send with later replies. Private to conn_write.c. */
struct conn_delay {
    uint64_t until_position; /* the output waits for the replies before this position; 0: it is not waiting */
    int64_t deadline_ns;     /* the output is sent at this time even if those replies are missing */
};

/* Who takes the socket after conn_hand_over. Only conn.c changes it. */
struct conn_taker {
    void (*on_sender)(void *ctx, struct io_sender *sender); /* NULL unless a hand-over is pending */
    void *ctx;                                              /* the first argument of on_sender */
};

/* How a connection counts towards maxclients. */
enum conn_admission : uint8_t {
    CONN_ADMISSION_NORMAL,
    CONN_ADMISSION_PRIORITY,   /* it comes from priority-subnets */
    CONN_ADMISSION_OVER_LIMIT, /* it was accepted beyond the limit, so only another node can log in */
};

/* The details of a connection's login. conn_user.c maintains them, except that RESET sets has_logged_out. */
struct conn_login {
    struct link link;              /* in conn_host.conns_by_user */
    bool is_provisional;           /* the client is authenticated only while `default` needs no password */
    bool has_logged_out;           /* RESET has ended a login, whose replies may be unsent */
    bool has_switched;             /* it has logged in as another user while it was subscribed */
    enum conn_admission admission; /* set by the host */
};

/* The switches that a client sets for its own connection. */
struct conn_options {
    atomic_bool is_no_evict; /* CLIENT NO-EVICT; any shard reads it */
    bool is_no_touch;        /* CLIENT NO-TOUCH */
    bool is_readonly;        /* READONLY, in cluster mode or with follows_redirects */
    bool follows_redirects;  /* CLIENT CAPA redirect */
};

/* What a client says about itself (conn_name.h). Each text is NULL while it is unset. */
struct conn_labels {
    char *name;     /* CLIENT SETNAME */
    char *lib_name; /* CLIENT SETINFO LIB-NAME */
    char *lib_ver;  /* CLIENT SETINFO LIB-VER */
};

/* What a connection has done so far, for CLIENT LIST and the idle timeout. The host counts the commands. */
struct conn_activity {
    int64_t created_ms;       /* monotonic time at which the connection was created */
    int64_t last_ms;          /* monotonic time of the last interaction */
    uint64_t commands;        /* commands accepted, including one that is still running */
    uint64_t reads;           /* reads from the socket */
    uint64_t empty_reads;     /* reads that completed no command */
    uint64_t net_in_bytes;    /* bytes received */
    uint64_t net_out_bytes;   /* bytes sent */
    const char *last_command; /* full name of the last command, such as "client|list" */
    bool has_sent_shutdown;   /* a SHUTDOWN has passed admission */
};

/* A field belongs here only if this layer uses it. Routing, transactions, Pub/Sub and the other features keep their
 * state in the host's part of the allocation (conn_host.extra_bytes, shards/runtime/shard_conn.h). */
struct conn {
    struct io_stream stream;
    struct conn_host *host;
    struct link all_link;    /* in the shard's list of connections */
    struct link output_link; /* in host->with_output */
    struct link paused_link; /* in a list of shards/request/waiting/conn_suspend.h or of turn.h */

    /* input */
    struct conn_input input;
    bool is_blocked; /* parsing is suspended until conn_resume */
    bool is_reading; /* inside conn_read: conn_resume must not re-enter */
    /* Two reasons for is_blocked, which can apply together. The host sets them, and conn_resume clears them. */
    enum conn_postponement postponement;
    bool is_waiting_for_turn; /* the connection is queued behind the others (shards/runtime/turn.h) */
    bool is_input_ended;      /* FIN or a socket error: no more bytes will arrive */

    /* closing */
    bool close_after_reply;   /* no more commands run; close once the output is sent */
    bool close_asap;          /* conn_close has been called; output is dropped */
    atomic_bool is_abandoned; /* the connection is closed, or its peer has left; any shard reads it */
    enum conn_close_reason close_reason;
    enum conn_socket_state socket_state;
    struct conn_taker taker;

    /* output */
    struct reply_order order;
    struct out_queue waiting;      /* full output blocks, not yet passed to io */
    struct buf out;                /* the newest output; follows the blocks in `waiting` */
    struct buf sending;            /* passed to io; reusable after the next io_poll */
    uint32_t reply_bytes_estimate; /* estimated size of the next cross-shard reply, or of its request */
    uint32_t in_flight;            /* references held by commands and messages */
    struct conn_delay delay;
    int64_t soft_limit_since_ms; /* since when the output has exceeded the soft limit; 0: it does not */
    struct conn_counted counted;

    /* The host sets these fields. They tell this layer how far to read ahead, where pushes go and what to count. */

    /* The *wait position*: no further command is routed until all replies before this reply position have left `order`.
     * The router sets it to order.next after a command that later ones must not overtake, such as BLPOP. */
    uint64_t wait_position;
    struct blocked_client *blocked_client; /* the blocked command, or NULL; opaque in this layer */
    size_t multi_bytes;                    /* memory of the commands queued by MULTI, which counts as input */
    /* Memory of the watched keys, subscriptions, fieldsets and blocked command. Each feature adds its own part, and
     * subtracts it again. */
    size_t feature_bytes;
    bool is_served; /* the blocked command has run; pushes may no longer overtake its reply */
    /* The enum config_client_class that selects the output limits. Any shard reads it. */
    _Atomic uint8_t client_class;

    /* client state */
    uint8_t proto; /* the RESP version: 2 or 3 */
    enum conn_reply_mode reply_mode;
    int db;                      /* the selected database */
    uint64_t id;                 /* CLIENT ID; constant */
    const struct acl_user *user; /* maintained by conn_user.h */
    struct conn_usage *usage;    /* where its work is counted for that user; NULL without a socket */
    uint32_t acl_user_id;        /* user ID for ACL checks; 0: unrestricted */
    bool is_authenticated;
    bool is_internal;   /* the peer is another cluster node; no ACL applies */
    bool is_monitor;    /* the client has sent MONITOR */
    bool is_primary;    /* the connection runs a replication stream, and has no socket and no user */
    bool is_shard_port; /* accepted on the port of its shard; constant */
    bool is_unix;       /* accepted on a UNIX socket; constant */
    bool is_tls;        /* accepted on a TLS port; constant */
    struct conn_options options;
    struct conn_activity activity;
    struct conn_login login;
    struct conn_labels labels;
    struct fieldset *fieldsets; /* the list of fieldsets.h; NULL: none */
    char addr[CONN_ADDR_MAX];   /* the peer's address: "127.0.0.1:5000", "[::1]:5000" or "/path:0" */
    char laddr[CONN_ADDR_MAX];  /* the local address, in the same form */
};

/* Creates a connection for an accepted socket and starts reading. Takes fd; on failure closes it and returns NULL.
 * The host must outlive the connection. */
struct conn *conn_open(struct conn_host *host, int fd, uint64_t id);

/* Writes what conn->addr would be for this socket, or an empty text unless it is connected to an IP address. */
void conn_find_ip_peer(int fd, char address_out[CONN_ADDR_MAX]);

/* Starts TLS. Call immediately after conn_open. */
void conn_secure(struct conn *conn);

/* Gives a connection without a socket. The caller routes its commands and takes its output. */
struct conn *conn_new(struct conn_host *host, uint64_t id);

/* Frees the connection. If it has a socket, call only from host->on_gone. */
void conn_free(struct conn *conn);

/* Move a connection to another shard. Call conn_detach, conn_set_host with NULL, conn_set_host with the new host, and
 * conn_attach, in that order. conn_detach needs is_blocked, a paused socket and no output; it fails like
 * io_stream_detach. The connection may be closed before conn_attach, which returns false if it is closing or has been
 * freed. */
bool conn_detach(struct conn *conn) ATTR_MUST_USE;
void conn_set_host(struct conn *conn, struct conn_host *host);
bool conn_attach(struct conn *conn);

/* For a command handler on the connection's own thread, outside MULTI: gives the socket up. The handler must still
 * write a reply, which is dropped. Later input is ignored. Once the earlier replies are sent, the connection ends like
 * any closed client.
 *
 * on_sender is called exactly once, on the same thread, and takes the sender (core/io/io_sender.h). It gets NULL if the
 * peer leaves or half-closes first, or the connection is closed for another reason. It may run in the event loop of a
 * busy script, and runs within this call if the connection is already closing or has no socket. */
void conn_hand_over(struct conn *conn, void (*on_sender)(void *ctx, struct io_sender *sender), void *ctx);

/* Resumes processing input.query after on_commands refused a command. May free the connection. */
void conn_resume(struct conn *conn);

/* Receives once more on a connection that takes no commands, unless that has reached client-query-buffer-limit. It is
 * for a client that reads no reply until it has sent its whole pipeline. */
void conn_read_ahead(struct conn *conn);

/* ---- output (conn_write.c) ---- */

/* Moves `out` to the queue of full blocks. */
void conn_queue_output(struct conn *conn);

/* conn_schedule_flush for a caller that knows that `out` is smaller than a block. */
static inline void conn_link_output(struct conn *conn) {
    if (!conn->close_asap && !link_is_linked(&conn->output_link))
        link_push_back(&conn->host->with_output, &conn->output_link);
}

/* Schedules a flush at the end of the iteration, unless the connection is closing. Call after appending to `out`. */
static inline void conn_schedule_flush(struct conn *conn) {
    if (UNLIKELY(buf_size(&conn->out) >= CONN_OUTPUT_BLOCK_BYTES))
        conn_queue_output(conn);
    conn_link_output(conn);
}

/* Queues a copy of a RESP-encoded push message. It follows the replies to earlier requests, except that of a blocked
 * command. Any holder of the shard's baton may call it. */
void conn_push(struct conn *conn, struct bytes text);

/* Like conn_push, for a message that may reference blobs. */
void conn_push_span(struct conn *conn, struct buf_span message);

/* Like conn_push_span, for a message that the connection's own command in `position` has caused. The message follows
 * that command's reply. */
void conn_push_after(struct conn *conn, uint64_t position, struct buf_span message);

/* The slow path of conn_release_pushes: pushes the messages that were buffered. */
void conn_push_held(struct conn *conn);

/* Between these calls pushes are buffered, so that the running command's reply comes first. Release them once that
 * reply is written or has its position. */
static inline void conn_hold_pushes(struct conn *conn) {
    conn->order.is_holding = true;
}

static inline void conn_release_pushes(struct conn *conn) {
    conn->order.is_holding = false;
    if (UNLIKELY(conn->order.held != NULL))
        conn_push_held(conn);
}

/* The command of reply position `position` has blocked; see reply_order_mark_blocked. */
void conn_mark_blocked(struct conn *conn, uint64_t position);

/* Flushes all pending output, with at most one send per connection. Call it at the end of an iteration. With
 * `may_wait`, output may be delayed for a few iterations to share a send with outstanding cross-shard replies, or with
 * those of the connection's next turn. */
void conn_flush_all(struct conn_host *host, bool may_wait);

/* Accounts for a large output buffer. Large buffers are sent immediately once they total CONN_SEND_EARLY_BYTES or
 * this one reaches half of that. This limits memory use with large values, while batching limits client wake-ups. */
void conn_note_long_output(struct conn *conn);

/* Closes after the output so far is sent (QUIT, protocol errors). */
void conn_close_after_reply(struct conn *conn, enum conn_close_reason why);

/* Closes now and drops unsent output. */
void conn_close(struct conn *conn, enum conn_close_reason why);

/* True if no further command may run. */
static inline bool conn_is_closing(const struct conn *conn) {
    return conn->close_asap || conn->close_after_reply;
}

/* True after FIN, a reset or a failed send. Received commands still run, but none may block. It reads the
 * socket's state, so a visitor must use is_abandoned instead. */
static inline bool conn_has_peer_left(const struct conn *conn) {
    return conn->is_input_ended || io_stream_is_broken(&conn->stream);
}

/* True if the client is in Pub/Sub mode, which restricts its commands in RESP2. */
static inline bool conn_is_subscribed(const struct conn *conn) {
    return conn->client_class == CONFIG_CLASS_PUBSUB;
}

/* True while a reply before the wait position is outstanding, so that later commands must wait. */
static inline bool conn_is_before_wait_position(const struct conn *conn) {
    return conn->order.head < conn->wait_position;
}

/* True if the connection is being read, and a command of its short pipeline has been routed. */
static inline bool conn_is_in_short_pipeline(const struct conn *conn) {
    const struct conn_pipeline *pipeline = conn->host->window.pipeline;
    return conn->is_reading && pipeline != NULL && pipeline->is_short &&
           conn->activity.commands != pipeline->commands_before;
}

/* An *input offset* counts the bytes that a connection has received. This is the one after a command of the pipeline
 * that is being read. */
static inline uint64_t conn_input_offset_after(const struct conn *conn, const struct conn_request *request) {
    return conn->activity.net_in_bytes - conn->input.deferred.len -
           (conn->host->window.pipeline->bytes - request->end);
}

/* The input offset up to which commands have been accepted, while the connection is not being read. It includes the
 * large arguments of the next command. */
static inline uint64_t conn_input_offset(const struct conn *conn) {
    return conn->activity.net_in_bytes - (conn->input.query.len - conn->input.query_start);
}

/* Accepts the buffered commands up to an input offset without offering them again. The host must have refused the
 * first, which has no large argument. Any holder of the shard's baton may call it. */
void conn_skip_input(struct conn *conn, uint64_t offset);

/* Drops `count` in_flight references. May free the connection. */
void conn_release(struct conn *conn, uint32_t count);

/* Bytes received for the large arguments of an incomplete or waiting command. */
static inline size_t conn_large_arg_bytes(const struct conn *conn) {
    return conn->input.large_args ? conn->input.large_args->bytes : 0;
}

/* Bytes of memory that the connection occupies or keeps alive: struct, input, output. */
size_t conn_memory(const struct conn *conn);

/* Like conn_memory, for maxmemory-clients. A reply that shares its value with a key does not count that value. Once the
 * key has changed, it counts from the next conn_recount_all, or when the output grows. */
size_t conn_charged_memory(struct conn *conn);

/* The size of the output that has not been handed to the socket, and its part of conn_charged_memory. A visitor may
 * call these. */
static inline size_t conn_queued_bytes(const struct conn *conn) {
    return conn->waiting.bytes + buf_size(&conn->out) + conn->order.stored_bytes;
}
size_t conn_queued_charge(struct conn *conn);

/* Updates host->conn_bytes after the connection's memory has changed. Growth of the output is left out. */
void conn_recount(struct conn *conn);

/* Like conn_recount, including growth of the output. The periodic walk over the clients calls it. */
void conn_recount_all(struct conn *conn);

/* Output not yet taken by the socket, for client-output-buffer-limit. A visitor may call it, but the sleeping
 * owner's poll can change the result at any time. */
static inline size_t conn_output_bytes(const struct conn *conn) {
    return conn_queued_bytes(conn) + atomic_load_explicit(&conn->stream.unsent_bytes, memory_order_relaxed);
}

/* True when no reply is outstanding, queued or partly sent. */
static inline bool conn_is_drained(const struct conn *conn) {
    return reply_order_is_idle(&conn->order) && conn_output_bytes(conn) == 0;
}

/* Frees an idle connection's buffers. Must not be called between io_stream_send and the next io_poll. */
void conn_trim(struct conn *conn);

/* True for loopback and UNIX socket clients; false if the address is unknown. */
bool conn_is_local(const struct conn *conn);
