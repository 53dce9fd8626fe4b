/* set.c: dispatches on a set's encoding: intset, listpack or packed table.
 *
 * The object has no header of its own, so a set of three integers is one 16-byte allocation besides its entry.
 *
 * I1  An intset or listpack is within the limits in force at its last change.
 * I2  A member appears once, whether it was added as an integer or a string.
 * I3  With VALUE_ENCODING_TTL, the object is a valid hash of the same encoding, and all its values are empty.
 *
 * Conversion frees the old object only after the new one is complete, so an allocation failure leaves the set
 * unchanged. */
#include "core/value/set.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/ds/intset.h"
#include "core/value/digest.h"
#include "core/value/hash_internal.h"

enum {
    SET_ROW_WIDTH = 3,       /* elements per member of a listpack with TTLs (I3) */
    SET_ROW_EXTRA_BYTES = 4, /* the empty value and the expiry of a row that does not expire */
};

/* ---- members ---- */

struct bytes set_member_bytes(const struct set_member *member, char scratch[NUM_INT_TEXT_MAX]) {
    if (member->text.ptr != NULL)
        return member->text;
    return bytes_of(scratch, num_from_int(scratch, member->number));
}

bool set_member_is_number(const struct set_member *member, int64_t *number_out) {
    if (member->text.ptr != NULL)
        return num_parse_int(member->text, number_out);
    *number_out = member->number;
    return true;
}

/* ---- creating and freeing ---- */

static size_t intset_max(const struct set_rules *rules) {
    return MIN_OF(rules->intset_max, INTSET_COUNT_MAX);
}

static struct set set_empty(enum set_encoding encoding, const struct set_rules *rules) {
    void *object = NULL;
    switch (encoding) {
    case SET_INTSET: object = intset_new(); break;
    case SET_LISTPACK:
    case SET_LISTPACK_TTL: object = listpack_new(0); break;
    case SET_TABLE:
    case SET_TABLE_TTL: object = packed_table_new(false, rules->seed); break;
    }
    return (struct set){object, encoding};
}

struct set set_new(const struct set_member *first, size_t members, const struct set_rules *rules) {
    int64_t number;
    if (members <= intset_max(rules) && set_member_is_number(first, &number))
        return set_empty(SET_INTSET, rules);
    return set_empty(members <= rules->listpack_max ? SET_LISTPACK : SET_TABLE, rules);
}

struct set set_of(const struct entry *e) {
    must(entry_type(e) == VALUE_SET);
    return (struct set){entry_object(e), (enum set_encoding)entry_object_encoding(e)};
}

void set_free(struct set set) {
    switch (set.encoding) {
    case SET_INTSET: intset_free(set.object); break;
    case SET_LISTPACK:
    case SET_LISTPACK_TTL: listpack_free(set.object); break;
    case SET_TABLE:
    case SET_TABLE_TTL: packed_table_free(set.object); break;
    }
}

/* ---- reading ---- */

/* The number of listpack elements per member. */
static size_t member_width(struct set set) {
    return set_has_ttls(set) ? SET_ROW_WIDTH : 1;
}

size_t set_count(struct set set) {
    if (set_is_table(set))
        return packed_table_count(set.object);
    if (set.encoding == SET_INTSET)
        return intset_count(set.object);
    size_t elements = listpack_count(set.object);
    return set_has_ttls(set) ? elements / SET_ROW_WIDTH : elements;
}

bool set_has_with(struct set set, const struct set_member *member, struct listpack_finder *finder) {
    char scratch[NUM_INT_TEXT_MAX];
    int64_t number;
    size_t index;
    struct packed_at at;
    switch (set.encoding) {
    case SET_INTSET: return set_member_is_number(member, &number) && intset_find(set.object, number, &index);
    case SET_LISTPACK:
    case SET_LISTPACK_TTL:
        return listpack_finder_find(finder, set.object, set_member_bytes(member, scratch),
                                    member_width(set) - 1) != NULL;
    case SET_TABLE:
    case SET_TABLE_TTL: return packed_table_find(set.object, set_member_bytes(member, scratch), &at);
    }
    must(false);
}

