/* tool_config.c: basalt-server --check-config. It makes the checks of a start, but opens no port, and locks and
 * changes no file.
 *
 * --check-settings leaves out the stored files, for a service manager that checks before every start. Reading them
 * would delay that start, and a check that is repeated until it passes could let it load files during their repair.
 *
 * Ports in use, capabilities, resource limits and the directory of unixsocket are not checked, because they depend on
 * the service's unit or on a running server. */
#include "core/base/text/text_lines.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/flash.h"
#include "core/config/sections/monitoring.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/io/io_system.h"
#include "core/os/cgroup.h"
#include "core/os/shard_sizing.h"
#include "core/os/syscall_probe.h"
#include "core/os/workdir.h"
#include "net/listener.h"
#include "net/tls_context.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/cluster/sentinel/sentinel_host.h"
#include "shards/execute/acl/acl_update.h"
#include "shards/runtime/server.h"
#include "shards/server/admin/config_warnings.h"
#include "shards/server/lifecycle/server_lifecycle.h"
#include "shards/server/lifecycle/start_check.h"
#include "shards/server/tools/export.h"
#include "shards/server/tools/tool.h"
#include "shards/storage/flash/tier_file.h"

#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <sys/statfs.h>
#include <sys/un.h>
#include <unistd.h>

struct findings {
    unsigned counts[CONFIG_FINDING_KINDS];
};

/* What the check of the stored files must know of the server that the configuration describes. */
struct layout {
    bool checks_files;
    unsigned shard_count;
    char node_id[RUN_ID_CHARS + 1]; /* empty without a cluster */
};

static void print_finding(void *context, enum config_finding kind, const char *place, struct bytes text) {
    static const char *const words[CONFIG_FINDING_KINDS] = {"error", "ignored", "different", "warning"};
    struct findings *findings = context;
    findings->counts[kind]++;
    printf("%s: %s: %.*s\n", place, words[kind], (int)text.len, text.ptr);
}

/* ---- checks; each appends one line per error ---- */

static void check_renames(const struct config *config, struct buf *errors) {
    struct command_names *names = command_names_new();
    if (config->is_sentinel)
        command_names_select_sentinel(names);
    for (size_t i = 0; i < config->rename_count; i++) {
        const struct config_rename *r = &config->renames[i];
        const char *why;
        if (!command_names_rename(names, bytes_cstr(r->from), bytes_cstr(r->to), &why))
            buf_printf(errors, "rename-command %s: %s\n", r->from, why);
    }
    command_names_free(names);
}

/* Checks that a file can be written, or created if it is missing. */
static void check_writable(const char *directive, const char *path, struct buf *errors) {
    char copy[PATH_MAX];
    enum err e = path && path[0] ? io_fs_access(io_system_fs(), path, W_OK) : ERR_OK;
    if (e == ERR_NOTFOUND) {
        snprintf(copy, sizeof copy, "%s", path);
        e = io_fs_access(io_system_fs(), dirname(copy), W_OK);
    }
    if (e != ERR_OK)
        buf_printf(errors, "%s: cannot write to '%s': %s\n", directive, path, err_explain(e));
}

static void check_address(const char *directive, const char *address, struct buf *errors) {
    const char *why = listener_check_address(address);
    if (why)
        buf_printf(errors, "%s: '%s' %s\n", directive, address, why);
}

static void check_addresses(const struct config *config, struct buf *errors) {
    const char *metrics =
        config_monitoring(config)->metrics_bind ? config_monitoring(config)->metrics_bind : "";
    for (size_t i = 0; config_main_port(config) && i < config_network(config)->bind.count; i++)
        check_address("bind", config_network(config)->bind.items[i], errors);
    if (config_network(config)->unixsocket &&
        strlen(config_network(config)->unixsocket) >= sizeof((struct sockaddr_un){0}).sun_path)
        buf_printf(errors, "unixsocket: the path '%s' is too long\n", config_network(config)->unixsocket);
    gid_t group;
    if (config_network(config)->unixsocket && config_network(config)->unixsocketgroup &&
        !listener_find_group(config_network(config)->unixsocketgroup, &group))
        buf_printf(errors, "unixsocketgroup: there is no group '%s'\n",
                   config_network(config)->unixsocketgroup);
    if (config_monitoring(config)->metrics_port)
        check_address("metrics-bind", metrics, errors);
}

