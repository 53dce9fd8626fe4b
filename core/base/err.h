/* err.h: error codes for failures outside the program: disk, memory, a peer.
 *
 * Errors sent to clients are in core/resp/reply_err.def. Bugs are caught by must(). */
#pragma once

#include "core/base/attr.h"

enum err {
#define ERR_ROW(name, errno_value, text, remedy) ERR_##name,
#include "core/base/err.def"
#undef ERR_ROW
    ERR_COUNT
};

/* A short text for a log line; never NULL. */
const char *err_text(enum err e);

/* err_text, followed by advice for the operator if there is any: "No space left on device; free some space". The advice
 * assumes that the message has already named the path. */
const char *err_explain(enum err e);

/* err_explain for an errno value. Returns strerror's text if err.def has no advice for that value. */
const char *err_explain_errno(int errno_value);

/* Maps an errno value to the closest error code; 0 maps to ERR_OK. */
enum err err_from_errno(int errno_value);

/* Maps an error code other than ERR_OK to its errno value, or to EIO if it has none. */
int err_to_errno(enum err e);
