/* busy_loop.c: an event loop iteration nested inside a command.
 *
 *   I1  Only PING and CMD_ALLOW_BUSY handlers run, and they access no keys.
 *   I2  The state that the outer command uses (struct saved_state) is restored before returning to it.
 *   I3  Earlier output of the connection being read is not sent: the outer command may be writing to it.
 *   I4  Postponed messages keep their order. Only a message that its run_while_busy takes overtakes them.
 *   I5  During a visit, the shard's own thread uses the shard only while the handoff is granted, and the visitor only
 *       while it is not. */
#include "shards/server/busy/busy_loop.h"

#include "core/base/time_units.h"
#include "core/command/command_id.h"
#include "core/exec/exec.h"
#include "shards/execute/multi/multi.h"
#include "shards/execute/owner/batch_run.h"
#include "shards/execute/scripts/script_busy.h"
#include "shards/execute/scripts/script_wait.h"
#include "shards/frontend/clients/accept.h"
#include "shards/frontend/clients/conn_move.h"
#include "shards/frontend/clients/protocol_abuse.h"
#include "shards/frontend/route/admission.h"
#include "shards/frontend/route/route.h"
#include "shards/frontend/route/route_wait.h"
#include "shards/pubsub/receipt.h"
#include "shards/replication/primary/repl_round.h"
#include "shards/replication/role/replication.h"
#include "shards/request/gate/client_pause.h"
#include "shards/request/inflight/reply.h"
#include "shards/request/stats/monitor.h"
#include "shards/request/stats/stats.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/runtime/yield.h"
#include "shards/server/busy/busy_commands.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/persistence/aof_epoch.h"

#include <sched.h>

/* The shard's state that both the outer command and a restricted iteration use (I2). */
struct saved_state {
    struct conn_window window;
    void (*on_prefetch)(struct conn *conn, struct conn_window *window);
    int (*on_commands)(struct conn *conn, const struct conn_request *requests, int count);
    struct buf scratch;
    uint64_t ticks;
};

enum { SERVE_SLEEP_NS = 100 * NS_PER_MS, SERVE_MARKER_NS = 100 * NS_PER_MS };

/* The handoff between a shard's own thread and a visitor that runs a busy script on it.
 *
 *   CLOSED -> OPEN             visitor: the script became busy
 *   OPEN -> REQUESTED          thread: it has work
 *   REQUESTED -> GRANTED       visitor, from inside the script
 *   GRANTED -> OPEN            thread: it has run one iteration
 *   OPEN, REQUESTED -> CLOSED  visitor: the script ended
 *
 * The script is paused while the state is GRANTED. */
enum handoff_state { HANDOFF_CLOSED, HANDOFF_OPEN, HANDOFF_REQUESTED, HANDOFF_GRANTED };

/* ---- commands ---- */

static void lookup_commands(struct conn *conn, struct conn_window *window) {
    const struct shard *shard = conn->host->ctx;
    for (int i = 0; i < window->count; i++) {
        struct conn_request *p = &window->requests[i];
        p->command = command_names_find(shard->engine.names, p->argc, p->argv);
    }
}

/* True for the allowed commands that must wait for the script all the same. WATCH has to run on the owners of its keys.
 * A subscriber's RESET would lose messages that have been counted. */
static bool must_wait(const struct conn *conn, const struct command *command) {
    return command->id == COMMAND_WATCH || (command->id == COMMAND_RESET && conn_is_subscribed(conn));
}

/* Runs, queues or rejects one command (I1). Returns false if the command must wait. */
static bool serve_command(struct conn *conn, const struct conn_request *parsed) {
    struct shard *shard = conn->host->ctx;
    if (!reply_has_capacity(conn) || busy_is_caller(shard->server, conn)) /* a reply resumes it */
        return false;
    if (route_wait_for_watch(conn, parsed->command, true))
        return false;
    if (!parsed->command && protocol_abuse_is_http(conn, parsed->argv[0]))
        return true;
    struct buf error;
    buf_init(&error);
    const struct command *command = admission_check_client(shard, conn, parsed, &error);
    if (command && !admission_check_subscriber(conn, command, &error))
        command = NULL;
    if (command && !script_busy_admit(shard, command, &error))
        command = NULL;
    if (!command) {
        route_reject(shard, conn, parsed->command, &error);
        return true;
    }
    if (multi_should_queue(conn, command)) {
        route_queue(shard, conn, command, parsed);
    } else if (must_wait(conn, command)) {
        conn_resume_soon(conn);
        return false;
    } else {
        struct request r = {
            .command = command,
            .argv = parsed->argv,
            .argc = parsed->argc,
            .db = conn->db,
            .proto = conn->proto,
            .user = conn->acl_user_id,
            .charged_user = conn->usage->user_id,
        };
        if (UNLIKELY(atomic_load_explicit(&shard->server->stats->monitor_count, memory_order_relaxed)))
            monitor_feed(shard, conn, command, parsed->argc, parsed->argv); /* sent when the script ends */
        busy_commands_run(shard, conn, &r);
    }
    conn->activity.commands++;
    conn_usage_add(conn->usage, CONN_USAGE_COMMANDS, 1);
    return true;
}

