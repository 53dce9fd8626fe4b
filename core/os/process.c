/* process.c: daemon, PID file, title and supervisor.
 *
 * The kernel reports the argv area as the command line and, if it is not terminated, continues into the environment
 * that follows it. Moving the environment elsewhere makes both areas available for the title. */
#include "core/os/process.h"

#include "core/base/digest/crc64.h"
#include "core/base/err.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/monitoring.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/config/sections/tls.h"
#include "core/io/io_fs.h"
#include "core/log/logger.h"

#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <link.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <systemd/sd-daemon.h>
#include <unistd.h>

extern char **environ;

enum {
    PROCESS_SPARE_FILES_MIN = 32, /* as in Redis */
    PROCESS_FIXED_FILES =
        22, /* standard streams, listeners, the log, snapshots, backups and the flash tier */
    PROCESS_SHARD_FILES =
        7, /* four for the event loop, two AOF segments during a rewrite, and a shard stream */
    PROCESS_METRICS_FILES = 68,
    /* For the descriptors whose number other servers decide: the streams of a primary with more shards, the cluster
     * bus, a sentinel's links, migrations, and an AOF of more shards. A higher soft limit costs nothing, but the hard
     * limit can be a billion, and some programs that a sentinel's scripts run close every possible descriptor. */
    PROCESS_HEADROOM_FILES = 65536,
};

bool process_daemonize(const char *log_path, int *parent_fd_out) {
    int ends[2];
    char byte;
    *parent_fd_out = -1;
    if (pipe2(ends, O_CLOEXEC) != 0)
        return false;
    pid_t child = fork();
    if (child > 0) {
        close(ends[1]);
        ssize_t len;
        while ((len = read(ends[0], &byte, 1)) < 0 && errno == EINTR)
            continue;
        if (len == 1)
            _exit(0);
        close(ends[0]);
        errno = ECHILD;
        return false;
    }
    close(ends[0]);
    *parent_fd_out = fcntl(ends[1], F_DUPFD_CLOEXEC, STDERR_FILENO + 1); /* a standard stream may be closed */
    close(ends[1]);
    if (child < 0)
        return false;
    setsid();
    int null = open("/dev/null", O_RDWR | O_CLOEXEC);
    if (null < 0)
        return false;
    bool is_done =
        dup2(null, STDIN_FILENO) >= 0 && dup2(null, STDOUT_FILENO) >= 0 && dup2(null, STDERR_FILENO) >= 0;
    if (null > STDERR_FILENO)
        close(null);
    int log = is_done && log_path ? open(log_path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644) : -1;
    if (log >= 0) {
        is_done = dup2(log, STDERR_FILENO) >= 0;
        close(log);
    }
    return is_done;
}

void process_release_parent(int parent_fd) {
    (void)!write(parent_fd, "", 1);
    close(parent_fd);
}

/* ---- open files ---- */

/* The reserve for connections between nodes: its limit, and its share if a start must lower maxclients. */
enum { PROCESS_NODE_FILES_MAX = 4096, PROCESS_NODE_FILES_DIVISOR = 16 };

/* File descriptors reserved for other uses than clients: as many as in Redis, plus some per shard. */
static rlim_t process_spare_files(const struct config *config, unsigned shard_count) {
    rlim_t shard_files =
        PROCESS_SHARD_FILES + (config_basalt(config)->shard_ports ? config_network(config)->bind.count : 0);
    return MAX_OF(PROCESS_FIXED_FILES + shard_files * shard_count, (rlim_t)PROCESS_SPARE_FILES_MIN) +
           (config_monitoring(config)->metrics_port ? PROCESS_METRICS_FILES : 0);
}

/* Raises the limit as far as it goes; returns what it is now, at most `wanted`. */
static rlim_t process_try_raise(rlim_t wanted, struct rlimit limit) {
    struct rlimit raised = {wanted, MAX_OF(limit.rlim_max, wanted)};
    if (setrlimit(RLIMIT_NOFILE, &raised) == 0)
        return wanted;
    int why = errno;
    raised = (struct rlimit){MIN_OF(limit.rlim_max, wanted), limit.rlim_max};
    if (raised.rlim_cur > limit.rlim_cur && setrlimit(RLIMIT_NOFILE, &raised) == 0)
        return raised.rlim_cur;
    errno = why;
    return limit.rlim_cur;
}

/* Raises the limit to `needed` plus the headroom, as far as it goes, and returns it. A hard limit that allows `needed`
 * is respected. */
static rlim_t process_raise_with_headroom(rlim_t needed) {
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
        return needed;
    rlim_t ample = needed + PROCESS_HEADROOM_FILES;
    if (limit.rlim_max >= needed)
        ample = MIN_OF(ample, limit.rlim_max);
    rlim_t now = limit.rlim_cur >= ample ? limit.rlim_cur : process_try_raise(ample, limit);
    return now >= needed ? now : process_try_raise(needed, limit);
}

