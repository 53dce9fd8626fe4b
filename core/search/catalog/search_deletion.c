/* search_deletion.c: deletes the keys that an index covers, for FT.DROPINDEX with DD.
 *
 * The keys go first and the index last. While many are left, each step of the command (struct exec_write_step)
 * deletes some, and the index stays an ordinary one that follows its keys. The last step deletes the few that
 * remain and drops the index, as one write. Inside a transaction or script, there is only that step.
 *
 * So no key is deleted after the index has gone, and nothing has to be saved about a deletion in progress. After a
 * crash, a failover or an error, the index still covers the remaining keys, and the command can be repeated.
 *
 * A key that is written meanwhile is deleted too, if possible before the index has spent time on it. If writers still
 * add keys faster than they are deleted, the steps become longer. If that does not help either, the last one
 * deletes all that is left. The command must end, because the expiry of other indexes waits for it.
 *
 * A key that could not be indexed, for example because of an invalid number, stays. A SWAPDB of database 0 ends the
 * deletion with an error and drops the index; the keys that it swaps in or out are kept. KEEPDOCS also keeps the keys
 * of a TEMPORARY index, which Redis deletes, even as a replica of Basalt.
 *
 * The command replies after the last step. A TEMPORARY index whose deletion was interrupted expires again by itself. */
#include "core/search/catalog/search_catalog_internal.h"

#include "core/base/min_max.h"
#include "core/exec/key_view.h"

enum {
    DELETE_SCAN_KEYS = 16,
    DELETE_KEY_WORK = 1000,
    DELETE_NUMBER_WORK = 4, /* for looking at one document number */
    LAST_STEP_KEYS = 128,   /* the most keys of one shard that are left for the last step */
    WAITING_KEYS = 256,     /* more than one wait for the device yields */
    DOUBLINGS_MAX = 10,     /* of a step's extra work */
    SETBACKS_MAX = 32,      /* see search_deletion.setbacks; with this many, the rest is deleted at once */
};

struct deletion {
    struct exec *x;
    struct search_handle *handle;
    struct budget *budget;              /* of the slice; NULL in the last step, which cannot pause */
    struct DYNARRAY(struct bytes) keys; /* a batch of keys to test; the names point into `names` */
    struct arena names;
    bool is_waiting; /* for documents that are being read ahead */
    bool is_stuck;   /* a document has no key that could be deleted, so further steps would not end */
};

static void charge_deletion(const struct deletion *d, int64_t work) {
    if (d->budget != NULL)
        budget_charge(d->budget, work);
    else
        exec_spend_unstoppable(d->x, work);
}

static bool delete_key(const struct deletion *d, struct bytes key) {
    struct key_view kv;
    charge_deletion(d, DELETE_KEY_WORK);
    if (!key_open_write_db(d->x, 0, key, &kv))
        return false;
    key_delete(&kv);
    effect_put_del(&kv);
    exec_event(&kv, EVENT_GENERIC, "del");
    return true;
}

static void delete_if_accepted(const struct deletion *d, struct bytes key) {
    charge_deletion(d, BUDGET_ALLOWANCE); /* the cost of a FILTER is unknown */
    uint64_t hash = keyhash_hash(key, d->x->engine->hash_seed);
    if (search_written__covers(d->handle, key, hash) &&
        search_index_accepts(d->handle->index, key,
                             search_catalog__find_document(d->x->engine, key, hash, READ_AHEAD_BORROW)))
        (void)delete_key(d, key);
}

static void collect_key(void *ctx, struct entry *e, uint64_t hash) {
    struct deletion *d = ctx;
    if (search_schema_has_prefix_of(d->handle->schema, entry_key(e)) &&
        search_written__covers(d->handle, entry_key(e), hash))
        DYNARRAY_PUSH(&d->keys, arena_copy(&d->names, entry_key(e)));
}

static bool is_key_ready(const struct deletion *d, struct bytes key) {
    return read_ahead_is_ready(d->x->engine, search_catalog_peek(d->x->engine, key));
}

/* Reads ahead the documents of the batch, from this index on. */
static void read_batch_ahead(const struct deletion *d, size_t first) {
    read_ahead_clear(&d->handle->deletion_ahead);
    for (size_t i = first; i < d->keys.count; i++)
        (void)read_ahead_add(&d->handle->deletion_ahead, d->x->engine,
                             search_catalog_peek(d->x->engine, d->keys.items[i]));
}

static void clear_batch(struct deletion *d) {
    d->keys.count = 0;
    arena_clear(&d->names);
}

