/* traffic.h: the interface of workloads without I/O. The history checker runs them on sockets and the shard
 * simulator on its simulated network.
 *
 * A round is one workload on a few new connections. Client 0 runs the setup alone, then all clients send pipelines, one
 * at a time each, and then client 0 runs the final checks alone. After a crash of the server, client 0 checks the
 * recovered data alone, and the round continues with the setup.
 *
 * The driver only moves bytes. It must not call two functions of one round at the same time. Allocation failures
 * abort.
 *
 * To continue after a crash, a workload notes in round->known what replies have shown. The driver passes back the
 * numbers that must be durable under the appendfsync policy, and `recover` compares the data with them.
 *
 * A new workload needs a row in test/history/workload.c, a struct workload in test/sim/harness/traffic_driver.c, and a
 * place in a simulator. Put the hash tags $A to $D into its key names: the simulator places them on distinct shards. To
 * cover another administrative command, add a row to `kinds`, `steps`, `fences` or `noises`, and run the workload
 * against Redis first. */
#pragma once

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

enum { TRAFFIC_CLIENTS_MAX = 12, TRAFFIC_CALLS_MAX = 96, TRAFFIC_KEYS = 4, TRAFFIC_TAG_MAX = 24 };

struct traffic_client;

/* One command of a pipeline. */
struct traffic_call {
    char *text;
    char *expected; /* see traffic_add */
    /* The reply in RESP, with one space for each line end. Inside MULTI it is the command's part of the reply to EXEC,
     * or the error or null reply that prevented it. */
    char *reply;
    /* Called in order once the whole pipeline has been answered as expected. May be NULL. */
    void (*on_reply)(struct traffic_client *client, const struct traffic_call *call);
    long tag; /* for on_reply */
};

struct traffic_workload {
    const char *name;
    size_t shared_bytes, client_bytes; /* sizes of the zero-initialized round->shared and client->own */
    unsigned clients_min;
    bool may_close;      /* the server may close any connection but that of client 0 */
    bool may_disconnect; /* the driver may close a connection at any time */
    bool may_crash;      /* the round continues after traffic_on_crash */
    /* Each adds the client's next pipeline. `recover`, `setup` and `finish` are called until they add nothing, and may
     * be NULL. If `request` adds nothing, the client waits and is asked again. */
    void (*recover)(struct traffic_client *client);
    void (*setup)(struct traffic_client *client);
    void (*request)(struct traffic_client *client);
    void (*finish)(struct traffic_client *client);
    /* Receives each Pub/Sub message as the reply of a call without a command. May be NULL. */
    void (*on_message)(struct traffic_client *client, const struct traffic_call *message);
    void (*deinit)(void *shared); /* frees what round->shared points to; may be NULL */
};

struct traffic_options {
    uint64_t seed;
    unsigned clients;     /* raised to clients_min, lowered to TRAFFIC_CLIENTS_MAX */
    unsigned pipelines;   /* per client */
    bool has_files;       /* the server can save snapshots, and this process can read them */
    bool keeps_role;      /* do not demote the server, after which its replicas may need a full sync */
    bool is_alone;        /* no other workload has keys */
    bool expects_crash;   /* the driver will call traffic_on_crash */
    bool has_disk_faults; /* a pipeline that gets MISCONF is not checked; may change after a crash */
    FILE *why;            /* receives the description of the first anomaly */
};

/* What the data must satisfy after a crash. */
struct traffic_crash {
    bool may_lose;     /* acknowledged writes may be lost */
    bool keeps_prefix; /* a write survives only with all that ran before it */
    /* round->known at the last moment up to which all replies are durable, or zeros. */
    long durable[TRAFFIC_KEYS];
};

struct traffic_bytes {
    char *ptr;
    size_t len;
};

struct traffic_client {
    struct traffic_round *round;
    unsigned role; /* index in round->clients */
    void *own;
    uint64_t random;
    unsigned step;           /* pipelines answered in this phase of the round */
    unsigned pipelines_left; /* a workload raises it to continue */
    bool is_new;             /* nothing has been answered on this connection */
    bool is_on_replica;      /* set by the driver; only the registers workloads support it */
    bool
        is_leaving; /* set by the workload: the driver closes the connection soon after sending this pipeline */
    long messages_due; /* set by the workload: the driver keeps reading while it is positive */
    bool is_in_multi;  /* the calls so far have an open MULTI */
    unsigned a, b;     /* see traffic_add */
    long number;       /* see traffic_add */
    long pushes;       /* RESP3 push messages received */
    int64_t begun;     /* round->clock before the pipeline was sent */
    struct traffic_call calls[TRAFFIC_CALLS_MAX];
    unsigned call_count, reply_count;
    struct traffic_bytes output, input;
};

enum traffic_phase { TRAFFIC_RECOVERY, TRAFFIC_SETUP, TRAFFIC_RUNNING, TRAFFIC_FINISH, TRAFFIC_OVER };

struct traffic_round {
    const struct traffic_workload *workload;
    struct traffic_options options;
    void *shared;
    enum traffic_phase phase; /* TRAFFIC_OVER after an anomaly too */
    bool has_failed;
    int64_t clock; /* counts the starts and ends of pipelines */
    long commands;
    char tags[TRAFFIC_KEYS][TRAFFIC_TAG_MAX]; /* hash tags; a driver that can puts them on distinct shards */
    long known[TRAFFIC_KEYS];   /* what replies have shown, in numbers that the workload defines */
    struct traffic_crash crash; /* the last one */
    struct traffic_client clients[TRAFFIC_CLIENTS_MAX];
};

