/* repl_merge.c: two nested k-way merges: shards by timestamp, and the parts of one group by sequence number.
 *
 *   I1  a cursor only moves forward, so each shard's records keep their order.
 *   I2  a cursor with records left is in `by_time`, or parked at a group that other shards have not reached yet.
 *   I3  equal keys go in shard order. Shard 0 logs SWAPDB, which so precedes the pops that it causes elsewhere. */
#include "cluster/replication/repl_merge.h"

#include "core/base/num.h"
#include "core/base/shard_set.h"

/* Other cores wrote the logs, and the merge reads more of them at once than a CPU's prefetcher can follow. */
enum { PREFETCH_BYTES = 512 };

struct cursor {
    const struct link *chunks, *chunk;
    const char *next, *end; /* the rest of the chunk */
    struct repl_record record;
    const char *command; /* of `record`; NULL: the segment is exhausted */
    int64_t key;         /* in its heap */
};

struct heap {
    unsigned count;
    struct cursor *items[SHARDS_MAX];
};

struct merge {
    struct repl_backlog *backlog;
    struct heap by_time, by_sequence;
    struct cursor *parked[SHARDS_MAX];
    unsigned parked_count;
    /* The current request. Its first command is held back until it is known whether MULTI must precede it. */
    size_t command_count;
    struct repl_record first;
    const char *first_command;
};

static void cursor_advance(struct cursor *c) {
    while (c->next == c->end) {
        c->chunk = c->chunk->next;
        if (c->chunk == c->chunks) {
            c->command = NULL;
            return;
        }
        const struct buf *records = &CONTAINER_OF(c->chunk, const struct repl_chunk, link)->records;
        c->next = records->ptr;
        c->end = records->len ? records->ptr + records->len : records->ptr;
    }
    memcpy(&c->record, c->next, sizeof c->record);
    c->command = c->next + sizeof c->record;
    c->next = c->command + c->record.bytes;
    size_t left = (size_t)(c->end - c->next);
    prefetch_lines(c->next, left < PREFETCH_BYTES ? left : PREFETCH_BYTES);
}

/* ---- binary min-heap ---- */

static bool is_before(const struct cursor *a, const struct cursor *b) {
    return a->key != b->key ? a->key < b->key : a < b; /* I3 */
}

static void heap_push(struct heap *heap, struct cursor *c, int64_t key) {
    unsigned at = heap->count++;
    c->key = key;
    for (; at > 0 && is_before(c, heap->items[(at - 1) / 2]); at = (at - 1) / 2)
        heap->items[at] = heap->items[(at - 1) / 2];
    heap->items[at] = c;
}

static struct cursor *heap_pop(struct heap *heap) {
    struct cursor *top = heap->items[0], *last = heap->items[--heap->count];
    unsigned at = 0;
    for (unsigned child = 1; child < heap->count; at = child, child = 2 * at + 1) {
        child += child + 1 < heap->count && is_before(heap->items[child + 1], heap->items[child]);
        if (!is_before(heap->items[child], last))
            break;
        heap->items[at] = heap->items[child];
    }
    heap->items[at] = last;
    return top;
}

/* ---- output ---- */

static void put_select(struct repl_backlog *backlog, int db) {
    if (LIKELY(backlog->has_db && backlog->db == db))
        return;
    char digits[NUM_INT_TEXT_MAX];
    struct buf text = {0};
    buf_printf(&text, "*2\r\n$6\r\nSELECT\r\n$%zu\r\n%d\r\n", num_from_int(digits, db), db);
    repl_backlog_append(backlog, buf_bytes(&text));
    buf_deinit(&text);
    backlog->db = db;
    backlog->has_db = true;
}

static void put_command(struct repl_backlog *backlog, const struct repl_record *record, const char *command) {
    put_select(backlog, record->db);
    repl_backlog_append(backlog, bytes_of(command, record->bytes));
    backlog->level_end[record->level] = backlog->end;
}

static void end_request(struct merge *m) {
    if (m->command_count == 0)
        return;
    if (m->command_count == 1)
        put_command(m->backlog, &m->first, m->first_command);
    else
        repl_backlog_append(m->backlog, BYTES_LIT("*1\r\n$4\r\nEXEC\r\n"));
    m->backlog->write_end = m->backlog->end;
    m->command_count = 0;
}

/* Emits the cursor's record and advances. */
static void emit(struct merge *m, struct cursor *c) {
    if (c->record.position.sequence != m->first.position.sequence)
        end_request(m);
    if (m->command_count == 0) {
        m->first = c->record;
        m->first_command = c->command;
    } else {
        if (m->command_count == 1) {
            /* Inside MULTI, SELECT would abort the transaction on a replica that has it disabled. */
            put_select(m->backlog, m->first.db);
            repl_backlog_append(m->backlog, BYTES_LIT("*1\r\n$5\r\nMULTI\r\n"));
            put_command(m->backlog, &m->first, m->first_command);
        }
        put_command(m->backlog, &c->record, c->command);
    }
    m->command_count++;
    cursor_advance(c);
}

/* ---- order ---- */

/* Puts the cursor into the heap for its record. `group` is the one being emitted, or 0. */
static void schedule(struct merge *m, struct cursor *c, uint64_t group) {
    const struct repl_position *position = &c->record.position;
    if (c->command == NULL)
        return;
    if (group != 0 && position->group == group)
        heap_push(&m->by_sequence, c,
                  (int64_t)position->sequence << 24 | position->phase << 16 | c->record.step);
    else
        heap_push(&m->by_time, c, position->time_ns);
}

static void emit_local(struct merge *m, struct cursor *c) {
    do
        emit(m, c);
    while (c->command != NULL && c->record.position.group == 0 && c->record.position.time_ns == c->key);
    schedule(m, c, 0);
}

/* Parks the cursor at the empty record that opens its group. True if all participants have now arrived. */
static bool park(struct merge *m, struct cursor *c) {
    unsigned arrived = 0;
    m->parked[m->parked_count++] = c;
    for (unsigned i = 0; i < m->parked_count; i++)
        arrived += m->parked[i]->record.position.group == c->record.position.group;
    return arrived == c->record.position.group_size;
}

static void emit_group(struct merge *m, uint64_t group) {
    for (unsigned i = m->parked_count; i-- > 0;) {
        struct cursor *c = m->parked[i];
        if (c->record.position.group != group)
            continue;
        m->parked[i] = m->parked[--m->parked_count];
        must(c->record.bytes == 0);
        cursor_advance(c);
        schedule(m, c, group);
    }
    while (m->by_sequence.count != 0) {
        struct cursor *c = heap_pop(&m->by_sequence);
        emit(m, c);
        schedule(m, c, group);
    }
}

bool repl_merge(struct repl_backlog *backlog, struct repl_segment *const *segments, unsigned count) {
    struct cursor cursors[SHARDS_MAX];
    struct merge m = {.backlog = backlog};
    must(count <= SHARDS_MAX);
    for (unsigned i = 0; i < count; i++) {
        cursors[i] = (struct cursor){.chunks = &segments[i]->chunks, .chunk = &segments[i]->chunks};
        cursor_advance(&cursors[i]);
        schedule(&m, &cursors[i], 0);
    }
    while (m.by_time.count != 0) {
        struct cursor *c = heap_pop(&m.by_time);
        if (c->record.position.group == 0)
            emit_local(&m, c);
        else if (park(&m, c))
            emit_group(&m, c->record.position.group);
        end_request(&m);
    }
    return m.parked_count == 0; /* I2 */
}
