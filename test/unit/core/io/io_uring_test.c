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

/* The first receive of a bulk load often empties the socket, because the server is faster than the sender. A multishot
 * receive would then take megabytes in the next poll, while all other clients wait. */
Test(io_uring, a_poll_takes_a_bounded_part_of_a_bulk_load) {
    enum { FIRST_BYTES = 32 << 10, LOAD_BYTES = 16 << 20, POLL_BYTES_MAX = 256 << 10 };
    static const char chunk[FIRST_BYTES];
    fixture_open(fixture, (struct io_options){.backend = IO_URING});
    struct peer peer = peer_connect(fixture);
    fixture_await_conns(fixture, 1);
    struct conn *conn = fixture->conns[0];
    conn->echoes = false;
    size_t sent = (size_t)peer_write(peer, bytes_of(chunk, sizeof chunk));
    FIXTURE_UNTIL(fixture, conn->received == sent);
    while (conn->received < LOAD_BYTES) {
        while (peer_write(peer, bytes_of(chunk, sizeof chunk)) > 0)
            continue;
        size_t before = conn->received;
        fixture_step(fixture);
        cr_assert_leq(conn->received - before, POLL_BYTES_MAX);
    }
    peer_close(peer);
    fixture_close(fixture);
}
