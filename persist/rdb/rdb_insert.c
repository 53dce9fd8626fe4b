/* rdb_insert.c: each insertion hits a random bucket and costs a cache miss. Entries are therefore inserted in groups:
 * an entry's bucket is prefetched while the next entries are decoded. */
#include "persist/rdb/rdb_insert.h"

#include "core/base/pack.h"
#include "core/exec/databases.h"
#include "persist/rdb/rdb_access.h"

#include <stdio.h>

/* A larger entry ends its group, because a value can move to flash only once it is in its table. */
enum { INSERT_WAITING_BYTES_MAX = 4 << 10 };

static void describe_duplicate(struct rdb_inserter *in, struct bytes key) {
    struct buf name = {0};
    rdb_file_put_name(&name, key);
    snprintf(in->why, sizeof in->why, "duplicate key '%.*s'", (int)name.len, name.len != 0 ? name.ptr : "");
    buf_deinit(&name);
}

/* A presized table has more room than one that has grown, which a limit may not have. So that one grows a little. */
struct keyspace *rdb_insert_open_db(struct engine *engine, int db, size_t keys, struct budget *budget) {
    struct keyspace *ks = engine_get_db(engine, db);
    keyspace_reserve(ks, databases_limit_bytes(engine, db) != 0 ? keys - keys / 5 : keys, budget);
    return ks;
}

bool rdb_insert_flush(struct rdb_inserter *in) {
    bool ok = true;
    for (unsigned i = 0; i < in->count; i++) {
        const struct rdb_pending_entry *item = &in->group[i];
        if (keyspace_put(item->ks, item->hash, item->entry) && ok) {
            describe_duplicate(in, entry_key(item->entry));
            ok = false;
        }
    }
    in->count = 0;
    return ok;
}

bool rdb_insert_put(struct rdb_inserter *in, struct engine *engine, struct keyspace *ks, struct entry *e,
                    struct rdb_access access) {
    rdb_access_apply(databases_rules(engine, keyspace_db(ks)), e, access);
    if (UNLIKELY(access.skip_mark != 0)) {
        pack_put_text(&engine->skip_marks, entry_key(e));
        pack_put_u32(&engine->skip_marks, access.skip_mark);
    }
    struct hash_names_pool *pool = databases_hash_names(engine, keyspace_db(ks));
    if (UNLIKELY(access.has_name_mark))
        hash_share_by_mark(e, pool, access.name_mark);
    else
        hash_share(e, pool);
    uint64_t hash = keyspace_hash(ks, entry_key(e));
    keyspace_prefetch(ks, hash);
    in->group[in->count++] = (struct rdb_pending_entry){e, hash, ks};
    return (in->count < RDB_INSERT_GROUP_ENTRIES && entry_bytes(e) <= INSERT_WAITING_BYTES_MAX) ||
           rdb_insert_flush(in);
}
