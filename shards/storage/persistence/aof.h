/* aof.h: appends a shard's writes to its AOF segment.
 *
 * Each shard has its own AOF file, a *segment*, which consists of checksummed records, the *frames*.
 *
 * The engine collects the effects (the commands that reproduce its changes) of one event loop iteration, and they
 * become one frame. A part of a cross-shard transaction gets its own frame, with the transaction id and participants.
 * Frames are in the order in which commands arrived: a request that waits for a locked key reserves its frame, and
 * later frames stay in memory until that is filled.
 *
 * The AOF is one condition of the commit rule (commit.h): it reports up to which LSN the effects are stored.
 *
 * Functions require shard->aof (appendonly yes) unless stated otherwise. Thread: the holder of the shard's baton; open,
 * flush and close only on the shard's own thread. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/err.h"
#include "core/base/shard_set.h"
#include "persist/aof/aof_writer.h"
#include "shards/runtime/request.h"

struct message;
struct server;
struct shard;
struct aof_journal_queue;
struct aof_reservation;

/* ---- commands ---- */

/* True under appendfsync always; false without an AOF. */
bool aof_is_always(const struct shard *shard);

/* True if replies wait for this shard's AOF: it exists and is not being disabled. */
bool aof_holds_replies(const struct shard *shard);

/* True while the AOF cannot be written. */
bool aof_is_failing(const struct shard *shard);

/* True if the reply to a write (`is_write`) or to a read must wait for the AOF. Under everysec and no, reads do not
 * wait while the AOF is failing. No reply waits while the AOF is being disabled, unless it is lost: a write that was
 * admitted before the failure may still run then, and its reply must be held in order to become an error. */
bool aof_must_wait(const struct shard *shard, bool is_write);

/* commit_command.c calls these before and after a command. A write that `is_part` of a transaction, or has a
 * reservation, gets its own frame. aof_end follows the assignment of the command's LSN. */
void aof_begin(struct shard *shard, bool is_part);
void aof_end(struct shard *shard, const struct request *request);

/* True if the running command has produced effects for the AOF. */
bool aof_has_new_effects(const struct shard *shard);

/* ---- reservations; use them through effect_reservation.h ---- */

/* Gives a reserved frame for a write that cannot run yet. Returns NULL without an AOF or if the request cannot
 * write. */
struct aof_reservation *aof_reserve(struct shard *shard, const struct request *request);

/* Gives a reserved frame for this shard's part of a transaction. Returns NULL without an AOF. */
struct aof_reservation *aof_reserve_part(struct shard *shard, const struct request *request, uint64_t txn_id,
                                         const struct shard_set *participants);

/* Turns the pending effects into a frame. */
void aof_end_frame(struct shard *shard);

/* Moves the effects produced since aof_end_frame to `reservation`. */
void aof_leave(struct shard *shard, struct aof_reservation *reservation);

/* Return the size of the effects for the reservation that the shard has entered, if any, and discard the later ones. */
size_t aof_savepoint(struct shard *shard);
void aof_rollback(struct shard *shard, size_t savepoint);

/* Copies RESP-encoded effects to the end of the reservation's payload. */
void aof_append_reserved(struct aof_reservation *reservation, struct bytes effects);

/* Takes `reservation` and marks it complete. Returns true if it holds effects. */
bool aof_fill(struct shard *shard, struct aof_reservation *reservation);

/* ---- transactions of many requests ---- */

/* Enclose requests that recovery keeps on all participants or on none. Call both in one multicast and commit group.
 * aof_end_txn does nothing unless a transaction has begun. */
void aof_begin_txn(struct shard *shard, uint64_t txn_id, const struct shard_set *participants);
void aof_end_txn(struct shard *shard);

/* True between those two calls; false without an AOF. */
bool aof_is_in_txn(const struct shard *shard);

/* ---- a replica's input ---- */

/* Copies `payload` to a SEGMENT_RECEIVED frame, and returns the frame's number. Call it between commands. */
uint64_t aof_append_received(struct shard *shard, struct bytes payload);

/* False while that frame has yet to be written or, under appendfsync always, fsynced. */
bool aof_is_stored(const struct shard *shard, uint64_t seq);

/* ---- epoch markers ---- */

/* Appends an epoch marker and switches to policy `sync`. `settled` is an epoch that is durable on all shards. The
 * marker that begins appendfsync always must be inside a commit group of all shards. */
void aof_append_marker(struct shard *shard, uint64_t epoch, uint64_t settled, enum aof_sync sync);

/* Appends the first marker of a new generation, which is written under `sync` from its start. */
void aof_append_first_marker(struct shard *shard, uint64_t epoch, enum aof_sync sync);

/* Appends a marker after the recovered frames and syncs it, blocking, so that a later power cut cannot drop them. */
void aof_append_recovery_marker(struct shard *shard, uint64_t epoch, uint64_t settled);

/* Like aof_append_marker, during a busy script; the marker precedes the script's effects. Returns false if an
 * earlier frame is incomplete, or the policy is `always` or is changing. All requests that arrived before the marker
 * must have run or been rejected. */
bool aof_append_marker_while_busy(struct shard *shard, uint64_t epoch, uint64_t settled,
                                  enum aof_sync sync) ATTR_MUST_USE;

/* Flushes complete frames during a busy script. On the shard's own thread. */
void aof_flush_while_busy(struct shard *shard);

