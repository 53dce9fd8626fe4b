/* tier_record.c: encodes, compresses and verifies records.
 *
 * Images and encrypted data do not compress, and the attempt costs as much as the rest of a spill. After a run of
 * failures, only a sample of the values is tried, until one shrinks.
 *
 * A value is compressed only if that saves an eighth of it. Repetitive sample data therefore gives a misleadingly
 * small flash_live_bytes. */
#include "persist/flash/tier_record.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/ds/compress_lz4.h"
#include "core/exec/cold.h"
#include "core/exec/cold_decode.h"
#include "core/keyspace/evict_pool.h"

enum {
    RECORD_CHECKSUM_BYTES = 8,
    RECORD_SAVING_DIVISOR = 8, /* compression must save this fraction */
    RECORD_INCOMPRESSIBLE_MAX = 64,
    RECORD_TRY_EVERY = 31,
    RECORD_KEPT_BYTES = 128 << 10, /* of the encoder's buffers */
};

struct record_header {
    uint64_t checksum;
    uint32_t value_bytes, plain_bytes, db;
    uint16_t key_bytes, method;
};

static_assert(sizeof(struct record_header) == TIER_RECORD_HEADER_BYTES, "the struct is the format");

void tier_encoder_deinit(struct tier_encoder *encoder) {
    buf_deinit(&encoder->record);
    buf_deinit(&encoder->form);
}

bool tier_encoder_begin(struct tier_encoder *encoder, const struct engine *engine, const struct entry *e,
                        int db) {
    buf_clear(&encoder->form, RECORD_KEPT_BYTES);
    encoder->form_at = encoder->taken_bytes = 0;
    encoder->db = db;
    encoder->entry = e;
    encoder->is_saved = entry_is_compressed(e);
    if (!encoder->is_saved)
        return rdb_exact_begin(&encoder->saver, e, &encoder->form);
    buf_put_bytes(&encoder->form, engine->compressor->ops->expand(engine->compressor, entry_packed(e)));
    return encoder->form.len != 0;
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

/* Makes a record. With the method 0, `value.stored` is plain, and LZ4 is tried if `may_compress`. */
static struct bytes encoder_record(struct tier_encoder *encoder, struct entry_packed value,
                                   bool may_compress) {
    static const char zeros[TIER_RECORD_HEADER_BYTES];
    struct buf *record = &encoder->record;
    struct bytes key = entry_key(encoder->entry);
    struct record_header header = {.plain_bytes = value.plain_bytes,
                                   .db = (uint32_t)encoder->db,
                                   .key_bytes = (uint16_t)key.len,
                                   .method = (uint16_t)value.method};
    must(value.stored.len != 0);
    encoder->method = value.method;
    buf_clear(record, RECORD_KEPT_BYTES);
    buf_put(record, zeros, sizeof header);
    buf_put_bytes(record, key);
    if (may_compress && encoder_put_compressed(encoder, value.stored))
        header.plain_bytes = (uint32_t)value.stored.len;
    else
        buf_put_bytes(record, value.stored);
    header.value_bytes = (uint32_t)(record->len - sizeof header - key.len);
    memcpy(record->ptr, &header, sizeof header);
    buf_put(record, zeros, tier_round_up(record->len, TIER_UNIT_BYTES) - record->len);
    return buf_bytes(record);
}

struct bytes tier_encoder_next(struct tier_encoder *encoder, size_t value_bytes) {
    return encoder_record(encoder, (struct entry_packed){.stored = encoder_take(encoder, value_bytes)}, true);
}

bool tier_encoder_whole(struct tier_encoder *encoder, const struct engine *engine,
                        const struct evict_victim *victim, size_t value_bytes, struct bytes *record_out) {
    struct cold_compressor *compressor = engine->compressor;
    const struct entry *e = encoder->entry = victim->entry;
    encoder->db = victim->db;
    *record_out = BYTES_NONE;
    if (entry_is_compressed(e)) {
        if (entry_compressed_value(e).len <= value_bytes)
            *record_out = encoder_record(encoder, entry_packed(e), false);
        return true;
    }
    if (!tier_encoder_begin(encoder, engine, e, victim->db))
        return false;
    struct entry_packed plain = {.stored = encoder_take(encoder, value_bytes)}, packed = {0};
    if (!tier_encoder_is_done(encoder))
        return true;
    bool has_compressor = compressor != NULL && compressor->keyspace.is_enabled;
    if (has_compressor)
        packed = compressor->ops->pack(compressor, victim->db, e, plain.stored);
    *record_out = encoder_record(
        encoder, packed.method != 0 && packed.stored.len <= value_bytes ? packed : plain, !has_compressor);
    return true;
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
                                       h.plain_bytes, (int)h.db,          h.method,
                                       NULL};
    return true;
}

bool tier_record_expand(const struct tier_record *record, char *to) {
    if (record->plain_bytes != 0)
        return compress_lz4_expand(record->value, to, record->plain_bytes);
    memcpy(to, record->value.ptr, record->value.len);
    return true;
}

static struct entry *record_decode_form(const struct tier_record *record, struct bytes form,
                                        const struct entry *stub, const struct engine *engine,
                                        enum rdb_loaded *result_out) {
    struct rdb_reader r;
    rdb_reader_init(&r, form);
    r.meter = record->meter;
    return cold_decode(engine, stub, &r, result_out);
}

struct entry *tier_record_decode(const struct tier_record *record, const struct entry *stub,
                                 const struct engine *engine, enum rdb_loaded *result_out) {
    *result_out = RDB_LOAD_CORRUPT;
    if (!bytes_equal(record->key, entry_key(stub)) || record->method != entry_method(stub))
        return NULL;
    if (record->method != 0) {
        struct entry_packed packed = {record->value, record->plain_bytes, record->method};
        struct bytes form = engine->compressor->ops->expand(engine->compressor, packed);
        return form.len != 0 ? record_decode_form(record, form, stub, engine, result_out) : NULL;
    }
    if (record->plain_bytes == 0)
        return record_decode_form(record, record->value, stub, engine, result_out);
    struct entry *e = NULL;
    char *plain = mem_try_alloc(record->plain_bytes);
    if (plain == NULL)
        *result_out = RDB_LOAD_NO_MEMORY;
    else if (tier_record_expand(record, plain))
        e = record_decode_form(record, bytes_of(plain, record->plain_bytes), stub, engine, result_out);
    mem_free(plain);
    return e;
}
