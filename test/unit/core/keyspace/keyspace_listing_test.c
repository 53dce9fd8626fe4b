/* Changes a keyspace at random during several listings, and compares each with a copy taken at its start. */
#include "core/keyspace/keyspace_listing.h"

#include "core/base/mem.h"
#include "core/keyspace/expire.h"
#include "core/keyspace/keyspace_snapshot.h"
#include "core/value/str.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>

enum { KEYS = 4000, READERS = 3, ABSENT = 0, LATER_MS = 1000000 };

struct reader {
    struct keyspace_listing listing;
    int64_t unvisited[KEYS]; /* the expiry times at the start; ABSENT once visited */
};

struct model {
    struct rng rng;
    struct keyspace *ks;
    int64_t expire_ms[KEYS];
    struct reader readers[READERS];
};

static int64_t id_of(const struct entry *e) {
    int64_t id = 0;
    cr_assert(num_parse_int(entry_key(e), &id));
    return id;
}

static void on_visit(void *ctx, struct entry *e, [[maybe_unused]] uint64_t hash) {
    struct reader *reader = ctx;
    cr_assert_eq(reader->unvisited[id_of(e)], entry_expire_ms(e), "key %ld", id_of(e));
    reader->unvisited[id_of(e)] = ABSENT;
}

static void on_expired(void *ctx, struct entry *e, [[maybe_unused]] uint64_t hash) {
    ((struct model *)ctx)->expire_ms[id_of(e)] = ABSENT;
}

static void on_save([[maybe_unused]] void *ctx, [[maybe_unused]] struct keyspace *ks,
                    [[maybe_unused]] struct entry *e) {
}

static void change(struct model *m, unsigned put_percent) {
    char text[NUM_INT_TEXT_MAX];
    size_t id = rng_below(&m->rng, KEYS);
    struct bytes key = bytes_of(text, num_from_uint(text, id));
    uint64_t hash = keyspace_hash(m->ks, key);
    struct entry *e = keyspace_find(m->ks, key, hash);
    int64_t expire_ms = 1 + (int64_t)rng_below(&m->rng, (uint64_t)10 * LATER_MS);
    if (rng_below(&m->rng, 100) >= put_percent) {
        keyspace_delete(m->ks, key, hash);
        expire_ms = ABSENT;
    } else if (e != NULL && rng_below(&m->rng, 2) == 0) {
        struct keyspace_edit edit;
        keyspace_edit_begin(m->ks, e, hash, &edit);
        keyspace_edit_end(m->ks, &edit, entry_set_expire(e, expire_ms));
    } else {
        keyspace_put(m->ks, hash, entry_new_int(key, 1, expire_ms));
    }
    m->expire_ms[id] = expire_ms;
    if (rng_below(&m->rng, 1000) == 0)
        expire_step(m->ks, &(struct expire_job){.now_ms = LATER_MS, .on_expired = on_expired, .ctx = m});
}

static void reader_begin(struct model *m, struct reader *reader) {
    memcpy(reader->unvisited, m->expire_ms, sizeof m->expire_ms);
    keyspace_listing_begin(&reader->listing, m->ks, rng_below(&m->rng, KEYSPACE_POSITION_END),
                           (struct keyspace_visitor){on_visit, reader});
}

static void reader_check(const struct reader *reader) {
    size_t missed = 0;
    for (size_t id = 0; id < KEYS; id++)
        missed += reader->unvisited[id] != ABSENT;
    cr_assert_eq(missed, 0);
}

static void advance(struct model *m, unsigned put_percent) {
    for (uint64_t i = rng_below(&m->rng, 60); i > 0; i--)
        change(m, put_percent);
    struct reader *reader = &m->readers[rng_below(&m->rng, READERS)];
    if (!keyspace_listing_step(&reader->listing, rng_below(&m->rng, 300)))
        return;
    reader_check(reader);
    reader_begin(m, reader);
}

Test(keyspace_listing, shows_its_start_while_the_table_grows_shrinks_and_is_freed) {
    static const struct keyspace_snapshot snapshot = {.save = on_save};
    for (uint64_t seed = 1; seed <= 6; seed += test_stride()) {
        struct model *m = mem_zalloc(sizeof *m);
        rng_init(&m->rng, seed);
        m->ks = keyspace_new(&(struct keyspace_options){.hash_seed = seed});
        for (unsigned round = 0; round < 1100; round++) {
            if (round == 500)
                keyspace_snapshot_begin(m->ks, &snapshot);
            advance(m, round < 300 || round >= 900 ? 95 : 1);
        }
        cr_assert_gt(keyspace_count(m->ks), KEYS / 2);
        keyspace_free(m->ks);
        for (struct reader *reader = m->readers; reader < m->readers + READERS; reader++) {
            cr_assert(keyspace_listing_step(&reader->listing, 1));
            reader_check(reader);
        }
        mem_free(m);
    }
}
