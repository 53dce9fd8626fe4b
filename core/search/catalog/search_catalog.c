/* search_catalog.c: the handles of the indexes, from their definition until they are freed.
 *
 * No command that writes a key knows about indexes, and indexing a document is too slow to be done inside a write.
 * So a write only records the name of its key, and the index reads the key later. For an index with the prefix
 * "bike:", a key takes one of two paths:
 *
 *     HSET bike:1 price 900 --> search_catalog_note_changed --> the handle's changes: bike:1
 *     keys older than the index --> its scan ----------------------^    |
 *                                                                       | in the background, or for a query
 *                                                                       v
 *                                                               search_index_update
 *
 * search_changes.c follows the keys that change, and search_scan.c reads those that are older than an index. Both
 * find the indexes of a key here, with one lookup for each distinct length of a prefix. A thousand indexes with the
 * prefixes "t000:" to "t999:" cost a write one lookup.
 *
 *   I1  If an index disagrees with a key, then the key is among its changes, has expired wholly or in part, or lies
 *       at or after the position of its scan. The exception is a key that SKIPINITIALSCAN has left out. Loading a
 *       snapshot and resharding do not report the keys that they add, so the definitions are loaded after the keys.
 *   I2  A handle that is not retired and has vectors waiting for a graph is in the list `linking`. A handle without
 *       references is retired, and is in the list `dropped`.
 *   I3  engine_indexes.bytes is the sum of the handles' bytes.
 *
 * Active defragmentation (activedefrag) also compacts the indexes. */
#include "core/search/catalog/search_catalog_internal.h"

#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/search/schema/search_describe.h"

/* ---- handles ---- */

static void account(struct search_handle *handle) {
    size_t bytes = sizeof *handle + handle->schema->arena.bytes + search_index_bytes(handle->index) +
                   search_written__bytes(handle);
    handle->catalog->engine->indexes.bytes += bytes - handle->bytes; /* I3 */
    handle->bytes = bytes;
}

void search_catalog__settle(struct search_handle *handle) {
    account(handle);
    if (!link_is_linked(&handle->link) && search_index_unlinked_count(handle->index) != 0)
        link_push_back(&handle->catalog->linking, &handle->link); /* I2 */
    search_changes__settle(handle);
}

static void count_length(struct search_catalog *catalog, size_t len, bool is_added) {
    struct search_prefix_length *lengths = catalog->prefix_lengths.items;
    size_t count = catalog->prefix_lengths.count, i = 0;
    while (i < count && lengths[i].len != len)
        i++;
    if (i == count)
        DYNARRAY_PUSH(&catalog->prefix_lengths, (struct search_prefix_length){len, 1});
    else if (is_added)
        lengths[i].count++;
    else if (--lengths[i].count == 0)
        lengths[i] = DYNARRAY_POP(&catalog->prefix_lengths);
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
        count_length(catalog, schema->prefixes[i].len, true);
    }
    handle->is_loaded = catalog->engine->is_replaying;
    search_changes__init(&handle->changes);
    search_written__init(handle);
    search_scan__join(handle);
    account(handle);
    return handle;
}

void search_catalog__retire(struct search_handle *handle, enum search_catalog_state state) {
    struct search_catalog *catalog = handle->catalog;
    search_written__keep_pinned(handle);
    for (unsigned i = handle->schema->prefix_count; i-- > 0;) {
        hashtable_remove(&catalog->prefixes, &handle->prefixes[i].node);
        count_length(catalog, handle->schema->prefixes[i].len, false);
    }
    handle->state = state;
    search_scan__leave(handle);
    read_ahead_clear(&handle->deletion_ahead);
    search_changes__settle(handle);
    link_remove(&handle->link);
    search_catalog_release(handle);
}

void search_catalog_hold(struct search_handle *handle) {
    handle->references++;
}

void search_catalog_release(struct search_handle *handle) {
    handle->changes.is_awaited = false;
    search_changes__settle(handle);
    if (--handle->references != 0)
        return;
    dcheck(handle->state != SEARCH_CATALOG_CURRENT);          /* I2 */
    link_push_back(&handle->catalog->dropped, &handle->link); /* I2 */
    search_catalog__note_garbage(handle->catalog);
}

