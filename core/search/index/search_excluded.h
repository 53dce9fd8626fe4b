/* search_excluded.h: the hashes that an index has left out, but may have to take in when one of their fields expires.
 *
 * The field may be invalid, too large, or the reason why the FILTER rejects the hash. It is deleted only some time
 * after its expiry, and a query in between must already find the hash. To make an empty set, zero it and set
 * `keys.bytes`. Not thread-safe. */
#pragma once

#include "core/base/bytes.h"
#include "core/search/index/search_table.h"

struct search_excluded {
    struct search_table keys;
    struct search_postings due; /* pairs of an expiry time in ms and a number in `keys` */
};

/* Copies a key that is not in the set. Does nothing if `due_ms` is INT64_MAX. */
void search_excluded_add(struct search_excluded *set, struct bytes key, uint64_t hash, int64_t due_ms);

/* Removes a key if it is in the set. */
void search_excluded_remove(struct search_excluded *set, struct bytes key, uint64_t hash);

/* Finds a key whose time has come, and borrows it until the set changes. Returns false if there is none. */
bool search_excluded_find_due(const struct search_excluded *set, int64_t now_ms, struct bytes *key_out);

/* Removes keys, and returns true when none is left. An empty set owns no memory. */
bool search_excluded_clear_step(struct search_excluded *set, struct budget *budget);

/* Asserts the invariants of the set, and returns its allocated bytes. */
size_t search_excluded_check(const struct search_excluded *set);
