/* search_changes.c: the keys that have changed, and the back-pressure on the clients that change them.
 *
 * The change hook may run before or after a change, and inside a script that is later rolled back. So it only
 * records the key, and the index reads what the key holds later. Recording takes a microsecond, and reading may take
 * a thousand times as long. Reading therefore runs in slices, and a writer that outruns it must wait.
 *
 * The *backlog* of an index is its changes, and its vectors that wait to enter or leave a graph. When a command adds
 * to a backlog above SEARCH_BACKLOG_HIGH, the index begins to *hold* its writers: that client, and each further one
 * that writes to it, must wait. All are released together once the backlog is SEARCH_BACKLOG_STEP lower than when
 * the hold began. For example, a write that raises the backlog to 257 waits until it is 193. So the writers cannot
 * make the backlog grow from one hold to the next.
 *
 * Changes that are not writes raise the level of that release by as much as they raise the backlog. After a million
 * keys have expired, a writer therefore waits for 64 keys to be read, and not for the million.
 *
 * A query needs a moment without any unread change. While one waits, writers are therefore held whatever the backlog
 * is, and edits such as EXPIRE count as writes.
 *
 * DEL, UNLINK and expiry never wait, and on a replica the primary's stream waits as a whole. Reading a deleted key is
 * no miss here, where Redis counts it in keyspace_misses and sends a keymiss event.
 *
 *   I1  A change is either in the table and in one queue, or it is `reading`.
 *   I2  A handle that is not retired is in the list `changed` if it has an update in progress or a change that may
 *       be read. Otherwise it is in `stalled` if it has changes of lent keys, or waits for documents.
 *
 * A backlog can exceed its bound by what its writers had already routed, and one script can add any number of keys. A
 * query inside MULTI or a script cannot pause, so it first indexes the whole backlog.
 *
 * Eviction must see memory fall, so it frees the documents of evicted keys before it takes another key. */
#include "core/search/catalog/search_catalog_internal.h"

#include "core/base/mem.h"
#include "core/exec/databases.h"

enum { COUNTED_OTHERS_MAX = 4096, VISIT_WORK = 10, AHEAD_CHANGES_MAX = 128 };

void search_changes__init(struct search_changes *changes) {
    link_init_head(&changes->written);
    link_init_head(&changes->other);
    link_init_head(&changes->lent);
    link_init_head(&changes->writers);
}

static bool is_retired(const struct search_handle *handle) {
    return handle->state != SEARCH_CATALOG_CURRENT;
}

static bool can_advance(const struct search_handle *handle) {
    return search_index_is_updating(handle->index) || !link_is_empty(&handle->changes.written) ||
           !link_is_empty(&handle->changes.other);
}

bool search_changes__are_pending(const struct search_handle *handle) {
    return search_index_is_updating(handle->index) || handle->changes.table.count != 0;
}

bool search_changes__are_waiting(const struct search_handle *handle) {
    return read_ahead_is_waiting(&handle->changes.ahead) && !handle->catalog->is_blocking;
}

static bool can_advance_now(const struct search_handle *handle) {
    return can_advance(handle) && !search_changes__are_waiting(handle);
}

/* ---- back-pressure ---- */

static size_t backlog_of(const struct search_handle *handle) {
    return handle->changes.table.count + search_index_unlinked_count(handle->index);
}

static void hold_if_behind(struct search_handle *handle) {
    struct search_changes *changes = &handle->changes;
    const struct engine_ops *ops = &handle->catalog->engine->ops;
    if (!changes->holds_writers) {
        size_t backlog = backlog_of(handle);
        if (ops->search == NULL || (backlog <= SEARCH_BACKLOG_HIGH && !changes->is_awaited))
            return;
        changes->holds_writers = true;
        changes->release_level = backlog > SEARCH_BACKLOG_STEP ? backlog - SEARCH_BACKLOG_STEP : 0;
    }
    ops->search->hold_writer(ops->ctx, &changes->writers);
}

/* True if the held writers may continue. Once the last change has been read, a waiting query gets its step first. */
static bool may_release(const struct search_handle *handle) {
    const struct search_changes *changes = &handle->changes;
    size_t backlog = backlog_of(handle);
    if (changes->is_awaited)
        return changes->table.count != 0 && backlog <= changes->release_level;
    return backlog <= changes->release_level || backlog <= SEARCH_BACKLOG_HIGH - SEARCH_BACKLOG_STEP;
}

