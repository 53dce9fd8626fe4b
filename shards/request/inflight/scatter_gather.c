/* scatter_gather.c: one message per shard, which carries the input out and the result back.
 *
 * Results are on separate cache lines because shards fill them concurrently. The parts are no multicast, since no
 * order relative to commands is guaranteed. One that needs that order sends a barrier instead of its parts.
 *
 *   I1  Only the initiating shard accesses `pending`.
 *   I2  The connection stays alive: its reply position is open until the deferred reply is delivered.
 *   I3  Parts that need a shard's own thread run in arrival order, whichever thread took them from the inbox.
 *   I4  An inline scatter-gather that skips the inboxes first collects the outstanding parts of those with the same
 *       ops. Otherwise CONFIG SET inside EXEC would free a configuration that an older part then installs. */
#include "shards/request/inflight/scatter_gather.h"

#include "core/base/mem.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/drain.h"
#include "shards/request/inflight/inspect.h"
#include "shards/request/inflight/report_queue.h"
#include "shards/request/waiting/busy.h"
#include "shards/runtime/barrier.h"
#include "shards/runtime/server.h"

/* The results of one CLIENT LIST can take megabytes, and thousands of clients may send it at the same time. A few
 * at a time are enough for the shards to collect one while another is formatted. */
enum { REPORTS_RUNNING_MAX = 4 };

struct waiting_report {
    struct report_waiter waiter;
    const struct scatter_gather_ops *ops;
    struct deferred *deferred;
    void *input;
};

struct scatter_gather_part {
    struct message message;
    struct link link; /* on shard->gather_parts */
    struct scatter_gather *gather;
    struct mem_exemption exemption; /* what the result of a report owns */
    unsigned shard;
    bool is_collected; /* `collect` has run; accessed under the baton of `shard` */
};

struct scatter_gather {
    const struct scatter_gather_ops *ops;
    struct link link;          /* on the origin's `gathers`, unless it is inline or a barrier */
    struct deferred *deferred; /* NULL: no command waits, or scatter_gather_again took it */
    void *input;
    struct drain drain;
    bool is_inline;       /* nested in another command: completes synchronously */
    unsigned origin;      /* the initiating shard */
    unsigned count;       /* shards that are asked */
    unsigned pending;     /* results that have not come back */
    size_t result_stride; /* result_bytes, rounded up to whole cache lines */
    char *results;
    struct scatter_gather_part parts[];
};

/* server->gather_gate counts scatter-gathers in its low half and exclusions in its high half. Both sides add first and
 * look afterwards, so at least one sees the other. Invariant: no scatter-gather runs during an exclusion. */
#define GATE_EXCLUSION (UINT64_C(1) << 32)

bool scatter_gather_try_exclude(struct server *server) {
    bool is_excluded = atomic_fetch_add(&server->gather_gate, GATE_EXCLUSION) % GATE_EXCLUSION == 0;
    if (!is_excluded)
        scatter_gather_end_exclusion(server);
    return is_excluded;
}

void scatter_gather_end_exclusion(struct server *server) {
    atomic_fetch_sub(&server->gather_gate, GATE_EXCLUSION);
}

void scatter_gather_enter_gate(struct server *server) {
    atomic_fetch_add(&server->gather_gate, 1);
    for (unsigned spins = 0; atomic_load(&server->gather_gate) >= GATE_EXCLUSION; spins++)
        baton_pause(spins);
}

void scatter_gather_leave_gate(struct server *server) {
    atomic_fetch_sub(&server->gather_gate, 1);
}

static void scatter_gather_free(struct shard *shard, struct scatter_gather *g) {
    for (unsigned i = 0; i < g->count; i++)
        mem_exemption_end(&g->parts[i].exemption);
    scatter_gather_leave_gate(shard->server);
    if (g->ops->free_input)
        g->ops->free_input(g->input);
    mem_free(g->results);
    if (g->ops->is_report && !g->is_inline)
        report_queue_leave(shard, g->ops);
    mem_free(g);
}

static void scatter_gather_finish(struct shard *shard, struct scatter_gather *g) {
    link_remove(&g->link);
    if (!g->deferred) {
        if (g->ops->finish != NULL)
            g->ops->finish(shard, g, NULL);
        scatter_gather_free(shard, g);
        return;
    }
    g->ops->finish(shard, g, &g->deferred->out);
    if (g->deferred && !g->is_inline)
        deferred_reply(shard, g->deferred);
    scatter_gather_free(shard, g);
}

static void scatter_gather_on_drained(struct shard *shard, struct drain *drain) {
    scatter_gather_finish(shard, CONTAINER_OF(drain, struct scatter_gather, drain));
}

static void scatter_gather_on_result(struct shard *shard, struct message *message) {
    struct scatter_gather *g = CONTAINER_OF(message, struct scatter_gather_part, message)->gather;
    dcheck(g->origin == shard->index); /* I1 */
    must(g->pending > 0);
    if (--g->pending != 0 || g->is_inline) /* I1 */
        return;
    g->drain.on_done = scatter_gather_on_drained;
    if (g->ops->needs_drain && g->deferred)
        drain_start(shard, &g->drain);
    else
        scatter_gather_finish(shard, g);
}

