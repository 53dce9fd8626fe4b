/* stream_node.c: the stream node format.
 *
 * Entries usually have the same fields and similar IDs. A node starts with a master entry that holds the first entry's
 * field names, and entries are encoded relative to it. The format is Redis's, so serialising is a copy:
 *
 *   master   live  deleted  field-count  field ...  0
 *   entry    flags  ms-delta  seq-delta  [pair-count]  body ...  count
 *
 *   live, deleted   number of entries of each kind
 *   flags           1: deleted, 2: same fields as the master. With 2 there is no pair-count and the body has
 *                   only values; otherwise it alternates field and value.
 *   deltas          relative to the node's first ID, modulo 2^64
 *   count           number of preceding elements in this entry, for backward iteration, which ends at the
 *                   master entry's 0
 *
 *   I1  live and deleted match the entries' flags.
 *   I2  IDs are strictly ascending, and the first entry's deltas are 0.
 *   I3  Each entry's count is correct.
 *
 * Example: the entries 1000-1 (temp 20), 1000-2 (temp 21, deleted) and 1005-0 (temp 19) are stored as
 *
 *     2 1 1 "temp" 0 | 2 0 0 20 4 | 3 0 1 21 4 | 2 5 -1 19 4
 *
 * An append is O(entry size); other operations scan the node. The caller limits the node size. */
#include "core/types/stream/stream_node.h"

#include "core/types/stream/stream.h"

enum {
    FLAG_DELETED = 1,
    FLAG_SHARED = 2,
    ENTRY_FIXED = 3, /* flags and the two deltas */
};

/* Reads an element that must be an integer. */
static int64_t get_int(const unsigned char *at) {
    int64_t value = 0;
    bool is_int = listpack_get_int(at, &value);
    must(is_int);
    return value;
}

static const unsigned char *skip(const unsigned char *lp, const unsigned char *at, size_t count) {
    for (size_t i = 0; i < count; i++)
        at = listpack_next(lp, at);
    return at;
}

/* ---- reading ---- */

void stream_node_head(const unsigned char *lp, struct stream_node_head *head) {
    const unsigned char *at = listpack_first(lp);
    head->live = (size_t)get_int(at);
    at = listpack_next(lp, at);
    head->deleted = (size_t)get_int(at);
    at = listpack_next(lp, at);
    head->field_count = (size_t)get_int(at);
    head->fields = listpack_next(lp, at);
}

const unsigned char *stream_node_first(const unsigned char *lp, const struct stream_node_head *head) {
    return skip(lp, head->fields, head->field_count + 1);
}

void stream_node_entry(const unsigned char *lp, const struct stream_node_head *head, struct stream_id first,
                       const unsigned char *flags, struct stream_node_entry *e) {
    int64_t bits = get_int(flags);
    const unsigned char *at = listpack_next(lp, flags);
    e->flags = flags;
    e->is_deleted = (bits & FLAG_DELETED) != 0;
    e->is_shared = (bits & FLAG_SHARED) != 0;
    e->id.ms = first.ms + (uint64_t)get_int(at);
    at = listpack_next(lp, at);
    e->id.seq = first.seq + (uint64_t)get_int(at);
    at = listpack_next(lp, at);
    if (e->is_shared) {
        e->pair_count = e->body_count = head->field_count;
    } else {
        e->pair_count = (size_t)get_int(at);
        e->body_count = 2 * e->pair_count;
        at = listpack_next(lp, at);
    }
    e->body = at;
}

const unsigned char *stream_node_next(const unsigned char *lp, const struct stream_node_entry *e) {
    return skip(lp, e->body, e->body_count + 1);
}

const unsigned char *stream_node_begin(const unsigned char *lp, const unsigned char *count) {
    int64_t back = get_int(count);
    if (back == 0)
        return NULL;
    for (; back > 0; back--)
        count = listpack_prev(lp, count);
    return count;
}

/* ---- writing ---- */

unsigned char *stream_node_new(const struct bytes *pairs, size_t pair_count) {
    size_t bytes = LISTPACK_EMPTY_BYTES + 32;
    for (size_t i = 0; i < pair_count; i++)
        bytes += pairs[2 * i].len + pairs[2 * i + 1].len + 4;
    unsigned char *lp = listpack_new(bytes);
    lp = listpack_append_int(lp, 0);
    lp = listpack_append_int(lp, 0);
    lp = listpack_append_int(lp, (int64_t)pair_count);
    for (size_t i = 0; i < pair_count; i++)
        lp = listpack_append(lp, pairs[2 * i]);
    return listpack_append_int(lp, 0);
}

/* True if the fields are those of the master entry. */
static bool is_shared(const unsigned char *lp, const struct stream_node_head *head, const struct bytes *pairs,
                      size_t pair_count) {
    const unsigned char *field = head->fields;
    if (head->field_count != pair_count)
        return false;
    for (size_t i = 0; i < pair_count; i++) {
        if (!listpack_equals(field, pairs[2 * i]))
            return false;
        field = listpack_next(lp, field);
    }
    return true;
}

