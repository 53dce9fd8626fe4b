/* reply_err.c: the texts of all fixed error replies, including those of the data types. */
#include "core/resp/reply_err.h"

#undef REPLY_ERR_ROW
#define REPLY_ERR_ROW(name, text) const struct reply_err REPLY_ERR_##name[1] = {{{(text), sizeof(text) - 1}}};
#include "core/resp/reply_err.def"
#include "types_errors.inc"
