/* config_warnings.c: a table with one check per mistake, and the directives that each check reads. */
#include "shards/server/admin/config_warnings.h"

#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/config/config_id.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/clients.h"
#include "core/config/sections/flash.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/monitoring.h"
#include "core/config/sections/network.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/snapshots.h"
#include "core/os/cgroup.h"
#include "core/os/shard_sizing.h"
#include "shards/runtime/server.h"
#include "shards/storage/flash/tier_status.h"
#include "shards/storage/persistence/snapshot_budget.h"

#include <inttypes.h>
#include <unistd.h>

enum { MAXMEMORY_PLAUSIBLE_MIN = 1 << 20 };
enum {
    FLASH_RATIO_MAX = 32
}; /* of flash-size to maxmemory; about there, the keys of 1 KiB values fill the RAM */
enum { FLASH_SAVE_S_MIN = 3600 };
struct setup {
    const struct config *config;
    unsigned shard_count;
    uint64_t host_bytes;
    uint64_t cgroup_bytes; /* UINT64_MAX: no limit */
};

/* Each check appends its warning, or nothing. */

static void check_maxmemory(const struct setup *setup, struct buf *text) {
    uint64_t maxmemory = config_memory(setup->config)->maxmemory;
    if (maxmemory != 0 && maxmemory < MAXMEMORY_PLAUSIBLE_MIN)
        buf_printf(text,
                   "maxmemory is only %" PRIu64
                   " byte%s. A number without a unit counts bytes; write, for example, 4gb.",
                   maxmemory, num_plural(maxmemory));
    else if (setup->cgroup_bytes != UINT64_MAX && (maxmemory == 0 || maxmemory >= setup->cgroup_bytes))
        buf_printf(text,
                   "The container or cgroup limits memory to %" PRIu64
                   " MiB, but maxmemory is %s, so the kernel "
                   "may kill the server as the data grows. Set maxmemory to about %" PRIu64 "mb.",
                   setup->cgroup_bytes >> 20, maxmemory ? "not below that" : "not set",
                   memory_policy_advised_bytes(setup->cgroup_bytes) >> 20);
    else if (maxmemory >= setup->host_bytes)
        buf_printf(text,
                   "maxmemory is not below the host's %" PRIu64
                   " MiB of memory, so the server may swap or be killed "
                   "before it reaches the limit. Set maxmemory to about %" PRIu64 "mb.",
                   setup->host_bytes >> 20, memory_policy_advised_bytes(setup->host_bytes) >> 20);
}

static void check_shard_memory(const struct setup *setup, struct buf *text) {
    uint64_t maxmemory = config_memory(setup->config)->maxmemory;
    if (maxmemory == 0 || maxmemory >= MAXMEMORY_PLAUSIBLE_MIN)
        shard_sizing_warn(setup->shard_count, maxmemory, setup->cgroup_bytes, text);
}

static void check_policy(const struct setup *setup, struct buf *text) {
    if (config_memory(setup->config)->maxmemory == 0 &&
        config_memory(setup->config)->maxmemory_policy != MAXMEMORY_NOEVICTION)
        buf_printf(text, "maxmemory-policy is set, but maxmemory is not, so %s. Set maxmemory.",
                   config_memory(setup->config)->db_maxmemory.count != 0
                       ? "keys are evicted only at a db-maxmemory"
                       : "no key is ever evicted");
}

static void check_db_limits(const struct setup *setup, struct buf *text) {
    const struct config_db_limits *limits = &config_memory(setup->config)->db_maxmemory;
    uint64_t maxmemory = config_memory(setup->config)->maxmemory, sum = 0;
    for (size_t i = 0; i < limits->count; i++)
        sum += limits->items[i].bytes;
    uint64_t backlog_bytes = (uint64_t)config_replication(setup->config)->repl_backlog_size;
    if (maxmemory != 0 && sum != 0 && sum + backlog_bytes > maxmemory - maxmemory / MEMORY_MARGIN_DIVISOR)
        BUF_PUT_LIT(text, "The limits of db-maxmemory leave almost nothing of maxmemory for connections, "
                          "scripts, replication and the other databases. Set maxmemory to a tenth more than "
                          "their sum, plus repl-backlog-size.");
}

static void check_client_memory(const struct setup *setup, struct buf *text) {
    const struct config *config = setup->config;
    if (config_memory(config)->maxmemory == 0 && config_clients(config)->maxmemory_clients < 0)
        BUF_PUT_LIT(
            text,
            "maxmemory-clients is a percentage of maxmemory, which is not set, so clients have no limit. "
            "Set maxmemory, or give maxmemory-clients a size.");
    else if (config_memory(config)->maxmemory != 0 && config_clients(config)->maxmemory_clients > 0 &&
             (uint64_t)config_clients(config)->maxmemory_clients >= config_memory(config)->maxmemory)
        BUF_PUT_LIT(
            text, "maxmemory-clients is not below maxmemory, so clients can take all the memory of the keys. "
                  "Set maxmemory-clients to about 5%.");
}

