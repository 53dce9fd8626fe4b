/* cmd_keys.c: KEYS and RANDOMKEY.
 *
 * The rule: the reply shows the database as it was when the handler ran, with the clock and the hidden slots of that
 * moment. The handlers of all shards run at one point of the serial order, for which the user's permissions were
 * checked. On a large database the rest is a task, and other commands run between its steps. A listing
 * (keyspace_listing.h) keeps their changes out of the reply.
 *
 * A running KEYS therefore keeps its permissions, even if ACL SETUSER changes them meanwhile. */
#include "core/base/mem.h"
#include "core/ds/glob.h"
#include "core/exec/hidden_slots.h"
#include "core/exec/part_clock.h"
#include "core/handlers/scan_args.h"
#include "core/keyspace/keyspace_listing.h"

enum {
    KEY_WORK = 100,
    KEYS_FIRST_STEPS = 4, /* steps run inline before deferring the rest */
    RANDOM_TRIES = 1000,
};

/* The selected database at the moment of the command. */
struct moment {
    struct keyspace_listing listing;
    int64_t now_ms;
    struct hidden_slots *hidden; /* a copy, or NULL */
};

static void moment_begin(struct moment *moment, const struct exec *x, uint64_t position,
                         struct keyspace_visitor visitor) {
    moment->now_ms = exec_local_ms(x->engine);
    moment->hidden = NULL;
    if (x->engine->hidden_slots != NULL) {
        moment->hidden = mem_alloc_uncounted(sizeof *moment->hidden);
        *moment->hidden = *x->engine->hidden_slots;
    }
    keyspace_listing_begin(&moment->listing, engine_find_db(x->engine, x->db), position, visitor);
}

static void moment_end(struct moment *moment) {
    keyspace_listing_end(&moment->listing);
    mem_free(moment->hidden);
}

/* How many keys to list for one allowance. */
static size_t step_keys(const struct engine *engine) {
    return (size_t)engine->allowance / KEY_WORK + 1;
}

static bool moment_shows(const struct moment *moment, const struct entry *e) {
    if (entry_is_expired(e, moment->now_ms))
        return false;
    return moment->hidden == NULL || !hidden_slots_contain(moment->hidden, keyhash_slot(entry_key(e)));
}

/* ---- KEYS ---- */

struct keys_task {
    struct exec_task task;
    struct moment moment;
    struct buf pattern;
    size_t found;
    struct buf keys;           /* matches so far, RESP-encoded */
    struct resp_out keys_out;  /* appends to `keys`, also during other clients' writes */
    struct resp_client client; /* of keys_out; its callback returns limit_bytes */
    size_t limit_bytes;
};

static size_t keys_limit_bytes(const struct resp_client *client) {
    return CONTAINER_OF(client, const struct keys_task, client)->limit_bytes;
}

static void keys_visit(void *ctx, struct entry *e, [[maybe_unused]] uint64_t hash) {
    struct keys_task *keys = ctx;
    struct bytes pattern = scan_args_pattern(buf_bytes(&keys->pattern));
    if (pattern.ptr != NULL && !glob_match(pattern, entry_key(e), GLOB_CASE))
        return;
    if (!moment_shows(&keys->moment, e))
        return;
    resp_bulk(&keys->keys_out, entry_key(e));
    part_clock_list_key(&keys->task.part, e);
    keys->found++;
}

static bool keys_step(struct engine *engine, struct exec_task *task, struct resp_out *out,
                      struct budget *budget) {
    struct keys_task *keys = CONTAINER_OF(task, struct keys_task, task);
    size_t count = scan_args_step_keys(buf_bytes(&keys->pattern), step_keys(engine));
    while (!keyspace_listing_step(&keys->moment.listing, count) && !resp_is_dropped(&keys->keys_out))
        if (!budget_spend(budget, engine->allowance))
            return false;
    keyspace_listing_end(&keys->moment.listing);
    resp_array(out, keys->found);
    resp_put_piece(out, &keys->keys_out);
    return true;
}

static void keys_free(struct exec_task *task) {
    struct keys_task *keys = CONTAINER_OF(task, struct keys_task, task);
    moment_end(&keys->moment);
    buf_deinit(&keys->pattern);
    buf_deinit(&keys->keys);
    DYNARRAY_DEINIT(&task->part.expiring);
    mem_free(keys);
}

