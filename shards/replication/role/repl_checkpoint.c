/* repl_checkpoint.c: writes the node's record beside its AOF before each acknowledgement.
 *
 * Under appendfsync always, the AOF has every write that the node has acknowledged. But it has no terms or offsets, so
 * two crashed nodes could not be compared. The *checkpoint* adds them.
 *
 * Example: a replica has applied and fsynced the stream up to offset 900, and its checkpoint says 700. It acknowledges
 * 700, writes a checkpoint with 900, and then acknowledges that. After a power cut in between, it takes part in the
 * election with 700. Its data has more, and so matches no offset: it then needs a full sync, or gives one.
 *
 *   I1  While a checkpoint may be on the disk, the node acknowledges nothing beyond it. So it can vouch after a crash.
 *   I2  The AOF on the disk has every acknowledged write up to the checkpoint. So it can be promoted after a crash. A
 *       replica's offset counts only fsynced writes. A primary's may be ahead of its AOF, but its replies are not.
 *   I3  A node that cannot keep its checkpoint current removes it, and then acknowledges without one.
 *
 * A full sync from an elected primary keeps I2: the disk has the old AOF until the new one is complete, and both have
 * those writes. So a second power cut, during the syncs that follow the first, finds all checkpoints in place. */
#include "shards/replication/role/repl_checkpoint.h"

#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/process.h"
#include "persist/aof/aof_checkpoint.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/runtime/background_io.h"
#include "shards/storage/health/health.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/aof_toggle.h"

#include <inttypes.h>

enum { CHECKPOINT_RETRY_MS = 1000, CHECKPOINT_ENDS_MS = 100 };

enum checkpoint_state {
    CHECKPOINT_ABSENT,
    CHECKPOINT_CLOSED,
    CHECKPOINT_OPEN,
    CHECKPOINT_BUSY,     /* the file is being opened, written or removed */
    CHECKPOINT_OBSOLETE, /* the file must be removed */
};

/* Whether a power cut would keep the writes that the node has applied. */
enum durability {
    DURABILITY_NONE,
    DURABILITY_AWAITED, /* the AOF is starting, or is being replaced */
    DURABILITY_FULL,
};

/* The fields of a record that order the data. */
struct checkpoint_rank {
    uint64_t term, version;
    int64_t offset;
};

struct repl_checkpoint {
    struct server *server;
    uint64_t incarnation;
    enum checkpoint_state state;
    struct checkpoint_rank durable, writing;
    struct aof_checkpoint_ends ends; /* as last written */
    int64_t ends_at_ms;              /* when to look whether the AOF has grown without a new offset */
    int64_t retry_at_ms;             /* after a failure, until a write has succeeded; otherwise 0 */

    /* The running operation owns these. */
    struct aof_checkpoint file;
    struct io_file_op write;
    struct buf data;
    struct background_io job;
    struct buf dir; /* a C string; CONFIG SET may free the configuration's */
    enum err result;
};

struct repl_checkpoint *repl_checkpoint__new(struct server *server, uint64_t incarnation, bool is_valid) {
    struct repl_checkpoint *c = mem_zalloc(sizeof *c);
    struct manifest_location location = {server->fs, config_aof(server->config)->appenddirname,
                                         config_aof(server->config)->appendfilename};
    c->server = server;
    c->incarnation = incarnation;
    c->file.fd = -1;
    if (is_valid)
        c->state = CHECKPOINT_CLOSED;
    else if (aof_checkpoint_exists(&location))
        c->state = CHECKPOINT_OBSOLETE;
    return c;
}

void repl_checkpoint__free(struct repl_checkpoint *c) {
    if (c == NULL)
        return;
    buf_deinit(&c->data);
    buf_deinit(&c->dir);
    mem_free(c);
}

void repl_checkpoint__put(uint64_t incarnation, const struct acceptor_record *record, struct buf *text) {
    buf_printf(text, "%" PRIu64 " ", incarnation);
    acceptor_record_put(record, text);
}

bool repl_checkpoint__parse(struct bytes text, uint64_t *incarnation_out,
                            struct acceptor_record *record_out) {
    const char *space = text.len != 0 ? memchr(text.ptr, ' ', text.len) : NULL;
    size_t len = space != NULL ? (size_t)(space - text.ptr) : 0;
    return space != NULL && num_parse_uint(bytes_of(text.ptr, len), incarnation_out) &&
           acceptor_record_parse(bytes_of(space + 1, text.len - len - 1), record_out);
}

