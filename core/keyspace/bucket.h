/* bucket.h: nine hash table slots in one cache line.
 *
 * The bucket's layout is:
 *
 *   offset  bytes
 *        0      9  tags       low 8 bits of each slot's fragment; 0 if empty
 *        9      1  control    bits 0..3 probe length, bits 4..7 number of displaced entries
 *       10     54  words      nine 48-bit words, little endian; 0 if empty:
 *                             bits 0..43 address / ENTRY_ALIGNMENT, bits 44..46 high bits of the fragment,
 *                             bit 47 expiring
 *
 * The *fragment* is the low 11 bits of an entry's subhash (subtable.h). A lookup dereferences an entry only if they all
 * match; about 1 lookup in 200 has a false positive. A displaced entry overflowed from its home bucket; displaced
 * entries occupy the last slots. The probe length is the number of following buckets that may hold this bucket's
 * overflow; 15 means that the subtable's stash must be searched too.
 *
 * Unaligned, overlapping loads are deliberate: a word is read as the top of the 8 bytes that end with it, so no load
 * leaves the bucket.
 *
 * With the directory, the table of a keyspace with millions of keys takes about 9 bytes per key. */
#pragma once

#include "core/value/entry.h"

#ifdef __SSE2__
#include <emmintrin.h>
#endif

enum {
    BUCKET_SLOTS = 9,
    BUCKET_PROBE_MAX = 14,
    BUCKET_PROBE_STASH = 15,
    BUCKET_FRAGMENT_BITS = 11,
    BUCKET_TAG_BITS = 8,         /* the low part of a fragment is its tag */
    BUCKET_WORD_HIGH_SHIFT = 44, /* the high part is in its word, above the entry's address */
    BUCKET_HIGH_MASK = (1 << (BUCKET_FRAGMENT_BITS - BUCKET_TAG_BITS)) - 1,
};

struct bucket {
    alignas(CACHE_LINE_BYTES) uint8_t tags[BUCKET_SLOTS];
    uint8_t control;
    uint8_t words[BUCKET_SLOTS * 6];
};

static_assert(sizeof(struct bucket) == CACHE_LINE_BYTES, "a bucket is one cache line");
static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "words are read as little endian integers");

#define BUCKET_WORD_ENTRY    ((UINT64_C(1) << BUCKET_WORD_HIGH_SHIFT) - 1)
#define BUCKET_WORD_EXPIRING (UINT64_C(1) << 47)

/* The word for an entry: its address, and a flag if the key or one of its fields expires. bucket_put adds the
 * fragment. */
static inline uint64_t bucket_word_of(const struct entry *e) {
    uintptr_t address = (uintptr_t)e;
    must((address & ~(uintptr_t)(BUCKET_WORD_ENTRY * ENTRY_ALIGNMENT)) == 0);
    return (uint64_t)address / ENTRY_ALIGNMENT |
           (entry_due_ms(e) != ENTRY_NO_EXPIRE ? BUCKET_WORD_EXPIRING : 0);
}

static inline struct entry *bucket_word_entry(uint64_t word) {
    return (struct entry *)(uintptr_t)((word & BUCKET_WORD_ENTRY) * ENTRY_ALIGNMENT);
}

static inline bool bucket_word_expiring(uint64_t word) {
    return (word & BUCKET_WORD_EXPIRING) != 0;
}

/* The high bits of the fragment, which are not in the tag, as a word stores them. */
static inline uint64_t bucket_word_high(uint64_t word) {
    return word >> BUCKET_WORD_HIGH_SHIFT & BUCKET_HIGH_MASK;
}

/* The high bits of the fragment that belongs to a subhash. The argument may also be a fragment. */
static inline uint64_t bucket_subhash_high(uint64_t subhash) {
    return subhash >> BUCKET_TAG_BITS & BUCKET_HIGH_MASK;
}

static inline uint64_t bucket_word(const struct bucket *b, unsigned slot) {
    uint64_t wide;
    memcpy(&wide, (const char *)b + 8 + (size_t)slot * 6, sizeof(wide));
    return wide >> 16;
}

static inline unsigned bucket_fragment(const struct bucket *b, unsigned slot) {
    return b->tags[slot] | (unsigned)bucket_word_high(bucket_word(b, slot)) << BUCKET_TAG_BITS;
}

