/* recovery_received.c: finds the writes that a replica had received and not applied in the AOF. */
#include "cluster/replication/repl_received.h"
#include "persist/aof/tail_table.h"
#include "shards/runtime/server.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/recovery/loading.h"
#include "shards/storage/recovery/recovery_internal.h"

static void recovery_add_received(struct recovery_segment *s, bool is_kept) {
    const struct segment_frame *frame = &s->reader.frame;
    struct repl_received_frame found = {
        .placement = &s->recovery->generation->placement,
        .shard = s->index,
        .applied = frame->applied,
        .payload = frame->kind == SEGMENT_RECEIVED ? s->reader.payload : BYTES_NONE,
        .is_kept = is_kept,
    };
    if (s->recovery->received != NULL && repl_received_add(s->recovery->received, &found))
        s->link_frame_seq = frame->seq;
}

void recovery__on_frame(void *segment) {
    recovery_add_received(segment, true);
}

/* A transaction that lacks a part takes all later frames with it, but what has arrived meanwhile does not depend on
 * it. */
enum err recovery__read_dropped_input_frames(struct recovery_segment *s) {
    enum err fault = ERR_OK;
    while (s->recovery->received != NULL && s->reader.next < s->scan.end &&
           segment_reader_next(&s->reader, false, &fault) == SEGMENT_READ_FRAME)
        recovery_add_received(s, false);
    return fault;
}

/* Short or copied segments look like any others once they are truncated and opened. The input frame that replaces the
 * stale ones is durable only later, so the tail table remembers them meanwhile. */
enum err recovery__check_input_frames(struct recovery *r) {
    const struct recovery_segment *s = &r->segments[0];
    uint64_t start = 0, next = s->tail.seq + 1;
    if (s->link_frame_seq != 0)
        r->input_frames = RECOVERY_INPUT_FRAMES_CURRENT;
    if (r->input_frames == RECOVERY_INPUT_FRAMES_NONE)
        return ERR_OK;
    enum err e = tail_table_read_input_frames_start(&r->location, r->generation, &start);
    if (e != ERR_OK || (s->link_frame_seq >= start && !r->is_short && r->cause != AOF_CUT_COPY))
        return e;
    r->input_frames = RECOVERY_INPUT_FRAMES_STALE;
    return start == next || r->is_read_only
               ? ERR_OK
               : tail_table_store_input_frames_start(&r->location, r->generation, next);
}

/* Returns why the unapplied writes may not follow the loaded data, or NULL. */
static const char *recovery_find_objection(const struct recovery *r,
                                           const struct repl_received_result *found) {
    if (found->is_malformed)
        return "their record in the AOF is malformed";
    if (found->unapplied.len == 0)
        return NULL;
    if (found->has_other_names)
        return "the rename-command lines have changed since";
    if (found->db < 0 || found->db >= r->server->shards[0]->engine.db_count)
        return "they begin in a database that this server does not have";
    if (atomic_load(&r->server->loading->skipped) != 0)
        return "some of the AOF was skipped";
    return r->input_frames == RECOVERY_INPUT_FRAMES_STALE ? "the segments were cut or may lack earlier writes"
                                                          : NULL;
}

void recovery__take_received(struct recovery *r) {
    struct server *server = r->server;
    struct loading *loading = server->loading;
    struct repl_received_result found;
    if (r->received == NULL)
        return;
    repl_received_finish(r->received, &server->shards[0]->engine, &found);
    repl_received_free(r->received);
    r->received = NULL;
    atomic_store(&server->aof->follower.first_number, found.next_number);
    server->aof->follower.has_old_input_frames = found.has_input_frames;
    const char *objection = recovery_find_objection(r, &found);
    if (objection != NULL)
        logger_log(
            &server->logger, LOGLEVEL_WARNING,
            "Ignoring the writes that this server had received as a replica and not applied, because %s. "
            "A full sync brings them back. If the primary is lost, prefer another replica.",
            objection);
    if (objection != NULL || found.unapplied.len == 0) {
        buf_deinit(&found.unapplied);
        return;
    }
    static_assert(sizeof found.id == sizeof loading->repl_id, "both hold a replication ID");
    memcpy(loading->repl_id, found.id, sizeof found.id);
    if (found.id[0] == '\0') /* no primary knows this ID, so a full sync follows */
        server_make_id(loading->repl_id);
    loading->has_repl_offset = true;
    loading->repl_offset = found.offset;
    loading->repl_db = found.db;
    buf_deinit(&loading->repl_unapplied);
    loading->repl_unapplied = found.unapplied;
}
