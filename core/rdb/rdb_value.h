/* rdb_value.h: serializes and deserializes values of every type.
 *
 * Saving is incremental, so a large value neither fills a buffer nor blocks a shard. The value must not change
 * between steps, unless it is frozen. A saver owns nothing and can be abandoned at any time.
 *
 * Loading accepts untrusted bytes and yields a valid value or an error. Thread: the value's owner. */
#pragma once

#include "core/rdb/rdb_reader.h"
#include "core/rdb/rdb_writer.h"
#include "core/value/frozen_entry.h"
#include "core/value/hash.h"
#include "core/value/list.h"
#include "core/value/set.h"
#include "core/value/zset.h"

struct rdb_window;

/* The intended reader. */
enum rdb_target {
    RDB_TARGET_PORTABLE, /* Redis 7.0 and later, unless the value uses newer features */
    RDB_TARGET_BASALT,   /* Basalt's own AOF: lossless */
    RDB_TARGET_REPLICA, /* like PORTABLE, but a hash whose field TTLs are all gone is an ordinary hash again */
    RDB_TARGET_VALKEY,  /* like REPLICA, with the encoding of Valkey 9 for field TTLs; not for rdb_dump */
};

struct rdb_hash_cursor {
    struct hash_iter walk; /* in a listpack */
    struct packed_at table;
    int64_t earliest_ms;
};

struct rdb_list_cursor {
    size_t done; /* nodes */
    struct qlist_reader reader;
};

/* A value to be saved as it is now, however it changes meanwhile. */
struct rdb_frozen {
    struct frozen_entry value;
    enum rdb_type type;
    struct buf tail; /* the end of the body, if copy-on-write does not cover it */
};

enum { RDB_CURSOR_WORDS = 82 };

struct rdb_saver {
    const struct entry *entry; /* borrowed */
    struct cow *cow;           /* of a frozen value, else NULL */
    struct bytes tail;         /* of a frozen value */
    enum rdb_type type;
    bool is_begun; /* the header has been written */
    bool has_module_id;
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

/* The inverse: the byte that is written for a type. */
unsigned rdb_type_out(enum rdb_type type);

/* Name of the type's container encoding, for log messages. Static string. */
const char *rdb_container_name(unsigned type);

/* True if a body of this type can be skipped, and loaded unless it belongs to an unknown module. */
bool rdb_type_is_known(unsigned type);

/* As rdb_skip, for a body of a known type. */
void rdb_value_skip(struct rdb_window *w, unsigned type);

/* Starts saving the entry's value, which it borrows. The caller writes saver->type before the body. */
void rdb_saver_begin(struct rdb_saver *saver, const struct entry *e, enum rdb_target target);

/* Freezes the entry as frozen_entry_begin does. Afterwards the caller frees both `value` and `tail`. */
bool rdb_freeze(struct rdb_frozen *frozen, const struct entry *e, enum rdb_target target,
                struct cow_account *account) ATTR_MUST_USE;

/* Like rdb_saver_begin. Every saver of the same frozen value writes the same bytes. */
void rdb_saver_begin_frozen(struct rdb_saver *saver, const struct rdb_frozen *frozen);

/* Appends about `bytes_max` more bytes; true when the body is complete. Strings longer than that are not compressed. */
bool rdb_saver_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max);

/* Configured encoding limits. */
struct rdb_rules {
    struct list_rules list;
    struct set_rules set;
    struct zset_limits zset;
    struct hash_limits hash;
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
};

/* Reads one body of the type. Gives the entry, NULL unless RDB_LOADED. */
struct entry *rdb_load_value(struct rdb_reader *r, unsigned type, const struct rdb_load *how,
                             enum rdb_loaded *result_out);
