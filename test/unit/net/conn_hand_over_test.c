/* conn_hand_over_test.c: conn_hand_over on every backend, with a host that has three commands. */
#include "net/conn.h"

#include "core/io/io_sender.h"
#include "test/sim/io/io_sim.h"

#include <criterion/criterion.h>
#include <sys/socket.h>
#include <unistd.h>

enum { LARGE_REPLY_BYTES = 3 << 20 };

static struct world {
    struct conn_host host;
    struct io_sim *sim;
    struct conn *conn; /* NULL once it is freed */
    int peer;
    struct buf received;
    bool has_ended;
    unsigned commands;
    unsigned calls; /* of on_sender */
    struct io_sender *sender;
} w;

static void on_sender(void *ctx, struct io_sender *sender) {
    cr_assert_eq(ctx, &w);
    w.calls++;
    w.sender = sender;
}

/* L: a large reply. W: a reply that waits for answer(). H: the hand-over. */
static int on_commands(struct conn *conn, const struct conn_request *request, [[maybe_unused]] int count) {
    w.commands++;
    if (request->argv[0].ptr[0] == 'L') {
        memset(buf_room(&conn->out, LARGE_REPLY_BYTES), 'l', LARGE_REPLY_BYTES);
        buf_commit(&conn->out, LARGE_REPLY_BYTES);
        conn_schedule_flush(conn);
    } else if (request->argv[0].ptr[0] == 'W') {
        conn->in_flight++;
        (void)reply_order_open(&conn->order, false);
    } else {
        conn_hand_over(conn, on_sender, &w);
    }
    return 1;
}

static void answer(void) {
    reply_order_fill(&w.conn->order, w.conn->order.head, buf_span_plain(BYTES_LIT("w")), 0, &w.conn->out);
    conn_release(w.conn, 1);
}

static void on_prefetch([[maybe_unused]] struct conn *conn, [[maybe_unused]] struct conn_window *window) {
}

static void on_gone(struct conn *conn) {
    conn_free(conn);
    w.conn = NULL;
}

static void on_accept([[maybe_unused]] struct io_listener *listener, int fd) {
    static struct conn_usage usage;
    w.conn = conn_open(&w.host, fd, 1);
    w.conn->usage = &usage;
}

static void step(void) {
    if (w.sim)
        io_sim_advance(w.sim, 1000000);
    io_poll(w.host.io, link_is_empty(&w.host.with_output) ? 1000000 : 0);
    io_dispatch(w.host.io);
    conn_flush_all(&w.host, false);
    for (ssize_t n = 1; n > 0;) {
        char *to = buf_room(&w.received, 1 << 16);
        n = w.sim ? io_sim_read(w.sim, w.peer, to, 1 << 16) : recv(w.peer, to, 1 << 16, MSG_DONTWAIT);
        buf_commit(&w.received, n > 0 ? (size_t)n : 0);
        w.has_ended |= n == 0;
    }
}

