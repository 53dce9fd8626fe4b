/* rdb_file_writer.h: writes the header, opcodes and footer of an RDB file (rdb_format.h). Call order:
 *
 *     rdb_file_put_magic(&w, version);
 *     rdb_file_put_info(&w, &info);
 *     for each database:
 *         rdb_file_put_db(&w, db);
 *         rdb_file_put_sizes(&w, keys, expiring);
 *         for each entry:
 *             rdb_file_begin_entry(&w, &saver, entry, access);
 *             while (!rdb_saver_step(&saver, &w, bytes_max)) ...
 *     rdb_file_put_end(&w, crc64 of everything so far);
 *
 * Blocks that start with rdb_file_put_db are independent and a database may repeat, so shards can write in
 * parallel. The magic has a fixed size and can be written last, once the required version is known. Nothing
 * fails. Thread: the writer's owner. */
#pragma once

#include "core/rdb/rdb_value.h"

enum { RDB_FILE_MAGIC_BYTES = 9, RDB_FILE_END_BYTES = 9 };

/* The AUX fields of the header. */
struct rdb_file_info {
    const char *redis_version; /* the version of Redis that Basalt is compatible with */
    int64_t created_s;         /* unix time */
    uint64_t used_bytes;       /* memory in use */
    bool is_aof_base;          /* the file is the base of an AOF */
    int stream_db;             /* the database in which a replication stream continues after the file */
    const char *repl_id;       /* the ID of that replication stream; NULL if unknown */
    int64_t repl_offset;       /* the offset in that stream; -1 if the caller writes this AUX field later */
    struct bytes indexes;      /* the record of search indexes, without its opcode; empty if there are none */
    uint64_t indexes_revision; /* of the search indexes of a cluster node; 0 is not written */
    struct bytes slot_record;  /* the slots that the cluster's shard is moving, for a replica; may be empty */
};

/* What follows RDB_OP_AUX in the field that has the next key's skip mark: the name, and the tag of a 32-bit integer. */
#define RDB_FILE_SKIP_MARK BYTES_LIT("\013basalt-skip\302")

/* The name of the AUX field that has the next key's name mark (core/value/hash.h), after its length. */
#define RDB_FILE_NAME_MARK BYTES_LIT("\014basalt-names")

/* The eviction state and the marks of a key. A record may have any of these fields. */
struct rdb_access {
    uint64_t idle;     /* for LRU: seconds */
    uint8_t frequency; /* for LFU: a logarithmic counter */
    bool has_idle, has_frequency;
    bool is_blessed; /* RDB_OP_NO_EVICT, which needs RDB_VERSION_8_12 */
    bool has_name_mark;
    uint32_t skip_mark;     /* see engine_skip_mark; 0: none */
    struct bytes name_mark; /* borrowed from the reader; a writer takes the mark from the entry */
};

/* Writes the signature, such as REDIS0010, in RDB_FILE_MAGIC_BYTES bytes. */
void rdb_file_put_magic(struct rdb_writer *w, unsigned version);

void rdb_file_put_info(struct rdb_writer *w, const struct rdb_file_info *info);
void rdb_file_put_aux(struct rdb_writer *w, const char *name, struct bytes value);

/* Writes the AUX fields for a position in a replication stream. An `offset` of -1 is left out. */
void rdb_file_put_position(struct rdb_writer *w, const char *id, int64_t offset, int db);

void rdb_file_put_db(struct rdb_writer *w, int db);
void rdb_file_put_sizes(struct rdb_writer *w, uint64_t keys, uint64_t expiring);

/* Writes expiry, access metadata, type and key, and starts `saver` for the body. */
void rdb_file_begin_entry(struct rdb_writer *w, struct rdb_saver *saver, const struct entry *e,
                          struct rdb_access access);

/* Writes expiry, access metadata, type and key for a saver that the caller has already started. */
void rdb_file_put_head(struct rdb_writer *w, const struct rdb_saver *saver, struct rdb_access access);

/* Like rdb_file_put_head, for a body that no saver writes. */
void rdb_file_put_key(struct rdb_writer *w, const struct entry *e, unsigned type_byte,
                      struct rdb_access access);

/* Ends the file with RDB_FILE_END_BYTES bytes. `crc` is the CRC64 of everything written before. */
void rdb_file_put_end(struct rdb_writer *w, uint64_t crc);

/* Ends the file with a checksum of 0, which readers do not verify (rdbchecksum no). */
void rdb_file_put_end_no_checksum(struct rdb_writer *w);

#define RDB_FILE_INDEXES_REVISION "basalt-search-revision"

/* Writes the AUX field that holds rdb_file_info.indexes_revision. */
void rdb_file_put_indexes_revision(struct rdb_writer *w, uint64_t revision);
