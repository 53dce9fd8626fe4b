/* txn_borrow.c: starts, suspends, resumes and ends borrowers.
 *
 * A running request keeps some of its state in its shard. A borrower has its own copy of that (struct
 * borrow_context), and exchanges the two whenever it starts or stops running.
 *
 *   I1  A borrower runs only on its coordinator's own thread, between two messages.
 *   I2  Before its place, nothing of a borrower can be seen: its keys are locked, and its effects, messages and
 *       statistics are held.
 *   I3  It runs only under the rules that have admitted it (struct borrow_rules), and is admitted again when it takes
 *       its place. So it needs no drain to wait for it.
 *   I4  Its time is fixed from its first use of a key or of TIME. It fails if one of its keys has expired between that
 *       time and a later grant, or if TIME has told a previous user of one of its keys a later time.
 *   I5  It runs only while it has a loan, or while no shard lock is pending on its coordinator. So a global
 *       transaction that has all its shard locks never waits for the baton of a shard that runs a borrower.
 *
 * Subscribers are not borrowed. They are counted without a lock, and again when the borrower takes its place; if the
 * number has changed, it is retried. A script cannot be suspended while it is busy, or inside a finalizer or an
 * operator's metamethod. It is then retried with the keys that it has named so far. Any shard lock recalls all loans of
 * its shard, so frequent calls of SCAN or DBSIZE repeat some scripts.
 *
 * A loan takes three trips to the key's owner: for the key, for the borrower's place, and to return the key. A
 * borrower's other keys stay locked meanwhile, which limits the rate of one job queue. If a borrower took its place
 * first, the owners of its later keys would have reserved none in their logs, and an epoch marker or a round could
 * split the script. */
#include "shards/execute/txn/txn_borrow.h"

#include "cluster/view/redirect.h"
#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/os/fiber.h"
#include "shards/execute/command/call.h"
#include "shards/execute/command/effect_reservation.h"
#include "shards/execute/command/txn_counters.h"
#include "shards/execute/owner/keys.h"
#include "shards/execute/owner/nested_memory.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/execute/owner/watch.h"
#include "shards/execute/txn/borrow_budget.h"
#include "shards/execute/txn/lend_key.h"
#include "shards/execute/txn/loan.h"
#include "shards/execute/txn/told_times.h"
#include "shards/execute/txn/txn_lend.h"
#include "shards/pubsub/notify.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/slots/slot_check.h"
#include "shards/request/stats/monitor.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/runtime/yield.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/script_store/function_store.h"
#include "shards/storage/script_store/script_state.h"

enum {
    BORROW_RETURNS_MAX = 16,    /* recalls of unused loans that an attempt puts up with */
    BORROW_LONG_RUN_US = 50000, /* an attempt that fails after running this long is not repeated */
};

/* What decides how a request's commands are checked, and what their effects look like. Versions are compared instead of
 * addresses, because a later table can have the address of one that has been freed. */
struct borrow_rules {
    uint64_t config_version, users_version;
    uint64_t view_sequence;
    uint64_t dropped_libraries, settings_version;
    unsigned log_format;
    bool has_aof, is_replica;
};

/* The state of a running request that is kept in its shard. */
struct borrow_context {
    struct run *run; /* the innermost; NULL until the borrower starts */
    struct engine_work work;
    struct buf monitor_lines;
    bool has_dropped_lines;
    struct shard_random random;
    int64_t clock_us;
};

struct txn_borrow {
    struct link link; /* in `charging`, `starting` or `ready` */
    struct shard *shard;
    struct txn_lend_placed placed; /* has the request, its reply and its loans */
    struct txn_borrow_options options;
    struct buf known_keys; /* those of an earlier attempt */
    struct key_list declared;
    struct expected_keys expected;
    struct keys_reservation *reservation; /* may be NULL */
    struct borrow_charge charge;
    struct fiber *fiber;
    struct exec x; /* stands for the request in its undo log */
    struct resp_out out;
    struct undo undo;
    struct effect_draft draft;
    struct effect_reservation no_frame;
    struct run run;                /* the base of the runs on its fiber */
    struct borrow_context context; /* the borrower's, or while it runs the shard's */
    struct borrow_rules rules;
    uint64_t ticks;         /* of running */
    unsigned checked_count; /* of loans, at the last txn_borrow_check */
    bool has_begun;         /* the handler has been called */
    bool has_fixed_time;    /* I4 */
    bool knows_time;        /* it has called TIME */
    bool puts_off;          /* it runs on despite recalls, to name its keys for a retry with lent keys */
    bool is_blameless;      /* the failure does not count towards TXN_RETRY_COUNT_MAX */
};

