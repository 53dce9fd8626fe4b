/* command_stats.c: adds the shards' deltas to the totals, under a mutex that a shard takes once per tick or reader.
 *
 *   I1  The totals have only deltas with their own reset_count, although shards reset at different times.
 *   I2  The totals outlive the shards' heaps, so they are allocated without one. */
#include "shards/request/stats/command_stats.h"

#include "core/base/mem.h"
#include "shards/request/stats/error_codes.h"

void command_stats_init(struct command_totals *totals) {
    *totals = (struct command_totals){.mutex = PTHREAD_MUTEX_INITIALIZER};
}

void command_stats_deinit(struct command_totals *totals) {
    command_stats_free_table(&totals->table);
}

void command_stats_free_table(struct command_table *table) {
    for (unsigned c = 0; table->commands != NULL && c < command_id_end; c++)
        mem_free(table->commands[c].times);
    mem_free(table->commands);
    mem_free(table->errors);
    *table = (struct command_table){0};
}

static void command_stats_add_delta(struct command_stats *to, const struct command_delta *delta) {
    to->calls += delta->calls;
    to->ticks += delta->ticks;
    to->rejected += delta->rejected;
    to->failed += delta->failed;
    if (delta->listed_count == 0 && delta->by_bucket == NULL)
        return;
    if (to->times == NULL)
        to->times = histogram_new(STATS_PRECISION);
    for (unsigned i = 0; i < delta->listed_count; i++)
        to->times->counts[delta->listed[i]]++;
    for (unsigned b = 0; delta->by_bucket != NULL && b < histogram_bucket_count(STATS_PRECISION); b++)
        if (delta->by_bucket[b] != 0)
            to->times->counts[b] += delta->by_bucket[b];
}

static void command_stats_add_all(struct command_table *table, const struct command_deltas *deltas) {
    if (table->commands == NULL) {
        table->commands = mem_zalloc(command_id_end * sizeof *table->commands);
        table->errors = mem_zalloc(STATS_ERRORS_MAX * sizeof *table->errors);
    }
    for (const struct command_delta *delta = deltas->first; delta != NULL; delta = delta->next)
        command_stats_add_delta(&table->commands[command_visible(command_get(delta->command))->id], delta);
    for (unsigned e = 0; e < deltas->error_count; e++) {
        const struct error_stats *error = &deltas->errors[e];
        if (error->count == 0)
            continue;
        unsigned i = error_codes_find_or_add(table->errors, &table->error_count, bytes_cstr(error->code));
        table->errors[i].count += error->count;
    }
}

void command_stats_add(struct command_totals *totals, const struct command_deltas *deltas) {
    struct heap *outer = mem_use_heap(NULL); /* I2 */
    pthread_mutex_lock(&totals->mutex);
    if (deltas->reset_count > totals->reset_count) {
        command_stats_free_table(&totals->table);
        totals->reset_count = deltas->reset_count;
    }
    if (deltas->reset_count == totals->reset_count) /* I1 */
        command_stats_add_all(&totals->table, deltas);
    pthread_mutex_unlock(&totals->mutex);
    mem_use_heap(outer);
}

struct command_table command_stats_copy(struct command_totals *totals, enum command_detail detail) {
    const struct command_table *table = &totals->table;
    struct command_table copy = {0};
    if (detail >= STATS_DETAIL_CALLS)
        copy.commands = mem_zalloc(command_id_end * sizeof *copy.commands);
    pthread_mutex_lock(&totals->mutex);
    copy.error_count = table->error_count;
    if (copy.error_count != 0) {
        size_t bytes = copy.error_count * sizeof *copy.errors;
        copy.errors = memcpy(mem_alloc(bytes), table->errors, bytes);
    }
    for (unsigned c = 0; copy.commands != NULL && table->commands != NULL && c < command_id_end; c++) {
        const struct histogram *times = table->commands[c].times;
        copy.commands[c] = table->commands[c];
        copy.commands[c].times = detail == STATS_DETAIL_TIMES && times ? histogram_sum(NULL, times) : NULL;
    }
    pthread_mutex_unlock(&totals->mutex);
    return copy;
}