static enum durability find_durability(const struct server *server) {
    bool is_loadable = aof_rewrite_is_aof_loadable(server);
    if (!config_aof(server->config)->appendonly ||
        config_aof(server->config)->appendfsync != APPENDFSYNC_ALWAYS ||
        server->repl.replica->data == REPLICA_DATA_DIVERGED || server->rewrite->is_orphaned ||
        (!is_loadable && !aof_toggle_is_replacing(server)))
        return DURABILITY_NONE;
    return is_loadable && atomic_load(&server->aof->is_always) ? DURABILITY_FULL : DURABILITY_AWAITED;
}

/* The offset up to which the checkpoint covers the record's term and membership, or -1. */
static int64_t covered_offset(const struct repl_checkpoint *c, const struct acceptor_record *record) {
    return c->durable.term == record->term && c->durable.version == record->version ? c->durable.offset : -1;
}

int64_t repl_checkpoint__limit(const struct repl_checkpoint *c, const struct acceptor *w) {
    bool goes_without = c->state == CHECKPOINT_ABSENT &&
                        (c->retry_at_ms != 0 || find_durability(c->server) == DURABILITY_NONE); /* I3 */
    if (goes_without || !acceptor_record_is_leading(acceptor_view(w))) /* or no write of a term is at stake */
        return INT64_MAX;
    return covered_offset(c, acceptor_view(w)); /* I1 */
}

/* ---- file operations ---- */

static void close_checkpoint(struct repl_checkpoint *c, enum checkpoint_state state) {
    if (c->file.fd >= 0)
        io_fs_close(c->server->fs, c->file.fd);
    c->file.fd = -1;
    c->durable = (struct checkpoint_rank){0};
    c->state = state;
}

static void end_operation(struct repl_checkpoint *c, enum err result, enum checkpoint_state state) {
    struct shard *shard = c->server->shards[0];
    must(c->state == CHECKPOINT_BUSY);
    c->state = state;
    repl_wake(shard);
    if (result == ERR_OK)
        return;
    if (c->retry_at_ms == 0)
        logger_log(
            &c->server->logger, LOGLEVEL_WARNING,
            "Cannot update the checkpoint in %s: %s. This node acknowledges writes again once it has removed "
            "the file. Until the disk is repaired, it cannot take part in a failover after a crash.",
            config_aof(c->server->config)->appenddirname, err_explain(result));
    /* Acknowledgements wait for the removal, so only a failed removal delays the next one. */
    c->retry_at_ms = repl_now_ms(shard) + (state == CHECKPOINT_ABSENT ? CHECKPOINT_RETRY_MS : 1);
    close_checkpoint(c, CHECKPOINT_OBSOLETE); /* I3 */
}

static void open_checkpoint(struct background_io *job) {
    struct repl_checkpoint *c = CONTAINER_OF(job, struct repl_checkpoint, job);
    struct manifest_location location;
    char path[MANIFEST_PATH_MAX];
    c->result = aof_rewrite_resolve(c->server, c->dir.ptr, path, &location);
    if (c->result == ERR_OK)
        c->result = aof_checkpoint_open(&location, &c->file);
}

static void on_checkpoint_opened(ATTR_UNUSED struct shard *shard, struct background_io *job) {
    struct repl_checkpoint *c = CONTAINER_OF(job, struct repl_checkpoint, job);
    end_operation(c, c->result, CHECKPOINT_OPEN);
}

static void remove_checkpoint(struct background_io *job) {
    struct repl_checkpoint *c = CONTAINER_OF(job, struct repl_checkpoint, job);
    struct manifest_location location;
    char path[MANIFEST_PATH_MAX];
    /* The open file may be in a directory that has been renamed or mounted over, and that may come back. */
    if (c->file.fd >= 0 && io_fs_truncate(c->server->fs, c->file.fd, 0) == ERR_OK)
        (void)!io_fs_fsync(c->server->fs, c->file.fd);
    enum err e = aof_rewrite_resolve(c->server, c->dir.ptr, path, &location);
    c->result = e == ERR_OK ? aof_checkpoint_remove(&location) : e == ERR_NOTFOUND ? ERR_OK : e;
}

