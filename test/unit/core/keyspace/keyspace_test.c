/* The keyspace against a reference model: an array with one record per possible key. */
#include "core/base/heap.h"
#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/keyspace/expire.h"
#include "core/keyspace/keyspace.h"
#include "core/keyspace/keyspace_defrag.h"
#include "core/keyspace/keyspace_internal.h"
#include "core/keyspace/keyspace_slots.h"
#include "core/value/str.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { SCANS = 4, KEY_TEXT_MAX = 4 + NUM_INT_TEXT_MAX };

struct ref_key {
    bool present;
    int64_t value;
    int64_t expire_ms;
    bool must_visit[SCANS]; /* present since before the scan began */
    uint8_t visited[SCANS];
};

struct model {
    struct keyspace *ks;
    struct rng rng;
    struct ref_key *ref;
    size_t universe;
    size_t count;
    size_t expiring;
    int64_t now_ms;
    bool walking[SCANS];
    uint64_t position[SCANS];
};

static struct bytes key_of(char text[KEY_TEXT_MAX], size_t id) {
    memcpy(text, "key:", 4);
    return bytes_of(text, 4 + num_from_uint(text + 4, id));
}

static size_t id_of(const struct entry *e) {
    char text[KEY_TEXT_MAX] = {0};
    struct bytes key = entry_key(e);
    memcpy(text, key.ptr, key.len);
    return (size_t)strtoull(text + 4, NULL, 10);
}

static struct entry *entry_for(struct bytes key, int64_t value, int64_t expire_ms) {
    char text[80];
    if (value % 3 == 0)
        return entry_new_int(key, value, expire_ms);
    int len = snprintf(text, sizeof(text), "value %" PRId64 "%s", value,
                       value % 3 == 1 ? "" : " with a longer tail of text");
    return entry_new_str(key, bytes_of(text, (size_t)len), expire_ms);
}

static int64_t value_of(const struct entry *e) {
    char scratch[NUM_INT_TEXT_MAX];
    char text[80] = {0};
    struct bytes view = str_view(e, scratch);
    memcpy(text, view.ptr, view.len < 79 ? view.len : 79);
    return strtoll(text[0] == 'v' ? text + 6 : text, NULL, 10);
}

static void ref_set(struct model *m, size_t id, int64_t value, int64_t expire_ms) {
    struct ref_key *t = &m->ref[id];
    m->count += !t->present;
    if (t->present)
        m->expiring -= t->expire_ms != ENTRY_NO_EXPIRE;
    m->expiring += expire_ms != ENTRY_NO_EXPIRE;
    t->present = true;
    t->value = value;
    t->expire_ms = expire_ms;
}

static void ref_remove(struct model *m, size_t id) {
    struct ref_key *t = &m->ref[id];
    m->count--;
    m->expiring -= t->expire_ms != ENTRY_NO_EXPIRE;
    t->present = false;
    for (size_t w = 0; w < SCANS; w++)
        t->must_visit[w] = false;
}

static void step_put(struct model *m, size_t id) {
    char text[KEY_TEXT_MAX];
    struct bytes key = key_of(text, id);
    int64_t value = (int64_t)rng_below(&m->rng, 1000000);
    int64_t expire_ms =
        rng_below(&m->rng, 3) ? ENTRY_NO_EXPIRE : m->now_ms + (int64_t)rng_below(&m->rng, 5000);
    bool replaced = keyspace_put(m->ks, keyspace_hash(m->ks, key), entry_for(key, value, expire_ms));
    cr_assert_eq(replaced, m->ref[id].present);
    ref_set(m, id, value, expire_ms);
}

static void step_remove(struct model *m, size_t id) {
    char text[KEY_TEXT_MAX];
    struct bytes key = key_of(text, id);
    uint64_t hash = keyspace_hash(m->ks, key);
    if (rng_below(&m->rng, 2)) {
        cr_assert_eq(keyspace_delete(m->ks, key, hash), m->ref[id].present);
    } else {
        struct entry *e = keyspace_take(m->ks, key, hash);
        cr_assert_eq(e != NULL, m->ref[id].present);
        if (e)
            cr_assert_eq(value_of(e), m->ref[id].value);
        entry_free(e);
    }
    if (m->ref[id].present)
        ref_remove(m, id);
}

