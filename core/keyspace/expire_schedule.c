/* expire_schedule.c: a complete binary tree in an array, whose leaves are the databases and whose other nodes hold the
 * earliest time below them. Node 1 is the root, and the children of node n are 2n and 2n + 1.
 *
 *                 20
 *            50        20          with nothing due before 20, a tick reads only the root
 *          50   -    90   20
 *     db   0    1    2    3
 *
 * A write reaches the tree only if it gives its database an earlier time than it had. The tree doubles when a database
 * beyond its leaves first gets a TTL.
 *
 *   I1  The leaf of an attached keyspace is at most its directory's scan_ms. Other leaves are INT64_MAX.
 *   I2  Every other node is the minimum of its children. */
#include "core/keyspace/expire_schedule.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/keyspace/keyspace_internal.h"

struct expire_schedule {
    int64_t *times_ms; /* 2 * leaf_count; element 0 is unused */
    size_t leaf_count; /* a power of two */
    size_t cursor;     /* the database at which the next search begins */
    bool has_seen_records;
};

static void refresh_node(struct expire_schedule *schedule, size_t node) {
    int64_t *times_ms = schedule->times_ms;
    times_ms[node] = MIN_OF(times_ms[2 * node], times_ms[2 * node + 1]); /* I2 */
}

static void grow(struct expire_schedule *schedule, size_t leaf_count) {
    int64_t *times_ms = mem_alloc(2 * leaf_count * sizeof *times_ms);
    for (size_t db = 0; db < leaf_count; db++)
        times_ms[leaf_count + db] =
            db < schedule->leaf_count ? schedule->times_ms[schedule->leaf_count + db] : INT64_MAX;
    mem_free(schedule->times_ms);
    schedule->times_ms = times_ms;
    schedule->leaf_count = leaf_count;
    for (size_t node = leaf_count - 1; node > 0; node--)
        refresh_node(schedule, node);
}

static void set_time(struct expire_schedule *schedule, int db, int64_t time_ms) {
    while ((size_t)db >= schedule->leaf_count) {
        if (time_ms == INT64_MAX)
            return;
        grow(schedule, 2 * schedule->leaf_count);
    }
    size_t node = schedule->leaf_count + (size_t)db;
    schedule->times_ms[node] = time_ms;
    while ((node /= 2) > 0)
        refresh_node(schedule, node);
}

struct expire_schedule *expire_schedule_new(void) {
    struct expire_schedule *schedule = mem_zalloc(sizeof *schedule);
    grow(schedule, 1);
    return schedule;
}

void expire_schedule_free(struct expire_schedule *schedule) {
    mem_free(schedule->times_ms);
    mem_free(schedule);
}

void expire_schedule__update(const struct keyspace *ks) {
    if (ks->schedule == NULL)
        return;
    set_time(ks->schedule, ks->scheduled_db, ks->directory.scan_ms); /* I1 */
    ks->schedule->has_seen_records |= ks->with_records != 0;
}

bool expire_schedule_has_seen_records(const struct expire_schedule *schedule) {
    return schedule->has_seen_records;
}

void expire_schedule_attach(struct expire_schedule *schedule, int db, struct keyspace *ks) {
    set_time(schedule, db, ks != NULL ? ks->directory.scan_ms : INT64_MAX); /* I1 */
    if (ks == NULL)
        return;
    ks->schedule = schedule;
    ks->scheduled_db = db;
    schedule->has_seen_records |= ks->with_records != 0;
}

void expire_schedule_detach(struct keyspace *ks) {
    ks->schedule = NULL;
}

/* The first database at or after `from` that is due. If there is none, the lowest database that is due. At least one
 * must be due. */
static size_t find_due(const struct expire_schedule *schedule, size_t from, int64_t now_ms) {
    size_t node = schedule->leaf_count + from;
    /* Go to the next subtree on the right, or after the last subtree to the root. */
    while (schedule->times_ms[node] > now_ms) {
        while (node % 2 == 1)
            node /= 2;
        node++;
    }
    while (node < schedule->leaf_count)
        node = 2 * node + (schedule->times_ms[2 * node] > now_ms);
    return node - schedule->leaf_count;
}

int expire_schedule_next(struct expire_schedule *schedule, int64_t now_ms, uint64_t *passed) {
    if (schedule->times_ms[1] > now_ms)
        return -1;
    size_t db = find_due(schedule, schedule->cursor, now_ms), mask = schedule->leaf_count - 1;
    *passed += ((db - schedule->cursor) & mask) + 1;
    if (*passed > schedule->leaf_count)
        return -1;
    schedule->cursor = (db + 1) & mask;
    return (int)db;
}

int64_t expire_schedule_next_ms(const struct expire_schedule *schedule) {
    return schedule->times_ms[1];
}

int expire_schedule_find_due(const struct expire_schedule *schedule, int64_t now_ms) {
    return schedule->times_ms[1] > now_ms ? -1 : (int)find_due(schedule, schedule->cursor, now_ms);
}
