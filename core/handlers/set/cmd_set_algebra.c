/* cmd_set_algebra.c: SINTER, SUNION, SDIFF and their STORE and CARD variants.
 *
 * Each operation streams its result to a sink, which replies, counts up to a limit, or builds a set.
 *
 *   intersection  Iterates over the smallest set and probes the others, smallest first.
 *   difference    Iterates over the first set and probes the others, largest first. If merging the others is cheaper
 *                 than probing each, it probes their union instead.
 *   union         Iterates over all sets. To skip duplicates it probes the earlier sets or, if there are many, a
 *                 temporary set. A sink that builds a set needs neither; it starts as a copy of the largest input if
 *                 that is a large hash table, since copying is much cheaper than inserting.
 *
 * If all sets are intsets, the result is computed as a sorted array, in one pass over each.
 *
 * Probing a large table misses the CPU cache. Members are therefore read in batches, and their lookups in the first
 * probed set are prefetched. If that set is a listpack, a finder reads it once for all lookups.
 *
 * Naming a key again changes no result, so a long list of keys is cleared of repetitions. The work is then linear in
 * the sizes of the sets.
 *
 * Expired members are skipped. A stored result is built without TTLs, and gets them in a second pass.
 *
 * The destination is opened after all reads, because it may also be a source.
 *
 * If a source has member TTLs, the whole result goes to the AOF and the replicas, because a replay could see other
 * members. Redis propagates the command unchanged, so its replicas must consult their clock. */
#include "core/base/min_max.h"
#include "core/handlers/cmd_memory.h"
#include "core/handlers/set/cmd_set.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/ds/hll.h"
#include "core/ds/intset.h"

#include <stdlib.h>

enum set_op {
    OP_INTER,
    OP_UNION,
    OP_DIFF,
};

enum {
    UNION_PROBE_MAX = 4,  /* a union of more sets deduplicates with a temporary set */
    REPEATS_KEPT_MAX = 4, /* with at most this many operands, repeated keys are not looked for */
    MEMBER_ADD_COST = 3,  /* cost of an insert relative to a lookup */
    /* Most values that compute_numbers handles; a union counts them again for each merge. */
    NUMBERS_MAX = 1 << 16,
};

/* The input sets. A missing key has a NULL object. */
struct operands {
    struct set *sets;
    size_t count;
    int64_t live_from_ms; /* see set_iter */
    enum set_op op;
};

/* Receives the members of the result. */
struct sink {
    bool (*put)(struct sink *sink, const struct set_member *member); /* returns false to stop */
    struct exec *x;
    size_t found;
    size_t limit; /* stop when `found` reaches this; 0: no limit */
    struct set set;
    struct set_rules rules;
    struct listpack_finder *finder; /* for `set` */
    bool is_deduping;               /* the sink builds `set`, and so removes duplicates itself */
    bool is_out_of_memory;
};

/* ---- operands ---- */

/* Removes the operands whose key was named before. A difference keeps the repetitions of its first key, because they
 * make the result empty. */
static void operands_drop_repeats(const struct exec *x, enum set_op op, int first,
                                  struct operands *operands) {
    uint32_t *firsts = cmd_find_repeats(x->argv + first, operands->count);
    size_t kept = 0;
    for (size_t i = 0; i < operands->count; i++)
        if (firsts[i] == i || (op == OP_DIFF && firsts[i] == 0))
            operands->sets[kept++] = operands->sets[i];
    operands->count = kept;
    mem_free(firsts);
}

/* Opens `count` keys starting at argv[first]. Returns false after replying with an error. The caller frees
 * operands->sets in either case. */
static bool operands_open(struct exec *x, enum set_op op, int first, size_t count,
                          struct operands *operands) {
    bool is_error;
    operands->sets = mem_alloc(count * sizeof *operands->sets);
    operands->count = count;
    operands->op = op;
    operands->live_from_ms = cmd_fields_live_from_ms(x);
    for (size_t i = 0; i < count; i++) {
        (void)cmd_set_open_read(x, x->argv[first + (int)i], &operands->sets[i], &is_error);
        if (is_error)
            return false;
    }
    if (count > REPEATS_KEPT_MAX)
        operands_drop_repeats(x, op, first, operands);
    return true;
}

