/* search_run.c: the coordinator's side of a query. It runs tasks on all shards, and then merges their rows.
 *
 * Each shard indexes only its own keys, so a query needs every shard. It may run for seconds, and must delay no other
 * client meanwhile. A query therefore consists of *passes*. In a pass, every shard runs a task (search_owner.h) in time
 * slices and without locks. For `FT.SEARCH idx hello LIMIT 0 10` on several shards:
 *
 *   pass 1   each shard brings its index up to date, and reports the statistics that scores need
 *            the coordinator sums them, so that scores do not depend on the number of shards
 *   pass 2   each shard finds its ten best rows
 *   reply    a task on the coordinator merges the rows, and writes the ten best of all
 *
 * A query without scores needs only one pass. Queries that a data type defines (exec_query.h) differ only in what a
 * pass produces, and in how that becomes the reply.
 *
 * A pass begins with a barrier (barrier.h), so that the query sees all earlier writes. Each shard runs its first slice
 * inside the barrier. A task that needs more time leaves the barrier all the same, and reports its end by a message. A
 * scatter-gather would not do, because no connection can move while one runs. Nothing waits for a query except its own
 * connection. So if its index or its user changes, the query can simply start again.
 *
 * Queries take turns (report_queue.h), because even a small one takes memory on every shard. A query gives up its place
 * when its passes end or a task proves to be long, so one that runs for seconds or waits for other nodes delays none.
 *
 * In a cluster, the node that has the client is the query's *initiator*. Its scope (search_scope.h) redirects most
 * slots to other nodes, which a phase (search_phase.h) asks while the passes run. Each of them runs this same code for
 * CLUSTER QUERY, but returns a response (search_message.h) with what its shards have found. The initiator merges
 * the responses like the rows of further shards. With scores, each of the two passes is a phase of its own.
 *
 *   I1  During a pass, each shard uses its own element of `owners`. Between passes, everything belongs to the
 *       coordinator.
 *   I2  `pending` counts the barrier and the tasks that have outlasted it. A shard adds its task before it leaves the
 *       barrier, and only the coordinator subtracts, so the count reaches 0 once. A task that has not ended
 *       may also add long_message.
 *   I3  A reply is sent only if the user is still the one that the rows were filtered for. */
#include "shards/search/query/search_run.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/search.h"
#include "core/search/catalog/search_catalog.h"
#include "core/search/schema/search_args.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/reply.h"
#include "shards/request/inflight/report_queue.h"
#include "shards/runtime/barrier.h"
#include "shards/runtime/server.h"
#include "shards/search/query/search_owner.h"
#include "shards/search/query/search_phase.h"

enum {
    /* In EXEC or a script: the longest wait for existing keys to be indexed, which delays all clients. */
    NESTED_WAIT_MS_MAX = 1000,
    RESTARTS_MIN = 4, /* a query may start again this often, and more often within search-indexing-wait */
    RESTART_DELAY_MS_MAX = 100, /* before other nodes are asked again */
    SHORT_TASKS_MAX = 8192,     /* of all queries with a place in a report queue; each takes about 27 kB */
    REPLY_FIRST_BYTES = 2048,
    RESPONSE_BLOB_BYTES = 256 << 10,
};

#define ERROR_CHANGING "TRYAGAIN The index or the user keeps changing during the query"

struct run_owner {
    alignas(CACHE_LINE_BYTES) struct search_owner owner;
    struct message message;
};

/* The state of a query that another node has sent. */
struct run_asked {
    struct request request; /* the command within CLUSTER QUERY */
    struct search_subquery subquery;
    struct buf response; /* moves into blobs as it grows, so that no step copies all of it */
};

/* What follows when the coordinator has done what it can. */
enum run_next { RUN_PASS, RUN_WAIT, RUN_REPLY };

struct search_run {
    struct search_input input;
    struct deferred *deferred;
    struct exec *nested; /* the command, if it is part of EXEC or a script; else NULL */
    atomic_uint pending; /* I2 */
    bool is_in_handler;  /* the command's handler has not returned yet */
    unsigned restart_count;
    int64_t discarded_ns; /* the execution time of attempts that a resharding has spoiled */

    struct report_waiter waiter; /* zero until the first barrier */
    bool has_place;              /* in the report queue */
    atomic_bool is_long;         /* a shard has sent long_message */
    struct message long_message;

    struct run_asked *asked;              /* NULL on the initiator */
    struct search_phase *phase;           /* on the initiator; NULL while no other node is needed */
    struct search_statistics *statistics; /* with input.is_partial: this node's own, from the first phase */
    uint64_t fingerprint;                 /* of the index that the initiator's input.statistics belong to */

    struct task export_task; /* fills input.exported_statistics */