/* Deletes the documents among the keys of the batch, and empties it. The last step blocks for those that are not ready.
 * Another step leaves them to the index, which can wait. */
static void delete_batch(struct deletion *d) {
    for (size_t i = 0; i < d->keys.count; i++) {
        struct bytes key = d->keys.items[i];
        if (d->budget == NULL && !is_key_ready(d, key)) {
            read_batch_ahead(d, i);
            read_ahead_finish(&d->handle->deletion_ahead, 1);
        }
        if (is_key_ready(d, key))
            delete_if_accepted(d, key);
        else
            (void)search_changes__add(d->handle, key, keyhash_hash(key, d->x->engine->hash_seed));
    }
    read_ahead_clear(&d->handle->deletion_ahead);
    clear_batch(d);
}

/* Reads ahead the documents of the batch that ends at `end`, once. Returns true while they are not there. */
static bool await_batch(const struct deletion *d, uint64_t end) {
    if (d->handle->deletion.ahead_end != end)
        read_batch_ahead(d, 0);
    d->handle->deletion.ahead_end = end;
    return read_ahead_is_waiting(&d->handle->deletion_ahead);
}

/* Deletes the documents among a batch of keys that the index has not read. Returns the next position. */
static uint64_t delete_unscanned(struct deletion *d, uint64_t position) {
    const struct keyspace *ks = engine_find_db(d->x->engine, 0);
    if (ks == NULL || position == KEYSPACE_POSITION_END)
        return KEYSPACE_POSITION_END;
    uint64_t end = keyspace_scan(ks, position, DELETE_SCAN_KEYS, (struct keyspace_visitor){collect_key, d});
    d->is_waiting = d->budget != NULL && await_batch(d, end);
    if (d->is_waiting)
        clear_batch(d);
    else
        delete_batch(d);
    charge_deletion(d, DELETE_SCAN_KEYS * SEARCH_KEY_WORK);
    return d->is_waiting ? position : end;
}

static void deletion_deinit(struct deletion *d) {
    DYNARRAY_DEINIT(&d->keys);
    arena_deinit(&d->names);
}

/* ---- the steps before the last ---- */

/* The number of keys that the last step would have to look at, if a scan still has the given share of the
 * database before it. */
static uint64_t count_left(const struct search_handle *handle, double unscanned_share) {
    const struct keyspace *ks = engine_find_db(handle->catalog->engine, 0);
    return search_index_info(handle->index).documents + handle->changes.table.count +
           (handle->scan != NULL && ks != NULL ? (uint64_t)((double)keyspace_count(ks) * unscanned_share)
                                               : 0);
}

/* Falls as a scan advances, also over keys that are kept. It is too low if the scanned keys have been deleted. */
static uint64_t estimate_left(const struct search_handle *handle) {
    return count_left(handle, 1 - search_catalog_progress(handle));
}

/* Deletes the key of one document. The index must agree with the keys. The numbers are visited downwards, so that the
 * last step finds the remaining documents soon. */
static void delete_next_document(struct deletion *d) {
    const struct search_index *index = d->handle->index;
    uint32_t *number = &d->handle->deletion.number;
    struct bytes key;
    do {
        if (*number == 0 || *number > search_index_number_end(index))
            *number = search_index_number_end(index);
        if (*number == 0)
            return;
        key = search_index_key(index, --*number);
    } while (key.ptr == NULL && budget_spend(d->budget, DELETE_NUMBER_WORK));
    d->is_stuck = key.ptr != NULL && !delete_key(d, key);
}

/* The last step would block for a document, so it should have none to test that may need reading. */
static bool is_ready_for_last_step(const struct deletion *d) {
    bool may_read = read_ahead_is_needed(d->x->engine) &&
                    (d->handle->scan != NULL || search_changes__are_pending(d->handle));
    return d->is_stuck || d->handle->deletion.setbacks >= SETBACKS_MAX ||
           (count_left(d->handle, 1) <= LAST_STEP_KEYS && !may_read);
}

static void delete_slice(void *deletion, struct budget *budget) {
    struct deletion *d = deletion;
    struct search_handle *handle = d->handle;
    struct bytes key;
    d->budget = budget;
    while (budget_has_left(budget) && !d->is_waiting && !is_ready_for_last_step(d)) {
        if (handle->scan != NULL)
            search_scan__skip_to(handle, delete_unscanned(d, handle->scan->position));
        else if (search_changes__take_written(handle, &key))
            delete_if_accepted(d, key);
        else if (search_changes__catch_up(handle, budget))
            delete_next_document(d);
        else
            d->is_waiting = search_changes__are_waiting(handle);
    }
}

