/* search_written.c: the keys that an index with SKIPINITIALSCAN covers.
 *
 * Such an index leaves a key out until it is written. But FT.ALTER, SWAPDB and a new key placement replace an index by
 * an empty one, which must scan. So a set of names passes from one handle to the next, and tells a scan which keys to
 * take. A new index lists the keys that have been written. One that is loaded lists the skipped keys instead, which
 * arrive with a *skip mark*.
 *
 * Indexes that are loaded together share one set, which has the *rank* of the oldest index that skips each key.
 * Otherwise a restart would need memory for keys times indexes, where the running server has needed none.
 *
 * Any change counts as a write, even EXPIRE, BLESS, RENAME, MOVE or the expiry of a field. A name takes about 50 bytes.
 * Skipped keys stay out through restarts, replication and resharding, where Redis indexes them whenever it loads or
 * moves them. These cases are inexact:
 *
 *   - A node that returns with old data, in which an equal index of the same name had the keys, indexes them.
 *   - A primary that returns with data from before FT.CREATE also skips the keys written there before it caught up.
 *   - A key that SWAPDB brings in is treated as its name says. If it was created in another database it is skipped,
 *     unless the index had been loaded from a snapshot before that.
 *
 * So the expiry of a TEMPORARY index with the option keeps all keys, with a warning, after a load and in cluster mode.
 *
 *   I1  A handle has a set exactly if its schema has the option. A written name leaves the set when the index reads
 *       the key and finds no value, so it stays while SWAPDB has moved the key away.
 *   I2  Which keys are covered follows from the effects alone, so that a replica and a replay of the AOF agree with the
 *       primary. It depends neither on when the changes are read, nor on writes that were rolled back.
 *   I3  If an index skips a key, so do all newer indexes with the option. A mark therefore names only the oldest.
 *
 * A mark takes 18 bytes in a file. Saving each index's skipped keys as a whole would need a copy-on-write of its own,
 * and could not follow single keys. In a stream, the mark is a PEXPIREAT with GT whose time is in January 1970, so
 * Redis ignores it.
 *
 * FT.ALTER keeps the skipped keys out only if it has SKIPINITIALSCAN too; otherwise the index loses the option. A mark
 * is a hash of the index's name, and is computed when the key is serialized, so it needs no pass of its own. A key
 * without a mark is indexed, which is also right for data that has passed through a snapshot or a slot move of Redis.
 * DD deletes every key that has been indexed after all. An expiring index cannot know whether all marks have arrived,
 * so it deletes keys only if it has seen all writes itself. */
#include "core/search/catalog/search_catalog_internal.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/exec/key_view.h"
#include "core/search/catalog/search_definitions.h"

struct written_key {
    struct hashtable_node node;
    struct link link;
    size_t len;
    uint32_t rank; /* of a skipped key: the indexes with this rank or a higher one skip it */
    char text[];
};

struct written_set {
    struct hashtable table;
    struct link keys;
    size_t key_bytes; /* of all struct written_key */
    size_t references;
};

struct search_written {
    struct written_set *set;
    bool lists_skipped; /* the index covers the keys that are not in the set */
    uint32_t rank;      /* grows from the oldest index of the set to the newest */
    uint32_t mark;      /* of the keys for which this is the oldest index that skips them */
};

static struct written_key *find_written(const struct written_set *set, struct bytes key, uint64_t hash) {
    for (struct hashtable_node *n = hashtable_find(&set->table, hash); n; n = hashtable_find_next(n)) {
        struct written_key *written = CONTAINER_OF(n, struct written_key, node);
        if (bytes_equal(bytes_of(written->text, written->len), key))
            return written;
    }
    return NULL;
}

static void free_written(struct written_set *set, struct written_key *written) {
    hashtable_remove(&set->table, &written->node);
    link_remove(&written->link);
    set->key_bytes -= sizeof *written + written->len;
    mem_free(written);
}