static bool borrow_poll(struct shard *shard, struct task *task, struct budget *budget);

void txn_borrow_init(struct txn_borrowers *all) {
    all->poll.step = borrow_poll;
    link_init_head(&all->charging);
    link_init_head(&all->starting);
    link_init_head(&all->ready);
}

void txn_borrow_configure(struct txn_borrowers *all) {
    all->config_version++;
}

void txn_borrow_trim(struct txn_borrowers *all) {
    while (txn_borrow_has_spare_fibers(all))
        fiber_free(DYNARRAY_POP(&all->idle_fibers));
}

void txn_borrow_deinit(struct txn_borrowers *all) {
    while (all->idle_fibers.count != 0)
        fiber_free(DYNARRAY_POP(&all->idle_fibers));
    DYNARRAY_DEINIT(&all->idle_fibers);
    borrow_hints_deinit(&all->hints);
}

/* ---- the context ---- */

static struct borrow_rules borrow_rules_of(const struct shard *shard) {
    const struct script_state *scripts = shard->server->script_state;
    return (struct borrow_rules){.config_version = shard->borrowers->config_version,
                                 .users_version = shard->host.users->version,
                                 .view_sequence = shard->slots != NULL ? shard->slots->sequence : 0,
                                 .dropped_libraries = atomic_load(&shard->server->functions->drops),
                                 .settings_version =
                                     scripts->of_scripts.version + scripts->of_functions.version,
                                 .log_format = effect_log_format(shard),
                                 .has_aof = shard->engine.effects_on,
                                 .is_replica = shard->engine.is_replica};
}

static bool borrow_has_same_rules(const struct txn_borrow *b) {
    const struct borrow_rules now = borrow_rules_of(b->shard), *then = &b->rules;
    return now.config_version == then->config_version && now.users_version == then->users_version &&
           now.view_sequence == then->view_sequence && now.dropped_libraries == then->dropped_libraries &&
           now.settings_version == then->settings_version && now.log_format == then->log_format &&
           now.has_aof == then->has_aof && now.is_replica == then->is_replica;
}

static void borrow_swap_context(struct txn_borrow *b) {
    struct shard *shard = b->shard;
    struct borrow_context next = b->context;
    txn_retry_swap_random(shard, &next.random);
    b->context =
        (struct borrow_context){run_switch(&shard->run, next.run), shard->engine.work, shard->monitor->lines,
                                shard->monitor->has_dropped,       next.random,        shard->engine.now_us};
    shard->engine.work = next.work;
    shard->monitor->lines = next.monitor_lines;
    shard->monitor->has_dropped = next.has_dropped_lines;
    if (next.clock_us != shard->engine.now_us)
        engine_set_clock(&shard->engine, next.clock_us);
}

static void borrow_enter(struct txn_borrow *b) {
    struct shard *shard = b->shard;
    monitor_flush(shard); /* the line of the request precedes those of its calls */
    borrow_swap_context(b);
    effect_reservation_enter_txn(shard, &b->no_frame, &b->draft.reservation); /* I2 */
    if (b->x.undo == NULL)
        undo_begin(&b->undo, &b->x, b->options.subject);
    else
        undo_resume(&b->undo);
    b->undo.borrower = b;
    if (!borrow_has_same_rules(b)) /* I3 */
        undo_fail(&b->undo, UNDO_NEEDS_KEY);
}

static void borrow_leave(struct txn_borrow *b) {
    if (b->x.undo != NULL)
        undo_suspend(&b->undo);
    effect_reservation_leave(b->shard);
    borrow_swap_context(b);
    if (b->context.clock_us > b->shard->engine.now_us)
        shard_set_clock(b->shard, b->context.clock_us);
}