static void step_edit(struct model *m, size_t id) {
    char text[KEY_TEXT_MAX];
    struct bytes key = key_of(text, id);
    uint64_t hash = keyspace_hash(m->ks, key);
    struct entry *e = keyspace_find(m->ks, key, hash);
    cr_assert_eq(e != NULL, m->ref[id].present);
    if (!e)
        return;
    struct keyspace_edit edit;
    keyspace_edit_begin(m->ks, e, hash, &edit);
    int64_t value = m->ref[id].value;
    int64_t expire_ms = m->ref[id].expire_ms;
    if (rng_below(&m->rng, 2)) {
        value = (int64_t)rng_below(&m->rng, 1000000);
        e = str_set_int(e, value);
    } else {
        expire_ms = rng_below(&m->rng, 2) ? ENTRY_NO_EXPIRE : m->now_ms + (int64_t)rng_below(&m->rng, 5000);
        e = entry_set_expire(e, expire_ms);
    }
    keyspace_edit_end(m->ks, &edit, e);
    ref_set(m, id, value, expire_ms);
}

static void step_find(struct model *m, size_t id) {
    char text[KEY_TEXT_MAX];
    struct bytes key = key_of(text, id);
    uint64_t hash = keyspace_hash(m->ks, key);
    struct entry *e = keyspace_find_next(m->ks, key, hash);
    cr_assert_eq(e != NULL, m->ref[id].present);
    if (!e)
        return;
    cr_assert_eq(value_of(e), m->ref[id].value);
    cr_assert_eq(entry_expire_ms(e), m->ref[id].expire_ms);
}

static void model_expired(void *ctx, struct entry *e, uint64_t hash) {
    struct model *m = ctx;
    size_t id = id_of(e);
    cr_assert_eq(hash, keyspace_hash(m->ks, entry_key(e)));
    cr_assert(m->ref[id].present);
    cr_assert_eq(entry_expire_ms(e), m->ref[id].expire_ms);
    cr_assert_leq(m->ref[id].expire_ms, m->now_ms);
    ref_remove(m, id);
}

static void step_expire(struct model *m) {
    m->now_ms += (int64_t)rng_below(&m->rng, 400);
    struct expire_job job = {
        .now_ms = m->now_ms,
        .on_expired = model_expired,
        .budget = BUDGET_FIXED(rng_below(&m->rng, 2) ? (int64_t)rng_below(&m->rng, 40) * BUDGET_ALLOWANCE + 1
                                                     : INT64_MAX),
        .ctx = m};
    size_t before = m->count;
    size_t removed = expire_step(m->ks, &job);
    cr_assert_eq(before - m->count, removed);

    int64_t earliest_ms = INT64_MAX;
    for (size_t id = 0; id < m->universe; id++)
        if (m->ref[id].present && m->ref[id].expire_ms != ENTRY_NO_EXPIRE &&
            m->ref[id].expire_ms < earliest_ms)
            earliest_ms = m->ref[id].expire_ms;
    if (!budget_has_ended(job.budget))
        cr_assert_gt(earliest_ms, m->now_ms - EXPIRE_LATENESS_MS);
    if (m->expiring > 0)
        cr_assert_leq(expire_next_ms(m->ks), earliest_ms + EXPIRE_LATENESS_MS);
    else
        cr_assert_eq(expire_next_ms(m->ks), INT64_MAX);
}

struct model_walk {
    struct model *m;
    size_t w;
    uint64_t from;
    uint64_t last;
};

static void walk_seen(void *ctx, struct entry *e, uint64_t hash) {
    struct model_walk *scan = ctx;
    struct ref_key *t = &scan->m->ref[id_of(e)];
    cr_assert(t->present);
    cr_assert_eq(hash, keyspace_hash(scan->m->ks, entry_key(e)));
    cr_assert_geq(keyspace_position(hash), scan->from);
    if (keyspace_position(hash) > scan->last)
        scan->last = keyspace_position(hash);
    t->visited[scan->w]++;
}

/* Advances one of several scans that run while the table changes. */
static void step_scan(struct model *m, size_t w) {
    if (!m->walking[w]) {
        for (size_t id = 0; id < m->universe; id++) {
            m->ref[id].must_visit[w] = m->ref[id].present;
            m->ref[id].visited[w] = 0;
        }
        m->walking[w] = true;
        m->position[w] = 0;
    }
    struct model_walk scan = {m, w, m->position[w], 0};
    uint64_t next = keyspace_scan(m->ks, m->position[w], 1 + rng_below(&m->rng, 200),
                                  (struct keyspace_visitor){walk_seen, &scan});
    cr_assert_gt(next, m->position[w]);
    cr_assert_lt(scan.last, next);
    m->position[w] = next;
    if (next != KEYSPACE_POSITION_END)
        return;
    m->walking[w] = false;
    for (size_t id = 0; id < m->universe; id++) {
        if (m->ref[id].must_visit[w])
            cr_assert_eq(m->ref[id].visited[w], 1, "key %zu visited %u times", id, m->ref[id].visited[w]);
        cr_assert_leq(m->ref[id].visited[w], 1);
    }
}

