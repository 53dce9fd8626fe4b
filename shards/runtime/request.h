/* request.h: one command on its way: what to run, and where its reply goes. */
#pragma once

#include "core/command/command.h"

struct conn;
struct fanout;
struct aof_slot;
struct txn;

/* The place where a reply is awaited. Only the coordinating shard's thread may follow the pointers, except that parts
 * of a fan-out read its constant description (fanout.h). */
struct reply_to {
    struct conn *conn;
    uint64_t slot; /* in conn->order; unused when fanout is set */
    union {
        struct fanout *fanout; /* whose part it is; NULL: the reply is the connection's as it is */
        struct txn *txn;       /* with REQUEST_LEND: who borrows */
    };
    uint16_t part;        /* of the fan-out or transaction */
    uint16_t coordinator; /* shard number */
};

enum request_flag {
    REQUEST_NO_TOUCH = 1 << 0,  /* CLIENT NO-TOUCH */
    REQUEST_IS_PART = 1 << 1,   /* one part of a SCOPE_SPLIT or SCOPE_ALL command */
    REQUEST_LEND = 1 << 2,      /* argv are keys to lend; see txn_cross_shard.h */
    REQUEST_MAY_WRITE = 1 << 3, /* what it runs may write, though its own row does not say so (EXEC) */
    REQUEST_TRACK = 1 << 4, /* the client wants to hear when the keys that it reads change; see tracking.h */
    REQUEST_MAY_BE_LONG =
        1 << 5,               /* a script that has not run often yet: no visitor should stand still for it */
    REQUEST_BARRIER = 1 << 7, /* the shard is to be held; see txn_global.h */
};

struct request {
    const struct command *command;
    const struct bytes *argv;
    int argc;
    int db;
    uint64_t hash; /* of the first key; 0 when there is none */
    uint8_t proto;
    uint8_t flags; /* enum request_flag */
    uint32_t user; /* conn->acl_user_id, for the commands that this one runs (acl_enforce.h) */
    struct reply_to to;
    struct aof_slot *aof_slot; /* the place kept for its effects in the log; NULL: none */
};

/* Copies arguments that are to outlive their buffer. Gives one block, to be freed with mem_free. */
struct bytes *request_copy_args(int argc, const struct bytes *argv);

/* Can it leave effects in the log? */
static inline bool request_may_write(const struct request *r) {
    return command_may_write(r->command) || (r->flags & REQUEST_MAY_WRITE);
}
