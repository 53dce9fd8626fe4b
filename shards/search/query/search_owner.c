/* search_owner.c: one shard's task in a query. Each step checks that the query may go on, and then works on the shard's
 * keys.
 *
 * A query of an index first brings the index up to date, and then matches documents. A query that a data type defines
 * runs that type's step function. A task holds no lock between its steps, so anything may have happened since the
 * previous one.
 *
 *   I1  `handle` and `part` exist only from the first pass until an outcome other than SEARCH_OUTCOME_STATISTICS, and
 *       are used only on their shard. So is `listing`, until an outcome other than SEARCH_OUTCOME_LISTING.
 *   I2  `lsn` covers every write that a step may have seen, so the reply shows no write that could still be lost.
 *
 * Outside a transaction, a query of an index sees all earlier writes, and finds once each key that matches throughout.
 * A document that is renamed meanwhile may appear under both names or neither. FT.HYBRID is one query with two
 * searches, each merged over all shards and nodes before their rows are fused, so that ranks do not depend on where
 * keys live. It may rank a changing document by its old text and its new vector. Each shard loads the fields of up to
 * twice WINDOW documents, because loading them after the fusion would take another pass, in which a document may no
 * longer match. */
#include "shards/search/query/search_owner.h"

#include "core/base/min_max.h"
#include "core/config/sections/cluster.h"
#include "core/search/catalog/search_catalog.h"
#include "shards/execute/command/commit_command.h"
#include "shards/pubsub/receipt.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/fanout_clock.h"
#include "shards/request/slots/slot_check.h"
#include "shards/runtime/server.h"
#include "shards/search/query/search_indexing.h"
#include "shards/search/query/search_shared.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/memory_reclaim.h"

/* A client that has closed only its sending side still gets the reply to a query of this length. */
enum { ABANDONED_GRACE_NS = 100 * NS_PER_MS };

enum step_result {
    STEP_WORKED,
    STEP_INDEXED, /* the step went into the index or the scope, which is not the query's execution time */
    STEP_WAITING, /* for documents that are being read ahead, which is not execution time either */
    STEP_ENDED,
};

static int64_t age_ns(const struct shard *shard, const struct search_input *input) {
    return io_fresh_ns(shard->io) - input->begun_ns;
}

bool search_check_time(const struct shard *shard, const struct search_input *input, int64_t spent_ns,
                       int64_t timeout_ms, struct buf *why) {
    if (input->must_stop || (timeout_ms != 0 && spent_ns / NS_PER_MS >= timeout_ms))
        BUF_PUT_LIT(why, "SEARCH_TIMEOUT Timeout limit was reached");
    else if (!input->is_nested &&
             atomic_load_explicit(&input->request->to.conn->is_abandoned, memory_order_relaxed) &&
             age_ns(shard, input) >= ABANDONED_GRACE_NS)
        BUF_PUT_LIT(why, DEFERRED_ERROR_ABANDONED);
    else
        return true;
    return false;
}

bool search_check_memory(const struct shard *shard, size_t *counted, size_t bytes, struct buf *why) {
    if (search_shared_count(shard, counted, bytes))
        return true;
    BUF_PUT_LIT(why,
                "SEARCH_OOM Running queries use too much memory; see search-max-query-memory and maxmemory");
    return false;
}

void search_sum_statistics(struct search_statistics **sum, struct search_statistics **more) {
    if (*sum == NULL)
        *sum = *more;
    else if (*more != NULL)
        search_statistics_merge(*sum, *more);
    *more = NULL;
}

/* Takes a step whose allocations belong to the query, and so must not evict keys. */
static enum step_result step_exempt(struct search_owner *owner,
                                    enum step_result (*work)(struct shard *, struct search_owner *)) {
    owner->counted_before = mem_counted_bytes();
    enum step_result result = work(owner->shard, owner);
    mem_exemption_add(&owner->exemption, owner->counted_before);
    return result;
}

/* Inside step_exempt: counts the memory of the task, of which `bytes` belongs to its index or data type. */
static bool check_memory(struct search_owner *owner, size_t bytes) {
    mem_exemption_add(&owner->exemption, owner->counted_before);
    bytes += owner->scope != NULL ? search_scope_part_bytes(owner->scope) : 0;
    return search_check_memory(owner->shard, &owner->counted_bytes, bytes, &owner->why);
}