static void add_written(struct written_set *set, struct bytes key, uint64_t hash, uint32_t rank) {
    struct written_key *written = mem_alloc(sizeof *written + key.len);
    *written = (struct written_key){.node.hash = hash, .len = key.len, .rank = rank};
    bytes_copy_short(written->text, key);
    hashtable_add(&set->table, &written->node);
    link_push_back(&set->keys, &written->link);
    set->key_bytes += sizeof *written + key.len;
}

static struct written_set *new_written_set(void) {
    struct written_set *set = mem_zalloc(sizeof *set);
    link_init_head(&set->keys);
    set->references = 1;
    return set;
}

/* Returns false if the budget has ended first. */
static bool release_written_set(struct written_set *set, struct budget *budget) {
    if (set->references > 1) {
        set->references--;
        return true;
    }
    LINK_POP_EACH (struct written_key, written, &set->keys, link) {
        free_written(set, written);
        if (!budget_spend(budget, SEARCH_KEY_WORK))
            return false;
    }
    hashtable_deinit(&set->table);
    mem_free(set);
    return true;
}

/* Gives a new handle a set of written keys instead of one of skipped keys. */
static void list_written(struct search_written *written) {
    (void)release_written_set(written->set, BUDGET_UNLIMITED);
    *written = (struct search_written){.set = new_written_set(), .mark = written->mark};
}

/* Only an empty set is joined. Another may have outdated names, with the prefixes of indexes that were dropped. */
void search_written__share(struct search_catalog *catalog) {
    const struct link *head = &catalog->definitions, *at = head->prev;
    struct search_written *own = CONTAINER_OF(at, struct search_definition, link)->handle->written,
                          *older = NULL;
    while (own != NULL && older == NULL && (at = at->prev) != head)
        older = CONTAINER_OF(at, struct search_definition, link)->handle->written;
    if (older == NULL || !older->lists_skipped || !own->lists_skipped || older->set->table.count != 0 ||
        own->set->table.count != 0)
        return;
    (void)release_written_set(own->set, BUDGET_UNLIMITED);
    own->set = older->set;
    own->set->references++;
    own->rank = older->rank + 1;
}

void search_written__init(struct search_handle *handle) {
    if (!(handle->schema->flags & SEARCH_SKIPINITIALSCAN))
        return;
    handle->written = mem_alloc(sizeof *handle->written);
    *handle->written = (struct search_written){
        .lists_skipped = true, .mark = (uint32_t)(1 + keyhash_hash(handle->schema->name, 0) % INT32_MAX)};
    handle->written->set = new_written_set();
    handle->catalog->engine->indexes.skipping_count++;
}

void search_written__skip_existing(struct search_handle *handle) {
    if (handle->written == NULL)
        return;
    list_written(handle->written);
    search_scan__leave(handle);
}

bool search_written__relies_on_marks(const struct search_handle *handle) {
    return handle->written != NULL && handle->written->lists_skipped;
}

bool search_written__covers(const struct search_handle *handle, struct bytes key, uint64_t hash) {
    const struct search_written *own = handle->written;
    if (own == NULL)
        return true;
    const struct written_key *listed = find_written(own->set, key, hash);
    return own->lists_skipped ? listed == NULL || own->rank < listed->rank : listed != NULL;
}

uint32_t search_written__cover(struct search_handle *handle, struct bytes key, uint64_t hash) {
    struct written_set *set = handle->written->set;
    if (!handle->written->lists_skipped) {
        add_written(set, key, hash, 0);
        return 0;
    }
    struct written_key *listed = find_written(set, key, hash);
    uint32_t rank = listed->rank;
    free_written(set, listed);
    return rank;
}

void search_written__skip(struct search_handle *handle, struct bytes key, uint64_t hash, uint32_t rank) {
    struct written_set *set = handle->written->set;
    struct written_key *listed = find_written(set, key, hash);
    if (handle->written->lists_skipped && listed == NULL)
        add_written(set, key, hash, rank);
    else if (handle->written->lists_skipped)
        listed->rank = MIN_OF(listed->rank, rank); /* I3 */
    else if (listed != NULL)
        free_written(set, listed);
}

