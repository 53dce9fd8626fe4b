/* restore.c: "Restoring a group" in PERSISTENCE.md, with four sources of the earlier data.
 *
 * The writers pause while the backup is taken, so that its contents are known. Afterwards the group must have every
 * write from before the backup, and none from between the backup and the restore. */
#include "test/sim/group/restore.h"

#include "core/base/time_units.h"
#include "persist/tools/tool_fix.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { RESTORES_MAX = 4 };

#define AOF_DIR "/appendonlydir"

struct backup {
    /* Runs on a working primary. Returns false if there is no backup. */
    bool (*take)(struct backup *backup);
    /* NULL, or edits a copy of the stopped primary's AOF, which then is the backup. Returns false if it cannot. */
    bool (*edit)(struct backup *backup);
    struct node *origin;
    struct buf snapshot; /* empty if the backup is an AOF */
    struct archive aof;
    char second[24]; /* the last one to keep; empty unless the AOF is cut at a time */
};

/* ---- taking a backup ---- */

static bool take_snapshot(struct backup *backup) {
    const struct machine *machine = backup->origin->machine;
    return order(machine, "SAVE") && machine_read_file(machine, "dump.rdb", &backup->snapshot);
}

static bool has_settled_aof(const struct node *node) {
    const char *info = ask(node->machine, "INFO persistence");
    return reply_has(info, "aof_rewrite_in_progress:0") && reply_has(info, "aof_rewrite_scheduled:0");
}

static bool copy_aof(struct backup *backup) {
    if (!has_settled_aof(backup->origin))
        return false;
    archive_pack(&backup->aof, machine_disk(backup->origin->machine), AOF_DIR);
    return true;
}

/* No client writes in the chosen second. */
static bool note_time(struct backup *backup) {
    thread_sleep_ms(MS_PER_S);
    snprintf(backup->second, sizeof backup->second, "%lld",
             (long long)(machine_wall_ns(backup->origin->machine) / NS_PER_S));
    thread_sleep_ms(MS_PER_S);
    return has_settled_aof(backup->origin) && !backup->origin->has_had_wrong_clock;
}

/* ---- the offline tools, which need real files ---- */

static bool run_tool(struct backup *backup) {
    char dir[] = "/tmp/basalt-sim-XXXXXX", path[256], *argv[] = {NULL, NULL, backup->second, dir};
    must(mkdtemp(dir) != NULL);
    archive_unpack(&backup->aof, io_fs_real(), dir);
    fflush(stdout);
    int output = dup(STDOUT_FILENO),
        log = simulation.is_logging ? dup(STDERR_FILENO) : open("/dev/null", O_WRONLY);
    must(dup2(log, STDOUT_FILENO) >= 0);
    bool is_done = backup->second[0] != '\0' ? tool_cut_aof(COUNT_OF(argv), argv) == 0
                                             : tool_fix_aof(dir, NULL, &(struct tool_fix_loss){0});
    fflush(stdout);
    must(dup2(output, STDOUT_FILENO) >= 0 && close(output) == 0 && close(log) == 0);
    backup->aof.files.count = 0;
    archive_pack(&backup->aof, io_fs_real(), dir);
    for (size_t i = 0; i < backup->aof.files.count; i++) {
        snprintf(path, sizeof path, "%s/%s", dir, backup->aof.files.items[i].name);
        must(unlink(path) == 0);
    }
    must(rmdir(dir) == 0);
    return is_done;
}

static bool cut_at_time(struct backup *backup) {
    return !backup->origin->has_had_wrong_clock && run_tool(backup);
}

/* Returns the last occurrence, or NULL. An earlier FLUSHALL may be left from a restore that was given up. */
static char *find_last(const struct buf *text, const char *line) {
    for (size_t end = text->len; end >= strlen(line); end--)
        if (memcmp(text->ptr + end - strlen(line), line, strlen(line)) == 0)
            return text->ptr + end - strlen(line);
    return NULL;
}

static bool delete_flushall(struct backup *backup) {
    static const char line[] = "FLUSHALL\r\n";
    bool is_found = false;
    for (size_t i = 0; i < backup->aof.files.count; i++) {
        struct archived_file *file = &backup->aof.files.items[i];
        char *at = find_last(&file->text, line);
        const char *suffix = strrchr(file->name, '.');
        if (at != NULL && suffix != NULL && strcmp(suffix, ".journal") == 0)
            return false; /* the node has crashed, and the guide requires a start before the edit */
        if (at == NULL || suffix == NULL || strcmp(suffix, ".seg") != 0)
            continue;
        file->text.len -= strlen(line);
        memmove(at, at + strlen(line), (size_t)(file->text.ptr + file->text.len - at));
        is_found = true;
    }
    return is_found && run_tool(backup);
}

/* ---- the procedure ---- */

static void allow_failovers(const struct group *group, bool is_allowed) {
    for (unsigned i = 0; i < deployment.sentinel_count; i++)
        (is_allowed ? node_release : node_stop)(deployment.sentinels[i]);
    if (deployment_has(TRAIT_CLUSTER))
        group_configure(group,
                        is_allowed ? "cluster-replica-no-failover no" : "cluster-replica-no-failover yes");
}

