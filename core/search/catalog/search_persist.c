/* search_persist.c: saves and loads the definitions. An index can be defined again, so a damaged record is reported
 * but never stops the keys from being loaded. */
#include "core/search/catalog/search_persist.h"

#include "core/rdb/rdb_module.h"
#include "core/search/catalog/search_catalog_internal.h"
#include "core/search/catalog/search_definitions.h"
#include "core/search/schema/search_rdb.h"

static const char CORRECTION_FIELD[] = "basalt-search";

void search_persist_save(const struct engine *engine, struct buf *record) {
    record->len = 0;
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
    rdb_writer_init(&w, record, false);
    search_rdb_write(&w, indexes, engine->indexes.count);
    memmove(record->ptr, record->ptr + 1, --record->len); /* drops the opcode */
    arena_deinit(&arena);
}

uint64_t search_persist_version(const struct engine *engine) {
    return engine->indexes.catalog != NULL ? engine->indexes.catalog->version : 0;
}

void search_persist_put_correction(const struct engine *engine, struct buf *file) {
    struct buf record = {0};
    struct rdb_writer w;
    search_persist_save(engine, &record);
    rdb_writer_init(&w, file, false);
    rdb_file_put_aux(&w, CORRECTION_FIELD, buf_bytes(&record));
    buf_deinit(&record);
}

bool search_persist_take_item(enum rdb_item item, const struct rdb_file_reader *f, struct buf *record) {
    bool is_record = item == RDB_ITEM_MODULE_AUX && f->value.bytes.len != 0 &&
                     bytes_equal(f->name.bytes, BYTES_LIT(SEARCH_RDB_MODULE_NAME));
    if (!is_record && !(item == RDB_ITEM_AUX && bytes_is_word(f->name.bytes, CORRECTION_FIELD)))
        return false;
    record->len = 0;
    buf_put_bytes(record, f->value.bytes);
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

void search_persist_load(struct engine *engine, struct bytes record) {
    search_definitions_clear(engine);
    if (record.len == 0)
        return;
    struct rdb_reader r;
    rdb_reader_init(&r, record);
    unsigned version = rdb_module_version(rdb_reader_length(&r));
    search_rdb_read(&r, version, (struct search_rdb_visitor){on_found, on_refused, engine});
    if (rdb_reader_has_failed(&r))
        on_refused(engine, BYTES_LIT("*"),
                   BYTES_LIT("the remaining definitions are damaged or have an unknown format"));
}