void search_changes__settle(struct search_handle *handle) {
    struct search_changes *changes = &handle->changes;
    struct search_catalog *catalog = handle->catalog;
    link_remove(&changes->link);
    if (!is_retired(handle) && search_changes__are_pending(handle)) /* I2 */
        link_push_back(can_advance_now(handle) ? &catalog->changed : &catalog->stalled, &changes->link);
    else
        read_ahead_clear(&changes->ahead);
    if (!changes->holds_writers || !(is_retired(handle) || may_release(handle)))
        return;
    changes->holds_writers = false;
    if (catalog->engine->ops.search != NULL)
        catalog->engine->ops.search->release_writers(catalog->engine->ops.ctx, &changes->writers);
}

/* ---- recording ---- */

struct search_change *search_changes__find(const struct search_handle *handle, struct bytes key,
                                           uint64_t hash) {
    for (struct hashtable_node *n = hashtable_find(&handle->changes.table, hash); n;
         n = hashtable_find_next(n)) {
        struct search_change *change = CONTAINER_OF(n, struct search_change, node);
        if (bytes_equal(search_change_key(change), key))
            return change;
    }
    return NULL;
}

static void release_growth(struct search_change *change) {
    if (change->growth != NULL && change->growth->paused == change)
        change->growth->paused = NULL;
    if (change->growth != NULL && --change->growth->references == 0)
        mem_free(change->growth);
    change->growth = NULL;
}

static void end_skipping(struct search_change *change) {
    struct search_catalog *catalog = change->handle->catalog;
    const struct engine_ops *ops = &catalog->engine->ops;
    if (search_written__covers(change->handle, search_change_key(change), change->node.hash))
        return;
    change->former_rank = search_written__cover(change->handle, search_change_key(change), change->node.hash);
    if (ops->search != NULL && ops->search->may_roll_back != NULL && ops->search->may_roll_back(ops->ctx))
        link_push_back(&catalog->tentative, &change->in_tentative);
}

struct search_change *search_changes__add(struct search_handle *handle, struct bytes key, uint64_t hash) {
    struct search_changes *changes = &handle->changes;
    struct search_change *change = search_changes__find(handle, key, hash);
    if (change != NULL) {
        release_growth(change); /* it was for the key's former value */
        end_skipping(change);
        return change;
    }
    if (!can_advance(handle)) { /* I2 */
        link_remove(&changes->link);
        link_push_back(&handle->catalog->changed, &changes->link);
    }
    change = mem_alloc(sizeof *change + key.len);
    *change = (struct search_change){.node.hash = hash, .handle = handle, .key_bytes = key.len};
    if (key.len != 0)
        memcpy(change->key, key.ptr, key.len);
    hashtable_add(&changes->table, &change->node); /* I1 */
    link_push_back(&changes->other, &change->in_queue);
    changes->release_level++; /* note_write takes this back */
    end_skipping(change);
    return change;
}

static void note_other([[maybe_unused]] void *ctx, struct search_handle *handle, struct bytes key,
                       uint64_t hash) {
    (void)search_changes__add(handle, key, hash);
}

static void note_write([[maybe_unused]] void *ctx, struct search_handle *handle, struct bytes key,
                       uint64_t hash) {
    struct search_changes *changes = &handle->changes;
    size_t release_level = changes->release_level;
    struct search_change *change = search_changes__add(handle, key, hash);
    changes->release_level = release_level;
    if (!change->is_written) {
        link_remove(&change->in_queue);
        link_push_back(&changes->written, &change->in_queue);
    }
    change->is_written = true;
    hold_if_behind(handle);
}

static void note_edit(void *ctx, struct search_handle *handle, struct bytes key, uint64_t hash) {
    (handle->changes.is_awaited ? note_write : note_other)(ctx, handle, key, hash);
}

void search_catalog_note_changed(struct search_catalog *catalog, struct bytes key, uint64_t hash,
                                 enum search_cause cause) {
    static search_handle_visitor *const notes[] = {[SEARCH_CAUSE_OTHER] = note_other,
                                                   [SEARCH_CAUSE_EDIT] = note_edit,
                                                   [SEARCH_CAUSE_WRITE] = note_write};
    search_catalog__visit_handles(catalog, key, hash, notes[cause], NULL);
}

/* ---- reading ---- */

static void take_change(struct search_change *change) {
    hashtable_remove(&change->handle->changes.table, &change->node); /* I1 */
    link_remove(&change->in_queue);
    link_remove(&change->in_tentative);
}

static void free_change(struct search_change *change) {
    if (link_is_linked(&change->in_awaited)) {
        link_remove(&change->in_awaited);
        search_catalog__note_garbage(change->handle->catalog);
    }
    release_growth(change);
    mem_free(change);
}

