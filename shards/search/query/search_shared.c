/* search_shared.c: an array of cursors under a mutex, and counters of memory.
 *
 * A pool of connections may read a cursor on any shard. The reader takes it out of the array, writes its reply in
 * slices, and puts it back.
 *
 *   I1  Rows have one owner: the array or one command. They are never read or freed under the mutex.
 *   I2  cursor_bytes is the size of the cursors in the array. */
#include "shards/search/query/search_shared.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/search.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/eviction.h"

#include <inttypes.h>

/* A query's memory is counted in whole units, so that small queries never write the shared cache line. */
enum { COUNTED_UNIT_BYTES = 256 * 1024 };

/* Queries and cursors may use 1/MEMORY_FEATURE_DIVISOR of maxmemory even on a full server. Anything more must be free
 * memory: a result is a copy, and as a cursor it could otherwise evict all the keys that it has read. */

/* JavaScript and Lua hold integers of this size exactly. */
enum { CURSOR_ID_BITS = 53 };

static void free_cursors(struct search_cursor_array *cursors) {
    for (size_t i = 0; i < cursors->count; i++)
        search_rows_free(cursors->items[i].rows);
    DYNARRAY_DEINIT(cursors);
}

void search_shared_init(struct search_shared *shared) {
    pthread_mutex_init(&shared->mutex, NULL);
}

void search_shared_deinit(struct search_shared *shared) {
    free_cursors(&shared->cursors);
    pthread_mutex_destroy(&shared->mutex);
}

/* ---- memory ---- */

static size_t used_bytes(const struct search_shared *shared) {
    return atomic_load(&shared->query_bytes) + atomic_load(&shared->cursor_bytes);
}

/* used_memory, which includes the cursors, plus the running queries, which it leaves out. */
static uint64_t total_with_queries(const struct shard *shard) {
    return eviction_peek_total_bytes(shard->eviction) + atomic_load(&shard->server->search->query_bytes);
}

/* True if maxmemory allows the queries and cursors to use `added_bytes` more. The allocator has counted those bytes
 * already. Eviction keeps a full cache just below its limit, so memory counts as free only if more than
 * 1/MEMORY_FULL_GAP_DIVISOR of the limit is left. */
static bool fits_maxmemory(const struct shard *shard, size_t added_bytes) {
    const struct server *server = shard->server;
    uint64_t limit = config_memory(shard->engine.config)->maxmemory,
             bytes = used_bytes(server->search) + added_bytes;
    return !eviction_has_limit(shard->eviction) ||
           bytes <= limit / MEMORY_FEATURE_DIVISOR + COUNTED_UNIT_BYTES ||
           total_with_queries(shard) + limit / MEMORY_FULL_GAP_DIVISOR + COUNTED_UNIT_BYTES <= limit;
}

/* The memory that maxmemory leaves for queries. */
static uint64_t room_for_queries(const struct shard *shard) {
    const struct config *config = shard->engine.config;
    if (!eviction_has_limit(shard->eviction))
        return UINT64_MAX;
    uint64_t total = total_with_queries(shard),
             share = config_memory(config)->maxmemory / MEMORY_FEATURE_DIVISOR;
    uint64_t free_bytes =
        config_memory(config)->maxmemory > total ? config_memory(config)->maxmemory - total : 0;
    return MAX_OF(free_bytes, share) + 2 * COUNTED_UNIT_BYTES;
}

void search_shared_set_limits(const struct shard *shard, struct search_limits *limits) {
    uint64_t room = room_for_queries(shard),
             setting = config_search(shard->engine.config)->search_max_query_memory;
    uint64_t total = MIN_OF(room / SEARCH_SHARED_QUERIES, setting) * SEARCH_SHARED_QUERIES;
    uint64_t share = server_budget_share(shard->server, total, COUNTED_UNIT_BYTES);
    limits->bytes_max = MIN_OF(room, setting);
    limits->plan_bytes_max = MIN_OF(limits->bytes_max, share); /* every shard builds the same plan */
}

static bool is_within_limit(const struct shard *shard, size_t total_bytes) {
    return total_bytes / SEARCH_SHARED_QUERIES <=
           config_search(shard->engine.config)->search_max_query_memory;
}

bool search_shared_count(const struct shard *shard, size_t *counted, size_t bytes) {
    atomic_size_t *total = &shard->server->search->query_bytes;
    size_t before = *counted, after = bytes - bytes % COUNTED_UNIT_BYTES;
    *counted = after;
    if (after < before)
        atomic_fetch_sub(total, before - after);
    return after <= before ||
           (is_within_limit(shard, atomic_fetch_add(total, after - before) + after - before) &&
            fits_maxmemory(shard, 0));
}

/* ---- cursors ---- */

static size_t count_of_index(const struct search_shared *shared, uint64_t index_id) {
    size_t count = 0;
    for (size_t i = 0; i < shared->cursors.count; i++)
        count += shared->cursors.items[i].index_id == index_id;
    return count;
}

