/* balance_policy.c: each overloaded shard gives connections to the least loaded ones. No thread coordinates that.
 *
 * For example, four shards have the loads 400, 0, 0 and 0, and shard 0 has four equally busy connections. After
 * its survey, shard 0 gives one to each other shard. With a fifth connection, 200, 100, 100 and 100 would be final,
 * because another move would only exchange two loads.
 *
 *   I1  A shard gives connections away only after it has been above the mean in every period of a survey, and not while
 *       it or the server is nearly idle.
 *   I2  After a move, the target has clearly less load than the source had before.
 *   I3  A connection that causes most of its shard's reads or work stays. Work that cannot be traced to a connection,
 *       such as the calls of a script, may follow it, so it would overload each shard in turn.
 *   I4  A published load rises at once and falls slowly, so a shard does not look free between two bursts. Readers let
 *       it fade when it is not renewed.
 *   I5  A source adds a connection's load to the target's with a compare-and-swap. Otherwise all sources would choose
 *       the same target before that has measured anything. */
#include "shards/frontend/clients/balance_policy.h"

#include "core/base/min_max.h"

enum {
    SHARD_LOAD_MIN = 2500,   /* about 400 requests per second */
    SERVER_LOAD_MIN = 20000, /* about 3,500 */
    MARGIN_DIVISOR = 8,      /* loads that differ by less than an eighth count as equal */
    LIGHT_DIVISOR = 4,       /* a connection with less than a quarter of the mean work is not worth a move */
    FRESH_PERIODS = 6,       /* a shard with little work may tick only once a second */
    REST_DOUBLINGS_MAX = 8,
    LOAD_BITS =
        24, /* a word of shard_loads.work has the load in these low bits, and its time in ms above them */
    LOAD_MAX = (1 << LOAD_BITS) - 1,
};

/* ---- published loads ---- */

/* I4: a load is halved for each period by which it is older than FRESH_PERIODS. */
static uint64_t load_of_word(const struct balance_policy *policy, uint64_t word) {
    int64_t missed = (policy->last.at_ms - (int64_t)(word >> LOAD_BITS)) / policy->period_ms - FRESH_PERIODS;
    return (word & LOAD_MAX) >> CLAMP(missed, 0, LOAD_BITS);
}

static uint64_t word_of_shard(const struct balance_policy *policy, unsigned shard) {
    return atomic_load_explicit(&policy->loads->work[shard], memory_order_relaxed);
}

/* Publishes a load for the shard, unless its word is no longer `word`. */
static bool replace_load(const struct balance_policy *policy, unsigned shard, uint64_t word, uint64_t load) {
    return atomic_compare_exchange_strong_explicit(&policy->loads->work[shard], &word,
                                                   (uint64_t)policy->last.at_ms << LOAD_BITS |
                                                       MIN_OF(load, LOAD_MAX),
                                                   memory_order_relaxed, memory_order_relaxed);
}

static uint64_t total_load(const struct balance_policy *policy) {
    uint64_t total = 0;
    for (unsigned i = 0; i < policy->shard_count; i++)
        total += load_of_word(policy, word_of_shard(policy, i));
    return total;
}

/* ---- measuring ---- */

/* 0 if CONFIG RESETSTAT has lowered the counts. */
static uint64_t load_between(struct balance_mark from, struct balance_mark to) {
    if (to.usage.work_ns < from.usage.work_ns || to.usage.reads < from.usage.reads)
        return 0;
    return (to.usage.work_ns - from.usage.work_ns) / (uint64_t)(to.at_ms - from.at_ms);
}

/* I1 */
static bool is_overloaded(const struct balance_policy *policy) {
    if (policy->load < SHARD_LOAD_MIN)
        return false;
    uint64_t total = total_load(policy), mean = total / policy->shard_count;
    return total >= SERVER_LOAD_MIN && policy->load > mean + mean / MARGIN_DIVISOR;
}

