/* nested_memory.c: measures what a checked EXEC or script has added, and keeps its guard.
 *
 * The *growth* is the change in the counts of the shards that the request holds. It includes the undo log. The request
 * may grow by the room that it found below the ceiling, even if other shards evict keys for it meanwhile. It also
 * publishes its growth, and watches the total, so that requests on several shards do not each take the same room.
 *
 *   I1  A request that has been stopped runs no further command.
 *   I2  A guard begins before the request's first effect or message, and never after a release. A rollback can
 *       therefore discard all effects on lent keys.
 *
 * A full server runs a script that has the flag allow-oom, or whose first write is a deletion. Such a script is always
 * checked, so a series of them ends at the ceiling too. Scripts that free as much as they add run even above it. An
 * EXEC with a script that may write is always checked. */
#include "shards/execute/owner/nested_memory.h"

#include "core/base/min_max.h"
#include "core/config/memory_policy.h"
#include "shards/execute/owner/keys.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/request/inflight/port_request.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/held_usage.h"
#include "shards/storage/memory/memory_limits.h"

enum {
    REVIEW_STEP_BYTES = 256 << 10, /* of growth between two comparisons with the room */
    HANDLED_BYTES_MAX = 64 << 10,  /* that an unchecked script may handle, beyond what it was sent */
    LOG_PER_ADDED_MAX = 16,        /* even the smallest new keys add more, compared with their undo log */
};

/* ---- the guard ---- */

static void nested_end_guard(struct nested_memory *memory) {
    if (memory->has_guard)
        txn_retry_end_guard(&memory->guard);
    memory->has_guard = false;
}

/* Call before the writes so far are kept. Returns false after stopping the request. */
static bool nested_may_keep(struct shard *shard) {
    const struct undo *undo = shard->run->undo;
    if (LIKELY(!shard->run->nested_memory->must_not_grow) || undo == NULL || undo_has_failed(undo) ||
        !undo_have_keys_grown(undo))
        return true;
    nested_memory_stop(shard, NULL);
    return false;
}

static void nested_release(struct shard *shard) {
    struct nested_memory *memory = shard->run->nested_memory;
    if (!nested_may_keep(shard))
        return;
    if (undo_is_attempt(shard->run->undo)) {
        undo_fail(shard->run->undo, UNDO_NEEDS_ROOM);
        return;
    }
    nested_end_guard(memory);
    memory->is_released = true;
}

/* True for a flush or swap that a guard can undo. Cold stores, indexes, a snapshot and a replica's unapplied writes
 * would not follow a rollback. Watchers and tracking clients are told at once, which is safe if the keys return. */
static bool nested_can_restore_dbs(const struct shard *shard, const struct command *command) {
    if (!command_has(command, TRAIT_FLUSHES) && strcmp(command->name, "swapdb") != 0)
        return false;
    const struct nested_memory *memory = shard->run->nested_memory;
    if (memory->must_not_grow || shard->engine.is_replica || port_request_is_running(shard))
        return false;
    /* A loop that fills and flushes a database must not keep it all, and a database's limit would not notice. */
    if (memory->limit != NULL &&
        memory->growth.before_bytes - memory->growth.start_bytes > memory->growth.bytes_max)
        return false;
    for (unsigned i = 0; i < shard->server->shard_count; i++) {
        const struct engine *engine = &shard->server->shards[i]->engine;
        if (engine->may_have_stubs || engine->indexes.count != 0 || engine->snapshot != NULL)
            return false;
    }
    return true;
}

/* True if a rollback undoes all that the command does. */
static bool nested_can_undo(const struct command *command) {
    switch (command->scope) {
    case SCOPE_KEY:
    case SCOPE_SPLIT:
    case SCOPE_LEND:
    case SCOPE_SUBSCRIBERS: return true;
    case SCOPE_CONN: return command->attempt != ATTEMPT_IRREVERSIBLE || (command->flags & CMD_READONLY);
    case SCOPE_ALL: return command->flags & CMD_READONLY;
    case SCOPE_NODE: return !(command->flags & CMD_ADMIN) && !nested_memory_covers(command);
    case SCOPE_MULTI: break;
    }
    return false;
}

