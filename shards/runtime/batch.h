/* batch.h: the commands that one shard sends another in one turn, and their replies on the way back.
 *
 * One block of memory makes the round trip: the sender (coordinator) writes requests and arguments into it, the owner
 * runs them in order and writes the replies behind, and the sender delivers these and keeps the block for its next
 * turn. Nothing is allocated or freed across threads. Arguments are copied into the batch: for the short ones that make
 * up nearly all traffic one sequential copy is cheaper than keeping the read buffer alive and letting the other core
 * fetch its scattered lines (docs/adr/0003).
 *
 * A request that must wait (its key is lent to a transaction) leaves the batch (struct deferred) and answers by itself,
 * so a batch always returns at once. */
#pragma once

#include "core/base/buf.h"
#include "core/base/shard_set.h"
#include "shards/runtime/message.h"
#include "shards/runtime/request.h"

enum { BATCH_KEEP_BYTES = 256 * 1024 };

/* Written by the sender, read by the owner, and read by the sender again, which has it in its cache still. Its
 * arguments and its reply stand in batch->args and batch->replies, in order of the items. */
struct batch_item {
    struct reply_to to;
    uint64_t hash; /* of the first key, 0: none */
    int32_t db;
    uint32_t user;
    uint16_t command;
    uint8_t proto;
    uint8_t flags;
    bool is_refused; /* has answered already, and must not run */
};

/* What the owner tells of an item. It stands apart, so that few cache lines go back: to fetch one from another core
 * takes as long as to run a command. */
struct batch_result {
    size_t reply_bytes; /* BATCH_DEFERRED: it answers by itself */
    uint64_t lsn;       /* log record that the reply stands on, 0: none */
};

#define BATCH_DEFERRED SIZE_MAX

struct batch {
    struct message message;
    struct batch *next_free;
    unsigned from;
    unsigned to;
    bool is_ordered;                     /* must be pushed under the order locks of its flush (R1) */
    struct commit_member *commit_member; /* set if it holds parts of cross-shard writes and the AOF is on */
    uint32_t count;
    uint32_t cap;
    uint32_t at; /* the item that runs, while the owner works on the batch */
    struct batch_item *items;
    struct batch_result *results;
    struct buf args; /* each item's: a 32-bit count, then so many times a 32-bit length and the bytes */
    struct buf replies;
};

struct batch *batch_new(unsigned from);
void batch_free(struct batch *batch);

/* Copies the request into the batch. */
void batch_add(struct batch *batch, const struct request *request);

/* Empties a returned batch for the next turn. */
void batch_reset(struct batch *batch);