bool set_find_expire(struct set set, const struct set_member *member, struct listpack_finder *finder,
                     int64_t *expire_ms_out) {
    char scratch[NUM_INT_TEXT_MAX];
    struct bytes text = set_member_bytes(member, scratch);
    struct hash_item item;
    dcheck(set_has_ttls(set));
    *expire_ms_out = HASH_NO_EXPIRE;
    if (set_is_table(set)) {
        struct packed_at at;
        if (!packed_table_find(set.object, text, &at))
            return false;
        struct packed_item packed = packed_table_get(set.object, at);
        hash__item_of(&packed, &item);
    } else {
        const unsigned char *row = listpack_finder_find(finder, set.object, text, SET_ROW_WIDTH - 1);
        if (row == NULL)
            return false;
        hash__row_read(row, true, &item);
    }
    *expire_ms_out = item.expire_ms;
    return true;
}

static struct set_member listpack_member(const unsigned char *at) {
    struct set_member member = {BYTES_NONE, 0};
    char scratch[NUM_INT_TEXT_MAX];
    if (!listpack_get_int(at, &member.number))
        member = set_member_text(listpack_get(at, scratch)); /* strings do not use scratch */
    return member;
}

struct set_member set_random(struct set set, struct rng *rng) {
    switch (set.encoding) {
    case SET_INTSET:
        return set_member_number(intset_at(set.object, rng_below(rng, intset_count(set.object))));
    case SET_LISTPACK:
    case SET_LISTPACK_TTL:
        return listpack_member(
            listpack_at(set.object, (int64_t)(rng_below(rng, set_count(set)) * member_width(set))));
    case SET_TABLE:
    case SET_TABLE_TTL:
        return set_member_text(packed_table_get(set.object, packed_table_random(set.object, rng)).field);
    }
    must(false);
}

static bool next_of_listpack(const unsigned char *lp, struct set_iter *iter, struct set_member *member_out) {
    if (iter->index == 0)
        iter->lp = listpack_first(lp);
    if (iter->lp == NULL)
        return false;
    *member_out = listpack_member(iter->lp);
    iter->lp = listpack_next(lp, iter->lp);
    return true;
}

/* Implements set_next for a set with TTLs, and also yields the member's expiry. */
ATTR_NOINLINE static bool next_with_ttls(struct set set, struct set_iter *iter, struct set_member *member_out,
                                         int64_t *expire_ms_out) {
    struct hash_item item;
    if (iter->index == 0) {
        iter->at = PACKED_AT_START;
        iter->lp = set_is_table(set) ? NULL : (const unsigned char *)set.object + LISTPACK_HEADER_BYTES;
    }
    while (set_is_table(set) ? iter->index < packed_table_count(set.object) : *iter->lp != LISTPACK_END) {
        iter->index++;
        if (set_is_table(set)) {
            must(packed_table_next(set.object, &iter->at));
            struct packed_item packed = packed_table_get(set.object, iter->at);
            hash__item_of(&packed, &item);
            *member_out = set_member_text(item.field);
        } else {
            *member_out = listpack_member(iter->lp);
            iter->lp = hash__row_read(iter->lp, true, &item);
        }
        *expire_ms_out = item.expire_ms;
        if (set_is_live(item.expire_ms, iter->live_from_ms))
            return true;
    }
    return false;
}

bool set_next(struct set set, struct set_iter *iter, struct set_member *member_out) {
    bool has_next = false;
    int64_t expire_ms;
    switch (set.encoding) {
    case SET_LISTPACK_TTL:
    case SET_TABLE_TTL: return next_with_ttls(set, iter, member_out, &expire_ms);
    case SET_INTSET:
        has_next = iter->index < intset_count(set.object);
        if (has_next)
            *member_out = set_member_number(intset_at(set.object, iter->index));
        break;
    case SET_LISTPACK: has_next = next_of_listpack(set.object, iter, member_out); break;
    case SET_TABLE:
        if (iter->index == 0)
            iter->at = PACKED_AT_START;
        has_next = packed_table_next(set.object, &iter->at);
        if (has_next)
            *member_out = set_member_text(packed_table_get(set.object, iter->at).field);
        break;
    }
    iter->index++;
    return has_next;
}

