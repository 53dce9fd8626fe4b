/* conn.h: one client connection: its socket, its unread input, its unsent output, and what the client has told us about
 * itself.
 *
 * A connection belongs to one shard for life. Its memory is freed when the socket is closed *and* no command of it is
 * under way on another shard (in_flight is 0), so messages may carry a plain pointer to it.
 *
 * Bytes in: io -> conn_read (cuts commands out of the stream) -> host->on_command. Bytes out: replies are appended to
 * `out` directly or through `order`, the connection is put on the host's list of those with output, and conn_write
 * sends once per turn.
 */
#pragma once

#include "core/acl/acl_users.h"
#include "core/base/buf.h"
#include "core/config/config.h"
#include "core/ds/hashtable.h"
#include "core/io/io.h"
#include "core/resp/resp_parse.h"
#include "net/out_queue.h"
#include "net/reply_order.h"

struct conn;
struct entry;
struct fieldset;
struct subscriptions;
struct blocked_client;

/* One command as cut out of the stream. What the host learns about it in on_peek stays here for on_command. */
struct conn_request {
    int argc;
    const struct bytes *argv;
    size_t end;                    /* offset of the byte behind it in the view that is being parsed */
    const struct command *command; /* NULL: unknown */
    uint64_t hash;                 /* of the first key, if has_hash */
    unsigned owner;                /* shard of the first key, if has_hash */
    bool has_hash;
    bool is_simple; /* well formed, about that one key, and never waits */
};

/* Commands of one connection that are complete in the input are cut out some at a time, so that the host can fetch the
 * memory they will need before it runs the first of them. */
enum { CONN_WINDOW = 32, CONN_WINDOW_ARGS = 256, CONN_WINDOW_ARGC_MAX = 32 };

struct conn_window {
    int count;
    int arg_count;
    bool is_calm; /* the host's: nothing stands in the way of simple requests */
    struct conn_request requests[CONN_WINDOW];
    struct bytes args[CONN_WINDOW_ARGS];
};

/* What a client does wrong and is closed for; the host writes it to the log. */
enum conn_misuse {
    CONN_MISUSE_PROTOCOL,    /* bytes that are no command; what is wrong stands in the detail */
    CONN_MISUSE_QUERY_LIMIT, /* more unfinished input than client-query-buffer-limit */
};

enum { CONN_SPARES_MAX = 8 };

/* Upward calls, owned by the shard that hosts the connection. All on the owner's thread. */
struct conn_host {
    void *ctx;
    unsigned index; /* of the shard */
    struct io *io;
    struct conn_window window; /* of the connection that is being read */
    /* A command that begins with these bytes will soon be read; may be NULL. */
    void (*on_lookahead)(const struct conn *conn, struct bytes data);
    /* The window is full or the input is at its end: looks its commands up and begins to fetch their memory. */
    void (*on_peek)(struct conn *conn, struct conn_window *window);
    /* Routes one command. False: no more commands can be taken now (the limit of commands in flight is reached, or the
     * connection waits); the command was NOT taken and comes again after conn_resume. */
    bool (*on_command)(struct conn *conn, const struct conn_request *request);
    /* Bytes have come while a command of the connection ran: it takes no more commands until conn_resume, which must
     * come in a later turn. */
    void (*on_late)(struct conn *conn);
    /* The socket is closed and in_flight is 0: the last call about this connection, which the host then frees. */
    void (*on_gone)(struct conn *conn);
    /* The connection is being closed, for whatever reason; may be NULL. */
    void (*on_closing)(struct conn *conn);
    /* The peer has left (conn_has_peer_left) while `waiter` is set: cancels the blocking command. */
    void (*on_abandoned)(struct conn *conn);
    /* RESET: the connection gives up whatever the host has noted for it; may be NULL. */
    void (*on_reset)(struct conn *conn);
    /* The connection has begun or ended MONITOR; may be NULL. */
    void (*on_monitor)(struct conn *conn, bool is_on);
    /* Somebody tried to log in as `user` and was refused; may be NULL. */
    void (*on_wrong_login)(struct conn *conn, struct bytes word, struct bytes user);
    /* The connection will be closed for this; may be NULL. */
    void (*on_misuse)(struct conn *conn, enum conn_misuse what, const char *detail);
    /* More than output_watch_bytes wait to be sent, or did at the last call (soft_limit_since_ms is set): closes the
     * connection if that is too much. */
    void (*on_output_watch)(struct conn *conn);
    /* The connection has read or sent something; NULL: nobody counts the memory of clients. True: they have too much,
     * and some will be closed at the end of the turn. */
    bool (*on_weigh)(struct conn *conn);
    const struct conn *holding; /* whose pushed texts are held back; NULL: nobody's */
    struct buf held;
    struct buf spares[CONN_SPARES_MAX]; /* blocks for output that was sent early, still in the cache */
    unsigned spare_count;
    size_t spare_bytes;
    size_t long_output_bytes; /* of long output that has come this turn and not been sent early */
    size_t output_watch_bytes;
    size_t conn_bytes;       /* sum of conn->counted.total_bytes: the clients' part of used_memory */
    struct link with_output; /* connections that have output to send this turn (conn->output_link) */
    struct resp_limits limits;
    size_t query_max_bytes; /* client-query-buffer-limit; strangers have CONN_STRANGER_QUERY_MAX_BYTES */
    int64_t now_ms;         /* wall clock of the turn */
    const struct acl_users *users;
    uint64_t net_in_bytes;
    uint64_t net_out_bytes;
    uint64_t reads;   /* pieces of input */
    uint64_t writes;  /* sends */
    uint32_t span;    /* the shard's count of periods, */
    uint32_t senders; /* and connections that input came from in the present one */
    uint64_t protocol_errors;
};

