/* search_persist.c: saves and loads the definitions. An index can be defined again, so a damaged record is reported
 * but never stops the keys from being loaded.
 *
 * The AUX field basalt-search holds the bytes of the module record without its opcode, and is empty if no definition is
 * left. The revision's field is in decimal, and a file without one has the revision 0. In Basalt's own AOF, a replayed
 * FLUSHALL or FLUSHDB leaves the definitions alone, because their drops are logged before it. A flush that keeps the
 * indexes for other primaries is followed by their definitions, the revision, and then its note. */
#include "core/search/catalog/search_persist.h"

#include "core/base/pack.h"
#include "core/config/sections/cluster.h"
#include "core/rdb/rdb_module.h"
#include "core/search/catalog/search_catalog_internal.h"
#include "core/search/catalog/search_definitions.h"
#include "core/search/schema/search_args.h"
#include "core/search/schema/search_rdb.h"

static const char CORRECTION_FIELD[] = "basalt-search";

enum {
    REVISION_BYTES = 8,
    SCHEMA_BYTE_WORK = 50, /* for parsing and measuring a schema, per byte of its record */
};

static uint64_t image_revision(struct bytes image) {
    struct rdb_reader r;
    if (image.len < REVISION_BYTES)
        return 0;
    rdb_reader_init(&r, image);
    return rdb_reader_u64(&r);
}

static struct bytes image_record(struct bytes image) {
    return image.len > REVISION_BYTES ? bytes_of(image.ptr + REVISION_BYTES, image.len - REVISION_BYTES)
                                      : BYTES_LIT("");
}

/* `record` may point into the image. */
static void set_image(struct buf *image, uint64_t revision, struct bytes record) {
    struct buf next = {0};
    struct rdb_writer w;
    rdb_writer_init(&w, &next, false);
    rdb_writer_u64(&w, revision);
    buf_put_bytes(&next, record);
    buf_deinit(image);
    *image = next;
}

void search_persist_save(const struct engine *engine, struct buf *image) {
    bool is_cluster = config_cluster(engine->config)->cluster_enabled;
    set_image(image, is_cluster ? search_definitions_state(engine).revision : 0, BYTES_LIT(""));
    if (engine->indexes.count == 0)
        return;
    struct arena arena = {0};
    struct search_rdb_index *indexes = arena_alloc(&arena, engine->indexes.count * sizeof *indexes),
                            *index = indexes;
    struct bytes *names = arena_alloc(&arena, engine->indexes.catalog->aliases.count * sizeof *names);
    for (const struct search_definition *d = NULL; (d = search_definitions_next(engine, d)) != NULL;
         index++) {
        *index = (struct search_rdb_index){.schema = d->handle->schema, .aliases = names};
        LINK_FOR_EACH (const struct search_alias, alias, &d->aliases, link)
            names[index->alias_count++] = alias->name;
        names += index->alias_count;
    }
    struct rdb_writer w;
    rdb_writer_init(&w, image, false);
    search_rdb_write(&w, indexes, engine->indexes.count);
    char *record = image->ptr + REVISION_BYTES;
    memmove(record, record + 1, --image->len - REVISION_BYTES); /* drops the opcode */
    arena_deinit(&arena);
}

void search_persist_describe(struct bytes image, struct rdb_file_info *info) {
    info->indexes = image_record(image);
    info->indexes_revision = image_revision(image);
}

uint64_t search_persist_version(const struct engine *engine) {
    return engine->indexes.catalog != NULL ? engine->indexes.catalog->version : 0;
}

void search_persist_put_correction(const struct engine *engine, struct buf *file) {
    struct buf image = {0};
    struct rdb_writer w;
    search_persist_save(engine, &image);
    rdb_writer_init(&w, file, false);
    rdb_file_put_aux(&w, CORRECTION_FIELD, image_record(buf_bytes(&image)));
    rdb_file_put_indexes_revision(&w, image_revision(buf_bytes(&image)));
    buf_deinit(&image);
}

