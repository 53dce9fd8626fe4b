/* Reply ordering: random opens, fills and commits, compared with an array model. */
#include "net/reply_order.h"

#include "core/base/rng.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

enum { MODEL_ENTRIES = 4000, MODEL_OPEN_MAX = 300 };

struct model_entry {
    bool is_filled;
    bool is_muted;
    uint32_t commits;
};

static struct model_entry model[MODEL_ENTRIES];

static struct bytes model_text(uint64_t number, char *scratch) {
    int len = snprintf(scratch, 64, "<%llu>", (unsigned long long)number);
    return bytes_of(scratch, number % 7 == 0 ? 0 : (size_t)len);
}

/* Appends the ready replies and returns the first position that is not ready. */
static uint64_t model_release(uint64_t head, uint64_t next, struct buf *out) {
    char scratch[64];
    for (; head < next && model[head].is_filled && model[head].commits == 0; head++)
        if (!model[head].is_muted)
            buf_put_bytes(out, model_text(head, scratch));
    return head;
}

Test(reply_order, replies_are_released_in_request_order) {
    uint64_t seed = test_seed();
    struct reply_order ro;
    struct buf out;
    struct buf expected;
    struct rng rng;
    uint64_t head = 0;
    uint64_t next = 0;
    cr_log_info("BASALT_SEED=%llu", (unsigned long long)seed);
    rng_init(&rng, seed);
    reply_order_init(&ro);
    buf_init(&out);
    buf_init(&expected);
    while (head < MODEL_ENTRIES) {
        char scratch[64];
        size_t before = out.len;
        if (next < MODEL_ENTRIES && next - head < MODEL_OPEN_MAX && rng_below(&rng, 2) == 0) {
            model[next] = (struct model_entry){.is_muted = rng_below(&rng, 10) == 0};
            cr_assert_eq(reply_order_open(&ro, model[next].is_muted), next, "seed %llu",
                         (unsigned long long)seed);
            next++;
        } else if (head < next) {
            uint64_t n = head + rng_below(&rng, next - head);
            struct model_entry *entry = &model[n];
            bool grew = false;
            if (!entry->is_filled) {
                entry->is_filled = true;
                entry->commits = rng_below(&rng, 4) == 0 ? (uint32_t)rng_below(&rng, 3) : 0;
                grew = reply_order_fill(&ro, n, buf_span_plain(model_text(n, scratch)), entry->commits, &out);
            } else if (entry->commits > 0) {
                entry->commits--;
                reply_order_commit(&ro, n);
                grew = reply_order_release(&ro, &out);
            }
            head = model_release(head, next, &expected);
            cr_assert(!grew || out.len > before, "seed %llu", (unsigned long long)seed);
            cr_assert(grew || out.len == before, "seed %llu", (unsigned long long)seed);
        }
        cr_assert(bytes_equal(buf_bytes(&out), buf_bytes(&expected)), "seed %llu", (unsigned long long)seed);
        cr_assert_eq(reply_order_outstanding(&ro), next - head, "seed %llu", (unsigned long long)seed);
        if (head == next) {
            cr_assert(reply_order_is_idle(&ro));
            cr_assert_eq(ro.stored_bytes, 0);
            if (rng_below(&rng, 4) == 0)
                reply_order_trim(&ro);
        }
    }
    reply_order_deinit(&ro);
    buf_deinit(&out);
    buf_deinit(&expected);
}

Test(reply_order, trimming_preserves_position_numbers) {
    struct reply_order ro;
    struct buf out;
    reply_order_init(&ro);
    buf_init(&out);
    for (uint64_t n = 0; n < 100; n++) {
        cr_assert_eq(reply_order_open(&ro, false), n);
        cr_assert(reply_order_fill(&ro, n, buf_span_plain(BYTES_LIT("x")), 0, &out));
        reply_order_trim(&ro);
        cr_assert_null(ro.ring);
    }
    cr_assert_eq(out.len, 100);
    reply_order_deinit(&ro);
    buf_deinit(&out);
}

static void expect_out(struct buf *out, const char *text) {
    cr_expect(bytes_equal(buf_bytes(out), bytes_cstr(text)), "%.*s instead of %s", (int)out->len, out->ptr,
              text);
    out->len = 0;
}

Test(reply_order, pushes_follow_earlier_replies) {
    struct reply_order ro;
    struct buf out;
    reply_order_init(&ro);
    buf_init(&out);
    cr_expect(reply_order_push(&ro, buf_span_plain(BYTES_LIT("a")), false, &out));
    expect_out(&out, "a");
    uint64_t first = reply_order_open(&ro, false);
    uint64_t muted = reply_order_open(&ro, true);
    cr_expect(!reply_order_push(&ro, buf_span_plain(BYTES_LIT("b")), false, &out));
    cr_expect(!reply_order_push(&ro, buf_span_plain(BYTES_LIT("c")), false, &out));
    cr_expect_eq(reply_order_outstanding(&ro), 3); /* both in one position */
    uint64_t last = reply_order_open(&ro, false);
    cr_expect(!reply_order_push(&ro, buf_span_plain(BYTES_LIT("d")), false, &out));
    reply_order_fill(&ro, muted, buf_span_plain(BYTES_LIT("never seen")), 0, &out);
    expect_out(&out, "");
    cr_expect(reply_order_fill(&ro, first, buf_span_plain(BYTES_LIT("1")), 0, &out));
    expect_out(&out, "1bc");
    cr_expect(reply_order_fill(&ro, last, buf_span_plain(BYTES_LIT("3")), 0, &out));
    expect_out(&out, "3d");
    cr_expect(reply_order_is_idle(&ro));
    cr_expect_eq(ro.stored_bytes, 0);
    buf_deinit(&out);
    reply_order_deinit(&ro);
}

