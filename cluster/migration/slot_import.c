/* slot_import.c: the destination's side of an atomic slot migration.
 *
 * The problem. Whole slots must move to this node while clients keep writing to them on the source, and no write may be
 * lost. So the source sends a snapshot of the slots on one connection, and the writes that follow the snapshot on
 * another. When the destination has nearly caught up, the source pauses writes and ends the stream, and the destination
 * claims the slots. After CLUSTER MIGRATION IMPORT 0 99, for example:
 *
 *   destination's state     source                                    destination
 *   connecting              answers the handshake (slot_import.h)
 *   accumulate-buffer       sends the keys of slots 0 to 99           applies them; buffers the later writes
 *   streaming-buffer        keeps sending writes                      applies them; sends ACKs with its offset
 *   wait-stream-eof         pauses writes; sends STREAM-EOF           applies the rest
 *   takeover                                                          claims the slots
 *
 * The source may resume writes if no claim arrives within its pause timeout, and a later claim would lose those writes.
 * The protocol does not say when the pause began. It follows an ACK near the end of the stream, so the time is counted
 * from `old_ack`: the first ACK, or one that lies well before that point.
 *   I1  Only writes to the imported slots, to function libraries and to search indexes are run.
 *   I2  The slots are claimed only after STREAM-EOF, and within three quarters of the pause timeout after `old_ack`. */
#include "cluster/migration/slot_import.h"

#include "cluster/replication/repl_types.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/command/command_id.h"
#include "core/command/repl_level.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/replication.h"
#include "core/resp/resp_auth.h"
#include "core/resp/resp_read.h"
#include "net/conn_user.h"

#include <stdio.h>

enum { ACK_MS = 100, ACK_BYTES = 512 << 10, NOT_READY_MS = 100, LINE_BYTES_MAX = 1024, QUOTE_MAX = 160 };

void slot_import_init(struct slot_import *import, struct slot_task *task, const char *secret,
                      int64_t now_ms) {
    *import = (struct slot_import){.task = task, .progress_ms = now_ms};
    snprintf(import->secret, sizeof import->secret, "%s", secret);
    for (int i = 0; i < SLOT_IMPORT_CHANNELS; i++)
        repl_stream_init(&import->channels[i].input);
    import->old_ack.at_ms = -1;
    task->state = SLOT_TASK_CONNECTING;
}

void slot_import_deinit(struct slot_import *import) {
    for (int i = 0; i < SLOT_IMPORT_CHANNELS; i++) {
        repl_stream_deinit(&import->channels[i].input);
        buf_deinit(&import->channels[i].output);
    }
}

static int quoted_length(struct bytes text) {
    return (int)MIN_OF(text.len, QUOTE_MAX);
}

/* ---- handshake ---- */

static void put_auth(const struct slot_import *import, struct buf *out) {
    resp_auth_put(out, "AUTH", CONN_USER_INTERNAL, bytes_cstr(import->secret));
}

static void put_node_id(const struct slot_import *import, struct buf *out) {
    struct resp_out resp = slot_task_put_command(out, "CONF", 4);
    resp_bulk_cstr(&resp, "NODE-ID");
    resp_bulk_cstr(&resp, import->task->dest);
    resp_bulk_cstr(&resp, "CAPA");
    resp_bulk_cstr(&resp, REPL_LEVEL_CAPABILITY);
}

static void put_sync(const struct slot_import *import, struct buf *out) {
    struct resp_out resp =
        slot_task_put_command(out, "SYNC", 1 + slot_task_put_ranges(&import->task->slots, NULL));
    resp_bulk_cstr(&resp, import->task->id);
    slot_task_put_ranges(&import->task->slots, &resp);
}

static void put_rdbchannel(const struct slot_import *import, struct buf *out) {
    struct resp_out resp = slot_task_put_command(out, "RDBCHANNEL", 1);
    resp_bulk_cstr(&resp, import->task->id);
}

static const struct handshake_step {
    int channel;
    void (*put)(const struct slot_import *import, struct buf *out);
    const char *reply;
} steps[] = {
    {SLOT_IMPORT_MAIN, put_auth, "+OK"},
    {SLOT_IMPORT_MAIN, put_node_id, "+OK"},
    {SLOT_IMPORT_MAIN, put_sync, "+RDBCHANNELSYNCSLOTS"},
    {SLOT_IMPORT_SNAPSHOT, put_auth, "+OK"},
    {SLOT_IMPORT_SNAPSHOT, put_rdbchannel, "+SLOTSSNAPSHOT"},
};