static bool next_with_expire(struct set set, struct set_iter *iter, struct set_member *member_out,
                             int64_t *expire_ms_out) {
    *expire_ms_out = HASH_NO_EXPIRE;
    return set_has_ttls(set) ? next_with_ttls(set, iter, member_out, expire_ms_out)
                             : set_next(set, iter, member_out);
}

static void visit_item(const struct packed_item *item, void *ctx) {
    const struct set_visitor *visitor = ctx;
    struct set_member member = set_member_text(item->field);
    visitor->visit(&member, item->expire_ms == PACKED_NO_EXPIRE ? HASH_NO_EXPIRE : item->expire_ms,
                   visitor->ctx);
}

uint64_t set_scan(struct set set, uint64_t cursor, struct set_visitor visitor) {
    if (set_is_table(set))
        return packed_table_scan(set.object, cursor, (struct packed_visitor){visit_item, &visitor});
    struct set_iter iter = {0};
    struct set_member member;
    int64_t expire_ms;
    while (next_with_expire(set, &iter, &member, &expire_ms))
        visitor.visit(&member, expire_ms, visitor.ctx);
    return 0;
}

/* ---- modifying ---- */

static enum set_added add_number(struct set *set, int64_t number) {
    bool is_added;
    set->object = intset_add(set->object, number, &is_added);
    return is_added ? SET_ADDED : SET_PRESENT;
}

/* Adds a member without checking the encoding limits. */
static enum set_added add_unchecked(struct set *set, const struct set_member *member) {
    char scratch[NUM_INT_TEXT_MAX];
    struct bytes text = set_member_bytes(member, scratch);
    struct packed_at at;
    int64_t number;
    switch (set->encoding) {
    case SET_INTSET: must(set_member_is_number(member, &number)); return add_number(set, number);
    case SET_LISTPACK:
        if (listpack_finder_find(NULL, set->object, text, 0) != NULL)
            return SET_PRESENT;
        set->object = listpack_append(set->object, text);
        return SET_ADDED;
    case SET_TABLE:
        switch (packed_table_add(set->object, text, BYTES_NONE, &at)) {
        case PACKED_ADDED: return SET_ADDED;
        case PACKED_PRESENT: return SET_PRESENT;
        case PACKED_NO_MEMORY: return SET_NO_MEMORY;
        }
        break;
    case SET_LISTPACK_TTL:
    case SET_TABLE_TTL: break;
    }
    must(false);
}

/* Converts to another encoding. Returns false, changing nothing, when out of memory. */
static bool convert(struct set *set, enum set_encoding encoding, const struct set_rules *rules) {
    struct set to = set_empty(encoding, rules);
    struct set_iter iter = {0};
    struct set_member member;
    while (set_next(*set, &iter, &member)) {
        if (encoding == SET_LISTPACK) { /* no duplicate check needed */
            char scratch[NUM_INT_TEXT_MAX];
            to.object = listpack_append(to.object, set_member_bytes(&member, scratch));
        } else if (add_unchecked(&to, &member) == SET_NO_MEMORY) {
            set_free(to);
            return false;
        }
    }
    set_free(*set);
    *set = to;
    return true;
}

/* True if `count` members, of at most `bytes_max` bytes each and `bytes` in total, fit a listpack. */
static bool members_fit_listpack(size_t count, size_t bytes_max, size_t bytes,
                                 const struct set_rules *rules) {
    static const unsigned char empty[LISTPACK_EMPTY_BYTES] = {LISTPACK_EMPTY_BYTES, 0, 0, 0, 0, 0, 0xff};
    return count <= rules->listpack_max && bytes_max <= rules->listpack_value_max &&
           listpack_fits(empty, bytes, count);
}

