/* user_stats.c: sums the shards' records of each user, and chooses the users that get metrics of their own.
 *
 * A command runs on any shard, so its request names the user to charge. The shard only compares that ID with the one of
 * its previous command. When they differ, the earlier user gets all command time since the last change.
 *
 * A shard keeps a record only for a user that has a connection there, or has run a command there since its last tick.
 * So the memory does not grow with users times shards.
 *
 * A new connection belongs to `default` if that user needs no password, and otherwise to nobody. After AUTH, HELLO
 * or RESET, that command and the input that has already arrived still count for the earlier user. Refused commands,
 * the replication stream and the calls of other cluster nodes count for nobody, and a script is one command. Time is
 * read from the clock, so it includes preemption. A user keeps its figures for as long as its name exists.
 *
 *   I1  A user's totals are the sum of all flushed changes. Those from before the latest CONFIG RESETSTAT are left out,
 *       except for CONN_USAGE_CONNECTED.
 *   I2  A shard adds no total for a user that its table has deleted, and removes the total when it gets that table. So
 *       none remains once all shards have it.
 *   I3  Each increase of a counter goes into exactly one series: the user's own, or `others`.
 *
 * A nested command adds no time of its own, but an attempt that is rolled back does.
 *
 * If the users without a series were summed anew for each scrape, `others` would fall whenever a user leaves it. Hence
 * I3. */
#include "shards/request/stats/user_stats.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"

#include <inttypes.h>

enum {
    USER_AVERAGE_S = 10,
    USER_LEAD_FACTOR = 2, /* a user takes the series of another one only with this many times its CPU time */
    USER_NAME_BYTES_MAX = 64,
    USER_FIRST_COUNTER = CONN_USAGE_CONNECTED + 1,
};

struct user_total {
    struct hashtable_node node; /* node.hash is the user's ID */
    struct conn_usage_counts all;
    struct conn_usage_counts listed; /* the part of `all` that is in some series (I3) */
    struct user_series series;       /* the rates are kept even without has_series, to rank the users */
    bool has_series;
};

#define USER_TOTALS_FOR_EACH(total, totals)                                                                  \
    for (struct user_total *total = user_total_of(hashtable_first(&(totals)->by_user)); total != NULL;       \
         total = user_total_of(hashtable_next(&(totals)->by_user, &total->node)))

static struct user_total *user_total_of(struct hashtable_node *node) {
    return node != NULL ? CONTAINER_OF(node, struct user_total, node) : NULL;
}

static void user_counts_reset(struct conn_usage_counts *counts) {
    *counts = (struct conn_usage_counts){.of[CONN_USAGE_CONNECTED] = counts->of[CONN_USAGE_CONNECTED]};
}

void user_stats_init(struct shard *shard) {
    conn_usage_table_init(&shard->user_stats->usage);
}

void user_stats_deinit(struct shard *shard) {
    conn_usage_table_deinit(&shard->user_stats->usage);
}

void user_stats_init_server(struct server *server) {
    pthread_mutex_init(&server->user_totals->mutex, NULL);
}

static bool user_total_free([[maybe_unused]] void *ctx, struct hashtable_node *node) {
    mem_free(user_total_of(node));
    return true;
}

void user_stats_deinit_server(struct server *server) {
    hashtable_remove_if(&server->user_totals->by_user, user_total_free, NULL);
    hashtable_deinit(&server->user_totals->by_user);
}

/* ---- the shards ---- */

ATTR_NOINLINE void user_stats_switch(struct shard *shard, uint32_t user_id) {
    struct user_stats *own = shard->user_stats;
    uint64_t ticks = shard->engine.counters[COUNTER_command_ticks] - own->charged_ticks;
    if (ticks != 0)
        conn_usage_add(conn_usage_get(&own->usage, shard->stats->charged_user), CONN_USAGE_CPU, ticks);
    own->charged_ticks += ticks;
    shard->stats->charged_user = user_id;
}

/* Returns the counts to which a user's changes are added (I2). The caller holds the mutex. */
static struct conn_usage_counts *user_find_sum(const struct shard *shard, uint32_t user_id) {
    struct user_totals *totals = shard->server->user_totals;
    const struct acl_users *users = shard->host.users;
    struct user_total *total = user_total_of(hashtable_find(&totals->by_user, user_id));
    if (total != NULL)
        return &total->all;
    if (user_id <= users->last_id && acl_users_find_id(users, user_id) == NULL)
        return &totals->deleted;
    struct heap *outer = mem_use_heap(NULL);
    total = mem_zalloc(sizeof *total);
    total->node.hash = user_id;
    hashtable_add(&totals->by_user, &total->node);
    mem_use_heap(outer);
    return &total->all;
}

