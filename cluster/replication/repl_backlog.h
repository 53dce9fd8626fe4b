/* repl_backlog.h: the most recent bytes of the replication stream, stored once for all replicas.
 *
 * An offset is the number of stream bytes before a point, like master_repl_offset. A round that no replica needs in the
 * standard form yet is *held*: it has its offsets, and is merged when one does. Owner: one thread at a time. */
#pragma once

#include "cluster/replication/repl_descriptor.h"
#include "cluster/replication/repl_peer.h"
#include "core/base/dynarray.h"

/* The records of one round, one buffer per shard that has any. */
struct repl_round_records {
    struct buf *parts;
    unsigned count;
    unsigned levels; /* as in struct repl_summary */
};

struct repl_held_round {
    int64_t start;
    struct repl_extent extent;
    struct repl_round_records records; /* owned; none once it is merged */
};

/* Initially all zero. */
struct repl_backlog {
    struct DYNARRAY(char *) blocks;               /* all of one size */
    struct DYNARRAY(struct repl_held_round) held; /* oldest first */
    size_t held_start;                            /* in `held`; the items before it are unused */
    int64_t start;                                /* offset of the oldest byte kept */
    int64_t end;
    int64_t write_end;                   /* end of the last transaction; excludes later PINGs and GETACKs */
    int64_t level_end[REPL_LEVEL_COUNT]; /* end of the last command that needs each level */
    int64_t excluded_end[REPL_LEVEL_COUNT]; /* end of the last relayed command that each level lacks */
    int64_t store_end;                      /* end of the last of those that repl_relay_is_store accepts */
    /* 1 + `end` when a replica of each level was last attached; 0: never. */
    int64_t reader_end[REPL_LEVEL_COUNT];
    int db; /* last SELECTed, if has_db */
    bool has_db;
};

/* Frees all bytes. The backlog stays usable and continues at `end`. */
void repl_backlog_clear(struct repl_backlog *backlog);

/* Copies `data` to the end. */
void repl_backlog_append(struct repl_backlog *backlog, struct bytes data);

static inline int repl_backlog_db(const struct repl_backlog *backlog) {
    return backlog->has_db ? backlog->db : REPL_DB_UNKNOWN;
}

/* Append a round, and take its buffers. The first merges it. The second holds it, unless it is too small for that to
 * pay. If a held round turns out not to fit its extent, no replica is compatible with it. */
struct repl_extent repl_backlog_merge(struct repl_backlog *backlog, struct repl_round_records round);
void repl_backlog_hold(struct repl_backlog *backlog, struct repl_round_records round,
                       const struct repl_extent *extent);

/* Appends to `out` up to bytes_max bytes from `offset`, which must be in [start, end]. Returns their number. */
size_t repl_backlog_read(struct repl_backlog *backlog, int64_t offset, size_t bytes_max, struct buf *out);

/* Drops the bytes before `offset`, which must not exceed `end`. */
void repl_backlog_trim(struct repl_backlog *backlog, int64_t offset);

/* True if a replica of this level understands every command after `offset`. */
bool repl_backlog_is_compatible(const struct repl_backlog *backlog, int64_t offset, enum repl_level level);

/* A replica of this level is attached now. */
static inline void repl_backlog_note_reader(struct repl_backlog *backlog, enum repl_level level) {
    backlog->reader_end[level] = backlog->end + 1;
}

/* The lowest level among the replicas that are attached or could still resume; `if_none` if there are none. */
enum repl_level repl_backlog_oldest_reader(const struct repl_backlog *backlog, enum repl_level if_none);
