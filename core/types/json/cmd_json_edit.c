/* cmd_json_edit.c: the commands that change each matching array, string, number or boolean, and reply for each.
 *
 * Everything that can fail is checked for all matches before the first change. The results are kept as stored values,
 * and replied in the order of the matches. A legacy path replies only the last. */
#include "core/types/json/cmd_json.h"

#include "core/base/min_max.h"

#include "core/types/json/errors.def"

#include <math.h>
#include <stdckdint.h>

enum arithmetic { ARITHMETIC_ADD, ARITHMETIC_MULTIPLY, ARITHMETIC_POWER };

/* One run of a command: how it changes a match, its arguments, and its state. */
struct edit {
    const char *event;
    unsigned kinds;
    const struct reply_err *no_match; /* the error if a legacy path matches nothing of these kinds */
    int path_at;
    bool moves_elements; /* the change shifts the later elements of an array */
    /* The most bytes by which the text of a match can grow, apart from the values that are added. */
    unsigned widening_max;
    bool (*check)(struct edit *e); /* may be NULL; called if there is a match */
    /* Changes the value `v` at the place, and records a result. Returns false if it has not changed it. */
    bool (*apply)(struct edit *e, const struct json_place *place, const struct json_value *v);
    void (*reply)(struct edit *e, const struct json_value *result); /* NULL: as JSON_AS_EXPAND */

    /* arguments */
    int64_t index, stop;
    enum json_reply_format as;
    enum arithmetic arithmetic;
    int values_at;
    unsigned depth;          /* of the deepest value */
    struct json_doc *values; /* argv[values_at] and on */
    size_t value_count;
    /* If set, the command is never propagated unchanged, but for each place with this one argument after the path. */
    struct bytes effect_operand;

    struct json_change change;
    struct known_parent *parents; /* for each depth; NULL until needed */
    struct json_doc *results;     /* for each match; the block may be NULL */
    size_t current;               /* the index of the match that is being changed */
};

static void set_result(struct edit *e, const struct json_value *value) {
    e->results[e->current] = json_doc_new(value, e->change.call.doc.seed);
}

static void set_int_result(struct edit *e, uint64_t n) {
    union json_scratch scratch;
    set_result(e, json_value_from_token(&(struct json_token){.kind = JSON_TOKEN_INT, .integer = (int64_t)n},
                                        &scratch));
}

static const struct json_value *result_of(const struct edit *e, size_t match) {
    return e->results[match].block != NULL ? json_doc_root(e->results[match]) : NULL;
}

static const struct json_value *chosen_value(const struct edit *e, size_t nth) {
    return e->change.call.matches.at[e->change.order[nth]].value;
}

static bool read_values(struct exec *x, struct edit *e, int first, int last) {
    bool is_ok = true;
    e->values_at = first;
    e->values = mem_alloc((size_t)(last - first + 1) * sizeof *e->values);
    for (int i = first; is_ok && i <= last; i++) {
        struct json_build value;
        is_ok = json_arg_value(x, i, NULL, &value);
        if (is_ok)
            e->values[e->value_count++] = json_build_take(&value);
        e->depth = MAX_OF(value.depth_max, e->depth);
        json_build_deinit(&value);
    }
    return is_ok;
}

static void free_docs(struct json_doc *docs, size_t count) {
    for (size_t i = 0; i < count; i++)
        json_doc_free(docs[i]);
    mem_free(docs);
}

static void reply_result(struct edit *e, size_t match) {
    const struct json_value *result = result_of(e, match);
    if (result == NULL)
        resp_null(e->change.call.x->out);
    else if (e->reply != NULL)
        e->reply(e, result);
    else
        (void)json_reply_value(e->change.call.x->out, result, e->as, NULL, SIZE_MAX);
}

/* In RESP2 the numbers are one JSON text. */
static void reply_numbers_as_text(struct edit *e) {
    struct buf text = {0};
    struct json_writer w = {.out = &text, .len_max = SIZE_MAX};
    json_write_open(&w, '[');
    for (size_t i = 0; i < e->change.call.matches.count; i++) {
        json_write_item(&w, i == 0, NULL);
        (void)json_write(&w, result_of(e, i) != NULL ? result_of(e, i) : json_value_empty(JSON_NULL));
    }
    json_write_close(&w, ']', true);
    resp_bulk(e->change.call.x->out, buf_bytes(&text));
    buf_deinit(&text);
}