static size_t count_of(const struct set *set) {
    return set->object == NULL ? 0 : set_count(*set);
}

static int compare_ascending(const void *a, const void *b) {
    size_t left = count_of(a);
    size_t right = count_of(b);
    return left < right ? -1 : left > right;
}

static int compare_descending(const void *a, const void *b) {
    return compare_ascending(b, a);
}

/* ---- iteration with prefetch ---- */

/* Iterates over `set` and prefetches each member's lookup in `probed`. */
struct cursor {
    struct exec *x;
    struct set set;
    const struct set *probed;       /* NULL: none */
    struct listpack_finder *finder; /* for `probed` */
    struct set_iter iter;
    size_t count;
    size_t at;
    struct set_member members[VALUE_PREFETCH_BATCH];
    struct listpack_finder room;
};

static void cursor_init(struct cursor *cursor, struct exec *x, struct set set, const struct set *probed) {
    cursor->x = x;
    cursor->set = set;
    cursor->probed = probed;
    cursor->finder = listpack_finder_init(&cursor->room, set_count(set));
    cursor->iter = (struct set_iter){.live_from_ms = cmd_fields_live_from_ms(x)};
    cursor->at = cursor->count = 0;
}

static bool cursor_refill(struct cursor *cursor) {
    char scratch[VALUE_PREFETCH_BATCH][NUM_INT_TEXT_MAX];
    struct bytes texts[VALUE_PREFETCH_BATCH];
    cursor->at = cursor->count = 0;
    while (cursor->count < VALUE_PREFETCH_BATCH &&
           set_next(cursor->set, &cursor->iter, &cursor->members[cursor->count]))
        cursor->count++;
    if (cursor->probed != NULL && cursor->probed->object != NULL && set_is_table(*cursor->probed)) {
        for (size_t i = 0; i < cursor->count; i++)
            texts[i] = set_member_bytes(&cursor->members[i], scratch[i]);
        set_prefetch_ahead(*cursor->probed, (struct value_elements){texts, cursor->count, 1}, 0);
    }
    return cursor->count > 0 && exec_spend(cursor->x, (int64_t)cursor->count * CMD_ELEMENT_WORK);
}

/* Looks up a member in any input set. */
static bool cursor_probe(const struct cursor *cursor, const struct set *set,
                         const struct set_member *member) {
    return set_has_live(*set, member, set == cursor->probed ? cursor->finder : NULL,
                        cursor->iter.live_from_ms);
}

/* True if the member is in one of sets[0 .. count). */
static bool is_in_any(const struct cursor *cursor, const struct set *sets, size_t count,
                      const struct set_member *member) {
    for (size_t i = 0; i < count; i++)
        if (sets[i].object != NULL && cursor_probe(cursor, &sets[i], member))
            return true;
    return false;
}

/* The next member; NULL at the end, or if the command must stop. */
static const struct set_member *cursor_next(struct cursor *cursor) {
    if (cursor->at == cursor->count && !cursor_refill(cursor))
        return NULL;
    return &cursor->members[cursor->at++];
}

/* ---- operations; each returns false if a temporary set runs out of memory ---- */

/* The caller has sorted the sets in ascending order of size. */
static bool compute_inter(struct operands *operands, struct sink *sink) {
    struct set *sets = operands->sets;
    const struct set_member *member;
    if (count_of(&sets[0]) == 0)
        return true;
    struct cursor cursor;
    cursor_init(&cursor, sink->x, sets[0], operands->count > 1 ? &sets[1] : NULL);
    while ((member = cursor_next(&cursor)) != NULL) {
        size_t i = 1;
        while (i < operands->count &&
               (sets[i].object == sets[0].object || cursor_probe(&cursor, &sets[i], member)))
            i++;
        if (i == operands->count && !sink->put(sink, member))
            break;
    }
    return true;
}

