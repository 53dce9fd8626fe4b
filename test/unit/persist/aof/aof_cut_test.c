/* aof_cut_test.c: compares the cut with a brute-force search over small random histories. */
#include "persist/aof/aof_cut.h"

#include "core/base/rng.h"
#include "test/unit/persist/aof/segment_fixture.h"
#include "test/unit/seed.h"

enum { SHARDS = 3, EVENTS_MAX = 14, FRAMES_MAX = EVENTS_MAX + 1 };

enum event_kind { EVENT_PLAIN, EVENT_PART, EVENT_MARKER };

/* One frame of a segment as the model sees it. */
struct model_frame {
    enum event_kind kind;
    unsigned event; /* position in the serial order; shared by the parts of a transaction */
    uint64_t epoch;
    struct shard_set participants;
};

struct model {
    bool is_always;
    unsigned shard_count;
    struct model_frame frames[SHARDS][FRAMES_MAX];
    unsigned count[SHARDS];
    unsigned valid[SHARDS]; /* frames that survived on the disk */
};

/* Generates a random serial order of events and distributes it to the shards. */
static struct model model_new(struct rng *rng) {
    struct model m = {.is_always = rng_below(rng, 2) != 0,
                      .shard_count = 1 + (unsigned)rng_below(rng, SHARDS)};
    unsigned events = (unsigned)rng_below(rng, EVENTS_MAX);
    uint64_t epoch = 0;
    for (unsigned i = 0; i < events; i++) {
        struct model_frame f = {.kind = (enum event_kind)rng_below(rng, 3), .event = i};
        if (f.kind == EVENT_MARKER)
            f.epoch = ++epoch;
        uint64_t who = 1 + rng_below(rng, (1u << m.shard_count) - 1);
        if (f.kind == EVENT_PLAIN)
            who = (uint64_t)1 << rng_below(rng, m.shard_count);
        if (f.kind == EVENT_MARKER)
            who = (1u << m.shard_count) - 1;
        f.participants.words[0] = who;
        for (unsigned k = 0; k < m.shard_count; k++)
            if (who >> k & 1)
                m.frames[k][m.count[k]++] = f;
    }
    for (unsigned k = 0; k < m.shard_count; k++)
        m.valid[k] = (unsigned)rng_below(rng, m.count[k] + 1);
    return m;
}

static bool model_has(const struct model *m, unsigned k, unsigned kept, unsigned event) {
    for (unsigned i = 0; i < kept; i++)
        if (m->frames[k][i].event == event)
            return true;
    return false;
}

/* True if every kept transaction is complete. */
static bool model_is_consistent(const struct model *m, const unsigned *kept) {
    for (unsigned k = 0; k < m->shard_count; k++)
        for (unsigned i = 0; i < kept[k]; i++)
            for (unsigned q = 0; q < m->shard_count && m->frames[k][i].kind == EVENT_PART; q++)
                if (shard_set_has(&m->frames[k][i].participants, q) &&
                    !model_has(m, q, kept[q], m->frames[k][i].event))
                    return false;
    return true;
}

/* Under always: finds the greatest consistent vector of prefixes by exhaustive search. */
static void model_cut_always(const struct model *m, unsigned *best) {
    unsigned kept[SHARDS] = {0};
    unsigned best_sum = 0;
    memset(best, 0, SHARDS * sizeof *best);
    for (kept[0] = 0; kept[0] <= m->valid[0]; kept[0]++)
        for (kept[1] = 0; kept[1] <= m->valid[1]; kept[1]++)
            for (kept[2] = 0; kept[2] <= m->valid[2]; kept[2]++) {
                unsigned sum = kept[0] + kept[1] + kept[2];
                if (sum > best_sum && model_is_consistent(m, kept)) {
                    best_sum = sum;
                    memcpy(best, kept, sizeof kept);
                }
            }
}

/* Under everysec: keeps everything up to the last common marker, or everything if there is one shard. */
static void model_cut_everysec(const struct model *m, unsigned *best) {
    uint64_t common = UINT64_MAX;
    if (m->shard_count == 1) {
        best[0] = m->valid[0];
        return;
    }
    for (unsigned k = 0; k < m->shard_count; k++) {
        uint64_t last = 0;
        for (unsigned i = 0; i < m->valid[k]; i++)
            if (m->frames[k][i].kind == EVENT_MARKER)
                last = m->frames[k][i].epoch;
        common = last < common ? last : common;
    }
    for (unsigned k = 0; k < m->shard_count; k++) {
        best[k] = 0;
        for (unsigned i = 0; i < m->valid[k]; i++)
            if (m->frames[k][i].kind == EVENT_MARKER && m->frames[k][i].epoch <= common)
                best[k] = i + 1;
    }
}

