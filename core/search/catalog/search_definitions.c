/* search_definitions.c: finds indexes by name, alias and ID, and adds, replaces and removes them.
 *
 * A definition outlasts its handles, because FT.ALTER and SWAPDB replace the handle by one with an empty index. The
 * catalog is allocated with the first index and then kept, so that IDs never repeat.
 *
 *   I1  A definition is in the list and in both tables, and its handle is not retired.
 *   I2  An alias is in the table of aliases and in the list of its definition.
 *   I3  The digest is the sum of the hashes of all definitions and aliases. */
#include "core/search/catalog/search_definitions.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/config/sections/cluster.h"
#include "core/search/catalog/search_catalog_internal.h"
#include "core/search/catalog/search_persist.h"
#include "core/search/schema/search_args.h"
#include "core/search/schema/search_describe.h"
#include "core/search/schema/search_rdb.h"

/* ---- finding ---- */

struct search_definition *search_definitions_find(const struct engine *engine, struct bytes name) {
    if (engine->indexes.count == 0)
        return NULL;
    struct hashtable_node *n =
        hashtable_find(&engine->indexes.catalog->by_name, keyhash_hash(name, engine->hash_seed));
    for (; n != NULL; n = hashtable_find_next(n)) {
        struct search_definition *definition = CONTAINER_OF(n, struct search_definition, name_node);
        if (bytes_equal(definition->handle->schema->name, name))
            return definition;
    }
    return NULL;
}

struct search_alias *search_definitions_find_alias(const struct engine *engine, struct bytes name) {
    if (engine->indexes.count == 0)
        return NULL;
    struct hashtable_node *n =
        hashtable_find(&engine->indexes.catalog->aliases, keyhash_hash(name, engine->hash_seed));
    for (; n != NULL; n = hashtable_find_next(n)) {
        struct search_alias *alias = CONTAINER_OF(n, struct search_alias, node);
        if (bytes_equal(alias->name, name))
            return alias;
    }
    return NULL;
}

struct search_definition *search_definitions_resolve(const struct engine *engine, struct bytes name) {
    struct search_definition *definition = search_definitions_find(engine, name);
    const struct search_alias *alias =
        definition == NULL ? search_definitions_find_alias(engine, name) : NULL;
    return alias != NULL ? alias->definition : definition;
}

struct search_definition *search_definitions_next(const struct engine *engine,
                                                  const struct search_definition *previous) {
    if (engine->indexes.count == 0)
        return NULL;
    const struct link *head = &engine->indexes.catalog->definitions;
    return previous != NULL ? LINK_NEXT(struct search_definition, previous, head, link)
                            : LINK_FIRST(struct search_definition, head, link);
}

bool search_definitions_may_use(const struct exec *x, const struct search_schema *schema, bool is_write) {
    const struct engine_ops *ops = &x->engine->ops;
    if (exec_is_replay(x) || ops->search == NULL)
        return true;
    for (unsigned i = 0; i < schema->prefix_count; i++)
        if (!ops->search->may_use_prefix(ops->ctx, x, schema->prefixes[i], is_write))
            return false;
    return true;
}

bool search_definitions_check_db(int db, struct buf *why) {
    return db == 0 || search_fail_unsupported(why, "search in a database other than 0");
}

static enum search_sharing sharing_of(const struct exec *x) {
    const struct engine_ops *ops = &x->engine->ops;
    return exec_is_replay(x) || ops->search == NULL || ops->search->sharing == NULL
               ? SEARCH_UNSHARED
               : ops->search->sharing(ops->ctx);
}

static bool agree_on(const struct exec *x, enum search_question question, bool proposal) {
    const struct engine_ops *ops = &x->engine->ops;
    return exec_is_replay(x) || ops->search == NULL || ops->search->sharing == NULL
               ? proposal
               : ops->search->agree(ops->ctx, question, proposal);
}