static void apply_all(struct edit *e) {
    struct json_change *change = &e->change;
    struct json_place place;
    size_t kept = 0;
    for (size_t i = 0; i < change->count; i++) {
        e->current = change->order[i];
        json_change_place(change, i, &place);
        if (e->apply(e, &place, i == 0 ? chosen_value(e, 0) : json_doc_find(change->call.doc, &place)))
            change->order[kept++] = change->order[i];
    }
    change->count = kept;
    json_change_end(change, e->event);
}

static void edit_matches(struct edit *e) {
    struct json_change *change = &e->change;
    struct exec *x = change->call.x;
    bool is_numeric = (e->kinds & JSON_KIND(INTEGER)) != 0;
    bool is_legacy = change->call.path.is_legacy && !(is_numeric && x->out->proto >= 3);
    /* The match that a legacy path replies for. As in Redis it is the last match or, if elements move, the one that is
     * changed last. */
    size_t last = 0;
    json_change_choose(change, e->kinds, e->moves_elements && is_legacy ? JSON_CHANGE_SORTED : 0);
    for (size_t i = 0; i < change->count; i++)
        last = e->moves_elements || change->order[i] > last ? change->order[i] : last;
    if (change->count == 0 && is_legacy) {
        resp_err(x->out, e->no_match);
        return;
    }
    change->widened = change->count * e->widening_max;
    change->visits = e->value_count > 1 ? e->value_count - 1 : 0;
    if (change->count != 0 && ((e->check != NULL && !e->check(e)) ||
                               !json_change_fits(change, e->values_at, e->values_at + (int)e->value_count - 1,
                                                 e->depth + (e->kinds == JSON_KIND(ARRAY)))))
        return;
    apply_all(e);
    if (is_legacy) {
        reply_result(e, last);
    } else if (is_numeric && x->out->proto < 3) {
        reply_numbers_as_text(e);
    } else {
        resp_array(x->out, change->call.matches.count);
        for (size_t i = 0; i < change->call.matches.count; i++)
            reply_result(e, i);
    }
}

/* Runs the command, and frees e->values. `is_ok` is false if an argument has already been refused. */
static void run_edit(struct exec *x, struct edit *e, bool is_ok) {
    if (is_ok && json_change_open(&e->change, x, x->argv[1], e->path_at) && json_change_find(&e->change) &&
        json_change_check_replay(&e->change)) {
        size_t count = e->change.call.matches.count;
        e->results = mem_zalloc((count + 1) * sizeof *e->results);
        if (e->effect_operand.ptr != NULL) {
            e->change.call.path.is_plain = false;
            e->change.operands = &e->effect_operand;
            e->change.operand_count = 1;
        }
        edit_matches(e);
        if (e->value_count != 0) /* commands without an operand never create a path */
            json_change_note_missing(&e->change);
        free_docs(e->results, count);
        mem_free(e->parents);
    }
    json_change_close(&e->change);
    free_docs(e->values, e->value_count);
}

/* ---- arrays ---- */

static struct edit array_edit(const char *event, bool (*apply)(struct edit *, const struct json_place *,
                                                               const struct json_value *)) {
    return (struct edit){.event = event,
                         .kinds = JSON_KIND(ARRAY),
                         .no_match = REPLY_ERR_JSON_NO_ARRAY,
                         .path_at = 2,
                         .moves_elements = true,
                         .apply = apply,
                         .as = JSON_AS_EXPAND};
}

static bool insert_at(struct edit *e, const struct json_place *place, uint32_t count, int64_t index) {
    for (size_t i = 0; i < e->value_count; i++)
        json_doc_insert(&e->change.call.doc, place, (uint32_t)index + (uint32_t)i,
                        json_doc_root(e->values[i]));
    set_int_result(e, count + e->value_count);
    return true;
}

static bool apply_append(struct edit *e, const struct json_place *place, const struct json_value *v) {
    return insert_at(e, place, json_value_count(v), json_value_count(v));
}

