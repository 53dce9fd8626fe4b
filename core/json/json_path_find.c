/* json_path_find.c: evaluates a path depth first, which gives the order of the RFC without intermediate lists.
 *
 * visit() applies one path segment to a value, and calls itself with the next path segment for each item that is
 * selected. A value that passes the last one goes to a *sink*, which collects matches or evaluates part of a filter.
 *
 * The route from the root to the current value is a chain of struct trail on the call stack. It is copied into
 * json_matches.steps only when a match needs its place, and all matches below a value share that value's copy.
 *
 * The functions that walk return false to stop: the sink needs no more values, or the work limit (steps_left) is
 * reached.
 *
 * Where RedisJSON departs from the RFC, this follows RedisJSON: an index before the start selects the first element,
 * absent values are unequal, false is less than true, and containers have no order. Regular expressions have Perl's
 * syntax without back references and lookaround, and an invalid one matches nothing. */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/ds/regex.h"
#include "core/json/json_path_internal.h"

enum {
    MATCH_STEPS = 4,             /* the work of storing one match or one step of its place */
    SCANNED_BYTES_PER_STEP = 16, /* of a string that a filter examines */
};

#define NO_NAME UINT32_MAX

/* One step of a place, in json_matches.steps. Steps are numbered from 1; 0 stands for the root. */
struct json_stored_step {
    size_t name_at; /* offset in json_matches.names */
    uint32_t name_len;
    uint32_t index;
    uint32_t parent;
    uint32_t place_steps; /* the work of going from the root to this step */
};

/* A value that the walk has reached, and how it got there. */
struct trail {
    struct trail *parent; /* NULL at the start of a query */
    const struct json_value *name;
    const struct json_value *value;
    uint32_t index;
    uint32_t stored;
};

struct run {
    struct json_path *path;
    const struct json_value *root;
    struct json_matches *matches;
    struct budget *budget;
    bool has_tilde_member, has_tilde_operand; /* see note_tilde */
};

/* Receives the values of a query. */
struct sink {
    struct run *run;
    bool has_missing_name;
    bool (*put)(struct sink *sink, struct trail *trail);
    uint32_t end; /* the path segment before which the query stops; 0: after the last */
    int64_t count;
    const struct json_value *last;
};

static const struct json_part *part_of(const struct run *run, uint32_t number) {
    return json_path__part(run->path, number);
}

static inline bool spend_steps(uint64_t *left, struct budget *budget, uint64_t steps) {
    *left = *left > steps && budget_spend(budget, (int64_t)steps * JSON_PATH_STEP_WORK) ? *left - steps : 0;
    return *left != 0;
}

bool json_matches_spend(struct json_matches *matches, uint64_t steps) {
    return spend_steps(&matches->steps_left, matches->budget, steps);
}

/* Charges work. Returns false if none is left. */
static bool spend(struct run *run, uint64_t steps) {
    return spend_steps(&run->matches->steps_left, run->budget, steps);
}

/* ---- queries ---- */

static bool visit(struct sink *sink, uint32_t segment, struct trail *trail);
static bool test(struct run *run, const struct json_part *part, const struct json_value *current);

static bool visit_item(struct sink *sink, uint32_t segment, struct trail *parent,
                       const struct json_iter *it) {
    return visit(sink, segment, &(struct trail){parent, it->name, it->value, it->index, 0});
}

/* Resolves the start or end of a slice over `count` elements. `low` is 0 for a forward slice and -1 for a backward one.
 * `missing` is the default. */
static int64_t slice_bound(int64_t bound, int64_t count, int64_t low, int64_t missing) {
    if (bound == JSON_PART_NO_BOUND)
        return missing;
    bound += bound < 0 ? count : 0;
    return CLAMP(bound, low, count + low);
}

static bool select_slice(struct sink *sink, const struct json_part *slice, uint32_t next,
                         struct trail *trail) {
    int64_t count = json_value_count(trail->value);
    bool is_up = slice->step > 0;
    int64_t at = slice_bound(slice->start, count, is_up ? 0 : -1, is_up ? 0 : count - 1);
    int64_t end = slice_bound(slice->end, count, is_up ? 0 : -1, is_up ? count : -1);
    struct json_iter it;
    for (bool is_first = true; slice->step != 0 && (is_up ? at < end : at > end); at += slice->step) {
        bool is_next = slice->step == 1 && !is_first;
        bool is_found =
            is_next ? json_iter_next(&it) : json_value_find_index(trail->value, (uint32_t)at, &it);
        (void)spend(sink->run, is_next ? 0 : json_value_find_steps(trail->value, 0));
        is_first = false;
        if (is_found && !visit_item(sink, next, trail, &it))
            return false;
    }
    return true;
}

