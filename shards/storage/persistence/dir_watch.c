/* dir_watch.c: polls, because inotify reports neither mounts nor changes made by other hosts.
 *
 * A periodic check must find the AOF orphaned twice in a row. That lets a command such as rm -r finish before files
 * are created again.
 *   I1  A result is used only if the AOF was loadable before and after the check. Background operations complete in
 *       order, so no initial rewrite can have both begun and ended in between.
 *   I2  Only shard 0 changes the working directory, and only to what `dir` is at that moment.
 *
 * A directory that is created again or mounted over is entered, unless another user has created it in a
 * world-writable place. One that is only renamed stays in use, and one that is deleted makes saves fail. A symbolic
 * link is resolved once, when `dir` is set. Files in the way are kept: those of an AOF in a subdirectory
 * replaced-TIME, and up to 16 snapshots as DBFILENAME.replaced-TIME.
 *
 * If the new AOF cannot be written, writes get MISCONF, and the rewrite is repeated every five seconds. A shutdown
 * then needs NOSAVE or FORCE, unless `dir` itself is gone and there are no save points. Servers on two hosts that
 * write one AOF replace each other's files; after the second such exchange, one of them refuses writes.
 *
 * Following the path must not be less safe than stopping. The files in the way may be a backup that someone has just
 * restored, so the rewrite first links them into a subdirectory. A server that finds an AOF later than its own three
 * times in a row stops replacing it, and refuses writes; two hosts that share a directory would otherwise take turns
 * and fill the disk. A crash before the rewrite loses the data, also under appendfsync always. The check sees no damage
 * past a file's header.
 *
 * Checking the path at each write would add a lookup to every iteration of the event loop.
 *
 * Saves work again once a deleted `dir` has been created anew, for the server's user. */
#include "shards/storage/persistence/dir_watch.h"

#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/process.h"
#include "core/config/sections/snapshots.h"
#include "core/os/workdir.h"
#include "persist/aof/aof_dir.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/background_io.h"
#include "shards/runtime/server.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/aof_state.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>

enum { CHECK_PERIOD_NS = NS_PER_S, CHECK_AGAIN_NS = 250 * NS_PER_MS };

struct dir_check {
    struct background_io bg_io;
    const struct server *server;
    dir_watch_done *done; /* NULL: a periodic check */
    char dir[PATH_MAX];
    bool has_aof;
    dir_watch_probe *probe;
    /* Results. */
    enum err probe_fault;
    enum workdir_state state;
    int new_dir; /* descriptor of the directory to enter, or -1 */
    bool is_orphaned;
    char why[512];
};

static bool has_aof(const struct server *server) {
    return config_aof(server->config)->appendonly && aof_rewrite_is_aof_loadable(server) &&
           atomic_load(&server->aof->closing_count) == 0 && !gate_is_loading(server);
}

static void check_work(struct background_io *bg_io) {
    struct dir_check *check = CONTAINER_OF(bg_io, struct dir_check, bg_io);
    const struct server *server = check->server;
    char path[MANIFEST_PATH_MAX];
    struct manifest_location location;
    check->state = workdir_check(server->fs, check->dir);
    check->new_dir = -1;
    if (check->state == WORKDIR_OTHER)
        (void)!io_fs_open(server->fs, check->dir, O_RDONLY | O_DIRECTORY, 0, &check->new_dir);
    if (check->probe != NULL)
        check->probe_fault = check->probe(server);
    if (!check->has_aof)
        return;
    (void)!aof_rewrite_resolve(server, check->dir, path, &location); /* nothing is written */
    check->is_orphaned = aof_dir_is_orphaned(&location, server->aof->lock, server->aof->fingerprint,
                                             check->why, sizeof check->why);
}

static void enter_new_dir(struct server *server, const struct dir_check *check) {
    if (strcmp(check->dir, config_process(server->config)->dir) != 0) /* I2 */
        return;
    atomic_store(&server->dir_watch->has_ever_entered, true);
    if (io_fs_fchdir(server->fs, check->new_dir) != ERR_OK)
        return;
    server->dir_watch->has_entered = true;
    logger_log(&server->logger, LOGLEVEL_WARNING,
               "The working directory %s has been replaced: using the new one", check->dir);
}

static void check_done(struct shard *shard, struct background_io *bg_io) {
    struct dir_check *check = CONTAINER_OF(bg_io, struct dir_check, bg_io);
    struct server *server = shard->server;
    struct dir_watch *watch = server->dir_watch;
    if (check->new_dir >= 0) {
        enter_new_dir(server, check);
        io_fs_close(server->fs, check->new_dir);
    }
    if (check->state == WORKDIR_FOREIGN && !watch->is_foreign)
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Not using the new directory at %s: another user has created it or a parent. Give "
                   "those directories to the server's user with chown, or use CONFIG SET dir.",
                   check->dir);
    watch->is_foreign = check->state == WORKDIR_FOREIGN;
    bool is_orphaned = check->is_orphaned && has_aof(server); /* I1 */
    bool is_confirmed = is_orphaned && (watch->is_suspect || check->done != NULL);
    if (is_confirmed && !atomic_load(&server->is_stopping))
        aof_rewrite_note_orphaned(server, check->why);
    watch->is_suspect = is_orphaned && !is_confirmed;
    watch->next_ns = io_fresh_ns(shard->io) + (watch->is_suspect ? CHECK_AGAIN_NS : CHECK_PERIOD_NS);
    watch->pending--;
    if (check->done != NULL)
        check->done(shard, check->probe_fault);
    mem_free(check);
}

/* An offline tool never marks its shards as open. */
bool dir_watch_can_check(const struct server *server) {
    return server->shards[0]->is_open && !atomic_load(&server->is_stopping);
}

void dir_watch_check(struct shard *shard, dir_watch_probe *probe, dir_watch_done *done) {
    struct server *server = shard->server;
    struct dir_check *check = mem_zalloc(sizeof *check);
    check->bg_io = (struct background_io){.work = check_work, .done = check_done};
    check->server = server;
    check->done = done;
    check->probe = probe;
    check->has_aof = has_aof(server);
    snprintf(check->dir, sizeof check->dir, "%s", config_process(server->config)->dir);
    server->dir_watch->pending++;
    background_io_submit(shard, &check->bg_io);
}

void dir_watch_tick(struct shard *shard) {
    const struct server *server = shard->server;
    struct dir_watch *watch = server->dir_watch;
    bool uses_dir = config_aof(server->config)->appendonly ||
                    config_snapshots(server->config)->save.count > 0 || shard->engine.is_replica ||
                    server->gossip != NULL;
    if (uses_dir && watch->pending == 0 && io_now_ns(shard->io) >= watch->next_ns &&
        dir_watch_can_check(server))
        dir_watch_check(shard, NULL, NULL);
}

bool dir_watch_take_change(struct server *server) {
    bool has_entered = server->dir_watch->has_entered;
    server->dir_watch->has_entered = false;
    return has_entered;
}

bool dir_watch_can_check_aof(const struct server *server) {
    return dir_watch_can_check(server) && has_aof(server);
}

void dir_watch_end(struct shard *shard) {
    SHARD_WAIT_UNTIL(shard, shard->server->dir_watch->pending == 0);
}
