/* slot_tasks.c: the life cycle of the one task that a node runs at a time.
 *
 * Both sides learn of success from the cluster view. As in Redis, the destination repeats a failed attempt under the
 * same ID until the task is canceled, and tasks do not survive a restart.
 *
 * FLUSHALL cancels the task on its node. A source gives a task up after repl-timeout without progress, or after
 * cluster-node-timeout if another node waits to import from it. Between nodes that have only just met, the first
 * attempt can fail with WRONGPASS, until a heartbeat has spread the internal secret. */
#include "core/base/mem.h"
#include "core/config/sections/cluster.h"
#include "shards/cluster/migration/slot_internal.h"
#include "shards/replication/primary/repl_export.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/slots/slot_check.h"

#include <stdio.h>

/* A running import is announced repeatedly, for replicas that have synced since its start. */
enum { RETRY_MS = 1000, ANNOUNCE_MS = 1000, ANNOUNCEMENTS_BYTES_MAX = 1 << 20 };

/* Logs that an attempt has started or ended, and queues the announcement of that for the replicas. */
static void report(struct shard *shard, const struct slot_task *task) {
    struct buf *announcements = &shard->migration->tasks->announcements;
    bool has_failed = slot_task_has_ended(task) && task->state != SLOT_TASK_COMPLETED;
    const char *direction = task->is_import ? "from" : "to",
               *peer = task->is_import ? task->source : task->dest;
    const char *state = slot_task_has_ended(task) ? slot_task_state_name(task->state) : "started";
    if (has_failed)
        logger_log_detail(&shard->server->logger, LOGLEVEL_WARNING, task->last_error,
                          "Slot migration %s %s %s: %s", task->id, direction, peer, state);
    else
        logger_log(&shard->server->logger, LOGLEVEL_NOTICE, "Slot migration %s %s %s: %s", task->id,
                   direction, peer, state);
    if (announcements->len > ANNOUNCEMENTS_BYTES_MAX)
        announcements->len = 0;
    slot_task_put_announcement(task, announcements);
}

struct slot_task *slot_tasks__add(struct shard *shard, const struct slot_task *task) {
    struct slot_tasks *tasks = shard->migration->tasks;
    dcheck(tasks->current == NULL); /* I1 of migration.h */
    struct slot_task *added = tasks->current = mem_alloc(sizeof *added);
    *added = *task;
    tasks->has_current = true;
    added->create_ms = added->start_ms = shard->engine.now_ms;
    added->end_ms = -1;
    const struct slot_task *last = tasks->archive.count == 0 ? NULL : &DYNARRAY_LAST(&tasks->archive);
    if (last != NULL && strcmp(last->id, task->id) == 0) {
        added->retries = last->retries + 1;
        tasks->archive.count--;
    }
    tasks->retry_at_ms = task->is_import ? 1 : 0; /* an import makes its first attempt at once */
    if (!task->is_import)
        report(shard, added);
    migration__wake(shard);
    return added;
}

static void archive(struct shard *shard, struct slot_tasks *tasks) {
    size_t count_max =
        (size_t)config_cluster(shard->engine.config)->cluster_slot_migration_max_archived_tasks;
    tasks->current->end_ms = shard->engine.now_ms;
    DYNARRAY_PUSH(&tasks->archive, *tasks->current);
    if (tasks->archive.count > count_max) {
        struct slot_task *archived = tasks->archive.items;
        memmove(archived, archived + (tasks->archive.count - count_max), count_max * sizeof *archived);
        tasks->archive.count = count_max;
    }
    mem_free(tasks->current);
    tasks->current = NULL;
    tasks->has_current = false;
}

bool slot_tasks__knows_dest(const struct shard *shard, const struct slot_task *task) {
    const struct cluster_view *view = slots_view(shard);
    for (unsigned i = 0; i < view->node_count; i++)
        if (strcmp(view->nodes[i].id, task->dest) == 0)
            return true;
    return false;
}

bool slot_tasks__cancel(struct shard *shard, const char *reason) {
    struct slot_tasks *tasks = shard->migration->tasks;
    struct slot_task *task = tasks->current;
    if (task == NULL || slot_task_is_committed(task) ||
        (slot_task_has_ended(task) && tasks->retry_at_ms == 0))
        return false;
    task->state = SLOT_TASK_CANCELED;
    snprintf(task->last_error, sizeof task->last_error, "Cancelled due to %s", reason);
    tasks->retry_at_ms = 0;
    if (tasks->importer == NULL && tasks->exporter == NULL)
        archive(shard, tasks);
    migration__wake(shard);
    return true;
}

/* ---- on a replica ---- */

void slot_tasks__follow(struct shard *shard, const struct slot_task *task) {
    struct slot_tasks *tasks = shard->migration->tasks;
    if (tasks->primary_task == NULL)
        tasks->primary_task = mem_alloc(sizeof *task);
    *tasks->primary_task = *task;
    slot_trim__update(shard, task->is_import && !slot_task_has_ended(task) ? &task->slots : NULL, NULL);
}