bool search_definitions_check_unshared(const struct exec *x, bool is_on_all_shards, struct buf *why) {
    bool is_unshared = sharing_of(x) == SEARCH_UNSHARED;
    if (is_on_all_shards ? agree_on(x, SEARCH_FITS_CLUSTER, is_unshared) : is_unshared)
        return true;
    if (!x->is_in_exec && !x->is_in_script)
        return search_fail(why, "TRYAGAIN Another primary has joined the cluster during the command");
    return search_fail(why, "ERR In a cluster with several primaries, send '%s' outside of MULTI and scripts",
                       x->command->fullname);
}

bool search_definitions_spares_skipped(const struct search_definition *definition) {
    const struct search_handle *handle = definition->handle;
    return !(handle->schema->flags & SEARCH_SKIPINITIALSCAN) ||
           (!search_written__relies_on_marks(handle) &&
            !config_cluster(handle->catalog->engine->config)->cluster_enabled);
}

struct search_handle *search_catalog_find(struct engine *engine, int db, struct bytes name, struct buf *why) {
    struct search_definition *definition = search_definitions_resolve(engine, name);
    if (definition == NULL) {
        search_fail(why, SEARCH_ERROR_NO_INDEX, SEARCH_SHOWN(name));
        return NULL;
    }
    definition->use_count++;
    return search_definitions_check_db(db, why) ? definition->handle : NULL;
}

bool search_catalog_has_id(const struct engine *engine, uint64_t id) {
    return engine->indexes.count != 0 && hashtable_find(&engine->indexes.catalog->by_id, id) != NULL;
}

struct search_definition *search_definitions_find_id(const struct engine *engine, uint64_t id) {
    struct hashtable_node *node =
        engine->indexes.count != 0 ? hashtable_find(&engine->indexes.catalog->by_id, id) : NULL;
    return node != NULL ? CONTAINER_OF(node, struct search_definition, id_node) : NULL;
}

void search_catalog_note_used(struct engine *engine, uint64_t id) {
    struct search_definition *definition = search_definitions_find_id(engine, id);
    if (definition != NULL)
        definition->use_count++;
}

/* Implements engine_index_ops.defrag_step. Returns true at the end of a pass over all indexes. */
static bool defrag_step(struct search_catalog *catalog, struct mem_defrag *defrag) {
    struct search_definition *definition = catalog->defragmented;
    if (definition == NULL)
        definition = search_definitions_next(catalog->engine, NULL);
    if (definition != NULL && search_index_defrag_step(definition->handle->index, defrag))
        definition = search_definitions_next(catalog->engine, definition);
    catalog->defragmented = definition;
    return definition == NULL;
}

/* ---- the revision ---- */

static struct search_catalog *get_catalog(struct engine *engine);

struct search_state search_definitions_state(const struct engine *engine) {
    const struct search_catalog *catalog = engine->indexes.catalog;
    return catalog != NULL ? (struct search_state){catalog->revision, engine->indexes.count, catalog->digest}
                           : (struct search_state){0};
}

int64_t search_definitions_flushed_at_ms(const struct engine *engine) {
    return engine->indexes.count != 0 ? engine->indexes.catalog->flushed_at_ms : 0;
}

int search_state_compare(struct search_state a, struct search_state b) {
    if (a.revision != b.revision)
        return a.revision > b.revision ? 1 : -1;
    if (a.count != b.count)
        return a.count > b.count ? 1 : -1;
    return (a.digest > b.digest) - (a.digest < b.digest);
}

static void store_revision(struct engine *engine, uint64_t revision) {
    if (engine->indexes.catalog != NULL)
        engine->indexes.catalog->flushed_at_ms = 0;
    if (revision == search_definitions_state(engine).revision)
        return;
    get_catalog(engine)->revision = revision;
    engine->indexes.catalog->version++;
}

void search_definitions_propagate(void *x, [[maybe_unused]] const struct command *command, int argc,
                                  const struct bytes *argv) {
    struct engine *engine = ((struct exec *)x)->engine;
    store_revision(engine, search_definitions_state(engine).revision + 1);
    effect_put_global(x, argc, argv);
}