static void user_flush_record(const struct shard *shard, struct conn_usage *usage) {
    static const struct conn_usage_counts none;
    struct user_totals *totals = shard->server->user_totals;
    if (usage->user_id == 0 || memcmp(&usage->counts, &none, sizeof none) == 0)
        return;
    pthread_mutex_lock(&totals->mutex);
    if (shard->user_stats->reset_count < totals->reset_count) /* I1 */
        user_counts_reset(&usage->counts);
    struct conn_usage_counts *sum = user_find_sum(shard, usage->user_id);
    for (unsigned f = 0; f < CONN_USAGE_COUNT; f++)
        sum->of[f] += usage->counts.of[f];
    pthread_mutex_unlock(&totals->mutex);
    usage->counts = none;
}

void user_stats_flush(struct shard *shard) {
    const struct hashtable *records = &shard->user_stats->usage.by_user;
    user_stats_switch(shard, shard->stats->charged_user);
    for (struct hashtable_node *n = hashtable_first(records); n != NULL; n = hashtable_next(records, n))
        user_flush_record(shard, CONTAINER_OF(n, struct conn_usage, node));
}

void user_stats_flush_unused(struct shard *shard) {
    LINK_FOR_EACH_SAFE (struct conn_usage, usage, &shard->user_stats->usage.unused, unused_link) {
        user_flush_record(shard, usage);
        conn_usage_remove(usage);
    }
}

void user_stats_forget(struct shard *shard, uint32_t user_id) {
    struct user_totals *totals = shard->server->user_totals;
    struct heap *outer = mem_use_heap(NULL);
    pthread_mutex_lock(&totals->mutex);
    struct user_total *total = user_total_of(hashtable_find(&totals->by_user, user_id));
    if (total != NULL) {
        for (unsigned f = USER_FIRST_COUNTER; f < CONN_USAGE_COUNT; f++)
            totals->deleted.of[f] += total->all.of[f] - total->listed.of[f]; /* I3 */
        hashtable_remove(&totals->by_user, &total->node);
    }
    pthread_mutex_unlock(&totals->mutex);
    mem_free(total);
    mem_use_heap(outer);
}

void user_stats_reset(struct shard *shard) {
    struct user_stats *own = shard->user_stats;
    struct user_totals *totals = shard->server->user_totals;
    const struct hashtable *records = &own->usage.by_user;
    for (struct hashtable_node *n = hashtable_first(records); n != NULL; n = hashtable_next(records, n))
        user_counts_reset(&CONTAINER_OF(n, struct conn_usage, node)->counts);
    own->charged_ticks = shard->engine.counters[COUNTER_command_ticks];
    pthread_mutex_lock(&totals->mutex);
    if (++own->reset_count > totals->reset_count) { /* I1: the first shard clears the totals */
        totals->reset_count = own->reset_count;
        totals->others.counts = totals->deleted = (struct conn_usage_counts){0};
        USER_TOTALS_FOR_EACH (total, totals) {
            user_counts_reset(&total->all);
            total->listed = total->series.counts = (struct conn_usage_counts){0};
        }
    }
    pthread_mutex_unlock(&totals->mutex);
}

/* ---- readers ---- */

/* What a figure must be divided by before it is shown. */
static double user_figure_unit(const struct server *server, unsigned figure) {
    return figure == CONN_USAGE_CPU ? server->ticks_per_us : 1;
}

/* The connections of a user that is being deleted may be below zero for a moment (I2). */
static struct conn_usage_counts user_counts_shown(const struct server *server,
                                                  struct conn_usage_counts counts) {
    counts.of[CONN_USAGE_CONNECTED] = (uint64_t)MAX_OF((int64_t)counts.of[CONN_USAGE_CONNECTED], 0);
    counts.of[CONN_USAGE_CPU] = (uint64_t)((double)counts.of[CONN_USAGE_CPU] / server->ticks_per_us);
    return counts;
}

struct conn_usage_counts user_stats_find(const struct server *server, uint32_t user_id) {
    struct user_totals *totals = server->user_totals;
    pthread_mutex_lock(&totals->mutex);
    const struct user_total *total = user_total_of(hashtable_find(&totals->by_user, user_id));
    struct conn_usage_counts counts = total != NULL ? total->all : (struct conn_usage_counts){0};
    pthread_mutex_unlock(&totals->mutex);
    return user_counts_shown(server, counts);
}

/* ---- the series of the metrics; the caller holds the mutex ---- */

static double user_next_rate(double rate, uint64_t gained, double seconds) {
    return (rate * USER_AVERAGE_S + (double)gained) / (USER_AVERAGE_S + seconds);
}

static double user_rank(const struct user_total *total) {
    return total->series.rates[CONN_USAGE_CPU];
}

