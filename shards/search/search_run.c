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
 *   I1  During a pass, each shard uses its own element of `owners`. Between passes, everything belongs to the
 *       coordinator.
 *   I2  `pending` counts the barrier and the tasks that have outlasted it. A shard adds its task before it leaves the
 *       barrier, and only the coordinator subtracts, so the count reaches 0 once.
 *   I3  A reply is sent only if the user is still the one that the rows were filtered for. */
#include "shards/search/search_run.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/search.h"
#include "shards/request/deferred.h"
#include "shards/request/reply.h"
#include "shards/runtime/barrier.h"
#include "shards/runtime/server.h"
#include "shards/search/search_owner.h"

enum {
    /* In EXEC or a script: the longest wait for existing keys to be indexed, which delays all clients. */
    NESTED_WAIT_MS_MAX = 1000,
    RESTARTS_MIN = 4, /* a query may start again this often, and more often within search-indexing-wait */
    REPLY_FIRST_BYTES = 2048,
};

struct run_owner {
    _Alignas(CACHE_LINE_BYTES) struct search_owner owner;
    struct message message;
};

struct search_run {
    struct search_input input;
    struct deferred *deferred;
    struct exec *nested; /* the command, if it is part of EXEC or a script; else NULL */
    atomic_uint pending; /* I2 */
    bool is_in_handler;  /* the command's handler has not returned yet */
    unsigned restart_count;

    struct task task;            /* merges and replies */
    bool is_reply_queued;        /* the task has outlasted its first slice */
    int64_t spent_ns;            /* the execution time of `task` */
    struct search_cursor result; /* the rows and their user, even without WITHCURSOR */
    bool is_merged;
    int64_t timeout_ms;
    int64_t longest_ns; /* the execution time of the slowest shard's task */
    size_t counted_bytes;
    struct buf why; /* the error reply; empty unless the query has failed */

    unsigned owner_count; /* the number of shards; 0 for FT.CURSOR READ */
    struct run_owner owners[];
};

static bool run_proceed(struct shard *shard, struct search_run *run);
static void run_complete(struct shard *shard, struct search_run *run);

/* ---- passes ---- */

static struct search_run *run_of(const struct search_owner *owner) {
    return CONTAINER_OF(owner->input, struct search_run, input);
}

