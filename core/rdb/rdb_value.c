/* rdb_value.c: dispatches to the per-type codecs: by data type when saving, by RDB type when loading. */
#include "core/rdb/rdb_value.h"

#include "core/rdb/rdb_types.h"

enum { VALKEY_FIRST = 22 }; /* the first Valkey-specific type number */

static const struct rdb_type_ops *const ops_by_value[VALUE_TYPE_COUNT] = {
    [VALUE_STRING] = &rdb_str_ops,  [VALUE_LIST] = &rdb_list_ops, [VALUE_SET] = &rdb_set_ops,
    [VALUE_ZSET] = &rdb_zset_ops,   [VALUE_HASH] = &rdb_hash_ops, [VALUE_STREAM] = &rdb_stream_ops,
    [VALUE_ARRAY] = &rdb_array_ops,
};

/* Indexed by RDB type; empty rows are unassigned or unsupported. */
static const struct {
    const struct rdb_type_ops *ops;
    unsigned version;   /* the first RDB version that has it */
    const char *layout; /* of the body, see rdb_skip.h */
    const char *block;  /* container name for log messages; "its" if there is none */
} rows[] = {
    [RDB_MODULE] = {NULL, 9, "lm", "its"},
    [RDB_STRING] = {&rdb_str_ops, RDB_VERSION_OLDEST, "s", "its"},
    [RDB_LIST] = {&rdb_list_ops, RDB_VERSION_OLDEST, "(s)", "its"},
    [RDB_SET] = {&rdb_set_ops, RDB_VERSION_OLDEST, "(s)", "its"},
    [RDB_ZSET] = {&rdb_zset_ops, RDB_VERSION_OLDEST, "(sd)", "its"},
    [RDB_HASH] = {&rdb_hash_ops, RDB_VERSION_OLDEST, "(ss)", "its"},
    [RDB_ZSET_2] = {&rdb_zset_ops, 8, "(s8)", "its"},
    [RDB_HASH_ZIPMAP] = {&rdb_hash_ops, RDB_VERSION_OLDEST, "s", "Zipmap"},
    [RDB_LIST_ZIPLIST] = {&rdb_list_ops, RDB_VERSION_OLDEST, "s", "List ziplist"},
    [RDB_SET_INTSET] = {&rdb_set_ops, RDB_VERSION_OLDEST, "s", "Intset"},
    [RDB_ZSET_ZIPLIST] = {&rdb_zset_ops, RDB_VERSION_OLDEST, "s", "Zset ziplist"},
    [RDB_HASH_ZIPLIST] = {&rdb_hash_ops, RDB_VERSION_OLDEST, "s", "Hash ziplist"},
    [RDB_LIST_QUICKLIST] = {&rdb_list_ops, 7, "(s)", "Quicklist"},
    [RDB_HASH_LISTPACK] = {&rdb_hash_ops, 10, "s", "Hash listpack"},
    [RDB_ZSET_LISTPACK] = {&rdb_zset_ops, 10, "s", "Zset listpack"},
    [RDB_LIST_QUICKLIST_2] = {&rdb_list_ops, 10, "(ls)", "Quicklist"},
    [RDB_SET_LISTPACK] = {&rdb_set_ops, 11, "s", "Set listpack"},
    [RDB_STREAM_LISTPACKS] = {&rdb_stream_ops, 9, "(ss)lll(sll(i8l)(s8(i)))", "Stream listpack"},
    [RDB_STREAM_LISTPACKS_2] = {&rdb_stream_ops, 10, "(ss)llllllll(slll(i8l)(s8(i)))", "Stream listpack"},
    [RDB_STREAM_LISTPACKS_3] = {&rdb_stream_ops, 11, "(ss)llllllll(slll(i8l)(s88(i)))", "Stream listpack"},
    [RDB_HASH_METADATA_RC] = {&rdb_hash_ops, RDB_VERSION_FIELD_TTL, "(lss)", "its"},
    [RDB_HASH_LISTPACK_EX_RC] = {&rdb_hash_ops, RDB_VERSION_FIELD_TTL, "s", "Hash listpack"},
    [RDB_HASH_METADATA] = {&rdb_hash_ops, RDB_VERSION_FIELD_TTL, "8(lss)", "its"},
    [RDB_HASH_LISTPACK_EX] = {&rdb_hash_ops, RDB_VERSION_FIELD_TTL, "8s", "Hash listpack"},
    [RDB_HASH_VALKEY] = {&rdb_hash_ops, RDB_VERSION_VALKEY, "(ss8)", "its"},
    [RDB_STREAM_LISTPACKS_4] = {&rdb_stream_ops, 13, "(ss)llllllll(slll(i8l)(s88(i)))ll(s(sll))ll",
                                "Stream listpack"},
    [RDB_STREAM_LISTPACKS_5] = {&rdb_stream_ops, 14, "(ss)llllllll(slll(i8l)(s88(i))(i))ll(s(sll))ll",
                                "Stream listpack"},
    [RDB_ARRAY] = {&rdb_array_ops, 14, "a", "Array"},
};