/* Sends the current step's request if it is due, and handles one line of the reply. Returns false if it has to wait. */
static bool advance_handshake(struct slot_import *import, int64_t now_ms) {
    const struct handshake_step *step = &steps[import->step];
    struct slot_import_channel *channel = &import->channels[step->channel];
    if (now_ms >= import->send_at_ms) {
        step->put(import, &channel->output);
        import->send_at_ms = INT64_MAX;
    }
    struct bytes line = repl_stream_unread(&channel->input);
    const char *end = memchr(line.ptr, '\n', line.len);
    if (end == NULL) {
        if (line.len > LINE_BYTES_MAX || channel->is_closed)
            slot_task_fail(import->task, "the connection to the source failed during the handshake");
        return false;
    }
    line.len = (size_t)(end - line.ptr);
    repl_stream_skip(&channel->input, line.len + 1);
    import->is_from_basalt |= bytes_starts_with(line, BYTES_LIT("+OK basalt"));
    if (bytes_starts_with(line, bytes_cstr(step->reply))) {
        import->send_at_ms = now_ms;
        if (++import->step == COUNT_OF(steps))
            import->task->state = SLOT_TASK_ACCUMULATE_BUFFER;
    } else if (bytes_starts_with(line, BYTES_LIT("-NOTREADY"))) {
        import->send_at_ms = now_ms + NOT_READY_MS;
    } else if (line.len != 0) { /* an empty line is a keepalive */
        slot_task_fail(import->task, "the source%s replied: %.*s",
                       step->put == put_sync ? "" : ", which must be Basalt or Redis 8.4 or later,",
                       quoted_length(line), line.ptr);
    }
    return true;
}

/* ---- commands ---- */

static struct slot_import_channel *current_channel(struct slot_import *import) {
    bool is_snapshot = import->task->state == SLOT_TASK_ACCUMULATE_BUFFER;
    return &import->channels[is_snapshot ? SLOT_IMPORT_SNAPSHOT : SLOT_IMPORT_MAIN];
}

struct repl_stream *slot_import_input(struct slot_import *import) {
    struct repl_stream *input = &current_channel(import)->input;
    bool is_applying = import->task->state != SLOT_TASK_CONNECTING && !slot_task_has_ended(import->task) &&
                       !import->has_everything;
    return is_applying && !input->is_starved && !input->is_corrupt ? input : NULL;
}

static bool has_only_imported_keys(const struct slot_set *slots, const struct conn_request *request) {
    if (request->is_simple)
        return slot_set_has(slots, keyhash_slot(request->argv[1]));
    struct command_keys keys;
    command_keys_init(&keys);
    bool is_valid =
        command_keys_find(request->command, request->argc, request->argv, &keys) && keys.count != 0;
    for (int i = 0; is_valid && i < keys.count; i++)
        is_valid = slot_set_has(slots, keyhash_slot(request->argv[keys.index[i]]));
    command_keys_deinit(&keys);
    return is_valid;
}

/* I1 */
bool slot_import_must_run(struct slot_import *import, const struct conn_request *request) {
    const struct command *c = request->command;
    struct buf absent = {0};
    /* load-error-behavior does not apply, because the source deletes its keys after the migration. */
    if (UNLIKELY(repl_types_describe_absent(c, request->argc, request->argv, &absent))) {
        import->is_permanent = true;
        slot_task_fail(import->task, "cannot apply the source's data: %s", absent.ptr);
        buf_deinit(&absent);
        return false;
    }
    if (c != NULL && command_arity_ok(c, request->argc) && !(c->flags & CMD_BLOCKING)) {
        if (((c->flags & CMD_WRITE) || c->id == COMMAND_PFCOUNT) &&
            (c->parent == COMMAND_FUNCTION || c->id == COMMAND_CLUSTER_INDEXOFFER ||
             c->group == GROUP_SEARCH || has_only_imported_keys(&import->task->slots, request)))
            return true;
        if (c->id == COMMAND_CLUSTER_SYNCSLOTS || c->id == COMMAND_PING || c->scope == SCOPE_SUBSCRIBERS ||
            (c->id == COMMAND_SELECT && bytes_is_word(request->argv[1], "0")))
            return false;
    }
    import->is_permanent = true;
    slot_task_fail(import->task, "the source sent '%.*s', which is unknown or not a write to these slots",
                   quoted_length(request->argv[0]), request->argv[0].ptr);
    return false;
}

