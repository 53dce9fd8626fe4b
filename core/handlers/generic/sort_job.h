/* sort_job.h: executes one SORT in stages.
 *
 *   sort_job_begin   copies the elements, and finds the weights that BY names
 *   sort_job_sort    sorts them
 *   sort_job_finish  looks up the GET patterns for the elements within LIMIT, and replies or stores
 *
 * A stage that returns false has replied with an error, or has been told to stop (exec_spend). Call sort_job_deinit in
 * every case. No key may change between the stages, because long weights are not copied. */
#pragma once

#include "core/base/arena.h"
#include "core/handlers/generic/sort_plan.h"

struct sort_item;

struct sort_job {
    struct sort_plan plan;
    struct arena arena; /* for elements and short weights */
    struct sort_item *items;
    size_t item_count;
    size_t from; /* LIMIT selects the sorted items[from..to) */
    size_t to;
    struct buf key;      /* scratch space for the key name of a pattern lookup */
    bool is_collated;    /* the weights are compared in the configured locale, and not by their bytes */
    struct buf texts[2]; /* with is_collated: scratch space for two weights as C strings */
};

bool sort_job_begin(struct sort_job *job, struct exec *x) ATTR_MUST_USE;
bool sort_job_sort(struct sort_job *job, struct exec *x) ATTR_MUST_USE;
void sort_job_finish(struct sort_job *job, struct exec *x);
void sort_job_deinit(struct sort_job *job);
