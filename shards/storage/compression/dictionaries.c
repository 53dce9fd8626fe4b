/* dictionaries.c: the slots, and a small hash table of kinds whose readers take no lock.
 *
 * A kind may be in any of KIND_PLACES consecutive places. A lookup reads them all, so a removal needs no marker.
 *
 * A dictionary keeps pieces of values that have been deleted. It stays until the last value that uses it is gone, or
 * its database is flushed on the main port; a replayed flush, or a full sync that keeps the old data until its end,
 * does not count. One that no value has come to use is freed after an hour. No command returns a dictionary, and of
 * the files only the keys file has them. MEMORY USAGE gives a value's plain size, so it shows nothing of other
 * values.
 *
 * A server has at most 62 dictionaries, one for each method above METHOD_PLAIN. */
#include "shards/storage/compression/dictionaries.h"

#include "core/base/time_units.h"
#include "shards/storage/compression/value_kind.h"

enum {
    KIND_PLACES = 4,
    WORD_METHOD_MASK = 0xff,
    WORD_IS_SAMPLED = 1 << 8,
    WORD_IS_HOPELESS = 1 << 9,
    WORD_KIND_SHIFT = 64 - VALUE_KIND_BITS,
    DICTIONARY_UNUSED_MS = 3600 * MS_PER_S,
};

void dictionaries_init(struct dictionaries *all) {
    pthread_mutex_init(&all->mutex, NULL);
}

void dictionaries_deinit(struct dictionaries *all) {
    for (unsigned method = 0; method < METHOD_COUNT; method++)
        compress_dictionary_free(all->slots[method].codec);
    pthread_mutex_destroy(&all->mutex);
}

/* ---- kinds ---- */

static unsigned first_place(uint64_t kind) {
    return (unsigned)(kind * UINT64_C(0x9e3779b97f4a7c15) >> 40) % (DICTIONARY_KINDS_MAX / KIND_PLACES) *
           KIND_PLACES;
}

static uint64_t word_at(const struct dictionaries *all, unsigned place) {
    return atomic_load_explicit(&all->kind_words[place], memory_order_relaxed); /* I4 */
}

static struct kind_advice advice_of(uint64_t word) {
    return (struct kind_advice){word & WORD_METHOD_MASK, word & WORD_IS_SAMPLED, word & WORD_IS_HOPELESS};
}

static bool is_special(uint64_t word) {
    return (word & (WORD_IS_SAMPLED | WORD_IS_HOPELESS)) != 0;
}

static void set_word(struct dictionaries *all, unsigned place, uint64_t word) {
    uint64_t before = word_at(all, place);
    if (before >> WORD_KIND_SHIFT != word >> WORD_KIND_SHIFT)
        all->histories[place] = (struct kind_history){0};
    if (is_special(word) != is_special(before))
        atomic_fetch_add_explicit(&all->special_count, is_special(word) ? 1u : -1u, memory_order_relaxed);
    atomic_store_explicit(&all->kind_words[place], word, memory_order_relaxed);
}

struct kind_advice dictionaries_advise(const struct dictionaries *all, uint64_t kind) {
    for (unsigned place = first_place(kind), end = place + KIND_PLACES; place < end; place++) {
        uint64_t word = word_at(all, place);
        if (word >> WORD_KIND_SHIFT == kind)
            return advice_of(word);
    }
    return (struct kind_advice){0};
}

int dictionaries_find_kind(struct dictionaries *all, uint64_t kind, bool may_add) {
    int spare = -1;
    for (unsigned place = first_place(kind), end = place + KIND_PLACES; place < end; place++) {
        uint64_t word = word_at(all, place);
        if (word >> WORD_KIND_SHIFT == kind)
            return (int)place;
        if (word == 0 || (spare < 0 && advice_of(word).method == 0 && !all->histories[place].is_busy))
            spare = (int)place;
    }
    if (!may_add || spare < 0)
        return -1;
    set_word(all, (unsigned)spare, kind << WORD_KIND_SHIFT);
    return spare;
}

struct kind_advice dictionaries_advice_at(const struct dictionaries *all, int place) {
    return advice_of(word_at(all, (unsigned)place));
}

void dictionaries_set_advice(struct dictionaries *all, int place, struct kind_advice advice) {
    dcheck(advice.method == 0 || (all->slots[advice.method].codec != NULL &&
                                  !dictionaries_is_flushed(all, advice.method))); /* I3 */
    set_word(all, (unsigned)place,
             word_at(all, (unsigned)place) >> WORD_KIND_SHIFT << WORD_KIND_SHIFT | advice.method |
                 (advice.is_sampled ? WORD_IS_SAMPLED : 0) | (advice.is_hopeless ? WORD_IS_HOPELESS : 0));
}

static void forget_kinds(struct dictionaries *all, int first_db, int last_db) {
    for (unsigned place = 0; place < DICTIONARY_KINDS_MAX; place++) {
        int db = value_kind_db(word_at(all, place) >> WORD_KIND_SHIFT);
        if (word_at(all, place) != 0 && db >= first_db && db <= last_db)
            set_word(all, place, 0);
    }
}

