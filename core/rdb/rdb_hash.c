/* rdb_hash.c: hashes.
 *
 *   RDB_HASH              count, (field, value)
 *   RDB_HASH_ZIPMAP       a string, the zipmap
 *   RDB_HASH_ZIPLIST      a string, the ziplist of field, value
 *   RDB_HASH_LISTPACK     a string, the listpack of field, value
 *   RDB_HASH_METADATA     earliest time, count, (time to live, field, value)
 *   RDB_HASH_LISTPACK_EX  earliest time, a string, the listpack of field, value, time or 0
 *   RDB_HASH_VALKEY       count, (field, value, time or -1)
 *
 * A stored TTL is 0 for none, else expiry - earliest + 1. The _RC types have absolute times and no earliest
 * time. Hashes without field TTLs are written in the encodings of Redis 7.0. Expired fields are loaded, so
 * that normal expiry emits their events and effects.
 *
 * The four types with templates (rdb_template.h) are only loaded. They become ordinary hashes, which share their names
 * when they are stored.
 *
 * A set with member TTLs has the two forms of Redis 7.4 without the values (rdb_set.c).
 *
 * Fields are inserted as a batch, which detects duplicates and applies the configured encoding limits. */
#include "core/rdb/rdb_hash.h"

#include "core/base/mem.h"
#include "core/rdb/rdb_legacy.h"
#include "core/rdb/rdb_listpack.h"
#include "core/rdb/rdb_template.h"
#include "core/rdb/rdb_types.h"
#include "core/value/hash_batch.h"

enum { PAIR_BYTES_MIN = 2 };

/* True if the form has an earliest time, and a relative TTL before each field. */
static bool has_relative_ttls(enum rdb_type type) {
    return type == RDB_HASH_METADATA || type == RDB_SET_METADATA;
}

/* ---- saving ---- */

/* The earliest field expiry; 0 if no field has one. */
static int64_t earliest_of(const struct entry *e) {
    struct hash_iter walk = hash_iter_begin(e);
    struct hash_item item;
    int64_t earliest = INT64_MAX;
    while (hash_iter_next(&walk, &item))
        if (item.expire_ms != HASH_NO_EXPIRE && item.expire_ms < earliest)
            earliest = item.expire_ms;
    return earliest == INT64_MAX ? 0 : earliest;
}

static enum rdb_type hash_type_of(const struct entry *e, enum rdb_target target) {
    if ((target & (RDB_TARGET_REPLICA | RDB_TARGET_VALKEY)) && hash_has_ttls(e) &&
        entry_field_expire_ms(e) == ENTRY_NO_EXPIRE)
        return RDB_HASH;
    if ((target & RDB_TARGET_VALKEY) && hash_has_ttls(e))
        return RDB_HASH_VALKEY;
    if (!hash_is_table(e) && (target == RDB_TARGET_BASALT || !hash_has_ambiguous(e)))
        return hash_has_ttls(e) ? RDB_HASH_LISTPACK_EX : RDB_HASH_LISTPACK;
    return hash_has_ttls(e) ? RDB_HASH_METADATA : RDB_HASH;
}

/* Gives a listpack of the members and times in the rows of a set. */
static unsigned char *without_values(const unsigned char *rows) {
    unsigned char *lp = mem_alloc(listpack_bytes(rows));
    unsigned char *to = lp + LISTPACK_HEADER_BYTES;
    size_t index = 0;
    for (const unsigned char *at = listpack_first(rows); at != NULL; at = listpack_next(rows, at))
        if (index++ % 3 != 1)
            to = mempcpy(to, at, listpack_element_bytes(at));
    listpack_finish(lp, to, index / 3 * 2);
    return lp;
}

static bool save_listpack(struct rdb_saver *saver, struct rdb_writer *w) {
    unsigned char *copy;
    const unsigned char *lp = hash_listpack(saver->entry, &copy);
    if (saver->type == RDB_SET_LISTPACK_EX)
        lp = copy = without_values(lp);
    if (saver->type != RDB_HASH_LISTPACK)
        rdb_writer_time(w, earliest_of(saver->entry));
    rdb_writer_string(w, bytes_of(lp, listpack_bytes(lp)));
    mem_free(copy);
    return true;
}

