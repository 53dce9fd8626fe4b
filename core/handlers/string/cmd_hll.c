/* cmd_hll.c: HyperLogLog commands: PFADD, PFCOUNT, PFMERGE, PFDEBUG and PFSELFTEST. The value is a string.
 *
 * A dense HyperLogLog is updated in place. A sparse one is small and is updated in a copy, so corruption is detected
 * before the key changes.
 *
 * Single-key PFCOUNT caches its estimate in the value. That modifies the string, so the PFCOUNT is propagated.
 * PFMERGE across shards is propagated as the resulting string.
 *
 * A corrupt value gets INVALIDOBJ, also where Redis does not notice it. PFSELFTEST is shorter than Redis's. */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/encodings.h"
#include "core/ds/hll.h"
#include "core/handlers/cmd.h"

#include <math.h>

enum { PF_SELFTEST_ELEMENTS = 1000000 };

static size_t sparse_max(const struct exec *x) {
    return (size_t)config_encodings(x->engine->config)->hll_sparse_max_bytes;
}

/* Outputs the bytes of an existing key after checking its HyperLogLog header. Returns false after replying with an
 * error. */
static bool pf_view(struct key_view *kv, struct bytes *hll_out) {
    char scratch[NUM_INT_TEXT_MAX];
    if (!key_check_type(kv, VALUE_STRING))
        return false;
    *hll_out = str_view(kv->entry, scratch);
    if (entry_payload(kv->entry) != ENTRY_INT && hll_has_valid_header(*hll_out))
        return true;
    resp_err(kv->x->out, REPLY_ERR_NOT_HLL);
    return false;
}

/* Returns the writable bytes, or NULL after replying with an error. Commit with key_swap(kv, *e_out). */
static char *pf_mutable(struct key_view *kv, struct entry **e_out) {
    size_t len;
    *e_out = kv->entry;
    char *hll = str_mutable(e_out, 0, &len);
    if (hll == NULL)
        cmd_reply_no_memory(kv->x);
    return hll;
}

/* Initialises *hll_out with a copy of `present`, or with an empty HyperLogLog if that is BYTES_NONE. */
static void copy_or_create(struct buf *hll_out, struct bytes present) {
    buf_init(hll_out);
    if (present.ptr != NULL)
        buf_put_bytes(hll_out, present);
    else
        hll_put_empty(hll_out);
}

/* ---- PFADD ---- */

/* Adds argv[2..] to `hll`. Returns false after replying with an error. */
static bool add_all(struct exec *x, struct buf *hll, uint64_t *changes) {
    for (int i = 2; i < x->argc; i++) {
        exec_spend_unstoppable(x, hll_is_dense(buf_bytes(hll)) ? CMD_ELEMENT_WORK : (int64_t)hll->len);
        switch (hll_add(hll, x->argv[i], sparse_max(x))) {
        case HLL_CHANGED: ++*changes; break;
        case HLL_SAME: break;
        case HLL_CORRUPT: resp_err(x->out, REPLY_ERR_HLL_CORRUPT); return false;
        }
    }
    return true;
}

static bool add_dense(struct exec *x, struct key_view *kv, uint64_t *changes) {
    struct entry *e;
    char *hll = pf_mutable(kv, &e);
    if (hll == NULL)
        return false;
    for (int i = 2; i < x->argc; i++)
        *changes += hll_add_dense(hll, x->argv[i]) == HLL_CHANGED;
    key_swap(kv, e);
    return true;
}

static bool add_copied(struct exec *x, struct key_view *kv, struct bytes present, uint64_t *changes) {
    struct buf hll;
    copy_or_create(&hll, present);
    bool ok = add_all(x, &hll, changes);
    if (ok && *changes > 0) {
        hll_drop_cached_count(hll.ptr);
        ok = cmd_str_store(kv, buf_bytes(&hll), cmd_expire_ms(kv));
    }
    buf_deinit(&hll);
    return ok;
}

/* PFADD key [element ...] */
void cmd_pfadd(struct exec *x) {
    struct key_view kv;
    struct bytes present = BYTES_NONE;
    bool exists = key_open_write(x, x->argv[1], &kv);
    uint64_t changes = !exists; /* creating the key counts as a change */
    if (exists && !pf_view(&kv, &present))
        return;
    bool is_dense = exists && hll_is_dense(present);
    if (!(is_dense ? add_dense(x, &kv, &changes) : add_copied(x, &kv, present, &changes)))
        return;
    if (changes > 0) {
        effect_put_verbatim(&kv);
        *effect_dirty_counter(&kv) += changes - 1;
        exec_event(&kv, EVENT_STRING, "pfadd");
    }
    resp_int(x->out, changes > 0);
}

