/* stream.c: appending, deleting and trimming stream entries.
 *
 * A stream is a log: entries are appended with ascending IDs, read by ID range, and usually deleted from the front.
 * Entries are small, so they are packed into nodes (stream_node.c), which a B+ tree (core/ds/ordset.h) indexes by first
 * ID. An append touches only the last node, and trimming frees whole nodes.
 *
 * Example: with stream-node-max-entries 3, XADD adds the IDs 1-0 to 5-0, and XDEL then deletes 1-0 and 4-0.
 *
 *     log      key 1-0                    key 4-0
 *                |                          |
 *     nodes    [ (1-0)  2-0  3-0 ]        [ (4-0)  5-0 ]         (x) is a tombstone
 *
 *     length 3, entries_added 5, first_id 2-0, last_id 5-0, max_deleted_id 4-0
 *
 *   I1  s->length is the number of live entries. Every node has at least one.
 *   I2  IDs are strictly ascending and at most last_id. That includes the IDs of tombstones.
 *   I3  first_id is the first live ID, or 0-0.
 *   I4  s->bytes is the allocated size of the stream with its nodes, indexes, groups and producers.
 *
 * Deletion leaves a tombstone, which avoids moving the rest of the node. The space is reclaimed with the node.
 *
 * Cost: append amortised O(entry size); lookup O(log nodes + node size); freeing a node O(log nodes). */
#include "core/types/stream/stream.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/types/stream/stream_group.h"
#include "core/types/stream/stream_iter.h"
#include "core/types/stream/stream_node.h"

enum {
    PROBE_BYTES = 1 << 16,   /* from this entry size, check for memory before appending */
    NODE_OVERHEAD_MAX = 128, /* fixed overhead of a node with one entry, in bytes */
};

static const struct ordset_type node_type = {sizeof(struct stream_node), sizeof(struct stream_id), NULL,
                                             NULL};

static int name_compare(const void *wanted, const void *key) {
    const struct bytes *const *named = key;
    return bytes_compare(*(const struct bytes *)wanted, **named);
}

const struct ordset_type stream_named_type = {sizeof(void *), sizeof(void *), name_compare, NULL};

struct stream *stream_new(void) {
    struct stream *s = mem_zalloc(sizeof(*s));
    s->bytes = mem_usable(s); /* I4 */
    ordset_init(&s->log, &node_type, &s->bytes);
    ordset_use_cow(&s->log, &s->cow);
    stream_groups_init(s);
    return s;
}

/* ---- nodes ---- */

/* Prepares a node for a change, and returns the usable size of its listpack. If a snapshot still needs that listpack,
 * node->lp becomes a copy. Call node_put after the change. */
static size_t node_edit(struct stream *s, struct stream_node *node) {
    size_t before = mem_usable(node->lp);
    if (UNLIKELY(s->cow != NULL)) {
        ordset_preserve_item(&s->log, &node->first);
        node->lp = cow_take(&s->cow, node->lp);
    }
    return before;
}

/* Stores a node's new listpack. `before` is the usable size of the old one. */
static void node_put(struct stream *s, struct stream_node *node, unsigned char *lp, size_t before) {
    cow_note_new(&s->cow, lp);
    node->lp = lp;
    s->bytes += mem_usable(lp) - before; /* I4 */
}

static void node_remove(struct stream *s, const struct stream_node *node) {
    struct stream_id first = node->first;
    s->bytes -= mem_usable(node->lp); /* I4 */
    cow_free(&s->cow, node->lp);
    ordset_remove(&s->log, &first, NULL);
}

static void note_ambiguous(struct stream *s, struct stream_id first) {
    if (!stream_id_increment(&first))
        first = STREAM_ID_MAX;
    s->ambiguous_end = first;
}

bool stream_may_be_ambiguous(const struct stream *s) {
    const struct stream_node *node = ordset_first(&s->log);
    return node != NULL && (stream_id_compare(node->first, s->ambiguous_end) < 0 ||
                            stream_id_compare(s->ambiguous_end, STREAM_ID_MAX) == 0);
}

void stream_put_node(struct stream *s, struct stream_id first, unsigned char *lp, uint64_t live) {
    struct stream_node node = {first, lp};
    if (listpack_has_ambiguous(lp))
        note_ambiguous(s, first);
    cow_note_new(&s->cow, lp);
    ordset_add(&s->log, &node, &node);
    s->bytes += mem_usable(lp); /* I4 */
    s->length += live;          /* I1 */
}

void stream_update_first_id(struct stream *s) {
    struct stream_iter it;
    stream_iter_init(&it, s, STREAM_ID_MIN, STREAM_ID_MAX, false);
    s->first_id = stream_iter_next(&it) ? it.id : STREAM_ID_MIN; /* I3 */
}

/* ---- adding ---- */

static size_t pairs_bytes(const struct bytes *pairs, size_t pair_count) {
    size_t bytes = 0;
    for (size_t i = 0; i < 2 * pair_count; i++)
        bytes += pairs[i].len;
    return bytes;
}

