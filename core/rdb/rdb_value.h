/* rdb_value.h: serializes and deserializes values of every type.
 *
 * Snapshots, DUMP and RESTORE all carry values in Redis's RDB format: a type byte and a *body* (rdb_format.h). After
 * `SET k hello` the type is 00 and the body is 05 'h' 'e' 'l' 'l' 'o'. After `SET k 300` the body is c1 2c 01.
 *
 * Saving is incremental, so a large value neither fills a buffer nor blocks a shard:
 *
 *     rdb_saver_begin(&saver, e, RDB_TARGET_PORTABLE);
 *     rdb_writer_byte(&w, saver.type);
 *     while (!rdb_saver_step(&saver, &w, 64 << 10))
 *         ... drain w.out, and let the shard do other work ...
 *
 *   I1  The value does not change between the steps, unless it is frozen (rdb_freeze).
 *   I2  A saver owns nothing, so it can be abandoned at any time.
 *   I3  Loading accepts untrusted bytes, and yields either a valid entry or an error and no entry.
 *
 * Thread: the value's owner.
 *
 * core/rdb opens no files, uses no clock or keyspace, and trusts none of its input. */
#pragma once

#include "core/rdb/rdb_reader.h"
#include "core/rdb/rdb_writer.h"
#include "core/value/frozen_entry.h"
#include "core/value/hash.h"
#include "core/value/list.h"
#include "core/value/set.h"
#include "core/value/zset.h"

struct rdb_window;

/* Who will read the saved value, as flags. This decides which RDB types may be used. */
enum rdb_target {
    RDB_TARGET_PORTABLE = 0,     /* Redis 7.0 and later, unless the value uses newer features */
    RDB_TARGET_BASALT = 1 << 0,  /* Basalt's own AOF: lossless; used alone */
    RDB_TARGET_REPLICA = 1 << 1, /* a hash whose field TTLs are all gone is an ordinary hash again */
    RDB_TARGET_VALKEY = 1 << 2,  /* like REPLICA, with Valkey 9's encoding of field TTLs; not for rdb_dump */

    /* These matter only for a value that has no form for all readers (rdb_type_ops.is_ambiguous). Without them, it gets
     * the legacy format of listpacks (rdb_listpack.h). */
    RDB_TARGET_SHORT = 1 << 3, /* the short format, in the newest RDB version that Redis and Valkey share */
    RDB_TARGET_REDIS_8_8 =
        1 << 4, /* the short format, in the RDB version under which Redis 8.8 to 8.12 all load it */
};

struct rdb_hash_cursor {
    struct hash_iter walk;  /* the position in a small hash */
    struct packed_at table; /* the position in a table */
    int64_t earliest_ms;    /* the base of the relative TTLs of RDB_HASH_METADATA */
};

struct rdb_list_cursor {
    size_t done; /* nodes written so far */
    struct qlist_reader reader;
};

/* A value to be saved as it is now, however it changes meanwhile. */
struct rdb_frozen {
    struct frozen_entry value;
    enum rdb_target target;
    enum rdb_type type;
    struct buf tail; /* the output of rdb_type_ops.save_tail at the moment of freezing */
};

enum { RDB_CURSOR_WORDS = 82 };

struct rdb_saver {
    const struct entry *entry; /* borrowed */
    struct cow *cow;           /* for reading a frozen value; NULL for any other */
    struct bytes tail;         /* rdb_frozen.tail of a frozen value */
    enum rdb_target target;
    enum rdb_type type;
    bool is_begun;      /* the header has been written */
    bool has_module_id; /* the ID of a module value has been written */
    union {
        size_t bytes; /* string: bytes written */
        struct rdb_list_cursor list;
        struct set_iter set;
        struct rdb_hash_cursor hash;
        struct rank_cursor zset;
        uint64_t own[RDB_CURSOR_WORDS]; /* see RDB_SAVER_CURSOR */
    } at;
};

/* The oldest RDB version whose readers know the type. */
unsigned rdb_version_of(enum rdb_type type);

