/* compressor.c: compresses the exact form of a value (core/rdb/rdb_exact.h), which flash records have too.
 *
 *   I1  A shard gives up a hold only at a tick, and only if it has no use of the method. So a method that
 *       compressor_pack has returned stays valid for the rest of the iteration.
 *
 * A value is compressed in one step, so a string of 1 MiB occupies its shard for a few milliseconds. A compressed
 * string is copied for each reply, where a large plain one is shared. Once a value above 16 KiB has been compressed,
 * GET has no constant cost, and turns measure every read (engine_reads_may_be_slow). */
#include "shards/storage/compression/compressor.h"

#include "core/base/num.h"
#include "core/base/time_units.h"
#include "core/exec/cold_decode.h"
#include "core/value/str.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/storage/compression/compression_counters.h"
#include "shards/storage/compression/training.h"
#include "shards/storage/compression/value_kind.h"

enum {
    VALUE_BYTES_MIN = 112, /* besides the key. The frame and the sizes take 13 bytes */
    STRING_BYTES_MAX = (1 << 20) + (64 << 10),
    /* Each use of one element expands all of a collection. */
    COLLECTION_BYTES_MAX = 64 << 10,
    SAVING_DIVISOR = 8, /* compression must save this fraction */
    FORM_KEPT_BYTES = 64 << 10,
    REST_MS = 1000,
    PROBE_INTERVAL_BYTES = 128 << 10,
    PROBE_VALUE_BYTES_MAX =
        4 << 10, /* what one value counts at most, so that probes stay a small part of the work */
    NOTED_MAX = 1024,
    COMPRESS_WORK = 1000,
    COMPRESS_WORK_PER_BYTE = 4,
};

bool compressor_suits(const struct compressor *c, const struct entry *e, size_t bytes) {
    size_t key_bytes = entry_key(e).len;
    if ((bytes < key_bytes + VALUE_BYTES_MIN && LIKELY(!c->compresses_all)) ||
        key_bytes > KEYSPACE_TIER_KEY_BYTES_MAX)
        return false;
    if (entry_type(e) == VALUE_STRING) /* a string that has grown may have as much spare room as content */
        return bytes <= STRING_BYTES_MAX || str_len(e) <= STRING_BYTES_MAX;
    return bytes <= COLLECTION_BYTES_MAX && !entry_has_field_ttls(e) &&
           data_type_get(entry_type(e))->value->is_movable;
}

size_t compressor_stub_bytes(const struct entry *e) {
    return ENTRY_HEADER_BYTES + sizeof(struct entry_compressed_sizes) + entry_key(e).len +
           (entry_has_expire(e) ? sizeof(int64_t) : 0);
}

size_t compressor_stored_bytes_max(size_t bytes, size_t stub_bytes) {
    size_t value_bytes = bytes - MIN_OF(bytes, stub_bytes);
    return value_bytes - value_bytes / SAVING_DIVISOR;
}

/* ---- new values ---- */

static struct dictionaries *dictionaries_of(const struct compressor *c) {
    return c->shard->server->dictionaries;
}

ATTR_NOINLINE static bool admit_by_kind(struct compressor *c, const struct keyspace *ks, int db,
                                        const struct entry *e) {
    uint64_t kind = value_kind_of(db, e);
    struct kind_advice advice = dictionaries_advise(dictionaries_of(c), kind);
    bool is_probe = c->probe_countdown < 0;
    if (is_probe) /* a fixed interval could always meet the same one of several kinds */
        c->probe_countdown = (int64_t)rng_below(&c->rng, 2 * PROBE_INTERVAL_BYTES);
    if ((is_probe || advice.is_sampled) && c->noted.count < NOTED_MAX)
        DYNARRAY_PUSH(&c->noted, (struct noted_value){ks, keyspace_hash(ks, entry_key(e)), kind, is_probe});
    /* A load may fit only if the few values of a hopeless kind that do shrink are compressed. */
    return !advice.is_hopeless || c->compresses_all || c->loading.count != 0;
}

