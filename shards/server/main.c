/* main.c: the entry point of basalt-server: reads the configuration and runs one server. */
#include "core/base/mem.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/config/version.h"
#include "core/io/failpoint.h"
#include "core/io/io_system.h"
#include "core/os/address_space.h"
#include "core/os/process.h"
#include "core/os/shard_sizing.h"
#include "core/os/syscall_probe.h"
#include "net/tls_context.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/cluster/sentinel/sentinel_host.h"
#include "shards/execute/acl/acl_update.h"
#include "shards/frontend/clients/listeners.h"
#include "shards/runtime/server.h"
#include "shards/server/lifecycle/banner.h"
#include "shards/server/lifecycle/server_lifecycle.h"
#include "shards/server/lifecycle/start_check.h"
#include "shards/server/process/crash_report.h"
#include "shards/server/process/signals.h"
#include "shards/server/tools/tool.h"
#include "shards/storage/persistence/snapshot_path.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sysexits.h>
#include <unistd.h>

/* Changes to the working directory and stores its absolute path for CONFIG GET. */
static bool main_enter_dir(struct config *config) {
    char path[PATH_MAX];
    struct buf error;
    enum err e =
        config_process(config)->dir ? io_fs_chdir(io_system_fs(), config_process(config)->dir) : ERR_OK;
    if (e != ERR_OK) {
        fprintf(stderr, "Can't chdir to '%s': %s\n", config_process(config)->dir, err_explain(e));
        return false;
    }
    if ((e = io_fs_realpath(io_system_fs(), ".", path)) != ERR_OK) {
        fprintf(stderr, "Can't get the working directory: %s\n", err_text(e));
        return false;
    }
    buf_init(&error);
    bool is_put = config_put(config, config_id_of("dir"), bytes_cstr(path), &error);
    if (!is_put)
        fprintf(stderr, "Can't use the working directory '%s': %.*s\n", path, (int)error.len, error.ptr);
    buf_deinit(&error);
    return is_put;
}

/* Applies optional kernel settings. Failures are only logged. */
static void main_tune_kernel(struct server *server) {
    const struct config *config = server->config;
    if (config_process(config)->disable_thp && prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0) != 0)
        logger_log(&server->logger, LOGLEVEL_WARNING, "Transparent huge pages could not be turned off: %s",
                   strerror(errno));
    (void)oom_score_apply(&server->oom_score, config, &server->logger);
}

/* Turns off the features that a seccomp filter would kill the process for. */
static void main_probe_syscalls(struct server *server) {
    if (server->cpus.cpus[0].id >= 0 && !syscall_probe_affinity()) {
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "Shards are not pinned to CPUs: the system call filter denies sched_setaffinity");
        cpu_plan_unpin(&server->cpus);
    }
    if (server->backend != IO_EPOLL && !syscall_probe_io_uring()) {
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Using epoll instead of io_uring: the system call filter denies io_uring");
        server->backend = IO_EPOLL;
    }
    server->syscalls->kills_aio = !syscall_probe_aio();
    if (server->backend == IO_EPOLL && server->syscalls->kills_aio)
        server->backend = IO_EPOLL_NO_AIO;
}

/* Leaves the keys to the end of the process, because freeing each would delay a restart by seconds. Debug builds free
 * them, to find leaks. */
static void main_abandon_keys([[maybe_unused]] struct server *server) {
#ifdef NDEBUG
    for (unsigned i = 0; i < server->shard_count; i++) {
        struct engine *engine = &server->shards[i]->engine;
        for (int db = 0; db < engine->db_count && engine->snapshot == NULL; db++)
            engine->dbs[db] = NULL;
    }
#endif
}

static int main_run_shards(struct server *server, int parent_fd) {
    main_tune_kernel(server);
    main_probe_syscalls(server);
    snapshot_path_note_initial(server);
    server_add_shards(server);
    crash_configure(server);
    int code = 1;
    if (signals_start(server)) {
        code = server_run(server, parent_fd);
        signals_stop(server);
    }
    crash_stop();
    main_abandon_keys(server);
    return code;
}

/* Serves until told to stop. */
static int main_serve(struct server *server) {
    const struct config *config = server->config;
    enum supervised_mode supervisor = process_supervisor(config);
    bool is_background = config_process(config)->daemonize && supervisor == SUPERVISED_NONE;
    int parent_fd = -1;
    if (is_background && !process_daemonize(server->logger.path, &parent_fd)) {
        fprintf(stderr, "Can't daemonize: %s\n",
                errno == ECHILD
                    ? "the server could not listen; its log, or a start without daemonize, says why"
                    : strerror(errno));
        return 1;
    }
    server->supervisor = supervisor;
    if (supervisor == SUPERVISED_UPSTART)
        process_stop_for_upstart();
    banner_log_start(server);
    if (!config_main_port(config) &&
        !(config_network(config)->unixsocket && config_network(config)->unixsocket[0])) {
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Configured to not listen anywhere, exiting. Set port, tls-port or unixsocket.");
        return 1;
    }
    if (supervisor == SUPERVISED_SYSTEMD)
        start_check_wait_for_ports(config, server->shard_count, &server->logger);
    signals_block();
    /* Listening comes first: a launcher may connect as soon as it has started the process. */
    bool is_bound = listeners_bind(server);
    struct process_pid_file pid_file = {.path = process_pid_path(config, is_background)};
    server->pid_file = is_bound && pid_file.path ? &pid_file : NULL;
    /* A PID file that is in use is claimed later, when the data is loaded. */
    if (server->pid_file && !process_pid_file_is_taken(&pid_file))
        process_pid_file_claim(&pid_file, &server->logger);
    int code = is_bound ? main_run_shards(server, parent_fd) : 1;
    if (server->listeners->count != 0) /* shard 0 has not run */
        listeners_close(server);
    runtime_file_remove(&pid_file.file);
    server->pid_file = NULL;
    if (code == 0) /* on failure, keep the reason as the last line */
        logger_log(&server->logger, LOGLEVEL_NOTICE, "Basalt is now ready to exit, bye bye...");
    return code;
}

