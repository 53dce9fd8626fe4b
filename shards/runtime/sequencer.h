/* sequencer.h: puts the messages of one inbox into the global order (delivery.h).
 *
 * A part of a multicast has the number of its stamp (stamp.h). A single message has a value that the stamp clock had
 * before it was pushed. Parts run in order of number. Single messages run in order of arrival, each after the parts
 * whose number is not higher than its own. For example:
 *
 *   arrived    part Y (8), single A (6), part X (7), part Z (open), single B (8)
 *   run        A, X, Y, B
 *   kept       Z
 *
 * The sequencer never waits. It keeps a part whose stamp is open, and later messages overtake it: its sender has not
 * finished, so no other shard has run a part of that multicast either.
 *
 * Only the holder of the shard's baton may call these functions. */
#pragma once

#include "shards/runtime/inbox.h"

struct baton;
struct stamp_clock;

/* A FIFO list linked by `next`. `last` is valid only if `first` is not NULL. */
struct sequencer_list {
    struct message *first;
    struct message *last;
};

struct sequencer {
    struct inbox *inbox;
    struct stamp_clock *clock;
    struct message *requeued;      /* messages given back by sequencer_requeue; they precede all others */
    struct sequencer_list singles; /* messages to this shard alone, in order of arrival */
    struct sequencer_list open;    /* parts without a number, in order of arrival */
    struct message *parts;         /* parts with a number, the highest first */
    uint64_t highest;              /* the highest number seen */
};

/* Borrows `inbox` and `clock` for the sequencer's lifetime. */
void sequencer_init(struct sequencer *sequencer, struct inbox *inbox, struct stamp_clock *clock);

/* Gives the messages that can run now, in order and linked by `next`; NULL if there are none. They include every
 * message whose sending was complete before the call. */
struct message *sequencer_take(struct sequencer *sequencer);

/* Takes back messages that were not run; the next sequencer_take gives them first. At most once between two takes. */
void sequencer_requeue(struct sequencer *sequencer, struct message *first);

/* True if messages have left the inbox but not the sequencer. */
static inline bool sequencer_has_kept(const struct sequencer *sequencer) {
    return sequencer->requeued || sequencer->singles.first || sequencer->open.first || sequencer->parts;
}

/* True if there is no message at all, not even a part with an open stamp. */
static inline bool sequencer_is_empty(const struct sequencer *sequencer) {
    return inbox_is_empty(sequencer->inbox) && !sequencer_has_kept(sequencer);
}

/* True if sequencer_take has something to do. */
bool sequencer_has_work(const struct sequencer *sequencer);

/* Releases the shard's baton. Returns true if there may be work whose sender found the baton held; the caller must then
 * try to take the baton again, or wake the shard. */
bool sequencer_release_baton(const struct sequencer *sequencer, struct baton *baton);