/* Checks that this node can answer a query: it is not loading, and its cluster is up. */
static bool check_node(const struct shard *shard, const struct search_input *input, struct buf *why) {
    if (gate_is_loading(shard->server))
        buf_put_bytes(why, reply_err_text(REPLY_ERR_LOADING));
    else if (shard->slots != NULL && !search_input_is_local(input) && !slots_view(shard)->is_ok &&
             !config_cluster(shard->engine.config)->cluster_allow_reads_when_down)
        buf_put_bytes(why, reply_err_text(REPLY_ERR_CLUSTERDOWN));
    else
        return true;
    return false;
}

/* Makes the reply wait for the shard's writes so far (I2). This is done at each step. Once at the end would be too
 * late, because a primary that is demoted forgets which writes were unconfirmed. A transaction waits for all writes by
 * itself. */
static void note_seen_writes(struct shard *shard, struct search_owner *owner) {
    uint64_t seen = shard->has_lsns && !owner->input->is_nested ? commit_read_all_lsn(shard) : 0;
    if (seen != 0 && !pending_replies_is_abandoned(shard->pending_replies, shard->index, owner->lsn))
        owner->lsn = commit_await(shard, owner->input->request, lsn_later(owner->lsn, seen));
    if (receipt_has_keys(shard->receipts) && !owner->input->is_nested)
        receipt_hold_reply(shard, owner->input->request);
}

/* Ends the task with this outcome, and releases its index (I1). Any outcome other than SEARCH_OUTCOME_ROWS cancels the
 * tasks of the other shards. */
static enum step_result end_with(struct search_owner *owner, enum search_outcome outcome) {
    owner->outcome = outcome;
    if (outcome != SEARCH_OUTCOME_ROWS)
        atomic_store_explicit(&owner->input->is_cancelled, true, memory_order_relaxed);
    if (owner->part != NULL)
        search_part_free(owner->part);
    if (owner->handle != NULL)
        search_catalog_release(owner->handle);
    read_ahead_clear(&owner->ahead);
    keyspace_listing_end(&owner->listing);
    owner->has_listing = false;
    owner->part = NULL;
    owner->handle = NULL;
    return STEP_ENDED;
}

/* True if the user may read the key on the initiator, and no other node has counted it. */
static bool is_key_wanted(const struct search_owner *owner, struct bytes key) {
    return search_access_wants_key(&owner->input->access, key) &&
           (owner->scope == NULL || !search_scope_part_skips(owner->shard, owner->scope, key));
}

static bool accepts_key(void *ctx, struct bytes key) {
    struct search_owner *owner = ctx;
    if (!is_key_wanted(owner, key))
        return false;
    bool is_permitted = search_access_permits_key(&owner->input->access, key);
    owner->is_denied |= !is_permitted;
    return is_permitted;
}

/* The slots to which the task is restricted, or NULL. */
static const struct slot_set *slots_of(const struct search_owner *owner) {
    return owner->scope != NULL ? owner->scope->slots : NULL;
}

static bool is_visible(void *ctx, struct bytes key) {
    const struct slot_set *slots = slots_of(ctx);
    return (slots == NULL || slot_set_has(slots, keyhash_slot(key))) && accepts_key(ctx, key);
}

/* True if the query could count a key of this name. */
static bool is_candidate(void *ctx, struct bytes key) {
    const struct search_owner *owner = ctx;
    return (owner->handle == NULL ||
            search_schema_has_prefix_of(search_index_schema(search_catalog_index(owner->handle)), key)) &&
           is_key_wanted(owner, key);
}

/* True if accepts_key holds for every key of the index, or for all keys without an index. The query then needs no
 * filter on keys, which would make it slow. */
static bool accepts_all(const struct search_owner *owner) {
    const struct search_input *input = owner->input;
    if (input->scope != NULL && input->scope->skipped.len != 0)
        return false;
    if (owner->handle == NULL)
        return search_access_allows_prefix(&input->access, BYTES_LIT(""));
    const struct search_schema *schema = search_index_schema(search_catalog_index(owner->handle));
    for (unsigned i = 0; i < schema->prefix_count; i++)
        if (!search_access_allows_prefix(&input->access, schema->prefixes[i]))
            return false;
    return true;
}

