/* loan.h: lends single keys to a request that has no place in the serial order yet.
 *
 * A script finds out which keys it needs while it runs (txn_borrow.h). Its coordinator *asks* each key's owner for a
 * *loan*. The owner locks the key, takes it out of its table, and *grants* the loan. The request is the *borrower*, and
 * its loans form a loan set. Only when it has finished does it take its place in the order (txn_lend_place).
 *
 * Until then, two kinds of request may want the same key:
 *
 *   - One that has its place. It precedes the borrower, and must not see its changes. So the loan is *recalled*.
 *   - Another borrower. That one waits, oldest first. If it is older than the holder, the loan is *claimed*.
 *
 * A loan that is recalled or claimed, and has not been used, is simply given back. If it has been used, a recall makes
 * the borrower fail. A claim does so only if the borrower is itself waiting behind an older one. This is wound-wait
 * (Rosenkrantz, Stearns and Lewis, 1978), except that a wounded borrower goes on for as long as it cannot be part of a
 * deadlock. test/model/loans.pml checks these rules for every interleaving.
 *
 * A lock covers a name in all databases. So a further loan of the same name, a *rider*, shares the lock of the first,
 * its *carrier*. Both count as used from then on, and end together.
 *
 * The caller holds the baton of the coordinator, or of the owner where a function says so. */
#pragma once

#include "core/base/dynarray.h"
#include "core/exec/lent.h"
#include "shards/request/inflight/key_claim.h"
#include "shards/request/inflight/key_list.h"
#include "shards/runtime/message.h"
#include "shards/runtime/request.h"

#include <stdatomic.h>

struct loan_set;
struct slot_set;

struct loan {
    /* The owner fills `late.key` before the grant. It then belongs to the coordinator until the loan ends. */
    struct lent_late_key late;
    struct loan_set *set;
    struct shard *lender; /* the owner of the key */
    bool is_watched;      /* the borrower is an EXEC whose client watches the key */
    atomic_uint demands;  /* private */

    /* Set by the owner before the grant. */
    bool has_changed; /* since WATCH */
    bool was_cold;    /* the value had to be read from flash */
    size_t bytes;     /* what the entry adds to the owner's eviction.lent_bytes */
    int64_t clock_ms; /* the owner's time */
    int64_t due_ms;   /* entry_due_ms of the entry, or ENTRY_NO_EXPIRE */

    /* The coordinator's fields. */
    struct loan *next;         /* in loan_set.first */
    struct loan *next_in_part; /* for txn_lend_place */
    bool is_granted, is_used, is_ended, is_declared;

    /* Private. */
    struct message message, end;
    struct hashtable_node in_table;
    struct link waiters, in_waiters;
    struct key_claim claim;
    struct loan *carrier;    /* of a rider; else NULL. Constant. */
    struct loan *next_rider; /* the owner's list, which begins at the carrier */
    bool is_placed, is_cancelled;
    char name[];
};

struct loan_set {
    /* Constant. Owners read the request's flags and command, but not its arguments. */
    struct request request;
    uint64_t age;           /* differs between borrowers, and is lower for an older one; may wrap around */
    uint64_t view_sequence; /* in cluster mode: identifies the coordinator's view; set it before loan_ask */
    atomic_uint refs, signals; /* private */
    struct message notice;     /* private */
    struct claim_group claims; /* of the loans */

    /* The coordinator's fields. */
    /* Called when the last loan that was asked for has been granted, or when loan_set_review is due. May be NULL. */
    void (*on_change)(struct shard *shard, void *ctx);
    void *ctx;
    struct lent_set lent;             /* the keys, for handlers */
    struct loan *first;               /* all loans, including those that have ended */
    unsigned count;                   /* the length of that list */
    unsigned pending;                 /* loans that have not been granted yet */
    unsigned returned;                /* loans that loan_set_review has given back for a recall */
    struct hashtable keys;            /* private */
    struct DYNARRAY(unsigned) owners; /* private */
};

/* An owner's loans. Initially all zero. */
struct loan_table {
    struct hashtable holders; /* for each key, the loan that has or awaits its lock */
};

void loan_table_deinit(struct loan_table *table);

/* True if a key of one of these cluster slots is borrowed, or about to be. */
bool loan_table_has_slots(const struct loan_table *table, const struct slot_set *slots);

/* ---- the coordinator ---- */

/* Gives an empty set. Copies *request, but not its arguments. */
struct loan_set *loan_set_new(const struct shard *shard, const struct request *request, uint64_t age);

/* Asks for a key, unless the set has a loan for it. A rider is asked for only once its carrier has been granted, so
 * repeat the call until no loan is pending. Returns false if the set has another name with the same hash.
 * outbox_notify must follow. */
bool loan_ask(struct shard *shard, struct loan_set *set, const struct key_ref *key, bool is_watched);

/* The set's loan for a key, or NULL. */
struct loan *loan_find(struct loan_set *set, int db, struct bytes name);

enum loan_verdict {
    LOAN_KEEP,     /* the borrower may go on */
    LOAN_RECALLED, /* it must fail, because of a request that has its place */
    LOAN_WOUNDED,  /* it must fail, because of older borrowers */
};

/* Gives back the unused loans that others want, and decides about the used ones. */
enum loan_verdict loan_set_review(struct shard *shard, struct loan_set *set);

/* Replaces loan_set_review for a borrower that keeps all its loans until its end, although others want them. Returns
 * false if it must fail now, because one of its loans has had to wait on its owner, perhaps for those others. */
bool loan_set_put_off(struct loan_set *set);

/* True if a loan that has been used is recalled. */
bool loan_set_is_recalled(const struct loan_set *set);

/* Gives back the loans that have not been used, or all. Their keys must be unchanged, or rolled back. */
void loan_set_give_back(struct shard *shard, struct loan_set *set, bool includes_used);

/* Ends the coordinator's use of the set. Each loan must have been given back or passed to txn_lend_place. */
void loan_set_release(struct loan_set *set);

/* ---- the owner ---- */

/* The borrower's place in the serial order has arrived, so later requests wait for the loan without recalling it. */
void loan_place(struct shard *shard, struct loan *loan);

/* Unlocks a placed loan whose key has been put back. May free it. key_locks_run_ready must follow. */
void loan_end(struct shard *shard, struct loan *loan);
