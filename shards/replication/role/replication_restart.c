/* replication_restart.c: carries the position in the stream across a clean restart.
 *
 * Without an AOF the position is in the final RDB file. With one it is saved beside it, together with the backlog.
 * A replica's unapplied writes go with it. After a crash, recovery finds them in the AOF (replica_log.h).
 * For a warm restart without an AOF, the keys file has the position and the backlog (shards/storage/recovery/warm.h).
 * Unlike in Redis, a file from SAVE or BGSAVE has no position, so a replica that starts from it needs a full sync.
 *
 *   I1  a position is saved only if it describes the saved data exactly.
 *   I2  a restarted primary takes a new ID, because the old one may have continued elsewhere.
 *   I3  its logs are on before any key can change or expire. */
#include "cluster/replication/repl_names.h"
#include "core/base/keyhash.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/process.h"
#include "core/config/sections/replication.h"
#include "core/config/version.h"
#include "core/os/whole_file.h"
#include "persist/aof/aof_repl_state.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/primary/repl_round.h"
#include "shards/replication/replica/replica_apply.h"
#include "shards/replication/replica/replica_load.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/replication/role/repl_introduction.h"
#include "shards/replication/role/repl_node_state.h"
#include "shards/replication/role/repl_role.h"
#include "shards/replication/role/replication.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/persistence/rdb_save_run.h"
#include "shards/storage/recovery/loading.h"

#include <inttypes.h>
#include <unistd.h>

/* ---- the final RDB file ---- */

static void put_field(struct snapshot_frame *frame, const char *name, struct bytes value) {
    struct rdb_writer w;
    rdb_writer_init(&w, &frame->late_info, false);
    rdb_file_put_aux(&w, name, value);
}

static void put_unapplied(struct shard *shard, struct snapshot *snapshot) {
    if (shard->index == 0 && !replica_unapplied_is_empty(&shard->server->repl.replica->unapplied))
        put_field(&snapshot->frame, "basalt-repl-tail",
                  replica_unapplied_view(&shard->server->repl.replica->unapplied));
}

/* Every shard returns its log batch before it starts to save, so the save is still running. */
static void on_final_round_merged(struct shard *shard) {
    struct repl_history *history = shard->server->repl.history;
    if (!history->is_active)
        return;
    shard->server->repl.primary->final_offset = history->backlog.end;
    struct snapshot_frame *frame = &shard->server->save->run->snapshot.frame;
    put_field(frame, "repl-offset", NUM_TEXT(history->backlog.end));
    put_field(frame, "repl-stream-db", NUM_TEXT(history->backlog.db));
}

bool replication_can_promote(const struct server *server) {
    return rdb_save_can_stop(server) && !atomic_load(&server->is_stopping);
}

bool replication_is_promoting(const struct server *server) {
    const struct repl_role *role = server->repl.role;
    return !atomic_load(&server->is_replica) && role->state != REPL_ROLE_STEADY &&
           role->failover == REPL_FAILOVER_NONE && !role->is_paused;
}

void replication_put_position(struct shard *shard, struct snapshot *snapshot, struct rdb_file_info *info) {
    const struct server *server = shard->server;
    const struct replica *replica = server->repl.replica;
    struct repl_history *history = server->repl.history;
    if (!history->is_active || !replication_progress(shard).has_role || replica->load != NULL ||
        replica->stream.error[0] != '\0' || !replica_apply_is_idle(replica)) /* I1 */
        return;
    info->repl_id = history->id;
    info->stream_db = history->backlog.db;
    info->repl_offset = history->is_following ? history->backlog.end : -1; /* -1: the trailer has it */
    if (history->is_following)
        snapshot->on_snapshot_point = put_unapplied;
    else
        repl_round_at_snapshot(shard, snapshot, on_final_round_merged);
}

/* ---- the AOF (persist/aof/aof_repl_state.h) ---- */

enum { SAVED_LEVELS_MAX = 9 };
static_assert((int)REPL_LEVEL_COUNT <= SAVED_LEVELS_MAX, "the file has room for every level");