static void on_checkpoint_removed(struct shard *shard, struct background_io *job) {
    struct repl_checkpoint *c = CONTAINER_OF(job, struct repl_checkpoint, job);
    close_checkpoint(c, CHECKPOINT_BUSY);
    if (c->retry_at_ms != 0)
        c->retry_at_ms = repl_now_ms(shard) + CHECKPOINT_RETRY_MS;
    end_operation(c, c->result, CHECKPOINT_ABSENT);
}

static void start_job(struct repl_checkpoint *c, struct background_io job) {
    c->state = CHECKPOINT_BUSY;
    c->durable = (struct checkpoint_rank){0};
    c->dir.len = 0;
    buf_printf(&c->dir, "%s%c", config_process(c->server->config)->dir, '\0');
    c->job = job;
    background_io_submit(c->server->shards[0], &c->job);
}

static void on_checkpoint_written(struct io_file_op *op, enum err result, ATTR_UNUSED size_t written) {
    struct repl_checkpoint *c = CONTAINER_OF(op, struct repl_checkpoint, write);
    if (result == ERR_OK) {
        c->durable = c->writing;
        c->retry_at_ms = 0;
    }
    end_operation(c, result, CHECKPOINT_OPEN);
}

/* Returns true if a segment has grown. */
static bool update_ends(struct repl_checkpoint *c) {
    bool has_grown = false;
    c->ends.count = c->server->shard_count;
    c->ends_at_ms = repl_now_ms(c->server->shards[0]) + CHECKPOINT_ENDS_MS;
    for (unsigned i = 0; i < c->ends.count; i++) {
        uint64_t end = atomic_load(&c->server->shards[i]->aof_status->acked_end);
        has_grown |= end != c->ends.segments[i];
        c->ends.segments[i] = end;
    }
    return has_grown;
}

static void write_if_outdated(struct repl_checkpoint *c, const struct acceptor_record *record) {
    struct shard *shard = c->server->shards[0];
    struct buf text = {0};
    bool is_covered = covered_offset(c, record) == record->offset;
    if (is_covered && repl_now_ms(shard) < c->ends_at_ms)
        return;
    /* I2: a former primary may still have writes of its own that wait for the disk. */
    if ((health_check(c->server).effects & HEALTH_STOPS_STREAM) || (!update_ends(c) && is_covered))
        return;
    repl_checkpoint__put(c->incarnation, record, &text);
    uint64_t offset = aof_checkpoint_encode(&c->file, &c->ends, buf_bytes(&text), &c->data);
    buf_deinit(&text);
    c->state = CHECKPOINT_BUSY;
    c->writing = (struct checkpoint_rank){record->term, record->version, record->offset};
    c->write = (struct io_file_op){.kind = IO_FILE_WRITE_FSYNC,
                                   .fd = c->file.fd,
                                   .offset = offset,
                                   .data = buf_bytes(&c->data),
                                   .on_done = on_checkpoint_written};
    io_file_submit(shard->io, &c->write);
}

void repl_checkpoint__run(struct repl_checkpoint *c, const struct acceptor *w) {
    if (c->state == CHECKPOINT_BUSY || c->server->repl.history->is_stopped ||
        repl_now_ms(c->server->shards[0]) < c->retry_at_ms)
        return;
    enum durability durability = find_durability(c->server);
    const struct acceptor_record *record = acceptor_find_evidence(w);
    if (c->state == CHECKPOINT_OBSOLETE || durability == DURABILITY_NONE || acceptor_gives_up_data(w)) {
        if (c->state != CHECKPOINT_ABSENT)
            start_job(c, (struct background_io){.work = remove_checkpoint, .done = on_checkpoint_removed});
    } else if (durability == DURABILITY_AWAITED) { /* I2; the next AOF may be in a new directory */
        if (c->state == CHECKPOINT_OPEN)
            close_checkpoint(c, CHECKPOINT_CLOSED);
    } else if (record != NULL && c->state != CHECKPOINT_OPEN) {
        start_job(c, (struct background_io){.work = open_checkpoint, .done = on_checkpoint_opened});
    } else if (record != NULL) {
        write_if_outdated(c, record);
    }
}

void repl_checkpoint__stop(struct repl_checkpoint *c) {
    SHARD_WAIT_UNTIL(c->server->shards[0], c->state != CHECKPOINT_BUSY);
    struct checkpoint_rank durable = c->durable;
    if (c->state == CHECKPOINT_OPEN)
        close_checkpoint(c, CHECKPOINT_CLOSED);
    c->durable = durable; /* the state file records the last limit */
}