void search_catalog_end_attempt(struct search_catalog *catalog, bool is_kept) {
    LINK_POP_EACH (struct search_change, change, &catalog->tentative, in_tentative)
        if (!is_kept)
            search_written__skip(change->handle, search_change_key(change), change->node.hash,
                                 change->former_rank);
}

static void end_reading(struct search_changes *changes) {
    if (changes->reading != NULL)
        free_change(changes->reading);
    changes->reading = NULL;
}

static void continue_update(struct search_handle *handle, struct budget *budget) {
    if (search_index_continue_update(handle->index, budget))
        end_reading(&handle->changes);
}

static void share_growth(void *ctx, struct search_handle *handle, struct bytes key, uint64_t hash) {
    struct search_growth *growth = ctx;
    struct search_change *change = search_changes__find(handle, key, hash);
    growth->index_count++;
    if (change != NULL && change->growth == NULL) {
        change->growth = growth;
        growth->references++;
    }
}

/* Returns the growth that a change shares with the key's other indexes. The first index that reads the key creates it
 * for all of them. Otherwise n indexes would take n * n steps to count each other. */
static struct search_growth *growth_of(struct search_change *change, struct budget *budget) {
    if (change->growth != NULL)
        return change->growth;
    struct search_growth *growth = mem_alloc(sizeof *growth);
    *growth = (struct search_growth){.references = 1};
    change->growth = growth;
    search_catalog__visit_handles(change->handle->catalog, search_change_key(change), change->node.hash,
                                  share_growth, growth);
    budget_charge(budget, (int64_t)growth->index_count * VISIT_WORK);
    return growth;
}

/* Sets how much a document may add to its index. All indexes of a key share what one write may add, so that many
 * small additions cannot make up a large one. Each takes what it needs, so an index that rejects the document, or has
 * none of its fields, leaves the amount to the others. */
static void limit_growth(struct search_change *change, const struct entry *e, struct budget *budget) {
    const struct engine *engine = change->handle->catalog->engine;
    const struct engine_ops *ops = &engine->ops;
    if (e == NULL || ops->search == NULL || ops->search->growth_bytes_max == NULL ||
        databases_limit_bytes(engine, 0) == 0)
        return;
    struct search_growth *growth = growth_of(change, budget);
    struct search_growth_limit limit = {.own_bytes = entry_bytes(e), .used_bytes = &growth->used_bytes};
    limit.shared_bytes = ops->search->growth_bytes_max(ops->ctx, limit.own_bytes, growth->index_count);
    search_index_limit_growth(change->handle->index, limit);
}

static const struct entry *peek_change(const struct search_change *change) {
    return search_catalog__peek(change->handle->catalog->engine, search_change_key(change),
                                change->node.hash);
}

static bool is_change_ready(const struct search_change *change) {
    return read_ahead_is_ready(change->handle->catalog->engine, peek_change(change));
}

static void read_queue_ahead(struct search_handle *handle, const struct link *queue, struct budget *budget) {
    unsigned count = 0;
    LINK_FOR_EACH (const struct search_change, change, queue, in_queue) {
        budget_charge(budget, SEARCH_KEY_WORK);
        if (count++ == AHEAD_CHANGES_MAX / 2 ||
            !read_ahead_add(&handle->changes.ahead, handle->catalog->engine, peek_change(change)))
            return;
    }
}

/* Returns false if the change can be read now. Otherwise the handle waits for its document, and for those of the next
 * changes. */
static bool await_document(const struct search_change *change, struct budget *budget) {
    struct search_handle *handle = change->handle;
    struct search_changes *changes = &handle->changes;
    if (is_change_ready(change))
        return false;
    if (search_changes__are_waiting(handle))
        return true;
    read_ahead_clear(&changes->ahead);
    (void)read_ahead_add(&changes->ahead, handle->catalog->engine, peek_change(change));
    read_queue_ahead(handle, &changes->written, budget);
    read_queue_ahead(handle, &changes->other, budget);
    if (handle->catalog->is_blocking)
        read_ahead_finish(&changes->ahead, 1);
    return !handle->catalog->is_blocking;
}

/* Begins to update the index from a changed key. If the key is missing and may be lent, moves the change to the
 * queue `lent` instead. `ops` is NULL if no key can be lent. */
