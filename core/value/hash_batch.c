/* hash_batch.c: an index of the rows of a listpack, and one rewrite for all changes to it.
 *
 * HDEL with 100 fields would otherwise search and shift a listpack 100 times. A batch records the changes beside the
 * listpack, and builds the new listpack once.
 *
 * Rows are read into `rows` only as far as the lookups need. A lookup searches their one-byte tags with memchr before
 * it reads on. A value of the same size is overwritten in place. Any other change edits `rows`, and new text goes to
 * `text`. A flush concatenates the rows and the unread rest into a new listpack.
 *
 * A row that is new or gets an expiry is *moved*: it is appended to `rows`, and its old row is removed. Redis inserts
 * such a row before the first one that does not expire earlier, or at the end if it has no expiry.
 *
 *   I1  All moved rows have the expiry moved_expire_ms. They therefore end up adjacent: in reverse order if they
 *       expire, otherwise in order. Moving a row with another expiry needs a flush first.
 *   I2  `rows` has room for all rows of the listpack and moves_left more. `rows` and `text` grow only when they are
 *       empty, after a flush, so pointers into them stay valid.
 *   I3  Between two flushes, at most MOVES_MIN more rows are appended than the listpack has, so repeating one field
 *       does not make the search longer and longer.
 *
 * For a shared hash, `rows` holds only the positions of the values. Many changes of size turn it into a listpack until
 * the end; a few are made directly. A table needs only prefetching.
 *
 * A listpack with field TTLs is sorted by expiry, so changes field by field would take quadratic time. The finder of
 * listpack.h cannot help, because removing or moving a row ends its use. A table for every hash with TTLs, as in
 * Valkey, would take more memory, and lose the order of Redis's listpackex.
 *
 * Loading a listpack whose fields all have different expiries takes one pass for each (I1). */
#include "core/value/hash_batch.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/value/hash_internal.h"

enum {
    MOVES_MIN = 512,
    /* A batch rewrites a shared hash as a listpack if it has at least this many fields, and these are at least
     * 1 / REWRITE_FIELDS_MIN of the hash. */
    REWRITE_FIELDS_MIN = 8,
    PREFETCH_BYTES_MAX = 2048, /* of a small hash, only this much is prefetched */
    /* A table is prefetched as a whole if it has at most PREFETCH_ITEMS_MAX items, and at most
     * PREFETCH_ITEMS_PER_FIELD for each field of the batch. */
    PREFETCH_ITEMS_MAX = 512,
    PREFETCH_ITEMS_PER_FIELD = 4,
    ROW_OVERHEAD_MAX = 3 * LISTPACK_ELEMENT_OVERHEAD_MAX,
};

#define NO_ROW SIZE_MAX

/* ---- the index ---- */

static void free_rows(struct hash_batch *b) {
    if (UNLIKELY(b->rows != b->inline_rows))
        mem_free(b->rows);
}

static void free_text(struct hash_batch *b) {
    if (UNLIKELY(b->text != b->inline_text))
        mem_free(b->text);
}

/* Starts an empty index of the entry's current object. */
static void reset(struct hash_batch *b) {
    b->is_changed = false;
    b->has_ttls = hash_has_ttls(b->entry);
    b->row_count = b->moved_count = b->text_bytes = b->expire_bytes = 0;
    b->moved_expire_ms = HASH_KEEP_EXPIRE;
    if (hash_is_table(b->entry))
        return;
    if (hash__is_shared(b->entry)) {
        b->count = hash__shared_names(entry_object(b->entry))->count; /* with the gaps */
        b->unread = ((struct hash_shared *)entry_object(b->entry))->values;
    } else {
        b->count = hash_count(b->entry);
        b->unread = (unsigned char *)entry_object(b->entry) + LISTPACK_HEADER_BYTES;
        b->bytes = listpack_bytes(entry_object(b->entry));
    }
    b->moves_left = MIN_OF(b->fields.count + 1, b->count + MOVES_MIN); /* I3 */
    if (UNLIKELY(b->count + b->moves_left > b->row_cap)) {             /* I2 */
        free_rows(b);
        b->row_cap = b->count + b->moves_left;
        b->rows = mem_alloc(b->row_cap * (sizeof *b->rows + sizeof *b->tags));
        b->tags = (uint8_t *)(b->rows + b->row_cap);
    }
}

