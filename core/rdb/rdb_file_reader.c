/* rdb_file_reader.c: parses opcodes and records.
 *
 *   I1  Between calls the position is at an opcode, or at a value (`has_value`).
 *   I2  expire_ms and access apply to the next record only. */
#include "core/rdb/rdb_file_reader.h"

#include "core/base/time_units.h"
#include "core/rdb/rdb_absent.h"
#include "core/rdb/rdb_listpack.h"
#include "core/rdb/rdb_module.h"
#include "core/rdb/rdb_skip.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

enum {
    VERSION_WITH_CHECKSUM = 5,
    NAME_BYTES_MAX = 100,
    MODULE_BYTES_MAX = 256 << 20,
    COMMAND_BYTES_MAX = 1 << 30,
    OPCODES_FROM = 200, /* lower numbers are value types */
};

void rdb_file_open(struct rdb_file_reader *f, struct rdb_source source) {
    *f = (struct rdb_file_reader){.expire_ms = ENTRY_NO_EXPIRE, .limit = RDB_WINDOW_NO_LIMIT};
    rdb_window_init(&f->window, source);
}

static void file_free_strings(struct rdb_file_reader *f) {
    rdb_string_deinit(&f->key);
    rdb_string_deinit(&f->name);
    rdb_string_deinit(&f->value);
    rdb_string_deinit(&f->name_mark);
}

void rdb_file_jump(struct rdb_file_reader *f, uint64_t from, uint64_t limit) {
    must((from == 0) == (f->version == 0));
    file_free_strings(f);
    rdb_window_jump(&f->window, from, limit);
    f->db = from == 0 ? 0 : UINT64_MAX;
    f->db_keys = 0;
    f->limit = limit;
    f->is_past_head |= from != 0;
    f->has_value = false;
    f->is_at_limit = false;
}

void rdb_file_close(struct rdb_file_reader *f) {
    file_free_strings(f);
    rdb_template_free_table(f->templates);
    rdb_window_deinit(&f->window);
}

void rdb_file_put_name(struct buf *to, struct bytes key) {
    for (size_t i = 0; i < key.len && i < NAME_BYTES_MAX; i++) {
        unsigned char c = (unsigned char)key.ptr[i];
        if (c < 0x80 && isprint(c))
            buf_put_char(to, (char)c);
        else
            buf_printf(to, "\\x%02x", c);
    }
    if (key.len > NAME_BYTES_MAX)
        BUF_PUT_LIT(to, "...");
}

/* ---- errors ---- */

static enum rdb_item file_refuse(struct rdb_file_reader *f, uint64_t offset, const char *what) {
    if (f->window.fault != ERR_OK)
        snprintf(f->why, sizeof f->why, "read error: %s", err_text(f->window.fault));
    else
        snprintf(f->why, sizeof f->why, "%s (at offset %" PRIu64 ")", what, offset);
    return RDB_ITEM_BAD;
}

static void describe_value(struct bytes key, uint64_t db, uint64_t key_at, const char *what, char *why_out) {
    struct buf name = {0};
    rdb_file_put_name(&name, key);
    snprintf(why_out, RDB_FILE_WHY_MAX,
             "the value of key '%.*s' in database %" PRIu64 " %s (at offset %" PRIu64 ")", (int)name.len,
             name.len ? name.ptr : "", db, what, key_at);
    buf_deinit(&name);
}

static const char *failure_text(enum rdb_loaded result) {
    if (result == RDB_LOAD_TOO_LARGE)
        return RDB_TOO_LARGE_TEXT;
    return result == RDB_LOAD_NO_MEMORY ? "does not fit in memory" : "is truncated or corrupt";
}

void rdb_file_describe_failure(struct bytes key, uint64_t db, uint64_t key_at, enum rdb_loaded result,
                               char *why_out) {
    describe_value(key, db, key_at, failure_text(result), why_out);
}

/* Reports that the last value is unsupported or corrupt. */
static enum rdb_item file_refuse_value(struct rdb_file_reader *f, const char *what) {
    if (f->window.fault != ERR_OK)
        return file_refuse(f, f->key_at, what);
    describe_value(f->key.bytes, f->db, f->key_at, what, f->why);
    return RDB_ITEM_BAD;
}

