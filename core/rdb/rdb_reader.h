/* rdb_reader.h: decodes RDB lengths, strings and doubles (rdb_format.h) from untrusted memory, which it
 * borrows, or from a file (rdb_window.h).
 *
 * Errors are sticky: after truncated or invalid input every read returns zero or empty. Callers may check
 * rdb_reader_has_failed once after several reads, but before trusting a count. Allocations are bounded by the
 * input size, if that is known. Thread: the owner's. */
#pragma once

#include "core/base/budget.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/rdb/rdb_format.h"

enum {
    RDB_PIECE_BYTES = 64 << 10,                    /* a longer copy is made in pieces */
    RDB_READER_REFILL_BYTES_MAX = RDB_PIECE_BYTES, /* a longer string is read in pieces */
    RDB_READ_WORK = 32,                            /* of a read of any size; each byte adds 1 */
    RDB_METER_ALLOWANCE = 16 << 10,
};

/* Lets a loader serve clients, report progress and give up in the middle of one huge value. */
struct rdb_meter {
    struct budget budget;
    uint64_t input_bytes; /* consumed of the current record; the loader resets it */
};

/* Records work on `bytes` bytes, of which `input_bytes` are progress. False: give up. `meter` may be NULL. */
static inline bool rdb_meter_spend(struct rdb_meter *meter, size_t bytes, size_t input_bytes) {
    if (LIKELY(meter == NULL))
        return true;
    meter->input_bytes += input_bytes;
    return budget_spend(&meter->budget, (int64_t)bytes + RDB_READ_WORK);
}

/* memcpy in pieces; always completes. With `is_input` the bytes count as progress. `meter` may be NULL. */
static inline void rdb_meter_copy(struct rdb_meter *meter, void *to, const void *from, size_t len,
                                  bool is_input) {
    for (size_t at = 0, piece; at < len; at += piece) {
        piece = MIN_OF(len - at, RDB_PIECE_BYTES);
        memcpy((char *)to + at, (const char *)from + at, piece);
        (void)rdb_meter_spend(meter, piece, is_input ? piece : 0);
    }
}

struct blob;

/* A buffered part of a file. The window and the strings that point into it each hold a reference. */
struct rdb_chunk {
    size_t refs, cap;
    unsigned char data[];
};

/* NULL is allowed. */
static inline void rdb_chunk_release(struct rdb_chunk *chunk) {
    if (chunk != NULL && --chunk->refs == 0)
        mem_free(chunk);
}

struct rdb_reader {
    const unsigned char *at;
    const unsigned char *end;
    struct rdb_meter *meter; /* optional; set it after init. The reader fails when its budget ends */
    bool has_failed;
    bool is_out_of_memory; /* the reason of the failure */

    /* Zero unless it reads a file. */
    struct rdb_chunk *chunk;              /* holds `at` and `end` */
    uint64_t unread_bytes;                /* at most so many follow `end` */
    void (*refill)(struct rdb_reader *r); /* buffers more of them, if it can */
};

/* A decoded string. `bytes` points into the input, `block` or `scratch`, so the struct must not be copied.
 * It stays valid during later reads. Free it with rdb_string_deinit. */
struct rdb_string {
    struct bytes bytes;
    struct blob *block;      /* may be NULL */
    struct rdb_chunk *chunk; /* likewise */
    char scratch[NUM_INT_TEXT_MAX];
};

void rdb_reader_init(struct rdb_reader *r, struct bytes from);

static inline bool rdb_reader_has_failed(const struct rdb_reader *r) {
    return r->has_failed;
}

/* Bytes that are left in memory. */
static inline size_t rdb_reader_left(const struct rdb_reader *r) {
    return (size_t)(r->end - r->at);
}

/* True if the next `len` bytes are in memory, after buffering up to RDB_READER_REFILL_BYTES_MAX. */
static inline bool rdb_reader_ensure(struct rdb_reader *r, size_t len) {
    if (LIKELY(len <= rdb_reader_left(r)))
        return true;
    if (r->unread_bytes != 0 && !r->has_failed)
        r->refill(r);
    return len <= rdb_reader_left(r);
}

/* Marks the input as corrupt. */
void rdb_reader_fail(struct rdb_reader *r);

uint8_t rdb_reader_byte(struct rdb_reader *r);
uint64_t rdb_reader_length(struct rdb_reader *r);

/* Reads an element count; fails unless `part_bytes` bytes per element may remain. Do not allocate by it. */
uint64_t rdb_reader_count(struct rdb_reader *r, size_t part_bytes);

/* Reads a string; empty on failure. */
void rdb_reader_string(struct rdb_reader *r, struct rdb_string *text_out);
void rdb_string_deinit(struct rdb_string *text);

/* Reads a string of exactly `len` bytes, which is not 0, without a second copy of a large one. Gives a block from mem.h
 * that has it at `offset`, or NULL on failure. */
void *rdb_reader_block(struct rdb_reader *r, size_t offset, uint64_t len);

/* Reads a string header and returns the number of payload bytes that follow. */
uint64_t rdb_reader_string_head(struct rdb_reader *r);

/* Borrows the next `len` raw bytes until the next read; NULL on failure. */
const unsigned char *rdb_reader_raw(struct rdb_reader *r, size_t len);

/* Little-endian fixed widths. */
uint64_t rdb_reader_u64(struct rdb_reader *r);
double rdb_reader_double(struct rdb_reader *r);
int64_t rdb_reader_time(struct rdb_reader *r);

/* Reads a double in the text form of RDB_ZSET. */
double rdb_reader_double_text(struct rdb_reader *r);
