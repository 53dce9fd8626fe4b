/* search_indexing.c: decides when a shard indexes its changed keys, and drops indexes that have expired.
 *
 * A write only records its key in the shard's catalog (core/search/catalog). A few changed keys are indexed in the same
 * event loop iteration or visit. The rest is the *backlog*, which one incremental task works off, together with adding
 * vectors to their graphs. Another task scans the existing keys for a new index. If a client writes faster than the
 * backlog shrinks, the catalog has its next commands wait (writer_hold.h).
 *
 * Shard 0 of a primary decides that a TEMPORARY index has expired, because every query runs there too. It sends
 * FT.DROPINDEX through an internal connection, so that the drop is ordered, logged and replicated like a client's. If
 * the gate closes between two write steps of the drop (route_write_steps.h), it ends, and a later tick sends it
 * again. In a cluster with several primaries, shards/search/definitions drops the index instead.
 *
 * Only queries on the primary keep such an index alive. With thousands of indexes one may expire some seconds late
 * (CHECKS_MAX), and an expiry waits until the keys of earlier ones have been deleted. While writes wait for eviction,
 * indexing waits too, unless a query inside a transaction or script needs it.
 *
 * A write that adds no data, such as EXPIRE, HDEL or RENAME, waits for the index only while a query is waiting too. A
 * replica without maxmemory indexes every document. One that ignores its maxmemory still limits a document's growth by
 * it, as if it were a quarter higher and keys could be evicted. */
#include "shards/search/query/search_indexing.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/testing.h"
#include "core/search/catalog/search_definitions.h"
#include "core/search/schema/search_args.h"
#include "core/search/schema/search_describe.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/fanout.h"
#include "shards/request/slots/slots.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/writer_hold.h"
#include "shards/runtime/server.h"
#include "shards/search/query/search_shared.h"
#include "shards/storage/health/health.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/memory_reclaim.h"
#include "shards/storage/persistence/aof.h"

enum {
    IMMEDIATE_ALLOWANCES = 4, /* the budget for changes that are indexed at once, without a task */
    DROPS_MAX = 64,           /* indexes dropped per tick */
    CHECKS_MAX = 256,         /* indexes whose idle time is checked per tick */
    /* A document may add this many times its size to the indexes. Each distinct word takes over 100 bytes. */
    GROWTH_FACTOR = 32,
    GROWTH_BYTES_MIN = 16 << 10, /* a document may always add this much to an index, */
    GROWTH_INDEXES_MAX = 16,     /* and to at most this many; further indexes share that amount */
};

struct search_indexing {
    struct task backlog, scans; /* each task's list node is linked while it is queued */
    bool is_observing;
    int64_t slotless_at_ms; /* the unix time until which it was a primary without slots; INT64_MAX: it is */
    int64_t seen_flush_ms;  /* search_definitions_flushed_at_ms at the last tick */
    atomic_bool is_empty;   /* no tick since that flush has found a key; any shard reads it */

    /* Shard 0. */
    bool verdicts[SEARCH_QUESTION_COUNT]; /* shard 0's answers during a transaction; see agree */
    int64_t blind_at_ms;                  /* the last tick at which this node did not see all queries */
    struct conn_host *conn_host;          /* the host of `conn` */
    struct conn *conn;                    /* sends FT.DROPINDEX; NULL until the first drop */
};

/* ---- search_catalog_ops ---- */

static void observe(void *ctx) {
    struct shard *shard = ctx;
    shard_observe_changes(shard, &shard->indexing->is_observing, shard->engine.indexes.count != 0);
    health_set_indexing(shard, search_catalog_is_rebuilding(shard->engine.indexes.catalog));
}

static void log_displaced(void *ctx, const struct search_schema *schema) {
    enum { LOGGED_ARGUMENT_MAX = 256 };
    const struct shard *shard = ctx;
    if (shard->index != 0)
        return;
    struct arena arena = {0};
    struct buf text = {0};
    int count;
    const struct bytes *arguments = search_describe_arguments(schema, &arena, &count);
    for (int i = 0; i < count; i++) {
        buf_put_char(&text, ' ');
        buf_put_quoted(&text, bytes_of(arguments[i].ptr, MIN_OF(arguments[i].len, LOGGED_ARGUMENT_MAX)));
    }
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "A search index of this node is dropped, because the cluster's definitions differ. Its keys "
               "are kept. It was: FT.CREATE%.*s",
               (int)text.len, text.ptr);
    buf_deinit(&text);
    arena_deinit(&arena);
}

