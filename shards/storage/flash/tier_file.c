/* tier_file.c: divides the file into regions, and hands them out without a lock.
 *
 * The interleaving to prevent: a collection pins a region that a shard has just taken, and reads the fields of its
 * previous use. So taking sets the use count to REGION_TAKING, which cannot be pinned, until the fields are reset.
 *
 * A relative flash-dir is taken from `dir` at each start. CONFIG SET dir leaves the open file where it is. */
#include "shards/storage/flash/tier_file.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/io/io_system.h"
#include "core/log/logger.h"
#include "shards/runtime/yield.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>

#define REGION_TAKING  UINT64_MAX
#define FILE_BYTES_MAX (UINT64_C(1) << 46)

enum { LOCK_TRIES_MAX = 400, LOCK_RETRY_NS = 5 * NS_PER_MS };

enum {
    REGION_BYTES_MIN = 64 << 10,
    REGION_BYTES_MAX = 8 << 20,
    /* A small file gets smaller regions, because each shard keeps about four of them open or in reserve. The regions
     * stay as they are in a warm restart, so even the file of one shard has enough for 64. */
    REGIONS_WANTED = 64 * TIER_REGIONS_PER_SHARD_MIN + 1,
    REGIONS_WANTED_PER_SHARD = 64,
    /* Regions up to this size would split common values if they were smaller, so they shrink only as needed. */
    REGION_BYTES_SMALL = 256 << 10,
    REGIONS_NEEDED_PER_SHARD = 16,
    FILE_BYTES_PER_SHARD_MIN = 1 << 20,
    RECORDS_PER_REGION_MIN = 4,
    GARBAGE_DIVISOR = 16, /* a full file has this fraction of garbage, or collections would only copy */
};

/* ---- opening ---- */

static uint32_t file_choose_region_bytes(const struct tier_file_options *options) {
    uint32_t bytes = REGION_BYTES_MAX;
    for (; bytes > REGION_BYTES_MIN; bytes /= 2) {
        uint32_t per_shard = bytes > REGION_BYTES_SMALL ? REGIONS_WANTED_PER_SHARD : REGIONS_NEEDED_PER_SHARD;
        if (options->bytes / bytes >= MAX_OF(REGIONS_WANTED, per_shard * options->shard_count))
            break;
    }
    return bytes;
}

static void file_divide(struct tier_file *file, const struct tier_file_options *options) {
    uint32_t region_bytes = file->region_bytes;
    file->shard_count = options->shard_count;
    file->region_count = (uint32_t)((options->bytes - TIER_PAGE_BYTES) / region_bytes);
    file->record_bytes_max = region_bytes / RECORDS_PER_REGION_MIN;
    file->reserve_count = options->shard_count + 1;
    file->collections_max = options->shard_count / 2 + 1;
    uint32_t open_count = 2 * options->shard_count;
    file->capacity_bytes =
        (int64_t)(file->region_count - open_count - file->reserve_count - file->collections_max) *
        (region_bytes - region_bytes / GARBAGE_DIVISOR);
    file->regions = mem_zalloc_aligned(file->region_count * sizeof *file->regions, CACHE_LINE_BYTES);
    atomic_init(&file->free_count, file->region_count);
    atomic_init(&file->ceiling_bytes, file->capacity_bytes);
}

/* Gives the file exactly this size. A failure returns the space that the attempt has taken. */
static enum err file_resize(struct tier_file *file, uint64_t bytes) {
    uint64_t old_bytes;
    enum err e = io_fs_size(file->fs, file->fd, &old_bytes);
    if (e == ERR_OK && old_bytes > bytes)
        e = io_fs_truncate(file->fs, file->fd, bytes);
    if (e == ERR_OK && (e = io_fs_allocate(file->fs, file->fd, bytes)) != ERR_OK)
        (void)!io_fs_truncate(file->fs, file->fd, MIN_OF(old_bytes, bytes));
    return e;
}

/* The kernel tears down an io_uring asynchronously, so a killed server keeps the lock for a moment. */
static enum err file_lock(const struct tier_file *file, const struct logger *logger) {
    enum err e;
    for (int tries = 1; (e = io_fs_lock(file->fs, file->fd)) == ERR_EXISTS && tries < LOCK_TRIES_MAX;
         tries++) {
        if (tries == 1 && logger != NULL)
            logger_log(logger, LOGLEVEL_NOTICE, "Waiting for the lock on " TIER_FILE_NAME);
        io_sleep_ns(LOCK_RETRY_NS);
    }
    return e;
}

