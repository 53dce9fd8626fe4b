/* start_check.c: without this check, the first sign would be a failed save, when memory holds the only copy. */
#include "shards/server/start_check.h"

#include "core/base/buf.h"
#include "core/config/config.h"
#include "core/os/workdir.h"

#include <errno.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

void start_check_persistence(const struct config *config, struct buf *errors) {
    char dir[PATH_MAX];
    if (config->is_sentinel)
        return;
    (void)!workdir_resolve(config->dir, dir); /* for messages */
    bool has_aof = config->appendonly && access(config->appenddirname, F_OK) == 0;
    if (!has_aof && access(config->dbfilename, R_OK) != 0 && errno == EACCES)
        buf_printf(errors,
                   "dir: the snapshot %s/%s cannot be read: %s; give it to the server's user with chown\n",
                   dir, config->dbfilename, strerror(EACCES));
    enum err e = config->save.count > 0 ? workdir_check_replaceable(config->dbfilename) : ERR_OK;
    if (e != ERR_OK)
        buf_printf(errors, "dir: the snapshot %s/%s cannot be saved: %s\n", dir, config->dbfilename,
                   err_explain(e));
    e = config->appendonly ? workdir_check_writable(config->appenddirname) : ERR_OK;
    if (e == ERR_NOTFOUND)
        e = workdir_check_writable(".");
    if (e != ERR_OK)
        buf_printf(errors, "dir: the AOF cannot be written to %s/%s: %s\n", dir, config->appenddirname,
                   err_explain(e));
}