static void check_reserved_clients(const struct setup *setup, struct buf *text) {
    const struct config *config = setup->config;
    if (config_network(config)->maxclients_reserved >= config_network(config)->maxclients)
        BUF_PUT_LIT(text, "maxclients-reserved is not below maxclients, so with priority-subnets no other "
                          "client can connect. "
                          "Lower maxclients-reserved.");
}

static void check_backlog(const struct setup *setup, struct buf *text) {
    const struct config *config = setup->config;
    if (config_memory(config)->maxmemory >= MAXMEMORY_PLAUSIBLE_MIN &&
        (uint64_t)config_replication(config)->repl_backlog_size > config_memory(config)->maxmemory)
        BUF_PUT_LIT(
            text,
            "repl-backlog-size is above maxmemory, so with a replica the backlog can take all the memory "
            "of the keys. Lower repl-backlog-size.");
}

static void check_fsync(const struct setup *setup, struct buf *text) {
    if (!config_aof(setup->config)->appendonly &&
        config_aof(setup->config)->appendfsync == APPENDFSYNC_ALWAYS)
        BUF_PUT_LIT(
            text, "appendfsync is always, but there is no AOF, so a crash loses writes. Set appendonly yes.");
}

static void check_min_replicas(const struct setup *setup, struct buf *text) {
    if (config_replication(setup->config)->min_replicas_to_write != 0 &&
        config_replication(setup->config)->min_replicas_max_lag == 0)
        BUF_PUT_LIT(text,
                    "min-replicas-max-lag 0 turns min-replicas-to-write off, so writes need no replica. "
                    "Set min-replicas-max-lag to 1 or more.");
}

static void check_repl_timeout(const struct setup *setup, struct buf *text) {
    if (config_replication(setup->config)->repl_timeout <=
        config_replication(setup->config)->repl_ping_replica_period)
        BUF_PUT_LIT(
            text, "repl-timeout is not above repl-ping-replica-period, so an idle replication link can time "
                  "out. Raise repl-timeout.");
}

static void check_primary_login(const struct setup *setup, struct buf *text) {
    const struct config *config = setup->config;
    if (config_replication(config)->masteruser != NULL && config_replication(config)->masteruser[0] != '\0' &&
        config_replication(config)->masterauth.len == 0)
        BUF_PUT_LIT(
            text,
            "masteruser has no effect without masterauth, so a replica does not log in. Set masterauth.");
}

static void check_events(const struct setup *setup, struct buf *text) {
    unsigned channels = CONFIG_NOTIFY_KEYSPACE | CONFIG_NOTIFY_KEYEVENT | CONFIG_NOTIFY_SUBKEY_CHANNELS;
    unsigned flags = config_monitoring(setup->config)->notify_keyspace_events;
    if (flags != 0 && ((flags & channels) == 0 || (flags & ~channels) == 0))
        BUF_PUT_LIT(
            text,
            "notify-keyspace-events publishes nothing. It needs both a kind of channel, such as K or E, "
            "and a class of events, such as x or A.");
}

static bool uses_flash(const struct config *config) {
    return config_flash(config)->flash_dir != NULL && !config_flash(config)->flash_spill_all;
}

static void check_flash_memory(const struct setup *setup, struct buf *text) {
    uint64_t maxmemory = config_memory(setup->config)->maxmemory,
             size = config_flash(setup->config)->flash_size;
    if (!uses_flash(setup->config))
        return;
    if (maxmemory == 0)
        BUF_PUT_LIT(
            text, "flash-dir is set, but maxmemory is not, so no value ever moves to flash. Set maxmemory.");
    else if (maxmemory >= MAXMEMORY_PLAUSIBLE_MIN && size / maxmemory > FLASH_RATIO_MAX)
        buf_printf(
            text,
            "Keys stay in RAM, so they fill maxmemory before values fill flash-size, unless the values "
            "average over %" PRIu64 " bytes. If they do not, raise maxmemory or lower flash-size.",
            size / maxmemory * TIER_STATUS_KEY_BYTES);
}

