/* evict.h: maxmemory policies: per-entry access state and eviction scores.
 *
 *   policy          meaning of entry_lru
 *   LRU             seconds of the last access, modulo 2^24 (half a year)
 *   LRM             seconds of the last modification, modulo 2^24
 *   LFU             bits 8..23: minutes of the last decay, modulo 2^16; bits 0..7: a logarithmic access counter
 *   allkeys-auto    see hit_model.h
 *   others          seconds of the last access, so that OBJECT IDLETIME works
 *
 * Thread: the owning shard. */
#pragma once

#include "core/keyspace/hit_model.h"
#include "core/keyspace/keyspace.h"

enum evict_policy {
    EVICT_NOEVICTION,
    EVICT_ALLKEYS_LRU,
    EVICT_ALLKEYS_LFU,
    EVICT_ALLKEYS_LRM,
    EVICT_ALLKEYS_RANDOM,
    EVICT_VOLATILE_LRU,
    EVICT_VOLATILE_LFU,
    EVICT_VOLATILE_LRM,
    EVICT_VOLATILE_RANDOM,
    EVICT_VOLATILE_TTL,
    EVICT_ALLKEYS_AUTO,
    EVICT_POLICY_COUNT,
};

/* Sets of policies, as bit masks with bit n for policy n. */
enum {
    EVICT_BY_FREQUENCY = 1 << EVICT_ALLKEYS_LFU | 1 << EVICT_VOLATILE_LFU | 1 << EVICT_ALLKEYS_AUTO,
    EVICT_BY_MODIFICATION = 1 << EVICT_ALLKEYS_LRM | 1 << EVICT_VOLATILE_LRM,
};

enum {
    EVICT_LFU_START = 5, /* counter of a new entry, so that it is not the first victim */
};

/* Eviction settings and the current time. The shard refreshes them once per event loop iteration. */
struct evict_rules {
    enum evict_policy policy;
    uint32_t samples;        /* maxmemory-samples */
    uint32_t lfu_log_factor; /* lfu-log-factor */
    uint32_t lfu_decay_min;  /* lfu-decay-time: minutes per point lost; 0 = never */
    int64_t now_ms;
    uint32_t now_lru;        /* evict_from_idle(0, now_ms) */
    struct hit_model *model; /* borrowed; for allkeys-auto */
    uint32_t model_clock;    /* the logical clock of `model`, in ticks (hit_model.h) */
    bool
        includes_blessed; /* blessed keys are eligible too: the caller samples keys, but does not evict them */
};

static inline bool evict_policy_is_lfu(enum evict_policy p) {
    return p == EVICT_ALLKEYS_LFU || p == EVICT_VOLATILE_LFU;
}

/* True if entries record a frequency and no idle time. */
static inline bool evict_policy_has_frequency(enum evict_policy p) {
    return (1u << p & EVICT_BY_FREQUENCY) != 0;
}

static inline bool evict_policy_is_lrm(enum evict_policy p) {
    return (1u << p & EVICT_BY_MODIFICATION) != 0;
}

/* True for policies that may evict any key. */
static inline bool evict_policy_is_allkeys(enum evict_policy p) {
    return (p >= EVICT_ALLKEYS_LRU && p <= EVICT_ALLKEYS_RANDOM) || p == EVICT_ALLKEYS_AUTO;
}

/* True for policies that evict only keys with a TTL. */
static inline bool evict_policy_is_volatile(enum evict_policy p) {
    return p >= EVICT_VOLATILE_LRU && p <= EVICT_VOLATILE_TTL;
}

/* The access state of an entry without history. */
uint32_t evict_initial_lru(const struct evict_rules *rules);

/* Sets the access state of a key that a command has created. */
void evict_touch_new(struct entry *e, uint64_t hash, const struct evict_rules *rules);

/* Records a read or write access. */
void evict_touch_read(struct entry *e, const struct evict_rules *rules, struct rng *rng);
void evict_touch_write(struct entry *e, const struct evict_rules *rules, struct rng *rng);

/* OBJECT IDLETIME: milliseconds since the last access, at one-second resolution. See evict_policy_has_frequency. */
int64_t evict_idle_ms(const struct entry *e, int64_t now_ms);

/* The time for which an entry has certainly not been accessed, under any policy but allkeys-auto. */
int64_t evict_idle_ms_min(const struct entry *e, const struct evict_rules *rules);

/* OBJECT FREQ: the LFU counter after decay, or the uses under allkeys-auto. */
uint8_t evict_frequency(const struct entry *e, const struct evict_rules *rules);

/* The entry_lru value for an entry that is loaded with a known idle time or frequency, from an RDB file or by RESTORE
 * with IDLETIME or FREQ. */
uint32_t evict_from_idle(int64_t idle_ms, int64_t now_ms);
uint32_t evict_from_frequency(uint8_t frequency, int64_t now_ms);

/* True if the policy, which is not noeviction, may evict this entry. */
static inline bool evict_is_eligible(const struct entry *e, const struct evict_rules *rules) {
    return (!evict_policy_is_volatile(rules->policy) || entry_has_expire(e)) &&
           (!entry_is_blessed(e) || rules->includes_blessed);
}

/* The score of an eligible entry; the highest is evicted first. Comparable between shards; never 0 or UINT64_MAX. */
uint64_t evict_score(const struct entry *e, const struct evict_rules *rules);

/* The lowest score that is nearly as good a victim as `score`: its idle time, TTL or wait per hit differs by at most an
 * eighth. Under the LFU and random policies, the result is `score` itself. */
uint64_t evict_score_near(uint64_t score, const struct evict_rules *rules);

/* How long an eligible entry is expected to wait for a hit, as far as the policy knows. It orders entries as
 * evict_score does, but twice the result means half the hits. Positive; in seconds where the policy has a clock. */
double evict_wait(const struct entry *e, const struct evict_rules *rules);