/* The start of the state. The bytes of the unapplied writes and of the backlog follow it. */
struct saved_state {
    uint32_t format;       /* sizeof(struct saved_state) */
    uint32_t names_digest; /* of the new names that the backlog may have (repl_names.h) */
    char id[RUN_ID_CHARS];
    int64_t start;
    int64_t db;
    uint64_t unapplied_bytes;
    int64_t level_end[SAVED_LEVELS_MAX], excluded_end[SAVED_LEVELS_MAX];
};

/* The format of version 0.1, which has room for 7 levels. */
enum { SAVED_FORMAT_0_1 = offsetof(struct saved_state, level_end) + 2 * 7 * sizeof(int64_t) };

void replication_save_state(struct server *server, bool has_aof, struct buf *state) {
    struct repl_history *history = server->repl.history;
    struct repl_backlog *backlog = &history->backlog;
    const struct config *config = server->config;
    if (!server->repl.primary->may_save_state || (has_aof && atomic_load(&server->aof->is_lost)) ||
        atomic_load(&server->unpropagated.has_writes) || !repl_round_merge_rest(server)) /* I1 */
        return;
    repl_backlog_trim(backlog, backlog->end - (int64_t)config_replication(config)->repl_backlog_size);
    struct bytes unapplied = replica_unapplied_view(&server->repl.replica->unapplied);
    struct saved_state head = {.format = sizeof head,
                               .names_digest = repl_names_digest(&server->shards[0]->engine),
                               .start = backlog->start,
                               .db = backlog->db,
                               .unapplied_bytes = unapplied.len};
    memcpy(head.id, history->id, sizeof head.id);
    memcpy(head.level_end, backlog->level_end, sizeof backlog->level_end);
    memcpy(head.excluded_end, backlog->excluded_end, sizeof backlog->excluded_end);
    buf_put(state, &head, sizeof head);
    buf_put_bytes(state, unapplied);
    (void)repl_backlog_read(backlog, backlog->start, SIZE_MAX, state);
    if (!has_aof)
        return;
    struct manifest_location location = {server->fs, config_aof(config)->appenddirname,
                                         config_aof(config)->appendfilename};
    enum err e = aof_repl_state_write(&location, buf_bytes(state));
    if (e != ERR_OK)
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Cannot save the replication offset (%s): a full sync will follow the restart%s",
                   err_explain(e), unapplied.len != 0 ? ", and a promotion would lack the last writes" : "");
}

/* ---- starting ---- */

static bool has_newer_position(const struct manifest_location *location) {
    struct buf state = {0};
    uint32_t format;
    if (!aof_repl_state_peek(location, &format) || format == sizeof(struct saved_state) ||
        format == SAVED_FORMAT_0_1)
        return false;
    aof_repl_state_read(location, &state);
    bool is_valid = state.len != 0;
    buf_deinit(&state);
    return is_valid;
}

bool replication_check_file_versions(const struct server *server) {
    const struct config *config = server->config;
    struct manifest_location location = {server->fs, config_aof(config)->appenddirname,
                                         config_aof(config)->appendfilename};
    char path[MANIFEST_PATH_MAX];
    if (config->is_sentinel)
        return true;
    if (!config_aof(config)->appendonly || !has_newer_position(&location))
        return repl_node_state__check_version(server);
    aof_repl_state_path(&location, path);
    logger_log(&server->logger, LOGLEVEL_WARNING,
               "%s cannot be loaded: " NEWER_FILE_REFUSAL ". Or delete the file, and accept a full sync",
               path);
    return false;
}

/* True if a file that `text` includes, the standard input or the command line has the directive. */
static bool is_external(const struct config *config, struct bytes text, const char *name) {
    struct config_lines lines;
    bool is_found = false;
    config_find_external(config, text, &lines);
    for (size_t i = 0; i < lines.count; i++)
        is_found |= bytes_is_word(bytes_cstr(lines.items[i].items[0]), name);
    config_lines_clear(&lines);
    return is_found;
}

static bool is_configured(const struct config *config, const char *name) {
    struct buf text = {0};
    if (config->config_file != NULL) {
        BUF_PUT_LIT(&text, "include ");
        buf_put_quoted(&text, bytes_cstr(config->config_file));
    }
    bool is_found = is_external(config, buf_bytes(&text), name);
    buf_deinit(&text);
    return is_found;
}