struct search_cursor_counts search_cursor_count(void *ctx, uint64_t index_id) {
    const struct shard *shard = ctx;
    struct search_shared *shared = shard->server->search;
    pthread_mutex_lock(&shared->mutex);
    struct search_cursor_counts counts = {count_of_index(shared, index_id), shared->cursors.count};
    pthread_mutex_unlock(&shared->mutex);
    return counts;
}

static bool has_room(const struct shard *shard, const struct search_cursor *cursor, struct buf *why) {
    const struct search_shared *shared = shard->server->search;
    int64_t limit = config_search(shard->engine.config)->search_index_cursor_limit;
    if ((int64_t)count_of_index(shared, cursor->index_id) >= limit)
        buf_printf(why, "SEARCH_LIMIT_OVER INDEX_CURSOR_LIMIT of %" PRId64 " has been reached for an index",
                   limit);
    else if (shared->cursors.count >= SEARCH_CURSORS_MAX)
        buf_printf(why, "SEARCH_LIMIT_OVER The server has %d open cursors", SEARCH_CURSORS_MAX);
    else if (!is_within_limit(shard, atomic_load(&shared->cursor_bytes) + cursor->bytes) ||
             !fits_maxmemory(shard, cursor->bytes))
        BUF_PUT_LIT(why,
                    "SEARCH_OOM Open cursors use too much memory; see search-max-query-memory and maxmemory");
    else
        return true;
    return false;
}

static int64_t idle_ms_max(const struct shard *shard, const struct search_rows *rows) {
    int64_t asked_ms = search_rows_cursor_options(rows).idle_ms_max;
    int64_t limit_ms = config_search(shard->engine.config)->search_cursor_max_idle;
    return asked_ms == 0 ? limit_ms : MIN_OF(asked_ms, limit_ms);
}

static bool is_expired(const struct search_cursor *cursor, int64_t now_ns) {
    return (now_ns - cursor->used_ns) / NS_PER_MS >= cursor->idle_ms_max;
}

bool search_cursor_put(const struct shard *shard, struct search_cursor *cursor, struct buf *why) {
    struct search_shared *shared = shard->server->search;
    bool is_new = cursor->id == 0;
    if (is_new)
        cursor->id = server_random() >> (64 - CURSOR_ID_BITS) | 1;
    cursor->bytes = sizeof *cursor + search_rows_bytes(cursor->rows);
    cursor->used_ns = io_fresh_ns(shard->io);
    cursor->idle_ms_max = idle_ms_max(shard, cursor->rows);
    pthread_mutex_lock(&shared->mutex);
    bool is_kept = !is_new || has_room(shard, cursor, why);
    if (is_kept) {
        DYNARRAY_PUSH(&shared->cursors, *cursor);
        atomic_fetch_add(&shared->cursor_bytes, cursor->bytes); /* I2 */
        cursor->rows = NULL;                                    /* I1 */
    }
    pthread_mutex_unlock(&shared->mutex);
    return is_kept;
}

/* Removes and gives the cursor at index `i`. The last cursor takes its place. The caller holds the mutex. */
static struct search_cursor take_at(struct search_shared *shared, size_t i) {
    struct search_cursor cursor = shared->cursors.items[i];
    shared->cursors.items[i] = DYNARRAY_LAST(&shared->cursors);
    shared->cursors.count--;
    atomic_fetch_sub(&shared->cursor_bytes, cursor.bytes); /* I2 */
    return cursor;
}

bool search_cursor_take(const struct shard *shard, struct search_cursor *cursor) {
    struct search_shared *shared = shard->server->search;
    int64_t now_ns = io_fresh_ns(shard->io);
    bool is_found = false;
    pthread_mutex_lock(&shared->mutex);
    for (size_t i = 0; i < shared->cursors.count && !is_found; i++) {
        const struct search_cursor *idle = &shared->cursors.items[i];
        is_found = idle->id == cursor->id && idle->index_id == cursor->index_id &&
                   acl_version_is_same(idle->user, cursor->user) && !is_expired(idle, now_ns);
        if (is_found)
            *cursor = take_at(shared, i);
    }
    pthread_mutex_unlock(&shared->mutex);
    return is_found;
}

/* Shard 0 can tell whether a cursor's index is gone. All shards take part in a query, so shard 0 has had the index
 * before any cursor of it existed. */
size_t search_cursor_collect(const struct shard *shard, const struct search_cursor *like) {
    struct search_shared *shared = shard->server->search;
    struct search_cursor_array ended = {0};
    pthread_mutex_lock(&shared->mutex);
    for (size_t i = shared->cursors.count; i-- > 0;) {
        const struct search_cursor *idle = &shared->cursors.items[i];
        bool is_old = is_expired(idle, io_now_ns(shard->io));
        if (like != NULL ? is_old && acl_version_is_same(idle->user, like->user)
                         : is_old || !search_catalog_has_id(&shard->engine, idle->index_id))
            DYNARRAY_PUSH(&ended, take_at(shared, i));
    }
    pthread_mutex_unlock(&shared->mutex);
    size_t count = ended.count;
    free_cursors(&ended); /* I1 */
    return count;
}

void search_shared_tick(struct shard *shard) {
    if (atomic_load(&shard->server->search->cursor_bytes) != 0)
        (void)search_cursor_collect(shard, NULL);
}
