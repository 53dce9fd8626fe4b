/* stream_group.c: consumer group state.
 *
 * A pending message is in up to three ordsets: the group's PEL (the full record), its consumer's PEL (the ID only) and
 * the optional index by time. That takes about 70 bytes and no separate allocation. The PEL is the pending entries
 * list: the messages that were delivered but not yet acknowledged.
 *
 * Example: alice reads 1-0 and 2-0 with XREADGROUP, and bob reads 3-0. Then XNACK releases 2-0.
 *
 *     group's PEL    1-0 (alice)   2-0 (no consumer)   3-0 (bob)
 *     alice's PEL    1-0
 *     bob's PEL      3-0
 *     by time        2-0, 1-0, 3-0
 *
 *   I1  A consumer's PEL holds exactly the IDs that the group's PEL assigns to it.
 *   I2  If has_by_time, by_time holds exactly the pending messages, keyed by time and serial.
 *   I3  released_count counts the messages without a consumer; their delivery time is STREAM_RELEASED_MS.
 *   I4  Serials are unique within a group and increase with each update.
 *
 * Consumer PELs store IDs rather than pointers because ordset items move, so reading a consumer's history costs one
 * lookup per message. Operations are O(log pending). */
#include "core/types/stream/stream_group.h"

#include "core/base/mem.h"

static const struct ordset_type pending_type = {sizeof(struct stream_pending), sizeof(struct stream_id), NULL,
                                                NULL};
static const struct ordset_type id_type = {sizeof(struct stream_id), sizeof(struct stream_id), NULL, NULL};
static const struct ordset_type delivery_type = {sizeof(struct stream_delivery), 2 * sizeof(uint64_t), NULL,
                                                 NULL};

static_assert(offsetof(struct stream_group, name) == 0, "the name is the ordset key");
static_assert(offsetof(struct stream_consumer, name) == 0, "the name is the ordset key");

/* ---- groups ---- */

void stream_groups_init(struct stream *s) {
    ordset_init(&s->groups, &stream_named_type, &s->bytes);
    ordset_use_cow(&s->groups, &s->cow);
}

struct stream_group *stream_group_at(const void *item) {
    struct stream_group *g;
    memcpy(&g, item, sizeof(struct stream_group *));
    return g;
}

struct stream_consumer *stream_consumer_at(const void *item) {
    struct stream_consumer *c;
    memcpy(&c, item, sizeof(struct stream_consumer *));
    return c;
}

struct stream_group *stream_find_group(const struct stream *s, struct bytes name) {
    void *item = ordset_find(&s->groups, &name);
    if (item == NULL)
        return NULL;
    struct stream_group *g = stream_group_at(item);
    cow_preserve(g->cow, g);
    return g;
}

struct stream_group *stream_add_group(struct stream *s, struct bytes name, struct stream_id last_id,
                                      int64_t entries_read) {
    struct stream_group *g = mem_zalloc(sizeof(*g) + name.len);
    s->bytes += mem_usable(g);
    cow_note_new(&s->cow, g);
    if (name.len > 0)
        memcpy(g->name_text, name.ptr, name.len);
    g->name = bytes_of(g->name_text, name.len);
    g->last_id = last_id;
    g->entries_read = entries_read;
    ordset_init(&g->pel, &pending_type, &s->bytes);
    ordset_init(&g->consumers, &stream_named_type, &s->bytes);
    ordset_init(&g->by_time, &delivery_type, &s->bytes);
    g->cow = &s->cow;
    ordset_use_cow(&g->pel, g->cow);
    ordset_use_cow(&g->by_time, g->cow);
    ordset_use_cow(&g->consumers, g->cow);
    ordset_add(&s->groups, &g->name, &g);
    return g;
}

static bool clear_step(struct ordset *set, struct budget *budget) {
    while (set->count > 0 && budget_has_left(budget)) {
        (void)ordset_clear_step(set, 1);
        budget_charge(budget, BUDGET_BLOCK_WORK);
    }
    return set->count == 0;
}

