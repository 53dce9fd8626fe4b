/* fanout_merge.c: merges part replies according to the merge column of commands.def.
 *
 * The server produced them, so they are valid RESP. They are split with resp_reply_skip and copied without decoding. */
#include "shards/request/inflight/fanout_merge.h"

#include "core/resp/resp_read.h"
#include "shards/request/inflight/fanout_clock.h"

/* The number in a ":n" or "*n" header, and the bytes of that header line. */
static int64_t merge_number(struct bytes reply, size_t *header_bytes_out) {
    const char *end = memchr(reply.ptr, '\r', reply.len);
    must(end != NULL && reply.len > 1);
    int64_t value = 0;
    bool is_number = num_parse_int(bytes_of(reply.ptr + 1, (size_t)(end - reply.ptr) - 1), &value);
    must(is_number);
    *header_bytes_out = (size_t)(end - reply.ptr) + 2;
    return value;
}

static struct fanout_expiring expiring_of(const struct fanout_part *part) {
    return (struct fanout_expiring){part->text.ptr + part->text.len, part->expiring_count};
}

static void merge_sum(const struct fanout *f, int64_t now_ms, struct resp_out *out) {
    int64_t sum = 0;
    size_t header;
    for (unsigned i = 0; i < f->part_count; i++) {
        sum += merge_number(f->parts[i].text, &header);
        sum -= fanout_clock_expired_count(expiring_of(&f->parts[i]), now_ms);
    }
    resp_int(out, sum);
}

/* Copies the elements of a part's array, except for expired keys. */
static void merge_elements(const struct fanout_part *part, int64_t now_ms, struct resp_out *out) {
    size_t at;
    int64_t count = merge_number(part->text, &at);
    if (LIKELY(part->expiring_count == 0)) {
        resp_raw(out, bytes_of(part->text.ptr + at, part->text.len - at));
        return;
    }
    for (uint32_t nth = 0; nth < count; nth++) {
        struct bytes rest = bytes_of(part->text.ptr + at, part->text.len - at);
        size_t len = resp_reply_skip(rest);
        must(len != 0 && len != RESP_REPLY_BROKEN);
        if (!fanout_clock_is_expired(expiring_of(part), nth, now_ms))
            resp_raw(out, bytes_of(rest.ptr, len));
        at += len;
    }
}

static void merge_concat(const struct fanout *f, int64_t now_ms, struct resp_out *out) {
    int64_t count = 0;
    size_t header;
    for (unsigned i = 0; i < f->part_count; i++) {
        count += merge_number(f->parts[i].text, &header);
        count -= fanout_clock_expired_count(expiring_of(&f->parts[i]), now_ms);
    }
    resp_array(out, (size_t)count);
    for (unsigned i = 0; i < f->part_count; i++)
        merge_elements(&f->parts[i], now_ms, out);
}

/* The text length of the element at the front of `rest`. A referenced string has only its header and CR LF there. */
static size_t merge_element_len(const struct fanout_part *part, struct bytes rest) {
    if (UNLIKELY(part->copy != NULL) && rest.ptr[0] == RESP_BULK) {
        size_t header;
        if (merge_number(rest, &header) > 0 &&
            buf_span_size(fanout_part_span(part, bytes_of(rest.ptr + header, 1))) > 1)
            return header + 2;
    }
    return resp_reply_skip(rest);
}

/* One element per key: the n-th element of the command is the next one of the part that holds the n-th key. */
static void merge_keys(struct fanout *f, int64_t now_ms, struct resp_out *out) {
    resp_array(out, (size_t)f->key_count);
    struct fanout_part *parts = f->parts;
    struct buf *buf = out->buf;
    for (const uint16_t *index = f->key_part, *end = index + f->key_count; index != end; index++) {
        struct fanout_part *part = &parts[*index];
        struct bytes element = part->text;
        uint32_t nth = part->merged_keys++;
        if (nth == 0) {
            size_t header = sizeof "*1\r\n" - 1;
            while (element.ptr[header - 1] != '\n')
                header++;
            element = bytes_of(element.ptr + header, element.len - header);
        }
        /* A part's last element need not be parsed. With many shards, it is usually the only one. */
        if (nth + 1 != part->key_count) {
            size_t len = merge_element_len(part, element);
            must(len != 0 && len != RESP_REPLY_BROKEN);
            part->text = bytes_of(element.ptr + len, element.len - len);
            element.len = len;
        }
        if (part->expiring_count != 0 && fanout_clock_is_expired(expiring_of(part), nth, now_ms))
            resp_null(out);
        else
            buf_put_span(buf, fanout_part_span(part, element));
    }
}

