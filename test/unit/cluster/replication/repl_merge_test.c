/* repl_merge_test.c: a seeded simulation of the shards' logs; the merged stream must be the serial order. */
#include "cluster/replication/repl_merge.h"

#include "cluster/replication/repl_backlog.h"
#include "cluster/replication/repl_log.h"
#include "core/base/rng.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>
#include <stdio.h>

enum { SHARDS = 16, STEPS = 40, GROUP_REQUESTS = 6 };

/* Commands that will be written into a reservation after the log has been sealed. */
struct delayed {
    struct repl_log *log;
    struct repl_chunk *reservation;
    enum repl_phase phase;
    unsigned number;
};

struct model {
    struct rng rng;
    struct repl_log logs[SHARDS];
    uint64_t stamp;
    struct delayed delayed[STEPS * GROUP_REQUESTS * 2];
    unsigned delayed_count, shard_count, number;
    struct buf expected;
};

static void put(struct repl_log *log, unsigned number) {
    char text[16];
    struct bytes arg = bytes_of(text, (size_t)snprintf(text, sizeof text, "%06u", number));
    repl_log_put(log, 0, REPL_LEVEL_REDIS_7, 1, &arg);
}

static void write_one(struct model *m, struct repl_log *log, enum repl_phase phase) {
    buf_printf(&m->expected, "*1\r\n$6\r\n%06u\r\n", ++m->number);
    if (phase != REPL_PHASE_COMMAND || rng_below(&m->rng, 4) == 0)
        m->delayed[m->delayed_count++] =
            (struct delayed){log, repl_log_reserve(log, false, 0), phase, m->number};
    else
        put(log, m->number);
}

/* A pipeline over the shards first .. first + size - 1, with transactions in it. */
static void run_group(struct model *m, unsigned first, unsigned size, int64_t time_ns) {
    m->stamp++;
    for (unsigned i = first; i < first + size; i++) {
        repl_log_observe(&m->logs[i], m->stamp, time_ns);
        repl_log_begin_group(&m->logs[i], size, 0);
    }
    for (uint32_t sequence = 1; sequence <= GROUP_REQUESTS; sequence++) {
        struct repl_log *a = &m->logs[first + rng_below(&m->rng, size)];
        struct repl_log *b = &m->logs[first + rng_below(&m->rng, size)];
        bool is_transaction = rng_below(&m->rng, 3) == 0;
        a->record.sequence = b->record.sequence = sequence;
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
        repl_log_observe(&m->logs[shard], m->stamp, time_ns);
        repl_log_next_request(&m->logs[shard]);
        write_one(m, &m->logs[shard], REPL_PHASE_COMMAND);
        /* This group was stamped before that write, but arrives after it. */
        if (rng_below(&m->rng, 2) == 0)
            run_group(m, shard, 1 + (unsigned)rng_below(&m->rng, m->shard_count - shard), time_ns - 5);
    }
}

/* Gives the records of each shard, and returns their summary. */
static struct repl_summary take_round(struct model *m, struct buf *parts) {
    struct repl_summary sum = {0};
    for (unsigned i = 0; i < m->shard_count; i++)
        repl_log_seal(&m->logs[i], m);
    while (m->delayed_count != 0) {
        const struct delayed *d = &m->delayed[--m->delayed_count];
        (void)repl_log_take_records(d->log, false);
        cr_assert_null(repl_log_take_batch(d->log));
        struct repl_target outer = repl_log_enter(&m->logs[0], d->reservation, d->phase);
        put(&m->logs[0], d->number);
        repl_log_leave(&m->logs[0], outer);
        repl_log_close(d->log, d->reservation);
    }
    for (unsigned i = 0; i < m->shard_count; i++) {
        (void)repl_log_take_records(&m->logs[i], false);
        struct repl_log_batch *batch = repl_log_take_batch(&m->logs[i]);
        repl_summary_add(&sum, &batch->summary);
        parts[i] = batch->head.records;
        buf_init(&batch->head.records);
        repl_log_free_batch(batch);
    }
    return sum;
}

/* Runs a round through a backlog, merged at once or held. Returns the stream's excess over the serial order. */
static size_t check_round(unsigned seed, bool is_held) {
    struct repl_backlog backlog = {
        .has_db = true, .start = 65000, .end = 65000}; /* crosses a block boundary */
    struct model m = {.shard_count = 1 + seed % SHARDS};
    struct buf stream = {0}, parts[SHARDS];
    rng_init(&m.rng, seed);
    for (unsigned i = 0; i < m.shard_count; i++) {
        repl_log_init(&m.logs[i]);
        m.logs[i].is_on = true;
    }
    run_steps(&m);
    struct repl_summary sum = take_round(&m, parts);
    struct repl_round_records round = {parts, m.shard_count, sum.levels};
    struct repl_extent estimate = repl_merge_estimate(&sum, 0);
    if (is_held)
        repl_backlog_hold(&backlog, round, &estimate);
    else
        cr_assert_leq(repl_backlog_merge(&backlog, round).bytes, estimate.bytes);
    while (backlog.start < backlog.end) {
        size_t bytes = repl_backlog_read(&backlog, backlog.start, 1 + rng_below(&m.rng, 900), &stream);
        cr_assert(repl_backlog_is_compatible(&backlog, backlog.start, REPL_LEVEL_REDIS_7), "seed %u", seed);
        repl_backlog_trim(&backlog, backlog.start + (int64_t)bytes);
    }
    cr_assert(stream.len >= m.expected.len && memcmp(stream.ptr, m.expected.ptr, m.expected.len) == 0,
              "seed %u", seed);
    size_t excess = stream.len - m.expected.len;
    cr_assert(excess == 0 || memcmp(stream.ptr + m.expected.len, "*2\r\n$4\r\nping\r\n", 14) == 0);
    repl_backlog_clear(&backlog);
    buf_deinit(&stream);
    buf_deinit(&m.expected);
    return excess;
}

Test(repl_merge, the_stream_is_the_serial_order) {
    for (unsigned seed = 0; seed < test_rounds(1000); seed++)
        cr_assert_eq(check_round(seed, false), 0);
}

Test(repl_merge, a_held_round_gives_the_same_stream_and_then_pings) {
    for (unsigned seed = 0; seed < 300; seed++)
        cr_assert_gt(check_round(seed, true), 0);
}

Test(repl_merge, padding_can_have_any_length_from_40) {
    for (int64_t bytes = 1; bytes < 11000; bytes++) {
        struct buf stream = {0};
        bool fits = repl_merge_into(repl_sink_of_buf(&stream), NULL, 0, &(struct repl_extent){bytes, 0, 0});
        cr_assert_eq(fits, bytes >= 40);
        cr_assert_eq(stream.len, fits ? (size_t)bytes : 0);
        buf_deinit(&stream);
    }
}
