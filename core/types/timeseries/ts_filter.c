/* ts_filter.c: the matcher with the fewest keys in the index yields the candidates, and each is checked in full. */
#include "core/types/timeseries/ts_filter.h"

#include "core/keyspace/term_index.h"
#include "core/types/timeseries/ts_policy.h"
#include "core/types/timeseries/ts_series.h"

#include <stdlib.h>

struct matcher {
    struct bytes name;
    size_t first, count; /* in filter->values, sorted */
    bool has_values;     /* else any value counts */
    bool is_wanted;      /* such a label must be there; else it must not */
};

static int compare_values(const void *a, const void *b) {
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

static struct bytes *values_of(const struct ts_filter *filter, const struct matcher *matcher) {
    return (struct bytes *)(void *)filter->values.ptr + matcher->first;
}

static bool parse_values(struct ts_filter *filter, struct bytes text) {
    if (text.ptr[0] != '(') {
        buf_put(&filter->values, &text, sizeof text);
        return true;
    }
    if (text.ptr[text.len - 1] != ')')
        return false;
    for (struct bytes rest = bytes_of(text.ptr + 1, text.len - 2); rest.ptr != NULL && text.len > 2;) {
        struct bytes value = ts_policy_split(&rest, ',');
        if (value.len == 0)
            return false;
        buf_put(&filter->values, &value, sizeof value);
    }
    return true;
}

static bool parse_matcher(struct ts_filter *filter, struct bytes text, struct matcher *matcher) {
    *matcher =
        (struct matcher){.name = ts_policy_split(&text, '='), .first = filter->values.len / sizeof text};
    bool is_negated = matcher->name.len != 0 && matcher->name.ptr[matcher->name.len - 1] == '!';
    matcher->name.len -= is_negated;
    matcher->has_values = text.len != 0;
    matcher->is_wanted = matcher->has_values != is_negated;
    if (text.ptr == NULL || matcher->name.len == 0 || (matcher->has_values && !parse_values(filter, text)))
        return false;
    matcher->count = filter->values.len / sizeof text - matcher->first;
    if (matcher->count > 1)
        qsort(values_of(filter, matcher), matcher->count, sizeof text, compare_values);
    return true;
}

enum reply_err ts_filter_parse(struct ts_filter *filter, const struct bytes *args, size_t count) {
    bool has_source = false;
    if (count > TS_FILTER_MATCHERS_MAX)
        return REPLY_ERR_TS_FILTER_LIMIT;
    for (size_t i = 0; i < count; i++) {
        struct matcher matcher;
        if (!parse_matcher(filter, args[i], &matcher))
            return REPLY_ERR_TS_FILTER;
        buf_put(&filter->matchers, &matcher, sizeof matcher);
        has_source |= matcher.has_values && matcher.is_wanted;
    }
    return has_source ? REPLY_ERR_COUNT : REPLY_ERR_TS_FILTER_MATCHER;
}

void ts_filter_deinit(struct ts_filter *filter) {
    buf_deinit(&filter->matchers);
    buf_deinit(&filter->values);
}

/* ---- searching ---- */

struct search {
    const struct ts_filter *filter;
    const struct matcher *begin, *end;
    const struct keyspace *ks;
    uint64_t seed;
    struct buf candidates; /* entries, once for each of their labels that has led to them */
};

static bool matches(const struct ts_filter *filter, const struct matcher *matcher,
                    const struct ts_labels *labels) {
    for (size_t i = 0; i < ts_labels_count(labels); i++) {
        struct ts_label label = ts_labels_get(labels, i);
        if (bytes_equal(label.name, matcher->name) &&
            (!matcher->has_values ||
             (matcher->count != 0 && bsearch(&label.value, values_of(filter, matcher), matcher->count,
                                             sizeof label.value, compare_values))))
            return matcher->is_wanted;
    }
    return !matcher->is_wanted;
}

static bool matches_all(const struct search *search, const struct entry *e) {
    if (entry_type(e) != VALUE_TIMESERIES)
        return false;
    const struct ts_series *series = entry_object(e);
    for (const struct matcher *matcher = search->begin; matcher < search->end; matcher++)
        if (!matches(search->filter, matcher, series->labels))
            return false;
    return true;
}

static void visit(void *ctx, struct bytes key, uint64_t hash) {
    struct search *search = ctx;
    const struct entry *e = keyspace_find(search->ks, key, hash);
    buf_put(&search->candidates, &e, sizeof(struct entry *));
}

static int compare_addresses(const void *a, const void *b) {
    uintptr_t x = (uintptr_t)*(const struct entry *const *)a, y = (uintptr_t)*(const struct entry *const *)b;
    return (x > y) - (x < y);
}

/* Checks each candidate once. A series may repeat a label 65,535 times, and a check reads all its labels. */
static void keep_matching(const struct search *search, struct buf *entries) {
    const struct entry **candidates = (void *)search->candidates.ptr;
    size_t count = search->candidates.len / sizeof(struct entry *);
    if (count > 1)
        qsort(candidates, count, sizeof(struct entry *), compare_addresses);
    for (size_t i = 0; i < count; i++)
        if ((i == 0 || candidates[i] != candidates[i - 1]) && matches_all(search, candidates[i]))
            buf_put(entries, &candidates[i], sizeof(struct entry *));
}

/* Returns the number of the matcher's candidates, and visits them if asked to. */
static size_t walk(struct search *search, const struct matcher *matcher, bool is_visiting) {
    const struct term_index *index = keyspace_terms(search->ks);
    size_t count = 0;
    for (size_t i = 0; i < matcher->count; i++) {
        const struct bytes *value = values_of(search->filter, matcher) + i;
        if (i != 0 && bytes_equal(value[0], value[-1]))
            continue;
        uint64_t term = ts_labels_hash((struct ts_label){matcher->name, *value}, search->seed);
        count += term_index_count(index, term);
        if (is_visiting)
            term_index_visit(index, term, (struct term_index_visitor){visit, search});
    }
    return count;
}

void ts_filter_find(const struct ts_filter *filter, const struct keyspace *ks, uint64_t seed,
                    struct buf *entries) {
    if (ks == NULL || keyspace_terms(ks) == NULL)
        return;
    const struct matcher *begin = (const void *)filter->matchers.ptr, *best = NULL;
    struct search search = {filter, begin, begin + filter->matchers.len / sizeof *begin, ks, seed, {0}};
    size_t fewest = SIZE_MAX;
    for (const struct matcher *matcher = begin; matcher < search.end; matcher++) {
        size_t count = matcher->has_values && matcher->is_wanted ? walk(&search, matcher, false) : SIZE_MAX;
        best = count < fewest ? matcher : best;
        fewest = count < fewest ? count : fewest;
    }
    must(best != NULL);
    (void)walk(&search, best, true);
    keep_matching(&search, entries);
    buf_deinit(&search.candidates);
}