/* Gives the union of the sets in *set_out, which the caller frees even on failure. */
static bool merge_sets(const struct operands *operands, const struct set_rules *rules, struct set *set_out) {
    struct set_member first = set_member_text(BYTES_LIT(""));
    *set_out = set_new(&first, SIZE_MAX, rules); /* forces the hash table encoding */
    const struct set *sets = operands->sets;
    for (size_t i = 0; i < operands->count; i++) {
        struct set_iter iter = {.live_from_ms = operands->live_from_ms};
        struct set_member member;
        while (sets[i].object != NULL && set_next(sets[i], &iter, &member))
            if (set_add(set_out, &member, rules) == SET_NO_MEMORY)
                return false;
    }
    return true;
}

static bool compute_diff(struct operands *operands, struct sink *sink) {
    struct set *first = &operands->sets[0];
    struct set *others = first + 1;
    size_t other_count = operands->count - 1;
    struct set merged = {NULL, SET_TABLE};
    const struct set_member *member;
    size_t others_total = 0;
    bool ok = true;
    if (first->object == NULL)
        return true;
    for (size_t i = 0; i < other_count; i++) {
        if (others[i].object == first->object)
            return true; /* the result is empty */
        others_total += count_of(&others[i]);
    }
    qsort(others, other_count, sizeof *others, compare_descending);
    while (other_count > 0 && count_of(&others[other_count - 1]) == 0)
        other_count--;
    /* Merge the others if that is cheaper than probing each. On average, a hit probes half of them. */
    if (other_count > 1 && set_count(*first) * (other_count - 1) / 2 > others_total * MEMBER_ADD_COST) {
        ok = merge_sets(&(struct operands){others, other_count, operands->live_from_ms, OP_UNION},
                        &sink->rules, &merged);
        others = &merged;
        other_count = 1;
    }
    struct cursor cursor;
    cursor_init(&cursor, sink->x, *first, other_count > 0 ? others : NULL);
    while (ok && (member = cursor_next(&cursor)) != NULL)
        if (!is_in_any(&cursor, others, other_count, member) && !sink->put(sink, member))
            break;
    if (merged.object != NULL)
        set_free(merged);
    return ok;
}

/* Initializes the result as a copy of `largest` where that pays off, and returns whether it did. */
static bool copy_largest(const struct set *largest, struct sink *sink) {
    size_t count = count_of(largest);
    if (!sink->is_deduping || count <= sink->rules.intset_max || count <= sink->rules.listpack_max ||
        largest->encoding != SET_TABLE)
        return false;
    sink->set = (struct set){set_value_ops.dup(largest->object, SET_TABLE), SET_TABLE};
    return true;
}

static bool compute_union(struct operands *operands, struct sink *sink) {
    struct set *sets = operands->sets;
    const struct set_member *member;
    struct set_member any = set_member_text(BYTES_LIT(""));
    qsort(sets, operands->count, sizeof *sets, compare_descending);
    while (operands->count > 0 && count_of(&sets[operands->count - 1]) == 0)
        operands->count--;
    bool is_probing = !sink->is_deduping && operands->count <= UNION_PROBE_MAX;
    bool uses_seen_set = !sink->is_deduping && !is_probing;
    bool should_continue = true;
    struct set seen = {NULL, SET_TABLE};
    const struct set *probed = is_probing ? &sets[0] : uses_seen_set ? &seen : &sink->set;
    enum set_added result = SET_ADDED;
    if (uses_seen_set)
        seen = set_new(&any, SIZE_MAX, &sink->rules);
    size_t first = operands->count > 0 && copy_largest(&sets[0], sink) ? 1 : 0;
    for (size_t i = first; i < operands->count && should_continue; i++) {
        struct cursor cursor;
        cursor_init(&cursor, sink->x, sets[i], i == 0 ? NULL : probed);
        while (should_continue && (member = cursor_next(&cursor)) != NULL) {
            if (is_probing && is_in_any(&cursor, sets, i, member))
                continue;
            result = uses_seen_set ? set_add(&seen, member, &sink->rules) : SET_ADDED;
            should_continue = result == SET_PRESENT || (result == SET_ADDED && sink->put(sink, member));
        }
    }
    if (seen.object != NULL)
        set_free(seen);
    return result != SET_NO_MEMORY;
}