/* Length of the longest decimal string in an intset: that of its minimum or maximum. */
static size_t longest_number(const unsigned char *is) {
    char scratch[NUM_INT_TEXT_MAX];
    size_t count = intset_count(is);
    if (count == 0)
        return 0;
    size_t first = num_from_int(scratch, intset_at(is, 0));
    size_t last = num_from_int(scratch, intset_at(is, count - 1));
    return MAX_OF(first, last);
}

static enum set_added add_to_intset(struct set *set, const struct set_member *member,
                                    const struct set_rules *rules) {
    int64_t number;
    size_t index;
    size_t count = intset_count(set->object);
    if (set_member_is_number(member, &number)) {
        if (count < intset_max(rules))
            return add_number(set, number);
        if (intset_find(set->object, number, &index))
            return SET_PRESENT;
        return convert(set, SET_TABLE, rules) ? add_unchecked(set, member) : SET_NO_MEMORY; /* I1 */
    }
    size_t longest = longest_number(set->object);
    size_t bytes_max = MAX_OF(longest, member->text.len);
    bool is_small = members_fit_listpack(count + 1, bytes_max, longest * count + member->text.len, rules);
    if (!convert(set, is_small ? SET_LISTPACK : SET_TABLE, rules))
        return SET_NO_MEMORY;
    return add_unchecked(set, member);
}

static inline bool has_room_for(const unsigned char *lp, size_t count, struct bytes text,
                                const struct set_rules *rules) {
    return count < rules->listpack_max && text.len <= rules->listpack_value_max &&
           listpack_fits(lp, text.len, 1);
}

static enum set_added add_to_listpack(struct set *set, const struct set_member *member,
                                      const struct set_rules *rules, struct listpack_finder *finder) {
    char scratch[NUM_INT_TEXT_MAX];
    struct bytes text = set_member_bytes(member, scratch);
    if (listpack_finder_find(finder, set->object, text, 0) != NULL)
        return SET_PRESENT;
    if (has_room_for(set->object, listpack_count(set->object), text, rules)) {
        set->object = listpack_append(set->object, text);
        return SET_ADDED;
    }
    return convert(set, SET_TABLE, rules) ? add_unchecked(set, member) : SET_NO_MEMORY; /* I1 */
}

enum set_added set_add_with(struct set *set, const struct set_member *member, const struct set_rules *rules,
                            struct listpack_finder *finder) {
    switch (set->encoding) {
    case SET_INTSET: return add_to_intset(set, member, rules);
    case SET_LISTPACK: return add_to_listpack(set, member, rules, finder);
    case SET_TABLE: return add_unchecked(set, member);
    case SET_LISTPACK_TTL:
    case SET_TABLE_TTL: break;
    }
    must(false);
}

bool set_remove(struct set *set, const struct set_member *member) {
    char scratch[NUM_INT_TEXT_MAX];
    int64_t number;
    size_t index;
    unsigned char *at;
    switch (set->encoding) {
    case SET_INTSET:
        if (!set_member_is_number(member, &number) || !intset_find(set->object, number, &index))
            return false;
        set->object = intset_remove_at(set->object, index);
        return true;
    case SET_LISTPACK:
    case SET_LISTPACK_TTL:
        at = listpack_finder_find(NULL, set->object, set_member_bytes(member, scratch),
                                  member_width(*set) - 1);
        if (at == NULL)
            return false;
        set->object = listpack_remove(set->object, &at, member_width(*set));
        return true;
    case SET_TABLE:
    case SET_TABLE_TTL: return packed_table_remove_field(set->object, set_member_bytes(member, scratch));
    }
    must(false);
}

