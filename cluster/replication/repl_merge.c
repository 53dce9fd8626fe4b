/* repl_merge.c: a k-way merge by repl_record_order.
 *
 *   I1  a cursor only moves forward, so each shard's records keep their order.
 *   I2  equal places go in shard order. Shard 0 logs SWAPDB, which so precedes the pops that it causes elsewhere.
 *
 * Records compare by the number of their multicast, then a multicast before the single requests with its number, and
 * then by the coordinator's order of routing or, among single requests, by timestamp. Timestamps come from a hybrid
 * clock: a shard's time is the latest that it has seen, from reads too. So if A was acknowledged before B was sent, A
 * has the lower one. That needs a monotonic clock that advances across a command, which the clock source `jiffies` does
 * not.
 *
 * The merge needs no state but the records, so any server can repeat it and get the same bytes. */
#include "cluster/replication/repl_merge.h"

#include "core/base/buf_ref_range.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/base/shard_set.h"

#include <stdio.h>

#define MULTI_TEXT "*1\r\n$5\r\nMULTI\r\n"
#define EXEC_TEXT  "*1\r\n$4\r\nEXEC\r\n"

enum {
    /* Other cores wrote the logs, and the merge reads more of them at once than a CPU's prefetcher can follow. */
    PREFETCH_BYTES = 512,
    SELECT_BYTES_MAX = 33,
    PING_BYTES_MIN = 20, /* with an argument */
    PADDING_BYTES_MIN = 2 * PING_BYTES_MIN,
};

struct source {
    struct repl_cursor cursor;
    struct repl_order order;  /* of its record */
    const struct buf *values; /* the buffer of the records, if it has large values; otherwise NULL */
};

struct merge {
    struct repl_sink sink;
    struct repl_extent extent;
    unsigned heap_count;
    struct source *heap[SHARDS_MAX];
    /* The current request. Its first command is held back until it is known whether MULTI must precede it. */
    size_t command_count;
    struct repl_record first;
    const struct source *first_source;
};

static bool advance(struct source *source) {
    const struct bytes *rest = &source->cursor.rest;
    if (!repl_cursor_next_command(&source->cursor))
        return false;
    source->order = repl_record_order(&source->cursor.record);
    prefetch_lines(rest->ptr, MIN_OF(rest->len, PREFETCH_BYTES));
    return true;
}

/* ---- binary min-heap ---- */

static bool is_before(const struct source *a, const struct source *b) {
    int order = repl_order_compare(a->order, b->order);
    return order != 0 ? order < 0 : a < b; /* I2 */
}

static void heap_push(struct merge *m, struct source *source) {
    unsigned at = m->heap_count++;
    for (; at > 0 && is_before(source, m->heap[(at - 1) / 2]); at = (at - 1) / 2)
        m->heap[at] = m->heap[(at - 1) / 2];
    m->heap[at] = source;
}

static void heap_replace_top(struct merge *m, struct source *source) {
    unsigned at = 0;
    for (unsigned child = 1; child < m->heap_count; at = child, child = 2 * at + 1) {
        child += child + 1 < m->heap_count && is_before(m->heap[child + 1], m->heap[child]);
        if (!is_before(m->heap[child], source))
            break;
        m->heap[at] = m->heap[child];
    }
    m->heap[at] = source;
}

/* ---- output ---- */

static void put_to_sink(struct merge *m, struct bytes data) {
    m->sink.put(m->sink.ctx, data);
    m->extent.bytes += (int64_t)data.len;
}

static struct bytes format_select(char text[SELECT_BYTES_MAX + 1], int db) {
    return bytes_of(text, (size_t)snprintf(text, SELECT_BYTES_MAX + 1, "*2\r\n$6\r\nSELECT\r\n$%zu\r\n%d\r\n",
                                           NUM_TEXT(db).len, db));
}

static void put_select(struct merge *m, int db) {
    char text[SELECT_BYTES_MAX + 1];
    if (UNLIKELY(m->extent.db_after != db))
        put_to_sink(m, format_select(text, db));
    m->extent.db_after = db;
}

/* Puts a command up to its last large value, and returns the rest. */
ATTR_NOINLINE static struct bytes put_large_values(struct merge *m, struct buf_span command) {
    struct bytes rest = command.text;
    for (struct buf_ref_range r = buf_ref_range_of(command); r.first != r.end; r.first++) {
        dcheck(command.source != NULL);
        size_t before = (size_t)(command.source->ptr + r.first->at - rest.ptr);
        put_to_sink(m, bytes_of(rest.ptr, before));
        put_to_sink(m, r.first->data);
        rest = bytes_of(rest.ptr + before, rest.len - before);
    }
    return rest;
}

static void put_command(struct merge *m, const struct source *source, const struct repl_record *record) {
    struct bytes text = record->command;
    put_select(m, record->db);
    if (UNLIKELY(source->values != NULL))
        text = put_large_values(m, buf_span_in(source->values, text));
    put_to_sink(m, text);
}

