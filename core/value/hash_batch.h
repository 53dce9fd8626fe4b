/* hash_batch.h: many lookups and changes in one hash, at the cost of one pass over it (ADR 167).
 *
 *     struct hash_batch batch;
 *     hash_batch_begin(&batch, e, &limits, (struct value_elements){fields, count, 1});
 *     for (size_t i = 0; i < count; i++)
 *         if (hash_batch_find(&batch, hash_batch_field(&batch, i), &item))
 *             hash_batch_remove(&batch);
 *     hash_batch_end(&batch);
 *
 * The result, including the order of the fields, is that of making the changes one by one. Until the end, the entry
 * holds a valid hash that may lack some of them, and only the batch may change it. The other rules are those of hash.h.
 * A batch is large and belongs on the stack. */
#pragma once

#include "core/ds/packed_table.h"
#include "core/value/hash.h"

enum {
    HASH_BATCH_INLINE_ROWS = 256,
    HASH_BATCH_INLINE_BYTES = 8192,
};

/* A row of a listpack, as it will be written. */
struct hash_batch_row {
    unsigned char *at;   /* its field and value, in the listpack or in the batch's `text` */
    uint32_t pair_bytes; /* of these two; 0 if the row was removed */
    uint32_t bytes;      /* with its expiry, if that follows; 0 if the row was moved or removed */
};

/* All members are private. */
struct hash_batch {
    struct entry *entry;
    const struct hash_limits *limits;
    struct value_elements fields;
    struct bytes field; /* the last one found, and where */
    size_t index;
    struct packed_at at;
    bool has_ttls;
    bool is_changed;    /* the rows differ from the listpack */
    bool has_new_names; /* fields were added or removed */
    bool was_shared;

    size_t count;          /* fields of the listpack, after the changes */
    size_t bytes;          /* its size, after the changes */
    unsigned char *unread; /* its first row that is not in `rows` */
    size_t row_count;
    size_t row_cap;
    size_t moves_left;  /* rows that can still be appended */
    size_t moved_count; /* live rows that were appended */
    int64_t moved_expire_ms;
    size_t expire_bytes; /* of `expire`, the element that follows each of them; 0 without TTLs */
    unsigned char expire[16];
    struct hash_batch_row *rows;
    uint8_t *tags; /* of the rows' fields */
    unsigned char *text;
    size_t text_bytes;
    size_t text_cap;
    struct hash_batch_row inline_rows[HASH_BATCH_INLINE_ROWS];
    uint8_t inline_tags[HASH_BATCH_INLINE_ROWS];
    unsigned char inline_text[HASH_BATCH_INLINE_BYTES];
};

/* Borrows all arguments until the end. `e` is NULL for a missing key: then nothing is found, and nothing may be put.
 * `fields` are those that it will visit; fields.at may be NULL if only their number is known. */
void hash_batch_begin(struct hash_batch *batch, struct entry *e, const struct hash_limits *limits,
                      struct value_elements fields);

/* Completes the changes and releases the batch's memory. */
void hash_batch_end(struct hash_batch *batch);

void hash_batch__prefetch(const struct hash_batch *batch, size_t from);

/* Returns the field with this index. Called in ascending order, it prefetches for the following ones. */
static inline struct bytes hash_batch_field(const struct hash_batch *batch, size_t index) {
    /* NOLINTNEXTLINE(clang-analyzer-core.UndefinedBinaryOperatorResult): hash_batch_begin sets it */
    if (index % VALUE_PREFETCH_BATCH == 0 && batch->fields.count > 1)
        hash_batch__prefetch(batch, index);
    return batch->fields.at[index * batch->fields.stride];
}

/* As hash_find. Borrows `field`, and the item's views are valid, until the next call on the batch has returned.
 * `item_out` may be NULL. */
bool hash_batch_find(struct hash_batch *batch, struct bytes field, struct hash_item *item_out);

/* Removes the field that the previous call has found. */
void hash_batch_remove(struct hash_batch *batch);

/* Sets the expiry of the field that the previous call has found (HASH_NO_EXPIRE clears it). The hash must have had TTLs
 * enabled when the batch began. Changing the expiry from one call to the next costs a pass over a listpack. */
void hash_batch_set_expire(struct hash_batch *batch, int64_t expire_ms);

/* As hash_put, with the same cost for a change of the expiry. */
enum hash_result hash_batch_put(struct hash_batch *batch, struct bytes field, struct bytes value,
                                int64_t expire_ms) ATTR_MUST_USE;