/* The budget of a step that tests keys. Each test is charged as if the user had only a few patterns, so the steps of a
 * user with more are shorter. */
static int64_t testing_allowance(const struct search_owner *owner) {
    enum { CHARGED_PATTERNS = 16 };
    size_t divisor = 1 + owner->input->access.pattern_count / CHARGED_PATTERNS;
    return MAX_OF(owner->shard->engine.allowance / (int64_t)divisor, 1);
}

static int64_t read_clock(const void *io) {
    return io_fresh_ns(io);
}

/* Inside step_exempt. A value that returns to RAM is not the query's memory, so it must count. Getting it there is not
 * execution time, unless all clients wait for it. */
static struct search_document find_document(void *ctx, struct bytes key) {
    struct search_owner *owner = ctx;
    struct shard *shard = owner->shard;
    if (!read_ahead_may_copy(&shard->engine))
        return search_catalog_find_document(&shard->engine, key);
    mem_exemption_add(&owner->exemption, owner->counted_before);
    int64_t begun_ns = io_fresh_ns(shard->io);
    struct search_document document = search_catalog_find_document(&shard->engine, key);
    if (document.read_work != 0 && !owner->input->is_nested)
        owner->spent_ns -= io_fresh_ns(shard->io) - begun_ns;
    owner->counted_before = mem_counted_bytes();
    return document;
}

static bool is_document_ready(void *owner, struct bytes key) {
    const struct engine *engine = &((const struct search_owner *)owner)->shard->engine;
    return read_ahead_is_ready(engine, search_catalog_peek(engine, key));
}

static bool read_document_ahead(void *ctx, struct bytes key, bool is_first) {
    struct search_owner *owner = ctx;
    const struct engine *engine = &owner->shard->engine;
    if (is_first)
        read_ahead_clear(&owner->ahead);
    return read_ahead_add(&owner->ahead, engine, search_catalog_peek(engine, key));
}

static bool parse(struct shard *shard, struct search_owner *owner) {
    const struct search_input *input = owner->input;
    struct search_part_options options = {
        .command = input->command,
        .argv = input->request->argv,
        .argc = input->request->argc,
        .index = search_catalog_index(owner->handle),
        .filter = {accepts_all(owner) ? NULL : accepts_key, owner, slots_of(owner)},
        .find = find_document,
        .is_ready = read_ahead_is_possible(&shard->engine) ? is_document_ready : NULL,
        .read_ahead = read_document_ahead,
        .ctx = owner,
        .limits = input->limits,
        .clock = {read_clock, shard->io},
        .begun_ns = input->begun_ns,
        .random_seed = rng_next(&shard->engine.rng),
        .is_alone = shard->server->shard_count == 1 && !input->is_partial,
    };
    owner->has_key_filter = options.filter.accepts != NULL;
    owner->part = search_part_new(&options, &owner->why);
    owner->timeout_ms = owner->part != NULL ? search_part_timeout_ms(owner->part) : 0;
    if (owner->part != NULL && input->statistics != NULL)
        search_match_use_statistics(search_part_match(owner->part), input->statistics);
    return owner->part != NULL;
}

/* Takes one step of matching. The index is up to date. */
static enum step_result match(struct shard *shard, struct search_owner *owner) {
    if (owner->part == NULL && !parse(shard, owner))
        return end_with(owner, SEARCH_OUTCOME_FAILED);
    if (owner->outcome == SEARCH_OUTCOME_STATISTICS) {
        search_match_use_statistics(search_part_match(owner->part), owner->input->statistics);
        owner->outcome = SEARCH_OUTCOME_ROWS;
    }
    struct budget budget =
        budget_fixed(owner->has_key_filter ? testing_allowance(owner) : shard->engine.allowance);
    if (!search_match_select(search_part_match(owner->part), &budget))
        return STEP_INDEXED; /* hidden documents do not count towards the timeout */
    enum search_progress progress = search_part_step(owner->part, &budget, &owner->why);
    if (progress == SEARCH_FAILED || !check_memory(owner, search_part_bytes(owner->part)))
        return end_with(owner, SEARCH_OUTCOME_FAILED);
    if (progress == SEARCH_PAUSED)
        return STEP_WORKED;
    if (progress == SEARCH_NEEDS_STATISTICS) {
        owner->outcome = SEARCH_OUTCOME_STATISTICS;
        if (owner->input->statistics != NULL) /* an earlier phase has summed them */
            return STEP_WORKED;
        owner->statistics = search_match_statistics(search_part_match(owner->part));
        return owner->input->is_partial ? end_with(owner, SEARCH_OUTCOME_ROWS) : STEP_ENDED;
    }
    owner->rows = search_part_take_rows(owner->part);
    return end_with(owner, SEARCH_OUTCOME_ROWS);
}

