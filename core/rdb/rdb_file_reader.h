/* rdb_file_reader.h: sequential reader of an untrusted RDB file.
 *
 *     rdb_file_open(&f, source);
 *     while ((item = rdb_file_next(&f)) != RDB_ITEM_END && item != RDB_ITEM_BAD)
 *         if (item == RDB_ITEM_ENTRY && is_wanted(f.key.bytes))
 *             entry = rdb_file_load(&f, &rules, &result);
 *     rdb_file_close(&f);
 *
 * Accepts Redis and Valkey files of any version; an unknown type or opcode is an error. Memory use does not
 * depend on the size of a record.
 *
 * Strings are valid until the next call. Thread: the owner's. */
#pragma once

#include "core/rdb/rdb_file_writer.h"
#include "core/rdb/rdb_stub.h"
#include "core/rdb/rdb_template.h"
#include "core/rdb/rdb_window.h"

/* What rdb_file_next has found. Each comment names the fields of struct rdb_file_reader that the item sets. */
enum rdb_item {
    RDB_ITEM_ENTRY,      /* key, type, db, expire_ms, access: a value may be loaded now */
    RDB_ITEM_AUX,        /* name, value */
    RDB_ITEM_FUNCTION,   /* value: the source text of a library */
    RDB_ITEM_MODULE_AUX, /* name: a module type; value: the record from its ID on, or empty above 256 MiB */
    RDB_ITEM_COMMAND, /* value: a RESP array of strings, to be run in `db` before the next item is loaded */
    RDB_ITEM_END,     /* checksum_stored, checksum_computed; nothing may be read any more */
    RDB_ITEM_BAD,     /* why */
};

enum { RDB_FILE_WHY_MAX = 512 };

struct rdb_file_reader {
    /* Set by the caller if the file may have stubs. */
    const struct rdb_stub_check *stubs;
    struct rdb_window window;
    bool is_strict;          /* set by the caller: an unknown version is an error */
    struct rdb_meter *meter; /* optional, set by the caller: for decoding values */
    unsigned version;        /* of the file */
    uint64_t db;             /* the database of the last entry */
    uint64_t db_keys;        /* untrusted key count of that database; 0: unknown */
    unsigned type;           /* the last entry's enum rdb_type */
    int64_t expire_ms;       /* unix time, or ENTRY_NO_EXPIRE */
    struct rdb_access access;
    struct rdb_string key;
    uint64_t key_at; /* file offset of the key */
    struct rdb_string name;
    struct rdb_string value;
    uint64_t checksum_offset;   /* at the end: offset of the checksum */
    uint64_t end;               /* at the end: offset after the checksum */
    uint64_t checksum_stored;   /* at the end: the stored checksum; 0: none */
    uint64_t checksum_computed; /* at the end: the checksum computed */
    char why[RDB_FILE_WHY_MAX]; /* after a failure: the message for the log */
    /* With RDB_ITEM_BAD: the file is intact, and the reader has reached the limit of rdb_file_jump between two
     * records. */
    bool is_at_limit;
    /* The hash templates, or NULL. They do not change after the first key, and rdb_load_value needs them for a taken
     * value. To keep them after rdb_file_close, take them and leave NULL here. */
    struct rdb_template_table *templates;

    /* Private. */
    bool has_value;    /* the last entry's value has not been read yet */
    bool is_past_head; /* a key has been read, or the start of the file has not */
    uint64_t limit;
    struct rdb_string name_mark;
};

/* Prepares to read from `source`. The first rdb_file_next reads the signature. */
void rdb_file_open(struct rdb_file_reader *f, struct rdb_source source);
void rdb_file_close(struct rdb_file_reader *f);

/* Reads only from offset `from` to `limit`, as rdb_window_jump does, so that several readers can share a file. Unless
 * `from` is 0, the caller must have set f->version, and f->db is UINT64_MAX until the file selects a database. */
void rdb_file_jump(struct rdb_file_reader *f, uint64_t from, uint64_t limit);

/* Reads up to the next item. If the caller has not read the previous entry's value, that value is skipped. */
enum rdb_item rdb_file_next(struct rdb_file_reader *f);

/* After RDB_ITEM_ENTRY: false, with `why` set, if the value belongs to an unknown module type or encoding version, or
 * to a type of rdb_absent.h. rdb_file_next can still pass over it. */
bool rdb_file_is_value_supported(struct rdb_file_reader *f) ATTR_MUST_USE;

/* After RDB_ITEM_ENTRY, for a caller that skips the value: charges `limits` as a load would, for a compressed bitmap
 * or the names of a template. Returns false, with `why` set, if it does not fit. */
bool rdb_file_admit_expansion(struct rdb_file_reader *f, const struct rdb_expansion *limits) ATTR_MUST_USE;

/* Call at most once after RDB_ITEM_ENTRY. Gives the entry with its expiry, or NULL. RDB_LOAD_EMPTY (written by
 * old Redis versions) means skip the key; any other failure sets `why`. */
struct entry *rdb_file_load(struct rdb_file_reader *f, const struct rdb_rules *rules,
                            enum rdb_loaded *result_out);

/* Instead of rdb_file_load: checks the value's structure without decoding it. A failure sets `why`. */
bool rdb_file_skip_value(struct rdb_file_reader *f) ATTR_MUST_USE;

enum rdb_taken {
    RDB_TAKEN,
    RDB_TAKE_TOO_LARGE, /* nothing has been consumed; the value may still be loaded or skipped */
    RDB_TAKE_BAD,       /* the value is corrupt or unsupported; `why` is set */
};

/* Instead of rdb_file_load: checks the value's structure, and borrows its encoded bytes for a later rdb_load_value.
 * Gives up with RDB_TAKE_TOO_LARGE if the value has far more than `bytes_max` bytes, which must not be 0. */
enum rdb_taken rdb_file_take_value(struct rdb_file_reader *f, size_t bytes_max, struct bytes *value_out);

/* Writes the message, of at most RDB_FILE_WHY_MAX bytes, for a value that rdb_load_value has rejected. */
void rdb_file_describe_failure(struct bytes key, uint64_t db, uint64_t key_at, enum rdb_loaded result,
                               char *why_out);

/* True if the stored checksum is absent or equals the computed one. */
static inline bool rdb_file_is_checksum_valid(uint64_t checksum_stored, uint64_t checksum_computed) {
    return checksum_stored == 0 || checksum_stored == checksum_computed;
}

/* Appends the first 100 bytes of a key for a log line, with unprintable bytes as \xHH. */
void rdb_file_put_name(struct buf *to, struct bytes key);

/* Call it after RDB_OP_AUX. If the field is a skip mark, reads it and returns true; `r` fails if it is cut off. */
bool rdb_file_take_skip_mark(struct rdb_reader *r, struct rdb_access *access);