static void end_request(struct merge *m) {
    if (m->command_count == 1)
        put_command(m, m->first_source, &m->first);
    else if (m->command_count != 0)
        put_to_sink(m, BYTES_LIT(EXEC_TEXT));
    m->command_count = 0;
}

static void emit(struct merge *m, const struct source *source) {
    const struct repl_record *record = &source->cursor.record;
    bool are_parts =
        record->position.writers != 0 && m->first.position.writers != 0 && !record->position.is_chain;
    if ((source != m->first_source && !are_parts) || !repl_record_is_same_request(record, &m->first))
        end_request(m);
    if (m->command_count == 0) {
        m->first = *record;
        m->first_source = source;
    } else {
        if (m->command_count == 1) {
            /* Inside MULTI, SELECT would abort the transaction on a replica that has it disabled. */
            put_select(m, m->first.db);
            put_to_sink(m, BYTES_LIT(MULTI_TEXT));
            put_command(m, m->first_source, &m->first);
        }
        put_command(m, source, record);
    }
    m->command_count++;
}

struct repl_extent repl_merge(struct repl_sink sink, const struct buf_span *records, unsigned count,
                              int db_before) {
    struct source sources[SHARDS_MAX];
    struct merge m = {.sink = sink, .extent = {.db_before = db_before, .db_after = db_before}};
    must(count <= SHARDS_MAX);
    for (unsigned i = 0; i < count; i++) {
        sources[i] = (struct source){.cursor.rest = records[i].text, .values = records[i].source};
        if (advance(&sources[i]))
            heap_push(&m, &sources[i]);
    }
    while (m.heap_count != 0) {
        struct source *top = m.heap[0];
        emit(&m, top);
        heap_replace_top(&m, advance(top) ? top : m.heap[--m.heap_count]); /* I1 */
    }
    end_request(&m);
    return m.extent; /* NOLINT(clang-analyzer-core.StackAddressEscape): it has no pointer */
}

/* ---- a size that is fixed in advance ---- */

struct repl_extent repl_merge_estimate(const struct repl_summary *summary, int db_before) {
    char text[SELECT_BYTES_MAX + 1];
    if (summary->commands == 0)
        return (struct repl_extent){0, db_before, db_before};
    uint64_t bytes =
        summary->command_bytes + summary->transactions * (sizeof MULTI_TEXT - 1 + sizeof EXEC_TEXT - 1);
    if (summary->db == REPL_DB_UNKNOWN)
        bytes += summary->commands * SELECT_BYTES_MAX;
    else if (summary->db != db_before)
        bytes += format_select(text, summary->db).len;
    if (summary->db == REPL_DB_UNKNOWN || summary->has_parts)
        bytes += PADDING_BYTES_MIN;
    return (struct repl_extent){(int64_t)bytes, db_before, summary->db};
}

/* The length of the argument that makes a PING `bytes` long; -1 if there is none. */
static int64_t ping_argument_bytes(int64_t bytes) {
    for (int64_t digits = 1, length; (length = bytes - (PING_BYTES_MIN - 1) - digits) >= 0; digits++)
        if ((int64_t)NUM_TEXT(length).len == digits)
            return length;
    return -1;
}

static void put_ping(struct repl_sink sink, int64_t argument_bytes) {
    char text[256];
    int length = snprintf(text, sizeof text, "*2\r\n$4\r\nping\r\n$%lld\r\n", (long long)argument_bytes);
    sink.put(sink.ctx, bytes_of(text, (size_t)length));
    memset(text, ' ', sizeof text);
    for (size_t left = (size_t)argument_bytes, piece; left != 0; left -= piece) {
        piece = MIN_OF(left, sizeof text);
        sink.put(sink.ctx, bytes_of(text, piece));
    }
    sink.put(sink.ctx, BYTES_LIT("\r\n"));
}

/* One PING cannot have every length, because the length of its argument is written in decimal. Two can. */
bool repl_merge_into(struct repl_sink sink, const struct buf_span *records, unsigned count,
                     const struct repl_extent *extent) {
    struct repl_extent merged = repl_merge(sink, records, count, extent->db_before);
    int64_t padding = extent->bytes - merged.bytes;
    if (extent->db_after != REPL_DB_UNKNOWN && extent->db_after != merged.db_after)
        return false;
    if (padding < PADDING_BYTES_MIN)
        return padding == 0;
    int64_t first = ping_argument_bytes(padding - PING_BYTES_MIN) < 0;
    put_ping(sink, first);
    put_ping(sink, ping_argument_bytes(padding - PING_BYTES_MIN - first));
    return true;
}

static void put_in_buf(void *buf, struct bytes data) {
    buf_put_bytes(buf, data);
}

struct repl_sink repl_sink_of_buf(struct buf *buf) {
    return (struct repl_sink){put_in_buf, buf};
}

#undef MULTI_TEXT
#undef EXEC_TEXT
