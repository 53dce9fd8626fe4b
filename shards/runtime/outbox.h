/* outbox.h: the batches that a shard sends at the end of an event loop iteration.
 *
 * One message per command would cost a compare-and-swap and several cache misses each. So routing appends each command
 * to the batch of its destination (batch.h), and the event loop sends every batch once.
 *
 * If a connection has sent commands to several shards in this iteration, or one command has several parts, their
 * batches must take effect at one point of the global order. They are marked as *ordered*. outbox_push first sends the
 * other batches one by one, and then all ordered ones as one multicast (delivery.h). outbox_notify then visits or wakes
 * the destinations that are asleep.
 *
 * A write must not survive a crash or a failover without the earlier writes of its connection. Those that have been
 * answered are safe. If the last one has not, and went to another shard, the two are *chained*: that shard joins the
 * multicast as a writer, if need be with nothing to do, and the batches of all writers are kept or dropped together. A
 * shard's log loses only its end, so whoever keeps that batch also keeps the earlier write, and by induction all
 * before it.
 *
 * Only the shard's own thread routes; a visitor (baton.h) never does. */
#pragma once

#include "core/base/shard_set.h"
#include "shards/runtime/message.h"

struct batch;
struct conn;
struct request;

struct outbox {
    /* The message handlers of every batch. They belong to a higher layer (batch_run.h). */
    void (*run_batch)(struct shard *shard, struct message *message);
    message_busy_fn *run_batch_while_busy;
    struct batch **to;          /* per shard: the batch being filled, or NULL */
    struct shard_set filled;    /* shards with a batch */
    struct shard_set ordered;   /* shards whose batch is part of the multicast; a subset of `filled` */
    struct shard_set writing;   /* shards that get a part of a cross-shard write; a subset of `ordered` */
    struct shard_set to_notify; /* destinations not notified yet */
    struct shard_set notifying; /* destinations left in the current pass of outbox_notify */
    struct shard_set to_wake;   /* destinations to wake instead of visit, because their work may be slow */
    /* Set by a feature that collects messages to send them together. The function sends them and resets this pointer.
     * NULL: nothing is collected. */
    void (*send_collected)(struct shard *shard);
    struct batch *free;    /* spare batches */
    size_t free_bytes;     /* the memory of the spare batches */
    size_t free_bytes_max; /* the limit of free_bytes; set by memory_trim.h */
    uint64_t outstanding;  /* batches that have not come back */
    uint32_t sequence;     /* commands added since the last push */
    bool is_timestamping;  /* replication needs batch->sent_ns */
};

void outbox_init(struct outbox *outbox, unsigned shard_count,
                 void (*run_batch)(struct shard *shard, struct message *message),
                 message_busy_fn *run_batch_while_busy);
void outbox_deinit(struct outbox *outbox, unsigned shard_count);

/* Copies a request into the batch for shard `to`. */
void outbox_add(struct shard *shard, unsigned to, const struct request *request);

/* Like outbox_add, for one part of a cross-shard transaction. Also calls outbox_order. */
void outbox_add_part(struct shard *shard, unsigned to, const struct request *request);

/* Like outbox_add_part, for a part that follows finished ones. It gets a place of its own in routing order. */
void outbox_add_later_part(struct shard *shard, unsigned to, const struct request *request);

/* The parts of a split command, in the order of their first keys. */
struct outbox_split {
    uint16_t *key_part; /* the part of each key; the caller provides the array */
    struct shard_set owners;
    unsigned part_count;
    struct outbox_part {
        unsigned owner, key_count;
    } parts[SHARDS_MAX];
};

/* Like outbox_add_part, for each owner of the keys of a valid SCOPE_SPLIT command. A part is the `whole` request with
 * only that owner's keys, and with its index in to.part. Fills `split`. */
void outbox_add_split(struct shard *shard, const struct request *whole, struct outbox_split *split);

/* A function to call on another shard, at the position in the serial order that a command would have. Transactions use
 * it to queue for locks on several shards at one point of that order. It has no reply. It is embedded in a larger
 * object, which must stay valid until `run` is called on the destination. */
struct callback {
    void (*run)(struct shard *shard, struct callback *callback);
};

/* Adds the callback to this iteration's ordered multicast. The callbacks of one transaction are sent together, part 0
 * first. `flags` may have REQUEST_MAY_BE_LONG, and REQUEST_MAY_WRITE if shard `to` will write a part of the transaction
 * to the AOF. Only on the shard's own thread. */
void outbox_add_callback(struct shard *shard, unsigned to, struct callback *callback, unsigned part,
                         uint16_t flags);

/* Call it, while shard->has_lsns, for the write at `position` of `conn` that goes to shard `to`. Returns true if the
 * write is chained, and must therefore go into the batch even if it is local. */
bool outbox_chain(struct shard *shard, struct conn *conn, uint64_t position, unsigned to);

/* Chains a transaction, if it needs that, after a callback for shard `to` has been added. The functions that add parts
 * call it themselves. */
void outbox_chain_txn(struct shard *shard, const struct request *request, unsigned to);

/* Takes back the requests of the connection's last `count` reply positions, and closes those. Returns false, and does
 * nothing, unless they are all whole commands with TRAIT_CONSTANT_COST at the ends of this iteration's batches. */
bool outbox_try_retract(struct shard *shard, struct conn *conn, uint64_t count);

/* Marks the batch for shard `to` as part of an ordered multicast. */
static inline void outbox_order(struct outbox *outbox, unsigned to) {
    shard_set_add(&outbox->ordered, to);
}

/* Sends all batches to the inboxes of their shards. outbox_notify must follow. */
void outbox_push(struct shard *shard);

/* Like outbox_push, but gives all batches to `on_batch` instead of sending them. The caller must later run their
 * handlers inside one multicast, and in one order on all shards if it has taken batches several times. The batches have
 * no commit group (commit_group.h): the caller provides one. */
void outbox_take(struct shard *shard, void (*on_batch)(void *ctx, struct batch *batch), void *ctx);

/* Visits or wakes each sleeping shard that was sent a message. */
void outbox_notify(struct shard *shard);

/* Wakes all destinations without visiting, including those left by an interrupted outbox_notify. For use inside a
 * long command. */
void outbox_wake(struct shard *shard);

/* Frees the spare batches. */
void outbox_trim(struct outbox *outbox);

/* Takes a returned, empty batch and keeps it for reuse or frees it. */
void outbox_recycle(struct shard *shard, struct batch *batch);