static void put_note(const char *kind, struct bytes value, search_command_sink *sink, void *ctx) {
    struct buf text = {0};
    buf_put_bytes(&text, bytes_cstr(kind));
    buf_put_bytes(&text, value);
    sink(ctx, command_find_name(BYTES_LIT("ft.aliasdel")), 2,
         (struct bytes[]){BYTES_LIT("FT.ALIASDEL"), buf_bytes(&text)});
    buf_deinit(&text);
}

void search_definitions_set_revision(struct exec *x, uint64_t revision) {
    char text[NUM_INT_TEXT_MAX];
    put_note(SEARCH_NOTE_REVISION, bytes_of(text, num_from_uint(text, revision)),
             search_definitions_propagate, x);
    store_revision(x->engine, revision);
}

static void propagate_uncounted(void *x, [[maybe_unused]] const struct command *command, int argc,
                                const struct bytes *argv) {
    effect_put_global(x, argc, argv);
}

/* The note leaves the revision equal to that of the other primaries. */
static void note_flush(struct exec *x, int64_t at_ms) {
    char text[NUM_INT_TEXT_MAX];
    put_note(SEARCH_NOTE_FLUSH, bytes_of(text, num_from_uint(text, (uint64_t)at_ms)), propagate_uncounted, x);
    get_catalog(x->engine)->flushed_at_ms = at_ms;
}

static void drop_each(struct exec *x) {
    while (x->engine->indexes.count != 0)
        search_definitions_drop(x, search_definitions_next(x->engine, NULL), false);
}

static bool read_note(struct bytes text, struct bytes kind, struct bytes *value_out) {
    bool is_kind = bytes_starts_with(text, kind);
    *value_out = is_kind ? bytes_of(text.ptr + kind.len, text.len - kind.len) : BYTES_NONE;
    return is_kind;
}

void search_definitions_apply_note(struct exec *x, struct bytes text) {
    struct bytes value;
    uint64_t revision;
    int64_t at_ms;
    if (read_note(text, BYTES_LIT(SEARCH_NOTE_FLUSH), &value) && num_parse_int(value, &at_ms) && at_ms > 0)
        note_flush(x, at_ms);
    if (bytes_equal(text, BYTES_LIT(SEARCH_NOTE_RESET))) {
        if (search_definitions_flushed_at_ms(x->engine) != 0)
            drop_each(x);
        search_definitions_set_revision(x, 0);
    }
    if (read_note(text, BYTES_LIT(SEARCH_NOTE_REVISION), &value) && num_parse_uint(value, &revision))
        search_definitions_set_revision(x, revision);
    struct search_definition *definition = read_note(text, BYTES_LIT(SEARCH_NOTE_SCAN), &value)
                                               ? search_definitions_find(x->engine, value)
                                               : NULL;
    if (definition == NULL)
        return;
    search_definitions_alter(definition, search_schema_copy(definition->handle->schema), false);
    search_written__share(definition->handle->catalog);
    put_note(SEARCH_NOTE_SCAN, value, search_definitions_propagate, x);
}

/* ---- aliases ---- */

static uint64_t hash_alias(const struct search_alias *alias) {
    return keyhash_hash(alias->name, keyhash_hash(alias->definition->handle->schema->name, 0));
}

void search_definitions_remove_alias(struct search_alias *alias) {
    struct search_catalog *catalog = alias->definition->handle->catalog;
    hashtable_remove(&catalog->aliases, &alias->node); /* I2 */
    link_remove(&alias->link);
    catalog->digest -= hash_alias(alias); /* I3 */
    mem_free(alias);
    catalog->version++;
}

void search_definitions_put_alias(struct search_definition *definition, struct bytes name) {
    struct search_catalog *catalog = definition->handle->catalog;
    struct search_alias *alias = search_definitions_find_alias(catalog->engine, name);
    if (alias != NULL)
        search_definitions_remove_alias(alias);
    alias = mem_alloc(sizeof *alias + name.len);
    *alias = (struct search_alias){.node.hash = keyhash_hash(name, catalog->engine->hash_seed),
                                   .definition = definition,
                                   .name = bytes_of(alias + 1, name.len)};
    if (name.len != 0)
        memcpy(alias + 1, name.ptr, name.len);
    hashtable_add(&catalog->aliases, &alias->node); /* I2 */
    link_push_back(&definition->aliases, &alias->link);
    catalog->digest += hash_alias(alias); /* I3 */
    catalog->version++;
}

