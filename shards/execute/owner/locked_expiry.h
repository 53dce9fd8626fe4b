/* locked_expiry.h: active expiry of the keys that requests keep locked.
 *
 * The cycle of active_expire.h must skip a locked key, and does not see a lent one. While requests queue for a key, its
 * lock passes from one to the next and is never free. So expiry queues for the lock too.
 *
 * The caller holds the shard's baton. */
#pragma once

#include "core/base/link.h"
#include "core/ds/hashtable.h"

struct entry;
struct expiry_turn;
struct shard;

/* shard->locked_expiry. The fields are private. */
struct locked_expiry {
    struct hashtable of_keys;     /* struct expiry_turn: at most one for each key */
    struct expiry_turn *of_shard; /* the turn for the shard lock; may be NULL */
    struct link unqueued;         /* the turns that have not queued for their lock yet */
    unsigned queued_count;        /* the other turns */
};

void locked_expiry_init(struct locked_expiry *expiry);
void locked_expiry_deinit(struct locked_expiry *expiry);

/* Reports an entry of database `db` whose key is locked. If something in it is due, the next
 * locked_expiry_run queues for its lock. */
void locked_expiry_note(struct shard *shard, int db, const struct entry *e, uint64_t hash);

/* Runs a slice of active expiry (active_expire_run), and queues for the locks of what is due and still locked. Only on
 * the shard's own thread. */
void locked_expiry_run(struct shard *shard);

/* When locked_expiry_run is next due (features.def). */
int64_t locked_expiry_due_ms(const struct shard *shard);

/* Runs the event loop of a stopping server until expiry has left all lock queues, and so holds up no log. */
void locked_expiry_drain(struct shard *shard);
