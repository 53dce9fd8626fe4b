/* cmd_debug_reload.c: DEBUG RELOAD without a file.
 *
 * Redis saves and reloads an RDB file, which tests serialization and leaves each value in the encoding that the
 * loader chooses. This does the same key by key in memory. The data does not change, so nothing is propagated. A
 * value that fails the round trip is left as it was and reported as an error. */
#include "core/base/dynarray.h"
#include "core/config/sections/snapshots.h"
#include "core/exec/databases.h"
#include "core/handlers/cmd.h"
#include "core/handlers/generic/cmd_dump.h"
#include "core/rdb/rdb_dump.h"

enum { RELOAD_SCAN_KEYS = 256 };

struct reload_key {
    struct entry *entry;
    uint64_t hash;
};

/* The keys of one scan step, collected first because the scan callback must not modify the table. */
struct reload_key_array DYNARRAY(struct reload_key);

static void collect_key(void *ctx, struct entry *e, uint64_t hash) {
    struct reload_key_array *keys = ctx;
    if (!entry_is_stub(e)) /* a cold value is serialized already */
        DYNARRAY_PUSH(keys, (struct reload_key){e, hash});
}

static bool reload_key(struct exec *x, struct keyspace *ks, const struct reload_key *key, struct buf *dump) {
    struct rdb_rules rules = cmd_dump_rules(x->engine);
    struct rdb_load how = {
        .key = entry_key(key->entry), .expire_ms = entry_expire_ms(key->entry), .rules = &rules};
    enum rdb_loaded result;
    dump->len = 0;
    rdb_dump(key->entry, RDB_TARGET_BASALT, config_snapshots(x->engine->config)->rdbcompression, dump);
    if (!rdb_dump_is_valid(buf_bytes(dump)))
        return false;
    struct entry *fresh = rdb_dump_load(buf_bytes(dump), &how, NULL, &result);
    if (!fresh)
        return false;
    entry_copy_eviction_state(fresh, key->entry);
    hash_share(fresh, databases_hash_names(x->engine, keyspace_db(ks)));
    keyspace_put(ks, key->hash, fresh);
    return true;
}

/* Returns the number of keys that failed the round trip. */
static size_t reload_db(struct exec *x, struct keyspace *ks) {
    struct reload_key_array keys = {0};
    struct buf dump;
    size_t failed = 0;
    buf_init(&dump);
    for (uint64_t at = 0; at != KEYSPACE_POSITION_END;) {
        keys.count = 0;
        at = keyspace_scan(ks, at, RELOAD_SCAN_KEYS, (struct keyspace_visitor){collect_key, &keys});
        for (size_t i = 0; i < keys.count; i++)
            failed += reload_key(x, ks, &keys.items[i], &dump) ? 0 : 1;
    }
    buf_deinit(&dump);
    DYNARRAY_DEINIT(&keys);
    return failed;
}

/* Keys are always replaced in place. NOFLUSH without MERGE fails, because every key would be a duplicate. */
void cmd_debug_reload_in_memory(struct exec *x) {
    bool is_noflush = false, is_merge = false;
    for (int i = 2; i < x->argc; i++) {
        if (bytes_is_word(x->argv[i], "nosave")) {
            resp_errorf(x->out, "ERR DEBUG RELOAD NOSAVE takes no other option: it replaces the dataset");
            return;
        }
        is_noflush |= bytes_is_word(x->argv[i], "noflush");
        is_merge |= bytes_is_word(x->argv[i], "merge");
        if (!bytes_is_word(x->argv[i], "noflush") && !bytes_is_word(x->argv[i], "merge")) {
            resp_errorf(x->out, "ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.");
            return;
        }
    }
    if (is_noflush && !is_merge) {
        resp_errorf(x->out, "ERR Error trying to load the RDB dump, check server logs.");
        return;
    }
    size_t failed = 0;
    for (int db = 0; db < x->engine->db_count; db++)
        if (engine_find_db(x->engine, db))
            failed += reload_db(x, engine_find_db(x->engine, db));
    if (failed)
        resp_errorf(x->out, "ERR %zu values could not be reloaded after serialization", failed);
    else
        resp_ok(x->out);
}