/* ---- on the fiber ---- */

static bool borrow_fail(struct txn_borrow *b, enum undo_failure failure) {
    undo_fail(&b->undo, failure);
    return false;
}

static bool borrow_may_lend(const struct txn_borrow *b) {
    const struct multi_batch *batch = b->placed.request.multi;
    return b->shard->slots == NULL && (batch == NULL || batch->watcher == NULL);
}

/* A retry with lent keys needs all their names, so the run before it puts off recalls. That holds up other requests, so
 * only the first retry does it. txn_borrow_check still ends a loop, and borrow_conclude prevents the commit. */
static bool borrow_review(struct txn_borrow *b) {
    struct loan_set *loans = b->placed.loans;
    enum loan_verdict verdict = b->puts_off ? LOAN_RECALLED : loan_set_review(b->shard, loans);
    b->is_blameless = verdict == LOAN_WOUNDED;
    if (verdict != LOAN_KEEP || loans->returned > BORROW_RETURNS_MAX) {
        b->puts_off = !b->is_blameless && b->placed.request.retry_count == 1 && borrow_may_lend(b) &&
                      loan_set_put_off(loans);
        if (!b->puts_off)
            undo_fail(&b->undo, UNDO_NEEDS_KEY);
    }
    return !undo_has_failed(&b->undo);
}

/* The memory that the borrower keeps while it waits. */
static size_t borrow_kept_bytes(const struct txn_borrow *b) {
    const struct lent_set *lent = &b->placed.loans->lent;
    size_t bytes =
        b->options.script_bytes(b->shard) + b->undo.bytes + b->undo.messages.len + b->placed.reply.len;
    for (unsigned i = 0; i < lent->owner_count; i++)
        bytes += lent->effects[i].text.len;
    return bytes;
}

/* Suspends the borrower until its loans change. That time is not part of the duration of its commands. */
static bool borrow_wait(struct txn_borrow *b) {
    struct shard *shard = b->shard;
    uint64_t begun = cycles_now();
    int64_t used_bytes = shard->run->nested_memory != NULL ? eviction_used_bytes(shard->eviction) : 0;
    if (!borrow_budget_try_cover(shard, &b->charge, borrow_kept_bytes(b)) ||
        !b->options.suspend(shard, b->fiber))
        return borrow_fail(b, UNDO_NEEDS_KEY);
    for (const struct undo_caller *caller = b->undo.callers; caller != NULL; caller = caller->outer)
        caller->x->begun_ticks += shard->ticks - begun;
    if (shard->run->nested_memory != NULL)
        nested_memory_exclude(shard, eviction_used_bytes(shard->eviction) - used_bytes);
    if (!b->has_fixed_time)
        shard_update_clock(shard);
    return !undo_has_failed(&b->undo) && borrow_review(b);
}

static bool borrow_is_watched(const struct txn_borrow *b, const struct key_ref *key) {
    const struct multi_batch *batch = b->placed.request.multi;
    return batch != NULL && key >= batch->watched.items && key < batch->watched.items + batch->watched.count;
}

/* Asks for those of the keys that the borrower lacks. Returns false if the attempt has failed. */
static bool borrow_ask(struct txn_borrow *b, const struct key_list *keys) {
    struct shard *shard = b->shard;
    struct loan_set *loans = b->placed.loans;
    for (const struct key_ref *key = keys->items; key != NULL && key < keys->items + keys->count; key++) {
        /* Whether a key of an open slot is served depends on the other keys of its command (slot_check.h). */
        if (shard->slots != NULL && redirect_is_open(slots_view(shard), keyhash_slot(key->name)))
            return borrow_fail(b, UNDO_NEEDS_ALL_SHARDS);
        if (!loan_ask(shard, loans, key, borrow_is_watched(b, key)) || loans->count > TXN_BORROW_KEYS_MAX)
            return borrow_fail(b, UNDO_NEEDS_ROOM);
    }
    return true;
}