size_t set_remove_all(struct set *set, const struct bytes *members, size_t count) {
    size_t removed = 0;
    if (set->encoding == SET_LISTPACK || set->encoding == SET_LISTPACK_TTL) {
        set->object = listpack_remove_values(set->object, members, count, member_width(*set) - 1, &removed);
        return removed;
    }
    for (size_t i = 0; i < count && set_count(*set) > 0; i++) {
        struct set_member member = set_member_text(members[i]);
        set_prefetch_ahead(*set, (struct value_elements){members, count, 1}, i);
        removed += set_remove(set, &member);
    }
    return removed;
}

void set_reserve(struct set *set, size_t members, const struct set_rules *rules) {
    if ((set->encoding == SET_LISTPACK && members > rules->listpack_max) ||
        (set->encoding == SET_INTSET && members > intset_max(rules)))
        (void)convert(set, SET_TABLE, rules); /* on failure the set is unchanged */
}

void set_compact(struct set *set, const struct set_rules *rules) {
    struct set_iter iter = {0};
    struct set_member member;
    int64_t number;
    dcheck(!set_has_ttls(*set));
    bool is_numbers = set->encoding != SET_INTSET && set_count(*set) <= intset_max(rules);
    while (is_numbers && set_next(*set, &iter, &member))
        is_numbers = set_member_is_number(&member, &number);
    if (is_numbers)
        must(convert(set, SET_INTSET, rules));
    else if (set->encoding == SET_LISTPACK)
        set->object = listpack_shrink(set->object);
}

/* ---- TTLs ---- */

struct entry *set_new_ttl_entry(struct bytes key) {
    return entry_new_object(key, VALUE_SET, SET_LISTPACK_TTL, listpack_new(0));
}

/* Gives the members of an intset or a listpack as rows that do not expire (I3). */
static unsigned char *members_as_rows(struct set set) {
    size_t count = set_count(set);
    size_t bytes = set.encoding == SET_LISTPACK
                       ? listpack_bytes(set.object)
                       : LISTPACK_EMPTY_BYTES + count * LISTPACK_ELEMENT_OVERHEAD_MAX;
    unsigned char *lp = mem_alloc(bytes + count * SET_ROW_EXTRA_BYTES);
    unsigned char *to = lp + LISTPACK_HEADER_BYTES;
    struct set_iter iter = {0};
    struct set_member member;
    while (set_next(set, &iter, &member)) {
        to += member.text.ptr != NULL ? listpack_element_write(to, member.text)
                                      : listpack_element_write_int(to, member.number);
        to = hash__row_put_no_ttl(to + listpack_element_write(to, BYTES_LIT("")));
    }
    listpack_finish(lp, to, count * SET_ROW_WIDTH);
    return listpack_shrink(lp);
}

void set_enable_ttls(struct entry *e, const struct hash_limits *limits) {
    struct set set = set_of(e);
    if (set_has_ttls(set))
        return;
    if (set.encoding != SET_TABLE) {
        struct set_rules rules = {0, limits->fields_max, limits->string_bytes_max, limits->seed};
        size_t count = set_count(set);
        size_t longest = set.encoding == SET_INTSET ? longest_number(set.object) : 0;
        size_t bytes = set.encoding == SET_INTSET ? longest * count : listpack_bytes(set.object);
        /* Without memory for its long members, a listpack stays one. */
        if (members_fit_listpack(count, longest, bytes, &rules) || !convert(&set, SET_TABLE, &rules)) {
            entry_set_object(e, SET_LISTPACK_TTL, members_as_rows(set));
            set_free(set);
            return;
        }
    }
    entry_set_object(e, SET_TABLE_TTL, set.object);
}

/* ---- value_ops ---- */

static struct set as_set(const void *object, uint8_t encoding) {
    struct set set = {NULL, (enum set_encoding)encoding};
    memcpy(&set.object, &object, sizeof(object)); /* casts away const */
    return set;
}

static inline bool is_table_encoding(uint8_t encoding) {
    return set_is_table((struct set){NULL, (enum set_encoding)encoding});
}

