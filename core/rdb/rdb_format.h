/* rdb_format.h: the numbers of the RDB format: how Redis writes values into snapshots, DUMP payloads and streams to
 * replicas.
 *
 * A value is one type byte and a body made of lengths, strings and doubles:
 *
 *   length   00nnnnnn                      0..63
 *            01nnnnnn nnnnnnnn             0..16383, high bits first
 *            0x80 + 4 bytes                big endian
 *            0x81 + 8 bytes                big endian
 *            11cccccc                      no length: the string that follows has encoding c
 *   string   length, then as many bytes; or an encoding:
 *            0xc0 + 1, 0xc1 + 2, 0xc2 + 4  a signed little-endian integer, whose decimal text is the string
 *            0xc3                          LZF: length of the packed bytes, length of the string, packed bytes
 *   double   8 bytes, little endian; in the oldest type a length byte and a text, where 253, 254 and 255 are NaN,
 *            infinity and minus infinity
 *   time     8 bytes, little endian: unix milliseconds
 *
 * Type numbers are those of Redis. Valkey 9 and later (RDB version 80) number the types from 22 on differently;
 * rdb_type_in translates them. */
#pragma once

enum rdb_type {
    RDB_STRING = 0,
    RDB_LIST = 1,                 /* count, elements */
    RDB_SET = 2,                  /* count, members */
    RDB_ZSET = 3,                 /* count, (member, score as text) */
    RDB_HASH = 4,                 /* count, (field, value) */
    RDB_ZSET_2 = 5,               /* count, (member, score in binary) */
    RDB_MODULE = 7,               /* module ID and fields: rdb_module.h */
    RDB_HASH_ZIPMAP = 9,          /* one string: a zipmap */
    RDB_LIST_ZIPLIST = 10,        /* one string: a ziplist */
    RDB_SET_INTSET = 11,          /* one string: an intset */
    RDB_ZSET_ZIPLIST = 12,        /* one string: a ziplist of member, score */
    RDB_HASH_ZIPLIST = 13,        /* one string: a ziplist of field, value */
    RDB_LIST_QUICKLIST = 14,      /* count, ziplists */
    RDB_STREAM_LISTPACKS = 15,    /* up to Redis 6 */
    RDB_HASH_LISTPACK = 16,       /* one string: a listpack of field, value */
    RDB_ZSET_LISTPACK = 17,       /* one string: a listpack of member, score */
    RDB_LIST_QUICKLIST_2 = 18,    /* count, (kind of node, listpack or single element) */
    RDB_STREAM_LISTPACKS_2 = 19,  /* adds the counters of Redis 7.0 */
    RDB_SET_LISTPACK = 20,        /* one string: a listpack of members */
    RDB_STREAM_LISTPACKS_3 = 21,  /* adds when a consumer was last active */
    RDB_HASH_METADATA_RC = 22,    /* Redis 7.4 release candidates: count, (expiry or 0, field, value) */
    RDB_HASH_LISTPACK_EX_RC = 23, /* Redis 7.4 release candidates: type 25 without the earliest time */
    RDB_HASH_METADATA = 24,       /* earliest time, count, (time to live, field, value) */
    RDB_HASH_LISTPACK_EX = 25,    /* earliest time, one string: a listpack of field, value, time */
    RDB_STREAM_LISTPACKS_4 = 26,  /* adds the state of XADD IDMP */
    RDB_STREAM_LISTPACKS_5 = 27,  /* pending messages may have no consumer */
    RDB_ARRAY = 28,               /* count, insert position, (index, kind, value) */
    RDB_HASH_NAMED_LISTPACK = 29, /* a template, one string: a listpack of an ID and the values */
    RDB_HASH_REF_LISTPACK = 30,   /* one string: a listpack of a template's ID and the values */
    RDB_HASH_NAMED_ARRAY = 31,    /* a template, values */
    RDB_HASH_REF_ARRAY = 32,      /* a template's ID, values */
    RDB_BITMAP = 33,              /* length in bytes, one string: a Roaring bitmap */
    RDB_SET_LISTPACK_EX = 34,     /* a small set with member TTLs */
    RDB_SET_METADATA = 35,        /* a large set with member TTLs */
    RDB_GCRA = 36,                /* a rate limiter, which only special builds of Redis have */
    RDB_HASH_VALKEY = 222,        /* Valkey's 22: count, (field, value, time or -1) */
    RDB_TYPE_NONE = 223,          /* an unknown Valkey type */
    RDB_PATH_HASH = 224,          /* Valkey's 23: count, (path, count, (field, value)) */
};

