/* search_catalog.c: keeps the indexes up to date.
 *
 * The change hook may run before or after a change, and inside a script that is later rolled back. So it only records
 * the key, and the index reads what the key holds later. It finds the indexes of a key with one lookup for each
 * distinct length of a prefix, however many indexes there are.
 *
 *   I1  If an index disagrees with a key, the key is among the changes, is due, or lies at or after the position of the
 *       scan, unless SKIPINITIALSCAN has left it out. Snapshots and resharding bypass the hook, so the definitions are
 *       loaded after their keys.
 *   I2  A handle that is not retired and has background work is `working` or `paused`. One that nothing holds is
 *       `dropped`.
 *   I3  engine_indexes.bytes is the sum of the handles' bytes. */
#include "core/search/catalog/search_catalog_internal.h"

#include "core/base/mem.h"
#include "core/exec/key_view.h"

enum {
    SCAN_KEYS = 4, /* at a time; a document may take tens of microseconds */
    KEY_WORK = 60,
};

struct prefix_length {
    size_t len, count;
};

struct change {
    struct hashtable_node node;
    struct link link;
    struct search_handle *handle; /* held */
    size_t key_bytes;
    char key[];
};

/* ---- handles ---- */

static bool is_scanning(const struct search_handle *handle) {
    return handle->position != KEYSPACE_POSITION_END;
}

static void set_position(struct search_handle *handle, uint64_t position) {
    struct engine_indexes *indexes = &handle->catalog->engine->indexes;
    indexes->scanning_count -= is_scanning(handle);
    handle->position = position;
    indexes->scanning_count += is_scanning(handle);
}

static void account(struct search_handle *handle) {
    size_t bytes = sizeof *handle + handle->schema->arena.bytes + search_index_bytes(handle->index);
    handle->catalog->engine->indexes.bytes += bytes - handle->bytes; /* I3 */
    handle->bytes = bytes;
}

/* Call after the index has changed. `list` takes the handle if it has work and is in none (I2). */
static void settle(struct search_handle *handle, struct link *list) {
    account(handle);
    if (!link_is_linked(&handle->link) && (is_scanning(handle) || search_index_has_work(handle->index)))
        link_push_back(list, &handle->link);
}

static void count_length(struct buf *all, size_t len, bool is_added) {
    struct prefix_length *lengths = (void *)all->ptr;
    size_t count = all->len / sizeof *lengths, i = 0;
    while (i < count && lengths[i].len != len)
        i++;
    if (i == count) {
        buf_put(all, &(struct prefix_length){len, 1}, sizeof *lengths);
    } else if (is_added) {
        lengths[i].count++;
    } else if (--lengths[i].count == 0) {
        lengths[i] = lengths[count - 1];
        all->len -= sizeof *lengths;
    }
}

struct search_handle *search_catalog__open(struct search_catalog *catalog, struct search_schema *schema,
                                           uint64_t id) {
    uint64_t seed = catalog->engine->hash_seed;
    struct search_handle *handle =
        mem_alloc(sizeof *handle + schema->prefix_count * sizeof *handle->prefixes);
    *handle = (struct search_handle){.catalog = catalog,
                                     .schema = schema,
                                     .index = search_index_new(schema, seed),
                                     .id = id,
                                     .references = 1};
    for (unsigned i = 0; i < schema->prefix_count; i++) {
        handle->prefixes[i] =
            (struct search_prefix){{.hash = keyhash_hash(schema->prefixes[i], seed)}, handle};
        hashtable_add(&catalog->prefixes, &handle->prefixes[i].node);
        count_length(&catalog->prefix_lengths, schema->prefixes[i].len, true);
    }
    handle->is_loaded = catalog->engine->is_replaying;
    catalog->engine->indexes.scanning_count++;
    settle(handle, &catalog->working);
    return handle;
}

void search_catalog__retire(struct search_handle *handle, enum search_catalog_state state) {
    struct search_catalog *catalog = handle->catalog;
    for (unsigned i = handle->schema->prefix_count; i-- > 0;) {
        hashtable_remove(&catalog->prefixes, &handle->prefixes[i].node);
        count_length(&catalog->prefix_lengths, handle->schema->prefixes[i].len, false);
    }
    handle->state = state;
    search_catalog__skip_scan(handle);
    link_remove(&handle->link);
    search_catalog_release(handle);
}

void search_catalog_hold(struct search_handle *handle) {
    handle->references++;
}

void search_catalog_release(struct search_handle *handle) {
    if (--handle->references != 0)
        return;
    link_push_back(&handle->catalog->dropped, &handle->link); /* I2 */
    handle->catalog->engine->indexes.dropped_count++;
}

void search_catalog__free_step(struct search_catalog *catalog, struct budget *budget) {
    struct search_handle *handle = CONTAINER_OF(catalog->dropped.next, struct search_handle, link);
    if (!search_index_free_step(handle->index, budget)) {
        account(handle);
        return;
    }
    catalog->engine->indexes.bytes -= handle->bytes; /* I3 */
    catalog->engine->indexes.dropped_count--;
    link_remove(&handle->link);
    search_schema_free(handle->schema);
    mem_free(handle);
}

