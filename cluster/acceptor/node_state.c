/* node_state.c: the slots of the state file, and the judgement of a start.
 *
 * The text of the record is also what a replica sends in its handshake, and what the stream has in `REPLCONF capa
 * group=RECORD`. */
#include "cluster/acceptor/node_state.h"

#include "core/base/digest/crc64.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/base/pack.h"

#define NODE_STATE_MAGIC "BASALTN1" /* the last character is the version */

/* ---- slots ---- */

void node_state_encode(const struct node_state *s, struct buf *slot) {
    const uint64_t numbers[] = {s->serial,          s->file_id,
                                s->boot_id,         s->acceptor.upstream,
                                s->acceptor.shard,  s->setting,
                                s->evidence,        (uint64_t)s->role.port,
                                s->role.configured, (uint64_t)s->stop.offset,
                                s->aof.id,          s->aof.count};
    size_t start = slot->len;
    struct buf text = {0};
    BUF_PUT_LIT(slot, NODE_STATE_MAGIC);
    buf_put(slot, numbers, sizeof numbers);
    buf_put(slot, s->aof.segments, s->aof.count * sizeof *s->aof.segments);
    pack_put_text(slot, bytes_cstr(s->stop.id));
    acceptor_address_put(&s->role.primary, &text);
    pack_put_text(slot, buf_bytes(&text));
    text.len = 0;
    acceptor_record_put(&s->acceptor.record, &text);
    pack_put_text(slot, buf_bytes(&text));
    pack_put_u64(slot, crc64_feed(0, slot->ptr + start, slot->len - start));
    pack_put_u64(slot, s->file_inode);
    pack_put_u64(slot, s->aof_inode);
    must(slot->len - start <= NODE_STATE_SLOT_BYTES);
    buf_deinit(&text);
}

static bool decode_slot(struct bytes file, size_t index, struct node_state *s) {
    size_t start = MIN_OF(index * NODE_STATE_SLOT_BYTES, file.len);
    struct pack_reader r = {.rest = bytes_of(file.ptr + start, file.len - start)};
    pack_require(&r, bytes_equal(pack_take_bytes(&r, strlen(NODE_STATE_MAGIC)), BYTES_LIT(NODE_STATE_MAGIC)));
    *s = (struct node_state){.serial = pack_take_up_to(&r, INT64_MAX)};
    s->file_id = pack_take_u64(&r);
    s->boot_id = pack_take_u64(&r);
    s->acceptor.upstream = pack_take_u64(&r);
    s->acceptor.shard = pack_take_u64(&r);
    s->setting = (unsigned)pack_take_up_to(&r, INT32_MAX);
    s->evidence = (enum node_evidence)pack_take_up_to(&r, NODE_EVIDENCE_AOF);
    s->role.port = (int)pack_take_up_to(&r, UINT16_MAX);
    s->role.configured = pack_take_u64(&r);
    s->stop.offset = (int64_t)pack_take_up_to(&r, INT64_MAX);
    s->aof.id = pack_take_u64(&r);
    s->aof.count = (unsigned)pack_take_up_to(&r, SHARDS_MAX);
    for (unsigned k = 0; k < s->aof.count; k++)
        s->aof.segments[k] = pack_take_u64(&r);
    struct bytes id = pack_take_text(&r), primary = pack_take_text(&r), record = pack_take_text(&r);
    size_t checked_bytes = file.len - start - r.rest.len;
    if (r.has_failed || pack_take_u64(&r) != crc64_feed(0, file.ptr + start, checked_bytes) ||
        id.len > NODE_STATE_ID_CHARS)
        return false;
    memcpy(s->stop.id, id.ptr, id.len);
    /* The inodes follow the checksum, where version 0.3.0 has zeros and does not look. They matter only once birth
     * times are hidden, and damage to them then makes the file count as a copy. */
    s->file_inode = pack_take_u64(&r);
    s->aof_inode = pack_take_u64(&r);
    return acceptor_address_parse(primary, &s->role.primary) &&
           acceptor_record_parse(record, &s->acceptor.record);
}