void search_catalog__free_step(struct search_catalog *catalog, struct budget *budget) {
    if (link_is_empty(&catalog->dropped)) {
        search_changes__evict_step(catalog, budget);
        return;
    }
    struct search_handle *handle = LINK_FIRST(struct search_handle, &catalog->dropped, link);
    dcheck(handle->references == 0); /* I2 */
    if (!search_changes__free_step(handle, budget) || !search_written__free_step(handle, budget) ||
        !search_index_free_step(handle->index, budget)) {
        account(handle);
        return;
    }
    dcheck(catalog->engine->indexes.bytes >= handle->bytes); /* I3 */
    catalog->engine->indexes.bytes -= handle->bytes;         /* I3 */
    link_remove(&handle->link);
    search_catalog__note_garbage(catalog);
    search_schema_free(handle->schema);
    mem_free(handle);
}

struct search_index *search_catalog_index(const struct search_handle *handle) {
    return handle->index;
}

uint64_t search_catalog_fingerprint(struct search_handle *handle) {
    if (handle->fingerprint != 0)
        return handle->fingerprint;
    struct search_schema schema = *handle->schema;
    schema.flags &= ~(unsigned)SEARCH_SKIPINITIALSCAN; /* a node may have got the index without it */
    struct arena arena = {0};
    int argc;
    const struct bytes *argv = search_describe_arguments(&schema, &arena, &argc);
    for (int i = 0; i < argc; i++)
        handle->fingerprint = keyhash_hash(argv[i], handle->fingerprint) | 1;
    arena_deinit(&arena);
    return handle->fingerprint;
}

uint64_t search_catalog_id(const struct search_handle *handle) {
    return handle->id;
}

/* ---- keys ---- */

bool search_catalog__is_document(const struct entry *e) {
    return entry_type(e) == VALUE_HASH || entry_type(e) == VALUE_JSON;
}

static struct entry *find_entry(const struct engine *engine, struct bytes key, uint64_t hash) {
    const struct keyspace *ks = engine_find_db(engine, 0);
    return ks != NULL ? keyspace_find(ks, key, hash) : NULL;
}

const struct entry *search_catalog__peek(const struct engine *engine, struct bytes key, uint64_t hash) {
    const struct entry *e = read_ahead_is_needed(engine) ? find_entry(engine, key, hash) : NULL;
    return e != NULL && search_catalog__is_document(e) ? e : NULL;
}

struct search_document search_catalog__find_document(struct engine *engine, struct bytes key, uint64_t hash,
                                                     enum read_ahead_purpose purpose) {
    struct read_ahead_value value = {.entry = find_entry(engine, key, hash)};
    if (read_ahead_may_copy(engine) && value.entry != NULL && search_catalog__is_document(value.entry))
        value = read_ahead_open(engine, engine_find_db(engine, 0), hash, value.entry, purpose);
    return (struct search_document){value.entry, exec_local_ms(engine), value.work, value.is_unreadable};
}

struct search_document search_catalog_find_document(void *engine, struct bytes key) {
    struct search_document document = search_catalog__find_document(
        engine, key, keyhash_hash(key, ((const struct engine *)engine)->hash_seed), READ_AHEAD_USE);
    if (document.is_unreadable || (document.entry != NULL && !search_catalog__is_document(document.entry)))
        document.entry = NULL;
    return document;
}

const struct entry *search_catalog_peek(const struct engine *engine, struct bytes key) {
    return search_catalog__peek(engine, key, keyhash_hash(key, engine->hash_seed));
}

static inline void visit_prefixes(struct search_catalog *catalog, struct bytes key, uint64_t hash,
                                  search_handle_visitor *visit, void *ctx, bool visits_pinned) {
    const struct search_prefix_length *lengths = catalog->prefix_lengths.items;
    for (size_t i = 0; i < catalog->prefix_lengths.count; i++) {
        if (lengths[i].len > key.len)
            continue;
        struct bytes start = bytes_of(key.ptr, lengths[i].len);
        struct hashtable_node *n =
            hashtable_find(&catalog->prefixes, keyhash_hash(start, catalog->engine->hash_seed));
        for (; n != NULL; n = hashtable_find_next(n)) {
            const struct search_prefix *prefix = CONTAINER_OF(n, struct search_prefix, node);
            struct search_handle *handle = prefix->handle;
            if ((visits_pinned || handle->state == SEARCH_CATALOG_CURRENT) &&
                (handle->scan == NULL || handle->written != NULL || handle->scan->is_unordered ||
                 keyspace_position(hash) < handle->scan->position) && /* I1 */
                bytes_equal(handle->schema->prefixes[prefix - handle->prefixes], start))
                visit(ctx, handle, key, hash);
        }
    }
}

