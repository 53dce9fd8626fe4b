/* cmd_zset_algebra.c: ZUNION, ZINTER, ZDIFF, their STORE variants, and ZINTERCARD.
 *
 * Inputs are sorted sets or plain sets, whose members have score 1. Unions and intersections process them from
 * smallest to largest, so an intersection iterates over the smallest input only.
 *
 * The result is built separately and stored when complete, so the destination may also be an input. */
#include "core/base/min_max.h"
#include "core/handlers/fields/cmd_fields.h"
#include "core/handlers/zset/cmd_zset.h"
#include "core/value/set.h"

#include <math.h>
#include <stdlib.h>

enum zalgebra_op { ZALGEBRA_UNION, ZALGEBRA_INTER, ZALGEBRA_DIFF };

enum zaggregate { ZAGGREGATE_SUM, ZAGGREGATE_MIN, ZAGGREGATE_MAX, ZAGGREGATE_COUNT };

/* One input. */
struct zinput {
    enum { ZINPUT_NONE, ZINPUT_ZSET, ZINPUT_SET } kind;
    struct zset zset;
    struct set set;
    int64_t live_from_ms; /* see set_iter */
    size_t count;         /* including expired members */
    double weight;
    size_t position; /* the input's position among the arguments */
};

/* Iterator over one input. It reads a batch ahead, and prefetches the lookups of those members in `probed`. */
struct zinput_iter {
    struct bytes name; /* the current member */
    double score;
    const struct zinput *input;
    const struct zinput *probed;    /* may be NULL */
    struct listpack_finder *finder; /* for `probed` */
    struct zset_iter zset;
    struct set_iter set;
    size_t count;
    size_t at;
    struct bytes names[VALUE_PREFETCH_BATCH];
    double scores[VALUE_PREFETCH_BATCH];
    char scratch[VALUE_PREFETCH_BATCH][NUM_INT_TEXT_MAX];
    struct listpack_finder room;
};

/* Parsed arguments. */
struct zalgebra {
    struct exec *x;
    enum zalgebra_op op;
    struct zinput *inputs;
    size_t input_count;
    enum zaggregate aggregate;
    bool is_stored;
    bool has_scores; /* WITHSCORES */
    int64_t limit;   /* ZINTERCARD; 0: none */
};

/* Describes one command variant. */
struct zalgebra_variant {
    enum zalgebra_op op;
    int numkeys_at;
    const char *store_event; /* NULL: reply with the result instead of storing it */
    bool is_card;
};

/* ---- inputs ---- */

static bool open_input(struct exec *x, struct bytes key, struct zinput *input) {
    struct key_view kv;
    *input = (struct zinput){.kind = ZINPUT_NONE, .weight = 1};
    if (!key_open_read(x, key, &kv))
        return true;
    if (entry_type(kv.entry) == VALUE_SET) {
        cmd_fields_note_source(&kv);
        input->live_from_ms = cmd_fields_live_from_ms(x);
        input->kind = ZINPUT_SET;
        input->set = set_of(kv.entry);
        input->count = set_count(input->set);
        return true;
    }
    if (!key_check_type(&kv, VALUE_ZSET))
        return false;
    input->kind = ZINPUT_ZSET;
    input->zset = zset_of(kv.entry);
    input->count = zset_count(&input->zset);
    return true;
}

static void input_iter_begin(struct zinput_iter *it, const struct zinput *input,
                             const struct zinput *probed) {
    it->input = input;
    it->probed = probed;
    it->finder = listpack_finder_init(&it->room, input->count);
    it->set = (struct set_iter){.live_from_ms = input->live_from_ms};
    it->at = it->count = 0;
    if (input->kind == ZINPUT_ZSET)
        zset_iter_begin(&it->zset, &input->zset, 0, false);
}

/* Reads the input's next member into place i of the batch. */
static bool input_iter_read(struct zinput_iter *it, size_t i) {
    struct set_member member;
    switch (it->input->kind) {
    case ZINPUT_NONE: return false;
    case ZINPUT_ZSET:
        if (!zset_iter_next(&it->zset))
            return false;
        it->names[i] = it->zset.name;
        if (it->zset.name.ptr == it->zset.scratch) /* an integer */
            it->names[i].ptr = memcpy(it->scratch[i], it->zset.scratch, NUM_INT_TEXT_MAX);
        it->scores[i] = it->zset.score;
        return true;
    case ZINPUT_SET:
        if (!set_next(it->input->set, &it->set, &member))
            return false;
        it->names[i] = set_member_bytes(&member, it->scratch[i]);
        it->scores[i] = 1;
        return true;
    }
    must(false);
}