/* True if an entry of `bytes` bytes fits within the node limits. */
static bool node_has_room(const unsigned char *lp, size_t bytes, struct stream_node_limits limits) {
    struct stream_node_head head;
    uint64_t max =
        limits.bytes == 0 ? STREAM_NODE_BYTES_LIMIT : MIN_OF(limits.bytes, STREAM_NODE_BYTES_LIMIT);
    if (listpack_bytes(lp) + bytes >= max)
        return false;
    if (limits.entries == 0)
        return true;
    stream_node_head(lp, &head);
    return head.live + head.deleted < limits.entries;
}

/* True if there is memory for an entry of that many bytes and its node. */
static bool has_memory(size_t bytes) {
    if (LIKELY(bytes < PROBE_BYTES))
        return true;
    void *probe = mem_try_alloc(2 * bytes);
    mem_free(probe);
    return probe != NULL;
}

enum stream_append stream_append(struct stream *s, struct stream_id id, const struct bytes *pairs,
                                 size_t pair_count, struct stream_node_limits limits) {
    size_t bytes = pairs_bytes(pairs, pair_count);
    must(stream_id_compare(id, s->last_id) > 0); /* I2 */
    if (bytes + pair_count * 2 * LISTPACK_ELEMENT_OVERHEAD_MAX + NODE_OVERHEAD_MAX > STREAM_NODE_BYTES_LIMIT)
        return STREAM_APPEND_TOO_BIG;
    if (!has_memory(bytes))
        return STREAM_APPEND_NO_MEMORY;
    struct stream_node *node = ordset_last(&s->log);
    if (node == NULL || !node_has_room(node->lp, bytes, limits)) {
        if (node != NULL) {
            size_t before = node_edit(s, node);
            node_put(s, node, listpack_shrink(node->lp), before);
        }
        stream_put_node(s, id, stream_node_new(pairs, pair_count), 0);
        node = ordset_last(&s->log);
    }
    size_t before = node_edit(s, node);
    node_put(s, node, stream_node_append(node->lp, node->first, id, pairs, pair_count), before);
    for (size_t i = 0; UNLIKELY(bytes >= LISTPACK_AMBIGUOUS_MIN) && i < 2 * pair_count; i++)
        if (listpack_is_ambiguous_length(pairs[i].len))
            note_ambiguous(s, node->first);
    s->length++; /* I1 */
    s->entries_added += s->entries_added < STREAM_COUNTER_MAX;
    s->last_id = id;
    if (s->length == 1)
        s->first_id = id; /* I3 */
    return STREAM_APPENDED;
}

/* ---- deleting ---- */

bool stream_delete(struct stream *s, struct stream_id id) {
    struct stream_iter it;
    stream_iter_init(&it, s, id, id, false);
    if (!stream_iter_next(&it))
        return false;
    struct stream_node *node = ordset_item(&it.pos);
    struct stream_node_head head;
    stream_node_head(node->lp, &head);
    if (head.live == 1) {
        dcheck(s->length >= head.live); /* I1 */
        node_remove(s, node);           /* I1 */
    } else {
        ptrdiff_t offset = it.flags - node->lp;
        size_t before = node_edit(s, node);
        unsigned char *flags = node->lp + offset;
        unsigned char *lp = stream_node_mark_deleted(node->lp, &flags);
        node_put(s, node, stream_node_set_counts(lp, head.live - 1, head.deleted + 1), before);
    }
    s->length--;
    if (stream_id_compare(id, s->max_deleted_id) > 0)
        s->max_deleted_id = id;
    if (stream_id_compare(id, s->first_id) == 0)
        stream_update_first_id(s); /* I3 */
    return true;
}

/* ---- trimming ---- */

static bool is_trimmed_enough(const struct stream *s, const struct stream_trim *how, struct stream_id next) {
    if (how->by == STREAM_TRIM_MAXLEN)
        return s->length <= how->max_length;
    return stream_id_compare(next, how->min_id) >= 0;
}

/* Applies the KEEPREF, DELREF or ACKED policy. Returns true if the entry may be deleted. */
static bool release_refs(struct stream *s, enum stream_refs refs, struct stream_id id) {
    if (refs == STREAM_ACKED)
        return !stream_is_referenced(s, id);
    if (refs == STREAM_DELREF)
        stream_ack_all_groups(s, id);
    return true;
}

/* ID of the last entry of a node, deleted or not. */
static struct stream_id node_last_id(const struct stream_node *node) {
    struct stream_node_head head;
    struct stream_node_entry entry;
    stream_node_head(node->lp, &head);
    const unsigned char *flags = stream_node_begin(node->lp, listpack_last(node->lp));
    stream_node_entry(node->lp, &head, node->first, flags, &entry);
    return entry.id;
}

