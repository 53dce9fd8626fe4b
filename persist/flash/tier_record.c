/* tier_record.c: encodes, compresses and verifies records.
 *
 * Images and encrypted data do not compress, and the attempt costs as much as the rest of a spill. After a run of
 * failures, only a sample of the values is tried, until one shrinks. */
#include "persist/flash/tier_record.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/config/sections/encodings.h"
#include "core/ds/compress_lz4.h"
#include "core/exec/exec.h"
#include "core/rdb/rdb_exact.h"

enum {
    RECORD_CHECKSUM_BYTES = 8,
    RECORD_SAVING_DIVISOR = 8, /* compression must save this fraction */
    RECORD_INCOMPRESSIBLE_MAX = 64,
    RECORD_TRY_EVERY = 31,
    RECORD_KEPT_BYTES = 128 << 10, /* of the encoder's buffers */
};

struct record_header {
    uint64_t checksum;
    uint32_t value_bytes, plain_bytes, db, key_bytes;
};

_Static_assert(sizeof(struct record_header) == TIER_RECORD_HEADER_BYTES, "the struct is the format");

void tier_encoder_deinit(struct tier_encoder *encoder) {
    buf_deinit(&encoder->record);
    buf_deinit(&encoder->packed);
}

/* Compresses the record from offset `at` on, if that pays. Returns the size that this part had, or else 0. */
static uint32_t record_compress(struct tier_encoder *encoder, size_t at) {
    struct bytes plain = bytes_of(encoder->record.ptr + at, encoder->record.len - at);
    if (++encoder->incompressible > RECORD_INCOMPRESSIBLE_MAX &&
        encoder->incompressible % RECORD_TRY_EVERY != 0)
        return 0;
    buf_clear(&encoder->packed, RECORD_KEPT_BYTES);
    char *packed = buf_room(&encoder->packed, plain.len);
    size_t bytes = compress_lz4(plain, packed, plain.len - plain.len / RECORD_SAVING_DIVISOR);
    if (bytes == 0)
        return 0;
    encoder->incompressible = 0;
    encoder->record.len = at;
    buf_put(&encoder->record, packed, bytes);
    return (uint32_t)plain.len;
}

struct bytes tier_record_encode(struct tier_encoder *encoder, const struct entry *e, int db) {
    static const char zeros[TIER_RECORD_HEADER_BYTES];
    struct buf *record = &encoder->record;
    struct record_header header = {.db = (uint32_t)db, .key_bytes = (uint32_t)entry_key(e).len};
    buf_clear(record, RECORD_KEPT_BYTES);
    buf_put(record, zeros, sizeof header);
    buf_put_bytes(record, entry_key(e));
    size_t value_at = record->len;
    if (!rdb_exact_save(e, record))
        return BYTES_NONE;
    header.plain_bytes = record_compress(encoder, value_at);
    header.value_bytes = (uint32_t)(record->len - value_at);
    memcpy(record->ptr, &header, sizeof header);
    buf_put(record, zeros, tier_round_up(record->len, TIER_UNIT_BYTES) - record->len);
    return buf_bytes(record);
}

uint64_t tier_record_digest(struct bytes whole, uint64_t seed) {
    return keyhash_hash(bytes_of(whole.ptr + RECORD_CHECKSUM_BYTES, whole.len - RECORD_CHECKSUM_BYTES), seed);
}

void tier_record_seal(char *record, size_t bytes, uint64_t seed) {
    uint64_t checksum = tier_record_digest(bytes_of(record, bytes), seed);
    memcpy(record, &checksum, sizeof checksum);
}

uint64_t tier_record_bytes(const char *header) {
    struct record_header h;
    memcpy(&h, header, sizeof h);
    return h.value_bytes != 0 ? tier_round_up(sizeof h + h.key_bytes + h.value_bytes, TIER_UNIT_BYTES) : 0;
}

bool tier_record_parse(struct bytes whole, uint64_t seed, struct tier_record *record_out) {
    struct record_header h;
    *record_out = (struct tier_record){0};
    if (whole.len < sizeof h || tier_record_bytes(whole.ptr) != whole.len)
        return false;
    memcpy(&h, whole.ptr, sizeof h);
    if (h.checksum != tier_record_digest(whole, seed) || h.db > INT32_MAX)
        return false;
    const char *key = whole.ptr + sizeof h;
    *record_out = (struct tier_record){
        whole, {key, h.key_bytes}, {key + h.key_bytes, h.value_bytes}, h.plain_bytes, (int)h.db};
    return true;
}

struct entry *tier_record_decode(const struct tier_record *record, const struct entry *stub,
                                 const struct engine *engine, enum rdb_loaded *result_out) {
    struct rdb_rules rules = {
        .list = {config_encodings(engine->config)->list_max_listpack_size,
                 config_encodings(engine->config)->list_compress_depth, engine->list_element_max},
        .zset.seed = engine->hash_seed,
        .hash.seed = engine->hash_seed,
    };
    *result_out = RDB_LOAD_CORRUPT;
    if (!bytes_equal(record->key, entry_key(stub)))
        return NULL;
    if (record->plain_bytes == 0)
        return rdb_exact_load(stub, record->value, rules, result_out);
    struct entry *e = NULL;
    char *plain = mem_try_alloc(record->plain_bytes);
    if (plain == NULL)
        *result_out = RDB_LOAD_NO_MEMORY;
    else if (compress_lz4_expand(record->value, plain, record->plain_bytes))
        e = rdb_exact_load(stub, bytes_of(plain, record->plain_bytes), rules, result_out);
    mem_free(plain);
    return e;
}