/* keyspace_compressor.admit */
static bool compressor_admit(struct keyspace_compressor *observer, const struct keyspace *ks, int db,
                             const struct entry *e, size_t bytes) {
    struct compressor *c = CONTAINER_OF(observer, struct compressor, cold.keyspace);
    if (!compressor_suits(c, e, bytes))
        return false;
    c->probe_countdown -= (int64_t)MIN_OF(bytes, PROBE_VALUE_BYTES_MAX);
    return (c->probe_countdown >= 0 &&
            atomic_load_explicit(&dictionaries_of(c)->special_count, memory_order_relaxed) == 0) ||
           admit_by_kind(c, ks, db, e);
}

bool compressor_offer_if_untrained(struct compressor *c, const struct keyspace *ks, int db,
                                   const struct entry *e) {
    if (dictionaries_advise(dictionaries_of(c), value_kind_of(db, e)).method != 0)
        return false;
    (void)compressor_admit(&c->cold.keyspace, ks, db, e, entry_bytes(e));
    return true;
}

/* ---- holds ---- */

/* `kind` is as for dictionaries_hold. */
static bool compressor_hold(struct compressor *c, unsigned method, uint64_t kind) {
    if (method == METHOD_PLAIN || (c->holds >> method & 1))
        return true;
    if (!dictionaries_hold(dictionaries_of(c), method, kind))
        return false;
    c->holds |= UINT64_C(1) << method;
    return true;
}

/* keyspace_compressor.count_use. The end of a use releases, so that its reads come before the dictionary is freed. */
static void compressor_count_use(struct keyspace_compressor *observer, unsigned method, int change) {
    struct compressor *c = CONTAINER_OF(observer, struct compressor, cold.keyspace);
    if (change > 0)
        (void)compressor_hold(c, method, 0);
    atomic_fetch_add_explicit(&c->uses[method], change, memory_order_release);
}

static uint64_t unused_holds(const struct compressor *c) {
    uint64_t unused = 0;
    for (uint64_t left = c->holds; left != 0; left &= left - 1)
        if (atomic_load_explicit(&c->uses[__builtin_ctzll(left)], memory_order_acquire) == 0)
            unused |= left & -left;
    return unused;
}

void compressor_trim(struct compressor *c) {
    for (uint64_t left = unused_holds(c); left != 0; left &= left - 1) { /* I1 */
        dictionaries_release(dictionaries_of(c), (unsigned)__builtin_ctzll(left));
        c->holds &= ~(left & -left);
    }
    if (c->shard->host.now_ms - c->rested_ms < REST_MS)
        return;
    if (!c->has_worked) {
        compress_zstd_deinit(&c->zstd);
        buf_deinit(&c->form);
    }
    c->has_worked = false;
    c->rested_ms = c->shard->host.now_ms;
}

bool compressor_has_spare(const struct compressor *c) {
    return c->form.cap != 0 || unused_holds(c) != 0;
}

/* keyspace_compressor.count_value */
static void compressor_count_value(struct keyspace_compressor *observer, struct entry_compressed_sizes sizes,
                                   int change) {
    struct compressor *c = CONTAINER_OF(observer, struct compressor, cold.keyspace);
    atomic_uint *largest = &dictionaries_of(c)->largest_bytes;
    unsigned seen = atomic_load_explicit(largest, memory_order_relaxed);
    while (sizes.plain_bytes > seen && !atomic_compare_exchange_weak(largest, &seen, sizes.plain_bytes))
        continue;
    atomic_fetch_add_explicit(&c->value_count, change, memory_order_relaxed);
    atomic_fetch_add_explicit(&c->stored_bytes, change * (int64_t)sizes.stored_bytes, memory_order_relaxed);
    atomic_fetch_add_explicit(&c->plain_bytes, change * (int64_t)sizes.plain_bytes, memory_order_relaxed);
}

void compressor_init(struct compressor *c, struct shard *shard) {
    c->shard = shard;
    c->cold.keyspace = (struct keyspace_compressor){
        .admit = compressor_admit, .count_use = compressor_count_use, .count_value = compressor_count_value};
    rng_init(&c->rng, shard->engine.hash_seed + shard->index);
    c->probe_countdown = (int64_t)rng_below(&c->rng, PROBE_INTERVAL_BYTES);
}

void compressor_deinit(struct compressor *c) {
    compress_zstd_deinit(&c->zstd);
    buf_deinit(&c->form);
    DYNARRAY_DEINIT(&c->noted);
}

/* ---- forms ---- */