/* ---- parts ---- */

static bool file_read_magic(struct rdb_file_reader *f) {
    static const char redis[] = "REDIS", valkey[] = "VALKEY";
    const unsigned char *magic = rdb_reader_raw(&f->window.reader, RDB_FILE_MAGIC_BYTES);
    if (magic == NULL)
        return false;
    size_t at = memcmp(magic, redis, sizeof redis - 1) == 0     ? sizeof redis - 1
                : memcmp(magic, valkey, sizeof valkey - 1) == 0 ? sizeof valkey - 1
                                                                : 0;
    for (size_t i = at; i < RDB_FILE_MAGIC_BYTES; i++) {
        if (at == 0 || magic[i] < '0' || magic[i] > '9')
            return false;
        f->version = f->version * 10 + magic[i] - '0';
    }
    return f->version != 0;
}

/* Reads an AUX field. */
static enum rdb_item file_read_aux(struct rdb_file_reader *f, uint64_t at) {
    rdb_reader_string(&f->window.reader, &f->name);
    rdb_reader_string(&f->window.reader, &f->value);
    return rdb_reader_has_failed(&f->window.reader)
               ? file_refuse(f, at, "an AUX field is truncated or corrupt")
               : RDB_ITEM_AUX;
}

static enum rdb_item file_read_function(struct rdb_file_reader *f, uint64_t at) {
    rdb_reader_string(&f->window.reader, &f->value);
    return !rdb_reader_has_failed(&f->window.reader)
               ? RDB_ITEM_FUNCTION
               : file_refuse(f, at, "a function library is truncated or corrupt");
}

static enum rdb_item file_read_module(struct rdb_file_reader *f, uint64_t at) {
    struct rdb_window *w = &f->window;
    rdb_window_begin_keeping(w, MODULE_BYTES_MAX);
    rdb_module_name(rdb_reader_length(&w->reader), f->name.scratch);
    f->name.bytes = bytes_of(f->name.scratch, RDB_MODULE_NAME_BYTES);
    rdb_skip(w, "m");
    if (!rdb_window_end_keeping(w, &f->value.bytes)) {
        f->value.bytes = BYTES_NONE;
        rdb_skip(w, "lm");
    }
    return rdb_reader_has_failed(&w->reader) ? file_refuse(f, at, "module data is truncated or corrupt")
                                             : RDB_ITEM_MODULE_AUX;
}

/* Reads a line of RESP that consists of `marker` and a number. Returns 0 after failing the reader. */
static uint64_t file_read_resp_count(struct rdb_reader *r, char marker) {
    char digits[NUM_INT_TEXT_MAX];
    size_t len = 0;
    uint64_t count;
    bool is_valid = rdb_reader_byte(r) == (uint8_t)marker;
    while (len < sizeof digits && (digits[len] = (char)rdb_reader_byte(r)) != '\r')
        len++;
    if (is_valid && rdb_reader_byte(r) == '\n' && num_parse_uint(bytes_of(digits, len), &count))
        return count;
    rdb_reader_fail(r);
    return 0;
}

static enum rdb_item file_read_command(struct rdb_file_reader *f, uint64_t at) {
    struct rdb_window *w = &f->window;
    rdb_window_begin_keeping(w, COMMAND_BYTES_MAX);
    uint64_t count = file_read_resp_count(&w->reader, '*');
    for (uint64_t i = 0; i < count && !rdb_reader_has_failed(&w->reader); i++) {
        rdb_window_skip(w, file_read_resp_count(&w->reader, '$'));
        const unsigned char *end = rdb_reader_raw(&w->reader, 2);
        if (end == NULL || memcmp(end, "\r\n", 2) != 0)
            rdb_reader_fail(&w->reader);
    }
    if (!rdb_window_end_keeping(w, &f->value.bytes))
        return file_refuse(f, at, "a command is larger than 1 GiB");
    return count == 0 || rdb_reader_has_failed(&w->reader)
               ? file_refuse(f, at, "a command is truncated or corrupt")
               : RDB_ITEM_COMMAND;
}

