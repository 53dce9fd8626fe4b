/* hash.c: dispatches on a hash's encoding and converts between encodings.
 *
 * A hash starts as a listpack (hash_listpack.c) and becomes a packed table (core/ds/packed_table.h) at Redis's limits.
 * While other hashes have the same names, a shared hash (hash_shared.c) takes the place of the listpack. The
 * entry records the encoding, so the object needs no header of its own.
 *
 *   I1  Without VALUE_ENCODING_TTL, no field has an expiry.
 *   I2  Listpack rows have three elements with VALUE_ENCODING_TTL, otherwise two.
 *
 * Conversion frees the listpack only after the table is complete, so a failure leaves the hash unchanged. */
#include "core/value/hash_internal.h"

#include "core/base/mem.h"
#include "core/value/digest.h"

static unsigned char *rows_of(const struct entry *e) {
    dcheck(!hash_is_table(e) && !hash__is_shared(e));
    return entry_object(e);
}

static struct packed_table *table_of(const struct entry *e) {
    dcheck(hash_is_table(e));
    return entry_object(e);
}

/* False for a set with TTLs, whose table has no room for values. */
static bool has_values(const struct entry *e) {
    return entry_type(e) == VALUE_HASH;
}

static void set_rows(struct entry *e, unsigned char *lp) {
    entry_set_object(e, entry_object_encoding(e), lp);
}

/* ---- creation and conversion ---- */

struct entry *hash_new_entry(struct bytes key) {
    return entry_new_object(key, VALUE_HASH, HASH_LISTPACK, listpack_new(0));
}

/* Returns false if a long string cannot be allocated. */
static bool table_put_new(struct packed_table *t, struct bytes field, struct bytes value, int64_t expire_ms) {
    struct packed_at at;
    if (packed_table_add(t, field, value, &at) == PACKED_NO_MEMORY)
        return false;
    if (expire_ms != HASH_NO_EXPIRE)
        packed_table_set_expire(t, &at, hash__packed_expire(expire_ms));
    return true;
}

/* Converts the listpack to a table. Returns false, changing nothing, when out of memory. */
static bool convert_to_table(struct entry *e, const struct hash_limits *limits) {
    if (hash__is_shared(e))
        hash__unshare(e, false);
    struct packed_table *t = packed_table_new(has_values(e), limits->seed);
    struct hash_iter iter = hash_iter_begin(e);
    struct hash_item item;
    while (hash_iter_next(&iter, &item)) {
        if (!table_put_new(t, item.field, item.value, item.expire_ms)) {
            packed_table_free(t);
            return false;
        }
    }
    listpack_free(rows_of(e));
    entry_set_object(e, hash_has_ttls(e) ? HASH_TABLE_TTL : HASH_TABLE, t);
    return true;
}

void hash_reserve(struct entry *e, const struct hash_limits *limits, size_t fields) {
    if (UNLIKELY(fields > limits->fields_max) && !hash_is_table(e))
        (void)convert_to_table(e, limits); /* on failure, hash_put retries and reports it */
}

void hash_enable_ttls(struct entry *e) {
    if (hash_has_ttls(e))
        return;
    if (hash_is_table(e))
        entry_set_object(e, HASH_TABLE_TTL, table_of(e));
    else if (hash__is_shared(e))
        hash__unshare(e, true);
    else
        entry_set_object(e, HASH_LISTPACK_TTL, hash__rows_enable_ttls(rows_of(e))); /* I2 */
}

/* ---- reading ---- */

size_t hash_count(const struct entry *e) {
    if (hash_is_table(e))
        return packed_table_count(table_of(e));
    if (hash__is_shared(e)) {
        const struct hash_shared *shared = entry_object(e);
        return hash__shared_names(shared)->count -
               (hash__shared_has_gaps(shared) ? hash__shared_gap_count(shared) : 0);
    }
    /* Each branch below divides by a constant, which is cheaper; every write gets here. */
    size_t elements = listpack_count(rows_of(e));
    return hash_has_ttls(e) ? elements / hash__width(true) : elements / hash__width(false);
}

bool hash_find(const struct entry *e, struct bytes field, struct hash_item *item_out) {
    if (hash_is_table(e)) {
        struct packed_at at;
        if (!packed_table_find(table_of(e), field, &at))
            return false;
        struct packed_item packed = packed_table_get(table_of(e), at);
        hash__item_of(&packed, item_out);
        return true;
    }
    if (hash__is_shared(e)) {
        const struct hash_shared *shared = entry_object(e);
        size_t index = hash_names_find(hash__shared_names(shared), field);
        if (index == hash__shared_names(shared)->count)
            return false;
        const unsigned char *value = shared->values + hash__shared_offset(shared, index);
        if (UNLIKELY(*value == HASH_SHARED_GAP))
            return false;
        hash__shared_read(shared, index, value, item_out);
        return true;
    }
    unsigned char *row = hash__row_find(rows_of(e), hash_has_ttls(e), field);
    if (row == NULL)
        return false;
    hash__row_read(row, hash_has_ttls(e), item_out);
    return true;
}

