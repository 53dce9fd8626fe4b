/* io_uring only: the size of a receive. */
#include "test/unit/core/io/io_fixture.h"

static struct fixture fixture_storage;
static struct fixture *const fixture = &fixture_storage;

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
