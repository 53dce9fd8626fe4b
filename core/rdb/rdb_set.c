/* rdb_set.c: sets.
 *
 *   RDB_SET              count, members
 *   RDB_SET_INTSET       a string, the intset
 *   RDB_SET_LISTPACK     a string, the listpack of members
 *   RDB_SET_LISTPACK_EX  earliest time, a string, the listpack of member, time or 0
 *   RDB_SET_METADATA     earliest time, count, (time to live, member)
 *
 * Redis 7.0 cannot read RDB_SET_LISTPACK, so it is written only to Basalt's AOF. Members are loaded through set_add,
 * which detects duplicates and applies the encoding limits; an intset within the limits is copied directly.
 *
 * The last two forms are those of Redis 8.12, as its t_set.c and RedisShake's reader give them. rdb_hash.c reads and
 * writes them. A set whose TTLs are all gone is written as RDB_SET, which older servers can load. */
#include "core/ds/intset.h"
#include "core/rdb/rdb_hash.h"
#include "core/rdb/rdb_listpack.h"
#include "core/rdb/rdb_types.h"

/* ---- saving ---- */

static enum rdb_type set_type_of(const struct entry *e, enum rdb_target target) {
    bool has_ttl = entry_field_expire_ms(e) != ENTRY_NO_EXPIRE;
    switch (set_of(e).encoding) {
    case SET_INTSET: return RDB_SET_INTSET;
    case SET_LISTPACK: return target == RDB_TARGET_BASALT ? RDB_SET_LISTPACK : RDB_SET;
    case SET_LISTPACK_TTL:
        return !has_ttl ? RDB_SET : hash_has_ambiguous(e) ? RDB_SET_METADATA : RDB_SET_LISTPACK_EX;
    case SET_TABLE_TTL: return has_ttl ? RDB_SET_METADATA : RDB_SET;
    case SET_TABLE: break;
    }
    return RDB_SET;
}

static void write_member(struct rdb_writer *w, const struct set_member *member) {
    if (member->text.ptr == NULL)
        rdb_writer_int(w, member->number);
    else
        rdb_writer_string(w, member->text);
}

static bool set_save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    struct set set = set_of(saver->entry);
    if (set_has_ttls(set))
        return rdb_hash_save_step(saver, w, bytes_max);
    if (saver->type == RDB_SET_INTSET || saver->type == RDB_SET_LISTPACK) {
        size_t len = saver->type == RDB_SET_INTSET ? intset_bytes(set.object) : listpack_bytes(set.object);
        rdb_writer_string(w, bytes_of(set.object, len));
        return true;
    }
    size_t before = w->out->len;
    if (!saver->is_begun)
        rdb_writer_length(w, set_count(set));
    saver->is_begun = true;
    struct packed_reader reader = {.table = set.object, .cow = saver->cow, .at = &saver->at.set.at};
    while (w->out->len - before < bytes_max) {
        struct set_member member;
        struct packed_item item;
        if (set.encoding == SET_TABLE && packed_reader_next(&reader, &item))
            rdb_writer_string(w, item.field);
        else if (set.encoding != SET_TABLE && set_next(set, &saver->at.set, &member))
            write_member(w, &member);
        else
            return true;
    }
    return false;
}

/* ---- loading ---- */

/* Returns false for a duplicate or when out of memory. */
static bool add_member(struct set *set, const struct rdb_load *how, const struct set_member *member,
                       enum rdb_loaded *result_out) {
    switch (set_add(set, member, &how->rules->set)) {
    case SET_ADDED: return true;
    case SET_PRESENT: *result_out = RDB_LOAD_CORRUPT; return false;
    case SET_NO_MEMORY: *result_out = RDB_LOAD_NO_MEMORY; return false;
    }
    return false;
}

