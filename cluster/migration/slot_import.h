/* slot_import.h: the destination's state machine for one attempt of an atomic slot migration.
 *
 *   channel    destination sends                         source sends
 *   main       AUTH, SYNCSLOTS CONF NODE-ID, SYNC        +OK, +OK, +RDBCHANNELSYNCSLOTS
 *   snapshot   AUTH, SYNCSLOTS RDBCHANNEL                +OK, +SLOTSSNAPSHOT, the keys, SYNCSLOTS SNAPSHOT-EOF
 *   main       SYNCSLOTS ACK <state> <bytes applied>     later writes; once they are paused, SYNCSLOTS STREAM-EOF
 *
 * The caller connects a channel when it first has output, and runs the commands. Times are milliseconds of a monotonic
 * clock. Source: captures of Redis 8.8.0. Owner: one thread at a time. */
#pragma once

#include "cluster/migration/slot_task.h"
#include "cluster/replication/repl_stream.h"

enum { SLOT_IMPORT_MAIN, SLOT_IMPORT_SNAPSHOT, SLOT_IMPORT_CHANNELS, SLOT_IMPORT_SECRET_CHARS = 40 };

struct slot_import_channel {
    struct repl_stream input; /* the caller appends what it receives */
    struct buf output;        /* the caller sends and removes these bytes */
    bool is_closed;           /* set by the caller */
};

/* An ACK: the offset that it reported, and when it was sent. */
struct slot_import_point {
    int64_t offset, at_ms;
};

struct slot_import {
    struct slot_task *task; /* borrowed */
    struct slot_import_channel channels[SLOT_IMPORT_CHANNELS];
    bool has_everything; /* STREAM-EOF has been reached */
    bool is_permanent;   /* the task has failed in a way that a retry would repeat */
    bool is_from_basalt; /* the source has acknowledged REPL_LEVEL_CAPABILITY */
    bool has_progress;   /* the caller sets it on input */

    /* Private. */
    char secret[SLOT_IMPORT_SECRET_CHARS + 1];
    unsigned step;      /* of the handshake */
    int64_t send_at_ms; /* when the step's request is due; INT64_MAX once sent */
    int64_t progress_ms;
    int64_t offset; /* bytes consumed from the main channel */
    /* recent_ack is the next old_ack (slot_import.c). */
    struct slot_import_point last_ack, recent_ack, old_ack;
};

void slot_import_init(struct slot_import *import, struct slot_task *task, const char *secret, int64_t now_ms);
void slot_import_deinit(struct slot_import *import);

/* Advances the handshake, produces acknowledgements, and fails the task on a timeout or a closed channel. */
void slot_import_poll(struct slot_import *import, const struct config *config, int64_t now_ms);

/* The input whose commands are to be run now, or NULL. */
struct repl_stream *slot_import_input(struct slot_import *import);

/* True if the next command of slot_import_input, whose `command` has been looked up, must be run. If it is not
 * acceptable, fails the task. */
bool slot_import_must_run(struct slot_import *import, const struct conn_request *request);

/* Consumes the command that slot_import_must_run has examined. This may change the result of slot_import_input. */
void slot_import_consume(struct slot_import *import, const struct conn_request *request);

/* Checks complete RESP2 replies to the commands that were run, and fails the task if one is an error. */
void slot_import_check_replies(struct slot_import *import, struct bytes replies);

/* Call once has_everything is set and all replies are in. Moves the task to TAKEOVER, or fails it if the source may
 * have resumed writes. */
void slot_import_finish(struct slot_import *import, const struct config *config, int64_t now_ms);