    struct task task;            /* merges and replies */
    bool is_reply_queued;        /* the task has outlasted its first slice */
    int64_t spent_ns;            /* the execution time of `task` */
    struct search_cursor result; /* the rows and their user, even without WITHCURSOR */
    bool is_merged;
    int64_t timeout_ms;
    int64_t longest_ns; /* the execution time of the slowest shard's task */
    size_t counted_bytes;
    struct mem_exemption exemption; /* what the coordinator holds, also what it took from the shards */
    struct buf why;                 /* the error reply; empty unless the query has failed */

    unsigned owner_count; /* the number of shards; 0 for FT.CURSOR READ */
    struct run_owner owners[];
};

static enum run_next run_collect(struct shard *shard, struct search_run *run);
static bool run_proceed(struct shard *shard, struct search_run *run, enum run_next next);
static void run_complete(struct shard *shard, struct search_run *run);

/* Runs a stage on the coordinator. What it allocates belongs to the query, and so must not evict keys. */
static enum run_next run_exempt(struct shard *shard, struct search_run *run,
                                enum run_next (*stage)(struct shard *, struct search_run *)) {
    int64_t counted_before = mem_counted_bytes();
    enum run_next next = stage(shard, run);
    mem_exemption_add(&run->exemption, counted_before);
    return next;
}

/* ---- passes ---- */

static struct search_run *run_of(const struct search_owner *owner) {
    return CONTAINER_OF(owner->input, struct search_run, input);
}

static const char REPORT_KIND[] = "query";

static void run_leave_queue(struct shard *shard, struct search_run *run) {
    if (run->has_place)
        report_queue_leave(shard, REPORT_KIND);
    run->has_place = false;
}

static void pass_count_down(struct shard *shard, void *ctx) {
    struct search_run *run = ctx;
    dcheck(atomic_load(&run->pending) != 0); /* I2 */
    if (atomic_fetch_sub(&run->pending, 1) != 1)
        return;
    enum run_next next = run_exempt(shard, run, run_collect);
    if (next != RUN_PASS || run->restart_count != 0)
        run_leave_queue(shard, run);
    if (run_proceed(shard, run, next))
        run_complete(shard, run);
}

static void pass_on_long(struct shard *shard, struct message *message) {
    struct search_run *run = CONTAINER_OF(message, struct search_run, long_message);
    run_leave_queue(shard, run);
    pass_count_down(shard, run);
}

static void pass_on_task_paused(struct shard *shard, struct search_owner *owner) {
    struct search_run *run = run_of(owner);
    owner->on_paused = NULL;
    if (atomic_exchange(&run->is_long, true))
        return;
    atomic_fetch_add(&run->pending, 1); /* I2 */
    run->long_message.run = pass_on_long;
    shard_send(shard, run->input.request->to.coordinator, &run->long_message);
}

static void pass_on_report(struct shard *shard, struct message *message) {
    pass_count_down(shard, run_of(&CONTAINER_OF(message, struct run_owner, message)->owner));
}

static void pass_on_task_ended(struct shard *shard, struct search_owner *owner) {
    struct run_owner *own = CONTAINER_OF(owner, struct run_owner, owner);
    own->message.run = pass_on_report;
    shard_send(shard, own->owner.input->request->to.coordinator, &own->message);
}

static void pass_on_exclusive(struct shard *shard, void *ctx) {
    struct search_run *run = ctx;
    struct search_owner *owner = &run->owners[shard->index].owner; /* I1 */
    owner->on_ended = owner->on_paused = NULL;
    if (search_owner_try_pass(owner))
        return;
    owner->on_ended = pass_on_task_ended;
    owner->on_paused = pass_on_task_paused;
    task_add(shard, &owner->task);
    atomic_fetch_add(&run->pending, 1); /* I2 */
}

/* Runs a task to its end, inside EXEC or a script. There a task cannot pause, and all clients wait for it. So
 * search-timeout limits the time of all the transaction's queries together, whatever TIMEOUT says. A data type's query
 * has no timeout, and can be killed like other reads. `spent_ns` is where the task counts its execution time. */
static void run_whole(struct search_run *run, struct shard *shard, struct task *task,
                      const int64_t *spent_ns) {
    shard_assert_baton(shard);
    int64_t *total_ns = &run->nested->engine->work.query_ns;
    int64_t limit_ms =
        run->input.ops == NULL ? config_search(run->nested->engine->config)->search_timeout : 0;
    for (bool has_work = true; has_work;) {
        int64_t before_ns = *spent_ns;
        run->input.must_stop |= !exec_spend(run->nested, BUDGET_ALLOWANCE) ||
                                (limit_ms != 0 && *total_ns / NS_PER_MS >= limit_ms);
        has_work = task->step(shard, task, BUDGET_FIXED(1));
        *total_ns += *spent_ns - before_ns;
    }
}

