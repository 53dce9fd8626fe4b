/* commit_group.h: decides up to which LSN a shard may acknowledge when its AOF holds cross-shard transactions.
 *
 * `MSET a 1 b 2` writes one frame to the AOF segment of each key's owner. Recovery keeps a transaction only if it finds
 * all its parts, and drops every frame that follows a dropped part. Suppose shard 0 has stored its part and a later
 * `SET`, but shard 1 has not stored its part. A crash now would lose the SET too, so its reply must wait for shard 1.
 *
 * A *commit group* is the set of cross-shard transactions that one coordinator sends in one multicast. If it has the
 * chained writes of a pipeline (outbox.h), its batches are one more transaction, which encloses those. It commits when
 * every participant has stored its parts and the previous group of every participant has committed.
 * A shard may acknowledge only the frames before its first uncommitted group. An LSN (log
 * sequence number) identifies a frame; see commit.h.
 *
 * A group is shared by its participants and frees itself. A commit_queue belongs to one shard. All operations are
 * lock-free. Those with a `notify` set add to it the shards whose commit_queue_limit may have risen; the caller must
 * make each of these shards call commit_queue_limit again. */
#pragma once

#include "core/base/link.h"
#include "core/base/shard_set.h"

struct commit_group;

/* One participant's place in a group. */
struct commit_member;

/* Allocates a group for at least one shard. Every member must be passed to commit_queue_begin or
 * commit_group_skip exactly once, and shards must see the groups they share in the same order. Any thread. */
struct commit_group *commit_group_new(const struct shard_set *participants);

/* Makes the group one transaction with this ID, which is not 0. Call it before any member is handed over. */
void commit_group_set_txn(struct commit_group *group, uint64_t txn_id);

/* The ID from commit_group_set_txn, or 0. These two are valid until the member's commit_queue_end. */
uint64_t commit_group_txn(const struct commit_member *member);
const struct shard_set *commit_group_participants(const struct commit_member *member);

/* The member of the `rank`-th participant, counted from 0 in shard order. Valid until that member is handed over. */
struct commit_member *commit_group_member(struct commit_group *group, unsigned rank);

/* Takes the member of a shard that writes no part. */
void commit_group_skip(struct commit_member *member, struct shard_set *notify);

/* The uncommitted groups of one shard, in AOF order. Fields are private. */
struct commit_queue {
    struct link stored;         /* members whose parts are stored */
    struct link unstored;       /* members whose parts are not stored yet; they follow `stored` */
    struct commit_member *open; /* the member between commit_queue_begin and commit_queue_end, or NULL */
};

void commit_queue_init(struct commit_queue *queue);

/* Abandons the remaining members. Groups whose parts were not stored here never commit. */
void commit_queue_deinit(struct commit_queue *queue);

/* Takes `member`. The parts added until commit_queue_end belong to its group. */
void commit_queue_begin(struct commit_queue *queue, struct commit_member *member);

/* Records that frame `lsn` is a part. LSNs ascend. Ignored outside begin and end. */
void commit_queue_add_part(struct commit_queue *queue, uint64_t lsn);

/* Ends the open group, if there is one. */
void commit_queue_end(struct commit_queue *queue, struct shard_set *notify);

/* Records that this shard's frames up to `stored_lsn` are stored. Returns the last LSN that may be acknowledged. */
uint64_t commit_queue_limit(struct commit_queue *queue, uint64_t stored_lsn, struct shard_set *notify);
