/* keyspace_internal.h: the definition of struct keyspace. Private to core/keyspace. */
#pragma once

#include "core/keyspace/directory.h"
#include "core/keyspace/keyspace.h"
#include "core/keyspace/keyspace_snapshot.h"
#include "core/keyspace/length_counts.h"
#include "core/keyspace/prefetch_cache.h"
#include "core/keyspace/size_index.h"
#include "core/keyspace/slot_index.h"
#include "core/keyspace/slot_map.h"

struct keyspace {
    struct directory directory;
    struct subtable_env env;
    size_t count;                   /* entries */
    size_t expiring;                /* entries whose key has a TTL */
    keyspace_time_sum deadline_sum; /* of the entries in `expiring` and lent.expiring */
    struct keyspace_totals *totals; /* never NULL */
    size_t subexpiring;             /* hashes and sets with field TTLs */
    size_t with_records;            /* values with timed records */
    size_t bytes;                   /* the sum of entry_bytes */
    struct slot_index *slot_index;  /* NULL without has_slot_index */
    struct slot_map *slot_bytes;    /* `bytes` by slot; NULL without has_slot_bytes */
    struct lazyfree *lazyfree;      /* not owned; may be NULL */
    struct entry *partly_freed;     /* large entry partly freed by keyspace_clear_step */
    /* The size of partly_freed, which stays in `bytes` until all is freed. */
    size_t partly_freed_bytes;
    uint64_t clear_hash;                      /* cursor of keyspace_clear_step */
    uint64_t expire_hash;                     /* cursor of active expiry */
    const struct keyspace_snapshot *snapshot; /* active snapshot, or NULL */
    uint8_t snapshot_bit;                     /* the bit value of entries that need no saving */
    bool has_readers;                         /* there is a snapshot or a listing */
    bool is_classified;                       /* keyspace_tier.c learns of every change */
    bool owns_totals;                         /* the keyspace is part of no other totals */
    struct prefetch_cache *prefetched;        /* never NULL; see keyspace_prefetch__drop_cache */
    struct length_counts length_counts;
    struct term_index *terms; /* NULL while it would be empty */
    struct keyspace_link_observer links;
    struct expire_schedule *schedule;       /* not owned; may be NULL */
    int scheduled_db;                       /* this keyspace's database number in `schedule` */
    struct link emptied_link;               /* on totals->emptied */
    struct keyspace_tier *tier;             /* not owned; may be NULL */
    size_t stubs;                           /* see struct keyspace_totals; 0 without `tier` */
    size_t flash_bytes;                     /* see keyspace_totals */
    struct keyspace_compressor *compressor; /* not owned; may be NULL */
    struct size_index *sizes;               /* NULL until an entry is counted in a class */
    size_t blessed, blessed_expiring;       /* see struct keyspace_totals */
    struct keyspace_lent lent;
    struct link listings; /* struct keyspace_listing */
};

/* Records that a count, size or expiry time of the keyspace has changed. */
static inline void keyspace__note_change(struct keyspace *ks) {
    ks->totals->changed_dbs |= keyspace_db_bit(ks->scheduled_db);
}

/* Accounts for an entry whose entry_length_bin has changed. */
static inline void keyspace__move_length(struct keyspace *ks, unsigned from, unsigned to) {
    if (from == to)
        return;
    keyspace__note_change(ks);
    length_counts_remove(&ks->length_counts, from);
    length_counts_add(&ks->length_counts, to);
}

/* Frees the keyspace's prefetch cache, if it has one, and points `prefetched` to a constant empty one. */
void keyspace_prefetch__drop_cache(struct keyspace *ks);

/* The memory of the keyspace's own prefetch cache, or 0. */
size_t keyspace_prefetch__cache_bytes(const struct keyspace *ks);

/* True if a prefetch cache is worth its memory: the keyspace is not one of many tiny ones. */
bool keyspace_prefetch__wants_cache(const struct keyspace *ks);

/* Accounts for a change in the size of `e`; a decrease wraps around. */
static inline void keyspace__add_bytes(struct keyspace *ks, const struct entry *e, size_t delta) {
    if (delta == 0)
        return;
    keyspace__note_change(ks);
    ks->bytes += delta;
    if (UNLIKELY(ks->slot_bytes != NULL))
        *(size_t *)slot_map_open(ks->slot_bytes, keyhash_slot(entry_key(e))) += delta;
}