/* conn_host.on_commands during a restricted iteration. */
static int serve_commands(struct conn *conn, const struct conn_request *requests,
                          [[maybe_unused]] int count) {
    return serve_command(conn, requests) ? 1 : 0;
}

/* ---- messages ---- */

/* Handles or postpones each message. Rejected requests get `error`. */
static void serve_messages(struct shard *shard, struct message *message, struct bytes error) {
    struct busy_loop *loop = shard->busy_loop;
    while (message) {
        struct message *next = message->next;
        struct message_busy busy = {.error = error,
                                    .is_next = loop->is_message_drained && !loop->has_postponed_ordered};
        message_busy_fn *run_while_busy = message->run_while_busy;
        message->run_while_busy = NULL;
        if (run_while_busy == NULL || !run_while_busy(shard, message, &busy)) { /* I4 */
            message->run_while_busy = run_while_busy;
            message->next = NULL;
            loop->has_postponed_ordered |= !delivery_is_posted(message);
            if (loop->postponed)
                loop->postponed_last->next = message;
            else
                loop->postponed = message;
            loop->postponed_last = message;
        }
        message = next;
    }
}

static void serve_inbox(struct shard *shard) {
    struct message *taken = shard->taken;
    struct message *fresh = sequencer_take(&shard->sequencer);
    shard->taken = NULL;
    if (!taken && !fresh && !shard->running.message)
        return;
    struct buf error;
    buf_init(&error);
    busy_put_error(shard->server, &error);
    shard->busy_loop->is_message_drained = batch_reject_remaining(shard, buf_bytes(&error));
    serve_messages(shard, taken, buf_bytes(&error));
    serve_messages(shard, fresh, buf_bytes(&error));
    buf_deinit(&error);
}

void busy_loop_inbox(struct shard *shard) {
    if (shard->busy_loop->is_on)
        serve_inbox(shard);
    else
        shard_run_inbox(shard);
}

/* ---- AOF ---- */

/* Keeps issuing and writing epoch markers, so that writes acknowledged by other shards survive recovery. */
static void serve_aof(struct shard *shard) {
    int64_t now_ns = io_now_ns(shard->io);
    if (shard->index == 0 && now_ns >= shard->busy_loop->next_marker_ns) {
        shard->busy_loop->next_marker_ns = now_ns + SERVE_MARKER_NS;
        aof_epoch_tick(shard);
    }
    if (shard->aof)
        aof_flush_while_busy(shard);
}

/* ---- the restricted iteration ---- */

/* Starts the restricted loop. Takes the connection that is being read off the list of those with output (I3). */
static void hold_output(struct shard *shard) {
    struct busy_loop *loop = shard->busy_loop;
    struct link sendable;
    loop->is_on = true;
    link_init_head(&loop->held);
    link_init_head(&sendable);
    LINK_POP_EACH (struct conn, conn, &shard->host.with_output, output_link)
        link_push_back(conn->is_reading ? &loop->held : &sendable, &conn->output_link);
    link_move_all(&shard->host.with_output, &sendable);
}

