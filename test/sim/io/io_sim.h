/* io_sim.h: a deterministic simulator behind io.h: a clock, a network and one disk per node.
 *
 * A test driver runs any number of ios on one thread. It calls io_sim_step and runs one event loop iteration of the
 * io returned, until that is NULL. Time advances only in io_sim_step and io_sim_advance. The same seed and calls
 * reproduce the same run.
 *
 * io_poll never sleeps: it returns the events that are due and records its timeout for io_sim_step. Simulated
 * descriptors start at IO_SIM_FD_BASE and are unknown to the kernel. Not thread-safe, including io_wake. */
#pragma once

#include "core/io/io.h"

#define IO_SIM_FD_BASE (1 << 20)

/* The settings of a simulation. A field that is left 0 takes its default. */
struct io_sim_options {
    uint64_t seed;
    int64_t wall_start_ms; /* initial wall clock; default 1700000000000 */
    /* The one-way delay of each chunk of data is uniform in this range; default 10 us to 200 us. */
    int64_t net_delay_min_ns;
    int64_t net_delay_max_ns;
    bool net_in_order; /* a poll reports streams in the order of arrival, and not in a random one */
    /* Maximum unread bytes per direction; default 64 KiB. */
    size_t net_window_bytes;
    bool net_whole; /* transfers are neither split nor read in parts */
    /* The time from io_file_submit to its completion is uniform in this range; default 20 us to 2 ms. */
    int64_t disk_delay_min_ns;
    int64_t disk_delay_max_ns;
    /* Sees all data as it is sent, with the hosts of the two ends. May be NULL. */
    void (*on_send)(unsigned from_host, unsigned to_host, struct bytes data);
};

/* Creates a simulator; release it with io_sim_free. Copies options. */
struct io_sim *io_sim_new(const struct io_sim_options *options);

/* Frees the simulator. All its ios must be closed or killed. */
void io_sim_free(struct io_sim *sim);

/* The backend that makes io_open create an io of this simulator, which owns it. */
const struct io_backend *io_sim_backend(struct io_sim *sim);

/* Stands for the simulator in a test's constant table of backends. Replace it by io_sim_backend before io_open. */
#define IO_SIM NULL

/* ---- time and scheduling ---- */

int64_t io_sim_now_ns(const struct io_sim *sim);

/* An io_clock_ns (io_system.h) that shows the simulated time. Threads use no CPU time. */
int64_t io_sim_clock_ns(const struct io_sim *sim, clockid_t clock);

/* Advances the clock by ns >= 0. */
void io_sim_advance(struct io_sim *sim, int64_t ns);

/* Steps the wall clock forward or backward, as NTP might. */
void io_sim_jump_wall(struct io_sim *sim, int64_t ms);

/* Returns a random runnable io: one that was woken, has an event due, reached its timeout, or would not have slept
 * in its last poll. If none is runnable, first advances the clock until one is. NULL if none ever will be. */
struct io *io_sim_step(struct io_sim *sim);

/* For a driver with its own scheduler: the earliest time at which a poll of the io sends or finds an event. */
int64_t io_sim_due_ns(struct io *io);

/* A poll of the simulator never sleeps, so a driver calls these around its own sleep. They tell the io's watcher. */
void io_sim_begin_sleep(const struct io *io);
void io_sim_end_sleep(const struct io *io);

/* Simulates a process crash: frees the io, its streams and its file operations without calling handlers. Connections
 * are reset or, if `silent` is set (power loss), stop responding.
 *
 * Senders that were opened from the io's streams break too. What a sender has already sent still arrives, unless
 * `silent` is set or the sender has unread input. */
void io_sim_kill(struct io *io, bool silent);

/* ---- network ---- */

/* Returns a listener's descriptor for io_listener_start; -1 if the port is taken. */
int io_sim_listen(struct io_sim *sim, int port);

/* Returns the client descriptor of a new connection, for the functions below or io_stream_start; -1 if the port has
 * no listener. */
int io_sim_connect(struct io_sim *sim, int port);

enum { IO_SIM_NOTHING = -1, IO_SIM_RESET = -2 };