static uint8_t tag_of_int(int64_t number) {
    return (uint8_t)((uint64_t)number * UINT64_C(0x9e3779b97f4a7c15) >> 56);
}

ATTR_NOINLINE static uint8_t tag_of_other(const unsigned char *at) {
    char scratch[NUM_INT_TEXT_MAX];
    int64_t number;
    return listpack_get_int(at, &number) ? tag_of_int(number) : hash_names_tag(listpack_get(at, scratch));
}

static inline uint8_t tag_of_field(struct bytes field) {
    int64_t number;
    if (UNLIKELY(listpack_element_may_be_int(field)) && num_parse_int(field, &number))
        return tag_of_int(number);
    return hash_names_tag(field);
}

/* Indexes the next row of the listpack, which must exist, and returns its tag. */
ATTR_HOT_INLINE uint8_t read_row(struct hash_batch *b) {
    unsigned char *at = b->unread;
    size_t field_bytes = listpack_element_bytes(at);
    uint8_t tag = LIKELY(listpack_element_is_short(at)) ? hash_names_tag(bytes_of(at + 1, field_bytes - 2))
                                                        : tag_of_other(at);
    size_t pair_bytes = field_bytes + listpack_element_bytes(at + field_bytes);
    size_t bytes = pair_bytes + (b->has_ttls ? listpack_element_bytes(at + pair_bytes) : 0);
    size_t index = b->row_count++;
    b->unread = at + bytes;
    b->rows[index] = (struct hash_batch_row){at, (uint32_t)pair_bytes, (uint32_t)bytes};
    b->tags[index] = tag;
    return tag;
}

ATTR_HOT_INLINE bool has_field(const struct hash_batch_row *row, struct bytes field) {
    if (UNLIKELY(row->pair_bytes == 0))
        return false;
    if (LIKELY(listpack_element_is_short(row->at)))
        return bytes_equal_short(bytes_of(row->at + 1, (size_t)row->at[0] - LISTPACK_SHORT_STRING), field);
    return listpack_equals(row->at, field);
}

/* The index of the field's row, or NO_ROW. */
ATTR_HOT_INLINE size_t find_row(struct hash_batch *b, struct bytes field, uint8_t tag) {
    const uint8_t *end = b->tags + b->row_count;
    for (const uint8_t *at = b->tags; at != end && (at = memchr(at, tag, (size_t)(end - at))) != NULL; at++)
        if (has_field(&b->rows[at - b->tags], field))
            return (size_t)(at - b->tags);
    while (*b->unread != LISTPACK_END)
        if (read_row(b) == tag && has_field(&b->rows[b->row_count - 1], field))
            return b->row_count - 1;
    return NO_ROW;
}

static inline int64_t expire_of(const struct hash_batch *b, const struct hash_batch_row *row) {
    if (!b->has_ttls)
        return HASH_NO_EXPIRE;
    return row->bytes == 0 ? b->moved_expire_ms : hash__row_expire_ms(row->at + row->pair_bytes);
}

/* The value with this index in a shared hash. */
static inline unsigned char *shared_value(struct hash_batch *b, size_t index) {
    for (; b->row_count <= index; b->unread += hash__shared_value_bytes(b->unread))
        b->rows[b->row_count++].at = b->unread;
    return b->rows[index].at;
}

/* ---- rewriting ---- */

/* Copies adjacent pieces with one memcpy. */
struct copier {
    unsigned char *to;
    const unsigned char *from;
    size_t bytes;
};

