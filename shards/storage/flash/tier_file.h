/* tier_file.h: the flash file, which all shards share, and its regions.
 *
 *   | header, 4 KiB | region 0 | region 1 | ... |
 *
 * A shard takes a free region, and fills it with records from the start. A region has a use count: the bytes of its
 * *live* records, to which a stub in some table points, and its *pins*. It becomes free when both are zero, and in no
 * other way. So a collection that misses a record wastes space, but loses nothing.
 *
 *   I1  Whoever reads or writes a region holds a pin or a live record in it. Its generation is constant meanwhile.
 *   I2  free_count is at most the number of regions whose use count is 0. A shard lowers it before it takes one.
 *   I3  A region's `holders` include every shard that has a stub into it. That is the shard that wrote it, unless the
 *       keys have been redistributed at a start. So each region's cache line is normally written by one shard only.
 *
 * All functions may be called on any thread, except for opening and closing. */
#pragma once

#include "core/base/shard_set.h"
#include "core/ds/hashtable.h"
#include "core/io/io.h"
#include "persist/flash/tier_record.h"

#include <pthread.h>
#include <stdatomic.h>

#define TIER_FILE_NAME "basalt.flash"

enum {
    TIER_PAGE_BYTES = 4096, /* the alignment of writes, and the size of the header */
    TIER_LENGTH_BITS = 20,
    TIER_REGIONS_PER_SHARD_MIN = 8, /* about half of them are open or in reserve */
};

/* A *location* is a range within one region: 44 bits of offset from the start of region 0, and 20 bits of length. Both
 * count TIER_UNIT_BYTES. The length is not 0. */
static inline uint64_t tier_location(uint64_t offset, size_t bytes) {
    dcheck(offset % TIER_UNIT_BYTES == 0 && bytes % TIER_UNIT_BYTES == 0);
    dcheck(bytes != 0 && bytes / TIER_UNIT_BYTES < 1 << TIER_LENGTH_BITS);
    return offset / TIER_UNIT_BYTES << TIER_LENGTH_BITS | bytes / TIER_UNIT_BYTES;
}

/* The location of a *split* value (tier_split.h) is no range. Bit 63 is set, bits 32 to 62 are the size of all its
 * records in TIER_UNIT_BYTES, and the rest is a serial number. */
#define TIER_SPLIT_BIT       (UINT64_C(1) << 63)
#define TIER_SPLIT_BYTES_MAX (UINT64_C(0x7fffffff) * TIER_UNIT_BYTES)

static inline bool tier_location_is_split(uint64_t location) {
    return UNLIKELY((location & TIER_SPLIT_BIT) != 0);
}

static inline uint64_t tier_location_offset(uint64_t location) {
    dcheck(!tier_location_is_split(location));
    return (location >> TIER_LENGTH_BITS) * TIER_UNIT_BYTES;
}

static inline size_t tier_location_bytes(uint64_t location) {
    return (tier_location_is_split(location) ? (location & ~TIER_SPLIT_BIT) >> 32
                                             : location & ((1 << TIER_LENGTH_BITS) - 1)) *
           TIER_UNIT_BYTES;
}

/* A hash for tables of locations. Different locations have different hashes. */
static inline uint64_t tier_location_hash(uint64_t location) {
    uint64_t mixed = location * UINT64_C(0x9e3779b97f4a7c15);
    return mixed ^ mixed >> 32;
}

struct tier_region {
    alignas(CACHE_LINE_BYTES) _Atomic uint64_t use; /* bits 0..31: live bytes; above them: pins */
    _Atomic uint64_t holders[SHARD_SET_WORDS];      /* a set of shards (I3) */
    _Atomic uint32_t generation;                    /* tier_file.generation when the region was taken */
    _Atomic uint32_t end_bytes;                     /* where its last sealed block ends */
    _Atomic uint32_t record_bytes;                  /* the records of those blocks, whether live or not */
    _Atomic uint32_t collected_ms; /* when the last collection ended, on the monotonic clock; wraps around */
    _Atomic uint16_t workers; /* the open stream, its unwritten blocks, or a collection; each holds a pin */
    _Atomic uint16_t collections; /* those that have ended in this generation */
};

/* What tier_health.c counts: values for TIER_FAULT_UNREADABLE, and otherwise shards. */
enum tier_fault {
    TIER_FAULT_STALL,
    TIER_FAULT_BLOCKED,
    TIER_FAULT_WRITE,
    TIER_FAULT_UNREADABLE,
    TIER_FAULT_NEW_UNREADABLE,
    TIER_FAULT_COUNT,
};

struct tier_file {
    /* Constant while the shards run. */
    struct io_fs *fs;
    int fd;
    unsigned alignment; /* of direct reads, in bytes */
    uint64_t identity;  /* random, and part of every checksum; no record of an earlier identity is valid */
    uint32_t region_count, region_bytes;
    uint32_t reserve_count;   /* free regions that only collections may take */
    uint32_t collections_max; /* at the same time */
    uint32_t record_bytes_max;
    unsigned shard_count;
    int64_t capacity_bytes; /* the file is full with this many live bytes */
    struct tier_region *regions;
    struct tier_restart *restart; /* from the options */
    int db_count;
    _Atomic int *next_db;       /* see tier_file_next_db */
    pthread_mutex_t swap_mutex; /* for writing next_db */