/* For any other command: true if the keys cannot be restored after it. FT.CREATE has an effect, and SAVE lets the
 * writes so far escape. Before the first write, FUNCTION LOAD does neither. */
static bool nested_needs_release(const struct nested_memory *memory, const struct command *command) {
    return memory->has_guard || (nested_memory_covers(command) && command->scope != SCOPE_NODE);
}

struct undo *nested_memory_guard(struct shard *shard, const struct command *command) {
    struct nested_memory *memory = shard->run->nested_memory;
    if (command->group == GROUP_SCRIPTING && command->scope == SCOPE_LEND)
        return NULL; /* the script's own calls come here */
    bool can_undo = nested_can_undo(command);
    memory->has_lasting_change |= !can_undo;
    if (can_undo || nested_can_restore_dbs(shard, command)) {
        if (!memory->has_guard && !memory->is_released && nested_memory_covers(command)) { /* I2 */
            txn_retry_begin_guard(&memory->guard, memory->x);
            memory->has_guard = true;
        }
    } else if (nested_needs_release(memory, command)) {
        nested_release(shard);
    }
    return memory->has_guard ? &memory->guard : NULL;
}

void nested_memory_stop(struct shard *shard, const char *cause) {
    struct nested_memory *memory = shard->run->nested_memory;
    if (shard->run->undo != NULL)
        undo_fail(shard->run->undo, UNDO_NEEDS_ROOM);
    if (undo_is_attempt(shard->run->undo))
        return;
    if (cause != NULL)
        memory->cause = cause;
    else if (memory->limit != NULL && !eviction_is_of_server(memory->limit))
        memory->cause = "OOM the writes would take the database too far above its 'db-maxmemory'";
    else
        memory->cause = "OOM the writes would take the server too far above 'maxmemory'";
}

/* ---- begin and end ---- */

void nested_memory_begin(struct nested_memory *memory, struct exec *x, enum nested_memory_mode mode) {
    struct shard *shard = x->host;
    if (mode == NESTED_MEMORY_CHECKED && (exec_is_replay(x) || !memory_limits_apply(shard)))
        mode = NESTED_MEMORY_UNCHECKED;
    if (x->is_in_exec) {
        if (shard->run->nested_memory->mode == NESTED_MEMORY_ALONE)
            shard->run->nested_memory->mode = mode;
        return;
    }
    dcheck(shard->run->nested_memory == NULL);
    memset(memory, 0,
           offsetof(struct nested_memory, growth)); /* the rest is large, and set when it is used */
    memory->x = x;
    memory->reply_bytes = x->out->buf->len;
    memory->mode = mode;
    memory->lacks_room = keys_lack_room(x);
    shard->run->nested_memory = memory;
}

ATTR_COLD static void nested_reply_stopped(const struct nested_memory *memory, struct exec *x) {
    bool is_discarded = x->command->scope == SCOPE_MULTI && !memory->is_released;
    resp_undo(x->out, memory->reply_bytes);
    x->out->errors = x->out->dropped_bytes = 0;
    resp_errorf(x->out, "%s%s. %s.", is_discarded ? "EXECABORT Transaction discarded because of: " : "",
                memory->cause,
                memory->is_released          ? "Its earlier writes cannot be undone, and stay"
                : memory->has_lasting_change ? "No key was changed"
                                             : "Nothing was changed");
}