bool hash_has_ambiguous(const struct entry *e) {
    return !hash__is_shared(e) && listpack_has_ambiguous(rows_of(e));
}

const unsigned char *hash_listpack(const struct entry *e, unsigned char **copy_out) {
    *copy_out = hash__is_shared(e) ? hash__shared_listpack(entry_object(e), false) : NULL;
    return *copy_out != NULL ? *copy_out : rows_of(e);
}

/* ---- modifying ---- */

enum hash_result hash__table_put(struct entry *e, const struct hash_limits *limits, struct bytes field,
                                 struct bytes value, int64_t expire_ms) {
    if (UNLIKELY(!hash_is_table(e)) && !convert_to_table(e, limits))
        return HASH_NO_MEMORY;
    struct packed_table *t = table_of(e);
    struct packed_at at;
    enum packed_result result = packed_table_add(t, field, value, &at);
    if (result == PACKED_NO_MEMORY ||
        (result == PACKED_PRESENT && has_values(e) && !packed_table_set_value(t, &at, value)))
        return HASH_NO_MEMORY;
    /* Without TTLs there is no expiry to clear. */
    if (expire_ms != HASH_KEEP_EXPIRE && hash_has_ttls(e) &&
        (result == PACKED_PRESENT || expire_ms != HASH_NO_EXPIRE))
        packed_table_set_expire(t, &at, hash__packed_expire(expire_ms));
    return result == PACKED_PRESENT ? HASH_REPLACED : HASH_ADDED;
}

/* True if storing field and value in `row` (NULL: a new row) stays within the listpack limits. */
static bool fits_listpack(const struct entry *e, const struct hash_limits *limits, const unsigned char *row,
                          struct bytes field, struct bytes value) {
    return hash__is_short(limits, field, value) && (row != NULL || hash_count(e) < limits->fields_max) &&
           listpack_fits(rows_of(e), field.len + value.len, hash__width(true));
}

enum hash_result hash_put(struct entry *e, const struct hash_limits *limits, struct bytes field,
                          struct bytes value, int64_t expire_ms) {
    enum hash_result result;
    if (UNLIKELY(expire_ms >= 0))
        hash_enable_ttls(e); /* I1 */
    if (hash_is_table(e))
        return hash__table_put(e, limits, field, value, expire_ms);
    if (hash_has_ttls(e))
        return hash__batch_put_one(e, limits, field, value, expire_ms);
    if (hash__is_shared(e)) {
        if (LIKELY(hash__shared_put(e, limits, field, value, &result)))
            return result;
        hash__unshare(e, false);
    }
    unsigned char *lp = rows_of(e);
    unsigned char *row = hash__row_find(lp, false, field);
    if (UNLIKELY(!fits_listpack(e, limits, row, field, value)))
        return hash__table_put(e, limits, field, value, expire_ms);
    if (row != NULL) {
        row += listpack_element_bytes(row);
        set_rows(e, listpack_replace(lp, &row, value));
        return HASH_REPLACED;
    }
    size_t count = listpack_count(lp) / hash__width(false) + 1;
    set_rows(e, hash__row_append(lp, field, value));
    if (count >= HASH_NAMES_COUNT_MIN && limits->pool != NULL &&
        hash_names_pool_may_repeat(limits->pool, count, field))
        hash__share(e, limits->pool);
    return HASH_ADDED;
}

bool hash_remove(struct entry *e, struct hash_names_pool *pool, struct bytes field) {
    if (hash_is_table(e))
        return packed_table_remove_field(table_of(e), field);
    if (hash__is_shared(e)) {
        const struct hash_shared *shared = entry_object(e);
        size_t index = hash_names_find(hash__shared_names(shared), field);
        if (index == hash__shared_names(shared)->count ||
            shared->values[hash__shared_offset(shared, index)] == HASH_SHARED_GAP)
            return false;
        hash__shared_remove(e, index);
        return true;
    }
    unsigned char *row = hash__row_find(rows_of(e), hash_has_ttls(e), field);
    if (row == NULL)
        return false;
    set_rows(e, listpack_remove(rows_of(e), &row, hash__width(hash_has_ttls(e))));
    if (!hash_has_ttls(e))
        hash__share_if_repeated(e, pool);
    return true;
}