/* Runs a whole pass inside EXEC or a script, one shard after the other. The caller holds the batons of all shards. */
static void pass_run_whole(struct search_run *run) {
    for (unsigned i = 0; i < run->owner_count; i++) {
        struct search_owner *owner = &run->owners[i].owner;
        struct heap *outer = mem_use_heap(owner->shard->engine.heap);
        if (search_owner_begin_pass(owner))
            run_whole(run, owner->shard, &owner->task, &owner->spent_ns);
        mem_use_heap(outer);
    }
}

/* The barrier does not wait for the locks of long reads, or of commands that only rearrange a vector set, because a
 * query is not affected by either. */
static const struct barrier_ops pass_ops = {NULL, pass_on_exclusive, pass_count_down, LOCK_PASS_TO_LIST};

static void pass_start_first(struct shard *shard, struct report_waiter *waiter) {
    struct search_run *run = CONTAINER_OF(waiter, struct search_run, waiter);
    run->has_place = true;
    barrier_broadcast(shard, &pass_ops, run);
}

/* Starts a pass. Returns true if it is over already. */
static bool pass_start(struct shard *shard, struct search_run *run) {
    if (run->input.is_nested) {
        pass_run_whole(run);
        return true;
    }
    /* The handler has already waited for the key locks, as a barrier would. */
    if (run->is_in_handler && run->owner_count == 1) {
        pass_on_exclusive(shard, run);
        return atomic_load(&run->pending) == 0;
    }
    atomic_store_explicit(&run->pending, 1, memory_order_relaxed);
    if (run->waiter.start != NULL) {
        barrier_broadcast(shard, &pass_ops, run);
        return false;
    }
    run->waiter.start = pass_start_first;
    size_t running_max = server_budget_share(shard->server, SHORT_TASKS_MAX / run->owner_count, 1);
    if (report_queue_enter(shard, REPORT_KIND, running_max, &run->waiter))
        pass_start_first(shard, &run->waiter);
    return false;
}

/* ---- starting, and starting again ---- */

/* Lets a data type parse its query, from the copy of the arguments. */
static void run_parse(struct shard *shard, struct search_run *run) {
    const struct request *r = run->input.request;
    struct buf error = {0};
    struct resp_out out;
    resp_out_init(&out, &error, r->proto);
    struct exec x = {.engine = &shard->engine,
                     .command = r->command,
                     .argv = r->argv,
                     .argc = r->argc,
                     .db = r->db,
                     .out = &out};
    run->input.query = run->input.ops->begin(&x, run->owner_count);
    if (run->input.query == NULL) /* the error's text lies between the type byte and CR LF */
        buf_put(&run->why, error.ptr + 1, error.len - 3);
    buf_deinit(&error);
}

/* Divides the slots of the scope. The initiator asks other nodes at once about the slots that it does not serve. */
static void run_divide_slots(struct shard *shard, struct search_run *run) {
    struct search_scope *scope = run->input.scope;
    if (!search_scope_decide(shard, scope, &run->why) || run->asked != NULL ||
        (scope->redirects.len == 0 && scope->open_redirects.len == 0 && !run->input.is_partial))
        return;
    if (run->input.is_nested) {
        BUF_PUT_LIT(&run->why, "ERR This query needs other nodes of the cluster, so it cannot run in a "
                               "transaction or script; send it on its own");
        return;
    }
    if (run->phase == NULL) {
        run->phase = search_phase_new(shard, &run->input);
        run->phase->delay_ms =
            run->input.is_partial ? 0 : MIN_OF(run->restart_count, (unsigned)RESTART_DELAY_MS_MAX);
    }
    run->input.is_partial = true;
    search_phase_follow(shard, run->phase, buf_bytes(&scope->redirects), BYTES_NONE);
    scope->redirects.len = 0;
}

/* Prepares an *attempt*: the passes of this node's shards in one phase. Like the functions below, it returns RUN_REPLY
 * with the error in run->why if the query has failed. */
static enum run_next attempt_begin(struct shard *shard, struct search_run *run) {
    if (run->input.ops != NULL)
        run_parse(shard, run);
    if (run->input.scope == NULL && shard->slots != NULL && !search_input_is_local(&run->input))
        run->input.scope = search_scope_new(run->asked != NULL ? &run->asked->subquery.assignment : NULL);
    if (run->input.scope != NULL && run->why.len == 0)
        run_divide_slots(shard, run);
    return run->why.len == 0 ? RUN_PASS : RUN_REPLY;
}

static void drop_statistics(struct search_statistics **statistics) {
    if (*statistics != NULL)
        search_statistics_free(*statistics);
    *statistics = NULL;
}

