/* batch.h: the commands that one shard sends to another in one event loop iteration, and their replies.
 *
 * One object makes the round trip. The sender (coordinator) writes requests and arguments into it, the key owner
 * runs them in order and appends the replies, and the sender delivers them and reuses the batch. Arguments are
 * copied: nearly all are short, so one sequential copy is cheaper than keeping the read buffer alive while another
 * core fetches scattered cache lines from it. Long arguments and replies travel as blobs.
 *
 * A request that must wait for a lent key leaves the batch and replies separately (deferred.h), so a batch always
 * returns at once. */
#pragma once

#include "core/base/buf.h"
#include "core/base/dynarray.h"
#include "core/base/shard_set.h"
#include "shards/runtime/message.h"
#include "shards/runtime/request.h"

enum { BATCH_KEEP_BYTES = 256 * 1024 };

struct callback;

enum batch_item_kind : uint8_t {
    BATCH_COMMAND,
    BATCH_EXEC,     /* EXEC with its commands in `multi`, so a transaction of any length travels like a GET */
    BATCH_CALLBACK, /* only `callback` and to.sequence are valid; it has no arguments and no reply */
    BATCH_REFUSED,  /* a command that was already rejected and must not run */
};

/* One request or callback. Only the sender normally writes it, so it stays in the sender's cache. Arguments and replies
 * are stored in batch->args and batch->replies, in item order. */
struct batch_item {
    struct reply_to to; /* this field and those below are copied from struct request */
    union {
        uint64_t hash; /* the hash of a command's first key; 0: none */
        struct multi_batch *multi;
        struct callback *callback;
    };
    int32_t argc;
    int32_t db;
    uint32_t user;
    uint32_t charged_user;
    uint16_t slot_check;
    uint16_t flags;
    uint8_t proto;
    enum batch_item_kind kind;
    uint16_t command;
};

/* An item begins like a request, so that the owner copies these bytes as one block. */
enum { BATCH_REQUEST_BYTES = offsetof(struct request, proto) };
#define BATCH_HAS_SAME(field) (offsetof(struct batch_item, field) == offsetof(struct request, field))
static_assert(BATCH_HAS_SAME(to) && BATCH_HAS_SAME(hash) && BATCH_HAS_SAME(argc) && BATCH_HAS_SAME(db) &&
                  BATCH_HAS_SAME(user) && BATCH_HAS_SAME(charged_user) && BATCH_HAS_SAME(slot_check) &&
                  BATCH_HAS_SAME(flags) && BATCH_HAS_SAME(proto),
              "an item begins like a request");
#undef BATCH_HAS_SAME
static_assert(sizeof(struct batch_item) == CACHE_LINE_BYTES, "an item is one cache line");

/* The result of an item. It is separate from the item so that few cache lines travel back: fetching one from another
 * core takes as long as running a command. */
struct batch_result {
    size_t reply_bytes; /* BATCH_DEFERRED: the reply is sent separately */
    uint64_t lsn;       /* LSN that the reply depends on; 0: none */
};

#define BATCH_DEFERRED SIZE_MAX

/* The expected and the real duration of an item, for the turns of its connection (turn.h). */
struct batch_timing {
    struct conn *conn;
    uint32_t item; /* index in the batch; it never falls from one timing to the next */
    uint32_t estimated_work;
    uint64_t ticks; /* the real duration (cycles.h), set by the owner; valid only with has_run */
    bool has_run;   /* the item has run and produced its reply in this batch */
};

/* The fields are grouped as message_prefetch expects, so only two cache lines travel back to the sender. */
struct batch {
    /* The owner writes the first two cache lines. */
    struct message message;
    unsigned from;          /* the sending shard */
    unsigned to;            /* the shard that runs the items */
    uint32_t count;         /* items in use */
    bool is_multicast;      /* the batch is one part of a multicast (delivery.h) */
    bool has_parts : 1;     /* it has a part of a command; of a split one, only the first batch says so */
    bool has_chain : 1;     /* a write of the multicast is chained to one of this shard (outbox.h) */
    bool is_only_chain : 1; /* the multicast has writers, but no parts; set with the commit group */
    bool is_prefetched;     /* the batch was prefetched together with an earlier message (batch_prefetch.h) */
    bool has_large_replies; /* some replies count in shard_conn.undelivered, and may reference blobs */
    struct buf replies;     /* the RESP replies, one after the other */
    struct batch_item *items;
    struct batch_result *results;
    int64_t estimated_work; /* the sum over `timings`; 0 exactly if there are none */
    uint32_t at;            /* index of the item being executed */
    uint32_t timings_done;  /* how many of `timings` the owner has filled in */

    /* The owner only reads the rest, unless there are blobs. */
    struct buf args; /* a u32 length and the bytes or address of each argument of each item */
    struct commit_member *commit_member; /* set if the batch has parts of cross-shard writes (commit.h) */
    int64_t sent_ns;                     /* monotonic time before the push; 0 without replication */
    struct batch *next_free;             /* in outbox.free */
    size_t spare_bytes;                  /* in outbox.free: the memory of the batch */
    unsigned writers;                    /* with is_multicast: see struct repl_position */
    uint32_t cap;                        /* the capacity of both `items` and `results` */
    struct blob_list blobs; /* keeps arguments of at least BLOB_SHARE_MIN_BYTES alive until they have run */
    struct DYNARRAY(struct batch_timing) timings;
};

static_assert(offsetof(struct batch, args) == MESSAGE_WRITTEN_BYTES, "the owner's fields come first");
static_assert(sizeof(struct batch) <= MESSAGE_PREFETCH_BYTES, "message_prefetch covers a batch");

/* Gives an empty batch of the sending shard `from`. */
struct batch *batch_new(unsigned from);
void batch_free(struct batch *batch);

/* Fills an item from a request, apart from to.sequence. */
void batch_item_init(struct batch_item *item, const struct request *request);

/* Appends an item and returns it. The caller must fill it, and then add its arguments. */
struct batch_item *batch_add_item(struct batch *batch);

/* Copies `count` more arguments of the last item, or shares those that are in `blobs` (may be NULL). */
void batch_add_args(struct batch *batch, const struct bytes *args, size_t count,
                    const struct blob_list *blobs);

/* Empties a returned batch for reuse. */
void batch_reset(struct batch *batch);
