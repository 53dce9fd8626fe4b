/* search_scan.c: indexes the keys that are older than an index.
 *
 * Indexes that are defined together, as by loading a file, share one scan. So the keyspace is walked once, and not
 * once per index. A scan takes a few keys at a time, and records them as changes of the indexes that cover them. It
 * indexes those keys before it takes more, so it needs no back-pressure.
 *
 * A scan reads ahead the documents that are not in RAM. If they turn out to be many, it interrupts its scan of the
 * table for a pass (value_pass.h), and afterwards skips the keys that the pass has covered. An index on a few of a
 * million keys so does not read them all.
 *
 *   I1  engine_indexes.scanning_count is the number of handles that have a scan.
 *   I2  Once a pass has begun, the changes of all keys are recorded, because it takes them in any order. */
#include "core/search/catalog/search_catalog_internal.h"

#include "core/base/mem.h"
#include "core/exec/value_pass.h"

enum {
    BATCH_KEYS = 4,    /* keys that a scan takes between two checks of maxmemory */
    SAMPLE_WORK = 100, /* the scan reads an allowance of documents ahead before it estimates their number */
};

static struct search_handle *first_member(const struct search_scan *scan) {
    return LINK_FIRST(struct search_handle, &scan->members, in_scan);
}

static struct search_scan *new_scan(struct search_catalog *catalog) {
    struct search_scan *scan = mem_zalloc(sizeof *scan);
    link_init_head(&scan->members);
    link_init_head(&scan->found);
    link_push_back(&catalog->scans, &scan->link);
    return scan;
}

static void add_member(struct search_scan *scan, struct search_handle *handle) {
    link_push_back(&scan->members, &handle->in_scan);
    handle->scan = scan;
    handle->catalog->engine->indexes.scanning_count++; /* I1 */
}

/* Only the last scan of the list is considered. A scan that has not begun is there, unless search_catalog_scan_step
 * has rotated the list since. */
void search_scan__join(struct search_handle *handle) {
    struct link *scans = &handle->catalog->scans;
    struct search_scan *scan =
        link_is_empty(scans) ? NULL : CONTAINER_OF(scans->prev, struct search_scan, link);
    add_member(scan != NULL && scan->position == 0 ? scan : new_scan(handle->catalog), handle);
}

/* The handle gets a scan of its own, because other members still need those keys. */
void search_scan__skip_to(struct search_handle *handle, uint64_t position) {
    bool is_unordered = handle->scan->is_unordered;
    search_scan__leave(handle);
    if (position == KEYSPACE_POSITION_END)
        return;
    add_member(new_scan(handle->catalog), handle);
    handle->scan->position = position;
    handle->scan->is_unordered = is_unordered; /* I2 */
}

void search_scan__leave(struct search_handle *handle) {
    struct search_scan *scan = handle->scan;
    if (scan == NULL)
        return;
    link_remove(&handle->in_scan);
    handle->scan = NULL;
    dcheck(handle->catalog->engine->indexes.scanning_count > 0); /* I1 */
    handle->catalog->engine->indexes.scanning_count--;           /* I1 */
    if (!link_is_empty(&scan->members))
        return;
    while (link_pop_front(&scan->found) != NULL)
        continue;
    read_ahead_clear(&scan->ahead);
    value_pass_free(scan->pass);
    link_remove(&scan->link);
    mem_free(scan);
}

struct batch {
    struct search_catalog *catalog;
    struct search_scan *scan;
    struct budget *budget;
    bool is_found; /* a member covers the current key */
};

static void note_found(void *ctx, struct search_handle *handle, struct bytes key, uint64_t hash) {
    struct batch *batch = ctx;
    budget_charge(batch->budget, SEARCH_KEY_WORK);
    if (handle->scan != batch->scan || !search_written__covers(handle, key, hash))
        return;
    batch->is_found = true;
    struct search_change *change = search_changes__add(handle, key, hash);
    if (!link_is_linked(&change->in_awaited))
        link_push_back(&batch->scan->found, &change->in_awaited);
}

static void visit_entry(void *ctx, struct entry *e, uint64_t hash) {
    struct batch *batch = ctx;
    budget_charge(batch->budget, SEARCH_KEY_WORK);
    struct search_scan *scan = batch->scan;
    const struct engine *engine = batch->catalog->engine;
    if (scan->pass != NULL && value_pass_has_covered(scan->pass, e))
        return;
    batch->is_found = false;
    search_catalog__visit_handles(batch->catalog, entry_key(e), hash, note_found, batch);
    if (!batch->is_found || batch->catalog->is_blocking || !search_catalog__is_document(e) ||
        read_ahead_is_ready(engine, e))
        return;
    (void)read_ahead_add(&scan->ahead, engine, e);
    scan->ahead_count++;
}

static void take_batch(struct search_catalog *catalog, struct search_scan *scan, struct budget *budget) {
    const struct keyspace *ks = engine_find_db(catalog->engine, 0);
    struct batch batch = {catalog, scan, budget, false};
    uint64_t from = scan->position;
    budget_charge(budget, SEARCH_KEY_WORK);
    /* The position is at the end during the batch, because search_catalog__visit_handles skips the keys that a
     * scan has not reached. */
    scan->position = KEYSPACE_POSITION_END;
    if (ks != NULL)
        scan->position = keyspace_scan(ks, from, BATCH_KEYS, (struct keyspace_visitor){visit_entry, &batch});
}