static void begin_hash_walk(struct rdb_saver *saver, struct rdb_writer *w) {
    struct rdb_hash_cursor *at = &saver->at.hash;
    at->walk = hash_iter_begin(saver->entry);
    if (has_relative_ttls(saver->type)) {
        /* Any lower bound of the expiries is valid here. A frozen hash uses the stored bound, which saves a pass. */
        int64_t earliest_ms = saver->cow ? entry_field_expire_ms(saver->entry) : earliest_of(saver->entry);
        at->earliest_ms = earliest_ms == ENTRY_NO_EXPIRE ? 0 : earliest_ms;
        rdb_writer_time(w, at->earliest_ms);
    }
    rdb_writer_length(w, hash_count(saver->entry));
    saver->is_begun = true;
}

static bool next_of_table(struct packed_reader *reader, struct hash_item *item_out) {
    struct packed_item item;
    if (!packed_reader_next(reader, &item))
        return false;
    item_out->field = item.field;
    item_out->value = item.value;
    item_out->expire_ms = item.expire_ms == PACKED_NO_EXPIRE ? HASH_NO_EXPIRE : item.expire_ms;
    return true;
}

bool rdb_hash_save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    if (saver->type == RDB_HASH_LISTPACK || saver->type == RDB_HASH_LISTPACK_EX ||
        saver->type == RDB_SET_LISTPACK_EX)
        return save_listpack(saver, w);
    size_t before = w->out->len;
    if (!saver->is_begun)
        begin_hash_walk(saver, w);
    bool is_table = hash_is_table(saver->entry);
    bool has_values = entry_type(saver->entry) == VALUE_HASH;
    struct packed_reader reader = {
        .table = entry_object(saver->entry), .cow = saver->cow, .at = &saver->at.hash.table};
    while (w->out->len - before < bytes_max) {
        struct hash_item item;
        if (!(is_table ? next_of_table(&reader, &item) : hash_iter_next(&saver->at.hash.walk, &item)))
            return true;
        if (has_relative_ttls(saver->type)) {
            bool has_time = item.expire_ms != HASH_NO_EXPIRE;
            rdb_writer_length(w, has_time ? (uint64_t)(item.expire_ms - saver->at.hash.earliest_ms) + 1 : 0);
        }
        rdb_writer_string(w, item.field);
        if (has_values)
            rdb_writer_string(w, item.value);
        if (saver->type == RDB_HASH_VALKEY)
            rdb_writer_time(w, item.expire_ms == HASH_NO_EXPIRE ? -1 : item.expire_ms);
    }
    return false;
}

/* ---- loading ---- */

static void put_pair(struct rdb_reader *r, struct hash_batch *batch, const struct hash_item *item,
                     enum rdb_loaded *result_out) {
    if (rdb_reader_has_failed(r))
        return;
    switch (hash_batch_put(batch, item->field, item->value, item->expire_ms)) {
    case HASH_ADDED: return;
    case HASH_REPLACED: rdb_reader_fail(r); return;
    case HASH_NO_MEMORY: *result_out = RDB_LOAD_NO_MEMORY; return;
    }
}

/* Reads the stored TTL of a field, and returns the field's absolute expiry or HASH_NO_EXPIRE. */
static int64_t read_time(struct rdb_reader *r, int64_t earliest_ms) {
    uint64_t left = rdb_reader_length(r);
    if (left == 0)
        return HASH_NO_EXPIRE;
    if (earliest_ms < 0 || earliest_ms > HASH_EXPIRE_MS_MAX || left - 1 > (uint64_t)HASH_EXPIRE_MS_MAX ||
        (int64_t)left - 1 > HASH_EXPIRE_MS_MAX - earliest_ms) {
        rdb_reader_fail(r);
        return HASH_NO_EXPIRE;
    }
    return earliest_ms + (int64_t)left - 1;
}