/* ---- removing ---- */

/* Frees the definition and gives its handle. */
static struct search_handle *take_handle(struct search_definition *definition) {
    struct search_handle *handle = definition->handle;
    struct search_catalog *catalog = handle->catalog;
    dcheck(handle->state == SEARCH_CATALOG_CURRENT); /* I1 */
    LINK_POP_EACH (struct search_alias, alias, &definition->aliases, link)
        search_definitions_remove_alias(alias);
    hashtable_remove(&catalog->by_name, &definition->name_node); /* I1 */
    hashtable_remove(&catalog->by_id, &definition->id_node);
    if (catalog->last_turn == &definition->link)
        catalog->last_turn = definition->link.prev;
    if (catalog->defragmented == definition)
        catalog->defragmented = search_definitions_next(catalog->engine, definition);
    link_remove(&definition->link);
    catalog->saved_bytes -= definition->saved_bytes;
    catalog->digest -= definition->hash; /* I3 */
    mem_free(definition);
    catalog->engine->indexes.count--;
    catalog->version++;
    return handle;
}

void search_definitions_drop(struct exec *x, struct search_definition *definition, bool deletes_documents) {
    struct search_handle *handle = take_handle(definition);
    struct bytes argv[] = {BYTES_LIT("FT.DROPINDEX"), handle->schema->name, BYTES_LIT("_FORCEKEEPDOCS")};
    search_definitions_propagate(x, NULL, COUNT_OF(argv), argv);
    if (deletes_documents)
        search_deletion__finish(x, handle);
    else
        search_catalog__retire(handle, SEARCH_CATALOG_DROPPED);
}

/* Even indexes that are kept are dropped and defined again, because a replayed flush drops them, also on Redis. */
static void drop_all(struct exec *x, struct buf *kept) {
    if (agree_on(x, SEARCH_FITS_CLUSTER, sharing_of(x) == SEARCH_SHARED))
        search_persist_save(x->engine, kept);
    drop_each(x);
}

/* Definitions from a file may exceed the limits. Their loss must then not win against the other primaries. */
static void redefine(struct exec *x, struct bytes kept) {
    struct buf why = {0};
    if (search_persist_adopt(x, kept, false, &why))
        note_flush(x, x->engine->now_ms);
    else
        search_definitions_set_revision(x, 0);
    buf_deinit(&why);
}

void search_definitions_clear(struct engine *engine, uint64_t revision) {
    store_revision(engine, revision);
    while (engine->indexes.count != 0)
        search_catalog__retire(take_handle(search_definitions_next(engine, NULL)), SEARCH_CATALOG_REPLACED);
}

static void free_catalog(struct search_catalog *catalog) {
    catalog->engine->ops.search = NULL; /* the shard is being freed too */
    search_written__pin(catalog, false);
    search_definitions_clear(catalog->engine, 0);
    while (!link_is_empty(&catalog->dropped))
        search_catalog__free_step(catalog, BUDGET_UNLIMITED);
    hashtable_deinit(&catalog->prefixes);
    hashtable_deinit(&catalog->by_name);
    hashtable_deinit(&catalog->by_id);
    hashtable_deinit(&catalog->aliases);
    DYNARRAY_DEINIT(&catalog->prefix_lengths);
    mem_free(catalog);
}

/* ---- adding and replacing ---- */

/* Shards may disagree on the creator while that user is being deleted, so the creator counts with its greatest size. */
struct search_measure search_definitions_measure(const struct search_schema *schema) {
    struct search_schema anonymous = *schema;
    anonymous.creator = BYTES_NONE;
    struct buf record = {0};
    struct rdb_writer w;
    rdb_writer_init(&w, &record, false);
    search_rdb_write(&w, &(struct search_rdb_index){.schema = &anonymous}, 1);
    size_t bytes = record.len + (schema->idle_ms_max != 0 ? SEARCH_CREATOR_BYTES_MAX : 0);
    uint64_t hash = keyhash_hash(buf_bytes(&record), 0) | 1;
    buf_deinit(&record);
    return (struct search_measure){bytes, hash};
}

