/* busy_loop.c: a turn of the event loop inside a command.
 *
 *   I1  while on_command is ours, no handler runs but those of CMD_ALLOW_BUSY, and these know their connection only.
 *   I2  what the outer command uses (struct serve_outer) is as it was when we return to it.
 *   I3  earlier output of the connection being read is not sent: the outer command may be writing to it.
 *   I4  messages are kept in their order, before all that come later. */
#include "shards/server/busy_loop.h"

#include "core/exec/exec.h"
#include "shards/clients/accept.h"
#include "shards/clients/protocol_abuse.h"
#include "shards/durability/aof.h"
#include "shards/durability/aof_epoch.h"
#include "shards/request/busy.h"
#include "shards/request/deferred.h"
#include "shards/request/reply.h"
#include "shards/route/admission.h"
#include "shards/route/route.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/inbox.h"
#include "shards/runtime/server.h"
#include "shards/scripting/script_busy.h"
#include "shards/stats/stats.h"
#include "shards/txn/batch_run.h"
#include "shards/txn/multi.h"

#include <sched.h>

struct serve_outer {
    struct conn_window window;
    struct resp_limits limits;
    void (*on_prefetch)(struct conn *conn, struct conn_window *window);
    bool (*on_command)(struct conn *conn, const struct conn_request *request);
    struct buf scratch;
    uint64_t ticks;
    struct buf *journal;
};

enum { SERVE_SLEEP_NS = 100 * 1000 * 1000, SERVE_MARKER_NS = 100 * 1000 * 1000 };

/* Between a shard's own thread and the visitor that runs a long script on its behalf.
 *
 *   CLOSED ── visitor: the script is long ──> OPEN ── thread ──> ASKED ── visitor, in the script ──> GRANTED
 *                                               └<────────────── thread, when it has served ─────────┘
 *
 * The script stands still while it is GRANTED. Its end is CLOSED, from OPEN or ASKED. */
enum serve_hand { SERVE_CLOSED, SERVE_OPEN, SERVE_ASKED, SERVE_GRANTED };

/* ---- commands ---- */

static void serve_peek(struct conn *conn, struct conn_window *window) {
    const struct shard *shard = conn->host->ctx;
    for (int i = 0; i < window->count; i++) {
        struct conn_request *p = &window->requests[i];
        p->command = command_names_find(shard->engine.names, p->argc, p->argv);
    }
}

void busy_loop_resume(struct conn *conn) {
    struct shard *shard = conn->host->ctx;
    if (!link_is_linked(&conn->paused_link))
        link_push_back(&shard->resume, &conn->paused_link);
}

/* conn_host.on_command (I1) */
static bool serve_command(struct conn *conn, const struct conn_request *peeked) {
    struct shard *shard = conn->host->ctx;
    if (!reply_has_capacity(conn))
        return false;
    if (!peeked->command && protocol_abuse_is_http(conn, peeked->argv[0]))
        return true;
    struct buf error;
    buf_init(&error);
    const struct command *command = admission_check_client(shard, conn, peeked, &error);
    if (command && !(command->flags & CMD_ALLOW_BUSY)) {
        busy_put_error(shard->server, &error);
        command = NULL;
    }
    if (!command) {
        route_reject(shard, conn, peeked->command, &error);
        return true;
    }
    if (multi_should_queue(conn, command)) {
        route_queue(shard, conn, command, peeked);
    } else if (command->id == COMMAND_WATCH) { /* the owners of its keys must run it */
        busy_loop_resume(conn);
        return false;
    } else {
        struct request r = {
            .command = command,
            .argv = peeked->argv,
            .argc = peeked->argc,
            .db = conn->db,
            .proto = conn->proto,
            .user = conn->acl_user_id,
        };
        route_busy_run(shard, conn, &r);
    }
    conn->commands++;
    return true;
}

/* ---- messages ---- */

/* Messages of the shard that runs the script; `error` is for those who are refused. */
static void serve_messages(struct shard *shard, struct message *message, struct bytes error) {
    struct busy_loop *serve = shard->busy_loop;
    while (message) {
        struct message *next = message->next;
        bool is_first = serve->is_clear && serve->kept == NULL;
        if (!batch_handle_while_busy(shard, message, error) && !deferred_handle_while_busy(shard, message) &&
            !accept_handle_while_busy(shard, message) && !script_busy_handle_notice(shard, message) &&
            !aof_handle_while_busy(shard, message) &&
            !(is_first && aof_epoch_handle_while_busy(shard, message))) { /* I4 */
            message->next = NULL;
            if (serve->kept)
                serve->kept_last->next = message;
            else
                serve->kept = message;
            serve->kept_last = message;
        }
        message = next;
    }
}