static enum rdb_item file_read_end(struct rdb_file_reader *f, uint64_t at) {
    f->checksum_offset = at + 1;
    rdb_window_update_checksum(&f->window);
    f->checksum_computed = f->window.crc;
    if (f->version >= VERSION_WITH_CHECKSUM)
        f->checksum_stored = rdb_reader_u64(&f->window.reader);
    f->end = rdb_window_tell(&f->window);
    return rdb_reader_has_failed(&f->window.reader) ? file_refuse(f, at, "the checksum is truncated")
                                                    : RDB_ITEM_END;
}

static enum rdb_item file_read_key(struct rdb_file_reader *f, unsigned type, uint64_t at) {
    f->type = rdb_type_in(f->version, type);
    f->is_past_head = true;
    f->key_at = rdb_window_tell(&f->window);
    rdb_reader_string(&f->window.reader, &f->key);
    if (rdb_reader_has_failed(&f->window.reader))
        return file_refuse(f, at, "a key is truncated or corrupt");
    f->has_value = rdb_stub_is_type(f->type) ? f->stubs != NULL
                                             : rdb_type_is_known(f->type) || rdb_absent_find(f->type) != NULL;
    if (f->has_value)
        return RDB_ITEM_ENTRY;
    char what[100];
    snprintf(what, sizeof what, "is of type %u, which this version does not support in RDB version %u", type,
             f->version);
    return file_refuse_value(f, what);
}

static enum rdb_item file_refuse_opcode(struct rdb_file_reader *f, unsigned opcode, uint64_t at) {
    char what[80];
    if (opcode == RDB_OP_TEMPLATE && f->version < RDB_VERSION_VALKEY)
        return file_refuse(f, at, "a hash template follows a key");
    snprintf(what, sizeof what, "unknown opcode %u in RDB version %u", opcode, f->version);
    return file_refuse(f, at, what);
}

/* ---- items ---- */

/* The length of the name is tested first, so that a stream is not asked for more bytes than the field has. */
static bool take_field_head(struct rdb_reader *r, struct bytes head) {
    return rdb_reader_ensure(r, 1) && r->at[0] == (uint8_t)head.ptr[0] && rdb_reader_ensure(r, head.len) &&
           memcmp(r->at, head.ptr, head.len) == 0 && rdb_reader_raw(r, head.len) != NULL;
}

bool rdb_file_take_skip_mark(struct rdb_reader *r, struct rdb_access *access) {
    if (!take_field_head(r, RDB_FILE_SKIP_MARK))
        return false;
    const unsigned char *field = rdb_reader_raw(r, sizeof access->skip_mark);
    if (field != NULL)
        memcpy(&access->skip_mark, field, sizeof access->skip_mark);
    return true;
}

static bool file_take_name_mark(struct rdb_file_reader *f) {
    if (!take_field_head(&f->window.reader, RDB_FILE_NAME_MARK))
        return false;
    rdb_string_deinit(&f->name_mark);
    rdb_reader_string(&f->window.reader, &f->name_mark);
    f->access.name_mark = f->name_mark.bytes;
    return f->access.has_name_mark = true;
}