void search_written__note_deleted(struct search_handle *handle, struct bytes key, uint64_t hash) {
    if (handle->written != NULL && !handle->written->lists_skipped) /* I1 */
        search_written__skip(handle, key, hash, 0);
}

void search_written__move(struct search_handle *handle, struct search_handle *from) {
    if (from->written == NULL)
        return;
    struct keyspace *ks = engine_find_db(handle->catalog->engine, 0);
    const struct hashtable *unread = &from->changes.table;
    for (struct hashtable_node *n = hashtable_first(unread); n; n = hashtable_next(unread, n)) {
        struct bytes key = search_change_key(CONTAINER_OF(n, struct search_change, node));
        if (ks == NULL || keyspace_find(ks, key, n->hash) == NULL)
            search_written__note_deleted(from, key, n->hash); /* I2 */
    }
    struct search_written *empty = handle->written;
    must(empty != NULL); /* I1 */
    handle->written = from->written;
    from->written = empty;
    if (from->state == SEARCH_CATALOG_CURRENT)
        search_catalog__settle(from);
    search_catalog__settle(handle);
}

void search_written__copy(struct search_handle *handle, const struct search_handle *from,
                          struct budget *budget) {
    const struct engine *engine = handle->catalog->engine;
    if (from->written == NULL)
        return;
    bool lists_skipped = from->written->lists_skipped;
    if (!lists_skipped && handle->written->lists_skipped)
        list_written(handle->written);
    LINK_FOR_EACH (const struct written_key, written, &from->written->set->keys, link) {
        struct bytes key = bytes_of(written->text, written->len);
        (void)budget_spend(budget, SEARCH_KEY_WORK);
        if (placement_owner(&engine->placement, key) != engine->shard_index)
            continue;
        uint64_t hash = written->node.hash;
        if (lists_skipped) {
            if (written->rank <= from->written->rank && search_schema_has_prefix_of(from->schema, key))
                search_written__skip(handle, key, hash, handle->written->rank);
        } else if (search_changes__find(from, key, hash) != NULL) { /* it may be a deletion */
            (void)search_changes__add(handle, key, hash);
        } else if (!search_written__covers(handle, key, hash)) {
            (void)search_written__cover(handle, key, hash);
        }
    }
}

size_t search_written__bytes(const struct search_handle *handle) {
    const struct written_set *set = handle->written != NULL ? handle->written->set : NULL;
    return set != NULL ? (sizeof *set + hashtable_bytes(&set->table) + set->key_bytes) / set->references : 0;
}

bool search_written__free_step(struct search_handle *handle, struct budget *budget) {
    if (handle->written == NULL)
        return true;
    if (!release_written_set(handle->written->set, budget))
        return false;
    mem_free(handle->written);
    handle->written = NULL;
    handle->catalog->engine->indexes.skipping_count--;
    return true;
}

/* ---- skip marks ---- */

void search_written__pin(struct search_catalog *catalog, bool is_pinned) {
    catalog->pinned_id = is_pinned ? catalog->last_id : 0;
    LINK_POP_EACH (struct search_handle, handle, &catalog->pinned, link)
        search_catalog__retire(handle, SEARCH_CATALOG_DROPPED);
}

/* The copy need not see later writes, because the snapshot saves a key before it changes. */
void search_written__keep_pinned(const struct search_handle *handle) {
    const struct search_written *own = handle->written;
    if (own == NULL || handle->id > handle->catalog->pinned_id ||
        (own->lists_skipped && own->set->table.count == 0))
        return;
    struct search_handle *copy =
        search_catalog__open(handle->catalog, search_schema_copy(handle->schema), handle->id);
    search_scan__leave(copy);
    copy->state = SEARCH_CATALOG_DROPPED;
    (void)release_written_set(copy->written->set, BUDGET_UNLIMITED);
    *copy->written = *own;
    own->set->references++;
    link_push_back(&handle->catalog->pinned, &copy->link);
}

