/* io_uring only: waiting for several events, and batched submission. */
#include "test/unit/core/io/io_fixture.h"

#include <poll.h>

enum { PEERS = 6 };

static struct fixture fixture_storage;
static struct fixture *const fixture = &fixture_storage;
static struct peer peers[PEERS];

/* Each peer has sent a byte that is not reaped yet. */
static void begin(void) {
    fixture_open(fixture, (struct io_options){.backend = IO_URING});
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