static void attempt_reset(const struct shard *shard, struct search_run *run) {
    for (unsigned i = 0; i < run->owner_count; i++)
        search_owner_reset(shard, &run->owners[i].owner);
    if (!run->input.is_partial)
        drop_statistics(&run->input.statistics);
    if (run->input.query != NULL)
        run->input.ops->free(run->input.query);
    run->input.query = NULL;
    atomic_store_explicit(&run->input.is_cancelled, false, memory_order_relaxed);
}

static enum run_next run_begin(struct shard *shard, struct search_run *run) {
    const struct search_subquery *subquery = run->input.subquery;
    bool is_ok = search_access_init(&run->input.access, shard, run->input.request, subquery, &run->why);
    run->result.user = run->input.access.version;
    run->input.is_partial = subquery != NULL;
    if (is_ok && subquery != NULL && subquery->statistics.len != 0) {
        run->input.statistics = search_statistics_import(subquery->statistics);
        is_ok = run->input.statistics != NULL || search_fail(&run->why, SEARCH_ERROR_SUBQUERY);
    }
    return is_ok ? attempt_begin(shard, run) : RUN_REPLY;
}

static void run_drop_scope(const struct shard *shard, struct search_run *run) {
    if (run->input.scope != NULL)
        search_scope_free(shard, run->input.scope);
    run->input.scope = NULL;
}

static void run_drop_phase(const struct shard *shard, struct search_run *run) {
    if (run->phase != NULL)
        search_phase_free(shard, run->phase);
    run->phase = NULL;
}

/* Frees all that the query has made, except for the reply. */
static void run_reset(const struct shard *shard, struct search_run *run) {
    attempt_reset(shard, run);
    run_drop_scope(shard, run);
    run_drop_phase(shard, run);
    search_access_deinit(&run->input.access);
    drop_statistics(&run->input.statistics);
    drop_statistics(&run->statistics);
    buf_deinit(&run->input.exported_statistics);
    if (run->asked != NULL)
        buf_deinit(&run->asked->response);
    if (run->result.rows != NULL)
        search_rows_free(run->result.rows);
    run->result.rows = NULL;
    run->is_merged = false;
    mem_exemption_end(&run->exemption);
    (void)search_shared_count(shard, &run->counted_bytes, 0);
    buf_deinit(&run->why);
}

/* Counts a new start. Fails with `error` if there have been too many. */
static bool run_may_restart(const struct shard *shard, struct search_run *run, const char *error) {
    return ++run->restart_count <= RESTARTS_MIN ||
           io_fresh_ns(shard->io) - run->input.begun_ns < run->input.wait_ns ||
           search_fail(&run->why, "%s", error);
}

/* Starts the whole query again, or fails with `error`. */
static enum run_next run_restart(struct shard *shard, struct search_run *run, const char *error) {
    run_reset(shard, run);
    buf_truncate(&run->deferred->reply, 0);
    run->deferred->out.dropped_bytes = 0;
    if (run->owner_count == 0)
        BUF_PUT_LIT(&run->why, "NOPERM The user has changed since the cursor was opened");
    else if (run_may_restart(shard, run, error) && acl_enforce_recheck(shard, run->input.request, &run->why))
        return run_begin(shard, run);
    return RUN_REPLY;
}

/* Does not count the shards' time so far towards the timeout, because the query is not to blame for a new start. */
static void run_discard_time(struct search_run *run) {
    for (unsigned i = 0; i < run->owner_count; i++) {
        run->discarded_ns += run->owners[i].owner.spent_ns;
        run->owners[i].owner.spent_ns = 0;
    }
}

/* Starts only this node's attempt again. What the other nodes have answered stays valid. */
static enum run_next attempt_restart(struct shard *shard, struct search_run *run) {
    attempt_reset(shard, run);
    run_discard_time(run);
    search_scope_note_disturbed(shard, run->input.scope);
    bool may_restart =
        run_may_restart(shard, run, "TRYAGAIN Keys keep moving to other nodes during the query");
    return may_restart ? attempt_begin(shard, run) : RUN_REPLY;
}

/* ---- after a phase ---- */

/* task.step. It exports the rest of long statistics, and then begins the second phase. */
static bool phase_export_steps(struct shard *shard, struct task *task, struct budget *budget) {
    struct search_run *run = CONTAINER_OF(task, struct search_run, export_task);
    while (!search_statistics_export_step(run->input.statistics, &run->input.exported_statistics))
        if (!budget_spend(budget, BUDGET_ALLOWANCE))
            return true;
    if (run_proceed(shard, run, run_exempt(shard, run, attempt_begin)))
        run_complete(shard, run);
    return false;
}

