/* repl_backlog.c: a queue of blocks that are aligned to stream offsets, so that a division finds any byte.
 *
 *   I1  the first block covers `start`, and the blocks are consecutive. */
#include "cluster/replication/repl_backlog.h"

#include "core/base/mem.h"

enum { BLOCK_BYTES = 64 << 10 };

static char **blocks_of(const struct repl_backlog *backlog) {
    return (char **)(void *)backlog->blocks.ptr;
}

static size_t block_count(const struct repl_backlog *backlog) {
    return backlog->blocks.len / sizeof(char *);
}

static size_t block_index(const struct repl_backlog *backlog, int64_t offset) {
    return (size_t)(offset / BLOCK_BYTES - backlog->start / BLOCK_BYTES); /* I1 */
}

/* How many of `bytes` from `offset` on lie in one block. */
static size_t span_bytes(int64_t offset, size_t bytes) {
    size_t rest = (size_t)(BLOCK_BYTES - offset % BLOCK_BYTES);
    return bytes < rest ? bytes : rest;
}

static void free_blocks(struct repl_backlog *backlog, size_t count) {
    for (size_t i = 0; i < count; i++)
        mem_free(blocks_of(backlog)[i]);
    if (count != 0)
        buf_consume(&backlog->blocks, count * sizeof(char *));
}

void repl_backlog_clear(struct repl_backlog *backlog) {
    free_blocks(backlog, block_count(backlog));
    buf_deinit(&backlog->blocks);
    backlog->start = backlog->end;
    backlog->has_db = false;
}

void repl_backlog_append(struct repl_backlog *backlog, struct bytes data) {
    while (data.len != 0) {
        size_t index = block_index(backlog, backlog->end);
        if (index == block_count(backlog)) {
            char *block = mem_alloc(BLOCK_BYTES);
            buf_put(&backlog->blocks, &block, sizeof block);
        }
        size_t bytes = span_bytes(backlog->end, data.len);
        memcpy(blocks_of(backlog)[index] + backlog->end % BLOCK_BYTES, data.ptr, bytes);
        backlog->end += (int64_t)bytes;
        data = bytes_of(data.ptr + bytes, data.len - bytes);
    }
}

size_t repl_backlog_read(const struct repl_backlog *backlog, int64_t offset, size_t bytes_max,
                         struct buf *out) {
    must(offset >= backlog->start);
    must(offset <= backlog->end);
    size_t total = (size_t)(backlog->end - offset) < bytes_max ? (size_t)(backlog->end - offset) : bytes_max;
    buf_reserve(out, out->len + total);
    for (size_t left = total; left != 0;) {
        size_t bytes = span_bytes(offset, left);
        buf_put(out, blocks_of(backlog)[block_index(backlog, offset)] + offset % BLOCK_BYTES, bytes);
        offset += (int64_t)bytes;
        left -= bytes;
    }
    return total;
}

void repl_backlog_trim(struct repl_backlog *backlog, int64_t offset) {
    must(offset <= backlog->end);
    if (offset <= backlog->start)
        return;
    free_blocks(backlog, block_index(backlog, offset));
    backlog->start = offset;
}

bool repl_backlog_is_compatible(const struct repl_backlog *backlog, int64_t offset, enum repl_level level) {
    for (unsigned higher = level + 1; higher < REPL_LEVEL_COUNT; higher++)
        if (backlog->level_end[higher] > offset)
            return false;
    return backlog->excluded_end[level] <= offset;
}

enum repl_level repl_backlog_oldest_reader(const struct repl_backlog *backlog, enum repl_level if_none) {
    for (unsigned level = 0; level < REPL_LEVEL_COUNT; level++)
        if (backlog->reader_end[level] > backlog->start)
            return (enum repl_level)level;
    return if_none;
}
