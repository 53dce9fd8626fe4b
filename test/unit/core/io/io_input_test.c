/* What io_has_input shows while a poll sleeps. */
#include "test/unit/core/io/io_fixture.h"

#include <poll.h>
#include <sys/resource.h>

enum { MANY_PEERS = 100 };

static const struct io_backend *const backends[] = {IO_URING, IO_EPOLL};
static struct fixture fixture_storage;
static struct fixture *const fixture = &fixture_storage;

static struct {
    const struct peer *sender; /* sends a byte to the last connection when a sleep begins; may be NULL */
    unsigned sleeps;
    bool had_input_at_sleep;
    bool had_input_at_wake;
} watch;

/* Takes the byte away again. The ring then clears its flag and has no completion, as it does while it receives. */
static void send_and_take_byte(void) {
    int fd = fixture->conns[fixture->conn_count - 1]->stream.fd;
    char byte;
    cr_assert_eq(peer_write(*watch.sender, BYTES_LIT("x")), 1);
    cr_assert_eq(poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, -1), 1);
    cr_assert_eq(recv(fd, &byte, 1, 0), 1);
}

static void on_sleep(struct io_sleep_watcher *) {
    watch.sleeps++;
    watch.had_input_at_sleep = io_has_input(fixture->io);
    if (watch.sender != NULL)
        send_and_take_byte();
}

static void on_wake(struct io_sleep_watcher *) {
    watch.had_input_at_wake = io_has_input(fixture->io);
}

static void step_watched(int64_t timeout_ns) {
    static struct io_sleep_watcher watcher = {on_sleep, on_wake};
    io_watch_sleep(fixture->io, &watcher);
    fixture_step_for(fixture, timeout_ns);
}

static bool sleeps_without_input(void) {
    unsigned sleeps = watch.sleeps;
    step_watched(1000);
    return watch.sleeps != sleeps && !watch.had_input_at_sleep;
}

static void check_sleep_with_input(const struct peer *sender) {
    fixture_steps(fixture, 2);
    watch.sender = sender;
    cr_assert(sleeps_without_input());
    watch.sender = NULL;
    cr_assert(watch.had_input_at_wake);
}

Test(io_input, a_ring_shows_input_until_the_sleeper_has_reported_its_waking) {
    fixture_open(fixture, (struct io_options){.backend = IO_URING});
    fixture->conns_echo = false;
    for (unsigned n = 0; n < 2; n++) { /* the second connection is newer than the first watch */
        struct peer p = fixture_connect_one(fixture);
        struct conn *c = fixture->conns[n];
        cr_assert_eq(peer_write(p, BYTES_LIT("x")), 1);
        FIXTURE_UNTIL(fixture, c->received == 1);
        check_sleep_with_input(&p);
        io_stream_pause(fixture->io, &c->stream);
        fixture_steps(fixture, 2);
        io_stream_resume(fixture->io, &c->stream);
        check_sleep_with_input(&p);
        peer_close(p);
        FIXTURE_UNTIL(fixture, c->has_ended);
    }
    fixture_close(fixture);
}

Test(io_input, sockets_that_are_not_read_show_no_input) {
    for (size_t i = 0; i < COUNT_OF(backends); i++) {
        fixture_open(fixture, (struct io_options){.backend = backends[i]});
        struct peer peers[MANY_PEERS];
        for (unsigned n = 0; n < MANY_PEERS; n++) {
            peers[n] = fixture_connect_one(fixture);
            cr_assert(sleeps_without_input(), "%s", fixture->name);
        }
        struct conn *paused = fixture->conns[0], *ended = fixture->conns[MANY_PEERS - 1];
        io_stream_pause(fixture->io, &paused->stream);
        fixture_steps(fixture, 2);
        cr_assert_eq(peer_write(peers[0], BYTES_LIT("x")), 1);
        peer_finish(peers[MANY_PEERS - 1]);
        FIXTURE_UNTIL(fixture, ended->has_ended);
        cr_assert(sleeps_without_input(), "%s", fixture->name);
        for (unsigned n = 0; n < MANY_PEERS; n++)
            peer_close(peers[n]);
        fixture_close(fixture);
    }
}

Test(io_input, a_ring_without_spare_descriptors_shows_input_and_wakes) {
    fixture_open(fixture, (struct io_options){.backend = IO_URING});
    struct rlimit limit;
    cr_assert_eq(getrlimit(RLIMIT_NOFILE, &limit), 0);
    fixture_step(fixture);
    cr_assert_eq(setrlimit(RLIMIT_NOFILE, &(struct rlimit){0, limit.rlim_max}), 0);
    step_watched(-1);
    cr_assert_eq(setrlimit(RLIMIT_NOFILE, &limit), 0);
    cr_assert(watch.had_input_at_sleep);
    fixture_close(fixture);
}
