/* io_uring only: waiting for several events, and batched submission. */
#include "test/unit/core/io/io_fixture.h"

#include <poll.h>

enum { PEERS = 6 };

static struct fixture fixture_storage;
static struct fixture *const fixture = &fixture_storage;
static struct peer peers[PEERS];

/* Each peer has sent a byte that is not reaped yet. */
static void begin(void) {
    if (!fixture_open(fixture, (struct io_options){.backend = IO_URING}))
        cr_skip_test("no io_uring here");
    for (unsigned i = 0; i < PEERS; i++)
        peers[i] = peer_connect(fixture);
    fixture_await_conns(fixture, PEERS);
    fixture_steps(fixture, 2);
    for (unsigned i = 0; i < PEERS; i++) {
        fixture->conns[i]->echoes = false;
        peer_write(peers[i], BYTES_LIT("x"));
    }
}

static void end(void) {
    io_dispatch(fixture->io);
    for (unsigned i = 0; i < PEERS; i++)
        peer_close(peers[i]);
    fixture_close(fixture);
}

Test(io_uring, enough_events_end_a_sleep_without_timeout) {
    begin();
    cr_assert_eq(io_poll_many(fixture->io, -1, PEERS), PEERS);
    end();
}

Test(io_uring, poll_many_returns_fewer_events_at_the_timeout) {
    enum { TIMEOUT_NS = 50 * 1000 * 1000 };
    begin();
    int64_t begun_ns = io_fresh_ns(fixture->io);
    cr_assert_eq(io_poll_many(fixture->io, TIMEOUT_NS, 3 * PEERS), PEERS);
    cr_assert_geq(io_fresh_ns(fixture->io) - begun_ns, TIMEOUT_NS);
    end();
}

/* Counts the system calls needed to send a byte to each peer while waiter_count replies wait for the disk. */
static uint64_t calls_to_send(uint64_t waiter_count) {
    fixture_steps(fixture, 2);
    io_file_begin(fixture->io, waiter_count);
    uint64_t before = io_syscalls(fixture->io);
    for (unsigned i = 0; i < PEERS; i++)
        io_stream_send(fixture->io, &fixture->conns[i]->stream, BYTES_LIT("y"));
    io_poll(fixture->io, 0);
    for (unsigned i = 0; i < PEERS; i++) {
        char got[2];
        cr_assert_eq(poll(&(struct pollfd){.fd = peers[i].fd, .events = POLLIN}, 1, 5000), 1);
        cr_assert_eq(read(peers[i].fd, got, sizeof got), 1);
    }
    return io_syscalls(fixture->io) - before;
}

Test(io_uring, sends_are_split_when_many_replies_wait_for_the_disk) {
    begin();
    cr_assert_eq(calls_to_send(PEERS), 2);
    cr_assert_eq(calls_to_send(1), 1);
    end();
}