/* The five lines of version 0.2: the record, "[PRIMARY@]ID ROLE" after a clean stop, two that are no longer needed, and
 * the CRC-64 of these. A ';' in the second says that the record is not that of the data. */
static bool decode_text(struct bytes file, struct node_state *s) {
    struct acceptor_record *record = &s->acceptor.record;
    struct bytes rest = file, lines[4];
    uint64_t checksum;
    *s = (struct node_state){0};
    for (size_t i = 0; i < COUNT_OF(lines); i++)
        lines[i] = bytes_take_field(&rest, '\n');
    size_t checked_bytes = file.len - rest.len;
    if (!num_parse_uint(bytes_take_field(&rest, '\n'), &checksum) || rest.ptr == NULL ||
        checksum != crc64_feed(0, file.ptr, checked_bytes) || !acceptor_record_parse(lines[0], record))
        return false;
    struct bytes id = bytes_take_field(&lines[1], ' '), primary = bytes_take_field(&id, '@');
    id = id.ptr != NULL ? id : primary;
    if (id.len == NODE_STATE_ID_CHARS && lines[1].ptr != NULL && !memchr(lines[1].ptr, ';', lines[1].len))
        memcpy(s->stop.id, id.ptr, id.len);
    s->stop.offset = record->offset;
    s->setting = record->needed;
    if (record->needed == 0) /* that version has no members without the setting */
        record->count = record->settled = 0;
    return true;
}

/* Each of the two slots has a CRC-64 of the rest, a serial number, two 32-bit sizes, the ends of the AOF's segments,
 * and the text "NUMBER RECORD". */
void node_state_read_checkpoint(struct node_state *state, struct bytes file, uint64_t aof_id) {
    enum { SLOT_BYTES = 8192 };
    struct acceptor_record *own = &state->acceptor.record, record;
    for (size_t start = 0; start < file.len; start += SLOT_BYTES) {
        struct pack_reader r = {.rest = bytes_of(file.ptr + start, file.len - start)};
        uint64_t checksum = pack_take_u64(&r);
        struct bytes checked = r.rest;
        pack_require(&r, pack_take_u64(&r) != 0);
        uint64_t sizes = pack_take_u64(&r);
        (void)pack_take_bytes(&r, (sizes & UINT32_MAX) * sizeof(uint64_t));
        struct bytes text = pack_take_bytes(&r, sizes >> 32);
        if (r.has_failed || checksum != crc64_feed(0, checked.ptr, checked.len - r.rest.len))
            continue;
        (void)bytes_take_field(&text, ' ');
        if (!acceptor_record_parse(text, &record) || record.id != own->id ||
            acceptor_record_is_ahead(own, &record))
            continue;
        acceptor_set_identity(&record, acceptor_identity_of(own));
        *own = record;
        state->aof.id = aof_id;
    }
}

bool node_state_decode(struct bytes file, uint64_t boot_id, struct node_state *state_out) {
    struct node_state slot;
    bool is_found = false;
    for (size_t i = 0; i < NODE_STATE_MIRROR_SLOT; i++) {
        if (decode_slot(file, i, &slot) && (!is_found || slot.serial > state_out->serial)) {
            *state_out = slot;
            is_found = true;
        }
    }
    if (!is_found && !decode_text(file, state_out)) {
        *state_out = (struct node_state){0};
        return false;
    }
    struct acceptor_record *record = &state_out->acceptor.record;
    if (state_out->evidence != NODE_EVIDENCE_MIRROR)
        return true;
    if (!decode_slot(file, NODE_STATE_MIRROR_SLOT, &slot) || slot.boot_id != boot_id || boot_id == 0 ||
        slot.acceptor.record.id != record->id) {
        state_out->evidence = NODE_EVIDENCE_NONE;
        return true;
    }
    /* A later promise has been seen by nobody, but the claim of its term needs it. */
    slot.acceptor.record.promised = MAX_OF(slot.acceptor.record.promised, record->promised);
    *record = slot.acceptor.record;
    state_out->aof = slot.aof;
    state_out->aof_inode = slot.aof_inode;
    return true;
}

