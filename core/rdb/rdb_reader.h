/* rdb_reader.h: decodes RDB lengths, strings and doubles (rdb_format.h) from untrusted memory, which it
 * borrows.
 *
 * Errors are sticky: after truncated or invalid input every read returns zero or empty. Callers may check
 * rdb_reader_has_failed once after several reads, but before trusting a count. Allocations are bounded by the
 * input size. Thread: the owner's. */
#pragma once

#include "core/base/num.h"
#include "core/base/pace.h"
#include "core/rdb/rdb_format.h"

struct rdb_reader {
    const unsigned char *at;
    const unsigned char *end;
    struct pace *pace; /* optional; set it after init. Every read is a step, and giving up fails the reader */
    bool has_failed;
};

/* A decoded string. `bytes` points into the input, `block` or `scratch`, so the struct must not be copied.
 * Free it with rdb_string_deinit. */
struct rdb_string {
    struct bytes bytes;
    char *block;
    char scratch[NUM_INT_TEXT_MAX];
};

void rdb_reader_init(struct rdb_reader *r, struct bytes from);

static inline bool rdb_reader_has_failed(const struct rdb_reader *r) {
    return r->has_failed;
}

/* Bytes that are left. */
static inline size_t rdb_reader_left(const struct rdb_reader *r) {
    return (size_t)(r->end - r->at);
}

/* Marks the input as corrupt. */
void rdb_reader_fail(struct rdb_reader *r);

uint8_t rdb_reader_byte(struct rdb_reader *r);
uint64_t rdb_reader_length(struct rdb_reader *r);

/* Reads an element count; fails unless `part_bytes` bytes per element remain. */
uint64_t rdb_reader_count(struct rdb_reader *r, size_t part_bytes);

/* Reads a string; empty on failure. */
void rdb_reader_string(struct rdb_reader *r, struct rdb_string *text_out);
void rdb_string_deinit(struct rdb_string *text);

/* Reads a string header and returns the number of payload bytes that follow. */
uint64_t rdb_reader_string_head(struct rdb_reader *r);

/* Borrows the next `len` raw bytes; NULL on failure. */
const unsigned char *rdb_reader_raw(struct rdb_reader *r, size_t len);

/* Little-endian fixed widths. */
uint64_t rdb_reader_u64(struct rdb_reader *r);
double rdb_reader_double(struct rdb_reader *r);
int64_t rdb_reader_time(struct rdb_reader *r);

/* Reads a double in the text form of RDB_ZSET. */
double rdb_reader_double_text(struct rdb_reader *r);
