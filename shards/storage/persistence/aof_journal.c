/* aof_journal.c: group commit across shards, with one flush at a time.
 *
 * The journal has no thread. A flush is a shared file operation (io.h) on the AOF thread of some shard that waits for
 * it, and starts the next flush itself. No step needs an event loop, so a busy shard delays only its own replies.
 *
 * When the file is full, all shards are asked to fsync their segments, and flushes refuse their frames. Once all have
 * done so, writing restarts after the header.
 *
 *   I1  A queue with frames is in `waiting`, or is about to be put there or emptied. While `waiting` has members, a
 *       flush is running. A shard thus takes `lock` once per flush, however many commands it runs.
 *   I2  A block is overwritten only when all segments are fsynced beyond their committed frames.
 *   I3  A queue is committed only if the frames that were refused are fsynced. Otherwise a flush could refuse frame
 *       7, the shard add frame 8 before it notices, and the next flush commit frame 8 after a gap.
 *   I4  A flush uses a shard's io only while the queue is open. A shard may see its last result and close before it is
 *       woken, so the end of a flush and the closing of a queue both hold `close_lock`. */
#include "shards/storage/persistence/aof_journal.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "persist/aof/journal_file.h"
#include "shards/runtime/server.h"
#include "shards/runtime/yield.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/fsync_delay.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>

enum {
    JOURNAL_QUEUE_BYTES_MAX = 64 * 1024, /* larger writes are not copied: they have an fsync of their own */
    JOURNAL_GROWTH_STEPS = 32,           /* the file is filled with zeros, in this many steps */
    JOURNAL_KEEP_BYTES = 512 * 1024,     /* of each buffer between flushes */
    JOURNAL_DELAY_CHECKS = 8, /* how often a delayed flush counts the commands, per duration of an fsync */
};

struct aof_journal_queue {
    alignas(CACHE_LINE_BYTES) struct aof_journal *journal;
    unsigned shard;
    /* What awaits the next flush. Changed under `lock`. */
    pthread_mutex_t lock;
    struct buf frames;
    uint64_t offset; /* of `frames` in the segment */
    uint64_t added;  /* the last frame that was added */
    atomic_uint_fast64_t bytes, command_count;
    /* Written by the shard. */
    atomic_uint_fast64_t synced;
    /* Written by the flushes. */
    uint64_t taken;                /* the last frame in the running flush */
    atomic_uint_fast64_t answered; /* the last frame that was committed or refused */
    atomic_uint_fast64_t committed, must_sync;
    atomic_int_fast64_t flush_ns;
};

struct aof_journal {
    struct server *server;
    int fd;
    uint64_t generation_id;
    uint64_t capacity;
    atomic_uint_fast64_t id;
    atomic_bool is_usable; /* set by aof_journal_enable, and cleared for good by an error */

    alignas(CACHE_LINE_BYTES) pthread_mutex_t lock; /* guards the next two fields */
    struct shard_set waiting;
    bool is_flushing;

    pthread_mutex_t close_lock; /* I4; guards `open`. Taken before `lock` */
    struct shard_set open;

    /* These fields belong to the running flush. */
    struct io_file_op op;
    struct io *io; /* whose thread runs it */
    struct fsync_delay delay;
    struct shard_set taken;    /* the queues that it has emptied */
    struct shard_set included; /* those of them that are in the block */
    struct buf records, block;
    size_t block_bytes; /* without the zeros that fill the file; 0: nothing is written */
    int64_t begun_ns;
    uint64_t number;     /* of the last block */
    uint64_t offset;     /* of the next block; `capacity` while the journal is full */
    uint64_t file_bytes; /* how far the file has been written; the rest is a hole */
    /* The last block that is durable. Any thread may read its number. */
    uint64_t durable_offset, durable_end;
    atomic_uint_fast64_t durable_number;

    struct aof_journal_queue queues[];
};

/* True if a segment has committed frames that are durable only in the journal. */
static bool journal_is_needed(const struct aof_journal *journal) {
    for (unsigned k = 0; k < journal->server->shard_count; k++)
        if (journal->queues[k].synced < journal->queues[k].committed)
            return true;
    return false;
}

