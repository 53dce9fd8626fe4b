/* slot_pause.c: the pause of a handoff, once it is in the slot record (cluster/gossip/moves.c).
 *
 * The cluster view lists the paused slots, so the pause also holds on a successor of the source, and after a restart.
 * Normally the destination's claim ends it. If that claim is overdue, the source asks the destination's shard:
 *
 *   source        CLUSTER SYNCSLOTS RENOUNCE <source's ID> <first slot> <last slot> ...
 *   destination   :1   its replicas have confirmed that no attempt so far will claim the slots; the source resumes
 *                 :0   it has claimed them, or cannot tell yet; the source asks again
 *
 *   I1  An answer is used only for the pause that it was asked for. No question is open while a new attempt runs.
 *   I2  The timeout ends the pause only without min-replicas-to-ack, or if the destination cannot be asked.
 *
 * Without that setting, a replaced primary can still claim the slots, or have a claim that nobody has heard of. So its
 * successor is not asked until it has become a replica.
 *
 * For the same reason, a destination that is cut off during the handoff can get the slots after it has been
 * replaced. It then stays a primary, and the higher config epoch decides who has its former slots. If it takes them
 * back, its successor loses the writes that it has accepted, as in Redis 8.8. Otherwise it has only the new slots,
 * and becomes a replica of its successor once they are imported back. */
#include "cluster/migration/slot_import.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/replication.h"
#include "shards/cluster/migration/slot_internal.h"

enum { ASK_AGAIN_MS = 500, ANSWER_MS_MAX = 5000 };

/* ---- every shard ---- */

static bool view_pauses_key(const struct key_pause *pause, struct bytes key, [[maybe_unused]] uint64_t hash) {
    const struct shard *shard = CONTAINER_OF(pause, const struct slot_pause, keys)->shard;
    return slot_set_has(&slots_view(shard)->paused, keyhash_slot(key));
}

void slot_pause__note_view(struct shard *shard) {
    struct slot_pause *pause = shard->migration->slot_pause;
    bool is_on = slots_view(shard)->paused_for != CLUSTER_VIEW_NONE;
    if (is_on == pause->keys.is_on)
        return;
    *pause = (struct slot_pause){.keys = {.has_key = view_pauses_key, .has_slots = true, .is_on = is_on},
                                 .shard = shard};
    key_pause_apply(shard, &pause->keys);
}

/* ---- shard 0: asking the destination ---- */

static void on_answer([[maybe_unused]] struct shard *shard, struct node_call *call) {
    CONTAINER_OF(call, struct slot_question, call)->is_open = false;
}

static void close_question(struct slot_question *question) {
    node_call_deinit(&question->call);
    question->is_open = false;
}

static void ask_destination(struct shard *shard, struct slot_question *question) {
    const struct cluster_view *view = slots_view(shard);
    question->call = (struct node_call){
        .node = view->nodes[view->paused_for], .ignores_maxclients = true, .on_end = on_answer};
    question->asked_ms = migration__now_ms(shard);
    question->is_open = true;
    struct resp_out out = slot_task_put_command(&question->call.request, "RENOUNCE",
                                                1 + slot_task_put_ranges(&view->paused, NULL));
    resp_bulk_cstr(&out, view->nodes[CLUSTER_VIEW_MYSELF].id);
    slot_task_put_ranges(&view->paused, &out);
    node_call_start(shard, &question->call);
}

/* Asks, or goes on asking. Returns true once the destination has renounced the slots. */
static bool is_renounced(struct shard *shard, struct slot_question *question) {
    const struct node_call *call = &question->call;
    int64_t waited_ms = migration__now_ms(shard) - question->asked_ms;
    if (call->status == NODE_CALL_ANSWERED && bytes_equal(buf_bytes(&call->reply), BYTES_LIT(":1\r\n")))
        return true;
    if (waited_ms >= (question->is_open ? ANSWER_MS_MAX : ASK_AGAIN_MS)) {
        close_question(question);
        ask_destination(shard, question);
    }
    return false;
}

static void resume_writes(struct shard *shard, struct slot_tasks *tasks, const char *reason) {
    logger_log(&shard->server->logger, LOGLEVEL_WARNING, "Resuming the writes that a handoff has paused: %s",
               reason);
    if (tasks->exporter != NULL)
        slot_task_fail(tasks->current, "%s", reason);
    (void)slot_tasks__change(shard, (struct slot_change){.kind = SLOT_CHANGE_RESUME});
    close_question(&tasks->question);
    tasks->question.has_resumed = true;
}

void slot_pause__run(struct shard *shard, struct slot_tasks *tasks) {
    const struct cluster_view *view = slots_view(shard);
    const struct config *config = shard->engine.config;
    struct slot_question *question = &tasks->question;
    if (view->paused_for == CLUSTER_VIEW_NONE || atomic_load(&shard->server->is_stopping) ||
        (tasks->exporter != NULL && tasks->current->state < SLOT_TASK_STREAM_EOF)) { /* I1 */
        if (UNLIKELY(question->is_paused))
            close_question(question);
        question->is_paused = question->has_resumed = question->is_logged = false;
        return;
    }
    int64_t now_ms = migration__now_ms(shard);
    if (!question->is_paused) {
        question->is_paused = true;
        question->paused_ms = now_ms;
        question->asked_ms = now_ms - ASK_AGAIN_MS;
    }
    if (question->has_resumed)
        return;
    const char *dest = view->nodes[view->paused_for].id;
    bool is_late =
        now_ms - question->paused_ms > config_cluster(config)->cluster_slot_migration_write_pause_timeout;
    bool is_expected = !is_late && tasks->exporter != NULL && slot_exporter__is_connected(tasks->exporter) &&
                       strcmp(dest, tasks->current->dest) == 0;
    bool needs_acks = config_replication(config)->min_replicas_to_ack != 0;
    bool is_answer_final = view->can_ask && (needs_acks || !view->has_rival);
    if (is_late && (!view->can_ask || !needs_acks)) { /* I2 */
        resume_writes(
            shard, tasks,
            "the destination did not claim the slots within cluster-slot-migration-write-pause-timeout");
    } else if (is_answer_final && !is_expected && is_renounced(shard, question)) {
        resume_writes(shard, tasks, "the destination has renounced the slots");
    } else if (is_late && !question->is_logged) {
        question->is_logged = true;
        logger_log(&shard->server->logger, LOGLEVEL_WARNING,
                   "Writes to the slots of a handoff stay paused until the shard of node %s claims or "
                   "renounces them. If that shard is gone for good, use CLUSTER FORGET",
                   dest);
    }
}
