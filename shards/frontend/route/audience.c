/* audience.c: the kinds of commands, and the part of a window that has not waited yet. */
#include "shards/frontend/route/audience.h"

#include "core/base/keyhash.h"
#include "core/command/command_id.h"
#include "core/config/sections/monitoring.h"
#include "shards/execute/blocking/wake_index.h"
#include "shards/execute/multi/multi.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/frontend/route/prefetch.h"
#include "shards/frontend/route/route.h"
#include "shards/frontend/route/solo.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/waiting/intake_wait.h"

/* A single shard reads all input in the order of its arrival, so no kind matters there. */
static void audience_enable(const struct shard *shard, unsigned kinds) {
    atomic_uint *enabled = &shard->server->audience->kinds;
    if (shard->server->shard_count > 1 &&
        (atomic_load_explicit(enabled, memory_order_relaxed) & kinds) != kinds)
        atomic_fetch_or(enabled, kinds);
}

void audience_configure(const struct shard *shard) {
    const unsigned channels = CONFIG_NOTIFY_KEYSPACE | CONFIG_NOTIFY_KEYEVENT | CONFIG_NOTIFY_SUBKEY_CHANNELS;
    const unsigned background = CONFIG_NOTIFY_EXPIRED | CONFIG_NOTIFY_EVICTED;
    unsigned events = config_monitoring(shard->engine.config)->notify_keyspace_events;
    audience_enable(shard, AUDIENCE_ALWAYS | AUDIENCE_EXEC);
    if ((events & channels) && (events & ~channels & ~background))
        audience_enable(shard, AUDIENCE_EVENTS);
    else
        atomic_fetch_and(&shard->server->audience->kinds, ~(unsigned)AUDIENCE_EVENTS);
}

ATTR_NOINLINE unsigned audience_classify(struct shard *shard, const struct conn *conn,
                                         const struct conn_request *parsed) {
    unsigned kinds = audience_kinds_of(parsed->command);
    if ((kinds & AUDIENCE_SUBSCRIBED) && !audience_matters(shard, AUDIENCE_SUBSCRIBED) &&
        shard->server->shard_count > 1 && conn->host == &shard->host && conn->is_authenticated &&
        scripting_may_publish(shard, parsed->command, parsed->argc, parsed->argv))
        audience_enable(shard, AUDIENCE_SUBSCRIBED);
    return kinds;
}

static bool audience_is_always_there(const struct command *command) {
    if (command_queries_all_shards(command))
        return command->group == GROUP_PUBSUB || command->group == GROUP_CONNECTION;
    return command->scope == SCOPE_SUBSCRIBERS ||
           (command->group == GROUP_STREAM && (command->flags & CMD_DENYOOM));
}

/* True if the command may use a key of a type on which clients block. */
static bool audience_shares_keys(const struct command *command) {
    unsigned group = command->group;
    if (group == GROUP_LIST || group == GROUP_ZSET || group == GROUP_GEO || group == GROUP_STREAM ||
        group == GROUP_GENERIC || group == GROUP_SERVER || group == GROUP_SCRIPTING)
        return (command->flags & (CMD_READONLY | CMD_WRITE)) != 0;
    return wake_index_may_wake(command);
}

/* True for a command on named keys of any type that gives a blocked client nothing to take. */
static bool audience_depends_on_keys(const struct command *command) {
    return (command->group == GROUP_GENERIC || command->id == COMMAND_WATCH) && command->keyspec_count != 0 &&
           !wake_index_may_wake(command);
}

unsigned audience_kinds_of(const struct command *command) {
    if (command == NULL)
        return 0;
    if (audience_is_always_there(command))
        return AUDIENCE_ALWAYS;
    unsigned events = command->flags & CMD_WRITE ? AUDIENCE_EVENTS : 0;
    if (audience_depends_on_keys(command))
        return events | AUDIENCE_BY_KEY;
    if (command->scope == SCOPE_MULTI)
        return AUDIENCE_EXEC;
    if (route_is_push(command))
        return AUDIENCE_LISTENS;
    if (command->group == GROUP_SCRIPTING && (command->flags & CMD_MAY_WRITE))
        return AUDIENCE_BLOCKED | AUDIENCE_EVENTS | AUDIENCE_SUBSCRIBED;
    return events | (audience_shares_keys(command) ? AUDIENCE_BLOCKED : 0);
}

enum audience_key_use { AUDIENCE_LOOK_UP, AUDIENCE_ADD };

/* Returns true if one of the command's keys was in named_keys. */
static bool audience_use_keys(const struct shard *shard, enum audience_key_use use,
                              const struct command *command, int argc, const struct bytes *argv) {
    struct command_keys keys;
    command_keys_init(&keys);
    bool is_named = false;
    int count =
        command_arity_ok(command, argc) && command_keys_find(command, argc, argv, &keys) ? keys.count : 0;
    for (int i = 0; i < count; i++) {
        uint64_t index = keyhash_hash(argv[keys.index[i]], 0) % AUDIENCE_KEY_BITS;
        _Atomic uint64_t *word = &shard->server->audience->named_keys[index / 64];
        uint64_t bit = UINT64_C(1) << index % 64;
        if (atomic_load_explicit(word, memory_order_relaxed) & bit)
            is_named = true;
        else if (use == AUDIENCE_ADD)
            atomic_fetch_or(word, bit);
    }
    command_keys_deinit(&keys);
    return is_named;
}