static void take_from_pass(struct search_catalog *catalog, struct search_scan *scan, struct budget *budget) {
    struct batch batch = {catalog, scan, budget, false};
    struct value_pass_key key;
    scan->is_in_pass = value_pass_step(scan->pass, budget, &key);
    if (key.entry != NULL && key.db == 0 && keyspace_position(key.hash) >= scan->position)
        search_catalog__visit_handles(catalog, entry_key(key.entry), key.hash, note_found, &batch);
}

static bool wants_pass(const struct search_catalog *catalog, const struct search_scan *scan) {
    if (scan->pass != NULL || (int64_t)scan->ahead_count * SAMPLE_WORK < catalog->engine->allowance)
        return false;
    double left = (double)(KEYSPACE_POSITION_END - scan->position) / ((double)scan->position + 1);
    return value_pass_is_cheaper(catalog->engine, (uint64_t)MIN_OF((double)scan->ahead_count * left, 0x1p62));
}

/* Takes more keys. All that were found are indexed, or else their documents are being read ahead. */
static void take_keys(struct search_catalog *catalog, struct search_scan *scan, struct budget *budget) {
    if (link_is_empty(&scan->found) && wants_pass(catalog, scan)) {
        scan->pass = value_pass_new(catalog->engine);
        scan->is_in_pass = scan->is_unordered = true; /* I2 */
    }
    if (scan->is_in_pass && !catalog->is_blocking)
        take_from_pass(catalog, scan, budget);
    else
        take_batch(catalog, scan, budget);
}

/* True if the scan should find more documents to read ahead before it waits for them. */
static bool is_gathering(const struct search_catalog *catalog, const struct search_scan *scan) {
    return read_ahead_is_waiting(&scan->ahead) && !read_ahead_is_full(&scan->ahead) && !scan->is_in_pass &&
           scan->position != KEYSPACE_POSITION_END && !catalog->is_blocking;
}

bool search_scan__is_waiting(const struct search_scan *scan) {
    const struct search_catalog *catalog = first_member(scan)->catalog;
    const struct search_change *next = LINK_FIRST(struct search_change, &scan->found, in_awaited);
    if (catalog->is_blocking || is_gathering(catalog, scan))
        return false;
    if (next == NULL)
        return scan->is_in_pass && value_pass_is_waiting(scan->pass);
    return read_ahead_is_waiting(&scan->ahead) || search_changes__are_waiting(next->handle);
}

/* Frees what a scan that waits for memory does not need. Returns false. */
static bool pause_scan(struct search_scan *scan) {
    if (scan->pass != NULL)
        value_pass_pause(scan->pass);
    return false;
}

bool search_scan__step(struct search_handle *handle, struct budget *budget) {
    struct search_scan *scan = handle->scan;
    const struct engine_ops *ops = &handle->catalog->engine->ops;
    do {
        if (link_is_empty(&scan->found))
            read_ahead_clear(&scan->ahead);
        if (search_scan__is_waiting(scan))
            break;
        if (!link_is_empty(&scan->found) && !is_gathering(handle->catalog, scan))
            search_changes__read_found(LINK_FIRST(struct search_change, &scan->found, in_awaited), budget);
        else if (scan->position == KEYSPACE_POSITION_END)
            break;
        else if (ops->search == NULL || ops->search->may_scan(ops->ctx, handle->is_loaded))
            take_keys(handle->catalog, scan, budget);
        else
            return pause_scan(scan);
    } while (budget_has_left(budget));
    if (scan->position != KEYSPACE_POSITION_END || !link_is_empty(&scan->found))
        return true;
    /* The last member frees the scan when it leaves, so the loop stops before it. */
    while (scan->members.next != scan->members.prev)
        search_scan__leave(first_member(scan));
    search_scan__leave(first_member(scan));
    return true;
}

double search_catalog_progress(const struct search_handle *handle) {
    if (handle->scan == NULL)
        return 1;
    uint64_t position = handle->scan->position - (handle->scan->position == KEYSPACE_POSITION_END);
    return (double)position / (double)KEYSPACE_POSITION_END;
}

bool search_catalog_has_scans(const struct search_catalog *catalog) {
    return !link_is_empty(&catalog->scans);
}

bool search_catalog_scan_step(struct search_catalog *catalog, struct budget *budget) {
    struct search_scan *scan = LINK_POP(struct search_scan, &catalog->scans, link);
    link_push_back(&catalog->scans, &scan->link);
    struct search_handle *handle = first_member(scan);
    if (search_scan__step(handle, budget))
        return handle->scan == NULL || !search_scan__is_waiting(scan);
    link_remove(&scan->link);
    link_push_back(&catalog->paused_scans, &scan->link);
    return true;
}

bool search_catalog_is_rebuilding(const struct search_catalog *catalog) {
    LINK_FOR_EACH (const struct search_scan, scan, &catalog->scans, link)
        LINK_FOR_EACH (const struct search_handle, handle, &scan->members, in_scan)
            if (handle->is_loaded)
                return true;
    return false;
}

void search_catalog_resume(struct search_catalog *catalog) {
    link_move_all(&catalog->scans, &catalog->paused_scans);
}

bool search_catalog_has_paused_scans(const struct search_catalog *catalog) {
    return !link_is_empty(&catalog->paused_scans);
}