/* Reads an attribute of the next record, a template or a hint. False: the opcode is none of these. */
static bool file_read_attribute(struct rdb_file_reader *f, unsigned opcode) {
    struct rdb_reader *r = &f->window.reader;
    switch (opcode) {
    case RDB_OP_EXPIRE_MS: f->expire_ms = rdb_reader_time(r); return true;
    case RDB_OP_EXPIRE_SECONDS: {
        const unsigned char *raw = rdb_reader_raw(r, 4);
        uint32_t seconds =
            raw ? (uint32_t)raw[0] | (uint32_t)raw[1] << 8 | (uint32_t)raw[2] << 16 | (uint32_t)raw[3] << 24
                : 0;
        f->expire_ms = (int64_t)(int32_t)seconds * MS_PER_S;
        return true;
    }
    case RDB_OP_FREQ:
        f->access.frequency = rdb_reader_byte(r);
        f->access.has_frequency = true;
        return true;
    case RDB_OP_IDLE:
        f->access.idle = rdb_reader_length(r);
        f->access.has_idle = true;
        return true;
    case RDB_OP_NO_EVICT: f->access.is_blessed = f->version < RDB_VERSION_VALKEY; return f->access.is_blessed;
    case RDB_OP_AUX: return rdb_file_take_skip_mark(r, &f->access) || file_take_name_mark(f);
    case RDB_OP_SELECT_DB:
        f->db = rdb_reader_length(r);
        f->db_keys = 0;
        return true;
    case RDB_OP_RESIZE_DB:
        f->db_keys = rdb_reader_length(r);
        (void)rdb_reader_length(r);
        return true;
    case RDB_OP_TEMPLATE:
        if (f->version >= RDB_VERSION_VALKEY || f->is_past_head)
            return false;
        rdb_template_add(r, &f->templates);
        r->templates = f->templates;
        return true;
    case RDB_OP_KEY_META: /* also RDB_OP_SLOT_IMPORT */
        rdb_skip(&f->window, f->version < RDB_VERSION_VALKEY ? RDB_SKIP_KEY_META : "s(ll)");
        return true;
    case RDB_OP_SLOT_INFO: rdb_skip(&f->window, "lll"); return true;
    default: return false;
    }
}

/* Reads one of the items that rdb_file_next returns to its caller. */
static enum rdb_item file_read_item(struct rdb_file_reader *f, unsigned opcode, uint64_t at) {
    if (UNLIKELY(opcode == RDB_OP_UPDATE) && f->version >= RDB_VERSION_VALKEY_9_2)
        return file_read_command(f, at);
    switch (opcode) {
    case RDB_OP_AUX: return file_read_aux(f, at);
    case RDB_OP_FUNCTION: return file_read_function(f, at);
    case RDB_OP_FUNCTION_RC:
        return file_refuse(f, at, "unsupported function format of a Redis 7.0 release candidate");
    case RDB_OP_MODULE_AUX: return file_read_module(f, at);
    case RDB_OP_END: return file_read_end(f, at);
    default: return opcode < OPCODES_FROM ? file_read_key(f, opcode, at) : file_refuse_opcode(f, opcode, at);
    }
}

/* Skips the value if the caller did not load it. */
static bool file_skip_value(struct rdb_file_reader *f) {
    if (f->has_value && rdb_stub_is_type(f->type))
        rdb_skip(&f->window, rdb_stub_layout(f->type));
    else if (f->has_value)
        rdb_value_skip(&f->window, f->type);
    f->has_value = false;
    if (!rdb_reader_has_failed(&f->window.reader))
        return true;
    (void)file_refuse_value(f, failure_text(RDB_LOAD_CORRUPT));
    return false;
}

enum rdb_item rdb_file_next(struct rdb_file_reader *f) {
    struct rdb_window *w = &f->window;
    if (f->version == 0 && !file_read_magic(f))
        return file_refuse(f, 0, "not an RDB file: wrong signature");
    if (f->is_strict && !rdb_format_is_known_version(f->version))
        return file_refuse(f, 0,
                           "the RDB version is too new for rdb-version-check strict; set it to relaxed");
    if (!file_skip_value(f))
        return RDB_ITEM_BAD;
    file_free_strings(f);
    f->expire_ms = ENTRY_NO_EXPIRE; /* I2 */
    f->access = (struct rdb_access){0};
    for (;;) {
        uint64_t at = rdb_window_tell(w);
        unsigned opcode = rdb_reader_byte(&w->reader);
        if (rdb_reader_has_failed(&w->reader)) {
            f->is_at_limit = at == f->limit && f->expire_ms == ENTRY_NO_EXPIRE && !f->access.has_idle &&
                             !f->access.has_frequency && !f->access.is_blessed && f->access.skip_mark == 0 &&
                             !f->access.has_name_mark;
            return file_refuse(f, at, "unexpected end of file");
        }
        if (!file_read_attribute(f, opcode))
            return file_read_item(f, opcode, at);
        if (rdb_reader_has_failed(&w->reader))
            return file_refuse(f, at, "the file is truncated or corrupt");
    }
}

/* ---- values ---- */

/* Looks at the length that begins a value without consuming it. Returns false if it is damaged, which is reported
 * later, when the value is read. */
