/* sort_plan.h: the parsed arguments of SORT and SORT_RO, and their BY and GET patterns.
 *
 * Each element is substituted for the first `*` of a pattern. For element 7, `weight_*` is the key weight_7 and
 * `user_*->name` is field `name` of the hash user_7. `#` is the element itself. Without a `*`, a GET pattern yields
 * null and a BY pattern disables sorting.
 *
 * The router also uses this module, to find out whether a SORT accesses undeclared keys. */
#pragma once

#include "core/exec/exec.h"

struct sort_plan {
    bool is_desc;
    bool is_alpha;
    bool is_unsorted; /* BY pattern without `*` */
    int by_at;        /* argv index of the BY pattern; 0 if absent or is_unsorted */
    int store_at;     /* argv index of the STORE key; 0: none */
    int *gets;        /* argv indexes of the GET patterns */
    int get_count;
    int64_t limit_start;
    int64_t limit_count; /* negative: all */
};

/* Parses the arguments. If they are invalid, returns false and writes the error to `out` (may be NULL). Call
 * sort_plan_deinit in either case. */
bool sort_plan_parse(struct sort_plan *plan, const struct command *command, int argc,
                     const struct bytes *argv, struct resp_out *out) ATTR_MUST_USE;
void sort_plan_deinit(struct sort_plan *plan);

/* A parsed pattern. Borrows the pattern's bytes. */
struct sort_pattern {
    enum { SORT_NOTHING, SORT_ELEMENT, SORT_KEY, SORT_FIELD } kind;
    struct bytes prefix; /* before the `*` */
    struct bytes suffix; /* after the `*`, up to any `->` */
    struct bytes field;  /* SORT_FIELD */
};

struct sort_pattern sort_pattern_of(struct bytes text);

/* True if the pattern refers to other keys. */
static inline bool sort_pattern_has_keys(const struct sort_pattern *p) {
    return p->kind == SORT_KEY || p->kind == SORT_FIELD;
}

/* True if the call is a SORT or SORT_RO whose patterns refer to other keys, which are known only at run time. */
bool sort_plan_has_patterns(const struct command *command, int argc, const struct bytes *argv);

/* For cluster mode: returns false after writing the error if a pattern may name a key outside the slot of argv[1]. */
bool sort_plan_check_slots(const struct sort_plan *plan, const struct bytes *argv, struct resp_out *out);