static void visit_packed(const struct packed_item *packed, void *ctx) {
    const struct hash_visitor *visitor = ctx;
    struct hash_item item;
    hash__item_of(packed, &item);
    visitor->visit(visitor->ctx, &item);
}

static bool rows_remove_expired(struct entry *e, int64_t now_ms, size_t max, struct hash_visitor visitor) {
    unsigned char *lp = rows_of(e);
    const unsigned char *row = lp + LISTPACK_HEADER_BYTES;
    size_t due = 0;
    struct hash_item item;
    while (*row != LISTPACK_END && due < max) {
        row = hash__row_read(row, true, &item);
        if (item.expire_ms == HASH_NO_EXPIRE || item.expire_ms > now_ms)
            break;
        visitor.visit(visitor.ctx, &item);
        due++;
    }
    if (due > 0)
        set_rows(e, listpack_remove_range(lp, 0, due * hash__width(true)));
    int64_t next_ms = hash__rows_due_ms(rows_of(e));
    return next_ms == HASH_NO_EXPIRE || next_ms > now_ms;
}

bool hash_remove_expired(struct entry *e, int64_t now_ms, size_t max, struct hash_visitor visitor) {
    if (!hash_has_ttls(e))
        return true;
    if (!hash_is_table(e))
        return rows_remove_expired(e, now_ms, max, visitor);
    return packed_table_expire_step(table_of(e), now_ms, max,
                                    (struct packed_visitor){visit_packed, &visitor});
}

/* ---- iteration ---- */

struct hash_iter hash_iter_begin(const struct entry *e) {
    struct hash_iter iter = {.entry = e};
    if (hash_is_table(e)) {
        iter.node = PACKED_AT_START.node;
        iter.slot = PACKED_AT_START.slot;
    } else if (hash__is_shared(e)) {
        iter.pos = ((const struct hash_shared *)entry_object(e))->values;
    } else {
        iter.pos = rows_of(e) + LISTPACK_HEADER_BYTES;
    }
    return iter;
}

bool hash_iter_next(struct hash_iter *iter, struct hash_item *item_out) {
    const struct entry *e = iter->entry;
    if (hash_is_table(e)) {
        struct packed_at at = {iter->node, iter->slot};
        if (!packed_table_next(table_of(e), &at))
            return false;
        iter->node = at.node;
        iter->slot = at.slot;
        struct packed_item packed = packed_table_get(table_of(e), at);
        hash__item_of(&packed, item_out);
        return true;
    }
    if (hash__is_shared(e)) {
        const struct hash_shared *shared = entry_object(e);
        size_t end = hash__shared_names(shared)->count;
        for (; iter->node < end && UNLIKELY(*iter->pos == HASH_SHARED_GAP); iter->node++)
            iter->pos++;
        if (iter->node == end)
            return false;
        iter->pos = hash__shared_read(shared, iter->node++, iter->pos, item_out);
        return true;
    }
    if (*iter->pos == LISTPACK_END)
        return false;
    iter->pos = hash__row_read(iter->pos, hash_has_ttls(e), item_out);
    return true;
}

struct counting_visitor {
    struct hash_visitor visitor;
    size_t visited;
};

static void visit_and_count(const struct packed_item *packed, void *ctx) {
    struct counting_visitor *counting = ctx;
    counting->visited++;
    visit_packed(packed, &counting->visitor);
}

uint64_t hash_scan(const struct entry *e, uint64_t cursor, size_t count, struct hash_visitor visitor) {
    if (hash_is_table(e)) {
        struct counting_visitor counting = {visitor, 0};
        size_t steps = 0; /* some steps may find nothing */
        do {
            cursor =
                packed_table_scan(table_of(e), cursor, (struct packed_visitor){visit_and_count, &counting});
            steps++;
        } while (cursor != 0 && counting.visited < count && steps / 10 < count);
        return cursor;
    }
    struct hash_iter iter = hash_iter_begin(e);
    struct hash_item item;
    while (hash_iter_next(&iter, &item))
        visitor.visit(visitor.ctx, &item);
    return 0;
}

/* ---- value_ops ---- */

static void hash_object_free(void *object, uint8_t encoding) {
    if (hash__is_table(encoding))
        packed_table_free(object);
    else if (encoding == HASH_SHARED)
        hash__shared_free(object);
    else
        listpack_free(object);
}

static bool hash_object_free_step(void *object, uint8_t encoding, struct budget *budget) {
    if (hash__is_table(encoding))
        return packed_table_free_step(object, budget);
    hash_object_free(object, encoding);
    return true;
}