/* Returns the bytes written (0 if the window is full), or IO_SIM_RESET. */
ssize_t io_sim_write(struct io_sim *sim, int fd, struct bytes data);

/* Returns the bytes read, 0 at EOF, IO_SIM_NOTHING if the read would block, or IO_SIM_RESET. */
ssize_t io_sim_read(struct io_sim *sim, int fd, void *to, size_t len);

/* Reads all that the peer has sent, as if the network took no time, and appends it to `to`. */
struct buf;
void io_sim_read_sent(struct io_sim *sim, int fd, struct buf *to);

/* Half-closes the connection, like shutdown(SHUT_WR). */
void io_sim_shutdown(struct io_sim *sim, int fd);

/* io_sim_close_fd closes a connection or listener. io_sim_reset aborts a connection and discards data in flight. */
void io_sim_close_fd(struct io_sim *sim, int fd);
void io_sim_reset(struct io_sim *sim, int fd);

/* Starts or ends a network partition, during which the connection delivers no data, EOF or reset. */
void io_sim_partition(struct io_sim *sim, int fd, bool is_partitioned);

/* The next `count` accepts fail with this errno. */
void io_sim_fail_accepts(struct io_sim *sim, unsigned count, int errno_value);

/* ---- hosts ---- */

/* A listener or a connection's end belongs to the host that was current when it was opened. Initially that is host 0.
 * All hosts share one space of ports. */
enum { IO_SIM_HOSTS_MAX = 32 };

void io_sim_use_host(struct io_sim *sim, unsigned host);

/* Like io_sim_partition, for all present and future connections between two hosts. */
void io_sim_partition_hosts(struct io_sim *sim, unsigned a, unsigned b, bool is_partitioned);

/* Closes the host's listeners and resets its connections. Call io_sim_kill on its ios first. */
void io_sim_close_host(struct io_sim *sim, unsigned host);

/* ---- disks ---- */

/* Injected disk faults. Initially zero; a test may change them at any time. */
struct io_sim_faults {
    unsigned fail_writes; /* the next n writes fail with ERR_IO */
    /* The next n fsyncs fail with ERR_IO, and what they covered will never become durable. */
    unsigned fail_fsyncs;
    unsigned lie_fsyncs;     /* the next n fsyncs report success and do nothing */
    uint64_t capacity_bytes; /* 0: unlimited; a write past it is short and fails with ERR_NOSPACE */
    int64_t stall_until_ns;  /* asynchronous operations stall until this time */

    /* Faults of descriptors with O_DIRECT, in blocking and asynchronous operations. Each hits one operation in n, at
     * random; 0: none. The faults of a read leave the file intact, and a read has at most one. */
    unsigned direct_read_fails_one_in;     /* ERR_IO */
    unsigned direct_read_short_one_in;     /* fewer sectors, possibly none */
    unsigned direct_read_flipped_one_in;   /* one bit is wrong */
    unsigned direct_read_misplaced_one_in; /* the bytes come from another aligned offset */
    unsigned direct_read_zeros_one_in;
    unsigned direct_write_fails_one_in; /* ERR_IO, after writing a random number of the first sectors */
    uint64_t direct_fault_count;        /* the simulator counts the direct faults that it has injected */
};

/* A node's file system and faults, created on first use and owned by the simulator. `node` is a small index.
 * It has one working directory, initially the root, and no symbolic links, owners or "..". */
struct io_fs *io_sim_fs(struct io_sim *sim, unsigned node);

struct io_sim_faults *io_sim_faults(struct io_sim *sim, unsigned node);

/* Releases every lock on the node's files. Call it along with io_sim_kill, which leaves files open. */
void io_sim_unlock_files(struct io_sim *sim, unsigned node);

/* Simulates power loss. Each dirty page is kept, lost or torn at sector boundaries. A random prefix of the unsynced
 * directory changes survives. Operations in flight may be partly applied and never complete. The node's file
 * descriptors become invalid. Call io_sim_kill on its ios afterwards. */
void io_sim_power_cut(struct io_sim *sim, unsigned node);
