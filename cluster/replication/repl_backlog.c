/* repl_backlog.c: a queue of blocks that are aligned to stream offsets, so that a division finds any byte.
 *
 *   I1  the first block covers `start`, and the blocks are consecutive. One that only held rounds cover may be NULL.
 *   I2  held rounds end after `start`. One that has been merged stays in the array, without its records.
 *
 * used_memory counts a large value twice while a key and the backlog share its blob, and so can exceed the resident
 * memory by up to repl-backlog-size. That room is needed, because the next APPEND or SETRANGE copies the value. */
#include "cluster/replication/repl_backlog.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/shard_set.h"

/* A held part costs about as much memory as this many bytes of the stream. */
enum { BLOCK_BYTES = 64 << 10, HELD_PART_BYTES_MIN = 256 };

/* Fills the stream from `offset` on. Ignores what falls outside [backlog->start, end). */
struct writer {
    struct repl_backlog *backlog;
    int64_t offset, end;
};

static size_t block_index(const struct repl_backlog *backlog, int64_t offset) {
    return (size_t)(offset / BLOCK_BYTES - backlog->start / BLOCK_BYTES); /* I1 */
}

/* How many of `bytes` from `offset` on lie in one block. */
static size_t span_bytes(int64_t offset, size_t bytes) {
    return MIN_OF(bytes, (size_t)(BLOCK_BYTES - offset % BLOCK_BYTES));
}

static void free_blocks(struct repl_backlog *backlog, size_t count) {
    for (size_t i = 0; i < count; i++)
        mem_free(backlog->blocks.items[i]);
    DYNARRAY_DROP_FRONT(&backlog->blocks, count);
}

static char *get_block(struct repl_backlog *backlog, int64_t offset) {
    size_t index = block_index(backlog, offset);
    while (UNLIKELY(index >= backlog->blocks.count))
        DYNARRAY_PUSH(&backlog->blocks, NULL);
    char **block = &backlog->blocks.items[index];
    if (UNLIKELY(*block == NULL))
        *block = mem_alloc_uncounted(BLOCK_BYTES);
    return *block;
}

static void write_next(void *ctx, struct bytes data) {
    struct writer *w = ctx;
    int64_t from = w->offset, at = MAX_OF(from, w->backlog->start);
    w->offset += (int64_t)data.len;
    for (int64_t end = MIN_OF(w->offset, w->end); at < end;) {
        size_t bytes = span_bytes(at, (size_t)(end - at));
        memcpy(get_block(w->backlog, at) + at % BLOCK_BYTES, data.ptr + (at - from), bytes);
        at += (int64_t)bytes;
    }
}

void repl_backlog_append(struct repl_backlog *backlog, struct bytes data) {
    write_next(&(struct writer){backlog, backlog->end, INT64_MAX}, data);
    backlog->end += (int64_t)data.len;
}

/* ---- rounds ---- */

static struct repl_held_round *held_of(const struct repl_backlog *backlog) {
    return backlog->held_start ? backlog->held.items + backlog->held_start : backlog->held.items;
}

static size_t held_count(const struct repl_backlog *backlog) {
    return backlog->held.count - backlog->held_start;
}

/* The number of held rounds that end at or before `offset`. */
static size_t count_held_before(const struct repl_backlog *backlog, int64_t offset) {
    size_t low = 0;
    for (size_t high = held_count(backlog); low < high;) {
        const struct repl_held_round *middle = &held_of(backlog)[low + (high - low) / 2];
        if (middle->start + middle->extent.bytes <= offset)
            low += (high - low) / 2 + 1;
        else
            high = low + (high - low) / 2;
    }
    return low;
}

static void view_parts(struct repl_round_records round, struct buf_span *views) {
    views[0] = buf_span_plain(BYTES_NONE);
    for (unsigned i = 0; i < round.count; i++)
        views[i] = buf_span_all(&round.parts[i]);
}

static void free_parts(struct repl_round_records round) {
    for (unsigned i = 0; i < round.count; i++)
        buf_deinit(&round.parts[i]);
}

static void free_held(struct repl_held_round *held) {
    free_parts(held->records);
    mem_free(held->records.parts);
    held->records = (struct repl_round_records){0};
}

static void merge_at(struct repl_backlog *backlog, int64_t start, const struct repl_extent *extent,
                     struct repl_round_records round) {
    struct buf_span views[SHARDS_MAX];
    struct writer w = {backlog, start, start + extent->bytes};
    view_parts(round, views);
    if (repl_merge_into((struct repl_sink){write_next, &w}, views, round.count, extent))
        return;
    while (w.offset < w.end)
        write_next(&w, BYTES_LIT("\n"));
    for (unsigned level = 0; level < REPL_LEVEL_COUNT; level++)
        backlog->excluded_end[level] = backlog->end;
}