static void check_backend(const struct config *config, struct buf *errors) {
    char why[256] = "";
    struct io *io;
    if (config_basalt(config)->io_backend != IO_BACKEND_URING ||
        !syscall_probe_io_uring()) /* a start then uses epoll */
        return;
    if (io_open(&(struct io_options){.backend = IO_URING, .why = why, .why_size = sizeof why}, &io) == ERR_OK)
        io_close(io);
    else
        buf_printf(errors, "io-backend: %s\n", why);
}

/* The lock and the free space are left to the start, because the server that is to be replaced may still have them. */
static void check_flash(const struct config *config, unsigned shard_count, struct buf *errors) {
    struct tier_file_options options = {.dir = config_flash(config)->flash_dir,
                                        .bytes = config_flash(config)->flash_size,
                                        .shard_count = shard_count};
    char why[256], path[PATH_MAX];
    if (config->is_sentinel || (options.dir == NULL && options.bytes == 0))
        return;
    if (!tier_file_check_options(&options, why, sizeof why))
        buf_printf(errors, "%s\n", why);
    if (options.dir == NULL)
        return;
    enum err e = workdir_check_writable(io_system_fs(), options.dir);
    if (e == ERR_OK && io_fs_is_in_memory(io_system_fs(), options.dir))
        e = ERR_UNSUPPORTED;
    snprintf(path, sizeof path, "%s/" TIER_FILE_NAME, options.dir);
    if (e != ERR_OK)
        buf_printf(errors, "flash-dir: '%s' cannot be used: %s\n", options.dir, tier_file_explain(e));
    else
        check_writable("flash-dir", path, errors);
}

static void check_cluster(const struct config *config, struct layout *layout, struct buf *errors) {
    if (!config_cluster(config)->cluster_enabled)
        return;
    if (gossip_host_check(config, errors) &&
        (!layout->checks_files || gossip_host_read_node_id(config, layout->node_id, errors)))
        return;
    buf_put_char(errors, '\n');
    layout->checks_files = false;
}

/* Reports what server_new would refuse, and removes it from the configuration so that later checks can run. */
static void check_layout(struct config *config, struct layout *layout, struct buf *errors) {
    char why[512];
    struct cpu_plan plan;
    const char *conflict = start_check_placement(config);
    if (conflict)
        buf_printf(errors, "%s\n", conflict);
    check_cluster(config, layout, errors);
    unsigned shard_count = 1;
    if (shard_sizing_plan(&plan, config, why, sizeof why)) {
        shard_count = plan.shard_count;
        if (cpu_plan_is_overcommitted(&plan, why, sizeof why))
            printf("warning: %s\n", why);
        cpu_plan_free(&plan);
    } else {
        buf_printf(errors, "%s\n", why);
    }
    start_check_ports(config, shard_count, errors);
    check_flash(config, shard_count, errors);
    layout->shard_count = shard_count;
    config_cluster_mut(config)->cluster_enabled = config_basalt_mut(config)->shard_ports = false;
    config_basalt_mut(config)->shards = 1;
    must(config_put(config, config_id_of("cpu-list"), BYTES_LIT(""), errors));
}

/* Loads the users and the certificates. */
static void check_credentials(struct config *config, const char *program, struct acl_update_notes *notes,
                              struct buf *errors) {
    char why[512];
    struct server *server = server_new(config, program, why, sizeof why);
    if (!server) {
        buf_printf(errors, "%s\n", why);
        return;
    }
    server->logger.fd = -1;
    [[maybe_unused]] bool has_users = acl_update_load_noting(server, notes, errors);
    if (!tls_context_prepare(server->tls, config, errors))
        buf_put_char(errors, '\n');
    tls_context_finish(server->tls, false);
    server_free(server);
}

