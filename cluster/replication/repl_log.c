/* repl_log.c: chunks, reservations and segments.
 *
 *   I1  `tail` is NULL or the last chunk of `segment`, and never a reservation.
 *   I2  a segment is handed over exactly once: when it is sealed and has no open reservation.
 *   I3  a shard that has entered another shard's reservation touches only its `records` and `position`. */
#include "cluster/replication/repl_log.h"

#include "core/base/mem.h"
#include "core/resp/resp_write.h"

static struct repl_segment *get_segment(struct repl_log *log) {
    if (log->segment == NULL) {
        log->segment = mem_zalloc(sizeof *log->segment);
        link_init_head(&log->segment->chunks);
    }
    return log->segment;
}

static struct repl_chunk *add_chunk(struct repl_log *log) {
    struct repl_chunk *chunk = mem_zalloc(sizeof *chunk);
    chunk->segment = get_segment(log);
    link_push_back(&chunk->segment->chunks, &chunk->link);
    return chunk;
}

static struct repl_chunk *get_tail(struct repl_log *log) {
    if (log->tail == NULL)
        log->tail = add_chunk(log);
    return log->tail;
}

void repl_log_deinit(struct repl_log *log) {
    if (log->segment != NULL)
        repl_log_free_segment(log->segment);
}

void repl_log_begin_group(struct repl_log *log, uint64_t group, unsigned group_size) {
    if (!log->is_on)
        return;
    log->position.group = group;
    log->position.group_size = (uint16_t)group_size;
    log->position.sequence = 0;
    struct repl_record record = {.position = log->position};
    buf_put(&get_tail(log)->records, &record, sizeof record);
    log->bytes += sizeof record;
}

void repl_log_end_group(struct repl_log *log) {
    log->position.group = 0;
    repl_log_next_request(log);
}

void repl_log_put(struct repl_log *log, int db, enum repl_level level, int argc, const struct bytes *argv) {
    dcheck(log->is_on);
    struct repl_chunk *reservation = log->target.reservation;
    if (log->target.is_reserved && reservation == NULL)
        return;
    struct buf *records = reservation ? &reservation->records : &get_tail(log)->records; /* I3 */
    struct repl_record record = {.position = reservation ? reservation->position : log->position,
                                 .db = db,
                                 .level = (uint16_t)level,
                                 .step = log->step};
    if (reservation == NULL)
        record.position.phase = REPL_PHASE_COMMAND;
    size_t start = records->len;
    (void)buf_room(records, sizeof record);
    buf_commit(records, sizeof record);
    struct resp_out out;
    resp_out_init(&out, records, 2);
    resp_array(&out, (size_t)argc);
    for (int i = 0; i < argc; i++)
        resp_bulk(&out, argv[i]);
    record.bytes = records->len - start - sizeof record;
    memcpy(records->ptr + start, &record, sizeof record);
    log->bytes += records->len - start;
}

static struct repl_chunk *find_target(const struct repl_log *log) {
    return log->target.is_reserved ? log->target.reservation : log->tail;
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
    chunk->records.len = savepoint;
}

struct repl_chunk *repl_log_reserve(struct repl_log *log) {
    if (LIKELY(!log->is_on))
        return NULL;
    struct repl_chunk *reservation = add_chunk(log);
    log->tail = NULL; /* I1 */
    reservation->segment->open_reservations++;
    repl_log_next_request(log);
    reservation->position = log->position;
    repl_log_next_request(log);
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
        reservation->position.phase = (uint8_t)phase;
    return previous;
}

static void hand_over_if_complete(struct repl_segment *segment) {
    if (segment->open_reservations == 0 && segment->on_complete != NULL) /* I2 */
        segment->on_complete(segment->ctx, segment);
}

void repl_log_close(struct repl_chunk *reservation) {
    if (reservation == NULL)
        return;
    must(reservation->segment->open_reservations > 0);
    reservation->segment->open_reservations--;
    hand_over_if_complete(reservation->segment);
}

void repl_log_seal(struct repl_log *log, void (*on_complete)(void *ctx, struct repl_segment *segment),
                   void *ctx) {
    must(log->position.group == 0);
    struct repl_segment *segment = get_segment(log);
    log->segment = NULL;
    log->tail = NULL;
    log->bytes = 0;
    segment->on_complete = on_complete;
    segment->ctx = ctx;
    hand_over_if_complete(segment);
}

void repl_log_free_segment(struct repl_segment *segment) {
    struct link *node;
    while ((node = link_pop_front(&segment->chunks)) != NULL) {
        struct repl_chunk *chunk = CONTAINER_OF(node, struct repl_chunk, link);
        buf_deinit(&chunk->records);
        mem_free(chunk);
    }
    mem_free(segment);
}