void migration_follow_task(struct shard *shard, struct bytes text) {
    struct slot_tasks *tasks = shard->migration->tasks;
    struct slot_task task;
    if (tasks != NULL && slot_task_parse_announcement(text, &task))
        slot_tasks__follow(shard, &task);
}

/* Forgets the primary's task. If this replica has been promoted, it deletes what its primary had half imported or half
 * trimmed. */
static void stop_following(struct shard *shard, struct slot_tasks *tasks, bool is_promoted) {
    struct slot_task *task = tasks->primary_task;
    bool may_be_ours = task->is_import && task->state == SLOT_TASK_COMPLETED;
    slot_trim__update(shard, NULL, is_promoted && !may_be_ours ? &task->slots : NULL);
    if (is_promoted && !slot_task_has_ended(task) && task->id[0] != '\0') {
        slot_task_fail(task, "failover");
        report(shard, task);
    }
    mem_free(task);
    tasks->primary_task = NULL;
}

/* On a promoted replica: deletes the keys only when its own slot record is confirmed. Until then another replica, which
 * may have a claim to them, could be promoted. The slots that are this node's become visible at once. */
static void end_inherited_task(struct shard *shard, struct slot_tasks *tasks) {
    const struct cluster_view *view = slots_view(shard);
    if (tasks->confirmed >= view->revision) {
        stop_following(shard, tasks, true);
    } else if (tasks->has_new_view) {
        struct slot_set hidden = tasks->importing;
        SLOT_SET_EACH(slot, &hidden) {
            if (slot_trim__is_in_use(view, slot))
                slot_set_remove(&hidden, slot);
        }
        slot_trim__update(shard, &hidden, NULL);
    }
}

void migration_note_flush(struct shard *shard) {
    struct slot_tasks *tasks = shard->migration->tasks;
    if (tasks == NULL)
        return;
    (void)slot_tasks__cancel(shard, "flush");
    if (tasks->primary_task != NULL)
        stop_following(shard, tasks, false);
}

/* ---- each event loop iteration ---- */

/* A source that is still a primary may also have lost the slot to the destination's successor. */
static bool is_with_dest(const struct cluster_view *view, const struct slot_task *task, unsigned slot) {
    unsigned owner = view->owner[slot];
    if (owner == CLUSTER_VIEW_NONE)
        return false;
    return strcmp(view->nodes[owner].id, task->dest) == 0 ||
           (!task->is_import && view->primary == CLUSTER_VIEW_NONE && owner != CLUSTER_VIEW_MYSELF);
}

/* Acts on a new cluster view, which may complete the current task or make it fail. */
static void check_view(struct shard *shard, struct slot_tasks *tasks) {
    const struct cluster_view *view = slots_view(shard);
    struct slot_task *task = tasks->current;
    char error[SLOT_TASK_ERROR_SIZE];
    if (task == NULL || slot_task_has_ended(task))
        return;
    unsigned owner = slot_task_find_owner(&task->slots, view, error);
    bool has_moved = slot_task_is_committed(task);
    SLOT_SET_EACH(slot, &task->slots) {
        has_moved &= is_with_dest(view, task, slot);
    }
    if (has_moved) {
        task->state = SLOT_TASK_COMPLETED;
        tasks->retry_at_ms = 0;
    } else if (view->primary != CLUSTER_VIEW_NONE) {
        slot_task_fail(task, "this node has become a replica");
    } else if (task->state == SLOT_TASK_STREAM_EOF && view->paused_for == CLUSTER_VIEW_NONE) {
        slot_task_fail(task, "the destination or the slots have been removed during the hand-over");
    } else if (!slot_task_is_committed(task) &&
               (owner == CLUSTER_VIEW_NONE || strcmp(view->nodes[owner].id, task->source) != 0)) {
        slot_task_fail(task, "the slots have changed their owner or state");
    } else if (!slot_task_is_committed(task) && !slot_tasks__knows_dest(shard, task)) {
        slot_task_fail(task, "the destination has been removed from the cluster");
    }
}

/* Starts an attempt, with the node that owns the slots now. So after a failover of the source, the next attempt uses
 * its successor. */
static void start_import(struct shard *shard, struct slot_tasks *tasks) {
    const struct cluster_view *view = slots_view(shard);
    struct slot_task *task = tasks->current;
    char error[SLOT_TASK_ERROR_SIZE];
    unsigned owner = slot_task_find_owner(&task->slots, view, error);
    if (owner == CLUSTER_VIEW_NONE || owner == CLUSTER_VIEW_MYSELF) {
        (void)slot_tasks__cancel(shard, "a change of the slots' owner or state, or of this node's role");
        return;
    }
    memcpy(task->source, view->nodes[owner].id, sizeof task->source);
    task->retries += task->state == SLOT_TASK_FAILED;
    task->start_ms = shard->engine.now_ms;
    tasks->importer = slot_importer__new(shard, task, &view->nodes[owner]);
    tasks->announced_ms = migration__now_ms(shard);
    report(shard, task);
}

