/* repl_replica.c: replies to PSYNC, keepalives and timeouts.
 *
 * A streamed snapshot is sent from its start, so INFO shows its replica as send_bulk where Redis may show wait_bgsave.
 *
 *   I1  a bare newline is never sent after the RDB file: the replica would count it in its offset.
 *   I2  a replica is never sent a command above its level.
 *   I3  owed_bytes is at most the unsent stream.
 *
 * A replica that reads less than 40 MiB/s, or nothing, runs out of credit. It then has delayed writes by at most 250
 * ms at a time, and the primary goes on at full speed. */
#include "cluster/replication/repl_replica.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"

#include <inttypes.h>

enum { KEEPALIVE_MS = 1000 };

/* In replica->descriptors, unaligned and followed by the command. */
struct queued_descriptor {
    int64_t start, end;
    size_t bytes;
};

void repl_replica_init(struct repl_replica *replica, const struct repl_peer *peer, bool is_psync,
                       int64_t now_ms) {
    *replica = (struct repl_replica){.peer = *peer,
                                     .is_psync = is_psync,
                                     .ack = {.applied = -1, .fsynced = -1},
                                     .attached_ms = now_ms,
                                     .alive_ms = now_ms,
                                     .keepalive_ms = now_ms,
                                     .credit_ms = REPL_CREDIT_MS,
                                     .blocked_ms = -1};
    replica->is_tool =
        peer->is_rdb_only || (!peer->has_psync2 && !peer->is_identified && peer->level == REPL_LEVEL_REDIS_7);
    if (replica->is_tool)
        replica->peer.level = REPL_LEVEL_BASALT;
}

void repl_replica_deinit(struct repl_replica *replica) {
    buf_deinit(&replica->descriptors);
}

bool repl_replica_continue(struct repl_replica *replica, const struct repl_backlog *backlog, const char *id,
                           int64_t first_byte, struct buf *out) {
    must(replica->state == REPL_STATE_WAITING);
    if (replica->peer.is_rdb_only || first_byte <= backlog->start || first_byte - 1 > backlog->end ||
        !repl_backlog_is_compatible(backlog, first_byte - 1, replica->peer.level)) /* I2 */
        return false;
    replica->state = REPL_STATE_ONLINE;
    replica->offset = first_byte - 1;
    if (replica->peer.has_psync2)
        buf_printf(out, "+CONTINUE %s\r\n", id);
    else
        BUF_PUT_LIT(out, "+CONTINUE\r\n");
    return true;
}

void repl_replica_begin_snapshot(struct repl_replica *replica, struct repl_backlog *backlog) {
    must(replica->state == REPL_STATE_WAITING);
    replica->state = REPL_STATE_SAVING;
    replica->offset = backlog->end;
    backlog->has_db = false; /* this replica has not seen the last SELECT */
}

void repl_replica_fail_file(struct repl_replica *replica) {
    must(replica->state < REPL_STATE_SENDING);
    replica->state = REPL_STATE_WAITING;
    replica->has_file_failed = true;
}

static void begin_sending(struct repl_replica *replica, const char *id, int64_t now_ms, struct buf *out) {
    must(replica->state == REPL_STATE_SAVING);
    replica->state = REPL_STATE_SENDING;
    replica->alive_ms = now_ms;
    if (replica->is_psync)
        buf_printf(out, "+FULLRESYNC %s %" PRId64 "\r\n", id, replica->offset);
}

void repl_replica_begin_transfer(struct repl_replica *replica, const char *id, uint64_t rdb_bytes,
                                 int64_t now_ms, struct buf *out) {
    begin_sending(replica, id, now_ms, out);
    buf_printf(out, "$%" PRIu64 "\r\n", rdb_bytes);
}

void repl_replica_end_transfer(struct repl_replica *replica) {
    must(replica->state == REPL_STATE_SENDING);
    replica->state = replica->peer.is_rdb_only ? REPL_STATE_CLOSING : REPL_STATE_ONLINE;
}

void repl_replica_begin_streamed(struct repl_replica *replica, const char *id, const char *mark,
                                 int64_t now_ms, struct buf *out) {
    begin_sending(replica, id, now_ms, out);
    replica->awaits_blocks = mark[0] == '\0';
    buf_printf(out, "$%s%s\r\n", replica->awaits_blocks ? "BLOCKS" : "EOF:", mark);
}

/* A stock replica recognizes the mark only at the end of what it has received. */
void repl_replica_end_eof_transfer(struct repl_replica *replica, const char *mark, struct buf *out) {
    repl_replica_end_transfer(replica);
    replica->is_awaiting_ack = true;
    buf_put_bytes(out, bytes_cstr(mark));
}