static bool is_freeing_memory(const struct shard *shard) {
    return engine_has_garbage(&shard->engine) || eviction_is_possible(memory_limits_of(shard, 0));
}

/* Takes one step of a query of an index. While the index is behind, the step goes into indexing. */
static enum step_result step_index(struct shard *shard, struct search_owner *owner) {
    const struct search_input *input = owner->input;
    if (!input->is_nested && search_catalog_has_backlog(shard->engine.indexes.catalog) &&
        !memory_reclaim_allows_growth(memory_limits_of(shard, 0)))
        return STEP_INDEXED;
    if (input->is_nested)
        read_ahead_finish(&owner->ahead, 1);
    if (read_ahead_is_waiting(&owner->ahead))
        return STEP_WAITING;
    enum search_catalog_state state =
        (input->is_nested ? search_catalog_catch_up_blocking
                          : search_catalog_catch_up)(owner->handle, BUDGET_FIXED(shard->engine.allowance));
    if (state == SEARCH_CATALOG_CURRENT)
        return step_exempt(owner, match);
    if (state == SEARCH_CATALOG_REPLACED || state == SEARCH_CATALOG_DROPPED)
        return end_with(owner, SEARCH_OUTCOME_STALE);
    bool will_advance = state == SEARCH_CATALOG_SCANNING || (!input->is_nested && is_freeing_memory(shard));
    if (state == SEARCH_CATALOG_BEHIND || (will_advance && age_ns(shard, input) < input->wait_ns))
        return !input->is_nested && search_catalog_is_waiting(owner->handle) ? STEP_WAITING : STEP_INDEXED;
    buf_printf(
        &owner->why,
        state == SEARCH_CATALOG_SCANNING
            ? "LOADING The existing keys are being indexed (%d%% done); wait, or raise search-indexing-wait"
            : "OOM Indexing of the existing keys is paused by maxmemory (%d%% done); raise it, or delete "
              "keys",
        (int)(100 * search_catalog_progress(owner->handle)));
    return end_with(owner, SEARCH_OUTCOME_FAILED);
}

static bool may_be_elsewhere(void *ctx, struct bytes key) {
    return slot_check_may_be_elsewhere(((const struct search_owner *)ctx)->shard, key);
}

/* Takes one step of a data type's query. A step is outside the serial order of commands, so it must not delete the
 * expired keys that it meets. */
static enum step_result step_keys(struct shard *shard, struct search_owner *owner) {
    const struct search_input *input = owner->input;
    struct exec x = {.engine = &shard->engine,
                     .command = input->request->command,
                     .db = input->request->db,
                     .is_no_touch = (input->request->flags & REQUEST_NO_TOUCH) != 0,
                     .is_lazy_expiry_paused = true};
    bool has_filter = slots_of(owner) != NULL || !accepts_all(owner);
    struct exec_query_shard view = {.x = &x,
                                    .index = shard->index,
                                    .now_ms = owner->now_ms,
                                    .listing = owner->has_listing ? &owner->listing : NULL,
                                    .is_visible = has_filter ? is_visible : NULL,
                                    .ctx = owner,
                                    .may_be_elsewhere = may_be_elsewhere};
    bool is_done = input->ops->step_shard(input->query, &view, BUDGET_FIXED(testing_allowance(owner)));
    size_t bytes = input->ops->shard_bytes(input->query, shard->index);
    if (!check_memory(owner, bytes))
        return end_with(owner, SEARCH_OUTCOME_FAILED);
    if (!is_done)
        return STEP_WORKED;
    if (input->is_nested || input->ops->save_entry == NULL ||
        !input->ops->needs_listing(input->query, shard->index))
        return end_with(owner, SEARCH_OUTCOME_ROWS);
    owner->outcome = SEARCH_OUTCOME_LISTING;
    return STEP_ENDED;
}

