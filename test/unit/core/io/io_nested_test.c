/* io_nested_test.c: nested polling and dispatch from a long-running handler. */
#include "test/unit/core/io/io_fixture.h"

enum { VIEW_BYTES = 3000, OTHER_BYTES = 100000 };

static struct fixture fixture_storage;
static struct fixture *const fixture = &fixture_storage;

static struct nested {
    struct peer own;
    struct peer other;
    struct peer closing;
    bool is_inside;
    unsigned runs;
} nested;

static void nested_step(void) {
    if (fixture->sim)
        io_sim_advance(fixture->sim, 50000);
    io_poll(fixture->io, 1000000);
    io_dispatch(fixture->io);
}

/* While the outer handler holds its data, one peer sends enough to cycle the small buffers and another disconnects. */
static void serve_others(void) {
    struct conn *other = fixture->conns[1];
    struct conn *closing = fixture->conns[2];
    char text[1000];
    size_t sent = 0;
    memset(text, 'o', sizeof text);
    size_t before = other->received;
    cr_assert_eq(peer_write(nested.own, BYTES_LIT("late")), 4);
    for (unsigned i = 0; i < 20000 && other->received - before < OTHER_BYTES; i++) {
        if (sent < OTHER_BYTES)
            sent += (size_t)peer_write(nested.other, bytes_of(text, sizeof text));
        nested_step();
    }
    cr_assert_eq(other->received - before, OTHER_BYTES, "%s", fixture->name);
    if (closing->is_closed)
        return;
    peer_close(nested.closing);
    for (unsigned i = 0; i < 5000 && !closing->has_ended; i++)
        nested_step();
    conn_close(closing);
    for (unsigned i = 0; i < 5000 && !closing->is_closed; i++)
        nested_step();
    cr_assert(closing->is_closed, "%s", fixture->name);
}

static void on_data(struct io_stream *stream, struct bytes data) {
    if (!nested.is_inside && data.ptr[0] == 'v') {
        struct buf copy;
        buf_init(&copy);
        buf_put_bytes(&copy, data);
        nested.is_inside = true;
        serve_others();
        nested.is_inside = false;
        nested.runs++;
        cr_assert_eq(memcmp(copy.ptr, data.ptr, data.len), 0, "%s: the view has changed", fixture->name);
        buf_deinit(&copy);
    }
    fixture_on_data(stream, data);
}

static const struct io_stream_ops ops = {
    .on_data = on_data,
    .on_lookahead = fixture_on_lookahead,
    .on_end = fixture_on_end,
    .on_drained = fixture_on_drained,
    .on_closed = fixture_on_closed,
};

Test(io_nested, nested_dispatch_preserves_the_outer_data) {
    FOR_EACH_BACKEND(fixture) {
        char view[VIEW_BYTES];
        memset(view, 'v', sizeof view);
        fixture->conns_echo = false;
        nested = (struct nested){.own = fixture_connect_one(fixture)};
        nested.other = fixture_connect_one(fixture);
        nested.closing = fixture_connect_one(fixture);
        fixture->conns[0]->stream.ops = &ops;
        for (unsigned round = 1; round <= 3; round++) {
            cr_assert_eq(peer_write(nested.own, bytes_of(view, sizeof view)), VIEW_BYTES);
            FIXTURE_UNTIL(fixture, fixture->conns[0]->received == round * VIEW_BYTES + nested.runs * 4);
        }
        cr_assert_geq(nested.runs, 3, "%s", fixture->name);
        peer_close(nested.own);
        peer_close(nested.other);
    }
}