enum conn_close_reason {
    CONN_OPEN,
    CONN_CLOSED_BY_PEER,
    CONN_CLOSED_BY_QUIT,
    CONN_CLOSED_BY_KILL,
    CONN_CLOSED_BY_PROTOCOL,
    CONN_CLOSED_BY_TIMEOUT,
    CONN_CLOSED_BY_LIMIT,
    CONN_CLOSED_BY_SHUTDOWN,
};

/* What a client can listen to. */
enum conn_topic_kind {
    CONN_CHANNELS,
    CONN_PATTERNS,
    CONN_SHARD_CHANNELS,
    CONN_PREFIXES, /* of keys whose changes it is told: CLIENT TRACKING ... BCAST */
    CONN_TOPIC_KINDS
};

/* How a client is told of changed keys; 0: not at all. */
enum conn_tracking {
    CONN_TRACKING_ON = 1 << 0,
    CONN_TRACKING_BROADCAST = 1 << 1, /* all that begin with its prefixes; else those that it has read */
    CONN_TRACKING_OPTIN = 1 << 2,     /* only those read behind CLIENT CACHING YES */
    CONN_TRACKING_OPTOUT = 1 << 3,    /* not those read behind CLIENT CACHING NO */
    CONN_TRACKING_NOLOOP = 1 << 4,    /* not what it changes itself */
    CONN_TRACKING_CACHING = 1 << 5,   /* CLIENT CACHING was the last command */
    CONN_TRACKING_BROKEN = 1 << 6,    /* the connection that it redirects to is gone */
};

enum conn_reply_mode { CONN_REPLY_ON, CONN_REPLY_OFF, CONN_REPLY_SKIP_NEXT, CONN_REPLY_SKIP };

enum {
    CONN_ADDR_MAX = 128,
    CONN_STRANGER_QUERY_MAX_BYTES = 1 << 20, /* unfinished input of a client that has not authenticated */
    CONN_LONG_OUTPUT_BYTES = 16 << 10,       /* output that may not wait for the end of the turn */
    CONN_SEND_EARLY_BYTES = 128 << 10,       /* so much of it, of all connections, is sent at once */
    CONN_OUTPUT_BLOCK_BYTES = 1 << 20,       /* of output from which on a new buffer is begun */
    CONN_REPLY_FIRST_GUESS_BYTES = 256 << 10,
    CONN_BEHIND_QUERY_MAX_BYTES = 1 << 20, /* read-ahead behind a slow command or during CLIENT PAUSE */
};

/* What a connection contributes to used_memory (conn_memory.c). */
struct conn_counted {
    size_t total_bytes; /* includes the other two */
    size_t query_bytes;
    size_t output_bytes;
};

struct conn {
    struct io_stream stream;
    struct conn_host *host;
    struct link all_link;          /* every connection of the shard */
    struct hashtable_node id_node; /* the same, by number; in the table from the accept to conn_close */
    struct link output_link;       /* host->with_output */
    struct link paused_link;  /* shard's lists of connections whose input waits (CLIENT PAUSE) or may go on */
    struct link monitor_link; /* shard's connections that MONITOR */