static void count_bytes(void *ctx, struct entry *e, uint64_t hash) {
    (void)hash;
    *(size_t *)ctx += entry_bytes(e);
}

static void model_check(const struct model *m) {
    keyspace_check(m->ks);
    cr_assert_eq(keyspace_count(m->ks), m->count);
    cr_assert_eq(keyspace_expiring_count(m->ks), m->expiring);
    size_t bytes = 0;
    keyspace_scan(m->ks, 0, SIZE_MAX, (struct keyspace_visitor){count_bytes, &bytes});
    cr_assert_eq(keyspace_bytes(m->ks), bytes);
}

/* Runs phases in which the table grows, churns and shrinks. */
static void run_model(uint64_t (*hash)(struct bytes, uint64_t), size_t universe, size_t steps,
                      uint64_t seed) {
    struct model m = {.universe = universe, .now_ms = 1000000};
    rng_init(&m.rng, seed);
    m.ks = keyspace_new(&(struct keyspace_options){.hash_seed = seed, .hash = hash});
    m.ref = mem_zalloc(universe * sizeof(*m.ref));
    static const unsigned put_share[] = {80, 40, 10, 60, 0};
    size_t phase_steps = steps / COUNT_OF(put_share);
    for (size_t step = 0; step < steps; step++) {
        size_t id = rng_below(&m.rng, universe);
        size_t phase =
            step / phase_steps < COUNT_OF(put_share) ? step / phase_steps : COUNT_OF(put_share) - 1;
        uint64_t roll = rng_below(&m.rng, 100);
        if (roll < put_share[phase])
            step_put(&m, id);
        else if (roll < 85)
            step_remove(&m, id);
        else if (roll < 95)
            step_edit(&m, id);
        step_find(&m, rng_below(&m.rng, universe));
        if (rng_below(&m.rng, 50) == 0)
            step_scan(&m, rng_below(&m.rng, SCANS));
        if (rng_below(&m.rng, 500) == 0)
            step_expire(&m);
        if (step % 16 == 0 || m.count < 3) /* with a bad hash function, a draw takes many attempts */
            cr_assert_eq(keyspace_random(m.ks, &m.rng) != NULL, m.count > 0);
        if (step % (steps / 40) == 0)
            model_check(&m);
    }
    model_check(&m);
    while (!keyspace_clear_step(m.ks, BUDGET_FIXED(37 * BUDGET_BLOCK_WORK)))
        keyspace_check(m.ks);
    cr_assert_eq(keyspace_count(m.ks), 0);
    cr_assert_eq(keyspace_bytes(m.ks), 0);
    keyspace_free(m.ks);
    mem_free(m.ref);
}

Test(keyspace, matches_model_with_good_hash) {
    uint64_t seed = test_seed();
    run_model(NULL, 10, test_rounds(20000), seed);
    run_model(NULL, 300, test_rounds(30000), seed);
    run_model(NULL, 20000, test_rounds(200000), seed);
}

static uint64_t all_equal(struct bytes key, uint64_t seed) {
    (void)key;
    return seed;
}

static uint64_t few_values(struct bytes key, uint64_t seed) {
    return (uint64_t)(key.ptr[key.len - 1] & 3) << 62 | (seed & 0xffff);
}

static uint64_t lower_bits_only(struct bytes key, uint64_t seed) {
    uint64_t sum = seed & 0xff;
    for (size_t i = 0; i < key.len; i++)
        sum = sum * 31 + (unsigned char)key.ptr[i];
    return sum & 0xffffffff;
}

static uint64_t tags_equal(struct bytes key, uint64_t seed) {
    uint64_t hash = 0xcbf29ce484222325u ^ seed;
    for (size_t i = 0; i < key.len; i++)
        hash = (hash ^ (unsigned char)key.ptr[i]) * 0x100000001b3u;
    return hash >> 60 << 60 | 0x0123456789abcdu;
}