static bool may_be_lent(void *ctx, uint64_t hash) {
    const struct shard *shard = ctx;
    return (shard->locks.uses[LOCK_USE_ANY] != 0 || shard->locks.uses[LOCK_USE_BORROW] != 0) &&
           key_locks_is_locked(&shard->locks, hash);
}

static bool may_roll_back(void *ctx) {
    return shard_runner(ctx)->run->undo != NULL;
}

static bool may_scan(void *ctx, bool is_loaded) {
    struct eviction *limit = memory_limits_of(ctx, 0);
    uint64_t allowed = is_loaded ? limit->ceiling_bytes : memory_policy_margin_bytes(limit->limit_bytes);
    return !eviction_has_limit(limit) || eviction_total_bytes(limit) <= limit->limit_bytes + allowed;
}

/* Returns how much one document may add to the `index_count` indexes that cover it, together. An index that would need
 * more leaves it out, so that one oversized document cannot cost a cache its keys. The limit is the largest of:
 *
 *   - the free memory plus the margin (memory_policy.h). The margin is needed because after a restart a full server
 *     has only as much free as the document takes, and the estimate may be higher;
 *   - GROWTH_FACTOR times the document's size, as far as eviction can make room;
 *   - GROWTH_BYTES_MIN per index, for up to GROWTH_INDEXES_MAX indexes.
 *
 * A backlog may have hundreds of documents whose writes were admitted while there was room. Without eviction their
 * margins would add up, so above the ceiling only the minimum is allowed.
 *
 * A replica that ignores maxmemory has no ceiling, and always allows the growth in proportion. It still leaves out a
 * document that a primary with the same maxmemory would leave out. Otherwise one small write could exhaust the memory
 * of all replicas. It calculates with a higher limit than it has, so that it accepts a document that its primary has
 * put into all indexes. If a document fits into only some of them, the two servers may choose different ones. */
static size_t growth_bytes_max(void *ctx, size_t document_bytes, size_t index_count) {
    struct eviction *eviction = memory_limits_of(ctx, 0);
    uint64_t limit = eviction->limit_bytes;
    if (limit == 0)
        return SIZE_MAX;
    uint64_t total = eviction_total_bytes(eviction);
    if (!eviction_has_limit(eviction))
        limit += limit / MEMORY_CEILING_DIVISOR;
    else if (total > limit + eviction->ceiling_bytes && !eviction_is_possible(eviction))
        return GROWTH_BYTES_MIN;
    uint64_t room = eviction_room_bytes(eviction, 0), proportional = document_bytes * GROWTH_FACTOR;
    uint64_t choices[] = {memory_policy_margin_bytes(limit) + (limit > total ? limit - total : 0),
                          MIN_OF(proportional, room),
                          GROWTH_BYTES_MIN * MIN_OF(index_count, (size_t)GROWTH_INDEXES_MAX)};
    uint64_t most = 0;
    for (size_t i = 0; i < COUNT_OF(choices); i++)
        most = MAX_OF(choices[i], most);
    return most;
}

/* Returns the user table that decides on permissions. Shards may have different tables for a moment. The parts of an
 * ordinary command agree on one answer (fanout_agree). A global transaction has no such parts, so it always uses the
 * table of shard 0. */
static const struct acl_users *deciding_users(const struct shard *shard) {
    return (shard_stops_all(shard) ? shard->server->shards[0] : shard)->host.users;
}

static bool may_use_prefix(void *ctx, const struct exec *x, struct bytes prefix, bool is_write) {
    return acl_enforce_may_use_prefix(ctx, deciding_users(ctx), x, prefix, is_write);
}

static struct bytes user_name(void *ctx) {
    const struct shard *shard = ctx;
    const struct acl_user *user =
        acl_users_find_id(deciding_users(shard), acl_enforce_user_id(shard->run->request));
    return user != NULL ? acl_user_name(user) : BYTES_NONE;
}

/* search_catalog_ops.agree: returns the same answer on all shards. A global transaction runs the command on one shard
 * after the other, beginning with shard 0, so that shard's proposal is the answer. */
