/* repl_state_file.c: the format of the replication state, and how a running replica keeps its unapplied writes in it.
 *
 * A Redis replica applies each write when it arrives, so its AOF has all of them. This replica may hold writes back for
 * a long time (replica_unapplied.h), and they cannot enter its segments, because a partial resync would bring them
 * again. So whenever its offset stands still while it has such writes, it saves them with that offset:
 *
 *   gather   each shard says where the writes of its segment end, and copies what its shard streams hold
 *   check    if the replica has applied anything meanwhile, the result is dropped
 *   write    the background thread replaces the file
 *
 * Example: the primary dies with `INCR a` beyond the replica's offset 700, and the replica then loses power. Its next
 * start finds the segments as they were, and so continues from offset 700 with the unapplied `INCR a`. Had it applied
 * any write after the save, a segment would have another last write, and the start would ignore the file.
 *
 *   I1  A file is valid only for the AOF that holds exactly the data of its offset. So no write is applied twice, and
 *       nothing has to wait for the file to be written or removed.
 *   I2  There is one job at a time. It belongs to the shards during the gather, and then to the background thread. */
#include "shards/replication/role/repl_state_file.h"

#include "cluster/replication/repl_names.h"
#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/process.h"
#include "persist/aof/aof_repl_state.h"
#include "shards/durability/aof.h"
#include "shards/durability/aof_rewrite.h"
#include "shards/durability/aof_state.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/replica/replica_apply.h"
#include "shards/replication/replica/replica_link.h"
#include "shards/replication/replica/replica_load.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/replication/replica/replica_streams.h"
#include "shards/replication/role/repl_role.h"
#include "shards/request/scatter_gather.h"
#include "shards/runtime/background_io.h"

enum {
    SAVED_BYTES_PER_MS = 16 << 10, /* each save writes everything again, so a large one delays the next */
    SAVE_AGAIN_MS = 10 * MS_PER_S, /* after a failure */
};

/* The start of the state. The bytes of the unapplied writes and of the backlog follow it. */
struct saved_state {
    uint32_t format;       /* sizeof(struct saved_state) */
    uint32_t names_digest; /* of the new names that the backlog may have (repl_names.h) */
    char id[RUN_ID_CHARS];
    int64_t start;
    int64_t db;
    uint64_t unapplied_bytes;
    int64_t level_end[REPL_LEVEL_COUNT], excluded_end[REPL_LEVEL_COUNT];
};

/* How far the replica has got. Some field changes whenever it takes a write from its input. */
struct apply_progress {
    int64_t offset, merged_end;
    int64_t state, down_since_ms; /* of the link; an attempt to connect that fails leaves both as they were */
    int64_t has_stream_start;
};

/* All that the contents of the file depend on. All zero: there is nothing to save. */
struct file_version {
    struct apply_progress progress;
    uint64_t received_bytes;
    uint64_t aof_epoch,
        is_rewriting; /* these change after a write of a local client, and with the segments */
};

struct save_job {
    struct background_io io;
    struct repl_state_file *file;
    struct file_version version;
    struct aof_repl_state_ends ends;
    struct buf records[SHARDS_MAX];
    struct io_fs *fs;
    struct buf dir, name; /* C strings; CONFIG SET may free the configuration's */
    struct buf state;     /* empty: the file is to be removed */
    enum err result;
};

struct repl_state_file {
    struct save_job *job;      /* NULL: the file is not being changed */
    struct file_version saved; /* what the file holds */
    struct file_version seen;  /* at the last update */
    int64_t next_ms;           /* the earliest time of the next job */
    bool may_exist;
};

void repl_state_file__init(struct server *server) {
    server->repl.role->state_file = mem_zalloc(sizeof(struct repl_state_file));
}

void repl_state_file__deinit(struct server *server) {
    mem_free(server->repl.role->state_file);
}

/* ---- the format ---- */

void repl_state_file__encode(const struct server *server, int64_t start, struct bytes unapplied,
                             struct buf *out) {
    struct repl_backlog *backlog = &server->repl.history->backlog;
    struct saved_state state = {.format = sizeof state,
                                .names_digest = repl_names_digest(&server->shards[0]->engine),
                                .start = start,
                                .db = backlog->db,
                                .unapplied_bytes = unapplied.len};
    memcpy(state.id, server->repl.history->id, sizeof state.id);
    memcpy(state.level_end, backlog->level_end, sizeof state.level_end);
    memcpy(state.excluded_end, backlog->excluded_end, sizeof state.excluded_end);
    buf_put(out, &state, sizeof state);
    buf_put_bytes(out, unapplied);
    if (start != backlog->end)
        (void)repl_backlog_read(backlog, start, SIZE_MAX, out);
}

