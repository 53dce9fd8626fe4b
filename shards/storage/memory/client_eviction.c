/* client_eviction.c: tracks the memory of clients, and finds the largest client of the server.
 *
 * Each shard publishes the usage of its largest client. A shard can close only its own connections, so if another shard
 * has a larger client, it asks that shard to evict.
 *
 * A single request, blocked command or reply above the limit closes its client too. A reply is not built further,
 * but a write runs to its end, and so do the later writes of its transaction. Strings that a reply shares with their
 * keys count only once the key has changed, and the replies that a script reads do not count. If the MONITOR lines
 * of one script exceed the limit, all MONITOR clients are closed, even with NO-EVICT.
 *
 *   I1  server->client_bytes plus all shards' unpublished_bytes is the sum of shard_conn.eviction_bytes over all
 *       connections. Together the shards leave at most 1/CLIENT_EVICTION_SLACK_DIVISOR of the limit unpublished.
 *   I2  largest_bytes is an upper bound on the usage of each evictable connection of the shard. A scan makes it exact
 *       before an eviction.
 *
 * The clients of other shards are closed by a message, and so slightly later than in Redis.
 *
 * A reply shares the strings of 16 KiB or more, unless they are compressed or on flash. So an EXEC with 600 GETs of 1
 * MiB takes almost no memory in the first case, and 600 MiB in the second. Only this limit bounds that. */
#include "shards/storage/memory/client_eviction.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/clients.h"
#include "core/config/sections/flash.h"
#include "core/config/sections/memory.h"
#include "net/conn_describe.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/memory_counters.h"
#include "shards/storage/memory/output_limit.h"

enum {
    CLIENT_EVICTION_SLACK_DIVISOR = 128,
    CLIENT_EVICTION_TIER_MIN_BYTES = 8 << 20,
    CLIENT_EVICTION_MIN_BYTES = 128 * 1024, /* as in Redis; with less, no client could correct the setting */
};

struct client_eviction_call {
    struct message message;
};

/* Returns maxmemory-clients in bytes, or 0 if there is no limit. A negative setting is a percentage of maxmemory.
 *
 * A cache with a flash tier always has a limit. Its replies can be many times as large as its RAM, and evicting a cold
 * key frees only a few bytes, so one client that does not read could cost it every key. See
 * client_eviction_measure for what that limit counts. */
static size_t client_eviction_bytes(const struct config *config) {
    int64_t setting = config_clients(config)->maxmemory_clients;
    uint64_t maxmemory = config_memory(config)->maxmemory;
    if (setting == 0 && maxmemory != 0 && config_flash(config)->flash_dir != NULL &&
        config_memory(config)->maxmemory_policy != MAXMEMORY_NOEVICTION)
        return MAX_OF(maxmemory / MEMORY_CLIENTS_DIVISOR, CLIENT_EVICTION_TIER_MIN_BYTES);
    size_t bytes = config_share_bytes(config, setting);
    return bytes == 0 ? 0 : MAX_OF(bytes, CLIENT_EVICTION_MIN_BYTES);
}

static bool client_eviction_is_over(const struct shard *shard) {
    return atomic_load_explicit(&shard->server->client_bytes, memory_order_relaxed) +
               shard->client_eviction->unpublished_bytes >
           shard->client_eviction->limit_bytes;
}

static bool client_eviction_may_close(const struct conn *conn) {
    return !conn->options.is_no_evict && !conn->is_internal && !conn->close_asap &&
           conn->client_class != CONFIG_CLASS_REPLICA;
}

static void client_eviction_publish(struct shard *shard) {
    atomic_fetch_add_explicit(&shard->server->client_bytes, shard->client_eviction->unpublished_bytes,
                              memory_order_relaxed); /* I1 */
    shard->client_eviction->unpublished_bytes = 0;
}

static void client_eviction_set(struct conn *conn, size_t bytes) {
    struct shard *shard = conn->host->ctx;
    struct client_eviction *state = shard->client_eviction;
    state->unpublished_bytes += bytes - shard_conn_of(conn)->eviction_bytes;
    if (state->unpublished_bytes + state->slack_bytes > 2 * state->slack_bytes)
        client_eviction_publish(shard);
    shard_conn_of(conn)->eviction_bytes = bytes;
    if (bytes > atomic_load_explicit(&shard->client_eviction->largest_bytes, memory_order_relaxed))
        atomic_store_explicit(&shard->client_eviction->largest_bytes, bytes, memory_order_relaxed); /* I2 */
}

/* The connection's usage. A limit that nobody has set counts only the unread replies that cold_budget.h does not cover.
 * It leaves out input, which piles up through no fault of the client while the server waits for the device. */
static size_t client_eviction_measure(const struct shard *shard, struct conn *conn) {
    if (!shard->client_eviction->is_implied)
        return conn_charged_memory(conn);
    return cold_budget_covers(conn) ? 0 : conn_queued_charge(conn) + conn->stream.unsent_bytes;
}