/* Begins the second phase, with the statistics of all nodes. */
static enum run_next phase_use_statistics(struct shard *shard, struct search_run *run) {
    search_sum_statistics(&run->input.statistics, &run->statistics);
    search_sum_statistics(&run->input.statistics, &run->phase->statistics);
    run->fingerprint = run->owners[0].owner.fingerprint;
    run_drop_phase(shard, run);
    attempt_reset(shard, run);
    if (search_statistics_export_step(run->input.statistics, &run->input.exported_statistics))
        return attempt_begin(shard, run);
    run->export_task = (struct task){.step = phase_export_steps, .task_class = TASK_CLASS_QUERY};
    task_add(shard, &run->export_task);
    return RUN_WAIT;
}

/* Takes the other nodes' results, when both the phase and the initiator's own attempt have ended. */
static enum run_next phase_collect(struct shard *shard, struct search_run *run) {
    struct search_phase *phase = run->phase;
    if (run->input.statistics != NULL)
        search_phase_compare(phase, run->fingerprint, false);
    if (bytes_equal(buf_bytes(&phase->why), BYTES_LIT(SEARCH_ERROR_DEFINITION))) {
        run_discard_time(run);
        return run_restart(shard, run, SEARCH_ERROR_DEFINITION);
    }
    buf_put_bytes(&run->why, buf_bytes(&phase->why));
    if (run->why.len == 0 && run->input.ops == NULL &&
        !phase->has_unflushed) /* the index is about to be dropped */
        search_fail(&run->why, SEARCH_ERROR_NO_INDEX, SEARCH_SHOWN(run->input.request->argv[1]));
    if (run->why.len == 0 && run->statistics != NULL)
        return phase_use_statistics(shard, run);
    for (size_t i = 0; run->why.len == 0 && i < phase->results.count; i++) {
        if (run->input.ops != NULL)
            run->input.ops->add_exported(run->input.query, &phase->results.items[i]);
        else
            search_rows_add_exported(run->result.rows, &phase->results.items[i]);
    }
    run->longest_ns = MAX_OF(phase->longest_ns, run->longest_ns);
    /* Rows count the memory of the results. For a data type, the phase goes on counting it. */
    if (run->input.ops == NULL)
        run_drop_phase(shard, run);
    return RUN_REPLY;
}

static void phase_on_ended(struct shard *shard, void *ctx) {
    struct search_run *run = ctx;
    if (run->why.len != 0 || run_proceed(shard, run, run_exempt(shard, run, phase_collect)))
        run_complete(shard, run);
}

/* Waits for the phase. If the query has failed, so does the phase (I4 of search_phase.c). */
static enum run_next phase_await(struct search_run *run) {
    buf_put_bytes(&run->phase->why, buf_bytes(&run->why));
    run->phase->timeout_ms = run->timeout_ms;
    run->phase->on_ended = phase_on_ended;
    run->phase->ctx = run;
    return RUN_WAIT;
}

/* ---- after a pass ---- */

static void run_take_rows(const struct shard *shard, struct search_run *run) {
    run->result.index_id = run->owners[0].owner.index_id;
    for (unsigned i = 0; i < run->owner_count; i++) {
        struct search_owner *owner = &run->owners[i].owner;
        if (i == 0)
            run->result.rows = owner->rows;
        else
            search_rows_add(run->result.rows, owner->rows);
        owner->rows = NULL;
        search_owner_reset(shard, owner);
    }
    struct search_cursor_options cursor = search_rows_cursor_options(run->result.rows);
    run->result.count = cursor.is_wanted ? cursor.count : UINT64_MAX;
}

/* Passes the remaining redirects on, with the keys that the shards have listed: into the response, or to the phase. */
static void attempt_report(struct shard *shard, struct search_run *run) {
    struct search_scope *scope = run->input.scope;
    struct buf listed = {0};
    for (unsigned i = 0; i < run->owner_count && listed.len <= SEARCH_LISTED_BYTES_MAX; i++)
        buf_put_bytes(&listed, buf_bytes(&run->owners[i].owner.scope->listed));
    buf_put_bytes(&scope->redirects, buf_bytes(&scope->open_redirects));
    struct search_response response = {.fingerprint = run->owners[0].owner.fingerprint,
                                       .spent_ns = run->longest_ns,
                                       .redirects = buf_bytes(&scope->redirects),
                                       .listed = buf_bytes(&listed),
                                       .is_statistics = run->statistics != NULL,
                                       .is_flushed = run->owners[0].owner.is_flushed};
    if (listed.len > SEARCH_LISTED_BYTES_MAX) {
        BUF_PUT_LIT(&run->why, SEARCH_ERROR_LISTED);
    } else if (run->asked != NULL) {
        (void)buf_room(&run->asked->response, REPLY_FIRST_BYTES);
        search_message_put_response(&run->asked->response, &response);
    } else {
        run->phase->has_unflushed |= !response.is_flushed && scope->ranges.len != 0;
        search_phase_compare(run->phase, response.fingerprint, response.is_statistics);
        search_phase_follow(shard, run->phase, response.redirects, response.listed);
    }
    buf_deinit(&listed);
}