static bool queue_owes_fsync(const struct aof_journal_queue *queue) {
    return queue->synced < queue->must_sync;
}

/* ---- the start of a flush ---- */

/* Tells the delay how many commands wait for the next flush. */
static void flush_count_commands(struct aof_journal *journal) {
    pthread_mutex_lock(&journal->lock);
    struct shard_set waiting = journal->waiting;
    pthread_mutex_unlock(&journal->lock);
    journal->delay.waiting = 0;
    SHARD_SET_FOR_EACH (k, &waiting)
        journal->delay.waiting += journal->queues[k].command_count;
}

static void flush_take_queue(struct aof_journal *journal, struct aof_journal_queue *queue) {
    pthread_mutex_lock(&queue->lock);
    dcheck(queue->frames.len != 0); /* I1 */
    if (!queue_owes_fsync(queue)) { /* I3 */
        journal_file_put_record(&journal->records, queue->shard, queue->offset, buf_bytes(&queue->frames));
        shard_set_add(&journal->included, queue->shard);
    }
    queue->taken = queue->added;
    queue->frames.len = 0;
    queue->bytes = queue->command_count = 0;
    pthread_mutex_unlock(&queue->lock);
}

/* Encodes the block, unless it is empty or does not fit. */
static void flush_build_block(struct aof_journal *journal) {
    journal->block_bytes = 0;
    uint64_t bytes_max = SEGMENT_LINE_MAX + journal->records.len;
    if (journal->offset == journal->capacity && journal->is_usable && !journal_is_needed(journal)) { /* I2 */
        bool spares_durable =
            JOURNAL_FILE_HEADER_BYTES + bytes_max <= journal->durable_offset; /* journal_file.h */
        journal->offset = spares_durable ? JOURNAL_FILE_HEADER_BYTES : journal->durable_end;
    }
    if (journal->offset + bytes_max > journal->capacity)
        journal->offset = journal->capacity;
    if (journal->offset == journal->capacity || journal->records.len == 0)
        return;
    journal_file_put_block(&journal->block, journal->id, ++journal->number, buf_bytes(&journal->records));
    journal->block_bytes = journal->block.len;
    uint64_t end = journal->offset + journal->block_bytes, step = journal->capacity / JOURNAL_GROWTH_STEPS;
    size_t zeros = end > journal->file_bytes ? (step - end % step) % step : 0;
    memset(buf_room(&journal->block, zeros), 0, zeros);
    buf_commit(&journal->block, zeros);
}

static int64_t flush_prepare(struct io_file_op *op) {
    struct aof_journal *journal = CONTAINER_OF(op, struct aof_journal, op);
    struct fsync_delay *delay = &journal->delay;
    int64_t now_ns = io_fresh_ns(journal->io);
    flush_count_commands(journal);
    if (fsync_delay_must_wait(delay, now_ns, true))
        return MIN_OF(delay->until_ns - now_ns, delay->sync_ns / JOURNAL_DELAY_CHECKS + 1);
    fsync_delay_begin(delay);
    pthread_mutex_lock(&journal->lock);
    journal->taken = journal->waiting;
    journal->waiting = journal->included = (struct shard_set){{0}};
    pthread_mutex_unlock(&journal->lock);
    SHARD_SET_FOR_EACH (k, &journal->taken)
        flush_take_queue(journal, &journal->queues[k]);
    flush_build_block(journal);
    journal->begun_ns = now_ns;
    op->kind = journal->block_bytes != 0 ? IO_FILE_WRITE_FSYNC : IO_FILE_WRITE;
    op->offset = journal->offset;
    op->data = buf_bytes(&journal->block);
    return 0;
}

/* ---- the end of a flush ---- */

/* Commits the frames in the block, which is durable. */
static void flush_commit(struct aof_journal *journal) {
    int64_t now_ns = io_fresh_ns(journal->io);
    journal->durable_offset = journal->offset;
    journal->durable_end = journal->offset += journal->block_bytes;
    journal->durable_number = journal->number;
    flush_count_commands(journal);
    fsync_delay_end(&journal->delay, now_ns, now_ns - journal->begun_ns);
    SHARD_SET_FOR_EACH (k, &journal->included) {
        journal->queues[k].flush_ns = now_ns - journal->begun_ns;
        journal->queues[k].committed = journal->queues[k].taken;
    }
}