/* Each needs the server for itself, and the last traffic_options.has_files. */
extern const struct traffic_workload admin_registers, admin_sequence, admin_fences, admin_census, admin_saves;

/* They use no keys and forbid nothing, so they can run beside other workloads. The quiet one does not pause clients,
 * save, or reset scripts, functions and statistics. */
extern const struct traffic_workload admin_noise, admin_noise_quiet;

/* They use databases 3 to 8 (groups.c). */
extern const struct traffic_workload traffic_whole, traffic_expiring;

/* They start without keys, and use database 0. The queue order needs the server for itself, and the last variant of the
 * registers needs the JSON, CMS and TDIGEST commands. */
extern const struct traffic_workload traffic_causal, traffic_counters, traffic_ring, traffic_lock,
    traffic_queues, traffic_queue_order, traffic_messages, traffic_registers, traffic_registers_calls,
    traffic_registers_multi, traffic_registers_types;

/* Needs the function libraries for itself. */
extern const struct traffic_workload traffic_library;

/* They can share a server with each other. traffic_tracking uses database 9. */
extern const struct traffic_workload traffic_sort, traffic_watch, traffic_tracking;

/* ---- for drivers ---- */

struct traffic_round *traffic_round_new(const struct traffic_workload *workload,
                                        const struct traffic_options *options);
void traffic_round_free(struct traffic_round *round);

/* Starts the client's next pipeline if one is due. Returns true while the client awaits replies or messages;
 * client->output then holds the bytes that have not been sent. */
bool traffic_poll(struct traffic_client *client);

/* Removes `len` bytes from client->output. */
void traffic_on_sent(struct traffic_client *client, size_t len);
void traffic_on_received(struct traffic_client *client, const char *bytes, size_t len);

/* The server has closed the connection. The driver opens another. */
void traffic_on_closed(struct traffic_client *client);

/* The driver has closed the connection, or expected its end. Discards the pipeline in flight. */
void traffic_abandon(struct traffic_client *client);

/* The server has crashed and restarted, and the driver opens new connections. Abandons all pipelines and zeroes each
 * client->own. */
void traffic_on_crash(struct traffic_round *round, const struct traffic_crash *crash);

/* Ends the round, describing the anomaly and the client's pipeline, unless it has already failed. */
void traffic_fail(struct traffic_client *client, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* ---- for workloads ---- */

/* Adds printf-formatted commands, separated by ";", and returns the last. Spaces outside double quotes separate
 * arguments. $0 to $9 are the names of the round's keys, $a and $b those of keys client->a and client->b, $n is
 * client->number and $r the role. $A to $D are the round's hash tags, and $$ is a dollar sign.
 *
 * `expected` applies to each command but MULTI and EXEC: fnmatch(3) patterns separated by "|", of which one must match
 * the reply, or none after a leading "!". */
struct traffic_call *traffic_add(struct traffic_client *client, const char *expected, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Sets the call's on_reply and tag, and returns the call. */
struct traffic_call *traffic_then(struct traffic_call *call,
                                  void (*on_reply)(struct traffic_client *, const struct traffic_call *),
                                  long tag);

#define TRAFFIC_ANY      "*"
#define TRAFFIC_OK       "+OK"
#define TRAFFIC_NO_ERROR "!-*"

#define TRAFFIC_COUNT(array) ((unsigned)(sizeof(array) / sizeof((array)[0])))

/* A random number below `limit`. */
unsigned traffic_pick(struct traffic_client *client, unsigned limit);

/* A random length of a pipeline, from 1 to `max`. It counts as that many of the client's pipelines. */
unsigned traffic_pick_length(struct traffic_client *client, unsigned max);

/* A number below `limit` that depends only on the seed, to choose how the whole round behaves. */
unsigned traffic_variant(const struct traffic_client *client, unsigned limit);

/* The hash tag of key `n`. */
const char *traffic_tag(const struct traffic_client *client, unsigned n);

struct traffic_list {
    char text[512];
};

/* `count` of the keys 0 to `total` - 1, from `first` on and wrapping around. Each appears as a space, the prefix, its
 * number, its hash tag and the suffix. */
struct traffic_list traffic_keys(const struct traffic_client *client, const char *prefix, unsigned first,
                                 unsigned count, unsigned total, const char *suffix);

/* Sets client->a and client->b to different random numbers below TRAFFIC_KEYS. */
void traffic_pick_keys(struct traffic_client *client);

/* The number that follows `marker` in the reply, or ends the reply if `marker` is NULL. Fails the round and returns 0
 * if there is none. */
long traffic_number(struct traffic_client *client, const struct traffic_call *call, const char *marker);

/* Element `n` of the flattened reply as a number; a null is 0. Fails the round and returns 0 if there is none. */
long traffic_element(struct traffic_client *client, const struct traffic_call *call, unsigned n);

static inline void traffic_raise(long *bound, long value) {
    if (value > *bound)
        *bound = value;
}

/* Checks that the recovered `value` lies between round->crash.durable[n] and `max`, and makes it round->known[n]. */
void traffic_check_recovered(struct traffic_client *client, unsigned n, long value, long max);

/* Has every other client had all its pipelines answered? */
bool traffic_is_last(const struct traffic_client *client);

/* Adds one transaction that sets the keys $a and $b to `value`, by a random one of the ways to run a write. */
void traffic_add_write(struct traffic_client *client, const char *expected, const char *value);

/* Adds a few random administrative commands. If `is_quiet`, only those of admin_noise_quiet. */
void admin_noise_add(struct traffic_client *client, bool is_quiet);