static void adopt_unapplied(struct server *server, struct bytes saved) {
    struct buf commands = {0};
    buf_put_bytes(&commands, saved);
    replica_unapplied_take(&server->repl.replica->unapplied, &commands, server->repl.history->backlog.end);
}

bool repl_state_file__adopt_position(struct server *server, const char *id, int64_t offset, int64_t db,
                                     struct bytes unapplied) {
    if (id[0] == '\0' || offset < 0 || offset > INT64_MAX / 2 || db < 0 ||
        db >= config_process(server->config)->databases)
        return false;
    replica_load_adopt_history(server, id, offset, (int)db);
    adopt_unapplied(server, unapplied);
    return true;
}

/* Returns false if `data` is not valid. */
static bool take_saved_state(struct bytes *data, struct saved_state *state_out) {
    *state_out = (struct saved_state){0};
    if (data->len < sizeof *state_out)
        return false;
    memcpy(state_out, data->ptr, sizeof *state_out);
    *data = bytes_of(data->ptr + sizeof *state_out, data->len - sizeof *state_out);
    return state_out->format == sizeof *state_out && state_out->unapplied_bytes <= data->len;
}

int64_t repl_state_file__find_end(struct bytes data, char *id_out) {
    struct saved_state state;
    int64_t end;
    bool is_valid = take_saved_state(&data, &state) && state.id[0] != '\0';
    memcpy(id_out, state.id, RUN_ID_CHARS);
    id_out[RUN_ID_CHARS] = '\0';
    return is_valid && num_add(state.start, (int64_t)(data.len - state.unapplied_bytes), &end) ? end : -1;
}

bool repl_state_file__adopt(struct server *server, struct bytes data) {
    struct repl_backlog *backlog = &server->repl.history->backlog;
    struct saved_state state;
    if (!take_saved_state(&data, &state) ||
        !repl_state_file__adopt_position(server, state.id, state.start, state.db, BYTES_NONE))
        return false;
    repl_backlog_append(backlog,
                        bytes_of(data.ptr + state.unapplied_bytes, data.len - state.unapplied_bytes));
    adopt_unapplied(server, bytes_of(data.ptr, state.unapplied_bytes));
    backlog->write_end = backlog->end;
    if (state.names_digest != repl_names_digest(&server->shards[0]->engine))
        repl_backlog_trim(backlog, backlog->end);
    memcpy(backlog->level_end, state.level_end, sizeof state.level_end);
    memcpy(backlog->excluded_end, state.excluded_end, sizeof state.excluded_end);
    return true;
}

/* ---- a running replica ---- */

/* True if the data in the AOF is that of the offset, and no command is changing it (I1). */
static bool is_at_offset(const struct server *server) {
    const struct replica *replica = server->repl.replica;
    return (replica->state == REPLICA_LINK_UP || replica->state == REPLICA_LINK_DOWN) &&
           replica->fault == REPLICA_FAULT_NONE && replica->stream.error[0] == '\0' &&
           replica_apply_is_idle(replica);
}

static struct file_version find_version(const struct server *server) {
    const struct repl_history *history = server->repl.history;
    const struct replica *replica = server->repl.replica;
    size_t bytes = replica_unapplied_view(&replica->unapplied).len +
                   repl_stream_unapplied(&replica->stream).len +
                   (replica->has_stream_start ? replica_streams_buffered_bytes(replica->streams) : 0);
    if (bytes == 0 || !history->is_following || !history->is_active || !aof_rewrite_is_aof_loadable(server) ||
        atomic_load(&server->unpropagated.has_writes))
        return (struct file_version){0};
    return (struct file_version){
        .progress = {history->backlog.end, replica->merged_end, replica->state, replica->down_since_ms,
                     replica->has_stream_start},
        .received_bytes = bytes,
        .aof_epoch = atomic_load(&server->aof->epoch),
        .is_rewriting = server->rewrite->run != NULL,
    };
}

static bool has_same_progress(const struct file_version *a, const struct file_version *b) {
    return memcmp(&a->progress, &b->progress, sizeof a->progress) == 0;
}

static void end_job(struct shard *shard, struct save_job *job) {
    job->file->job = NULL;
    for (unsigned i = 0; i < SHARDS_MAX; i++)
        buf_deinit(&job->records[i]);
    buf_deinit(&job->dir);
    buf_deinit(&job->name);
    buf_deinit(&job->state);
    mem_free(job);
    repl_wake(shard);
}

