/* io_sim_internal.h: state shared by io_sim.c (clock, scheduler, backend), io_sim_net.c (connections) and io_sim_disk.c
 * (files, power loss). */
#pragma once

#include "core/base/dynarray.h"
#include "core/io/io_fs_ops.h"
#include "core/io/io_reaped.h"
#include "test/sim/io/io_sim.h"

#include "core/base/rng.h"

#define SIM_NEVER INT64_MAX

enum sim_fd_kind { SIM_FD_FREE, SIM_FD_LISTENER, SIM_FD_END, SIM_FD_FILE };

struct sim_fd {
    enum sim_fd_kind kind;
    void *object;
};

struct sim_disk;
struct sim_endpoint;
struct sim_port;

struct io_sim {
    struct io_backend backend;
    struct io_sim_options options;
    struct rng rng;
    int64_t now_ns;
    int64_t wall_jump_ms;
    struct link ios;                          /* a list of struct sim_io */
    struct link ports;                        /* a list of struct sim_port */
    struct DYNARRAY(struct sim_fd) fds;       /* by descriptor minus IO_SIM_FD_BASE */
    struct DYNARRAY(struct sim_disk *) disks; /* by node; NULL for a node that has not used its disk */
    unsigned accepts_to_fail;
    int accept_errno;
    unsigned host;                          /* see io_sim_use_host */
    uint32_t unreachable[IO_SIM_HOSTS_MAX]; /* by host: one bit for each host that it is partitioned from */
};

struct sim_io {
    struct io base;
    struct io_sim *sim;
    struct link link;      /* in io_sim.ios */
    struct link streams;   /* streams that were started and are not yet closed */
    struct link senders;   /* senders that were opened from this io's streams, for io_sim_kill */
    struct link listeners; /* a list of struct sim_listener */
    struct link file_ops;  /* a list of struct sim_file_op */
    struct io_reaped reaped;
    bool is_awake; /* io_wake was called, or the last poll would not have slept */
    int64_t sleeps_until_ns;
    bool is_due_known; /* streams_due_ns is valid: no stream and no connection has changed since */
    int64_t streams_due_ns;
};

/* ---- io_sim.c ---- */

/* Allocates the lowest free descriptor for the object. */
int io_sim__take_fd(struct io_sim *sim, enum sim_fd_kind kind, void *object);
void io_sim__free_fd(struct io_sim *sim, int fd);

/* NULL if fd is not of this kind. */
void *io_sim__fd_object(const struct io_sim *sim, int fd, enum sim_fd_kind kind);

/* True with probability 1/n. */
bool io_sim__one_in(struct io_sim *sim, unsigned n);

/* Uniform in [min, max]. */
int64_t io_sim__between(struct io_sim *sim, int64_t min, int64_t max);

/* ---- io_sim_net.c ---- */

/* As io_sim_write, io_sim_read and io_sim_close_fd. */
ssize_t io_sim_net__write(struct io_sim *sim, struct sim_endpoint *end, struct bytes data);
ssize_t io_sim_net__read(struct io_sim *sim, struct sim_endpoint *end, void *to, size_t len);
void io_sim_net__close(struct io_sim *sim, struct sim_endpoint *end);
void io_sim_net__reset(struct io_sim *sim, struct sim_endpoint *end);
void io_sim_net__partition(struct sim_endpoint *end, bool is_partitioned);

/* Makes every change of the connection clear `*flag`, until the end is closed. NULL ends that. */
void io_sim_net__watch(struct sim_endpoint *end, bool *flag);

/* Drops all unread input, including what is still on its way. */
void io_sim_net__discard_input(struct sim_endpoint *end);

/* The time at which a read or write stops blocking; may be in the past. */
int64_t io_sim_net__readable_at(const struct sim_endpoint *end);
int64_t io_sim_net__writable_at(const struct io_sim *sim, const struct sim_endpoint *end);

/* Takes a connection that has arrived at the port: a descriptor, or -1. */
int io_sim_net__accept(struct io_sim *sim, struct sim_port *port);
int64_t io_sim_net__acceptable_at(const struct sim_port *port);

void io_sim_net__free_all(struct io_sim *sim);

/* ---- io_sim_disk.c ---- */

/* Performs the operation on the simulated file now; fills in result, done_bytes and fsync_failed. */
void io_sim_disk__perform(struct io_sim *sim, struct io_file_op *op);

/* The time until which operations on this file stall. */
int64_t io_sim_disk__stalled_until(const struct io_sim *sim, int fd);

/* Applies a random prefix of a write interrupted by power loss. */
void io_sim_disk__interrupt(struct io_sim *sim, struct io_file_op *op);
bool io_sim_disk__is_on_node(const struct io_sim *sim, int fd, unsigned node);

/* Applies a power cut to the node's disk: closes its files, and loses a random part of what is not durable. */
void io_sim_disk__power_cut(struct io_sim *sim, unsigned node);

void io_sim_disk__free_all(struct io_sim *sim);