/* JSON.ARRAPPEND key path value [value ...] */
void cmd_json_arrappend(struct exec *x) {
    struct edit e = array_edit("json.arrappend", apply_append);
    e.moves_elements = false;
    if (x->argc == 3)
        cmd_reply_arity(x);
    else
        run_edit(x, &e, read_values(x, &e, 3, x->argc - 1));
}

static bool check_insert(struct edit *e) {
    for (size_t i = 0; i < e->change.count; i++) {
        int64_t count = json_value_count(chosen_value(e, i));
        if (e->index > count || e->index < -count)
            return json_reply_error(e->change.call.x, REPLY_ERR_JSON_INSERT_INDEX);
    }
    return true;
}

static bool apply_insert(struct edit *e, const struct json_place *place, const struct json_value *v) {
    return insert_at(e, place, json_value_count(v), e->index + (e->index < 0 ? json_value_count(v) : 0));
}

/* JSON.ARRINSERT key path index value [value ...] */
void cmd_json_arrinsert(struct exec *x) {
    struct edit e = array_edit("json.arrinsert", apply_insert);
    e.check = check_insert;
    run_edit(x, &e, json_arg_int(x, 3, &e.index) && read_values(x, &e, 4, x->argc - 1));
}

/* Resolves a negative index, and clamps the result to the array. Returns 0 for an empty array. */
static uint32_t clamp_index(int64_t index, int64_t count) {
    index += index < 0 ? count : 0;
    return (uint32_t)MAX_OF(MIN_OF(index, count - 1), 0);
}

static bool apply_pop(struct edit *e, const struct json_place *place, const struct json_value *v) {
    struct json_iter it;
    if (!json_value_find_index(v, clamp_index(e->index, json_value_count(v)), &it))
        return e->change.call.path.is_legacy; /* with a legacy path, Redis counts an empty array as changed */
    set_result(e, it.value);
    json_doc_cut(&e->change.call.doc, place, it.index, 1);
    return true;
}

static bool read_pop_format(struct exec *x, struct edit *e) {
    e->path_at = 4;
    if (!json_arg_format(x, 3, "STRINGS", &e->as))
        return false;
    if (x->out->proto < 3 && !exec_is_replay(x))
        return json_reply_error(x, REPLY_ERR_JSON_FORMAT_RESP2);
    return e->as == JSON_AS_TEXT || !json_path_is_legacy(json_arg_path(x, 4)) ||
           json_reply_error(x, REPLY_ERR_JSON_FORMAT_LEGACY);
}

/* JSON.ARRPOP key [FORMAT STRINGS | EXPAND1 | EXPAND] [path [index]]. As in Redis, a bad index means the last.
 *
 * FORMAT is not propagated, because Redis would refuse it from a RESP2 stream. So in Basalt's own AOF, a "format" in
 * that position is a path. Files of version 0.1.0 can contain one. */
void cmd_json_arrpop(struct exec *x) {
    struct edit e = array_edit("json.arrpop", apply_pop);
    e.as = JSON_AS_TEXT;
    e.index = -1;
    char index[NUM_INT_TEXT_MAX];
    bool has_format = x->argc >= 4 && bytes_is_word(x->argv[2], "format") && !x->is_own_effect;
    bool is_ok = !has_format || read_pop_format(x, &e);
    if (e.path_at + 1 < x->argc)
        (void)num_parse_int(x->argv[e.path_at + 1], &e.index);
    if (has_format)
        e.effect_operand = bytes_of(index, num_from_int(index, e.index));
    run_edit(x, &e, is_ok);
}

static bool apply_trim(struct edit *e, const struct json_place *place, const struct json_value *v) {
    uint32_t count = json_value_count(v);
    uint32_t start = 0;
    uint32_t end = 0;
    if (count != 0 && e->index < count && clamp_index(e->index, count) <= clamp_index(e->stop, count)) {
        start = clamp_index(e->index, count);
        end = clamp_index(e->stop, count) + 1;
    }
    json_doc_cut(&e->change.call.doc, place, end, count - end);
    json_doc_cut(&e->change.call.doc, place, 0, start);
    set_int_result(e, end - start);
    return true;
}

/* JSON.ARRTRIM key path start stop */
void cmd_json_arrtrim(struct exec *x) {
    struct edit e = array_edit("json.arrtrim", apply_trim);
    run_edit(x, &e, json_arg_int(x, 3, &e.index) && json_arg_int(x, 4, &e.stop));
}

