/* repl_record.h: the records of a shard's replication log, in memory and in its stream (docs/internals/FORMATS.md,
 * "Shard streams").
 *
 * A record is a 16-byte header and a body. A position record applies to the records after it. Integers are
 * little-endian.
 *
 * An argument of at least BLOB_SHARE_MIN_BYTES is a *large value*. It is not part of the records' text: their buffer
 * has a reference to its blob at that place (buf_ref.h). All lengths and offsets of records
 * count only the text, so code that needs no arguments can ignore the references. For example, the body of a SET of 64
 * KiB is:
 *
 *     *3\r\n$3\r\nSET\r\n$1\r\nk\r\n$65536\r\n\r\n
 *                                            ^ the reference
 *
 * The bytes of a large value never change, because a blob is written only by the holder of its only reference (blob.h).
 * So any thread may read records, and make further references, while their owner keeps them.
 *
 * Pure functions; any thread. */
#pragma once

#include "core/base/buf_ref.h"
#include "core/base/dynarray.h"
#include "core/command/repl_level.h"

/* Orders the effects that different shards contribute to one transaction. */
enum repl_phase {
    REPL_PHASE_BEFORE, /* expired keys are deleted */
    REPL_PHASE_COMMAND,
    REPL_PHASE_AFTER, /* blocked clients are served */
};

/* A point in the serial order (delivery.h). */
struct repl_position {
    uint64_t number; /* of the multicast, or of the last one before this point */
    int64_t time_ns; /* hybrid clock; orders the requests between two multicasts */
    bool is_group;   /* in a multicast */
    bool is_chain;   /* the writers have only chained writes (outbox.h), so no request has parts */
    uint16_t
        writers; /* shards with parts of the multicast's cross-shard writes, if this is one of them; or 0 */
};

enum repl_record_kind {
    REPL_RECORD_SINGLE, /* the position of requests that went to this shard alone */
    REPL_RECORD_GROUP,  /* the position of a multicast */
    REPL_RECORD_FENCE,  /* this request may use the shard's keys in a command that another shard has logged */
    /* The others hold one RESP command. */
    REPL_RECORD_KEYED,
    REPL_RECORD_MESSAGE, /* PUBLISH or SPUBLISH */
    REPL_RECORD_GLOBAL,  /* any other command without a key */
    REPL_RECORD_KIND_COUNT,
};

struct repl_record {
    enum repl_record_kind kind;
    struct repl_position position;
    uint32_t
        sequence; /* number of the request in its multicast or shard; its records are applied atomically */
    enum repl_phase phase;
    uint16_t step;         /* orders the commands of one request that ran on several shards at once */
    enum repl_level level; /* that a replica needs */
    int db;
    struct bytes command; /* without its large values */
};

static inline bool repl_record_has_command(const struct repl_record *record) {
    return record->kind >= REPL_RECORD_KEYED;
}

/* ---- writing ---- */

void repl_record_put_position(struct buf *to, const struct repl_position *position);

/* Appends a fence, or a record with this command. Ignores record->position and record->command. A large value
 * is shared if it is one of `blobs`, which may be NULL, and is otherwise copied to a new blob. Returns the bytes of the
 * large values. */
size_t repl_record_put(struct buf *to, const struct repl_record *record, int argc, const struct bytes *argv,
                       const struct blob_list *blobs);

/* ---- reading ---- */

/* Set `rest` and leave the other fields zero. */
struct repl_cursor {
    struct bytes rest;
    struct repl_record record;
};

/* Reads the next record. Returns false at the end, and before a malformed record, which leaves `rest` not empty. */
bool repl_cursor_next(struct repl_cursor *cursor);

/* Like repl_cursor_next, but skips the records without a command. */
bool repl_cursor_next_command(struct repl_cursor *cursor);

/* The arguments of a command with large values. Initially all zero. */
struct repl_record_args {
    struct DYNARRAY(struct bytes) argv; /* views of the record's text and of `blobs` */
    struct blob_list blobs;
};

/* Parses a record's command into `args`, which must be empty, and which the caller deinitializes in any case. Returns
 * false unless the span is exactly one command, and each of its references is exactly one argument. */
bool repl_record_parse_args(struct buf_span command, struct repl_record_args *args) ATTR_MUST_USE;
void repl_record_deinit_args(struct repl_record_args *args);

/* ---- order ---- */

/* Compares the places of records from any shards of one server. */
struct repl_order {
    uint64_t major, minor;
};

static inline struct repl_order repl_record_order(const struct repl_record *r) {
    const struct repl_position *p = &r->position;
    uint64_t in_group = (uint64_t)r->sequence << 24 | (uint64_t)r->phase << 16 | r->step;
    return (struct repl_order){p->number << 1 | !p->is_group, p->is_group ? in_group : (uint64_t)p->time_ns};
}

/* Negative, zero or positive, like strcmp. */
static inline int repl_order_compare(struct repl_order a, struct repl_order b) {
    if (a.major != b.major)
        return a.major < b.major ? -1 : 1;
    return (a.minor > b.minor) - (a.minor < b.minor);
}

/* True if two records belong to one request. They must be of one shard, unless both have position.writers. */
static inline bool repl_record_is_same_request(const struct repl_record *a, const struct repl_record *b) {
    return a->sequence == b->sequence && a->position.number == b->position.number &&
           a->position.is_group == b->position.is_group;
}

/* ---- summaries ---- */

enum { REPL_DB_UNKNOWN = -1 };

/* What the merge of some records needs, so that its size is known without merging. Initially all zero. */
struct repl_summary {
    uint64_t commands;
    uint64_t command_bytes; /* including the large values */
    uint64_t transactions;  /* requests that need MULTI and EXEC, or may need them */
    bool has_parts;         /* of cross-shard writes, so `transactions` may be too high */
    bool has_global;        /* REPL_RECORD_GLOBAL */
    unsigned levels;        /* of the commands, as bits 1 << enum repl_level */
    int db;                 /* of all commands, if there are any; or REPL_DB_UNKNOWN */

    /* Private. */
    struct repl_record last;
    struct repl_position position;
    bool is_last_counted;
};

/* Adds the next whole records of one shard. Returns false if they are malformed. */
bool repl_summary_add_records(struct repl_summary *summary, struct buf_span records);

/* Adds the summary of another shard. */
void repl_summary_add(struct repl_summary *sum, const struct repl_summary *other);