bool client_eviction_update_usage(struct conn *conn) {
    struct shard *shard = conn->host->ctx;
    size_t bytes = client_eviction_measure(shard, conn);
    if (conn->close_asap ||
        /* The connection is about to close, and counting it would make another shard evict a client meanwhile. */
        output_limit_is_exceeded(shard, conn))
        return false;
    bool is_new = bytes != shard_conn_of(conn)->eviction_bytes;
    if (is_new)
        client_eviction_set(conn, bytes);
    bool is_over = client_eviction_is_over(shard);
    if (UNLIKELY(is_over && is_new))
        shard->client_eviction->is_exceeded = true;
    return is_over;
}

void client_eviction_remove(struct conn *conn) {
    if (shard_conn_of(conn)->eviction_bytes)
        client_eviction_set(conn, 0);
}

void client_eviction_configure(struct shard *shard) {
    size_t before = shard->client_eviction->limit_bytes;
    bool was_implied = shard->client_eviction->is_implied;
    shard->client_eviction->limit_bytes = client_eviction_bytes(shard->engine.config);
    shard->client_eviction->is_implied = shard->client_eviction->limit_bytes != 0 &&
                                         config_clients(shard->engine.config)->maxmemory_clients == 0;
    if (shard->client_eviction->limit_bytes == before && shard->client_eviction->is_implied == was_implied)
        return;
    shard->client_eviction->slack_bytes =
        shard->client_eviction->limit_bytes / CLIENT_EVICTION_SLACK_DIVISOR / shard->server->shard_count;
    bool is_on = shard->client_eviction->limit_bytes != 0;
    shard->host.on_memory_change = is_on ? client_eviction_update_usage : NULL;
    LINK_FOR_EACH (struct conn, conn, &shard->conns, all_link) {
        client_eviction_set(conn, is_on && !conn->close_asap ? client_eviction_measure(shard, conn) : 0);
    }
    client_eviction_publish(shard);
    shard->client_eviction->is_exceeded = is_on;
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

/* Returns the shard's largest evictable client, or NULL, and makes largest_bytes exact. */
static struct conn *client_eviction_find(struct shard *shard) {
    struct conn *largest = NULL;
    LINK_FOR_EACH (struct conn, conn, &shard->conns, all_link) {
        if (client_eviction_may_close(conn) && shard_conn_of(conn)->eviction_bytes &&
            (!largest || shard_conn_of(conn)->eviction_bytes > shard_conn_of(largest)->eviction_bytes))
            largest = conn;
    }
    atomic_store_explicit(&shard->client_eviction->largest_bytes,
                          largest ? shard_conn_of(largest)->eviction_bytes : 0, memory_order_relaxed);
    return largest;
}

static void client_eviction_close(struct shard *shard, struct conn *conn) {
    struct buf line;
    buf_init(&line);
    conn_describe_for_log(conn, shard->engine.config, &line);
    logger_log(&shard->server->logger, LOGLEVEL_NOTICE,
               "Evicting client: %.*s. All clients together use too much memory; raise maxmemory-clients to "
               "allow more.",
               (int)line.len, line.ptr);
    buf_deinit(&line);
    shard->engine.counters[COUNTER_evicted_clients]++;
    conn_close(conn, CONN_CLOSED_BY_LIMIT);
}

static void client_eviction_on_request(struct shard *shard, struct message *message) {
    mem_free(CONTAINER_OF(message, struct client_eviction_call, message));
    client_eviction_publish(shard); /* both shards must see the same total */
    shard->client_eviction->is_exceeded = true;
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

/* Returns the shard with the largest client, preferring `self` on a tie. */
static unsigned client_eviction_choose(const struct server *server, unsigned self) {
    unsigned best = self;
    size_t most =
        atomic_load_explicit(&server->shards[self]->client_eviction->largest_bytes, memory_order_relaxed);
    for (unsigned i = 0; i < server->shard_count; i++) {
        size_t bytes =
            atomic_load_explicit(&server->shards[i]->client_eviction->largest_bytes, memory_order_relaxed);
        if (bytes > most) {
            most = bytes;
            best = i;
        }
    }
    return best;
}

void client_eviction_enforce(struct shard *shard) {
    if (LIKELY(!shard->client_eviction->is_exceeded))
        return;
    shard->client_eviction->is_exceeded = false;
    while (shard->client_eviction->limit_bytes && client_eviction_is_over(shard)) {
        struct conn *largest = client_eviction_find(shard);
        unsigned chosen = client_eviction_choose(shard->server, shard->index);
        if (chosen != shard->index) {
            client_eviction_publish(shard);
            struct client_eviction_call *call = mem_zalloc(sizeof *call);
            call->message.run = client_eviction_on_request;
            shard_send(shard, chosen, &call->message);
            outbox_notify(shard);
            return;
        }
        if (!largest)
            return;
        client_eviction_close(shard, largest);
    }
}