#define UNTIL(condition)                                                                                     \
    do {                                                                                                     \
        for (unsigned i = 0; i < 20000 && !(condition); i++)                                                 \
            step();                                                                                          \
        cr_assert(condition, "%s: " #condition, io_backend_name(w.host.io));                                 \
    } while (0)

/* Connects a peer and has it send `input`. */
static void begin(const struct io_backend *backend, const char *input) {
    w = (struct world){.host = {.on_prefetch = on_prefetch,
                                .on_commands = on_commands,
                                .on_gone = on_gone,
                                .limits = {.bulk_max_bytes = 1 << 20,
                                           .args_max = 1 << 20,
                                           .inline_max_bytes = 1 << 20,
                                           .query_max_bytes = 1 << 20},
                                .output_check_bytes = SIZE_MAX,
                                .query_max_bytes = 1 << 20}};
    link_init_head(&w.host.with_output);
    w.sim = backend == IO_SIM ? io_sim_new(&(struct io_sim_options){.seed = 1}) : NULL;
    cr_assert_eq(
        io_open(&(struct io_options){.backend = w.sim ? io_sim_backend(w.sim) : backend}, &w.host.io),
        ERR_OK);
    if (w.sim) {
        struct io_listener listener = {.on_accept = on_accept, .fd = io_sim_listen(w.sim, 7000)};
        cr_assert_eq(io_listener_start(w.host.io, &listener), ERR_OK);
        w.peer = io_sim_connect(w.sim, 7000);
        UNTIL(w.conn != NULL);
        io_listener_stop(w.host.io, &listener);
        cr_assert_gt(io_sim_write(w.sim, w.peer, bytes_cstr(input)), 0);
        return;
    }
    int fds[2];
    cr_assert_eq(socketpair(AF_UNIX, SOCK_STREAM, 0, fds), 0);
    on_accept(NULL, fds[0]);
    w.peer = fds[1];
    cr_assert_gt(write(w.peer, input, strlen(input)), 0);
}

static void end(void) {
    UNTIL(w.has_ended && w.conn == NULL);
    cr_assert_eq(w.calls, 1);
    cr_assert_eq(w.host.conn_bytes, 0);
    buf_deinit(&w.received);
    io_close(w.host.io);
    if (w.sim)
        io_sim_free(w.sim);
    else
        close(w.peer);
}

static const struct io_backend *const backends[] = {IO_URING, IO_EPOLL, IO_SIM};

#define COMMAND(letter) "*1\r\n$1\r\n" #letter "\r\n"

Test(conn_hand_over, follows_the_earlier_replies_and_ignores_later_input) {
    for (size_t b = 0; b < COUNT_OF(backends); b++) {
        begin(backends[b], COMMAND(L) COMMAND(W) COMMAND(H) COMMAND(L));
        UNTIL(w.commands == 3 && w.received.len == LARGE_REPLY_BYTES);
        for (int n = 0; n < 5; n++)
            step();
        cr_assert_eq(w.calls, 0);
        answer();
        UNTIL(w.calls == 1);
        cr_assert_null(w.conn);
        cr_assert_not_null(w.sender);
        size_t sent;
        cr_assert_eq(io_sender_send(w.sender, BYTES_LIT("s"), &sent), ERR_OK);
        io_sender_close(w.sender);
        UNTIL(w.has_ended);
        cr_assert_eq(w.received.len, LARGE_REPLY_BYTES + 2);
        cr_assert_arr_eq(w.received.ptr + LARGE_REPLY_BYTES - 1, "lws", 3);
        cr_assert_eq(w.commands, 3);
        end();
    }
}

static void kill_now(void) {
    conn_close(w.conn, CONN_CLOSED_BY_KILL);
}

static void kill_after_reply(void) {
    conn_close_after_reply(w.conn, CONN_CLOSED_BY_KILL);
}

static void leave(void) {
    if (w.sim)
        io_sim_shutdown(w.sim, w.peer);
    else
        shutdown(w.peer, SHUT_WR);
    UNTIL(w.conn->is_input_ended);
}

Test(conn_hand_over, gives_null_once_if_the_connection_ends_first) {
    void (*const endings[])(void) = {kill_now, kill_after_reply, leave};
    for (size_t b = 0; b < COUNT_OF(backends); b++) {
        for (size_t e = 0; e < COUNT_OF(endings); e++) {
            begin(backends[b], COMMAND(W) COMMAND(H));
            UNTIL(w.commands == 2);
            endings[e]();
            answer();
            end();
            cr_assert_null(w.sender);
        }
    }
}

Test(conn_hand_over, gives_null_at_once_without_a_socket) {
    struct conn *conn = conn_new(&w.host, 1);
    conn_hand_over(conn, on_sender, &w);
    cr_assert_eq(w.calls, 1);
    cr_assert_null(w.sender);
    conn_free(conn);
}