static struct buf *empty_form(struct compressor *c) {
    c->has_worked = true;
    buf_clear(&c->form, FORM_KEPT_BYTES);
    return &c->form;
}

/* Returns the form in c->form. It is empty if the value has none. */
static struct bytes form_of(struct compressor *c, const struct entry *e, size_t bytes_max) {
    if (entry_is_compressed(e))
        return compressor_expand(&c->cold, entry_packed(e));
    return rdb_exact_save(e, empty_form(c), bytes_max) ? buf_bytes(&c->form) : BYTES_NONE;
}

static struct entry *value_of(const struct compressor *c, const struct entry *stub, struct bytes form) {
    struct rdb_reader r;
    enum rdb_loaded result;
    rdb_reader_init(&r, form);
    return form.len != 0 ? cold_decode(&c->shard->engine, stub, &r, &result) : NULL;
}

/* Returns the method for a value of this size, on which the shard then has a hold. */
static unsigned choose_method(struct compressor *c, uint64_t kind, struct kind_advice advice, size_t bytes) {
    return advice.method != 0 && bytes <= COMPRESSOR_DICTIONARY_BYTES_MAX &&
                   compressor_hold(c, advice.method, kind)
               ? advice.method
               : METHOD_PLAIN;
}

/* The method is 0 unless the result has at most `bytes_max`. */
static struct entry_packed pack_form(struct compressor *c, unsigned method, struct bytes form,
                                     size_t bytes_max) {
    uint64_t begun = cycles_now();
    struct bytes stored = compress_zstd(&c->zstd, dictionaries_codec(dictionaries_of(c), method), form);
    bool pays = stored.len != 0 && (stored.len <= bytes_max || c->compresses_all);
    uint64_t *counters = c->shard->engine.counters;
    c->has_worked = true;
    counters[COUNTER_compression_compress_ticks] += cycles_now() - begun;
    counters[pays ? COUNTER_compression_compressed : COUNTER_compression_skipped_incompressible]++;
    return (struct entry_packed){stored, (uint32_t)form.len, pays ? method : 0};
}

struct entry_packed compressor_pack(struct cold_compressor *cold, int db, const struct entry *e,
                                    struct bytes form) {
    struct compressor *c = compressor_of(cold);
    uint64_t kind = value_kind_of(db, e);
    struct kind_advice advice = dictionaries_advise(dictionaries_of(c), kind);
    if (!cold->keyspace.is_enabled || advice.is_hopeless)
        return (struct entry_packed){0};
    return pack_form(c, choose_method(c, kind, advice, form.len), form, form.len - form.len / SAVING_DIVISOR);
}

struct bytes compressor_expand(struct cold_compressor *cold, struct entry_packed packed) {
    struct compressor *c = compressor_of(cold);
    uint64_t begun = cycles_now();
    char *form = buf_room(empty_form(c), packed.plain_bytes);
    bool is_valid = compress_zstd_expand(&c->zstd, dictionaries_codec(dictionaries_of(c), packed.method),
                                         packed.stored, form, packed.plain_bytes);
    c->shard->engine.counters[COUNTER_compression_expand_ticks] += cycles_now() - begun;
    c->shard->engine.counters[COUNTER_compression_expanded]++;
    return is_valid ? bytes_of(form, packed.plain_bytes) : BYTES_NONE;
}

/* ---- entries ---- */

struct entry *compressor_make_value(struct compressor *c, const struct entry *stub) {
    return value_of(c, stub, form_of(c, stub, SIZE_MAX));
}

struct entry *compressor_make_stub(struct compressor *c, int db, const struct entry *e) {
    struct bytes form = form_of(c, e, SIZE_MAX);
    if (form.len == 0)
        return NULL;
    uint64_t kind = value_kind_of(db, e);
    struct entry_packed packed =
        pack_form(c, choose_method(c, kind, dictionaries_advise(dictionaries_of(c), kind), form.len), form,
                  compressor_stored_bytes_max(entry_bytes(e), compressor_stub_bytes(e)));
    return packed.method != 0 ? entry_new_compressed(e, packed) : NULL;
}

/* Takes `now`, and frees the victim's entry. */
static void replace(struct engine *engine, const struct evict_victim *victim, struct entry *now) {
    keyspace_tier_exchange(engine->dbs[victim->db], victim->hash, victim->entry, now);
    entry_free(victim->entry);
}

