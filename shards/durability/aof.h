/* aof.h: what a shard's commands leave in its segment of the append-only log, and which replies wait for it.
 *
 * Effects of a turn are collected in the engine and become one frame of the segment at the end of the turn; the part
 * of a transaction over several shards becomes a frame of its own, with the transaction's number and participants.
 * Frames stand in the order in which their commands *arrived*: a request that has to wait for a locked key keeps a
 * place (struct aof_slot), and what comes after it waits in memory until the place is filled.
 *
 * A reply carries the number of the frame that it depends on (its ticket): a write's own, or, for a read, that of the
 * last write of the same key (by a small table of hashes). It is held until that frame is committed (ADR 40).
 *
 * Functions want shard->aof to be set (appendonly yes) unless they say otherwise. Owner: whoever acts as the shard;
 * open, flush, sync and close: the shard's own thread. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/err.h"
#include "core/base/shard_set.h"
#include "persist/aof/aof_writer.h"
#include "shards/runtime/request.h"

struct message;
struct commit_member;
struct server;
struct shard;
struct aof_slot;

/* ---- commands ---- */

/* False without a log. */
bool aof_is_always(const struct shard *shard);

/* True if replies wait for this shard's AOF: it exists and is not being disabled. */
bool aof_holds_replies(const struct shard *shard);

/* Around a batch that holds parts of cross-shard write transactions. Takes `member`. Both work without an AOF. */
void aof_begin_group(struct shard *shard, struct commit_member *member);
void aof_end_group(struct shard *shard);

/* Around a write command that runs now. A part of a transaction, and a request that has kept a place, get a frame of
 * their own. */
void aof_begin(struct shard *shard, const struct request *request);

/* After any command: the ticket its reply stands on, 0 when none is needed. Notes that the coordinator wants to
 * hear. */
uint64_t aof_end(struct shard *shard, const struct request *request);

/* Keeps a place in the log for a write request that cannot run now; gives it. NULL without a log, or for a request that
 * leaves nothing in it. The request's run fills it (request->aof_slot). */
struct aof_slot *aof_reserve_slot(struct shard *shard, const struct request *request);

/* ---- transactions that borrow keys ---- */

/* Keeps the place of this shard's share; NULL without a log. aof_slot_fill fills it. */
struct aof_slot *aof_reserve_txn_slot(struct shard *shard, uint64_t txn_id,
                                      const struct shard_set *participants);

/* Around something that this shard does on behalf of the transaction before its share comes home (an expired key is
 * deleted): its effects go to the place. Harmless when `slot` is NULL. */
void aof_slot_begin(struct shard *shard, const struct aof_slot *slot);
void aof_slot_end(struct shard *shard, struct aof_slot *slot);

/* Appends effects to what the place will hold. */
void aof_slot_append(struct aof_slot *slot, struct bytes effects);

/* The share has come: gives the place up. The ticket; 0: none. */
uint64_t aof_slot_fill(struct shard *shard, struct aof_slot *slot);

/* The frame that will hold what `ticket` stands for has written this key. */
void aof_track_write(struct shard *shard, uint64_t hash, uint64_t lsn);

/* The ticket that a reader of this key stands on; 0: none. */
uint64_t aof_read_lsn(const struct shard *shard, uint64_t hash);

/* The same for a frame that may have written any key, and for a reader of any number of them. */
void aof_track_write_all(struct shard *shard, uint64_t lsn);
uint64_t aof_read_all_lsn(const struct shard *shard);

/* `coordinator` holds a reply that stands on our log. */
void aof_request_commit_notice(struct shard *shard, unsigned coordinator);

/* ---- marks ---- */

/* Appends the mark of an epoch; from here on `sync` is the policy. `settled` is an epoch that all shards had on
 * disk. The mark that begins appendfsync always must be inside a commit group of all shards. */
void aof_append_marker(struct shard *shard, uint64_t epoch, uint64_t settled, enum aof_sync sync);

/* Appends the first marker of a new generation, which is written under `sync` from its start. */
void aof_append_first_marker(struct shard *shard, uint64_t epoch, enum aof_sync sync);

/* Appends a marker after the recovered frames and syncs it, blocking, so that a later power cut cannot drop them. */
void aof_append_recovery_marker(struct shard *shard, uint64_t epoch, uint64_t settled);

/* Runs `message` and returns true if it is a commit notification. These are safe to run inside a busy script. */
bool aof_handle_while_busy(struct shard *shard, struct message *message);

/* aof_append_marker while a command runs and stands still: before its effects. False: not yet, for something older
 * is not complete, or replies wait for the log. Nothing that came before the mark may be left to be run. */
bool aof_append_marker_while_busy(struct shard *shard, uint64_t epoch, uint64_t settled,
                                  enum aof_sync sync) ATTR_MUST_USE;

