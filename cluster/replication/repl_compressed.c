/* repl_compressed.c: buffers a compressed stream, which may expand thousands of times, and decodes it on demand.
 *
 * A frame has its checksum at its end, so damaged commands may have been applied by the time the damage shows. That
 * counts as a failed command, and a full sync follows.
 *
 * The decoder takes a few MiB beside maxmemory, and up to 128 MiB at zstd's highest level.
 *
 * Valkey compresses full syncs and commands, and Redis only commands. With repl-compression zstd, a replica also
 * accepts LZ4, and `yes` means lz4. */
#include "cluster/replication/repl_compressed.h"

#include "core/base/budget.h"

enum { COMPRESSED_KEEP_BYTES = 1 << 20, COMPRESSED_PIECE_BYTES = 16 << 10, COMPRESSED_STEP_WORK = 64 };

/* Decides at the first byte. A plain stream begins with a RESP array. */
static bool is_input_compressed(struct repl_compressed *c, struct bytes data) {
    if (c->state == REPL_COMPRESSED_MAYBE && data.len != 0)
        c->state = data.ptr[0] == '*' ? REPL_COMPRESSED_NO : REPL_COMPRESSED_YES;
    return c->state == REPL_COMPRESSED_YES;
}

void repl_compressed_begin(struct repl_compressed *c, struct repl_stream *stream) {
    struct bytes unread = repl_stream_unread(stream);
    *c = (struct repl_compressed){.decompressor.content = RDB_CONTENT_COMMANDS,
                                  .state = REPL_COMPRESSED_MAYBE};
    if (!is_input_compressed(c, unread))
        return;
    buf_put_bytes(&c->input, unread);
    repl_stream_skip(stream, unread.len);
}

void repl_compressed_deinit(struct repl_compressed *c) {
    rdb_decompress_deinit(&c->decompressor);
    buf_deinit(&c->input);
    *c = (struct repl_compressed){0};
}

void repl_compressed_feed(struct repl_compressed *c, struct repl_stream *stream, struct bytes data) {
    if (!is_input_compressed(c, data)) {
        repl_stream_feed(stream, data);
        return;
    }
    if (c->used > c->input.len / 2) { /* moving the rest more often would take quadratic time */
        buf_consume(&c->input, c->used);
        c->used = 0;
        if (c->input.len == 0)
            buf_clear(&c->input, COMPRESSED_KEEP_BYTES);
    }
    buf_put_bytes(&c->input, data);
}

void repl_compressed_run(struct repl_compressed *c, struct repl_stream *stream, struct budget *budget) {
    char piece[COMPRESSED_PIECE_BYTES];
    for (bool may_continue = true; may_continue && repl_compressed_has_work(c);) {
        struct bytes rest = bytes_of(c->input.ptr + c->used, repl_compressed_bytes(c));
        size_t len = rdb_decompress_step(&c->decompressor, &rest, piece, sizeof piece);
        size_t used = repl_compressed_bytes(c) - rest.len;
        c->used += used;
        c->has_unverified_output = (c->has_unverified_output || len != 0) && !c->decompressor.is_complete;
        if (len != 0)
            repl_stream_feed(stream, bytes_of(piece, len));
        may_continue = budget_spend(budget, (int64_t)(used + len) + COMPRESSED_STEP_WORK);
    }
    stream->is_corrupt |= c->decompressor.why[0] != '\0';
}