static void read_change(struct search_change *change, const struct search_catalog_ops *ops,
                        struct budget *budget) {
    struct search_handle *handle = change->handle;
    struct engine *engine = handle->catalog->engine;
    struct bytes key = search_change_key(change);
    struct search_document document =
        search_catalog__find_document(engine, key, change->node.hash, READ_AHEAD_BORROW);
    budget_charge(budget, SEARCH_KEY_WORK + document.read_work);
    if (document.entry == NULL && ops != NULL && ops->may_be_lent(engine->ops.ctx, change->node.hash)) {
        link_remove(&change->in_queue);
        link_push_back(&handle->changes.lent, &change->in_queue);
        change->is_written = true; /* it will move from `lent` to `written` */
        return;
    }
    if (document.entry == NULL)
        search_written__note_deleted(handle, key, change->node.hash);
    else if (!search_written__covers(handle, key, change->node.hash))
        document.entry = NULL;
    limit_growth(change, document.entry, budget);
    take_change(change);
    handle->changes.reading = change;
    if (search_index_update(handle->index, key, change->node.hash, document, budget))
        end_reading(&handle->changes);
    else if (change->growth != NULL)
        change->growth->paused = change;
}

/* Continues another index's update from the same key, and returns false if there is none. Each update holds a copy of
 * the document's values. So under maxmemory the indexes of a key read it one after the other. */
static bool continue_paused(const struct search_change *change, struct budget *budget) {
    if (change->growth == NULL || change->growth->paused == NULL)
        return false;
    struct search_handle *other = change->growth->paused->handle;
    if (is_retired(other))
        return false;
    continue_update(other, budget);
    search_catalog__settle(other);
    return true;
}

/* Does one piece of work for a handle that can advance. The queues `written` and `other` are read alternately. */
static void advance(struct search_handle *handle, const struct search_catalog_ops *ops,
                    struct budget *budget) {
    struct search_changes *changes = &handle->changes;
    if (search_index_is_updating(handle->index)) {
        continue_update(handle, budget);
        return;
    }
    bool is_other =
        link_is_empty(&changes->written) || (changes->is_other_next && !link_is_empty(&changes->other));
    struct link *queue = is_other ? &changes->other : &changes->written;
    struct search_change *change = LINK_FIRST(struct search_change, queue, in_queue);
    if (continue_paused(change, budget) || await_document(change, budget))
        return;
    changes->is_other_next = !is_other;
    read_change(change, ops, budget);
}

void search_catalog_read_changes(struct search_catalog *catalog, struct budget *budget) {
    link_move_all(&catalog->changed, &catalog->stalled);
    while (!link_is_empty(&catalog->changed) && budget_has_left(budget)) {
        struct search_handle *handle = LINK_FIRST(struct search_handle, &catalog->changed, changes.link);
        if (!can_advance(handle))
            link_move_all(&handle->changes.written, &handle->changes.lent);
        do
            advance(handle, catalog->engine->ops.search, budget);
        while (can_advance_now(handle) && budget_has_left(budget));
        search_catalog__settle(handle);
    }
}

static bool add_due(struct search_handle *handle) {
    const struct engine *engine = handle->catalog->engine;
    struct bytes key;
    if (!search_index_find_due(handle->index, exec_local_ms(engine), &key))
        return false;
    (void)search_changes__add(handle, key, keyhash_hash(key, engine->hash_seed));
    return true;
}

bool search_changes__catch_up(struct search_handle *handle, struct budget *budget) {
    struct search_changes *changes = &handle->changes;
    link_move_all(&changes->written, &changes->lent);
    bool is_behind = can_advance(handle) || add_due(handle);
    if (!is_behind && !changes->is_awaited)
        return true;
    while (is_behind) {
        advance(handle, NULL, budget);
        is_behind = can_advance(handle) || add_due(handle);
        if (!budget_has_left(budget) || search_changes__are_waiting(handle))
            break;
    }
    /* Only a query, which has a reference to the handle, calls again until the index has caught up. */
    changes->is_awaited = is_behind && handle->references > 1;
    search_catalog__settle(handle);
    return !is_behind;
}

bool search_changes__take_written(struct search_handle *handle, struct bytes *key_out) {
    struct search_change *change = LINK_FIRST(struct search_change, &handle->changes.written, in_queue);
    if (change == NULL || !is_change_ready(change))
        return false;
    link_remove(&change->in_queue);
    change->is_written = false;
    link_push_back(&handle->changes.other, &change->in_queue); /* I1 */
    *key_out = search_change_key(change);
    return true;
}

/* ---- changes that a scan or an eviction waits for ---- */

/* Does the work that must come before another update: a paused update, or too many vectors that wait for a graph. A
 * scan or an eviction does this itself, because it has no client that could be held. Returns true if there was no
 * such work. Otherwise any change may have been freed. */