unsigned audience_resolve(const struct shard *shard, unsigned kinds, const struct conn_request *parsed) {
    if (audience_matters(shard, kinds & AUDIENCE_BY_KEY) &&
        audience_use_keys(shard, AUDIENCE_LOOK_UP, parsed->command, parsed->argc, parsed->argv))
        kinds |= AUDIENCE_BLOCKED;
    return kinds & ~(unsigned)AUDIENCE_BY_KEY;
}

static unsigned audience_kinds_of_window(const struct shard *shard, const struct conn_window *window) {
    unsigned kinds = 0;
    for (const struct conn_request *r = window->requests; r < window->requests + window->count; r++)
        kinds |= audience_resolve(shard, audience_kinds_of(r->command), r);
    return kinds;
}

/* True if commands with these kinds together must wait. */
static bool audience_is_possible(const struct shard *shard, unsigned kinds) {
    if ((kinds & AUDIENCE_LISTENS) && audience_matters(shard, AUDIENCE_EVENTS))
        kinds |= AUDIENCE_BLOCKED;
    return audience_matters(shard, kinds & ~(unsigned)(AUDIENCE_LISTENS | AUDIENCE_EXEC | AUDIENCE_BY_KEY));
}

static unsigned audience_kinds_of_queue(const struct shard *shard, const struct conn *conn) {
    const struct multi_batch *queued = multi_executed(conn, command_get(COMMAND_EXEC));
    unsigned kinds = 0;
    for (unsigned i = 0; queued != NULL && i < queued->count; i++) {
        const struct multi_batch_item *item = &queued->items[i];
        struct conn_request request = {.command = item->command, .argc = item->argc, .argv = item->argv};
        kinds |= audience_resolve(shard, audience_kinds_of(item->command), &request);
    }
    return kinds;
}

/* Returns the window's first command that arrived after the connection's last wait began, or NULL. */
static struct conn_request *audience_find_uncleared(const struct conn *conn, struct conn_window *window) {
    const struct intake_conn *c = shard_conn_of(conn)->intake;
    const struct conn_input *input = &conn->input;
    if (c == NULL)
        return window->requests;
    if (c->cleared_bytes == conn->activity.net_in_bytes)
        return NULL;
    if (input->query.len == 0) /* the window is in the receive buffer */
        return window->requests;
    uint64_t start =
        conn->activity.net_in_bytes - input->deferred.len - (input->query.len - input->query_start);
    for (struct conn_request *r = window->requests; r < window->requests + window->count; r++)
        if (start + r->end > c->cleared_bytes)
            return r;
    return NULL;
}

static enum intake_rank audience_rank(const struct conn_window *window) {
    for (const struct conn_request *r = window->requests; r < window->requests + window->count; r++)
        if (intake_debt_is_announcement(r->command, r->argc, r->argv))
            return INTAKE_ANNOUNCER;
    return INTAKE_OTHER;
}

const struct conn_request *audience_check_window(struct shard *shard, struct conn *conn, unsigned kinds) {
    struct conn_window *window = &conn->host->window;
    if (conn->host != &shard->host) /* the stream from a primary */
        return NULL;
    if (kinds & AUDIENCE_EXEC)
        kinds |= audience_kinds_of_queue(shard, conn);
    if (audience_matters(shard, kinds & AUDIENCE_BY_KEY))
        kinds |= audience_kinds_of_window(shard, window);
    struct conn_request *first = NULL;
    if (audience_is_possible(shard, kinds)) {
        shard_conn_of(conn)->route.looks_ahead = true;
        first = audience_find_uncleared(conn, window);
    }
    if (first != NULL && intake_wait_try_clear(shard, conn, audience_rank(window)))
        first = NULL;
    if (first != NULL)
        first->is_simple = false;
    return first;
}

bool audience_postpone(struct shard *shard, struct conn *conn, const struct conn_request *parsed) {
    if (LIKELY(parsed != shard->prefetch->must_wait) || solo_includes(conn, parsed))
        return false;
    intake_wait_suspend(shard, conn, audience_rank(&conn->host->window));
    return true;
}

bool audience_postpone_input(struct shard *shard, struct conn *conn, unsigned later_kinds, uint64_t offset) {
    const struct conn_window *window = &conn->host->window;
    const struct intake_conn *c = shard_conn_of(conn)->intake;
    if (c != NULL && c->cleared_bytes >= offset)
        return false;
    unsigned kinds = later_kinds | audience_kinds_of_window(shard, window);
    enum intake_rank rank = audience_rank(window);
    if (!audience_is_possible(shard, kinds) || intake_wait_try_clear(shard, conn, rank))
        return false;
    intake_wait_suspend(shard, conn, rank);
    return true;
}

void audience_note_routed(const struct shard *shard, struct conn *conn, const struct request *r) {
    if (UNLIKELY(r->flags & REQUEST_MAY_BLOCK) && r->command->keyspec_count != 0) {
        audience_enable(shard, AUDIENCE_BLOCKED | AUDIENCE_LISTENS | AUDIENCE_BY_KEY);
        (void)audience_use_keys(shard, AUDIENCE_ADD, r->command, r->argc, r->argv);
    } else if (UNLIKELY(route_is_push(r->command))) {
        audience_enable(shard, AUDIENCE_SUBSCRIBED);
        if (conn->host == &shard->host)
            intake_debt_await_replies(conn);
    }
}