static bool put_match(struct sink *sink, struct trail *trail);

/* For json_matches.asks_for_keys. `name` ends in `~`, ends its query, and is applied to an object. */
ATTR_COLD static void note_tilde(struct sink *sink, struct bytes name, const struct trail *trail) {
    struct run *run = sink->run;
    struct bytes operand = bytes_of(name.ptr, name.len - 1);
    struct json_iter it;
    if (sink->put == put_match && run->matches->wants_places)
        return;
    (void)spend(run, 2 * json_value_find_steps(trail->value, name.len));
    run->has_tilde_member |= json_value_find_name(trail->value, name, &it);
    if (run->path->is_legacy && trail->value == run->root && bytes_equal(operand, BYTES_LIT("$")))
        run->has_tilde_operand = true;
    else if (json_value_find_name(trail->value, operand, &it))
        run->has_tilde_operand |= json_value_kind(it.value) == JSON_OBJECT;
}

static bool select_items(struct sink *sink, const struct json_part *selector, uint32_t next,
                         struct trail *trail) {
    const struct json_value *v = trail->value;
    bool is_array = json_value_kind(v) == JSON_ARRAY;
    struct json_iter it;
    if (!spend(sink->run,
               selector->kind > PART_INDEX
                   ? 2
                   : json_value_find_steps(v, selector->kind == PART_NAME ? selector->name.len : 0)))
        return false;
    if (selector->kind == PART_NAME) {
        if (UNLIKELY(selector->ends_in_tilde) && next == 0 && !is_array)
            note_tilde(sink, selector->name, trail);
        if (!is_array && json_value_find_name(v, selector->name, &it))
            return visit_item(sink, next, trail, &it);
        sink->has_missing_name |= !is_array;
        return true;
    }
    if (selector->kind == PART_SLICE)
        return !is_array || select_slice(sink, selector, next, trail);
    if (selector->kind == PART_INDEX) {
        int64_t index =
            selector->start < 0 ? MAX_OF(selector->start + json_value_count(v), 0) : selector->start;
        return !is_array || index > UINT32_MAX || !json_value_find_index(v, (uint32_t)index, &it) ||
               visit_item(sink, next, trail, &it);
    }
    for (json_iter_init(&it, v, 0, NULL); json_iter_next(&it);) {
        bool is_selected =
            selector->kind == PART_WILDCARD || test(sink->run, part_of(sink->run, selector->first), it.value);
        if (is_selected ? !visit_item(sink, next, trail, &it) : !spend(sink->run, 0))
            return false;
    }
    return true;
}

static bool visit(struct sink *sink, uint32_t segment, struct trail *trail) {
    struct json_iter it;
    if (!spend(sink->run, 1))
        return false;
    if (segment == sink->end) {
        sink->count++;
        sink->last = trail->value;
        return sink->put(sink, trail);
    }
    if (!json_value_is_container(trail->value))
        return true;
    const struct json_part *part = part_of(sink->run, segment);
    for (uint32_t selector = part->first; selector != 0; selector = part_of(sink->run, selector)->next)
        if (!select_items(sink, part_of(sink->run, selector), part->next, trail))
            return false;
    if (part->kind == PART_DESCENDANTS)
        for (json_iter_init(&it, trail->value, 0, NULL); json_iter_next(&it);)
            if (!visit_item(sink, segment, trail, &it))
                return false;
    return true;
}

static void run_query(struct sink *sink, const struct json_part *query, const struct json_value *current) {
    (void)visit(sink, query->first, &(struct trail){.value = query->is_absolute ? sink->run->root : current});
}

static bool want_one([[maybe_unused]] struct sink *sink, [[maybe_unused]] struct trail *trail) {
    return false;
}

static bool want_all([[maybe_unused]] struct sink *sink, [[maybe_unused]] struct trail *trail) {
    return true;
}

/* ---- filters ---- */

/* Room for a computed integer. */
struct number {
    struct json_value bytes[1 + sizeof(int64_t)];
};

static const struct json_value *number_of(int64_t n, struct number *room) {
    room->bytes[0].tag = JSON_TAG_INT64;
    memcpy(room->bytes + 1, &n, sizeof n);
    return room->bytes;
}

static const struct json_value *length_of(struct run *run, const struct json_value *v, struct number *room) {
    int64_t characters = 0;
    if (v == NULL || json_value_kind(v) < JSON_STRING)
        return NULL;
    if (json_value_is_container(v))
        return number_of(json_value_count(v), room);
    struct bytes text = json_value_string(v);
    (void)spend(run, text.len / SCANNED_BYTES_PER_STEP);
    for (size_t i = 0; i < text.len; i++)
        characters += (text.ptr[i] & 0xc0) != 0x80;
    return number_of(characters, room);
}

