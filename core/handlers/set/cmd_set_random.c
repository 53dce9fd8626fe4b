/* cmd_set_random.c: SPOP and SRANDMEMBER.
 *
 * SPOP is propagated as an SREM of the chosen members, or as DEL. It first removes all expired members. SRANDMEMBER
 * samples a set with TTLs as HRANDFIELD does a hash.
 *
 * There are three ways to sample `count` distinct members:
 *   - Intset or listpack: selection sampling, one pass that picks each member with probability needed / remaining.
 *   - Hash table, up to half of the members: pick random members and reject duplicates.
 *   - Hash table, more than half: pick the members to leave out in the same way. */
#include "core/handlers/set/cmd_set.h"

#include "core/exec/effect_batch.h"

/* ---- copies of members, which stay valid while the set changes ---- */

static void copy_member(struct effect_batch *copies, const struct set_member *member) {
    char scratch[NUM_INT_TEXT_MAX];
    effect_batch_add(copies, set_member_bytes(member, scratch));
}

/* Reads the member at offset *at and advances the offset. Returns false at the end. */
static bool next_copy(const struct effect_batch *copies, size_t *at, struct set_member *member_out) {
    if (*at >= copies->text.len)
        return false;
    *member_out = set_member_text(effect_batch_next(copies, at));
    return true;
}

static void reply_copies(struct exec *x, const struct effect_batch *copies) {
    struct set_member member;
    for (size_t at = 0; next_copy(copies, &at, &member);)
        cmd_set_reply(x->out, &member);
}

/* SREM key member ... as one effect. */
static void effect_srem(struct key_view *kv, const struct effect_batch *copies) {
    if (!cmd_effect_is_recorded(kv)) { /* only count the change */
        effect_put(kv, 0, NULL);
        return;
    }
    struct bytes *argv = effect_batch_argv(copies, "SREM", kv->key);
    effect_put(kv, 2 + (int)copies->count, argv);
    mem_free(argv);
}

/* ---- sampling ---- */

/* Samples `count` distinct members in one pass, in iteration order. The set must have at least that many. */
static void sample_sequential(struct set set, size_t count, struct rng *rng, struct effect_batch *copies) {
    struct set_iter iter = {0};
    struct set_member member;
    size_t remaining = set_count(set);
    while (count > 0 && set_next(set, &iter, &member)) {
        if (rng_below(rng, remaining--) >= count)
            continue;
        copy_member(copies, &member);
        count--;
    }
}

/* Gives a new set of `count` distinct random members, or fewer if out of memory. */
static struct set sample_table(struct set set, size_t count, struct rng *rng) {
    struct set_rules rules = {.seed = rng_next(rng)};
    struct set_member member = set_member_text(BYTES_LIT(""));
    struct set sampled = set_new(&member, 1, &rules);
    must(sampled.encoding == SET_TABLE);
    while (set_count(sampled) < count) {
        member = set_random(set, rng);
        if (set_add(&sampled, &member, &rules) == SET_NO_MEMORY)
            break;
    }
    return sampled;
}

/* Appends `count` distinct random members to `copies`. */
static void sample_distinct(struct set set, size_t count, struct rng *rng, struct effect_batch *copies) {
    struct set_iter iter = {0};
    struct set_member member;
    size_t total = set_count(set);
    if (!set_is_table(set) || count >= total) {
        sample_sequential(set, count, rng, copies);
        return;
    }
    bool is_minority = count <= total / 2;
    size_t wanted = is_minority ? count : total - count;
    struct set sampled = sample_table(set, wanted, rng);
    if (UNLIKELY(set_count(sampled) < wanted)) { /* out of memory: avoid the temporary set */
        set_free(sampled);
        sample_sequential(set, count, rng, copies);
        return;
    }
    struct set source = is_minority ? sampled : set;
    while (set_next(source, &iter, &member))
        if (is_minority || !set_has(sampled, &member))
            copy_member(copies, &member);
    set_free(sampled);
}

/* ---- SPOP ---- */

/* Pops one member and replies with it. */
static void pop_one(struct exec *x, struct key_view *kv) {
    struct effect_batch copies = {.count = 0};
    struct set set = set_of(kv->entry);
    struct set_member member = set_random(set, &x->engine->rng);
    size_t at = 0;
    copy_member(&copies, &member);
    must(next_copy(&copies, &at, &member));
    cmd_set_reply(x->out, &member);
    must(set_remove(&set, &member));
    bool is_deleted = cmd_set_close(kv, set);
    effect_put(kv, 3, (struct bytes[]){BYTES_LIT("SREM"), kv->key, member.text});
    exec_event(kv, EVENT_SET, "spop");
    if (is_deleted)
        exec_event(kv, EVENT_GENERIC, "del");
    buf_deinit(&copies.text);
}