/* Call at each tick with the last epoch that all shards have appended. While it does not advance, a power loss would
 * drop ever more of the later frames, so after 0.8 seconds or three ticks, whichever is longer, the AOF counts as full
 * and writes wait. `is_awaited` is false while no markers are sent. */
void aof_check_marker_lag(struct shard *shard, uint64_t common_epoch, bool is_awaited);

/* True while aof_check_marker_lag has frames to watch. */
bool aof_awaits_marker(const struct shard *shard);

/* The current appendfsync policy. */
enum aof_sync aof_policy(const struct shard *shard);

/* ---- the segment ---- */

struct aof_options {
    int fd;                          /* taken */
    struct tail_entry tail;          /* taken */
    struct aof_journal_queue *queue; /* taken; may be NULL */
    struct io_fs *fs;
    uint64_t id;         /* of the segment, as in the manifest */
    uint64_t generation; /* the number of the segment's generation */
    uint64_t offset;     /* where the next frame goes */
    uint64_t seq;        /* of the segment's last frame */
    uint64_t epoch;      /* the last epoch that is durable in all segments */
    uint64_t ticket;     /* the highest in any segment (ticket.h) */
    enum aof_sync sync;
};

/* Starts appending to a segment and sets shard->aof. */
void aof_open(struct shard *shard, const struct aof_options *options);

/* Writes the pending effects and releases the replies that waited for them. Under appendfsync always it writes only
 * what the commit journal takes. Call between commands. */
void aof_write(struct shard *shard);

/* True when the shard's own thread must write or fsync soon. */
bool aof_needs_flush(const struct shard *shard);

/* Returns the deadline of a delayed flush on the io_now_ns clock, or INT64_MAX. */
int64_t aof_next_ns(const struct shard *shard);

/* Writes the frames at the end of an event loop iteration. Under appendfsync always the write may be delayed to
 * collect more frames (fsync_delay.h). */
void aof_flush(struct shard *shard);

/* ---- segment rotation ----
 *
 * An AOF rewrite switches to a new segment at its snapshot point. The old segment must be durable and closed in the
 * manifest before the new one is written; otherwise a crash could keep later frames and lose earlier ones. Meanwhile
 * frames are buffered in memory. */

/* on_complete runs once, on the shard's own thread, when the old segment is durable or has failed. */
struct aof_rotation {
    void (*on_complete)(struct shard *shard, struct aof_rotation *rotation);
    bool is_lost;        /* the old segment could not be completed */
    uint64_t end_bytes;  /* of the old segment */
    uint64_t end_frames; /* in the old segment */
};

/* Assigns all later frames to the next segment. Borrows `rotation` until it is committed or aborted. */
void aof_rotate_begin(struct shard *shard, struct aof_rotation *rotation);

/* Like aof_rotate_begin, to disable the AOF: later frames will be discarded, and no reply waits for them. */
void aof_rotate_begin_disable(struct shard *shard, struct aof_rotation *rotation);

/* Continues in the segment given by fd, tail, queue, id, generation and offset of `next`. Commits all frames of the old
 * segment, even if it failed; in that case they must be in a snapshot, or the AOF must be abandoned. */
void aof_rotate_commit(struct shard *shard, const struct aof_options *next);

/* After the commit: calls rotation->on_complete once more, when the frames so far are durable or have failed. */
void aof_rotate_sync(struct shard *shard, struct aof_rotation *rotation);

/* Cancels the rotation and continues in the old segment. */
void aof_rotate_abort(struct shard *shard);

/* Call after commit or abort if recovery might not find later frames. Acts like a failed fsync: under appendfsync
 * always the server exits; otherwise writes are refused until a new AOF is complete. */
void aof_fail_permanently(struct shard *shard, enum err fault);

/* ---- detached AOF ----
 *
 * While it is being enabled or disabled, the AOF has no file and discards its frames. Waiting requests still make
 * reservations, so that all have one when the first segment begins and none has one when the AOF is freed. */

/* Opens a detached AOF. No request may be in progress on the shard. */
void aof_open_detached(struct shard *shard, struct io_fs *fs);

/* True if the AOF exists and has no file. */
bool aof_is_detached(const struct shard *shard);

/* Frees a detached AOF if no key is locked and no reservation is open. Otherwise call again later. */
void aof_try_close_detached(struct shard *shard);

/* For INFO; all zero without an AOF. */
struct aof_sizes {
    uint64_t file_bytes;     /* size of the current segment */
    uint64_t buffered_bytes; /* frames not yet written */
    bool is_syncing;
};

struct aof_sizes aof_sizes(const struct shard *shard);

/* Call at each tick. Publishes the size of the segment. While the AOF cannot be written under everysec or no, answers
 * all held replies with an error. Frees the empty buffers. */
void aof_tick(struct shard *shard);

/* When aof_tick is next due, or an aof_flush that depends on the time or on other shards (features.def). */
int64_t aof_due_ms(const struct shard *shard);

/* Call on shard 0 when a failed AOF has been replaced or disabled. Writes are accepted again unless the new AOF has
 * failed too. */
void aof_clear_errors(struct server *server);

/* Appends a final marker, waits until everything is durable and closes the segment. No request may be in progress on
 * any shard. Returns ERR_OK or the I/O error; shard->aof is NULL either way. */
enum err aof_close(struct shard *shard, uint64_t last_epoch) ATTR_MUST_USE;

/* Calls aof_close if the shard has a segment. If writes are lost, logs that and sets aof_shared.is_lost. */
void aof_close_at_shutdown(struct shard *shard);