void nested_memory_end(struct nested_memory *memory, struct exec *x) {
    if (x->is_in_exec) {
        const char *cause = ((struct shard *)x->host)->run->nested_memory->cause;
        if (UNLIKELY(cause != NULL)) /* a handler must reply, although EXEC will discard that */
            resp_error(x->out, bytes_cstr(cause));
        return;
    }
    if (UNLIKELY(memory->mode == NESTED_MEMORY_CHECKED)) {
        (void)nested_may_keep(x->host);
        nested_end_guard(memory);
        if (memory->cause != NULL)
            nested_reply_stopped(memory, x);
    }
    ((struct shard *)x->host)->run->nested_memory = NULL;
}

bool nested_memory_may_copy(const struct exec *x, unsigned copies) {
    return copies <= 1 || (memory_limits_is_any_set(x->host) &&
                           (copies - 1) * stats_command_bytes(x->argc, x->argv) <= HANDLED_BYTES_MAX);
}

void nested_memory_note_write(struct exec *x, int argc, const struct bytes *argv) {
    const struct shard *shard = x->host;
    struct nested_memory *memory = shard->run->nested_memory;
    for (int i = 0; i < argc; i++)
        memory->handled_bytes += argv[i].len;
    if (LIKELY(memory->handled_bytes <= HANDLED_BYTES_MAX) ||
        memory->handled_bytes - HANDLED_BYTES_MAX <= stats_command_bytes(x->argc, x->argv) ||
        exec_is_replay(x) || !memory_limits_apply(shard))
        return;
    memory->mode = NESTED_MEMORY_CHECKED;
}

void nested_memory_exclude(struct shard *shard, int64_t bytes) {
    struct nested_memory *memory = shard->run->nested_memory;
    if (memory->limit == NULL)
        return;
    memory->growth.start_bytes += bytes;
    memory->growth.before_bytes += bytes;
}

/* ---- the room ---- */

/* The cold values that the request has promoted. They return to their store, so they take none of its room. */
static uint64_t nested_promoted_bytes(const struct shard *shard) {
    const struct nested_memory *memory = shard->run->nested_memory;
    if (memory->is_released)
        return keys_promoted_bytes_max(shard);
    return memory->has_guard ? MIN_OF(memory->guard.cold_bytes, keys_promoted_bytes_max(shard)) : 0;
}

/* Nor do the flushed keys that its guard keeps, because nested_review_flushed judges those. */
static uint64_t nested_flushed_bytes(const struct shard *shard) {
    const struct nested_memory *memory = shard->run->nested_memory;
    return memory->has_guard ? memory->guard.flushed_bytes : 0;
}

/* What the request may add to a limit beyond the room of one command. A database does not count flushed keys. */
static uint64_t nested_raise_bytes(const struct shard *shard, int db) {
    const struct eviction *limit = memory_limits_of(shard, db);
    return memory_limits_raise_to_ceiling(limit) + nested_promoted_bytes(shard) +
           (eviction_is_of_server(limit) ? nested_flushed_bytes(shard) : 0);
}

static int64_t nested_total_room_bytes(struct shard *shard, int db) {
    uint64_t bytes = memory_limits_room_bytes(shard, db, nested_raise_bytes(shard, db), 0);
    return (int64_t)MIN_OF(bytes, (uint64_t)INT64_MAX / 2);
}

/* What is left of the room that the request has found, if the held shards have `used_bytes`. */
static int64_t nested_own_room_bytes(const struct shard *shard, int64_t used_bytes) {
    const struct nested_memory *memory = shard->run->nested_memory;
    return memory->growth.bytes_max - (used_bytes - memory->growth.start_bytes) +
           (int64_t)(nested_promoted_bytes(shard) + nested_flushed_bytes(shard));
}

/* The mode of the command that the shard runs. Only one that can amplify has more room than it has alone. */
static enum nested_memory_mode nested_mode_of_command(struct shard *shard) {
    const struct nested_memory *memory = shard_runner(shard)->run->nested_memory;
    return memory != NULL && (shard->run->request->command->flags & CMD_AMPLIFIES) ? memory->mode
                                                                                   : NESTED_MEMORY_ALONE;
}

