/* search_profile.h: what FT.PROFILE measures, and its part of the reply.
 *
 * A profile is an array of figures, whose length and meaning follow from the command alone. So the profiles of shards
 * and nodes are merged by adding their arrays. A profile lives in the arena of its rows. Not thread-safe. */
#pragma once

#include "core/base/pack.h"
#include "core/search/results/search_plan.h"

/* The positions of the figures. Unless stated otherwise, `count` is the number of rows that the step has passed on. */
enum search_profile_step {
    SEARCH_PROFILE_PARSING,  /* of the arguments and the first query; `count` is the number of shards */
    SEARCH_PROFILE_PLANNING, /* of the stages; `count` is not 0 if a matcher had a key filter */
    /* Each of the next three has one figure for each list. */
    SEARCH_PROFILE_MATCHING,
    SEARCH_PROFILE_KEEPING = SEARCH_PROFILE_MATCHING + SEARCH_LISTS_MAX, /* the first blocking stage */
    SEARCH_PROFILE_LOADING = SEARCH_PROFILE_KEEPING + SEARCH_LISTS_MAX,
    /* One figure for each stage, where that of the first blocking one is for the merge. Then one for each clause. */
    SEARCH_PROFILE_STAGES = SEARCH_PROFILE_LOADING + SEARCH_LISTS_MAX,
};

struct search_profile {
    struct search_figures *figures;
    size_t figure_count;
    /* private */
    struct search_clock clock;
    int64_t lap_ns;                     /* when the current lap has begun */
    struct profile_clause *clauses;     /* parallel to `figures`; each query's tree in preorder */
    size_t roots[SEARCH_LISTS_MAX + 1]; /* where each list's clauses begin, and where the last ones end */
    size_t written;                     /* the next clause of the reply */
};

/* Turns the options for `FT.PROFILE index command [LIMITED] QUERY ...` into those for the command that it runs. The
 * first two of the resulting arguments have no meaning. Fails with false. */
bool search_profile_unwrap(struct search_part_options *options, struct buf *why);

/* Allocates the profile for a plan that has just been built, and records how long that took. */
struct search_profile *search_profile_new(const struct search_part_options *options,
                                          const struct search_plan *plan,
                                          const struct search_plan_input *input, struct arena *arena);

void search_profile__lap(struct search_profile *profile, size_t step, uint64_t count);

/* Begins a lap, after a pause. Does nothing if `profile` is NULL. */
static inline void search_profile_resume(struct search_profile *profile) {
    if (UNLIKELY(profile != NULL))
        profile->lap_ns = search_clock_ns(&profile->clock);
}

/* Adds the time of the current lap and `count` rows to a step, and begins the next lap. Does nothing if `profile` is
 * NULL. */
static inline void search_profile_lap(struct search_profile *profile, size_t step, uint64_t count) {
    if (UNLIKELY(profile != NULL))
        search_profile__lap(profile, step, count);
}

/* Records the figures of a matcher that has ended, and the number of rows that the shard has kept from it. */
void search_profile_end_list(struct search_profile *profile, enum search_list_kind list,
                             const struct search_match *match, uint64_t kept_count);

/* Adds the figures of another profile for the same command. */
void search_profile_add(struct search_profile *sum, const struct search_profile *other);

/* Append the figures to a message for another node, and add those of such a message. Any figures are harmless. */
void search_profile_export(const struct search_profile *profile, struct buf *out);
void search_profile_import(struct search_profile *sum, struct pack_reader *reader);

/* Writes the profile as one map. Call it until it returns true. `begun_ns` is when the command has arrived. */
bool search_profile_reply_step(struct search_profile *profile, const struct search_plan *plan,
                               int64_t begun_ns, struct resp_out *out, struct budget *budget);