/* KEYS pattern */
void cmd_keys(struct exec *x) {
    if (!scan_args_check_pattern(x, x->argv[1]))
        return;
    struct keys_task *keys = mem_zalloc_uncounted(sizeof *keys);
    keys->task = (struct exec_task){.step = keys_step, .free = keys_free};
    buf_put_bytes(&keys->pattern, x->argv[1]);
    keys->limit_bytes = x->out->client != NULL ? x->out->client->limit_bytes(x->out->client) : SIZE_MAX;
    keys->client.limit_bytes = keys_limit_bytes;
    keys->keys_out = resp_piece(x->out, &keys->keys);
    keys->keys_out.client = &keys->client;
    moment_begin(&keys->moment, x, 0, (struct keyspace_visitor){keys_visit, keys});
    if (x->part != NULL) {
        part_clock_open_all(x->part, x->engine);
        keys->moment.now_ms = keys->task.part.now_ms = x->part->now_ms;
    }
    exec_run_task(x, &keys->task, KEYS_FIRST_STEPS);
}

/* ---- RANDOMKEY ---- */

/* Replies with the key, or null if `key_count` is 0. With several shards (`is_part`), each replies [key count, key], so
 * that the coordinator can weight its choice and all keys are equally likely. */
static void reply_random(struct resp_out *out, bool is_part, size_t key_count, struct bytes key) {
    if (is_part) {
        resp_array(out, 2);
        resp_int(out, (int64_t)key_count);
    }
    if (key_count == 0)
        resp_null(out);
    else
        resp_bulk(out, key);
}

/* If nearly all keys are expired or hidden, random sampling does not find the others. This task then takes the first
 * visible key of a listing that starts at a random position. */
struct random_task {
    struct exec_task task;
    struct moment moment;
    bool is_part, is_found;
    size_t key_count;
    struct buf key;
};

static void random_visit(void *ctx, struct entry *e, [[maybe_unused]] uint64_t hash) {
    struct random_task *t = ctx;
    if (t->is_found || !moment_shows(&t->moment, e))
        return;
    buf_put_bytes(&t->key, entry_key(e));
    t->is_found = true;
}

static bool random_step(struct engine *engine, struct exec_task *task, struct resp_out *out,
                        struct budget *budget) {
    struct random_task *t = CONTAINER_OF(task, struct random_task, task);
    while (!keyspace_listing_step(&t->moment.listing, step_keys(engine)) && !t->is_found)
        if (!budget_spend(budget, engine->allowance))
            return false;
    reply_random(out, t->is_part, t->is_found ? t->key_count : 0, buf_bytes(&t->key));
    return true;
}

static void random_free(struct exec_task *task) {
    struct random_task *t = CONTAINER_OF(task, struct random_task, task);
    moment_end(&t->moment);
    buf_deinit(&t->key);
    mem_free(t);
}

/* Deletes an expired key, unless the engine may only hide it. */
static void random_expire(struct exec *x, const struct entry *e) {
    struct buf key = {0}; /* it outlives the entry */
    buf_put_bytes(&key, entry_key(e));
    key_expire_if_due(x, key.len != 0 ? buf_bytes(&key) : BYTES_LIT(""));
    buf_deinit(&key);
}

/* RANDOMKEY */
void cmd_randomkey(struct exec *x) {
    struct keyspace *ks = engine_find_db(x->engine, x->db);
    bool is_part = x->part != NULL;
    for (int i = 0; i < RANDOM_TRIES; i++) {
        struct entry *e = ks == NULL ? NULL : keyspace_random(ks, &x->engine->rng);
        if (e == NULL) {
            reply_random(x->out, is_part, 0, BYTES_NONE);
            return;
        }
        if (hidden_slots_has_entry(x->engine, e))
            continue;
        if (!entry_is_expired(e, exec_local_ms(x->engine))) {
            reply_random(x->out, is_part, hidden_slots_visible_keys(x->engine, x->db), entry_key(e));
            return;
        }
        random_expire(x, e);
    }
    struct random_task *t = mem_alloc_uncounted(sizeof *t);
    *t = (struct random_task){.task = {.step = random_step, .free = random_free},
                              .is_part = is_part,
                              .key_count = hidden_slots_visible_keys(x->engine, x->db)};
    moment_begin(&t->moment, x, rng_below(&x->engine->rng, KEYSPACE_POSITION_END),
                 (struct keyspace_visitor){random_visit, t});
    exec_run_task(x, &t->task, KEYS_FIRST_STEPS);
}
