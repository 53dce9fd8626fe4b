/* rdb_absent.c: the table of absent types. Source of the layouts: RedisShake's readers.
 *
 * load-error-behavior applies to files and to a replica. A client's RESTORE of such a value always fails. */
#include "core/rdb/rdb_absent.h"

#include "core/base/attr.h"
#include "core/rdb/rdb_format.h"

static const struct rdb_absent_type absent_types[] = {
    {RDB_PATH_HASH, "(s(ss))", "is a path hash, a type that Basalt lacks"},
    {RDB_GCRA, "l", "is a GCRA rate limiter, a type that Basalt lacks"},
};

const struct rdb_absent_type *rdb_absent_find(unsigned type) {
    for (size_t i = 0; i < COUNT_OF(absent_types); i++)
        if (absent_types[i].type == type)
            return &absent_types[i];
    return NULL;
}