static inline void copier_flush(struct copier *copier) {
    if (copier->bytes != 0)
        memcpy(copier->to, copier->from, copier->bytes);
    copier->to += copier->bytes;
    copier->bytes = 0;
}

static inline void copier_add(struct copier *copier, const unsigned char *from, size_t bytes) {
    if (from != copier->from + copier->bytes) {
        copier_flush(copier);
        copier->from = from;
    }
    copier->bytes += bytes;
}

/* Copies the moved rows, each followed by the common expiry, in the order that I1 states. */
ATTR_HOT_INLINE void copy_moved(const struct hash_batch *b, struct copier *copier) {
    bool is_reversed = b->moved_expire_ms != HASH_NO_EXPIRE;
    const struct hash_batch_row *row = is_reversed ? b->rows + b->row_count : b->rows;
    for (size_t left = b->moved_count; left > 0;) {
        const struct hash_batch_row *next = is_reversed ? --row : row++;
        if (next->bytes != 0 || next->pair_bytes == 0)
            continue;
        copier_add(copier, next->at, next->pair_bytes);
        if (b->has_ttls) {
            copier_flush(copier);
            copier->to =
                (unsigned char *)bytes_copy_short((char *)copier->to, bytes_of(b->expire, b->expire_bytes));
        }
        left--;
    }
}

/* Replaces the listpack by one with all changes. The index is invalid afterwards. */
static void rewrite(struct hash_batch *b) {
    unsigned char *old = entry_object(b->entry);
    unsigned char *lp = mem_alloc(b->bytes);
    struct copier copier = {lp + LISTPACK_HEADER_BYTES, old, 0};
    size_t i = 0;
    if (b->moved_count > 0 && b->moved_expire_ms != HASH_NO_EXPIRE) {
        for (; i < b->row_count || *b->unread != LISTPACK_END; i++) {
            if (i == b->row_count)
                (void)read_row(b);
            const struct hash_batch_row *row = &b->rows[i];
            if (row->bytes == 0)
                continue;
            int64_t expire_ms = expire_of(b, row);
            if (expire_ms == HASH_NO_EXPIRE || expire_ms >= b->moved_expire_ms)
                break;
            copier_add(&copier, row->at, row->bytes);
        }
        copy_moved(b, &copier);
    }
    for (; i < b->row_count; i++)
        if (b->rows[i].bytes != 0)
            copier_add(&copier, b->rows[i].at, b->rows[i].bytes);
    copier_add(&copier, b->unread, (size_t)(old + listpack_bytes(old) - 1 - b->unread));
    if (b->moved_expire_ms == HASH_NO_EXPIRE)
        copy_moved(b, &copier);
    copier_flush(&copier);
    must(copier.to == lp + b->bytes - 1);
    listpack_finish(lp, copier.to, b->count * hash__width(b->has_ttls));
    entry_set_object(b->entry, entry_object_encoding(b->entry), lp);
    listpack_free(old);
}

/* Applies the changes so far. */
static void flush(struct hash_batch *b) {
    if (b->is_changed)
        rewrite(b);
    reset(b);
}

/* The expiry as a row stores it. In a row, 0 means no expiry, so the time 0 becomes 1. */
static inline int64_t row_expire(int64_t expire_ms) {
    return expire_ms < 0 ? HASH_NO_EXPIRE : expire_ms + (expire_ms == HASH_ROW_NO_TTL);
}

/* True if a row with this expiry and `text_bytes` of new text can be appended without a flush (I1, I2). */
static inline bool can_move(const struct hash_batch *b, int64_t expire_ms, size_t text_bytes) {
    return b->moved_expire_ms == expire_ms && b->moves_left > 0 && text_bytes <= b->text_cap - b->text_bytes;
}

