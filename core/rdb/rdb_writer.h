/* rdb_writer.h: appends RDB lengths, strings and doubles (rdb_format.h) to a buffer.
 *
 * The caller owns the buffer and may drain it between calls. Nothing fails. Thread: the owner's. */
#pragma once

#include "core/base/buf.h"
#include "core/rdb/rdb_format.h"

struct cow;

struct rdb_writer {
    struct buf *out;     /* borrowed */
    bool is_compressing; /* try LZF on strings longer than 20 bytes */
    bool is_for_reply;   /* a client sees the bytes, so they are compressed as in Redis; false after init */
    unsigned tried;      /* compression attempts */
    unsigned packed;     /* successful attempts */
};

void rdb_writer_init(struct rdb_writer *w, struct buf *out, bool is_compressing);

static inline void rdb_writer_byte(struct rdb_writer *w, unsigned byte) {
    buf_put_char(w->out, (char)byte);
}

void rdb_writer_length(struct rdb_writer *w, uint64_t length);

/* Writes a string as a 32-bit integer if possible, else compressed if that is smaller, else raw. */
void rdb_writer_string(struct rdb_writer *w, struct bytes text);

/* Writes a string in steps of about `bytes_max`, and returns true after the last. A string that takes several steps is
 * not compressed. *done is 0 before the first step, and again after the last. If `text` is frozen, `cow` has its
 * preserved pages (cow_preserve_pages); otherwise `cow` is NULL. */
bool rdb_writer_string_step(struct rdb_writer *w, struct bytes text, const struct cow *cow, size_t *done,
                            size_t bytes_max);

/* Writes LZF data whose uncompressed size is `len` bytes. */
void rdb_writer_compressed(struct rdb_writer *w, struct bytes packed, size_t len);

/* Writes the string that is the decimal text of `value`. */
void rdb_writer_int(struct rdb_writer *w, int64_t value);

/* Writes bytes without a length prefix. */
void rdb_writer_raw(struct rdb_writer *w, const void *bytes, size_t len);

/* Little-endian fixed widths. */
void rdb_writer_u64(struct rdb_writer *w, uint64_t value);
void rdb_writer_double(struct rdb_writer *w, double value);
void rdb_writer_time(struct rdb_writer *w, int64_t unix_ms);