static bool input_iter_next(struct zinput_iter *it) {
    if (it->at == it->count) {
        if (it->count % VALUE_PREFETCH_BATCH != 0) /* the last batch was short */
            return false;
        for (it->at = it->count = 0; it->count < VALUE_PREFETCH_BATCH && input_iter_read(it, it->count);)
            it->count++;
        if (it->count == 0)
            return false;
        struct value_elements batch = {it->names, it->count, 1};
        if (it->probed != NULL && it->probed->kind == ZINPUT_SET)
            set_prefetch_ahead(it->probed->set, batch, 0);
        else if (it->probed != NULL && it->probed->kind == ZINPUT_ZSET)
            value_prefetch_ahead(&zset_value_ops, it->probed->zset.object, (uint8_t)it->probed->zset.encoding,
                                 batch, 0);
    }
    it->name = it->names[it->at];
    it->score = it->scores[it->at++];
    return true;
}

/* Looks up the current member in another input. */
static bool input_find(const struct zinput_iter *it, const struct zinput *input, double *score_out) {
    struct listpack_finder *finder = input == it->probed ? it->finder : NULL;
    *score_out = 1;
    switch (input->kind) {
    case ZINPUT_NONE: return false;
    case ZINPUT_SET:
        return set_has_live(input->set, &(struct set_member){it->name, 0}, finder, input->live_from_ms);
    case ZINPUT_ZSET: {
        struct zset_pos pos = zset_lookup_with(&input->zset, it->name, finder);
        *score_out = pos.score;
        return pos.is_found;
    }
    }
    must(false);
}

/* Orders inputs by size, and then by position. The order must be total, because floating-point sums depend on it and a
 * replay must get the same sums with any qsort. */
static int compare_counts(const void *a, const void *b) {
    const struct zinput *left = a;
    const struct zinput *right = b;
    if (left->count == right->count)
        return (left->position > right->position) - (left->position < right->position);
    return (left->count > right->count) - (left->count < right->count);
}

/* ---- arguments ---- */

static bool read_weights(struct exec *x, int at, struct zalgebra *a) {
    for (size_t i = 0; i < a->input_count; i++)
        if (!num_parse_double(x->argv[at + (int)i], &a->inputs[i].weight)) {
            resp_err(x->out, REPLY_ERR_WEIGHT_FLOAT);
            return false;
        }
    return true;
}

static bool read_aggregate(struct bytes arg, enum zaggregate *aggregate_out) {
    static const char *const words[] = {"sum", "min", "max", "count"};
    for (size_t i = 0; i < COUNT_OF(words); i++)
        if (bytes_is_word(arg, words[i])) {
            *aggregate_out = (enum zaggregate)i;
            return true;
        }
    return false;
}

/* Parses the options after the keys. Returns false after replying with an error. */
static bool read_algebra_options(struct exec *x, const struct zalgebra_variant *variant, int at,
                                 struct zalgebra *a) {
    bool allows_weights = variant->op != ZALGEBRA_DIFF && !variant->is_card;
    while (at < x->argc) {
        int left = x->argc - at - 1;
        struct bytes arg = x->argv[at];
        if (allows_weights && (size_t)left >= a->input_count && bytes_is_word(arg, "weights")) {
            if (!read_weights(x, at + 1, a))
                return false;
            at += 1 + (int)a->input_count;
        } else if (allows_weights && left >= 1 && bytes_is_word(arg, "aggregate") &&
                   read_aggregate(x->argv[at + 1], &a->aggregate)) {
            at += 2;
        } else if (variant->store_event == NULL && !variant->is_card && bytes_is_word(arg, "withscores")) {
            a->has_scores = true;
            at++;
        } else if (variant->is_card && left >= 1 && bytes_is_word(arg, "limit")) {
            if (!num_parse_int(x->argv[at + 1], &a->limit) || a->limit < 0) {
                resp_err(x->out, REPLY_ERR_LIMIT_NEGATIVE);
                return false;
            }
            at += 2;
        } else {
            resp_err(x->out, REPLY_ERR_SYNTAX);
            return false;
        }
    }
    return true;
}

/* Parses the arguments and opens the inputs. Returns false after replying with an error. The caller frees a->inputs
 * in either case. */
static bool read_algebra_arguments(struct exec *x, const struct zalgebra_variant *variant,
                                   struct zalgebra *a) {
    int64_t numkeys;
    *a = (struct zalgebra){.x = x, .op = variant->op, .is_stored = variant->store_event != NULL};
    if (!cmd_arg_int(x, variant->numkeys_at, &numkeys))
        return false;
    if (numkeys < 1) {
        resp_errorf(x->out, "ERR at least 1 input key is needed for '%s' command", x->command->fullname);
        return false;
    }
    if (numkeys > x->argc - variant->numkeys_at - 1) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return false;
    }
    a->input_count = (size_t)numkeys;
    a->inputs = mem_alloc(a->input_count * sizeof(*a->inputs));
    for (size_t i = 0; i < a->input_count; i++) {
        if (!open_input(x, x->argv[variant->numkeys_at + 1 + (int)i], &a->inputs[i]))
            return false;
        a->inputs[i].position = i;
    }
    return read_algebra_options(x, variant, variant->numkeys_at + 1 + (int)numkeys, a);
}

