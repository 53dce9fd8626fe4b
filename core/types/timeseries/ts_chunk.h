/* ts_chunk.h: a run of samples in one block, compressed as in the RDB files of RedisTimeSeries.
 *
 * The first sample is in the header. Each later one is a code (Pelkonen et al., "Gorilla", VLDB 2015). Bits are
 * numbered from the lowest of each 64-bit word.
 *
 *   time    n one-bits, and a zero unless n is 6; then the change of the time delta in 0, 5, 8, 11, 15, 32 or 64 bits
 *   value   its XOR with the previous one: 0 if that is zero; or 1, 0 and the bits in the previous window; or 1, 1,
 *           the leading zeros in 5 bits, the length - 1 in 6 bits, and the bits of this new window
 *
 * The *window* is the range of bits in which the last XOR that opened one was not zero. A sample that comes at the same
 * interval as the previous one, and has the same value, takes 2 bits.
 *
 * A chunk knows nothing of copy-on-write. Thread: its owner's. */
#pragma once

#include "core/base/mem.h"

struct ts_sample {
    int64_t time; /* not negative */
    double value;
};

/* What the code of the next sample depends on. */
struct ts_coder {
    int64_t time;
    uint64_t delta;           /* the difference between the last two times */
    uint64_t value;           /* the bits of the last value */
    uint32_t bits;            /* of all codes so far */
    uint8_t length, trailing; /* the width of the window, and the zero bits below it */
};

struct ts_chunk {
    uint32_t count; /* at least 1 */
    uint32_t size;  /* the CHUNK_SIZE that the chunk may fill; its block grows as needed */
    struct ts_sample first;
    struct ts_coder last;
    uint64_t words[]; /* the bits after last.bits are zero in the last word that is used */
};

enum { TS_CODE_WORDS = 3 };

/* A sample that is ready to be appended. */
struct ts_code {
    uint64_t words[TS_CODE_WORDS];
    struct ts_coder after;
};

/* Gives a chunk with one sample; free it with mem_free. */
struct ts_chunk *ts_chunk_new(struct ts_sample first, uint32_t size);

/* The state after a chunk's first sample. */
struct ts_coder ts_chunk_first_coder(struct ts_sample first);

/* The bytes of the words that hold so many bits. */
static inline size_t ts_chunk_word_bytes(size_t bits) {
    return (bits + 63) / 64 * 8;
}

/* The number of code bits that fit into a chunk of this size. From 1,024 bytes on, the size includes the header, so
 * that a full chunk fits a size class of the allocator. */
size_t ts_chunk_capacity_bits(uint32_t size);

/* Encodes a sample that is newer than before->time. */
void ts_chunk_encode(const struct ts_coder *before, struct ts_sample sample, struct ts_code *code_out);

/* Gives a larger copy if the block has no room for the code, otherwise NULL. */
struct ts_chunk *ts_chunk_grow(const struct ts_chunk *chunk, const struct ts_code *code);

/* Appends a code that was encoded from chunk->last. The block must have room for it (ts_chunk_grow). */
void ts_chunk_put(struct ts_chunk *chunk, const struct ts_code *code);

/* Removes the last sample, which must not be the first. `before` is the state from which it was encoded. */
void ts_chunk_pop(struct ts_chunk *chunk, const struct ts_coder *before);

/* Appends a newer sample, whatever the size, to a chunk that is in no series. Takes the chunk and gives the result.
 * NULL starts a chunk of size 0. */
struct ts_chunk *ts_chunk_append(struct ts_chunk *chunk, struct ts_sample sample) ATTR_MUST_USE;

/* The sample that was last encoded or decoded. */
struct ts_sample ts_chunk_sample(const struct ts_coder *coder);

/* Advances *coder by one code. For invalid bits it yields some sample, and reads at most TS_CODE_WORDS words after the
 * one at coder->bits. */
void ts_chunk_decode(const uint64_t *words, struct ts_coder *coder);

/* Borrows a chunk, which must not change. */
struct ts_chunk_reader {
    const struct ts_chunk *chunk;
    uint32_t done;
    struct ts_coder coder;
};

/* Reads the next sample, or returns false after the last. Initialize the reader as {.chunk = chunk}. */
static inline bool ts_chunk_read(struct ts_chunk_reader *reader, struct ts_sample *sample_out) {
    if (reader->done == reader->chunk->count)
        return false;
    if (reader->done++ == 0)
        reader->coder = ts_chunk_first_coder(reader->chunk->first);
    else
        ts_chunk_decode(reader->chunk->words, &reader->coder);
    *sample_out = ts_chunk_sample(&reader->coder);
    return true;
}

/* Asserts that the times rise and the header agrees with the codes. */
void ts_chunk_check(const struct ts_chunk *chunk);