int64_t process_make_room_for_clients(const struct config *config, unsigned shard_count) {
    rlim_t spare = process_spare_files(config, shard_count),
           clients = (rlim_t)config_network(config)->maxclients;
    rlim_t now = process_raise_with_headroom(clients + spare);
    return now > spare ? (int64_t)MIN_OF(now - spare, clients) : 0;
}

bool process_raise_fd_limit(struct config *config, unsigned shard_count, struct buf *notes) {
    rlim_t spare = process_spare_files(config, shard_count);
    rlim_t wanted = (rlim_t)config_network(config)->maxclients + spare;
    rlim_t now = process_raise_with_headroom(wanted);
    if (now >= wanted)
        return true;
    if (now <= spare)
        return false;
    if (config_cluster(config)->cluster_enabled)
        spare += (now - spare) / PROCESS_NODE_FILES_DIVISOR;
    int64_t configured = config_network(config)->maxclients;
    config_network_mut(config)->maxclients = (int64_t)(now - spare);
    buf_printf(
        notes,
        "You requested maxclients of %lld requiring at least %llu max file descriptors. Current maximum open "
        "files is %llu. maxclients has been reduced to %lld to compensate for low ulimit. If you need higher "
        "maxclients increase 'ulimit -n'.",
        (long long)configured, (unsigned long long)wanted, (unsigned long long)now,
        (long long)config_network(config)->maxclients);
    return true;
}

bool process_has_room_for_node(const struct config *config, unsigned shard_count, unsigned conn_count) {
    rlim_t clients_max = (rlim_t)config_network(config)->maxclients;
    struct rlimit limit;
    if (conn_count < clients_max)
        return true;
    if (conn_count >= clients_max + PROCESS_NODE_FILES_MAX || getrlimit(RLIMIT_NOFILE, &limit) != 0)
        return false;
    rlim_t spare = process_spare_files(config, shard_count), needed = conn_count + spare + 1;
    return limit.rlim_cur >= needed ||
           process_try_raise(clients_max + PROCESS_NODE_FILES_MAX + spare, limit) >= needed;
}

/* ---- service managers ---- */

enum supervised_mode process_supervisor(const struct config *config) {
    bool is_auto = config_process(config)->supervised == SUPERVISED_AUTO;
    if (getenv("UPSTART_JOB") && (is_auto || config_process(config)->supervised == SUPERVISED_UPSTART))
        return SUPERVISED_UPSTART;
    if (getenv("NOTIFY_SOCKET") && (is_auto || config_process(config)->supervised == SUPERVISED_SYSTEMD))
        return SUPERVISED_SYSTEMD;
    return SUPERVISED_NONE;
}

void process_notify(const char *text) {
    sd_notify(0, text);
}

void process_stop_for_upstart(void) {
    unsetenv("UPSTART_JOB");
    raise(SIGSTOP);
}

/* ---- pid file ---- */

const char *process_pid_path(const struct config *config, bool is_background) {
    if (config_process(config)->pidfile && config_process(config)->pidfile[0])
        return config_process(config)->pidfile;
    return is_background ? "/var/run/basalt.pid" : NULL;
}

/* This process's own ID also counts as taken, because a server in another container may have the same ID. */
bool process_pid_file_is_taken(const struct process_pid_file *pid_file) {
    char text[16];
    int64_t pid;
    int fd = open(pid_file->path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0)
        return false;
    ssize_t len = read(fd, text, sizeof text);
    close(fd);
    return len > 1 && num_parse_int(bytes_of(text, (size_t)len - 1), &pid) && pid > 0 && pid <= INT32_MAX &&
           (kill((pid_t)pid, 0) == 0 || errno == EPERM);
}

void process_pid_file_claim(struct process_pid_file *pid_file, const struct logger *logger) {
    if (pid_file->is_claimed)
        return;
    pid_file->is_claimed = true;
    int fd = open(pid_file->path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0666);
    if (fd < 0 || dprintf(fd, "%d\n", (int)getpid()) < 0)
        logger_log(logger, LOGLEVEL_WARNING, "Failed to write PID file: %s: %s", pid_file->path,
                   err_explain_errno(errno));
    if (fd < 0)
        return;
    close(fd);
    runtime_file_adopt(&pid_file->file, pid_file->path);
}

/* ---- title ---- */

static char *process_copy(const char *text) {
    size_t len = strlen(text) + 1;
    return memcpy(mem_alloc(len), text, len);
}

void process_title_init(struct process_title *title, int argc, char **argv) {
    *title = (struct process_title){.start = argv[0], .name = process_copy(argv[0])};
    char *end = argv[0];
    for (int i = 0; i < argc; i++)
        if (argv[i] == end)
            end += strlen(argv[i]) + 1;
    size_t count = 0;
    while (environ && environ[count])
        count++;
    char **copies = mem_zalloc((count + 1) * sizeof *copies);
    for (size_t i = 0; i < count; i++) {
        if (environ[i] == end)
            end += strlen(environ[i]) + 1;
        copies[i] = process_copy(environ[i]);
    }
    environ = copies;
    title->bytes = (size_t)(end - title->start);
}