/* Marks the node's trimmed entries as deleted and returns how many. Removes the node if no live entry remains. */
static uint64_t trim_node(struct stream *s, struct stream_node *node, const struct stream_trim *how) {
    struct stream_node_head head;
    size_t before = node_edit(s, node);
    unsigned char *lp = node->lp;
    stream_node_head(lp, &head);
    size_t live = head.live;
    const unsigned char *flags = stream_node_first(lp, &head);
    while (flags != NULL && live > 0) {
        struct stream_node_entry entry;
        stream_node_entry(lp, &head, node->first, flags, &entry);
        if (is_trimmed_enough(s, how, entry.id))
            break;
        if (!entry.is_deleted && release_refs(s, how->refs, entry.id)) {
            size_t offset = (size_t)(flags - lp);
            unsigned char *pos = (unsigned char *)flags;
            lp = stream_node_mark_deleted(lp, &pos);
            flags = lp + offset; /* the flags element keeps its size */
            stream_node_entry(lp, &head, node->first, flags, &entry);
            if (how->last_deleted_out != NULL)
                *how->last_deleted_out = entry.id;
            live--;
            s->length--;
        }
        flags = stream_node_next(lp, &entry);
    }
    uint64_t deleted = head.live - live;
    node_put(s, node, stream_node_set_counts(lp, live, head.deleted + deleted), before);
    if (live == 0)
        node_remove(s, node); /* I1 */
    return deleted;
}

/* True if the whole node is within the trimmed range. */
static bool can_trim_whole_node(const struct stream *s, const struct stream_node *node, size_t live,
                                const struct stream_trim *how) {
    if (how->by == STREAM_TRIM_MAXLEN)
        return s->length >= how->max_length + live;
    return stream_id_compare(node_last_id(node), how->min_id) < 0;
}

uint64_t stream_trim(struct stream *s, const struct stream_trim *how) {
    uint64_t deleted = 0;
    struct ordset_iter pos;
    if (how->by == STREAM_TRIM_NONE)
        return 0;
    struct stream_node *node = ordset_seek_first(&s->log, &pos);
    while (node != NULL) {
        struct stream_node_head head;
        struct stream_id first = node->first;
        stream_node_head(node->lp, &head);
        if (how->by == STREAM_TRIM_MAXLEN && s->length <= how->max_length)
            break;
        if (how->limit != 0 && deleted + head.live > how->limit)
            break;
        if (how->refs == STREAM_ACKED && stream_is_unread(s, first))
            break; /* so are all later entries */
        bool is_whole = can_trim_whole_node(s, node, head.live, how);
        if (is_whole && how->refs == STREAM_KEEPREF) {
            node_remove(s, node);
            s->length -= head.live;
            deleted += head.live;
        } else if (how->refs != STREAM_KEEPREF || !how->is_approx) {
            deleted += trim_node(s, node, how);
        }
        bool may_have_kept = how->refs == STREAM_ACKED && how->by == STREAM_TRIM_MAXLEN;
        if (!is_whole && !may_have_kept)
            break;
        node = ordset_seek_ge(&s->log, &first, &pos);
        if (node != NULL && stream_id_compare(node->first, first) == 0)
            node = ordset_next(&pos);
    }
    if (deleted != 0)
        stream_update_first_id(s); /* I3 */
    return deleted;
}

void stream_drop_tombstones_after(struct stream *s, struct stream_id id) {
    struct stream_node *node = ordset_last(&s->log);
    if (node == NULL || stream_id_compare(node_last_id(node), id) <= 0)
        return;
    size_t before = node_edit(s, node);
    unsigned char *old = node->lp;
    node_put(s, node, stream_node_compact(old), before);
    listpack_free(old);
}

/* ---- reading ---- */

bool stream_has(const struct stream *s, struct stream_id id) {
    struct stream_iter it;
    stream_iter_init(&it, s, id, id, false);
    return stream_iter_next(&it);
}

struct stream_id stream_last_entry_id(const struct stream *s) {
    struct stream_iter it;
    stream_iter_init(&it, s, STREAM_ID_MIN, STREAM_ID_MAX, true);
    return stream_iter_next(&it) ? it.id : STREAM_ID_MIN;
}

bool stream_has_tombstones_from(const struct stream *s, struct stream_id from) {
    return s->length != 0 && !stream_id_is_zero(s->max_deleted_id) &&
           stream_id_compare(from, s->max_deleted_id) <= 0;
}

/* The count is known at the last ID. It is also known up to the first entry, if no entry after that was deleted.
 * Elsewhere it would take a scan, or depend on deleted entries. */
int64_t stream_count_until(const struct stream *s, struct stream_id id) {
    int64_t added = (int64_t)s->entries_added;
    if (s->entries_added == 0)
        return 0;
    int to_last = stream_id_compare(id, s->last_id);
    if (s->length == 0 && to_last <= 0)
        return added;
    if (!stream_id_is_zero(id) && stream_id_compare(id, s->max_deleted_id) < 0)
        return -1;
    if (to_last == 0)
        return added;
    if (to_last > 0)
        return -1;
    if (!stream_id_is_zero(s->max_deleted_id) && stream_id_compare(s->max_deleted_id, s->first_id) >= 0)
        return -1;
    int to_first = stream_id_compare(id, s->first_id);
    if (to_first > 0)
        return -1;
    return added - (int64_t)s->length + (to_first == 0 ? 1 : 0);
}