/* Returns once the borrower has the keys of both lists. A review may give some back, which are then asked for again. */
static bool borrow_get(struct txn_borrow *b, const struct key_list *first, const struct key_list *second) {
    for (;;) {
        if (!borrow_ask(b, first) || !borrow_ask(b, second))
            return false;
        if (b->placed.loans->pending == 0)
            return true;
        if (!borrow_wait(b))
            return false;
    }
}

/* True if the borrower has been refused memory for a value. It then begins again, and waits for that first. */
static bool borrow_is_refused(const struct txn_borrow *b) {
    return b->reservation == NULL && atomic_load(&b->placed.loans->claims.is_refused);
}

/* Fails at once if a key has expired for its owner only (I4), because a cold one then comes without its value. A
 * borrower does not read from flash what its owner has left unread, because that copy would not outlast a wait. */
static void borrow_mark_used(struct txn_borrow *b, const struct key_list *keys) {
    for (unsigned i = 0; i < keys->count; i++) {
        struct loan *loan = loan_find(b->placed.loans, keys->items[i].db, keys->items[i].name);
        if (UNLIKELY(loan->due_ms > b->shard->engine.now_ms && loan->due_ms <= loan->clock_ms))
            undo_fail(&b->undo, UNDO_NEEDS_KEY);
        if (UNLIKELY(lend_key_lacks_room(&loan->late.key)))
            undo_fail(&b->undo, borrow_is_refused(b) ? UNDO_NEEDS_KEY : UNDO_NEEDS_ROOM);
        loan->is_used = true;
    }
    b->has_fixed_time |= keys->count != 0;
}

bool txn_borrow_use_keys(struct txn_borrow *b, const struct key_list *keys) {
    if (undo_has_failed(&b->undo) || (keys->count != 0 && !borrow_review(b)) || /* I5 */
        !borrow_get(b, keys, &(struct key_list){0}))
        return false;
    borrow_mark_used(b, keys);
    return !undo_has_failed(&b->undo);
}

static bool borrow_check_recalls(struct txn_borrow *b) {
    return !loan_set_is_recalled(b->placed.loans) || borrow_fail(b, UNDO_NEEDS_KEY);
}

bool txn_borrow_check(struct txn_borrow *b) {
    bool has_named_more = b->checked_count != b->placed.loans->count;
    b->checked_count = b->placed.loans->count;
    return (b->puts_off && has_named_more) || borrow_check_recalls(b);
}

void txn_borrow_note_time(struct txn_borrow *b) {
    b->has_fixed_time = b->knows_time = true;
}

/* Lists the keys to borrow before the request begins. They arrive in parallel, and calls that share one wait for each
 * other before they have done any work. A script may declare words that are no keys, so only those that earlier calls
 * have used are listed. So are the predicted keys. */
static void borrow_list_first_keys(struct txn_borrow *b, struct key_list *keys) {
    const struct shard *shard = b->shard;
    const struct request *r = &b->placed.request;
    const struct borrow_hint *hint = borrow_hints_find(&shard->borrowers->hints, b->options.hint_id);
    bool is_script = r->command->group == GROUP_SCRIPTING;
    if (is_script && hint != NULL)
        borrow_hints_expect(shard, hint, r, b->declared.count, &b->expected);
    const struct key_list *first = is_script ? &b->expected.list : &b->declared;
    for (unsigned i = 0; i < first->count; i++)
        key_list_push(keys, first->items[i]);
    txn_retry_list_keys(&b->known_keys, shard->server, keys);
    if (keys->count == 0 && key_locks_has_shard_lock(&shard->locks)) /* I5: any key will do */
        key_list_add(keys, shard->server, r->argv[0], r->db);
}

