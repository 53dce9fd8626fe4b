/* repl_log.c: chunks, reservations and log batches.
 *
 *   I1  `tail` is NULL, the last chunk of `batch`, or its head if it has no chunks. It is never a reservation.
 *   I2  a chunk moves to the head only together with those that continue its group, and when none of them is open.
 *   I3  a shard inside another shard's reservation touches none of `link`, `is_open` and `continues_group`.
 *   I4  every chunk begins with a position record, so a reader can start at any log batch.
 *
 * This log is apart from the AOF, because replicas need other forms of some commands, and the AOF may be off. */
#include "cluster/replication/repl_log.h"

#include "core/base/mem.h"

enum { RESERVE_BYTES_MAX = 64 << 20, SLACK_BYTES_MIN = 4096 };

static struct repl_log_batch *get_batch(struct repl_log *log) {
    if (log->batch == NULL) {
        log->batch = mem_zalloc_uncounted(sizeof *log->batch);
        link_init_head(&log->batch->chunks);
        link_push_back(&log->batches, &log->batch->link);
        log->tail = &log->batch->head;
    }
    return log->batch;
}

static struct repl_chunk *add_chunk(struct repl_log *log, uint64_t lsn_before) {
    struct repl_chunk *chunk = mem_zalloc_uncounted(sizeof *chunk);
    chunk->continues_group = log->record.position.writers != 0;
    chunk->lsn_before = lsn_before;
    link_push_back(&get_batch(log)->chunks, &chunk->link);
    return chunk;
}

/* A chunk that follows a reservation is taken as soon as that is, so it needs no LSN. Growing a log batch
 * step by step would copy it, and the last one is a good estimate. */
ATTR_COLD static struct repl_chunk *begin_tail(struct repl_log *log) {
    struct repl_log_batch *batch = get_batch(log);
    log->tail = link_is_empty(&batch->chunks) ? &batch->head : add_chunk(log, 0);
    if (log->tail == &batch->head && log->last_text_bytes <= RESERVE_BYTES_MAX)
        buf_reserve(&log->tail->records, log->last_text_bytes + log->last_text_bytes / 8);
    return log->tail;
}

static void put_position(struct repl_chunk *chunk, const struct repl_position *position) {
    const struct repl_position *written = &chunk->written;
    if (chunk->has_written && written->number == position->number &&
        written->is_group == position->is_group &&
        (position->is_group || written->time_ns == position->time_ns))
        return;
    repl_record_put_position(&chunk->records, position); /* I4 */
    chunk->written = *position;
    chunk->has_written = true;
}

void repl_log_init(struct repl_log *log) {
    *log = (struct repl_log){.record = {.kind = REPL_RECORD_KEYED, .phase = REPL_PHASE_COMMAND}};
    link_init_head(&log->batches);
}

void repl_log_deinit(struct repl_log *log) {
    LINK_POP_EACH (struct repl_log_batch, batch, &log->batches, link)
        repl_log_free_batch(batch);
}

void repl_log_begin_group(struct repl_log *log, unsigned writers, uint64_t lsn_before) {
    if (!log->is_on)
        return;
    log->record.position.is_group = true;
    log->record.sequence = 0;
    if (writers == 0)
        return;
    log->tail = add_chunk(log, lsn_before);
    log->record.position.writers = (uint16_t)writers;
    put_position(log->tail, &log->record.position); /* even if no command follows: see repl_cut.h */
    log->bytes += log->tail->records.len;
}

void repl_log_end_group(struct repl_log *log) {
    if (log->record.position.writers != 0)
        log->tail = NULL;
    log->record.position.is_group = false;
    log->record.position.writers = 0;
    log->record.position.is_chain = false;
    repl_log_next_request(log);
}

