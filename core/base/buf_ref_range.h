/* buf_ref_range.h: access to single references of a buffer (buf_ref.h), for code that sends or receives them apart from
 * the text. buf_ref.c implements it. */
#pragma once

#include "core/base/buf_ref.h"

/* Consecutive references, by ascending offset. It is empty if `first` equals `end`. */
struct buf_ref_range {
    const struct buf_ref *first, *end;
};

/* The references of a span. Any change of its buffer invalidates the result. O(log n). */
struct buf_ref_range buf_ref_range_of(struct buf_span span);

/* Adds a reference before existing text, and takes its blob. It must follow all other references of the buffer. */
void buf_ref_insert(struct buf *b, struct buf_ref ref);

/* Like buf_consume, for a buffer that may have references. */
void buf_ref_consume(struct buf *b, size_t count);
