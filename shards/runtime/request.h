/* request.h: a command in flight and the address of its reply. */
#pragma once

#include "core/base/blob.h"
#include "core/command/command.h"

struct conn;
struct fanout;
struct multi_batch;
struct publish_txn;

/* The address of a reply. Only the coordinator may dereference the pointers, except to read constant fields
 * (fanout.h). */
struct reply_to {
    struct conn *conn;
    uint64_t position;     /* the reply position in conn->order (reply_order.h) */
    struct fanout *fanout; /* NULL: the reply goes directly to the connection */
    uint16_t part;         /* the index of this part in its fan-out or transaction */
    uint16_t coordinator;  /* the index of the connection's shard */
    uint32_t sequence;     /* in a batch: routing order within one outbox_push; equal for all parts */
};

/* The command that has caused a push message, or the change of a key. */
struct push_cause {
    uint64_t conn_id;  /* the ID of the command's connection; 0: no command */
    uint64_t position; /* the position of the command's reply */
    unsigned coordinator;
};

enum request_flag {
    REQUEST_NO_TOUCH = 1 << 0,     /* CLIENT NO-TOUCH */
    REQUEST_IS_PART = 1 << 1,      /* one part of a SCOPE_SPLIT or SCOPE_ALL command */
    REQUEST_MAY_WRITE = 1 << 2,    /* the nested commands of this EXEC may write */
    REQUEST_TRACK = 1 << 3,        /* track the keys it reads; see tracking.h */
    REQUEST_MAY_BE_LONG = 1 << 4,  /* a script that may be slow: wake its shard, do not visit it */
    REQUEST_FROM_PRIMARY = 1 << 5, /* from the replication stream: never refused */
    REQUEST_MAY_BLOCK =
        1 << 6, /* a client's command that may block, so its connection routes nothing after it */
    REQUEST_SHARES_CLOCK = 1 << 7, /* a part of EXEC that reports its time; see txn_one_phase.h */
    /* Later commands wait for the request, because it may need keys that it does not name (exec_reach). */
    REQUEST_MAY_RETRY = 1 << 8,
    REQUEST_HOLDS_CLIENTS = 1 << 9, /* the request changes admission or routing; see txn_global.h */
    /* Only with TRAIT_WAITS_UNORDERED, which excludes the previous flag: it waits in order after all (lock_wait.h). */
    REQUEST_KEEPS_PLACE = REQUEST_HOLDS_CLIENTS,
    REQUEST_IS_STREAMED = 1 << 10, /* sets exec.is_streamed */
    REQUEST_IS_REPEATED = 1 << 11, /* a write step after the first (route_write_steps.h) */
    REQUEST_LEAVES_READY =
        1 << 12, /* clients with several keys are left to a serving transaction (txn_serve.h) */
    REQUEST_IS_UNCOUNTED = 1 << 13, /* no client has sent this EXEC, so it is no call (txn_pipeline.h) */
    REQUEST_IS_PIPELINED = 1 << 14, /* earlier commands may yet cause events; see event_order.h */
    REQUEST_IS_TIMED = 1 << 15,     /* the request is charged to its connection's turn; see turn.h */
};

/* The top bits of request.slot_check; the others are the hash slot. */
enum request_slot_mode {
    REQUEST_SLOT_PLAIN = 1 << 14,
    REQUEST_SLOT_ASKING = 2 << 14,
    REQUEST_SLOT_READONLY = 3 << 14,
    REQUEST_SLOT_MODES = 3 << 14,
};

/* A command with all that its handler needs from the connection, so that any shard can run it. The struct is copied
 * freely; `argv` is borrowed, so whoever keeps a request copies the arguments too (deferred.h). */
struct request {
    /* The first fields travel in a batch as they are (struct batch_item). */
    struct reply_to to;
    uint64_t hash; /* the hash of the first key; 0 when there is none */
    int argc;
    int db;
    uint32_t user;         /* conn->acl_user_id, for nested commands (acl_enforce.h) */
    uint32_t charged_user; /* whose CPU time it uses (user_stats.h), even if `user` is 0; 0: nobody's */
    uint16_t slot_check;   /* in cluster mode: the slot and enum request_slot_mode; 0: never redirected */
    uint16_t flags;        /* enum request_flag */

    uint8_t proto; /* the RESP version of the reply: 2 or 3 */
    /* How often the request has failed and been started again (txn_retry.h). In a batch always 0. */
    uint16_t retry_count;
    const struct command *command;
    const struct bytes *argv;
    /* The queued commands of EXEC, which frees them when it runs. NULL for any other command. */
    struct multi_batch *multi;
    struct publish_txn *publish; /* the subscribers that nested commands can reach; may be NULL */
};

static inline unsigned request_slot(const struct request *r) {
    return r->slot_check & ~(unsigned)REQUEST_SLOT_MODES;
}

/* Copies arguments that are to outlive their buffer. Gives one block, to be freed with mem_free. */
struct bytes *request_copy_args(int argc, const struct bytes *argv);

/* Like request_copy_args, but long arguments are not copied: blob_list_keep shares them from the blobs in `from` and
 * keeps them in `to`. With `to` NULL, all arguments are copied. */
struct bytes *request_share_args(int argc, const struct bytes *argv, const struct blob_list *from,
                                 struct blob_list *to);

/* True if the request can append effects to the AOF. */
static inline bool request_may_write(const struct request *r) {
    return command_may_write(r->command) || (r->flags & REQUEST_MAY_WRITE);
}

/* True for one shard's part of a command that is split. */
static inline bool request_is_txn_part(const struct request *r) {
    return (r->flags & REQUEST_IS_PART) && r->to.fanout != NULL;
}