/* Makes can_move true. Returns true if that has reset the index. */
ATTR_NOINLINE static bool prepare_move(struct hash_batch *b, int64_t expire_ms, size_t text_bytes) {
    bool is_text_full = text_bytes > b->text_cap - b->text_bytes;
    bool needs_flush = b->moved_count > 0 || b->moves_left == 0 || is_text_full; /* I1, I2 */
    if (needs_flush)
        flush(b);
    if (is_text_full && b->bytes + text_bytes > b->text_cap) {
        free_text(b);
        b->text_cap = b->bytes + text_bytes;
        b->text = mem_alloc(b->text_cap);
    }
    b->moved_expire_ms = expire_ms;
    if (b->has_ttls)
        b->expire_bytes =
            listpack_element_write_int(b->expire, expire_ms == HASH_NO_EXPIRE ? HASH_ROW_NO_TTL : expire_ms);
    return needs_flush;
}

static inline void remove_row(struct hash_batch *b, size_t index) {
    struct hash_batch_row *row = &b->rows[index];
    b->bytes -= row->bytes != 0 ? row->bytes : row->pair_bytes + b->expire_bytes;
    b->moved_count -= row->bytes == 0;
    b->count--;
    b->is_changed = true;
    row->pair_bytes = row->bytes = 0;
    b->tags[index] ^= 1; /* later searches for the field do not stop here */
}

static inline void append_row(struct hash_batch *b, unsigned char *pair, size_t pair_bytes, uint8_t tag) {
    dcheck(b->moves_left > 0 && b->row_count < b->row_cap); /* I2 */
    size_t index = b->row_count++;
    b->bytes += pair_bytes + b->expire_bytes;
    b->moved_count++;
    b->moves_left--;
    b->count++;
    b->is_changed = true;
    b->rows[index] = (struct hash_batch_row){pair, (uint32_t)pair_bytes, 0};
    b->tags[index] = tag;
}

static inline void move_row(struct hash_batch *b, size_t index) {
    struct hash_batch_row row = b->rows[index];
    uint8_t tag = b->tags[index];
    remove_row(b, index);
    append_row(b, row.at, row.pair_bytes, tag);
}

/* Gives a row a new value, and leaves it in its place. `text` has room for the whole row. */
static inline void replace_value(struct hash_batch *b, struct hash_batch_row *row, struct bytes value) {
    unsigned char *to = b->text + b->text_bytes;
    size_t field_bytes = listpack_element_bytes(row->at);
    size_t pair_bytes = field_bytes + listpack_element_write(to + field_bytes, value);
    if (pair_bytes == row->pair_bytes) {
        bytes_copy_short((char *)row->at + field_bytes, bytes_of(to + field_bytes, pair_bytes - field_bytes));
        return;
    }
    size_t expire_bytes = row->bytes != 0 ? row->bytes - row->pair_bytes : 0;
    bytes_copy_short((char *)to, bytes_of(row->at, field_bytes));
    bytes_copy_short((char *)to + pair_bytes, bytes_of(row->at + row->pair_bytes, expire_bytes));
    b->text_bytes += pair_bytes + expire_bytes;
    b->bytes = b->bytes - row->pair_bytes + pair_bytes;
    b->is_changed = true;
    *row = (struct hash_batch_row){to, (uint32_t)pair_bytes,
                                   row->bytes != 0 ? (uint32_t)(pair_bytes + expire_bytes) : 0};
}

/* ---- shared hashes ---- */

static bool is_worth_rewriting(const struct hash_batch *b) {
    return b->fields.count >= REWRITE_FIELDS_MIN && b->fields.count >= b->count / REWRITE_FIELDS_MIN;
}

static void unshare(struct hash_batch *b) {
    hash__unshare(b->entry, false);
    b->was_shared = true;
    reset(b);
}

/* Sets a field of a shared hash. Returns false, changing nothing, if the hash must first become a listpack. */
static bool put_shared(struct hash_batch *b, struct bytes field, struct bytes value,
                       enum hash_result *result_out) {
    if (!is_worth_rewriting(b)) {
        bool is_put = hash__shared_put(b->entry, b->limits, field, value, result_out);
        reset(b);
        return is_put;
    }
    struct hash_shared *shared = entry_object(b->entry);
    size_t index = hash_names_find(hash__shared_names(shared), field);
    *result_out = HASH_REPLACED;
    return index < b->count && hash__is_short(b->limits, field, value) &&
           hash__shared_overwrite(shared, (size_t)(shared_value(b, index) - shared->values), value);
}

