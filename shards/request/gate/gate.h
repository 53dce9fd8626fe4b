/* gate.h: the one place that decides whether the state of the server lets a command run, wait or fail.
 *
 * A feature that must stop writes closes the gate for a *reason*, and opens it again later. Code that is about to start
 * work is a *caller*, and asks the gate instead of looking at the features. One table in gate.c has the answer for each
 * pair of reason and caller.
 *
 * `flags` are enum command_flag bits. They describe the work that the caller wants to start. `error` may be NULL;
 * otherwise a refusal appends its error line to it, without CR LF. A function that takes a shard needs that shard's
 * baton. One that takes the server may be called on any thread. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/err.h"

#include <stdint.h>

struct buf;
struct config;
struct command;
struct server;
struct shard;

/* If several reasons give the same verdict, the first in this list supplies the error. The letter says who sets it:
 *
 *   F  a flag of the server: gate_close and gate_open set and clear it, and repeating either has no effect
 *   C  a counter of the server: features raise and lower it through gate_cause.h, which reports stalls
 *   N  a counter of the server that only accompanies another: each gate_close needs its own gate_open
 *   S  a state of one shard, set by client_pause.h or gate_pause_keys
 *   D  derived by the gate from the role, the configuration and the other state
 *
 * gate_promise_test.c states what each reason promises. */
enum gate_reason {
    GATE_LOADING,           /* F: data is being loaded */
    GATE_DEMOTED,           /* D: this shard already works as part of a read-only replica */
    GATE_SUPERSEDED,        /* F: this primary may lack acknowledged writes, so it serves no data */
    GATE_STALE,             /* D: a replica gets no writes, and replica-serve-stale-data is no */
    GATE_SNAPSHOT_ERROR,    /* F: the last BGSAVE failed; see gate_needs_snapshots */
    GATE_SNAPSHOT_STALL,    /* F: a file operation of a snapshot hangs; see gate_needs_snapshots */
    GATE_AOF_STALL,         /* F: a file operation of the AOF hangs; ignored under appendonly no */
    GATE_AOF_ERROR,         /* D: see gate_set_aof_fault; ignored once the AOF has been disabled */
    GATE_READ_ONLY,         /* D: clients see a read-only replica; GATE_DEMOTED follows this with a delay */
    GATE_TOO_FEW_REPLICAS,  /* D: a primary is below min-replicas-to-write or min-replicas-to-ack */
    GATE_REPLICA,           /* D: this shard works as part of a replica, whether read-only or not */
    GATE_REPLICA_AOF_ERROR, /* D: the AOF has an error, and replica-ignore-disk-write-errors is no */
    GATE_BACKPRESSURE, /* C: a full buffer or a long script holds back new writes; admitted ones may finish */
    GATE_SEALED,       /* C: any further write would be lost, at a shutdown or a demotion */
    GATE_STREAM_PAUSED, /* C: nothing may be added to the replication stream, not even a PUBLISH */
    GATE_FAILOVER,      /* N: a failover or shutdown waits for replicas; only with GATE_STREAM_PAUSED */
    GATE_PROMOTION,     /* F: a promoted replica has writes left to apply; only with GATE_STREAM_PAUSED */
    GATE_HANDOVER,      /* F: this primary waits to be replaced; only with GATE_STREAM_PAUSED */
    GATE_PAUSE_WRITES,  /* S: CLIENT PAUSE WRITE */
    GATE_PAUSE_ALL,     /* S: CLIENT PAUSE ALL */
    GATE_HOLD,          /* S: a transaction is about to change the rules of admission */
    GATE_SOLO,          /* S: one client's pipeline must not be interrupted by others (route/solo.h) */
    GATE_KEYS_MOVING,   /* S: some keys are being migrated */
    GATE_SLOTS_MOVING,  /* S: those keys are slots that are being handed off; only with GATE_KEYS_MOVING */
    GATE_REASON_COUNT,
};