/* True if Redis's CONFIG REWRITE would have replaced `replicaof` for good, because it is in a writable file that has
 * not changed since the record was saved. Another group may have that address by now. */
static bool is_replicaof_obsolete(const struct server *server, struct timespec saved_at) {
    const struct config *config = server->config;
    const char *path = config->config_file;
    struct stat status;
    struct buf text = {0};
    if (path == NULL || io_fs_access(server->fs, path, W_OK) != ERR_OK ||
        io_fs_stat(server->fs, path, &status) != ERR_OK)
        return false;
    bool is_older = status.st_ctime != saved_at.tv_sec ? status.st_ctime < saved_at.tv_sec
                                                       : status.st_ctim.tv_nsec < saved_at.tv_nsec;
    bool is_obsolete = is_older && whole_file_read(server->fs, path, &text) &&
                       !is_external(config, buf_bytes(&text), "replicaof") &&
                       !is_external(config, buf_bytes(&text), "slaveof");
    buf_deinit(&text);
    return is_obsolete;
}

static void override_directive(struct server *server, const char *name, struct bytes value) {
    struct buf error = {0};
    bool is_valid = config_put(server->config, config_id_of(name), value, &error) &&
                    config_put(server->snapshot, config_id_of(name), value, &error);
    must(is_valid);
}

/* The configured role of a node with `replicaof no one`. Without any `replicaof`, it is 0. */
enum { REPL_ROLE_NO_ONE = 1 };

static uint64_t identify_role(const struct config *config) {
    const struct config_list *replicaof = &config_replication(config)->replicaof;
    uint64_t id = 0;
    for (size_t i = 0; i < replicaof->count; i++)
        id = keyhash_hash(bytes_cstr(replicaof->items[i]), id);
    return id;
}

static void restore_primary(struct server *server, const struct node_role *role, struct timespec saved_at) {
    struct buf value = {0};
    if (role->primary.port != 0)
        buf_printf(&value, "%s %d", role->primary.host, role->primary.port);
    else
        BUF_PUT_LIT(&value, "no one");
    uint64_t configured = identify_role(server->config);
    if (!is_replicaof_obsolete(server, saved_at))
        repl_introduction__begin(server, &config_replication(server->config)->replicaof);
    override_directive(server, "replicaof", buf_bytes(&value));
    if (identify_role(server->config) == configured)
        server->repl.role->introduction.to.port = 0;
    else
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "Continuing with replicaof %.*s, the role that this node has last had. To change that, "
                   "send REPLICAOF, or edit replicaof in the configuration.",
                   (int)value.len, value.ptr);
    buf_deinit(&value);
}

static void restore_setting(struct server *server, unsigned setting) {
    override_directive(server, "min-replicas-to-ack", NUM_TEXT(setting));
    logger_log(&server->logger, LOGLEVEL_WARNING,
               "Continuing with min-replicas-to-ack %u, although the configuration lacks it, so that no "
               "acknowledged write is lost. Run CONFIG REWRITE to save it, or set it to 0 to turn it off.",
               setting);
}

void replication_restore_role(struct server *server) {
    const struct config *config = server->config;
    struct node_state saved;
    server->repl.role->configured_role = config->says_no_one ? REPL_ROLE_NO_ONE : identify_role(config);
    if (config->is_sentinel)
        return;
    struct timespec saved_at = repl_node_state__peek(server, &saved);
    server->repl.role->acceptor.was_member = saved.acceptor.record.count != 0;
    server->repl.role->acceptor.has_had_setting = saved.setting != 0;
    bool has_role =
        saved.role.port != 0 && saved.role.port == config_replication_port(config) && server->gossip == NULL;
    if (has_role && saved.role.configured == server->repl.role->configured_role)
        restore_primary(server, &saved.role, saved_at);
    unsigned setting =
        config_replication(config)->replicaof.count == 0 ? saved.acceptor.record.needed : saved.setting;
    if (setting != 0 && saved.acceptor.record.count != 0 &&
        config_replication(config)->min_replicas_to_ack == 0 && !is_configured(config, "min-replicas-to-ack"))
        restore_setting(server, setting);
}

