/* bytes_prefix.h: tests the start of a byte string. Thread: any. */
#pragma once

#include "core/base/bytes.h"

/* True if `text` begins with `prefix`, which may be empty. */
static inline bool bytes_has_prefix(struct bytes text, struct bytes prefix) {
    return text.len >= prefix.len && bytes_equal(bytes_of(text.ptr, prefix.len), prefix);
}
