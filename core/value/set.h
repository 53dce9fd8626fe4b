/* set.h: the set type.
 *
 * There are three encodings, with Redis's thresholds: an intset while all members are integers, a listpack while they
 * are few and short, otherwise a packed table. Only set_compact converts back.
 *
 * The first member TTL turns the object into that of a hash with field TTLs and empty values,
 * and that is never reversed. Such a set is read and shrunk here. Members and TTLs are put
 * into its entry through hash.h.
 *
 * struct set is a handle: the object and its encoding. Get one with set_of and, after modifying it, store it with
 * entry_set_object, because both may have changed.
 *
 * A struct set_member is a string or an integer; "12" and 12 are the same member. Returned members are valid until the
 * set changes. Arguments are copied and must not point into the same set. Only allocating a long member can fail. Not
 * thread-safe. */
#pragma once

#include "core/base/num.h"
#include "core/base/rng.h"
#include "core/ds/listpack.h"
#include "core/ds/packed_table.h"
#include "core/value/hash.h"

/* Listpacks and tables have the numbers that they have in a hash. Only those of the two tables are odd. */
enum set_encoding {
    SET_LISTPACK = HASH_LISTPACK,
    SET_TABLE = HASH_TABLE,
    SET_INTSET,
    SET_LISTPACK_TTL = HASH_LISTPACK_TTL,
    SET_TABLE_TTL = HASH_TABLE_TTL,
};

struct set {
    void *object;
    enum set_encoding encoding;
};

/* The encoding thresholds, and the seed to use after conversion to a table. */
struct set_rules {
    size_t intset_max;         /* set-max-intset-entries */
    size_t listpack_max;       /* set-max-listpack-entries */
    size_t listpack_value_max; /* set-max-listpack-value, in bytes */
    uint64_t seed;             /* see packed_table_new */
};

struct set_member {
    struct bytes text; /* ptr is NULL for an integer */
    int64_t number;
};

enum set_added {
    SET_ADDED,
    SET_PRESENT,
    SET_NO_MEMORY, /* nothing changed */
};

/* An iterator; initialise it with zeros, except for live_from_ms. */
struct set_iter {
    int64_t live_from_ms;    /* members that expire before this Unix time are skipped */
    const unsigned char *lp; /* next listpack element */
    size_t index;            /* members passed so far */
    struct packed_at at;
};

struct set_visitor {
    /* `expire_ms` is the member's expiry, or HASH_NO_EXPIRE. */
    void (*visit)(const struct set_member *member, int64_t expire_ms, void *ctx);
    void *ctx;
};

/* The value_ops of sets. */
extern const struct value_ops set_value_ops;

/* ---- members ---- */

static inline struct set_member set_member_text(struct bytes text) {
    return (struct set_member){{text.ptr == NULL ? "" : text.ptr, text.len}, 0};
}

static inline struct set_member set_member_number(int64_t number) {
    return (struct set_member){BYTES_NONE, number};
}

/* The member as a string. An integer is formatted into `scratch`. */
struct bytes set_member_bytes(const struct set_member *member, char scratch[NUM_INT_TEXT_MAX]);

/* True if the member is an integer or parses as one. */
bool set_member_is_number(const struct set_member *member, int64_t *number_out);

/* ---- creating and freeing ---- */

/* Creates an empty set, choosing the encoding from the first member and the expected member count. */
struct set set_new(const struct set_member *first, size_t members, const struct set_rules *rules);

/* A handle to the entry's set, which the entry still owns. */
struct set set_of(const struct entry *e);

/* Frees the set. */
void set_free(struct set set);

/* ---- reading ---- */

size_t set_count(struct set set);

/* True if the set uses a TTL encoding, even if no member has a TTL any more. */
static inline bool set_has_ttls(struct set set) {
    return UNLIKELY(((unsigned)set.encoding & VALUE_ENCODING_TTL) != 0);
}