/* On a full disk, the journal counts as full, and so reuses the space that it has. Any other error ends its use. */
static void flush_fail(struct aof_journal *journal, enum err fault) {
    journal->offset = journal->capacity;
    if (!journal->op.fsync_failed && (fault == ERR_NOSPACE || fault == ERR_QUOTA))
        return;
    journal->is_usable = false;
    logger_log(
        &journal->server->logger, LOGLEVEL_WARNING,
        "The AOF's commit journal cannot be written (%s), so each shard syncs its own segment, which is "
        "slower. Check the disk, then run BGREWRITEAOF",
        err_explain(fault));
}

/* Tells the shards the result. A shard must fsync what was refused, and all its frames if the journal is full. */
static void flush_answer(struct aof_journal *journal) {
    bool is_full = journal->offset == journal->capacity;
    struct shard_set to_wake = journal->taken;
    SHARD_SET_FOR_EACH (k, is_full ? &journal->open : &journal->taken) {
        struct aof_journal_queue *queue = &journal->queues[k];
        if ((is_full || queue->committed != queue->taken) && queue->must_sync != queue->taken) {
            queue->must_sync = queue->taken;
            shard_set_add(&to_wake, k);
        }
        queue->answered = queue->taken;
    }
    SHARD_SET_FOR_EACH (k, &to_wake)
        io_wake(journal->server->shards[k]->io);
}

static void flush_start(struct aof_journal *journal, unsigned shard);

static void flush_on_done(struct io_file_op *op, enum err result, size_t written) {
    struct aof_journal *journal = CONTAINER_OF(op, struct aof_journal, op);
    pthread_mutex_lock(&journal->close_lock); /* I4 */
    if (written != 0)
        journal->file_bytes = MAX_OF(journal->file_bytes, op->offset + written);
    if (result != ERR_OK)
        flush_fail(journal, result);
    else if (journal->block_bytes != 0)
        flush_commit(journal);
    buf_clear(&journal->records, JOURNAL_KEEP_BYTES);
    buf_clear(&journal->block, JOURNAL_KEEP_BYTES);
    flush_answer(journal);
    pthread_mutex_lock(&journal->lock);
    unsigned next = shard_set_next(&journal->waiting, 0);
    journal->is_flushing = next != SHARDS_MAX; /* I1 */
    pthread_mutex_unlock(&journal->lock);
    if (next != SHARDS_MAX)
        flush_start(journal, next);
    pthread_mutex_unlock(&journal->close_lock);
}

/* Starts a flush on the AOF thread of a waiting shard, which cannot close before the flush has ended (I4). */
static void flush_start(struct aof_journal *journal, unsigned shard) {
    journal->io = journal->server->shards[shard]->io;
    journal->op = (struct io_file_op){.fd = journal->fd, .prepare = flush_prepare, .on_done = flush_on_done};
    io_file_submit(journal->io, &journal->op);
}

/* ---- queues ---- */

bool aof_journal_has_room(const struct aof_journal_queue *queue, size_t bytes) {
    return queue->bytes + bytes <= JOURNAL_QUEUE_BYTES_MAX && !queue_owes_fsync(queue) &&
           queue->journal->is_usable;
}

void aof_journal_add(struct aof_journal_queue *queue, const struct aof_journal_write *write) {
    struct aof_journal *journal = queue->journal;
    YIELD_POINT();
    pthread_mutex_lock(&queue->lock);
    bool is_waiting = queue->frames.len != 0;
    if (queue->offset + queue->frames.len != write->offset) { /* all earlier frames are taken or fsynced */
        queue->offset = write->offset;
        queue->frames.len = 0;
    }
    buf_put_bytes(&queue->frames, write->frames);
    queue->added = write->seq;
    queue->bytes = queue->frames.len;
    queue->command_count += write->command_count;
    pthread_mutex_unlock(&queue->lock);
    if (is_waiting)
        return;
    YIELD_POINT();
    pthread_mutex_lock(&journal->lock);
    shard_set_add(&journal->waiting, queue->shard); /* I1 */
    bool was_flushing = journal->is_flushing;
    journal->is_flushing = true;
    pthread_mutex_unlock(&journal->lock);
    if (!was_flushing)
        flush_start(journal, queue->shard);
}