/* Hands frames to the segment meanwhile. On the shard's own thread. */
void aof_flush_while_busy(struct shard *shard);

/* At each tick: the last mark that all logs have taken. While it stands still, though there are frames behind it, a
 * crash would take back more and more; so after 0.8 seconds the log counts as full. is_awaited: marks are made at
 * all. */
void aof_check_marker_lag(struct shard *shard, uint64_t common_epoch, bool is_awaited);

/* The policy in force. */
enum aof_sync aof_policy(const struct shard *shard);

/* ---- the segment ---- */

struct aof_options {
    int fd;                 /* taken */
    struct tail_entry tail; /* taken */
    struct io_fs *fs;
    uint64_t id;     /* of the segment */
    uint64_t offset; /* its end */
    uint64_t seq;    /* of its last frame */
    uint64_t epoch;  /* the last mark that all segments have on their disks */
    enum aof_sync sync;
};

/* Begins logging: sets shard->aof. */
void aof_open(struct shard *shard, const struct aof_options *options);

/* Writes the pending effects and releases the replies that waited for them; does nothing where they need an fsync.
 * For whoever acts as the shard, between commands. */
void aof_write(struct shard *shard);

/* True when the shard's own thread must write or fsync soon. */
bool aof_needs_flush(const struct shard *shard);

/* When the log wants to be flushed though nothing happens, by io_now_ns; INT64_MAX: never. */
int64_t aof_next_ns(const struct shard *shard);

/* End of a turn: hands the turn's frames to the segment; under appendfsync always it may wait for others to join them
 * (group_commit.h). */
void aof_flush(struct shard *shard);

/* ---- another segment ----
 *
 * A rewrite of the log begins a new segment at its cut. The old one must be complete on the disk, and the manifest
 * must say so, before anything is written to the new one: else a crash could leave the later half. Frames wait in
 * memory meanwhile. */

/* Who is told, once, that the old segment is complete, or that it never will be; on the shard's own thread. */
struct aof_rotation {
    void (*on_complete)(struct shard *shard, struct aof_rotation *border);
    bool is_lost;       /* it is not complete */
    uint64_t end_bytes; /* of the old segment */
    uint64_t end_frames;
};

/* What follows belongs to the new segment. Borrows `border` until aof_rotate_commit. */
void aof_rotate_begin(struct shard *shard, struct aof_rotation *border);

/* The same where what follows will be forgotten: no reply waits for it. */
void aof_rotate_begin_disable(struct shard *shard, struct aof_rotation *border);

/* Continues in the segment given by fd, tail, id and offset of `next`. Nobody waits for the old one any more, not
 * even if it is lost: then what it lacks must be in a snapshot, or the log is given up. */
void aof_rotate_commit(struct shard *shard, const struct aof_options *next);

/* Goes on in the old one after all. */
void aof_rotate_abort(struct shard *shard);

/* After either: a start may not find what is written from here on. The same follows as from a failed fsync: under
 * always the server ends, else writes are refused until a new log is complete. */
void aof_fail_permanently(struct shard *shard, enum err fault);

/* ---- without a file ----
 *
 * A log begins and ends without one: places are kept for requests that wait, so that all of them have one when the
 * first segment begins, and none is left when the log goes away; what is logged is forgotten. */

/* Begins such a log. Nothing may be under way on the shard. */
void aof_open_detached(struct shard *shard, struct io_fs *fs);

/* True if there is a log and it has no file. */
bool aof_is_detached(const struct shard *shard);

/* Ends it, if no request has a place in it and no other shard needs to hear from it; else another time. */
void aof_try_close_detached(struct shard *shard);

/* For INFO; all zero without a log. */
struct aof_sizes {
    uint64_t file_bytes;     /* of the segment that is being written */
    uint64_t buffered_bytes; /* frames that are not in it yet */
    bool is_syncing;
};

struct aof_sizes aof_sizes(const struct shard *shard);

/* Call at each tick. While the AOF cannot be written under everysec or no, answers all held replies with an error. */
void aof_fail_held_replies(struct shard *shard);

/* True while so much waits for the disk, in some shard, or waits for a mark for so long, that no writes should be
 * taken. False without a log. */
bool aof_is_full(const struct shard *shard);

/* Nobody stands on the logs that have failed any more: a new one has all the data, or none is wanted. Writes are
 * admitted again, unless the new one has failed as well. On shard 0. */
void aof_clear_errors(struct server *server);

/* The end: puts everything on the disk, waiting for it, with a last mark, and closes the segment. ERR_OK, or what went
 * wrong. Nothing may be under way on any shard. shard->aof is NULL afterwards. */
enum err aof_close(struct shard *shard, uint64_t last_epoch) ATTR_MUST_USE;