void slot_import_consume(struct slot_import *import, const struct conn_request *request) {
    struct slot_task *task = import->task;
    if (slot_task_has_ended(task))
        return;
    bool is_snapshot = task->state == SLOT_TASK_ACCUMULATE_BUFFER;
    size_t bytes = repl_stream_drop(&current_channel(import)->input, request);
    import->offset += is_snapshot ? 0 : (int64_t)bytes;
    import->has_progress = true;
    if (LIKELY(request->command->id != COMMAND_CLUSTER_SYNCSLOTS))
        return;
    if (is_snapshot && bytes_is_word(request->argv[2], "snapshot-eof"))
        task->state = SLOT_TASK_STREAMING_BUFFER;
    else if (!is_snapshot && bytes_is_word(request->argv[2], "stream-eof"))
        import->has_everything = true;
    else if (!bytes_is_word(request->argv[2], "conf"))
        slot_task_fail(task, "the source sent an unexpected SYNCSLOTS %.*s", quoted_length(request->argv[2]),
                       request->argv[2].ptr);
}

void slot_import_check_replies(struct slot_import *import, struct bytes replies) {
    if (replies.len == 0 || memchr(replies.ptr, '-', replies.len) == NULL)
        return;
    while (replies.len != 0) {
        struct bytes reply = bytes_of(replies.ptr, resp_reply_skip(replies));
        must(reply.len != 0 && reply.len != RESP_REPLY_BROKEN);
        if (resp_reply_is_error(reply)) {
            import->is_permanent = true;
            slot_task_fail(import->task, "cannot apply the source's data: %.*s", quoted_length(reply),
                           reply.ptr);
        }
        replies = bytes_of(replies.ptr + reply.len, replies.len - reply.len);
    }
}

/* ---- timing ---- */

/* Sends an ACK on catching up, and otherwise every ACK_MS or ACK_BYTES. `old_ack` advances only to an ACK that is
 * further behind than the source's hand-off lag, and so cannot have started the pause. */
static void acknowledge(struct slot_import *import, const struct config *config, int64_t now_ms) {
    struct slot_import_channel *channel = &import->channels[SLOT_IMPORT_MAIN];
    struct slot_import_point now = {import->offset, now_ms};
    if (import->task->state == SLOT_TASK_STREAMING_BUFFER && channel->input.is_starved)
        import->task->state = SLOT_TASK_WAIT_STREAM_EOF;
    else if (now.offset - import->last_ack.offset < ACK_BYTES && now_ms - import->last_ack.at_ms < ACK_MS)
        return;
    if (import->old_ack.at_ms < 0)
        import->old_ack = import->recent_ack = now;
    if ((uint64_t)(now.offset - import->recent_ack.offset) / 2 >
        config_cluster(config)->cluster_slot_migration_handoff_max_lag_bytes + ACK_BYTES) {
        import->old_ack = import->recent_ack;
        import->recent_ack = now;
    }
    import->last_ack = now;
    struct resp_out resp = slot_task_put_command(&channel->output, "ACK", 2);
    resp_bulk_cstr(&resp, slot_task_state_name(import->task->state));
    resp_bulk_int(&resp, now.offset);
}

void slot_import_poll(struct slot_import *import, const struct config *config, int64_t now_ms) {
    struct slot_task *task = import->task;
    while (task->state == SLOT_TASK_CONNECTING && advance_handshake(import, now_ms)) {
    }
    if (import->has_progress)
        import->progress_ms = now_ms;
    import->has_progress = false;
    const struct slot_import_channel *channel = current_channel(import);
    if ((now_ms - import->progress_ms) / MS_PER_S > config_replication(config)->repl_timeout)
        slot_task_fail(task, "no progress within repl-timeout");
    else if (import->has_everything)
        return;
    else if (channel->input.is_corrupt)
        slot_task_fail(task, "protocol error in the source's data");
    else if (channel->is_closed && channel->input.is_starved)
        slot_task_fail(task, "the source closed the connection");
    else if (task->state == SLOT_TASK_STREAMING_BUFFER || task->state == SLOT_TASK_WAIT_STREAM_EOF)
        acknowledge(import, config, now_ms);
}

void slot_import_finish(struct slot_import *import, const struct config *config, int64_t now_ms) {
    dcheck(import->has_everything); /* I2 */
    int64_t limit_ms = config_cluster(config)->cluster_slot_migration_write_pause_timeout / 4 *
                       3; /* the claim needs time too */
    if (import->old_ack.at_ms >= 0 && now_ms - import->old_ack.at_ms > limit_ms)
        slot_task_fail(import->task,
                       "the hand-over took too long for cluster-slot-migration-write-pause-timeout");
    else
        import->task->state = SLOT_TASK_TAKEOVER;
}
