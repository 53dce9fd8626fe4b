/* hotkeys.c: one shard's part of a HOTKEYS session.
 *
 * While no session is tracking, no code of this file runs for a command: stats.c reaches it through the comparison that
 * it makes for the slow log. A shard keeps CAPACITY keys per metric, at most 2.2 MiB in all.
 *
 * A key's figure can therefore be too low by up to 0.2 % of its shard's total. Its CPU time is the time that its
 * commands took, which includes preemption.
 *
 *   I1  Shards apply changes in version order, although shard 0 applies a change before older ones reach it.
 *
 * The time and bytes of a script go to its declared keys. */
#include "shards/request/stats/hotkeys.h"

#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/shard.h"

#include <sys/resource.h>

enum { CAPACITY = 1024 };

static void clear_results(struct hotkeys *hotkeys) {
    for (int metric = 0; metric < HOTKEYS_METRICS; metric++) {
        top_k_free(hotkeys->keys[metric]);
        hotkeys->keys[metric] = NULL;
    }
    hotkeys->totals = (struct hotkeys_totals){0};
    hotkeys->overhead_ticks = 0;
}

void hotkeys_free(struct hotkeys *hotkeys) {
    if (hotkeys)
        clear_results(hotkeys);
    mem_free(hotkeys);
}

void hotkeys_install(struct shard *shard, const struct hotkeys_session *session) {
    if (!shard->stats->hotkeys)
        shard->stats->hotkeys = mem_zalloc(sizeof *shard->stats->hotkeys);
    struct hotkeys *hotkeys = shard->stats->hotkeys;
    if (session->version <= hotkeys->session.version) /* I1 */
        return;
    if (session->number != hotkeys->session.number || session->state == HOTKEYS_NONE)
        clear_results(hotkeys);
    hotkeys->session = *session;
    for (int metric = 0; metric < HOTKEYS_METRICS && session->state == HOTKEYS_TRACKING; metric++)
        if (session->has_metric[metric] && !hotkeys->keys[metric])
            hotkeys->keys[metric] = top_k_new(CAPACITY);
}

static void add_amounts(uint64_t *totals, const uint64_t *amounts) {
    for (int metric = 0; metric < HOTKEYS_METRICS; metric++)
        totals[metric] += amounts[metric];
}

static void record_keys(struct shard *shard, const struct request *r, const struct command_keys *keys,
                        const uint64_t *amounts) {
    struct hotkeys *hotkeys = shard->stats->hotkeys;
    const struct hotkeys_session *session = &hotkeys->session;
    add_amounts(hotkeys->totals.all, amounts);
    if (session->has_slots && !slot_set_has(&session->slots, keyhash_slot(r->argv[keys->index[0]])))
        return;
    add_amounts(hotkeys->totals.selected, amounts);
    if (session->sample_ratio > 1 && rng_below(&shard->engine.rng, (uint64_t)session->sample_ratio) != 0)
        return;
    add_amounts(hotkeys->totals.sampled, amounts);
    for (int i = 0; i < keys->count; i++) {
        struct bytes key = r->argv[keys->index[i]];
        uint64_t hash = keyhash_hash(key, shard->engine.hash_seed);
        for (int metric = 0; metric < HOTKEYS_METRICS; metric++)
            if (hotkeys->keys[metric])
                top_k_add(hotkeys->keys[metric],
                          (struct top_k_item){hash, amounts[metric] / (uint64_t)keys->count, key});
    }
}

void hotkeys_record(struct shard *shard, const struct request *r, uint64_t ticks, uint64_t reply_bytes) {
    if (r->command->keyspec_count == 0 || (r->command->keys[0].flags & KEY_NOT_KEY))
        return;
    uint64_t begun = cycles_now();
    struct command_keys keys;
    command_keys_init(&keys);
    if (command_keys_find(r->command, r->argc, r->argv, &keys) && keys.count > 0)
        record_keys(shard, r, &keys,
                    (uint64_t[]){ticks, stats_command_bytes(r->argc, r->argv) + reply_bytes});
    command_keys_deinit(&keys);
    shard->ticks = cycles_now(); /* the next command is timed from here */
    shard->stats->hotkeys->overhead_ticks += shard->ticks - begun;
}

static int64_t milliseconds(struct timeval t) {
    return (int64_t)t.tv_sec * MS_PER_S + t.tv_usec / US_PER_MS;
}

struct hotkeys_times hotkeys_read_times(const struct shard *shard) {
    struct rusage usage = {0};
    getrusage(RUSAGE_SELF, &usage);
    return (struct hotkeys_times){shard->engine.now_ms, io_fresh_ns(shard->io) / NS_PER_MS,
                                  milliseconds(usage.ru_utime), milliseconds(usage.ru_stime)};
}

bool hotkeys_expire(struct shard *shard) {
    if (!hotkeys_is_tracking(shard->stats->hotkeys))
        return false;
    struct hotkeys_session *session = &shard->stats->hotkeys->session;
    if (!session->duration_s ||
        shard->host.now_ms - session->begun.monotonic_ms < session->duration_s * MS_PER_S)
        return false;
    session->state = HOTKEYS_STOPPED;
    session->ended = hotkeys_read_times(shard);
    return true;
}