/* ---- PFCOUNT ---- */

/* Outputs the cached estimate, or computes and caches it. Returns false after replying with an error. */
static bool count_one(struct exec *x, struct key_view *kv, struct bytes hll, uint64_t *count_out) {
    struct entry *e;
    if (hll_cached_count(hll, count_out))
        return true;
    if (!hll_count(hll, count_out)) {
        resp_err(x->out, REPLY_ERR_HLL_CORRUPT);
        return false;
    }
    (void)key_open_write(x, x->argv[1], kv);
    char *bytes = pf_mutable(kv, &e);
    if (bytes == NULL)
        return false;
    hll_set_cached_count(bytes, *count_out);
    key_swap(kv, e);
    effect_put_verbatim(kv);
    return true;
}

/* Merges the keys argv[1..] into `registers`. Returns false after an error reply, or if the command must stop. */
static bool merge_all(struct exec *x, uint8_t *registers, bool *has_dense) {
    *has_dense = false;
    for (int i = 1; i < x->argc; i++) {
        struct key_view kv;
        struct bytes hll;
        if (!key_open_read(x, x->argv[i], &kv))
            continue;
        if (!pf_view(&kv, &hll))
            return false;
        if (!exec_spend(x, (int64_t)hll.len)) /* about a nanosecond per byte */
            return false;
        *has_dense |= hll_is_dense(hll);
        if (!hll_merge(registers, hll)) {
            resp_err(x->out, REPLY_ERR_HLL_CORRUPT);
            return false;
        }
    }
    return true;
}

/* PFCOUNT key [key ...] */
void cmd_pfcount(struct exec *x) {
    struct key_view kv;
    struct bytes hll;
    uint64_t count;
    bool has_dense;
    if (x->argc == 2) {
        if (!key_open_read(x, x->argv[1], &kv))
            resp_int(x->out, 0);
        else if (pf_view(&kv, &hll) && count_one(x, &kv, hll, &count))
            resp_int(x->out, (int64_t)count);
        return;
    }
    uint8_t *registers = mem_zalloc(HLL_REGISTERS);
    if (merge_all(x, registers, &has_dense))
        resp_int(x->out, (int64_t)hll_registers_count(registers));
    mem_free(registers);
}

/* ---- PFMERGE ---- */

/* store_dense and store_copied store the merged registers in the key. They return false after replying with an
 * error. */

static bool store_dense(struct key_view *kv, const uint8_t *registers) {
    struct entry *e;
    char *hll = pf_mutable(kv, &e);
    if (hll == NULL)
        return false;
    hll_set_dense(hll, registers);
    key_swap(kv, e);
    return true;
}

static bool store_copied(struct key_view *kv, struct bytes present, const uint8_t *registers, bool is_dense) {
    struct buf hll;
    copy_or_create(&hll, present);
    bool is_valid = (!is_dense || hll_make_dense(&hll)) && hll_set(&hll, registers, sparse_max(kv->x));
    if (!is_valid)
        resp_err(kv->x->out, REPLY_ERR_HLL_CORRUPT);
    bool ok = is_valid && cmd_str_store(kv, buf_bytes(&hll), cmd_expire_ms(kv));
    buf_deinit(&hll);
    return ok;
}

static void merge_store(struct exec *x, const uint8_t *registers, bool has_dense) {
    struct key_view kv;
    struct bytes hll = BYTES_NONE;
    bool exists = key_open_write(x, x->argv[1], &kv);
    must(!exists || pf_view(&kv, &hll)); /* merge_all has validated it */
    if (!(exists && hll_is_dense(hll) ? store_dense(&kv, registers)
                                      : store_copied(&kv, hll, registers, has_dense)))
        return;
    must(pf_view(&kv, &hll));
    if (!effect_try_put_command(&kv))
        cmd_effect_set_keepttl(&kv, hll);
    exec_event(&kv, EVENT_STRING, "pfadd");
    resp_ok(x->out);
}

/* PFMERGE destination [source ...] */
void cmd_pfmerge(struct exec *x) {
    uint8_t *registers = mem_zalloc(HLL_REGISTERS);
    bool has_dense;
    if (merge_all(x, registers, &has_dense))
        merge_store(x, registers, has_dense);
    mem_free(registers);
}

/* ---- PFDEBUG ---- */