static bool borrow_prepare(struct txn_borrow *b) {
    const struct request *r = &b->placed.request;
    const struct key_list *watched = r->multi != NULL ? &r->multi->watched : &(struct key_list){0};
    if (!slot_check_is_settled(b->shard, r))
        return borrow_fail(b, UNDO_NEEDS_ALL_SHARDS);
    struct key_list keys;
    key_list_init(&keys);
    borrow_list_first_keys(b, &keys);
    bool has_keys = borrow_get(b, watched, &keys);
    key_list_deinit(&keys);
    if (!has_keys)
        return false;
    borrow_mark_used(b, watched);
    for (const struct loan *loan = b->placed.loans->first; watched->count != 0 && loan != NULL;
         loan = loan->next)
        r->multi->has_changed |= loan->is_used && loan->has_changed;
    if (r->multi != NULL || r->command->group == GROUP_SCRIPTING)
        return true; /* each of its commands asks for its keys */
    borrow_mark_used(b, &b->declared);
    return request_may_write(r) ? undo_save_keys(&b->undo, &b->declared) : !undo_has_failed(&b->undo);
}

static void borrow_main(void *ctx) {
    struct txn_borrow *b = ctx;
    if (undo_has_failed(&b->undo) || !borrow_prepare(b))
        return;
    b->has_begun = true;
    enum call_result result =
        call_run(b->shard, &(struct call){.request = &b->placed.request, .reply = &b->placed.reply});
    must(result == CALL_DONE || (result == CALL_RETRY && undo_has_failed(&b->undo)));
}

/* ---- the end ---- */

/* I4 */
static bool borrow_has_valid_time(const struct txn_borrow *b) {
    const struct loan_set *loans = b->placed.loans;
    int64_t now_ms = b->shard->engine.now_ms, latest_ms = now_ms, next_due_ms = INT64_MAX;
    for (const struct loan *loan = loans->first; loan != NULL; loan = loan->next) {
        if (!loan->is_used)
            continue;
        if (b->knows_time &&
            !told_times_allow(b->shard->server->told_times, loan->late.key.hash, b->shard->engine.now_us))
            return false;
        latest_ms = MAX_OF(loan->clock_ms, latest_ms);
        if (loan->due_ms != ENTRY_NO_EXPIRE && loan->due_ms > now_ms)
            next_due_ms = MIN_OF(loan->due_ms, next_due_ms);
    }
    return next_due_ms > latest_ms;
}

void txn_borrow_release_time(struct txn_borrow *b) {
    if (!borrow_has_valid_time(b))
        undo_fail(&b->undo, UNDO_NEEDS_KEY);
    b->has_fixed_time = false;
}

/* Updates the hint after a call that has succeeded. The call had no need to borrow if an attempt would have had its
 * keys: all those of their one owner, or else the lent ones. */
static void borrow_learn(struct txn_borrow *b) {
    struct loan_set *loans = b->placed.loans;
    struct borrow_hint *hint = borrow_hints_get(&b->shard->borrowers->hints, b->options.hint_id);
    const struct request *r = &b->placed.request;
    hint->kept_bytes = b->charge.kept_bytes;
    for (unsigned i = 0; i < b->declared.count; i++) {
        struct loan *loan = loan_find(loans, b->declared.items[i].db, b->declared.items[i].name);
        if (loan == NULL)
            continue;
        hint->used_keys |= borrow_hints_bit(i);
        loan->is_declared = true;
    }
    bool is_expected =
        r->command->group == GROUP_SCRIPTING && borrow_hints_learn_names(hint, r, b->declared.count, loans);
    const struct key_list *tried = b->expected.predicted.len != 0 ? &b->expected.list : &b->declared;
    unsigned home = b->shard->index;
    bool has_home = tried->count == 0 || key_list_has_one_owner(tried, &home);
    /* An EXEC with commands of its connection runs on the coordinator. */
    has_home &= r->multi == NULL || !r->multi->uses_conn || home == b->shard->index;
    bool has_keys = true;
    for (const struct loan *loan = loans->first; loan != NULL; loan = loan->next)
        if (loan->is_used && !loan->is_declared)
            has_keys &= has_home ? loan->lender->index == home && !loan->was_cold : is_expected;
    if (has_home)
        shard_set_remove(&b->undo.subscribers, home);
    if (has_keys && shard_set_is_empty(&b->undo.subscribers))
        hint->credit -=
            YIELD_RANDOM(0) % 4 == 1 ? hint->credit : hint->credit != 0; /* simulations are short */
    else
        hint->credit = BORROW_HINTS_CREDIT;
}