/* is_visible, without the scope, which may not be prepared yet. */
static bool may_be_visible(void *owner, struct bytes key) {
    return search_access_wants_key(&((const struct search_owner *)owner)->input->access, key);
}

/* The visitor of the listing. What it allocates belongs to the query. */
static void save_entry(void *ctx, struct entry *e, [[maybe_unused]] uint64_t hash) {
    struct search_owner *owner = ctx;
    const struct search_input *input = owner->input;
    if (atomic_load_explicit(&input->is_cancelled, memory_order_relaxed))
        return;
    struct exec x = {.engine = &owner->shard->engine, .db = input->request->db};
    struct exec_query_shard view = {.x = &x,
                                    .index = owner->shard->index,
                                    .now_ms = owner->now_ms,
                                    .listing = &owner->listing,
                                    .is_visible = may_be_visible,
                                    .ctx = owner};
    int64_t counted_before = mem_counted_bytes();
    input->ops->save_entry(input->query, &view, e);
    mem_exemption_add(&owner->exemption, counted_before);
}

/* Keeps the changes of later commands from a data type's query that has not ended for good. */
static void keep_moment(struct search_owner *owner, bool has_ended) {
    const struct search_input *input = owner->input;
    if (input->ops == NULL || input->ops->save_entry == NULL || owner->has_listing ||
        (has_ended && owner->outcome != SEARCH_OUTCOME_LISTING))
        return;
    owner->has_listing = true;
    keyspace_listing_begin(&owner->listing, engine_find_db(&owner->shard->engine, input->request->db), 0,
                           (struct keyspace_visitor){save_entry, owner});
}

/* In cluster mode, the first part of each step. Returns STEP_WORKED if the query may look at the keys. */
static enum step_result step_scope(struct shard *shard, struct search_owner *owner) {
    const struct search_scope *scope = owner->input->scope;
    if (owner->scope == NULL || !search_scope_part_is_intact(shard, scope, owner->scope))
        return end_with(owner, SEARCH_OUTCOME_MOVED);
    struct search_key_filter wanted = {.accepts = is_candidate, .ctx = owner};
    enum search_progress progress =
        search_scope_part_prepare(shard, scope, owner->scope, wanted, BUDGET_FIXED(testing_allowance(owner)));
    if (progress == SEARCH_FAILED)
        BUF_PUT_LIT(&owner->why, SEARCH_ERROR_SUBQUERY);
    else if (owner->scope->listed.len > SEARCH_LISTED_BYTES_MAX)
        BUF_PUT_LIT(&owner->why, SEARCH_ERROR_LISTED);
    else if (progress == SEARCH_DONE)
        return STEP_WORKED;
    else if (check_memory(owner, 0))
        return STEP_INDEXED;
    return end_with(owner, SEARCH_OUTCOME_FAILED);
}

static enum step_result step(struct shard *shard, struct search_owner *owner) {
    const struct search_input *input = owner->input;
    if (atomic_load_explicit(&input->is_cancelled, memory_order_relaxed))
        return end_with(owner, SEARCH_OUTCOME_CANCELLED);
    if (!check_node(shard, input, &owner->why) ||
        !search_check_time(shard, input, owner->spent_ns, owner->timeout_ms, &owner->why))
        return end_with(owner, SEARCH_OUTCOME_FAILED);
    note_seen_writes(shard, owner);
    enum step_result result = input->scope != NULL ? step_exempt(owner, step_scope) : STEP_WORKED;
    if (result != STEP_WORKED)
        return result;
    result = input->ops != NULL ? step_exempt(owner, step_keys) : step_index(shard, owner);
    if (!owner->is_denied)
        return result;
    owner->why.len = 0;
    BUF_PUT_LIT(&owner->why,
                "NOPERM The user may read fewer keys on another primary, so the result would be incomplete");
    return end_with(owner, SEARCH_OUTCOME_FAILED);
}

static void on_documents_read(struct read_ahead_waiter *reader) {
    struct search_owner *owner = CONTAINER_OF(reader, struct search_owner, reader);
    task_add(owner->shard, &owner->task);
}