void process_title_deinit(struct process_title *title) {
    mem_free(title->name);
    title->name = NULL;
}

/* Appends the value of a variable of proc-title-template. Returns false if there is no such variable. */
static bool process_put_variable(const struct config *config, const char *name, struct bytes variable,
                                 struct buf *text) {
    bool has_unix = config_network(config)->unixsocket && config_network(config)->unixsocket[0];
    if (bytes_equal(variable, BYTES_LIT("title"))) {
        buf_put_bytes(text, bytes_cstr(name));
    } else if (bytes_equal(variable, BYTES_LIT("listen-addr"))) {
        if (config_main_port(config) || !has_unix)
            buf_printf(text, "%s:%d",
                       config_network(config)->bind.count ? config_network(config)->bind.items[0] : "*",
                       config_main_port(config));
        else
            buf_put_bytes(text, bytes_cstr(config_network(config)->unixsocket));
    } else if (bytes_equal(variable, BYTES_LIT("port"))) {
        buf_printf(text, "%d", config_network(config)->port);
    } else if (bytes_equal(variable, BYTES_LIT("tls-port"))) {
        buf_printf(text, "%d", config_tls(config)->tls_port);
    } else if (bytes_equal(variable, BYTES_LIT("unixsocket"))) {
        if (has_unix)
            buf_put_bytes(text, bytes_cstr(config_network(config)->unixsocket));
    } else if (bytes_equal(variable, BYTES_LIT("config-file"))) {
        if (config->config_file)
            buf_put_bytes(text, bytes_cstr(config->config_file));
    } else if (bytes_equal(variable, BYTES_LIT("server-mode"))) {
        if (config->is_sentinel)
            BUF_PUT_LIT(text, "[sentinel]");
    } else {
        return false;
    }
    return true;
}

bool process_title_expand(const struct config *config, const char *name, struct buf *text) {
    const char *at = config_process(config)->proc_title_template;
    bool is_valid = true;
    while (*at) {
        if (at[0] == '{' && at[1] == '{') { /* a literal brace */
            buf_put_char(text, '{');
            at += 2;
            continue;
        }
        const char *close = *at == '{' ? strchr(at, '}') : NULL;
        is_valid &= close != NULL || *at != '{';
        if (close) {
            is_valid &= process_put_variable(config, name, bytes_of(at + 1, (size_t)(close - at - 1)), text);
            at = close + 1;
        } else {
            buf_put_char(text, *at++);
        }
    }
    while (text->len && text->ptr[text->len - 1] == ' ')
        text->len--;
    return is_valid;
}

bool process_title_show(const struct process_title *title, const struct config *config) {
    struct buf text;
    buf_init(&text);
    bool is_valid = process_title_expand(config, title->name ? title->name : "", &text);
    if (is_valid && title->bytes >= 2) {
        size_t len = MIN_OF(text.len, title->bytes - 1);
        memset(title->start, 0, title->bytes);
        if (len)
            memcpy(title->start, text.ptr, len);
    }
    buf_deinit(&text);
    return is_valid;
}

/* Searches the notes of the first object, which is the executable. */
static int find_build_id(struct dl_phdr_info *object, size_t size, void *id_out) {
    (void)size;
    for (const ElfW(Phdr) *part = object->dlpi_phdr; part < object->dlpi_phdr + object->dlpi_phnum; part++) {
        const char *notes = (const char *)(object->dlpi_addr + part->p_vaddr);
        for (size_t at = 0; part->p_type == PT_NOTE && at + sizeof(ElfW(Nhdr)) <= part->p_memsz;) {
            ElfW(Nhdr) note;
            memcpy(&note, notes + at, sizeof note);
            at += sizeof note + ((size_t)note.n_namesz + 3) / 4 * 4;
            if (note.n_type == NT_GNU_BUILD_ID && note.n_descsz >= sizeof(uint64_t))
                memcpy(id_out, notes + at, sizeof(uint64_t));
            at += ((size_t)note.n_descsz + 3) / 4 * 4;
        }
    }
    return 1;
}

uint64_t process_build_id(void) {
    uint64_t id = 0;
    dl_iterate_phdr(find_build_id, &id);
    return be64toh(id);
}

uint64_t process_boot_id(struct io_fs *fs) {
    struct buf text = {0};
    bool is_read = io_fs_read_file(fs, "/proc/sys/kernel/random/boot_id", &text) == ERR_OK;
    uint64_t id = is_read ? crc64_feed(0, text.ptr, text.len) : 0;
    buf_deinit(&text);
    return id;
}