static bool agree(void *ctx, enum search_question question, bool proposal) {
    static_assert((int)SEARCH_QUESTION_COUNT <= (int)FANOUT_QUESTIONS_MAX, "each has a verdict");
    const struct shard *shard = ctx;
    struct fanout *fanout = shard->run->request->to.fanout;
    if (!shard_stops_all(shard))
        return fanout != NULL ? fanout_agree(fanout, question, proposal) : proposal;
    bool *verdict = &shard->server->shards[0]->indexing->verdicts[question];
    if (shard->index == 0)
        *verdict = proposal;
    return *verdict;
}

static enum search_sharing find_sharing(const struct shard *shard) {
    if (shard->slots == NULL || !cluster_view_has_other_primary(slots_view(shard)))
        return SEARCH_UNSHARED;
    const struct cluster_view *view = slots_view(shard);
    for (unsigned i = CLUSTER_VIEW_MYSELF + 1; i < view->node_count; i++)
        if (view->nodes[i].has_slots)
            return SEARCH_SHARED;
    return SEARCH_SHARED_WITH_SLOTLESS;
}

static enum search_sharing sharing(void *shard) {
    return find_sharing(shard);
}

static const struct exec_write_step *find_write_step(void *ctx) {
    const struct request *r = ((const struct shard *)ctx)->run->request; /* NULL while the AOF is loaded */
    const struct fanout *fanout = r != NULL ? r->to.fanout : NULL;
    return fanout != NULL && fanout->repeat != NULL ? &fanout->write_step : NULL;
}

struct slice_call {
    struct task task;
    void (*step)(void *arg, struct budget *budget);
    void *arg;
};

static bool run_slice_call([[maybe_unused]] struct shard *shard, struct task *task, struct budget *budget) {
    const struct slice_call *call = CONTAINER_OF(task, struct slice_call, task);
    call->step(call->arg, budget);
    return false;
}

static void run_slice(void *shard, void (*step)(void *arg, struct budget *budget), void *arg) {
    struct slice_call call = {{.step = run_slice_call, .task_class = TASK_CLASS_QUERY}, step, arg};
    (void)task_try_now(shard, &call.task);
}

static void hold_writer(void *shard, struct link *writers) {
    writer_hold_add(shard, writers);
}

static void release_writers(void *shard, struct link *writers) {
    writer_hold_release(shard, writers);
}

/* ---- indexing ---- */

static bool is_serving(const struct shard *shard) {
    return !gate_is_loading(shard->server) &&
           !atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed);
}

static bool has_backlog(const struct shard *shard) {
    return search_catalog_has_backlog(shard->engine.indexes.catalog) && is_serving(shard);
}

/* True if existing keys are to be scanned now. Tests set key-load-delay to prolong loading, and it pauses the scans
 * too. */
static bool has_scans(const struct shard *shard) {
    return search_catalog_has_scans(shard->engine.indexes.catalog) && is_serving(shard) &&
           config_testing(shard->engine.config)->key_load_delay == 0;
}

static bool run_backlog(struct shard *shard, [[maybe_unused]] struct task *task, struct budget *budget) {
    if (has_backlog(shard) && memory_reclaim_allows_growth(memory_limits_of(shard, 0)))
        search_catalog_backlog_step(shard->engine.indexes.catalog, budget);
    return has_backlog(shard);
}

/* task.step: the scans of different indexes take turns, with one allowance of the budget (budget.h) each. If one
 * waits for documents, the task ends, and the next iteration of the event loop queues it again. */
static bool run_scans(struct shard *shard, [[maybe_unused]] struct task *task, struct budget *budget) {
    while (has_scans(shard)) {
        if (!search_catalog_scan_step(shard->engine.indexes.catalog, BUDGET_FIXED(shard->engine.allowance)))
            return false;
        if (!budget_spend(budget, BUDGET_ALLOWANCE))
            break;
    }
    return has_scans(shard);
}

/* Classifies the running command, so that the catalog can decide whether to slow its client down. A transaction changes
 * the keys of other shards without a request on them. There it counts as a write, whatever it runs. */
static enum search_cause find_cause(const struct shard *shard) {
    const struct command *command = shard->run->request != NULL ? shard->run->request->command : NULL;
    if (!writer_hold_is_possible(shard))
        return SEARCH_CAUSE_OTHER;
    if (command == NULL || (command->flags & CMD_DENYOOM))
        return SEARCH_CAUSE_WRITE;
    bool keeps_key = command->keyspec_count != 0 && !(command->keys[0].flags & KEY_RM);
    return (command->flags & CMD_WRITE) && keeps_key ? SEARCH_CAUSE_EDIT : SEARCH_CAUSE_OTHER;
}