/* The value of a literal, a function or a singular query; NULL for the RFC's Nothing. */
static const struct json_value *value_of(struct run *run, const struct json_part *part,
                                         const struct json_value *current, struct number *room) {
    struct sink sink = {.run = run, .put = want_all};
    if (part->kind == PART_LITERAL)
        return (const struct json_value *)run->path->literals.ptr + part->offset;
    if (part->kind == PART_LENGTH)
        return length_of(run, value_of(run, part_of(run, part->first), current, room), room);
    run_query(&sink, part->kind == PART_QUERY ? part : part_of(run, part->first), current);
    if (part->kind == PART_COUNT)
        return number_of(sink.count, room);
    return sink.count == 1 ? sink.last : NULL;
}

/* An invalid pattern matches nothing, as the RFC says. One that is too long uses up the steps. */
static bool has_match(struct run *run, const struct json_part *part, struct bytes text,
                      struct bytes pattern) {
    struct json_pattern *cached = &run->path->patterns.items[part->offset];
    if (!spend(run, pattern.len > JSON_PATH_PATTERN_BYTES_MAX
                        ? UINT64_MAX
                        : (text.len + pattern.len) / SCANNED_BYTES_PER_STEP))
        return false;
    if (!cached->is_set || !bytes_equal(buf_bytes(&cached->text), pattern)) {
        regex_free(cached->regex);
        cached->regex = regex_new_unicode(pattern, part->kind == PART_MATCH, &run->matches->steps_left);
        cached->is_set = true;
        budget_charge(run->budget, BUDGET_ALLOWANCE); /* the time for compiling is unknown */
        cached->text.len = 0;
        buf_put_bytes(&cached->text, pattern);
    }
    return cached->regex != NULL && regex_search(cached->regex, text, &run->matches->steps_left, run->budget);
}

static bool is_less(struct run *run, const struct json_value *a, const struct json_value *b) {
    if (json_value_is_number(a) && json_value_is_number(b))
        return json_value_compare_numbers(a, b) < 0;
    if (a->tag == JSON_TAG_FALSE && b->tag == JSON_TAG_TRUE)
        return true;
    return json_value_kind(a) == JSON_STRING && json_value_kind(b) == JSON_STRING &&
           spend(run, json_value_string(a).len / SCANNED_BYTES_PER_STEP) &&
           bytes_compare(json_value_string(a), json_value_string(b)) < 0;
}

static bool holds(struct run *run, const struct json_part *part, const struct json_value *a,
                  const struct json_value *b) {
    enum json_part_kind kind = part->kind;
    bool may_equal = kind == PART_EQUAL || kind == PART_LESS_EQUAL || kind == PART_GREATER_EQUAL;
    uint64_t steps = 0;
    if (a == NULL || b == NULL)
        return false;
    if (kind != PART_EQUAL && json_value_is_container(a))
        return false;
    if (kind >= PART_MATCH)
        return json_value_kind(a) == JSON_STRING && json_value_kind(b) == JSON_STRING &&
               has_match(run, part, json_value_string(a), json_value_string(b));
    if (kind != PART_EQUAL && (kind >= PART_GREATER ? is_less(run, b, a) : is_less(run, a, b)))
        return true;
    bool is_equal = may_equal && json_value_equal(a, b, false, &steps);
    return spend(run, steps) && is_equal;
}

/* A comparison in progress. Each operand may select several values, so it is evaluated as two nested loops. `operand`
 * is the side being evaluated; while that is the right side, `left` is the current value of the left. */
struct comparison {
    struct sink sink;
    const struct json_part *part;
    const struct json_part *operand;
    const struct json_value *current;
    const struct json_value *left;
    bool is_true;
};

static bool compare(struct comparison *c);

static bool put_operand(struct sink *sink, struct trail *trail) {
    struct comparison *c = CONTAINER_OF(sink, struct comparison, sink);
    struct run *run = sink->run;
    if (c->operand->next == 0)
        c->is_true = holds(run, c->part, c->left, trail->value);
    else
        c->is_true = compare(&(struct comparison){{.run = run, .put = put_operand},
                                                  c->part,
                                                  part_of(run, c->operand->next),
                                                  c->current,
                                                  trail->value,
                                                  false});
    return !c->is_true;
}

static bool compare(struct comparison *c) {
    struct number room;
    if (c->operand->kind == PART_QUERY && !c->operand->is_singular)
        run_query(&c->sink, c->operand, c->current);
    else
        (void)put_operand(&c->sink,
                          &(struct trail){.value = value_of(c->sink.run, c->operand, c->current, &room)});
    return c->is_true;
}