static void merge_held(struct repl_backlog *backlog, struct repl_held_round *held) {
    if (held->records.count != 0)
        merge_at(backlog, held->start, &held->extent, held->records);
    free_held(held);
}

static void end_round(struct repl_backlog *backlog, const struct repl_extent *extent, unsigned levels) {
    if (extent->bytes == 0)
        return;
    backlog->write_end = backlog->end += extent->bytes;
    backlog->has_db = extent->db_after != REPL_DB_UNKNOWN;
    backlog->db = backlog->has_db ? extent->db_after : backlog->db;
    for (unsigned level = 0; level < REPL_LEVEL_COUNT; level++)
        if (levels >> level & 1)
            backlog->level_end[level] = backlog->end;
}

struct repl_extent repl_backlog_merge(struct repl_backlog *backlog, struct repl_round_records round) {
    struct buf_span views[SHARDS_MAX];
    struct writer w = {backlog, backlog->end, INT64_MAX};
    view_parts(round, views);
    struct repl_extent extent =
        repl_merge((struct repl_sink){write_next, &w}, views, round.count, repl_backlog_db(backlog));
    end_round(backlog, &extent, round.levels);
    free_parts(round);
    return extent;
}

void repl_backlog_hold(struct repl_backlog *backlog, struct repl_round_records round,
                       const struct repl_extent *extent) {
    int64_t start = backlog->end;
    end_round(backlog, extent, round.levels);
    if (round.count == 0 || extent->bytes < (int64_t)round.count * HELD_PART_BYTES_MIN) {
        merge_at(backlog, start, extent, round);
        free_parts(round);
        return;
    }
    size_t bytes = round.count * sizeof *round.parts;
    round.parts = memcpy(mem_alloc_uncounted(bytes), round.parts, bytes);
    DYNARRAY_PUSH(&backlog->held, (struct repl_held_round){start, *extent, round});
}

/* ---- reading and trimming ---- */

size_t repl_backlog_read(struct repl_backlog *backlog, int64_t offset, size_t bytes_max, struct buf *out) {
    must(offset >= backlog->start);
    must(offset <= backlog->end);
    size_t total = MIN_OF((size_t)(backlog->end - offset), bytes_max);
    for (size_t i = count_held_before(backlog, offset);
         i < held_count(backlog) && held_of(backlog)[i].start < offset + (int64_t)total; i++)
        merge_held(backlog, &held_of(backlog)[i]);
    buf_reserve(out, out->len + total);
    for (size_t left = total; left != 0;) {
        size_t bytes = span_bytes(offset, left);
        buf_put(out, backlog->blocks.items[block_index(backlog, offset)] + offset % BLOCK_BYTES, bytes);
        offset += (int64_t)bytes;
        left -= bytes;
    }
    return total;
}

void repl_backlog_trim(struct repl_backlog *backlog, int64_t offset) {
    must(offset <= backlog->end);
    if (offset <= backlog->start)
        return;
    size_t blocks = block_index(backlog, offset), rounds = count_held_before(backlog, offset); /* I2 */
    free_blocks(backlog, MIN_OF(blocks, backlog->blocks.count));
    for (size_t i = 0; i < rounds; i++)
        free_held(&held_of(backlog)[i]);
    backlog->held_start += rounds;
    if (backlog->held_start > backlog->held.count / 2) { /* more often would take quadratic time */
        DYNARRAY_DROP_FRONT(&backlog->held, backlog->held_start);
        backlog->held_start = 0;
    }
    backlog->start = offset;
}

void repl_backlog_clear(struct repl_backlog *backlog) {
    repl_backlog_trim(backlog, backlog->end);
    free_blocks(backlog, backlog->blocks.count);
    DYNARRAY_DEINIT(&backlog->blocks);
    DYNARRAY_DEINIT(&backlog->held);
    backlog->has_db = false;
}

bool repl_backlog_is_compatible(const struct repl_backlog *backlog, int64_t offset, enum repl_level level) {
    for (unsigned needed = 0; needed < REPL_LEVEL_COUNT; needed++)
        if (backlog->level_end[needed] > offset && !repl_level_can_apply(level, (enum repl_level)needed))
            return false;
    return backlog->excluded_end[level] <= offset;
}

enum repl_level repl_backlog_oldest_reader(const struct repl_backlog *backlog, enum repl_level if_none) {
    for (unsigned level = 0; level < REPL_LEVEL_COUNT; level++)
        if (backlog->reader_end[level] > backlog->start)
            return (enum repl_level)level;
    return if_none;
}
