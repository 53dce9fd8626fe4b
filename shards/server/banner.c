/* banner.c: the start-up log lines and the ASCII logo. */
#include "shards/server/banner.h"

#include "core/base/heap.h"
#include "core/os/address_space.h"
#include "shards/control/config_warnings.h"
#include "shards/control/version.h"
#include "shards/runtime/server.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

static bool banner_is_wanted(const struct server *server) {
    const struct config *config = server->config;
    bool has_file = config->syslog_enabled || server->logger.path;
    return config->log_format == LOG_FORMAT_LEGACY &&
           (config->always_show_logo || (!has_file && isatty(STDOUT_FILENO)));
}

void banner_log_start(const struct server *server) {
    const struct config *config = server->config;
    logger_log(&server->logger, LOGLEVEL_NOTICE, "Basalt %s starting, %u shards, port=%d, pid=%d",
               BASALT_VERSION, server->shard_count, config_main_port(config), (int)getpid());
    char warning[256];
    if (cpu_plan_is_overcommitted(&server->cpus, warning, sizeof warning))
        logger_log(&server->logger, LOGLEVEL_WARNING, "WARNING %s", warning);
    if (!address_space_fits_heaps(server->shard_count))
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "WARNING The address space is limited to %" PRIu64
                   " MiB, so the shards share one allocator, which is "
                   "slower and has no active defragmentation. Use maxmemory instead of ulimit -v or -d.",
                   heap_address_limit_bytes() >> 20);
}

static void banner_draw(const struct server *server) {
    const struct config *config = server->config;
    char text[512];
    int len = snprintf(text, sizeof text,
                       "\n"
                       "      __    __\n"
                       "   __/  \\__/  \\     Basalt %s, %d bit\n"
                       "  /  \\__/  \\__/|    %u shards, %s\n"
                       "  \\__/  \\__/ | |\n"
                       "  |  |__|  |_|_|    Port: %d\n"
                       "  |__|  |__|        PID: %d\n"
                       "\n",
                       BASALT_VERSION, (int)sizeof(void *) * 8, server->shard_count,
                       config_mode_name(config, false), config_main_port(config), (int)getpid());
    logger_put(&server->logger, bytes_of(text, (size_t)len));
}

void banner_log_listening(const struct server *server) {
    if (banner_is_wanted(server))
        banner_draw(server);
    logger_log(&server->logger, LOGLEVEL_NOTICE, "Server initialized");
    config_warnings_log(server, NULL);
}
