/* rdb_compressed.c: feeds the decoder from a file.
 *
 * Valkey writes no CRC64 into a compressed file, and relies on the frame's checksum. That follows the last byte of the
 * contents, so the file is verified only by rdb_compressed_end.
 *
 * The offsets in the loader's messages count decompressed bytes. */
#include "persist/rdb/rdb_compressed.h"

#include "core/rdb/rdb_decompress.h"

struct rdb_compressed {
    struct rdb_source file;
    struct rdb_decompressor decompressor;
    const char *error;
    uint64_t content_bytes; /* returned so far */
    uint64_t input_end;     /* the file offset after `input` */
    struct bytes input;     /* the unused part of `buffer` */
    char buffer[RDB_DECOMPRESS_STEP_BYTES];
};

bool rdb_compressed_is_rdb(struct bytes head) {
    return bytes_starts_with(head, BYTES_LIT("REDIS")) || bytes_starts_with(head, BYTES_LIT("VALKEY")) ||
           rdb_decompress_is_needed(head);
}

struct rdb_compressed *rdb_compressed_new(struct rdb_source file) {
    char head[RDB_DECOMPRESS_PROBE_BYTES];
    size_t got;
    if (file.read(file.ctx, head, sizeof head, 0, &got) != ERR_OK ||
        !rdb_decompress_is_needed(bytes_of(head, got)))
        return NULL;
    struct rdb_compressed *c = mem_zalloc(sizeof *c);
    c->file = file;
    c->decompressor.content = RDB_CONTENT_FILE;
    return c;
}

void rdb_compressed_free(struct rdb_compressed *c) {
    if (c != NULL)
        rdb_decompress_deinit(&c->decompressor);
    mem_free(c);
}

static enum err compressed_refill(struct rdb_compressed *c) {
    uint64_t offset = c->input_end - c->input.len;
    size_t got;
    enum err e = c->file.read(c->file.ctx, c->buffer, sizeof c->buffer, offset, &got);
    c->input = bytes_of(c->buffer, e == ERR_OK ? got : 0);
    c->input_end = offset + c->input.len;
    return e;
}

static enum err compressed_read(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out) {
    struct rdb_compressed *c = ctx;
    struct rdb_decompressor *d = &c->decompressor;
    must(c->error != NULL || offset == c->content_bytes);
    for (*read_out = 0; *read_out < len && c->error == NULL;) {
        enum err e = c->input.len < RDB_DECOMPRESS_PROBE_BYTES ? compressed_refill(c) : ERR_OK;
        if (e != ERR_OK)
            c->error = err_explain(e);
        else if (d->is_complete && !rdb_decompress_is_needed(c->input))
            break;
        else if (rdb_decompress_has_work(d, c->input.len))
            *read_out += rdb_decompress_step(d, &c->input, (char *)to + *read_out, len - *read_out);
        else if (!rdb_decompress_end(d))
            c->error = d->why;
    }
    c->content_bytes += *read_out;
    return c->error != NULL ? ERR_CORRUPT : ERR_OK;
}

struct rdb_source rdb_compressed_source(struct rdb_compressed *c) {
    return (struct rdb_source){compressed_read, c};
}

uint64_t rdb_compressed_end(struct rdb_compressed *c, uint64_t content_bytes) {
    char extra;
    size_t got;
    if (compressed_read(c, &extra, 1, c->content_bytes, &got) == ERR_OK && c->content_bytes != content_bytes)
        c->error = "the compressed data goes on after the end of the RDB file";
    return c->input_end - c->input.len;
}

const char *rdb_compressed_error(const struct rdb_compressed *c) {
    return c != NULL ? c->error : NULL;
}