/* An edited AOF has the known contents only if its node has stayed the primary, and has lost nothing. */
static bool finish_backup(struct backup *backup, const struct node *primary) {
    bool (*edit)(struct backup *) = backup->edit;
    if (edit == NULL)
        return true;
    if (primary != backup->origin || primary->is_amnesic || primary->has_lost_data ||
        primary->has_had_bad_disk)
        return false;
    backup->edit = NULL;
    archive_pack(&backup->aof, machine_disk(primary->machine), AOF_DIR);
    return edit(backup);
}

static void install_backup(const struct backup *backup, const struct machine *machine) {
    while (!machine_has_good_disk(machine))
        thread_sleep_ms(POLL_MS);
    simulation_log("%d gets the backup", machine->port);
    machine_delete_files(machine, AOF_DIR "/");
    if (!deployment_has(TRAIT_AOF)) /* it may have the only copy, and the start would then be refused */
        machine_delete_files(machine, "/basalt.keys");
    if (backup->snapshot.len != 0)
        machine_install_file(machine, "dump.rdb", buf_bytes(&backup->snapshot));
    else
        archive_unpack(&backup->aof, machine_disk(machine), AOF_DIR);
}

/* Returns false if the node has been replaced, or its replicas do not follow it. */
static bool accept_backup(struct node *primary) {
    bool is_accepted = false;
    for (int64_t until_ms = simulation_now_ms() + PATIENCE_S * MS_PER_S; simulation_now_ms() < until_ms;) {
        thread_sleep_ms(random_scale(10, 2 * POLL_MS));
        const char *info = ask(primary->machine, "INFO");
        if (reply_has(info, "role:slave"))
            return false;
        if (!is_accepted || reply_has(info, "health_status:superseded"))
            is_accepted = order(primary->machine, "REPLGROUP ACCEPT-DATA");
        else if (group_is_whole(primary->group))
            return primary->group->primary == primary;
    }
    return false;
}

enum outcome { RESTORED, DISTURBED, NO_BACKUP };

static enum outcome try_to_restore(struct group *group, struct backup *backup) {
    struct node *primary = group->primary;
    if (!group_is_whole(group) || group->primary != primary)
        return DISTURBED;
    node_stop(primary);
    bool has_backup = finish_backup(backup, primary);
    if (has_backup)
        install_backup(backup, primary->machine);
    node_release(primary);
    if (!has_backup)
        return NO_BACKUP;
    bool is_accepted = accept_backup(primary);
    primary->has_lost_data |= !is_accepted;
    return is_accepted ? RESTORED : DISTURBED;
}

/* A backup counts only if the primary has the group's data before and after it is taken. */
static bool take_backup(struct group *group, struct backup *backup) {
    struct node *primary = backup->origin = group->primary;
    if (backup->edit != NULL && primary->has_had_bad_disk)
        return false;
    writers_pause();
    writers_mark();
    return backup->take(backup) && group_is_whole(group) && group->primary == primary &&
           !primary->is_amnesic && !primary->has_lost_data;
}

/* The writers are paused. Any restore must succeed in a round without faults. */
static void restore(struct round *round, struct backup *backup) {
    enum outcome outcome = DISTURBED;
    bool is_whole;
    for (unsigned i = 0; i < RESTORES_MAX && outcome == DISTURBED; i++) {
        POLL(is_whole, PATIENCE_S, deployment_is_whole());
        if (!is_whole)
            break;
        allow_failovers(round->group, false);
        outcome = try_to_restore(round->group, backup);
        allow_failovers(round->group, true);
    }
    if (outcome == RESTORED)
        writers_roll_back(round->tags);
    else if (outcome == NO_BACKUP ? round->has_had_fault
                                  : round_may_stay_down(round) || deployment_count_losses(false) > 1)
        writers_expect_loss();
    else
        deployment_fail("the restore fails: %s",
                        outcome == NO_BACKUP ? "the tool refuses" : deployment.problem);
    deployment_tell("  the restore %s", outcome == RESTORED ? "is done" : "is given up");
}

static void back_up_and_restore(struct round *round, struct backup backup) {
    if (take_backup(round->group, &backup)) {
        writers_resume();
        writers_hurry(round->tag);
        round_linger();
        writers_pause();
        restore(round, &backup);
    }
    writers_resume();
}

void restore_snapshot(struct round *round) {
    back_up_and_restore(round, (struct backup){.take = take_snapshot});
}

void restore_aof(struct round *round) {
    back_up_and_restore(round, (struct backup){.take = copy_aof});
}

void restore_earlier_time(struct round *round) {
    back_up_and_restore(round, (struct backup){.take = note_time, .edit = cut_at_time});
}

static bool check_aof(struct backup *backup) {
    return has_settled_aof(backup->origin);
}

void restore_before_flushall(struct round *round) {
    struct backup backup = {.take = check_aof, .edit = delete_flushall};
    if (take_backup(round->group, &backup)) {
        (void)order(backup.origin->machine, "FLUSHALL");
        restore(round, &backup);
    }
    writers_resume();
}
