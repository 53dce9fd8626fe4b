/* The FIFO of output blocks. */
#include "net/out_queue.h"

#include <criterion/criterion.h>
#include <stdio.h>

Test(out_queue, blocks_come_out_whole_and_in_order) {
    struct out_queue queue = {0};
    unsigned pushed = 0, popped = 0;
    size_t bytes = 0;
    for (unsigned round = 0; round < 200; round++) {
        for (unsigned i = 0; i < 1 + round % 13; i++, pushed++) {
            struct buf block;
            buf_init(&block);
            buf_printf(&block, "block %u", pushed);
            bytes += block.len;
            out_queue_push(&queue, &block);
            cr_assert_eq(block.len, 0);
            cr_assert_null(block.ptr);
        }
        for (unsigned i = 0; i < 1 + round % 7 && popped < pushed; i++, popped++) {
            char expected[32];
            struct buf block = out_queue_pop(&queue);
            snprintf(expected, sizeof expected, "block %u", popped);
            cr_assert(bytes_equal(buf_bytes(&block), bytes_cstr(expected)), "%u", popped);
            bytes -= block.len;
            buf_deinit(&block);
        }
        cr_assert_eq(queue.count, pushed - popped);
        cr_assert_eq(queue.bytes, bytes);
    }
    cr_assert_gt(queue.count, 0);
    out_queue_deinit(&queue); /* frees the rest */
    cr_assert_eq(queue.bytes, 0);
}

Test(out_queue, an_empty_queue_has_no_memory) {
    struct out_queue queue = {0};
    struct buf block;
    buf_init(&block);
    buf_put(&block, "x", 1);
    out_queue_push(&queue, &block);
    cr_assert_not_null(queue.ring);
    block = out_queue_pop(&queue);
    cr_expect_null(queue.ring);
    buf_deinit(&block);
    out_queue_deinit(&queue);
}

Test(out_queue, references_are_sent_in_place_and_released) {
    struct blob *blob = blob_new_copy(BYTES_LIT("0123456789"));
    for (size_t step = 1; step < 40; step++) {
        struct out_queue queue = {0};
        struct buf block = {0}, sent = {0};
        for (size_t i = 0; i < 4; i++) {
            buf_put_ref(&block, blob, bytes_of(blob->data + i, 5));
            BUF_PUT_LIT(&block, "ab");
            if (i % 2)
                out_queue_push(&queue, &block);
        }
        while (queue.count != 0) {
            struct iovec pieces[3];
            size_t count = COUNT_OF(pieces);
            size_t bytes = out_queue_peek(&queue, pieces, &count, step);
            cr_assert(sent.len != 0 || pieces[0].iov_base == blob->data);
            for (size_t i = 0; i < count; i++)
                buf_put(&sent, pieces[i].iov_base, pieces[i].iov_len);
            out_queue_consume(&queue, bytes);
            cr_assert_eq(queue.bytes + sent.len, 28);
            cr_assert_eq(blob_is_shared(blob), sent.len < 26);
        }
        cr_assert(bytes_equal(buf_bytes(&sent), BYTES_LIT("01234ab12345ab23456ab34567ab")));
        buf_deinit(&sent);
    }
    blob_release(blob);
}

/* The steps end inside the text, inside a reference, and at both ends of one. */
Test(out_queue, a_large_block_is_freed_as_it_is_sent) {
    enum { TEXT_BYTES = 990, REF_BYTES = 10, REF_COUNT = 1000 };
    static const size_t steps[] = {990, 995, 1000, 70000, 70990, 70995, 999999};
    struct blob *blob = blob_new_copy(BYTES_LIT("0123456789"));
    for (size_t s = 0; s < COUNT_OF(steps); s++) {
        struct out_queue queue = {0};
        struct buf block = {0}, expected = {0};
        for (size_t i = 0; i < REF_COUNT; i++) {
            buf_printf(&block, "%*zu", TEXT_BYTES, i);
            buf_put_ref(&block, blob, bytes_of(blob->data, REF_BYTES));
            buf_printf(&expected, "%*zu0123456789", TEXT_BYTES, i);
        }
        buf_put_char(&block, '\n');
        buf_put_char(&expected, '\n');
        out_queue_push(&queue, &block);
        for (size_t at = 0; at < expected.len;) {
            struct iovec pieces[2 * REF_COUNT + 1];
            size_t count = COUNT_OF(pieces);
            size_t bytes = out_queue_peek(&queue, pieces, &count, steps[s]);
            for (size_t i = 0; i < count; at += pieces[i++].iov_len)
                cr_assert_eq(memcmp(pieces[i].iov_base, expected.ptr + at, pieces[i].iov_len), 0);
            out_queue_consume(&queue, bytes);
            cr_assert_eq(queue.bytes, expected.len - at);
            cr_assert_leq(out_queue_shared_bytes(&queue), queue.bytes / 100 + 2 * REF_BYTES);
            cr_assert_leq(out_queue_charged_bytes(&queue), 2 * queue.bytes + 100000);
        }
        cr_assert_not(blob_is_shared(blob));
        buf_deinit(&expected);
    }
    blob_release(blob);
}

Test(out_queue, a_large_blob_is_freed_as_it_is_sent_unless_it_is_shared) {
    struct buf expected = {0};
    for (unsigned i = 0; i < 100000; i++)
        buf_printf(&expected, "%10u", i);
    for (int is_shared = 0; is_shared < 2; is_shared++) {
        struct out_queue queue = {0};
        struct buf block = {0};
        buf_put_bytes(&block, buf_bytes(&expected));
        buf_move_to_blob(&block, 0);
        struct blob *shared = is_shared ? blob_retain(block.refs->items[0].blob) : NULL;
        out_queue_push(&queue, &block);
        for (size_t at = 0; at < expected.len;) {
            struct iovec piece;
            size_t count = 1, bytes = out_queue_peek(&queue, &piece, &count, 30000);
            cr_assert_eq(memcmp(piece.iov_base, expected.ptr + at, bytes), 0);
            cr_assert(!is_shared || at == expected.len - 1 || piece.iov_base == shared->data + at);
            out_queue_consume(&queue, bytes);
            at += bytes;
            cr_assert_eq(queue.bytes, expected.len - at);
            cr_assert(is_shared || out_queue_charged_bytes(&queue) <= 3 * queue.bytes + 100000);
        }
        blob_release(shared);
    }
    buf_deinit(&expected);
}