unsigned rdb_version_of(enum rdb_type type) {
    must((unsigned)type < COUNT_OF(rows) && rows[type].ops != NULL);
    return rows[type].version;
}

const char *rdb_layout_of(unsigned type) {
    return type < COUNT_OF(rows) ? rows[type].layout : NULL;
}

const char *rdb_container_name(unsigned type) {
    return rdb_layout_of(type) != NULL ? rows[type].block : "its";
}

unsigned rdb_type_in(unsigned version, unsigned type) {
    if (version < RDB_VERSION_VALKEY || type < VALKEY_FIRST)
        return type;
    return type == VALKEY_FIRST ? RDB_HASH_VALKEY : RDB_TYPE_NONE;
}

unsigned rdb_type_out(enum rdb_type type) {
    return type == RDB_HASH_VALKEY ? VALKEY_FIRST : (unsigned)type;
}

void rdb_saver_begin(struct rdb_saver *saver, const struct entry *e, enum rdb_target target) {
    memset(saver, 0, sizeof *saver); /* every member of the union */
    saver->entry = e;
    saver->type = ops_by_value[entry_type(e)]->type_of(e, target);
}

bool rdb_freeze(struct rdb_frozen *frozen, const struct entry *e, enum rdb_target target,
                struct cow_account *account) {
    const struct rdb_type_ops *ops = ops_by_value[entry_type(e)];
    if (!frozen_entry_begin(&frozen->value, e, account))
        return false;
    struct rdb_writer w;
    frozen->type = ops->type_of(e, target);
    buf_init(&frozen->tail);
    rdb_writer_init(&w, &frozen->tail, false);
    if (ops->save_tail != NULL)
        ops->save_tail(e, frozen->type, &w);
    return true;
}

void rdb_saver_begin_frozen(struct rdb_saver *saver, const struct rdb_frozen *frozen) {
    memset(saver, 0, sizeof *saver);
    saver->entry = frozen->value.entry;
    saver->cow = frozen->value.cow;
    saver->tail = buf_bytes(&frozen->tail);
    saver->type = frozen->type;
}

bool rdb_saver_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    const struct rdb_type_ops *ops = ops_by_value[entry_type(saver->entry)];
    if (LIKELY(saver->cow == NULL)) {
        bool is_complete = ops->save_step(saver, w, bytes_max);
        if (is_complete && ops->save_tail != NULL)
            ops->save_tail(saver->entry, saver->type, w);
        return is_complete;
    }
    cow_lock(saver->cow);
    bool is_complete = ops->save_step(saver, w, bytes_max);
    cow_unlock(saver->cow);
    if (is_complete)
        buf_put_bytes(w->out, saver->tail);
    return is_complete;
}

struct entry *rdb_load_value(struct rdb_reader *r, unsigned type, const struct rdb_load *how,
                             enum rdb_loaded *result_out) {
    if (type >= COUNT_OF(rows) || rows[type].ops == NULL) {
        *result_out = RDB_LOAD_UNKNOWN;
        return NULL;
    }
    *result_out = RDB_LOADED;
    struct entry *e = rows[type].ops->load(r, (enum rdb_type)type, how, result_out);
    if (rdb_reader_has_failed(r) && *result_out != RDB_LOAD_NO_MEMORY)
        *result_out = r->is_out_of_memory ? RDB_LOAD_NO_MEMORY : RDB_LOAD_CORRUPT;
    if (*result_out != RDB_LOADED) {
        entry_free(e);
        return NULL;
    }
    must(e != NULL);
    return e;
}
