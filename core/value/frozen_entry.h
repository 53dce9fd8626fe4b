/* frozen_entry.h: a large value as it was at one moment, while commands keep changing it (core/ds/cow.h).
 *
 * Freezing takes constant time. Afterwards the original may be modified, renamed, passed to another thread or freed.
 * Thread: one at a time. */
#pragma once

#include "core/base/budget.h"
#include "core/ds/cow.h"
#include "core/value/entry.h"

struct frozen_entry {
    /* A shallow copy, with a copy of the object's own block: the key, expiry, encoding and counts can be read as usual,
     * the elements only through `cow`. */
    struct entry *entry;
    struct cow *cow;
    void *object; /* the original; NULL for a string */
};

/* Returns false, doing nothing, if the value is inline, a single listpack or intset, or frozen already. The
 * memory that is kept only for the reader counts in `account` until frozen_entry_finish. */
bool frozen_entry_begin(struct frozen_entry *frozen, const struct entry *e,
                        struct cow_account *account) ATTR_MUST_USE;

/* Ends reading. */
void frozen_entry_finish(struct frozen_entry *frozen);

/* After frozen_entry_finish: frees allocations until the budget ends. Returns true when done. */
bool frozen_entry_free_step(struct frozen_entry *frozen, struct budget *budget);
