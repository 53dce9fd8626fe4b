/* embargo.h: keeps a message from its subscribers until the writes that it may announce are stored.
 *
 * The rule: **a published message or a keyspace event leaves only after the writes of its command, and the earlier ones
 * of that command's connection, are stored** (commit.h). Otherwise a subscriber could answer it with a write that
 * survives a crash or a promotion without them.
 *
 * The message is delivered as usual, so its order and its number of receivers do not change. Only the subscriber's
 * output is sent no further than the message, until an *embargo* is lifted. The writes may be on any shards, but their
 * coordinator knows which, because it holds their replies. So the subscriber's shard sends it a *question*:
 *
 *   the key's owner          the coordinator                             the subscriber's shard
 *                            SET k 1, PUBLISH news k ------------------> queues the message, and withholds it
 *   runs the SET -- reply -> has both replies, and holds the first <---- question
 *   stores it --- notice --> answer -----------------------------------> sends the message, and signs its receipt
 *
 * An expiry or eviction has no reply, so its event names the write, and the subscriber's shard waits for that itself.
 * The cluster bus is withheld like a subscriber, by the shard that gives it the message.
 *
 * An embargo never waits for the replicas' acknowledgements, and ends if the replies fail because of the disk. A
 * PUBLISH that follows no unanswered write needs none. Nor does an invalidation, which may come without a write and so
 * announces none.
 *
 * The caller holds the shard's baton. */
#pragma once

#include "core/base/dynarray.h"
#include "core/ds/hashtable.h"
#include "shards/pubsub/reply_watch.h"
#include "shards/runtime/request.h"

struct receipt;

struct embargo_write {
    unsigned shard;
    uint64_t lsn;
};

/* What a message may announce. Either field may be all zero. */
struct embargo_subject {
    struct push_cause command;  /* the writes of this command, and the earlier ones of its connection */
    struct embargo_write write; /* one that no reply may wait for, and the earlier ones of its shard */
};

/* In shard->receipts. Fields are private. The lists are bounded by the commands in flight, because their replies wait
 * for the receipts. */
struct embargoes {
    struct reply_watch due; /* continues the work at the end of the iteration or visit */
    bool is_due;
    /* The shard's role as that of subscribers. */
    struct link imposed;      /* oldest first */
    struct embargo *open;     /* the last of them, while it takes further messages; else NULL */
    uint64_t number;          /* of the newest embargo */
    struct link unsent;       /* the questions of `open` */
    struct hashtable clients; /* those whose output is withheld, by connection ID */
    /* The shard's role as a coordinator: questions that wait for replies, for their turn, and for `awaited`. */
    struct link unreplied, replied, storing;
    struct DYNARRAY(struct embargo_write) awaited;
};

void embargo_init(struct embargoes *embargoes);
void embargo_deinit(struct embargoes *embargoes);

/* Names the effects that the shard has just produced outside a command; all zero if none is stored anywhere. */
struct embargo_write embargo_name_write(struct shard *shard);

/* Call before a message is queued for a subscriber. A receipt must be signed afterwards. Does nothing if `subject` is
 * all zero, on a replica, and without an AOF or shard streams. */
void embargo_impose(struct shard *shard, struct conn *subscriber, struct embargo_subject subject);

/* Like embargo_impose, for a message to the cluster bus. Returns the embargo's number, or 0 if none
 * is needed. `on_lifted` later gets that number; a shard's numbers rise. */
uint64_t embargo_impose_on_bus(struct shard *shard, struct push_cause cause,
                               void (*on_lifted)(struct shard *shard, uint64_t number));

/* Call whenever the disk makes the shard's replies fail, so that its subscribers do not wait either. */
void embargo_give_up_writes(struct shard *shard);

/* True if output of the shard may be withheld. */
static inline bool embargo_is_any(const struct embargoes *embargoes) {
    return !link_is_empty(&embargoes->imposed);
}

/* Requires embargo_is_any. Takes a reference, and passes it to receipt_sign_lifted once all embargoes so far are
 * lifted. */
void embargo_keep(struct shard *shard, struct receipt *receipt);
