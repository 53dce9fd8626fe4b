/* rdb_access.c: converts between the policies' states and the two fields of a record. */
#include "persist/rdb/rdb_access.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/handlers/generic/cmd_dump.h"

static struct rdb_access access_of_policy(const struct evict_rules *rules, const struct entry *e) {
    if (rules->policy == EVICT_ALLKEYS_AUTO)
        return (struct rdb_access){.idle = hit_model_age(entry_lru(e), rules->model_clock),
                                   .frequency = (uint8_t)(EVICT_LFU_START + evict_frequency(e, rules)),
                                   .has_idle = true,
                                   .has_frequency = true};
    if (evict_policy_is_lfu(rules->policy))
        return (struct rdb_access){.frequency = evict_frequency(e, rules), .has_frequency = true};
    bool is_lru = rules->policy == EVICT_ALLKEYS_LRU || rules->policy == EVICT_VOLATILE_LRU;
    if (is_lru || evict_policy_is_lrm(rules->policy))
        return (struct rdb_access){.idle = (uint64_t)evict_idle_ms(e, rules->now_ms) / MS_PER_S,
                                   .has_idle = true};
    return (struct rdb_access){0};
}

struct rdb_access rdb_access_of(const struct evict_rules *rules, const struct entry *e, uint32_t skip_mark) {
    struct rdb_access access = access_of_policy(rules, e);
    access.is_blessed = entry_is_blessed(e);
    access.skip_mark = skip_mark;
    return access;
}

/* allkeys-auto uses the idle time only if the file also has a frequency. Otherwise the time is in seconds, which that
 * policy cannot convert to its ticks. */
void rdb_access_apply(const struct evict_rules *rules, struct entry *e, struct rdb_access access) {
    int64_t idle = (int64_t)MIN_OF(access.idle, INT64_MAX);
    entry_set_blessed(e, access.is_blessed);
    if (rules->policy == EVICT_ALLKEYS_AUTO && access.has_frequency) {
        unsigned uses = access.frequency > EVICT_LFU_START ? access.frequency - (unsigned)EVICT_LFU_START : 0;
        entry_set_lru(e, hit_model_state(uses, access.has_idle ? access.idle : 0, rules->model_clock));
        return;
    }
    entry_set_lru(e, evict_initial_lru(rules));
    if (access.has_idle || access.has_frequency)
        cmd_dump_set_access(rules, e, access.has_idle ? idle : -1,
                            access.has_frequency ? access.frequency : -1);
}