/* Gives one user a series, or takes one away. Returns false if nothing should change. */
static bool user_choose_one(struct user_totals *totals, unsigned count_max) {
    struct user_total *least = NULL, *next = NULL; /* the last with a series, and the first without */
    unsigned count = 0;
    USER_TOTALS_FOR_EACH (total, totals) {
        count += total->has_series;
        if (total->has_series && (least == NULL || user_rank(total) < user_rank(least)))
            least = total;
        if (!total->has_series && (next == NULL || user_rank(total) > user_rank(next)))
            next = total;
    }
    if (count < count_max && next != NULL)
        next->has_series = true;
    else if (least != NULL &&
             (count > count_max || (next != NULL && user_rank(next) > USER_LEAD_FACTOR * user_rank(least))))
        least->has_series = false;
    else
        return false;
    return true;
}

/* Adds what the users have gained since the last call to their own series, or to `others` (I3). */
static void user_update_series(struct user_totals *totals, unsigned count_max, double seconds) {
    USER_TOTALS_FOR_EACH (total, totals)
        for (unsigned f = USER_FIRST_COUNTER; f < CONN_USAGE_COUNT; f++)
            total->series.rates[f] =
                user_next_rate(total->series.rates[f], total->all.of[f] - total->listed.of[f], seconds);
    while (user_choose_one(totals, count_max))
        continue;
    struct conn_usage_counts rest = totals->deleted;
    totals->deleted = (struct conn_usage_counts){0};
    rest.of[CONN_USAGE_CONNECTED] = totals->others.counts.of[CONN_USAGE_CONNECTED] = 0;
    USER_TOTALS_FOR_EACH (total, totals) {
        struct conn_usage_counts *sum = total->has_series ? &total->series.counts : &rest;
        total->listed.of[CONN_USAGE_CONNECTED] = total->series.counts.of[CONN_USAGE_CONNECTED] = 0;
        for (unsigned f = 0; f < CONN_USAGE_COUNT; f++)
            sum->of[f] += total->all.of[f] - total->listed.of[f];
        total->listed = total->all;
    }
    for (unsigned f = 0; f < CONN_USAGE_COUNT; f++) {
        totals->others.counts.of[f] += rest.of[f];
        totals->others.rates[f] = user_next_rate(totals->others.rates[f], rest.of[f], seconds);
    }
}

/* Writes unusual bytes as in a URL. A long name is cut short, and the user's ID keeps it distinct. */
static void user_put_name(const struct acl_user *user, struct buf *lines) {
    for (size_t i = 0; i < MIN_OF(user->name_len, USER_NAME_BYTES_MAX); i++) {
        uint8_t c = (uint8_t)user->name[i];
        bool is_plain = c > ' ' && c <= '~' && strchr("\"#%(),=\\", c) == NULL;
        buf_printf(lines, is_plain ? "%c" : "%%%02X", c);
    }
    if (user->name_len > USER_NAME_BYTES_MAX)
        buf_printf(lines, "#%" PRIu32, user->id);
}

static void user_put_figures(const struct server *server, const struct user_series *series,
                             struct buf *lines) {
    static const char *const names[] = {
#define X(id, name) name,
        CONN_USAGE_FIGURES(X)
#undef X
    };
    struct conn_usage_counts counts = user_counts_shown(server, series->counts);
    for (unsigned f = 0; f < CONN_USAGE_COUNT; f++) {
        buf_printf(lines, ",%s=%" PRIu64, names[f], counts.of[f]);
        if (f >= USER_FIRST_COUNTER)
            buf_printf(lines, ",%s_rate=%.2f", names[f], series->rates[f] / user_figure_unit(server, f));
    }
    BUF_PUT_LIT(lines, "\r\n");
}

void user_stats_put_lines(struct shard *shard, unsigned count_max, struct buf *lines) {
    struct user_totals *totals = shard->server->user_totals;
    int64_t now_ms = io_fresh_ns(shard->io) / NS_PER_MS;
    pthread_mutex_lock(&totals->mutex);
    int64_t since_ms = totals->listed_ms != 0 ? totals->listed_ms : shard->server->stats->opened_ms;
    totals->listed_ms = now_ms;
    user_update_series(totals, count_max, (double)(now_ms - since_ms) / MS_PER_S);
    USER_TOTALS_FOR_EACH (total, totals) {
        const struct acl_user *user =
            total->has_series ? acl_users_find_id(shard->host.users, (uint32_t)total->node.hash) : NULL;
        if (user == NULL)
            continue;
        buf_printf(lines, "user%" PRIu32 ":name=", user->id);
        user_put_name(user, lines);
        user_put_figures(shard->server, &total->series, lines);
    }
    BUF_PUT_LIT(lines, "user0:name=(others)");
    user_put_figures(shard->server, &totals->others, lines);
    pthread_mutex_unlock(&totals->mutex);
}

#undef USER_TOTALS_FOR_EACH