Test(keyspace, matches_model_with_bad_hashes) {
    uint64_t seed = test_seed();
    run_model(all_equal, 800, test_rounds(8000), seed);
    run_model(few_values, 2000, test_rounds(10000), seed);
    run_model(lower_bits_only, 3000, test_rounds(20000), seed);
    run_model(tags_equal, 4000, test_rounds(20000), seed);
}

Test(keyspace, is_small_when_empty) {
    struct keyspace *ks = keyspace_new(&(struct keyspace_options){.hash_seed = 1});
    cr_assert_lt(keyspace_table_bytes(ks), 2000);
    cr_assert_null(keyspace_find(ks, BYTES_LIT("a"), keyspace_hash(ks, BYTES_LIT("a"))));
    cr_assert_not(keyspace_delete(ks, BYTES_LIT("a"), keyspace_hash(ks, BYTES_LIT("a"))));
    cr_assert_null(keyspace_random(ks, &(struct rng){{1, 2, 3, 4}}));
    cr_assert(keyspace_clear_step(ks, BUDGET_FIXED(BUDGET_BLOCK_WORK)));
    keyspace_free(ks);
}

static void put_number(struct keyspace *ks, size_t id, int64_t expire_ms) {
    char text[KEY_TEXT_MAX];
    struct bytes key = key_of(text, id);
    keyspace_put(ks, keyspace_hash(ks, key), entry_new_int(key, (int64_t)id, expire_ms));
}

#if defined(__SANITIZE_ADDRESS__)
enum { SOAK_KEYS = 300000 };
#else
enum { SOAK_KEYS = 1500000 };
#endif

Test(keyspace, grows_to_millions_and_shrinks_back) {
    struct keyspace *ks = keyspace_new(&(struct keyspace_options){.hash_seed = 99});
    for (size_t id = 0; id < SOAK_KEYS; id++)
        put_number(ks, id, ENTRY_NO_EXPIRE);
    keyspace_check(ks);
    cr_assert_eq(keyspace_count(ks), SOAK_KEYS);
    cr_assert_leq((double)keyspace_table_bytes(ks) / SOAK_KEYS, 11.0);
    for (size_t id = 0; id < SOAK_KEYS; id += 7) {
        char text[KEY_TEXT_MAX];
        struct bytes key = key_of(text, id);
        struct entry *e = keyspace_find(ks, key, keyspace_hash(ks, key));
        cr_assert_not_null(e);
        cr_assert_eq(value_of(e), (int64_t)id);
    }
    for (size_t id = 0; id < SOAK_KEYS - 1000; id++) {
        char text[KEY_TEXT_MAX];
        struct bytes key = key_of(text, id);
        cr_assert(keyspace_delete(ks, key, keyspace_hash(ks, key)));
    }
    keyspace_check(ks);
    cr_assert_lt(keyspace_table_bytes(ks), 600000);
    for (size_t id = SOAK_KEYS - 1000; id < SOAK_KEYS; id++) {
        char text[KEY_TEXT_MAX];
        struct bytes key = key_of(text, id);
        cr_assert(keyspace_delete(ks, key, keyspace_hash(ks, key)));
    }
    keyspace_check(ks);
    cr_assert_lt(keyspace_table_bytes(ks), 2000);
    keyspace_free(ks);
}

/* A wrong prefetch candidate only costs time, so no other test would notice. Nearly all must be right, including those
 * of displaced keys. */
Test(keyspace, prefetch_finds_nearly_all_entries) {
    enum { KEYS = 100000 };
    struct keyspace *ks = keyspace_new(&(struct keyspace_options){.hash_seed = 5});
    for (size_t id = 0; id < KEYS; id++)
        put_number(ks, id, ENTRY_NO_EXPIRE);
    size_t wrong = 0;
    for (size_t id = 0; id < KEYS; id++) {
        char text[KEY_TEXT_MAX];
        struct bytes key = key_of(text, id);
        uint64_t hash = keyspace_hash(ks, key);
        keyspace_prefetch_batch(ks, &(struct keyspace_plan){.count = 1, .hashes = {hash}});
        wrong += keyspace_prefetched_entry(ks, 0) != keyspace_find(ks, key, hash);
    }
    cr_assert_lt(wrong, KEYS / 50, "%zu", wrong);
    keyspace_free(ks);
}

