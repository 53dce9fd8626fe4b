/* busy_loop.h: hearing clients while a script keeps their thread.
 *
 * A script that runs for long asks now and then whether it has to stop (script_busy.h). Each time, the clients whose
 * connections live on the thread that runs it are served, in a small way: connections are accepted, bytes are read,
 * commands that are allowed while the server is busy (CMD_ALLOW_BUSY: SCRIPT KILL, SHUTDOWN NOSAVE, AUTH ...) are
 * answered, and all others are refused with -BUSY.
 *
 * The invariant: **nothing that is served touches a key or runs an ordinary command.** The script stands in the
 * middle of a command, whose data, arguments and output are in use. So the event loop turns inside it with another
 * on_command, which knows only what is allowed; the inbox is looked through and kept, but for what needs no engine
 * (replies coming home, new connections); no timer, no background work and no log are run; no other shard is visited.
 * What the outer command uses of the shard's common buffers is put aside.
 *
 * What waits until the script has ended: the other commands of its own connection; WATCH; requests that came before
 * the script was long and are part of something that other shards have begun; with a log, replies of the same turn
 * whose effects are not written yet.
 *
 * Where the script runs on a visit (baton.h), the visitor's clients are served by the visitor, and those of the shard
 * itself by its own thread, which is let in for one such turn whenever it has something to do, and the script stands
 * still meanwhile. */
#pragma once

#include "core/base/link.h"
#include "shards/runtime/message.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct conn;
struct request;
struct shard;

struct busy_loop {
    atomic_int hand; /* any thread: enum serve_hand */
    bool is_on;
    struct link held;     /* connections whose output must not leave yet (conn->output_link) */
    struct message *kept; /* messages that wait, oldest first */
    struct message *kept_last;
    bool is_clear;   /* nothing is left to be run of the message in which the script runs */
    int64_t mark_ns; /* when the next mark is due */
};

/* A script that runs as `actor` is long from now on. Gives the shard whose thread is calling: its host; NULL in a
 * simulation, where nobody is served. */
struct shard *busy_loop_begin(struct shard *actor);

/* Serves clients once, without waiting for any. Inside the script. */
void busy_loop_poll(struct shard *host, struct shard *actor);

/* Processes the inbox without polling the sockets: restricted while a script is busy here, in full otherwise. */
void busy_loop_inbox(struct shard *shard);

/* The script is over: what was held and kept goes its ordinary way. */
void busy_loop_end(struct shard *host, struct shard *actor);

/* The shard's own thread takes its baton back, waiting for a visitor to leave, and serves its clients if that takes
 * long. */
void busy_loop_take_baton(struct shard *shard);

/* conn_host.on_deferred: lets the connection go on in the next turn. */
void busy_loop_resume(struct conn *conn);
