/* evict.c: access state and scores.
 *
 * Scores that depend on time use the absolute time of the access or expiry. They do not change as time passes, so a
 * score that was stored or published earlier can be compared with a new one. */
#include "core/keyspace/evict.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"

#define EVICT_CLOCK_MASK  0xffffffu
#define EVICT_MINUTE_MASK 0xffffu
#define EVICT_TIME_END    (UINT64_C(1) << 63) /* a time t has the score EVICT_TIME_END - t */

enum {
    /* A key lent to another shard may have been accessed there, by a clock that is ahead. */
    EVICT_SKEW_SECONDS = 2,
    EVICT_NEAR_DIVISOR = 8,
    EVICT_WAIT_MS_MIN = 125, /* for a key that was used in this second */
    EVICT_WAIT_S_UNKNOWN = 60,
};

static uint32_t clock_seconds(int64_t now_ms) {
    return (uint32_t)(now_ms / MS_PER_S) & EVICT_CLOCK_MASK;
}

static uint32_t clock_minutes(int64_t now_ms) {
    return (uint32_t)(now_ms / 60000) & EVICT_MINUTE_MASK;
}

uint32_t evict_from_idle(int64_t idle_ms, int64_t now_ms) {
    return clock_seconds(now_ms > idle_ms ? now_ms - idle_ms : 0);
}

uint32_t evict_from_frequency(uint8_t frequency, int64_t now_ms) {
    return clock_minutes(now_ms) << 8 | frequency;
}

uint32_t evict_initial_lru(const struct evict_rules *rules) {
    if (evict_policy_is_lfu(rules->policy))
        return evict_from_frequency(EVICT_LFU_START, rules->now_ms);
    if (rules->policy == EVICT_ALLKEYS_AUTO)
        return hit_model_initial(rules->model_clock);
    return clock_seconds(rules->now_ms);
}

void evict_touch_new(struct entry *e, uint64_t hash, const struct evict_rules *rules) {
    if (rules->policy != EVICT_ALLKEYS_AUTO) {
        entry_set_lru(e, evict_initial_lru(rules));
        return;
    }
    rules->model->created_bytes += entry_bytes(e);
    entry_set_lru(e, hit_model_create(rules->model, hash, rules->model_clock));
}

int64_t evict_idle_ms(const struct entry *e, int64_t now_ms) {
    return (int64_t)((clock_seconds(now_ms) - entry_lru(e)) & EVICT_CLOCK_MASK) * MS_PER_S;
}

int64_t evict_idle_ms_min(const struct entry *e, const struct evict_rules *rules) {
    enum { MS_PER_MINUTE = 60 * MS_PER_S };
    if (!evict_policy_is_lfu(rules->policy)) {
        int64_t later_ms = rules->now_ms + EVICT_SKEW_SECONDS * MS_PER_S;
        return evict_idle_ms(e, later_ms) - (EVICT_SKEW_SECONDS + 1) * MS_PER_S + rules->now_ms % MS_PER_S;
    }
    int64_t minutes = (clock_minutes(rules->now_ms) + 1 - (entry_lru(e) >> 8)) & EVICT_MINUTE_MASK;
    return (minutes - 2) * MS_PER_MINUTE + rules->now_ms % MS_PER_MINUTE;
}

uint8_t evict_frequency(const struct entry *e, const struct evict_rules *rules) {
    uint32_t lru = entry_lru(e);
    if (rules->policy == EVICT_ALLKEYS_AUTO)
        return (uint8_t)hit_model_uses(lru);
    uint32_t counter = lru & 0xff;
    if (rules->lfu_decay_min == 0)
        return (uint8_t)counter;
    uint32_t periods =
        ((clock_minutes(rules->now_ms) - (lru >> 8)) & EVICT_MINUTE_MASK) / rules->lfu_decay_min;
    return (uint8_t)(periods < counter ? counter - periods : 0);
}

/* Logarithmic LFU increment: the higher the counter, the less likely it is to increase. */
static uint8_t lfu_increment(uint8_t counter, const struct evict_rules *rules, struct rng *rng) {
    if (counter == UINT8_MAX)
        return counter;
    uint64_t height = counter > EVICT_LFU_START ? counter - (uint64_t)EVICT_LFU_START : 0;
    return (uint8_t)(counter + (rng_below(rng, height * rules->lfu_log_factor + 1) == 0));
}

ATTR_NOINLINE static void touch_frequency(struct entry *e, const struct evict_rules *rules, struct rng *rng) {
    if (rules->policy == EVICT_ALLKEYS_AUTO) {
        entry_set_lru(e, hit_model_touch(rules->model, entry_lru(e), rules->model_clock));
        return;
    }
    uint8_t counter = lfu_increment(evict_frequency(e, rules), rules, rng);
    entry_set_lru(e, evict_from_frequency(counter, rules->now_ms));
}