/* The model's segments as files; *end[k] is where frame n ends. */
static void model_write(const struct model *m, const struct fixture *fixture,
                        size_t end[SHARDS][FRAMES_MAX + 1]) {
    for (unsigned k = 0; k < m->shard_count; k++) {
        struct buf text = {0};
        char path[8] = {'s', (char)('0' + k), '\0'};
        fixture_put_header(&text, 7 + k, k, m->shard_count);
        end[k][0] = text.len;
        for (unsigned i = 0; i < m->count[k]; i++) {
            const struct model_frame *f = &m->frames[k][i];
            struct segment_frame frame = {.kind = SEGMENT_EFFECTS, .seq = i + 1, .is_always = m->is_always};
            if (f->kind == EVENT_MARKER) {
                frame.kind = SEGMENT_MARKER;
                frame.epoch = f->epoch;
            } else if (f->kind == EVENT_PART) {
                frame.kind = SEGMENT_PART;
                frame.txn_id = (f->event + 1) << 8;
                frame.participants = f->participants;
            }
            segment_put_frame(&text, 7 + k, &frame,
                              f->kind == EVENT_PLAIN ? BYTES_LIT("*1\r\n$1\r\nx\r\n") : BYTES_NONE);
            end[k][i + 1] = text.len;
        }
        fixture_write(fixture, path, bytes_of(text.ptr, end[k][m->valid[k]]));
        buf_deinit(&text);
    }
}

static enum err cut_files(const struct fixture *fixture, unsigned count, struct aof_cut_tail *tails,
                          unsigned *bad, char *why, size_t why_size) {
    struct segment_reader readers[SHARDS];
    struct segment_scan scans[SHARDS] = {{0}};
    for (unsigned k = 0; k < count; k++) {
        char path[8] = {'s', (char)('0' + k), '\0'};
        cr_assert_eq(segment_reader_open(&readers[k], fixture->fs, path), ERR_OK);
        cr_assert_eq(segment_scan(&readers[k], &scans[k], why, why_size), ERR_OK, "%s", why);
    }
    enum err e = aof_cut(readers, scans, count, tails, bad, why, why_size);
    for (unsigned k = 0; k < count; k++) {
        segment_reader_close(&readers[k]);
        segment_scan_deinit(&scans[k]);
    }
    return e;
}

Test(aof_cut, is_the_greatest_consistent_cut, .timeout = 120) {
    struct rng rng;
    struct fixture fixture = fixture_new();
    for (uint64_t seed = 1; seed <= test_rounds(3000); seed++) {
        struct aof_cut_tail tails[SHARDS];
        size_t end[SHARDS][FRAMES_MAX + 1];
        unsigned best[SHARDS], bad;
        char why[512];
        rng_init(&rng, seed);
        struct model m = model_new(&rng);
        model_write(&m, &fixture, end);
        if (m.is_always)
            model_cut_always(&m, best);
        else
            model_cut_everysec(&m, best);
        cr_assert_eq(cut_files(&fixture, m.shard_count, tails, &bad, why, sizeof why), ERR_OK, "seed %zu: %s",
                     (size_t)seed, why);
        for (unsigned k = 0; k < m.shard_count; k++) {
            cr_assert(tails[k].seq == best[k] && tails[k].end == end[k][best[k]],
                      "seed %zu, segment %u: %zu frames kept, %u wanted", (size_t)seed, k,
                      (size_t)tails[k].seq, best[k]);
            aof_cut_tail_deinit(&tails[k]);
        }
    }
    io_sim_free(fixture.sim);
}

/* ---- tickets ---- */

enum { TICKET_WRITES = 24 };

/* Segments whose writes have one frame each, and the offset at which each frame ends. */
struct ticket_run {
    uint64_t ticket, durable_ticket;
    uint64_t named_ticket; /* a higher one that is durable; 0: none */
    struct buf texts[SHARDS];
    size_t ends[SHARDS][2 * TICKET_WRITES + 2];
    unsigned frames[SHARDS];
    unsigned second_marker[SHARDS]; /* its frame; 0: none */
    bool is_always;
};

static void run_put(struct ticket_run *run, unsigned k, struct segment_frame frame) {
    frame.seq = ++run->frames[k];
    frame.is_always = run->is_always;
    struct segment_place place = segment_put_frame(&run->texts[k], 7 + k, &frame, BYTES_NONE);
    struct segment_ticket ticket = {.number = run->ticket + 1,
                                    .durable = run->is_always ? run->durable_ticket : 0};
    if (run->named_ticket != 0)
        segment_ticket_add_durable(&ticket, run->named_ticket);
    if (frame.kind != SEGMENT_MARKER) {
        segment_add_ticket(&run->texts[k], place, &ticket);
        run->ticket++;
    }
    run->ends[k][frame.seq] = run->texts[k].len;
}