enum gate_caller {
    GATE_FOR_COMMAND,     /* a client's new command */
    GATE_FOR_PING,        /* PING, when the server's health says that it must fail */
    GATE_FOR_BUSY,        /* a new command during a busy script; it gets BUSY instead of waiting */
    GATE_FOR_SCRIPT,      /* the start of a script or function */
    GATE_FOR_SCRIPT_CALL, /* redis.call, until the script has written */
    GATE_FOR_RETRY,       /* an admitted request that starts again, at a new place in the serial order */
    GATE_FOR_UNORDERED,   /* on the key's owner, a request that has no place in the serial order yet */
    GATE_FOR_BLOCKING,    /* an admitted command that is about to block */
    GATE_FOR_UNBLOCKED,   /* a blocked command whose key is ready */
    GATE_FOR_PRIMARY,     /* the replication stream from this server's primary */
    GATE_FOR_IMPORT,      /* the stream of a slot migration to this server */
    GATE_FOR_MIGRATION,   /* deleting the keys of lost slots, and telling replicas about migrations */
    GATE_FOR_DELAYED,     /* a command that the server issues itself, such as dropping a temporary index */
    GATE_FOR_EXPIRY,      /* active expiry and eviction */
    GATE_FOR_REDIRECT,    /* a command that a standalone replica is about to answer with REDIRECT */
    GATE_FOR_LAST_INPUT,  /* what is left on a failed link to the primary; if it must wait, the link closes */
    GATE_CALLER_COUNT,
};

enum gate_verdict : uint8_t {
    GATE_RUN,
    GATE_WAIT,   /* do nothing now, and ask again later */
    GATE_REFUSE, /* reply with the error */
};

/* ---- asking ---- */

/* The verdict of the table. Waiting comes before refusing, because the refusal may be over when the wait ends.
 * GATE_KEYS_MOVING counts whatever the keys are; gate_request.h looks at them. */
enum gate_verdict gate_check(const struct shard *shard, enum gate_caller caller, uint32_t flags,
                             struct buf *error);

/* True if some reason refuses the work. For a caller that cannot wait at this point, or has waited already. */
bool gate_refuses(const struct shard *shard, enum gate_caller caller, uint32_t flags, struct buf *error);

/* True if a refused command must close its connection instead, because this primary has returned empty and makes way.
 * Redis would serve the client, and some workers end on an error. */
bool gate_disconnects(const struct shard *shard, uint32_t flags);

/* True if the call is a write of Redis 8.12 that repl-feature-level forbids, or that an online replica or the
 * destination of a slot migration cannot apply. This is not a reason, because it must leave the fast path open for
 * other commands. A write that is in flight when such a reader attaches disconnects that reader instead. */
bool gate_refuses_for_readers(const struct shard *shard, const struct command *command, int argc,
                              const struct bytes *argv, struct buf *error);

/* True if no reason stops any caller, apart from those that follow from being a replica. The test of the fast path. */
bool gate_is_open(const struct shard *shard);

/* True while a command must not delete the expired keys that it meets, because CLIENT PAUSE keeps the data constant. */
bool gate_stops_lazy_expiry(const struct shard *shard);

/* True while GATE_LOADING is closed. The loading threads may then use any shard's keyspace, so background work keeps
 * away from it too. All that they have done happens before a call that returns false. */
bool gate_is_loading(const struct server *server);

/* ---- closing and opening ---- */

/* Records the levels of those who read this primary's writes, as bits 1 << enum repl_level. Thread: shard 0. */
void gate_set_reader_levels(struct server *server, unsigned levels);

/* Close and open the gate for a reason that is marked F, C or N in enum gate_reason. */
void gate_close(struct server *server, enum gate_reason reason);
void gate_open(struct server *server, enum gate_reason reason);

/* Calls gate_close or gate_open. */
void gate_set(struct server *server, enum gate_reason reason, bool is_closed);

/* Records why the AOF cannot be written, or ERR_OK if it can. Returns the previous value. */
enum err gate_set_aof_fault(struct server *server, enum err fault);

/* Records whether this shard has an AOF that is not being disabled. While it has, an error refuses writes even under
 * appendonly no, because their replies would wait for that file. */
void gate_set_has_aof(struct shard *shard, bool has_aof);

/* Closes GATE_KEYS_MOVING for the keys for which `is_moving` returns true. NULL opens it. `has_slots` closes
 * GATE_SLOTS_MOVING too. */
void gate_pause_keys(struct shard *shard, bool (*is_moving)(const struct shard *shard, struct bytes key),
                     bool has_slots);

/* Call when the shard has a new configuration. */
void gate_configure(struct shard *shard);

/* True if a failed or stalled snapshot refuses writes under this configuration. Any thread. */
bool gate_needs_snapshots(const struct config *config);

/* ---- single reasons ----
 *
 * Only for the feature that sets the reason, and for reports such as INFO. test/rules/rules_names.py lists the
 * callers. */

/* True if a reason marked F, C or N is closed, even if the configuration ignores it. */
bool gate_is_closed(const struct server *server, enum gate_reason reason);

/* True if any kind of reason is closed for this shard, and the configuration does not ignore it. */
bool gate_is_in_force(const struct shard *shard, enum gate_reason reason);

/* The value that gate_set_aof_fault has recorded last. */
enum err gate_aof_fault(const struct server *server);
