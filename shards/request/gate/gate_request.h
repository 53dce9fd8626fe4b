/* gate_request.h: asks the gate about a whole request, and keeps the connections whose next command must wait.
 *
 * gate.h knows only command flags. These functions add what depends on the request: the commands of a transaction, the
 * flags of a script, the keys, and the exemptions of its connection. The caller holds the shard's baton. */
#pragma once

#include "shards/request/gate/gate.h"

struct command;
struct conn;
struct multi_batch;
struct request;

/* A command, as far as the gate must know it. */
struct gate_request {
    const struct command *command;
    int argc;
    const struct bytes *argv;
    const struct multi_batch *queue; /* the commands that EXEC will run; NULL for any other command */
    uint32_t added_flags;            /* enum command_flag: treat the command as if it had these too */
    bool ignores_moving_keys;        /* the command is only queued, or has paused those keys itself */
    bool is_solo;                    /* no solo holds the command back here (solo_exempts) */
    bool is_under_way;               /* the pipeline has begun, so backpressure lets it finish */
    bool
        is_ahead; /* it comes later in its pipeline, which must not wait ahead for a pause that Redis has too */
};

/* True if the command uses keys or channels, and so waits during another client's solo. Needs no baton. */
bool gate_request_is_held_by_solo(const struct command *command);

/* True if a pipeline that begins now must not be given is_under_way. */
bool gate_request_has_backpressure(const struct shard *shard);

/* Asks for a client's new command, as GATE_FOR_COMMAND or GATE_FOR_REDIRECT. Returns true after suspending the
 * connection, if the command must wait. The connection is resumed when the reason may have ended. */
bool gate_request_postpone(struct shard *shard, struct conn *conn, enum gate_caller caller,
                           const struct gate_request *request);

/* Resumes the connections whose reason has ended without a message to this shard. Once per iteration of the event loop,
 * on the shard's own thread. */
void gate_request_resume(struct shard *shard);

/* Asks for a request that was admitted earlier. With GATE_FOR_RETRY the shard is its coordinator, and with
 * GATE_FOR_UNORDERED the owner of its key. Scripts and EXEC are never refused here, because they ask again when they
 * run. `error` is as for gate_check. */
enum gate_verdict gate_request_check(struct shard *shard, enum gate_caller caller,
                                     const struct request *request, struct buf *error);
