/* stream_defrag.c: active defragmentation of a stream, its groups, consumers and producers.
 *
 * The work is done in steps, and the cursor records where to continue. It has one position for each kind of ordset
 * (enum position). An item that contains further sets, such as a group, is finished when those are. It then resets
 * their positions for the next item.
 *
 * Every set points to the stream's byte counter, and every pending message to its consumer, so moving these means
 * updating many pointers. A stream or consumer with more than REFERENCES_MAX such references stays in place: its block
 * is then a negligible part of the value. */
#include "core/types/stream/stream_ops.h"

#include "core/base/mem.h"
#include "core/types/stream/stream_group.h"
#include "core/types/stream/stream_idmp.h"

enum { REFERENCES_MAX = 256 };

enum position {
    AT_LOG,
    AT_GROUPS,
    AT_PEL,
    AT_BY_TIME,
    AT_CONSUMERS,
    AT_CONSUMER_PEL,
    AT_PRODUCERS,
    AT_IIDS,
    AT_COUNT
};

static_assert((int)AT_COUNT <= (int)VALUE_CURSOR_POSITIONS, "each set has a position");

struct walk {
    struct stream *stream;
    struct stream_group *group;
    uint64_t *at;
    struct mem_defrag *defrag;
};

static bool walk_set(struct walk *w, struct ordset *set, enum position position,
                     bool (*visit)(void *, void *)) {
    return ordset_defrag(set, &w->at[position], w->defrag, visit, w);
}

/* Moves the object that an item points to. It starts with a view of its name, which is stored at `name_offset`. */
static void *move_named(struct walk *w, void *item, size_t name_offset) {
    struct bytes *name;
    memcpy(&name, item, sizeof(struct bytes *));
    name = mem_defrag(w->defrag, name);
    name->ptr = (const char *)name + name_offset;
    memcpy(item, &name, sizeof(struct bytes *));
    return name;
}

/* Points the neighbours of a list node that has moved to its new address. The list must have another node or a head. */
static void relink(struct link *link) {
    link->prev->next = link->next->prev = link;
}

static bool visit_node(void *ctx, void *item) {
    const struct walk *w = ctx;
    struct stream_node *node = item;
    node->lp = mem_defrag(w->defrag, node->lp);
    return true;
}

static bool visit_consumer(void *ctx, void *item) {
    struct walk *w = ctx;
    struct stream_consumer *c = stream_consumer_at(item);
    if (!walk_set(w, &c->pel, AT_CONSUMER_PEL, NULL))
        return false;
    w->at[AT_CONSUMER_PEL] = 0;
    if (c->pel.count > REFERENCES_MAX ||
        move_named(w, item, offsetof(struct stream_consumer, name_text)) == c)
        return true;
    c = stream_consumer_at(item);
    struct ordset_iter iter;
    for (const void *id = ordset_seek_first(&c->pel, &iter); id; id = ordset_next(&iter))
        ((struct stream_pending *)ordset_find(&w->group->pel, id))->consumer = c;
    budget_charge(w->defrag->budget, (int64_t)c->pel.count * BUDGET_BLOCK_WORK);
    return true;
}

static bool visit_group(void *ctx, void *item) {
    struct walk *w = ctx;
    struct stream_group *g = w->group = stream_group_at(item);
    if (!walk_set(w, &g->pel, AT_PEL, NULL) || !walk_set(w, &g->by_time, AT_BY_TIME, NULL) ||
        !walk_set(w, &g->consumers, AT_CONSUMERS, visit_consumer))
        return false;
    w->at[AT_PEL] = w->at[AT_BY_TIME] = w->at[AT_CONSUMERS] = 0;
    move_named(w, item, offsetof(struct stream_group, name_text));
    return true;
}

static bool visit_iid(void *ctx, void *item) {
    struct stream_iid *iid = move_named(ctx, item, offsetof(struct stream_iid, name_text));
    relink(&iid->link);
    return true;
}

static bool visit_producer(void *ctx, void *item) {
    struct walk *w = ctx;
    struct stream_producer *p = stream_producer_at(item);
    if (!walk_set(w, &p->iids, AT_IIDS, visit_iid))
        return false;
    w->at[AT_IIDS] = 0;
    bool is_swept = w->stream->idmp->swept == p;
    p = move_named(w, item, offsetof(struct stream_producer, name_text));
    relink(&p->oldest); /* a producer has at least one iid */
    if (is_swept)
        w->stream->idmp->swept = p;
    return true;
}

/* True if the stream has few enough groups, consumers and producers for rebind_sets to update them all. */
static bool has_few_sets(const struct stream *s) {
    size_t count = s->idmp ? s->idmp->producers.count : 0;
    struct ordset_iter iter;
    for (void *item = ordset_seek_first(&s->groups, &iter); item && count <= REFERENCES_MAX;
         item = ordset_next(&iter))
        count += 1 + stream_group_at(item)->consumers.count;
    return count <= REFERENCES_MAX;
}

/* Points all sets to the stream's byte counter and copy-on-write slot. */
static void rebind_sets(struct stream *s) {
    struct ordset_iter iter;
    struct ordset_iter inner;
    s->log.bytes = s->groups.bytes = &s->bytes;
    s->log.cow = s->groups.cow = &s->cow;
    for (void *item = ordset_seek_first(&s->groups, &iter); item; item = ordset_next(&iter)) {
        struct stream_group *g = stream_group_at(item);
        g->pel.bytes = g->by_time.bytes = g->consumers.bytes = &s->bytes;
        g->cow = g->pel.cow = g->by_time.cow = g->consumers.cow = &s->cow;
        for (void *c = ordset_seek_first(&g->consumers, &inner); c; c = ordset_next(&inner)) {
            stream_consumer_at(c)->pel.bytes = &s->bytes;
            stream_consumer_at(c)->pel.cow = &s->cow;
        }
    }
    if (!s->idmp)
        return;
    s->idmp->producers.bytes = &s->bytes;
    s->idmp->producers.cow = &s->cow;
    for (void *item = ordset_seek_first(&s->idmp->producers, &iter); item; item = ordset_next(&iter)) {
        stream_producer_at(item)->iids.bytes = &s->bytes;
        stream_producer_at(item)->iids.cow = &s->cow;
    }
}

bool stream_defrag(void **object, uint8_t encoding, struct value_cursor *cursor, struct mem_defrag *defrag) {
    struct stream *s = *object;
    struct walk w = {.stream = s, .at = cursor->at, .defrag = defrag};
    (void)encoding;
    if (!walk_set(&w, &s->log, AT_LOG, visit_node) || !walk_set(&w, &s->groups, AT_GROUPS, visit_group) ||
        (s->idmp && !walk_set(&w, &s->idmp->producers, AT_PRODUCERS, visit_producer)))
        return false;
    s->idmp = mem_defrag(defrag, s->idmp);
    if (has_few_sets(s))
        *object = mem_defrag(defrag, s);
    if (*object != s)
        rebind_sets(*object);
    return true;
}