/* ---- slots ---- */

unsigned dictionaries_add(struct dictionaries *all, unsigned method, struct compress_dictionary *codec,
                          int db, int64_t now_ms) {
    for (unsigned other = METHOD_PLAIN + 1; method == 0 && other < METHOD_COUNT; other++)
        if (all->slots[other].codec == NULL)
            method = other;
    if (method == 0)
        return 0;
    must(all->slots[method].codec == NULL);
    size_t bytes = compress_dictionary_bytes(codec);
    all->slots[method] = (struct dictionary){.codec = codec, .bytes = bytes, .db = db, .created_ms = now_ms};
    (void)mem_adjust_count((int64_t)bytes);
    atomic_fetch_add_explicit(&all->count, 1, memory_order_relaxed);
    atomic_fetch_add_explicit(&all->bytes, bytes, memory_order_relaxed);
    return method;
}

/* A kind that loses its dictionary begins anew. */
static void remove_dictionary(struct dictionaries *all, unsigned method) {
    struct dictionary *dictionary = &all->slots[method];
    for (int place = 0; place < DICTIONARY_KINDS_MAX; place++) { /* I3 */
        struct kind_advice advice = dictionaries_advice_at(all, place);
        if (advice.method != method)
            continue;
        advice.method = 0;
        dictionaries_set_advice(all, place, advice);
        all->histories[place] = (struct kind_history){.is_busy = all->histories[place].is_busy};
    }
    (void)mem_adjust_count(-(int64_t)dictionary->bytes);
    atomic_fetch_sub_explicit(&all->count, 1, memory_order_relaxed);
    atomic_fetch_sub_explicit(&all->bytes, dictionary->bytes, memory_order_relaxed);
    atomic_fetch_and_explicit(&all->flushed, ~(UINT64_C(1) << method), memory_order_relaxed);
    compress_dictionary_free(dictionary->codec);
    *dictionary = (struct dictionary){0};
}

static bool is_advised(const struct dictionaries *all, unsigned method) {
    for (int place = 0; place < DICTIONARY_KINDS_MAX; place++)
        if (dictionaries_advice_at(all, place).method == method)
            return true;
    return false;
}

void dictionaries_trim(struct dictionaries *all, int64_t now_ms, bool is_enabled) {
    if (atomic_load_explicit(&all->count, memory_order_relaxed) == 0)
        return;
    pthread_mutex_lock(&all->mutex);
    for (unsigned method = METHOD_PLAIN + 1; method < METHOD_COUNT; method++) {
        const struct dictionary *d = &all->slots[method];
        if (d->codec != NULL && all->holds[method] == 0 && /* I1 */
            (d->was_used || !is_enabled || now_ms - d->created_ms > DICTIONARY_UNUSED_MS ||
             !is_advised(all, method)))
            remove_dictionary(all, method);
    }
    pthread_mutex_unlock(&all->mutex);
}

bool dictionaries_hold(struct dictionaries *all, unsigned method, uint64_t kind) {
    pthread_mutex_lock(&all->mutex);
    bool is_valid = kind == 0 || dictionaries_advise(all, kind).method == method;
    if (is_valid) {
        must(all->slots[method].codec != NULL); /* I1, I3 */
        all->holds[method]++;
        all->slots[method].was_used = true;
    }
    pthread_mutex_unlock(&all->mutex);
    return is_valid;
}

unsigned dictionaries_borrow(struct dictionaries *all, uint64_t kind) {
    pthread_mutex_lock(&all->mutex);
    unsigned method = dictionaries_advise(all, kind).method;
    all->holds[method] += method != 0;
    pthread_mutex_unlock(&all->mutex);
    return method;
}

void dictionaries_release(struct dictionaries *all, unsigned method) {
    pthread_mutex_lock(&all->mutex);
    must(all->holds[method] != 0);
    all->holds[method]--;
    pthread_mutex_unlock(&all->mutex);
}

void dictionaries_flush(struct dictionaries *all, int first_db, int last_db) {
    forget_kinds(all, first_db, last_db); /* I3 */
    for (unsigned method = METHOD_PLAIN + 1; method < METHOD_COUNT; method++) {
        if (all->slots[method].codec == NULL || all->slots[method].db < first_db ||
            all->slots[method].db > last_db || dictionaries_is_flushed(all, method))
            continue;
        atomic_fetch_or_explicit(&all->flushed, UINT64_C(1) << method, memory_order_relaxed);
        atomic_fetch_add_explicit(&all->version, 1, memory_order_relaxed);
    }
}

void dictionaries_swap(struct dictionaries *all, int a, int b) {
    atomic_fetch_add_explicit(&all->swaps, 1, memory_order_relaxed);
    forget_kinds(all, a, a);
    forget_kinds(all, b, b);
    for (struct dictionary *d = all->slots; d < all->slots + METHOD_COUNT; d++) /* I2 */
        d->db = d->db == a ? b : d->db == b ? a : d->db;
}