enum balance_step balance_policy_measure(struct balance_policy *policy, struct balance_mark now) {
    uint64_t periods = (uint64_t)((now.at_ms - policy->last.at_ms) / policy->period_ms);
    policy->load = load_between(policy->last, now);
    policy->last = now;
    uint64_t word, faded;
    do {
        word = word_of_shard(policy, policy->self);
        faded = load_of_word(policy, word) * 3 / (3 + periods); /* I4 */
    } while (!replace_load(policy, policy->self, word, MAX_OF(policy->load, faded)));
    if (!is_overloaded(policy)) {
        policy->overloads = 0;
        return BALANCE_NO_SURVEY;
    }
    if (policy->overloads++ == 0) {
        policy->survey = now;
        policy->lowest_load = UINT64_MAX;
        return BALANCE_SURVEY_BEGINS;
    }
    policy->lowest_load = MIN_OF(policy->lowest_load, policy->load);
    if (policy->overloads <= BALANCE_SURVEY_PERIODS)
        return BALANCE_SURVEY_CONTINUES;
    policy->overloads = 0;
    return BALANCE_SURVEY_ENDS;
}

/* ---- choosing ---- */

/* Adds `added` to the load of the least loaded other shard, and returns that shard (I5). Returns this shard instead if
 * the sum would exceed `load_max`. */
static unsigned reserve_target(const struct balance_policy *policy, uint64_t added, uint64_t load_max) {
    for (;;) {
        unsigned best = policy->self;
        uint64_t best_word = 0, least = load_max + 1;
        for (unsigned i = 1; i < policy->shard_count; i++) {
            unsigned shard = (policy->self + i) % policy->shard_count;
            uint64_t word = word_of_shard(policy, shard), load = load_of_word(policy, word) + added;
            if (load < least &&
                !atomic_load_explicit(&policy->loads->is_stuck[shard], memory_order_relaxed)) {
                best = shard;
                best_word = word;
                least = load;
            }
        }
        if (best == policy->self || replace_load(policy, best, best_word, least))
            return best;
    }
}

/* The connection's part of the shard's reads or work during the survey, whichever is larger. */
static double share_of(const struct balance_policy *policy, struct balance_usage usage) {
    struct balance_usage from = policy->survey.usage, to = policy->last.usage;
    return MAX_OF((double)usage.reads / (double)MAX_OF(to.reads - from.reads, 1),
                  (double)usage.work_ns / (double)(to.work_ns - from.work_ns));
}

void balance_policy_choose(const struct balance_policy *policy, struct balance_candidate *candidates,
                           size_t count) {
    uint64_t work_ns = 0;
    for (size_t i = 0; i < count; i++) {
        candidates[i].to = policy->self;
        work_ns += candidates[i].usage.work_ns;
    }
    if (work_ns / (uint64_t)(policy->last.at_ms - policy->survey.at_ms) < SHARD_LOAD_MIN / 2)
        return;                          /* the load comes from the clients of other shards */
    uint64_t load = policy->lowest_load; /* a rise that the targets have yet to publish must not count */
    uint64_t left = load, mean = total_load(policy) / policy->shard_count;
    for (size_t i = 0; i < count && left > mean; i++) {
        struct balance_candidate *candidate = &candidates[i];
        uint64_t part = (uint64_t)((double)load * share_of(policy, candidate->usage));
        if (!candidate->can_move || candidate->usage.work_ns < work_ns / count / LIGHT_DIVISOR ||
            part > left * 2 / 3) /* I3 */
            continue;
        candidate->to = reserve_target(policy, part, left - left / MARGIN_DIVISOR); /* I2 */
        left -= candidate->to != policy->self ? part : 0;
    }
    uint64_t word = word_of_shard(policy, policy->self), published = load_of_word(policy, word);
    (void)replace_load(policy, policy->self, word, published - MIN_OF(published, load - left));
}

int64_t balance_policy_rest_ms(const struct balance_policy *policy, unsigned moves) {
    return policy->period_ms * BALANCE_SURVEY_PERIODS << MIN_OF(moves, REST_DOUBLINGS_MAX);
}