/* Overwrites a slot. */
static inline void bucket_put(struct bucket *b, unsigned slot, uint64_t word, unsigned fragment) {
    word = (word & (BUCKET_WORD_ENTRY | BUCKET_WORD_EXPIRING)) | bucket_subhash_high(fragment)
                                                                     << BUCKET_WORD_HIGH_SHIFT;
    memcpy(b->words + (size_t)slot * 6, &word, 6);
    b->tags[slot] = (uint8_t)fragment;
}

static inline void bucket_clear(struct bucket *b, unsigned slot) {
    memset(b->words + (size_t)slot * 6, 0, 6);
    b->tags[slot] = 0;
}

static inline unsigned bucket_probe_len(const struct bucket *b) {
    return b->control & 15;
}

static inline unsigned bucket_displaced(const struct bucket *b) {
    return b->control >> 4;
}

static inline void bucket_set_probe_len(struct bucket *b, unsigned probe_len) {
    b->control = (uint8_t)((b->control & 0xf0) | probe_len);
}

static inline void bucket_set_displaced(struct bucket *b, unsigned displaced) {
    b->control = (uint8_t)((b->control & 0x0f) | displaced << 4);
}

/* Bitmask of the slots whose tag matches. Tag 0 also matches empty slots. */
static inline unsigned bucket_match(const struct bucket *b, uint8_t tag) {
#ifdef __SSE2__
    __m128i line = _mm_load_si128((const __m128i *)(const void *)b);
    return (unsigned)_mm_movemask_epi8(_mm_cmpeq_epi8(line, _mm_set1_epi8((char)tag))) &
           ((1u << BUCKET_SLOTS) - 1);
#else
    unsigned match = 0;
    for (unsigned slot = 0; slot < BUCKET_SLOTS; slot++)
        match |= (unsigned)(b->tags[slot] == tag) << slot;
    return match;
#endif
}

/* The first entry in the `candidates` bitmask whose fragment matches `subhash`, or NULL. Does not compare keys. */
static inline const struct entry *bucket_candidate(const struct bucket *b, unsigned candidates,
                                                   uint32_t subhash) {
    for (; candidates != 0; candidates &= candidates - 1) {
        uint64_t word = bucket_word(b, (unsigned)__builtin_ctz(candidates));
        if (word != 0 && bucket_word_high(word) == bucket_subhash_high(subhash))
            return bucket_word_entry(word);
    }
    return NULL;
}

/* An empty slot, or BUCKET_SLOTS if the bucket is full. */
static inline unsigned bucket_free_slot(const struct bucket *b) {
    unsigned slot = 0;
    unsigned end = BUCKET_SLOTS - bucket_displaced(b);
    while (slot < end && bucket_word(b, slot) != 0)
        slot++;
    return slot < end ? slot : BUCKET_SLOTS;
}

/* Adds an entry to its home bucket. Returns false if the bucket is full. */
static inline bool bucket_add_home(struct bucket *b, uint64_t word, unsigned fragment) {
    unsigned slot = bucket_free_slot(b);
    if (slot == BUCKET_SLOTS)
        return false;
    bucket_put(b, slot, word, fragment);
    return true;
}

/* Adds an entry that overflowed from another bucket. Returns false if the bucket is full. */
static inline bool bucket_add_displaced(struct bucket *b, uint64_t word, unsigned fragment) {
    unsigned slot = bucket_free_slot(b);
    if (slot == BUCKET_SLOTS)
        return false;
    unsigned boundary = BUCKET_SLOTS - 1 - bucket_displaced(b);
    if (slot != boundary) /* move the boundary entry to the free slot */
        bucket_put(b, slot, bucket_word(b, boundary), bucket_fragment(b, boundary));
    bucket_put(b, boundary, word, fragment);
    bucket_set_displaced(b, bucket_displaced(b) + 1);
    return true;
}

/* Clears a slot. If the slot held a displaced entry, the bucket's first displaced entry moves into it, so that
 * displaced entries stay in the last slots. An ascending iteration has already seen the entry that moves. */
static inline void bucket_remove(struct bucket *b, unsigned slot) {
    unsigned displaced = bucket_displaced(b);
    unsigned first = BUCKET_SLOTS - displaced;
    if (slot >= first) {
        if (slot != first)
            bucket_put(b, slot, bucket_word(b, first), bucket_fragment(b, first));
        bucket_set_displaced(b, displaced - 1);
        slot = first;
    }
    bucket_clear(b, slot);
}
