/* decompress_fuzz.c: untrusted compressed data, as a file, a full sync and a replication stream. Each reader must end,
 * and what it accepts must expand to the same bytes however the input is split. */
#include "cluster/replication/repl_compressed.h"
#include "core/config/sections/config_struct.h"
#include "persist/rdb/rdb_compressed.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { OUTPUT_BYTES_MAX = 1 << 20 }; /* more counts as refused, to save time */

#define MARK "0123456789012345678901234567890123456789"

static enum err read_bytes(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out) {
    const struct bytes *file = ctx;
    must(offset <= file->len);
    *read_out = MIN_OF(len, file->len - offset);
    memcpy(to, file->ptr + offset, *read_out);
    return ERR_OK;
}

static bool expand_file(struct bytes data, size_t piece, struct buf *out) {
    struct rdb_compressed *c = rdb_compressed_new((struct rdb_source){read_bytes, &data});
    struct rdb_source source = rdb_compressed_source(c);
    for (size_t got = piece; got == piece && out->len <= OUTPUT_BYTES_MAX; out->len += got)
        (void)source.read(source.ctx, buf_room(out, piece), piece, out->len, &got);
    must(rdb_compressed_end(c, out->len) <= data.len);
    bool ok = rdb_compressed_error(c) == NULL;
    rdb_compressed_free(c);
    return ok;
}

static bool expand_sync(struct bytes data, size_t piece, struct buf *out) {
    struct repl_handshake h;
    struct buf wire = {0}, requests = {0};
    enum repl_event event = REPL_EVENT_MORE;
    struct config config = {0};
    repl_handshake_init(&h, &(struct repl_handshake_options){.config = &config}, &requests);
    h.accepts_compression = true;
    h.state = REPL_HANDSHAKE_HEADER;
    if (data.len % 2 && memmem(data.ptr, data.len, MARK, 10) == NULL)
        BUF_PUT_LIT(&wire, "$EOF:" MARK "\r\n");
    else
        buf_printf(&wire, "$%zu\r\n", data.len);
    buf_put_bytes(&wire, data);
    BUF_PUT_LIT(&wire, MARK);
    for (struct bytes rest = bytes_of(wire.ptr, 0);
         (event == REPL_EVENT_MORE || event == REPL_EVENT_PAYLOAD) && out->len <= OUTPUT_BYTES_MAX;) {
        size_t left = (size_t)(wire.ptr + wire.len - rest.ptr);
        must(event != REPL_EVENT_MORE || rest.len < left);
        rest.len = MIN_OF(rest.len + piece, left);
        event = repl_handshake_read(&h, &rest, &requests);
        if (event == REPL_EVENT_PAYLOAD)
            buf_put_bytes(out, h.payload);
    }
    must(repl_handshake_file_bytes(&h) == (int64_t)out->len);
    repl_handshake_deinit(&h);
    buf_deinit(&wire);
    buf_deinit(&requests);
    return event == REPL_EVENT_PAYLOAD_END;
}

static bool expand_stream(struct bytes data, size_t piece, struct buf *out) {
    struct repl_stream stream;
    struct repl_compressed c;
    repl_stream_init(&stream);
    repl_compressed_begin(&c, &stream);
    for (size_t at = 0; at < data.len; at += piece) {
        repl_compressed_feed(&c, &stream, bytes_of(data.ptr + at, MIN_OF(piece, data.len - at)));
        while (repl_compressed_has_work(&c) && repl_stream_unread(&stream).len <= OUTPUT_BYTES_MAX)
            repl_compressed_run(&c, &stream, BUDGET_FIXED(1));
    }
    buf_put_bytes(out, repl_stream_unread(&stream));
    bool ok = !stream.is_corrupt;
    repl_compressed_deinit(&c);
    repl_stream_deinit(&stream);
    return ok;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static bool (*const expanders[])(struct bytes, size_t, struct buf *) = {expand_file, expand_sync,
                                                                            expand_stream};
    struct bytes input = bytes_of(data, size);
    for (size_t i = 0; i < COUNT_OF(expanders) && rdb_decompress_is_needed(input); i++) {
        struct buf whole = {0}, split = {0};
        if (expanders[i](input, size, &whole) && whole.len <= OUTPUT_BYTES_MAX &&
            expanders[i](input, 1 + size % 13, &split))
            must(bytes_equal(buf_bytes(&whole), buf_bytes(&split)));
        buf_deinit(&whole);
        buf_deinit(&split);
    }
    return 0;
}
