/* intake_debt.h: the debts of a shard's connections (intake.h), and the rest of what a connection has to do with the
 * intake.
 *
 * Functions are for the shard's own thread unless noted. */
#pragma once

#include "shards/request/waiting/intake.h"

struct intake_debt {
    uint64_t pass;           /* the first pass that the debt keeps unfinished */
    uint64_t next_pass;      /* that of the announcements that were found later; 0: there are none */
    int64_t arrived_ns;      /* of the input; INT64_MAX until the connection waits for the intake */
    uint64_t until_bytes;    /* the input up to here must be routed */
    bool is_routed;          /* it has been, or need not be any more */
    uint64_t until_position; /* with is_routed: the replies before this position must arrive */
    uint64_t progress;       /* grows when the connection routes a command or gets a reply */
    int64_t progress_ms;     /* when it last did, by conn_host.now_ms */
};

/* What a connection owes and what it waits for. It is allocated on first use. Amounts of input are values of
 * conn.activity.net_in_bytes. */
struct intake_conn {
    struct conn *conn;

    /* intake_debt.c */
    struct link held_link;     /* in intake.held */
    uint64_t searched_bytes;   /* the input that has been searched for announcements */
    uint64_t announced_bytes;  /* the end of the last one */
    uint64_t subscribed_bytes; /* the end of the last one that changes a subscription */
    uint64_t awaited_position; /* see intake_debt_await_replies */
    struct link debt_link;     /* in intake.debts, while the connection has a debt */
    struct intake_debt debt;

    /* intake_wait.c */
    struct link wait_link;
    enum intake_rank rank;  /* while wait_link is linked */
    uint64_t waiting_bytes; /* the input that the wait is for */
    uint64_t cleared_bytes; /* the input that has waited enough */
};

/* The connection's state, which is allocated if necessary. */
struct intake_conn *intake_conn_get(struct conn *conn);

/* True for a command that may block on keys, or that changes a subscription. `command` may be NULL. */
bool intake_debt_is_announcement(const struct command *command, int argc, const struct bytes *argv);

/* ---- events of a connection ---- */

/* conn_host.on_held: the connection has input that it cannot route now. */
void intake_debt_note_held(struct conn *conn);

/* The commands that have been routed are taken in only when they reply. Call it after a subscription, and when a client
 * that may be in a blocking command has left: the events and invalidations of its pop precede the reply. */
void intake_debt_await_replies(struct conn *conn);

/* For a connection whose disconnect has been postponed: that counts as an announcement. Any holder of the baton. */
void intake_debt_note_leaving(struct conn *conn);

/* True while other shards know of the connection's announcement only by when it is due, which a move would hide. */
bool intake_debt_prevents_move(const struct conn *conn);

/* The connection is held for a move to another shard, or has arrived. Its input stays unread meanwhile, so it gets a
 * debt. Its wait, if any, is cancelled. For the baton holder. */
void intake_debt_note_moving(struct shard *shard, struct conn *conn);

/* Ends the debt and the wait of a connection that is closing or leaving its shard, and frees its state. For the baton
 * holder. */
void intake_debt_forget(struct conn *conn);

/* ---- for intake.c and intake_wait.c ---- */

/* Gives a debt to each connection that has come to need one since the last call, except one that is being read. */
void intake_debt_find(struct shard *shard);

/* Ends the debts that are over. A connection that keeps its debt waits only in the rank INTAKE_ANNOUNCER afterwards. */
void intake_debt_review(struct shard *shard);

/* The last pass that the debts allow to be finished in this rank, or UINT64_MAX. */
uint64_t intake_debt_limit(const struct shard *shard, enum intake_rank rank);

/* When the first debt is due, or INT64_MAX. No debt is due before it has arrived. */
int64_t intake_debt_due_ns(const struct shard *shard);
