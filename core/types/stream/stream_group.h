/* stream_group.h: consumer groups, consumers and pending entries lists (PELs).
 *
 * A group tracks the last ID it delivered. A delivered but unacknowledged message is pending: it is in the group's PEL,
 * with its consumer, delivery time and delivery count, and in that consumer's PEL. XNACK releases a message, which then
 * stays in the group's PEL without a consumer.
 *
 * XREADGROUP CLAIM needs pending messages by delivery time, with released ones first in release order. That index is
 * built on first use and maintained afterwards.
 *
 * Any change to a PEL invalidates pointers to its messages. Groups and consumers never move. Change their fields only
 * through pointers from the find and add functions, which preserve them for a snapshot. Times are Unix
 * milliseconds. Not thread-safe. */
#pragma once

#include "core/base/budget.h"
#include "core/types/stream/stream.h"

enum {
    STREAM_ENTRIES_READ_UNKNOWN = -1,
    STREAM_NEVER_ACTIVE = -1,
    STREAM_RELEASED_MS = 0, /* delivery time of released messages */
};

/* `name` must be the first field of consumers and groups: it is their ordset key. */
struct stream_consumer {
    struct bytes name;
    int64_t seen_ms;   /* last attempted read or claim */
    int64_t active_ms; /* last successful read or claim, or STREAM_NEVER_ACTIVE */
    struct ordset pel; /* struct stream_id: the consumer's pending messages */
    char name_text[];
};

/* An item of group->pel. Change it only with stream_set_pending and stream_ack. */
struct stream_pending {
    struct stream_id id;
    int64_t delivery_ms;
    int64_t deliveries;
    struct stream_consumer *consumer; /* NULL: released */
    uint64_t serial;                  /* breaks ties in delivery_ms */
};

/* An item of group->by_time. */
struct stream_delivery {
    uint64_t delivery_ms;
    uint64_t serial;
    struct stream_id id;
};

struct stream_group {
    struct bytes name;
    struct stream_id last_id;
    int64_t entries_read;    /* entries_added as of last_id, or STREAM_ENTRIES_READ_UNKNOWN */
    struct ordset pel;       /* struct stream_pending */
    struct ordset consumers; /* struct stream_consumer *, by name */
    struct ordset by_time;   /* struct stream_delivery; only if has_by_time */
    bool has_by_time;
    uint64_t next_serial;  /* the serial for the next new or updated pending message */
    size_t released_count; /* pending messages without a consumer */
    struct cow **cow;      /* points to stream.cow */
    char name_text[];
};

/* ---- groups ---- */

/* Returns the group, or NULL. The caller may change its fields. */
struct stream_group *stream_find_group(const struct stream *s, struct bytes name);

/* Adds a group that is not present yet; copies the name. */
struct stream_group *stream_add_group(struct stream *s, struct bytes name, struct stream_id last_id,
                                      int64_t entries_read);

/* Removes and frees the group with its consumers and PEL. */
void stream_remove_group(struct stream *s, struct stream_group *g);

/* Records a delivery. If `id` is after g->last_id, advances last_id and entries_read and returns true. */
bool stream_group_deliver(const struct stream *s, struct stream_group *g, struct stream_id id);

/* Counts the entries not yet delivered to the group; false if that cannot be determined. The count can be negative
 * if a client has set entries_read too high. */
bool stream_group_lag(const struct stream *s, const struct stream_group *g, int64_t *lag_out);

/* True if some group has yet to be delivered the entry with this ID. */
bool stream_is_unread(const struct stream *s, struct stream_id id);

/* Dereferences an item of s->groups or g->consumers. */
struct stream_group *stream_group_at(const void *item);
struct stream_consumer *stream_consumer_at(const void *item);

/* ---- consumers ---- */

/* Returns the consumer, or NULL. The caller may change its fields. */
struct stream_consumer *stream_find_consumer(const struct stream_group *g, struct bytes name);

/* Adds a consumer that is not present yet; copies the name. */
struct stream_consumer *stream_add_consumer(struct stream *s, struct stream_group *g, struct bytes name,
                                            int64_t now_ms);

/* Removes the consumer and its PEL entries. Returns how many messages it had pending. */
size_t stream_remove_consumer(struct stream *s, struct stream_group *g, struct stream_consumer *c);

/* ---- pending messages ---- */

struct stream_pending *stream_find_pending(const struct stream_group *g, struct stream_id id);

/* Creates or overwrites the PEL entry for `id`. A NULL consumer marks it released. */
void stream_set_pending(struct stream_group *g, struct stream_id id, struct stream_consumer *c,
                        int64_t delivery_ms, int64_t deliveries);

/* Removes `id` from the PEL. Returns false if it was not pending. */
bool stream_ack(struct stream_group *g, struct stream_id id);

/* The PEL ordered by delivery time; items are struct stream_delivery. Built on first use. */
const struct ordset *stream_by_time(struct stream_group *g);

/* ---- entries and groups ---- */

/* True if a group still needs the entry: it is pending there, or was not delivered yet. */
bool stream_is_referenced(const struct stream *s, struct stream_id id);

/* Removes `id` from the PEL of every group. Returns whether any had it. */
bool stream_ack_all_groups(struct stream *s, struct stream_id id);

/* ---- for stream.c and stream_ops.c ---- */

/* Initialises an empty set of groups. */
void stream_groups_init(struct stream *s);

/* Frees allocations until the budget ends. Returns true when no group is left. */
bool stream_groups_free_step(struct stream *s, struct budget *budget);

/* Adds copies of all groups of `from` to `to`, which has none. */
void stream_groups_dup(const struct stream *from, struct stream *to);

/* Asserts all invariants and returns the allocated bytes. */
size_t stream_groups_check(const struct stream *s);