/* The log of the dry run has the cause and the remedy. */
static void check_stored_files(struct config *config, const char *program, const struct layout *layout,
                               struct buf *errors) {
    char why[1];
    config_basalt_mut(config)->io_backend = IO_BACKEND_EPOLL; /* it needs no permission */
    struct server *server = server_new(config, program, why, sizeof why);
    if (!server) /* check_credentials has reported that */
        return;
    fflush(stdout); /* the log bypasses its buffer */
    server->logger.fd = STDOUT_FILENO;
    logger_configure(&server->logger, config);
    logger_set_level(&server->logger, LOGLEVEL_WARNING);
    if (!export_dry_run(server, layout->node_id, layout->shard_count))
        BUF_PUT_LIT(errors, "a start would refuse the stored files, for the reason that is logged above\n");
    server_free(server);
}

static void check_whole(struct config *config, const char *program, bool checks_files,
                        struct acl_update_notes *notes, struct buf *errors) {
    enum err e =
        config_process(config)->dir ? io_fs_chdir(io_system_fs(), config_process(config)->dir) : ERR_OK;
    if (e != ERR_OK)
        buf_printf(errors, "dir: cannot enter '%s': %s\n", config_process(config)->dir, err_explain(e));
    else
        start_check_persistence(config, errors);
    struct layout layout = {.checks_files = checks_files && e == ERR_OK && !config->is_sentinel};
    if (!config_main_port(config) &&
        !(config_network(config)->unixsocket && config_network(config)->unixsocket[0]))
        BUF_PUT_LIT(errors, "Configured to not listen anywhere: set port, tls-port or unixsocket.\n");
    check_writable("logfile", config_process(config)->logfile, errors);
    check_writable(
        "cluster-config-file",
        config_cluster(config)->cluster_enabled ? config_cluster(config)->cluster_config_file : NULL, errors);
    check_addresses(config, errors);
    check_backend(config, errors);
    check_renames(config, errors);
    check_layout(config, &layout, errors);
    check_credentials(config, program, notes, errors);
    if (layout.checks_files)
        check_stored_files(config, program, &layout, errors);
    if (config->is_sentinel)
        sentinel_host_check(config, errors);
}

/* Prints each line of `text` as a finding, and frees the text. */
static void print_findings(struct findings *findings, enum config_finding kind, const char *place,
                           struct buf *text) {
    struct text_lines lines = {.rest = buf_bytes(text)};
    for (struct bytes line; text_lines_next(&lines, &line);)
        print_finding(findings, kind, place, line);
    buf_deinit(text);
}

static void print_warning([[maybe_unused]] const void *ctx, struct bytes text) {
    printf("warning: %.*s\n", (int)text.len, text.ptr);
}

static int check_and_report(int argc, char **argv, bool checks_files) {
    struct findings findings = {0};
    struct config config;
    struct cgroup_mounts cgroups;
    struct buf errors = {0};
    struct acl_update_notes notes = {0};
    argv[1] = argv[0];
    config_init_defaults(&config);
    config_check_args(&config, argc - 1, argv + 1, stdin, &(struct config_checker){print_finding, &findings});
    cgroup_find_memory(&cgroups, "");
    config_warnings_find(&config, (unsigned)config_basalt(&config)->shards, NULL, &cgroups, print_warning,
                         NULL);
    check_whole(&config, argv[0], checks_files, &notes, &errors);
    print_findings(&findings, CONFIG_FINDING_WARNING, argv[2], &notes.doubts);
    print_findings(&findings, CONFIG_FINDING_IGNORED, argv[2], &notes.overridden);
    print_findings(&findings, CONFIG_FINDING_ERROR, argv[2], &errors);
    printf("%u wrong, %u ignored, %u different from Redis\n", findings.counts[CONFIG_FINDING_ERROR],
           findings.counts[CONFIG_FINDING_IGNORED], findings.counts[CONFIG_FINDING_DIFFERENT]);
    config_deinit(&config);
    return findings.counts[CONFIG_FINDING_ERROR] != 0;
}

int tool_check_config(int argc, char **argv) {
    return check_and_report(argc, argv, true);
}

int tool_check_settings(int argc, char **argv) {
    return check_and_report(argc, argv, false);
}