static struct set load_members(struct rdb_reader *r, const struct rdb_load *how,
                               enum rdb_loaded *result_out) {
    struct set set = {NULL, SET_INTSET};
    uint64_t count = rdb_reader_count(r, 1);
    bool is_good = count != 0;
    for (uint64_t i = 0; i < count && is_good; i++) {
        struct rdb_string text;
        rdb_reader_string(r, &text);
        struct set_member member = set_member_text(text.bytes);
        if (i == 0)
            set = set_new(&member, (size_t)count, &how->rules->set);
        is_good = !rdb_reader_has_failed(r) && add_member(&set, how, &member, result_out);
        rdb_string_deinit(&text);
    }
    if (count == 0 && !rdb_reader_has_failed(r))
        *result_out = RDB_LOAD_EMPTY;
    return set;
}

static struct set load_intset(struct rdb_reader *r, const struct rdb_load *how, enum rdb_loaded *result_out) {
    struct set set = {NULL, SET_INTSET};
    struct rdb_string block;
    rdb_reader_string(r, &block);
    const unsigned char *is = (const unsigned char *)block.bytes.ptr;
    if (rdb_reader_has_failed(r) || !intset_is_valid(is, block.bytes.len)) {
        rdb_reader_fail(r);
    } else if (intset_count(is) == 0) {
        *result_out = RDB_LOAD_EMPTY;
    } else if (intset_count(is) <= how->rules->set.intset_max) {
        set.object = intset_dup(is);
    } else {
        size_t count = intset_count(is);
        struct set_member member = set_member_number(intset_at(is, 0));
        set = set_new(&member, count, &how->rules->set);
        for (size_t i = 0; i < count; i++) {
            member = set_member_number(intset_at(is, i));
            if (!add_member(&set, how, &member, result_out))
                break;
        }
    }
    rdb_string_deinit(&block);
    return set;
}

static struct set load_listpack(struct rdb_reader *r, const struct rdb_load *how,
                                enum rdb_loaded *result_out) {
    /* With a first member that is no number, set_new does not choose an intset, even if all members are integers. */
    const struct set_member no_number = set_member_text(BYTES_LIT("-"));
    struct set set = {NULL, SET_INTSET};
    unsigned char *lp = rdb_listpack_read(r);
    if (lp == NULL)
        return set;
    if (listpack_count(lp) == 0) {
        *result_out = RDB_LOAD_EMPTY;
    } else {
        char scratch[NUM_INT_TEXT_MAX];
        set = set_new(&no_number, listpack_count(lp), &how->rules->set);
        for (const unsigned char *at = listpack_first(lp); at != NULL; at = listpack_next(lp, at)) {
            struct set_member member = set_member_text(listpack_get(at, scratch));
            if (!add_member(&set, how, &member, result_out))
                break;
        }
    }
    listpack_free(lp);
    return set;
}

static struct entry *set_load(struct rdb_reader *r, enum rdb_type type, const struct rdb_load *how,
                              enum rdb_loaded *result_out) {
    if (type == RDB_SET_LISTPACK_EX || type == RDB_SET_METADATA)
        return rdb_hash_load_set(r, type, how, result_out);
    struct set set = type == RDB_SET          ? load_members(r, how, result_out)
                     : type == RDB_SET_INTSET ? load_intset(r, how, result_out)
                                              : load_listpack(r, how, result_out);
    if (set.object == NULL)
        return NULL;
    struct entry *e = entry_new_object(how->key, VALUE_SET, (uint8_t)set.encoding, set.object);
    return entry_set_expire(e, how->expire_ms);
}

static const struct rdb_form set_forms[] = {
    {RDB_SET, RDB_VERSION_OLDEST, "(s)", NULL},
    {RDB_SET_INTSET, RDB_VERSION_OLDEST, "s", "Intset"},
    {RDB_SET_LISTPACK, 11, "s", "Set listpack"},
    {RDB_SET_LISTPACK_EX, RDB_VERSION_8_12, "8s", "Set listpack"},
    {RDB_SET_METADATA, RDB_VERSION_8_12, "8(ls)", NULL},
    {0},
};

const struct rdb_type_ops rdb_set_ops = {
    .forms = set_forms,
    .type_of = set_type_of,
    .save_step = set_save_step,
    .load = set_load,
};
