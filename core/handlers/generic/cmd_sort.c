/* cmd_sort.c: the SORT and SORT_RO handlers. They ask for the keys that patterns name before they reply or store
 * (exec_reach).
 *
 * A SORT that starts again for that can count its key twice in keyspace_hits. */
#include "core/handlers/generic/sort_job.h"

static void sort(struct exec *x) {
    struct sort_job job;
    if (sort_job_begin(&job, x) && sort_job_sort(&job, x))
        sort_job_finish(&job, x);
    sort_job_deinit(&job);
}

/* SORT key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA] [STORE destination] */
void cmd_sort(struct exec *x) {
    sort(x);
}

/* SORT_RO key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA] */
void cmd_sort_ro(struct exec *x) {
    sort(x);
}