/* Judges a step that has left too many keys. Without writers, it is no setback if a large document has taken
 * all the time. */
static void note_progress(struct search_deletion *state, uint64_t left, bool has_writers) {
    if (has_writers && left >= state->left_before)
        state->setbacks++;
    else if (left < state->left_least && state->setbacks != 0)
        state->setbacks--;
    state->left_least = MIN_OF(left, state->left_least);
}

/* A shard may have no time left for a slice in this iteration. The extra work then still makes progress. */
bool search_deletion__run_step(struct exec *x, struct search_handle *handle, bool is_first) {
    const struct engine_ops *ops = &x->engine->ops;
    struct search_deletion *state = &handle->deletion;
    struct deletion d = {.x = x, .handle = handle};
    if (is_first || state->left_least == 0) /* FT.ALTER makes a new handle */
        *state = (struct search_deletion){.left_before = UINT64_MAX, .left_least = UINT64_MAX};
    uint64_t left = estimate_left(handle);
    bool has_writers = left > state->left_before;
    int64_t extra_work = BUDGET_ALLOWANCE * ((INT64_C(1) << MIN_OF(state->setbacks, DOUBLINGS_MAX)) - 1);
    ops->search->run_slice(ops->ctx, delete_slice, &d);
    delete_slice(&d, BUDGET_FIXED(1 + extra_work));
    bool is_ready = is_ready_for_last_step(&d);
    /* A step that has only waited is not judged, unless writers have added more than its reads can make up for. */
    bool is_outrun = has_writers && left - state->left_before > WAITING_KEYS;
    bool has_only_waited = d.is_waiting && estimate_left(handle) >= left && !is_outrun;
    if (!is_ready && !has_only_waited)
        note_progress(state, estimate_left(handle), has_writers);
    if (!has_only_waited)
        state->left_before = estimate_left(handle);
    deletion_deinit(&d);
    return is_ready;
}

/* ---- the last step ---- */

static void add_to_batch(struct deletion *d, struct bytes key) {
    DYNARRAY_PUSH(&d->keys, arena_copy(&d->names, key));
    if (d->keys.count == LAST_STEP_KEYS)
        delete_batch(d);
}

/* True if an indexed key has to be tested. `may_be_wrong`: the index has a paused update, or keys or fields have
 * expired. A document that is not in RAM has no fields that expire, and need not be read for either reason. */
static bool is_in_doubt(const struct deletion *d, struct bytes key, bool may_be_wrong) {
    const struct search_change *reading = d->handle->changes.reading;
    return (may_be_wrong && is_key_ready(d, key)) ||
           (reading != NULL && bytes_equal(key, search_change_key(reading))) ||
           search_changes__find(d->handle, key, keyhash_hash(key, d->x->engine->hash_seed)) != NULL;
}

/* The index is not brought up to date first, which could take far longer than the deletion. Instead, each key that
 * the index may be wrong about (I1 of search_catalog.c) is tested with search_index_accepts. */
void search_deletion__finish(struct exec *x, struct search_handle *handle) {
    uint64_t position = handle->scan != NULL ? handle->scan->position : KEYSPACE_POSITION_END;
    const struct search_changes *changes = &handle->changes;
    struct deletion d = {.x = x, .handle = handle};
    struct bytes key;
    bool may_be_wrong = search_index_is_updating(handle->index) ||
                        search_index_find_due(handle->index, exec_local_ms(x->engine), &key);
    /* A paused update may have a record that is not counted yet. */
    uint64_t left = search_index_info(handle->index).documents + search_index_is_updating(handle->index);
    search_catalog_hold(handle);
    search_catalog__retire(handle, SEARCH_CATALOG_DROPPED); /* so that the deletions are not recorded */
    for (uint32_t number = 0; left != 0 && number < search_index_number_end(handle->index); number++) {
        key = search_index_key(handle->index, number);
        left -= key.ptr != NULL;
        if (key.ptr != NULL && is_in_doubt(&d, key, may_be_wrong))
            add_to_batch(&d, key);
        else if (key.ptr != NULL)
            (void)delete_key(&d, key);
    }
    if (changes->reading != NULL)
        add_to_batch(&d, search_change_key(changes->reading));
    for (struct hashtable_node *n = hashtable_first(&changes->table); n;
         n = hashtable_next(&changes->table, n))
        add_to_batch(&d, search_change_key(CONTAINER_OF(n, struct search_change, node)));
    delete_batch(&d);
    while (position != KEYSPACE_POSITION_END)
        position = delete_unscanned(&d, position);
    deletion_deinit(&d);
    search_catalog_release(handle);
}