bool search_definitions_check_size(const struct engine *engine, const struct search_schema *schema,
                                   struct buf *why) {
    const struct search_definition *old = search_definitions_find(engine, schema->name);
    size_t bytes = engine->indexes.count != 0 ? engine->indexes.catalog->saved_bytes : 0;
    bytes += search_definitions_measure(schema).bytes - (old != NULL ? old->saved_bytes : 0);
    return bytes <= SEARCH_DEFINITIONS_BYTES_MAX ||
           search_fail(
               why, "SEARCH_LIMIT_OVER All index definitions together have at most %d bytes; drop an index",
               SEARCH_DEFINITIONS_BYTES_MAX);
}

static void open_handle(struct search_catalog *catalog, struct search_definition *definition,
                        struct search_schema *schema) {
    struct search_measure measure = search_definitions_measure(schema);
    catalog->saved_bytes += measure.bytes - definition->saved_bytes;
    catalog->digest += measure.hash - definition->hash; /* I3 */
    definition->saved_bytes = measure.bytes;
    definition->hash = measure.hash;
    definition->handle = search_catalog__open(catalog, schema, definition->id_node.hash);
}

static void replace_handle(struct search_definition *definition, struct search_schema *schema,
                           bool keeps_skipping) {
    struct search_handle *old = definition->handle;
    old->catalog->version++;
    open_handle(old->catalog, definition, schema);
    if (keeps_skipping)
        search_written__move(definition->handle, old);
    search_catalog__retire(old, SEARCH_CATALOG_REPLACED);
}

void search_definitions_alter(struct search_definition *definition, struct search_schema *schema,
                              bool keeps_skipping) {
    uint64_t documents = search_catalog__count_documents(definition->handle);
    bool is_loading = definition->handle->is_loaded && search_catalog_progress(definition->handle) < 1;
    replace_handle(definition, schema, keeps_skipping);
    definition->handle->former_documents = documents;
    definition->handle->is_loaded |= is_loading;
}

void search_definitions_purge(struct exec *x, struct search_definition *definition) {
    struct search_handle *old = definition->handle;
    open_handle(old->catalog, definition, search_schema_copy(old->schema));
    search_catalog_hold(old);
    search_deletion__finish(x, old);
    search_written__move(definition->handle, old);
    search_catalog_release(old);
}

static void on_db_replaced(struct search_catalog *catalog) {
    for (struct search_definition *d = NULL; (d = search_definitions_next(catalog->engine, d)) != NULL;) {
        d->is_db_replaced = true;
        if (search_catalog_progress(d->handle) > 0 || d->handle->written != NULL)
            replace_handle(d, search_schema_copy(d->handle->schema), true);
    }
}

static struct search_catalog *get_catalog(struct engine *engine) {
    static const struct engine_index_ops ops = {
        .on_db_replaced = on_db_replaced,
        .on_evicted = search_changes__on_evicted,
        .may_index = search_catalog__may_index,
        .find_skip_mark = search_written__find_mark,
        .put_skip_mark = search_written__put_mark,
        .pin_skipping = search_written__pin,
        .drop_all = drop_all,
        .redefine = redefine,
        .free_step = search_catalog__free_step,
        .defrag_step = defrag_step,
        .free = free_catalog,
    };
    if (engine->indexes.catalog != NULL)
        return engine->indexes.catalog;
    struct search_catalog *catalog = mem_zalloc(sizeof *catalog);
    catalog->engine = engine;
    link_init_head(&catalog->changed);
    link_init_head(&catalog->stalled);
    link_init_head(&catalog->tentative);
    link_init_head(&catalog->evicted);
    link_init_head(&catalog->scans);
    link_init_head(&catalog->paused_scans);
    link_init_head(&catalog->linking);
    link_init_head(&catalog->dropped);
    link_init_head(&catalog->pinned);
    link_init_head(&catalog->definitions);
    catalog->last_turn = &catalog->definitions;
    engine->indexes = (struct engine_indexes){.catalog = catalog, .ops = &ops};
    return catalog;
}