/* Deleted values count as free, because nested_review frees them if they are in the way. */
static uint64_t nested_garbage_bytes(const struct shard *shard) {
    return (uint64_t)held_usage_get(shard).garbage_bytes;
}

static uint64_t nested_command_bytes_max(const struct shard *shard) {
    int64_t bytes = nested_own_room_bytes(shard, shard->run->nested_memory->growth.before_bytes);
    return (uint64_t)MAX_OF(bytes, 0) + nested_garbage_bytes(shard);
}

uint64_t nested_memory_room_bytes(void *ctx, int db, uint64_t allocated_bytes) {
    struct shard *shard = ctx;
    enum nested_memory_mode mode = nested_mode_of_command(shard);
    if (mode == NESTED_MEMORY_ALONE)
        return memory_limits_room_bytes(shard, db, 0, allocated_bytes);
    return mode == NESTED_MEMORY_CHECKED ? nested_command_bytes_max(shard_runner(shard)) : UINT64_MAX;
}

bool nested_memory_claim(void *ctx, int db, uint64_t bytes, uint64_t allocated_bytes) {
    struct shard *shard = ctx;
    const struct nested_memory *memory = shard_runner(shard)->run->nested_memory;
    if (bytes == 0)
        return (memory != NULL && memory->mode == NESTED_MEMORY_UNCHECKED) ||
               memory_limits_may_grow(memory_limits_of(shard, db));
    enum nested_memory_mode mode = nested_mode_of_command(shard);
    if (mode != NESTED_MEMORY_CHECKED)
        return mode == NESTED_MEMORY_UNCHECKED || memory_limits_claim(shard, db, bytes, allocated_bytes, 0);
    struct eviction *limit = memory_limits_of(shard, db);
    uint64_t garbage = eviction_is_of_server(limit) ? nested_garbage_bytes(shard) : 0;
    return (limit != shard->run->nested_memory->limit || bytes <= nested_command_bytes_max(shard)) &&
           memory_limits_claim(shard, db, bytes, allocated_bytes, nested_raise_bytes(shard, db) + garbage);
}

/* ---- commands ---- */

/* Held messages are in no shard's count. */
static int64_t nested_used_bytes(struct shard *shard) {
    const struct undo *undo = shard->run->undo;
    return held_usage_update(shard).used_bytes + (undo != NULL ? (int64_t)undo->messages.len : 0);
}

static bool nested_adds(const struct command *command) {
    return command->flags & (CMD_DENYOOM | CMD_GROWS);
}

bool nested_memory_before(struct shard *shard, const struct command *command, int db) {
    struct nested_memory *memory = shard->run->nested_memory;
    struct nested_growth *growth = &memory->growth;
    struct eviction *limit = memory_limits_of(shard, db);
    int64_t used = nested_used_bytes(shard);
    if (memory->limit == NULL)
        *growth = (struct nested_growth){.start_bytes = used, .bytes_max = INT64_MAX / 2};
    growth->before_bytes = used;
    memory->db = db;
    if (memory->limit != limit) {
        memory->limit = limit;
        memory_limits_note_fullness(limit);
        int64_t room = nested_total_room_bytes(shard, db);
        growth->bytes_max = MIN_OF(growth->bytes_max, used - growth->start_bytes + room);
    }
    /* Below a review's step, only this stops a request. A cache is above its ceiling only for a moment. */
    if (LIKELY(nested_own_room_bytes(shard, used) > 0) || !nested_adds(command) || !eviction_is_full(limit) ||
        nested_total_room_bytes(shard, db) != 0)
        return true;
    memory->must_not_grow = true;
    if (memory->is_released)
        nested_memory_stop(shard, NULL);
    return !memory->is_released;
}