void repl_replica_end_block_transfer(struct repl_replica *replica, uint64_t offset, uint64_t bytes,
                                     struct bytes rest, struct buf *out) {
    repl_replica_end_transfer(replica);
    replica->awaits_blocks = false;
    buf_printf(out, "$%" PRIu64 " %" PRIu64 " %" PRIu64 "\r\n", offset, bytes, bytes + rest.len);
    buf_put_bytes(out, rest);
}

/* After -ERR a replica would fall back to SYNC. */
void repl_replica_refuse(struct repl_replica *replica, const char *reason, struct buf *out) {
    must(replica->state < REPL_STATE_SENDING);
    replica->state = REPL_STATE_CLOSING;
    buf_printf(out, "-NOMASTERLINK Can't SYNC: %s\r\n", reason);
}

bool repl_replica_is_streaming(const struct repl_replica *replica) {
    return replica->state == REPL_STATE_ONLINE && !replica->is_awaiting_ack;
}

void repl_replica_add_descriptor(struct repl_replica *replica, int64_t start,
                                 const struct repl_descriptor *descriptor) {
    struct buf *queue = &replica->descriptors;
    struct queued_descriptor queued = {start, start + descriptor->extent.bytes, 0};
    size_t at = queue->len;
    must(start >= replica->offset);
    buf_put(queue, &queued, sizeof queued);
    repl_descriptor_put(queue, descriptor);
    queued.bytes = queue->len - at - sizeof queued;
    memcpy(queue->ptr + at, &queued, sizeof queued);
}

/* Reading may merge a held round, and so find it unusable. */
static void put_bytes(struct repl_replica *replica, struct repl_backlog *backlog, int64_t end,
                      struct buf *out) {
    size_t before = out->len, room = before < REPL_PIECE_BYTES ? REPL_PIECE_BYTES - before : 0;
    if (end <= replica->offset)
        return;
    size_t bytes =
        repl_backlog_read(backlog, replica->offset, MIN_OF((size_t)(end - replica->offset), room), out);
    if (repl_replica_can_follow(replica, backlog)) /* I2 */
        replica->offset += (int64_t)bytes;
    else
        out->len = before;
}

static void put_stream(struct repl_replica *replica, struct repl_backlog *backlog, int64_t end,
                       struct buf *out) {
    struct buf *queue = &replica->descriptors;
    struct queued_descriptor next;
    size_t at = 0;
    for (; at < queue->len; at += sizeof next + next.bytes) {
        memcpy(&next, queue->ptr + at, sizeof next);
        put_bytes(replica, backlog, MIN_OF(next.start, end), out);
        if (replica->offset != next.start || next.end > end)
            break;
        buf_put(out, queue->ptr + at + sizeof next, next.bytes);
        replica->offset = next.end;
    }
    if (at == queue->len)
        put_bytes(replica, backlog, end, out);
    if (at != 0)
        buf_consume(queue, at);
}

void repl_replica_poll(struct repl_replica *replica, struct repl_backlog *backlog, int64_t end,
                       int64_t now_ms, struct buf *out) {
    if (repl_replica_is_streaming(replica)) {
        int64_t from = replica->offset;
        put_stream(replica, backlog, end, out);
        int64_t bytes = replica->offset - from;
        if (from < replica->missed_end)
            replica->resent_bytes += (uint64_t)bytes;
        replica->owed_bytes -= MIN_OF(bytes, replica->owed_bytes); /* I3 */
    } else if ((replica->state < REPL_STATE_SENDING || replica->awaits_blocks) &&
               now_ms - replica->keepalive_ms >= KEEPALIVE_MS) { /* I1 */
        replica->keepalive_ms = replica->alive_ms = now_ms;
        buf_put_char(out, '\n');
    }
}

bool repl_replica_needs_stream(const struct repl_replica *replica) {
    return replica->state != REPL_STATE_WAITING && replica->state != REPL_STATE_CLOSING &&
           !replica->peer.is_rdb_only;
}

bool repl_replica_can_follow(const struct repl_replica *replica, const struct repl_backlog *backlog) {
    return !repl_replica_needs_stream(replica) ||
           repl_backlog_is_compatible(backlog, replica->offset, replica->peer.level);
}

const char *repl_replica_find_fault(const struct repl_replica *replica, const struct repl_backlog *backlog,
                                    int64_t now_ms, int64_t timeout_ms) {
    if (!repl_replica_can_follow(replica, backlog)) /* I2 */
        return backlog->level_end[REPL_LEVEL_BASALT] > replica->offset
                   ? "it may not know a command that rename-command has changed here, or one of a module "
                     "type; set repl-command-names or repl-redis-modules to avoid "
                     "this"
                   : repl_peer_limitation(replica->peer.level,
                                          backlog->level_end[REPL_LEVEL_REDIS_8_12] > replica->offset);
    bool may_be_silent =
        replica->state < REPL_STATE_SENDING || (replica->state == REPL_STATE_ONLINE && !replica->is_psync);
    /* Replicas acknowledge once per second, so they get that long on top. */
    if (!may_be_silent && now_ms - replica->alive_ms > timeout_ms + KEEPALIVE_MS)
        return "it has not responded within repl-timeout";
    return NULL;
}