/* Says how to retry an attempt that has been rolled back, although it did not need all shards. */
static void borrow_plan_retry(struct txn_borrow *b, struct retry_needs *needs) {
    const struct shard *shard = b->shard;
    const struct request *r = &b->placed.request;
    bool lacks_memory = b->charge.is_refused || borrow_is_refused(b);
    b->shard->engine.counters[COUNTER_borrower_memory_waits] += b->charge.is_refused;
    b->is_blameless |= lacks_memory;
    needs->kept_bytes = b->charge.kept_bytes;
    needs->reserves = b->reservation != NULL || borrow_is_refused(b);
    if (loan_set_is_recalled(b->placed.loans) || b->placed.loans->returned > BORROW_RETURNS_MAX)
        borrow_hints_note_recall(shard, borrow_hints_find(&shard->borrowers->hints, b->options.hint_id));
    needs->is_blameless = b->is_blameless;
    needs->age = b->placed.loans->age;
    needs->subscribers = b->undo.subscribers;
    for (const struct loan *loan = b->placed.loans->first; loan != NULL; loan = loan->next)
        if (!loan->is_ended || loan->is_used)
            txn_retry_put_key(&needs->keys,
                              &(struct key_ref){.name = loan->late.key.key, .db = loan->late.key.db});
    bool is_contended = !b->is_blameless && r->retry_count != 0 && needs->keys.len != 0;
    if (!lacks_memory && (double)b->ticks > shard->server->ticks_per_us * BORROW_LONG_RUN_US)
        needs->method = RETRY_STOP;
    else if (borrow_may_lend(b) && is_contended)
        needs->method = RETRY_LEND;
}

/* Commits or rolls back the entered borrower, and leaves it. Returns true if it has committed. */
static bool borrow_end(struct txn_borrow *b) {
    struct shard *shard = b->shard;
    dcheck(shard->run == &b->run);
    bool is_kept = !undo_has_failed(&b->undo);
    if (is_kept)
        borrow_learn(b);
    shard->engine.counters[COUNTER_script_rollbacks] -= !is_kept && !b->has_begun;
    txn_retry_end_attempt(&b->undo, b->declared.count != 0 ? b->declared.items[0].name : BYTES_NONE);
    if (!is_kept && shard->next_retry->method != RETRY_STOP)
        borrow_plan_retry(b, shard->next_retry);
    borrow_leave(b);
    effect_reservation_end_draft(shard, &b->draft, is_kept);
    buf_deinit(&b->context.monitor_lines);
    buf_deinit(&b->known_keys);
    key_list_deinit(&b->declared);
    borrow_hints_free_expected(&b->expected);
    return is_kept;
}

/* txn_lend_placed.finish */
static enum call_result borrow_finish(struct shard *shard, struct txn_lend_placed *placed) {
    struct txn_borrow *b = CONTAINER_OF(placed, struct txn_borrow, placed);
    struct multi_batch *batch = placed->request.multi;
    b->run.request = &placed->request;
    borrow_enter(b);
    if (borrow_check_recalls(b) && !notify_has_same_receivers(&b->undo))
        undo_fail(&b->undo, UNDO_NEEDS_KEY);
    int64_t time_us = shard->engine.now_us;
    if (!borrow_end(b))
        return CALL_RETRY;
    for (const struct loan *loan = placed->loans->first; b->knows_time && loan != NULL; loan = loan->next)
        if (loan->is_used)
            told_times_record(shard->server->told_times, loan->late.key.hash, time_us);
    if (batch != NULL) {
        watch_forget(shard, batch->watcher, &batch->watched);
        multi_batch_end(batch);
    }
    return CALL_DONE;
}

/* txn_lend_placed.free */
static void borrow_free(struct txn_lend_placed *placed) {
    struct txn_borrow *b = CONTAINER_OF(placed, struct txn_borrow, placed);
    keys_end_reservation(b->shard, b->reservation);
    borrow_budget_release(b->shard, &b->charge);
    loan_set_release(placed->loans);
    buf_deinit(&placed->reply);
    blob_list_deinit(&placed->blobs);
    mem_free(placed->argv);
    mem_free(b);
}