bool search_persist_take_item(enum rdb_item item, const struct rdb_file_reader *f, struct buf *image) {
    uint64_t revision;
    if (item == RDB_ITEM_AUX && bytes_is_word(f->name.bytes, RDB_FILE_INDEXES_REVISION) &&
        num_parse_uint(f->value.bytes, &revision)) {
        set_image(image, revision, image_record(buf_bytes(image)));
        return true;
    }
    bool is_record = item == RDB_ITEM_MODULE_AUX && f->value.bytes.len != 0 &&
                     bytes_equal(f->name.bytes, BYTES_LIT(SEARCH_RDB_MODULE_NAME));
    if (!is_record && !(item == RDB_ITEM_AUX && bytes_is_word(f->name.bytes, CORRECTION_FIELD)))
        return false;
    set_image(image, image_revision(buf_bytes(image)), f->value.bytes);
    return true;
}

static void on_found(void *engine, const struct search_rdb_index *index) {
    struct search_definition *definition =
        search_definitions_put(engine, search_schema_copy(index->schema), true);
    for (size_t i = 0; i < index->alias_count; i++)
        search_definitions_put_alias(definition, index->aliases[i]);
}

static void on_refused(void *engine, struct bytes name, struct bytes why) {
    search_definitions_report_skipped(engine, name, why);
}

static void visit_image(struct bytes image, struct search_rdb_visitor visitor) {
    if (image.len == 0 || image.len == REVISION_BYTES)
        return;
    struct rdb_reader r;
    rdb_reader_init(&r, image_record(image));
    unsigned version = rdb_module_version(rdb_reader_length(&r));
    search_rdb_read(&r, version, visitor);
    if (rdb_reader_has_failed(&r))
        visitor.refused(visitor.ctx, BYTES_LIT("*"),
                        BYTES_LIT("the remaining definitions are damaged or have an unknown format"));
}

void search_persist_load(struct engine *engine, struct bytes image) {
    search_definitions_clear(engine, image_revision(image));
    visit_image(image, (struct search_rdb_visitor){on_found, on_refused, engine});
}

void search_persist_apply_marks(struct engine *engine, struct budget *budget) {
    for (struct pack_reader marks = {.rest = buf_bytes(&engine->skip_marks)}; marks.rest.len != 0;) {
        struct bytes key = pack_take_text(&marks);
        (void)budget_spend(budget, search_written__apply_mark(engine, key, pack_take_u32(&marks), false));
    }
    buf_deinit(&engine->skip_marks);
}

void search_persist_take_skipping(struct engine *engine, struct engine *from) {
    for (const struct search_definition *d = NULL; (d = search_definitions_next(from, d)) != NULL;)
        search_written__move(search_definitions_find(engine, d->handle->schema->name)->handle, d->handle);
}

void search_persist_keep_skipping(struct engine *engine, const struct engine *from, struct budget *budget) {
    for (const struct search_definition *d = NULL; (d = search_definitions_next(from, d)) != NULL;) {
        struct search_definition *copy = search_definitions_find(engine, d->handle->schema->name);
        if (copy != NULL)
            search_written__copy(copy->handle, d->handle, budget);
    }
}

/* ---- adopting another node's image ----
 *
 * The first pass checks the image, and marks what this engine has in common with it. The rest is removed before the
 * second pass adds what is missing, so that a replay of the effects exceeds no limit in between. */

struct adoption {
    struct exec *x;
    struct buf *why;
    bool are_keys_newer, has_failed;
    size_t index_count, alias_count, bytes;
    uint64_t skipping_id; /* of the previous index with SKIPINITIALSCAN; UINT64_MAX if that is not kept */
};

static void refuse_adoption(void *ctx, struct bytes name, struct bytes why) {
    struct adoption *a = ctx;
    if (!a->has_failed)
        search_fail(a->why, "ERR The index '%.*s' of another node cannot be defined: %.*s",
                    SEARCH_SHOWN(name), (int)why.len, why.ptr);
    a->has_failed = true;
}

/* Skip marks need the indexes with SKIPINITIALSCAN in the same order on all nodes. An equal one that is out of order
 * has been dropped and created again. */
static bool may_keep(struct adoption *a, const struct search_schema *schema,
                     const struct search_definition *equal) {
    if (!(schema->flags & SEARCH_SKIPINITIALSCAN))
        return equal != NULL;
    bool is_in_order = equal != NULL && equal->handle->id > a->skipping_id;
    a->skipping_id = is_in_order ? equal->handle->id : UINT64_MAX;
    return is_in_order;
}

