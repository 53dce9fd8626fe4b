/* hit_model.c: estimates hit rates and turns them into scores.
 *
 * A group's hit rate is its hits divided by its exposure. Hits are counted; exposure is sampled. Groups with little
 * data tend towards a prior in which the rate falls with age and rises with uses.
 *
 * A key can be worth keeping although its current rate is low, as in a loop, where all hits come at one age. So its
 * value is the best ratio of hits to waiting time over all ages up to which it could be kept.
 *
 * A ghost: bits 0..13 the clock at the last access divided by AGE_UNIT, bits 14..16 uses, bits 17..31 a fingerprint.
 *
 * A replay teaches the model nothing, and a deletion is never a hit, because evictions reach the AOF and the replicas
 * as deletions. The measured rates are saved only for a warm restart, and the ghosts never. Until they are learned
 * again, keys are ranked by uses and age.
 *
 * Learning the rates takes a few turnovers of the cache. */
#include "core/keyspace/hit_model.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"

#include <string.h>

enum {
    AGE_UNIT = 4,    /* ticks in the first age range */
    BURST_TICKS = 2, /* accesses closer than this count as one use */
    SPARED_SCORES = HIT_MODEL_SPARED_TICKS * HIT_MODEL_USES,
    /* A key lent to another shard may have been accessed there, by a clock that is ahead. */
    SKEW_TICKS = 1024,
    MEMORY_TICKS = 1024,      /* time constant of the decay */
    PRIOR_HITS = 1,           /* weight of the prior */
    PRIOR_FLOOR_DIVISOR = 32, /* this fraction of the prior always remains: without hits, old keys go first */
    SCORE_PER_TICK = 16,
    GHOST_CLOCK_BITS = 14,
    GHOST_STATE_BITS = 17,
    GHOSTS_PER_KEY = 2,
    GHOST_MEMORY_DIVISOR = 128, /* ghosts take about this fraction of the keys' memory at most */
    GHOST_SAMPLES = 32,
};

ATTR_NOINLINE void hit_model_open(struct hit_model *model) {
    model->tables = mem_zalloc(sizeof *model->tables);
    hit_model_rank(model, &model->tables->counts);
}

static inline struct hit_tables *tables_of(struct hit_model *model) {
    if (UNLIKELY(model->tables == NULL))
        hit_model_open(model);
    return model->tables;
}

void hit_model_free(struct hit_model *model) {
    if (model == NULL)
        return;
    mem_free(model->tables);
    mem_free(model->ghosts);
    mem_free(model);
}

uint32_t hit_model_age(uint32_t state, uint32_t clock) {
    uint32_t shifted = hit_model_initial(clock + SKEW_TICKS - state);
    return shifted > SKEW_TICKS ? shifted - SKEW_TICKS : 0;
}

uint32_t hit_model_state(unsigned uses, uint64_t age, uint32_t clock) {
    /* Leaves the age room to grow before it wraps. */
    const uint32_t age_max = 1u << (HIT_MODEL_CLOCK_BITS - 1);
    return MIN_OF(uses, HIT_MODEL_USES - 1) << HIT_MODEL_CLOCK_BITS |
           hit_model_initial(clock - (uint32_t)MIN_OF(age, age_max));
}

/* The age range, below HIT_MODEL_AGES, that contains `age`. */
static unsigned range_of(uint32_t age) {
    uint32_t units = age / AGE_UNIT + 2;
    unsigned shift = 30 - (unsigned)__builtin_clz(units);
    unsigned range = 2 * shift + (units >> shift & 1);
    return MIN_OF(range, HIT_MODEL_AGES - 1);
}

/* The lowest age of a range. */
static double range_begin(unsigned range) {
    return (((2 + range % 2) << range / 2) - 2) * AGE_UNIT;
}

uint32_t hit_model_touch(struct hit_model *model, uint32_t state, uint32_t clock) {
    uint32_t uses = hit_model_uses(state), age = hit_model_age(state, clock);
    tables_of(model)->counts.hits[uses][range_of(age)]++;
    if (age < BURST_TICKS)
        return state;
    uses += uses < HIT_MODEL_USES - 1;
    return uses << HIT_MODEL_CLOCK_BITS | hit_model_initial(clock);
}

uint32_t hit_model_score(struct hit_model *model, uint32_t state, uint32_t clock) {
    return tables_of(model)->scores[hit_model_uses(state)][range_of(hit_model_age(state, clock))];
}

uint32_t hit_model_eviction_score(struct hit_model *model, uint32_t state, uint32_t clock) {
    uint32_t age = hit_model_age(state, clock), uses = hit_model_uses(state);
    if (age < HIT_MODEL_SPARED_TICKS)
        return (age + 1) * HIT_MODEL_USES - 1 - uses;
    uint32_t score = tables_of(model)->scores[uses][range_of(age)];
    return MAX_OF(score, SPARED_SCORES);
}

void hit_model_expose(struct hit_model *model, uint32_t state, uint32_t clock, double exposure) {
    tables_of(model)->counts.exposure[hit_model_uses(state)][range_of(hit_model_age(state, clock))] +=
        exposure;
}

/* ---- ghosts ---- */

static uint32_t *ghost_slot(const struct hit_model *model, uint64_t hash) {
    return &model->ghosts[(hash >> 32) * model->ghost_count >> 32];
}

/* The hash bits that identify a ghost's key. Never 0, which marks an empty slot. */
static uint32_t ghost_fingerprint(uint64_t hash) {
    uint32_t bits = (uint32_t)hash >> GHOST_STATE_BITS;
    return bits + (bits == 0);
}

