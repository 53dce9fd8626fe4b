/* repl_record.c: encodes, validates and summarizes records. */
#include "cluster/replication/repl_record.h"

#include "core/resp/resp_write.h"

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "records are copied as they are");

enum { KIND_MASK = 7, PHASE_SHIFT = 3, PHASE_MASK = 3, LEVEL_SHIFT = 5 };

_Static_assert(REPL_LEVEL_COUNT <= 1 << (8 - LEVEL_SHIFT), "a level fits into the tag");

struct header {
    uint8_t tag; /* kind, phase and level */
    uint8_t bytes_high;
    uint16_t step;
    uint32_t bytes_low; /* of the body */
    uint32_t sequence;
    uint32_t db; /* in a position record: `writers` */
};

struct position_body {
    uint64_t number;
    int64_t time_ns;
};

void repl_record_put_position(struct buf *to, const struct repl_position *position) {
    struct {
        struct header header;
        struct position_body body;
    } record = {{.tag = position->is_group ? REPL_RECORD_GROUP : REPL_RECORD_SINGLE,
                 .bytes_low = sizeof record.body,
                 .db = position->writers},
                {position->number, position->time_ns}};
    buf_put(to, &record, sizeof record);
}

void repl_record_put(struct buf *to, const struct repl_record *record, int argc, const struct bytes *argv) {
    size_t start = to->len;
    (void)buf_room(to, sizeof(struct header));
    buf_commit(to, sizeof(struct header));
    if (repl_record_has_command(record)) {
        struct resp_out out;
        resp_out_init(&out, to, 2);
        resp_array(&out, (size_t)argc);
        for (int i = 0; i < argc; i++)
            resp_bulk(&out, argv[i]);
    }
    uint64_t bytes = to->len - start - sizeof(struct header);
    struct header header = {
        .tag = (uint8_t)(record->kind | record->phase << PHASE_SHIFT | record->level << LEVEL_SHIFT),
        .bytes_high = (uint8_t)(bytes >> 32),
        .step = record->step,
        .bytes_low = (uint32_t)bytes,
        .sequence = record->sequence,
        .db = (uint32_t)record->db,
    };
    memcpy(to->ptr + start, &header, sizeof header);
}

static bool read_position(struct repl_record *record, const struct header *header) {
    struct position_body body;
    if (record->command.len != sizeof body || header->db > UINT16_MAX)
        return false;
    memcpy(&body, record->command.ptr, sizeof body);
    record->position = (struct repl_position){.number = body.number,
                                              .time_ns = body.time_ns,
                                              .is_group = record->kind == REPL_RECORD_GROUP,
                                              .writers = (uint16_t)header->db};
    return record->position.is_group || header->db == 0;
}

bool repl_cursor_next(struct repl_cursor *cursor) {
    struct repl_record *record = &cursor->record;
    struct header header;
    if (cursor->rest.len < sizeof header)
        return false;
    memcpy(&header, cursor->rest.ptr, sizeof header);
    uint64_t bytes = (uint64_t)header.bytes_high << 32 | header.bytes_low;
    unsigned kind = header.tag & KIND_MASK, phase = header.tag >> PHASE_SHIFT & PHASE_MASK;
    unsigned level = header.tag >> LEVEL_SHIFT;
    if (bytes > cursor->rest.len - sizeof header || kind >= REPL_RECORD_KIND_COUNT ||
        phase > REPL_PHASE_AFTER || level >= REPL_LEVEL_COUNT || header.db > INT32_MAX)
        return false;
    record->kind = (enum repl_record_kind)kind;
    record->sequence = header.sequence;
    record->phase = (enum repl_phase)phase;
    record->step = header.step;
    record->level = (enum repl_level)level;
    record->db = (int)header.db;
    record->command = bytes_of(cursor->rest.ptr + sizeof header, bytes);
    if (kind <= REPL_RECORD_GROUP ? !read_position(record, &header)
                                  : (bytes != 0) != repl_record_has_command(record))
        return false;
    cursor->rest = bytes_of(record->command.ptr + bytes, cursor->rest.len - sizeof header - bytes);
    return true;
}

bool repl_cursor_next_command(struct repl_cursor *cursor) {
    while (repl_cursor_next(cursor))
        if (repl_record_has_command(&cursor->record))
            return true;
    return false;
}

/* ---- summaries ---- */

static void add_db(struct repl_summary *summary, int db) {
    summary->db = summary->commands == 0 || summary->db == db ? db : REPL_DB_UNKNOWN;
}

bool repl_summary_add_records(struct repl_summary *summary, struct bytes records) {
    struct repl_cursor cursor = {.rest = records, .record.position = summary->position};
    const struct repl_record *record = &cursor.record;
    while (repl_cursor_next_command(&cursor)) {
        bool is_repeated = summary->commands != 0 && repl_record_is_same_request(&summary->last, record);
        bool is_transaction = is_repeated || record->position.writers != 0;
        summary->transactions += is_transaction && !(is_repeated && summary->is_last_counted);
        summary->is_last_counted = is_transaction;
        summary->last.sequence = record->sequence;
        summary->last.position = record->position;
        add_db(summary, record->db);
        summary->commands++;
        summary->command_bytes += record->command.len;
        summary->has_parts |= record->position.writers != 0;
        summary->has_global |= record->kind == REPL_RECORD_GLOBAL;
        summary->levels |= 1U << record->level;
    }
    summary->position = record->position;
    return cursor.rest.len == 0;
}

void repl_summary_add(struct repl_summary *sum, const struct repl_summary *other) {
    if (other->commands == 0)
        return;
    add_db(sum, other->db);
    sum->commands += other->commands;
    sum->command_bytes += other->command_bytes;
    sum->transactions += other->transactions;
    sum->has_parts |= other->has_parts;
    sum->has_global |= other->has_global;
    sum->levels |= other->levels;
}
