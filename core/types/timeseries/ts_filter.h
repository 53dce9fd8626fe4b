/* ts_filter.h: selects series by their labels.
 *
 *   name=value  name=(a,b)     the label has one of these values
 *   name!=value name!=(a,b)    it has none of them, or is absent
 *   name=       name!=         it is absent; it is present
 *
 * Each of these is a *matcher*, and a series must satisfy all matchers of a filter. At least one must be of the first
 * kind, which finds the candidates in the keyspace's index of labels. A filter borrows its arguments. */
#pragma once

#include "core/base/budget.h"
#include "core/base/dynarray.h"
#include "core/keyspace/keyspace.h"
#include "core/keyspace/term_index.h"
#include "core/resp/reply_err.h"
#include "core/types/timeseries/ts_labels.h"

enum { TS_FILTER_MATCHERS_MAX = 1024 };

/* Initially all zero. */
struct ts_filter {
    struct DYNARRAY(struct ts_matcher) matchers;
    struct DYNARRAY(struct bytes) values;
};

/* Returns the error, or NULL. Call ts_filter_deinit in either case. */
const struct reply_err *ts_filter_parse(struct ts_filter *filter, const struct bytes *args,
                                        size_t count) ATTR_MUST_USE;
void ts_filter_deinit(struct ts_filter *filter);

/* True if the entry is a series whose labels match. Charges the budget, but does not pause. */
bool ts_filter_matches(const struct ts_filter *filter, const struct entry *e, struct budget *budget);

/* Where a search has paused. It stays safe when keys change, because it never follows its pointers. All zero is the
 * start. Fields are private. */
struct ts_filter_cursor {
    const struct keyspace *ks; /* the keyspace being searched; only compared */
    size_t matcher;            /* the matcher that yields the candidates */
    size_t value;              /* the value of that matcher whose keys are being walked */
    struct term_index_cursor term;
};

void ts_filter_cursor_deinit(struct ts_filter_cursor *cursor);

struct ts_filter_walk {
    /* The keyspace to search, or NULL. If it differs from that of the last step, the search starts again. */
    const struct keyspace *ks;
    uint64_t seed; /* the seed of the keyspace's hashes */
    /* Gets each matching entry, which may have expired. Must not add or delete keys. False pauses the search. */
    bool (*visit)(void *ctx, const struct entry *e);
    void *ctx;
};

/* Searches until the budget ends or `visit` returns false. Returns true if neither has happened and the search is done.
 * The keys may change between steps. A series whose labels stay the same is then visited at least once. */
bool ts_filter_step(const struct ts_filter *filter, struct ts_filter_cursor *cursor,
                    const struct ts_filter_walk *walk, struct budget *budget);
