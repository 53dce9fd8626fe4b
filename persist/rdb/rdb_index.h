/* rdb_index.h: the list of an RDB file's blocks, with which several threads can read it.
 *
 * A block starts with SELECTDB and holds only whole keys. Two AUX fields follow the last one:
 *
 *   basalt-index     directly after it. One section per writer, of words that each end with a space: "s3" names the
 *                    writer, "d0:1500" says that it has saved 1500 keys of database 0, and a number is the offset of
 *                    one of its blocks. A block ends where the next one in the file begins.
 *   basalt-index-at  the offset of the first field. It is near the end of the file, where a reader searches for it.
 *
 * Other readers ignore both. A file that is smaller than one full block has neither. An index that has been read is
 * only a claim: the file may have been edited, or a value may look like an index. Thread: any. */
#pragma once

#include "core/base/buf.h"
#include "core/rdb/rdb_window.h"

/* ---- writing: each writer appends to its own section, and the sections are concatenated in any order ---- */

void rdb_index_begin_section(struct buf *section, unsigned writer);
void rdb_index_add_keys(struct buf *section, int db, uint64_t keys);
void rdb_index_add_block(struct buf *section, uint64_t offset);

/* Append basalt-index and basalt-index-at; other items may come between them. `end` is where the last block ends. */
void rdb_index_put(struct buf *out, struct bytes sections, uint64_t end);
void rdb_index_put_locator(struct buf *out, uint64_t end);

/* ---- reading ---- */

struct rdb_index_block {
    uint64_t offset, end;
    unsigned writer;   /* below writer_count */
    unsigned sequence; /* among that writer's blocks */
};

struct rdb_index {
    /* In file order and without gaps; none is empty, overlaps the magic or ends beyond the file. */
    struct rdb_index_block *blocks;
    size_t count; /* 0: there is no index */
    unsigned writer_count;
    uint64_t *db_keys; /* the number of keys per database, as a hint; NULL without an index */
};

/* Reads the index of a file of `bytes` bytes. The result is empty if it is absent, malformed or unreadable. */
void rdb_index_read(struct rdb_source source, uint64_t bytes, int db_count, struct rdb_index *index_out);
void rdb_index_deinit(struct rdb_index *index);

/* Returns the thread that should read a block. If keys are placed as they were when the file was written, that thread
 * owns all keys of the block. Otherwise each writer's blocks are spread over the threads that have taken over its range
 * of slots. */
static inline unsigned rdb_index_reader_of(const struct rdb_index *index, const struct rdb_index_block *block,
                                           unsigned thread_count) {
    return (block->writer * thread_count + block->sequence % thread_count) / index->writer_count;
}
