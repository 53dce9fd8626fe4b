/* borrow_hints.c: a table of small buckets. A new hint displaces the one of its bucket with the least credit.
 *
 * One failed attempt sets a script's hint, and BORROW_HINTS_CREDIT calls in a row that did not need it clear it. The
 * declared keys that the script really uses are borrowed together before it begins, so the calls on one queue wait for
 * each other before they have done any work. Once templates (name_templates.h) have predicted all keys of as many
 * calls, the script runs as an attempt on those keys. It still borrows now and then, because only a borrower notices
 * that a predicted key is no longer used. It also borrows for a moment after any recall: attempts recall loans, so a
 * predictable producer would keep rolling back its queue's consumer.
 *
 * Names are not predicted inside EXEC or a short pipeline, in another database, or if they come from data, from a part
 * of an argument, or from two arguments that both vary. Calls that take several contended keys in different orders
 * often run twice, unless those keys are predicted.
 *
 * Sending every call to the shard of its keys helps only if they have one owner, so that is done only while the hint
 * says so.
 *
 * Words in KEYS that a script never uses as keys are not borrowed. A script that calls TIME before it has a contended
 * key often runs twice, because another call has been told a later time meanwhile. */
#include "shards/execute/txn/borrow_hints.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/optimization.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/execute/txn/loan.h"
#include "shards/runtime/server.h"
#include "shards/runtime/yield.h"

enum {
    HINTS_PER_BUCKET = 4,
    HINTS_FIRST_KEY = 3,    /* in argv: after the command, the script and the number of keys */
    HINTS_GUESS_PERIOD = 8, /* names are guessed in this many first calls, and then in one of this many */
    HINTS_GUESSED_NAMES_MAX = 64, /* in one call */
    HINTS_CHECK_PERIOD = 256,     /* one of this many predicted calls borrows */
    HINTS_QUIET_MS = 100,         /* after a recall, all of them do for this long */
};

void borrow_hints_deinit(struct borrow_hints *hints) {
    for (unsigned i = 0; hints->items != NULL && i < BORROW_HINTS; i++)
        DYNARRAY_DEINIT(&hints->items[i].templates);
    mem_free(hints->items);
}

uint64_t borrow_hints_id(uint64_t subject, struct bytes first_key) {
    return keyhash_has_tag(first_key) ? ~subject : subject;
}

static struct borrow_hint *hints_bucket(const struct borrow_hints *hints, uint64_t id) {
    return &hints->items[(id >> 8) % (BORROW_HINTS / HINTS_PER_BUCKET) * HINTS_PER_BUCKET];
}

struct borrow_hint *borrow_hints_find(const struct borrow_hints *hints, uint64_t id) {
    for (unsigned i = 0; hints->items != NULL && i < HINTS_PER_BUCKET; i++)
        if (hints_bucket(hints, id)[i].id == id)
            return &hints_bucket(hints, id)[i];
    return NULL;
}

struct borrow_hint *borrow_hints_get(struct borrow_hints *hints, uint64_t id) {
    if (hints->items == NULL)
        hints->items = mem_zalloc(BORROW_HINTS * sizeof *hints->items);
    struct borrow_hint *bucket = hints_bucket(hints, id), *weakest = bucket;
    for (struct borrow_hint *hint = bucket; hint < bucket + HINTS_PER_BUCKET; hint++) {
        if (hint->id == id)
            return hint;
        weakest = hint->credit < weakest->credit ? hint : weakest;
    }
    DYNARRAY_DEINIT(&weakest->templates);
    *weakest = (struct borrow_hint){.id = id};
    return weakest;
}

/* ---- predicted keys ---- */

static struct name_inputs hints_inputs(const struct request *r, unsigned key_count) {
    dcheck(r->command->group == GROUP_SCRIPTING && (unsigned)r->argc >= HINTS_FIRST_KEY + key_count);
    return (struct name_inputs){r->argv + HINTS_FIRST_KEY, key_count,
                                (unsigned)r->argc - HINTS_FIRST_KEY - key_count};
}

struct hints_packing {
    struct buf *packed;
    int db;
};

static void hints_pack_name(void *ctx, struct bytes name) {
    const struct hints_packing *packing = ctx;
    txn_retry_put_key(packing->packed, &(struct key_ref){.name = name, .db = packing->db});
}

void borrow_hints_expect(const struct shard *shard, const struct borrow_hint *hint, const struct request *r,
                         unsigned key_count, struct expected_keys *keys_out) {
    struct name_inputs inputs = hints_inputs(r, key_count);
    struct key_list *list = &keys_out->list;
    *keys_out = (struct expected_keys){0};
    for (unsigned i = 0; i < key_count; i++) {
        if (!(hint->used_keys & borrow_hints_bit(i)))
            continue;
        key_list_add(list, shard->server, inputs.words[i], r->db);
        list->items[list->count - 1].needs_value = true;
    }
    name_templates_predict(&hint->templates, &inputs, hints_pack_name,
                           &(struct hints_packing){&keys_out->predicted, r->db});
    txn_retry_list_keys(&keys_out->predicted, shard->server, list);
}

void borrow_hints_free_expected(struct expected_keys *keys) {
    key_list_deinit(&keys->list);
    buf_deinit(&keys->predicted);
}

bool borrow_hints_learn_names(struct borrow_hint *hint, const struct request *r, unsigned key_count,
                              struct loan_set *loans) {
    struct name_inputs inputs = hints_inputs(r, key_count);
    struct bytes unknown[HINTS_GUESSED_NAMES_MAX];
    unsigned unknown_count = 0;
    bool is_expected = true;
    for (const struct loan *loan = loans->first; loan != NULL; loan = loan->next) {
        const struct lent_key *key = &loan->late.key;
        if (!loan->is_used)
            continue;
        enum name_match match =
            key->db == r->db ? name_templates_match(&hint->templates, &inputs, key->key) : NAME_UNKNOWN;
        is_expected &= loan->is_declared || match == NAME_PREDICTED;
        if (!loan->is_declared && match == NAME_UNKNOWN && key->db == r->db &&
            unknown_count < HINTS_GUESSED_NAMES_MAX)
            unknown[unknown_count++] = key->key;
    }
    name_templates_end_call(&hint->templates, &inputs);
    hint->learned_calls++;
    if (hint->learned_calls < HINTS_GUESS_PERIOD || hint->learned_calls % HINTS_GUESS_PERIOD == 0)
        while (OPTIMIZATION(predicted_names) && unknown_count != 0) /* in the order of their first use */
            name_templates_guess(&hint->templates, &inputs, unknown[--unknown_count]);
    return is_expected;
}

bool borrow_hints_may_attempt(const struct shard *shard, struct borrow_hint *hint) {
    if (YIELD_RANDOM(0) % 2 != 0) /* the simulator's clock hardly moves */
        return true;
    return ++hint->predicted_calls % HINTS_CHECK_PERIOD != 0 &&
           shard->host.now_ms >=
               atomic_load_explicit(&shard->server->recalls->quiet_until_ms, memory_order_relaxed);
}

/* A script without credit could do without loans. If it counted, predicted calls would keep each other borrowing. */
void borrow_hints_note_recall(const struct shard *shard, const struct borrow_hint *hint) {
    if (hint != NULL && hint->credit != 0)
        atomic_store_explicit(&shard->server->recalls->quiet_until_ms, shard->host.now_ms + HINTS_QUIET_MS,
                              memory_order_relaxed);
}