/* If is_classified: accounts for an entry that has left the table and one that has entered it. Either may be NULL. */
void keyspace_tier__replace(struct keyspace *ks, const struct entry *old, struct entry *now);

/* If is_classified: accounts for an edit. `edit` still describes the entry as it was. */
void keyspace_tier__edit(struct keyspace *ks, const struct keyspace_edit *edit, struct entry *now);

/* If is_classified: accounts for the expiry of fields of an entry, whose entry_bytes was `old_bytes`. */
void keyspace_tier__expire_fields(struct keyspace *ks, struct entry *e, size_t old_bytes);

/* Adds the keyspace's stubs and classes to its totals with `sign` 1, and subtracts them with -1. */
void keyspace_tier__add_totals(const struct keyspace *ks, int sign);

/* Draws `count` entries of a class, as size_index_random does, and returns how many it has collected. */
unsigned keyspace_tier__sample(const struct keyspace *ks, struct size_draw draw, unsigned count,
                               struct entry **entries_out);

/* Passes the entry to the active snapshot unless it is already saved. */
void keyspace__save(struct keyspace *ks, struct entry *e);

/* Lets the listings visit the entries near a key that is about to be inserted, changed or removed. */
void keyspace_listing__before_change(struct keyspace *ks, uint64_t hash);

/* Ends the listings of an empty keyspace. */
void keyspace_listing__end_all(struct keyspace *ks);

static inline void keyspace__update_has_readers(struct keyspace *ks) {
    ks->has_readers = ks->snapshot != NULL || !link_is_empty(&ks->listings);
}

/* The slow path of keyspace__before_change. */
void keyspace__show_readers(struct keyspace *ks, struct entry *e);

/* To be called before an entry of the table changes or leaves it. */
static inline void keyspace__before_change(struct keyspace *ks, struct entry *e) {
    if (UNLIKELY(ks->has_readers))
        keyspace__show_readers(ks, e);
}

/* Visits exactly the entries whose position is in [position, end), which is not empty. */
void keyspace__scan_range(const struct keyspace *ks, uint64_t position, uint64_t end,
                          struct keyspace_visitor visitor);

/* Removes and returns the entry at `pos`. Call keyspace__compact afterwards. */
struct entry *keyspace__remove(struct keyspace *ks, struct directory_handle *handle, struct subtable_pos pos);

/* Shrinks, rebuilds or merges the open subtable after removals. Invalidates the handle. */
void keyspace__compact(struct keyspace *ks, struct directory_handle *handle, uint64_t hash);

/* Schedules active expiry of the open subtable for an entry due at `due_ms`. Ignores ENTRY_NO_EXPIRE. */
void keyspace__schedule_expiry(struct keyspace *ks, const struct directory_handle *handle, int64_t due_ms);

/* Copies the directory's scan_ms to the keyspace's expire schedule, if it is attached to one. */
void expire_schedule__update(const struct keyspace *ks);

/* Returns an entry with this hash, or NULL. If several keys have the hash, any of them may be returned. */
struct entry *keyspace__find_hash(const struct keyspace *ks, uint64_t hash);

/* Visits the entries with each of these hash prefixes (prefix_set.h), so that their cache misses overlap. */
void keyspace__visit_prefixes(const struct keyspace *ks, const uint32_t *prefixes, size_t count,
                              struct keyspace_visitor visitor);

enum { KEYSPACE_SAMPLE_BUCKETS = 5, KEYSPACE_SAMPLE_MAX = KEYSPACE_SAMPLE_BUCKETS * BUCKET_SLOTS };

/* Collects and prefetches the entries of a few random buckets; if `expiring`, only those with a key or field TTL.
 * Uniform, except that stashed entries are never chosen. Returns the count, which may be 0. */
unsigned keyspace__sample(const struct keyspace *ks, struct rng *rng, bool expiring,
                          struct entry *entries_out[KEYSPACE_SAMPLE_MAX]);

/* Accounts for a blessed entry that enters the subtable, with `change` 1, or leaves it, with -1. */
void keyspace_blessed__count(struct keyspace *ks, const struct subtable *s, bool has_ttl, int change);

/* Collects up to `count` different entries that are not blessed, however rare they are; if `expiring`, only keys with a
 * TTL. Returns their number, which is less only if there are no more. */
unsigned keyspace_blessed__sample_others(const struct keyspace *ks, struct rng *rng, bool expiring,
                                         unsigned count, struct entry **entries_out);