/* Takes the shards' results after the last pass of an attempt. */
static enum run_next attempt_end(struct shard *shard, struct search_run *run) {
    run->timeout_ms = run->owners[0].owner.timeout_ms;
    for (unsigned i = 0; i < run->owner_count; i++) {
        run->longest_ns = MAX_OF(run->owners[i].owner.spent_ns, run->longest_ns);
        search_sum_statistics(&run->statistics, &run->owners[i].owner.statistics);
    }
    if (run->input.is_partial)
        attempt_report(shard, run);
    if (run->owners[0].owner.rows != NULL)
        run_take_rows(shard, run);
    run_drop_scope(shard, run);
    if (run->phase == NULL || run->why.len != 0)
        return RUN_REPLY;
    if (search_phase_has_ended(run->phase))
        return phase_collect(shard, run);
    if (run->result.rows != NULL &&
        !search_check_memory(shard, &run->counted_bytes, search_rows_bytes(run->result.rows), &run->why))
        return RUN_REPLY;
    return phase_await(run);
}

/* Takes the results of a pass. */
static enum run_next run_collect(struct shard *shard, struct search_run *run) {
    const struct search_owner *decisive = &run->owners[0].owner;
    for (unsigned i = 1; i < run->owner_count; i++)
        if (run->owners[i].owner.outcome > decisive->outcome)
            decisive = &run->owners[i].owner;
    switch (decisive->outcome) {
    case SEARCH_OUTCOME_STATISTICS:
        for (unsigned i = 0; i < run->owner_count; i++)
            search_sum_statistics(&run->input.statistics, &run->owners[i].owner.statistics);
        return RUN_PASS;
    case SEARCH_OUTCOME_LISTING: (void)run->input.ops->end_pass(run->input.query); return RUN_PASS;
    case SEARCH_OUTCOME_MOVED: return attempt_restart(shard, run);
    case SEARCH_OUTCOME_CANCELLED:
    case SEARCH_OUTCOME_STALE: return run_restart(shard, run, ERROR_CHANGING);
    case SEARCH_OUTCOME_FAILED: buf_put_bytes(&run->why, buf_bytes(&decisive->why)); return RUN_REPLY;
    case SEARCH_OUTCOME_ROWS: break;
    }
    return run->input.ops != NULL && run->input.ops->end_pass(run->input.query) ? RUN_PASS
                                                                                : attempt_end(shard, run);
}

/* ---- merging and replying ---- */

static bool run_has_cursor(const struct search_run *run) {
    return run->asked == NULL && run->result.rows != NULL &&
           search_rows_cursor_options(run->result.rows).is_wanted;
}

/* Takes one step of the reply to a data type's query. Returns true when the reply is complete or has failed. */
static bool reply_step_keys(struct shard *shard, struct search_run *run) {
    run->deferred->client.takes_blobs = !run->is_in_handler; /* deferred_reply_now copies plain text */
    size_t bytes = run->input.ops->is_local ? 0 : run->input.ops->imported_bytes(run->input.query);
    return !search_check_time(shard, &run->input, run->spent_ns, 0, &run->why) ||
           !search_check_memory(shard, &run->counted_bytes, bytes, &run->why) ||
           run->input.ops->step_reply(run->input.query, &run->deferred->out,
                                      BUDGET_FIXED(shard->engine.allowance), &run->why);
}

/* Takes one step of merging the rows of an index query, or of writing them. Returns true when the reply is complete or
 * has failed. */
static bool reply_step_rows(struct shard *shard, struct search_run *run) {
    struct search_rows *rows = run->result.rows;
    struct resp_out *out = &run->deferred->out;
    struct budget budget = budget_fixed(shard->engine.allowance);
    int64_t timeout_ms = run->is_merged ? 0 : run->timeout_ms;
    if (!search_check_time(shard, &run->input, run->longest_ns + run->spent_ns, timeout_ms, &run->why) ||
        !search_check_memory(shard, &run->counted_bytes, search_rows_bytes(rows) + out->buf->len, &run->why))
        return true;
    if (!run->is_merged) {
        enum search_progress progress = search_rows_merge_step(rows, &budget, &run->why);
        if (progress != SEARCH_DONE)
            return progress == SEARCH_FAILED;
        run->is_merged = true;
    }
    return search_rows_reply_step(rows, run->result.count, out, &budget) || resp_is_dropped(out);
}