/* Pops `count` members; `count` is less than the cardinality. */
static void pop_some(struct exec *x, struct key_view *kv, size_t count) {
    struct effect_batch copies = {.count = 0};
    struct set set = set_of(kv->entry);
    struct set_member member;
    sample_distinct(set, count, &x->engine->rng, &copies);
    for (size_t at = 0; next_copy(&copies, &at, &member);)
        must(set_remove(&set, &member));
    cmd_set_close(kv, set);
    resp_set(x->out, copies.count);
    reply_copies(x, &copies);
    effect_srem(kv, &copies);
    *effect_dirty_counter(kv) += copies.count - 1;
    exec_event(kv, EVENT_SET, "spop");
    buf_deinit(&copies.text);
}

/* Pops all members and deletes the key. */
static void pop_all(struct exec *x, struct key_view *kv) {
    struct set set = set_of(kv->entry);
    struct set_iter iter = {0};
    struct set_member member;
    size_t count = set_count(set);
    resp_set(x->out, count);
    while (set_next(set, &iter, &member))
        cmd_set_reply(x->out, &member);
    key_delete(kv);
    effect_put_del(kv);
    *effect_dirty_counter(kv) += count - 1;
    exec_event(kv, EVENT_SET, "spop");
    exec_event(kv, EVENT_GENERIC, "del");
}

/* SPOP key [count] */
void cmd_spop(struct exec *x) {
    struct key_view kv;
    int64_t count = 1;
    bool has_count = x->argc == 3;
    if (x->argc > 3) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    if (has_count && !cmd_arg_int_or(x, 2, &count, REPLY_ERR_NOT_POSITIVE))
        return;
    if (count < 0) {
        resp_err(x->out, REPLY_ERR_NOT_POSITIVE);
        return;
    }
    bool exists = key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_SET))
        return;
    if (exists && count > 0 && field_expiry_is_past(x, entry_field_expire_ms(kv.entry))) {
        field_expiry_purge(&kv);
        if (exec_is_stopped(x))
            return;
        exists = kv.entry != NULL;
    }
    if (!exists && !has_count)
        resp_null(x->out);
    else if (!exists || count == 0)
        resp_set(x->out, 0);
    else if (!has_count)
        pop_one(x, &kv);
    else if ((uint64_t)count >= set_count(set_of(kv.entry)))
        pop_all(x, &kv);
    else
        pop_some(x, &kv, (size_t)count);
}

/* ---- SRANDMEMBER ---- */

/* Replies with `count` members sampled with replacement. */
static void reply_with_replacement(struct exec *x, struct set set, uint64_t count) {
    resp_array(x->out, count);
    while (count-- > 0 && exec_spend(x, CMD_ELEMENT_WORK)) {
        struct set_member member = set_random(set, &x->engine->rng);
        cmd_set_reply(x->out, &member);
    }
}

/* Replies with up to `count` distinct members. */
static void reply_distinct(struct exec *x, struct set set, uint64_t count) {
    size_t total = set_count(set);
    struct set_iter iter = {0};
    struct set_member member;
    if (count >= total) {
        resp_array(x->out, total);
        while (set_next(set, &iter, &member))
            cmd_set_reply(x->out, &member);
        return;
    }
    struct effect_batch copies = {.count = 0};
    sample_distinct(set, (size_t)count, &x->engine->rng, &copies);
    resp_array(x->out, copies.count);
    reply_copies(x, &copies);
    buf_deinit(&copies.text);
}

/* SRANDMEMBER key [count] */
void cmd_srandmember(struct exec *x) {
    struct key_view kv;
    int64_t count = 1;
    bool has_count = x->argc == 3;
    if (x->argc > 3) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    if (has_count && !cmd_arg_int(x, 2, &count))
        return;
    if (count == INT64_MIN) {
        resp_errorf(x->out, "ERR value is out of range, value must between %lld and %lld",
                    -(long long)INT64_MAX, (long long)INT64_MAX);
        return;
    }
    bool exists = key_open_read(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_SET))
        return;
    if (!exists || hash_has_ttls(kv.entry)) {
        cmd_fields_reply_sample(&kv, (struct cmd_fields_sample){has_count, count, false});
        return;
    }
    struct set set = set_of(kv.entry);
    if (!has_count) {
        struct set_member member = set_random(set, &x->engine->rng);
        cmd_set_reply(x->out, &member);
    } else if (count == 0) {
        resp_array(x->out, 0);
    } else if (count < 0) {
        if (cmd_check_sample_count(x, count))
            reply_with_replacement(x, set, (uint64_t)-count);
    } else {
        reply_distinct(x, set, (uint64_t)count);
    }
}
