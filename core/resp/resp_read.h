/* resp_read.h: finds reply boundaries in RESP2 and RESP3 data, without decoding or allocating.
 *
 * Used to merge partial replies from several shards (MGET) and to split reply streams in tests. */
#pragma once

#include "core/base/bytes.h"

/* Returned by resp_reply_skip for malformed input. */
#define RESP_REPLY_BROKEN SIZE_MAX

/* Size in bytes of the first reply in `data`, including nested values and leading attributes. Returns 0 if it is
 * incomplete and RESP_REPLY_BROKEN if it is malformed. Streamed RESP3 types ("$?", "*?"), which Redis never sends,
 * count as malformed. O(bytes), no recursion. */
size_t resp_reply_skip(struct bytes data) ATTR_PURE;

/* True if the reply at the front of `data` is an error ('-' or '!'). */
static inline bool resp_reply_is_error(struct bytes data) {
    return data.len != 0 && (data.ptr[0] == '-' || data.ptr[0] == '!');
}
