/* search_pack.c: encodes and decodes values. Decoding copies no text. */
#include "core/search/results/search_pack.h"

enum { PACK_VALUE_WORK = 10, PACK_BYTES_PER_WORK = 4 };

/* Only reducers put arrays into arrays, and their results are never exported. The limit bounds the recursion. */
enum { PACK_DEPTH_MAX = 8 };

void search_pack_put(const struct search_value *values, size_t count, struct search_pool *pool,
                     struct buf *out) {
    for (size_t i = 0; i < count; i++) {
        struct search_value value = values[i];
        budget_charge(pool->budget, PACK_VALUE_WORK + value.len / PACK_BYTES_PER_WORK);
        pack_put_u8(out, (uint8_t)value.kind);
        switch (value.kind) {
        case SEARCH_VALUE_ABSENT:
        case SEARCH_VALUE_NULL: break;
        case SEARCH_VALUE_NUMBER: pack_put_double(out, value.number); break;
        case SEARCH_VALUE_STRING: pack_put_text(out, bytes_of(value.text, value.len)); break;
        case SEARCH_VALUE_ARRAY:
            pack_put_u32(out, value.len);
            search_pack_put(value.items, value.len, pool, out);
            break;
        }
    }
}

static struct search_value unpack_array(struct search_pack_input *input, struct search_pool *pool,
                                        unsigned depth);

static inline struct search_value unpack_value(struct search_pack_input *input, struct search_pool *pool,
                                               unsigned depth) {
    struct pack_reader *reader = &input->reader;
    enum search_value_kind kind = pack_take_u8(reader);
    budget_charge(pool->budget, PACK_VALUE_WORK);
    switch (kind) {
    case SEARCH_VALUE_ABSENT: break;
    case SEARCH_VALUE_NULL: return (struct search_value){.kind = kind};
    case SEARCH_VALUE_NUMBER: return search_value_of_number(pack_take_double(reader));
    case SEARCH_VALUE_STRING: return search_value_of_string(pack_take_text(reader));
    case SEARCH_VALUE_ARRAY: return unpack_array(input, pool, depth);
    }
    pack_require(reader, kind == SEARCH_VALUE_ABSENT && depth == 0);
    return (struct search_value){.kind = SEARCH_VALUE_ABSENT};
}

static struct search_value unpack_array(struct search_pack_input *input, struct search_pool *pool,
                                        unsigned depth) {
    struct pack_reader *reader = &input->reader;
    uint32_t count = pack_take_u32(reader);
    size_t bytes = count * sizeof(struct search_value);
    if (pack_require(reader, count <= reader->rest.len && depth < PACK_DEPTH_MAX))
        input->is_over_limit = pool->arena.bytes + bytes > input->bytes_max;
    if (!pack_require(reader, !input->is_over_limit))
        return (struct search_value){.kind = SEARCH_VALUE_ABSENT};
    struct search_value *items = arena_alloc(&pool->arena, bytes);
    for (uint32_t i = 0; i < count && !reader->has_failed; i++)
        items[i] = unpack_value(input, pool, depth + 1);
    return (struct search_value){.kind = SEARCH_VALUE_ARRAY, .len = count, .items = items};
}

bool search_pack_take(struct search_pack_input *input, size_t count, struct search_pool *pool,
                      struct search_value *values_out) {
    for (size_t i = 0; i < count; i++)
        values_out[i] = unpack_value(input, pool, 0);
    return !input->reader.has_failed;
}