void repl_log_put(struct repl_log *log, int db, enum repl_level level, int argc, const struct bytes *argv) {
    dcheck(log->is_on);
    log->written_round = UINT64_MAX;
    struct repl_chunk *reservation = log->target.reservation;
    if (log->target.is_reserved && reservation == NULL)
        return;
    struct repl_chunk *chunk = reservation ? reservation : log->tail ? log->tail : begin_tail(log);
    struct repl_record *record = reservation ? &reservation->record : &log->record; /* I3 */
    size_t start = chunk->records.len;
    record->kind = log->record.kind;
    record->step = log->record.step;
    record->db = db;
    record->level = level;
    put_position(chunk, &record->position);
    size_t value_bytes = repl_record_put(&chunk->records, record, argc, argv, log->arg_blobs);
    log->bytes += chunk->records.len - start + value_bytes;
    log->value_bytes += value_bytes;
}

void repl_log_put_draft(struct repl_log *log, const struct repl_chunk *draft) {
    struct repl_cursor cursor = {.rest = buf_span_all(&draft->records).text};
    while (repl_cursor_next_command(&cursor)) {
        const struct repl_record *record = &cursor.record;
        struct repl_record_args args = {0};
        must(repl_record_parse_args(buf_span_in(&draft->records, record->command), &args));
        log->arg_blobs = &args.blobs;
        log->record.kind = record->kind;
        repl_log_put(log, record->db, record->level, (int)args.argv.count, args.argv.items);
        repl_record_deinit_args(&args);
    }
    log->arg_blobs = NULL;
}

/* Without a tail the next record goes to the head, or to a new chunk. */
static struct repl_chunk *find_target(const struct repl_log *log) {
    if (log->target.is_reserved)
        return log->target.reservation;
    if (log->tail != NULL || log->batch == NULL || !link_is_empty(&log->batch->chunks))
        return log->tail;
    return &log->batch->head;
}

size_t repl_log_savepoint(const struct repl_log *log) {
    const struct repl_chunk *chunk = find_target(log);
    return chunk ? chunk->records.len : 0;
}

void repl_log_rollback(struct repl_log *log, size_t savepoint) {
    struct repl_chunk *chunk = find_target(log);
    if (chunk == NULL)
        return;
    must(savepoint <= chunk->records.len);
    buf_truncate(&chunk->records, savepoint);
    chunk->has_written = false;
}

struct repl_chunk *repl_log_reserve(struct repl_log *log, bool is_fence, uint64_t lsn_before) {
    if (LIKELY(!log->is_on))
        return NULL;
    struct repl_chunk *reservation = add_chunk(log, lsn_before);
    log->tail = NULL; /* I1 */
    reservation->is_open = true;
    repl_log_next_request(log);
    reservation->record = log->record;
    repl_log_next_request(log);
    if (is_fence && reservation->record.position.writers != 0) {
        struct repl_record fence = {.kind = REPL_RECORD_FENCE, .sequence = reservation->record.sequence};
        put_position(reservation, &reservation->record.position);
        repl_record_put(&reservation->records, &fence, 0, NULL, NULL);
        log->bytes += reservation->records.len;
    }
    return reservation;
}

struct repl_target repl_log_enter_tail(struct repl_log *log) {
    struct repl_target previous = log->target;
    log->target = (struct repl_target){0};
    return previous;
}

struct repl_target repl_log_enter(struct repl_log *log, struct repl_chunk *reservation,
                                  enum repl_phase phase) {
    struct repl_target previous = log->target;
    log->target = (struct repl_target){.is_reserved = true, .reservation = reservation};
    if (reservation != NULL)
        reservation->record.phase = phase;
    return previous;
}

void repl_log_close(struct repl_log *log, struct repl_chunk *reservation) {
    if (reservation == NULL)
        return;
    must(reservation->is_open);
    reservation->is_open = false;
    if (repl_log_has_sealed(log) && log->on_closed != NULL)
        log->on_closed(log->ctx);
}

/* ---- taking ---- */

void repl_log_seal(struct repl_log *log, void *ctx) {
    must(!log->record.position.is_group);
    get_batch(log)->ctx = ctx;
    log->batch = NULL;
    log->tail = NULL;
    log->last_text_bytes = log->bytes - log->value_bytes;
    log->sealed_value_bytes += log->value_bytes;
    log->bytes = log->value_bytes = 0;
}