static void serve_inbox(struct shard *shard) {
    struct message *taken = shard->taken;
    struct message *fresh = delivery_receive(shard);
    shard->taken = NULL;
    if (!taken && !fresh && !shard->running)
        return;
    struct buf error;
    buf_init(&error);
    busy_put_error(shard->server, &error);
    shard->busy_loop->is_clear = batch_reject_remaining(shard, shard->running, buf_bytes(&error));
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

/* ---- the log ---- */

/* Marks are made, taken and written, so that what the other shards answer stays. */
static void serve_aof(struct shard *shard) {
    int64_t now_ns = io_now_ns(shard->io);
    if (shard->index == 0 && now_ns >= shard->busy_loop->mark_ns) {
        shard->busy_loop->mark_ns = now_ns + SERVE_MARKER_NS;
        aof_epoch_tick(shard);
    }
    if (shard->aof)
        aof_flush_while_busy(shard);
}

/* ---- the turn ---- */

/* I3 */
static void serve_sort_output(struct shard *shard) {
    struct busy_loop *serve = shard->busy_loop;
    struct link leaving;
    struct link *node;
    serve->is_on = true;
    link_init_head(&serve->held);
    link_init_head(&leaving);
    while ((node = link_pop_front(&shard->host.with_output)) != NULL) {
        const struct conn *conn = CONTAINER_OF(node, struct conn, output_link);
        link_push_back(conn->is_reading ? &serve->held : &leaving, node);
    }
    while ((node = link_pop_front(&leaving)) != NULL)
        link_push_back(&shard->host.with_output, node);
}

/* One turn for the clients of the calling thread's own shard. */
static void serve_turn(struct shard *shard) {
    struct conn_host *host = &shard->host;
    struct serve_outer outer = {host->window,   host->limits, host->on_prefetch,      host->on_command,
                                shard->scratch, shard->ticks, shard->metrics->journal};
    if (!shard->busy_loop->is_on)
        serve_sort_output(shard);
    host->on_prefetch = serve_peek;
    host->on_command = serve_command;
    shard->metrics->journal = NULL;
    buf_init(&shard->scratch);
    outbox_push(shard);
    shard->iteration++; /* what was routed before is on its way */
    io_poll(shard->io, 0);
    host->now_ms = io_wall_ms(shard->io);
    serve_inbox(shard);
    accept_open_pending(shard);
    io_dispatch(shard->io);
    serve_aof(shard);
    outbox_wake(shard);
    conn_flush_all(host, false);
    buf_deinit(&shard->scratch);
    host->window = outer.window;
    host->limits = outer.limits;
    host->on_prefetch = outer.on_prefetch;
    host->on_command = outer.on_command;
    shard->scratch = outer.scratch;
    shard->ticks = outer.ticks;
    shard->metrics->journal = outer.journal;
}

/* ---- on a visit ---- */

/* The shard's own thread, on behalf of which a visitor runs the script: sleeps until there is something to do, and
 * asks. */
static void serve_ask(struct shard *shard) {
    atomic_int *hand = &shard->busy_loop->hand;
    int open = SERVE_OPEN;
    (void)io_poll(shard->io, SERVE_SLEEP_NS);
    if (!atomic_compare_exchange_strong_explicit(hand, &open, SERVE_ASKED, memory_order_acq_rel,
                                                 memory_order_relaxed))
        return;
    while (atomic_load_explicit(hand, memory_order_acquire) == SERVE_ASKED)
        sched_yield();
    if (atomic_load_explicit(hand, memory_order_acquire) != SERVE_GRANTED)
        return;
    serve_turn(shard);
    atomic_store_explicit(hand, SERVE_OPEN, memory_order_release);
}

/* The visitor, in the script. */
static void serve_grant(struct shard *shard, struct shard *actor) {
    atomic_int *hand = &actor->busy_loop->hand;
    int asked = SERVE_ASKED;
    if (!atomic_compare_exchange_strong_explicit(hand, &asked, SERVE_GRANTED, memory_order_acq_rel,
                                                 memory_order_relaxed)) {
        if (!actor->busy_loop->is_on || !inbox_is_empty(actor->inbox)) {
            shard->stats.wakes++;
            io_wake(actor->io);
        }
        return;
    }
    while (atomic_load_explicit(hand, memory_order_acquire) == SERVE_GRANTED)
        sched_yield();
}

void busy_loop_take_baton(struct shard *shard) {
    for (unsigned spins = 0; !baton_try_take(&shard->baton, BATON_OWNER); spins++) {
        if (UNLIKELY(atomic_load_explicit(&shard->busy_loop->hand, memory_order_acquire) != SERVE_CLOSED))
            serve_ask(shard);
        else
            baton_pause(spins);
    }
}

/* ---- the script ---- */

struct shard *busy_loop_begin(struct shard *actor) {
    struct server *server = actor->server;
    struct shard *host = NULL;
    for (unsigned i = 0; i < server->shard_count && !server->sim; i++)
        if (pthread_equal(server->shards[i]->thread, pthread_self()))
            host = server->shards[i];
    if (host && host != actor)
        atomic_store_explicit(&actor->busy_loop->hand, SERVE_OPEN, memory_order_release);
    return host;
}

void busy_loop_poll(struct shard *host, struct shard *actor) {
    serve_turn(host);
    if (host != actor)
        serve_grant(host, actor);
}

static void serve_end(struct shard *shard) {
    struct busy_loop *serve = shard->busy_loop;
    struct link *node;
    while (serve->is_on && (node = link_pop_front(&serve->held)) != NULL)
        link_push_back(&shard->host.with_output, node);
    if (serve->kept)
        inbox_requeue(shard->inbox, serve->kept);
    serve->is_on = false;
    serve->kept = serve->kept_last = NULL;
}

void busy_loop_end(struct shard *host, struct shard *actor) {
    serve_end(host);
    if (host == actor)
        return;
    atomic_store_explicit(&actor->busy_loop->hand, SERVE_CLOSED, memory_order_release);
    serve_end(actor);
}
