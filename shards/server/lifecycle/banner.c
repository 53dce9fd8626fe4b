/* banner.c: the start-up log lines and the ASCII logo. */
#include "shards/server/lifecycle/banner.h"

#include "core/base/heap.h"
#include "core/base/num.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/flash.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/snapshots.h"
#include "core/config/version.h"
#include "core/os/address_space.h"
#include "core/os/kernel_file.h"
#include "core/os/shard_sizing.h"
#include "shards/runtime/server.h"
#include "shards/server/admin/config_warnings.h"
#include "shards/server/admin/info.h"
#include "shards/storage/persistence/snapshot_budget.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

static bool banner_is_wanted(const struct server *server) {
    const struct config *config = server->config;
    bool has_file = config_process(config)->syslog_enabled || server->logger.path;
    return config_process(config)->log_format == LOG_FORMAT_LEGACY &&
           (config_process(config)->always_show_logo || (!has_file && isatty(STDOUT_FILENO)));
}

/* Logs a line that has been built in `text`, and frees its memory. */
static void banner_log_text(const struct server *server, struct buf *text) {
    logger_log(&server->logger, LOGLEVEL_NOTICE, "%.*s", (int)text->len, text->ptr);
    buf_deinit(text);
    buf_init(text);
}

static const char *banner_action_at_limit(enum maxmemory_policy policy) {
    switch (policy) {
    case MAXMEMORY_NOEVICTION: return "writes are refused";
    case MAXMEMORY_VOLATILE_LRU:
    case MAXMEMORY_VOLATILE_LFU:
    case MAXMEMORY_VOLATILE_LRM:
    case MAXMEMORY_VOLATILE_RANDOM:
    case MAXMEMORY_VOLATILE_TTL: return "only keys with a TTL are evicted";
    case MAXMEMORY_ALLKEYS_LRU:
    case MAXMEMORY_ALLKEYS_LFU:
    case MAXMEMORY_ALLKEYS_LRM:
    case MAXMEMORY_ALLKEYS_RANDOM:
    case MAXMEMORY_ALLKEYS_AUTO: break;
    }
    return "any key can be evicted";
}

static void banner_log_shards(const struct server *server) {
    struct buf text = {0};
    shard_sizing_explain(&server->cpus, server->config, cgroup_limit_bytes(&server->snapshot_budget->cgroups),
                         &text);
    banner_log_text(server, &text);
}

static void banner_log_memory(const struct server *server) {
    const struct config *config = server->config;
    bool has_flash = config_flash(config)->flash_dir != NULL;
    struct buf text = {0};
    if (config_memory(config)->maxmemory == 0) {
        BUF_PUT_LIT(&text, "Memory is not limited (maxmemory 0), so the eviction policy does not apply");
    } else {
        BUF_PUT_LIT(&text, "Memory is limited to ");
        info_put_human(&text, config_memory(config)->maxmemory);
        buf_printf(&text, " (maxmemory). At the limit, %s%s",
                   has_flash ? "values move to flash. When no more can move, " : "",
                   banner_action_at_limit(config_memory(config)->maxmemory_policy));
    }
    BUF_PUT_LIT(&text, " (maxmemory-policy ");
    config_print(config, config_id_of("maxmemory-policy"), &text);
    buf_put_char(&text, ')');
    if (config_memory(config)->maxmemory != 0 && config_replication(config)->replicaof.count != 0 &&
        config_replication(config)->replica_ignore_maxmemory)
        buf_printf(&text, ". While this server is a replica, it %s",
                   has_flash ? "exceeds the limit instead" : "ignores the limit");
    banner_log_text(server, &text);
}

/* Appends, for example, "after 3600 seconds with 1 change, or after 60 seconds with 10000 changes". */
static void banner_put_save_points(const struct config_save *save, struct buf *text) {
    for (size_t i = 0; i < save->count; i++) {
        const struct config_save_point *point = &save->points[i];
        buf_printf(text, "%safter %" PRId64 " second%s with %d change%s", i ? ", or " : "", point->seconds,
                   num_plural((uint64_t)point->seconds), point->changes,
                   num_plural((uint64_t)point->changes));
    }
}