static void op_free(void *object, uint8_t encoding) {
    set_free(as_set(object, encoding));
}

static bool op_free_step(void *object, uint8_t encoding, struct budget *budget) {
    if (is_table_encoding(encoding))
        return packed_table_free_step(object, budget);
    op_free(object, encoding);
    return true;
}

static size_t op_bytes(const void *object, uint8_t encoding) {
    return is_table_encoding(encoding) ? packed_table_bytes(object) : mem_usable(object);
}

static size_t op_free_effort(const void *object, uint8_t encoding) {
    return is_table_encoding(encoding) ? packed_table_free_effort(object) : 1;
}

static int64_t op_due_ms(const void *object, uint8_t encoding) {
    return hash_value_ops.due_ms(object, encoding); /* I3 */
}

static void op_prefetch(const void *object, uint8_t encoding, struct value_search *search, unsigned stage) {
    if (is_table_encoding(encoding))
        packed_table_prefetch(object, search->element, stage, &search->hash);
    else if (stage == 0)
        prefetch_line(object);
}

static void *op_dup(const void *object, uint8_t encoding) {
    switch ((enum set_encoding)encoding) {
    case SET_INTSET: return intset_dup(object);
    case SET_LISTPACK:
    case SET_LISTPACK_TTL: return listpack_dup(object);
    case SET_TABLE:
    case SET_TABLE_TTL: return packed_table_dup(object);
    }
    must(false);
}

static const char *op_encoding_name(const void *object, uint8_t encoding) {
    static const char *const names[] = {[SET_INTSET] = "intset",
                                        [SET_LISTPACK] = "listpack",
                                        [SET_TABLE] = "hashtable",
                                        [SET_LISTPACK_TTL] = "listpackex",
                                        [SET_TABLE_TTL] = "hashtable"};
    (void)object;
    return names[encoding];
}

static void op_digest(const void *object, uint8_t encoding, struct digest *digest) {
    struct set set = as_set(object, encoding);
    struct set_iter iter = {0};
    struct set_member member;
    char scratch[NUM_INT_TEXT_MAX];
    int64_t expire_ms;
    while (next_with_expire(set, &iter, &member, &expire_ms)) {
        struct bytes text = set_member_bytes(&member, scratch);
        digest_xor(digest, text);
        if (expire_ms == HASH_NO_EXPIRE)
            continue;
        struct digest mark = {{0}}; /* as for keys and fields, only the presence of a TTL counts */
        digest_mix(&mark, text);
        digest_xor(digest, bytes_of(mark.of, sizeof mark.of));
    }
}

static void op_check(const void *object, uint8_t encoding) {
    set_check(as_set(object, encoding));
}

static bool op_defrag(void **object, uint8_t encoding, struct value_cursor *cursor,
                      struct mem_defrag *defrag) {
    if (is_table_encoding(encoding) && !packed_table_defrag(*object, cursor->at, defrag))
        return false;
    *object = mem_defrag(defrag, *object);
    return true;
}

static struct cow **op_cow(void *object, uint8_t encoding) {
    return is_table_encoding(encoding) ? packed_table_cow(object) : NULL;
}

const struct value_ops set_value_ops = {
    .free = op_free,
    .free_step = op_free_step,
    .bytes = op_bytes,
    .free_effort = op_free_effort,
    .due_ms = op_due_ms,
    .prefetch = op_prefetch,
    .defrag = op_defrag,
    .dup = op_dup,
    .cow = op_cow,
    .encoding_name = op_encoding_name,
    .digest = op_digest,
    .check = op_check,
    .is_movable = true,
};

/* ---- validation ---- */

void set_check(struct set set) {
    switch (set.encoding) {
    case SET_INTSET: intset_check(set.object); break;
    case SET_LISTPACK: listpack_check(set.object); break;
    case SET_TABLE:
    case SET_LISTPACK_TTL:
    case SET_TABLE_TTL: hash_value_ops.check(set.object, (uint8_t)set.encoding); break; /* I3 */
    }
}
