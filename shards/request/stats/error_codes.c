/* error_codes.c: a linear search, because errors are rare and a table usually has a few entries.
 *
 *   I1  A foreign code is added only if all own codes and the overflow entry would still fit after it. */
#include "shards/request/stats/error_codes.h"

#include "core/resp/reply_err.h"

#define OVERFLOW_CODE "ERRORSTATS_OVERFLOW"

/* clang-format off */
static const char *const own_codes[] = {
    "ASK", "BUSY", "BUSYKEY", "CLUSTERDOWN", "CROSSSLOT", "DENIED", "ERR",
    "EXECABORT", "INPROG", "INVALIDOBJ", "IOERR", "LOADING", "MASTERDOWN", "MISCONF", "MOVED", "NOAUTH",
    "NOGOODSLAVE", "NOMASTERLINK", "NOPERM", "NOPROTO", "NOQUORUM", "NOREPLICAS", "NOSCRIPT", "NOTBUSY",
    "NOTREADY", "OOM", "READONLY", "REDIRECT", "TRYAGAIN", "UNBLOCKED", "UNCONFIRMED", "UNKILLABLE", "WRONGPASS",
    "WRONGTYPE",
#undef REPLY_ERR_ROW
#undef REPLY_ERR_CODE
#define REPLY_ERR_ROW(name, text)
#define REPLY_ERR_CODE(code) code,
#include "core/resp/reply_err.def"
#include "types_errors.inc"
};
/* clang-format on */

bool error_codes_is_own(struct bytes code) {
    for (size_t i = 0; i < COUNT_OF(own_codes); i++)
        if (bytes_equal(code, bytes_cstr(own_codes[i])))
            return true;
    return false;
}

static unsigned find(const struct error_stats *errors, unsigned count, struct bytes code) {
    unsigned i = 0;
    while (i < count && !bytes_equal(bytes_cstr(errors[i].code), code))
        i++;
    return i;
}

unsigned error_codes_find_or_add(struct error_stats *errors, unsigned *count, struct bytes code) {
    unsigned i = find(errors, *count, code);
    if (i == *count && *count + COUNT_OF(own_codes) + 1 >= STATS_ERRORS_MAX && !error_codes_is_own(code)) {
        code = BYTES_LIT(OVERFLOW_CODE); /* I1 */
        i = find(errors, *count, code);
    }
    dcheck(i < STATS_ERRORS_MAX); /* I1 */
    if (i == *count)
        memcpy(errors[(*count)++].code, code.ptr, code.len);
    return i;
}

#undef OVERFLOW_CODE