void search_indexing_note_changed(struct shard *shard, int db, struct bytes key, uint64_t hash) {
    if (shard->engine.indexes.count != 0 && db == 0)
        search_catalog_note_changed(shard->engine.indexes.catalog, key, hash, find_cause(shard));
}

void search_indexing__run(struct shard *shard) {
    struct search_indexing *indexing = shard->indexing;
    dcheck(shard->run->undo == NULL);
    if (gate_is_loading(shard->server)) /* the keys may be on their way to other engines */
        return;
    /* A global transaction ends on its coordinator's heap. */
    struct heap *outer = mem_use_heap(shard->engine.heap);
    if (shard->engine.indexes.count == 0 || memory_reclaim_allows_growth(memory_limits_of(shard, 0)))
        search_catalog_read_changes(shard->engine.indexes.catalog,
                                    BUDGET_FIXED(IMMEDIATE_ALLOWANCES * shard->engine.allowance));
    if (shard->engine.indexes.count != 0)
        eviction_enforce(memory_limits_of(shard, 0)); /* admission has not seen this growth */
    mem_use_heap(outer);
    if (!link_is_linked(&indexing->backlog.link) && has_backlog(shard))
        task_add(shard, &indexing->backlog);
    if (!link_is_linked(&indexing->scans.link) && has_scans(shard))
        task_add(shard, &indexing->scans);
}

/* ---- TEMPORARY indexes ---- */

struct use_report {
    struct message message;
    uint64_t index_id;
};

static void on_use_report(struct shard *shard, struct message *message) {
    struct use_report *report = CONTAINER_OF(message, struct use_report, message);
    search_catalog_note_used(&shard->engine, report->index_id);
    mem_free(report);
}

void search_indexing_report_use(struct shard *shard, const struct search_handle *handle) {
    if (shard->index == 0 || search_index_schema(search_catalog_index(handle))->idle_ms_max == 0)
        return;
    struct use_report *report = mem_alloc(sizeof *report);
    *report = (struct use_report){{.run = on_use_report}, search_catalog_id(handle)};
    shard_send(shard, 0, &report->message);
}

/* Discards the replies to earlier drops. Returns false if some are outstanding. */
static bool collect_replies(struct conn *conn) {
    buf_clear(&conn->out, 0);
    link_remove(&conn->output_link);
    return conn->in_flight == 0 && reply_order_is_idle(&conn->order);
}

static bool may_drop(const struct shard *shard) {
    return !shard->is_cron_paused && !busy_is_any(shard->server) &&
           gate_check(shard, GATE_FOR_DELAYED, CMD_WRITE, NULL) == GATE_RUN;
}

/* True if the keys of an expired index may be deleted with it. The expiry counts as an FT.DROPINDEX by the index's
 * creator, with the permissions that this user has now. */
static bool is_creator_allowed(const struct shard *shard, const struct search_schema *schema) {
    struct bytes name = search_schema_creator(schema), argv[] = {BYTES_LIT("FT.DROPINDEX"), schema->name};
    const struct acl_user *user = name.len != 0 ? acl_users_find(shard->server->acl->users, name) : NULL;
    struct acl_call call = {command_find_name(BYTES_LIT("ft.dropindex")), COUNT_OF(argv), argv, 0,
                            shard->engine.db_count};
    bool is_allowed = user != NULL && user->is_on;
    for (unsigned i = 0; is_allowed && i < schema->prefix_count; i++)
        is_allowed = acl_may_use_prefix(user, &call, schema->prefixes[i], true);
    return is_allowed;
}

void search_indexing_log_kept(const struct shard *shard, struct bytes name, struct bytes why) {
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "The TEMPORARY index '%.*s' has expired, but its keys are kept: %.*s.", SEARCH_SHOWN(name),
               (int)why.len, why.ptr);
}

