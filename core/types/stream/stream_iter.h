/* stream_iter.h: iterates over a range of stream entries in either direction.
 *
 *     struct stream_iter it;
 *     stream_iter_init(&it, s, start, end, false);
 *     while (stream_iter_next(&it)) {
 *         use(it.id, it.pair_count);
 *         for (size_t i = 0; i < it.pair_count; i++) {
 *             stream_iter_pair(&it, &field, &value);
 *             ...
 *         }
 *     }
 *
 * Deleted entries are skipped, and pairs may be left unread. The iterator owns nothing. Adding or deleting entries
 * invalidates it. */
#pragma once

#include "core/base/num.h"
#include "core/types/stream/stream.h"

struct stream_iter {
    struct stream_id id; /* the current entry */
    size_t pair_count;

    /* Private. */
    struct ordset_iter pos;
    struct stream_id start;
    struct stream_id end;
    bool is_reverse;
    bool is_shared;              /* the entry has the fields of the node's master entry */
    const unsigned char *lp;     /* current node; NULL between nodes */
    const unsigned char *flags;  /* the entry's first element */
    const unsigned char *at;     /* next element of the entry */
    const unsigned char *ahead;  /* where iteration enters the node */
    const unsigned char *fields; /* first field of the master entry */
    const unsigned char *field;  /* the next field of the master entry */
    size_t master_count;         /* the number of fields of the master entry */
    size_t unread;               /* elements of the entry after `at` that were not read yet */
    char field_text[NUM_INT_TEXT_MAX];
    char value_text[NUM_INT_TEXT_MAX];
};

/* Starts an iteration over the inclusive range start..end. Call stream_iter_next for the first entry. */
void stream_iter_init(struct stream_iter *it, const struct stream *s, struct stream_id start,
                      struct stream_id end, bool is_reverse);

/* Advances to the next entry; returns false at the end. */
bool stream_iter_next(struct stream_iter *it);

/* The next pair of the entry; call it at most pair_count times. The field and the value are valid until the next
 * call. */
void stream_iter_pair(struct stream_iter *it, struct bytes *field_out, struct bytes *value_out);
