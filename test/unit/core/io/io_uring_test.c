/* What only the io_uring backend does: sleeping through events, and sending in pieces. */
#include "test/unit/core/io/io_rig.h"

#include <poll.h>

enum { PEERS = 6 };

static struct rig the_rig;
static struct rig *const rig = &the_rig;
static struct peer peers[PEERS];

/* Each peer has sent a byte that is not reaped yet. */
static void begin(void) {
    if (!rig_open(rig, (struct io_options){.backend = IO_URING}))
        cr_skip_test("no io_uring here");
    for (unsigned i = 0; i < PEERS; i++)
        peers[i] = peer_connect(rig);
    rig_await_conns(rig, PEERS);
    rig_turns(rig, 2);
    for (unsigned i = 0; i < PEERS; i++) {
        rig->conns[i]->echoes = false;
        peer_write(peers[i], BYTES_LIT("x"));
    }
}

static void end(void) {
    io_dispatch(rig->io);
    for (unsigned i = 0; i < PEERS; i++)
        peer_close(peers[i]);
    rig_shut(rig);
}

Test(io_uring, enough_events_end_a_sleep_without_timeout) {
    begin();
    cr_assert_eq(io_poll_many(rig->io, -1, PEERS), PEERS);
    end();
}

Test(io_uring, too_few_events_are_there_at_the_timeout) {
    enum { TIMEOUT_NS = 50 * 1000 * 1000 };
    begin();
    int64_t begun_ns = io_fresh_ns(rig->io);
    cr_assert_eq(io_poll_many(rig->io, TIMEOUT_NS, 3 * PEERS), PEERS);
    cr_assert_geq(io_fresh_ns(rig->io) - begun_ns, TIMEOUT_NS);
    end();
}

/* The system calls by which a byte comes to each peer while so many replies wait for a file. */
static uint64_t calls_to_send(uint64_t waiter_count) {
    rig_turns(rig, 2);
    io_file_begin(rig->io, waiter_count);
    uint64_t before = io_syscalls(rig->io);
    for (unsigned i = 0; i < PEERS; i++)
        io_stream_send(rig->io, &rig->conns[i]->stream, BYTES_LIT("y"));
    io_poll(rig->io, 0);
    for (unsigned i = 0; i < PEERS; i++) {
        char got[2];
        cr_assert_eq(poll(&(struct pollfd){.fd = peers[i].fd, .events = POLLIN}, 1, 5000), 1);
        cr_assert_eq(read(peers[i].fd, got, sizeof got), 1);
    }
    return io_syscalls(rig->io) - before;
}

Test(io_uring, sends_give_way_to_a_file_that_many_wait_for) {
    begin();
    cr_assert_eq(calls_to_send(PEERS), 2);
    cr_assert_eq(calls_to_send(1), 1);
    end();
}
