/* reply_err.h: the fixed error replies, one per row of reply_err.def.
 *
 * They match Redis byte for byte, because client libraries and test suites compare them. */
#pragma once

#include "core/base/bytes.h"

enum reply_err {
#define REPLY_ERR_ROW(name, text) REPLY_ERR_##name,
#include "core/resp/reply_err.def"
    REPLY_ERR_COUNT
};

/* The whole text with its error code, without the leading '-' and without CR LF. */
struct bytes reply_err_text(enum reply_err e) ATTR_PURE;