enum {
    RDB_VERSION_OLDEST = 6,
    RDB_VERSION_COMMON = 10,    /* written unless a value needs more; Redis 7.0 reads it */
    RDB_VERSION_SHARED = 11,    /* the newest that both Redis and Valkey read */
    RDB_VERSION_FIELD_TTL = 12, /* the first with hash field TTLs */
    RDB_VERSION_8_10 = 15,      /* the version of Redis 8.10 */
    RDB_VERSION_8_12 = 17,      /* the version of Redis 8.12; builds before its release had 16 */
    RDB_VERSION_NEWEST = 17,    /* the newest version of Redis that is known */
    RDB_VERSION_VALKEY = 80,    /* from this version on, the type numbers are Valkey's */
    RDB_VERSION_VALKEY_9_2 = 81,

    RDB_LENGTH_32 = 0x80,
    RDB_LENGTH_64 = 0x81,
    RDB_ENCODED = 0xc0,
    RDB_ENCODED_INT8 = 0xc0,
    RDB_ENCODED_INT16 = 0xc1,
    RDB_ENCODED_INT32 = 0xc2,
    RDB_ENCODED_LZF = 0xc3,

    RDB_NODE_PLAIN = 1,  /* RDB_LIST_QUICKLIST_2: the node is one element */
    RDB_NODE_PACKED = 2, /* the node is a listpack */
};

static inline bool rdb_format_is_known_version(unsigned version) {
    return version <= RDB_VERSION_NEWEST || version == RDB_VERSION_VALKEY ||
           version == RDB_VERSION_VALKEY_9_2;
}

/* Opcodes. A record is [expiry] [access] type key body; the other opcodes come between records.
 *
 *   REDISnnnn      magic with a four-digit version
 *   AUX            name and value, both strings
 *   SELECT_DB      length: the database of the following records
 *   RESIZE_DB      two lengths: keys, keys with a TTL; a sizing hint
 *   FUNCTION       string: source of a function library
 *   SLOT_INFO      three lengths: slot, keys, keys with a TTL; a sizing hint
 *   MODULE_AUX     module data without a key, encoded like a module value
 *   EXPIRE_MS      time
 *   IDLE, FREQ     length: idle seconds; one byte: LFU counter
 *   END            followed by the CRC64 of all previous bytes, little endian; 0: none */
enum rdb_opcode {
    RDB_OP_NO_EVICT = 241,    /* Redis only: the next key is protected from eviction */
    RDB_OP_TEMPLATE = 242,    /* Redis only: ID, count, field names */
    RDB_OP_UPDATE = 242,      /* Valkey 9.2 only: a command in RESP, which changes the keys before it */
    RDB_OP_KEY_META = 243,    /* Redis only: what modules have attached to the next key */
    RDB_OP_SLOT_IMPORT = 243, /* Valkey only: job name, count, (first slot, last slot) */
    RDB_OP_SLOT_INFO = 244,
    RDB_OP_FUNCTION = 245,
    RDB_OP_FUNCTION_RC = 246, /* of release candidates of Redis 7.0 */
    RDB_OP_MODULE_AUX = 247,
    RDB_OP_IDLE = 248,
    RDB_OP_FREQ = 249,
    RDB_OP_AUX = 250,
    RDB_OP_RESIZE_DB = 251,
    RDB_OP_EXPIRE_MS = 252,
    RDB_OP_EXPIRE_SECONDS = 253, /* 4 bytes, little endian; only old files have it */
    RDB_OP_SELECT_DB = 254,
    RDB_OP_END = 255,
};
