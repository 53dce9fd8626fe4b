/* rdb_decompress.c: reads Valkey's envelope, and gives liblz4 and libzstd one interface.
 *
 *   I1  The result does not depend on how the input is split: the first byte tells an envelope from a frame.
 *
 * A file that is truncated or cannot be decompressed may be a bad copy. If a new copy fails too, the server that
 * wrote it can save it again with `rdbcompression yes`, which does not compress the file as a whole. */
#include "core/rdb/rdb_decompress.h"

#include "core/base/min_max.h"

#include <lz4frame.h>
#include <stdio.h>
#include <zstd.h>

#define ENVELOPE_MAGIC "VCS"

enum { ENVELOPE_VERSION_AT = 3, ENVELOPE_CODEC_AT, ENVELOPE_RESERVED_AT, ENVELOPE_CONTENT_AT };

/* One call of a library. Both counts are limits before the call, and what was used after it. */
struct codec_step {
    const void *from;
    void *to;
    size_t from_bytes, to_bytes;
    bool has_frame_ended;
};

struct rdb_codec {
    const char *name;
    unsigned char id;    /* in an envelope */
    const char *magic;   /* the first RDB_DECOMPRESS_PROBE_BYTES of a frame */
    void *(*open)(void); /* NULL: no memory */
    void (*close)(void *context);
    const char *(*decode)(void *context, struct codec_step *step); /* returns NULL or the library's error */
};

static void *lz4_open(void) {
    LZ4F_dctx *context;
    return LZ4F_isError(LZ4F_createDecompressionContext(&context, LZ4F_VERSION)) ? NULL : context;
}

static void lz4_close(void *context) {
    (void)LZ4F_freeDecompressionContext(context);
}

static const char *lz4_decode(void *context, struct codec_step *step) {
    size_t result = LZ4F_decompress(context, step->to, &step->to_bytes, step->from, &step->from_bytes, NULL);
    step->has_frame_ended = result == 0;
    return LZ4F_isError(result) ? LZ4F_getErrorName(result) : NULL;
}

/* By default the library refuses a frame whose window exceeds 128 MiB. */
static void *zstd_open(void) {
    return ZSTD_createDCtx();
}

static void zstd_close(void *context) {
    (void)ZSTD_freeDCtx(context);
}

static const char *zstd_decode(void *context, struct codec_step *step) {
    ZSTD_inBuffer in = {step->from, step->from_bytes, 0};
    ZSTD_outBuffer out = {step->to, step->to_bytes, 0};
    size_t result = ZSTD_decompressStream(context, &out, &in);
    step->from_bytes = in.pos;
    step->to_bytes = out.pos;
    step->has_frame_ended = result == 0;
    return ZSTD_isError(result) ? ZSTD_getErrorName(result) : NULL;
}

static const struct rdb_codec codecs[] = {
    {"lz4", 1, "\x04\x22", lz4_open, lz4_close, lz4_decode},
    {"zstd", 2, "\x28\xb5", zstd_open, zstd_close, zstd_decode},
};

bool rdb_decompress_is_needed(struct bytes head) {
    for (size_t i = 0; i < COUNT_OF(codecs); i++)
        if (bytes_starts_with(head, bytes_cstr(codecs[i].magic)))
            return true;
    return bytes_starts_with(head, bytes_of(ENVELOPE_MAGIC, RDB_DECOMPRESS_PROBE_BYTES));
}

void rdb_decompress_deinit(struct rdb_decompressor *d) {
    if (d->context != NULL)
        d->codec->close(d->context);
    *d = (struct rdb_decompressor){0};
}

static void open_codec(struct rdb_decompressor *d, const struct rdb_codec *codec) {
    d->codec = codec;
    d->context = codec->open();
    if (d->context == NULL)
        snprintf(d->why, sizeof d->why, "there is no memory to decompress %s", codec->name);
}

static void open_envelope(struct rdb_decompressor *d) {
    const unsigned char *e = d->envelope;
    bool is_known = bytes_starts_with(bytes_of(e, d->envelope_len), BYTES_LIT(ENVELOPE_MAGIC)) &&
                    e[ENVELOPE_VERSION_AT] == 1 && e[ENVELOPE_RESERVED_AT] == 0 &&
                    e[ENVELOPE_CONTENT_AT] == d->content;
    for (size_t i = 0; is_known && i < COUNT_OF(codecs); i++)
        if (codecs[i].id == e[ENVELOPE_CODEC_AT])
            open_codec(d, &codecs[i]);
    if (d->codec == NULL)
        snprintf(
            d->why, sizeof d->why,
            "unknown compression (version %u, codec %u, flags %u, content %u); have it written with lz4, "
            "zstd or no compression",
            e[ENVELOPE_VERSION_AT], e[ENVELOPE_CODEC_AT], e[ENVELOPE_RESERVED_AT], e[ENVELOPE_CONTENT_AT]);
}

/* I1. Returns the number of bytes used. */
static size_t choose_codec(struct rdb_decompressor *d, struct bytes input) {
    for (size_t i = 0; d->envelope_len == 0 && i < COUNT_OF(codecs); i++)
        if (input.ptr[0] == codecs[i].magic[0]) {
            open_codec(d, &codecs[i]);
            return 0;
        }
    size_t used = MIN_OF(input.len, sizeof d->envelope - d->envelope_len);
    memcpy(d->envelope + d->envelope_len, input.ptr, used);
    d->envelope_len += used;
    if (d->envelope_len == sizeof d->envelope)
        open_envelope(d);
    return used;
}

size_t rdb_decompress_step(struct rdb_decompressor *d, struct bytes *input, void *to, size_t capacity) {
    must(rdb_decompress_has_work(d, input->len));
    must(capacity != 0);
    capacity = MIN_OF(capacity, RDB_DECOMPRESS_STEP_BYTES);
    struct codec_step step = {input->len != 0 ? input->ptr : "", to,
                              MIN_OF(input->len, RDB_DECOMPRESS_STEP_BYTES), capacity, false};
    const char *error = NULL;
    if (d->codec == NULL)
        step = (struct codec_step){.from_bytes = choose_codec(d, *input)};
    else
        error = d->codec->decode(d->context, &step);
    d->is_complete = step.has_frame_ended;
    if (error != NULL) {
        snprintf(d->why, sizeof d->why, "the %s data cannot be decompressed: %s", d->codec->name, error);
        return 0;
    }
    d->may_hold_output = step.to_bytes == capacity && !step.has_frame_ended;
    if (step.from_bytes != 0)
        *input = bytes_of(input->ptr + step.from_bytes, input->len - step.from_bytes);
    return step.to_bytes;
}

bool rdb_decompress_end(struct rdb_decompressor *d) {
    if (d->why[0] == '\0' && !d->is_complete)
        snprintf(d->why, sizeof d->why, "the compressed data is truncated");
    return d->why[0] == '\0';
}

const char *rdb_decompress_codec_name(const struct rdb_decompressor *d) {
    return d->codec != NULL ? d->codec->name : "none";
}

#undef ENVELOPE_MAGIC