static void run_task(struct shard *shard, struct slot_tasks *tasks) {
    int64_t now_ms = migration__now_ms(shard);
    dcheck(tasks->importer == NULL || tasks->exporter == NULL); /* I1 of migration.h */
    if (tasks->importer == NULL && tasks->exporter == NULL) {
        bool has_inherited_task =
            tasks->primary_task != NULL && slots_view(shard)->primary == CLUSTER_VIEW_NONE;
        if (now_ms >= tasks->retry_at_ms && !has_inherited_task)
            start_import(shard, tasks);
    } else if (tasks->importer ? slot_importer__run(shard, tasks->importer)
                               : slot_exporter__run(shard, tasks->exporter)) {
        tasks->importer = NULL;
        tasks->exporter = NULL;
        report(shard, tasks->current);
        LINK_POP_EACH (struct deferred, deferred, &tasks->replies, link)
            deferred_reply(shard, deferred);
        if (tasks->retry_at_ms != 0)
            tasks->retry_at_ms = now_ms + RETRY_MS;
        else
            archive(shard, tasks);
    } else if (tasks->current->state < SLOT_TASK_TAKEOVER && tasks->announcements.len == 0 &&
               now_ms - tasks->announced_ms >= ANNOUNCE_MS) {
        tasks->announced_ms = now_ms;
        slot_task_put_announcement(tasks->current, &tasks->announcements);
    }
}

static void answer_renounce(struct shard *shard, struct slot_tasks *tasks) {
    bool is_confirmed = tasks->confirmed >= tasks->renounced_revision;
    if (!is_confirmed && slots_view(shard)->primary == CLUSTER_VIEW_NONE &&
        !atomic_load(&shard->server->is_stopping))
        return;
    buf_printf(&tasks->renouncing->reply, ":%d\r\n", is_confirmed);
    deferred_reply(shard, tasks->renouncing);
    tasks->renouncing = NULL;
}

void slot_tasks__run(struct shard *shard) {
    struct slot_tasks *tasks = shard->migration->tasks;
    if (UNLIKELY(tasks->primary_task != NULL) && slots_view(shard)->primary == CLUSTER_VIEW_NONE)
        end_inherited_task(shard, tasks);
    if (UNLIKELY(tasks->has_new_view))
        check_view(shard, tasks);
    tasks->has_new_view = false;
    if (UNLIKELY(tasks->renouncing != NULL))
        answer_renounce(shard, tasks);
    slot_pause__run(shard, tasks);
    if (UNLIKELY(tasks->current != NULL))
        run_task(shard, tasks);
    if (UNLIKELY(tasks->announcements.len != 0) &&
        repl_export_announce(shard, buf_bytes(&tasks->announcements)))
        buf_deinit(&tasks->announcements);
    slot_trim__run(shard);
}

/* ---- for the layers above ---- */

void migration_stop_tasks(struct shard *shard) {
    struct slot_tasks *tasks = shard->migration->tasks;
    if (tasks == NULL)
        return;
    if (tasks->current != NULL)
        slot_task_fail(tasks->current, "the server is shutting down");
    (void)slot_tasks__cancel(shard, "shutdown");
    SHARD_WAIT_UNTIL(shard, tasks->current == NULL && tasks->pending_updates == 0 &&
                                tasks->renouncing == NULL && !tasks->question.is_paused);
}

void migration_note_confirmed(struct shard *shard, uint64_t revision) {
    shard->migration->tasks->confirmed = revision;
    migration__wake(shard);
}

void slot_tasks__free(struct slot_tasks *tasks) {
    DYNARRAY_DEINIT(&tasks->archive);
    buf_deinit(&tasks->announcements);
    mem_free(tasks->primary_task);
    mem_free(tasks);
}

bool migration_is_moving(const struct shard *shard, unsigned slot) {
    const struct slot_task *task = shard->migration->tasks->current;
    return (task != NULL && slot_set_has(&task->slots, slot)) ||
           slot_set_has(&slots_view(shard)->paused, slot);
}

bool migration_has_task(const struct server *server) {
    return server->shards[0]->migration->tasks->has_current;
}

void migration_describe(const struct server *server, struct buf *text) {
    const struct slot_tasks *tasks = server->shards[0]->migration->tasks;
    unsigned running = tasks->is_trimming, started = tasks->trims_started;
    buf_printf(text, "cluster_slot_migration_active_tasks:%d\r\n", (int)tasks->has_current);
    buf_printf(text, "cluster_slot_migration_active_trim_running:%u\r\n", running);
    buf_printf(text, "cluster_slot_migration_stats_active_trim_started:%u\r\n", started);
    buf_printf(text, "cluster_slot_migration_stats_active_trim_completed:%u\r\n", started - running);
}