/* Frees part of the group. Returns true when done. */
static bool group_free_step(struct stream *s, struct stream_group *g, struct budget *budget) {
    struct stream_consumer *c;
    while (g->consumers.count > 0) {
        c = stream_consumer_at(ordset_last(&g->consumers));
        cow_preserve(g->cow, c);
        if (!clear_step(&c->pel, budget) || !budget_has_left(budget))
            return false;
        ordset_pop_last(&g->consumers, NULL);
        s->bytes -= mem_usable(c);
        cow_free(&s->cow, c);
        budget_charge(budget, BUDGET_BLOCK_WORK);
    }
    if (!clear_step(&g->by_time, budget) || !clear_step(&g->pel, budget) || !budget_has_left(budget))
        return false;
    s->bytes -= mem_usable(g);
    cow_free(&s->cow, g);
    budget_charge(budget, BUDGET_BLOCK_WORK);
    return true;
}

void stream_remove_group(struct stream *s, struct stream_group *g) {
    bool was_present = ordset_remove(&s->groups, &g->name, NULL);
    must(was_present);
    bool is_freed = group_free_step(s, g, BUDGET_UNLIMITED);
    must(is_freed);
}

bool stream_groups_free_step(struct stream *s, struct budget *budget) {
    while (s->groups.count > 0) {
        if (!group_free_step(s, stream_group_at(ordset_last(&s->groups)), budget))
            return false;
        ordset_pop_last(&s->groups, NULL);
    }
    return true;
}

bool stream_group_deliver(const struct stream *s, struct stream_group *g, struct stream_id id) {
    if (stream_id_compare(id, g->last_id) <= 0)
        return false;
    bool may_have_skipped =
        stream_id_compare(g->last_id, s->first_id) < 0 || stream_has_tombstones_from(s, g->last_id);
    if (g->entries_read != STREAM_ENTRIES_READ_UNKNOWN && !may_have_skipped)
        g->entries_read += g->entries_read < STREAM_COUNTER_MAX;
    else if (s->entries_added != 0)
        g->entries_read = stream_count_until(s, id);
    g->last_id = id;
    return true;
}

bool stream_group_lag(const struct stream *s, const struct stream_group *g, int64_t *lag_out) {
    *lag_out = 0;
    if (s->entries_added == 0 || s->length == 0)
        return true;
    if (stream_id_compare(g->last_id, s->first_id) < 0 &&
        stream_id_compare(s->max_deleted_id, s->first_id) < 0) {
        *lag_out = (int64_t)s->length;
        return true;
    }
    int64_t read = g->entries_read;
    if (read == STREAM_ENTRIES_READ_UNKNOWN || stream_has_tombstones_from(s, g->last_id))
        read = stream_count_until(s, g->last_id);
    *lag_out = (int64_t)(s->entries_added - (uint64_t)read);
    return read != STREAM_ENTRIES_READ_UNKNOWN;
}

/* ---- consumers ---- */

struct stream_consumer *stream_find_consumer(const struct stream_group *g, struct bytes name) {
    void *item = ordset_find(&g->consumers, &name);
    struct stream_consumer *c = item == NULL ? NULL : stream_consumer_at(item);
    cow_preserve(g->cow, c);
    return c;
}

struct stream_consumer *stream_add_consumer(struct stream *s, struct stream_group *g, struct bytes name,
                                            int64_t now_ms) {
    struct stream_consumer *c = mem_zalloc(sizeof(*c) + name.len);
    s->bytes += mem_usable(c);
    cow_note_new(&s->cow, c);
    if (name.len > 0)
        memcpy(c->name_text, name.ptr, name.len);
    c->name = bytes_of(c->name_text, name.len);
    c->seen_ms = now_ms;
    c->active_ms = STREAM_NEVER_ACTIVE;
    ordset_init(&c->pel, &id_type, &s->bytes);
    ordset_use_cow(&c->pel, g->cow);
    ordset_add(&g->consumers, &c->name, &c);
    return c;
}