/* Converts the key to the dense encoding. Returns false after replying with an error. */
static bool debug_make_dense(struct key_view *kv, struct bytes hll) {
    struct buf dense;
    buf_init(&dense);
    buf_put_bytes(&dense, hll);
    bool is_valid = hll_make_dense(&dense);
    if (!is_valid)
        resp_err(kv->x->out, REPLY_ERR_HLL_CORRUPT);
    kv->is_metadata_only = true; /* the registers stay the same */
    bool ok = is_valid && cmd_str_store(kv, buf_bytes(&dense), cmd_expire_ms(kv));
    if (ok)
        cmd_effect_set_keepttl(kv, buf_bytes(&dense));
    buf_deinit(&dense);
    return ok;
}

static void debug_getreg(struct exec *x, struct key_view *kv, struct bytes hll) {
    if (!hll_is_dense(hll) && (!debug_make_dense(kv, hll) || !pf_view(kv, &hll)))
        return;
    uint8_t *registers = mem_zalloc(HLL_REGISTERS);
    must(hll_merge(registers, hll));
    resp_array(x->out, HLL_REGISTERS);
    for (unsigned i = 0; i < HLL_REGISTERS; i++)
        resp_int(x->out, registers[i]);
    mem_free(registers);
}

static void debug_decode(struct exec *x, struct bytes hll) {
    struct buf text;
    if (hll_is_dense(hll)) {
        resp_error(x->out, BYTES_LIT("ERR HLL encoding is not sparse"));
        return;
    }
    buf_init(&text);
    hll_put_runs(hll, &text);
    resp_bulk(x->out, buf_bytes(&text));
    buf_deinit(&text);
}

/* PFDEBUG GETREG | DECODE | ENCODING | TODENSE key */
void cmd_pfdebug(struct exec *x) {
    struct key_view kv;
    struct bytes hll;
    if (!key_open_write(x, x->argv[2], &kv)) {
        resp_error(x->out, BYTES_LIT("ERR The specified key does not exist"));
        return;
    }
    if (!pf_view(&kv, &hll))
        return;
    bool is_dense = hll_is_dense(hll);
    if (bytes_is_word(x->argv[1], "getreg"))
        debug_getreg(x, &kv, hll);
    else if (bytes_is_word(x->argv[1], "decode"))
        debug_decode(x, hll);
    else if (bytes_is_word(x->argv[1], "encoding"))
        resp_simple(x->out, is_dense ? BYTES_LIT("dense") : BYTES_LIT("sparse"));
    else if (!bytes_is_word(x->argv[1], "todense"))
        resp_errorf(x->out, "ERR Unknown PFDEBUG subcommand '%.*s'", (int)MIN_OF(x->argv[1].len, 128),
                    x->argv[1].ptr);
    else if (is_dense || debug_make_dense(&kv, hll))
        resp_int(x->out, !is_dense);
}

/* ---- PFSELFTEST ---- */

/* Adds the same elements to both encodings and checks the estimates. Returns an error message, or NULL. */
static const char *selftest_counts(struct exec *x, struct buf *sparse, struct buf *dense) {
    uint64_t seed = rng_next(&x->engine->rng);
    uint64_t checkpoint = 1;
    for (uint64_t i = 1; i <= PF_SELFTEST_ELEMENTS; i++) {
        uint64_t element = i ^ seed;
        uint64_t sparse_count;
        uint64_t dense_count;
        (void)hll_add(sparse, bytes_of(&element, sizeof(element)), sparse_max(x));
        (void)hll_add_dense(dense->ptr, bytes_of(&element, sizeof(element)));
        if (i != checkpoint)
            continue;
        if (i < sparse_max(x) / 2 && hll_is_dense(buf_bytes(sparse)))
            return "sparse encoding not used";
        if (!hll_count(buf_bytes(sparse), &sparse_count) || !hll_count(buf_bytes(dense), &dense_count) ||
            sparse_count != dense_count)
            return "dense/sparse disagree";
        /* Six times the standard error; ten elements sometimes collide. */
        double error_max = i == 10 ? 1 : ceil(6 * 1.04 / sqrt(HLL_REGISTERS) * (double)i);
        if (fabs((double)i - (double)dense_count) > error_max)
            return "Too big error";
        checkpoint *= 10;
    }
    return NULL;
}

/* PFSELFTEST. Uses a tenth as many elements as Redis, because it blocks the shard. */
void cmd_pfselftest(struct exec *x) {
    struct buf sparse;
    struct buf dense;
    buf_init(&sparse);
    buf_init(&dense);
    hll_put_empty(&sparse);
    hll_put_empty(&dense);
    must(hll_make_dense(&dense));
    const char *failure = selftest_counts(x, &sparse, &dense);
    if (failure == NULL)
        resp_ok(x->out);
    else
        resp_errorf(x->out, "TESTFAILED %s", failure);
    buf_deinit(&sparse);
    buf_deinit(&dense);
}
