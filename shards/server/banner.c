/* banner.c: the start-up log lines and the ASCII logo. */
#include "shards/server/banner.h"

#include "shards/control/version.h"
#include "shards/runtime/server.h"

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
}