static void check_flash_save(const struct setup *setup, struct buf *text) {
    const struct config_save *save = &config_snapshots(setup->config)->save;
    int64_t seconds = FLASH_SAVE_S_MIN;
    for (size_t i = 0; i < save->count; i++)
        seconds = MIN_OF(seconds, save->points[i].seconds);
    if (uses_flash(setup->config) && seconds < FLASH_SAVE_S_MIN)
        buf_printf(text,
                   "The save points can write all values on flash to a snapshot every %" PRId64
                   " second%s, which "
                   "slows reads and wears the disk. Set save \"\" or save \"86400 1\", and appendonly yes if "
                   "writes must survive a crash.",
                   seconds, num_plural((uint64_t)seconds));
}

static bool is_renamed(const struct config *config, const char *command) {
    for (size_t i = 0; i < config->rename_count; i++)
        if (bytes_is_word(bytes_cstr(config->renames[i].from), command))
            return true;
    return false;
}

static void check_flush_names(const struct setup *setup, struct buf *text) {
    const struct config *config = setup->config;
    if ((is_renamed(config, "flushall") || is_renamed(config, "flushdb")) && !is_renamed(config, "rm"))
        BUF_PUT_LIT(
            text,
            "FLUSHALL or FLUSHDB is renamed or disabled, but RM is not, and it can delete all keys too. "
            "Add rename-command RM \"\".");
}

static const struct warning {
    void (*check)(const struct setup *setup, struct buf *text);
    unsigned reads[4]; /* the directives that the check reads, and then CONFIG_COUNT */
} warnings[] = {
    {check_maxmemory, {CONFIG_maxmemory, CONFIG_COUNT}},
    {check_shard_memory, {CONFIG_maxmemory, CONFIG_COUNT}},
    {check_policy, {CONFIG_maxmemory, CONFIG_maxmemory_policy, CONFIG_COUNT}},
    {check_db_limits, {CONFIG_maxmemory, CONFIG_db_maxmemory, CONFIG_repl_backlog_size, CONFIG_COUNT}},
    {check_client_memory, {CONFIG_maxmemory, CONFIG_maxmemory_clients, CONFIG_COUNT}},
    {check_reserved_clients, {CONFIG_maxclients, CONFIG_maxclients_reserved, CONFIG_COUNT}},
    {check_backlog, {CONFIG_maxmemory, CONFIG_repl_backlog_size, CONFIG_COUNT}},
    {check_fsync, {CONFIG_appendonly, CONFIG_appendfsync, CONFIG_COUNT}},
    {check_min_replicas, {CONFIG_min_replicas_to_write, CONFIG_min_replicas_max_lag, CONFIG_COUNT}},
    {check_repl_timeout, {CONFIG_repl_timeout, CONFIG_repl_ping_replica_period, CONFIG_COUNT}},
    {check_primary_login, {CONFIG_masteruser, CONFIG_masterauth, CONFIG_COUNT}},
    {check_events, {CONFIG_notify_keyspace_events, CONFIG_COUNT}},
    {check_flash_memory, {CONFIG_maxmemory, CONFIG_flash_size, CONFIG_COUNT}},
    {check_flash_save, {CONFIG_save, CONFIG_flash_dir, CONFIG_COUNT}},
    {check_flush_names, {CONFIG_COUNT}},
};

static bool reads_any(const struct warning *warning, const struct config_ids *ids) {
    for (const unsigned *id = warning->reads; *id != CONFIG_COUNT; id++)
        if (config_ids_has(ids, *id))
            return true;
    return false;
}

void config_warnings_find(const struct config *config, unsigned shard_count, const struct config_ids *changed,
                          const struct cgroup_mounts *cgroups, config_warnings_report *report,
                          const void *ctx) {
    struct setup setup = {config, shard_count, UINT64_MAX, UINT64_MAX};
    if (config->is_sentinel)
        return;
    /* Reading the limits needs file I/O, so do it only if needed. */
    if (changed == NULL || config_ids_has(changed, CONFIG_maxmemory)) {
        setup.host_bytes = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
        setup.cgroup_bytes = cgroup_limit_bytes(cgroups);
    }
    for (const struct warning *w = warnings; w < warnings + COUNT_OF(warnings); w++) {
        struct buf text = {0};
        if (changed == NULL || reads_any(w, changed))
            w->check(&setup, &text);
        if (text.len != 0)
            report(ctx, buf_bytes(&text));
        buf_deinit(&text);
    }
}

static void log_warning(const void *logger, struct bytes text) {
    logger_log(logger, LOGLEVEL_WARNING, "WARNING %.*s", (int)text.len, text.ptr);
}

void config_warnings_log(const struct server *server, const struct config_ids *changed) {
    config_warnings_find(server->config, server->shard_count, changed, &server->snapshot_budget->cgroups,
                         log_warning, &server->logger);
}
