/* Fuzz target: an RDB file with an untrusted index. Loading it with the index and as a stream, which ignores the index,
 * must give the same verdict, checksum, items and keys. The file is also verified without engines, as a replica does,
 * and loaded as under `load-error-behavior skip`; both must accept a file that loads. */
#include "core/config/sections/clients.h"
#include "persist/rdb/rdb_load.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { ENGINES = 2, BITMAP_BYTES_MAX = 1 << 17 };

enum mode { MODE_INDEXED, MODE_STREAM, MODE_VERIFY, MODE_SKIP };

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
    *(uint64_t *)ctx +=
        hash ^ (uint64_t)entry_expire_ms(e) ^ entry_type(e) ^ (uint64_t)entry_is_blessed(e) << 8;
}

static bool is_stub_valid([[maybe_unused]] const struct rdb_stub_check *check,
                          const struct entry_stub_fields *fields) {
    return fields->location != 0 || fields->packed.method != 0;
}

static void load(const struct config *config, enum mode mode, struct outcome *o) {
    static const struct rdb_stub_check stubs = {is_stub_valid};
    struct engine engines[ENGINES], *pointers[ENGINES];
    for (unsigned k = 0; k < ENGINES; k++)
        engine_init(pointers[k] = &engines[k], config, 1, k, ENGINES, NULL);
    struct rdb_loader *loader =
        rdb_load_new(&(struct rdb_load_options){.source = {read_bytes, o},
                                                .is_stream = mode == MODE_STREAM,
                                                .bytes = o->file.len,
                                                .config = config,
                                                .engines = mode == MODE_VERIFY ? NULL : pointers,
                                                .engine_count = ENGINES,
                                                .thread_count = 1,
                                                .skips_unloadable = mode == MODE_SKIP,
                                                .stubs = &stubs,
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
        o->keys += engines[k].skip_marks.len;
        engine_deinit(&engines[k]);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct config config;
    struct outcome indexed = {.file = bytes_of(data, size)}, plain = indexed, verified = indexed,
                   skipping = indexed;
    config_init_defaults(&config);
    config_clients_mut(&config)->proto_max_bulk_len = BITMAP_BYTES_MAX;
    load(&config, MODE_INDEXED, &indexed);
    load(&config, MODE_STREAM, &plain);
    load(&config, MODE_VERIFY, &verified);
    load(&config, MODE_SKIP, &skipping);
    config_deinit(&config);
    must(indexed.result.error == plain.result.error);
    if (plain.result.error != ERR_OK)
        return 0;
    must(skipping.result.error == ERR_OK);
    must(skipping.keys == plain.keys);
    must(verified.result.error == ERR_OK || plain.result.expired != 0); /* a load ignores expired values */
    must(indexed.items == plain.items);
    must(indexed.keys == plain.keys);
    must(indexed.result.keys == plain.result.keys);
    must(indexed.result.end == plain.result.end);
    must(indexed.result.checksum_computed == plain.result.checksum_computed);
    return 0;
}
