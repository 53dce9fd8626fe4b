/* repl_merge_test.c: a seeded simulation of the shards' logs; the merged stream must be the serial order. */
#include "cluster/replication/repl_merge.h"

#include "core/base/rng.h"

#include <criterion/criterion.h>
#include <stdio.h>

enum { SHARDS = 16, STEPS = 40, GROUP_REQUESTS = 6 };

/* Commands that will be written into a reservation after the log has been sealed. */
struct delayed {
    struct repl_chunk *reservation;
    enum repl_phase phase;
    unsigned number;
};

struct model {
    struct rng rng;
    struct repl_log logs[SHARDS];
    struct repl_segment *segments[SHARDS];
    struct delayed delayed[STEPS * GROUP_REQUESTS * 2];
    unsigned delayed_count, shard_count, number;
    struct buf expected;
};

static void keep_segment(void *ctx, struct repl_segment *segment) {
    *(struct repl_segment **)ctx = segment;
}

static void put(struct repl_log *log, unsigned number) {
    char text[16];
    struct bytes arg = bytes_of(text, (size_t)snprintf(text, sizeof text, "%06u", number));
    repl_log_put(log, 0, REPL_LEVEL_REDIS_7, 1, &arg);
}

static void write_one(struct model *m, struct repl_log *log, enum repl_phase phase) {
    buf_printf(&m->expected, "*1\r\n$6\r\n%06u\r\n", ++m->number);
    if (phase != REPL_PHASE_COMMAND || rng_below(&m->rng, 4) == 0)
        m->delayed[m->delayed_count++] = (struct delayed){repl_log_reserve(log), phase, m->number};
    else
        put(log, m->number);
}

/* A pipeline over the shards first .. first + size - 1, with transactions in it. */
static void run_group(struct model *m, unsigned first, unsigned size, int64_t time_ns) {
    for (unsigned i = first; i < first + size; i++) {
        repl_log_observe(&m->logs[i], time_ns);
        repl_log_begin_group(&m->logs[i], (uint64_t)time_ns, size);
    }
    for (uint32_t sequence = 1; sequence <= GROUP_REQUESTS; sequence++) {
        struct repl_log *a = &m->logs[first + rng_below(&m->rng, size)];
        struct repl_log *b = &m->logs[first + rng_below(&m->rng, size)];
        bool is_transaction = rng_below(&m->rng, 3) == 0;
        a->position.sequence = b->position.sequence = sequence;
        if (is_transaction) {
            BUF_PUT_LIT(&m->expected, "*1\r\n$5\r\nMULTI\r\n");
            write_one(m, a, REPL_PHASE_BEFORE);
        }
        write_one(m, b, REPL_PHASE_COMMAND);
        if (is_transaction)
            BUF_PUT_LIT(&m->expected, "*1\r\n$4\r\nEXEC\r\n");
    }
    for (unsigned i = first; i < first + size; i++)
        repl_log_end_group(&m->logs[i]);
}

static void run_steps(struct model *m) {
    for (int64_t time_ns = 10; time_ns <= 10 * STEPS; time_ns += 10) {
        unsigned shard = (unsigned)rng_below(&m->rng, m->shard_count);
        repl_log_observe(&m->logs[shard], time_ns);
        repl_log_next_request(&m->logs[shard]);
        write_one(m, &m->logs[shard], REPL_PHASE_COMMAND);
        /* This group was stamped before that write, but arrives after it. */
        if (rng_below(&m->rng, 2) == 0)
            run_group(m, shard, 1 + (unsigned)rng_below(&m->rng, m->shard_count - shard), time_ns - 5);
    }
}

static bool merge(struct model *m, struct buf *stream) {
    struct repl_backlog backlog = {
        .has_db = true, .start = 65000, .end = 65000}; /* crosses a block boundary */
    for (unsigned i = 0; i < m->shard_count; i++)
        repl_log_seal(&m->logs[i], keep_segment, &m->segments[i]);
    while (m->delayed_count != 0) {
        const struct delayed *d = &m->delayed[--m->delayed_count];
        for (unsigned i = 0; i < m->shard_count; i++)
            must(m->segments[i] != d->reservation->segment);
        struct repl_target outer = repl_log_enter(&m->logs[0], d->reservation, d->phase);
        put(&m->logs[0], d->number);
        repl_log_leave(&m->logs[0], outer);
        repl_log_close(d->reservation);
    }
    bool ok = repl_merge(&backlog, m->segments, m->shard_count);
    while (backlog.start < backlog.end)
        repl_backlog_trim(&backlog,
                          backlog.start + (int64_t)repl_backlog_read(&backlog, backlog.start,
                                                                     1 + rng_below(&m->rng, 900), stream));
    repl_backlog_clear(&backlog);
    for (unsigned i = 0; i < m->shard_count; i++)
        repl_log_free_segment(m->segments[i]);
    return ok;
}

static void model_init(struct model *m, unsigned seed, unsigned shard_count) {
    *m = (struct model){.shard_count = shard_count};
    rng_init(&m->rng, seed);
    for (unsigned i = 0; i < shard_count; i++)
        m->logs[i].is_on = true;
}

Test(repl_merge, the_stream_is_the_serial_order) {
    for (unsigned seed = 0; seed < 1000; seed++) {
        struct model m;
        struct buf stream = {0};
        model_init(&m, seed, 1 + seed % SHARDS);
        run_steps(&m);
        cr_assert(merge(&m, &stream) && bytes_equal(buf_bytes(&stream), buf_bytes(&m.expected)), "seed %u",
                  seed);
        buf_deinit(&stream);
        buf_deinit(&m.expected);
    }
}

Test(repl_merge, groups_in_contradictory_order_are_reported) {
    struct model m;
    struct buf stream = {0};
    model_init(&m, 1, 2);
    for (unsigned i = 0; i < 4; i++) {
        repl_log_begin_group(&m.logs[i / 2], i == 0 || i == 3 ? 1 : 2, 2);
        repl_log_end_group(&m.logs[i / 2]);
    }
    cr_assert(!merge(&m, &stream));
}