size_t stream_remove_consumer(struct stream *s, struct stream_group *g, struct stream_consumer *c) {
    size_t pending = c->pel.count;
    while (c->pel.count > 0) {
        struct stream_id id;
        memcpy(&id, ordset_last(&c->pel), sizeof(id));
        stream_ack(g, id);
    }
    bool was_present = ordset_remove(&g->consumers, &c->name, NULL);
    must(was_present);
    s->bytes -= mem_usable(c);
    cow_free(&s->cow, c);
    return pending;
}

/* ---- pending messages ---- */

struct stream_pending *stream_find_pending(const struct stream_group *g, struct stream_id id) {
    return ordset_find(&g->pel, &id);
}

static struct stream_delivery delivery_of(const struct stream_pending *p) {
    return (struct stream_delivery){(uint64_t)p->delivery_ms, p->serial, p->id};
}

/* Removes the message from every index except the group's PEL. */
static void detach(struct stream_group *g, const struct stream_pending *p) {
    cow_preserve(g->cow, p->consumer);
    if (p->consumer != NULL)
        ordset_remove(&p->consumer->pel, &p->id, NULL); /* I1 */
    else
        g->released_count--; /* I3 */
    if (g->has_by_time) {
        struct stream_delivery delivery = delivery_of(p);
        ordset_remove(&g->by_time, &delivery, NULL); /* I2 */
    }
}

void stream_set_pending(struct stream_group *g, struct stream_id id, struct stream_consumer *c,
                        int64_t delivery_ms, int64_t deliveries) {
    struct stream_pending now = {id, delivery_ms, deliveries, c, g->next_serial++};
    struct stream_pending *p = g->pel.count == 0 ? NULL : ordset_find(&g->pel, &id);
    bool has_id = p != NULL && p->consumer == c && c != NULL; /* c->pel already has the ID */
    dcheck(c != NULL || delivery_ms == STREAM_RELEASED_MS);   /* I3 */
    if (p != NULL)
        ordset_preserve_item(&g->pel, &id);
    if (p == NULL) {
        ordset_add(&g->pel, &now, &now);
    } else if (has_id && !g->has_by_time) {
        *p = now;
    } else {
        has_id = false;
        detach(g, p);
        *p = now;
    }
    if (c == NULL)
        g->released_count++; /* I3 */
    else if (!has_id)
        ordset_add(&c->pel, &id, &id); /* I1 */
    if (g->has_by_time) {
        struct stream_delivery delivery = delivery_of(&now);
        ordset_add(&g->by_time, &delivery, &delivery); /* I2 */
    }
}

bool stream_ack(struct stream_group *g, struct stream_id id) {
    struct stream_pending p;
    cow_preserve(g->cow, g);
    if (!ordset_remove(&g->pel, &id, &p))
        return false;
    detach(g, &p);
    return true;
}

const struct ordset *stream_by_time(struct stream_group *g) {
    struct ordset_iter pos;
    if (g->has_by_time)
        return &g->by_time;
    for (struct stream_pending *p = ordset_seek_first(&g->pel, &pos); p != NULL; p = ordset_next(&pos)) {
        struct stream_delivery delivery = delivery_of(p);
        ordset_add(&g->by_time, &delivery, &delivery); /* I2 */
    }
    g->has_by_time = true;
    return &g->by_time;
}

/* ---- entries and groups ---- */

bool stream_is_unread(const struct stream *s, struct stream_id id) {
    struct ordset_iter pos;
    for (void *item = ordset_seek_first(&s->groups, &pos); item != NULL; item = ordset_next(&pos))
        if (stream_id_compare(id, stream_group_at(item)->last_id) > 0)
            return true;
    return false;
}