static void run_put_marker(struct ticket_run *run, unsigned k, uint64_t epoch) {
    run_put(run, k, (struct segment_frame){.kind = SEGMENT_MARKER, .epoch = epoch, .issued = run->ticket});
}

static void run_begin(struct ticket_run *run, bool is_always) {
    *run = (struct ticket_run){.ticket = 1, .durable_ticket = 1, .is_always = is_always};
    for (unsigned k = 0; k < SHARDS; k++) {
        fixture_put_header(&run->texts[k], 7 + k, k, SHARDS);
        run_put_marker(run, k, 1);
    }
}

/* Cuts files that have the first present[k] frames, and expects the first wanted[k] to be kept. */
static void run_check(struct ticket_run *run, const struct fixture *fixture, const unsigned *present,
                      const unsigned *wanted) {
    struct aof_cut_tail tails[SHARDS];
    unsigned bad;
    char why[512];
    for (unsigned k = 0; k < SHARDS; k++) {
        fixture_write(fixture, (char[]){'s', (char)('0' + k), '\0'},
                      bytes_of(run->texts[k].ptr, run->ends[k][present[k]]));
        buf_deinit(&run->texts[k]);
    }
    cr_assert_eq(cut_files(fixture, SHARDS, tails, &bad, why, sizeof why), ERR_OK, "%s", why);
    for (unsigned k = 0; k < SHARDS; k++) {
        bool ends_with_marker = tails[k].seq == run->second_marker[k]; /* which may be kept or not */
        cr_assert_eq(tails[k].seq - ends_with_marker, wanted[k], "segment %u", k);
        aof_cut_tail_deinit(&tails[k]);
    }
}

/* One client waits for each reply, and each segment is copied at a random moment. The shards append a second marker at
 * different times, but before any write that follows it. */
Test(aof_cut, a_copy_ends_before_the_first_missing_write) {
    struct fixture fixture = fixture_new();
    for (uint64_t seed = 1; seed <= test_rounds(500); seed++) {
        struct rng rng;
        struct ticket_run run;
        unsigned present[SHARDS], wanted[SHARDS];
        uint64_t copied_at[SHARDS];
        bool has_gap = false;
        rng_init(&rng, seed);
        run_begin(&run, seed % 2 == 0);
        uint64_t marker_at = rng_below(&rng, TICKET_WRITES);
        for (unsigned k = 0; k < SHARDS; k++) {
            copied_at[k] = TICKET_WRITES / 2 + rng_below(&rng, TICKET_WRITES / 2);
            present[k] = wanted[k] = 1;
        }
        for (unsigned now = 0; now < TICKET_WRITES; now++) {
            unsigned k = (unsigned)rng_below(&rng, SHARDS);
            if (now >= marker_at && run.second_marker[k] == 0) {
                run_put_marker(&run, k, 2);
                run.second_marker[k] = run.frames[k];
            }
            run_put(&run, k, (struct segment_frame){.kind = SEGMENT_EFFECTS});
            run.durable_ticket = run.ticket;
            has_gap |= now >= copied_at[k];
            present[k] = now < copied_at[k] ? run.frames[k] : present[k];
            wanted[k] = has_gap ? wanted[k] : run.frames[k];
        }
        run_check(&run, &fixture, present, wanted);
    }
    io_sim_free(fixture.sim);
}

Test(aof_cut, under_always_a_write_that_was_not_durable_takes_no_later_one_with_it) {
    struct fixture fixture = fixture_new();
    struct ticket_run run;
    unsigned present[SHARDS];
    run_begin(&run, true);
    run_put(&run, 0, (struct segment_frame){.kind = SEGMENT_EFFECTS});
    for (unsigned i = 0; i < 2 * (SHARDS - 1); i++) {
        unsigned k = 1 + i % (SHARDS - 1);
        run_put(&run, k, (struct segment_frame){.kind = SEGMENT_EFFECTS});
        run.named_ticket = run.ticket;
        present[k] = run.frames[k];
    }
    present[0] = 1;
    run_check(&run, &fixture, present, present);
    io_sim_free(fixture.sim);
}

/* Two segments of frames given by the test. */
static enum err cut_two(const struct segment_frame *a, size_t a_count, const struct segment_frame *b,
                        size_t b_count, uint64_t *kept, unsigned *bad, char *why, size_t why_size) {
    struct fixture fixture = fixture_new();
    const struct segment_frame *frames[2] = {a, b};
    size_t counts[2] = {a_count, b_count};
    struct aof_cut_tail tails[2];
    for (unsigned k = 0; k < 2; k++) {
        struct buf text = {0};
        char path[8] = {'s', (char)('0' + k), '\0'};
        fixture_put_header(&text, 7 + k, k, 2);
        for (size_t i = 0; i < counts[k]; i++)
            segment_put_frame(&text, 7 + k, &frames[k][i], BYTES_NONE);
        fixture_write(&fixture, path, buf_bytes(&text));
        buf_deinit(&text);
    }
    enum err e = cut_files(&fixture, 2, tails, bad, why, why_size);
    for (unsigned k = 0; k < 2; k++) {
        kept[k] = tails[k].seq;
        aof_cut_tail_deinit(&tails[k]);
    }
    io_sim_free(fixture.sim);
    return e;
}

