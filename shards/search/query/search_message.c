/* search_message.c: packs and parses subqueries and responses. A range of slots is a u32, with the first slot in its
 * low half and the last in its high half. */
#include "shards/search/query/search_message.h"

#include "cluster/view/cluster_view.h"

/* Raise it with any change to these messages, or to what rows, statistics and data types export. */
enum { FORMAT_VERSION = 2 };

/* A response without redirects lists no keys. This text in their place means is_flushed. */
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

void search_message_put_redirect(struct buf *out, const struct search_redirect *redirect) {
    pack_put_text(out, redirect->node_id);
    pack_put_text(out, redirect->ranges);
    pack_put_u8(out, redirect->is_asking);
}

bool search_message_take_redirect(struct pack_reader *reader, struct search_redirect *redirect_out) {
    *redirect_out = (struct search_redirect){0};
    if (reader->rest.len == 0)
        return false;
    redirect_out->node_id = pack_take_text(reader);
    redirect_out->ranges = take_ranges(reader);
    redirect_out->is_asking = pack_take_u8(reader) != 0;
    return pack_require(reader, redirect_out->node_id.len == CLUSTER_VIEW_ID_CHARS);
}

void search_message_put_subquery(struct buf *out, const struct search_subquery *subquery) {
    pack_put_u8(out, FORMAT_VERSION);
    pack_put_text(out, subquery->assignment.ranges);
    pack_put_u8(out, subquery->assignment.is_asking);
    pack_put_text(out, subquery->assignment.skipped);
    pack_put_text(out, subquery->user);
    pack_put_text(out, subquery->patterns);
    pack_put_u64(out, subquery->limits.search_rows_max);
    pack_put_u64(out, subquery->limits.aggregate_rows_max);
    pack_put_u64(out, subquery->limits.bytes_max);
    pack_put_u64(out, (uint64_t)subquery->limits.timeout_ms);
    pack_put_u8(out, (uint8_t)subquery->limits.default_dialect);
    pack_put_u8(out, (uint8_t)subquery->limits.default_scorer);
    pack_put_u64(out, subquery->limits.affix_bytes_min);
    pack_put_text(out, subquery->statistics);
}

bool search_message_parse_subquery(struct bytes message, struct search_subquery *subquery_out) {
    struct pack_reader reader = {.rest = message};
    struct search_limits *limits = &subquery_out->limits;
    pack_require(&reader, pack_take_u8(&reader) == FORMAT_VERSION);
    subquery_out->assignment.ranges = take_ranges(&reader);
    subquery_out->assignment.is_asking = pack_take_u8(&reader) != 0;
    subquery_out->assignment.skipped = pack_take_text(&reader);
    subquery_out->user = pack_take_text(&reader);
    subquery_out->patterns = pack_take_text(&reader);
    limits->search_rows_max = pack_take_u64(&reader);
    limits->aggregate_rows_max = pack_take_u64(&reader);
    limits->bytes_max = pack_take_u64(&reader);
    limits->timeout_ms = (int64_t)pack_take_up_to(&reader, INT64_MAX);
    limits->default_dialect = pack_take_u8(&reader);
    limits->default_scorer = pack_take_u8(&reader);
    limits->affix_bytes_min = pack_take_u64(&reader);
    subquery_out->statistics = pack_take_text(&reader);
    return pack_require(&reader, reader.rest.len == 0 && limits->default_dialect - 1 < DIALECT_MAX &&
                                     search_scorer_at(limits->default_scorer) != NULL);
}

void search_message_put_response(struct buf *out, const struct search_response *response) {
    pack_put_u64(out, response->fingerprint);
    pack_put_u64(out, (uint64_t)response->spent_ns);
    pack_put_text(out, response->redirects);
    pack_put_text(out,
                  response->is_flushed && response->redirects.len == 0 ? FLUSHED_MARK : response->listed);
    pack_put_u8(out, response->is_statistics);
    buf_put_bytes(out, response->result);
}

static bool are_redirects_within(struct bytes redirects, struct bytes asked) {
    struct slot_set left = {0};
    struct pack_reader reader = {.rest = redirects}, ranges = {.rest = asked};
    unsigned first, last;
    while (search_message_take_range(&ranges, &first, &last))
        slot_set_add_range(&left, first, last);
    for (struct search_redirect redirect; search_message_take_redirect(&reader, &redirect);)
        for (ranges.rest = redirect.ranges; search_message_take_range(&ranges, &first, &last);)
            for (unsigned slot = first; slot <= last && pack_require(&reader, slot_set_has(&left, slot));
                 slot++)
                slot_set_remove(&left, slot);
    return !reader.has_failed;
}

bool search_message_parse_response(struct bytes message, struct bytes asked,
                                   struct search_response *response_out) {
    struct pack_reader reader = {.rest = message};
    response_out->fingerprint = pack_take_u64(&reader);
    response_out->spent_ns = (int64_t)pack_take_up_to(&reader, INT64_MAX / 2);
    response_out->redirects = pack_take_text(&reader);
    response_out->listed = pack_take_text(&reader);
    response_out->is_statistics = pack_take_u8(&reader) != 0;
    response_out->is_flushed =
        response_out->redirects.len == 0 && bytes_equal(response_out->listed, FLUSHED_MARK);
    response_out->result = reader.rest;
    return !reader.has_failed &&
           (response_out->redirects.len == 0 || are_redirects_within(response_out->redirects, asked));
}