static void pass_count_down(struct shard *shard, void *ctx) {
    struct search_run *run = ctx;
    dcheck(atomic_load(&run->pending) != 0); /* I2 */
    if (atomic_fetch_sub(&run->pending, 1) == 1 && run_proceed(shard, run))
        run_complete(shard, run);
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
    owner->on_ended = NULL;
    if (!search_owner_begin_pass(owner) || task_try_now(shard, &owner->task))
        return;
    owner->on_ended = pass_on_task_ended;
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

/* Starts a pass. Returns true if it is over already. The barrier does not wait for the locks of long reads, or of
 * commands that only rearrange a vector set, because a query is not affected by either. */
static bool pass_start(struct shard *shard, struct search_run *run) {
    static const struct barrier_ops ops = {NULL, pass_on_exclusive, pass_count_down, LOCK_PASS_TO_LIST};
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
    barrier_broadcast(shard, &ops, run);
    return false;
}

/* ---- starting, and starting again ---- */

/* Records the query's user. Shards get a new table of users at different times, so a query whose user may not read all
 * keys carries a copy of that user. */
static void run_set_user(const struct shard *shard, struct search_run *run) {
    const struct request *r = run->input.request;
    run->result.user = acl_enforce_version(shard, r);
    if (run->result.user.id == 0)
        return;
    const struct acl_user *user = acl_users_find_id(shard->host.users, run->result.user.id);
    struct acl_call call = {r->command, r->argc, r->argv, r->db, shard->engine.db_count};
    if (user == NULL)
        buf_put_bytes(&run->why, reply_err_text(REPLY_ERR_NOAUTH));
    else if (!acl_may_read_all(user, &call))
        run->input.user = acl_user_copy(user);
}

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

/* Prepares for the first pass. Returns false, with the error in run->why, if the query cannot run. */
static bool run_begin(struct shard *shard, struct search_run *run) {
    run_set_user(shard, run);
    if (run->why.len == 0 && run->input.ops != NULL)
        run_parse(shard, run);
    return run->why.len == 0;
}

/* Frees all that an attempt has made, except for the reply. */
static void run_reset(const struct shard *shard, struct search_run *run) {
    for (unsigned i = 0; i < run->owner_count; i++)
        search_owner_reset(shard, &run->owners[i].owner);
    if (run->input.user != NULL)
        acl_user_free(run->input.user);
    if (run->input.statistics != NULL)
        search_statistics_free(run->input.statistics);
    if (run->result.rows != NULL)
        search_rows_free(run->result.rows);
    if (run->input.query != NULL)
        run->input.ops->free(run->input.query);
    run->input.query = NULL;
    run->input.user = NULL;
    run->input.statistics = NULL;
    run->result.rows = NULL;
    run->is_merged = false;
    atomic_store_explicit(&run->input.is_cancelled, false, memory_order_relaxed);
    (void)search_shared_count(shard, &run->counted_bytes, 0);
    buf_deinit(&run->why);
}

/* Discards the attempt and prepares for a new first pass. Returns false, with the error in run->why, if the query may
 * not start again. */
static bool run_restart(struct shard *shard, struct search_run *run) {
    run_reset(shard, run);
    buf_truncate(&run->deferred->reply, 0);
    run->deferred->out.dropped_bytes = 0;
    if (run->owner_count == 0)
        BUF_PUT_LIT(&run->why, "NOPERM The user has changed since the cursor was opened");
    else if (++run->restart_count > RESTARTS_MIN &&
             io_fresh_ns(shard->io) - run->input.begun_ns >= run->input.wait_ns)
        BUF_PUT_LIT(&run->why, "TRYAGAIN The index or the user keeps changing during the query");
    else if (acl_enforce_recheck(shard, run->input.request, &run->why))
        return run_begin(shard, run);
    return false;
}

/* ---- between passes ---- */

static void run_sum_statistics(struct search_run *run) {
    for (unsigned i = 0; i < run->owner_count; i++) {
        struct search_owner *owner = &run->owners[i].owner;
        if (run->input.statistics == NULL)
            run->input.statistics = owner->statistics;
        else if (owner->statistics != NULL)
            search_statistics_merge(run->input.statistics, owner->statistics);
        owner->statistics = NULL;
    }
}

static void run_take_rows(const struct shard *shard, struct search_run *run) {
    run->result.index_id = run->owners[0].owner.index_id;
    run->timeout_ms = run->owners[0].owner.timeout_ms;
    for (unsigned i = 0; i < run->owner_count; i++) {
        struct search_owner *owner = &run->owners[i].owner;
        if (i == 0)
            run->result.rows = owner->rows;
        else
            search_rows_add(run->result.rows, owner->rows);
        owner->rows = NULL;
        run->longest_ns = MAX_OF(owner->spent_ns, run->longest_ns);
        search_owner_reset(shard, owner);
    }
    struct search_cursor_options cursor = search_rows_cursor_options(run->result.rows);
    run->result.count = cursor.is_wanted ? cursor.count : UINT64_MAX;
}

/* Takes the results of a pass. Returns true if another is needed. */
static bool run_collect(struct shard *shard, struct search_run *run) {
    const struct search_owner *decisive = &run->owners[0].owner;
    for (unsigned i = 1; i < run->owner_count; i++)
        if (run->owners[i].owner.outcome > decisive->outcome)
            decisive = &run->owners[i].owner;
    switch (decisive->outcome) {
    case SEARCH_OUTCOME_STATISTICS: run_sum_statistics(run); return true;
    case SEARCH_OUTCOME_CANCELLED:
    case SEARCH_OUTCOME_STALE: return run_restart(shard, run);
    case SEARCH_OUTCOME_FAILED: buf_put_bytes(&run->why, buf_bytes(&decisive->why)); break;
    case SEARCH_OUTCOME_ROWS:
        if (run->input.ops != NULL)
            return run->input.ops->end_pass(run->input.query);
        run_take_rows(shard, run);
        break;
    }
    return false;
}

/* ---- merging and replying ---- */

static bool run_has_cursor(const struct search_run *run) {
    return run->result.rows != NULL && search_rows_cursor_options(run->result.rows).is_wanted;
}

/* Takes one step of the reply to a data type's query. Returns true when the reply is complete or has failed. */
static bool reply_step_keys(struct shard *shard, struct search_run *run) {
    run->deferred->client.takes_blobs = !run->is_in_handler; /* deferred_reply_now copies plain text */
    return !search_check_time(shard, &run->input, run->spent_ns, 0, &run->why) ||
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

/* task.step */
static bool reply_run_steps(struct shard *shard, struct task *task, struct budget *budget) {
    struct search_run *run = CONTAINER_OF(task, struct search_run, task);
    int64_t begun_ns = io_fresh_ns(shard->io), before_ns = run->spent_ns;
    bool has_ended;
    do {
        has_ended = run->input.ops != NULL ? reply_step_keys(shard, run) : reply_step_rows(shard, run);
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

/* Continues after a pass. Returns true if only reply_end remains; if not, run_complete will be called. */
static bool run_proceed(struct shard *shard, struct search_run *run) {
    while (run_collect(shard, run))
        if (!pass_start(shard, run))
            return false;
    return run->why.len != 0 || reply_start(shard, run);
}

static void run_free(const struct shard *shard, struct search_run *run) {
    run_reset(shard, run);
    mem_free(run);
}

/* Sends the deferred reply and frees the query, or starts the query again if its user has changed. */
static void run_complete(struct shard *shard, struct search_run *run) {
    if (!acl_version_is_same(run->result.user, acl_enforce_version(shard, run->input.request)) &&
        run_restart(shard, run)) { /* I3 */
        must(!pass_start(shard, run));
        return;
    }
    reply_end(shard, run);
    struct reply_source sources[SHARDS_MAX];
    int64_t spent_ns = run->spent_ns;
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
        mem_zalloc_aligned(sizeof *run + owner_count * sizeof run->owners[0], CACHE_LINE_BYTES);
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

static void run_start(struct exec *x, struct search_run *run) {
    struct shard *shard = x->host;
    int64_t wait_ms = config_search(shard->engine.config)->search_indexing_wait;
    run->input.wait_ns = (x->is_nested ? MIN_OF(wait_ms, NESTED_WAIT_MS_MAX) : wait_ms) * NS_PER_MS;
    run_leave_handler(x, run, !run_begin(shard, run) || (pass_start(shard, run) && run_proceed(shard, run)));
}

void search_run_query(struct exec *x, enum search_command command) {
    struct shard *shard = x->host;
    const struct config *config = shard->engine.config;
    struct search_run *run = run_new(x, shard->server->shard_count);
    run->input.command = command;
    run->input.limits = (struct search_limits){
        .search_rows_max = (uint64_t)config_search(config)->search_max_search_results,
        .aggregate_rows_max = (uint64_t)config_search(config)->search_max_aggregate_results,
        .bytes_max = search_shared_query_bytes_max(shard),
        .timeout_ms = config_search(config)->search_timeout,
        .default_dialect = (unsigned)config_search(config)->search_default_dialect,
    };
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