void replication_keep_role(struct server *server) {
    repl_node_state__keep_role(server->repl.role->state_file);
    repl_wake(server->shards[0]);
}

bool replication_has_other_primary(const struct server *server) {
    return server->gossip == NULL && !server->repl.role->is_manual &&
           config_replication(server->config)->replicaof.count != 0 &&
           identify_role(server->config) != server->repl.role->configured_role;
}

void replication_note_configured_role(struct server *server) {
    server->repl.role->introduction.to.port = 0;
    server->repl.role->configured_role = identify_role(server->config);
    repl_node_state__note_role(server->repl.role->state_file);
}

/* `rest` has the unapplied writes and the backlog. Returns false, and changes nothing, if the state is not valid. */
static bool adopt_state(struct server *server, const struct saved_state *state, struct bytes rest) {
    struct repl_backlog *backlog = &server->repl.history->backlog;
    struct buf unapplied = {0};
    if (state->id[0] == '\0' || state->start < 0 || state->start > INT64_MAX / 2 || state->db < 0 ||
        state->db >= config_process(server->config)->databases || state->unapplied_bytes > rest.len)
        return false;
    replica_load_adopt_history(server, state->id, state->start, (int)state->db);
    repl_backlog_append(backlog, bytes_after(rest, state->unapplied_bytes));
    backlog->write_end = backlog->end;
    if (state->names_digest != repl_names_digest(&server->shards[0]->engine))
        repl_backlog_trim(backlog, backlog->end);
    memcpy(backlog->level_end, state->level_end, sizeof backlog->level_end);
    memcpy(backlog->excluded_end, state->excluded_end, sizeof backlog->excluded_end);
    buf_put(&unapplied, rest.ptr, state->unapplied_bytes);
    replica_unapplied_take(&server->repl.replica->unapplied, &unapplied, backlog->end);
    return true;
}

/* That version numbered the levels differently, so only the end of its backlog is kept. */
static bool adopt_state_of_0_1(struct server *server, struct bytes saved) {
    struct saved_state state = {0};
    if (saved.len < SAVED_FORMAT_0_1)
        return false;
    memcpy(&state, saved.ptr, offsetof(struct saved_state, level_end));
    if (state.format != SAVED_FORMAT_0_1 ||
        !adopt_state(server, &state, bytes_after(saved, SAVED_FORMAT_0_1)))
        return false;
    repl_backlog_trim(&server->repl.history->backlog, server->repl.history->backlog.end);
    return true;
}

/* A position in the loaded data is a state without a backlog. */
static bool adopt_loaded(struct server *server, const struct loading *loaded) {
    struct saved_state state = {0};
    if (loaded->repl_state.len >= sizeof state)
        memcpy(&state, loaded->repl_state.ptr, sizeof state);
    if (state.format == sizeof state &&
        adopt_state(server, &state, bytes_after(loaded->repl_state, sizeof state)))
        return true;
    if (adopt_state_of_0_1(server, loaded->repl_state))
        return true;
    state = (struct saved_state){
        .start = loaded->repl_offset, .db = loaded->repl_db, .unapplied_bytes = loaded->repl_unapplied.len};
    memcpy(state.id, loaded->repl_id, sizeof state.id);
    return loaded->has_repl_offset && adopt_state(server, &state, buf_bytes(&loaded->repl_unapplied));
}

void replication_restore(struct shard *shard) {
    struct server *server = shard->server;
    struct repl_history *history = server->repl.history;
    if (!adopt_loaded(server, server->loading))
        return;
    logger_log(&server->logger, LOGLEVEL_NOTICE, "Replication continues from offset %" PRId64,
               history->backlog.end);
    server->repl.primary->last_replica_ms = repl_now_ms(shard);
    if (history->is_following)
        return;
    if (!replica_unapplied_is_empty(&server->repl.replica->unapplied)) {
        repl_role__promote_restored(shard);
        return;
    }
    repl_role__renew_id(shard); /* I2 */
    repl_round_start(shard, NULL);
    history->first_round = history->started_round;
    SHARD_WAIT_UNTIL(shard, history->merged_round >= history->first_round); /* I3 */
}