/* ---- intsets ---- */

/* The most values that compute_numbers would hold, or 0 if it cannot be used: an operand is no intset, or there are too
 * many values. */
static size_t numbers_room(enum set_op op, const struct operands *operands) {
    size_t total = 0;
    size_t merged = 0;
    for (const struct set *set = operands->sets; set < operands->sets + operands->count; set++) {
        if (set->object != NULL && set->encoding != SET_INTSET)
            return 0;
        total += count_of(set);
        merged += total;
    }
    size_t first = count_of(&operands->sets[0]);
    return (op == OP_UNION ? merged : first) > NUMBERS_MAX ? 0 : op == OP_UNION ? total : first;
}

/* Computes the result from intsets as a sorted array of at most `room` values, and passes it to the sink. */
static void compute_numbers(enum set_op op, const struct operands *operands, size_t room, struct sink *sink) {
    int64_t *block = mem_alloc((op == OP_UNION ? 2 : 1) * room * sizeof *block);
    int64_t *values = block;
    size_t count = 0;
    for (const struct set *set = operands->sets; set < operands->sets + operands->count; set++) {
        if (set->object == NULL)
            continue;
        if (op == OP_UNION || set == operands->sets) {
            int64_t *merged = op == OP_UNION && values == block ? block + room : block;
            count = intset_merge(set->object, values, count, merged);
            values = merged;
        } else {
            count = intset_filter(set->object, values, count, op == OP_INTER);
        }
    }
    if (sink->is_deduping && count > 0 && count <= sink->rules.intset_max)
        sink->set = (struct set){intset_new_of(values, count), SET_INTSET};
    else
        for (size_t i = 0; i < count && sink->put(sink, &(struct set_member){BYTES_NONE, values[i]}); i++)
            continue;
    mem_free(block);
}

/* Streams the result to the sink. Returns false if out of memory, or if the command must stop. */
static bool compute(enum set_op op, struct operands *operands, struct sink *sink) {
    bool ok = false;
    sink->rules = cmd_set_rules(sink->x);
    if (op == OP_INTER) /* a missing key comes first */
        qsort(operands->sets, operands->count, sizeof *operands->sets, compare_ascending);
    size_t room = numbers_room(op, operands);
    if (room > 0) {
        compute_numbers(op, operands, room, sink);
        return !sink->is_out_of_memory;
    }
    switch (op) {
    case OP_INTER: ok = compute_inter(operands, sink); break;
    case OP_UNION: ok = compute_union(operands, sink); break;
    case OP_DIFF: ok = compute_diff(operands, sink); break;
    }
    return ok && !sink->is_out_of_memory && !exec_is_stopped(sink->x);
}

/* ---- SINTER, SUNION, SDIFF ---- */

static bool put_reply(struct sink *sink, const struct set_member *member) {
    cmd_set_reply(sink->x->out, member);
    sink->found++;
    return true;
}

static void reply_members(struct exec *x, enum set_op op) {
    struct operands operands;
    struct sink sink = {.put = put_reply, .x = x};
    if (operands_open(x, op, 1, (size_t)x->argc - 1, &operands)) {
        size_t mark = resp_defer(x->out);
        if (compute(op, &operands, &sink)) {
            resp_defer_set(x->out, mark, sink.found);
        } else {
            resp_undo(x->out, mark);
            cmd_reply_no_memory(x);
        }
    }
    mem_free(operands.sets);
}

/* SINTER key [key ...] */
void cmd_sinter(struct exec *x) {
    reply_members(x, OP_INTER);
}

/* SUNION key [key ...] */
void cmd_sunion(struct exec *x) {
    reply_members(x, OP_UNION);
}

/* SDIFF key [key ...] */
void cmd_sdiff(struct exec *x) {
    reply_members(x, OP_DIFF);
}

/* ---- SINTERSTORE, SUNIONSTORE, SDIFFSTORE ---- */