struct search_index *search_catalog_index(const struct search_handle *handle) {
    return handle->index;
}

uint64_t search_catalog_id(const struct search_handle *handle) {
    return handle->id;
}

/* ---- changed keys ---- */

static struct search_document find_document(const struct engine *engine, struct bytes key, uint64_t hash) {
    const struct keyspace *ks = engine_find_db(engine, 0);
    return (struct search_document){ks != NULL ? keyspace_find(ks, key, hash) : NULL, exec_local_ms(engine)};
}

struct search_document search_catalog_find_document(void *engine, struct bytes key) {
    return find_document(engine, key, keyhash_hash(key, ((const struct engine *)engine)->hash_seed));
}

static void add_change(struct search_handle *handle, struct bytes key, uint64_t hash) {
    struct search_catalog *catalog = handle->catalog;
    uint64_t pair_hash = hash ^ handle->id;
    for (struct hashtable_node *n = hashtable_find(&catalog->changes, pair_hash); n;
         n = hashtable_find_next(n)) {
        const struct change *change = CONTAINER_OF(n, struct change, node);
        if (change->handle == handle && bytes_equal(bytes_of(change->key, change->key_bytes), key))
            return;
    }
    struct change *change = mem_alloc(sizeof *change + key.len);
    *change = (struct change){.node.hash = pair_hash, .handle = handle, .key_bytes = key.len};
    if (key.len != 0)
        memcpy(change->key, key.ptr, key.len);
    search_catalog_hold(handle);
    hashtable_add(&catalog->changes, &change->node);
    link_push_back(&catalog->change_queue, &change->link);
}

void search_catalog_note_changed(struct search_catalog *catalog, struct bytes key, uint64_t hash) {
    const struct prefix_length *lengths = (const void *)catalog->prefix_lengths.ptr;
    for (size_t i = 0; i < catalog->prefix_lengths.len / sizeof *lengths; i++) {
        if (lengths[i].len > key.len)
            continue;
        struct bytes start = bytes_of(key.ptr, lengths[i].len);
        struct hashtable_node *n =
            hashtable_find(&catalog->prefixes, keyhash_hash(start, catalog->engine->hash_seed));
        for (; n != NULL; n = hashtable_find_next(n)) {
            const struct search_prefix *prefix = CONTAINER_OF(n, struct search_prefix, node);
            struct search_handle *handle = prefix->handle;
            if (keyspace_position(hash) < handle->position && /* I1 */
                bytes_equal(handle->schema->prefixes[prefix - handle->prefixes], start))
                add_change(handle, key, hash);
        }
    }
}

/* Frees the change, unless `ops`, which may be NULL, say that its key may be lent. Returns the work done. */
static int64_t read_change(struct link *node, const struct search_catalog_ops *ops) {
    struct change *change = CONTAINER_OF(node, struct change, link);
    struct search_handle *handle = change->handle;
    struct search_catalog *catalog = handle->catalog;
    int64_t work = KEY_WORK;
    if (handle->state == SEARCH_CATALOG_CURRENT) {
        struct bytes key = bytes_of(change->key, change->key_bytes);
        uint64_t hash = change->node.hash ^ handle->id;
        struct search_document document = find_document(catalog->engine, key, hash);
        if (document.entry == NULL && ops != NULL && ops->may_be_lent(catalog->engine->ops.ctx, hash))
            return work;
        work += search_index_update(handle->index, key, hash, document);
        settle(handle, &catalog->working);
    }
    hashtable_remove(&catalog->changes, &change->node);
    link_remove(node);
    mem_free(change);
    search_catalog_release(handle);
    return work;
}

void search_catalog_read_changes(struct search_catalog *catalog) {
    for (struct link *node = catalog->change_queue.next, *next; node != &catalog->change_queue; node = next) {
        next = node->next;
        (void)read_change(node, catalog->engine->ops.search);
    }
}

/* Returns false if the work was not enough. */
static bool read_changed_and_due(struct search_handle *handle, struct budget *budget) {
    struct search_catalog *catalog = handle->catalog;
    for (bool is_first = true;; is_first = false) {
        struct bytes key;
        if (link_is_empty(&catalog->change_queue)) {
            if (!search_index_find_due(handle->index, exec_local_ms(catalog->engine), &key))
                return true;
            add_change(handle, key, keyhash_hash(key, catalog->engine->hash_seed));
        }
        if (!budget_has_left(budget) && !is_first)
            return false;
        budget_charge(budget, read_change(catalog->change_queue.next, NULL));
    }
}

/* ---- the scan ---- */

struct scan {
    struct search_index *index;
    const struct engine *engine;
    int64_t work;
};

static void scan_entry(void *ctx, struct entry *e, uint64_t hash) {
    struct scan *scan = ctx;
    scan->work += KEY_WORK;
    if (search_schema_has_prefix_of(search_index_schema(scan->index), entry_key(e)))
        scan->work += search_index_update(scan->index, entry_key(e), hash,
                                          (struct search_document){e, exec_local_ms(scan->engine)});
}

