/* rdb_exact.c: loads with limits that allow only the encoding that the value had. */
#include "core/rdb/rdb_exact.h"

#include "core/value/str.h"

enum {
    EXACT_SHORT_BYTES = 64, /* a longer string always has the encoding "raw" */
    EXACT_STEP_BYTES = 1 << 20,
};

static bool exact_is_table(const struct entry *e) {
    return (entry_type(e) == VALUE_SET && entry_object_encoding(e) == SET_TABLE) ||
           (entry_type(e) == VALUE_HASH && entry_object_encoding(e) == HASH_TABLE);
}

static bool exact_keeps_encoding(const struct entry *e) {
    int64_t number;
    if (entry_type(e) != VALUE_STRING || entry_payload(e) == ENTRY_INT || str_len(e) > EXACT_SHORT_BYTES)
        return true;
    return entry_payload(e) == ENTRY_INLINE && !(e->meta & ENTRY_META_RAW) && !str_int(e, &number);
}

bool rdb_exact_begin(struct rdb_saver *saver, const struct entry *e, struct buf *out) {
    struct rdb_writer w;
    if (!exact_keeps_encoding(e))
        return false;
    rdb_writer_init(&w, out, false);
    rdb_saver_begin(saver, e, RDB_TARGET_BASALT);
    rdb_writer_byte(&w, saver->type);
    if (exact_is_table(e)) {
        rdb_writer_length(&w, packed_table_seed(entry_object(e)));
        rdb_writer_length(&w, packed_table_node_count(entry_object(e)));
    }
    return true;
}

bool rdb_exact_save(const struct entry *e, struct buf *out, size_t bytes_max) {
    struct rdb_saver saver;
    struct rdb_writer w;
    size_t begin = out->len;
    if (!rdb_exact_begin(&saver, e, out))
        return false;
    rdb_writer_init(&w, out, false);
    while (!rdb_saver_step(&saver, &w, MIN_OF(bytes_max, EXACT_STEP_BYTES)) && out->len - begin < bytes_max) {
    }
    return true;
}

/* Sets the limits of every type as if `encoding` were one of its own. Only those of the value's type are used. */
static void exact_force_encoding(struct rdb_rules *rules, uint8_t encoding) {
    enum { ANY = INT32_MAX };
    rules->keeps_quicklist = encoding == LIST_QUICKLIST;
    rules->set.intset_max = encoding == SET_INTSET ? ANY : 0;
    rules->set.listpack_max = rules->set.listpack_value_max = encoding == SET_LISTPACK ? ANY : 0;
    rules->zset.entries_max = rules->zset.value_max = encoding == ZSET_LISTPACK ? ANY : 0;
    rules->hash.fields_max = rules->hash.string_bytes_max = encoding != HASH_TABLE ? ANY : 0;
}

struct entry *rdb_exact_load(const struct entry *stub, struct rdb_reader *r, struct rdb_rules rules,
                             enum rdb_loaded *result_out) {
    struct rdb_load how = {.key = entry_key(stub), .expire_ms = entry_expire_ms(stub), .rules = &rules};
    uint64_t node_count = 0;
    unsigned type = rdb_reader_byte(r);
    exact_force_encoding(&rules, entry_object_encoding(stub));
    if (exact_is_table(stub)) {
        rules.set.seed = rules.hash.seed = rdb_reader_length(r);
        node_count = rdb_reader_length(r);
    }
    struct entry *e = rdb_load_value(r, type, &how, result_out);
    if (e == NULL)
        return NULL;
    if (entry_type(e) != entry_type(stub) || entry_has_field_ttls(e)) {
        *result_out = RDB_LOAD_CORRUPT;
        entry_free(e);
        return NULL;
    }
    if (exact_is_table(e))
        packed_table_grow_to(entry_object(e), node_count);
    entry_copy_eviction_state(e, stub);
    return e;
}
