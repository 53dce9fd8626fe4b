/* hash_batch.h: many lookups and changes in one hash, at the cost of one pass over it.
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

/* One row of the listpack (a field, its value and perhaps its expiry), as the batch will write it. */
struct hash_batch_row {
    unsigned char *at;   /* the row's field and value, in the listpack or in hash_batch.text */
    uint32_t pair_bytes; /* size of the field and value; 0 if the row was removed */
    uint32_t bytes;      /* pair_bytes plus the expiry element, if any; 0 if the row was moved or removed */
};

/* All members are private. hash_batch.c explains the index of rows and what a *moved* row is. */
struct hash_batch {
    struct entry *entry;
    const struct hash_limits *limits;
    struct value_elements fields;
    struct bytes field;  /* the field that hash_batch_find was last given */
    size_t index;        /* small hash: the position of `field` in `rows` */
    struct packed_at at; /* table: the position of `field` */
    bool has_ttls;
    bool is_changed;    /* the rows differ from the listpack */
    bool has_new_names; /* fields were added or removed */
    bool was_shared;    /* the batch has turned a shared hash into a listpack */

    size_t count;          /* fields of the listpack, after the changes */
    size_t bytes;          /* size of the listpack, after the changes */
    unsigned char *unread; /* the first row of the listpack that is not yet in `rows` */
    size_t row_count;
    size_t row_cap;
    size_t moves_left;        /* rows that can still be appended */
    size_t moved_count;       /* live rows that were appended */
    int64_t moved_expire_ms;  /* the expiry of all moved rows */
    size_t expire_bytes;      /* size of `expire`; 0 without TTLs */
    unsigned char expire[16]; /* moved_expire_ms as a listpack element */
    struct hash_batch_row *rows;
    uint8_t *tags;       /* a one-byte hash of each row's field */
    unsigned char *text; /* new and changed rows, encoded as listpack elements */
    size_t text_bytes;
    size_t text_cap;
    struct hash_batch_row inline_rows[HASH_BATCH_INLINE_ROWS];
    uint8_t inline_tags[HASH_BATCH_INLINE_ROWS];
    unsigned char inline_text[HASH_BATCH_INLINE_BYTES];
};

/* Starts a batch, which borrows all arguments until hash_batch_end. `e` is NULL for a missing key: then nothing is
 * found, and nothing may be put. `fields` are the fields that the caller will look up or put. fields.at may be NULL if
 * only their number is known. */
void hash_batch_begin(struct hash_batch *batch, struct entry *e, const struct hash_limits *limits,
                      struct value_elements fields);

/* Continues a batch that began without an entry, on `e`. */
void hash_batch_attach(struct hash_batch *batch, struct entry *e);

/* Completes the changes and releases the batch's memory. */
void hash_batch_end(struct hash_batch *batch);

void hash_batch__prefetch(const struct hash_batch *batch, size_t from);

/* Returns the field with this index among those given to hash_batch_begin. If the caller asks in ascending order, the
 * lookups of the following fields are prefetched. */
static inline struct bytes hash_batch_field(const struct hash_batch *batch, size_t index) {
    /* NOLINTNEXTLINE(clang-analyzer-core.UndefinedBinaryOperatorResult): hash_batch_begin sets it */
    if (index % VALUE_PREFETCH_BATCH == 0 && batch->fields.count > 1)
        hash_batch__prefetch(batch, index);
    return batch->fields.at[index * batch->fields.stride];
}

/* Looks up a field as hash_find does. `item_out` may be NULL. The batch borrows `field`, and the item's views stay
 * valid, until the next call on the batch has returned. */
bool hash_batch_find(struct hash_batch *batch, struct bytes field, struct hash_item *item_out);

/* Removes the field that the preceding hash_batch_find has found. */
void hash_batch_remove(struct hash_batch *batch);

/* Sets the expiry of the field that the preceding hash_batch_find has found. HASH_NO_EXPIRE clears it. The hash must
 * have had TTLs enabled when the batch began. In a listpack, each call with another expiry than the previous call costs
 * a pass over the hash. */
void hash_batch_set_expire(struct hash_batch *batch, int64_t expire_ms);

/* Sets a field as hash_put does. In a listpack, each call with another expiry than the previous call can cost a pass
 * over the hash. */
enum hash_result hash_batch_put(struct hash_batch *batch, struct bytes field, struct bytes value,
                                int64_t expire_ms) ATTR_MUST_USE;