/* The file system is tested with one page, so that a tmpfs is refused before the file fills the RAM. */
static enum err file_prepare(struct tier_file *file, const char *path, const struct logger *logger) {
    enum err e = io_fs_open(file->fs, path, O_RDWR | O_CREAT | O_DIRECT, 0600, &file->fd);
    if (e != ERR_OK)
        return e;
    if ((e = file_lock(file, logger)) == ERR_OK &&
        (e = io_fs_allocate(file->fs, file->fd, TIER_PAGE_BYTES)) == ERR_OK &&
        (e = io_fs_direct_alignment(file->fs, file->fd, &file->alignment)) == ERR_OK)
        e = file->alignment <= TIER_PAGE_BYTES ? ERR_OK : ERR_UNSUPPORTED;
    if (e != ERR_OK)
        io_fs_close(file->fs, file->fd);
    return e;
}

const char *tier_file_explain(enum err e) {
    static const char *const remedies[] = {
        [ERR_UNSUPPORTED] = ("its file system has no direct I/O or cannot reserve space; put flash-dir on "
                             "ext4 or XFS on an SSD"),
        [ERR_EXISTS] = "another server is using it; give each server its own flash-dir",
        [ERR_NOTFOUND] = "the directory does not exist; create or mount it, or correct flash-dir",
        [ERR_NOSPACE] = "the device has too little free space; lower flash-size, or free some space",
        [ERR_TOO_LARGE] = "the file system or ulimit -f allows no file of this size; lower flash-size",
    };
    return (size_t)e < COUNT_OF(remedies) && remedies[e] != NULL ? remedies[e] : err_explain(e);
}

bool tier_file_check_options(const struct tier_file_options *options, char *why, size_t why_size) {
    if (options->dir == NULL)
        snprintf(why, why_size, "flash-size needs flash-dir, a directory on an SSD");
    else if (options->bytes < (uint64_t)FILE_BYTES_PER_SHARD_MIN * options->shard_count ||
             options->bytes > FILE_BYTES_MAX)
        snprintf(why, why_size, "flash-dir needs a flash-size from %umb (1mb for each shard) to %ugb",
                 options->shard_count, (unsigned)(FILE_BYTES_MAX >> 30));
    else
        return true;
    return false;
}

struct tier_file *tier_file_open(const struct tier_file_options *options, char *why, size_t why_size) {
    char path[PATH_MAX];
    if (!tier_file_check_options(options, why, why_size))
        return NULL;
    struct tier_file *file = mem_zalloc_aligned(sizeof *file, CACHE_LINE_BYTES);
    file->fs = options->fs;
    file->identity = options->identity;
    file->region_bytes = file_choose_region_bytes(options);
    file->restart = options->restart;
    bool fits = snprintf(path, sizeof path, "%s/" TIER_FILE_NAME, options->dir) < (int)sizeof path;
    enum err e = fits ? file_prepare(file, path, options->logger) : ERR_NAME_TOO_LONG;
    bool is_refused =
        e == ERR_OK && options->on_locked != NULL && !options->on_locked(options, file, why, why_size);
    if (e == ERR_OK && (is_refused || (e = file_resize(file, options->bytes)) != ERR_OK))
        io_fs_close(file->fs, file->fd);
    if (e != ERR_OK)
        snprintf(why, why_size, "The flash file %.200s cannot be used: %s", path, tier_file_explain(e));
    if (e != ERR_OK || is_refused) {
        mem_free(file);
        return NULL;
    }
    file_divide(file, options);
    file->db_count = options->db_count;
    file->next_db = mem_alloc((size_t)file->db_count * sizeof *file->next_db);
    for (int db = 0; db < file->db_count; db++)
        atomic_init(&file->next_db[db], db);
    pthread_mutex_init(&file->swap_mutex, NULL);
    pthread_mutex_init(&file->splits.mutex, NULL);
    return file;
}

void tier_file_close(struct tier_file *file) {
    io_fs_close(file->fs, file->fd);
    pthread_mutex_destroy(&file->swap_mutex);
    pthread_mutex_destroy(&file->splits.mutex);
    for (struct hashtable_node *n = hashtable_first(&file->splits.values), *next; n != NULL; n = next) {
        next = hashtable_next(&file->splits.values, n);
        mem_free(n); /* the start of a struct tier_split */
    }
    hashtable_deinit(&file->splits.values);
    mem_free(file->next_db);
    mem_free(file->regions);
    mem_free(file);
}

/* ---- regions ---- */