static void banner_log_persistence(const struct server *server) {
    const struct config *config = server->config;
    bool has_points = config_snapshots(config)->save.count != 0;
    bool saves_on_sigterm =
        (config_process(config)->shutdown_on_sigterm & CONFIG_SHUTDOWN_SAVE) ||
        (has_points && !(config_process(config)->shutdown_on_sigterm & CONFIG_SHUTDOWN_NOSAVE));
    struct buf text = {0};
    if (has_points) {
        buf_printf(&text, "A snapshot is saved to %s %s", config_snapshots(config)->dbfilename,
                   saves_on_sigterm ? "at shutdown, and " : "");
        banner_put_save_points(&config_snapshots(config)->save, &text);
        BUF_PUT_LIT(&text, " (save)");
    } else if (saves_on_sigterm) {
        buf_printf(
            &text,
            "A snapshot is saved to %s on SIGTERM (shutdown-on-sigterm), but not periodically (save \"\")",
            config_snapshots(config)->dbfilename);
    } else {
        BUF_PUT_LIT(&text, "No snapshot is saved automatically (save \"\")");
    }
    banner_log_text(server, &text);
    if (config_aof(config)->appendonly) {
        buf_printf(&text, "Every write is appended to the AOF in %s (appendonly yes, appendfsync ",
                   config_aof(config)->appenddirname);
        config_print(config, config_id_of("appendfsync"), &text);
        buf_put_char(&text, ')');
    } else {
        buf_printf(&text, "The AOF is off (appendonly no), so %s",
                   saves_on_sigterm || has_points ? "a crash loses the writes since the last snapshot"
                   : config_restarts_warm(config) ? "a crash loses the writes"
                                                  : "a restart loses the writes");
    }
    banner_log_text(server, &text);
}

/* Operators search their logs for the words with which this warning begins in Redis. */
static void banner_check_backlog(const struct server *server) {
    int backlog = config_network(server->config)->tcp_backlog;
    uint64_t limit = kernel_file_column("/proc/sys/net/core", "somaxconn", 0);
    if (limit != 0 && limit < (uint64_t)backlog)
        logger_log(
            &server->logger, LOGLEVEL_WARNING,
            "WARNING: The TCP backlog setting of %d cannot be enforced: the kernel limits it to %" PRIu64
            ". Raise net.core.somaxconn, or lower tcp-backlog.",
            backlog, limit);
}

void banner_log_start(const struct server *server) {
    const struct config *config = server->config;
    logger_log(&server->logger, LOGLEVEL_NOTICE, "Basalt %s starting, %u shard%s, port=%d, pid=%d",
               BASALT_VERSION, server->shard_count, num_plural(server->shard_count), config_main_port(config),
               (int)getpid());
    if (!config->is_sentinel) {
        logger_log(&server->logger, LOGLEVEL_NOTICE, "The data directory is %s (dir)",
                   config_process(config)->dir);
        banner_log_memory(server);
        banner_log_persistence(server);
        banner_log_shards(server);
    }
    banner_check_backlog(server);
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
                       "  /  \\__/  \\__/|    %u shard%s, %s\n"
                       "  \\__/  \\__/ | |\n"
                       "  |  |__|  |_|_|    Port: %d\n"
                       "  |__|  |__|        PID: %d\n"
                       "\n",
                       BASALT_VERSION, (int)sizeof(void *) * 8, server->shard_count,
                       num_plural(server->shard_count), config_mode_name(config, false),
                       config_main_port(config), (int)getpid());
    logger_put(&server->logger, bytes_of(text, (size_t)len));
}

void banner_log_listening(const struct server *server) {
    if (banner_is_wanted(server))
        banner_draw(server);
    logger_log(&server->logger, LOGLEVEL_NOTICE, "Server initialized");
    config_warnings_log(server, NULL);
}