int64_t compressor_compress(struct compressor *c, struct engine *engine, const struct evict_victim *victim) {
    struct keyspace *ks = engine->dbs[victim->db];
    dcheck(entry_is_compressible(victim->entry));
    /* A mark is reviewed when the entry's size changes, but a string can also grow into its spare room. */
    if (!c->cold.keyspace.is_enabled || !compressor_suits(c, victim->entry, entry_bytes(victim->entry))) {
        keyspace_tier_unmark(ks, victim->entry);
        return BUDGET_BLOCK_WORK;
    }
    int64_t work = COMPRESS_WORK + (int64_t)entry_bytes(victim->entry) * COMPRESS_WORK_PER_BYTE;
    (void)compressor_offer_if_untrained(c, ks, victim->db, victim->entry);
    struct entry *stub = compressor_make_stub(c, victim->db, victim->entry);
    if (stub != NULL)
        replace(engine, victim, stub);
    else
        keyspace_tier_unmark(ks, victim->entry);
    return work;
}

bool compressor_lacks_dictionary(const struct compressor *c, const struct entry *e) {
    return c->cold.keyspace.is_enabled && entry_is_compressed(e) && entry_method(e) == METHOD_PLAIN &&
           cold_expanded_bytes(e) <= COMPRESSOR_DICTIONARY_BYTES_MAX;
}

/* A value that has outlived the flush of its dictionary's database gives that dictionary up even if it grows. */
int64_t compressor_renew(struct compressor *c, struct engine *engine, const struct evict_victim *victim) {
    const struct entry *old = victim->entry;
    int64_t work = COMPRESS_WORK + (int64_t)entry_compressed_sizes(old).plain_bytes * COMPRESS_WORK_PER_BYTE;
    bool is_flushed = dictionaries_is_flushed(dictionaries_of(c), entry_method(old));
    struct entry *value = compressor_make_value(c, old), *now = NULL;
    if (value == NULL)
        return work;
    if (c->cold.keyspace.is_enabled &&
        (is_flushed || !compressor_offer_if_untrained(c, engine->dbs[victim->db], victim->db, value)))
        now = compressor_make_stub(c, victim->db, value);
    if (now == NULL && is_flushed) {
        now = value;
        value = NULL;
    }
    if (now != NULL && (is_flushed || entry_size(now) < entry_size(old)))
        replace(engine, victim, now);
    else
        entry_free(now);
    entry_free(value);
    return work;
}

/* ---- training ---- */

static const struct entry *find_noted(const struct compressor *c, const struct noted_value *noted) {
    int db = value_kind_db(noted->kind);
    bool is_live = engine_find_db(&c->shard->engine, db) == noted->ks;
    for (size_t i = 0; i < c->loading.count; i++)
        is_live |= engine_find_db(c->loading.items[i], db) == noted->ks;
    const struct entry *e = is_live ? keyspace_tier_find(noted->ks, noted->hash) : NULL;
    return e != NULL && !entry_is_on_flash(e) &&
                   (entry_is_compressed(e) || compressor_suits(c, e, entry_bytes(e)))
               ? e
               : NULL;
}

static double probe(struct compressor *c, uint64_t kind, struct bytes form) {
    struct dictionaries *all = dictionaries_of(c);
    unsigned method = dictionaries_borrow(all, kind);
    double ratio = trial_probe(&c->zstd, dictionaries_codec(all, method), form);
    if (method != 0)
        dictionaries_release(all, method);
    return ratio;
}

void compressor_report_noted(struct compressor *c) {
    for (const struct noted_value *noted = c->noted.items; noted < c->noted.items + c->noted.count; noted++) {
        bool is_wanted = noted->is_probe || dictionaries_advise(dictionaries_of(c), noted->kind).is_sampled;
        const struct entry *e = is_wanted && c->cold.keyspace.is_enabled ? find_noted(c, noted) : NULL;
        struct bytes form = e != NULL ? form_of(c, e, TRIAL_VALUE_BYTES_MAX) : BYTES_NONE;
        if (form.len != 0)
            training_add(c->shard, noted->kind, form, noted->is_probe ? probe(c, noted->kind, form) : 0);
    }
    DYNARRAY_DEINIT(&c->noted);
}
