/* frozen_entry.h: a large value as it was at one moment, while commands keep changing it.
 *
 * A snapshot cannot serialize a set of ten million members before it lets an SADD run. It *freezes* the value instead,
 * and reads it in steps. Commands then copy each block before they first change it (core/ds/cow.h).
 *
 * Freezing takes constant time. Afterwards the original may be modified, renamed, passed to another thread or freed.
 * Only one thread at a time may use a struct frozen_entry. */
#pragma once

#include "core/base/budget.h"
#include "core/ds/cow.h"
#include "core/value/entry.h"

struct frozen_entry {
    /* A shallow copy of the entry, with a copy of the object's top-level block. The key, expiry, encoding and counts
     * can be read as usual. The elements must be read through `cow`. */
    struct entry *entry;
    struct cow *cow;
    void *object; /* the original object; NULL for a string */
};

/* Freezes the value of `e`. Returns false, doing nothing, if the value is frozen already or has no copy-on-write slot,
 * as with an inline string, a listpack or an intset. Memory that is kept only for the reader counts in `account` until
 * frozen_entry_finish. */
bool frozen_entry_begin(struct frozen_entry *frozen, const struct entry *e,
                        struct cow_account *account) ATTR_MUST_USE;

/* Ends reading, so that commands stop copying blocks. Call frozen_entry_free_step afterwards. */
void frozen_entry_finish(struct frozen_entry *frozen);

/* Frees what was kept for the reader, until the budget ends. Returns true when done. Call frozen_entry_finish first. */
bool frozen_entry_free_step(struct frozen_entry *frozen, struct budget *budget);
