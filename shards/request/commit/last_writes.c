/* last_writes.c: a set-associative table that doubles instead of evicting.
 *
 * Nothing is removed when writes commit. A new tag takes the place of a committed one in its bucket.
 *
 *   I1  The first entry with a tag is the only one that is used for it. Unused entries have the tag 0 and the LSN 0.
 *   I2  With TAG_COUNT / WAYS buckets, only WAYS tags share a bucket, so the table grows no further.
 *
 * Each shard's table may grow to the full size. With equal parts of one amount, the reads of a busy hash tag would wait
 * for the writes of other keys far more often. */
#include "shards/request/commit/last_writes.h"

#include "core/base/mem.h"
#include "shards/request/commit/pending_replies.h"

enum { TAG_COUNT = 1 << 15, WAYS = 4, BUCKETS_MIN = 16 };

struct last_writes_bucket {
    uint16_t tags[WAYS];
    uint64_t lsns[WAYS];
};

void last_writes_clear(struct last_writes *table) {
    mem_free(table->buckets);
    *table = (struct last_writes){0};
}

static inline bool is_uncommitted(uint64_t lsn, const uint64_t committed[2]) {
    return lsn > committed[lsn & LSN_IS_REPLICATED];
}

/* Returns WAYS if the bucket lacks the tag. */
static inline unsigned way_of_tag(const struct last_writes_bucket *bucket, uint16_t tag) {
#pragma GCC unroll 4
    for (unsigned way = 0; way < WAYS; way++)
        if (bucket->tags[way] == tag)
            return way; /* I1 */
    return WAYS;
}

/* Returns false if the bucket is full of other uncommitted writes. */
static inline bool put_in_bucket(struct last_writes_bucket *bucket, uint16_t tag, uint64_t lsn,
                                 const uint64_t committed[2]) {
    unsigned way = way_of_tag(bucket, tag);
    if (way == WAYS) {
        for (way = 0; is_uncommitted(bucket->lsns[way], committed);)
            if (++way == WAYS)
                return false;
        bucket->tags[way] = tag;
    } else if (is_uncommitted(bucket->lsns[way], committed)) {
        lsn = lsn_later(lsn, bucket->lsns[way]);
    }
    bucket->lsns[way] = lsn;
    return true;
}

/* Moves the uncommitted writes to `count` new buckets. Changes nothing if they do not fit; more buckets always do. */
static void resize_buckets(struct last_writes *table, unsigned count, const uint64_t committed[2]) {
    must(count <= TAG_COUNT / WAYS); /* I2 */
    struct last_writes_bucket *buckets = mem_zalloc_uncounted(count * sizeof *buckets);
    for (unsigned i = 0; table->buckets != NULL && i <= table->mask; i++) {
        for (unsigned way = 0; way < WAYS; way++) {
            uint16_t tag = table->buckets[i].tags[way];
            uint64_t lsn = table->buckets[i].lsns[way];
            if (is_uncommitted(lsn, committed) &&
                !put_in_bucket(&buckets[tag & (count - 1)], tag, lsn, committed)) {
                mem_free(buckets);
                return;
            }
        }
    }
    mem_free(table->buckets);
    *table = (struct last_writes){buckets, count - 1};
}

void last_writes_put(struct last_writes *table, uint64_t hash, uint64_t lsn, const uint64_t committed[2]) {
    if (UNLIKELY(table->buckets == NULL))
        resize_buckets(table, BUCKETS_MIN, committed);
    while (UNLIKELY(!put_in_bucket(&table->buckets[hash & table->mask], hash % TAG_COUNT, lsn, committed)))
        resize_buckets(table, 2 * (table->mask + 1), committed);
}

uint64_t last_writes_find(const struct last_writes *table, uint64_t hash) {
    if (table->buckets == NULL)
        return 0;
    const struct last_writes_bucket *bucket = &table->buckets[hash & table->mask];
    unsigned way = way_of_tag(bucket, hash % TAG_COUNT);
    return way < WAYS ? bucket->lsns[way] : 0;
}

static bool has_uncommitted(const struct last_writes *table, const uint64_t committed[2]) {
    for (unsigned i = 0; table->buckets != NULL && i <= table->mask; i++)
        for (unsigned way = 0; way < WAYS; way++)
            if (is_uncommitted(table->buckets[i].lsns[way], committed))
                return true;
    return false;
}

void last_writes_trim(struct last_writes *table, const uint64_t committed[2]) {
    if (!has_uncommitted(table, committed))
        last_writes_clear(table);
    else if (table->mask >= BUCKETS_MIN)
        resize_buckets(table, (table->mask + 1) / 2, committed);
}
