/* tier_record.h: one value in the flash file, or one piece of a large value. Integers are little endian.
 *
 *   offset  bytes  field
 *        0      8  checksum     XXH3 of all that follows, seeded with tier_file_seed
 *        8      4  value_bytes  not 0, so that unwritten space is no record
 *       12      4  plain_bytes  the size of the value before compression; 0: not compressed
 *       16      4  db           the key's database when the record was made
 *       20      2  key_bytes
 *       22      2  method       the entry_method of its stub; 0: LZ4, if the value is compressed at all
 *       24         key, value (core/rdb/rdb_exact.h), and zeros up to a multiple of 8 bytes
 *
 * The pieces of a large value have the same key, and consecutive parts of the value. Each is compressed on its own,
 * with LZ4. So is a whole value while compression in RAM is off. Otherwise it has the form that it would have there.
 * The expiry is only in the stub, so EXPIRE needs no write. The functions use no shared state. */
#pragma once

#include "core/base/buf.h"
#include "core/rdb/rdb_value.h"

struct engine;
struct evict_victim;

enum {
    TIER_RECORD_HEADER_BYTES = 24,
    TIER_UNIT_BYTES = 8, /* the alignment of records */
};

/* Rounds up to a multiple of a power of two. */
static inline uint64_t tier_round_up(uint64_t bytes, uint64_t alignment) {
    return (bytes + alignment - 1) & ~(alignment - 1);
}

/* A verified record. It borrows the bytes that were read. */
struct tier_record {
    struct bytes whole, key, value;
    uint32_t plain_bytes;
    int db;
    unsigned method;
    struct rdb_meter *meter; /* optional; tier_record_decode charges it, and fails when it ends */
};

/* Turns values into records. Zero it to begin. */
struct tier_encoder {
    struct rdb_saver saver;
    const struct entry *entry;
    unsigned method; /* of the last record */
    struct buf form, record;
    size_t form_at;       /* `form` is in no record from here on */
    uint64_t taken_bytes; /* of the value, by all records so far */
    int db;
    bool is_saved;           /* the saver has ended */
    unsigned incompressible; /* records since the last one that compression has shrunk */
};

void tier_encoder_deinit(struct tier_encoder *encoder);

/* Outputs the one record of a value, as tier_encoder_next would, or an empty one if the value exceeds `value_bytes`.
 * Returns false if it has no exact form. */
bool tier_encoder_whole(struct tier_encoder *encoder, const struct engine *engine,
                        const struct evict_victim *victim, size_t value_bytes,
                        struct bytes *record_out) ATTR_MUST_USE;

/* Begins the pieces of an entry of the engine, which must not change before the last tier_encoder_next. Returns false
 * if its value has no exact form. */
bool tier_encoder_begin(struct tier_encoder *encoder, const struct engine *engine, const struct entry *e,
                        int db) ATTR_MUST_USE;

/* Returns the next record, without its checksum. It is borrowed until the next call. Before compression, it has
 * `value_bytes` of the value, unless it is the last one. */
struct bytes tier_encoder_next(struct tier_encoder *encoder, size_t value_bytes);

/* True once the records have the whole value. */
static inline bool tier_encoder_is_done(const struct tier_encoder *encoder) {
    return encoder->is_saved && encoder->form_at == encoder->form.len;
}

/* A hash of all of a record but its checksum. */
uint64_t tier_record_digest(struct bytes whole, uint64_t seed);

/* Writes the checksum. */
void tier_record_seal(char *record, size_t bytes, uint64_t seed);

/* The size of the record that begins with these TIER_RECORD_HEADER_BYTES, if they are to be trusted; 0 for padding. */
uint64_t tier_record_bytes(const char *header);

/* Returns false unless `whole` is exactly one record with a valid checksum. */
bool tier_record_parse(struct bytes whole, uint64_t seed, struct tier_record *record_out) ATTR_MUST_USE;

/* The size of the record's value without compression. */
static inline size_t tier_record_plain_bytes(const struct tier_record *record) {
    return record->plain_bytes != 0 ? record->plain_bytes : record->value.len;
}

/* Writes those bytes to `to`, for a record of method 0. Returns false if the record is corrupt. */
bool tier_record_expand(const struct tier_record *record, char *to) ATTR_MUST_USE;

/* Gives the entry that `stub` stands for. Returns NULL, with the reason in *result_out, if the record is not one of
 * that key or memory is lacking. */
struct entry *tier_record_decode(const struct tier_record *record, const struct entry *stub,
                                 const struct engine *engine, enum rdb_loaded *result_out);