/* ---- results ---- */

enum { HASHED_BYTES_PER_NS = 8 };

static double weighted_score(const struct zalgebra *a, const struct zinput *input, double score) {
    return a->aggregate == ZAGGREGATE_COUNT ? input->weight : input->weight * score;
}

/* As in Redis, the sum of +inf and -inf is 0. */
static double aggregate(const struct zalgebra *a, double sum, double score) {
    switch (a->aggregate) {
    case ZAGGREGATE_SUM:
    case ZAGGREGATE_COUNT: return isnan(sum + score) ? 0 : sum + score;
    case ZAGGREGATE_MIN: return MIN_OF(score, sum);
    case ZAGGREGATE_MAX: return MAX_OF(score, sum);
    }
    must(false);
}

/* The result being built. Functions that add to it return false if out of memory, or if the command must stop. */
struct zresult {
    struct zset z;
    struct zset_limits limits;
};

static bool result_put(struct zresult *result, const struct zset_pos *pos, struct bytes name, double score) {
    return zset_set(&result->z, &result->limits, pos, name, score);
}

/* Spends the work of one lookup of the current member, which hashes or compares its name. */
static bool spend_lookup(const struct zalgebra *a, const struct zinput_iter *it) {
    return exec_spend(a->x, CMD_ELEMENT_WORK + (int64_t)(it->name.len / HASHED_BYTES_PER_NS));
}

static bool input_has_ttls(const struct zinput *input) {
    return input->kind == ZINPUT_SET && set_has_ttls(input->set);
}

/* The number of members that the input is sure to yield. Those of a set with TTLs may all have expired. */
static size_t input_count_min(const struct zinput *input) {
    return input_has_ttls(input) ? 0 : input->count;
}

static bool make_union(const struct zalgebra *a, struct zresult *result) {
    /* The handle stays valid, because a zset index does not move. */
    const struct zinput so_far = {.kind = ZINPUT_ZSET, .zset = result->z};
    size_t largest = input_count_min(&a->inputs[a->input_count - 1]);
    size_t second = a->input_count > 1 ? input_count_min(&a->inputs[a->input_count - 2]) : 0;
    /* Presize the result. A stored one must not waste memory, so it gets only the size that it is sure to reach. */
    zset_expect(&result->z, a->is_stored ? largest : largest + second);
    bool ok = true;
    for (size_t i = 0; i < a->input_count && ok; i++) {
        struct zinput_iter it;
        input_iter_begin(&it, &a->inputs[i], &so_far);
        if (input_has_ttls(&a->inputs[i])) /* skipping the expired members is work too */
            ok = exec_spend(a->x, (int64_t)a->inputs[i].count * CMD_ELEMENT_WORK);
        while (ok && input_iter_next(&it)) {
            if (!spend_lookup(a, &it))
                return false;
            double score = weighted_score(a, &a->inputs[i], it.score);
            score = isnan(score) ? 0 : score;
            struct zset_pos pos = zset_lookup(&result->z, it.name);
            if (pos.is_found)
                score = aggregate(a, pos.score, score);
            if (!pos.is_found || score != pos.score || signbit(score) != signbit(pos.score))
                ok = result_put(result, &pos, it.name, score);
        }
    }
    return ok;
}

/* True if the member is in all of inputs[1..]; *score is then the aggregated score. False if the command must stop. */
static bool is_in_all(const struct zalgebra *a, const struct zinput_iter *it, double *score) {
    for (size_t i = 1; i < a->input_count; i++) {
        double other;
        if (!spend_lookup(a, it) || !input_find(it, &a->inputs[i], &other))
            return false;
        *score = aggregate(a, *score, weighted_score(a, &a->inputs[i], other));
    }
    return true;
}

/* Adds the intersection to `result`. If `result` is NULL, only counts members, up to a->limit (0: no limit). */
static bool make_inter(const struct zalgebra *a, struct zresult *result, uint64_t *count_out) {
    struct zinput_iter it;
    *count_out = 0;
    input_iter_begin(&it, &a->inputs[0], a->input_count > 1 ? &a->inputs[1] : NULL);
    while (input_iter_next(&it)) {
        if (!spend_lookup(a, &it))
            return false;
        double score = weighted_score(a, &a->inputs[0], it.score);
        score = isnan(score) ? 0 : score;
        if (!is_in_all(a, &it, &score))
            continue;
        ++*count_out;
        if (result == NULL && a->limit != 0 && *count_out >= (uint64_t)a->limit)
            break;
        if (result != NULL && !result_put(result, &(struct zset_pos){.is_found = false}, it.name, score))
            return false;
    }
    return !exec_is_stopped(a->x);
}

