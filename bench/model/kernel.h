/* kernel.h: the sockets and the disk of the modelled machine. It is a backend of core/io, and the n-th io
 * that is opened belongs to core n. Sends are never short, and the disk is never the limit. */
#pragma once

#include "core/base/buf.h"
#include "core/io/io.h"

/* The client's end of a connection. It must stay at its address. */
struct kernel_peer {
    /* The server has sent `data` at time `now`. The machine is suspended. */
    void (*on_data)(struct kernel_peer *peer, struct bytes data, int64_t now);
    struct buf request; /* filled by the client; the kernel consumes it */

    /* Private to the kernel. */
    int64_t arrives;
    int port;
    bool is_accepted;
    struct io_stream *stream;
};

struct io_sim;

extern const struct io_backend kernel_backend;

/* Charges the cores for writes to the simulator's disk. */
void kernel_init(struct io_sim *sim);

/* Connects before machine_run. */
void kernel_connect(struct kernel_peer *peer, int port);

/* Makes `request` readable for the server at time `arrives`. */
void kernel_deliver(struct kernel_peer *peer, int64_t arrives);

/* Sends by all cores so far. */
uint64_t kernel_send_count(void);
