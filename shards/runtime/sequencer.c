/* sequencer.c: steps T1 to T4 and R1 to R3 of test/model/inbox.pml.
 *
 * Each call of sequencer_take picks a *watermark*, the highest number that it has seen, and gives all messages up to
 * it. It never reads the stamp clock, whose cache line every multicast writes.
 *
 *   I1  Every part numbered up to the watermark is in `parts` before any is given. Suppose a take finds part Y with
 *       number 8. Part X with number 7 may have been pushed after the inbox was read, or its stamp may have been read
 *       while still open. Both reads are therefore repeated after the watermark is fixed, and stamp.h guarantees that
 *       they find X. No repetition is needed if the watermark was known before the first read.
 *   I2  The watermark covers everything that the first read found, except open stamps. What the second read adds above
 *       the watermark is kept for the next take.
 *   I3  A stamp can close while its part is kept, and the sender may then find the baton held. Once the baton is
 *       released the kept parts cannot be inspected, so the holder compares the clock instead: closing a stamp
 *       changes it. */
#include "shards/runtime/sequencer.h"

#include "core/base/min_max.h"
#include "shards/runtime/baton.h"
#include "shards/runtime/stamp.h"

void sequencer_init(struct sequencer *sequencer, struct inbox *inbox, struct stamp_clock *clock) {
    *sequencer = (struct sequencer){.inbox = inbox, .clock = clock, .highest = STAMP_READY};
}

static void list_append(struct sequencer_list *list, struct message *message) {
    message->next = NULL;
    if (list->first)
        list->last->next = message;
    else
        list->first = message;
    list->last = message;
}

static void note_number(struct sequencer *sequencer, uint64_t number) {
    sequencer->highest = MAX_OF(number, sequencer->highest);
}

/* Moves the inbox's messages to `open` if they are parts of a multicast, and otherwise to `singles`. */
ATTR_HOT_INLINE void read_inbox(struct sequencer *sequencer) {
    for (struct message *message = inbox_take(sequencer->inbox), *next; message; message = next) {
        next = message->next;
        if (message->number == STAMP_OPEN) {
            prefetch_line(message->stamp);
            list_append(&sequencer->open, message);
        } else {
            note_number(sequencer, message->number);
            list_append(&sequencer->singles, message);
        }
    }
    YIELD_POINT();
}

/* Inserts a numbered part into `parts`. Parts arrive nearly in order of number, so the search is short. */
static void insert_part(struct sequencer *sequencer, struct message *part) {
    struct message **at = &sequencer->parts;
    while (*at && (*at)->number > part->number)
        at = &(*at)->next;
    part->next = *at;
    *at = part;
}

/* Moves the parts whose stamp has got its number from `open` to `parts`. */
ATTR_HOT_INLINE void read_stamps(struct sequencer *sequencer) {
    struct message *part = sequencer->open.first;
    sequencer->open.first = NULL;
    for (struct message *next; part; part = next) {
        next = part->next;
        uint64_t number = stamp_read(part->stamp, sequencer->clock);
        YIELD_POINT();
        if (number == STAMP_OPEN) {
            list_append(&sequencer->open, part);
            continue;
        }
        if (part->stamp->release == STAMP_RELEASE_ON_RECEIPT)
            stamp_release(part->stamp);
        part->number = number;
        note_number(sequencer, number);
        insert_part(sequencer, part);
    }
}

/* Gives the parts numbered up to `watermark`, the lowest first. */
static struct message *take_parts(struct sequencer *sequencer, uint64_t watermark) {
    struct message **at = &sequencer->parts;
    while (*at && (*at)->number > watermark)
        at = &(*at)->next;
    struct message *lowest = NULL;
    for (struct message *part = *at, *next; part; part = next) {
        next = part->next;
        part->next = lowest;
        lowest = part;
    }
    *at = NULL;
    return lowest;
}

/* Gives the messages up to `watermark` in order. */
ATTR_HOT_INLINE struct message *merge(struct sequencer *sequencer, uint64_t watermark) {
    struct message *first;
    struct message **end = &first;
    struct message *part = take_parts(sequencer, watermark);
    struct message *single = sequencer->singles.first;
    while (single && single->number <= watermark) {
        struct message **from = part && part->number <= single->number ? &part : &single;
        *end = *from;
        end = &(*from)->next;
        *from = *end;
    }
    *end = part;
    sequencer->singles.first = single;
    return first;
}

/* Puts the requeued messages before `fresh`. */
ATTR_COLD static struct message *take_requeued(struct sequencer *sequencer, struct message *fresh) {
    struct message *first = sequencer->requeued;
    struct message *last = first;
    sequencer->requeued = NULL;
    while (last->next)
        last = last->next;
    last->next = fresh;
    return first;
}

ATTR_LINK_INLINE struct message *sequencer_take(struct sequencer *sequencer) {
    uint64_t known = sequencer->highest;
    read_inbox(sequencer);
    if (!sequencer_has_kept(sequencer))
        return NULL;
    read_stamps(sequencer);
    uint64_t watermark = sequencer->highest; /* I2 */
    if (watermark != known) {                /* I1 */
        read_inbox(sequencer);
        read_stamps(sequencer);
    }
    struct message *fresh = merge(sequencer, watermark);
    return UNLIKELY(sequencer->requeued != NULL) ? take_requeued(sequencer, fresh) : fresh;
}

void sequencer_requeue(struct sequencer *sequencer, struct message *first) {
    must(sequencer->requeued == NULL);
    sequencer->requeued = first;
}

/* True if a message that has left the inbox could run now, which excludes a part whose stamp is still open. */
ATTR_HOT_INLINE bool has_kept_work(const struct sequencer *sequencer) {
    if (sequencer->requeued || sequencer->singles.first || sequencer->parts)
        return true;
    for (const struct message *part = sequencer->open.first; part; part = part->next)
        if (!stamp_is_open(part->stamp))
            return true;
    return false;
}

bool sequencer_has_work(const struct sequencer *sequencer) {
    return has_kept_work(sequencer) || !inbox_is_empty(sequencer->inbox);
}

ATTR_LINK_INLINE bool sequencer_release_baton(const struct sequencer *sequencer, struct baton *baton) {
    const struct inbox *inbox = sequencer->inbox;
    const struct stamp_clock *clock = sequencer->clock;
    bool has_open = sequencer->open.first != NULL;
    uint64_t before = has_open ? stamp_clock_read(clock) : 0; /* I3: before the stamps */
    bool has_work = has_kept_work(sequencer);
    YIELD_POINT();
    baton_release(baton);
    return has_work || !inbox_is_empty(inbox) || (has_open && stamp_clock_read(clock) != before);
}