static bool put_set(struct sink *sink, const struct set_member *member) {
    if (sink->set.object == NULL)
        sink->set = set_new(member, 1, &sink->rules);
    sink->is_out_of_memory = set_add_with(&sink->set, member, &sink->rules, sink->finder) == SET_NO_MEMORY;
    return !sink->is_out_of_memory;
}

/* Merges the TTLs of operand `nth` into the result `e`. As in Redis 8.12, a union takes the latest expiry of a member
 * and an intersection the earliest. An operand in which the member has no TTL does not count. */
static void merge_ttls(struct sink *sink, const struct operands *operands, size_t nth, struct entry *e) {
    struct hash_limits limits = set_ttl_limits(&sink->rules);
    const struct set *source = &operands->sets[nth];
    bool is_union = operands->op == OP_UNION;
    const struct set_member *member;
    struct cursor cursor;
    cursor_init(&cursor, sink->x, is_union ? *source : operands->sets[0], source);
    while (!sink->is_out_of_memory && (member = cursor_next(&cursor)) != NULL) {
        char scratch[NUM_INT_TEXT_MAX];
        int64_t expire_ms, merged_ms = HASH_NO_EXPIRE;
        struct set result = set_of(e);
        if (!set_find_expire(*source, member, cursor.finder, &expire_ms) || expire_ms == HASH_NO_EXPIRE ||
            !(set_has_ttls(result) ? set_find_expire(result, member, NULL, &merged_ms)
                                   : set_has(result, member)))
            continue;
        if (merged_ms != HASH_NO_EXPIRE && (is_union ? expire_ms <= merged_ms : expire_ms >= merged_ms))
            continue;
        set_enable_ttls(e, &limits);
        sink->is_out_of_memory = hash_put(e, &limits, set_member_bytes(member, scratch), BYTES_LIT(""),
                                          expire_ms) == HASH_NO_MEMORY;
    }
}

/* Takes the sink's set and gives it as an entry, with its TTLs. Returns NULL if out of memory, or if the command must
 * stop. */
static struct entry *result_entry(struct sink *sink, const struct operands *operands) {
    set_compact(&sink->set, &sink->rules);
    struct entry *e =
        entry_new_object(sink->x->argv[1], VALUE_SET, (uint8_t)sink->set.encoding, sink->set.object);
    for (size_t i = 0; i < (operands->op == OP_DIFF ? 1 : operands->count); i++)
        if (set_has_ttls(operands->sets[i]))
            merge_ttls(sink, operands, i, e);
    if (!sink->is_out_of_memory && !exec_is_stopped(sink->x))
        return e;
    entry_free(e);
    return NULL;
}

/* Stores the result in argv[1], replacing any value. */
static void store_result(struct exec *x, struct sink *sink, const struct operands *operands,
                         const char *event) {
    struct key_view kv;
    bool is_empty = sink->set.object == NULL;
    struct entry *e = is_empty ? NULL : result_entry(sink, operands);
    if (e == NULL && !is_empty) {
        cmd_reply_no_memory(x);
        return;
    }
    bool exists = key_open_write(x, x->argv[1], &kv);
    if (is_empty) {
        if (exists)
            cmd_delete(&kv);
        resp_int(x->out, 0);
        return;
    }
    if (!cmd_memory_may_store(&kv, e, 0))
        return;
    key_put(&kv, e);
    cmd_effect_store(&kv, true);
    exec_event(&kv, EVENT_SET, event);
    resp_int(x->out, (int64_t)set_count(set_of(kv.entry)));
}

static void store_members(struct exec *x, enum set_op op, const char *event) {
    struct operands operands;
    struct listpack_finder room;
    struct sink sink = {.put = put_set,
                        .x = x,
                        .is_deduping = true,
                        .finder = listpack_finder_init(&room, LISTPACK_FINDER_SLOTS)};
    if (operands_open(x, op, 2, (size_t)x->argc - 2, &operands)) {
        if (compute(op, &operands, &sink)) {
            store_result(x, &sink, &operands, event);
        } else {
            if (sink.set.object != NULL)
                set_free(sink.set);
            cmd_reply_no_memory(x);
        }
    }
    mem_free(operands.sets);
}

