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
    uint64_t position;     /* in conn->order */
    struct fanout *fanout; /* NULL: the reply goes directly to the connection */
    uint16_t part;         /* of the fan-out or transaction */
    uint16_t coordinator;  /* shard number */
    uint32_t sequence;     /* in a batch: routing order within one outbox_push; equal for all parts */
};

/* The command that has caused a push message, or the change of a key. */
struct push_cause {
    uint64_t conn_id;  /* 0: none */
    uint64_t position; /* of its reply */
    unsigned coordinator;
};

enum request_flag {
    REQUEST_NO_TOUCH = 1 << 0,     /* CLIENT NO-TOUCH */
    REQUEST_IS_PART = 1 << 1,      /* one part of a SCOPE_SPLIT or SCOPE_ALL command */
    REQUEST_MAY_WRITE = 1 << 2,    /* its nested commands may write (EXEC) */
    REQUEST_TRACK = 1 << 3,        /* track the keys it reads; see tracking.h */
    REQUEST_MAY_BE_LONG = 1 << 4,  /* a script not known to be fast: wake, do not visit */
    REQUEST_FROM_PRIMARY = 1 << 5, /* from the replication stream: never refused */
    REQUEST_ONE_KEY = 1 << 6,      /* a blocking pop that tries only `tried_key`; see txn_pop.h */
    REQUEST_SHARES_CLOCK = 1 << 7, /* a part of EXEC that reports its time; see txn_one_phase.h */
    REQUEST_MAY_RETRY =
        1 << 8, /* later commands wait for it, because it may need linked keys (linked_keys.h) */
    REQUEST_HOLDS_CLIENTS = 1 << 9, /* it changes how commands are routed; see txn_global.h */
    REQUEST_IS_STREAMED = 1 << 10,  /* as exec.is_streamed */
    REQUEST_IS_TIMED = 1 << 15,     /* its work counts against its connection's turns; see turn.h */
};

/* The top bits of request.slot_check; the others are the hash slot. */
enum request_slot_mode {
    REQUEST_SLOT_PLAIN = 1 << 14,
    REQUEST_SLOT_ASKING = 2 << 14,
    REQUEST_SLOT_READONLY = 3 << 14,
    REQUEST_SLOT_MODES = 3 << 14,
};

struct request {
    const struct command *command;
    const struct bytes *argv;
    int argc;
    int db;
    uint64_t hash; /* of the first key; 0 when there is none */
    uint8_t proto;
    uint8_t tried_key;   /* with REQUEST_ONE_KEY: its position among the keys; in a batch always 0 */
    uint16_t flags;      /* enum request_flag */
    uint16_t slot_check; /* in cluster mode: its slot and enum request_slot_mode; 0: never redirected */
    uint16_t stop_count; /* its global transactions, or restarts of a long read; in a batch always 0 */
    uint32_t user;       /* conn->acl_user_id, for nested commands (acl_enforce.h) */
    struct reply_to to;
    struct multi_batch *multi;   /* of EXEC, which frees it when it runs; NULL for any other command */
    struct publish_txn *publish; /* the subscribers that its nested commands can reach; may be NULL */
};

static inline unsigned request_slot(const struct request *r) {
    return r->slot_check & ~(unsigned)REQUEST_SLOT_MODES;
}

/* Copies arguments that are to outlive their buffer. Gives one block, to be freed with mem_free. */
struct bytes *request_copy_args(int argc, const struct bytes *argv);

/* Like request_copy_args, but long arguments are kept in `to` as by blob_list_keep, unless `to` is NULL. */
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