static void main_log_lines(const struct logger *logger, const struct buf *notes) {
    if (notes->len == 0)
        return;
    for (const char *at = notes->ptr, *end = at + notes->len; at < end;) {
        const char *newline = memchr(at, '\n', (size_t)(end - at));
        logger_log(logger, LOGLEVEL_WARNING, "%.*s", (int)(newline - at), at);
        at = newline + 1;
    }
}

static bool main_open_cluster(struct config *config, struct gossip_host **gossip_out) {
    struct buf error = {0};
    *gossip_out = gossip_host_open(config, &error);
    if (!*gossip_out)
        fprintf(stderr, "basalt-server: %.*s\n", (int)error.len, error.ptr);
    buf_deinit(&error);
    return *gossip_out != NULL;
}

static bool main_load_tls(struct server *server) {
    struct buf error = {0};
    bool is_loaded = tls_context_prepare(server->tls, server->config, &error);
    tls_context_finish(server->tls, is_loaded);
    if (!is_loaded)
        logger_log(&server->logger, LOGLEVEL_WARNING, "Failed to configure TLS: %.*s", (int)error.len,
                   error.ptr);
    buf_deinit(&error);
    return is_loaded;
}

static int main_run(struct config *config, int argc, char **argv) {
    char why[512] = "";
    int code = 1;
    struct command_names *names = NULL;
    struct gossip_host *gossip = NULL;
    struct buf notes;
    buf_init(&notes);
    if (config->is_sentinel && !sentinel_host_configure(config)) {
        fprintf(stderr, "A sentinel keeps its state in a configuration file: run basalt-sentinel FILE.\n");
        goto out;
    }
    if (!main_enter_dir(config) || !server_rename_commands(config, &names))
        goto out;
    if (!process_raise_fd_limit(config, shard_sizing_count(config), &notes)) {
        fprintf(stderr, "The open file limit is too low to accept clients: increase 'ulimit -n'.\n");
        goto out;
    }
    if (config_cluster(config)->cluster_enabled && !main_open_cluster(config, &gossip))
        goto out;
    struct server *server = server_new_empty(config, argv[0], why, sizeof why);
    if (!server) {
        gossip_host_close(gossip);
        fprintf(stderr, "basalt-server: %s\n", why);
        goto out;
    }
    server->names = names;
    server->gossip = gossip;
    if (config_process(config)->set_proc_title) {
        process_title_init(&server->title, argc, argv);
        (void)process_title_show(&server->title, config);
    }
    if (logger_open(&server->logger, config)) {
        if (notes.len)
            buf_put_char(&notes, '\n');
        config_print_notes(config, &notes);
        start_check_persistence(config, &notes);
        bool has_users = acl_update_load(server, &notes);
        main_log_lines(&server->logger, &notes);
        /* A daemon has another PID than this, and its standard error is the log. */
        pid_t launched = getpid();
        code = has_users && main_load_tls(server) ? main_serve(server) : 1;
        if (code != 0 && server->logger.path != NULL && getpid() == launched)
            fprintf(stderr, "basalt-server: failed; the reason is at the end of %s\n", server->logger.path);
        logger_close(&server->logger);
    } else {
        fprintf(stderr, "Can't open the log file '%s': %s\n", config_process(config)->logfile,
                err_explain_errno(errno));
    }
    process_title_deinit(&server->title);
    gossip_host_close(gossip);
    server_free(server);
out:
    buf_deinit(&notes);
    command_names_free(names);
    /* The systemd unit restarts a server that exits with 1 while it runs, but must not repeat a failed start. */
    return code != 0 && process_supervisor(config) == SUPERVISED_SYSTEMD ? EX_UNAVAILABLE : code;
}

int main(int argc, char **argv) {
    struct config config;
    struct buf error;
    int code = 1;
    failpoint_read_environment();
    if (tool_run(argc, argv, &code))
        return code;
    address_space_prepare(argv);
    signals_ignore_file_limit();
    tls_context_count_memory();
    buf_init(&error);
    config_init_defaults(&config);
    switch (config_load_args(&config, argc, argv, stdin, &error)) {
    case CONFIG_ARGS_RUN: code = main_run(&config, argc, argv); break;
    case CONFIG_ARGS_VERSION:
        /* Launchers take the first number for the version of Redis. */
        printf("%s v=%s basalt_version=%s bits=%d\n", tool_version_title(argv[0]), COMPATIBLE_REDIS_VERSION,
               BASALT_VERSION, (int)sizeof(void *) * 8);
        code = 0;
        break;
    case CONFIG_ARGS_HELP:
        config_print_help(stdout);
        tool_print_help(stdout);
        code = 0;
        break;
    case CONFIG_ARGS_HELP_CONFIG:
        config_print_directives(stdout);
        code = 0;
        break;
    case CONFIG_ARGS_ERROR: fprintf(stderr, "%.*s\n", (int)error.len, error.ptr); break;
    }
    buf_deinit(&error);
    config_deinit(&config);
    return code;
}
