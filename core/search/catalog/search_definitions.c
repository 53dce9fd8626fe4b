/* search_definitions.c: finds indexes by name, alias and ID, and adds, replaces and removes them.
 *
 * A definition outlasts its handles, because FT.ALTER and SWAPDB replace the handle by one with an empty index. The
 * catalog is allocated with the first index and then kept, so that IDs never repeat.
 *
 *   I1  A definition is in the list and in both tables, and its handle is not retired.
 *   I2  An alias is in the table of aliases and in the list of its definition. */
#include "core/search/catalog/search_definitions.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/exec/key_links.h"
#include "core/search/catalog/search_catalog_internal.h"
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

bool search_definitions_check_node(struct exec *x, struct buf *why) {
    return exec_is_replay(x) || key_links_try(x, BYTES_NONE, false) == EXEC_REACH_HERE ||
           search_fail_unsupported(why, "search in a cluster with several primaries");
}

struct search_handle *search_catalog_find(struct engine *engine, int db, struct bytes name, struct buf *why) {
    struct search_definition *definition = search_definitions_resolve(engine, name);
    /* The error has Redis 8.8's text, followed by the words of earlier versions that clients look for. */
    if (definition == NULL) {
        search_fail(why, "SEARCH_INDEX_NOT_FOUND Index not found: %.*s (no such index)", SEARCH_SHOWN(name));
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

/* ---- aliases ---- */

void search_definitions_remove_alias(struct search_alias *alias) {
    struct search_catalog *catalog = alias->definition->handle->catalog;
    hashtable_remove(&catalog->aliases, &alias->node); /* I2 */
    link_remove(&alias->link);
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
    mem_free(definition);
    catalog->engine->indexes.count--;
    catalog->version++;
    return handle;
}

void search_definitions_drop(struct exec *x, struct search_definition *definition, bool deletes_documents) {
    struct search_handle *handle = take_handle(definition);
    struct bytes argv[] = {BYTES_LIT("FT.DROPINDEX"), handle->schema->name, BYTES_LIT("_FORCEKEEPDOCS")};
    effect_put_global(x, COUNT_OF(argv), argv);
    if (deletes_documents)
        search_deletion__finish(x, handle);
    else
        search_catalog__retire(handle, SEARCH_CATALOG_DROPPED);
}

static void drop_all(struct exec *x) {
    while (x->engine->indexes.count != 0)
        search_definitions_drop(x, search_definitions_next(x->engine, NULL), false);
}

void search_definitions_clear(struct engine *engine) {
    while (engine->indexes.count != 0)
        search_catalog__retire(take_handle(search_definitions_next(engine, NULL)), SEARCH_CATALOG_REPLACED);
}

static void free_catalog(struct search_catalog *catalog) {
    catalog->engine->ops.search = NULL; /* the shard is being freed too */
    search_definitions_clear(catalog->engine);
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

/* The size of a schema in an RDB file, which must be equal on all shards. They may disagree on the creator while
 * that user is being deleted, so the creator counts with its greatest size. */
static size_t saved_bytes_of(const struct search_schema *schema) {
    struct search_schema anonymous = *schema;
    anonymous.creator = BYTES_NONE;
    struct buf record = {0};
    struct rdb_writer w;
    rdb_writer_init(&w, &record, false);
    search_rdb_write(&w, &(struct search_rdb_index){.schema = &anonymous}, 1);
    size_t bytes = record.len + (schema->idle_ms_max != 0 ? SEARCH_CREATOR_BYTES_MAX : 0);
    buf_deinit(&record);
    return bytes;
}

bool search_definitions_check_size(const struct engine *engine, const struct search_schema *schema,
                                   struct buf *why) {
    const struct search_definition *old = search_definitions_find(engine, schema->name);
    size_t bytes = engine->indexes.count != 0 ? engine->indexes.catalog->saved_bytes : 0;
    bytes += saved_bytes_of(schema) - (old != NULL ? old->saved_bytes : 0);
    return bytes <= SEARCH_DEFINITIONS_BYTES_MAX ||
           search_fail(
               why, "SEARCH_LIMIT_OVER All index definitions together have at most %d bytes; drop an index",
               SEARCH_DEFINITIONS_BYTES_MAX);
}

static void open_handle(struct search_catalog *catalog, struct search_definition *definition,
                        struct search_schema *schema) {
    catalog->saved_bytes -= definition->saved_bytes;
    definition->saved_bytes = saved_bytes_of(schema);
    catalog->saved_bytes += definition->saved_bytes;
    definition->handle = search_catalog__open(catalog, schema, definition->id_node.hash);
}

static void replace_handle(struct search_definition *definition, struct search_schema *schema) {
    struct search_handle *old = definition->handle;
    old->catalog->version++;
    open_handle(old->catalog, definition, schema);
    search_catalog__retire(old, SEARCH_CATALOG_REPLACED);
}

void search_definitions_alter(struct search_definition *definition, struct search_schema *schema) {
    uint64_t documents = search_catalog__count_documents(definition->handle);
    bool is_loading = definition->handle->is_loaded && search_catalog_progress(definition->handle) < 1;
    replace_handle(definition, schema);
    definition->handle->former_documents = documents;
    definition->handle->is_loaded |= is_loading;
}

static void on_db_replaced(struct search_catalog *catalog) {
    for (struct search_definition *d = NULL; (d = search_definitions_next(catalog->engine, d)) != NULL;) {
        d->is_db_replaced = true;
        if (search_catalog_progress(d->handle) > 0)
            replace_handle(d, search_schema_copy(d->handle->schema));
    }
}

static struct search_catalog *get_catalog(struct engine *engine) {
    static const struct engine_index_ops ops = {
        .on_db_replaced = on_db_replaced,
        .on_evicted = search_changes__on_evicted,
        .may_index = search_catalog__may_index,
        .drop_all = drop_all,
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
    link_init_head(&catalog->evicted);
    link_init_head(&catalog->scans);
    link_init_head(&catalog->paused_scans);
    link_init_head(&catalog->linking);
    link_init_head(&catalog->dropped);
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
    struct search_schema schema = *definition->handle->schema;
    schema.flags &= ~(unsigned)SEARCH_SKIPINITIALSCAN;
    search_definitions_describe_schema(&schema, sink, ctx);
    LINK_FOR_EACH (const struct search_alias, alias, &definition->aliases, link)
        sink(ctx, command_find_name(BYTES_LIT("ft.aliasupdate")), 3,
             (struct bytes[]){BYTES_LIT("FT.ALIASUPDATE"), alias->name, schema.name});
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