static void note_if_skipping(void *oldest_out, struct search_handle *handle, struct bytes key,
                             uint64_t hash) {
    const struct search_handle **oldest = oldest_out;
    if ((*oldest == NULL || handle->id < (*oldest)->id) && !search_written__covers(handle, key, hash))
        *oldest = handle;
}

uint32_t search_written__find_mark(struct search_catalog *catalog, const struct entry *e,
                                   bool is_for_snapshot) {
    const struct search_handle *oldest = NULL; /* I3 */
    bool is_pinned = is_for_snapshot && catalog->pinned_id != 0;
    if (search_catalog__is_document(e))
        (is_pinned ? search_catalog__visit_with_pinned : search_catalog__visit_handles)(
            catalog, entry_key(e), keyhash_hash(entry_key(e), catalog->engine->hash_seed), note_if_skipping,
            &oldest);
    return oldest != NULL && (!is_pinned || oldest->id <= catalog->pinned_id) ? oldest->written->mark : 0;
}

struct marking {
    uint32_t mark;
    uint64_t first_id; /* of the index that the mark names; UINT64_MAX if there is none */
    int64_t work;
};

static void note_if_marked(void *ctx, struct search_handle *handle, [[maybe_unused]] struct bytes key,
                           [[maybe_unused]] uint64_t hash) {
    struct marking *marking = ctx;
    marking->work += SEARCH_KEY_WORK;
    if (handle->written != NULL && handle->written->mark == marking->mark)
        marking->first_id = handle->id;
}

/* Reading the change removes the document. */
static void change_if_marked(void *ctx, struct search_handle *handle, struct bytes key, uint64_t hash) {
    const struct marking *marking = ctx;
    if (handle->written != NULL && handle->id >= marking->first_id &&
        search_written__covers(handle, key, hash))
        (void)search_changes__add(handle, key, hash);
}

static void skip_if_marked(void *ctx, struct search_handle *handle, struct bytes key, uint64_t hash) {
    const struct marking *marking = ctx;
    if (handle->written == NULL || handle->id < marking->first_id) /* I3 */
        return;
    search_written__skip(handle, key, hash, handle->written->rank);
    search_catalog__settle(handle);
}

int64_t search_written__apply_mark(struct engine *engine, struct bytes key, uint32_t mark,
                                   bool may_be_indexed) {
    struct marking marking = {mark, UINT64_MAX, SEARCH_KEY_WORK};
    uint64_t hash = keyhash_hash(key, engine->hash_seed);
    if (engine->indexes.skipping_count != 0) {
        search_catalog__visit_handles(engine->indexes.catalog, key, hash, note_if_marked, &marking);
        if (may_be_indexed)
            search_catalog__visit_handles(engine->indexes.catalog, key, hash, change_if_marked, &marking);
        search_catalog__visit_handles(engine->indexes.catalog, key, hash, skip_if_marked, &marking);
    }
    return marking.work;
}

/* Keys get marks in cluster mode, where they are not lent. */
void search_written__put_mark(struct exec *x, struct bytes key, uint32_t mark) {
    struct key_view kv;
    char text[NUM_INT_TEXT_MAX];
    if (x->db != 0 || !key_open_write(x, key, &kv) || kv.lent != NULL)
        return;
    exec_spend_unstoppable(x, search_written__apply_mark(key_engine(&kv), key, mark, true));
    kv.is_metadata_only = true; /* a change of the key would end the skipping again */
    effect_put(&kv, 4,
               (struct bytes[]){BYTES_LIT("PEXPIREAT"), key, bytes_of(text, num_from_uint(text, mark)),
                                BYTES_LIT("GT")});
}