/* Takes one step of the response to another node. Returns true when the reply is complete or has failed. */
static bool reply_step_response(struct shard *shard, struct search_run *run) {
    struct buf *response = &run->asked->response;
    struct budget budget = budget_fixed(shard->engine.allowance);
    size_t bytes = buf_size(response) + (run->result.rows != NULL ? search_rows_bytes(run->result.rows) : 0);
    if (!search_check_time(shard, &run->input, run->longest_ns + run->spent_ns, run->timeout_ms, &run->why) ||
        !search_check_memory(shard, &run->counted_bytes, bytes, &run->why))
        return true;
    bool has_ended = true;
    if (run->input.ops != NULL)
        has_ended = run->input.ops->step_export(run->input.query, response, &budget);
    else if (run->statistics != NULL)
        has_ended = search_statistics_export_step(run->statistics, response);
    else
        has_ended = search_rows_export_step(run->result.rows, response, &budget, &run->why) != SEARCH_PAUSED;
    size_t plain_at = response->refs != NULL ? response->refs->items[response->refs->count - 1].at + 1 : 0;
    if (response->len - plain_at >= RESPONSE_BLOB_BYTES &&
        !run->is_in_handler) /* deferred_reply_now copies plain text */
        buf_move_to_blob(response, plain_at);
    if (has_ended && run->why.len == 0) {
        buf_printf(&run->deferred->reply, "$%zu\r\n", buf_size(response));
        buf_put_span(&run->deferred->reply, buf_span_all(response));
        BUF_PUT_LIT(&run->deferred->reply, "\r\n");
    }
    return has_ended;
}

static bool reply_step(struct shard *shard, struct search_run *run) {
    if (run->asked != NULL)
        return reply_step_response(shard, run);
    return run->input.ops != NULL ? reply_step_keys(shard, run) : reply_step_rows(shard, run);
}

/* task.step */
static bool reply_run_steps(struct shard *shard, struct task *task, struct budget *budget) {
    struct search_run *run = CONTAINER_OF(task, struct search_run, task);
    int64_t begun_ns = io_fresh_ns(shard->io), before_ns = run->spent_ns;
    bool has_ended;
    do {
        int64_t counted_before = mem_counted_bytes();
        has_ended = reply_step(shard, run);
        mem_exemption_add(&run->exemption, counted_before);
        run->spent_ns = before_ns + io_fresh_ns(shard->io) - begun_ns;
    } while (!has_ended && budget_spend(budget, BUDGET_ALLOWANCE));
    if (has_ended && run->is_reply_queued)
        run_complete(shard, run);
    return !has_ended;
}

/* Starts the task that merges and writes the reply. Returns true if it has ended already. */
static bool reply_start(struct shard *shard, struct search_run *run) {
    struct resp_out *out = &run->deferred->out;
    (void)buf_room(out->buf, REPLY_FIRST_BYTES);
    if (run_has_cursor(run))
        resp_array(out, 2);
    run->is_reply_queued = false;
    if (run->input.is_nested)
        run_whole(run, shard, &run->task, &run->spent_ns);
    else if (!task_try_now(shard, &run->task))
        run->is_reply_queued = true;
    if (run->is_reply_queued)
        task_add(shard, &run->task);
    return !run->is_reply_queued;
}

/* Appends the cursor's ID, or replaces the reply by the error. */
static void reply_end(const struct shard *shard, struct search_run *run) {
    struct resp_out *out = &run->deferred->out;
    if (run->why.len == 0 && run_has_cursor(run) && !resp_is_dropped(out)) {
        (void)search_shared_count(shard, &run->counted_bytes, 0); /* the rows will count as a cursor */
        mem_exemption_end(&run->exemption);
        bool is_open =
            search_rows_has_more(run->result.rows) && search_cursor_put(shard, &run->result, &run->why);
        resp_int(out, is_open ? (int64_t)run->result.id : 0);
    }
    if (run->why.len == 0)
        return;
    resp_undo(out, 0);
    resp_error(out, buf_bytes(&run->why));
}

/* ---- the command ---- */

/* Goes on as far as possible. Returns true if only reply_end remains; if not, run_complete will be called. */
static bool run_proceed(struct shard *shard, struct search_run *run, enum run_next next) {
    while (next == RUN_PASS)
        next = pass_start(shard, run) ? run_exempt(shard, run, run_collect) : RUN_WAIT;
    if (next == RUN_REPLY && run->phase != NULL && !search_phase_has_ended(run->phase)) {
        attempt_reset(shard, run);
        next = phase_await(run);
    }
    return next == RUN_REPLY && (run->why.len != 0 || reply_start(shard, run));
}

static void run_free(const struct shard *shard, struct search_run *run) {
    run_reset(shard, run);
    mem_free(run->asked);
    mem_free(run);
}

