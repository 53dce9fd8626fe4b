/* stream_node.h: a stream node: entries in a listpack, in Redis's format (see stream_node.c).
 *
 * Mutating functions may reallocate the listpack and return the new pointer; they invalidate pointers into it. Not
 * thread-safe. */
#pragma once

#include "core/ds/listpack.h"
#include "core/types/stream/stream_id.h"

/* The decoded master entry at the start of a node. */
struct stream_node_head {
    size_t live;
    size_t deleted;
    size_t field_count;          /* the number of field names in the master entry */
    const unsigned char *fields; /* the first field name, or the element after the count if there is none */
};

/* A decoded entry. */
struct stream_node_entry {
    struct stream_id id;
    bool is_deleted;
    bool is_shared; /* same fields as the master entry, so the body has only values */
    size_t pair_count;
    size_t body_count;          /* body elements, excluding the trailing count */
    const unsigned char *flags; /* the entry's first element */
    const unsigned char *body;  /* first field or value, or the count when there are no pairs */
};

void stream_node_head(const unsigned char *lp, struct stream_node_head *head_out);

/* Where the first entry begins; NULL if there is none. */
const unsigned char *stream_node_first(const unsigned char *lp, const struct stream_node_head *head);

/* Reads the entry that begins at `flags`. */
void stream_node_entry(const unsigned char *lp, const struct stream_node_head *head, struct stream_id first,
                       const unsigned char *flags, struct stream_node_entry *entry_out);

/* Where the entry after this one begins; NULL at the end. */
const unsigned char *stream_node_next(const unsigned char *lp, const struct stream_node_entry *entry);

/* The start of the entry whose trailing count is at `count`; NULL for the master entry. */
const unsigned char *stream_node_begin(const unsigned char *lp, const unsigned char *count);

/* Returns a node whose master entry has the fields of these pairs, and no other entry yet. */
unsigned char *stream_node_new(const struct bytes *pairs, size_t pair_count);

/* Adds an entry. `first` is the node's ID, the first entry's. */
unsigned char *stream_node_append(unsigned char *lp, struct stream_id first, struct stream_id id,
                                  const struct bytes *pairs, size_t pair_count) ATTR_MUST_USE;

/* Marks the entry that begins at *flags as deleted; *flags then points to that element in the new listpack. The caller
 * updates the counters. */
unsigned char *stream_node_mark_deleted(unsigned char *lp, unsigned char **flags) ATTR_MUST_USE;

/* Writes the counters of the master entry. */
unsigned char *stream_node_set_counts(unsigned char *lp, size_t live, size_t deleted) ATTR_MUST_USE;

/* Gives a copy without tombstones. The first entry stays even if it is a tombstone, because its ID is the node's ID. */
unsigned char *stream_node_compact(const unsigned char *lp) ATTR_MUST_USE;

/* stream_node.c also defines stream_node_is_valid (stream.h). */
