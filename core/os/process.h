/* process.h: daemonizing, the file descriptor limit, the PID file, the process title and supervisor notification.
 *
 * Main thread only, and process_daemonize only before other threads exist. Exceptions: any thread may call
 * process_notify, and shard 0 calls process_title_show and process_pid_file_claim once the shards run. */
#pragma once

#include "core/config/config.h"
#include "core/io/io_fs.h"
#include "core/os/runtime_file.h"

struct logger;

/* The memory from which ps reads the title. */
struct process_title {
    char *start;
    size_t bytes;
    char *name; /* a copy of argv[0] */
};

/* Raises RLIMIT_NOFILE to fit maxclients and the server's own descriptors, with ample headroom if the hard limit has
 * it. Returns how many clients fit, at most maxclients. */
int64_t process_make_room_for_clients(const struct config *config, unsigned shard_count);

/* Raises RLIMIT_NOFILE likewise, at a start. If that fails, lowers maxclients and appends a log line to
 * `notes`. Returns false if not even one client fits. */
bool process_raise_fd_limit(struct config *config, unsigned shard_count, struct buf *notes);

/* True if a cluster node that has `conn_count` connections may open or accept one more for another node. Beyond
 * maxclients that takes a bounded *reserve*, for which RLIMIT_NOFILE is raised as far as it is allowed. Any thread. */
bool process_has_room_for_node(const struct config *config, unsigned shard_count, unsigned conn_count);

/* Forks into the background; the parent exits. Redirects standard error to `log_path`, unless NULL, so that fatal
 * messages such as out-of-memory are kept. Returns false and sets errno on failure.
 * The parent waits for process_release_parent. If the child ends first, the parent returns false with ECHILD. */
bool process_daemonize(const char *log_path, int *parent_fd_out);

/* Lets the parent exit with 0. Takes the descriptor that process_daemonize gave. */
void process_release_parent(int parent_fd);

/* Resolves the `supervised` directive against the environment (UPSTART_JOB, NOTIFY_SOCKET). */
enum supervised_mode process_supervisor(const struct config *config);

/* Sends a state such as "READY=1" to systemd. Does nothing without systemd. */
void process_notify(const char *text);

/* Reports readiness to upstart by raising SIGSTOP; upstart resumes the process. */
void process_stop_for_upstart(void);

/* Returns the path of the PID file, or NULL if none is to be written. */
const char *process_pid_path(const struct config *config, bool is_background);

struct process_pid_file {
    const char *path; /* borrowed */
    bool is_claimed;
    struct runtime_file file; /* to remove at exit */
};

/* True if the file holds the ID of a live process. A start that may still fail must then leave it alone. */
bool process_pid_file_is_taken(const struct process_pid_file *pid_file);

/* Writes the file, unless this was tried before. A failure goes to the log. */
void process_pid_file_claim(struct process_pid_file *pid_file, const struct logger *logger);

/* Reserves the memory of argv and the environment for the title. Do not use argv afterwards. The environment moves
 * to a copy that is never freed. */
void process_title_init(struct process_title *title, int argc, char **argv);
void process_title_deinit(struct process_title *title);

/* Appends the expansion of proc-title-template; `name` is argv[0]. Returns false if the template is invalid. */
bool process_title_expand(const struct config *config, const char *name, struct buf *text);

/* Sets the title from proc-title-template. Returns false, keeping the old title, if the template is invalid. Without
 * process_title_init it only validates the template. */
bool process_title_show(const struct process_title *title, const struct config *config);

/* The first eight bytes of the executable's GNU build ID, as a big-endian number; 0 if it has none. Any thread. */
uint64_t process_build_id(void);

/* Identifies the machine's current boot, and so the contents of its page cache; 0 if it is unknown. Blocks. */
uint64_t process_boot_id(struct io_fs *fs);