/* Maps a type byte to enum rdb_type; Redis and Valkey assign numbers from 22 differently. */
unsigned rdb_type_in(unsigned version, unsigned type);

/* The byte that is written for a type: the inverse of rdb_type_in. */
unsigned rdb_type_out(enum rdb_type type);

/* The name of the type's container, such as "Intset", for log messages. For a type without one it is the word "its". A
 * static string. */
const char *rdb_container_name(unsigned type);

/* True if a body of this type can be skipped, and loaded unless it belongs to an unknown module. */
bool rdb_type_is_known(unsigned type);

/* Skips a body without decoding it, as rdb_skip does. rdb_type_is_known must be true for the type. */
void rdb_value_skip(struct rdb_window *w, unsigned type);

/* Starts saving the entry's value, which it borrows. The caller writes saver->type before the body. */
void rdb_saver_begin(struct rdb_saver *saver, const struct entry *e, enum rdb_target target);

/* Freezes the entry's value, or returns false, as frozen_entry_begin does. After success the caller must free both
 * frozen->value and frozen->tail. */
bool rdb_freeze(struct rdb_frozen *frozen, const struct entry *e, enum rdb_target target,
                struct cow_account *account) ATTR_MUST_USE;

/* Starts saving a frozen value, which it borrows. Every saver of the same frozen value writes the same bytes. */
void rdb_saver_begin_frozen(struct rdb_saver *saver, const struct rdb_frozen *frozen);

/* The oldest RDB version whose readers can load the value that is being saved. */
unsigned rdb_saver_version(const struct rdb_saver *saver);

/* Appends about `bytes_max` more bytes; true when the body is complete. Strings longer than that are not compressed. */
bool rdb_saver_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max);

/* Limits the values that can be any number of times larger than their input: a compressed bitmap, which becomes a
 * string, and a hash that gets its own copy of a template's names. All zero allows only an empty bitmap, but any
 * hash. */
struct rdb_expansion {
    uint64_t string_bytes_max;
    /* Optional; asked before the bytes are allocated. */
    bool (*admit)(void *ctx, enum value_type type, uint64_t bytes);
    void *ctx;
};

static inline bool rdb_expansion_admits(const struct rdb_expansion *expansion, enum value_type type,
                                        uint64_t bytes) {
    return expansion->admit == NULL || expansion->admit(expansion->ctx, type, bytes);
}

/* Configured encoding limits. */
struct rdb_rules {
    struct list_rules list;
    struct set_rules set;
    struct zset_limits zset;
    struct hash_limits hash;
    struct rdb_expansion expansion;
    bool keeps_quicklist; /* a short list does not become a listpack */
};

/* Parameters of a load; the key is copied into the entry. */
struct rdb_load {
    struct bytes key;
    int64_t expire_ms;             /* unix time, or ENTRY_NO_EXPIRE */
    const struct rdb_rules *rules; /* borrowed */
    unsigned module_version;       /* set for rdb_type_ops.load of a module type */
};

enum rdb_loaded {
    RDB_LOADED,
    RDB_LOAD_EMPTY,     /* an empty collection: no key is created */
    RDB_LOAD_CORRUPT,   /* truncated or invalid data */
    RDB_LOAD_UNKNOWN,   /* no such type, module type or encoding version */
    RDB_LOAD_NO_MEMORY, /* allocation failed */
    RDB_LOAD_TOO_LARGE, /* a bitmap exceeds struct rdb_expansion */
};

/* Explains RDB_LOAD_TOO_LARGE, after the words "the value". */
#define RDB_TOO_LARGE_TEXT                                                                                   \
    "is a compressed bitmap that does not fit as a string; raise proto-max-bulk-len or maxmemory"

/* Reads one body of the type. Gives the entry if *result_out is RDB_LOADED, and otherwise returns NULL. */
struct entry *rdb_load_value(struct rdb_reader *r, unsigned type, const struct rdb_load *how,
                             enum rdb_loaded *result_out);