static int64_t read_absolute_time(struct rdb_reader *r) {
    int64_t ms = rdb_reader_time(r);
    if (ms == -1)
        return HASH_NO_EXPIRE;
    if (ms < 0 || ms > HASH_EXPIRE_MS_MAX)
        rdb_reader_fail(r);
    return ms;
}

static void load_pairs(struct rdb_reader *r, enum rdb_type type, struct entry *e, const struct rdb_load *how,
                       enum rdb_loaded *result_out) {
    bool has_values = type != RDB_SET_METADATA;
    bool has_ttls = has_relative_ttls(type) || type == RDB_HASH_METADATA_RC;
    /* With a base of 1, relative TTLs are the absolute times of RDB_HASH_METADATA_RC. */
    int64_t earliest_ms = has_relative_ttls(type) ? rdb_reader_time(r) : 1;
    uint64_t count = rdb_reader_count(r, PAIR_BYTES_MIN);
    hash_reserve(e, &how->rules->hash, (size_t)count);
    struct hash_batch batch;
    hash_batch_begin(&batch, e, &how->rules->hash, (struct value_elements){.count = (size_t)count});
    for (uint64_t i = 0; i < count && !rdb_reader_has_failed(r) && *result_out == RDB_LOADED; i++) {
        struct rdb_string field;
        struct rdb_string value;
        struct hash_item item;
        item.expire_ms = has_ttls ? read_time(r, earliest_ms) : HASH_NO_EXPIRE;
        rdb_reader_string(r, &field);
        if (has_values)
            rdb_reader_string(r, &value);
        if (type == RDB_HASH_VALKEY)
            item.expire_ms = read_absolute_time(r);
        item.field = field.bytes;
        item.value = has_values ? value.bytes : BYTES_LIT("");
        put_pair(r, &batch, &item, result_out);
        rdb_string_deinit(&field);
        if (has_values)
            rdb_string_deinit(&value);
    }
    hash_batch_end(&batch);
}

/* Gives a listpack, converting a legacy encoding; NULL if corrupt. */
static unsigned char *read_hash_block(struct rdb_reader *r, enum rdb_type type) {
    if (type == RDB_HASH_ZIPMAP)
        return rdb_listpack_read_as(r, rdb_legacy_zipmap);
    return type == RDB_HASH_ZIPLIST ? rdb_listpack_read_as(r, rdb_legacy_ziplist) : rdb_listpack_read(r);
}

/* Decodes a listpack element as an expiry. */
static int64_t time_of(struct rdb_reader *r, const unsigned char *at) {
    int64_t ms;
    if (!listpack_get_int(at, &ms) || ms < 0 || ms > HASH_EXPIRE_MS_MAX) {
        rdb_reader_fail(r);
        return HASH_NO_EXPIRE;
    }
    return ms == 0 ? HASH_NO_EXPIRE : ms;
}

/* The state of loading the rows of a listpack. */
struct row_load {
    struct rdb_reader *r;
    bool has_values;
    struct hash_batch batch;
};

/* Puts the field at `at`, with the value after it if there is one. */
static void put_row(struct row_load *load, const unsigned char *at, int64_t expire_ms,
                    enum rdb_loaded *result_out) {
    struct hash_item item;
    item.expire_ms = expire_ms;
    item.field = listpack_element_get(at, item.field_scratch);
    at += listpack_element_bytes(at);
    item.value = load->has_values ? listpack_element_get(at, item.value_scratch) : BYTES_LIT("");
    put_pair(load->r, &load->batch, &item, result_out);
}

/* Puts the fields that expire, from the last to the first. A hash inserts a field before those with the same expiry, so
 * going backwards keeps the order of the file. */
static void put_expiring_rows(struct row_load *load, const unsigned char *lp, enum rdb_loaded *result_out) {
    struct rdb_reader *r = load->r;
    const unsigned char *at = listpack_last(lp);
    while (at != NULL && !rdb_reader_has_failed(r) && *result_out == RDB_LOADED) {
        int64_t expire_ms = time_of(r, at);
        at = listpack_prev(lp, load->has_values ? listpack_prev(lp, at) : at);
        if (expire_ms != HASH_NO_EXPIRE)
            put_row(load, at, expire_ms, result_out);
        at = listpack_prev(lp, at);
    }
}