/* I3. An EXEC is admitted even after CLIENT KILL, but without its user, for whom its commands have been checked. */
static bool borrow_admit_again(struct txn_borrow *b) {
    struct request *r = &b->placed.request;
    uint32_t checked_user = r->user;
    return txn_retry_may_start(b->shard, r) && r->user == checked_user;
}

/* Continues after the entered borrower's handler has returned. */
static void borrow_conclude(struct txn_borrow *b) {
    struct shard *shard = b->shard;
    struct txn_lend_placed *placed = &b->placed;
    placed->loans->on_change = NULL;
    if (!undo_has_failed(&b->undo) && borrow_check_recalls(b) && !borrow_has_valid_time(b))
        undo_fail(&b->undo, UNDO_NEEDS_KEY);
    if (!undo_has_failed(&b->undo) && !borrow_admit_again(b)) {
        b->is_blameless = true;
        undo_fail(&b->undo, UNDO_NEEDS_KEY);
    }
    if (!undo_has_failed(&b->undo)) {
        borrow_leave(b);
        loan_set_give_back(shard, placed->loans, false);
        txn_lend_place(shard, placed, &b->undo.subscribers);
        return;
    }
    (void)borrow_end(b);
    loan_set_give_back(shard, placed->loans, true);
    txn_retry(shard, &placed->request);
    borrow_free(placed);
}

/* ---- scheduling ---- */

/* loan_set.on_change */
static void borrow_on_change(struct shard *shard, void *ctx) {
    struct txn_borrow *b = ctx;
    if (!link_is_linked(&b->link))
        link_push_back(&shard->borrowers->ready, &b->link);
}

/* Makes waiting borrowers ready, as far as the budget and the limit allow. */
static void borrow_admit(struct shard *shard) {
    struct txn_borrowers *all = shard->borrowers;
    LINK_FOR_EACH_SAFE (struct txn_borrow, b, &all->charging, link) {
        if (!borrow_budget_is_granted(shard, &b->charge))
            break;
        link_remove(&b->link);
        link_push_back(&all->starting, &b->link);
    }
    LINK_FOR_EACH_SAFE (struct txn_borrow, b, &all->starting, link) {
        if (all->active_count == TXN_BORROW_ACTIVE_MAX)
            return;
        all->active_count++;
        link_remove(&b->link);
        link_push_back(&all->ready, &b->link);
    }
}

static bool borrow_poll(struct shard *shard, struct task *task, [[maybe_unused]] struct budget *budget) {
    borrow_admit(shard);
    if (!link_is_empty(&shard->borrowers->charging))
        task_add_delayed(shard, task, io_now_ns(shard->io) + NS_PER_MS);
    return false;
}

static void borrow_enqueue(void *ctx) {
    struct txn_borrow *b = ctx;
    struct txn_borrowers *all = b->shard->borrowers;
    const struct borrow_hint *hint = borrow_hints_find(&all->hints, b->options.hint_id);
    size_t expected_bytes =
        b->charge.kept_bytes == 0 && hint != NULL ? hint->kept_bytes : b->charge.kept_bytes;
    bool needs_charge = borrow_budget_ask(b->shard, &b->charge, expected_bytes);
    link_push_back(needs_charge ? &all->charging : &all->starting, &b->link);
    borrow_admit(b->shard);
    if (UNLIKELY(!link_is_empty(&all->charging)) && !link_is_linked(&all->poll.link))
        task_add(b->shard, &all->poll);
}

static uint64_t borrow_next_age(struct shard *shard) {
    uint64_t age = (uint64_t)io_fresh_ns(shard->io) << TXN_ID_SHARD_BITS | shard->index;
    uint64_t least = shard->borrowers->last_age + (UINT64_C(1) << TXN_ID_SHARD_BITS);
    bool is_later = shard->borrowers->last_age == 0 || (int64_t)(age - least) > 0;
    return shard->borrowers->last_age = is_later ? age : least;
}