static struct repl_log_batch *oldest_batch(const struct repl_log *log) {
    return LINK_FIRST(struct repl_log_batch, &log->batches, link);
}

/* I2. The chunk that a running request appends to must stay where it is, because of its savepoint. */
static bool can_move_first(const struct repl_log *log, const struct repl_log_batch *batch,
                           bool is_in_request) {
    const struct repl_chunk *chunk = LINK_FIRST(struct repl_chunk, &batch->chunks, link), *next;
    for (; chunk != NULL && !chunk->is_open; chunk = next) {
        next = LINK_NEXT(struct repl_chunk, chunk, &batch->chunks, link);
        if (next == NULL)
            return !is_in_request || batch != log->batch;
        if (!next->continues_group)
            return true;
    }
    return false;
}

static void move_first_group(struct repl_log *log, struct repl_log_batch *batch) {
    struct repl_chunk *chunk = LINK_FIRST(struct repl_chunk, &batch->chunks, link);
    do {
        link_remove(&chunk->link);
        buf_put_span(&batch->head.records, buf_span_all(&chunk->records));
        if (log->tail == chunk)
            log->tail = NULL; /* I1 */
        buf_deinit(&chunk->records);
        mem_free(chunk);
        chunk = LINK_FIRST(struct repl_chunk, &batch->chunks, link);
    } while (chunk != NULL && chunk->continues_group);
    batch->head.has_written = false;
}

/* The length of the records that precede those of the running request. */
static size_t bytes_before_request(const struct repl_log *log, const struct repl_log_batch *batch,
                                   struct bytes records) {
    struct repl_cursor cursor = {.rest = records, .record.position = batch->summary.position};
    size_t bytes = 0;
    while (repl_cursor_next_command(&cursor) && !repl_record_is_same_request(&cursor.record, &log->record))
        bytes = records.len - cursor.rest.len;
    return bytes;
}

struct buf_span repl_log_take_records(struct repl_log *log, bool is_in_request) {
    struct repl_log_batch *batch = oldest_batch(log);
    if (batch == NULL)
        return buf_span_plain(BYTES_NONE);
    while (can_move_first(log, batch, is_in_request))
        move_first_group(log, batch);
    const struct buf *head = &batch->head.records;
    if (head->len == batch->taken_bytes)
        return buf_span_plain(BYTES_NONE);
    struct bytes records = bytes_of(head->ptr + batch->taken_bytes, head->len - batch->taken_bytes);
    if (UNLIKELY(is_in_request) && log->tail == &batch->head)
        records.len = bytes_before_request(log, batch, records);
    batch->taken_bytes += records.len;
    must(repl_summary_add_records(&batch->summary, buf_span_in(head, records)));
    return buf_span_in(head, records);
}

struct repl_log_batch *repl_log_take_batch(struct repl_log *log) {
    struct repl_log_batch *batch = oldest_batch(log);
    if (batch == NULL || batch->ctx == NULL || !link_is_empty(&batch->chunks) ||
        batch->taken_bytes != batch->head.records.len)
        return NULL;
    struct buf *records = &batch->head.records;
    if (records->len != 0 &&
        records->cap > 2 * records->len + SLACK_BYTES_MIN) { /* the backlog may hold it */
        records->ptr = mem_realloc_uncounted(records->ptr, records->len);
        records->cap = records->len;
    }
    link_remove(&batch->link);
    return batch;
}

uint64_t repl_log_taken_lsn(const struct repl_log *log) {
    const struct repl_log_batch *batch = oldest_batch(log);
    const struct repl_chunk *chunk = batch ? LINK_FIRST(struct repl_chunk, &batch->chunks, link) : NULL;
    return chunk ? chunk->lsn_before : UINT64_MAX;
}

void repl_log_free_batch(struct repl_log_batch *batch) {
    LINK_POP_EACH (struct repl_chunk, chunk, &batch->chunks, link) {
        buf_deinit(&chunk->records);
        mem_free(chunk);
    }
    buf_deinit(&batch->head.records);
    mem_free(batch);
}