static void load_hash_block(struct rdb_reader *r, enum rdb_type type, struct entry *e,
                            const struct rdb_load *how, enum rdb_loaded *result_out) {
    struct row_load load;
    load.r = r;
    load.has_values = type != RDB_SET_LISTPACK_EX;
    bool has_earliest = type == RDB_HASH_LISTPACK_EX || type == RDB_SET_LISTPACK_EX;
    bool has_ttls = has_earliest || type == RDB_HASH_LISTPACK_EX_RC;
    if (has_earliest)
        (void)rdb_reader_time(r); /* the earliest expiry is recomputed */
    unsigned char *lp = read_hash_block(r, type);
    size_t per_field = has_ttls && load.has_values ? 3 : 2;
    if (lp != NULL && listpack_count(lp) % per_field != 0)
        rdb_reader_fail(r);
    const unsigned char *at = rdb_reader_has_failed(r) ? NULL : listpack_first(lp);
    hash_batch_begin(&load.batch, e, &how->rules->hash,
                     (struct value_elements){.count = at != NULL ? listpack_count(lp) / per_field : 0});
    if (has_ttls && at != NULL)
        put_expiring_rows(&load, lp, result_out);
    while (at != NULL && !rdb_reader_has_failed(r) && *result_out == RDB_LOADED) {
        const unsigned char *second = at + listpack_element_bytes(at);
        const unsigned char *last = per_field == 3 ? second + listpack_element_bytes(second) : second;
        if (!has_ttls || time_of(r, last) == HASH_NO_EXPIRE)
            put_row(&load, at, HASH_NO_EXPIRE, result_out);
        at = listpack_next(lp, last);
    }
    hash_batch_end(&load.batch);
    listpack_free(lp);
}

/* Puts a value for each name. The values follow the first element of `lp`, or come from the reader if that is NULL. */
static void put_template_values(struct rdb_reader *r, struct hash_batch *batch,
                                const struct rdb_template *template, const unsigned char *lp,
                                enum rdb_loaded *result_out) {
    struct rdb_reader names;
    const unsigned char *at = lp != NULL ? listpack_first(lp) : NULL;
    rdb_reader_init(&names, buf_bytes(&template->names));
    while (rdb_reader_left(&names) != 0 && !rdb_reader_has_failed(r) && *result_out == RDB_LOADED) {
        struct rdb_string name, value = {0};
        rdb_reader_string(&names, &name); /* only borrows, because the name is not compressed */
        if (lp != NULL) {
            at = listpack_next(lp, at);
            value.bytes = listpack_element_get(at, value.scratch);
        } else {
            rdb_reader_string(r, &value);
        }
        if (!rdb_meter_spend(r->meter, name.bytes.len, 0))
            rdb_reader_fail(r);
        put_pair(r, batch,
                 &(struct hash_item){.field = name.bytes, .value = value.bytes, .expire_ms = HASH_NO_EXPIRE},
                 result_out);
        rdb_string_deinit(&value);
    }
}

static void load_with_template(struct rdb_reader *r, enum rdb_type type, struct entry *e,
                               const struct rdb_rules *rules, enum rdb_loaded *result_out) {
    bool has_names = type == RDB_HASH_NAMED_LISTPACK || type == RDB_HASH_NAMED_ARRAY;
    bool is_packed = type == RDB_HASH_NAMED_LISTPACK || type == RDB_HASH_REF_LISTPACK;
    struct rdb_template own = {0};
    if (has_names)
        rdb_template_read(r, &own);
    unsigned char *lp = is_packed ? read_hash_block(r, type) : NULL;
    const struct rdb_template *template =
        has_names ? &own : rdb_template_get(r, is_packed ? rdb_template_id_of(r, lp) : rdb_reader_length(r));
    if (rdb_reader_has_failed(r) || (lp != NULL && listpack_count(lp) != template->count + 1)) {
        rdb_reader_fail(r);
    } else if (!has_names && rdb_template_unshared_bytes(template) != 0 &&
               !rdb_expansion_admits(&rules->expansion, VALUE_HASH, rdb_template_unshared_bytes(template))) {
        *result_out = RDB_LOAD_NO_MEMORY;
    } else {
        struct hash_batch batch;
        hash_reserve(e, &rules->hash, template->count);
        hash_batch_begin(&batch, e, &rules->hash, (struct value_elements){.count = template->count});
        put_template_values(r, &batch, template, lp, result_out);
        hash_batch_end(&batch);
    }
    listpack_free(lp);
    buf_deinit(&own.names);
}

