/* reply_err.h: the fixed error replies, one per row of reply_err.def or of a data type's errors.def.
 *
 * They match Redis byte for byte, because client libraries and test suites compare them.
 *
 * REPLY_ERR_SYNTAX and the others are constants that convert to `const struct reply_err *`. They have no numbers, so a
 * table can grow without changing the others. A file that uses the errors of a data type includes that type's
 * errors.def after this header, which declares them. */
#pragma once

#include "core/base/bytes.h"

struct reply_err {
    struct bytes text;
};

/* These stay defined for the tables of the data types. */
#define REPLY_ERR_ROW(name, text) extern const struct reply_err REPLY_ERR_##name[1];
#define REPLY_ERR_CODE(code)
#include "core/resp/reply_err.def"

/* The whole text with its error code, without the leading '-' and without CR LF. */
static inline struct bytes reply_err_text(const struct reply_err *e) {
    return e->text;
}
