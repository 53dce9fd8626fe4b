/* sort_job.h: executes one SORT in stages, with the lookups of pattern keys in between.
 *
 *   sort_job_begin        copies the elements and lists the BY keys in job->lookups
 *   sort_job_run_lookups
 *   sort_job_sort         sorts, applies LIMIT and lists the GET keys in job->lookups
 *   sort_job_run_lookups
 *   sort_job_finish       replies or stores
 *
 * A stage that returns false has replied with an error. Call sort_job_deinit in every case. After sort_job_begin
 * returns, the job holds no pointers into the sorted value. */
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
};

bool sort_job_begin(struct sort_job *job, struct exec *x) ATTR_MUST_USE;
bool sort_job_sort(struct sort_job *job, struct exec *x) ATTR_MUST_USE;
void sort_job_finish(struct sort_job *job, struct exec *x);
void sort_job_deinit(struct sort_job *job);

/* Performs one lookup. Returns true if it finds a string; *text_out then points into the entry or `scratch` and is
 * valid until the key changes. */
bool sort_lookup_run(struct exec *x, const struct sort_lookup *lookup, char scratch[NUM_INT_TEXT_MAX],
                     struct bytes *text_out);

/* Copies `text` as the result of a lookup. */
void sort_job_set_value(struct sort_job *job, struct sort_lookup *lookup, struct bytes text);

/* Performs all lookups in job->lookups. */
void sort_job_run_lookups(struct sort_job *job, struct exec *x);
