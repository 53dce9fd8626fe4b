/* Fuzz target: what another node sends for a label query of time series.
 *
 * The first HEADER_BYTES of an input choose the query, and the rest is the message. It is refused, or gives a valid
 * reply. An accepted message can be exported again, and that export is accepted. */
#include "core/resp/resp_read.h"
#include "core/types/timeseries/cmd_ts_report.h"
#include "core/types/timeseries/ts_exchange.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { HEADER_BYTES = 4, EMPTY_VALUES_MAX = 1000 };
enum { IS_REVERSE = 1, HAS_LABELS = 2, HAS_GROUPS = 4, HAS_EMPTY = 8, HAS_COUNT = 16, IS_RESP3 = 32 };

/* The header has the kind, the flags, the aggregator and the duration of a bucket, which is 0 for raw samples. */
static struct ts_lookup_request request_of(const uint8_t *header) {
    static const uint8_t aggregators[] = {TS_SUM, TS_TWA, TS_FIRST, TS_LAST};
    unsigned flags = header[1];
    struct ts_lookup_request request = {.kind = header[0] % (TS_LOOKUP_RANGES + 1),
                                        .has_all_labels = flags & HAS_LABELS,
                                        .group_name = BYTES_LIT("g")};
    if (request.kind != TS_LOOKUP_RANGES)
        return request;
    request.reducer = flags & HAS_GROUPS ? TS_SUM : TS_AGGREGATOR_NONE;
    request.query = (struct ts_query){.to = INT64_MAX,
                                      .count_max = flags & HAS_COUNT ? 3 : UINT64_MAX,
                                      .is_reverse = flags & IS_REVERSE,
                                      .has_empty = (flags & HAS_EMPTY) && header[3] != 0,
                                      .aggregator_count = header[3] != 0,
                                      .aggregators = {aggregators[header[2] % COUNT_OF(aggregators)]},
                                      .buckets.duration = header[3]};
    return request;
}

/* Takes the message. Returns false if it is refused. */
static bool receive(const struct ts_lookup_request *request, struct buf *message,
                    struct ts_exchange *exchange_out) {
    struct ts_lookup *lookup = ts_lookup_new(request, 1);
    ts_exchange_init(exchange_out, request, lookup);
    ts_lookup_free(lookup);
    ts_exchange_add(exchange_out, message);
    while (!ts_exchange_import_step(exchange_out, BUDGET_FIXED(1)))
        continue;
    return exchange_out->error == NULL;
}

static void check_reply(const struct ts_lookup_request *request, struct ts_matches *matches, uint8_t proto) {
    struct cmd_ts_report *report = cmd_ts_report_new(request, matches, EMPTY_VALUES_MAX);
    struct buf reply = {0}, why = {0};
    struct resp_out out;
    resp_out_init(&out, &reply, proto);
    while (!cmd_ts_report_step(report, &out, BUDGET_FIXED(1), &why))
        continue;
    must(why.len != 0 || resp_reply_skip(buf_bytes(&reply)) == reply.len);
    cmd_ts_report_free(report);
    buf_deinit(&reply);
    buf_deinit(&why);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    if (size < HEADER_BYTES)
        return 0;
    struct ts_lookup_request request = request_of(data);
    struct ts_exchange first, second = {0};
    struct buf message = {0};
    buf_put(&message, data + HEADER_BYTES, size - HEADER_BYTES);
    if (receive(&request, &message, &first)) {
        while (!ts_exchange_export_step(&first, &message, BUDGET_FIXED(1)))
            continue;
        must(receive(&request, &message, &second));
        check_reply(&request, &second.matches, data[1] & IS_RESP3 ? 3 : 2);
    }
    ts_exchange_deinit(&first);
    ts_exchange_deinit(&second);
    return 0;
}