/* ---- strings and booleans ---- */

static bool check_suffix(struct edit *e) {
    struct exec *x = e->change.call.x;
    int at = e->path_at != 0 ? 3 : 2;
    return read_values(x, e, at, at) && (json_value_kind(json_doc_root(e->values[0])) == JSON_STRING ||
                                         json_reply_error(x, REPLY_ERR_JSON_WANTS_STRING));
}

static bool apply_suffix(struct edit *e, const struct json_place *place, const struct json_value *v) {
    struct bytes suffix = json_value_string(json_doc_root(e->values[0]));
    set_int_result(e, json_value_string(v).len + suffix.len);
    json_doc_append_text(&e->change.call.doc, place, suffix);
    return true;
}

/* JSON.STRAPPEND key [path] string */
void cmd_json_strappend(struct exec *x) {
    run_edit(x,
             &(struct edit){.event = "json.strappend",
                            .kinds = JSON_KIND(STRING),
                            .no_match = REPLY_ERR_JSON_NO_STRING,
                            .path_at = x->argc > 3 ? 2 : 0,
                            .check = check_suffix,
                            .apply = apply_suffix,
                            .as = JSON_AS_EXPAND},
             true);
}

static bool apply_toggle(struct edit *e, const struct json_place *place, const struct json_value *v) {
    struct json_value negated = {v->tag == JSON_TAG_TRUE ? JSON_TAG_FALSE : JSON_TAG_TRUE};
    set_result(e, &negated);
    json_change_put(&e->change, place, &negated);
    return true;
}

static void reply_toggle(struct edit *e, const struct json_value *result) {
    if (e->change.call.path.is_legacy)
        (void)json_reply_value(e->change.call.x->out, result, JSON_AS_TEXT, NULL, SIZE_MAX);
    else
        resp_int(e->change.call.x->out, result->tag == JSON_TAG_TRUE);
}

/* JSON.TOGGLE key path */
void cmd_json_toggle(struct exec *x) {
    run_edit(x,
             &(struct edit){.event = "json.toggle",
                            .kinds = JSON_KIND(BOOLEAN),
                            .no_match = REPLY_ERR_JSON_NO_BOOLEAN,
                            .path_at = 2,
                            .widening_max = sizeof "false" - sizeof "true",
                            .apply = apply_toggle,
                            .reply = reply_toggle},
             true);
}

/* ---- numbers ---- */

__extension__ typedef __int128 int128;

/* Returns false on overflow. As in Redis, that includes an exponent that is negative or has more than 32 bits. */
static bool power(int128 base, int128 exponent, int128 *result_out) {
    *result_out = 1;
    if (exponent < 0 || exponent > UINT32_MAX)
        return false;
    for (; exponent != 0; exponent /= 2)
        if ((exponent % 2 != 0 && ckd_mul(result_out, *result_out, base)) ||
            (exponent > 1 && ckd_mul(&base, base, base)))
            return false;
    return true;
}

static int128 wide_integer(const struct json_value *v) {
    return v->tag == JSON_TAG_UINT64 ? (int128)(uint64_t)json_value_int(v) : json_value_int(v);
}

/* Returns false unless the result fits into an int64_t or a uint64_t. */
static bool compute_integer(enum arithmetic arithmetic, int128 a, int128 b, int128 *result_out) {
    bool fits = arithmetic == ARITHMETIC_ADD        ? !ckd_add(result_out, a, b)
                : arithmetic == ARITHMETIC_MULTIPLY ? !ckd_mul(result_out, a, b)
                                                    : power(a, b, result_out);
    return fits && *result_out >= INT64_MIN && *result_out <= UINT64_MAX;
}

static bool is_integer_array(const struct json_value *container) {
    struct json_iter it;
    for (json_iter_init(&it, container, 0, NULL); json_iter_next(&it);) {
        dcheck(it.value != NULL);
        if (it.name != NULL || json_value_kind(it.value) != JSON_INTEGER)
            return false;
    }
    return true;
}

/* The last container at one depth that is_in_integer_array has read, so that it reads each one only once. */
struct known_parent {
    const struct json_value *value;
    bool is_integer_array;
};