static bool make_room(struct search_handle *handle, struct budget *budget) {
    if (search_index_is_updating(handle->index))
        continue_update(handle, budget);
    else if (search_index_unlinked_count(handle->index) > SEARCH_BACKLOG_HIGH)
        (void)search_index_link_step(handle->index, budget);
    else
        return true;
    return false;
}

void search_changes__read_found(struct search_change *change, struct budget *budget) {
    struct search_handle *handle = change->handle;
    if (is_retired(handle)) {
        link_remove(&change->in_awaited);
        return;
    }
    if (make_room(handle, budget) && !await_document(change, budget))
        read_change(change, NULL, budget);
    search_catalog__settle(handle);
}

/* An eviction may happen inside a script that is later rolled back, so this removes the document without reading the
 * key. The change stays in its queue, and is read later. */
void search_changes__evict_step(struct search_catalog *catalog, struct budget *budget) {
    struct search_change *change = LINK_FIRST(struct search_change, &catalog->evicted, in_awaited);
    struct search_handle *handle = change->handle;
    budget_charge(budget, SEARCH_KEY_WORK);
    if (is_retired(handle) || (make_room(handle, budget) &&
                               search_index_update(handle->index, search_change_key(change),
                                                   change->node.hash, (struct search_document){0}, budget)))
        link_remove(&change->in_awaited);
    if (!is_retired(handle))
        search_catalog__settle(handle);
    search_catalog__note_garbage(catalog);
}

static void note_evicted([[maybe_unused]] void *ctx, struct search_handle *handle, struct bytes key,
                         uint64_t hash) {
    struct search_change *change = search_changes__add(handle, key, hash);
    link_remove(&change->in_awaited);
    link_push_back(&handle->catalog->evicted, &change->in_awaited);
}

/* Removals that do not fit into one allowance stay in `evicted`. They count as garbage, which eviction frees before
 * it takes another key. */
void search_changes__on_evicted(struct search_catalog *catalog, struct bytes key, uint64_t hash) {
    struct budget budget = budget_fixed(catalog->engine->allowance);
    search_catalog__visit_handles(catalog, key, hash, note_evicted, NULL);
    while (!link_is_empty(&catalog->evicted) && budget_has_left(&budget))
        search_changes__evict_step(catalog, &budget);
}

/* ---- counting and freeing ---- */

/* Returns 1 if reading the change would add a document, -1 if it would remove one, and otherwise 0. It does not
 * wait for a document, but assumes that a written one is accepted and that any other stays as it is. */
static int count_added(const struct search_change *change) {
    const struct search_handle *handle = change->handle;
    struct bytes key = search_change_key(change);
    if (!is_change_ready(change))
        return change->is_written && !search_index_has_key(handle->index, key, change->node.hash);
    struct search_document document =
        search_catalog__find_document(handle->catalog->engine, key, change->node.hash, READ_AHEAD_BORROW);
    return (search_written__covers(handle, key, change->node.hash) &&
            search_index_accepts(handle->index, key, document)) -
           search_index_has_key(handle->index, key, change->node.hash);
}

static int64_t count_added_in(const struct link *queue, size_t count_max) {
    int64_t added = 0;
    LINK_FOR_EACH (const struct search_change, change, queue, in_queue) {
        if (count_max-- == 0)
            break;
        added += count_added(change);
    }
    return added;
}

/* All written changes are counted, because back-pressure keeps them few. The others can be millions, so only the
 * first of those are counted. */
int64_t search_changes__count_added(const struct search_handle *handle) {
    const struct search_changes *changes = &handle->changes;
    const struct search_change *reading = changes->reading;
    int64_t added = count_added_in(&changes->written, SIZE_MAX) + count_added_in(&changes->lent, SIZE_MAX) +
                    count_added_in(&changes->other, COUNTED_OTHERS_MAX);
    if (reading != NULL &&
        search_changes__find(handle, search_change_key(reading), reading->node.hash) == NULL)
        added += count_added(reading);
    return added;
}

bool search_changes__free_step(struct search_handle *handle, struct budget *budget) {
    struct search_changes *changes = &handle->changes;
    end_reading(changes);
    link_move_all(&changes->other, &changes->written);
    link_move_all(&changes->other, &changes->lent);
    LINK_POP_EACH (struct search_change, change, &changes->other, in_queue) {
        take_change(change);
        free_change(change);
        if (!budget_spend(budget, SEARCH_KEY_WORK))
            return false;
    }
    hashtable_deinit(&changes->table);
    return true;
}
