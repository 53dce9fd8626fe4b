/* cold_budget.h: the server's one budget for the memory of cold values, from their read until the reply is sent.
 *
 * A *cold* value is one that must be expanded in RAM before a command can use it. The code that does so asks for a
 * *charge* first, and waits until that is granted. The budget slows requests down, and makes none fail.
 *
 *   cold_budget_ask                        on_granted   cold_budget_note_ready   cold_budget_release
 *        |-- client --|-- admission --|-- lane --|-- filling --|-------- ready --------|
 *                                                                                      +--> unsent replies
 *                                                                                      +--> promoted values
 *
 * The budget is a 32nd of maxmemory, but at least 4 MiB or a quarter of maxmemory, whichever is less. About twice that
 * can be *parked*: kept by requests and tasks while they wait for something else. Without maxmemory, nothing waits.
 * What the budget covers does not count towards maxmemory. The caller holds the shard's baton. */
#pragma once

#include "shards/request/waiting/claim_group.h"
#include "shards/runtime/shard.h"
#include "shards/runtime/shard_conn.h"

/* Small charges come from a shard's own allowance, so they neither write a shared cache line nor wait for large
 * ones. */
enum cold_lane {
    COLD_LANE_READS,   /* small, and given back as soon as the request has run */
    COLD_LANE_KEEPERS, /* small, of a request that may promote or lend its values */
    COLD_LANE_LARGE,
    COLD_LANE_COUNT,
};

struct cold_charge {
    /* Set by the user before cold_budget_ask. */
    size_t bytes;         /* an estimate of all that the values will take at once */
    unsigned shard_count; /* of the request; it is small or large as a whole */
    /* If not NULL, the values are parked, because their user may wait for anything while it has them. */
    struct claim_group *group;
    bool is_split_part; /* with `group`: the part's reply stays parked, until cold_budget_end_parts */
    bool
        may_be_refused; /* with an open-ended `group`: the request has locks, so it must not wait for admission */
    bool keeps_values; /* the request may promote or lend its values */
    /* If not NULL, the request's connection. The charge then also waits until that has read its earlier replies. */
    struct conn *reader;
    uint64_t position;                /* with `reader`: that of the request's reply */
    const struct lock_waiter *waiter; /* holds the request's locks, or is NULL; borrowed */
    void (*on_granted)(struct shard *shard, struct cold_charge *charge);

    /* Private. */
    enum cold_stage {
        COLD_STAGE_CLIENT,
        COLD_STAGE_ADMISSION,
        COLD_STAGE_LANE,
        COLD_STAGE_GRANTED,
        COLD_STAGE_OUT_OF_LANE, /* granted, and its lane has the bytes back */
    } stage;
    enum cold_lane lane;
    bool counts_for_client; /* `bytes` is part of the coming_bytes of `reader` */
    int64_t shard_bytes;    /* counted in cold_budget.parked_bytes */
    int64_t group_bytes;    /* counted in claim_group.asked_bytes */
    int64_t since_ns;       /* when it began to wait for admission, or became ready */
    struct link link;
};

/* server->cold_budget. Fields are private; any thread. */
struct cold_budget_shared {
    alignas(CACHE_LINE_BYTES) _Atomic int64_t asked_bytes;
    _Atomic int64_t returned_bytes;
    _Atomic int64_t slow_bytes; /* the unsent replies of the one slow client; 0 if there is none */
    _Atomic int64_t late_ms;    /* when a client's replies last outlived their lease; monotonic */
    struct cold_pool {
        _Atomic int64_t parked_bytes; /* the sum over its struct claim_group */
        _Atomic int64_t admitted_ns;  /* when one of them was last admitted as a whole */
    } pools[2];                       /* the second is for open-ended groups */
};

/* shard->cold_budget. Fields are private. */
struct cold_budget {
    struct cold_budget_lane {
        struct link waiting;
        int64_t granted_bytes;  /* including promoted_bytes */
        int64_t promoted_bytes; /* of released charges, until cold_budget_settle */
    } lanes[COLD_LANE_COUNT];
    int64_t ticket; /* with has_ticket: asked_bytes before the first waiting large charge was added */
    bool has_ticket;
    int64_t parked_bytes; /* within the shard's allowance */
    struct link held;     /* charges that wait for their client or for admission, oldest first */
    struct link ready;    /* charges with a lease, in the order of its end */
    struct link clients;  /* the connections of this shard that have much output to send */
    int64_t reviewed_ns, next_review_ns;
    int64_t overdue_ns; /* when a charge was last granted out of turn */
    /* Times the leases of replies. A long pause between two reviews hardly counts, since nothing is sent during it. */
    int64_t clock_ns;
    struct task poll; /* a delayed task that only ends the shard's sleep */
};

void cold_budget_init(struct cold_budget *budget);

/* ---- on the owner of the values ---- */

enum cold_answer {
    COLD_GRANTED, /* on_granted has been called */
    COLD_WAITING, /* a later cold_budget_run calls it */
    COLD_REFUSED, /* only with may_be_refused */
};

/* Unless it is refused, borrows the charge until cold_budget_release, after which it may be asked for again. */
enum cold_answer cold_budget_ask(struct shard *shard, struct cold_charge *charge);

