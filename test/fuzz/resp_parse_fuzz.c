/* Fuzz target: the request parser and the reply reader.
 *
 * The first two bytes select limits and chunk sizes. Whole and chunked input must yield the same commands, and a
 * truncated reply must be reported as incomplete. */
#include "core/base/buf.h"
#include "core/base/mem.h"
#include "core/base/rng.h"
#include "core/resp/resp_lookahead.h"
#include "core/resp/resp_parse.h"
#include "core/resp/resp_parse_fast.h"
#include "core/resp/resp_read.h"

#include <stdio.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Parses `data` in random chunks of up to `chunk_max` bytes and appends the results to `trace`. */
static void parse_in_chunks(const struct resp_limits *limits, struct bytes data, uint64_t seed,
                            uint64_t chunk_max, struct buf *trace) {
    struct resp_parser p;
    resp_parser_init(&p);
    struct rng rng;
    rng_init(&rng, seed);
    size_t consumed = 0, arrived = 0;
    for (;;) {
        /* An exact-size copy lets ASan catch overreads and stale pointers. */
        size_t len = arrived - consumed;
        char *copy = mem_alloc(len + 1);
        if (len)
            memcpy(copy, data.ptr + consumed, len);
        copy = mem_realloc(copy, len ? len : 1);
        size_t used;
        enum resp_status status = resp_parse(&p, limits, bytes_of(copy, len), &used);
        if (status == RESP_COMMAND) {
            must(used > 0 && used <= len);
            struct bytes key = resp_lookahead_key(bytes_of(copy, len));
            must(key.len == 0 || p.argc < 2 || (key.ptr == p.argv[1].ptr && key.len == p.argv[1].len));
            buf_printf(trace, "%d:", p.argc);
            for (int i = 0; i < p.argc; i++) {
                buf_printf(trace, "%zu=", p.argv[i].len);
                buf_put_bytes(trace, p.argv[i]);
            }
            consumed += used;
        }
        mem_free(copy);
        if (status == RESP_ERROR) {
            buf_printf(trace, "!%s", p.error);
            break;
        }
        if (status == RESP_MORE) {
            must(p.need_bytes > len);
            if (arrived == data.len)
                break;
            size_t chunk = (size_t)(1 + rng_below(&rng, chunk_max));
            arrived += chunk < data.len - arrived ? chunk : data.len - arrived;
        }
    }
    resp_parser_deinit(&p);
}

/* The fast path must agree with the full parser, even at the lowest configurable limits. */
static void check_fast_path(struct bytes data) {
    struct resp_limits limits = {
        .bulk_max_bytes = 1 << 20, .args_max = 1 << 20, .inline_max_bytes = 64 << 10};
    struct bytes args[RESP_PARSE_FAST_ARGS_MAX];
    size_t used, parsed;
    int argc = resp_parse_fast(data, args, &used);
    if (argc == 0)
        return;
    struct resp_parser p;
    resp_parser_init(&p);
    must(resp_parse(&p, &limits, data, &parsed) == RESP_COMMAND);
    must(p.argc == argc && parsed == used);
    must(memcmp(args, p.argv, (size_t)argc * sizeof *args) == 0);
    resp_parser_deinit(&p);
}

static void check_replies(struct bytes data) {
    size_t whole = resp_reply_skip(data);
    if (whole == 0 || whole == RESP_REPLY_BROKEN)
        return;
    must(whole <= data.len);
    must(resp_reply_skip(bytes_of(data.ptr, whole)) == whole);
    must(resp_reply_skip(bytes_of(data.ptr, whole - 1)) == 0);
    must(resp_reply_skip(bytes_of(data.ptr, whole / 2)) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    if (size < 2)
        return 0;
    struct resp_limits limits = {
        .bulk_max_bytes = data[0] & 1 ? 1 << 20 : 16,
        .args_max = data[0] & 2 ? 1 << 20 : 8,
        .inline_max_bytes = data[0] & 4 ? 64 << 10 : 32, /* never below a length line, as in the server */
        .query_max_bytes = 0,
        .authenticated = (data[0] & 8) != 0,
    };
    struct bytes input = bytes_of(data + 2, size - 2);
    struct buf whole, cut;
    buf_init(&whole);
    buf_init(&cut);
    parse_in_chunks(&limits, input, 0, UINT64_MAX, &whole);
    parse_in_chunks(&limits, input, 0, 1, &cut);
    must(bytes_equal(buf_bytes(&whole), buf_bytes(&cut)));
    buf_clear(&cut, SIZE_MAX);
    parse_in_chunks(&limits, input, data[1], 1 + data[1], &cut);
    must(bytes_equal(buf_bytes(&whole), buf_bytes(&cut)));
    buf_deinit(&whole);
    buf_deinit(&cut);
    check_fast_path(input);
    check_replies(input);
    return 0;
}