static inline bool set_is_table(struct set set) {
    static_assert(SET_LISTPACK == 0 && SET_TABLE == 1, "one bit marks a table");
    return (set.encoding & SET_TABLE) != 0;
}

/* True if the set has the member, expired or not. `finder` speeds up many lookups in one listpack, and may be NULL. A
 * finder stays valid while members are only added to the set. */
bool set_has_with(struct set set, const struct set_member *member, struct listpack_finder *finder);

static inline bool set_has(struct set set, const struct set_member *member) {
    return set_has_with(set, member, NULL);
}

/* Like set_has_with, for a set with TTLs. *expire_ms_out is the member's expiry, or else HASH_NO_EXPIRE. */
bool set_find_expire(struct set set, const struct set_member *member, struct listpack_finder *finder,
                     int64_t *expire_ms_out);

/* False if a member with this expiry, which may be HASH_NO_EXPIRE, expires before `live_from_ms`. */
static inline bool set_is_live(int64_t expire_ms, int64_t live_from_ms) {
    return expire_ms == HASH_NO_EXPIRE || expire_ms >= live_from_ms;
}

/* Like set_has_with, but false for a member that expires before `live_from_ms`. */
static inline bool set_has_live(struct set set, const struct set_member *member,
                                struct listpack_finder *finder, int64_t live_from_ms) {
    int64_t expire_ms;
    if (!set_has_ttls(set))
        return set_has_with(set, member, finder);
    return set_find_expire(set, member, finder, &expire_ms) && set_is_live(expire_ms, live_from_ms);
}

/* Call before looking up the nth of `members`. Prefetches for the lookups that follow (value_prefetch_ahead). */
static inline void set_prefetch_ahead(struct set set, struct value_elements members, size_t nth) {
    value_prefetch_ahead(&set_value_ops, set.object, (uint8_t)set.encoding, members, nth);
}

/* A uniformly random member. The set must not be empty. */
struct set_member set_random(struct set set, struct rng *rng);

/* The next member; returns false at the end. The set must not change meanwhile. */
bool set_next(struct set set, struct set_iter *iter, struct set_member *member_out);

/* One step of a scan, as packed_table_scan. Smaller encodings are visited whole in the first step. */
uint64_t set_scan(struct set set, uint64_t cursor, struct set_visitor visitor);

/* ---- modifying ---- */

/* Adds a member to a set without TTLs, and converts the set if it outgrows its encoding. `finder` is that of
 * set_has_with, or NULL. */
enum set_added set_add_with(struct set *set, const struct set_member *member, const struct set_rules *rules,
                            struct listpack_finder *finder) ATTR_MUST_USE;

ATTR_MUST_USE static inline enum set_added set_add(struct set *set, const struct set_member *member,
                                                   const struct set_rules *rules) {
    return set_add_with(set, member, rules, NULL);
}

/* Removes a member. Returns false if it was not present. */
bool set_remove(struct set *set, const struct set_member *member);

/* Removes those of the members that are present, and returns their number. */
size_t set_remove_all(struct set *set, const struct bytes *members, size_t count);

/* Converts to a table in advance if `members` exceeds the current encoding's limit. */
void set_reserve(struct set *set, size_t members, const struct set_rules *rules);

/* For a fully built result: converts to an intset if possible, or releases a listpack's spare capacity. */
void set_compact(struct set *set, const struct set_rules *rules);

/* ---- TTLs ---- */

/* The limits to pass to hash.h for a set with TTLs. */
static inline struct hash_limits set_ttl_limits(const struct set_rules *rules) {
    return (struct hash_limits){rules->listpack_max, rules->listpack_value_max, rules->seed, NULL};
}

/* Creates an entry with an empty set in a TTL encoding. */
struct entry *set_new_ttl_entry(struct bytes key);

/* Switches the entry's set to a TTL encoding, unless it has one. O(1) for a table. */
void set_enable_ttls(struct entry *e, const struct hash_limits *limits);

/* ---- validation ---- */

/* Asserts all invariants. */
void set_check(struct set set);