/* Records that the values of a granted charge are in RAM, where they take `bytes`. From now on, the request may wait
 * for anything. */
void cold_budget_note_ready(struct shard *shard, struct cold_charge *charge, size_t bytes);

/* Ends a charge, or its wait. With `has_promoted`, its bytes stay in use until cold_budget_settle. */
void cold_budget_release(struct shard *shard, struct cold_charge *charge, bool has_promoted);

/* True if promoted values use some of the budget. */
bool cold_budget_has_promoted(const struct shard *shard);

/* Gives back the bytes of promoted values. Call it once other values have made room for them, or none can. */
void cold_budget_settle(struct shard *shard);

/* Clears `reader` and the `group` of a split request, because they may be freed before the charge is released. */
void cold_budget_forget_reader(struct cold_charge *charge);

/* The largest small charge, for a whole request. SIZE_MAX without maxmemory. */
size_t cold_budget_small_bytes_max(const struct shard *shard);

/* The most that one command may expand: half of maxmemory, and at least 64 MiB. */
size_t cold_budget_command_bytes_max(const struct shard *shard);

/* The most that a request should expand before it begins. That is the limit of one command. If the request was admitted
 * without knowing all its keys, it is less by what is parked. A request with more values must expand the rest when it
 * gets to them. */
size_t cold_budget_ahead_bytes(const struct shard *shard, const struct cold_charge *charge);

/* What the shard can still park without asking the server. */
size_t cold_budget_spare_bytes(const struct shard *shard);

/* True if a charge that has been asked for is parked on its shard, so that it has not needed admission. */
static inline bool cold_budget_is_local(const struct cold_charge *charge) {
    return charge->shard_bytes != 0;
}

/* Parks memory for a task that must not wait, and that takes its size from cold_budget_spare_bytes. A negative amount
 * gives it back. */
void cold_budget_park(struct shard *shard, int64_t bytes);

/* The bytes in use: this shard's small charges, and on shard 0 also the server's large ones and unsent replies. */
size_t cold_budget_used_bytes(const struct shard *shard);

/* True if the budget slows the connection down when its replies pile up, so that no limit has to close it. That holds
 * for an ordinary client unless it is late. On any shard. */
bool cold_budget_paces(const struct shard *shard, const struct conn *conn);

/* ---- on the shard of a connection ---- */

void cold_budget__note_reply(struct shard *shard, struct conn *conn);
bool cold_budget__suspend(struct shard *shard, struct conn *conn);

/* The output of a connection above which cold_budget_note_reply has work, or SIZE_MAX. */
size_t cold_budget_output_bytes_min(const struct shard *shard);

/* The most output that a connection should have or expect, or SIZE_MAX. */
size_t cold_budget_share_bytes_max(const struct shard *shard);

/* Call when a deferred reply has been added to the connection's output, and before large output is sent. */
static inline void cold_budget_note_reply(struct shard *shard, struct conn *conn) {
    if (UNLIKELY(shard->engine.may_have_stubs))
        cold_budget__note_reply(shard, conn);
}

/* Suspends the connection and returns true if it must read some of its replies before its next command. */
static inline bool cold_budget_suspend(struct shard *shard, struct conn *conn) {
    return UNLIKELY(shard->engine.may_have_stubs) && cold_budget__suspend(shard, conn);
}

/* A quick test between two commands: false if cold_budget_suspend need not be asked before the end of their window. */
static inline bool cold_budget_may_suspend(const struct shard *shard, const struct conn *conn) {
    return UNLIKELY(shard->engine.may_have_stubs) && conn_output_bytes(conn) > shard->host.output_check_bytes;
}

/* True if the connection's output is charged to the budget, in place of maxmemory. */
bool cold_budget_covers(const struct conn *conn);

/* True if the client has not read its replies in time. Its connection and its requests then wait only for it. */
bool cold_budget_is_late(const struct conn *conn);

void cold_budget__end_group(struct shard *shard, struct claim_group *group);

/* Call when all parts of a split request have replied. */
static inline void cold_budget_end_parts(struct shard *shard, struct claim_group *group) {
    if (UNLIKELY(atomic_load_explicit(&group->parked_bytes, memory_order_relaxed) != 0))
        cold_budget__end_group(shard, group);
}

/* Call before the connection is freed. */
void cold_budget_free_client(struct conn *conn);

/* ---- the event loop ---- */

void cold_budget__run(struct shard *shard);

/* True if a charge waits or has a lease, or if a connection is charged. */
bool cold_budget_has_work(const struct shard *shard);

/* After a visit: true if the shard's own thread must call cold_budget_run, and has not planned that. */
bool cold_budget_needs_owner(const struct shard *shard);

/* Measures the unsent replies, ends leases and grants charges. On the shard's own thread, after it has sent replies.
 * The shard is woken in time for the next call. */
static inline void cold_budget_run(struct shard *shard) {
    if (UNLIKELY(shard->engine.may_have_stubs))
        cold_budget__run(shard);
}

/* For the simulator: true if no shard uses any of the budget. Then it also verifies the shared counts. */
bool cold_budget_is_idle(const struct server *server);
