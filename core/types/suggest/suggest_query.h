/* suggest_query.h: the best completions of a prefix, ranked as by RediSearch 8.8.0. Thread: the dictionary's owner. */
#pragma once

#include "core/base/budget.h"
#include "core/types/suggest/suggest.h"

struct suggest_query {
    struct suggest_text prefix;
    bool is_fuzzy;    /* one character of the prefix may be wrong, missing or extra */
    size_t count_max; /* at least 1 */
    /* Gets the results, best first, and returns false to skip the rest. It must not change the dictionary. */
    bool (*visit)(void *ctx, const struct suggestion *s, float rank);
    void *ctx;
};

/* Runs the query. If the budget ends, it gives up, and results are missing. */
void suggest_query_run(const struct suggest *dictionary, const struct suggest_query *query,
                       struct budget *budget);