/* RANDOMKEY: each part answered [number of its keys, a random one or null]; choose by weight. */
static void merge_random(const struct fanout *f, struct resp_out *out, struct rng *rng) {
    uint64_t total = 0;
    for (unsigned i = 0; i < f->part_count; i++) {
        struct bytes reply = f->parts[i].text;
        size_t header;
        must(reply.len > 4);
        total += (uint64_t)merge_number(bytes_of(reply.ptr + 4, reply.len - 4), &header);
    }
    if (total == 0) {
        resp_null(out);
        return;
    }
    uint64_t pick = rng_below(rng, total);
    for (unsigned i = 0; i < f->part_count; i++) {
        struct bytes reply = f->parts[i].text;
        size_t header;
        uint64_t keys = (uint64_t)merge_number(bytes_of(reply.ptr + 4, reply.len - 4), &header);
        if (pick < keys) {
            resp_raw(out, bytes_of(reply.ptr + 4 + header, reply.len - 4 - header));
            return;
        }
        pick -= keys;
    }
    must(false);
}

/* SCAN: each part answered [count left, cursor, keys] (cmd_scan.h). */
int64_t fanout_merge_count_left(const struct fanout_part *part) {
    size_t header;
    if (part->text.len < 4 || memcmp(part->text.ptr, "*3\r\n", 4) != 0)
        return 0;
    return merge_number(bytes_of(part->text.ptr + 4, part->text.len - 4), &header);
}

/* SCAN and RM: the reply has the cursor of the last part, and the keys of all parts or their number. */
static void merge_cursor(struct fanout *f, int64_t now_ms, struct resp_out *out) {
    int64_t cursor = 0;
    for (unsigned i = 0; i < f->part_count; i++) {
        struct bytes *text = &f->parts[i].text;
        for (int line = 0; line < 3; line++) { /* the array header, the count and the cursor */
            size_t header;
            cursor = merge_number(*text, &header);
            *text = bytes_of(text->ptr + header, text->len - header);
        }
    }
    resp_array(out, 2);
    resp_bulk_int(out, cursor);
    if (f->parts[0].text.ptr[0] == ':')
        merge_sum(f, now_ms, out);
    else
        merge_concat(f, now_ms, out);
}

bool fanout_merge_gaps(const struct fanout *f, struct resp_out *out) {
    const struct fanout_part *end = f->parts + f->part_count;
    bool has_gap = false;
    for (const struct fanout_part *part = f->parts; f->has_copies && part < end; part++)
        has_gap |= buf_span_has_gap(fanout_part_span(part, part->text));
    if (LIKELY(!has_gap))
        return false;
    size_t bytes = 0;
    for (const struct fanout_part *part = f->parts; part < end; part++)
        bytes += buf_span_size(fanout_part_span(part, part->text));
    buf_replace_with_gap(out->buf, out->buf->len, bytes);
    return true;
}

void fanout_merge(struct fanout *f, struct resp_out *out, struct rng *rng) {
    if (fanout_merge_gaps(f, out))
        return;
    int64_t now_ms = f->now_ms;
    for (unsigned i = 0; UNLIKELY(f->has_error) && i < f->part_count; i++) {
        struct bytes text = f->parts[i].text;
        if (resp_reply_is_error(text)) {
            resp_error(out, bytes_of(text.ptr + 1, text.len - 3)); /* this also counts the error */
            return;
        }
    }
    switch (f->command->merge) {
    case MERGE_OK: resp_raw(out, f->parts[0].text); return;
    case MERGE_SUM: merge_sum(f, now_ms, out); return;
    case MERGE_KEYS: merge_keys(f, now_ms, out); return;
    case MERGE_CONCAT: merge_concat(f, now_ms, out); return;
    case MERGE_RANDOM: merge_random(f, out, rng); return;
    case MERGE_CURSOR: merge_cursor(f, now_ms, out); return;
    case MERGE_NONE: break;
    }
    must(false); /* not a command of several parts */
}