/* task.step. Each step has a fixed budget, so that its checks recur however long the slice is. */
static bool run_steps(struct shard *shard, struct task *task, struct budget *budget) {
    struct search_owner *owner = CONTAINER_OF(task, struct search_owner, task);
    for (int64_t begun_ns = io_fresh_ns(shard->io), now_ns;; begun_ns = now_ns) {
        enum step_result result = step(shard, owner);
        now_ns = io_fresh_ns(shard->io);
        if (result != STEP_INDEXED && result != STEP_WAITING)
            owner->spent_ns += now_ns - begun_ns;
        if (result == STEP_ENDED)
            break;
        if (result != STEP_WAITING && budget_spend(budget, BUDGET_ALLOWANCE))
            continue;
        if (owner->on_paused != NULL)
            owner->on_paused(shard, owner);
        if (result != STEP_WAITING || owner->on_ended == NULL) /* without it, false would mean the end */
            return true;
        owner->reader.wake = on_documents_read;
        read_ahead_await(&shard->engine, &owner->reader);
        return false;
    }
    if (owner->on_ended != NULL)
        owner->on_ended(shard, owner);
    return false;
}

static void find_index(struct shard *shard, struct search_owner *owner) {
    const struct search_input *input = owner->input;
    owner->handle =
        search_catalog_find(&shard->engine, input->request->db, input->request->argv[1], &owner->why);
    if (owner->handle == NULL && input->subquery != NULL) {
        owner->why.len = 0;
        BUF_PUT_LIT(&owner->why, SEARCH_ERROR_DEFINITION);
    }
    if (owner->handle != NULL && input->is_partial && shard->index == 0) {
        owner->fingerprint = search_catalog_fingerprint(owner->handle);
        owner->is_flushed = search_indexing_is_flushed(shard);
    }
}

bool search_owner_begin_pass(struct search_owner *owner) {
    struct shard *shard = owner->shard;
    if (owner->input->ops == NULL && owner->task.step != NULL) /* the second pass */
        return owner->outcome == SEARCH_OUTCOME_STATISTICS;
    if (owner->task.step == NULL && owner->input->ops != NULL)
        owner->now_ms = fanout_clock_agree(&owner->input->agreed_ms, shard->engine.now_ms);
    else if (owner->task.step != NULL && owner->outcome != SEARCH_OUTCOME_ROWS && !owner->has_listing)
        return false; /* it has failed, and the pass only ends the listings of other shards */
    if (owner->task.step == NULL && owner->input->scope != NULL && !gate_is_loading(shard->server))
        owner->scope = search_scope_part_new(shard, owner->input->scope);
    owner->task = (struct task){.step = run_steps, .task_class = TASK_CLASS_QUERY};
    if (owner->input->ops != NULL)
        return true;
    note_seen_writes(shard, owner); /* definitions are writes too */
    if (check_node(shard, owner->input, &owner->why))
        find_index(shard, owner);
    if (owner->handle == NULL) {
        (void)end_with(owner, SEARCH_OUTCOME_FAILED);
        return false;
    }
    search_catalog_hold(owner->handle);
    owner->index_id = search_catalog_id(owner->handle);
    return true;
}

bool search_owner_try_pass(struct search_owner *owner) {
    if (!search_owner_begin_pass(owner))
        return true;
    bool has_ended = task_try_now(owner->shard, &owner->task);
    keep_moment(owner, has_ended);
    return has_ended;
}

void search_owner_reset(const struct shard *coordinator, struct search_owner *owner) {
    must(owner->handle == NULL); /* I1 */
    must(!owner->has_listing);   /* I1 */
    atomic_store(&owner->input->agreed_ms, 0);
    if (owner->rows != NULL)
        search_rows_free(owner->rows);
    if (owner->statistics != NULL)
        search_statistics_free(owner->statistics);
    if (owner->scope != NULL)
        search_scope_part_free(owner->scope);
    owner->rows = NULL;
    owner->statistics = NULL;
    owner->scope = NULL;
    owner->task.step = NULL;
    owner->is_denied = false;
    buf_deinit(&owner->why);
    mem_exemption_end(&owner->exemption);
    (void)search_shared_count(coordinator, &owner->counted_bytes, 0);
}