    /* input */
    struct resp_parser parser;
    struct buf query;    /* bytes of an unfinished command, or commands not taken yet */
    size_t query_start;  /* leading bytes of `query` that were already executed; 0 unless is_blocked */
    size_t taken_bytes;  /* length of the command that was taken last */
    bool is_blocked;     /* on_command said no: input is not parsed */
    bool is_reading;     /* inside conn_read: conn_resume must not re-enter */
    bool is_postponed;   /* is_blocked because of CLIENT PAUSE; set by the host, cleared by conn_resume */
    bool is_input_ended; /* FIN or a socket error: no more bytes will arrive */
    uint32_t read_span;  /* host->span of its last input */
    struct buf late;     /* bytes that came behind those that are read */

    /* output */
    struct reply_order order;
    struct out_queue waiting;   /* replies in order, not yet handed to io, in blocks */
    struct buf out;             /* the same, behind them */
    struct buf sending;         /* handed to io this turn; reusable after the next io_poll */
    uint32_t reply_bytes_guess; /* what a reply that comes from another shard may have, by the latest ones */
    uint32_t in_flight;         /* commands or messages elsewhere that point to this connection */
    uint8_t waited_turns;       /* that the output has waited for the replies behind it */
    bool is_socket_gone;
    bool close_after_reply;
    bool close_asap;
    uint8_t close_reason; /* enum conn_close_reason */
    uint8_t client_class; /* enum config_client_class: whose output limits apply */
    int64_t soft_limit_since_ms;
    size_t last_unsent_bytes; /* stream.unsent_bytes at the last idle check */
    size_t weight;            /* its memory, as the host last counted it */
    struct conn_counted counted;

    /* routing, kept by the shards */
    uint64_t output_turn;  /* last turn in which a command was taken although output waited */
    size_t output_before;  /* bytes that waited at the beginning of it */
    uint64_t routed_turn;  /* last turn in which a command went to another shard */
    int routed_first;      /* first destination of that turn, -1 when there were several */
    uint64_t barrier;      /* no command is taken before the replies of all slots up to this one have left */
    uint64_t events_until; /* commands up to this slot may tell events; only while somebody may hear them */
    struct blocked_client *waiter; /* the command that waits for a key, NULL: none */
    bool is_served;      /* it has been run, and its reply is on the way: nothing overtakes it any more */
    struct multi *multi; /* queued commands and watched keys, NULL: neither (shards/txn/multi.h) */
    int multi_count;     /* queued commands */
    bool is_queueing;    /* between MULTI and EXEC */
    int watch_count;
    size_t multi_bytes;
    size_t watched_bytes; /* names of watched keys, and what is kept for each */

    /* messages to the client that answer no request, kept by the shards */
    struct subscriptions *subscriptions; /* NULL: none since the last RESET */
    uint64_t redirect;                   /* who is told of changed keys instead; 0: nobody */
    uint16_t redirect_shard;
    uint8_t tracking;                      /* enum conn_tracking */
    size_t subscribed_bytes;               /* names of what it listens to, and what is kept for each */
    uint32_t subscribed[CONN_TOPIC_KINDS]; /* number of its channels, patterns and shard channels */

    struct fieldset *fieldsets; /* fieldsets.h; NULL: none */
    size_t fieldset_bytes;

    /* the client */
    uint64_t id;
    int db;
    uint8_t proto;               /* 2 or 3 */
    uint8_t reply_mode;          /* enum conn_reply_mode */
    const struct acl_user *user; /* conn_user.h keeps these four */
    uint32_t limited_as; /* id of the user by whose rights commands must be judged; 0: it may do everything */
    bool is_listening;   /* messages may come while a command of its own runs */
    bool is_authenticated;
    bool is_guest;
    bool is_monitor;
    bool is_no_evict;
    bool is_no_touch;
    bool is_unix;
    bool is_exempt_from_pause;
    int64_t created_ms;
    int64_t last_ms; /* last interaction */
    uint64_t commands;
    uint64_t net_in_bytes;
    uint64_t net_out_bytes;
    const char *last_command; /* full name of the last command, e.g. "client|list", for CLIENT LIST */
    char *name;               /* CLIENT SETNAME, NULL when unset */
    char *lib_name;
    char *lib_ver;
    char addr[CONN_ADDR_MAX]; /* "127.0.0.1:5000", "[::1]:5000" or "/path:0" */
    char laddr[CONN_ADDR_MAX];
};

