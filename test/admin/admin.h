/* admin.h: workloads of administrative commands, without I/O. The history checker runs them on sockets and the shard
 * simulator on its simulated network.
 *
 * A round is one workload on a few new connections. Client 0 runs the setup alone, then all clients send pipelines, one
 * at a time each, and then client 0 runs the final checks alone. The driver only moves bytes. It must not call two
 * functions of one round at the same time. Allocation failures abort. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

enum { ADMIN_CLIENTS_MAX = 12, ADMIN_CALLS_MAX = 96, ADMIN_KEYS = 4 };

struct admin_client;

/* One command of a pipeline. */
struct admin_call {
    char *text;
    char *expected; /* see admin_add */
    /* The reply in RESP, with one space for each line end. Inside MULTI it is the command's part of the reply to EXEC,
     * or the error that prevented it. */
    char *reply;
    /* Called in order once the whole pipeline has been answered as expected. May be NULL. */
    void (*on_reply)(struct admin_client *client, const struct admin_call *call);
    long tag; /* for on_reply */
};

struct admin_workload {
    const char *name;
    size_t shared_bytes, client_bytes; /* sizes of the zero-initialized round->shared and client->own */
    unsigned clients_min;
    bool may_close; /* the server may close any connection but that of client 0 */
    /* Each adds the client's next pipeline. `setup` and `finish` are called until they add nothing, and may be NULL.
     * If `request` adds nothing, the client waits and is asked again. */
    void (*setup)(struct admin_client *client);
    void (*request)(struct admin_client *client);
    void (*finish)(struct admin_client *client);
};

struct admin_options {
    uint64_t seed;
    unsigned clients;   /* raised to clients_min, lowered to ADMIN_CLIENTS_MAX */
    unsigned pipelines; /* per client */
    bool has_files;     /* the server can save snapshots, and this process can read them */
    bool keeps_role;    /* do not demote the server, after which its replicas may need a full sync */
    FILE *why;          /* receives the description of the first anomaly */
};

struct admin_bytes {
    char *ptr;
    size_t len;
};

struct admin_client {
    struct admin_round *round;
    unsigned role; /* index in round->clients */
    void *own;
    uint64_t random;
    unsigned step;           /* pipelines answered in this phase of the round */
    unsigned pipelines_left; /* a workload raises it to continue */
    bool is_new;             /* nothing has been answered on this connection */
    bool is_in_multi;        /* the calls so far have an open MULTI */
    unsigned a, b;           /* see admin_add */
    long number;             /* see admin_add */
    long pushes;             /* RESP3 push messages received */
    int64_t begun;           /* round->clock before the pipeline was sent */
    struct admin_call calls[ADMIN_CALLS_MAX];
    unsigned call_count, reply_count;
    struct admin_bytes output, input;
};

enum admin_phase { ADMIN_SETUP, ADMIN_RUNNING, ADMIN_FINISH, ADMIN_OVER };

struct admin_round {
    const struct admin_workload *workload;
    struct admin_options options;
    void *shared;
    enum admin_phase phase; /* ADMIN_OVER after an anomaly too */
    bool has_failed;
    int64_t clock; /* counts the starts and ends of pipelines */
    long commands;
    struct admin_client clients[ADMIN_CLIENTS_MAX];
};

/* Each needs the server for itself, and the last admin_options.has_files. */
extern const struct admin_workload admin_registers, admin_sequence, admin_fences, admin_census, admin_saves;

/* They use no keys and forbid nothing, so they can run beside other workloads. The quiet one does not pause clients,
 * save, or reset scripts, functions and statistics. */
extern const struct admin_workload admin_noise, admin_noise_quiet;

/* ---- for drivers ---- */

struct admin_round *admin_round_new(const struct admin_workload *workload,
                                    const struct admin_options *options);
void admin_round_free(struct admin_round *round);

/* Starts the client's next pipeline if one is due. Returns true while one awaits replies; client->output then holds the
 * bytes that have not been sent. */
bool admin_poll(struct admin_client *client);

/* Removes `len` bytes from client->output. */
void admin_on_sent(struct admin_client *client, size_t len);
void admin_on_received(struct admin_client *client, const char *bytes, size_t len);

/* The server has closed the connection. The driver opens another. */
void admin_on_closed(struct admin_client *client);

/* Ends the round, describing the anomaly and the client's pipeline, unless it has already failed. */
void admin_fail(struct admin_client *client, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* ---- for workloads ---- */

/* Adds printf-formatted commands, separated by ";", and returns the last. Spaces outside double quotes separate
 * arguments. $0 to $9 are the names of the round's keys, $a and $b those of keys client->a and client->b, $n is
 * client->number and $r the role.
 *
 * `expected` applies to each command but MULTI and EXEC: fnmatch(3) patterns separated by "|", of which one must match
 * the reply, or none after a leading "!". */
struct admin_call *admin_add(struct admin_client *client, const char *expected, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

#define ADMIN_ANY      "*"
#define ADMIN_OK       "+OK"
#define ADMIN_NO_ERROR "!-*"

#define ADMIN_COUNT(array) ((unsigned)(sizeof(array) / sizeof((array)[0])))

/* A random number below `limit`. */
unsigned admin_pick(struct admin_client *client, unsigned limit);

/* Sets client->a and client->b to different random numbers below ADMIN_KEYS. */
void admin_pick_keys(struct admin_client *client);

/* The number that follows `marker` in the reply, or ends the reply if `marker` is NULL. Fails the round and returns 0
 * if there is none. */
long admin_number(struct admin_client *client, const struct admin_call *call, const char *marker);

/* Has every other client had all its pipelines answered? */
bool admin_is_last(const struct admin_client *client);

/* Adds one transaction that sets the keys $a and $b to `value`, by a random one of the ways to run a write. */
void admin_add_write(struct admin_client *client, const char *expected, const char *value);

/* Adds a few random administrative commands. If `is_quiet`, only those of admin_noise_quiet. */
void admin_noise_add(struct admin_client *client, bool is_quiet);
