/* definitions_exchange.h: an *exchange* sends a request to some nodes of the cluster, and ends when all have replied or
 * failed.
 *
 * Thread: the shard's own. */
#pragma once

#include "shards/cluster/rpc/node_call.h"
#include "shards/search/definitions/definitions_wire.h"

/* One node of the cluster view, and what it has last said. */
struct definitions_member {
    struct node_call call;
    struct definitions_exchange *exchange;
    unsigned slot_count; /* at the last refresh */
    bool is_asked;       /* in the current exchange */
    bool has_replied;    /* in the current exchange, with the expected kind of reply and not with an error */
    struct definitions_report report; /* the latest valid one */
    struct bytes payload;             /* of a report in the current exchange; points into call.reply */

    /* For the exchange's user. */
    bool takes_part;      /* the node has answered the last poll, and belongs to this cluster */
    bool is_left_out;     /* the node has no slots, and a copy to it has failed */
    uint64_t purged_view; /* report.view_number before the node's keys were deleted */
};

/* The kind of reply that an exchange expects, by its first byte. */
enum definitions_reply {
    DEFINITIONS_REPLY_REPORT = '$',
    DEFINITIONS_REPLY_OK = '+',
    DEFINITIONS_REPLY_ARRAY = '*'
};

/* Zero it, and set the first two fields. It serves any number of exchanges, one after the other. */
struct definitions_exchange {
    struct shard *shard;
    void (*on_end)(
        struct definitions_exchange *exchange); /* may begin the next exchange, or free this struct */
    struct definitions_member *members;         /* this node is the first */
    unsigned member_count, pending;
    uint64_t members_hash; /* see definitions_hash_members */
    uint64_t leader;       /* see definitions_leader */
    enum definitions_reply expected;
};

#define DEFINITIONS_EACH(member, exchange)                                                                   \
    for (struct definitions_member *member = (exchange)->members;                                            \
         member < (exchange)->members + (exchange)->member_count; member++)

/* Takes the members and the leader from the shard's view, between exchanges. Keeps them if they have not changed. */
void definitions_exchange_refresh(struct definitions_exchange *exchange);

/* Frees the members, between exchanges. */
void definitions_exchange_deinit(struct definitions_exchange *exchange);

/* Forgets the replies of the last exchange. Then write call.request of at least one member, and call
 * definitions_exchange_ask for it. */
void definitions_exchange_begin(struct definitions_exchange *exchange, enum definitions_reply expected);
void definitions_exchange_ask(struct definitions_member *member, int64_t delay_ms);

/* Appends the error of a member that has not replied: its own, or one that says what is wrong with the node. */
void definitions_exchange_put_error(const struct definitions_member *member, struct buf *why);