/* Makes a connection of a freshly accepted socket (takes fd) and begins reading. NULL when the io refuses it (fd is
 * closed then). */
struct conn *conn_open(struct conn_host *host, int fd, uint64_t id);

/* Frees it; only from host->on_gone. */
void conn_free(struct conn *conn);

/* Parses and routes whatever `query` holds, after on_command had said no. */
void conn_resume(struct conn *conn);

/* ---- output (conn_write.c) ---- */

/* `out` becomes a block that waits. */
void conn_cut_output(struct conn *conn);

/* `out` has grown: sends at the end of the turn. Nothing is sent on a connection that is being closed. */
static inline void conn_has_output(struct conn *conn) {
    if (UNLIKELY(conn->out.len >= CONN_OUTPUT_BLOCK_BYTES))
        conn_cut_output(conn);
    if (!conn->close_asap && !link_is_linked(&conn->output_link))
        link_push_back(&conn->host->with_output, &conn->output_link);
}

/* Copies a text that answers no request. It leaves behind the replies to older requests, but for that of a command that
 * waits. By whoever acts as the shard. */
void conn_push(struct conn *conn, struct bytes text);

/* Between these two, what is pushed to the connection is kept back: it runs a command whose reply comes first. */
void conn_hold_pushes(struct conn *conn);
void conn_release_pushes(struct conn *conn);

/* The command of reply slot `slot` has begun to wait: see reply_order_let_wait. */
void conn_let_wait(struct conn *conn, uint64_t slot);

/* Sends the output of every connection that has some; at most one send each. Called once at the end of a turn.
 * may_wait: what stands before replies that are on the way from other shards is sent a few turns later, with them if
 * they have come by then. */
void conn_flush_all(struct conn_host *host, bool may_wait);

/* The connection has got much output. Once there is CONN_SEND_EARLY_BYTES of such, of all connections, or half of
 * that for this one, it is sent, if it may leave: pipelines of long values would else fill a block of memory for
 * every connection before the first is sent. Not each alone, for clients that sleep would have to be woken for each. */
void conn_note_long_output(struct conn *conn);

/* Closes after the output so far is sent (QUIT, protocol errors). */
void conn_close_after_reply(struct conn *conn, enum conn_close_reason why);

/* Closes now; output that is not on its way is dropped. */
void conn_close(struct conn *conn, enum conn_close_reason why);

/* True after FIN, a reset or a failed send. Received commands still run, but none may block. */
static inline bool conn_has_peer_left(const struct conn *conn) {
    return conn->is_input_ended || io_stream_is_broken(&conn->stream);
}

/* The client listens to something: in RESP2 it may then only change what it listens to. */
static inline bool conn_is_subscribed(const struct conn *conn) {
    return conn->client_class == CONFIG_CLASS_PUBSUB;
}

/* What CLIENT GETREDIR tells: -1 without tracking, 0 without another connection. */
static inline int64_t conn_redirect(const struct conn *conn) {
    return conn->tracking ? (int64_t)conn->redirect : -1;
}

/* True while a command that may wait is under way: nothing behind it is taken. */
static inline bool conn_is_behind_barrier(const struct conn *conn) {
    return conn->order.head < conn->barrier;
}

/* So many messages that pointed to the connection have come back. */
void conn_release(struct conn *conn, uint32_t count);

/* Bytes of memory that the connection occupies: struct, input, output. */
size_t conn_memory(const struct conn *conn);

/* Updates host->conn_bytes after the connection's memory has changed. Growth of the output is left out. */
void conn_recount(struct conn *conn);

/* The same, including growth of the output; for the periodic walk over the clients. */
void conn_recount_all(struct conn *conn);

/* Output not yet taken by the socket, for client-output-buffer-limit. */
static inline size_t conn_output_bytes(const struct conn *conn) {
    return conn->waiting.bytes + conn->out.len + conn->stream.unsent_bytes + conn->order.stored_bytes;
}

/* True when no reply is outstanding, queued or partly sent. */
static inline bool conn_is_drained(const struct conn *conn) {
    return reply_order_is_idle(&conn->order) && conn_output_bytes(conn) == 0;
}

/* Frees the buffers that a quiet connection does not need. Not between io_stream_send and the next io_poll. */
void conn_trim(struct conn *conn);

/* Does the client come from this machine (for settings that say "local")? */
bool conn_is_local(const struct conn *conn);
