/* The trailer of a part's reply, and the expiration checks that use it. */
#include "core/exec/part_clock.h"
#include "shards/request/inflight/fanout_clock.h"

#include "core/base/mem.h"
#include "core/value/entry.h"

#include <criterion/criterion.h>

enum { NOW_MS = 1000000 };

static void note(struct exec_part *part, int64_t expire_ms) {
    struct entry *e = entry_new_str(BYTES_LIT("k"), BYTES_LIT("v"), expire_ms);
    part_clock_list_key(part, e);
    entry_free(e);
}

static struct fanout_expiring expiring_of(const struct buf *reply) {
    struct fanout_clock clock = fanout_clock_read(buf_bytes(reply));
    return (struct fanout_expiring){reply->ptr + clock.text_bytes, clock.expiring_count};
}

Test(fanout_clock, a_part_without_ttls_has_an_empty_trailer) {
    struct exec_part part = {.now_ms = NOW_MS};
    struct buf reply;
    buf_init(&reply);
    BUF_PUT_LIT(&reply, "*1\r\n$1\r\nv\r\n");
    note(&part, ENTRY_NO_EXPIRE);
    note(&part, ENTRY_NO_EXPIRE);
    fanout_clock_append(&part, 7, &reply);
    struct fanout_clock clock = fanout_clock_read(buf_bytes(&reply));
    struct bytes text = bytes_of(reply.ptr, clock.text_bytes);
    cr_assert(bytes_equal(text, BYTES_LIT("*1\r\n$1\r\nv\r\n")));
    cr_assert_eq(clock.now_ms, NOW_MS);
    cr_assert_eq(clock.expiring_count, 0);
    cr_assert_eq(fanout_clock_expired_count(expiring_of(&reply), INT64_MAX), 0);
    cr_assert_eq(clock.ticks, 7);
    buf_deinit(&reply);
}

Test(fanout_clock, expiration_depends_on_key_index_and_the_given_clock) {
    struct exec_part part = {.now_ms = NOW_MS};
    struct buf reply;
    buf_init(&reply);
    BUF_PUT_LIT(&reply, ":4\r\n");
    note(&part, NOW_MS + 1);      /* 0 */
    note(&part, ENTRY_NO_EXPIRE); /* 1: no TTL */
    note(&part, NOW_MS + 3);      /* 2 */
    note(&part, ENTRY_NO_EXPIRE); /* 3 */
    note(&part, NOW_MS + 2);      /* 4 */
    fanout_clock_append(&part, 7, &reply);
    static const struct {
        int64_t at_ms;
        uint32_t gone;
        bool is_gone[6];
    } table[] = {
        {NOW_MS, 0, {false, false, false, false, false, false}},
        {NOW_MS + 1, 1, {true, false, false, false, false, false}},
        {NOW_MS + 2, 2, {true, false, false, false, true, false}},
        {NOW_MS + 3, 3, {true, false, true, false, true, false}},
    };
    for (size_t i = 0; i < COUNT_OF(table); i++) {
        cr_assert_eq(fanout_clock_expired_count(expiring_of(&reply), table[i].at_ms), table[i].gone);
        for (uint32_t nth = 0; nth < 6; nth++)
            cr_assert_eq(fanout_clock_is_expired(expiring_of(&reply), nth, table[i].at_ms),
                         table[i].is_gone[nth], "row %zu key %u", i, nth);
    }
    buf_deinit(&reply);
}

/* Another part may wait for a script for any length of time. */
Test(fanout_clock, a_distant_expiry_is_recorded) {
    struct exec_part part = {.now_ms = NOW_MS};
    struct buf reply = {0};
    note(&part, INT64_C(1000) * NOW_MS);
    fanout_clock_append(&part, 7, &reply);
    cr_assert(fanout_clock_is_expired(expiring_of(&reply), 0, INT64_C(1000) * NOW_MS));
    buf_deinit(&reply);
}