/* Frees some of the deleted values. Returns false if there were none. */
static bool nested_free_garbage(struct shard *shard) {
    struct shard_set shards =
        shard_stops_all(shard) ? server_all_shards(shard->server) : (struct shard_set){{0}};
    shard_set_add(&shards, shard->index);
    SHARD_SET_FOR_EACH (i, &shards) {
        struct engine *engine = &shard->server->shards[i]->engine;
        struct budget budget = budget_fixed(BUDGET_ALLOWANCE);
        if (engine_has_garbage(engine)) {
            (void)engine_free_step(engine, &budget);
            held_usage_note(shard, i);
            return true;
        }
    }
    return false;
}

/* True if flushed keys hold the server further above its ceiling than the drain allowance covers. */
static bool nested_keeps_too_much(const struct shard *shard) {
    const struct eviction *server = shard->eviction;
    uint64_t drain_bytes = memory_policy_drain_bytes(server->limit_bytes);
    return server->limit_bytes != 0 && nested_flushed_bytes(shard) > drain_bytes &&
           eviction_peek_total_bytes(server) > server->limit_bytes + server->ceiling_bytes + drain_bytes;
}

/* If the flushed keys cannot be kept, gives them up for a refill that fits the limit or is no larger than they are.
 * Stops any other request, while they can still be restored. */
static void nested_review_flushed(struct shard *shard, const struct nested_memory *memory) {
    int64_t grown;
    do
        grown = nested_used_bytes(shard) - memory->growth.start_bytes;
    while (nested_keeps_too_much(shard) && nested_free_garbage(shard));
    if (!nested_keeps_too_much(shard))
        return;
    int64_t added = memory->growth.added_bytes, flushed = (int64_t)nested_flushed_bytes(shard);
    int64_t kept = flushed + MAX_OF(grown - added, 0); /* only for the rollback */
    int64_t excess =
        (int64_t)eviction_peek_total_bytes(shard->eviction) - (int64_t)shard->eviction->limit_bytes;
    if (excess <= kept || added <= flushed)
        nested_release(shard);
    else
        nested_memory_stop(shard, NULL);
}

/* Compares the growth with the room, and stops the request or releases its guard if that has run out. */
static void nested_review(struct shard *shard, struct nested_memory *memory) {
    int64_t low_bytes = (int64_t)memory->limit->ceiling_bytes / 2, used, left;
    if (nested_keeps_too_much(shard))
        nested_review_flushed(shard, memory);
    if (memory->cause != NULL)
        return;
    do {
        used = nested_used_bytes(shard);
        (void)eviction_total_bytes(memory->limit); /* publishes */
        left = MIN_OF(nested_own_room_bytes(shard, used), nested_total_room_bytes(shard, memory->db));
    } while (left < low_bytes && nested_free_garbage(shard));
    int64_t grown = memory->growth.reviewed_bytes = used - memory->growth.start_bytes;
    bool may_release = memory->growth.added_bytes * LOG_PER_ADDED_MAX < grown;
    if (may_release && left < low_bytes && grown > low_bytes / 2)
        nested_release(shard);
    else if (!may_release && left <= 0 && grown > REVIEW_STEP_BYTES)
        nested_memory_stop(shard, NULL);
}

void nested_memory_after(struct shard *shard, const struct command *command, bool is_refused) {
    struct nested_memory *memory = shard->run->nested_memory;
    struct nested_growth *growth = &memory->growth;
    if (command->flags & CMD_AMPLIFIES)
        eviction_release_claim(memory->limit); /* a script may go on for long */
    int64_t used = nested_used_bytes(shard);
    growth->added_bytes += nested_adds(command) ? used - growth->before_bytes : 0;
    growth->reviewed_bytes = MIN_OF(growth->reviewed_bytes, used - growth->start_bytes);
    if (UNLIKELY(is_refused))
        nested_memory_stop(shard, NULL);
    else if (UNLIKELY(used - growth->start_bytes > growth->reviewed_bytes + REVIEW_STEP_BYTES))
        nested_review(shard, memory);
}
