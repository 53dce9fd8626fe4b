/* sort_job.h: executes one SORT in stages.
 *
 *   sort_job_begin   copies the elements, and the weights that BY names
 *   sort_job_sort    sorts them
 *   sort_job_finish  looks up the GET patterns for the elements within LIMIT, and replies or stores
 *
 * A stage that returns false has replied with an error, or has been told to stop (exec_spend). Call sort_job_deinit in
 * every case. After sort_job_begin returns, the job holds no pointers into the sorted value. */
#pragma once

#include "core/base/arena.h"
#include "core/handlers/generic/sort_plan.h"

struct sort_item;

/* A key or hash field named by a BY or GET pattern. */
struct sort_lookup {
    struct bytes key;
    struct bytes field; /* valid if has_field */
    bool has_field;
    bool has_value; /* the key or field exists and is a string */
    struct bytes value;
};

struct sort_job {
    struct sort_plan plan;
    struct arena arena; /* for elements, lookup keys and their values */
    struct sort_item *items;
    size_t item_count;
    size_t from; /* LIMIT selects the sorted items[from..to) */
    size_t to;
    struct sort_lookup *lookups;
    size_t lookup_count;
    struct buf key; /* of the GET pattern that is being looked up */
};

bool sort_job_begin(struct sort_job *job, struct exec *x) ATTR_MUST_USE;
bool sort_job_sort(struct sort_job *job, struct exec *x) ATTR_MUST_USE;
void sort_job_finish(struct sort_job *job, struct exec *x);
void sort_job_deinit(struct sort_job *job);