static bool is_in_integer_array(struct edit *e, size_t nth) {
    struct json_place place;
    json_change_place(&e->change, nth, &place);
    if (place.depth-- == 0)
        return false;
    if (e->parents == NULL)
        e->parents = mem_zalloc((JSON_DEPTH_MAX + 1) * sizeof *e->parents);
    const struct json_value *parent = json_doc_find(e->change.call.doc, &place);
    if (e->parents[place.depth].value != parent)
        e->parents[place.depth] = (struct known_parent){parent, is_integer_array(parent)};
    return e->parents[place.depth].is_integer_array;
}

/* Computes the result for the nth chosen match. Integers from 2^63 on are exact only in an array of only integers.
 * Elsewhere such an operand counts as a double, and such a result is an overflow. That is the rule of Redis, with which
 * the result must agree because the command is replicated. */
static bool compute(struct edit *e, size_t nth, const struct json_value *a, const struct json_value *b) {
    struct json_token result = {.kind = JSON_TOKEN_DOUBLE};
    union json_scratch scratch;
    bool has_unsigned = a->tag == JSON_TAG_UINT64 || b->tag == JSON_TAG_UINT64;
    if (json_value_kind(a) == JSON_INTEGER && json_value_kind(b) == JSON_INTEGER &&
        (!has_unsigned || is_in_integer_array(e, nth))) {
        int128 exact;
        if (!compute_integer(e->arithmetic, wide_integer(a), wide_integer(b), &exact) ||
            (exact > INT64_MAX && !is_in_integer_array(e, nth)))
            return json_reply_error(e->change.call.x, REPLY_ERR_JSON_OVERFLOW);
        result.kind = exact > INT64_MAX ? JSON_TOKEN_UINT : JSON_TOKEN_INT;
        result.integer = (int64_t)exact;
    } else {
        double x = json_value_double(a), y = json_value_double(b);
        result.number = e->arithmetic == ARITHMETIC_ADD        ? x + y
                        : e->arithmetic == ARITHMETIC_MULTIPLY ? x * y
                                                               : pow(x, y);
    }
    if (!isfinite(result.number))
        return json_reply_error(e->change.call.x, REPLY_ERR_JSON_NOT_FINITE);
    set_result(e, json_value_from_token(&result, &scratch));
    return true;
}

static bool compute_all(struct edit *e) {
    const struct json_change *change = &e->change;
    if (!read_values(change->call.x, e, 3, 3))
        return false;
    const struct json_value *operand = json_doc_root(e->values[0]);
    if (!json_value_is_number(operand))
        return json_reply_error(change->call.x, REPLY_ERR_JSON_WANTS_NUMBER);
    for (size_t i = 0; i < change->count; i++) {
        e->current = change->order[i];
        if (!compute(e, i,
                     json_change_is_repeated(change, i) ? result_of(e, change->order[i - 1])
                                                        : chosen_value(e, i),
                     operand))
            return false;
    }
    return true;
}

static bool apply_number(struct edit *e, const struct json_place *place,
                         [[maybe_unused]] const struct json_value *v) {
    json_change_put(&e->change, place, result_of(e, e->current));
    return true;
}

static void run_arithmetic(struct exec *x, enum arithmetic arithmetic, const char *event) {
    run_edit(x,
             &(struct edit){.event = event,
                            .kinds = JSON_KIND(INTEGER) | JSON_KIND(DOUBLE),
                            .no_match = REPLY_ERR_JSON_NO_NUMBER,
                            .path_at = 2,
                            .widening_max = sizeof "-1.7976931348623157e-308" - sizeof "0",
                            .check = compute_all,
                            .apply = apply_number,
                            .as = x->out->proto >= 3 ? JSON_AS_EXPAND : JSON_AS_TEXT,
                            .arithmetic = arithmetic},
             true);
}

/* JSON.NUMINCRBY key path number */
void cmd_json_numincrby(struct exec *x) {
    run_arithmetic(x, ARITHMETIC_ADD, "json.numincrby");
}

/* JSON.NUMMULTBY key path number */
void cmd_json_nummultby(struct exec *x) {
    run_arithmetic(x, ARITHMETIC_MULTIPLY, "json.nummultby");
}

/* JSON.NUMPOWBY key path number */
void cmd_json_numpowby(struct exec *x) {
    run_arithmetic(x, ARITHMETIC_POWER, "json.numpowby");
}
