/* rdb_file_writer.c: opcodes and their arguments.
 *
 * The names and the order of the AUX fields are those of Redis 7.0: tools look for them. Readers skip what they do not
 * know. */
#include "core/rdb/rdb_file_writer.h"

#include "core/base/digest/crc64.h"
#include "core/base/num.h"
#include "core/value/hash.h"

#include <stdio.h>

void rdb_file_put_magic(struct rdb_writer *w, unsigned version) {
    char text[16];
    must(version <= 9999);
    int len =
        snprintf(text, sizeof text, version == RDB_VERSION_VALKEY ? "VALKEY%03u" : "REDIS%04u", version);
    must(len == RDB_FILE_MAGIC_BYTES);
    rdb_writer_raw(w, text, RDB_FILE_MAGIC_BYTES);
}

void rdb_file_put_aux(struct rdb_writer *w, const char *name, struct bytes value) {
    rdb_writer_byte(w, RDB_OP_AUX);
    rdb_writer_string(w, bytes_cstr(name));
    rdb_writer_string(w, value);
}

static void put_number(struct rdb_writer *w, const char *name, int64_t value) {
    char text[NUM_INT_TEXT_MAX];
    rdb_file_put_aux(w, name, bytes_of(text, num_from_int(text, value)));
}

void rdb_file_put_position(struct rdb_writer *w, const char *id, int64_t offset, int db) {
    rdb_file_put_aux(w, "repl-id", bytes_cstr(id));
    if (offset >= 0)
        put_number(w, "repl-offset", offset);
    put_number(w, "repl-stream-db", db);
}

void rdb_file_put_indexes_revision(struct rdb_writer *w, uint64_t revision) {
    char text[NUM_INT_TEXT_MAX];
    rdb_file_put_aux(w, RDB_FILE_INDEXES_REVISION, bytes_of(text, num_from_uint(text, revision)));
}

void rdb_file_put_info(struct rdb_writer *w, const struct rdb_file_info *info) {
    rdb_file_put_aux(w, "redis-ver", bytes_cstr(info->redis_version));
    put_number(w, "redis-bits", 64);
    put_number(w, "ctime", info->created_s);
    put_number(w, "used-mem", (int64_t)info->used_bytes);
    if (info->repl_id != NULL)
        rdb_file_put_position(w, info->repl_id, info->repl_offset, info->stream_db);
    else if (info->stream_db != 0)
        put_number(w, "repl-stream-db", info->stream_db);
    put_number(w, "aof-base", info->is_aof_base);
    if (info->slot_record.len != 0)
        rdb_file_put_aux(w, "basalt-slot-record", info->slot_record);
    if (info->indexes_revision != 0)
        rdb_file_put_indexes_revision(w, info->indexes_revision);
    if (info->indexes.len != 0) {
        rdb_writer_byte(w, RDB_OP_MODULE_AUX);
        rdb_writer_raw(w, info->indexes.ptr, info->indexes.len);
    }
}

void rdb_file_put_db(struct rdb_writer *w, int db) {
    rdb_writer_byte(w, RDB_OP_SELECT_DB);
    rdb_writer_length(w, (uint64_t)db);
}

void rdb_file_put_sizes(struct rdb_writer *w, uint64_t keys, uint64_t expiring) {
    rdb_writer_byte(w, RDB_OP_RESIZE_DB);
    rdb_writer_length(w, keys);
    rdb_writer_length(w, expiring);
}

static void put_access(struct rdb_writer *w, struct rdb_access access) {
    if (access.has_idle) {
        rdb_writer_byte(w, RDB_OP_IDLE);
        rdb_writer_length(w, access.idle);
    }
    if (access.has_frequency) {
        rdb_writer_byte(w, RDB_OP_FREQ);
        rdb_writer_byte(w, access.frequency);
    }
    if (access.is_blessed)
        rdb_writer_byte(w, RDB_OP_NO_EVICT);
}

void rdb_file_put_key(struct rdb_writer *w, const struct entry *e, unsigned type_byte,
                      struct rdb_access access) {
    if (UNLIKELY(access.skip_mark != 0)) {
        rdb_writer_byte(w, RDB_OP_AUX);
        rdb_writer_raw(w, RDB_FILE_SKIP_MARK.ptr, RDB_FILE_SKIP_MARK.len);
        rdb_writer_raw(w, &access.skip_mark, sizeof access.skip_mark);
    }
    if (UNLIKELY(access.has_name_mark)) {
        struct buf mark = {0};
        hash_put_name_mark(e, &mark);
        rdb_file_put_aux(w, RDB_FILE_NAME_MARK.ptr + 1, buf_bytes(&mark));
        buf_deinit(&mark);
    }
    if (entry_has_expire(e)) {
        rdb_writer_byte(w, RDB_OP_EXPIRE_MS);
        rdb_writer_time(w, entry_expire_ms(e));
    }
    put_access(w, access);
    rdb_writer_byte(w, type_byte);
    rdb_writer_string(w, entry_key(e));
}

void rdb_file_put_head(struct rdb_writer *w, const struct rdb_saver *saver, struct rdb_access access) {
    rdb_file_put_key(w, saver->entry, rdb_type_out(saver->type), access);
}

void rdb_file_begin_entry(struct rdb_writer *w, struct rdb_saver *saver, const struct entry *e,
                          struct rdb_access access) {
    rdb_saver_begin(saver, e, RDB_TARGET_PORTABLE);
    rdb_file_put_head(w, saver, access);
}

void rdb_file_put_end(struct rdb_writer *w, uint64_t crc) {
    static const unsigned char end = RDB_OP_END;
    rdb_writer_byte(w, end);
    rdb_writer_u64(w, crc64_feed(crc, &end, 1));
}

void rdb_file_put_end_no_checksum(struct rdb_writer *w) {
    rdb_writer_byte(w, RDB_OP_END);
    rdb_writer_u64(w, 0);
}