static uint32_t ghost_state(uint32_t ghost, uint32_t clock) {
    uint32_t age = (clock / AGE_UNIT - ghost) % (1u << GHOST_CLOCK_BITS) * AGE_UNIT;
    uint32_t uses = (ghost >> GHOST_CLOCK_BITS) % HIT_MODEL_USES;
    return uses << HIT_MODEL_CLOCK_BITS | hit_model_initial(clock - age);
}

void hit_model_add_ghost(struct hit_model *model, uint64_t hash, uint32_t state) {
    if (model->ghost_count != 0)
        *ghost_slot(model, hash) = ghost_fingerprint(hash) << GHOST_STATE_BITS |
                                   hit_model_uses(state) << GHOST_CLOCK_BITS |
                                   state / AGE_UNIT % (1u << GHOST_CLOCK_BITS);
}

uint32_t hit_model_create(struct hit_model *model, uint64_t hash, uint32_t clock) {
    uint32_t *slot = model->ghost_count != 0 ? ghost_slot(model, hash) : NULL;
    if (slot == NULL || *slot >> GHOST_STATE_BITS != ghost_fingerprint(hash))
        return hit_model_initial(clock);
    uint32_t state = ghost_state(*slot, clock);
    *slot = 0;
    return hit_model_touch(model, state, clock);
}

void hit_model_expose_ghosts(struct hit_model *model, uint32_t clock, uint32_t ticks, struct rng *rng) {
    double exposure = (double)ticks * model->ghost_count / GHOST_SAMPLES;
    for (unsigned i = 0; i < GHOST_SAMPLES && model->ghost_count != 0; i++) {
        uint32_t ghost = *ghost_slot(model, rng_next(rng));
        if (ghost != 0)
            hit_model_expose(model, ghost_state(ghost, clock), clock, exposure);
    }
}

void hit_model_size_ghosts(struct hit_model *model, size_t keys, size_t bytes) {
    size_t count = bytes / GHOST_MEMORY_DIVISOR / sizeof *model->ghosts;
    count = MIN_OF(MIN_OF(count, keys * GHOSTS_PER_KEY), UINT32_MAX);
    if (count * 2 >= model->ghost_count && count / 2 <= model->ghost_count)
        return;
    mem_free(model->ghosts);
    model->ghosts = count != 0 ? mem_zalloc(count * sizeof *model->ghosts) : NULL;
    model->ghost_count = (uint32_t)count;
}

/* ---- learning ---- */

void hit_model_merge(struct hit_model *model, struct hit_counts *total, uint32_t ticks) {
    const double tiny = 1e-30; /* keeps unused groups away from slow subnormal numbers */
    double kept = MEMORY_TICKS / ((double)MEMORY_TICKS + ticks);
    struct hit_counts *own = &tables_of(model)->counts;
    for (unsigned uses = 0; uses < HIT_MODEL_USES; uses++) {
        for (unsigned at = 0; at < HIT_MODEL_AGES; at++) {
            total->hits[uses][at] = total->hits[uses][at] * kept + own->hits[uses][at] + tiny;
            total->exposure[uses][at] = total->exposure[uses][at] * kept + own->exposure[uses][at] + tiny;
        }
    }
    memset(own, 0, sizeof *own);
}

/* What a key that enters an age range can expect there. */
struct outlook {
    double hit;   /* probability */
    double ticks; /* until that hit or the end of the range */
};

static struct outlook outlook_of(double rate, double width) {
    double ticks = width / (1 + rate * width);
    return (struct outlook){rate * ticks, ticks};
}

/* The lowest wait per hit of a key that stays for `first` and then for any number of the later ranges. */
static double best_wait(struct outlook first, const struct outlook *later, unsigned count) {
    struct outlook sum = first, best = first;
    for (unsigned i = 0; i < count; i++) {
        sum.ticks += (1 - sum.hit) * later[i].ticks;
        sum.hit += (1 - sum.hit) * later[i].hit;
        if (sum.ticks * best.hit < best.ticks * sum.hit)
            best = sum;
    }
    return best.ticks / best.hit;
}

/* Estimates the hits per tick in each age range. If a range's rate is below its prior, the next range's prior is
 * lowered by the same factor. Otherwise the oldest keys would always seem to be approaching a better age, and never be
 * evicted. */
static void estimate_rates(const struct hit_counts *total, unsigned uses, double rates_out[HIT_MODEL_AGES]) {
    double scale = 1;
    for (unsigned at = 0; at < HIT_MODEL_AGES; at++) {
        double prior = (1 + 2 * uses) / (10 * range_begin(at + 1));
        double rate =
            (total->hits[uses][at] + PRIOR_HITS) / (total->exposure[uses][at] + PRIOR_HITS / (prior * scale));
        rates_out[at] = MAX_OF(rate, prior / PRIOR_FLOOR_DIVISOR);
        scale = rates_out[at] < prior ? rates_out[at] / prior : 1;
    }
}

void hit_model_rank(struct hit_model *model, const struct hit_counts *total) {
    struct hit_tables *tables = tables_of(model);
    for (unsigned uses = 0; uses < HIT_MODEL_USES; uses++) {
        struct outlook ranges[HIT_MODEL_AGES];
        double rates[HIT_MODEL_AGES];
        estimate_rates(total, uses, rates);
        for (unsigned at = HIT_MODEL_AGES; at-- > 0;) {
            double rate = rates[at];
            double width = range_begin(at + 1) - range_begin(at);
            ranges[at] = outlook_of(rate, width);
            double score = SCORE_PER_TICK *
                           best_wait(outlook_of(rate, width / 2), ranges + at + 1, HIT_MODEL_AGES - at - 1);
            tables->scores[uses][at] = score < UINT32_MAX ? (uint32_t)score : UINT32_MAX;
        }
    }
}