/* True if the keys of an expired index are to be deleted. Otherwise logs why not. */
static bool check_deletion(const struct shard *shard, const struct search_definition *d) {
    const struct search_schema *schema = search_index_schema(search_catalog_index(d->handle));
    struct bytes name = search_schema_creator(schema);
    struct buf why = {0};
    if (!search_definitions_spares_skipped(d))
        BUF_PUT_LIT(&why, "it may now include keys that SKIPINITIALSCAN has left out");
    else if (!is_creator_allowed(shard, schema))
        buf_printf(&why, "its creator '%.*s' is not an enabled user who may delete them with FT.DROPINDEX",
                   SEARCH_SHOWN(name));
    else
        return true;
    search_indexing_log_kept(shard, schema->name, buf_bytes(&why));
    buf_deinit(&why);
    return false;
}

bool search_indexing_is_own_conn(const struct shard *shard, const struct conn *conn) {
    return conn == shard->indexing->conn;
}

bool search_indexing_may_go_on(const struct shard *shard, uint64_t index_id) {
    if (shard->engine.is_replica || !is_serving(shard) || !may_drop(shard) ||
        find_sharing(shard) != SEARCH_UNSHARED)
        return false;
    const struct search_definition *d = search_definitions_find_id(&shard->engine, index_id);
    return d != NULL && is_creator_allowed(shard, search_index_schema(search_catalog_index(d->handle)));
}

static void send_own_command(struct shard *shard, int argc, const struct bytes *argv) {
    struct search_indexing *indexing = shard->indexing;
    if (indexing->conn == NULL) {
        indexing->conn_host = mem_alloc(sizeof *indexing->conn_host);
        indexing->conn = shard_new_primary_conn(shard, indexing->conn_host,
                                                atomic_fetch_add(&shard->server->next_conn_id, 1) + 1);
    }
    shard->server->hooks->route_streamed(
        indexing->conn,
        &(struct conn_request){.command = command_find(argc, argv), .argc = argc, .argv = argv});
}

bool search_indexing_try_send(struct shard *shard, int argc, const struct bytes *argv) {
    struct conn *conn = shard->indexing->conn;
    if (!is_serving(shard) || !may_drop(shard) || (conn != NULL && !collect_replies(conn)))
        return false;
    send_own_command(shard, argc, argv);
    outbox_push(shard);
    return true;
}

static void send_drop(struct shard *shard, const struct search_handle *handle, bool keeps_keys) {
    struct buf name = {0}; /* a copy, because the drop may run at once and free the schema */
    char id[NUM_INT_TEXT_MAX];
    buf_put_bytes(&name, search_index_schema(search_catalog_index(handle))->name);
    struct bytes argv[] = {BYTES_LIT("FT.DROPINDEX"), buf_bytes(&name),
                           keeps_keys ? BYTES_LIT("_FORCEKEEPDOCS") : BYTES_LIT("DD"),
                           bytes_of(id, num_from_uint(id, search_catalog_id(handle)))};
    send_own_command(shard, COUNT_OF(argv), argv);
    buf_deinit(&name);
}

bool search_indexing_has_expired(const struct shard *shard, struct search_definition *definition) {
    return search_definitions_has_expired(definition, io_now_ns(shard->io) / NS_PER_MS,
                                          shard->indexing->blind_at_ms);
}

static void drop_expired(struct shard *shard) {
    struct search_indexing *indexing = shard->indexing;
    bool is_shared = find_sharing(shard) != SEARCH_UNSHARED;
    bool is_idle = indexing->conn == NULL || collect_replies(indexing->conn);
    unsigned count = 0;
    if (shard->engine.is_replica || !is_serving(shard)) /* the idle time starts when this node takes over */
        indexing->blind_at_ms = io_now_ns(shard->io) / NS_PER_MS;
    for (unsigned left = MIN_OF(shard->engine.indexes.count, CHECKS_MAX); left > 0 && count < DROPS_MAX;
         left--) {
        struct search_definition *d = search_definitions_take_turn(&shard->engine);
        if (!search_indexing_has_expired(shard, d) || !is_idle || !may_drop(shard))
            continue;
        bool keeps_keys = d->is_expiring && d->is_db_replaced; /* as in a later write step */
        count++;
        if (is_shared)
            shard->server->hooks->expire_index(shard, search_catalog_id(d->handle));
        else
            send_drop(shard, d->handle, keeps_keys || !check_deletion(shard, d));
    }
    if (count != 0)
        outbox_push(shard);
}

/* ---- the feature ---- */

/* The first view after a start has no ID and no slots, whatever nodes.conf says. */
static bool is_slotless_primary(const struct cluster_view *view) {
    const struct cluster_view_node *myself = &view->nodes[CLUSTER_VIEW_MYSELF];
    return view->primary == CLUSTER_VIEW_NONE && !myself->has_slots && myself->id[0] != '\0';
}

