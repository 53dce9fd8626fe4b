/* ts_filter.c: parses filters, and finds the series that match one.
 *
 * The keyspace has an index from each label (name and value) to the keys that have it. The matcher with the fewest keys
 * in that index yields the candidates, and each candidate is then checked against the whole filter. For `kind=cpu
 * host=a`, that is typically the few series of host a. */
#include "core/types/timeseries/ts_filter.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/types/timeseries/ts_policy.h"
#include "core/types/timeseries/ts_series.h"

#include "core/types/timeseries/errors.def"

#include <stdlib.h>

struct ts_matcher {
    struct bytes name;
    size_t first, count; /* the matcher's values in filter->values, sorted */
    bool has_values;     /* if false, a label of this name counts with any value */
    bool is_wanted;      /* true: a matching label must exist; false: none may */
};

static int compare_values(const void *a, const void *b) {
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

static struct bytes *values_of(const struct ts_filter *filter, const struct ts_matcher *matcher) {
    return filter->values.items + matcher->first;
}

static bool parse_values(struct ts_filter *filter, struct bytes text) {
    if (text.ptr[0] != '(') {
        DYNARRAY_PUSH(&filter->values, text);
        return true;
    }
    if (text.ptr[text.len - 1] != ')')
        return false;
    for (struct bytes rest = bytes_of(text.ptr + 1, text.len - 2); rest.ptr != NULL && text.len > 2;) {
        struct bytes value = bytes_take_field(&rest, ',');
        if (value.len == 0)
            return false;
        DYNARRAY_PUSH(&filter->values, value);
    }
    return true;
}

static bool parse_matcher(struct ts_filter *filter, struct bytes text, struct ts_matcher *matcher) {
    *matcher = (struct ts_matcher){.name = bytes_take_field(&text, '='), .first = filter->values.count};
    bool is_negated = matcher->name.len != 0 && matcher->name.ptr[matcher->name.len - 1] == '!';
    matcher->name.len -= is_negated;
    matcher->has_values = text.len != 0;
    matcher->is_wanted = matcher->has_values != is_negated;
    if (text.ptr == NULL || matcher->name.len == 0 || (matcher->has_values && !parse_values(filter, text)))
        return false;
    matcher->count = filter->values.count - matcher->first;
    if (matcher->count > 1)
        qsort(values_of(filter, matcher), matcher->count, sizeof text, compare_values);
    return true;
}

const struct reply_err *ts_filter_parse(struct ts_filter *filter, const struct bytes *args, size_t count) {
    bool has_source = false;
    if (count > TS_FILTER_MATCHERS_MAX)
        return REPLY_ERR_TS_FILTER_LIMIT;
    for (size_t i = 0; i < count; i++) {
        struct ts_matcher matcher;
        if (!parse_matcher(filter, args[i], &matcher))
            return REPLY_ERR_TS_FILTER;
        DYNARRAY_PUSH(&filter->matchers, matcher);
        has_source |= matcher.has_values && matcher.is_wanted;
    }
    return has_source ? NULL : REPLY_ERR_TS_FILTER_MATCHER;
}

void ts_filter_deinit(struct ts_filter *filter) {
    DYNARRAY_DEINIT(&filter->matchers);
    DYNARRAY_DEINIT(&filter->values);
}

/* ---- matching ---- */

enum {
    LABEL_WORK = 10,
    CANDIDATE_WORK = 100,
    TERM_WORK = 50,
    SORTED_LOOKUP_WORK = 200,
    UNSORTED_MAX = 32, /* with more labels and more matchers than this, the labels are sorted first */
};

/* Finds the first label that has the matcher's name and one of its values, if it has any. */
static bool find_label(const struct ts_filter *filter, const struct ts_matcher *matcher,
                       const struct ts_labels *labels, struct budget *budget, struct ts_label *label_out) {
    *label_out = (struct ts_label){0};
    for (size_t i = 0; i < ts_labels_count(labels); i++) {
        struct ts_label label = *label_out = ts_labels_get(labels, i);
        budget_charge(budget, LABEL_WORK);
        if (bytes_equal(label.name, matcher->name) &&
            (!matcher->has_values ||
             (matcher->count != 0 && bsearch(&label.value, values_of(filter, matcher), matcher->count,
                                             sizeof label.value, compare_values))))
            return true;
    }
    return false;
}

static const struct ts_labels *labels_of(const struct entry *e) {
    return entry_type(e) == VALUE_TIMESERIES ? ((const struct ts_series *)entry_object(e))->labels : NULL;
}

static int compare_labels(const void *a, const void *b) {
    const struct ts_label *x = a, *y = b;
    int order = bytes_compare(x->name, y->name);
    return order != 0 ? order : bytes_compare(x->value, y->value);
}

/* Counts the sorted labels whose name is less than `name`, or with `is_inclusive` at most `name`. */
static size_t count_labels_before(const struct ts_label *sorted, size_t count, struct bytes name,
                                  bool is_inclusive) {
    size_t low = 0, high = count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        int order = bytes_compare(sorted[middle].name, name);
        if (order < 0 || (order == 0 && is_inclusive))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Like find_label, for `count` labels in the order of compare_labels. Both the labels with the matcher's name and the
 * matcher's values may be many, so each item of the shorter list is looked up in the longer one. */
static bool has_sorted_label(const struct ts_filter *filter, const struct ts_matcher *matcher,
                             const struct ts_label *sorted, size_t count, struct budget *budget) {
    size_t first = count_labels_before(sorted, count, matcher->name, false);
    size_t named = count_labels_before(sorted, count, matcher->name, true) - first;
    size_t lookups = MIN_OF(named, (size_t)matcher->count);
    budget_charge(budget, (int64_t)(1 + lookups) * SORTED_LOOKUP_WORK);
    bool is_found = !matcher->has_values && named != 0;
    for (size_t i = 0; i < lookups && !is_found; i++) {
        const struct bytes *values = values_of(filter, matcher);
        struct ts_label wanted = {matcher->name, values[i]};
        if (lookups == named)
            is_found = bsearch(&sorted[first + i].value, values, matcher->count, sizeof *values,
                               compare_values) != NULL;
        else
            is_found = bsearch(&wanted, sorted + first, named, sizeof *sorted, compare_labels) != NULL;
    }
    return is_found;
}

/* Gives an array of the labels in the order of compare_labels. */
static struct ts_label *sort_labels(const struct ts_labels *labels, struct budget *budget) {
    struct ts_label *sorted = mem_alloc(labels->count * sizeof *sorted);
    for (size_t i = 0; i < labels->count; i++)
        sorted[i] = ts_labels_get(labels, i);
    qsort(sorted, labels->count, sizeof *sorted, compare_labels);
    budget_charge(budget, (int64_t)labels->count * SORTED_LOOKUP_WORK);
    return sorted;
}

/* A filter wants at least one label, so an entry without any never matches. One series is checked in one step, so the
 * work must not be the product of its labels and the matchers. */
bool ts_filter_matches(const struct ts_filter *filter, const struct entry *e, struct budget *budget) {
    const struct ts_labels *labels = labels_of(e);
    size_t count = ts_labels_count(labels);
    struct ts_label *sorted =
        MIN_OF(count, filter->matchers.count) > UNSORTED_MAX ? sort_labels(labels, budget) : NULL;
    bool is_match = true;
    for (size_t i = 0; i < filter->matchers.count && is_match; i++) {
        const struct ts_matcher *matcher = &filter->matchers.items[i];
        is_match = matcher->is_wanted ==
                   (sorted != NULL ? has_sorted_label(filter, matcher, sorted, count, budget)
                                   : find_label(filter, matcher, labels, budget, &(struct ts_label){0}));
    }
    mem_free(sorted);
    return is_match;
}

/* ---- searching ---- */

struct search {
    const struct ts_filter *filter;
    const struct ts_filter_walk *walk;
    struct budget *budget;
    const struct ts_matcher *matcher;
    struct bytes value; /* the label value whose keys are being walked */
    bool is_paused;
};

/* Checks one candidate from the index. A series may have thousands of the matcher's values, and is then in the index
 * under each. It is checked only under the first, so that it is visited once. */
static bool visit(void *ctx, struct bytes key, uint64_t hash) {
    struct search *s = ctx;
    const struct entry *e = keyspace_find(s->walk->ks, key, hash);
    struct ts_label first;
    if (find_label(s->filter, s->matcher, labels_of(e), s->budget, &first) &&
        bytes_equal(first.value, s->value) && ts_filter_matches(s->filter, e, s->budget))
        s->is_paused = !s->walk->visit(s->walk->ctx, e);
    s->is_paused |= !budget_spend(s->budget, CANDIDATE_WORK);
    return !s->is_paused;
}

static uint64_t term_of(const struct search *s, const struct ts_matcher *matcher, size_t nth) {
    budget_charge(s->budget, TERM_WORK);
    return ts_labels_hash((struct ts_label){matcher->name, values_of(s->filter, matcher)[nth]},
                          s->walk->seed);
}

static size_t choose_matcher(const struct search *s) {
    size_t best = 0, fewest = SIZE_MAX;
    for (size_t i = 0; i < s->filter->matchers.count; i++) {
        const struct ts_matcher *matcher = &s->filter->matchers.items[i];
        size_t count = matcher->has_values && matcher->is_wanted ? 0 : SIZE_MAX;
        for (size_t k = 0; count < fewest && k < matcher->count; k++)
            count += term_index_count(keyspace_terms(s->walk->ks), term_of(s, matcher, k));
        best = count < fewest ? i : best;
        fewest = MIN_OF(count, fewest);
    }
    must(fewest != SIZE_MAX);
    return best;
}

void ts_filter_cursor_deinit(struct ts_filter_cursor *cursor) {
    term_index_reset_cursor(&cursor->term);
}

bool ts_filter_step(const struct ts_filter *filter, struct ts_filter_cursor *cursor,
                    const struct ts_filter_walk *walk, struct budget *budget) {
    if (walk->ks == NULL)
        return true;
    struct search s = {.filter = filter, .walk = walk, .budget = budget};
    if (cursor->ks != walk->ks) {
        ts_filter_cursor_deinit(cursor);
        *cursor = (struct ts_filter_cursor){.ks = walk->ks, .matcher = choose_matcher(&s)};
    }
    s.matcher = &filter->matchers.items[cursor->matcher];
    const struct bytes *values = values_of(filter, s.matcher);
    while (cursor->value < s.matcher->count && !s.is_paused) {
        s.value = values[cursor->value];
        bool is_repeated = cursor->value != 0 && bytes_equal(s.value, values[cursor->value - 1]);
        uint64_t term = term_of(&s, s.matcher, cursor->value);
        cursor->value += is_repeated || term_index_walk(keyspace_terms(walk->ks), term, &cursor->term,
                                                        (struct term_index_visitor){visit, &s});
        s.is_paused |= !budget_has_left(budget);
    }
    return !s.is_paused;
}