static size_t hash_object_bytes(const void *object, uint8_t encoding) {
    return hash__is_table(encoding) ? packed_table_bytes(object) : mem_usable(object);
}

static size_t hash_object_free_effort(const void *object, uint8_t encoding) {
    return hash__is_table(encoding) ? packed_table_free_effort(object) : 1;
}

static int64_t hash_object_due_ms(const void *object, uint8_t encoding) {
    if (!hash__is_table(encoding))
        return hash__rows_due_ms(object);
    return packed_table_expiring(object) == 0 ? VALUE_NEVER_DUE : packed_table_expire_hint(object);
}

static void hash_object_prefetch(const void *object, uint8_t encoding, struct value_search *search,
                                 unsigned stage) {
    if (hash__is_table(encoding)) {
        packed_table_prefetch(object, search->element, stage, &search->hash);
    } else if (stage == 0) {
        prefetch_line(object);
        prefetch_line((const char *)object + CACHE_LINE_BYTES); /* most span two cache lines */
    }
}

static void *hash_object_dup(const void *object, uint8_t encoding) {
    if (encoding == HASH_SHARED)
        return hash__shared_dup(object);
    return hash__is_table(encoding) ? (void *)packed_table_dup(object) : (void *)listpack_dup(object);
}

static const char *hash_object_encoding_name(const void *object, uint8_t encoding) {
    (void)object;
    if (hash__is_table(encoding))
        return "hashtable";
    return encoding == HASH_LISTPACK_TTL ? "listpackex" : "listpack";
}

static void digest_item(struct digest *digest, const struct hash_item *item) {
    struct digest one = {{0}};
    digest_mix(&one, item->field);
    digest_mix(&one, item->value);
    if (item->expire_ms != HASH_NO_EXPIRE)
        digest_xor(&one, BYTES_LIT("!!hexpire!!"));
    digest_xor(digest, bytes_of(one.of, sizeof one.of));
}

static void digest_packed(const struct packed_item *packed, void *ctx) {
    struct hash_item item;
    hash__item_of(packed, &item);
    digest_item(ctx, &item);
}

static void hash_object_digest(const void *object, uint8_t encoding, struct digest *digest) {
    struct hash_item item;
    if (hash__is_table(encoding)) {
        struct packed_at at = PACKED_AT_START;
        while (packed_table_next(object, &at)) {
            struct packed_item packed = packed_table_get(object, at);
            digest_packed(&packed, digest);
        }
        return;
    }
    unsigned char *copy = encoding == HASH_SHARED ? hash__shared_listpack(object, false) : NULL;
    const unsigned char *lp = copy != NULL ? copy : object;
    for (const unsigned char *row = lp + LISTPACK_HEADER_BYTES; *row != LISTPACK_END;) {
        row = hash__row_read(row, encoding == HASH_LISTPACK_TTL, &item);
        digest_item(digest, &item);
    }
    mem_free(copy);
}

static void hash_object_check(const void *object, uint8_t encoding) {
    bool has_ttls = (encoding & VALUE_ENCODING_TTL) != 0;
    if (encoding == HASH_SHARED) {
        hash__shared_check(object);
        return;
    }
    if (!hash__is_table(encoding)) {
        hash__rows_check(object, has_ttls); /* I2 */
        return;
    }
    packed_table_check(object);
    must(has_ttls || packed_table_expiring(object) == 0); /* I1 */
}

static bool hash_object_defrag(void **object, uint8_t encoding, struct value_cursor *cursor,
                               struct mem_defrag *defrag) {
    if (hash__is_table(encoding) && !packed_table_defrag(*object, cursor->at, defrag))
        return false;
    *object = mem_defrag(defrag, *object);
    return true;
}

static struct cow **hash_object_cow(void *object, uint8_t encoding) {
    return hash__is_table(encoding) ? packed_table_cow(object) : NULL;
}

const struct value_ops hash_value_ops = {
    .free = hash_object_free,
    .free_step = hash_object_free_step,
    .bytes = hash_object_bytes,
    .free_effort = hash_object_free_effort,
    .due_ms = hash_object_due_ms,
    .prefetch = hash_object_prefetch,
    .defrag = hash_object_defrag,
    .dup = hash_object_dup,
    .cow = hash_object_cow,
    .encoding_name = hash_object_encoding_name,
    .digest = hash_object_digest,
    .check = hash_object_check,
    .is_movable = true,
};

/* ---- validation ---- */

void hash_check(const struct entry *e) {
    must(entry_type(e) == VALUE_HASH);
    hash_object_check(entry_object(e), entry_object_encoding(e));
}
