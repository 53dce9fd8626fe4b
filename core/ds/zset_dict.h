/* zset_dict.h: the hash table that finds the members of a large sorted set by name.
 *
 * Each slot is one word: a member's address and 16 bits of its hash. The dict does not own the members. Every `hash`
 * argument is zset_dict_hash of the name. Not thread-safe.
 *
 * Scans run in hash order, so a member present throughout a scan is returned exactly once, even across resizes. */
#pragma once

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/ds/zset_member.h"

struct zset_dict_subtable;

struct zset_dict {
    /* 2^depth pointers; a subtable of depth d appears 2^(depth - d) times. */
    struct zset_dict_subtable **directory;
    size_t directory_len; /* 2^depth; less only while it is being freed */
    size_t count;
    size_t bytes; /* the total size of the directory and the subtables */
    uint64_t seed;
    struct undo_buffer *undo; /* set by the caller around a change that must be recorded; else NULL */
    unsigned depth;
};

struct zset_dict_visitor {
    void (*visit)(void *ctx, struct zset_member *e);
    void *ctx;
};

void zset_dict_init(struct zset_dict *dict, uint64_t seed);
void zset_dict_deinit(struct zset_dict *dict);

static inline uint64_t zset_dict_hash(const struct zset_dict *dict, struct bytes name) {
    return keyhash_hash(name, dict->seed);
}

/* The member with this name, or NULL. */
struct zset_member *zset_dict_find(const struct zset_dict *dict, struct bytes name, uint64_t hash);

/* Prefetches for a lookup: stage 0 the subtable header, 1 the slots, 2 the member. Run each stage over a batch of
 * lookups so that their cache misses overlap. */
void zset_dict_prefetch(const struct zset_dict *dict, uint64_t hash, unsigned stage);

/* Sizes a dict that has never had a member for `count` of them, which saves growing it in steps. */
void zset_dict_reserve(struct zset_dict *dict, size_t count);

/* Adds a member that is not present. */
void zset_dict_add(struct zset_dict *dict, struct zset_member *e, uint64_t hash);

/* Removes a member, which must be present, without freeing it. */
void zset_dict_remove(struct zset_dict *dict, const struct zset_member *e, uint64_t hash);

/* Visits about `count` (at least 1) members and returns the next cursor, 0 at the end. Start with 0. A cursor is the
 * next hash with its bits reversed, so it is about as large as the dict. The visitor must not modify the dict. */
uint64_t zset_dict_scan(const struct zset_dict *dict, uint64_t cursor, size_t count,
                        struct zset_dict_visitor visitor);

/* Frees subtables until the budget ends. Returns true when done; until then no other operation is allowed. */
bool zset_dict_free_step(struct zset_dict *dict, struct budget *budget);

/* Updates the slot of a member that has moved from `from` to `to`. Does not read `from`, which may have been freed. */
void zset_dict_replace(struct zset_dict *dict, const struct zset_member *from, struct zset_member *to);

/* Passes blocks to mem_defrag until its budget ends; true when done. Start with *cursor = 0; any value is safe.
 * Does not move the members. */
bool zset_dict_defrag(struct zset_dict *dict, uint64_t *cursor, struct mem_defrag *defrag);

/* Asserts all invariants. */
void zset_dict_check(const struct zset_dict *dict);