/* Runs one restricted iteration for the calling thread's own shard. */
static void run_iteration(struct shard *shard) {
    shard_assert_own_thread(shard);
    struct conn_host *host = &shard->host;
    struct saved_state outer = {host->window, host->on_prefetch, host->on_commands, shard->scratch,
                                shard->ticks};
    struct run run;
    run_enter(&shard->run, &run);
    run.keys = RUN_KEYS_LOCAL; /* the commands served here are no part of the busy request */
    run.stats_undo = NULL;
    if (!shard->busy_loop->is_on)
        hold_output(shard);
    host->on_prefetch = lookup_commands;
    host->on_commands = serve_commands;
    buf_init(&shard->scratch);
    outbox_push(shard);
    shard->iteration++; /* earlier batches have been pushed */
    busy_beat(shard->busy);
    io_poll(shard->io, 0);
    host->now_ms = io_now_ns(shard->io) / NS_PER_MS;
    serve_inbox(shard);
    accept_open_pending(shard);
    conn_move_while_busy(shard);
    if (conn_suspend_has_any(shard, SUSPEND_SCRIPT))
        script_wait_poll(shard);
    client_pause_resume_held(shard);
    if (turn_has_waiting(&shard->turns))
        turn_serve_queue(shard, true);
    conn_resume_due(shard);
    io_dispatch(shard->io);
    serve_aof(shard);
    replication_tick(shard);
    (void)repl_round_flush(shard, true);
    receipt_close(shard);
    outbox_wake(shard);
    conn_flush_all(host, false);
    buf_deinit(&shard->scratch);
    host->window = outer.window;
    host->on_prefetch = outer.on_prefetch;
    host->on_commands = outer.on_commands;
    shard->scratch = outer.scratch;
    shard->ticks = outer.ticks;
    run_leave(&shard->run, &run);
}

/* ---- handoff during a visit ---- */

/* On the visited shard's own thread: waits for I/O, requests the handoff and runs one iteration. */
static void handoff_request(struct shard *shard) {
    atomic_int *handoff = &shard->busy_loop->handoff;
    int open = HANDOFF_OPEN;
    (void)io_poll(shard->io, SERVE_SLEEP_NS);
    if (!atomic_compare_exchange_strong_explicit(handoff, &open, HANDOFF_REQUESTED, memory_order_acq_rel,
                                                 memory_order_relaxed))
        return;
    while (atomic_load_explicit(handoff, memory_order_acquire) == HANDOFF_REQUESTED) {
        sched_yield();
        YIELD_SPIN();
    }
    if (atomic_load_explicit(handoff, memory_order_acquire) != HANDOFF_GRANTED)
        return;
    baton_note_holder(&shard->baton);
    run_iteration(shard);
    atomic_store_explicit(handoff, HANDOFF_OPEN, memory_order_release);
}

/* On the visitor, inside the script: grants a requested handoff and waits for it to end. */
static void handoff_grant(struct shard *shard, struct shard *actor) {
    atomic_int *handoff = &actor->busy_loop->handoff;
    int requested = HANDOFF_REQUESTED;
    if (!atomic_compare_exchange_strong_explicit(handoff, &requested, HANDOFF_GRANTED, memory_order_acq_rel,
                                                 memory_order_relaxed)) {
        if (!actor->busy_loop->is_on || sequencer_has_work(&actor->sequencer)) {
            shard->engine.counters[COUNTER_wakes]++;
            io_wake(actor->io);
        }
        return;
    }
    while (atomic_load_explicit(handoff, memory_order_acquire) == HANDOFF_GRANTED) {
        sched_yield();
        YIELD_SPIN();
    }
    baton_note_holder(&actor->baton);
}

void busy_loop_take_baton(struct shard *shard) {
    for (unsigned spins = 0; !baton_poll(&shard->baton, BATON_OWNER); spins++) {
        if (UNLIKELY(atomic_load_explicit(&shard->busy_loop->handoff, memory_order_acquire) !=
                     HANDOFF_CLOSED))
            handoff_request(shard);
        else
            baton_pause(spins);
    }
}

/* ---- the script ---- */

struct shard *busy_loop_begin(struct shard *actor) {
    struct server *server = actor->server;
    struct shard *host = NULL;
    for (unsigned i = 0; i < server->shard_count; i++)
        if (pthread_equal(server->shards[i]->thread, pthread_self()))
            host = server->shards[i];
    if (host && host != actor)
        atomic_store_explicit(&actor->busy_loop->handoff, HANDOFF_OPEN, memory_order_release);
    return host;
}

void busy_loop_poll(struct shard *host, struct shard *actor) {
    run_iteration(host);
    if (host != actor)
        handoff_grant(host, actor);
}

/* Ends the restricted loop on one shard: releases the held output and requeues the postponed messages. */
static void serve_end(struct shard *shard) {
    struct busy_loop *loop = shard->busy_loop;
    if (loop->is_on)
        link_move_all(&shard->host.with_output, &loop->held);
    if (loop->postponed)
        sequencer_requeue(&shard->sequencer, loop->postponed);
    loop->is_on = loop->has_postponed_ordered = false;
    loop->postponed = loop->postponed_last = NULL;
}

void busy_loop_end(struct shard *host, struct shard *actor) {
    serve_end(host);
    if (host == actor)
        return;
    atomic_store_explicit(&actor->busy_loop->handoff, HANDOFF_CLOSED, memory_order_release);
    serve_end(actor);
}