struct entry *rdb_hash_load_set(struct rdb_reader *r, enum rdb_type type, const struct rdb_load *how,
                                enum rdb_loaded *result_out) {
    struct entry *e = set_new_ttl_entry(how->key);
    struct rdb_rules rules = {.hash = set_ttl_limits(&how->rules->set)};
    struct rdb_load as_hash = *how;
    as_hash.rules = &rules;
    if (type == RDB_SET_METADATA)
        load_pairs(r, type, e, &as_hash, result_out);
    else
        load_hash_block(r, type, e, &as_hash, result_out);
    if (*result_out == RDB_LOADED && hash_count(e) == 0)
        *result_out = RDB_LOAD_EMPTY;
    return entry_set_expire(e, how->expire_ms);
}

static struct entry *hash_load(struct rdb_reader *r, enum rdb_type type, const struct rdb_load *how,
                               enum rdb_loaded *result_out) {
    struct entry *e = hash_new_entry(how->key);
    bool has_template = type >= RDB_HASH_NAMED_LISTPACK && type <= RDB_HASH_REF_ARRAY;
    if (!has_template && rdb_version_of(type) >= RDB_VERSION_FIELD_TTL)
        hash_enable_ttls(e);
    if (has_template)
        load_with_template(r, type, e, how->rules, result_out);
    else if (type == RDB_HASH || type == RDB_HASH_METADATA || type == RDB_HASH_METADATA_RC ||
             type == RDB_HASH_VALKEY)
        load_pairs(r, type, e, how, result_out);
    else
        load_hash_block(r, type, e, how, result_out);
    if (*result_out == RDB_LOADED && hash_count(e) == 0)
        *result_out = RDB_LOAD_EMPTY;
    return entry_set_expire(e, how->expire_ms);
}

static const struct rdb_form hash_forms[] = {
    {RDB_HASH, RDB_VERSION_OLDEST, "(ss)", NULL},
    {RDB_HASH_ZIPMAP, RDB_VERSION_OLDEST, "s", "Zipmap"},
    {RDB_HASH_ZIPLIST, RDB_VERSION_OLDEST, "s", "Hash ziplist"},
    {RDB_HASH_LISTPACK, 10, "s", "Hash listpack"},
    {RDB_HASH_METADATA_RC, RDB_VERSION_FIELD_TTL, "(lss)", NULL},
    {RDB_HASH_LISTPACK_EX_RC, RDB_VERSION_FIELD_TTL, "s", "Hash listpack"},
    {RDB_HASH_METADATA, RDB_VERSION_FIELD_TTL, "8(lss)", NULL},
    {RDB_HASH_LISTPACK_EX, RDB_VERSION_FIELD_TTL, "8s", "Hash listpack"},
    {RDB_HASH_NAMED_LISTPACK, RDB_VERSION_8_10, "ns", "Hash template"},
    {RDB_HASH_REF_LISTPACK, RDB_VERSION_8_10, "s", "Hash template"},
    {RDB_HASH_NAMED_ARRAY, RDB_VERSION_8_10, "nv", "Hash template"},
    {RDB_HASH_REF_ARRAY, RDB_VERSION_8_10, "tv", "Hash template"},
    {RDB_HASH_VALKEY, RDB_VERSION_VALKEY, "(ss8)", NULL},
    {0},
};

const struct rdb_type_ops rdb_hash_ops = {
    .forms = hash_forms,
    .type_of = hash_type_of,
    .save_step = rdb_hash_save_step,
    .load = hash_load,
};