void search_catalog__visit_handles(struct search_catalog *catalog, struct bytes key, uint64_t hash,
                                   search_handle_visitor *visit, void *ctx) {
    visit_prefixes(catalog, key, hash, visit, ctx, false);
}

void search_catalog__visit_with_pinned(struct search_catalog *catalog, struct bytes key, uint64_t hash,
                                       search_handle_visitor *visit, void *ctx) {
    visit_prefixes(catalog, key, hash, visit, ctx, true);
}

/* Only the hashes of the prefixes are compared. A collision merely keeps a value in RAM longer. */
bool search_catalog__may_index(struct search_catalog *catalog, const struct entry *e) {
    struct bytes key = entry_key(e);
    for (size_t i = 0; search_catalog__is_document(e) && i < catalog->prefix_lengths.count; i++) {
        size_t len = catalog->prefix_lengths.items[i].len;
        if (len <= key.len && hashtable_find(&catalog->prefixes, keyhash_hash(bytes_of(key.ptr, len),
                                                                              catalog->engine->hash_seed)))
            return true;
    }
    return false;
}

uint64_t search_catalog__count_documents(const struct search_handle *handle) {
    uint64_t count =
        search_index_info(handle->index).documents + (uint64_t)search_changes__count_added(handle);
    return handle->scan != NULL ? MAX_OF(count, handle->former_documents) : count;
}

/* ---- catching up ---- */

enum search_catalog_state search_catalog_catch_up(struct search_handle *handle, struct budget *budget) {
    if (handle->state != SEARCH_CATALOG_CURRENT)
        return handle->state;
    if (handle->scan != NULL && !search_scan__step(handle, budget))
        return SEARCH_CATALOG_NO_MEMORY;
    if (handle->scan != NULL)
        return SEARCH_CATALOG_SCANNING;
    return search_changes__catch_up(handle, budget) ? SEARCH_CATALOG_CURRENT : SEARCH_CATALOG_BEHIND;
}

enum search_catalog_state search_catalog_catch_up_blocking(struct search_handle *handle,
                                                           struct budget *budget) {
    handle->catalog->is_blocking = true;
    enum search_catalog_state state = search_catalog_catch_up(handle, budget);
    handle->catalog->is_blocking = false;
    return state;
}

bool search_catalog_is_waiting(const struct search_handle *handle) {
    return handle->scan != NULL ? search_scan__is_waiting(handle->scan) : search_changes__are_waiting(handle);
}

bool search_catalog_has_backlog(const struct search_catalog *catalog) {
    return !link_is_empty(&catalog->changed) || !link_is_empty(&catalog->linking);
}

/* Updates the graphs of the first index in `linking`, which then goes to the end of that list if it has more work.
 * An index with a paused update is skipped; it is also in `changed`, so that update will be completed. */
static void link_step(struct search_catalog *catalog, struct budget *budget) {
    struct search_handle *handle = LINK_POP(struct search_handle, &catalog->linking, link);
    if (!search_index_is_updating(handle->index))
        (void)search_index_link_step(handle->index, budget);
    search_catalog__settle(handle);
}

/* Reading keys and updating graphs get equal parts of the budget, so that the backlog of one index does not stop
 * another index. */
void search_catalog_backlog_step(struct search_catalog *catalog, struct budget *budget) {
    int64_t allowance = catalog->engine->allowance, work;
    do {
        struct budget reading = budget_fixed(allowance), linking = budget_fixed(allowance);
        search_catalog_read_changes(catalog, &reading);
        if (!link_is_empty(&catalog->linking))
            link_step(catalog, &linking);
        work = SEARCH_KEY_WORK + budget_spent(&reading) + budget_spent(&linking);
    } while (search_catalog_has_backlog(catalog) && budget_spend(budget, work));
}
