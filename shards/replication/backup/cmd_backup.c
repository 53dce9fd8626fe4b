/* cmd_backup.c: the subcommands of BACKUP. The errors for a wrong state are those of Redis 8.10, which tools match. */
#include "core/handlers/cmd.h"
#include "shards/replication/backup/backup.h"
#include "shards/request/inflight/deferred.h"
#include "shards/runtime/server.h"

static const struct server *server_of(const struct exec *x) {
    return ((const struct shard *)x->host)->server;
}

/* Gives the deferred request. A reply inside EXEC cannot wait, so it is OK at once, and the result is NULL. */
static struct deferred *reply_later(struct exec *x) {
    if (!x->is_nested)
        return deferred_begin(x);
    resp_ok(x->out);
    return NULL;
}

void cmd_backup_start(struct exec *x) {
    const char *obstacle = backup__find_obstacle(x->host);
    if (backup_is_in_progress(server_of(x)))
        resp_errorf(x->out, "ERR A backup is already in progress, ABORT it first");
    else if (backup_status(server_of(x))->state == BACKUP_SEALED)
        resp_errorf(x->out, "ERR A sealed backup exists, CLEANUP it first");
    else if (obstacle != NULL)
        resp_errorf(x->out, "ERR %s", obstacle);
    else
        backup__start(x->host, reply_later(x));
}

void cmd_backup_seal(struct exec *x) {
    if (!backup__can_seal(x->host))
        resp_errorf(x->out, "ERR No backup ready to seal (must be in the incrementing state)");
    else if (x->is_nested)
        resp_errorf(x->out, "ERR BACKUP SEAL waits for the disk; send it outside MULTI");
    else
        backup__seal(x->host, deferred_begin(x));
}

void cmd_backup_abort(struct exec *x) {
    if (backup_is_in_progress(server_of(x)))
        backup__discard(x->host, "aborted by user", reply_later(x));
    else
        resp_errorf(x->out, "ERR No backup in progress");
}

void cmd_backup_cleanup(struct exec *x) {
    if (backup_is_in_progress(server_of(x)))
        resp_errorf(x->out, "ERR Backup is in progress");
    else if (atomic_load(&server_of(x)->is_stopping))
        resp_errorf(x->out, "ERR the server is shutting down");
    else
        backup__clean_up(x->host, reply_later(x));
}

void cmd_backup_status(struct exec *x) {
    static const char *const states[] = {
        [BACKUP_IDLE] = "idle",
        [BACKUP_PENDING] = "pending",
        [BACKUP_SNAPSHOTTING] = "snapshotting",
        [BACKUP_INCREMENTING] = "incrementing",
        [BACKUP_SEALED] = "sealed",
        [BACKUP_FAILED] = "failed",
    };
    const struct backup_status *status = backup_status(server_of(x));
    resp_map(x->out, 4);
    resp_pair(x->out, "state", bytes_cstr(states[status->state]));
    resp_pair(x->out, "error", bytes_cstr(status->error));
    resp_pair_int(x->out, "start_time", status->start_s);
    resp_pair_int(x->out, "end_time", status->end_s);
}

void cmd_backup_list(struct exec *x) {
    enum backup_state state = backup_status(server_of(x))->state;
    unsigned count = state == BACKUP_SEALED ? BACKUP_FILE_COUNT : state == BACKUP_INCREMENTING;
    resp_array(x->out, count);
    for (unsigned i = 0; i < count; i++)
        resp_bulk_cstr(x->out, backup__path(x->host, (enum backup_file)i));
}

void cmd_backup_help(struct exec *x) {
    static const char *const lines[] = {
        "START",   "    Write a snapshot to backupdirname, and record the writes that follow it.",
        "SEAL",    "    Stop recording and complete the files. They restore the data of this moment.",
        "STATUS",  "    Show the state, the reason of a failure, and the times of START and SEAL.",
        "LIST",    "    Show the paths of the files that are complete and may be copied.",
        "ABORT",   "    Give up a backup that is not sealed, and delete its files.",
        "CLEANUP", "    Delete a sealed backup, or forget a failed one.",
    };
    cmd_reply_help(x, "BACKUP", lines, COUNT_OF(lines));
}