/* message.run_while_busy of a part, out and back. A report opens no keys, so one that began before a script counted as
 * slow need not wait for its end. It overtakes neither another message nor its own client's script. */
static bool scatter_gather_while_busy(struct shard *shard, struct message *message,
                                      const struct message_busy *busy) {
    const struct scatter_gather *g = CONTAINER_OF(message, struct scatter_gather_part, message)->gather;
    return g->ops->is_report && !g->is_inline && g->deferred != NULL && busy->is_next &&
           !busy_is_caller(shard->server, g->deferred->request.to.conn) &&
           shard_run_while_busy(shard, message, busy);
}

static void scatter_gather_collect_once(struct shard *shard, struct scatter_gather_part *part) {
    struct scatter_gather *g = part->gather;
    if (part->is_collected || !g->ops->collect)
        return;
    part->is_collected = true;
    int64_t counted_before = mem_counted_bytes();
    g->ops->collect(shard, g->input, scatter_gather_result(g, part->shard));
    if (g->ops->is_report)
        mem_exemption_add(&part->exemption, counted_before);
}

static void scatter_gather_collect(struct shard *shard, struct scatter_gather_part *part) {
    struct scatter_gather *g = part->gather;
    scatter_gather_collect_once(shard, part);
    part->message.run = scatter_gather_on_result;
    part->message.run_while_busy = scatter_gather_while_busy;
    shard_send(shard, g->origin, &part->message);
}

void scatter_gather_run_waiting(struct shard *shard) {
    LINK_POP_EACH (struct scatter_gather_part, part, &shard->gather_parts, link)
        scatter_gather_collect(shard, part);
}

static bool scatter_gather_may_visit(const struct shard *shard, const struct scatter_gather_part *part) {
    const struct scatter_gather *g = part->gather;
    return g->ops->may_visit != NULL && !part->is_collected && g->ops->may_visit(shard, g->input);
}

static void scatter_gather_arrive(struct shard *shard, struct message *message) {
    struct scatter_gather_part *part = CONTAINER_OF(message, struct scatter_gather_part, message);
    dcheck(part->shard == shard->index);
    bool is_thread = pthread_equal(pthread_self(), shard->thread);
    if (part->gather->ops->needs_thread && (!link_is_empty(&shard->gather_parts) || /* I3 */
                                            (!is_thread && !scatter_gather_may_visit(shard, part)))) {
        link_push_back(&shard->gather_parts, &part->link);
        atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
    } else {
        scatter_gather_collect(shard, part);
    }
}

static void scatter_gather_on_exclusive(struct shard *shard, void *ctx) {
    struct scatter_gather *g = ctx;
    scatter_gather_collect_once(shard, &g->parts[shard->index]);
}

static void scatter_gather_on_passed(struct shard *shard, void *ctx) {
    scatter_gather_finish(shard, ctx);
}

static bool scatter_gather_is_complete(const void *ctx) {
    const struct scatter_gather *g = ctx;
    return g->pending == 0; /* I1 */
}

/* Runs `collect` for every shard on this thread. The caller holds all batons. */
static void scatter_gather_collect_all(const struct server *server, struct scatter_gather *g) {
    for (unsigned i = 0; i < g->count; i++)
        scatter_gather_collect_once(server->shards[i], &g->parts[i]);
}

/* Collects the outstanding parts of all unfinished scatter-gathers with these ops (I4). The caller holds all batons. */
static void scatter_gather_collect_older(const struct server *server, const struct scatter_gather_ops *ops) {
    for (unsigned i = 0; i < server->shard_count; i++) {
        LINK_FOR_EACH (struct scatter_gather, older, &server->shards[i]->gathers, link)
            if (older->ops == ops)
                scatter_gather_collect_all(server, older);
    }
}

/* Completes a scatter-gather inside a global transaction, which holds all batons. If `collect` needs the shards' own
 * threads, the transaction yields to them with all keys locked (txn_global.h). If the transaction has become busy, its
 * restricted loop would postpone the parts forever, so that loop ends here. The next busy check starts it again. */
static void scatter_gather_collect_inline(struct shard *shard, struct scatter_gather *g) {
    struct server *server = shard->server;
    if (g->ops->needs_thread && g->count > 1) {
        server->hooks->busy_loop.end(server->actor, server->actor);
        g->origin = server->actor->index;
        for (unsigned i = 0; i < g->count; i++)
            shard_send(server->actor, i, &g->parts[i].message);
        server->hooks->yield_global(server->actor, scatter_gather_is_complete, g);
    } else {
        scatter_gather_collect_older(server, g->ops);
        scatter_gather_collect_all(server, g);
    }
    scatter_gather_finish(shard, g);
}

/* Collects a report's part at once, if its shard is settled. The origin's own part stays a message, so that `finish`
 * never runs inside the handler. */
