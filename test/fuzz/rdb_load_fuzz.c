/* Fuzz target: an RDB file with an untrusted index. Loading it with the index and as a stream, which ignores the index,
 * must give the same verdict, checksum, items and keys. */
#include "persist/rdb/rdb_load.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { ENGINES = 2 };

struct outcome {
    struct bytes file;
    struct rdb_load_result result;
    uint64_t items, keys; /* hashes */
};

static enum err read_bytes(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out) {
    const struct outcome *o = ctx;
    size_t left = offset < o->file.len ? o->file.len - (size_t)offset : 0;
    *read_out = len < left ? len : left;
    if (*read_out)
        memcpy(to, o->file.ptr + offset, *read_out);
    return ERR_OK;
}

static bool on_item(void *ctx, enum rdb_item item, struct rdb_file_reader *f) {
    struct outcome *o = ctx;
    o->items = o->items * 31 + item + rdb_window_tell(&f->window);
    return true;
}

static void add_entry(void *ctx, struct entry *e, uint64_t hash) {
    *(uint64_t *)ctx += hash ^ (uint64_t)entry_expire_ms(e) ^ entry_type(e);
}

static void load(const struct config *config, bool is_stream, struct outcome *o) {
    struct engine engines[ENGINES], *pointers[ENGINES];
    for (unsigned k = 0; k < ENGINES; k++)
        engine_init(pointers[k] = &engines[k], config, 1, k, ENGINES, NULL);
    struct rdb_loader *loader = rdb_load_new(&(struct rdb_load_options){.source = {read_bytes, o},
                                                                        .is_stream = is_stream,
                                                                        .bytes = o->file.len,
                                                                        .config = config,
                                                                        .engines = pointers,
                                                                        .engine_count = ENGINES,
                                                                        .thread_count = 1,
                                                                        .ctx = o,
                                                                        .on_item = on_item});
    rdb_load_run(loader, 0);
    o->result = *rdb_load_result(loader);
    rdb_load_free(loader);
    for (unsigned k = 0; k < ENGINES; k++) {
        for (int db = 0; db < engines[k].db_count; db++) {
            struct keyspace *ks = engine_find_db(&engines[k], db);
            o->keys *= 31;
            for (uint64_t at = ks ? 0 : KEYSPACE_POSITION_END; at != KEYSPACE_POSITION_END;)
                at = keyspace_scan(ks, at, 256, (struct keyspace_visitor){add_entry, &o->keys});
        }
        engine_deinit(&engines[k]);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct config config;
    struct outcome indexed = {.file = bytes_of(data, size)}, plain = indexed;
    config_init_defaults(&config);
    load(&config, false, &indexed);
    load(&config, true, &plain);
    config_deinit(&config);
    must(indexed.result.error == plain.result.error);
    if (plain.result.error != ERR_OK)
        return 0;
    must(indexed.items == plain.items);
    must(indexed.keys == plain.keys);
    must(indexed.result.keys == plain.result.keys);
    must(indexed.result.end == plain.result.end);
    must(indexed.result.checksum_computed == plain.result.checksum_computed);
    return 0;
}
