/* aof_journal.h: the commit journal, through which one fsync commits the writes of many shards.
 *
 * A shard writes frames to its segment without an fsync, and adds a copy to its *queue* of the journal. A background
 * *flush* writes the contents of all queues to one file, fsyncs that, and wakes the shards.
 *
 * The journal may refuse frames after it has accepted them, because it is full or cannot be written. The shard then
 * fsyncs its own segment. So the journal never makes one shard wait for another, and has no errors to handle.
 *
 * Frames have the numbers of aof_writer.h. Thread: a queue belongs to the holder of its shard's baton. */
#pragma once

#include "core/base/bytes.h"
#include "persist/aof/manifest.h"

struct aof_journal;
struct aof_journal_queue;
struct server;

/* Opens the journal's file of `g`, blocking, and creates it if it is missing. The journal refuses all frames until
 * aof_journal_enable. Each shard's queue must be closed once. *journal_out is NULL on failure, and with one shard,
 * which needs no journal. */
enum err aof_journal_open(struct server *server, const struct manifest_location *location,
                          const struct manifest_generation *g,
                          struct aof_journal **journal_out) ATTR_MUST_USE;

/* The size to pass to journal_file_begin. */
uint64_t aof_journal_bytes(const struct server *server);

/* Lets the journal accept frames. Call it once, with the ID from journal_file_begin, when every manifest that lists the
 * segments also lists that journal. Any thread, while a queue is open. */
void aof_journal_enable(struct aof_journal *journal, uint64_t id);

struct aof_journal_status {
    uint64_t generation_id; /* the ID of the generation's first segment */
    uint64_t id;            /* as given to aof_journal_enable; 0 until then */
    uint64_t block;         /* the number of the last block that is durable */
};

/* Any thread, while a queue is open. */
struct aof_journal_status aof_journal_status(const struct aof_journal *journal);

/* Returns the journal that `queue` belongs to, or NULL for NULL. */
struct aof_journal *aof_journal_of(const struct aof_journal_queue *queue);

/* The descriptor of the journal's file. */
int aof_journal_fd(const struct aof_journal *journal);

/* Returns a shard's queue, or NULL if `journal` is NULL. */
struct aof_journal_queue *aof_journal_queue(struct aof_journal *journal, unsigned shard);

/* Takes an idle queue, or NULL. The shard's segment is fsynced up to frame `synced`. Closing the last queue frees the
 * journal, and sets aof_listing.unneeded_id. */
void aof_journal_close(struct aof_journal_queue *queue, uint64_t synced);

/* True if the queue can take this many more bytes. It cannot while its shard owes an fsync (aof_journal_progress). */
bool aof_journal_has_room(const struct aof_journal_queue *queue, size_t bytes);

/* Frames that a shard has just written. All its earlier frames must have been added or fsynced. */
struct aof_journal_write {
    struct bytes frames;
    uint64_t offset;        /* in the segment */
    uint64_t seq;           /* of the last frame */
    uint64_t command_count; /* for fsync_delay.h */
};

/* Copies the frames, and starts a flush unless one is running. Requires aof_journal_has_room. */
void aof_journal_add(struct aof_journal_queue *queue, const struct aof_journal_write *write);

struct aof_journal_progress {
    uint64_t committed; /* the frames up to this one survive a power loss */
    uint64_t must_sync; /* the shard owes an fsync of its segment up to this frame */
    int64_t flush_ns;   /* the duration of the flush that reached `committed` */
};

/* Reports that the segment is fsynced up to frame `synced`, and returns what the flushes have done. Call it whenever
 * the shard has been woken. */
struct aof_journal_progress aof_journal_poll(struct aof_journal_queue *queue, uint64_t synced);

/* True if all added frames have been committed or refused, and for NULL. */
bool aof_journal_is_idle(const struct aof_journal_queue *queue);
