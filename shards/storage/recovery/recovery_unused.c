/* recovery_unused.c: looks for an AOF that the configuration leaves unloaded, which usually is a mistake. */
#include "core/config/sections/aof.h"
#include "shards/runtime/server.h"
#include "shards/storage/recovery/recovery.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

struct aof_search {
    const char *own_name;
    bool has_own;
    char other[NAME_MAX + 1]; /* the appendfilename of another AOF, or empty */
};

static void recovery_on_manifest(void *ctx, const char *file) {
    struct aof_search *search = ctx;
    const char *suffix = strrchr(file, '.');
    if (suffix == NULL || strcmp(suffix, ".manifest") != 0)
        return;
    struct bytes name = {file, (size_t)(suffix - file)};
    if (bytes_equal(name, bytes_cstr(search->own_name)))
        search->has_own = true;
    else
        snprintf(search->other, sizeof search->other, "%.*s", (int)name.len, file);
}

/* Before version 7, Redis wrote one file in the working directory. */
static void recovery_on_single_file(void *ctx, const char *file) {
    struct aof_search *search = ctx;
    const char *suffix = strrchr(file, '.');
    if (strcmp(file, search->own_name) == 0)
        search->has_own = true;
    else if (suffix != NULL && strcmp(suffix, ".aof") == 0)
        snprintf(search->other, sizeof search->other, "%s", file);
}

void recovery_report_unused_aof(struct server *server) {
    const struct config *config = server->config;
    struct aof_search parts = {.own_name = config_aof(config)->appendfilename}, single = parts;
    enum err e = io_fs_list(server->fs, config_aof(config)->appenddirname, recovery_on_manifest, &parts);
    if (e != ERR_OK && e != ERR_NOTFOUND)
        return;
    if (!parts.has_own && io_fs_list(server->fs, ".", recovery_on_single_file, &single) != ERR_OK)
        return;
    bool has_own = parts.has_own || single.has_own;
    const char *other = parts.other[0] != '\0' ? parts.other : single.other;
    if (!config_aof(config)->appendonly && has_own)
        logger_log(
            &server->logger, LOGLEVEL_WARNING,
            "The AOF in %s is not loaded. To use it, restart with appendonly yes. CONFIG SET appendonly yes "
            "would replace it. If you have turned it off on purpose, it is outdated: move it away",
            parts.has_own ? config_aof(config)->appenddirname : config_aof(config)->appendfilename);
    else if (config_aof(config)->appendonly && !has_own && other[0] != '\0')
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "The AOF in %s is not loaded. To use it, restart with appendfilename %s",
                   other == parts.other ? config_aof(config)->appenddirname : other, other);
}
