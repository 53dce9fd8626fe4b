/* search_message.c: packs and parses inquiries and answers. A range of slots is a u32, with the first slot in its
 * low half and the last in its high half. */
#include "shards/search/query/search_message.h"

#include "cluster/view/cluster_view.h"

/* Raise it with any change to these messages, or to what rows, statistics and data types export. */
enum { FORMAT_VERSION = 2 };

/* An answer without referrals lists no keys. This text in their place means is_flushed; version 0.2.0 ignores it. */
#define FLUSHED_MARK BYTES_LIT("flushed")

enum { DIALECT_MAX = 4 };

void search_message_put_range(struct buf *ranges, unsigned first, unsigned last) {
    pack_put_u32(ranges, first | last << 16);
}

bool search_message_take_range(struct pack_reader *ranges, unsigned *first_out, unsigned *last_out) {
    bool has_more = ranges->rest.len != 0;
    uint32_t range = has_more ? pack_take_u32(ranges) : 0;
    *first_out = range & UINT16_MAX;
    *last_out = range >> 16;
    return has_more && pack_require(ranges, *first_out <= *last_out && *last_out < KEYHASH_SLOT_COUNT);
}

/* Reads a text of at least one range. */
static struct bytes take_ranges(struct pack_reader *reader) {
    struct bytes text = pack_take_text(reader);
    struct pack_reader ranges = {.rest = text};
    for (unsigned first, last, end = 0; search_message_take_range(&ranges, &first, &last); end = last + 1)
        pack_require(&ranges, first >= end);
    pack_require(reader, text.len != 0 && !ranges.has_failed);
    return text;
}

void search_message_put_referral(struct buf *out, const struct search_referral *referral) {
    pack_put_text(out, referral->node_id);
    pack_put_text(out, referral->ranges);
    pack_put_u8(out, referral->is_asking);
}

bool search_message_take_referral(struct pack_reader *reader, struct search_referral *referral_out) {
    *referral_out = (struct search_referral){0};
    if (reader->rest.len == 0)
        return false;
    referral_out->node_id = pack_take_text(reader);
    referral_out->ranges = take_ranges(reader);
    referral_out->is_asking = pack_take_u8(reader) != 0;
    return pack_require(reader, referral_out->node_id.len == CLUSTER_VIEW_ID_CHARS);
}

void search_message_put_inquiry(struct buf *out, const struct search_inquiry *inquiry) {
    pack_put_u8(out, FORMAT_VERSION);
    pack_put_text(out, inquiry->assignment.ranges);
    pack_put_u8(out, inquiry->assignment.is_asking);
    pack_put_text(out, inquiry->assignment.skipped);
    pack_put_text(out, inquiry->user);
    pack_put_text(out, inquiry->patterns);
    pack_put_u64(out, inquiry->limits.search_rows_max);
    pack_put_u64(out, inquiry->limits.aggregate_rows_max);
    pack_put_u64(out, inquiry->limits.bytes_max);
    pack_put_u64(out, (uint64_t)inquiry->limits.timeout_ms);
    pack_put_u8(out, (uint8_t)inquiry->limits.default_dialect);
    pack_put_u8(out, (uint8_t)inquiry->limits.default_scorer);
    pack_put_u64(out, inquiry->limits.affix_bytes_min);
    pack_put_text(out, inquiry->statistics);
}

bool search_message_parse_inquiry(struct bytes message, struct search_inquiry *inquiry_out) {
    struct pack_reader reader = {.rest = message};
    struct search_limits *limits = &inquiry_out->limits;
    pack_require(&reader, pack_take_u8(&reader) == FORMAT_VERSION);
    inquiry_out->assignment.ranges = take_ranges(&reader);
    inquiry_out->assignment.is_asking = pack_take_u8(&reader) != 0;
    inquiry_out->assignment.skipped = pack_take_text(&reader);
    inquiry_out->user = pack_take_text(&reader);
    inquiry_out->patterns = pack_take_text(&reader);
    limits->search_rows_max = pack_take_u64(&reader);
    limits->aggregate_rows_max = pack_take_u64(&reader);
    limits->bytes_max = pack_take_u64(&reader);
    limits->timeout_ms = (int64_t)pack_take_up_to(&reader, INT64_MAX);
    limits->default_dialect = pack_take_u8(&reader);
    limits->default_scorer = pack_take_u8(&reader);
    limits->affix_bytes_min = pack_take_u64(&reader);
    inquiry_out->statistics = pack_take_text(&reader);
    return pack_require(&reader, reader.rest.len == 0 && limits->default_dialect - 1 < DIALECT_MAX &&
                                     search_scorer_at(limits->default_scorer) != NULL);
}

void search_message_put_answer(struct buf *out, const struct search_answer *answer) {
    pack_put_u64(out, answer->fingerprint);
    pack_put_u64(out, (uint64_t)answer->spent_ns);
    pack_put_text(out, answer->referrals);
    pack_put_text(out, answer->is_flushed && answer->referrals.len == 0 ? FLUSHED_MARK : answer->listed);
    pack_put_u8(out, answer->is_statistics);
    buf_put_bytes(out, answer->result);
}

static bool are_referrals_within(struct bytes referrals, struct bytes asked) {
    struct slot_set left = {0};
    struct pack_reader reader = {.rest = referrals}, ranges = {.rest = asked};
    unsigned first, last;
    while (search_message_take_range(&ranges, &first, &last))
        slot_set_add_range(&left, first, last);
    for (struct search_referral referral; search_message_take_referral(&reader, &referral);)
        for (ranges.rest = referral.ranges; search_message_take_range(&ranges, &first, &last);)
            for (unsigned slot = first; slot <= last && pack_require(&reader, slot_set_has(&left, slot));
                 slot++)
                slot_set_remove(&left, slot);
    return !reader.has_failed;
}

bool search_message_parse_answer(struct bytes message, struct bytes asked, struct search_answer *answer_out) {
    struct pack_reader reader = {.rest = message};
    answer_out->fingerprint = pack_take_u64(&reader);
    answer_out->spent_ns = (int64_t)pack_take_up_to(&reader, INT64_MAX / 2);
    answer_out->referrals = pack_take_text(&reader);
    answer_out->listed = pack_take_text(&reader);
    answer_out->is_statistics = pack_take_u8(&reader) != 0;
    answer_out->is_flushed = answer_out->referrals.len == 0 && bytes_equal(answer_out->listed, FLUSHED_MARK);
    answer_out->result = reader.rest;
    return !reader.has_failed &&
           (answer_out->referrals.len == 0 || are_referrals_within(answer_out->referrals, asked));
}