/* ---- the interface ---- */

void hash_batch_begin(struct hash_batch *b, struct entry *e, const struct hash_limits *limits,
                      struct value_elements fields) {
    b->entry = e;
    b->limits = limits;
    b->fields = fields;
    b->is_changed = b->has_new_names = b->was_shared = false;
    b->rows = b->inline_rows;
    b->tags = b->inline_tags;
    b->row_cap = HASH_BATCH_INLINE_ROWS;
    b->text = b->inline_text;
    b->text_cap = HASH_BATCH_INLINE_BYTES;
    if (e != NULL)
        reset(b);
}

void hash_batch_attach(struct hash_batch *b, struct entry *e) {
    dcheck(b->entry == NULL);
    b->entry = e;
    reset(b);
}

void hash_batch_end(struct hash_batch *b) {
    if (b->is_changed)
        rewrite(b);
    free_rows(b);
    free_text(b);
    if (!(b->was_shared || b->has_new_names) || entry_object_encoding(b->entry) != HASH_LISTPACK)
        return;
    if (b->was_shared)
        hash__share(b->entry, b->limits->pool);
    else
        hash__share_if_repeated(b->entry, b->limits->pool);
}

void hash_batch__prefetch(const struct hash_batch *b, size_t from) {
    if (b->entry == NULL)
        return;
    const char *object = entry_object(b->entry);
    if (!hash_is_table(b->entry)) {
        size_t bytes = from == 0 && b->fields.count >= REWRITE_FIELDS_MIN ? mem_usable(object) : 0;
        for (size_t at = 2 * CACHE_LINE_BYTES; at < bytes && at < PREFETCH_BYTES_MAX; at += CACHE_LINE_BYTES)
            prefetch_line(object + at);
        return;
    }
    size_t items = packed_table_count(entry_object(b->entry));
    if (items <= PREFETCH_ITEMS_MAX && items <= PREFETCH_ITEMS_PER_FIELD * b->fields.count) {
        if (from == 0)
            packed_table_prefetch_all(entry_object(b->entry));
        return;
    }
    value_prefetch_ahead(&hash_value_ops, object, HASH_TABLE, b->fields, from);
}

bool hash_batch_find(struct hash_batch *b, struct bytes field, struct hash_item *item_out) {
    if (b->entry == NULL)
        return false;
    if (hash_is_table(b->entry)) {
        if (!packed_table_find(entry_object(b->entry), field, &b->at))
            return false;
        if (item_out == NULL)
            return true;
        struct packed_item packed = packed_table_get(entry_object(b->entry), b->at);
        hash__item_of(&packed, item_out);
        return true;
    }
    const unsigned char *value;
    b->field = field;
    if (hash__is_shared(b->entry)) {
        b->index = hash_names_find(hash__shared_names(entry_object(b->entry)), field);
        if (b->index == b->count ||
            (hash__shared_has_gaps(entry_object(b->entry)) && *shared_value(b, b->index) == HASH_SHARED_GAP))
            return false;
        if (item_out == NULL)
            return true;
        value = shared_value(b, b->index);
        item_out->expire_ms = HASH_NO_EXPIRE;
    } else {
        b->index = find_row(b, field, tag_of_field(field));
        if (b->index == NO_ROW || item_out == NULL)
            return b->index != NO_ROW;
        const struct hash_batch_row *row = &b->rows[b->index];
        value = row->at + listpack_element_bytes(row->at);
        item_out->expire_ms = expire_of(b, row);
    }
    item_out->field = field;
    item_out->value = listpack_element_get(value, item_out->value_scratch);
    return true;
}