    struct { /* tier_split.c */
        alignas(CACHE_LINE_BYTES) pthread_mutex_t mutex;
        struct hashtable values; /* by location */
        uint32_t serial;         /* of the newest */
    } splits;

    /* These change only with a bad device (tier_health.c), and publish no other data. */
    alignas(CACHE_LINE_BYTES) atomic_int faults[TIER_FAULT_COUNT];
    _Atomic uint64_t losses_in_row;    /* calls of tier_health__admit_loss since a record was last read */
    atomic_bool has_failed_since_sync; /* a value was unreadable after the last full sync */

    /* These change about once per region. */
    alignas(CACHE_LINE_BYTES) atomic_uint free_count; /* I2 */
    atomic_uint next_free;                            /* where the search for a free region starts */
    _Atomic uint32_t generation;                      /* regions taken so far */
    atomic_uint collections;                          /* under way */
    /* Keys could not be evicted, so this many collections take the emptiest region and not the oldest. A hint. */
    atomic_uint greedy_turns;
    _Atomic int64_t next_collection_ns; /* no search for a region to collect before this time */
    _Atomic int64_t ceiling_bytes; /* capacity_bytes, or less while no region is free or worth collecting */
    _Atomic(struct tier_region *) spares[SHARDS_MAX]; /* see tier_file_put_spare; NULL: an empty slot */

    /* These change about once per block. They are hints, and publish no other data. */
    alignas(CACHE_LINE_BYTES) _Atomic int64_t live_bytes; /* as the shards have published them */
    _Atomic int64_t credit_bytes;      /* what flash-write-limit still allows; may be negative */
    _Atomic uint64_t split_used_bytes; /* the sum of the sizes of split values, for each use of one */
};

struct tier_file_options {
    struct io_fs *fs;
    const struct logger *logger; /* may be NULL */
    const char *dir;
    uint64_t bytes;
    uint64_t identity;
    unsigned shard_count;
    int db_count;
    /* Optional. Called when the file is locked, and before its size changes. It may replace the file's identity and
     * region_bytes. To refuse the file, it fills `why` and returns false. */
    bool (*on_locked)(const struct tier_file_options *options, struct tier_file *file, char *why,
                      size_t why_size);
    struct tier_restart *restart;
};

/* Creates or reuses the file, locks it and reserves its space. Gives it with all regions free, or returns NULL after
 * writing the problem and its remedy to `why`. Blocks. */
struct tier_file *tier_file_open(const struct tier_file_options *options, char *why, size_t why_size);
void tier_file_close(struct tier_file *file);

/* Returns false, after writing the remedy to `why`, if `dir` is NULL or the size is impossible. */
bool tier_file_check_options(const struct tier_file_options *options, char *why, size_t why_size);

/* The problem and its remedy, for an error of opening the file. */
const char *tier_file_explain(enum err e);

static inline struct tier_region *tier_file_region(const struct tier_file *file, uint64_t offset) {
    return &file->regions[offset >> __builtin_ctz(file->region_bytes)];
}

static inline uint64_t tier_file_region_offset(const struct tier_file *file,
                                               const struct tier_region *region) {
    return (uint64_t)(region - file->regions) * file->region_bytes;
}

/* The seed of the checksum of a record at `offset` (I1). A record that is read from another place, or is left from an
 * earlier use of the region, therefore fails its check. */
uint64_t tier_file_seed(const struct tier_file *file, uint64_t offset);

/* True if tier_file_take would succeed now. */
bool tier_file_has_free(const struct tier_file *file, bool may_use_reserve);

/* Returns a free region with one pin and one worker, or NULL. */
struct tier_region *tier_file_take(struct tier_file *file, bool may_use_reserve);

/* A *spare* is a partly filled region in which any shard may continue. It passes on with its pin and worker. Putting
 * returns false if there is a spare for each shard already, and taking returns NULL if there is none. */
bool tier_file_put_spare(struct tier_file *file, struct tier_region *region) ATTR_MUST_USE;
struct tier_region *tier_file_take_spare(struct tier_file *file);

#define TIER_PIN (UINT64_C(1) << 32)

/* Raise and lower the use count by TIER_PIN, or by a record's bytes. Raising requires I1. */
void tier_file_retain(struct tier_region *region, uint64_t amount);
void tier_file_release(struct tier_file *file, struct tier_region *region, uint64_t amount);

/* Pins a region of which the caller holds nothing. Returns false if it is free. */
bool tier_file_try_pin(struct tier_region *region) ATTR_MUST_USE;

void tier_file_add_holder(struct tier_region *region, unsigned shard);
struct shard_set tier_file_holders(const struct tier_region *region);

/* A record names the database that its key was in, but SWAPDB may have moved the key since. Databases that have been
 * swapped with each other therefore form a ring, in which the key must be. Normally tier_file_next_db returns `db`. */
void tier_file_note_swap(struct tier_file *file, int a, int b);
static inline int tier_file_next_db(const struct tier_file *file, int db) {
    return atomic_load(&file->next_db[db]);
}
