/* Fuzz target: the subqueries and responses that nodes exchange for a query, and the terms and reports about
 * definitions.
 *
 * An input is refused, or can be packed again to a message of the same length. An accepted response redirects no slot
 * twice, and none that was not asked about. */
#include "shards/search/definitions/definitions_wire.h"
#include "shards/search/query/search_message.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { ASKED_FIRST = 63, ASKED_LAST = 8192 };

static void check_redirects(struct bytes redirects) {
    struct slot_set seen = {0};
    struct pack_reader reader = {.rest = redirects};
    for (struct search_redirect redirect; search_message_take_redirect(&reader, &redirect);) {
        struct pack_reader ranges = {.rest = redirect.ranges};
        for (unsigned first, last; search_message_take_range(&ranges, &first, &last);) {
            must(first >= ASKED_FIRST && last <= ASKED_LAST);
            must(slot_set_next(&seen, first) > last);
            for (unsigned slot = first; slot <= last; slot++)
                slot_set_add(&seen, slot);
        }
    }
    must(!reader.has_failed);
}

static void check_definitions(struct bytes message) {
    struct buf reply = {0}, copy = {0};
    struct resp_out out = {.buf = &copy, .proto = 2};
    struct definitions_terms terms;
    struct definitions_report report;
    struct bytes payload;
    (void)definitions_read_report(message, &report, &payload);
    resp_bulk(&(struct resp_out){.buf = &reply, .proto = 2}, message);
    if (definitions_read_terms(message, &terms))
        definitions_put_terms(&out, &terms);
    else if (definitions_read_report(buf_bytes(&reply), &report, &payload))
        definitions_put_report(&out, &report, payload);
    must(copy.len == 0 || bytes_equal(buf_bytes(&copy), buf_bytes(&reply)));
    buf_deinit(&reply);
    buf_deinit(&copy);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct bytes message = bytes_of((const char *)data, size);
    struct buf asked = {0}, copy = {0};
    struct search_subquery subquery;
    struct search_response response;
    if (search_message_parse_subquery(message, &subquery)) {
        search_message_put_subquery(&copy, &subquery);
        must(copy.len == size);
        copy.len = 0;
    }
    search_message_put_range(&asked, ASKED_FIRST, ASKED_LAST);
    if (search_message_parse_response(message, buf_bytes(&asked), &response)) {
        search_message_put_response(&copy, &response);
        must(copy.len == size);
        check_redirects(response.redirects);
    }
    check_definitions(message);
    buf_deinit(&asked);
    buf_deinit(&copy);
    return 0;
}