/* Finds the last field again, after the index was reset. */
ATTR_NOINLINE static void find_again(struct hash_batch *b) {
    b->index = find_row(b, b->field, tag_of_field(b->field));
    must(b->index != NO_ROW);
}

void hash_batch_remove(struct hash_batch *b) {
    if (hash_is_table(b->entry)) {
        packed_table_remove(entry_object(b->entry), b->at);
        return;
    }
    if (hash__is_shared(b->entry)) {
        hash__shared_remove(b->entry, b->index);
        reset(b);
        return;
    }
    remove_row(b, b->index);
    b->has_new_names = true;
}

void hash_batch_set_expire(struct hash_batch *b, int64_t expire_ms) {
    must(b->has_ttls);
    if (hash_is_table(b->entry)) {
        packed_table_set_expire(entry_object(b->entry), &b->at, hash__packed_expire(expire_ms));
        return;
    }
    expire_ms = row_expire(expire_ms);
    if (UNLIKELY(!can_move(b, expire_ms, 0)) && prepare_move(b, expire_ms, 0))
        find_again(b);
    move_row(b, b->index);
}

/* Puts into a listpack; returns false if that would exceed the limits. */
static inline bool put_row(struct hash_batch *b, struct bytes field, struct bytes value, int64_t expire_ms,
                           enum hash_result *result_out) {
    size_t bytes_max = field.len + value.len + ROW_OVERHEAD_MAX;
    int64_t moved_expire_ms = row_expire(expire_ms);
    if (UNLIKELY(!hash__is_short(b->limits, field, value) || b->bytes + bytes_max > LISTPACK_BYTES_MAX))
        return false;
    if (UNLIKELY(!can_move(b, moved_expire_ms, bytes_max)))
        (void)prepare_move(b, moved_expire_ms, bytes_max);
    uint8_t tag = tag_of_field(field);
    size_t index = find_row(b, field, tag);
    if (index != NO_ROW) {
        replace_value(b, &b->rows[index], value);
        if (expire_ms >= 0 ||
            (expire_ms == HASH_NO_EXPIRE && expire_of(b, &b->rows[index]) != HASH_NO_EXPIRE))
            move_row(b, index);
        *result_out = HASH_REPLACED;
        return true;
    }
    if (UNLIKELY(b->count >= b->limits->fields_max))
        return false;
    unsigned char *pair = b->text + b->text_bytes;
    size_t pair_bytes = listpack_element_write(pair, field);
    pair_bytes += listpack_element_write(pair + pair_bytes, value);
    b->text_bytes += pair_bytes;
    append_row(b, pair, pair_bytes, tag);
    b->has_new_names = true;
    *result_out = HASH_ADDED;
    return true;
}

enum hash_result hash_batch_put(struct hash_batch *b, struct bytes field, struct bytes value,
                                int64_t expire_ms) {
    enum hash_result result;
    if (UNLIKELY(expire_ms >= 0 && !b->has_ttls)) {
        if (b->is_changed)
            rewrite(b);
        hash_enable_ttls(b->entry);
        reset(b);
    }
    if (hash_is_table(b->entry))
        return hash__table_put(b->entry, b->limits, field, value, expire_ms);
    if (hash__is_shared(b->entry)) {
        if (put_shared(b, field, value, &result))
            return result;
        unshare(b);
    }
    if (LIKELY(put_row(b, field, value, expire_ms, &result)))
        return result;
    flush(b);
    result = hash__table_put(b->entry, b->limits, field, value, expire_ms);
    reset(b);
    return result;
}

enum hash_result hash__batch_put_one(struct entry *e, const struct hash_limits *limits, struct bytes field,
                                     struct bytes value, int64_t expire_ms) {
    struct hash_batch batch;
    dcheck(e != NULL);
    hash_batch_begin(&batch, e, limits, (struct value_elements){.count = 1});
    enum hash_result result = hash_batch_put(&batch, field, value, expire_ms);
    hash_batch_end(&batch);
    return result;
}