static bool make_diff(const struct zalgebra *a, struct zresult *result) {
    struct zinput_iter it;
    input_iter_begin(&it, &a->inputs[0], a->input_count > 1 ? &a->inputs[1] : NULL);
    while (input_iter_next(&it)) {
        if (!spend_lookup(a, &it))
            return false;
        bool is_elsewhere = false;
        double score;
        for (size_t i = 1; i < a->input_count && !is_elsewhere; i++) {
            if (!spend_lookup(a, &it))
                return false;
            is_elsewhere = input_find(&it, &a->inputs[i], &score);
        }
        if (!is_elsewhere && !result_put(result, &(struct zset_pos){.is_found = false}, it.name, it.score))
            return false;
    }
    return true;
}

/* Always builds the indexed encoding, because a listpack would lose the sign of a zero score. STORE compacts it
 * afterwards. */
static bool make_result(struct exec *x, const struct zalgebra *a, struct zresult *result) {
    uint64_t count;
    struct zset_limits limits = cmd_zset_limits(x);
    result->limits = (struct zset_limits){.entries_max = 0, .value_max = 0, .seed = limits.seed};
    result->z = zset_new(&result->limits, 1, 0);
    bool ok = a->op == ZALGEBRA_UNION   ? make_union(a, result)
              : a->op == ZALGEBRA_INTER ? make_inter(a, result, &count)
                                        : make_diff(a, result);
    if (ok)
        return true;
    zset_free(&result->z);
    cmd_reply_no_memory(x);
    return false;
}

static void reply_result(struct exec *x, struct zset *z, bool has_scores) {
    struct zset_iter it;
    cmd_zset_reply_header(x, zset_count(z), has_scores);
    zset_iter_begin(&it, z, 0, false);
    while (zset_iter_next_name(&it))
        cmd_zset_reply_element(x, &it, has_scores);
    zset_free(z);
}

static void run_algebra(struct exec *x, const struct zalgebra_variant *variant) {
    struct zalgebra a;
    struct zresult result;
    uint64_t count;
    if (read_algebra_arguments(x, variant, &a)) {
        if (a.op != ZALGEBRA_DIFF)
            qsort(a.inputs, a.input_count, sizeof(*a.inputs), compare_counts);
        if (variant->is_card) {
            make_inter(&a, NULL, &count);
            resp_int(x->out, (int64_t)count);
        } else if (make_result(x, &a, &result)) {
            struct key_view target;
            if (variant->store_event == NULL) {
                reply_result(x, &result.z, a.has_scores);
            } else {
                struct zset_limits limits = cmd_zset_limits(x);
                zset_compact(&result.z, &limits);
                key_open_write(x, x->argv[1], &target);
                cmd_zset_store(&target, &result.z, variant->store_event, true);
            }
        }
    }
    mem_free(a.inputs);
}

/* ZUNION numkeys key ... [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX | COUNT] [WITHSCORES] */
void cmd_zunion(struct exec *x) {
    run_algebra(x, &(struct zalgebra_variant){ZALGEBRA_UNION, 1, NULL, false});
}

/* ZINTER numkeys key ... [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX | COUNT] [WITHSCORES] */
void cmd_zinter(struct exec *x) {
    run_algebra(x, &(struct zalgebra_variant){ZALGEBRA_INTER, 1, NULL, false});
}

/* ZDIFF numkeys key ... [WITHSCORES] */
void cmd_zdiff(struct exec *x) {
    run_algebra(x, &(struct zalgebra_variant){ZALGEBRA_DIFF, 1, NULL, false});
}

/* ZINTERCARD numkeys key ... [LIMIT limit] */
void cmd_zintercard(struct exec *x) {
    run_algebra(x, &(struct zalgebra_variant){ZALGEBRA_INTER, 1, NULL, true});
}

/* ZUNIONSTORE destination numkeys key ... [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX | COUNT] */
void cmd_zunionstore(struct exec *x) {
    run_algebra(x, &(struct zalgebra_variant){ZALGEBRA_UNION, 2, "zunionstore", false});
}

/* ZINTERSTORE destination numkeys key ... [WEIGHTS weight ...] [AGGREGATE SUM | MIN | MAX | COUNT] */
void cmd_zinterstore(struct exec *x) {
    run_algebra(x, &(struct zalgebra_variant){ZALGEBRA_INTER, 2, "zinterstore", false});
}

/* ZDIFFSTORE destination numkeys key ... */
void cmd_zdiffstore(struct exec *x) {
    run_algebra(x, &(struct zalgebra_variant){ZALGEBRA_DIFF, 2, "zdiffstore", false});
}
