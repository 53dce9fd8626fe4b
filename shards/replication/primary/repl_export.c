/* repl_export.c: starts the snapshot at the marker of a round, as repl_sync.c does, and keeps the backlog from
 * there. */
#include "shards/replication/primary/repl_export.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/clients.h"
#include "core/config/sections/snapshots.h"
#include "core/handlers/generic/cmd_dump.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_primary.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/primary/repl_round.h"
#include "shards/replication/primary/repl_sync.h"
#include "shards/request/gate/gate.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/persistence/snapshot_pipe.h"

enum { STREAM_PIECE_BYTES = 1 << 20 };

struct repl_export {
    struct link link;          /* in repl_primary.exports */
    struct snapshot_pipe pipe; /* a file uses only its `snapshot` */
    enum repl_level level;     /* of the reader */
    bool is_file, is_canceled;
    int64_t offset; /* of the next byte; INT64_MAX before the snapshot point, and once canceled */
    int64_t end;    /* of the stream; INT64_MAX: none yet */
    int first_db;
    char id[RUN_ID_CHARS + 1];                /* the replication ID when the snapshot was started */
    uint64_t adoptions;                       /* the history's, when it was opened */
    uint64_t first_round;                     /* identifies the stream of a primary */
    uint64_t snapshot_round, collected_round; /* 0: not started */
    void (*on_begin)(struct shard *shard, void *ctx);
    void *ctx;
};

static size_t limit_bytes(const struct shard *shard) {
    return config_clients(shard->engine.config)
        ->client_output_buffer_limit.of[CONFIG_CLASS_REPLICA]
        .hard_bytes;
}

static void on_snapshot_begin(struct shard *shard, struct snapshot *snapshot) {
    struct repl_export *source = CONTAINER_OF(snapshot, struct repl_export, pipe.snapshot);
    source->on_begin(shard, source->ctx);
}

/* A promotion applies writes despite the hold of the offset, so they could be on either side of the snapshot point. It
 * first changes the ID. */
static void begin_export_stream(struct repl_history *history, struct repl_export *source) {
    if (source->is_file)
        history->offset_hold = REPL_OFFSET_FREE;
    if (source->is_canceled || (history->is_following && strcmp(source->id, history->id) != 0)) {
        repl_export_cancel(source);
        return;
    }
    source->offset = history->backlog.end;
    source->first_db = MAX_OF(history->backlog.db, 0);
}

void repl_export__note_round(struct shard *shard) {
    struct repl_history *history = shard->server->repl.history;
    LINK_FOR_EACH (struct repl_export, source, &shard->server->repl.primary->exports, link) {
        if (source->snapshot_round == history->merged_round)
            begin_export_stream(history, source);
        if (source->is_file && source->collected_round == history->merged_round)
            source->end = history->backlog.end;
    }
}

static void on_export_snapshot_end(struct shard *shard, [[maybe_unused]] struct snapshot *snapshot) {
    shard->server->save->sync_snapshot = NULL;
    rdb_save_start_pending(shard);
    repl_wake(shard);
}

static struct repl_export *add_export(struct shard *shard, enum repl_level level) {
    struct repl_history *history = shard->server->repl.history;
    struct repl_export *source = mem_zalloc(sizeof *source);
    if (!history->is_active && !history->is_following)
        repl_primary__activate(shard);
    link_push_back(&shard->server->repl.primary->exports, &source->link);
    source->offset = source->end = INT64_MAX;
    source->first_db = -1;
    source->adoptions = history->adoptions;
    source->level = level;
    source->first_round = history->first_round;
    source->pipe.snapshot.server = shard->server;
    source->pipe.snapshot.on_end = on_export_snapshot_end;
    return source;
}

struct repl_export *repl_export_open(struct shard *shard, const struct slot_set *slots, enum repl_level level,
                                     void (*on_begin)(struct shard *shard, void *ctx), void *ctx) {
    struct repl_export *source = add_export(shard, level);
    struct snapshot *snapshot = &source->pipe.snapshot;
    source->on_begin = on_begin;
    source->ctx = ctx;
    snapshot->fd = -1;
    bool may_need_short =
        level == REPL_LEVEL_REDIS_8 &&
        config_snapshots(shard->server->config)->rdb_stream_format != LISTPACK_FORMAT_LEGACY;
    snapshot->target = RDB_TARGET_REPLICA | (may_need_short ? RDB_TARGET_REDIS_8_8 : RDB_TARGET_PORTABLE);
    snapshot->slots = slots;
    snapshot->is_uncompressed = true;
    snapshot->on_begin = on_begin != NULL ? on_snapshot_begin : NULL;
    return source;
}

struct repl_export *repl_export_open_file(struct shard *shard, int fd) {
    struct repl_export *source = add_export(shard, REPL_LEVEL_BASALT);
    source->is_file = true;
    source->pipe.snapshot.fd = fd;
    source->pipe.snapshot.is_abandonable = true;
    source->pipe.snapshot.target = cmd_dump_target(shard->server->config);
    source->pipe.snapshot.has_checksum = config_snapshots(shard->server->config)->rdbchecksum;
    return source;
}

void repl_export_cancel(struct repl_export *source) {
    source->is_canceled = true;
    source->offset = INT64_MAX;
    if (source->pipe.snapshot.left != 0)
        snapshot_fail(&source->pipe.snapshot, ERR_CANCELED);
}

void repl_export__cancel_all(struct shard *shard) {
    LINK_FOR_EACH (struct repl_export, source, &shard->server->repl.primary->exports, link)
        repl_export_cancel(source);
}

int64_t repl_export__kept_offset(const struct server *server) {
    int64_t offset = INT64_MAX;
    LINK_FOR_EACH (struct repl_export, source, &server->repl.primary->exports, link)
        offset = MIN_OF(offset, source->offset);
    return offset;
}