bool node_state_is_newer(struct bytes file) {
    enum { VERSION_AT = sizeof NODE_STATE_MAGIC - 2 };
    struct node_state state;
    for (size_t at = 0; at + VERSION_AT < file.len; at += NODE_STATE_SLOT_BYTES)
        if (memcmp(file.ptr + at, NODE_STATE_MAGIC, VERSION_AT) == 0 &&
            file.ptr[at + VERSION_AT] > NODE_STATE_MAGIC[VERSION_AT])
            return !node_state_decode(file, 0, &state); /* or else one slot is damaged */
    return false;
}

/* The first line of that file is a record without the group, which later versions add after a comma. */
bool node_state_is_of_0_1(struct bytes file) {
    struct acceptor_record record;
    struct buf text = {0};
    buf_put_bytes(&text, bytes_take_field(&file, '\n'));
    BUF_PUT_LIT(&text, ",1");
    bool is_of_0_1 =
        memchr(text.ptr, ',', text.len - 2) == NULL && acceptor_record_parse(buf_bytes(&text), &record);
    buf_deinit(&text);
    return is_of_0_1;
}

/* ---- the judgement ---- */

/* An AOF may grow or be rewritten. Another number of segments means another generation, which any segment shows. */
static bool reaches(const struct node_aof_ends *loaded, const struct node_aof_ends *recorded) {
    for (unsigned k = 0; k < recorded->count && loaded->count != 0; k++)
        if (loaded->segments[k % loaded->count] < recorded->segments[k])
            return false;
    return loaded->count != 0 && loaded->id == recorded->id;
}

/* A primary gives its last writes their offsets after it has saved the record. */
static bool is_data_of_stop(const struct node_position *stop, const struct node_position *loaded) {
    return stop->id[0] != '\0' && strcmp(stop->id, loaded->id) == 0 && stop->offset <= loaded->offset;
}

enum node_verdict node_state_judge(struct node_state *state, const struct node_data *data) {
    struct acceptor_record *r = &state->acceptor.record;
    bool has_stopped = is_data_of_stop(&state->stop, &data->position);
    bool is_backed = state->evidence != NODE_EVIDENCE_NONE && reaches(&data->aof, &state->aof);
    bool is_of_aof = data->aof.count != 0 && data->aof.id == state->aof.id;
    bool is_of_snapshot =
        state->stop.id[0] == '\0' && state->aof.count == 0 && data->saved_at_s != 0 && r->version != 0;
    if (has_stopped && r->offset == state->stop.offset)
        r->offset = data->position.offset;
    state->stop = (struct node_position){0};
    state->aof = data->aof;
    if (acceptor_record_newcomer_term(r) != 0 && r->promised != 0 && !data->is_doubtful)
        return NODE_VERDICT_ESTIMATE;
    if (acceptor_record_find(r, r->id) < 0 || r->promised == 0) /* it is no member */
        *r = (struct acceptor_record){
            .group = r->group, .id = r->group ? r->id : 0, .promised = r->promised, .needed = r->needed};
    if (r->term != 0 && r->term <= r->promised && !data->is_doubtful && (has_stopped || is_backed)) {
        if (has_stopped) /* a stop fsyncs the AOF */
            state->evidence = data->aof.count != 0 ? NODE_EVIDENCE_AOF : NODE_EVIDENCE_NONE;
        return has_stopped ? NODE_VERDICT_EXACT : NODE_VERDICT_BOUND;
    }
    if (r->term != 0)
        r->version = r->term;
    r->term = 0;
    if (r->offset == 0 || !(has_stopped || is_of_aof || is_of_snapshot)) { /* only its age ranks the data */
        r->version = 0;
        r->offset = r->count != 0 ? data->saved_at_s : 0;
    }
    state->evidence = NODE_EVIDENCE_NONE;
    return NODE_VERDICT_ESTIMATE;
}