static uint64_t scan_from(struct scan *scan, uint64_t position) {
    const struct keyspace *ks = engine_find_db(scan->engine, 0);
    scan->work += KEY_WORK;
    return ks == NULL ? KEYSPACE_POSITION_END
                      : keyspace_scan(ks, position, SCAN_KEYS, (struct keyspace_visitor){scan_entry, scan});
}

/* Returns false if there is no memory for it. */
static bool scan_step(struct search_handle *handle, struct budget *budget) {
    const struct engine *engine = handle->catalog->engine;
    struct scan scan = {handle->index, engine, 0};
    bool has_memory;
    do {
        has_memory =
            engine->ops.search == NULL || engine->ops.search->may_scan(engine->ops.ctx, handle->is_loaded);
        if (has_memory)
            set_position(handle, scan_from(&scan, handle->position));
        account(handle);
        budget_charge(budget, scan.work);
        scan.work = 0;
    } while (has_memory && is_scanning(handle) && budget_has_left(budget));
    return has_memory;
}

void search_catalog__skip_scan(struct search_handle *handle) {
    set_position(handle, KEYSPACE_POSITION_END);
}

uint64_t search_catalog__count_documents(const struct search_handle *handle) {
    uint64_t count = search_index_info(handle->index).documents;
    return is_scanning(handle) && count < handle->former_documents ? handle->former_documents : count;
}

double search_catalog_progress(const struct search_handle *handle) {
    return (double)handle->position / (double)KEYSPACE_POSITION_END;
}

enum search_catalog_state search_catalog_catch_up(struct search_handle *handle, struct budget *budget) {
    if (handle->state != SEARCH_CATALOG_CURRENT)
        return handle->state;
    if (is_scanning(handle) && !scan_step(handle, budget))
        return SEARCH_CATALOG_NO_MEMORY;
    if (is_scanning(handle))
        return SEARCH_CATALOG_SCANNING;
    return read_changed_and_due(handle, budget) ? SEARCH_CATALOG_CURRENT : SEARCH_CATALOG_BEHIND;
}

/* ---- background work ---- */

bool search_catalog_has_work(const struct search_catalog *catalog) {
    return !link_is_empty(&catalog->working);
}

bool search_catalog_is_rebuilding(const struct search_catalog *catalog) {
    for (const struct link *node = catalog->working.prev; node != &catalog->working; node = node->prev) {
        const struct search_handle *handle = CONTAINER_OF(node, const struct search_handle, link);
        if (handle->is_loaded && is_scanning(handle))
            return true;
    }
    return false;
}

void search_catalog_work_step(struct search_catalog *catalog, struct budget *budget) {
    struct search_handle *handle =
        CONTAINER_OF(link_pop_front(&catalog->working), struct search_handle, link);
    bool can_continue =
        is_scanning(handle) ? scan_step(handle, budget) : !search_index_work_step(handle->index, budget);
    settle(handle, can_continue ? &catalog->working : &catalog->paused);
}

void search_catalog_resume(struct search_catalog *catalog) {
    while (!link_is_empty(&catalog->paused))
        link_push_back(&catalog->working, link_pop_front(&catalog->paused));
}

/* ---- deleting the documents ---- */

static void delete_key(struct exec *x, struct bytes key) {
    struct key_view kv;
    if (!key_open_write_db(x, 0, key, &kv))
        return;
    key_delete(&kv);
    effect_put_del(&kv);
    exec_event(&kv, EVENT_GENERIC, "del");
}

/* Only an index knows which keys it accepts. They pass through an empty one, so that this needs no memory. */
static void delete_unscanned(struct exec *x, const struct search_schema *schema, uint64_t position) {
    uint64_t seed = x->engine->hash_seed;
    struct scan scan = {search_index_new(schema, seed), x->engine, 0};
    struct arena names = {0};
    while (position != KEYSPACE_POSITION_END) {
        position = scan_from(&scan, position);
        for (uint32_t number = 0; number < search_index_number_end(scan.index); number++) {
            if (search_index_key(scan.index, number).ptr == NULL)
                continue;
            struct bytes key = arena_copy(&names, search_index_key(scan.index, number));
            delete_key(x, key);
            (void)search_index_update(scan.index, key, keyhash_hash(key, seed), (struct search_document){0});
        }
        arena_clear(&names);
    }
    arena_deinit(&names);
    while (!search_index_free_step(scan.index, BUDGET_UNLIMITED))
        continue;
}

void search_catalog__delete_documents(struct exec *x, struct search_handle *handle) {
    uint64_t position = handle->position;
    (void)read_changed_and_due(handle, BUDGET_UNLIMITED);
    search_catalog_hold(handle);
    search_catalog__retire(handle, SEARCH_CATALOG_DROPPED); /* so that the deletions are not recorded */
    for (uint32_t number = 0; number < search_index_number_end(handle->index); number++)
        if (search_index_key(handle->index, number).ptr != NULL)
            delete_key(x, search_index_key(handle->index, number));
    delete_unscanned(x, handle->schema, position);
    search_catalog_release(handle);
}