unsigned repl_export__levels(const struct server *server) {
    unsigned levels = 0;
    LINK_FOR_EACH (struct repl_export, source, &server->repl.primary->exports, link)
        levels |= 1u << source->level;
    return levels;
}

bool repl_export_close(struct shard *shard, struct repl_export *source) {
    repl_export_cancel(source);
    if (source->pipe.snapshot.left != 0) {
        if (!source->is_file)
            (void)snapshot_pipe_read(shard, &source->pipe, &(struct buf){0});
        return false;
    }
    link_remove(&source->link);
    snapshot_frame_deinit(&source->pipe.snapshot.frame);
    mem_free(source);
    return true;
}

const char *repl_export_find_fault(const struct shard *shard, const struct repl_export *source) {
    const struct repl_history *history = shard->server->repl.history;
    enum err fault = (enum err)atomic_load(&source->pipe.snapshot.fault);
    int64_t unread_bytes = history->backlog.end - source->offset;
    if (history->adoptions != source->adoptions)
        return "a full sync has replaced this server's data";
    if (source->is_canceled || !history->is_active || source->offset < history->backlog.start ||
        (!source->is_file && (history->is_following || history->first_round != source->first_round)))
        return "the replication stream has ended";
    if (source->is_file && !repl_backlog_is_compatible(&history->backlog, source->offset, source->level))
        return "the primary's stream cannot be passed on";
    if (source->is_file && source->snapshot_round != 0 &&
        atomic_load(&shard->server->unpropagated.has_aof_only_write))
        return "a script has written under redis.REPL_AOF, which the backup would lack; use BGSAVE";
    if (fault == ERR_LIMIT)
        return snapshot_explain_limit(shard);
    if (limit_bytes(shard) != 0 && unread_bytes > 0 && (size_t)unread_bytes > limit_bytes(shard))
        return "unsent writes exceed client-output-buffer-limit for replicas";
    if (fault == ERR_CANCELED)
        return "the snapshot was canceled";
    return fault == ERR_OK ? NULL : err_explain(fault);
}

/* The caller begins the snapshot at once. */
static void begin_export_round(struct shard *shard, struct repl_export *source) {
    const struct repl_history *history = shard->server->repl.history;
    repl_round_at_snapshot(shard, &source->pipe.snapshot, NULL);
    source->snapshot_round = history->started_round;
    memcpy(source->id, history->id, sizeof source->id);
    shard->server->save->sync_snapshot = &source->pipe.snapshot;
}

void repl_export__start(struct shard *shard, bool is_applying) {
    struct server *server = shard->server;
    LINK_FOR_EACH (struct repl_export, source, &server->repl.primary->exports, link) {
        if (!source->is_file || source->snapshot_round != 0 || source->is_canceled ||
            !repl_sync__can_start(server))
            continue;
        server->repl.history->offset_hold = is_applying ? REPL_OFFSET_DRAINING : REPL_OFFSET_HELD;
        if (is_applying)
            return;
        atomic_store(&server->unpropagated.has_aof_only_write, false);
        begin_export_round(shard, source);
        snapshot_begin(shard, &source->pipe.snapshot);
    }
}

bool repl_export_has_abandoned(const struct repl_export *source) {
    return atomic_load(&source->pipe.snapshot.has_abandoned);
}

int repl_export_first_db(const struct repl_export *source) {
    return source->first_db;
}

struct snapshot_frame *repl_export_find_frame(struct repl_export *source) {
    return source->snapshot_round != 0 && source->pipe.snapshot.left == 0 ? &source->pipe.snapshot.frame
                                                                          : NULL;
}

bool repl_export_read_snapshot(struct shard *shard, struct repl_export *source, struct buf *out) {
    if (source->snapshot_round == 0 && repl_sync__can_start(shard->server)) {
        begin_export_round(shard, source);
        snapshot_pipe_begin(shard, &source->pipe, RDB_VERSION_COMMON);
    }
    if (source->snapshot_round != 0 && snapshot_pipe_read(shard, &source->pipe, out))
        repl_wake(shard);
    return source->pipe.is_complete;
}

bool repl_export_read_stream(struct shard *shard, struct repl_export *source, struct buf *out) {
    struct repl_backlog *backlog = &shard->server->repl.history->backlog;
    int64_t end = MIN_OF(source->end, backlog->end);
    if (source->offset < end) {
        size_t bytes = (size_t)MIN_OF(end - source->offset, STREAM_PIECE_BYTES);
        source->offset += (int64_t)repl_backlog_read(backlog, source->offset, bytes, out);
    }
    if (source->offset < end)
        repl_wake(shard);
    return source->offset == end;
}

void repl_export_collect(struct shard *shard, struct repl_export *source) {
    struct repl_primary *primary = shard->server->repl.primary;
    source->collected_round = shard->server->repl.history->started_round + 1;
    primary->urgent_round = MAX_OF(primary->urgent_round, source->collected_round);
}

bool repl_export_is_collected(const struct shard *shard, const struct repl_export *source) {
    return shard->server->repl.history->merged_round >= source->collected_round;
}

bool repl_export_announce(struct shard *shard, struct bytes command) {
    struct repl_history *history = shard->server->repl.history;
    bool is_wanted = history->is_active && !history->is_following;
    if (gate_check(shard, GATE_FOR_MIGRATION, CMD_WRITE, NULL) != GATE_RUN)
        return false;
    REPL_EACH_SESSION(session, shard->server->repl.primary) {
        is_wanted &= session->replica.peer.level >= REPL_LEVEL_REDIS_8;
    }
    if (is_wanted)
        repl_backlog_append(&history->backlog, command);
    return true;
}
