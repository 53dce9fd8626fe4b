/* zset_dict.h: finds the elements of a ranking by name.
 *
 * A hash table of words: an element's address and 16 bits of its name's hash. It owns its table, not the elements.
 * Thread: the owner's. Every function that takes a hash takes zset_dict_hash of the name.
 *
 * Scanning goes in order of hashes, so a cursor is a place in that order: an element that is there all the time is
 * given exactly once, whatever is added, removed, and grown meanwhile. */
#pragma once

#include "core/base/keyhash.h"
#include "core/ds/zset_member.h"

struct zset_dict_segment;

struct zset_dict {
    struct zset_dict_segment *
        *directory;       /* 2^depth references; a segment of depth d stands there 2^(depth - d) times */
    size_t directory_len; /* 2^depth; less only while it is being freed */
    size_t count;
    size_t bytes; /* of the directory and the segments */
    uint64_t seed;
    unsigned depth;
};

struct zset_dict_visitor {
    void (*visit)(void *ctx, struct zset_member *e);
    void *ctx;
};

void zset_dict_init(struct zset_dict *ix, uint64_t seed);
void zset_dict_deinit(struct zset_dict *ix);

static inline uint64_t zset_dict_hash(const struct zset_dict *ix, struct bytes name) {
    return keyhash_hash(name, ix->seed);
}

/* The element with this name, or NULL. */
struct zset_member *zset_dict_find(const struct zset_dict *ix, struct bytes name, uint64_t hash);

/* Starts loading what that search will read, without waiting: the segment (stage 0), the words (1), and the element
 * (2), each a while after the one before. For many searches at once, whose waits for memory then overlap. */
void zset_dict_prefetch(const struct zset_dict *ix, uint64_t hash, unsigned stage);

/* Adds an element whose name is not there yet. */
void zset_dict_add(struct zset_dict *ix, struct zset_member *e, uint64_t hash);

/* Removes an element that is there. */
void zset_dict_remove(struct zset_dict *ix, const struct zset_member *e, uint64_t hash);

/* Visits about `count` elements from `cursor` on (0: the beginning); gives the cursor to go on with, 0 at the end.
 * Cursors are below 2^48. The visitor must not change the index. */
uint64_t zset_dict_scan(const struct zset_dict *ix, uint64_t cursor, size_t count,
                        struct zset_dict_visitor visitor);

/* Frees about `segments_max` segments; true when the table is gone. Nothing else may be done with it in between. */
bool zset_dict_free_step(struct zset_dict *ix, size_t segments_max);

/* Verifies every invariant; a bug if one is broken. */
void zset_dict_check(const struct zset_dict *ix);

/* Prints the segments and their sizes to stderr. */
void zset_dict_dump(const struct zset_dict *ix);