/* ---- pacing ---- */

static int64_t credit_at(const struct repl_replica *replica, int64_t now_ms) {
    int64_t credit_ms = replica->credit_ms - (replica->blocked_ms < 0 ? 0 : now_ms - replica->blocked_ms);
    return MAX_OF(credit_ms, -REPL_CREDIT_MS);
}

static bool is_keeping_up(const struct repl_replica *replica, int64_t now_ms) {
    return repl_replica_is_streaming(replica) && credit_at(replica, now_ms) > 0;
}

void repl_replica_note_round(struct repl_replica *replica, int64_t bytes, int64_t now_ms) {
    if (!is_keeping_up(replica, now_ms))
        return;
    /* INFO and snapshots start rounds that do not wait. */
    replica->owed_bytes = MIN_OF(replica->owed_bytes, REPL_OWED_BYTES_MAX) + bytes;
}

void repl_replica_note_blocked(struct repl_replica *replica, bool is_blocked, int64_t now_ms) {
    replica->credit_ms = credit_at(replica, now_ms);
    replica->blocked_ms = is_blocked ? now_ms : -1;
    replica->was_blocked |= is_blocked;
    replica->is_current &= !is_blocked;
}

bool repl_replica_is_current(const struct repl_replica *replica, const struct repl_backlog *backlog) {
    return replica->is_current ||
           (replica->blocked_ms < 0 && backlog->end - replica->sent_offset < REPL_PIECE_BYTES);
}

void repl_replica_note_sent(struct repl_replica *replica, const struct repl_backlog *backlog) {
    int64_t bytes = replica->offset - replica->sent_offset, unsent_bytes = backlog->end - replica->offset;
    bytes = MIN_OF(bytes, REPL_PIECE_BYTES); /* the first piece */
    replica->credit_ms += bytes / REPL_BYTES_PER_MS;
    if (repl_replica_is_streaming(replica)) /* so that it makes up an earlier lag under constant load; I3 */
        replica->owed_bytes = MIN_OF(replica->owed_bytes + bytes / 2, unsent_bytes);
    if (replica->credit_ms > REPL_CREDIT_MS || !replica->was_blocked)
        replica->credit_ms = REPL_CREDIT_MS;
    if (!replica->was_blocked && unsent_bytes < REPL_PIECE_BYTES)
        replica->is_current = repl_replica_is_streaming(replica);
    replica->was_blocked = replica->blocked_ms >= 0;
    replica->sent_offset = replica->offset;
}

bool repl_replica_note_senders(struct repl_replica *replica, uint64_t unsent_bytes, uint64_t drained_bytes,
                               int64_t now_ms) {
    int64_t credit_ms = replica->senders_due_ms != 0 ? replica->senders_due_ms - now_ms : REPL_CREDIT_MS;
    credit_ms = MAX_OF(credit_ms, -REPL_CREDIT_MS);
    uint64_t half_bytes = drained_bytes / 2 - replica->senders_drained_bytes / 2,
             *allowed = &replica->senders_allowed_bytes;
    credit_ms +=
        (int64_t)(drained_bytes / REPL_BYTES_PER_MS - replica->senders_drained_bytes / REPL_BYTES_PER_MS);
    replica->senders_drained_bytes = drained_bytes;
    if (credit_ms <= 0 || !repl_replica_is_streaming(replica))
        *allowed = unsent_bytes;
    else if (replica->offset < replica->missed_end) /* the replica applies the missed writes first */
        *allowed = MAX_OF(*allowed, REPL_OWED_BYTES) + half_bytes;
    else
        *allowed = *allowed <= half_bytes ? 0 : MIN_OF(*allowed - half_bytes, unsent_bytes);
    bool is_behind = unsent_bytes > REPL_OWED_BYTES && repl_replica_is_streaming(replica);
    replica->senders_due_ms = is_behind ? now_ms + MIN_OF(credit_ms, REPL_CREDIT_MS) : 0;
    return is_behind && unsent_bytes > *allowed;
}

int64_t repl_replica_lag_bytes(struct repl_replica *replica, const struct repl_backlog *backlog,
                               int64_t now_ms) {
    if (!is_keeping_up(replica, now_ms))
        replica->owed_bytes = 0;
    dcheck(replica->owed_bytes <= backlog->end - replica->offset); /* I3 */
    return backlog->end - replica->offset - replica->owed_bytes;
}

int64_t repl_replica_next_round_ms(const struct repl_replica *replica) {
    if (replica->owed_bytes <= REPL_OWED_BYTES)
        return 0;
    return replica->blocked_ms < 0 ? INT64_MAX / NS_PER_MS : replica->blocked_ms + replica->credit_ms;
}
