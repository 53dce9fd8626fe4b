/* txn_pipeline.c: the loop over a pipeline's commands, and the checks between them. */
#include "shards/execute/multi/txn_pipeline.h"

#include "core/base/keyhash.h"
#include "core/exec/lent.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/multi/nested_call.h"
#include "shards/execute/owner/nested_memory.h"
#include "shards/execute/txn/txn_borrow.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/inflight/undo_log.h"
#include "shards/request/slots/slot_check.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/memory_limits.h"

static bool txn_pipeline_wakes(const struct lent_key *key) {
    return key->is_ready && key->has_waiters;
}

/* True if the commands so far have made a key ready on which a client is blocked. */
static bool txn_pipeline_has_woken(const struct exec *x) {
    const struct lent_set *lent = x->lent;
    if (lent == NULL)
        return wait_queue_is_due(((const struct shard *)x->host)->wait_queue);
    for (unsigned i = 0; lent->late_keys == NULL && i < lent->key_count; i++)
        if (txn_pipeline_wakes(&lent->keys[i]))
            return true;
    for (struct hashtable_node *node = lent->late_keys != NULL ? hashtable_first(lent->late_keys) : NULL;
         node != NULL; node = hashtable_next(lent->late_keys, node))
        if (txn_pipeline_wakes(&CONTAINER_OF(node, struct lent_late_key, node)->key))
            return true;
    return false;
}

/* True if the command would be admitted now. `request` is that of the transaction, with the command's slot. */
static bool txn_pipeline_admits(struct shard *shard, const struct request *request,
                                const struct multi_batch_item *item) {
    struct acl_request call = {ACL_CONTEXT_TOPLEVEL, item->command, item->argc, item->argv, request->db};
    if (UNLIKELY(request->user != 0) && !acl_enforce_would_admit(shard, request->user, &call))
        return false;
    if (request->multi->has_several_slots && !slot_check_is_settled(shard, request))
        return false;
    uint32_t flags = item->command->flags & CMD_MAY_WRITE ? CMD_DENYOOM : item->command->flags;
    return !memory_limits_is_any_set(shard) || item->is_refused ||
           memory_limits_refusal(shard, request->db, flags) == NULL;
}

static const struct entry *txn_pipeline_find(const struct exec *x, const struct key_ref *key) {
    if (x->lent != NULL) {
        const struct lent_key *lent = lent_set_find(x->lent, key->db, key->name);
        return lent != NULL ? lent->entry : NULL;
    }
    const struct keyspace *ks = engine_find_db(x->engine, key->db);
    return ks != NULL ? keyspace_find(ks, key->name, keyhash_hash(key->name, x->engine->hash_seed)) : NULL;
}

/* True if the command has only hidden an expired key or field, as reads do in an attempt, while someone may be waiting
 * for the event of its deletion. */
static bool txn_pipeline_has_hidden_expiry(const struct exec *x, const struct multi_batch_item *item) {
    if (LIKELY(x->engine->ops.on_event == NULL) || x->engine->is_replica ||
        (item->command->flags & CMD_WRITE) || item->command->group == GROUP_SCRIPTING)
        return false;
    struct key_list keys;
    key_list_init(&keys);
    key_list_add_command(&keys, ((const struct shard *)x->host)->server, item->command, item->argc,
                         item->argv, x->db);
    bool has_hidden = false;
    for (unsigned i = 0; i < keys.count && !has_hidden; i++) {
        const struct entry *e = txn_pipeline_find(x, &keys.items[i]);
        has_hidden = e != NULL && entry_due_ms(e) != ENTRY_NO_EXPIRE && entry_due_ms(e) <= x->engine->now_ms;
    }
    key_list_deinit(&keys);
    return has_hidden;
}

static void txn_pipeline_run_item(struct exec *x, const struct multi_batch *batch,
                                  struct multi_batch_item *item) {
    int db = x->db;
    struct nested_call call = {item->command, item->argc, item->argv, &db, x->out->proto};
    const struct buf *reply = x->out->buf;
    size_t before = reply->len;
    if (UNLIKELY(item->is_refused)) {
        resp_err(x->out, batch->oom_error);
        stats_record_rejected(x->host, item->command, reply_err_text(batch->oom_error));
        item->reply_bytes = reply->len - before;
        return;
    }
    struct nested_memory memory;
    x->engine->work.query_ns = 0;
    x->engine->work.may_stop_later = false;
    nested_memory_begin(&memory, x, NESTED_MEMORY_ALONE);
    bool has_run = nested_run_item(x, item, &call);
    nested_memory_end(&memory, x);
    item->reply_bytes = reply->len - before;
    resp_check_nested(x->out, before);
    /* The undo log may hold the memory that an earlier command has freed. */
    bool is_refused = reply->len > before + 4 && memcmp(reply->ptr + before, "-OOM", 4) == 0;
    if (has_run && (is_refused || txn_pipeline_has_hidden_expiry(x, item)))
        undo_fail(x->undo, UNDO_NEEDS_ROOM);
}

static void txn_pipeline_update_clock(struct exec *x) {
    if (x->undo->borrower != NULL)
        txn_borrow_release_time(x->undo->borrower);
    shard_update_clock(x->host);
}

/* Runs the commands and returns their number. `request` is that of the run. */
static unsigned txn_pipeline_run_items(struct exec *x, struct multi_batch *batch, struct request *request) {
    struct shard *shard = x->host;
    uint64_t ticks = 0; /* of running; a borrower's waits advance x->begun_ticks */
    int64_t excess_work = 0;
    for (unsigned i = 0;; i++) {
        request->slot_check = batch->items[i].slot_check;
        if (!txn_pipeline_admits(shard, request, &batch->items[i]) ||
            (i + 1 == batch->count && txn_pipeline_has_woken(x)))
            undo_fail(x->undo, UNDO_NEEDS_ROOM);
        if (!undo_has_failed(x->undo))
            txn_pipeline_run_item(x, batch, &batch->items[i]);
        if (undo_has_failed(x->undo) || i + 1 == batch->count)
            return i + 1;
        uint64_t before = ticks;
        ticks = cycles_now() - x->begun_ticks;
        excess_work += turn_excess_work(shard, turn_own_ticks(shard, ticks - before));
        if (resp_is_dropped(x->out) || turn_is_overlong(shard, ticks) ||
            (!batch->has_few_commands && turn_is_slow(shard, excess_work))) {
            if (i != 0 && txn_pipeline_has_woken(x))
                undo_fail(x->undo, UNDO_NEEDS_ROOM);
            return i + 1;
        }
        txn_pipeline_update_clock(x);
    }
}

bool txn_pipeline_run(struct exec *x, struct multi_batch *batch) {
    struct shard *shard = x->host;
    must(x->undo != NULL);
    struct request request = *shard->run->request;
    request.flags &= (uint16_t)~REQUEST_IS_UNCOUNTED;
    struct run run;
    run_enter(&shard->run, &run);
    run.request = &request;
    run.arg_blobs = &batch->blobs;
    resp_array(x->out, batch->count);
    batch->run_count = txn_pipeline_run_items(x, batch, &request);
    for (unsigned i = batch->run_count; i < batch->count; i++)
        resp_null(x->out);
    run_leave(&shard->run, &run);
    return !undo_has_failed(x->undo);
}
