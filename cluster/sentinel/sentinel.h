/* sentinel.h: the Sentinel protocol as a deterministic state machine.
 *
 * A sentinel monitors groups (a primary and its replicas), agrees with its peers that a primary is down, and promotes
 * a replica. It interoperates with the sentinels of Redis and Valkey. All contact with the outside goes through struct
 * sentinel_env, so the same seed and inputs give the same outputs.
 *
 * Thread: one. No function of sentinel_env may call back into the sentinel, except `save`, which calls
 * sentinel_export. Arguments are borrowed for the call unless stated otherwise. */
#pragma once

#include "core/command/command.h"
#include "core/config/config.h"
#include "core/resp/resp_write.h"

#define SENTINEL_HELLO_CHANNEL "__sentinel__:hello"
/* On a data node. Its subscribers are the sentinels that would replace the node before it stops (handover.c). */
#define SENTINEL_HANDOVER_CHANNEL "__sentinel__:handover"

enum {
    SENTINEL_IP_SIZE = 46,    /* bytes of an IP address as text, with the NUL */
    SENTINEL_HOST_SIZE = 256, /* bytes of a hostname, with the NUL */
};

struct sentinel;
/* Begins the names of a sentinel's connections. A data node knows a Basalt sentinel by it. */
#define SENTINEL_LINK_PREFIX "sentinel-basalt-"

struct sentinel_link;

struct sentinel_script_exit {
    int signal; /* that ended the process, or 0 */
    int code;   /* exit status, if signal is 0 */
};

struct sentinel_target {
    const char *host; /* a hostname, or an IP address */
    const char *ip;   /* by which the node is known */
    int port;
    bool verifies_host; /* with TLS, the peer's certificate must be for `host` */
};

struct sentinel_env {
    /* Returns a monotonic time that is not negative. The clock keeps running while the process is stopped. */
    int64_t (*now_ms)(void *ctx);

    /* Starts a TCP connection, writes its local address (SENTINEL_IP_SIZE) and gives a handle; NULL on failure. Until
     * `close`, the host reports input with sentinel_link_receive and failure with sentinel_link_close.
     * If `ip` fails, the connection may go on to another address of `to->host`. */
    void *(*connect)(void *ctx, struct sentinel_link *link, const struct sentinel_target *to,
                     char *local_ip_out);
    /* Writes the addresses (SENTINEL_IP_SIZE) of a connection that has had input. NULL if they never change. */
    void (*get_ends)(void *ctx, void *socket, char *peer_ip_out, char *local_ip_out);
    /* Copies the data. Allowed before the connection is established. */
    void (*send)(void *ctx, void *socket, struct bytes data);
    /* Closes the socket, and takes the handle. May be called from inside sentinel_link_receive. */
    void (*close)(void *ctx, void *socket);
    /* Writes an address of a hostname to `ip` (SENTINEL_IP_SIZE), unless that is one already or none is known yet. */
    void (*resolve)(void *ctx, const char *host, bool may_block, char *ip);

    /* Stores the result of sentinel_export atomically. True only once it is durable. */
    bool (*save)(void *ctx);
    /* Logs an event and publishes `text` on the channel `type`. */
    void (*event)(void *ctx, enum loglevel level, const char *type, struct bytes text);
    void (*set_loglevel)(void *ctx, enum loglevel level);
    /* Ends the process at once, for SENTINEL SIMULATE-FAILURE. */
    void (*crash)(void *ctx);

    bool (*is_executable)(void *ctx, const char *path);
    /* Runs argv[0]; argv ends with NULL. Returns the process id, or a negative errno value. */
    int (*script_start)(void *ctx, char *const *argv);
    /* Reaps the process without blocking. False: it is still running. */
    bool (*script_poll)(void *ctx, int pid, struct sentinel_script_exit *exit_out);
    void (*script_kill)(void *ctx, int pid);
};

struct sentinel_options {
    const struct sentinel_env *env; /* borrowed, like ctx, for the sentinel's lifetime */
    void *ctx;
    uint64_t seed;            /* of the sentinel's id and of all jitter */
    int port;                 /* announced unless announce-port is set */
    struct bytes requirepass; /* sent to peers unless sentinel-pass is set */
    enum loglevel loglevel;
};

/* Gives a sentinel that monitors nothing. sentinel_free closes its connections and leaves running scripts alone. */
struct sentinel *sentinel_new(const struct sentinel_options *options);
void sentinel_free(struct sentinel *s);

/* Applies the `sentinel` lines of a configuration file, each without that first word, in any order, then saves. Call
 * it once, before any input. False: the reason is appended to error_out and the sentinel must be freed. */
bool sentinel_load(struct sentinel *s, const struct config_lines *lines, struct buf *error_out);

/* Only applies the lines, to check them. It calls nothing of sentinel_env but `resolve` and `is_executable`. False:
 * error_out has a line for each bad one, with the reason. */
bool sentinel_import(struct sentinel *s, const struct config_lines *lines, struct buf *error_out);

/* Appends the persistent state in the form that sentinel_load reads. */
void sentinel_export(const struct sentinel *s, struct config_lines *lines_out);

/* Makes a tick save the state although it has not changed, to find out whether that is possible. */
void sentinel_request_save(struct sentinel *s);

/* Runs all timers. Returns the milliseconds until the next call, which vary so that sentinels do not act in step. */
int sentinel_tick(struct sentinel *s);

/* True if input since the last tick lets a failover advance, so that the next tick should not wait for its time. */
bool sentinel_wants_tick(const struct sentinel *s);

/* Handles bytes from a sentinel link, split anywhere. Closes the sentinel link if they are malformed, unsolicited or
 * too many. */
void sentinel_link_receive(struct sentinel_link *link, struct bytes data);

/* Returns the `ctx` of the sentinel that owns the sentinel link. */
void *sentinel_link_ctx(const struct sentinel_link *link);

/* Closes the sentinel link's socket, if it has one. A later tick reconnects. */
void sentinel_link_close(struct sentinel_link *link);

/* A client's command, with valid arity: PUBLISH, ROLE or a subcommand of SENTINEL other than HELP. */
struct sentinel_request {
    unsigned id; /* enum command_id */
    int argc;
    const struct bytes *argv;
    struct resp_out *out;
};

/* Runs the command and writes exactly one reply. */
void sentinel_command(struct sentinel *s, const struct sentinel_request *request);

/* Appends the lines of INFO's Sentinel section. */
void sentinel_put_info(const struct sentinel *s, struct buf *text);

/* Appends a line in INFO's format for each monitored primary, with its settings and how many of its nodes are up. */
void sentinel_put_groups(const struct sentinel *s, struct buf *text);