unsigned char *stream_node_append(unsigned char *lp, struct stream_id first, struct stream_id id,
                                  const struct bytes *pairs, size_t pair_count) {
    struct stream_node_head head;
    stream_node_head(lp, &head);
    bool shared = is_shared(lp, &head, pairs, pair_count);
    lp = listpack_append_int(lp, shared ? FLAG_SHARED : 0);
    lp = listpack_append_int(lp, (int64_t)(id.ms - first.ms));
    lp = listpack_append_int(lp, (int64_t)(id.seq - first.seq));
    if (!shared)
        lp = listpack_append_int(lp, (int64_t)pair_count);
    for (size_t i = 0; i < pair_count; i++) {
        if (!shared)
            lp = listpack_append(lp, pairs[2 * i]);
        lp = listpack_append(lp, pairs[2 * i + 1]);
    }
    lp =
        listpack_append_int(lp, (int64_t)(ENTRY_FIXED + pair_count + (shared ? 0 : pair_count + 1))); /* I3 */
    unsigned char *live = listpack_first(lp);
    return listpack_replace_int(lp, &live, (int64_t)head.live + 1); /* I1 */
}

unsigned char *stream_node_mark_deleted(unsigned char *lp, unsigned char **flags) {
    return listpack_replace_int(lp, flags, get_int(*flags) | FLAG_DELETED);
}

unsigned char *stream_node_set_counts(unsigned char *lp, size_t live, size_t deleted) {
    unsigned char *at = listpack_first(lp);
    lp = listpack_replace_int(lp, &at, (int64_t)live);
    at = listpack_next(lp, at);
    return listpack_replace_int(lp, &at, (int64_t)deleted);
}

/* Appends the elements from `at` up to `end`, which may be NULL. */
static unsigned char *copy_elements(unsigned char *to, const unsigned char *lp, const unsigned char *at,
                                    const unsigned char *end) {
    char scratch[NUM_INT_TEXT_MAX];
    for (; at != end; at = listpack_next(lp, at))
        to = listpack_append(to, listpack_get(at, scratch));
    return to;
}

unsigned char *stream_node_compact(const unsigned char *lp) {
    struct stream_node_head head;
    struct stream_node_entry entry;
    size_t deleted = 0;
    stream_node_head(lp, &head);
    const unsigned char *first = stream_node_first(lp, &head);
    unsigned char *copy = copy_elements(listpack_new(listpack_bytes(lp)), lp, listpack_first(lp), first);
    for (const unsigned char *at = first, *next; at != NULL; at = next) {
        stream_node_entry(lp, &head, STREAM_ID_MIN, at, &entry);
        next = stream_node_next(lp, &entry);
        if (entry.is_deleted && at != first)
            continue;
        copy = copy_elements(copy, lp, at, next);
        deleted += entry.is_deleted;
    }
    return stream_node_set_counts(copy, head.live, deleted);
}

/* ---- validation and debugging ---- */

/* A cursor over an untrusted node. The take_* functions fail at the end or on an unexpected element. */
struct validator {
    const unsigned char *lp;
    const unsigned char *at;
    size_t elements; /* total element count; bounds every count field */
};

static bool take_int(struct validator *s, int64_t *value_out) {
    if (s->at == NULL || !listpack_get_int(s->at, value_out))
        return false;
    s->at = listpack_next(s->lp, s->at);
    return true;
}

static bool take_count(struct validator *s, size_t *count_out) {
    int64_t value;
    if (!take_int(s, &value) || value < 0 || (uint64_t)value > s->elements)
        return false;
    *count_out = (size_t)value;
    return true;
}

static bool take_any(struct validator *s, size_t count) {
    for (size_t i = 0; i < count; i++) {
        if (s->at == NULL)
            return false;
        s->at = listpack_next(s->lp, s->at);
    }
    return true;
}

static bool take_entry(struct validator *s, size_t field_count, struct stream_id first,
                       struct stream_id *id_out, bool *is_deleted_out) {
    int64_t flags;
    int64_t ms;
    int64_t seq;
    size_t pairs = field_count;
    size_t count;
    if (!take_int(s, &flags) || !take_int(s, &ms) || !take_int(s, &seq))
        return false;
    *id_out = (struct stream_id){first.ms + (uint64_t)ms, first.seq + (uint64_t)seq};
    *is_deleted_out = (flags & FLAG_DELETED) != 0;
    bool shared = (flags & FLAG_SHARED) != 0;
    if (!shared && !take_count(s, &pairs))
        return false;
    return take_any(s, shared ? pairs : 2 * pairs) && take_count(s, &count) &&
           count == ENTRY_FIXED + pairs + (shared ? 0 : pairs + 1); /* I3 */
}

bool stream_node_is_valid(const unsigned char *lp, struct stream_id first,
                          struct stream_node_summary *summary) {
    size_t live;
    size_t deleted;
    size_t field_count;
    int64_t zero;
    *summary = (struct stream_node_summary){.last_live = first, .last = first, .is_ordered = true};
    struct validator s = {lp, listpack_first(lp), listpack_count(lp)};
    if (!take_count(&s, &live) || !take_count(&s, &deleted) || !take_count(&s, &field_count) ||
        !take_any(&s, field_count) || !take_int(&s, &zero) || zero != 0 || live + deleted == 0)
        return false;
    size_t seen_deleted = 0;
    for (size_t i = 0; i < live + deleted; i++) {
        struct stream_id id;
        bool is_deleted;
        if (!take_entry(&s, field_count, first, &id, &is_deleted))
            return false;
        int order = stream_id_compare(id, summary->last_live);
        if (i == 0 ? order != 0 : order <= 0) /* I2 */
            return false;
        summary->is_ordered &= i == 0 || stream_id_compare(id, summary->last) > 0;
        summary->last = id;
        summary->last_live = is_deleted ? summary->last_live : id;
        seen_deleted += is_deleted ? 1 : 0;
    }
    summary->live = live;
    return s.at == NULL && seen_deleted == deleted; /* I1 */
}