/* Sends the deferred reply and frees the query, or starts the query again if its user has changed. */
static void run_complete(struct shard *shard, struct search_run *run) {
    if (!acl_version_is_same(run->result.user,
                             search_access_version(shard, run->input.request, run->input.subquery)) &&
        run_restart(shard, run, ERROR_CHANGING) == RUN_PASS) { /* I3 */
        must(!pass_start(shard, run));
        return;
    }
    reply_end(shard, run);
    struct reply_source sources[SHARDS_MAX];
    int64_t spent_ns = run->spent_ns + run->discarded_ns;
    for (unsigned i = 0; i < run->owner_count; i++) {
        sources[i] = (struct reply_source){i, run->owners[i].owner.lsn};
        spent_ns += run->owners[i].owner.spent_ns;
    }
    run->deferred->ticks = (uint64_t)((double)spent_ns * shard->server->ticks_per_us / NS_PER_US);
    deferred_reply_merged(shard, run->deferred, sources, run->owner_count);
    run_free(shard, run);
}

static struct search_run *run_new(struct exec *x, unsigned owner_count) {
    struct shard *shard = x->host;
    struct search_run *run =
        mem_zalloc_aligned_uncounted(sizeof *run + owner_count * sizeof run->owners[0], CACHE_LINE_BYTES);
    run->deferred = deferred_begin(x);
    run->input.request = &run->deferred->request;
    run->input.begun_ns = io_fresh_ns(shard->io);
    run->input.is_nested = x->is_nested;
    run->nested = x->is_nested ? x : NULL;
    run->is_in_handler = true;
    run->task = (struct task){.step = reply_run_steps, .task_class = TASK_CLASS_QUERY};
    run->owner_count = owner_count;
    for (unsigned i = 0; i < owner_count; i++)
        run->owners[i].owner = (struct search_owner){.input = &run->input, .shard = shard->server->shards[i]};
    return run;
}

/* Ends the command's handler: replies now if the query has ended, and otherwise leaves the reply deferred. */
static void run_leave_handler(struct exec *x, struct search_run *run, bool has_ended) {
    run->is_in_handler = false;
    if (!has_ended) {
        deferred_pause(run->deferred);
        return;
    }
    reply_end(x->host, run);
    deferred_reply_now(x, run->deferred);
    run_free(x->host, run);
}

/* Unpacks CLUSTER QUERY. The initiator's settings decide what the query means, and the memory limits of both nodes
 * apply. */
static bool run_read_subquery(struct search_run *run) {
    struct run_asked *asked = run->asked = mem_zalloc_uncounted(sizeof *asked);
    asked->request = *run->input.request;
    asked->request.argv += SEARCH_SUBQUERY_ARGS;
    asked->request.argc -= SEARCH_SUBQUERY_ARGS;
    asked->request.command = command_find_name(asked->request.argv[0]);
    if (!search_message_parse_subquery(asked->request.argv[-1], &asked->subquery))
        return search_fail(&run->why, SEARCH_ERROR_SUBQUERY);
    uint64_t bytes_max = MIN_OF(run->input.limits.bytes_max, asked->subquery.limits.bytes_max);
    run->input.request = &asked->request;
    run->input.subquery = &asked->subquery;
    run->input.limits = asked->subquery.limits;
    run->input.limits.bytes_max = bytes_max;
    return true;
}

static void run_start(struct exec *x, struct search_run *run) {
    struct shard *shard = x->host;
    const struct config *config = shard->engine.config;
    int64_t wait_ms = config_search(config)->search_indexing_wait;
    run->input.wait_ns = (x->is_nested ? MIN_OF(wait_ms, NESTED_WAIT_MS_MAX) : wait_ms) * NS_PER_MS;
    run->input.limits = (struct search_limits){
        .search_rows_max = (uint64_t)config_search(config)->search_max_search_results,
        .aggregate_rows_max = (uint64_t)config_search(config)->search_max_aggregate_results,
        .timeout_ms = config_search(config)->search_timeout,
        .default_dialect = (unsigned)config_search(config)->search_default_dialect,
        .default_scorer = config_search(config)->search_default_scorer,
        .affix_bytes_min = (uint64_t)config_search(config)->search_min_prefix,
    };
    search_shared_set_limits(shard, &run->input.limits);
    /* CLUSTER QUERY is the only internal command that starts a query. */
    bool is_valid = !(x->command->flags & CMD_INTERNAL) || run_read_subquery(run);
    run_leave_handler(x, run, !is_valid || run_proceed(shard, run, run_exempt(shard, run, run_begin)));
}

void search_run_query(struct exec *x, enum search_command command) {
    const struct shard *shard = x->host;
    struct search_run *run = run_new(x, shard->server->shard_count);
    run->input.command = command;
    run_start(x, run);
}

void search_run_keys(struct exec *x, const struct exec_query_ops *ops) {
    const struct shard *shard = x->host;
    struct search_run *run = run_new(x, shard->server->shard_count);
    run->input.ops = ops;
    run_start(x, run);
}

void search_run_cursor(struct exec *x, const struct search_cursor *cursor) {
    struct search_run *run = run_new(x, 0);
    run->result = *cursor;
    run->is_merged = true;
    run_leave_handler(x, run, reply_start(x->host, run));
}