bool search_indexing_was_slotless(const struct shard *shard, int64_t since_ms) {
    return since_ms < shard->indexing->slotless_at_ms;
}

void search_indexing_note_view(struct shard *shard) {
    if (is_slotless_primary(slots_view(shard)))
        shard->indexing->slotless_at_ms = INT64_MAX;
    else if (shard->indexing->slotless_at_ms == INT64_MAX)
        shard->indexing->slotless_at_ms = io_wall_ms(shard->io);
}

/* After a flush that the AOF has replayed, keys may have come and gone without a tick. */
static void note_keys_since_flush(struct shard *shard) {
    struct search_indexing *indexing = shard->indexing;
    const struct keyspace *ks = engine_find_db(&shard->engine, 0);
    int64_t flush_ms = search_definitions_flushed_at_ms(&shard->engine);
    if (flush_ms != indexing->seen_flush_ms || atomic_load(&indexing->is_empty))
        atomic_store(&indexing->is_empty,
                     flush_ms >= shard->server->start_ms && (ks == NULL || keyspace_count(ks) == 0));
    indexing->seen_flush_ms = flush_ms;
}

bool search_indexing_is_flushed(const struct shard *shard) {
    int64_t at_ms = search_definitions_flushed_at_ms(&shard->engine);
    if (at_ms == 0)
        return false;
    if (at_ms < shard->slots->gained_at_ms)
        return false; /* a slot has come later, with keys that were not flushed */
    bool is_empty = true;
    for (unsigned i = 0; i < shard->server->shard_count; i++)
        is_empty &= atomic_load(&shard->server->shards[i]->indexing->is_empty);
    return is_empty ||
           shard->engine.now_ms - at_ms < config_cluster(shard->engine.config)->cluster_node_timeout;
}

void search_indexing_init(struct shard *shard) {
    static const struct search_catalog_ops ops = {
        .on_defined = observe,
        .on_displaced = log_displaced,
        .may_be_lent = may_be_lent,
        .may_roll_back = may_roll_back,
        .may_scan = may_scan,
        .growth_bytes_max = growth_bytes_max,
        .may_use_prefix = may_use_prefix,
        .user_name = user_name,
        .agree = agree,
        .sharing = sharing,
        .find_write_step = find_write_step,
        .run_slice = run_slice,
        .hold_writer = hold_writer,
        .release_writers = release_writers,
        .count_cursors = search_cursor_count,
    };
    shard->engine.ops.search = &ops;
    shard->indexing = mem_zalloc(sizeof *shard->indexing);
    shard->indexing->backlog = (struct task){.step = run_backlog, .task_class = TASK_CLASS_INDEXING};
    shard->indexing->scans = (struct task){.step = run_scans, .task_class = TASK_CLASS_INDEX_SCAN};
}

void search_indexing_stop(struct shard *shard) {
    SHARD_WAIT_UNTIL(shard, shard->indexing->conn == NULL || collect_replies(shard->indexing->conn));
}

void search_indexing_deinit(struct shard *shard) {
    if (shard->indexing->conn != NULL)
        conn_free(shard->indexing->conn);
    mem_free(shard->indexing->conn_host);
    mem_free(shard->indexing);
}

void search_indexing_tick(struct shard *shard) {
    if (LIKELY(shard->engine.indexes.catalog == NULL))
        return;
    if (!gate_is_loading(shard->server))
        note_keys_since_flush(shard);
    observe(shard);
    search_catalog_resume(shard->engine.indexes.catalog);
    if (shard->index == 0)
        drop_expired(shard);
}

int64_t search_indexing_due_ms(const struct shard *shard) {
    const struct search_indexing *indexing = shard->indexing;
    if (LIKELY(shard->engine.indexes.catalog == NULL))
        return DUE_NEVER;
    const struct keyspace *ks = engine_find_db(&shard->engine, 0);
    return due_now_if(search_catalog_has_scans(shard->engine.indexes.catalog) ||
                      search_catalog_has_paused_scans(shard->engine.indexes.catalog) ||
                      indexing->seen_flush_ms != search_definitions_flushed_at_ms(&shard->engine) ||
                      (atomic_load(&indexing->is_empty) && ks != NULL && keyspace_count(ks) != 0));
}
