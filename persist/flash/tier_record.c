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
    buf_deinit(&encoder->form);
}

bool tier_encoder_begin(struct tier_encoder *encoder, const struct entry *e, int db) {
    buf_clear(&encoder->form, RECORD_KEPT_BYTES);
    encoder->form_at = encoder->taken_bytes = 0;
    encoder->db = db;
    encoder->is_saved = false;
    return rdb_exact_begin(&encoder->saver, e, &encoder->form);
}

/* Takes the next bytes of the exact form. A step of the saver may give far more, if an element is large. */
static struct bytes encoder_take(struct tier_encoder *encoder, size_t bytes) {
    struct buf *form = &encoder->form;
    struct rdb_writer w;
    rdb_writer_init(&w, form, false);
    if (encoder->form_at != 0 && form->len - encoder->form_at <= bytes) {
        form->len -= encoder->form_at;
        memmove(form->ptr, form->ptr + encoder->form_at, form->len);
        encoder->form_at = 0;
    }
    while (!encoder->is_saved && form->len - encoder->form_at <= bytes)
        encoder->is_saved = rdb_saver_step(&encoder->saver, &w, bytes);
    struct bytes taken = bytes_of(form->ptr + encoder->form_at, MIN_OF(bytes, form->len - encoder->form_at));
    encoder->form_at += taken.len;
    encoder->taken_bytes += taken.len;
    return taken;
}

/* Appends `plain` to the record in compressed form, or returns false if that does not pay. */
static bool encoder_put_compressed(struct tier_encoder *encoder, struct bytes plain) {
    if (++encoder->incompressible > RECORD_INCOMPRESSIBLE_MAX &&
        encoder->incompressible % RECORD_TRY_EVERY != 0)
        return false;
    char *packed = buf_room(&encoder->record, plain.len);
    size_t bytes = compress_lz4(plain, packed, plain.len - plain.len / RECORD_SAVING_DIVISOR);
    buf_commit(&encoder->record, bytes);
    if (bytes != 0)
        encoder->incompressible = 0;
    return bytes != 0;
}

struct bytes tier_encoder_next(struct tier_encoder *encoder, size_t value_bytes) {
    static const char zeros[TIER_RECORD_HEADER_BYTES];
    struct buf *record = &encoder->record;
    struct bytes key = entry_key(encoder->saver.entry), plain = encoder_take(encoder, value_bytes);
    struct record_header header = {.db = (uint32_t)encoder->db, .key_bytes = (uint32_t)key.len};
    must(plain.len != 0);
    buf_clear(record, RECORD_KEPT_BYTES);
    buf_put(record, zeros, sizeof header);
    buf_put_bytes(record, key);
    if (encoder_put_compressed(encoder, plain))
        header.plain_bytes = (uint32_t)plain.len;
    else
        buf_put_bytes(record, plain);
    header.value_bytes = (uint32_t)(record->len - sizeof header - key.len);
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
    *record_out = (struct tier_record){whole,         {key, h.key_bytes}, {key + h.key_bytes, h.value_bytes},
                                       h.plain_bytes, (int)h.db,          NULL};
    return true;
}

bool tier_record_expand(const struct tier_record *record, char *to) {
    if (record->plain_bytes != 0)
        return compress_lz4_expand(record->value, to, record->plain_bytes);
    memcpy(to, record->value.ptr, record->value.len);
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
    struct rdb_reader r;
    struct entry *e = NULL;
    char *plain = NULL;
    if (record->plain_bytes != 0 && (plain = mem_try_alloc(record->plain_bytes)) == NULL) {
        *result_out = RDB_LOAD_NO_MEMORY;
    } else if (plain == NULL || tier_record_expand(record, plain)) {
        rdb_reader_init(&r, plain != NULL ? bytes_of(plain, record->plain_bytes) : record->value);
        r.meter = record->meter;
        e = rdb_exact_load(stub, &r, rules, result_out);
    }
    mem_free(plain);
    return e;
}