void txn_borrow_begin(struct shard *shard, const struct request *r, struct txn_borrow_options options) {
    struct txn_borrow *b = mem_zalloc_uncounted(sizeof *b);
    struct txn_lend_placed *placed = &b->placed;
    struct retry_needs none = {0}, *needs = options.needs != NULL ? options.needs : &none;
    b->shard = shard;
    b->options = options;
    b->rules = borrow_rules_of(shard); /* I3 */
    b->known_keys = needs->keys;
    b->charge.kept_bytes = needs->kept_bytes;
    b->context.random = needs->random;
    needs->keys = (struct buf){0};
    placed->request = *r;
    placed->request.argv = placed->argv =
        request_share_args(r->argc, r->argv, shard->run->arg_blobs, &placed->blobs);
    placed->loans = loan_set_new(shard, r, needs->age != 0 ? needs->age : borrow_next_age(shard));
    placed->loans->view_sequence = b->rules.view_sequence;
    placed->loans->on_change = borrow_on_change;
    placed->loans->ctx = b;
    placed->finish = borrow_finish;
    placed->free = borrow_free;
    key_list_add_command(&b->declared, shard->server, r->command, r->argc, placed->argv, r->db);
    for (unsigned i = 0; r->multi != NULL && i < r->multi->keys.count; i++)
        key_list_push(&b->declared, r->multi->keys.items[i]);
    shard->engine.counters[COUNTER_borrowers]++;
    if (UNLIKELY(needs->reserves))
        b->reservation = keys_reserve(shard, &placed->loans->claims, borrow_enqueue, b);
    else
        borrow_enqueue(b);
}

/* Gives the borrower its fiber and its context. It draws random numbers from generators of its own, so that a seed
 * that it sets is not disturbed by other scripts. */
static void borrow_start(struct txn_borrow *b) {
    struct shard *shard = b->shard;
    struct txn_borrowers *all = shard->borrowers;
    struct borrow_context *context = &b->context;
    b->fiber = all->idle_fibers.count != 0 ? DYNARRAY_POP(&all->idle_fibers) : fiber_new();
    resp_out_init(&b->out, &b->placed.reply, b->placed.request.proto);
    b->x = (struct exec){
        .engine = &shard->engine, .out = &b->out, .host = shard, .lent = &b->placed.loans->lent};
    effect_reservation_init_draft(&b->draft);
    b->run = (struct run){.arg_blobs = &b->placed.blobs, .keys = RUN_KEYS_BORROWED, .lent = b->x.lent};
    context->run = &b->run;
    context->clock_us = shard->engine.now_us;
    exec_init_work(&context->work);
    if (context->random.commands.state[0] == 0)
        rng_init(&context->random.commands, rng_next(&shard->engine.rng));
}

/* Runs a borrower until it waits or its handler returns. */
static void borrow_run(struct txn_borrow *b) {
    struct shard *shard = b->shard;
    struct txn_borrowers *all = shard->borrowers;
    uint64_t begun = shard->ticks = cycles_now();
    bool is_new = b->context.run == NULL;
    if (is_new)
        borrow_start(b);
    borrow_enter(b);
    bool has_returned = b->fiber == NULL ? !borrow_fail(b, UNDO_NEEDS_ALL_SHARDS)
                        : is_new         ? fiber_start(b->fiber, borrow_main, b)
                                         : fiber_resume(b->fiber);
    shard->ticks = cycles_now();
    b->ticks += turn_own_ticks(shard, shard->ticks - begun);
    if (!has_returned) {
        borrow_leave(b);
        return;
    }
    if (b->fiber != NULL)
        DYNARRAY_PUSH(&all->idle_fibers, b->fiber);
    all->active_count--;
    link_remove(&b->link); /* a busy script may have got a notice */
    turn_learn(shard, &b->placed.request, b->ticks);
    borrow_conclude(b);
    borrow_admit(shard);
}

void txn_borrow_run_due(struct shard *shard) {
    shard_assert_own_thread(shard); /* I1 */
    uint64_t begun = cycles_now();
    struct txn_borrow *b;
    while ((b = LINK_POP(struct txn_borrow, &shard->borrowers->ready, link)) != NULL) {
        borrow_run(b);
        if (turn_is_slice_over(shard, begun, shard->ticks))
            return;
    }
}