static void change_file(struct background_io *io) {
    struct save_job *job = CONTAINER_OF(io, struct save_job, io);
    struct manifest_location location = {job->fs, job->dir.ptr, job->name.ptr};
    job->result = job->state.len != 0 ? aof_repl_state_replace(&location, &job->ends, &job->state)
                                      : aof_repl_state_remove(&location);
}

static void on_file_changed(struct shard *shard, struct background_io *io) {
    struct save_job *job = CONTAINER_OF(io, struct save_job, io);
    struct repl_state_file *file = job->file;
    file->next_ms = repl_now_ms(shard) + (int64_t)(job->state.len / SAVED_BYTES_PER_MS);
    file->may_exist = job->state.len != 0 || job->result != ERR_OK;
    if (job->result == ERR_OK) {
        file->saved = job->version;
    } else {
        file->next_ms += SAVE_AGAIN_MS;
        logger_log(&shard->server->logger, LOGLEVEL_WARNING,
                   "Cannot update the replication state in %s: %s. A crash would lose the writes that this "
                   "replica has received but not applied.",
                   job->dir.ptr, err_explain(job->result));
    }
    end_job(shard, job);
}

static void submit_job(struct shard *shard, struct save_job *job) {
    const struct server *server = shard->server;
    if (job->state.len == 0 && !job->file->may_exist) {
        job->file->saved = job->version;
        end_job(shard, job);
        return;
    }
    job->fs = server->fs;
    buf_printf(&job->dir, "%s%c", config_aof(server->config)->appenddirname, '\0');
    buf_printf(&job->name, "%s%c", config_aof(server->config)->appendfilename, '\0');
    job->io = (struct background_io){.work = change_file, .done = on_file_changed};
    background_io_submit(shard, &job->io);
}

/* Each shard writes only its own elements of the job's arrays. */
static void collect_received(struct shard *shard, const void *input, ATTR_UNUSED void *result) {
    const struct repl_state_file *file = input;
    if (shard->aof != NULL)
        file->job->ends.segments[shard->index] = aof_end_of_writes(shard);
    replica_streams_copy_rest(shard, file->job->records);
}

static void on_received_collected(struct shard *shard, struct scatter_gather *gather,
                                  ATTR_UNUSED struct resp_out *out) {
    const struct server *server = shard->server;
    struct save_job *job = ((const struct repl_state_file *)scatter_gather_input(gather))->job;
    struct file_version now = find_version(server);
    struct buf_span records[SHARDS_MAX];
    struct buf commands = {0};
    if (!is_at_offset(server) || now.received_bytes == 0 ||
        !has_same_progress(&now, &job->version)) { /* I1 */
        end_job(shard, job);
        return;
    }
    for (unsigned i = 0; i < SHARDS_MAX; i++)
        records[i] = buf_span_all(&job->records[i]);
    replica_link_copy_received(server, records, &commands);
    if (commands.len != 0)
        repl_state_file__encode(server, now.progress.offset, buf_bytes(&commands), &job->state);
    buf_deinit(&commands);
    submit_job(shard, job);
}

void repl_state_file__update(struct shard *shard) {
    static const struct scatter_gather_ops ops = {.collect = collect_received,
                                                  .finish = on_received_collected};
    struct server *server = shard->server;
    struct repl_state_file *file = server->repl.role->state_file;
    struct file_version now = find_version(server);
    /* On a link that works, writes are received and not applied all the time, but never for a whole tick. */
    bool is_waiting = server->repl.replica->state == REPLICA_LINK_DOWN ||
                      (file->seen.received_bytes != 0 && has_same_progress(&now, &file->seen));
    file->seen = now;
    if (memcmp(&now, &file->saved, sizeof now) == 0 || file->job != NULL ||
        repl_now_ms(shard) < file->next_ms || server->repl.history->is_stopped ||
        (now.received_bytes != 0 && !(is_waiting && is_at_offset(server))))
        return;
    struct save_job *job = file->job = mem_zalloc(sizeof *job);
    job->file = file;
    job->version = now;
    job->ends.count = server->shard_count;
    if (now.received_bytes == 0)
        submit_job(shard, job);
    else
        scatter_gather_start_silent(shard, &ops, file);
}

bool repl_state_file__is_busy(const struct server *server) {
    return server->repl.role->state_file->job != NULL;
}