Test(reply_order, pushes_overtake_a_blocked_command) {
    struct reply_order ro;
    struct buf out;
    reply_order_init(&ro);
    buf_init(&out);
    uint64_t older = reply_order_open(&ro, false);
    uint64_t waits = reply_order_open(&ro, false);
    reply_order_push(&ro, buf_span_plain(BYTES_LIT("a")), false, &out);
    cr_expect(!reply_order_mark_blocked(&ro, waits, &out));
    cr_expect_eq(reply_order_outstanding(&ro), 2);
    cr_expect(!reply_order_push(&ro, buf_span_plain(BYTES_LIT("b")), true, &out));
    expect_out(&out, "");
    cr_expect(reply_order_fill(&ro, older, buf_span_plain(BYTES_LIT("1")), 0, &out));
    expect_out(&out, "1ab");
    cr_expect(reply_order_push(&ro, buf_span_plain(BYTES_LIT("c")), true, &out));
    expect_out(&out, "c");
    cr_expect(reply_order_fill(&ro, waits, buf_span_plain(BYTES_LIT("2")), 0, &out));
    expect_out(&out, "2");
    cr_expect_eq(ro.stored_bytes, 0);
    buf_deinit(&out);
    reply_order_deinit(&ro);
}

struct scene {
    struct reply_order ro;
    struct buf out;
};

static struct buf_span text(const char *word) {
    return buf_span_plain(bytes_cstr(word));
}

static void scene_begin(struct scene *s, unsigned command_count) {
    *s = (struct scene){0};
    for (unsigned i = 0; i < command_count; i++)
        (void)reply_order_open(&s->ro, false);
}

static void scene_end(struct scene *s, const char *expected) {
    cr_expect(bytes_equal(buf_bytes(&s->out), bytes_cstr(expected)), "%.*s", (int)s->out.len, s->out.ptr);
    cr_expect(reply_order_is_idle(&s->ro));
    cr_expect_eq(s->ro.stored_bytes, 0);
    reply_order_deinit(&s->ro);
    buf_deinit(&s->out);
}

Test(reply_order, a_push_follows_the_reply_of_the_command_that_caused_it) {
    struct scene s;
    scene_begin(&s, 3);
    cr_assert(reply_order_push_after(&s.ro, 1, text("b")));
    cr_assert(reply_order_push_after(&s.ro, 0, text("a")));
    reply_order_fill(&s.ro, 2, text("2"), 0, &s.out);
    reply_order_fill(&s.ro, 1, text("1"), 1, &s.out);
    cr_assert(reply_order_push_after(&s.ro, 1, text("c")));
    reply_order_replace(&s.ro, 1, 1, 1, BYTES_LIT("E"));
    reply_order_fill_batched(&s.ro, 0, BYTES_LIT("0"), &s.out);
    cr_assert_not(reply_order_push_after(&s.ro, 0, text("x")), "that reply has left");
    reply_order_commit(&s.ro, 1);
    reply_order_release(&s.ro, &s.out);
    scene_end(&s, "0aEbc2");
}

Test(reply_order, an_own_push_overtakes_others_only_up_to_a_fence) {
    struct scene s;
    scene_begin(&s, 2);
    reply_order_push(&s.ro, text("i"), false, &s.out);
    cr_assert(reply_order_push_after(&s.ro, 0, text("a")));
    reply_order_push(&s.ro, text("p"), false, &s.out);
    reply_order_fence(&s.ro);
    cr_assert_not(reply_order_push_after(&s.ro, 0, text("b")));
    reply_order_fill(&s.ro, 0, text("0"), 0, &s.out);
    reply_order_fill(&s.ro, 1, text("1"), 0, &s.out);
    scene_end(&s, "0a1ip");
}

Test(reply_order, all_pushes_overtake_a_command_that_blocks) {
    struct scene s;
    scene_begin(&s, 1);
    cr_assert(reply_order_push_after(&s.ro, 0, text("a")));
    reply_order_push(&s.ro, text("p"), false, &s.out);
    cr_assert(reply_order_mark_blocked(&s.ro, 0, &s.out));
    reply_order_fill(&s.ro, 0, text("0"), 0, &s.out);
    scene_end(&s, "ap0");
}

Test(reply_order, a_command_may_block_before_its_position_is_open) {
    struct scene s;
    scene_begin(&s, 1);
    reply_order_push(&s.ro, text("p"), false, &s.out);
    cr_assert_not(reply_order_mark_blocked(&s.ro, s.ro.next, &s.out));
    reply_order_fill(&s.ro, reply_order_open(&s.ro, false), text("1"), 0, &s.out);
    reply_order_fill(&s.ro, 0, text("0"), 0, &s.out);
    scene_end(&s, "0p1");
}
