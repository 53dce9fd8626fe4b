/* stream.h: the stream type: a log of entries with ascending IDs, and its consumer groups.
 *
 * An entry is an ID and field-value pairs. Entries are stored in nodes: listpacks in Redis's format (stream_node.c),
 * indexed by their first ID. Deleting an entry leaves a tombstone, and a node is freed with its last live entry.
 * last_id, entries_added and max_deleted_id outlive the entries; consumer group lag is computed from them.
 *
 * See stream_group.h for groups and stream_iter.h for iteration.
 *
 * A stream owns all of its parts, and `bytes` is their exact allocated size. Not thread-safe. */
#pragma once

#include "core/ds/ordset.h"
#include "core/types/stream/stream_id.h"

enum {
    STREAM_NODE_BYTES_LIMIT = 1 << 30, /* maximum size of an entry and of a node */
    STREAM_ENCODING = 0,               /* of a stream without IDMP records; see stream_idmp_encoding */
};

struct stream_idmp;

/* One node of the log: an item of stream->log. */
struct stream_node {
    /* The ID of the node's first entry, even if deleted; IDs are stored relative to it. */
    struct stream_id first;
    unsigned char *lp;
};

struct stream {
    struct ordset log;               /* struct stream_node */
    uint64_t length;                 /* live entries */
    uint64_t entries_added;          /* ever, including deleted entries */
    struct stream_id last_id;        /* the greatest ID ever added, unless XSETID has changed it */
    struct stream_id first_id;       /* first live entry; 0-0 if empty */
    struct stream_id max_deleted_id; /* 0-0: none was deleted */
    struct stream_id ambiguous_end;  /* no node from this ID on has an ambiguous string */
    struct ordset groups;            /* struct stream_group *, by name */
    struct stream_idmp *idmp;        /* XADD IDMP state, or NULL */
    size_t bytes;
    /* Copy-on-write state while a snapshot reads the stream (core/ds/cow.h), or NULL. The snapshot's steps do not read
     * `idmp` or the groups' indexes by time. */
    struct cow *cow;
};

/* entries_added and the entries_read of a group stop here, because commands and RDB files take no larger number. */
#define STREAM_COUNTER_MAX INT64_MAX

/* The type of an ordset whose items point to structs that start with a `struct bytes` name, ordered by that name.
 * Groups, consumers, producers and idempotent IDs are indexed like this. */
extern const struct ordset_type stream_named_type;

/* Creates an empty stream. */
struct stream *stream_new(void);

/* Frees the stream. */
void stream_free(struct stream *s);

/* False if no node has an ambiguous string (core/ds/listpack.h). It stays true until the last such node and all nodes
 * before it are gone. */
bool stream_may_be_ambiguous(const struct stream *s);

/* ---- adding ---- */

enum stream_append {
    STREAM_APPENDED,
    STREAM_APPEND_TOO_BIG,   /* the entry is larger than STREAM_NODE_BYTES_LIMIT */
    STREAM_APPEND_NO_MEMORY, /* there is no memory for an entry of this size */
};

/* stream-node-max-bytes and stream-node-max-entries; 0 means no limit. */
struct stream_node_limits {
    uint64_t bytes;
    uint64_t entries;
};

/* Appends an entry. `id` must exceed s->last_id. `pairs` holds 2 * pair_count strings, alternating field and value,
 * which are copied. On failure the stream is unchanged. */
enum stream_append stream_append(struct stream *s, struct stream_id id, const struct bytes *pairs,
                                 size_t pair_count, struct stream_node_limits limits) ATTR_MUST_USE;

/* ---- deleting ---- */

/* How deleting an entry treats references to it in consumer groups. */
enum stream_refs {
    STREAM_KEEPREF, /* keep them */
    STREAM_DELREF,  /* remove them from every PEL */
    STREAM_ACKED,   /* an entry is only deleted when every group has read and acknowledged it */
};

/* Deletes an entry and updates max_deleted_id, ignoring groups. Returns false if it does not exist. */
bool stream_delete(struct stream *s, struct stream_id id);

struct stream_trim {
    enum { STREAM_TRIM_NONE, STREAM_TRIM_MAXLEN, STREAM_TRIM_MINID } by;
    enum stream_refs refs;
    bool is_approx; /* "~": with KEEPREF, only whole nodes are removed */
    /* With ACKED, receives the highest deleted ID, if any. May be NULL. */
    struct stream_id *last_deleted_out;
    uint64_t limit;          /* maximum entries to remove; 0: no limit */
    uint64_t max_length;     /* STREAM_TRIM_MAXLEN: entries to keep */
    struct stream_id min_id; /* STREAM_TRIM_MINID: lowest ID to keep */
};

/* Deletes entries from the front; returns how many. */
uint64_t stream_trim(struct stream *s, const struct stream_trim *how);

/* Removes the tombstones after `id`, so that last_id can be lowered to `id` and their IDs used again. No live entry may
 * follow `id`. */
void stream_drop_tombstones_after(struct stream *s, struct stream_id id);

/* ---- reading ---- */

bool stream_has(const struct stream *s, struct stream_id id);

/* ID of the last live entry; 0-0 if the stream is empty. */
struct stream_id stream_last_entry_id(const struct stream *s);

/* True if an entry at or after `from` may be missing because it was deleted. */
bool stream_has_tombstones_from(const struct stream *s, struct stream_id from);

/* The value entries_added had just after `id` was added, or -1 if it cannot be determined. */
int64_t stream_count_until(const struct stream *s, struct stream_id id);

/* ---- loading ---- */

/* What stream_node_is_valid has found in a node. */
struct stream_node_summary {
    uint64_t live; /* live entries; a node without any must not be stored */
    struct stream_id last_live;
    struct stream_id last; /* the ID of the last entry, deleted or not */
    bool is_ordered;       /* tombstones are in order too; if not, call stream_node_compact */
};

/* True if a valid listpack is a node that starts at `first` and whose live entries have ascending IDs. */
bool stream_node_is_valid(const unsigned char *lp, struct stream_id first,
                          struct stream_node_summary *summary_out);

/* Takes ownership of a valid node with `live` live entries and appends it. Afterwards the caller sets the stream's
 * metadata and calls stream_update_first_id. */
void stream_put_node(struct stream *s, struct stream_id first, unsigned char *lp, uint64_t live);

/* Recomputes first_id. */
void stream_update_first_id(struct stream *s);

/* ---- inspection ---- */

/* Asserts all invariants. */
void stream_check(const struct stream *s);