static bool scatter_gather_try_inspect(struct shard *shard, struct scatter_gather_part *part) {
    struct scatter_gather *g = part->gather;
    struct shard *target = shard->server->shards[part->shard];
    if (!g->ops->is_report || target == shard || !inspect_begin(shard, target))
        return false;
    bool may_collect = !g->ops->needs_thread || scatter_gather_may_visit(target, part);
    if (may_collect) {
        scatter_gather_collect_once(target, part);
        g->pending--;
    }
    inspect_end(shard, target);
    return may_collect;
}

static void scatter_gather_send(struct shard *shard, struct deferred *deferred,
                                const struct scatter_gather_ops *ops, void *input, bool is_inline) {
    unsigned count = ops->is_first_only ? 1 : shard->server->shard_count;
    scatter_gather_enter_gate(shard->server);
    struct scatter_gather *g = mem_zalloc_uncounted(sizeof *g + count * sizeof g->parts[0]);
    g->ops = ops;
    g->deferred = deferred;
    g->input = input;
    g->is_inline = is_inline;
    g->origin = shard->index;
    g->count = g->pending = count;
    g->result_stride = (ops->result_bytes + CACHE_LINE_BYTES - 1) / CACHE_LINE_BYTES * CACHE_LINE_BYTES;
    if (g->result_stride)
        g->results = mem_zalloc_aligned_uncounted(count * g->result_stride, CACHE_LINE_BYTES);
    for (unsigned i = 0; i < count; i++)
        g->parts[i] = (struct scatter_gather_part){
            .message = {.run = scatter_gather_arrive, .run_while_busy = scatter_gather_while_busy},
            .gather = g,
            .shard = i};
    if (UNLIKELY(is_inline)) {
        scatter_gather_collect_inline(shard, g);
        return;
    }
    if (ops->is_barrier) {
        static const struct barrier_ops barrier = {NULL, scatter_gather_on_exclusive,
                                                   scatter_gather_on_passed, LOCK_PASS_NONE};
        must(!ops->needs_thread && !ops->is_first_only);
        barrier_broadcast(shard, &barrier, g);
        return;
    }
    link_push_back(&shard->gathers, &g->link);
    for (unsigned i = 0; i < count; i++)
        if (!scatter_gather_try_inspect(shard, &g->parts[i]))
            shard_send(shard, i, &g->parts[i].message);
}

static void scatter_gather_start_report(struct shard *shard, struct report_waiter *waiter) {
    struct waiting_report *report = CONTAINER_OF(waiter, struct waiting_report, waiter);
    if (report->deferred != NULL)
        deferred_resume(report->deferred);
    scatter_gather_send(shard, report->deferred, report->ops, report->input, false);
    mem_free(report);
}

static void scatter_gather_submit(struct shard *shard, struct deferred *deferred,
                                  const struct scatter_gather_ops *ops, void *input, bool is_inline) {
    if (!ops->is_report || is_inline) {
        scatter_gather_send(shard, deferred, ops, input, is_inline);
        return;
    }
    struct waiting_report *report = mem_alloc_uncounted(sizeof *report);
    *report = (struct waiting_report){{.start = scatter_gather_start_report}, ops, deferred, input};
    if (report_queue_enter(shard, ops, REPORTS_RUNNING_MAX, &report->waiter))
        scatter_gather_start_report(shard, &report->waiter);
    else if (deferred != NULL)
        deferred_pause(deferred); /* waiting is not execution time */
}

static void scatter_gather_begin(struct exec *x, const struct scatter_gather_ops *ops,
                                 struct deferred *deferred, void *input) {
    scatter_gather_submit(x->host, deferred, ops, input, x->is_nested); /* I2 */
    if (x->is_nested)
        deferred_reply_now(x, deferred);
}

void scatter_gather_start(struct exec *x, const struct scatter_gather_ops *ops, void *input) {
    scatter_gather_begin(x, ops, deferred_begin(x), input);
}

void scatter_gather_start_with_request(struct exec *x, const struct scatter_gather_ops *ops) {
    struct deferred *deferred = deferred_begin(x);
    scatter_gather_begin(x, ops, deferred, &deferred->request);
}

void scatter_gather_start_silent(struct shard *shard, const struct scatter_gather_ops *ops, void *input) {
    scatter_gather_submit(shard, NULL, ops, input, false);
}

void scatter_gather_again(struct shard *shard, struct scatter_gather *g, const struct scatter_gather_ops *ops,
                          void *input) {
    struct deferred *deferred = g->deferred;
    g->deferred = NULL;
    scatter_gather_submit(shard, deferred, ops, input, g->is_inline);
}

unsigned scatter_gather_count(const struct scatter_gather *g) {
    return g->count;
}

void *scatter_gather_result(const struct scatter_gather *g, unsigned shard) {
    dcheck(shard < g->count);
    return g->results ? g->results + shard * g->result_stride : NULL;
}

void *scatter_gather_input(const struct scatter_gather *g) {
    return g->input;
}

const struct request *scatter_gather_request(const struct scatter_gather *g) {
    return g->deferred ? &g->deferred->request : NULL;
}

#undef GATE_EXCLUSION