static inline void touch_time(struct entry *e, const struct evict_rules *rules) {
    if (entry_lru(e) != rules->now_lru) /* avoid dirtying the cache line */
        entry_set_lru(e, rules->now_lru);
}

ATTR_LINK_INLINE void evict_touch_read(struct entry *e, const struct evict_rules *rules, struct rng *rng) {
    if (LIKELY(!(1u << rules->policy & (EVICT_BY_FREQUENCY | EVICT_BY_MODIFICATION))))
        touch_time(e, rules);
    else if (evict_policy_has_frequency(rules->policy))
        touch_frequency(e, rules, rng);
}

ATTR_LINK_INLINE void evict_touch_write(struct entry *e, const struct evict_rules *rules, struct rng *rng) {
    if (LIKELY(!evict_policy_has_frequency(rules->policy)))
        touch_time(e, rules);
    else
        touch_frequency(e, rules, rng);
}

static bool is_by_idle_time(enum evict_policy policy) {
    return policy == EVICT_ALLKEYS_LRU || policy == EVICT_VOLATILE_LRU || evict_policy_is_lrm(policy);
}

ATTR_LINK_INLINE uint64_t evict_score(const struct entry *e, const struct evict_rules *rules) {
    if (is_by_idle_time(rules->policy)) {
        uint64_t latest = (uint64_t)rules->now_ms / MS_PER_S + EVICT_SKEW_SECONDS;
        return EVICT_TIME_END - latest + ((latest - entry_lru(e)) & EVICT_CLOCK_MASK);
    }
    if (rules->policy == EVICT_ALLKEYS_AUTO)
        return 1 + (uint64_t)(rules->includes_blessed /* nothing is evicted, so nothing is spared */
                                  ? hit_model_score(rules->model, entry_lru(e), rules->model_clock)
                                  : hit_model_eviction_score(rules->model, entry_lru(e), rules->model_clock));
    if (rules->policy == EVICT_VOLATILE_TTL)
        return EVICT_TIME_END - (uint64_t)entry_expire_ms(e);
    return evict_policy_is_lfu(rules->policy) ? 1 + UINT8_MAX - (uint64_t)evict_frequency(e, rules) : 1;
}

uint64_t evict_score_near(uint64_t score, const struct evict_rules *rules) {
    uint64_t distance = 0;
    if (is_by_idle_time(rules->policy)) {
        uint64_t now = EVICT_TIME_END - (uint64_t)rules->now_ms / MS_PER_S;
        distance = score > now ? score - now : 0;
    } else if (rules->policy == EVICT_VOLATILE_TTL) {
        uint64_t now = EVICT_TIME_END - (uint64_t)rules->now_ms;
        distance = score < now ? now - score : 0;
    } else if (rules->policy == EVICT_ALLKEYS_AUTO) {
        distance = score;
    }
    return score > distance / EVICT_NEAR_DIVISOR ? score - distance / EVICT_NEAR_DIVISOR : 0;
}

/* Inverts lfu_increment above the counter of a new key. Below it, each lost point doubles the wait. */
static double lfu_wait(uint8_t counter, const struct evict_rules *rules) {
    if (counter <= EVICT_LFU_START)
        return EVICT_WAIT_S_UNKNOWN << (EVICT_LFU_START - counter);
    double height = counter - EVICT_LFU_START;
    return EVICT_WAIT_S_UNKNOWN / (1 + height + rules->lfu_log_factor * height * (height - 1) / 2);
}

double evict_wait(const struct entry *e, const struct evict_rules *rules) {
    if (is_by_idle_time(rules->policy)) { /* the use may have been at the end of its second */
        int64_t used_ms = (int64_t)(EVICT_TIME_END - evict_score(e, rules) + 1) * MS_PER_S;
        return (double)(MAX_OF(rules->now_ms - used_ms, 0) + EVICT_WAIT_MS_MIN) / MS_PER_S;
    }
    if (rules->policy == EVICT_ALLKEYS_AUTO)
        return (double)evict_score(e, rules);
    if (rules->policy == EVICT_VOLATILE_TTL) { /* the hits to come are proportional to the TTL */
        double ttl_s = (double)MAX_OF(entry_expire_ms(e) - rules->now_ms, 0) / MS_PER_S;
        return EVICT_WAIT_S_UNKNOWN * EVICT_WAIT_S_UNKNOWN / (1 + ttl_s);
    }
    return evict_policy_is_lfu(rules->policy) ? lfu_wait(evict_frequency(e, rules), rules)
                                              : EVICT_WAIT_S_UNKNOWN;
}
