/* search_scope.h: in cluster mode, the keys of this node that a query counts.
 *
 * The coordinator divides the assigned slots into those that this node serves, and those that it redirects to other
 * nodes. During a pass all shards read the scope, and nothing changes it. The caller holds the shard's baton. */
#pragma once

#include "core/ds/hashtable.h"
#include "shards/search/query/search_message.h"

struct shard;

struct search_scope {
    struct slot_set served;
    struct slot_set open;      /* the served slots whose keys are being moved away by MIGRATE */
    struct buf redirects;      /* packed, for the slots that are not served; the caller may take them */
    struct buf open_redirects; /* packed, for `open`; valid only with the keys that the next pass lists */
    struct buf ranges;         /* the assigned slots that have not been put into `redirects` */
    struct bytes skipped;      /* as in struct search_assignment */
    bool is_asking;
    bool is_disturbed; /* see search_scope_note_disturbed */
    uint64_t view_sequence;
};

/* Gives a scope that borrows assignment->skipped. The initiator of a query passes NULL, which stands for all slots. */
struct search_scope *search_scope_new(const struct search_assignment *assignment);
void search_scope_free(const struct shard *shard, struct search_scope *scope);

/* Divides `ranges` by the shard's cluster view. Call it before each attempt. Fails with false if a slot has no
 * owner. */
bool search_scope_decide(const struct shard *shard, struct search_scope *scope, struct buf *why);

/* Records that a resharding has spoiled an attempt. MIGRATE then gives way until the scope is freed, and later attempts
 * are prepared for keys that arrive. */
void search_scope_note_disturbed(const struct shard *shard, struct search_scope *scope);

/* ---- one shard's share of an attempt ---- */

struct search_scope_part {
    const struct slot_set *slots; /* the query must leave out all other slots; NULL: they have no keys here */
    struct buf listed;            /* packed texts: the shard's keys in the open slots */

    /* Private. */
    uint64_t departures;
    unsigned slot;     /* the open slot that is being listed */
    uint64_t position; /* in that slot */
    struct pack_reader unread;
    struct hashtable skipped;
    struct arena arena;
};

/* Gives the part at the start of the first pass, or NULL if the shard's view is not the one that the scope has used. */
struct search_scope_part *search_scope_part_new(const struct shard *shard, const struct search_scope *scope);
void search_scope_part_free(struct search_scope_part *part);
size_t search_scope_part_bytes(const struct search_scope_part *part);

/* False if keys have left or arrived in a way that spoils the attempt. Ask before each step. */
bool search_scope_part_is_intact(const struct shard *shard, const struct search_scope *scope,
                                 const struct search_scope_part *part);

/* Reads the skipped keys, and lists the open slots' keys that `wanted` accepts. It must return SEARCH_DONE before the
 * query looks at any key. Fails if the list of skipped keys is malformed. */
enum search_progress search_scope_part_prepare(const struct shard *shard, const struct search_scope *scope,
                                               struct search_scope_part *part,
                                               struct search_key_filter wanted, struct budget *budget);

/* True if another node has counted the key. */
bool search_scope_part_skips(const struct shard *shard, const struct search_scope_part *part,
                             struct bytes key);
