/* commit_group_stress.c: threads store the parts of overlapping commit groups at their own pace. No shard may
 * acknowledge a frame that recovery would drop, and every frame is acknowledged in the end although shards look only
 * when notified.
 *
 * Group g is frame g + 1 in every participant. In the broken variant one shard reports frames that it has not
 * stored. */
#include "core/base/mem.h"
#include "core/base/rng.h"
#include "shards/request/commit/commit_group.h"
#include "test/stress/stress.h"

#include <stdatomic.h>

enum { SHARDS = 5, GROUPS = 30000, WINDOW = 64 };

struct run {
    struct commit_member *members[GROUPS][SHARDS]; /* NULL: not a participant */
    unsigned needs[GROUPS][SHARDS];                /* frames that recovery needs in order to keep the group */
    atomic_uint stored[SHARDS];
    atomic_bool is_notified[SHARDS];
    atomic_uint next_shard;
    atomic_bool is_broken;
    bool reports_early;
};

static void make_groups(struct run *run) {
    const unsigned *previous[SHARDS] = {0};
    struct rng rng;
    rng_init(&rng, 1);
    for (unsigned g = 0; g < GROUPS; g++) {
        struct shard_set set = {{1 + rng_below(&rng, (1 << SHARDS) - 1)}};
        struct commit_group *group = commit_group_new(&set);
        unsigned *needs = run->needs[g], rank = 0;
        for (unsigned s = shard_set_next(&set, 0); s < SHARDS; s = shard_set_next(&set, s + 1)) {
            run->members[g][s] = commit_group_member(group, rank++);
            for (unsigned k = 0; k < SHARDS && previous[s]; k++)
                needs[k] = previous[s][k] > needs[k] ? previous[s][k] : needs[k];
            needs[s] = g + 1;
            previous[s] = needs;
        }
    }
}

static void check_acknowledged(struct run *run, unsigned self, unsigned g) {
    for (unsigned k = 0; k < SHARDS && run->members[g][self]; k++)
        if (atomic_load_explicit(&run->stored[k], memory_order_relaxed) < run->needs[g][k])
            atomic_store(&run->is_broken, true);
}

static void *run_shard(void *ctx) {
    struct run *run = ctx;
    unsigned self = atomic_fetch_add(&run->next_shard, 1), appended = 0, acked = 0;
    struct commit_queue queue;
    struct rng rng;
    rng_init(&rng, self);
    commit_queue_init(&queue);
    while (acked < GROUPS) {
        struct shard_set notify = {{0}};
        unsigned before = appended;
        for (uint64_t n = 1 + rng_below(&rng, 8); n > 0 && appended < GROUPS && appended < acked + WINDOW;
             n--) {
            struct commit_member *member = run->members[appended++][self];
            if (member == NULL)
                continue;
            commit_queue_begin(&queue, member);
            commit_queue_add_part(&queue, appended);
            commit_queue_end(&queue, &notify);
        }
        while (appended == before && !atomic_exchange(&run->is_notified[self], false))
            stress_pause();
        atomic_store_explicit(&run->stored[self], run->reports_early && self == 0 ? before : appended,
                              memory_order_relaxed);
        for (uint64_t limit = commit_queue_limit(&queue, appended, &notify); acked < limit; acked++)
            check_acknowledged(run, self, acked);
        for (unsigned s = shard_set_next(&notify, 0); s < SHARDS; s = shard_set_next(&notify, s + 1))
            atomic_store(&run->is_notified[s], true);
    }
    commit_queue_deinit(&queue);
    return NULL;
}

static bool groups_hold(unsigned reports_early) {
    struct run *run = mem_zalloc(sizeof *run);
    struct stress_threads threads = {0};
    run->reports_early = reports_early;
    make_groups(run);
    for (unsigned i = 0; i < SHARDS; i++)
        stress_start(&threads, run_shard, run);
    stress_join(&threads);
    bool ok = !atomic_load(&run->is_broken);
    mem_free(run);
    return ok;
}

int main(void) {
    struct stress_tally tally = {0};
    stress_expect(&tally, "overlapping groups", groups_hold(false), true);
    stress_expect_broken(&tally, "a shard reports frames early", groups_hold, true);
    return stress_end(&tally);
}