Test(keyspace, random_key_is_uniform) {
    enum { KEYS = 3000 };
    const unsigned draws = test_rounds(300000);
    struct keyspace *ks = keyspace_new(&(struct keyspace_options){.hash_seed = 5});
    for (size_t id = 0; id < KEYS; id++)
        put_number(ks, id, id % 10 ? ENTRY_NO_EXPIRE : 1000);
    struct rng rng;
    rng_init(&rng, 77);
    static uint32_t drawn[KEYS];
    static uint32_t drawn_expiring[KEYS];
    for (size_t i = 0; i < draws; i++) {
        drawn[id_of(keyspace_random(ks, &rng))]++;
        drawn_expiring[id_of(keyspace_random_expiring(ks, &rng))]++;
    }
    /* Chi square over 3000 cells has mean 2999 and deviation 77; over 300 cells, 299 and 24. */
    double chi = 0;
    double chi_expiring = 0;
    for (size_t id = 0; id < KEYS; id++) {
        double d = drawn[id] - (double)draws / KEYS;
        chi += d * d / ((double)draws / KEYS);
        double x = drawn_expiring[id] - (double)draws / (KEYS / 10);
        if (id % 10 == 0)
            chi_expiring += x * x / ((double)draws / (KEYS / 10));
        else
            cr_assert_eq(drawn_expiring[id], 0);
    }
    cr_assert_lt(chi, 2999 + 5 * 77);
    cr_assert_lt(chi_expiring, 299 + 5 * 25);
    keyspace_free(ks);
}

Test(keyspace, presized_keyspace_behaves_normally) {
    const size_t expected[] = {1, 7, 480, 481, 5000, test_rounds(100000)};
    for (size_t i = 0; i < COUNT_OF(expected); i++)
        for (size_t real = expected[i] / 4; real <= expected[i] * 4; real += 1 + expected[i]) {
            struct keyspace *ks = keyspace_new(&(struct keyspace_options){.hash_seed = 3});
            keyspace_reserve(ks, expected[i], NULL);
            keyspace_check(ks);
            for (size_t id = 0; id < real; id++) {
                char text[KEY_TEXT_MAX];
                struct bytes key = key_of(text, id);
                cr_assert_not(keyspace_put(ks, keyspace_hash(ks, key),
                                           entry_new_int(key, (int64_t)id, ENTRY_NO_EXPIRE)));
            }
            keyspace_check(ks);
            cr_assert_eq(keyspace_count(ks), real);
            for (size_t id = 0; id < real; id++) {
                char text[KEY_TEXT_MAX];
                struct bytes key = key_of(text, id);
                cr_assert(keyspace_delete(ks, key, keyspace_hash(ks, key)));
            }
            keyspace_check(ks);
            keyspace_free(ks);
        }
}

/* ---- the slot index ---- */

enum { SLOT_KEYS = 3000, SLOT_A = 15495 /* of {a} */ };

struct slot_model {
    struct keyspace *ks;
    bool present[SLOT_KEYS];
    uint8_t visits[SLOT_KEYS];
    size_t visited_bytes;
};

static uint64_t hash_with_equal_prefixes(struct bytes key, uint64_t seed) {
    return keyhash_hash(key, seed) & UINT64_C(0xfff00000ffffffff);
}

/* Beyond a depth of 16, which otherwise takes 30 million keys, a prefix no longer determines the subhash. */
static void split_first_subtable(struct keyspace *ks, unsigned depth) {
    for (unsigned i = 0; i < depth; i++) {
        struct directory_handle handle = directory_open(&ks->directory, 0);
        cr_assert(directory_split(&ks->directory, &handle, &ks->env));
    }
}

static uint64_t hash_in_a_narrow_range(struct bytes key, uint64_t seed) {
    uint64_t hash = keyhash_hash(key, seed);
    return hash >> (hash % 24);
}

/* Even IDs are in slot SLOT_A, odd ones in another. */
static void slot_toggle(struct slot_model *m, size_t id) {
    char text[KEY_TEXT_MAX];
    struct bytes key = bytes_of(text, (size_t)snprintf(text, sizeof text, "{%c}:%zu", "ab"[id % 2], id));
    uint64_t hash = keyspace_hash(m->ks, key);
    if (m->present[id])
        cr_assert(keyspace_delete(m->ks, key, hash));
    else
        cr_assert_not(keyspace_put(m->ks, hash, entry_for(key, (int64_t)id, ENTRY_NO_EXPIRE)));
    m->present[id] = !m->present[id];
}

static void slot_visit(void *ctx, struct entry *e, uint64_t hash) {
    struct slot_model *m = ctx;
    cr_assert_eq(hash, keyspace_hash(m->ks, entry_key(e)));
    m->visits[id_of(e)]++;
    m->visited_bytes += entry_bytes(e);
}