Test(aof_cut, keeps_always_frames_after_the_marker_until_the_policy_changes) {
    static const struct segment_frame a[] = {
        {.kind = SEGMENT_MARKER, .seq = 1, .epoch = 1},
        {.kind = SEGMENT_EFFECTS, .is_always = true, .seq = 2},
        {.kind = SEGMENT_MARKER, .is_always = true, .seq = 3, .epoch = 2},
        {.kind = SEGMENT_EFFECTS, .seq = 4},
        {.kind = SEGMENT_EFFECTS, .is_always = true, .seq = 5},
    };
    static const struct segment_frame b[] = {{.kind = SEGMENT_MARKER, .seq = 1, .epoch = 1},
                                             {.kind = SEGMENT_EFFECTS, .seq = 2}};
    uint64_t kept[2];
    unsigned bad;
    char why[512];
    cr_assert_eq(cut_two(a, COUNT_OF(a), b, COUNT_OF(b), kept, &bad, why, sizeof why), ERR_OK);
    cr_assert(kept[0] == 3 && kept[1] == 1);
}

Test(aof_cut, the_last_common_epoch_may_be_older_than_every_last_one) {
    static const struct segment_frame a[] = {{.kind = SEGMENT_MARKER, .seq = 1, .epoch = 3},
                                             {.kind = SEGMENT_MARKER, .seq = 2, .epoch = 5}};
    static const struct segment_frame b[] = {{.kind = SEGMENT_MARKER, .seq = 1, .epoch = 3},
                                             {.kind = SEGMENT_MARKER, .seq = 2, .epoch = 4},
                                             {.kind = SEGMENT_MARKER, .seq = 3, .epoch = 6}};
    uint64_t kept[2];
    unsigned bad;
    char why[512];
    cr_assert_eq(cut_two(a, COUNT_OF(a), b, COUNT_OF(b), kept, &bad, why, sizeof why), ERR_OK);
    cr_assert(kept[0] == 1 && kept[1] == 1);
}

Test(aof_cut, reports_a_missing_durable_marker) {
    static const struct segment_frame a[] = {{.kind = SEGMENT_MARKER, .seq = 1, .epoch = 1},
                                             {.kind = SEGMENT_MARKER, .seq = 2, .epoch = 2, .settled = 1}};
    uint64_t kept[2];
    unsigned bad;
    char why[512] = "";
    cr_assert_eq(cut_two(a, COUNT_OF(a), NULL, 0, kept, &bad, why, sizeof why), ERR_TRUNCATED);
    cr_assert_eq(bad, 1);
    cr_assert(kept[0] == 1 && kept[1] == 0);
    cr_assert(strstr(why, "marker 1 is missing") != NULL, "%s", why);
}

Test(aof_cut, reports_dropped_acknowledged_frames) {
    static const struct shard_set both = {{3}};
    const struct segment_frame a[] = {
        {.kind = SEGMENT_PART, .is_always = true, .seq = 1, .txn_id = 256, .participants = both},
        {.kind = SEGMENT_EFFECTS, .is_always = true, .seq = 2, .known = 1},
    };
    uint64_t kept[2];
    unsigned bad;
    char why[512] = "";
    cr_assert_eq(cut_two(a, COUNT_OF(a), NULL, 0, kept, &bad, why, sizeof why), ERR_TRUNCATED);
    cr_assert_eq(bad, 0);
    cr_assert(strstr(why, "acknowledged") != NULL, "%s", why);
}

Test(aof_cut, a_beginning_needs_all_parts_including_its_own) {
    static const struct segment_frame whole[] = {
        {.kind = SEGMENT_EFFECTS, .is_always = true, .seq = 1},
        {.kind = SEGMENT_BEGIN, .is_always = true, .seq = 2, .txn_id = 256, .participants = {{3}}},
        {.kind = SEGMENT_EFFECTS, .is_always = true, .seq = 3},
        {.kind = SEGMENT_PART, .is_always = true, .seq = 4, .txn_id = 256, .participants = {{3}}},
    };
    for (unsigned count = 1; count <= COUNT_OF(whole); count++) {
        uint64_t kept[2], wanted = count == COUNT_OF(whole) ? count : 1;
        unsigned bad;
        char why[512];
        cr_assert_eq(cut_two(whole, COUNT_OF(whole), whole, count, kept, &bad, why, sizeof why), ERR_OK);
        cr_assert(kept[0] == wanted && kept[1] == wanted);
    }
}