uint64_t tier_file_seed(const struct tier_file *file, uint64_t offset) {
    return file->identity + tier_location_hash(offset) +
           atomic_load(&tier_file_region(file, offset)->generation);
}

bool tier_file_has_free(const struct tier_file *file, bool may_use_reserve) {
    return atomic_load(&file->free_count) > (may_use_reserve ? 0 : file->reserve_count);
}

static void region_reset(struct tier_file *file, struct tier_region *region) {
    for (unsigned w = 0; w < SHARD_SET_WORDS; w++)
        atomic_store(&region->holders[w], 0);
    YIELD_POINT();
    atomic_store(&region->generation, atomic_fetch_add(&file->generation, 1) + 1);
    atomic_store(&region->end_bytes, 0);
    atomic_store(&region->record_bytes, 0);
    atomic_store(&region->collections, 0);
    atomic_store(&region->workers, 1);
}

struct tier_region *tier_file_take(struct tier_file *file, bool may_use_reserve) {
    unsigned count = atomic_load(&file->free_count);
    do {
        if (count <= (may_use_reserve ? 0 : file->reserve_count))
            return NULL;
    } while (!atomic_compare_exchange_weak(&file->free_count, &count, count - 1)); /* I2 */
    YIELD_POINT();
    for (unsigned i = atomic_load(&file->next_free);; i = (i + 1) % file->region_count) {
        struct tier_region *region = &file->regions[i];
        uint64_t use = atomic_load_explicit(&region->use, memory_order_relaxed);
        if (use != 0 || !atomic_compare_exchange_strong(&region->use, &use, REGION_TAKING))
            continue;
        region_reset(file, region);
        atomic_store(&region->use, TIER_PIN);
        atomic_store(&file->next_free, i);
        return region;
    }
}

/* Invariant: a spare is in one slot of `spares`, and only the thread that empties that slot gets it. */
bool tier_file_put_spare(struct tier_file *file, struct tier_region *region) {
    for (unsigned i = 0; i < file->shard_count; i++) {
        struct tier_region *none = NULL;
        if (atomic_compare_exchange_strong(&file->spares[i], &none, region))
            return true;
    }
    return false;
}

struct tier_region *tier_file_take_spare(struct tier_file *file) {
    struct tier_region *region = NULL;
    for (unsigned i = 0; i < file->shard_count && region == NULL; i++)
        region = atomic_exchange(&file->spares[i], NULL);
    return region;
}

void tier_file_retain(struct tier_region *region, uint64_t amount) {
    uint64_t before = atomic_fetch_add(&region->use, amount);
    must(before != 0 && before != REGION_TAKING); /* I1 */
}

void tier_file_release(struct tier_file *file, struct tier_region *region, uint64_t amount) {
    uint64_t before = atomic_fetch_sub(&region->use, amount);
    must(before >= amount && (uint32_t)before >= (uint32_t)amount);
    if (LIKELY(before != amount))
        return;
    YIELD_POINT();
    atomic_store(&file->next_free, (unsigned)(region - file->regions));
    atomic_fetch_add(&file->free_count, 1); /* I2 */
    atomic_store(&file->ceiling_bytes, file->capacity_bytes);
}

bool tier_file_try_pin(struct tier_region *region) {
    uint64_t use = atomic_load(&region->use);
    do {
        if (use == 0 || use == REGION_TAKING)
            return false;
    } while (!atomic_compare_exchange_weak(&region->use, &use, use + TIER_PIN));
    return true;
}

void tier_file_add_holder(struct tier_region *region, unsigned shard) {
    if (!(atomic_load(&region->holders[shard / 64]) >> shard % 64 & 1))
        atomic_fetch_or(&region->holders[shard / 64], UINT64_C(1) << shard % 64);
}

struct shard_set tier_file_holders(const struct tier_region *region) {
    struct shard_set holders;
    for (unsigned w = 0; w < SHARD_SET_WORDS; w++)
        holders.words[w] = atomic_load(&region->holders[w]);
    return holders;
}

/* ---- swapped databases ---- */

/* Exchanging two successors joins their rings. A reader that has followed the first store circles in the other ring
 * until the second, and so misses no database. */
void tier_file_note_swap(struct tier_file *file, int a, int b) {
    pthread_mutex_lock(&file->swap_mutex);
    int after_a = tier_file_next_db(file, a), db = after_a;
    while (db != a && db != b)
        db = tier_file_next_db(file, db);
    if (db == a) {
        atomic_store(&file->next_db[a], tier_file_next_db(file, b));
        atomic_store(&file->next_db[b], after_a);
    }
    pthread_mutex_unlock(&file->swap_mutex);
}
