/* repl_descriptor.c: writes and validates REPLCONF ROUND.
 *
 * The two databases are those selected in the standard stream before and after the round, or -1 if unknown. A
 * descriptor that lists no stream says that the streams have all writes after this offset. */
#include "cluster/replication/repl_descriptor.h"

#include "core/base/num.h"
#include "core/resp/resp_write.h"

enum { FIXED_ARGS = 5 };

/* Far more than a round can hold, and small enough for any sum. */
static const int64_t BYTES_MAX = (int64_t)1 << 40;

void repl_descriptor_put(struct buf *to, const struct repl_descriptor *descriptor) {
    struct resp_out out = resp_command(to, FIXED_ARGS + 2 * (size_t)descriptor->count, "REPLCONF");
    resp_bulk_cstr(&out, "ROUND");
    resp_bulk_int(&out, descriptor->extent.bytes);
    resp_bulk_int(&out, descriptor->extent.db_before);
    resp_bulk_int(&out, descriptor->extent.db_after);
    for (unsigned i = 0; i < descriptor->count; i++) {
        resp_bulk_int(&out, descriptor->parts[i].stream);
        resp_bulk_int(&out, (int64_t)descriptor->parts[i].bytes);
    }
}

bool repl_descriptor_matches(int argc, const struct bytes *argv) {
    return argc > 1 && bytes_is_word(argv[0], "replconf") && bytes_is_word(argv[1], "round");
}

bool repl_descriptor_parse(int argc, const struct bytes *argv, unsigned stream_count,
                           struct repl_descriptor *descriptor_out) {
    int64_t bytes, before, after, stream;
    if (argc < FIXED_ARGS || (argc - FIXED_ARGS) % 2 != 0 || (argc - FIXED_ARGS) / 2 > SHARDS_MAX ||
        !num_parse_range(argv[2], 0, BYTES_MAX - 1, &bytes) ||
        !num_parse_range(argv[3], REPL_DB_UNKNOWN, INT32_MAX - 1, &before) ||
        !num_parse_range(argv[4], REPL_DB_UNKNOWN, INT32_MAX - 1, &after))
        return false;
    descriptor_out->extent = (struct repl_extent){bytes, (int)before, (int)after};
    descriptor_out->count = 0;
    for (int i = FIXED_ARGS; i < argc; i += 2) {
        if (!num_parse_range(argv[i], 0, (int64_t)stream_count - 1, &stream) ||
            !num_parse_range(argv[i + 1], 1, BYTES_MAX - 1, &bytes))
            return false;
        descriptor_out->parts[descriptor_out->count++] =
            (struct repl_descriptor_part){(unsigned)stream, (size_t)bytes};
    }
    return true;
}
