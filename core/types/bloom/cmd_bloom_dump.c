/* cmd_bloom_dump.c: BF.SCANDUMP and BF.LOADCHUNK, with which a client copies a filter in chunks.
 *
 * The first chunk is a struct chain_header followed by a struct filter_header for each filter, little-endian and
 * without padding. Loading it creates the filters with all bits 0. The other chunks are ranges of the bits
 * (core/handlers/cmd_sketch.h). Source of the format: the replies of RedisBloom 8.8.0. */
#include "core/handlers/cmd_sketch.h"
#include "core/types/bloom/bloom.h"

#include "core/types/bloom/errors.def"

struct __attribute__((packed)) chain_header {
    uint64_t items;
    uint32_t filters, options, expansion;
};

struct __attribute__((packed)) filter_header {
    uint64_t bytes, bits, items;
    double error, bits_per_item;
    uint32_t hashes;
    uint64_t capacity;
    uint8_t power;
};

static void reply_header(struct exec *x, const struct bloom *b) {
    struct buf text = {0};
    struct chain_header chain = {b->items, b->sketch.count, b->options, b->expansion};
    buf_put(&text, &chain, sizeof chain);
    for (size_t i = 0; i < b->sketch.count; i++) {
        const struct bloom_filter *f = bloom_filter_get(b, i);
        struct filter_header header = {f->bits.len,
                                       bloom_filter_bits(f),
                                       bloom_filter_items(b, i),
                                       f->error,
                                       f->bits_per_item,
                                       f->hashes,
                                       f->capacity,
                                       f->power};
        buf_put(&text, &header, sizeof header);
    }
    cmd_sketch_reply_header(x, buf_bytes(&text));
    buf_deinit(&text);
}

/* BF.SCANDUMP key iterator */
void cmd_bf_scandump(struct exec *x) {
    const struct bloom *b = cmd_sketch_read(x, x->argv[1], VALUE_BLOOM, REPLY_ERR_FILTER_MISSING);
    int64_t iterator;
    if (b == NULL || !cmd_arg_int_or(x, 2, &iterator, REPLY_ERR_BLOOM_SCAN_ITERATOR))
        return;
    if (iterator == 0) {
        reply_header(x, b);
    } else if (!cmd_sketch_try_reply_chunk(x, &b->sketch, iterator)) {
        resp_array(x->out, 2);
        resp_int(x->out, 0);
        resp_bulk_cstr(x->out, "");
    }
}

/* Appends the empty filter that an untrusted struct filter_header at `text` describes. */
static bool load_filter_header(struct cmd_sketch *c, const char *text) {
    struct filter_header header;
    memcpy(&header, text, sizeof header);
    struct bloom_filter f = {.bits.len = header.bytes,
                             .capacity = header.capacity,
                             .error = header.error,
                             .bits_per_item = header.bits_per_item,
                             .hashes = header.hashes,
                             .power = header.power};
    if (header.bits != bloom_filter_bits(&f) || !bloom_can_push(c->object, &f, header.items))
        return false;
    f.bits = cmd_sketch_alloc(c, header.bytes, 1);
    if (f.bits.data == NULL)
        return false;
    bloom_push(c->object, f, header.items);
    return true;
}

/* Creates c->object from the first chunk. Returns false, with c->refusal set, if the chunk is invalid or memory is
 * refused. */
static bool load_header(struct cmd_sketch *c, struct bytes text) {
    struct chain_header chain = {0};
    if (text.len >= sizeof chain)
        memcpy(&chain, text.ptr, sizeof chain);
    c->refusal = REPLY_ERR_BLOOM_BAD_DATA;
    if (chain.filters == 0 || text.len != sizeof chain + chain.filters * sizeof(struct filter_header) ||
        !bloom_options_are_valid(chain.options))
        return false;
    const struct bloom *b = c->object = bloom_new(chain.options, chain.expansion);
    for (size_t at = sizeof chain; at < text.len; at += sizeof(struct filter_header))
        if (!load_filter_header(c, text.ptr + at))
            return false;
    return b->items == chain.items;
}

/* BF.LOADCHUNK key iterator data */
void cmd_bf_loadchunk(struct exec *x) {
    struct cmd_sketch c;
    int64_t iterator;
    if (!cmd_arg_int_or(x, 2, &iterator, REPLY_ERR_BLOOM_LOAD_ITERATOR) ||
        !cmd_sketch_open(x, VALUE_BLOOM, &c))
        return;
    if (c.object != NULL && (iterator <= 0 || (uint64_t)iterator < x->argv[3].len))
        resp_err(x->out, REPLY_ERR_BLOOM_BAD_DATA);
    else if (c.object != NULL)
        cmd_sketch_load_chunk(&c, iterator, REPLY_ERR_BLOOM_CHUNK_OFFSET, REPLY_ERR_BLOOM_CHUNK_LENGTH);
    else if (iterator != 1)
        resp_err(x->out, REPLY_ERR_FILTER_MISSING);
    else if (load_header(&c, x->argv[3]))
        cmd_sketch_commit_ok(&c);
    else
        cmd_sketch_refuse(&c);
}
