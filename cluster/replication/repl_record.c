/* repl_record.c: encodes, validates and summarizes records.
 *
 * A record's header:
 *
 *   byte 0       bits 0..2 kind, 3..4 phase, 5..7 level
 *   1, 4..7      the length of the body: its high byte, and its low 32 bits
 *   2..3         step; for REPL_RECORD_GROUP, 1 with is_chain
 *   8..11        sequence
 *   12..15       database; for REPL_RECORD_GROUP, the number of writers
 *
 * The body of a position is its number and time, of 8 bytes each. A fence has none.
 *
 * Large values are referenced because the buffers would grow with them, so that most copies would touch new pages. A
 * replica still copies each once: receiving it straight into its blob would take an iteration per value. */
#include "cluster/replication/repl_record.h"

#include "core/base/buf_ref_range.h"
#include "core/base/num.h"
#include "core/resp/resp_write.h"

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "records are copied as they are");

enum { KIND_MASK = 7, PHASE_SHIFT = 3, PHASE_MASK = 3, LEVEL_SHIFT = 5 };

static_assert(REPL_LEVEL_BASALT == UINT8_MAX >> LEVEL_SHIFT, "the tag holds exactly the levels of commands");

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
                 .step = position->is_chain,
                 .bytes_low = sizeof record.body,
                 .db = position->writers},
                {position->number, position->time_ns}};
    buf_put(to, &record, sizeof record);
}

ATTR_NOINLINE static size_t put_large_value(struct resp_out *out, struct bytes value,
                                            const struct blob_list *blobs) {
    struct blob *shared = blob_list_find(blobs, value.ptr);
    struct blob *blob = shared != NULL ? blob_retain(shared) : blob_new_copy(value);
    resp_bulk_ref(out, blob, bytes_of(blob->data, value.len));
    blob_release(blob);
    return value.len;
}

size_t repl_record_put(struct buf *to, const struct repl_record *record, int argc, const struct bytes *argv,
                       const struct blob_list *blobs) {
    size_t start = to->len, value_bytes = 0;
    (void)buf_room(to, sizeof(struct header));
    buf_commit(to, sizeof(struct header));
    if (repl_record_has_command(record)) {
        struct resp_out out;
        resp_out_init(&out, to, 2);
        resp_array(&out, (size_t)argc);
        for (int i = 0; i < argc; i++) {
            if (LIKELY(argv[i].len < BLOB_SHARE_MIN_BYTES))
                resp_bulk(&out, argv[i]);
            else
                value_bytes += put_large_value(&out, argv[i], blobs);
        }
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
    return value_bytes;
}

static bool read_position(struct repl_record *record, const struct header *header) {
    struct position_body body;
    if (record->command.len != sizeof body || header->db > UINT16_MAX)
        return false;
    memcpy(&body, record->command.ptr, sizeof body);
    record->position = (struct repl_position){.number = body.number,
                                              .time_ns = body.time_ns,
                                              .is_group = record->kind == REPL_RECORD_GROUP,
                                              .is_chain = header->step == 1,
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
        phase > REPL_PHASE_AFTER || header.db > INT32_MAX)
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

/* ---- commands with large values ---- */

/* Reads a line such as "$5". Returns its number, or a negative one if the line is malformed. */
static int64_t read_length(struct bytes *rest, const char *type) {
    int64_t length;
    bool is_valid = bytes_take_prefix(rest, type) && num_parse_int(bytes_take_field(rest, '\r'), &length);
    return is_valid && bytes_take_prefix(rest, "\n") ? length : -1;
}

bool repl_record_parse_args(struct buf_span command, struct repl_record_args *args) {
    struct buf_ref_range refs = buf_ref_range_of(command);
    struct bytes rest = command.text;
    int64_t argc = read_length(&rest, "*");
    if (argc <= 0 || argc > INT32_MAX)
        return false;
    for (int64_t i = 0; i < argc; i++) {
        int64_t length = read_length(&rest, "$");
        if (refs.first != refs.end && command.source->ptr + refs.first->at == rest.ptr) {
            if (length < 0 || (uint64_t)length != refs.first->data.len)
                return false;
            DYNARRAY_PUSH(&args->argv, refs.first->data);
            blob_list_add(&args->blobs, blob_retain(refs.first++->blob));
        } else if (length >= 0 && (uint64_t)length <= rest.len) {
            DYNARRAY_PUSH(&args->argv, bytes_of(rest.ptr, (size_t)length));
            rest = bytes_of(rest.ptr + length, rest.len - (size_t)length);
        } else {
            return false;
        }
        if (!bytes_take_prefix(&rest, "\r\n"))
            return false;
    }
    return rest.len == 0 && refs.first == refs.end;
}

void repl_record_deinit_args(struct repl_record_args *args) {
    DYNARRAY_DEINIT(&args->argv);
    blob_list_deinit(&args->blobs);
}

/* ---- summaries ---- */

static void add_db(struct repl_summary *summary, int db) {
    summary->db = summary->commands == 0 || summary->db == db ? db : REPL_DB_UNKNOWN;
}

/* Adds the large values. Returns false if one lies outside a command. */
ATTR_NOINLINE static bool add_large_values(struct repl_summary *summary, struct buf_span records) {
    struct repl_cursor cursor = {.rest = records.text};
    size_t bytes = 0;
    while (repl_cursor_next_command(&cursor))
        bytes +=
            buf_span_size(buf_span_in(records.source, cursor.record.command)) - cursor.record.command.len;
    summary->command_bytes += bytes;
    return records.text.len + bytes == buf_span_size(records);
}

bool repl_summary_add_records(struct repl_summary *summary, struct buf_span records) {
    struct repl_cursor cursor = {.rest = records.text, .record.position = summary->position};
    const struct repl_record *record = &cursor.record;
    while (repl_cursor_next_command(&cursor)) {
        bool is_repeated = summary->commands != 0 && repl_record_is_same_request(&summary->last, record);
        bool may_be_part = record->position.writers != 0 && !record->position.is_chain;
        bool is_transaction = is_repeated || may_be_part;
        summary->transactions += is_transaction && !(is_repeated && summary->is_last_counted);
        summary->is_last_counted = is_transaction;
        summary->last.sequence = record->sequence;
        summary->last.position = record->position;
        add_db(summary, record->db);
        summary->commands++;
        summary->command_bytes += record->command.len;
        summary->has_parts |= may_be_part;
        summary->has_global |= record->kind == REPL_RECORD_GLOBAL;
        summary->levels |= 1U << record->level;
    }
    summary->position = record->position;
    return cursor.rest.len == 0 && (LIKELY(records.source == NULL) || add_large_values(summary, records));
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
