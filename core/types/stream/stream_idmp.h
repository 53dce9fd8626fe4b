/* stream_idmp.h: deduplication for idempotent producers (XADD IDMP).
 *
 * A producer tags each message with an idempotent ID (iid). The stream maps recent iids to entry IDs, so a retried
 * message is not added twice. An iid is dropped when its entry ID is older than `duration_s` or its producer has more
 * than `max_size` iids.
 *
 * Memory is accounted in the stream's bytes. Operations are O(log n). Not thread-safe. */
#pragma once

#include "core/base/budget.h"
#include "core/base/link.h"
#include "core/types/stream/stream.h"

enum {
    STREAM_IDMP_DURATION_S = 100, /* the default of duration_s */
    STREAM_IDMP_MAX_SIZE = 100,   /* the default of max_size */
    STREAM_IDMP_DURATION_S_MAX = 86400,
    STREAM_IDMP_MAX_SIZE_MAX = 10000,
};

/* A tracked message. `name` must be first: it is the ordset key. */
struct stream_iid {
    struct bytes name;
    struct stream_id id;
    struct link link; /* the list node in producer->oldest */
    char name_text[];
};

struct stream_producer {
    struct bytes name;
    struct ordset iids; /* struct stream_iid *, by name */
    struct link oldest; /* the list of the producer's iids, oldest first */
    char name_text[];
};

struct stream_idmp {
    int64_t duration_s;
    uint64_t max_size;
    struct ordset producers; /* struct stream_producer *, by name */
    uint64_t iids_count;
    uint64_t iids_added;           /* lifetime total */
    uint64_t duplicates;           /* duplicates detected */
    struct stream_producer *swept; /* last producer checked for expired iids, or NULL */
    int64_t due_ms;                /* when the producers must next be swept */
    int64_t next_due_ms;           /* the earliest expiry that the current sweep has seen */
};

/* The encoding that the stream's entry must get after a change. It tells active expiry whether there are iids. */
uint8_t stream_idmp_encoding(const struct stream *s);

/* Sets both limits. If either changes, drops all producers. */
void stream_idmp_configure(struct stream *s, int64_t duration_s, uint64_t max_size);

/* Drops the producer's expired iids, then looks up `iid`. If found, sets *id_out and returns true. */
bool stream_idmp_find(struct stream *s, struct bytes producer, struct bytes iid, int64_t now_ms,
                      struct stream_id *id_out);

/* Maps `iid` to `id`, replacing any earlier mapping, and drops expired or excess iids. Copies the names. */
void stream_idmp_put(struct stream *s, struct bytes producer, struct bytes iid, struct stream_id id,
                     int64_t now_ms);

/* These dereference an item of stream_idmp.producers and of stream_producer.iids. */
struct stream_producer *stream_producer_at(const void *item);
struct stream_iid *stream_iid_at(const void *item);

/* ---- for stream_ops.c ---- */

/* value_ops.due_ms and value_ops.drop_records. */
int64_t stream_idmp_due_ms(const void *object, uint8_t encoding);
uint8_t stream_idmp_drop_expired(void *object, int64_t now_ms);

/* Frees allocations until the budget ends. Returns true when done. */
bool stream_idmp_free_step(struct stream *s, struct budget *budget);

/* Copies the IDMP state of `from` to `to`, which must have none. */
void stream_idmp_dup(const struct stream *from, struct stream *to);

/* Asserts all invariants and returns the allocated bytes. */
size_t stream_idmp_check(const struct stream *s);
