/* busy_loop.h: a restricted event loop that serves clients while a busy script occupies their thread.
 *
 * A long script periodically checks whether it must stop (script_busy.h). Each check accepts connections, reads
 * input, runs CMD_ALLOW_BUSY commands (SCRIPT KILL, SHUTDOWN NOSAVE, AUTH ...) and rejects all others with -BUSY.
 *
 * Invariant: **the restricted loop never accesses a key or runs an ordinary command**, because the script's data,
 * arguments and output are in use. It uses its own on_commands. Inbox messages are postponed, except those that need
 * no engine (replies, new connections, AOF progress). It runs no timers or tasks and makes no visits. The shared
 * buffers that the outer command uses are saved and restored.
 *
 * These wait for the script to end: later commands of its own connection, WATCH, a subscriber's RESET, parts of
 * multi-shard commands that have already started, replies whose effects are not yet in the AOF, and those that wait for
 * this shard to send a push (receipt.h).
 *
 * If the script runs during a visit (baton.h), the visitor serves its own clients. The visited shard's thread serves
 * its clients too: when it has work, the script pauses and lets it run one restricted iteration.
 *
 * The outer command may itself run inside an I/O callback, so the dispatch of I/O must be reentrant. */
#pragma once

#include "core/base/link.h"
#include "shards/runtime/message.h"

#include <stdatomic.h>
#include <stdint.h>

struct conn;
struct request;
struct shard;

struct busy_loop {
    atomic_int handoff;        /* enum handoff_state; any thread */
    bool is_on;                /* a restricted iteration has run since the script became busy */
    struct link held;          /* connections whose output must not leave yet, by conn->output_link */
    struct message *postponed; /* messages that wait, oldest first */
    struct message *postponed_last;
    /* Some postponed message is from a shard, and epoch markers must not overtake it. */
    bool has_postponed_ordered;
    bool is_message_drained; /* the script's message has no other request left to run */
    int64_t next_marker_ns;  /* when the next epoch marker is due */
};

/* Call when a script on `actor` becomes busy. Returns the calling thread's own shard (the host), or NULL if it is
 * not a shard's thread. */
struct shard *busy_loop_begin(struct shard *actor);

/* Runs one non-blocking restricted iteration, from inside the script. */
void busy_loop_poll(struct shard *host, struct shard *actor);

/* Processes the inbox without polling the sockets: restricted while a script is busy here, in full otherwise. */
void busy_loop_inbox(struct shard *shard);

/* Releases the held output and requeues the postponed messages. Call it when the script ends, or before a global
 * transaction waits for messages to its own shard. In the second case, busy_loop_poll may follow. */
void busy_loop_end(struct shard *host, struct shard *actor);

/* Like baton_reacquire, but serves the shard's clients while a visitor runs a busy script. */
void busy_loop_take_baton(struct shard *shard);