/* Scans while the keys from ID `stable` on are all added or all removed. */
static void slot_scan_while_toggling(struct slot_model *m, size_t stable) {
    size_t next = stable;
    memset(m->visits, 0, sizeof m->visits);
    for (uint64_t at = 0; at < KEYSPACE_POSITION_END || next < SLOT_KEYS;) {
        at = keyspace_slot_scan(m->ks, SLOT_A, at, 3, (struct keyspace_visitor){slot_visit, m});
        for (int i = 0; i < 20 && next < SLOT_KEYS; i++)
            slot_toggle(m, next++);
    }
    for (size_t id = 0; id < stable; id++)
        cr_assert_eq(m->visits[id], id % 2 == 0, "key %zu", id);
}

Test(keyspace, a_slot_is_counted_scanned_and_dropped_without_touching_others) {
    uint64_t (*const hashes[])(struct bytes, uint64_t) = {NULL, hash_with_equal_prefixes,
                                                          hash_in_a_narrow_range};
    for (size_t h = 0; h < COUNT_OF(hashes); h++) {
        struct keyspace_options options = {.hash = hashes[h], .has_slot_index = true, .has_slot_bytes = true};
        struct slot_model m = {.ks = keyspace_new(&options)};
        if (hashes[h] == hash_in_a_narrow_range)
            split_first_subtable(m.ks, 20);
        for (size_t id = 0; id < 200; id++)
            slot_toggle(&m, id);
        for (int round = 0; round < 3; round++) {
            slot_scan_while_toggling(&m, 200);
            cr_assert_eq(keyspace_slot_count(m.ks, SLOT_A), round == 1 ? 100 : SLOT_KEYS / 2);
        }
        size_t bytes = keyspace_slot_bytes(m.ks, SLOT_A);
        m.visited_bytes = 0;
        for (int steps = 1; !keyspace_slot_drop(m.ks, SLOT_A, 50, (struct keyspace_visitor){slot_visit, &m});
             steps++)
            cr_assert_lt(steps, SLOT_KEYS / 2 / 50);
        cr_assert_eq(m.visited_bytes, bytes);
        cr_assert_eq(keyspace_slot_bytes(m.ks, SLOT_A), 0);
        cr_assert_eq(keyspace_count(m.ks), SLOT_KEYS / 2);
        keyspace_check(m.ks);
        keyspace_free(m.ks);
    }
}

/* Between the steps, chunks are split and merged, and slots become empty. */
Test(keyspace, defragmentation_moves_the_slot_index_while_it_changes) {
    struct heap *heap = heap_new();
    mem_use_heap(heap);
    struct slot_model m = {.ks = keyspace_new(&(struct keyspace_options){.has_slot_index = true})};
    struct keyspace_defrag pass = {0};
    for (size_t id = 0; id < SLOT_KEYS; id++)
        slot_toggle(&m, id);
    struct prefix_set *keys = slot_index_keys(m.ks->slot_index, SLOT_A);
    uintptr_t first_chunk = (uintptr_t)keys->chunks[0].prefixes, old_keys = (uintptr_t)keys;
    cr_assert(keyspace_defrag_step(m.ks, &pass,
                                   &(struct mem_defrag){.mode = MEM_DEFRAG_ALL, .budget = BUDGET_UNLIMITED}));
    keys = slot_index_keys(m.ks->slot_index, SLOT_A);
    cr_assert((uintptr_t)keys != old_keys && (uintptr_t)keys->chunks[0].prefixes != first_chunk);

    size_t next = 0;
    while (!keyspace_defrag_step(
        m.ks, &pass, &(struct mem_defrag){.mode = MEM_DEFRAG_ALL, .budget = BUDGET_FIXED(BUDGET_BLOCK_WORK)}))
        for (int i = 0; pass.index_cursor >> 32 == SLOT_A && i < 1000; i++)
            slot_toggle(&m, next++ % SLOT_KEYS);
    cr_assert_geq(next, SLOT_KEYS);
    keyspace_check(m.ks);
    for (uint64_t at = 0; at < KEYSPACE_POSITION_END;)
        at = keyspace_slot_scan(m.ks, SLOT_A, at, 50, (struct keyspace_visitor){slot_visit, &m});
    for (size_t id = 0; id < SLOT_KEYS; id++)
        cr_assert_eq(m.visits[id], m.present[id] && id % 2 == 0, "key %zu", id);
    keyspace_free(m.ks);
    mem_use_heap(NULL);
    heap_delete(heap);
}
