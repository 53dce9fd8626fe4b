/* repl_version.c: applies repl-redis8-version and repl-unidentified-version.
 *
 * A restart or failover forgets what `auto` has learned. If this server's own last full sync came from Redis 7.4 or
 * later, `auto` takes that as the oldest version, and after one from 7.4 to 8.6 it takes no Redis 8 replica for 8.8.
 * It never assumes 8.12.
 *
 *   I1  an unidentified replica that holds this server's data gets no file that it may have to reject.
 *
 * Under `auto`, a Redis 8 counts as 8.0, or in cluster mode as 8.8, and an unidentified replica as 7.0. Stream entries
 * have one form for each setting, so with large entries, Redis 8.8 and older replicas cannot share a setting.
 *
 * A Basalt replica with stock replicas behind it counts as Redis 7.0. A peer without `capa psync2` is a tool. It is
 * never promoted, so it gets what Redis 8.8 would send.
 *
 * The reason for I1 is that such a replica is worth more stale than empty. So a Redis 7.4 replica that is attached
 * when the first field TTL appears needs repl-unidentified-version. The proof that a replica is newer is the offset
 * that it asks for later, so nothing is stored for each replica.
 *
 * A Redis 8.8 that is taken for an older version can get large stream entries in the legacy form: with
 * `repl-rdb-channel no`, or under `rdb-stream-format legacy`. If it reads only the other form, and has
 * `sanitize-dump-payload yes`, it refuses the file and stops. Stating its version avoids that. */
#include "cluster/replication/repl_version.h"

#include "core/base/min_max.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/snapshots.h"
#include "core/rdb/rdb_format.h"

static const enum repl_level configured[] = {
    [REPL_VERSION_7_0] = REPL_LEVEL_REDIS_7,   [REPL_VERSION_7_4] = REPL_LEVEL_REDIS_7_4,
    [REPL_VERSION_8_0] = REPL_LEVEL_REDIS_8_0, [REPL_VERSION_8_2] = REPL_LEVEL_REDIS_8_2,
    [REPL_VERSION_8_8] = REPL_LEVEL_REDIS_8,   [REPL_VERSION_8_12] = REPL_LEVEL_REDIS_8_12,
};

static enum repl_level next_level(enum repl_level level) {
    return level == REPL_LEVEL_REDIS_7 ? REPL_LEVEL_REDIS_7_4 : REPL_LEVEL_REDIS_8;
}

/* Raises an assumed level as far as the data needs. */
static bool climb(const struct repl_versions *versions, struct repl_replica *replica, int64_t wanted_byte) {
    enum repl_level *level = &replica->peer.level;
    bool is_proven = true;
    while (*level != REPL_LEVEL_REDIS_8 && versions->newer_from[*level] != 0) {
        is_proven &= wanted_byte >= versions->newer_from[*level];
        if (!is_proven && (!replica->may_raise_level /* I1 */ || versions->is_doubted[*level]))
            break;
        *level = next_level(*level);
    }
    replica->is_level_assumed = *level != REPL_LEVEL_REDIS_8;
    return is_proven;
}

bool repl_version_choose(const struct repl_versions *versions, const struct config *config,
                         struct repl_replica *replica, int64_t wanted_byte) {
    struct repl_peer *peer = &replica->peer;
    if (peer->is_rdb_only || peer->is_identified)
        return true;
    bool is_redis_8 = peer->level == REPL_LEVEL_REDIS_8;
    enum repl_level oldest = is_redis_8 ? REPL_LEVEL_REDIS_8_0 : REPL_LEVEL_REDIS_7;
    enum repl_version setting = is_redis_8 ? config_replication(config)->repl_redis8_version
                                           : config_replication(config)->repl_unidentified_version;
    if (setting != REPL_VERSION_AUTO) {
        peer->level = (enum repl_level)MAX_OF(oldest, configured[setting]);
        return true;
    }
    bool has_old_primary = versions->inherited == REPL_LEVEL_REDIS_7_4;
    /* Only 8.8 is told about slot migrations. */
    if (replica->is_tool || (is_redis_8 && config_cluster(config)->cluster_enabled && !has_old_primary))
        return true;
    peer->level = (enum repl_level)MAX_OF(oldest, versions->inherited);
    if (is_redis_8 && has_old_primary)
        return true;
    replica->may_raise_level = is_redis_8 || wanted_byte < 0; /* I1 */
    return climb(versions, replica, wanted_byte);
}

/* core/rdb/rdb_listpack.h lists who loads which format. The setting decides only if the replica's version does not. */
static enum rdb_target listpack_target(enum listpack_format setting, const struct repl_replica *replica) {
    const struct repl_peer *peer = &replica->peer;
    if (peer->is_identified && !replica->is_tool)
        return peer->needs_short_listpacks ? RDB_TARGET_SHORT : RDB_TARGET_PORTABLE;
    if (peer->level == REPL_LEVEL_REDIS_8_12)
        return RDB_TARGET_PORTABLE;
    if (peer->level == REPL_LEVEL_REDIS_8) /* the file has RDB version 14, so Redis 8.12 loads it too */
        return RDB_TARGET_REDIS_8_8;
    if (setting != LISTPACK_FORMAT_AUTO)
        return setting == LISTPACK_FORMAT_CURRENT ? RDB_TARGET_SHORT : RDB_TARGET_PORTABLE;
    /* Any Redis 8 may be behind an assumed level. The data then needs a file that proves the version. */
    return peer->level == REPL_LEVEL_REDIS_8_0 && replica->is_level_assumed ? RDB_TARGET_REDIS_8_8
                                                                            : RDB_TARGET_PORTABLE;
}

enum rdb_target repl_version_rdb_target(const struct config *config, const struct repl_replica *replica) {
    return (replica->peer.level == REPL_LEVEL_VALKEY_9 ? RDB_TARGET_VALKEY : RDB_TARGET_REPLICA) |
           listpack_target(config_snapshots(config)->rdb_stream_format, replica);
}

enum repl_level repl_version_note_too_old(struct repl_versions *versions, enum repl_level level,
                                          int64_t offset) {
    if (versions->newer_from[level] == 0)
        versions->newer_from[level] = offset + 1;
    versions->is_doubted[level] = false;
    return next_level(level);
}

void repl_version_inherit(struct repl_versions *versions, unsigned rdb_version) {
    if (rdb_version >= RDB_VERSION_FIELD_TTL && rdb_version < RDB_VERSION_VALKEY)
        versions->inherited = rdb_version < repl_peer_rdb_version(REPL_LEVEL_REDIS_8) ? REPL_LEVEL_REDIS_7_4
                                                                                      : REPL_LEVEL_REDIS_8;
}
