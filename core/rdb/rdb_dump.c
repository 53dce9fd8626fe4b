/* rdb_dump.c: adds and verifies the footer of DUMP payloads.
 *
 * The checksum detects only accidental corruption, so the body is always validated. */
#include "core/rdb/rdb_dump.h"

#include "core/base/digest/crc64.h"
#include "core/base/min_max.h"
#include "core/rdb/rdb_absent.h"
#include "core/rdb/rdb_module.h"
#include "core/rdb/rdb_skip.h"
#include "core/rdb/rdb_types.h"

#include <endian.h>
#include <stdio.h>

enum { FOOTER_BYTES = 10, VERSION_BYTES = 2 };

void rdb_dump_put_footer(struct buf *out, size_t from, unsigned version) {
    struct rdb_writer w;
    uint16_t number = htole16((uint16_t)version);
    rdb_writer_init(&w, out, false);
    rdb_writer_raw(&w, &number, sizeof number);
    rdb_writer_u64(&w, crc64_feed(0, out->ptr + from, out->len - from));
}

unsigned rdb_dump_version(struct bytes dump) {
    const unsigned char *version = (const unsigned char *)dump.ptr + dump.len - FOOTER_BYTES;
    return version[0] | (unsigned)version[1] << 8;
}

bool rdb_dump_strip_footer(struct bytes dump, struct bytes *rest_out) {
    *rest_out = BYTES_NONE;
    if (dump.len < FOOTER_BYTES)
        return false;
    struct rdb_reader r;
    size_t checksummed = dump.len - FOOTER_BYTES + VERSION_BYTES;
    rdb_reader_init(&r, bytes_of(dump.ptr + checksummed, dump.len - checksummed));
    *rest_out = bytes_of(dump.ptr, dump.len - FOOTER_BYTES);
    uint64_t checksum = rdb_reader_u64(&r);
    return checksum == 0 || checksum == crc64_feed(0, dump.ptr, checksummed);
}

void rdb_dump(const struct entry *e, enum rdb_target target, bool is_compressing, struct buf *out) {
    struct rdb_writer w;
    struct rdb_saver saver;
    size_t from = out->len;
    rdb_writer_init(&w, out, is_compressing);
    w.is_for_reply = true;
    rdb_saver_begin(&saver, e, target);
    rdb_writer_byte(&w, saver.type);
    while (!rdb_saver_step(&saver, &w, SIZE_MAX)) {
    }
    unsigned needed = rdb_saver_version(&saver);
    rdb_dump_put_footer(out, from, MAX_OF(needed, RDB_VERSION_COMMON));
}

bool rdb_dump_has_min_length(struct bytes dump) {
    return dump.len > FOOTER_BYTES;
}

bool rdb_dump_is_valid(struct bytes dump) {
    struct bytes value;
    return rdb_dump_strip_footer(dump, &value) && value.len != 0;
}

/* A reader for the type byte and the body of a payload. It has failed if the key's metadata is damaged. */
static struct rdb_reader dump_open_value(struct bytes dump) {
    struct rdb_window w = {0};
    must(rdb_dump_has_min_length(dump));
    rdb_reader_init(&w.reader, bytes_of(dump.ptr, dump.len - FOOTER_BYTES));
    if (UNLIKELY(*w.reader.at == RDB_OP_KEY_META) && rdb_dump_version(dump) < RDB_VERSION_VALKEY)
        rdb_skip(&w, "1" RDB_SKIP_KEY_META);
    return w.reader;
}

struct entry *rdb_dump_load(struct bytes dump, const struct rdb_load *how, struct rdb_meter *meter,
                            enum rdb_loaded *result_out) {
    struct rdb_reader r = dump_open_value(dump);
    r.meter = meter;
    return rdb_load_value(&r, rdb_type_in(rdb_dump_version(dump), rdb_reader_byte(&r)), how, result_out);
}

bool rdb_dump_is_absent(struct bytes dump, char *why_out) {
    uint64_t id;
    if (!rdb_dump_has_min_length(dump))
        return false;
    struct rdb_reader r = dump_open_value(dump);
    struct bytes value = bytes_of(r.at, rdb_reader_left(&r));
    const struct rdb_absent_type *absent =
        rdb_absent_find(rdb_type_in(rdb_dump_version(dump), rdb_reader_byte(&r)));
    if (absent != NULL)
        snprintf(why_out, RDB_MODULE_WHY_MAX, "%s", absent->why);
    return absent != NULL || (rdb_module_id_of_payload(value, &id) && !rdb_module_can_load(id, why_out));
}

bool rdb_dump_needs_8_12(struct bytes dump) {
    if (!rdb_dump_has_min_length(dump))
        return false;
    struct rdb_reader r = dump_open_value(dump);
    unsigned type = rdb_type_in(rdb_dump_version(dump), rdb_reader_byte(&r));
    if (type != RDB_MODULE)
        return type == RDB_SET_LISTPACK_EX || type == RDB_SET_METADATA;
    uint64_t id = rdb_reader_length(&r);
    enum value_type found = rdb_module_find(id);
    if (found == VALUE_TYPE_COUNT)
        return false;
    const struct rdb_module_versions *versions = &data_type_get(found)->rdb->module_versions;
    return versions->needs_newest != NULL && rdb_module_version(id) == versions->newest;
}
