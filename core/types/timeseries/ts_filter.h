/* ts_filter.h: selects series by their labels.
 *
 *   name=value  name=(a,b)     the label has one of these values
 *   name!=value name!=(a,b)    it has none of them, or is absent
 *   name=       name!=         it is absent; it is present
 *
 * A filter needs a matcher of the first kind, which finds the candidates in the index. It borrows its arguments. */
#pragma once

#include "core/base/buf.h"
#include "core/keyspace/keyspace.h"
#include "core/resp/reply_err.h"
#include "core/types/timeseries/ts_labels.h"

enum { TS_FILTER_MATCHERS_MAX = 1024 };

/* Initially all zero. */
struct ts_filter {
    struct buf matchers;
    struct buf values;
};

/* Returns the error, or REPLY_ERR_COUNT. Call ts_filter_deinit in either case. */
enum reply_err ts_filter_parse(struct ts_filter *filter, const struct bytes *args,
                               size_t count) ATTR_MUST_USE;
void ts_filter_deinit(struct ts_filter *filter);

/* Appends the matching entries of a keyspace, which may be NULL, to an array of pointers. They may have expired.
 * `seed` is the keyspace's. */
void ts_filter_find(const struct ts_filter *filter, const struct keyspace *ks, uint64_t seed,
                    struct buf *entries);
