/* repl_version.h: chooses the level of a replica that does not announce its version.
 *
 * Only the version of an RDB file is checked by every replica. So a replica is taken for the oldest server with its
 * handshake, and for a newer one once it has loaded a file that the older one rejects:
 *
 *   unidentified   7.0 -> 7.4 (RDB version 12) -> 8.8 (14)
 *   Redis 8        8.0 -> 8.8 (14)
 *
 * A replica that rejects a file has deleted its data by then. Owner: the backlog's. */
#pragma once

#include "cluster/replication/repl_replica.h"
#include "core/config/config.h"
#include "core/rdb/rdb_value.h"

/* What is known about one history of the data. Initially all zero. */
struct repl_versions {
    /* The level cannot hold the data, and a replica that asks for this PSYNC byte or a later one is newer; or 0. */
    int64_t newer_from[REPL_LEVEL_COUNT];
    /* A newer file has been rejected since, so the next new replica tries this level again. */
    bool is_doubted[REPL_LEVEL_COUNT];
    enum repl_level inherited; /* every replica of the stock primary that sent the data has at least this */
};

/* Sets the replica's level, is_level_assumed and may_raise_level. `wanted_byte` is PSYNC's argument, or -1 if it names
 * another history. Returns false if the replica must prove its level with a full sync. */
bool repl_version_choose(const struct repl_versions *versions, const struct config *config,
                         struct repl_replica *replica, int64_t wanted_byte);

/* How values are written in the replica's full sync, once its level is chosen. */
enum rdb_target repl_version_rdb_target(const struct config *config, const struct repl_replica *replica);

/* The data after `offset` bytes of the stream needs more than `level`, which was assumed. Returns the next level. */
enum repl_level repl_version_note_too_old(struct repl_versions *versions, enum repl_level level,
                                          int64_t offset);

/* A snapshot for `level` has succeeded, so later offsets prove nothing. */
static inline void repl_version_note_fits(struct repl_versions *versions, enum repl_level level) {
    versions->newer_from[level] = 0;
}

/* A replica may have rejected its file. The data may no longer need that version. */
static inline void repl_version_note_rejected(struct repl_versions *versions) {
    versions->is_doubted[REPL_LEVEL_REDIS_7] = versions->is_doubted[REPL_LEVEL_REDIS_7_4] = true;
}

/* The data was loaded from a stock primary's file of this version. */
void repl_version_inherit(struct repl_versions *versions, unsigned rdb_version);