/* SINTERSTORE destination key [key ...] */
void cmd_sinterstore(struct exec *x) {
    store_members(x, OP_INTER, "sinterstore");
}

/* SUNIONSTORE destination key [key ...] */
void cmd_sunionstore(struct exec *x) {
    store_members(x, OP_UNION, "sunionstore");
}

/* SDIFFSTORE destination key [key ...] */
void cmd_sdiffstore(struct exec *x) {
    store_members(x, OP_DIFF, "sdiffstore");
}

/* ---- SINTERCARD, SUNIONCARD, SDIFFCARD ---- */

static bool put_count(struct sink *sink, const struct set_member *member) {
    (void)member;
    return ++sink->found != sink->limit;
}

/* Parses numkeys and the options after the keys. Returns false after replying with an error. */
static bool card_args(struct exec *x, bool may_approximate, int64_t *keys_out, int64_t *limit_out,
                      bool *is_approximate_out) {
    *limit_out = 0;
    *is_approximate_out = false;
    if (!cmd_arg_int_or(x, 1, keys_out, REPLY_ERR_NUMKEYS))
        return false;
    if (*keys_out < 1) {
        resp_err(x->out, REPLY_ERR_NUMKEYS);
        return false;
    }
    if (*keys_out > x->argc - 2) {
        resp_error(x->out, BYTES_LIT("ERR Number of keys can't be greater than number of args"));
        return false;
    }
    for (int i = 2 + (int)*keys_out; i < x->argc; i++) {
        if (bytes_is_word(x->argv[i], "limit") && i + 1 < x->argc) {
            if (!cmd_arg_int_or(x, ++i, limit_out, REPLY_ERR_LIMIT_NEGATIVE))
                return false;
            if (*limit_out < 0) {
                resp_err(x->out, REPLY_ERR_LIMIT_NEGATIVE);
                return false;
            }
        } else if (may_approximate && bytes_is_word(x->argv[i], "approx")) {
            *is_approximate_out = true;
        } else {
            resp_err(x->out, REPLY_ERR_SYNTAX);
            return false;
        }
    }
    return true;
}

/* Estimates the cardinality of the union in constant memory, using a HyperLogLog. */
static size_t approximate_union(const struct operands *operands) {
    uint8_t *registers = mem_zalloc(HLL_REGISTERS);
    for (size_t i = 0; i < operands->count; i++) {
        struct set_iter iter = {.live_from_ms = operands->live_from_ms};
        struct set_member member;
        char scratch[NUM_INT_TEXT_MAX];
        while (operands->sets[i].object != NULL && set_next(operands->sets[i], &iter, &member))
            hll_registers_add(registers, set_member_bytes(&member, scratch));
    }
    uint64_t count = hll_registers_count(registers);
    mem_free(registers);
    return (size_t)count;
}

static void reply_card(struct exec *x, enum set_op op) {
    int64_t keys;
    int64_t limit;
    bool is_approximate;
    struct operands operands;
    struct sink sink = {.put = put_count, .x = x};
    if (!card_args(x, op == OP_UNION, &keys, &limit, &is_approximate))
        return;
    sink.limit = (size_t)limit;
    if (operands_open(x, op, 2, (size_t)keys, &operands)) {
        if (is_approximate) {
            size_t count = approximate_union(&operands);
            resp_int(x->out, (int64_t)(sink.limit != 0 ? MIN_OF(count, sink.limit) : count));
        } else if (compute(op, &operands, &sink)) {
            resp_int(x->out, (int64_t)sink.found);
        } else {
            cmd_reply_no_memory(x);
        }
    }
    mem_free(operands.sets);
}

/* SINTERCARD numkeys key [key ...] [LIMIT limit] */
void cmd_sintercard(struct exec *x) {
    reply_card(x, OP_INTER);
}

/* SUNIONCARD numkeys key [key ...] [APPROX] [LIMIT limit] */
void cmd_sunioncard(struct exec *x) {
    reply_card(x, OP_UNION);
}

/* SDIFFCARD numkeys key [key ...] [LIMIT limit] */
void cmd_sdiffcard(struct exec *x) {
    reply_card(x, OP_DIFF);
}
