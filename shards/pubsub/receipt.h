/* receipt.h: holds a reply until the pushes that it reveals have been sent.
 *
 * The rule: **an invalidation, a keyspace event or a published message is handed to the kernel before the reply of the
 * command that has caused it, and before any reply that shows the changed key.** A client that learns of a write, in
 * whatever way, thus finds the invalidation in its socket, and never uses the stale copy in its cache.
 *
 * The shard that causes pushes *issues* a *receipt*, which travels with them. Each shard that queues one for a client
 * *signs* the receipt after its next send. The issuer meanwhile holds the replies, at their coordinators:
 *
 *   the writer's shard             the key's owner                    the tracking client's shard
 *   SET k 1 ---------------------> issues a receipt -- invalidation -> queues it
 *   holds the position <-- hold -- |                                  |
 *   fills it <---------- reply --- |                                  sends it
 *   sends the reply <-- release -- confirms it <------ receipt ------- signs
 *
 * A signature waits only for the shard and its embargoes (embargo.h), and never for a client. So a client that does not
 * read delays nobody, and two clients that invalidate each other cannot deadlock. The price is that a push is not
 * covered if its socket is full, or if it has to follow an outstanding reply of its own connection; tracking_send.c
 * avoids the latter.
 * A shard signs nothing while it runs a script, so the held replies wait for its end, and do not become BUSY errors.
 *
 * One receipt serves all pushes of the issuer's iteration or visit. Commands on other keys do not wait.
 *
 * The caller holds the shard's baton. A receipt may be NULL, as it is during a shutdown. */
#pragma once

#include "core/base/dynarray.h"
#include "core/base/link.h"
#include "core/base/shard_set.h"
#include "shards/pubsub/embargo.h"
#include "shards/request/commit/last_writes.h"
#include "shards/runtime/request.h"

struct message;
struct receipt;
struct shard;

struct receipt_signature {
    struct receipt *receipt;
    bool is_final; /* it does not wait for the shards in `onward` */
};

/* What is due once a shard's queued output has been sent. */
struct receipt_pass {
    struct DYNARRAY(struct receipt_signature) signatures;
    struct DYNARRAY(struct message *) messages; /* see receipt_run_after_send */
    struct shard_set onward;                    /* see receipt_note_forwarded */
};

/* shard->receipts. Fields are private. */
struct receipts {
    /* The shard's role as an issuer. */
    bool has_keys;        /* an unconfirmed receipt concerns keys */
    struct link issued;   /* the unconfirmed receipts, oldest first */
    struct receipt *open; /* the last of them, while it takes further pushes; else NULL */
    /* Numbers of receipts, which are even like the LSNs of last_writes.h: the last that was issued, that was confirmed,
     * that concerns any key, and that concerns all keys. */
    uint64_t newest, confirmed, keyed, floor;
    struct last_writes keys;
    uint64_t issue_count; /* see receipt_count */
    /* The shard's role as a signer. */
    bool is_queued, is_flushed; /* the pass of that name is not empty */
    struct receipt_pass queued, flushed;
    struct embargoes embargoes; /* for embargo.c */
};

void receipt_init(struct receipts *receipts);
void receipt_deinit(struct receipts *receipts);

/* At shutdown: runs the event loop until the shard's receipts are confirmed. */
void receipt_drain(struct shard *shard);

/* ---- the issuer ---- */

/* Gives a reference to the receipt for a push that is caused now, and holds the reply of `cause`, if there is one. That
 * reply must not have been delivered yet. */
struct receipt *receipt_issue(struct shard *shard, struct push_cause cause);

/* Makes replies that show the key with this hash wait for the receipt that has just been issued. */
void receipt_note_key(struct shard *shard, uint64_t hash);

/* Like receipt_note_key, for all keys of the shard. */
void receipt_note_all_keys(struct shard *shard);

/* Changes with each call of receipt_issue. */
static inline uint64_t receipt_count(const struct receipts *receipts) {
    return receipts->issue_count;
}

/* False if no reply has to wait for the shard's keys. */
static inline bool receipt_has_keys(const struct receipts *receipts) {
    return UNLIKELY(receipts->has_keys);
}

/* True if a reply that shows the key with this hash has to wait. */
bool receipt_has_key(const struct receipts *receipts, uint64_t hash);

/* Holds the reply of a request, which has not been delivered yet, until all receipts so far are confirmed. */
void receipt_hold_reply(struct shard *shard, const struct request *request);

/* Like receipt_hold_reply, also for a reply that has been delivered but is still held. All zero: none. */
void receipt_hold(struct shard *shard, struct push_cause reply);

/* Like receipt_hold_reply, for a reply that takes no inbox. The caller also holds the baton of its coordinator. */
void receipt_hold_reply_now(struct shard *shard, const struct request *request);

/* Calls receipt_hold_reply if the request has just used a key for which receipt_has_key is true. A script or EXEC uses
 * none, because its commands are checked one by one. */
void receipt_check_reply(struct shard *shard, const struct request *request);

/* ---- any shard that has a reference ---- */

/* Gives another reference. */
struct receipt *receipt_retain(struct receipt *receipt);

/* Takes a reference for which the shard has nothing to send. */
void receipt_release(struct shard *shard, struct receipt *receipt);

/* Takes a reference, and releases it once the output that is queued in this iteration has been sent. */
void receipt_sign(struct shard *shard, struct receipt *receipt);

/* Like receipt_sign, for a reference that an embargo has kept (embargo.h). It is not NULL. */
void receipt_sign_lifted(struct shard *shard, struct receipt *receipt);

/* The shard has passed a push on to shard `to`, so the signatures of this iteration wait for that shard too. */
void receipt_note_forwarded(struct shard *shard, unsigned to);

/* Takes a message, which begins a block of mem.h, and runs it on this shard once the output that is queued in this
 * iteration has been sent. */
void receipt_run_after_send(struct shard *shard, struct message *message);

/* ---- the event loop ---- */

/* Ends the receipt that takes this shard's pushes, if any. Call it at the end of each iteration and visit, before the
 * destinations of messages are notified. */
void receipt_close(struct shard *shard);

/* True if receipt_close is due, so that the shard must not sleep. */
static inline bool receipt_is_open(const struct receipts *receipts) {
    return receipts->open != NULL;
}

/* Call before the output is flushed. Returns true if a receipt waits for it, so that none of it may be delayed. The
 * shard then polls without sleeping. */
bool receipt_begin_send(struct shard *shard);

/* Call after each poll, which has handed the flushed output to the kernel. */
void receipt_end_send(struct shard *shard);