struct aof_journal_progress aof_journal_poll(struct aof_journal_queue *queue, uint64_t synced) {
    if (queue->synced != synced)
        queue->synced = synced;
    return (struct aof_journal_progress){queue->committed, queue->must_sync, queue->flush_ns};
}

bool aof_journal_is_idle(const struct aof_journal_queue *queue) {
    return queue == NULL || queue->answered == queue->added;
}

/* ---- opening and closing ---- */

enum err aof_journal_open(struct server *server, const struct manifest_location *location,
                          const struct manifest_generation *g, struct aof_journal **journal_out) {
    char path[MANIFEST_PATH_MAX];
    int fd;
    *journal_out = NULL;
    must(g->shard_count == server->shard_count);
    if (g->shard_count == 1)
        return ERR_OK;
    journal_file_path(location, g, path);
    enum err e = io_fs_open(location->fs, path, O_RDWR | O_CREAT | O_NOFOLLOW, 0644, &fd);
    if (e != ERR_OK)
        return e;
    struct aof_journal *journal =
        mem_zalloc_aligned(sizeof *journal + g->shard_count * sizeof *journal->queues, CACHE_LINE_BYTES);
    journal->server = server;
    journal->fd = fd;
    journal->generation_id = g->segments[0].id;
    journal->capacity = aof_journal_bytes(server);
    journal->offset = journal->durable_end = JOURNAL_FILE_HEADER_BYTES;
    must(pthread_mutex_init(&journal->lock, NULL) == 0);
    must(pthread_mutex_init(&journal->close_lock, NULL) == 0);
    for (unsigned k = 0; k < g->shard_count; k++) {
        journal->queues[k].journal = journal;
        journal->queues[k].shard = k;
        must(pthread_mutex_init(&journal->queues[k].lock, NULL) == 0);
        shard_set_add(&journal->open, k);
    }
    *journal_out = journal;
    return ERR_OK;
}

uint64_t aof_journal_bytes(const struct server *server) {
    return server->aof->journal_bytes != 0 ? server->aof->journal_bytes : JOURNAL_FILE_BYTES_MAX;
}

void aof_journal_enable(struct aof_journal *journal, uint64_t id) {
    must(journal->id == 0);
    must(id != 0);
    journal->id = id;
    journal->is_usable = true;
}

struct aof_journal_status aof_journal_status(const struct aof_journal *journal) {
    return (struct aof_journal_status){journal->generation_id, journal->id, journal->durable_number};
}

struct aof_journal *aof_journal_of(const struct aof_journal_queue *queue) {
    return queue ? queue->journal : NULL;
}

int aof_journal_fd(const struct aof_journal *journal) {
    return journal->fd;
}

struct aof_journal_queue *aof_journal_queue(struct aof_journal *journal, unsigned shard) {
    return journal ? &journal->queues[shard] : NULL;
}

static void journal_free(struct aof_journal *journal) {
    must(!journal->is_flushing);
    journal->server->aof->listing.unneeded_id = journal_is_needed(journal) ? 0 : journal->generation_id;
    io_fs_close(journal->server->fs, journal->fd);
    buf_deinit(&journal->records);
    buf_deinit(&journal->block);
    pthread_mutex_destroy(&journal->lock);
    pthread_mutex_destroy(&journal->close_lock);
    mem_free(journal);
}

void aof_journal_close(struct aof_journal_queue *queue, uint64_t synced) {
    if (queue == NULL)
        return;
    struct aof_journal *journal = queue->journal;
    must(aof_journal_is_idle(queue));
    queue->synced = synced;
    buf_deinit(&queue->frames);
    pthread_mutex_destroy(&queue->lock);
    pthread_mutex_lock(&journal->close_lock); /* I4 */
    shard_set_remove(&journal->open, queue->shard);
    bool is_last = shard_set_is_empty(&journal->open);
    pthread_mutex_unlock(&journal->close_lock);
    if (is_last)
        journal_free(journal);
}