static void mark_common(void *ctx, const struct search_rdb_index *index) {
    struct adoption *a = ctx;
    struct search_measure measure = search_definitions_measure(index->schema);
    struct search_definition *definition = search_definitions_find(a->x->engine, index->schema->name);
    exec_spend_unstoppable(a->x, 2 * (int64_t)measure.bytes * SCHEMA_BYTE_WORK);
    a->bytes += measure.bytes;
    a->alias_count += index->alias_count;
    bool fits = ++a->index_count <= SEARCH_INDEXES_MAX && a->alias_count <= SEARCH_ALIASES_MAX &&
                a->bytes <= SEARCH_DEFINITIONS_BYTES_MAX;
    if (may_keep(a, index->schema,
                 definition != NULL && definition->hash == measure.hash ? definition : NULL))
        definition->is_kept = true;
    for (size_t i = 0; i < index->alias_count; i++) {
        struct search_alias *alias = search_definitions_find_alias(a->x->engine, index->aliases[i]);
        fits &= index->aliases[i].len <= SEARCH_ALIAS_BYTES_MAX;
        if (alias != NULL && alias->definition == definition)
            alias->is_kept = true;
    }
    if (!fits)
        refuse_adoption(a, index->schema->name, BYTES_LIT("a limit is exceeded"));
}

static void remove_unmarked(struct exec *x, bool is_dropping_all) {
    bool is_expected = is_dropping_all && search_definitions_flushed_at_ms(x->engine) != 0;
    const struct engine_ops *ops = &x->engine->ops;
    for (struct search_definition *d = search_definitions_next(x->engine, NULL), *next; d != NULL; d = next) {
        next = search_definitions_next(x->engine, d);
        LINK_FOR_EACH_SAFE (struct search_alias, alias, &d->aliases, link) {
            if (alias->is_kept)
                continue;
            search_definitions_propagate(x, NULL, 2, (struct bytes[]){BYTES_LIT("FT.ALIASDEL"), alias->name});
            search_definitions_remove_alias(alias);
        }
        if (d->is_kept)
            continue;
        if (!is_expected && ops->search != NULL && ops->search->on_displaced != NULL)
            ops->search->on_displaced(ops->ctx, d->handle->schema);
        search_definitions_drop(x, d, false);
    }
}

static void add_missing(void *ctx, const struct search_rdb_index *index) {
    const struct adoption *a = ctx;
    struct exec *x = a->x;
    struct bytes name = index->schema->name;
    struct search_definition *definition = search_definitions_find(x->engine, name);
    if (definition == NULL) {
        definition = search_definitions_put(x->engine, search_schema_copy(index->schema), false);
        if (!a->are_keys_newer)
            search_written__skip_existing(definition->handle);
        search_definitions_describe(definition, search_definitions_propagate, x);
    }
    for (size_t i = 0; i < index->alias_count; i++) {
        if (search_definitions_find_alias(x->engine, index->aliases[i]) != NULL)
            continue;
        search_definitions_put_alias(definition, index->aliases[i]);
        search_definitions_propagate(x, NULL, 3,
                                     (struct bytes[]){BYTES_LIT("FT.ALIASUPDATE"), index->aliases[i], name});
    }
}

bool search_persist_adopt(struct exec *x, struct bytes image, bool are_keys_newer, struct buf *why) {
    struct adoption a = {.x = x, .why = why, .are_keys_newer = are_keys_newer};
    for (struct search_definition *d = NULL; (d = search_definitions_next(x->engine, d)) != NULL;) {
        d->is_kept = false;
        LINK_FOR_EACH (struct search_alias, alias, &d->aliases, link)
            alias->is_kept = false;
    }
    visit_image(image, (struct search_rdb_visitor){mark_common, refuse_adoption, &a});
    if (a.has_failed)
        return false;
    remove_unmarked(x, a.index_count == 0);
    visit_image(image, (struct search_rdb_visitor){add_missing, refuse_adoption, &a});
    search_definitions_set_revision(x, image_revision(image));
    return true;
}
