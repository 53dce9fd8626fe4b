/* Pending messages against an array of them. */
#include "core/base/mem.h"
#include "core/base/rng.h"
#include "core/types/stream/stream_group.h"
#include "core/types/stream/stream_ops.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>
#include <stdio.h>

enum { IDS = 400, CONSUMERS = 5, RELEASED = CONSUMERS, ABSENT };

/* The model of a message. Its owner is a consumer index, RELEASED or ABSENT. */
struct model_message {
    int owner;
    int64_t delivery_ms;
    int64_t deliveries;
    uint64_t order; /* of its last change */
};

struct model {
    struct stream *stream;
    struct stream_group *group;
    struct model_message messages[IDS];
    bool has_consumer[CONSUMERS];
    uint64_t order;
    struct rng rng;
};

static struct stream_id id_of(size_t i) {
    return (struct stream_id){i / 7 + 1, i % 7};
}

static struct bytes name_of(int consumer) {
    static const char *const names[CONSUMERS] = {"alice", "b", "carol with a long name", "", "alic"};
    return bytes_cstr(names[consumer]);
}

static struct stream_consumer *consumer_of(struct model *t, int consumer) {
    struct stream_consumer *c = stream_find_consumer(t->group, name_of(consumer));
    cr_assert_eq(c != NULL, t->has_consumer[consumer]);
    t->has_consumer[consumer] = true;
    return c != NULL ? c : stream_add_consumer(t->stream, t->group, name_of(consumer), 1);
}

static void model_set_pending(struct model *t, size_t i) {
    int owner = (int)rng_below(&t->rng, CONSUMERS + 1);
    bool is_released = owner == RELEASED;
    struct model_message m = {owner, is_released ? STREAM_RELEASED_MS : (int64_t)rng_below(&t->rng, 20),
                              (int64_t)rng_below(&t->rng, 9), ++t->order};
    stream_set_pending(t->group, id_of(i), is_released ? NULL : consumer_of(t, owner), m.delivery_ms,
                       m.deliveries);
    t->messages[i] = m;
}

static void model_remove_consumer(struct model *t, int consumer) {
    size_t pending = 0;
    if (!t->has_consumer[consumer])
        return;
    for (size_t i = 0; i < IDS; i++) {
        if (t->messages[i].owner == consumer) {
            t->messages[i].owner = ABSENT;
            pending++;
        }
    }
    struct stream_consumer *c = stream_find_consumer(t->group, name_of(consumer));
    cr_assert_eq(stream_remove_consumer(t->stream, t->group, c), pending);
    t->has_consumer[consumer] = false;
}

static bool is_before(const struct model_message *a, const struct model_message *b) {
    return a->delivery_ms < b->delivery_ms || (a->delivery_ms == b->delivery_ms && a->order < b->order);
}

/* The time index holds every message, ordered by delivery time, then update order. */
static void check_by_time(struct model *t) {
    struct ordset_iter pos;
    const struct model_message *before = NULL;
    size_t count = 0;
    for (struct stream_delivery *due = ordset_seek_first(stream_by_time(t->group), &pos); due != NULL;
         due = ordset_next(&pos)) {
        size_t i = 0;
        while (stream_id_compare(id_of(i), due->id) != 0)
            i++;
        const struct model_message *m = &t->messages[i];
        cr_assert_eq((int64_t)due->delivery_ms, m->delivery_ms);
        cr_assert(before == NULL || is_before(before, m));
        before = m;
        count++;
    }
    cr_assert_eq(count, t->group->pel.count);
}

static void model_check(struct model *t) {
    size_t counts[ABSENT + 1] = {0};
    stream_check(t->stream);
    for (size_t i = 0; i < IDS; i++) {
        const struct model_message *m = &t->messages[i];
        const struct stream_pending *p = stream_find_pending(t->group, id_of(i));
        counts[m->owner]++;
        cr_assert_eq(p == NULL, m->owner == ABSENT);
        if (p == NULL)
            continue;
        cr_assert_eq(p->delivery_ms, m->delivery_ms);
        cr_assert_eq(p->deliveries, m->deliveries);
        cr_assert_eq(p->consumer == NULL, m->owner == RELEASED);
        if (p->consumer != NULL)
            cr_assert(bytes_equal(p->consumer->name, name_of(m->owner)));
    }
    cr_assert_eq(t->group->released_count, counts[RELEASED]);
    for (int c = 0; c < CONSUMERS; c++) {
        if (t->has_consumer[c])
            cr_assert_eq(consumer_of(t, c)->pel.count, counts[c]);
    }
}

static void run_against_model(bool is_by_time_early) {
    struct model *t = mem_zalloc(sizeof(*t));
    uint64_t seed = test_seed();
    rng_init(&t->rng, seed);
    t->stream = stream_new();
    t->group = stream_add_group(t->stream, BYTES_LIT("group"), STREAM_ID_MAX, 0);
    for (size_t i = 0; i < IDS; i++)
        t->messages[i].owner = ABSENT;
    if (is_by_time_early)
        check_by_time(t);
    for (int step = 0; step < 8000; step++) {
        size_t i = (size_t)rng_below(&t->rng, IDS);
        uint64_t what = rng_below(&t->rng, 100);
        if (what < (step / 2000 % 2 ? 30u : 60u)) {
            model_set_pending(t, i);
        } else if (what < 99) {
            cr_assert_eq(stream_ack(t->group, id_of(i)), t->messages[i].owner != ABSENT);
            t->messages[i].owner = ABSENT;
        } else {
            model_remove_consumer(t, (int)rng_below(&t->rng, CONSUMERS));
        }
        if (step % 80 == 0)
            model_check(t);
    }
    check_by_time(t);
    model_check(t);
    struct stream *copy = stream_value_ops.dup(t->stream, STREAM_ENCODING);
    stream_free(t->stream);
    t->stream = copy;
    t->group = stream_find_group(copy, BYTES_LIT("group"));
    model_check(t);
    check_by_time(t);
    model_check(t);
    stream_remove_group(copy, t->group);
    cr_assert_eq(copy->groups.count, 0);
    stream_check(copy);
    stream_free(copy);
    mem_free(t);
}

Test(stream_group, pel_matches_model) {
    run_against_model(false);
}

Test(stream_group, time_index_matches_model_when_built_first) {
    run_against_model(true);
}

Test(stream_group, entry_is_referenced_until_all_groups_ack) {
    struct stream *s = stream_new();
    struct stream_id id = {5, 0};
    cr_assert_not(stream_is_referenced(s, id));
    struct stream_group *g = stream_add_group(s, BYTES_LIT("g"), STREAM_ID_MIN, 0);
    struct stream_group *h = stream_add_group(s, BYTES_LIT("h"), id, 0);
    cr_assert(stream_is_referenced(s, id));
    g->last_id = id;
    cr_assert_not(stream_is_referenced(s, id));
    stream_set_pending(g, id, stream_add_consumer(s, g, BYTES_LIT("c"), 1), 1, 1);
    stream_set_pending(h, id, NULL, STREAM_RELEASED_MS, 1);
    stream_ack(g, id);
    cr_assert(stream_is_referenced(s, id));
    stream_ack_all_groups(s, id);
    cr_assert_not(stream_is_referenced(s, id));
    stream_check(s);
    stream_free(s);
}