bool stream_is_referenced(const struct stream *s, struct stream_id id) {
    struct ordset_iter pos;
    for (void *item = ordset_seek_first(&s->groups, &pos); item != NULL; item = ordset_next(&pos)) {
        const struct stream_group *g = stream_group_at(item);
        if (stream_id_compare(id, g->last_id) > 0 || stream_find_pending(g, id) != NULL)
            return true;
    }
    return false;
}

bool stream_ack_all_groups(struct stream *s, struct stream_id id) {
    bool was_pending = false;
    struct ordset_iter pos;
    for (void *item = ordset_seek_first(&s->groups, &pos); item != NULL; item = ordset_next(&pos))
        was_pending |= stream_ack(stream_group_at(item), id);
    return was_pending;
}

/* ---- lifecycle ---- */

static void group_dup(const struct stream_group *from, struct stream *s) {
    struct stream_group *to = stream_add_group(s, from->name, from->last_id, from->entries_read);
    struct ordset_iter pos;
    for (void *item = ordset_seek_first(&from->consumers, &pos); item != NULL; item = ordset_next(&pos)) {
        const struct stream_consumer *c = stream_consumer_at(item);
        stream_add_consumer(s, to, c->name, c->seen_ms)->active_ms = c->active_ms;
    }
    const struct stream_consumer *last = NULL; /* adjacent messages usually share a consumer */
    struct stream_consumer *copy = NULL;
    for (struct stream_pending *p = ordset_seek_first(&from->pel, &pos); p != NULL; p = ordset_next(&pos)) {
        if (p->consumer != last && p->consumer != NULL)
            copy = stream_find_consumer(to, p->consumer->name);
        if (p->consumer != NULL)
            last = p->consumer;
        to->next_serial = p->serial; /* I4: preserve the serial */
        stream_set_pending(to, p->id, p->consumer == NULL ? NULL : copy, p->delivery_ms, p->deliveries);
    }
    to->next_serial = from->next_serial;
}

void stream_groups_dup(const struct stream *from, struct stream *to) {
    struct ordset_iter pos;
    for (void *item = ordset_seek_first(&from->groups, &pos); item != NULL; item = ordset_next(&pos))
        group_dup(stream_group_at(item), to);
}

static size_t group_check(const struct stream_group *g) {
    struct ordset_iter pos;
    size_t bytes =
        mem_usable(g) + ordset_check(&g->pel) + ordset_check(&g->consumers) + ordset_check(&g->by_time);
    size_t owned = 0;
    size_t released = 0;
    for (void *item = ordset_seek_first(&g->consumers, &pos); item != NULL; item = ordset_next(&pos)) {
        const struct stream_consumer *c = stream_consumer_at(item);
        bytes += mem_usable(c) + ordset_check(&c->pel);
        owned += c->pel.count;
    }
    for (struct stream_pending *p = ordset_seek_first(&g->pel, &pos); p != NULL; p = ordset_next(&pos)) {
        struct stream_delivery delivery = delivery_of(p);
        released += p->consumer == NULL ? 1 : 0;
        must(p->consumer == NULL || ordset_find(&p->consumer->pel, &p->id) != NULL); /* I1 */
        must(p->consumer != NULL || p->delivery_ms == STREAM_RELEASED_MS);           /* I3 */
        must(p->serial < g->next_serial);                                            /* I4 */
        must(!g->has_by_time || ordset_find(&g->by_time, &delivery) != NULL);        /* I2 */
    }
    must(owned + released == g->pel.count); /* I1 */
    must(released == g->released_count);    /* I3 */
    must(g->by_time.count == (g->has_by_time ? g->pel.count : 0));
    return bytes;
}

size_t stream_groups_check(const struct stream *s) {
    struct ordset_iter pos;
    size_t bytes = ordset_check(&s->groups);
    for (void *item = ordset_seek_first(&s->groups, &pos); item != NULL; item = ordset_next(&pos))
        bytes += group_check(stream_group_at(item));
    return bytes;
}