static bool test(struct run *run, const struct json_part *part, const struct json_value *current) {
    struct sink sink = {.run = run, .put = want_one};
    if (!spend(run, 1))
        return false;
    if (part->kind == PART_LITERAL)
        return true;
    if (part->kind == PART_QUERY) {
        run_query(&sink, part, current);
        return sink.count != 0;
    }
    if (part->kind == PART_NOT)
        return !test(run, part_of(run, part->first), current);
    if (part->kind == PART_OR || part->kind == PART_AND) {
        for (uint32_t item = part->first; item != 0; item = part_of(run, item)->next)
            if (test(run, part_of(run, item), current) == (part->kind == PART_OR))
                return part->kind == PART_OR;
        return part->kind == PART_AND;
    }
    sink.put = put_operand;
    return compare(&(struct comparison){sink, part, part_of(run, part->first), current, NULL, false});
}

/* ---- matches ---- */

static uint32_t place_steps(const struct json_matches *m, uint32_t stored) {
    return stored != 0 ? m->steps.items[stored - 1].place_steps : 0;
}

/* Stores the steps to this value that are not stored yet, and returns the number of the last one. */
static uint32_t store_trail(struct run *run, struct trail *trail) {
    struct json_matches *m = run->matches;
    if (trail->parent == NULL || trail->stored != 0)
        return trail->stored;
    struct json_stored_step step = {
        .name_len = NO_NAME, .index = trail->index, .parent = store_trail(run, trail->parent)};
    if (trail->name != NULL) {
        struct bytes name = json_value_string(trail->name);
        step.name_at = m->names.len;
        step.name_len = (uint32_t)name.len;
        (void)buf_room(&m->names, 1); /* even an empty name has an address */
        buf_put_bytes(&m->names, name);
        (void)spend(run, name.len);
    }
    /* The names between the root and a value total less than 4 GiB, so the sum fits. */
    step.place_steps =
        place_steps(m, step.parent) +
        (uint32_t)json_value_find_steps(trail->parent->value, trail->name != NULL ? step.name_len : 0);
    DYNARRAY_PUSH(&m->steps, step);
    size_t number = m->steps.count;
    (void)spend(run, number / 2 <= m->count_max && number <= INT32_MAX ? MATCH_STEPS : UINT64_MAX);
    return trail->stored = (uint32_t)number;
}

static bool put_match(struct sink *sink, struct trail *trail) {
    struct json_matches *m = sink->run->matches;
    uint32_t last_step = m->wants_places ? store_trail(sink->run, trail) : 0;
    struct json_match match = {trail->value, last_step, place_steps(m, last_step)};
    (void)spend(sink->run, match.place_steps);
    DYNARRAY_PUSH(&m->list, match);
    return spend(sink->run, (uint64_t)sink->count <= m->count_max && sink->count <= INT32_MAX ? MATCH_STEPS
                                                                                              : UINT64_MAX) &&
           !m->wants_one;
}

bool json_path_find(struct json_path *path, const struct json_value *root, struct json_matches *matches) {
    struct budget unlimited = budget_fixed(INT64_MAX);
    struct run run = {.path = path,
                      .root = root,
                      .matches = matches,
                      .budget = matches->budget != NULL ? matches->budget : &unlimited};
    struct sink sink = {
        .run = &run, .put = put_match, .end = matches->wants_parents ? path->last_segment : 0};
    matches->list.count = matches->steps.count = matches->names.len = 0;
    (void)visit(&sink, path->is_root ? 0 : part_of(&run, 0)->first, &(struct trail){.value = root});
    matches->at = matches->list.items;
    matches->count = (size_t)sink.count;
    matches->has_missing_name = sink.has_missing_name;
    matches->asks_for_keys = run.has_tilde_operand && !run.has_tilde_member;
    return matches->steps_left != 0;
}

void json_matches_place(const struct json_matches *matches, size_t nth, struct json_place *place_out) {
    const struct json_stored_step *steps = matches->steps.items;
    unsigned depth = 0;
    for (uint32_t at = matches->at[nth].last_step; at != 0; at = steps[at - 1].parent)
        depth++;
    place_out->depth = depth;
    for (uint32_t at = matches->at[nth].last_step; at != 0; at = steps[at - 1].parent) {
        const struct json_stored_step *step = &steps[at - 1];
        place_out->steps[--depth] = (struct json_step){
            step->name_len != NO_NAME ? bytes_of(matches->names.ptr + step->name_at, step->name_len)
                                      : BYTES_NONE,
            step->index};
    }
}

void json_matches_deinit(struct json_matches *matches) {
    DYNARRAY_DEINIT(&matches->list);
    DYNARRAY_DEINIT(&matches->steps);
    mem_free(matches->names.ptr);
}