static bool file_peek_length(struct rdb_file_reader *f, uint64_t *length_out) {
    struct rdb_reader *r = &f->window.reader;
    struct rdb_reader ahead;
    (void)rdb_reader_ensure(r, RDB_MODULE_ID_BYTES); /* the longest form of a length */
    rdb_reader_init(&ahead, bytes_of(r->at, rdb_reader_left(r)));
    *length_out = rdb_reader_length(&ahead);
    return !rdb_reader_has_failed(&ahead);
}

/* rdb_template_unshared_bytes for a hash that refers to a template; 0 if it is damaged. May consume the value. */
static size_t file_unshared_bytes(struct rdb_file_reader *f) {
    struct rdb_reader lookup = {.templates = f->templates};
    uint64_t id;
    if (f->type == RDB_HASH_REF_LISTPACK) {
        unsigned char *lp = rdb_listpack_read(&f->window.reader);
        f->has_value = false;
        id = rdb_template_id_of(&lookup, lp);
        listpack_free(lp);
    } else if (!file_peek_length(f, &id)) {
        return 0;
    }
    return rdb_reader_has_failed(&lookup) ? 0 : rdb_template_unshared_bytes(rdb_template_get(&lookup, id));
}

bool rdb_file_admit_expansion(struct rdb_file_reader *f, const struct rdb_expansion *limits) {
    uint64_t len;
    bool fits = true;
    if (f->type == RDB_BITMAP && file_peek_length(f, &len))
        fits = len <= limits->string_bytes_max && rdb_expansion_admits(limits, VALUE_STRING, len);
    else if ((f->type == RDB_HASH_REF_LISTPACK || f->type == RDB_HASH_REF_ARRAY) &&
             rdb_template_has_unshared(f->templates))
        fits = rdb_expansion_admits(limits, VALUE_HASH, file_unshared_bytes(f));
    if (!fits)
        (void)file_refuse_value(
            f, failure_text(f->type == RDB_BITMAP ? RDB_LOAD_TOO_LARGE : RDB_LOAD_NO_MEMORY));
    return fits;
}

bool rdb_file_is_value_supported(struct rdb_file_reader *f) {
    uint64_t id;
    char why[RDB_MODULE_WHY_MAX];
    must(f->has_value);
    const struct rdb_absent_type *absent = rdb_absent_find(f->type);
    if (UNLIKELY(absent != NULL))
        (void)file_refuse_value(f, absent->why);
    if (LIKELY(f->type != RDB_MODULE))
        return absent == NULL;
    if (!file_peek_length(f, &id) || rdb_module_can_load(id, why))
        return true;
    (void)file_refuse_value(f, why);
    return false;
}

struct entry *rdb_file_load(struct rdb_file_reader *f, const struct rdb_rules *rules,
                            enum rdb_loaded *result_out) {
    struct rdb_load how = {.key = f->key.bytes, .expire_ms = f->expire_ms, .rules = rules};
    *result_out = RDB_LOAD_UNKNOWN;
    if (!rdb_file_is_value_supported(f))
        return NULL;
    f->window.reader.meter = f->meter;
    struct entry *e = rdb_stub_is_type(f->type)
                          ? rdb_stub_load(&f->window.reader, f->type, f->stubs, &how, result_out)
                          : rdb_load_value(&f->window.reader, f->type, &how, result_out);
    f->window.reader.meter = NULL;
    if (*result_out == RDB_LOADED || *result_out == RDB_LOAD_EMPTY)
        f->has_value = false;
    else
        (void)file_refuse_value(f, failure_text(*result_out));
    return e;
}

bool rdb_file_skip_value(struct rdb_file_reader *f) {
    return rdb_file_is_value_supported(f) && file_skip_value(f);
}

enum rdb_taken rdb_file_take_value(struct rdb_file_reader *f, size_t bytes_max, struct bytes *value_out) {
    rdb_window_begin_keeping(&f->window, bytes_max);
    bool is_valid = rdb_file_skip_value(f);
    if (rdb_window_end_keeping(&f->window, value_out))
        return is_valid ? RDB_TAKEN : RDB_TAKE_BAD;
    f->has_value = true;
    return RDB_TAKE_TOO_LARGE;
}
