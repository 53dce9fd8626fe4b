/* evict.h: maxmemory policies: per-entry LRU/LFU state and victim selection.
 *
 * Meaning of entry_lru under a policy:
 *   *-lru           seconds of the last access, modulo 2^24 (half a year)
 *   *-lrm           the same for the last modification
 *   *-lfu           bits 8..23: minutes of the last decay, modulo 2^16; bits 0..7: a logarithmic access counter
 *   others          seconds of the last access, so that OBJECT IDLETIME works
 *
 * As in Redis, victims are chosen by sampling random keys and keeping the best candidates in a small pool, which
 * approximates true LRU without per-key links. The pool stores hashes, not pointers. Thread: the owning shard. */
#pragma once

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
    EVICT_POLICY_COUNT,
};

enum {
    EVICT_POOL_MAX = 16,
    EVICT_LFU_START = 5, /* counter of a new entry, so that it is not the first victim */
};

/* Eviction settings and the current time. The shard refreshes `now_ms` once per event loop iteration. */
struct evict_rules {
    enum evict_policy policy;
    uint32_t samples;        /* maxmemory-samples */
    uint32_t lfu_log_factor; /* lfu-log-factor */
    uint32_t lfu_decay_min;  /* lfu-decay-time: minutes per point lost; 0 = never */
    int64_t now_ms;
};

/* Converts to and from maxmemory-policy names. Parsing returns false for an unknown name. */
const char *evict_policy_name(enum evict_policy policy);
bool evict_policy_parse(struct bytes word, enum evict_policy *policy_out);

static inline bool evict_policy_is_lfu(enum evict_policy p) {
    return p == EVICT_ALLKEYS_LFU || p == EVICT_VOLATILE_LFU;
}

static inline bool evict_policy_is_lrm(enum evict_policy p) {
    return p == EVICT_ALLKEYS_LRM || p == EVICT_VOLATILE_LRM;
}

/* True for policies that evict only keys with a TTL. */
static inline bool evict_policy_is_volatile(enum evict_policy p) {
    return p >= EVICT_VOLATILE_LRU && p <= EVICT_VOLATILE_TTL;
}

/* The LRU/LFU bits for a new entry. */
uint32_t evict_initial_lru(const struct evict_rules *rules);

/* Records a read or write access. */
void evict_touch_read(struct entry *e, const struct evict_rules *rules, struct rng *rng);
void evict_touch_write(struct entry *e, const struct evict_rules *rules, struct rng *rng);

/* OBJECT IDLETIME: milliseconds since the last access, at one-second resolution. Not valid under LFU. */
int64_t evict_idle_ms(const struct entry *e, int64_t now_ms);

/* OBJECT FREQ: the counter after decay. Under LFU only. */
uint8_t evict_frequency(const struct entry *e, const struct evict_rules *rules);

/* The bits for an entry loaded with a known idle time or frequency (RESTORE IDLETIME, FREQ; RDB). */
uint32_t evict_from_idle(int64_t idle_ms, int64_t now_ms);
uint32_t evict_from_frequency(uint8_t frequency, int64_t now_ms);

/* A candidate in the eviction pool. There is one pool per keyspace; a zeroed pool is empty. */
struct evict_candidate {
    uint64_t hash;
    uint64_t score; /* higher is evicted first */
};

struct evict_pool {
    struct evict_candidate best[EVICT_POOL_MAX]; /* ascending by score */
    uint32_t count;
    uint32_t sampled;         /* keys already sampled for upcoming evictions */
    enum evict_policy policy; /* policy used for the scores */
};

struct evict_victim {
    struct entry *entry; /* NULL if no key is eligible */
    uint64_t hash;
    uint64_t score; /* comparable between tables under one policy */
};

/* Selects the entry to evict. The caller removes it. */
struct evict_victim evict_pick(struct keyspace *ks, struct evict_pool *pool, const struct evict_rules *rules,
                               struct rng *rng);