struct search_definition *search_definitions_put(struct engine *engine, struct search_schema *schema,
                                                 bool is_loaded) {
    struct search_catalog *catalog = get_catalog(engine);
    struct search_definition *definition = search_definitions_find(engine, schema->name);
    if (definition != NULL)
        search_catalog__retire(take_handle(definition), SEARCH_CATALOG_REPLACED);
    definition = mem_zalloc(sizeof *definition);
    definition->name_node.hash = keyhash_hash(schema->name, engine->hash_seed);
    definition->id_node.hash = ++catalog->last_id;
    open_handle(catalog, definition, schema);
    definition->handle->is_loaded = is_loaded;
    definition->noticed_use_count = UINT64_MAX;
    link_init_head(&definition->aliases);
    hashtable_add(&catalog->by_name, &definition->name_node); /* I1 */
    hashtable_add(&catalog->by_id, &definition->id_node);
    link_push_back(&catalog->definitions, &definition->link);
    engine->indexes.count++;
    search_written__share(catalog);
    catalog->version++;
    if (engine->ops.search != NULL)
        engine->ops.search->on_defined(engine->ops.ctx);
    return definition;
}

void search_definitions_describe_schema(const struct search_schema *schema, search_command_sink *sink,
                                        void *ctx) {
    struct arena arena = {0};
    int count;
    const struct bytes *arguments = search_describe_arguments(schema, &arena, &count);
    struct bytes *argv = arena_alloc(&arena, (1 + (size_t)count) * sizeof *argv);
    argv[0] = BYTES_LIT("FT.CREATE");
    memcpy(argv + 1, arguments, (size_t)count * sizeof *argv);
    sink(ctx, command_find_name(BYTES_LIT("ft.create")), 1 + count, argv);
    arena_deinit(&arena);
}

void search_definitions_describe(const struct search_definition *definition, search_command_sink *sink,
                                 void *ctx) {
    const struct search_schema *schema = definition->handle->schema;
    search_definitions_describe_schema(schema, sink, ctx);
    if (search_written__relies_on_marks(definition->handle))
        put_note(SEARCH_NOTE_SCAN, schema->name, sink, ctx);
    LINK_FOR_EACH (const struct search_alias, alias, &definition->aliases, link)
        sink(ctx, command_find_name(BYTES_LIT("ft.aliasupdate")), 3,
             (struct bytes[]){BYTES_LIT("FT.ALIASUPDATE"), alias->name, schema->name});
}

void search_definitions_report_skipped(const struct engine *engine, struct bytes name, struct bytes why) {
    if (engine->shard_index == 0 && engine->ops.on_index_skipped != NULL)
        engine->ops.on_index_skipped(engine->ops.ctx, name, why);
}

struct search_definition *search_definitions_take_turn(struct engine *engine) {
    struct search_catalog *catalog = engine->indexes.catalog;
    must(engine->indexes.count != 0);
    do
        catalog->last_turn = catalog->last_turn->next;
    while (catalog->last_turn == &catalog->definitions);
    return CONTAINER_OF(catalog->last_turn, struct search_definition, link);
}

bool search_definitions_has_expired(struct search_definition *definition, int64_t now_ms,
                                    int64_t counts_from_ms) {
    int64_t idle_ms_max = definition->handle->schema->idle_ms_max;
    definition->is_expiring &= now_ms != counts_from_ms;
    if (definition->noticed_use_count != definition->use_count && !definition->is_expiring)
        definition->noticed_use_ms = now_ms;
    definition->noticed_use_count = definition->use_count;
    return idle_ms_max != 0 && now_ms - definition->noticed_use_ms >= idle_ms_max &&
           now_ms - counts_from_ms >= idle_ms_max;
}
