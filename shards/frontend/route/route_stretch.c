/* route_stretch.c: predicts the waits of a pipeline, and starts its stretch.
 *
 * A wait that is predicted in vain costs only time. One that is missed divides the pipeline, so each new wait of the
 * router needs its line here.
 *
 * Some commands are *boundaries*, which no stretch crosses. VSIM blocks in Redis too, as does a WAIT for the
 * pipeline's own writes. Commands such as SAVE, MIGRATE and the searches of a cluster are slow by nature.
 *
 * A *long* command such as VADD keeps its place in a short pipeline, and so delays the replies to its shard's later
 * writes (lock_wait.h). Such a pipeline therefore waits for its connection's earlier commands, like a stretch.
 *
 *   I1  Input is searched once, however often its connection waits. The result is kept until more arrives, or a
 *       transaction has held back the clients, which may change how commands are routed (txn_global.h).
 *   I2  A stretch that has been found stays as it is until it has begun, so a client that keeps sending gets on.
 *   I3  A stretch begins when all earlier commands of its connection have been answered.
 *   I4  It begins at an admitted command on data or channels. So a client that may use neither delays nobody. */
#include "shards/frontend/route/route_stretch.h"

#include "core/base/num.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/execute/multi/multi.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/execute/scripts/script_wait.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/frontend/route/admission.h"
#include "shards/frontend/route/audience.h"
#include "shards/frontend/route/event_topics.h"
#include "shards/frontend/route/pipeline_reader.h"
#include "shards/frontend/route/prefetch.h"
#include "shards/frontend/route/route.h"
#include "shards/frontend/route/route_stretch_txn.h"
#include "shards/frontend/route/route_wait.h"
#include "shards/frontend/route/solo.h"
#include "shards/request/gate/client_pause.h"
#include "shards/request/gate/gate_request.h"
#include "shards/request/inflight/linked_keys.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/inflight/request_keys.h"
#include "shards/request/waiting/busy.h"
#include "shards/search/definitions/definitions.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"

#include <string.h>

enum { STRETCH_TRIAL_COMMANDS = 256 }; /* see route_stretch_look_ahead */
enum { STRETCH_BEGUN_OFFSET = 1 };     /* the first_offset of a stretch whose first command has run */

/* What a command, or an EXEC with its commands, means to its pipeline. */
enum stretch_trait {
    STRETCH_USES_DATA = 1 << 0,     /* it uses keys, or publishes */
    STRETCH_USES_CHANNELS = 1 << 1, /* it subscribes or counts subscribers, which matters only beside data */
    STRETCH_IS_LATE = 1 << 2,       /* it may take its place after those of the commands before it */
    STRETCH_HOLDS_LATER = 1 << 3,   /* the commands after it wait for it */
    STRETCH_IS_BOUNDARY = 1 << 4,
    STRETCH_IS_LONG = 1 << 5,
    STRETCH_COUNTS = STRETCH_USES_DATA | STRETCH_USES_CHANNELS,
};

struct stretch_search {
    struct shard *shard;
    const struct conn *conn;
    bool has_rare_waits; /* even a simple command may have to wait */
    unsigned command_count;
    int db;
    bool is_queueing, has_old_queue; /* MULTI is open; it was so before the first command */
    unsigned queued_traits;
    bool has_watch, has_script, has_write;
    bool has_any_wait;
    bool may_be_cut;        /* the pipeline may have enough commands for that, and keys on other shards */
    bool has_queued_script; /* one that has not proved quick */

    /* Since the last boundary. */
    struct shard_conn_stretch found;
    unsigned unmeasured_count; /* the commands of found.unmeasured */
    bool has_data, has_long;
    bool has_wait;   /* a wait has followed a command that counts */
    bool is_divided; /* another such command has followed that wait */
    bool is_final;   /* a boundary has ended the stretch */
};

/* ---- single commands ---- */

/* Only what a solo holds can count. Anything else would run before a solo, and the rest of its pipeline after it. */
static unsigned stretch_find_use(const struct command *command) {
    if (command->scope == SCOPE_NODE || !gate_request_is_held_by_solo(command))
        return 0;
    if (route_is_push(command) || command->attempt == ATTEMPT_COUNTS_SUBSCRIBERS)
        return STRETCH_USES_CHANNELS;
    if (command->scope == SCOPE_CONN && !command_has(command, TRAIT_FINDS_KEYS))
        return 0;
    return STRETCH_USES_DATA;
}

static bool stretch_is_denied(const struct stretch_search *search, const struct conn_request *p) {
    return UNLIKELY(search->conn->acl_user_id != 0) &&
           (!search->conn->is_authenticated ||
            acl_enforce_would_deny(
                search->shard, search->conn,
                &(struct acl_request){ACL_CONTEXT_TOPLEVEL, p->command, p->argc, p->argv, search->db}));
}

/* True if the command may be started again (txn_retry.h), or waits for a script to be loaded. */
static bool stretch_may_retry(const struct stretch_search *search, const struct conn_request *p) {
    struct shard *shard = search->shard;
    const struct command *command = p->command;
    if (command->group != GROUP_SCRIPTING || command->scope != SCOPE_LEND)
        return txn_retry_is_possible(shard) &&
               ((command_has(command, TRAIT_KEY_PATTERNS) && request_finds_keys(command, p->argc, p->argv)) ||
                (command_has(command, TRAIT_FOLLOWS_LINKS) &&
                 linked_keys_route(shard, command, p->argc, p->argv) >= LINKED_REMOTE));
    if (stretch_is_denied(search, p)) /* it must not be compiled, but the pipeline may log in before it */
        return true;
    if (!txn_retry_is_possible(shard))
        return scripting_must_wait(shard, command, p->argc, p->argv);
    /* A function that stops all shards cannot fail, but may have to hold back the clients first (linked_keys.h). */
    return scripting_plan(shard, command, p->argc, p->argv).retry_subject != 0;
}

/* The traits that a command has inside and outside MULTI. */
static unsigned stretch_find_traits(const struct stretch_search *search, const struct conn_request *p) {
    const struct command *command = p->command;
    unsigned traits = stretch_find_use(command);
    if (command_is_ordered(command) || definitions_takes(search->conn, command) ||
        stretch_may_retry(search, p))
        return traits | STRETCH_IS_LATE | STRETCH_HOLDS_LATER;
    bool follows_events = UNLIKELY(search->shard->engine.ops.on_event != NULL) &&
                          (command->flags & CMD_MAY_REPLICATE) && command->group != GROUP_SCRIPTING;
    return traits | (follows_events ? STRETCH_IS_LATE : 0);
}

/* What a queued command adds to the traits of its EXEC: see plan.sets_wait_position. */
static unsigned stretch_find_queued_traits(const struct stretch_search *search,
                                           const struct conn_request *p) {
    unsigned traits = stretch_find_traits(search, p);
    bool emits_events = search->shard->engine.ops.on_event != NULL;
    if (emits_events && (p->command->flags & CMD_MAY_REPLICATE))
        traits |= STRETCH_IS_LATE;
    bool holds_later = (traits & STRETCH_IS_LATE) || p->command->scope == SCOPE_CONN ||
                       (p->command->flags & CMD_ADMIN) || command_has(p->command, TRAIT_USES_FIELDSET);
    return traits | (holds_later ? STRETCH_HOLDS_LATER : 0);
}

/* True if the command may wait for other nodes. A solo would hold back the calls that they make in return. */
static bool stretch_may_ask_nodes(const struct stretch_search *search, const struct command *command) {
    return search->shard->slots != NULL &&
           (command->group == GROUP_SEARCH || command_has(command, TRAIT_QUERIES_SHARDS));
}

/* True for a long read that runs in the background in Redis, as VSIM does without NOTHREAD. */
static bool stretch_is_background_read(const struct conn_request *p) {
    if (!command_has(p->command, TRAIT_WAITS_UNORDERED) || (p->command->flags & CMD_WRITE))
        return false;
    for (int i = 2; i < p->argc; i++)
        if (bytes_is_word(p->argv[i], "nothread"))
            return false;
    return true;
}

/* A last command that can wait only for other clients stays unordered, so that their long search delays no others. */
bool route_stretch_keeps_place(struct conn *conn, const struct conn_request *parsed) {
    struct conn_pipeline *pipeline = conn->host->window.pipeline;
    if (stretch_is_background_read(parsed) || conn->input.large_args != NULL)
        return false;
    pipeline->has_kept_place |= route_wait_would_interrupt(conn, parsed);
    return (pipeline->has_kept_place && pipeline->is_short) || solo_includes(conn, parsed);
}

/* True for WAIT and WAITAOF. */
static bool stretch_is_wait(const struct command *command) {
    return command->scope == SCOPE_CONN && (command->flags & CMD_BLOCKING);
}

static bool stretch_is_boundary(const struct stretch_search *search, const struct command *command) {
    return (command->flags & CMD_NO_MULTI) || route_is_migrate(search->conn, command) ||
           stretch_may_ask_nodes(search, command) || stretch_is_wait(command);
}

/* True for a WAIT or WAITAOF that asks for no acknowledgement, or follows no write of its pipeline. */
static bool stretch_is_needless_wait(const struct stretch_search *search, const struct conn_request *p) {
    if (!stretch_is_wait(p->command))
        return false;
    int64_t count;
    for (int i = 1; search->has_write && i < p->argc - 1; i++)
        if (num_parse_int(p->argv[i], &count) && count > 0)
            return false;
    return true;
}

static unsigned stretch_find_own_traits(const struct stretch_search *search, const struct conn_request *p) {
    const struct command *command = p->command;
    if (stretch_is_boundary(search, command) && !stretch_is_needless_wait(search, p))
        return STRETCH_IS_BOUNDARY;
    unsigned traits = stretch_find_traits(search, p);
    if (route_wait_holds_later(&(struct request){.command = command, .argc = p->argc, .argv = p->argv}))
        traits |= STRETCH_HOLDS_LATER;
    if (command_has(command, TRAIT_WAITS_UNORDERED))
        traits |= stretch_is_background_read(p) ? STRETCH_IS_BOUNDARY : STRETCH_IS_LONG;
    return traits;
}

/* True for a script that has not proved quick, and for a command such as SINTER or SORT that works on whole values. */
static bool stretch_is_often_slow(const struct stretch_search *search, const struct conn_request *p) {
    const struct command *command = p->command;
    if (command->scope != SCOPE_LEND)
        return false;
    if (command->group != GROUP_SCRIPTING)
        return !(command->flags & CMD_FAST) && strcmp(command->complexity, "O(1)") != 0;
    return !stretch_is_denied(search, p) &&
           scripting_plan(search->shard, command, p->argc, p->argv).may_be_long;
}

/* ---- the pipeline ---- */

/* Counts the command if it calls for a trial. A queued script counts as its EXEC. */
static void stretch_note_cost(struct stretch_search *search, const struct conn_request *p, bool is_queued) {
    if (is_queued) {
        search->has_queued_script |=
            p->command->group == GROUP_SCRIPTING &&
            turn_unmeasured_bit(search->conn, command_find_name(bytes_cstr("exec"))->id) != 0 &&
            stretch_is_often_slow(search, p);
        return;
    }
    uint32_t bit = turn_unmeasured_bit(search->conn, p->command->id);
    bool runs_script = search->has_queued_script && multi_action_of(p->command) == MULTI_EXECUTES;
    search->has_queued_script = false;
    if (bit == 0 || !(runs_script || stretch_is_often_slow(search, p)))
        return;
    search->found.unmeasured |= bit;
    search->unmeasured_count++;
}

static unsigned stretch_take_exec_traits(struct stretch_search *search) {
    bool is_watching = search->has_watch || multi_watch_count(search->conn) != 0;
    unsigned traits = search->queued_traits | (is_watching ? STRETCH_USES_DATA : 0);
    const struct multi_batch *queue = search->has_old_queue ? multi_queued(search->conn) : NULL;
    for (unsigned i = 0; queue != NULL && i < queue->count; i++) {
        const struct multi_batch_item *item = &queue->items[i];
        traits |= stretch_find_queued_traits(
            search, &(struct conn_request){.command = item->command, .argc = item->argc, .argv = item->argv});
    }
    return traits;
}

/* True if admission makes the command wait for the earlier ones. */
static bool stretch_waits_for_admission(const struct stretch_search *search, const struct conn_request *p,
                                        bool is_queued) {
    struct shard *shard = search->shard;
    if ((search->has_watch && route_wait_unwatches(p->command)) ||
        (search->has_script && stretch_is_denied(search, p)))
        return true;
    return memory_limits_is_any_set(shard) &&
           admission_may_wait_for_memory(shard, search->db, p->command, is_queued,
                                         search->conn->in_flight + search->command_count);
}

/* Returns the traits of the pipeline's next command, which is valid, and follows the state of the connection. */
static unsigned stretch_take_traits(struct stretch_search *search, const struct conn_request *p) {
    const struct command *command = p->command;
    enum multi_action action = multi_action_of(command);
    bool is_queued = search->is_queueing && !command_has(command, TRAIT_NOT_QUEUED);
    unsigned traits = stretch_waits_for_admission(search, p, is_queued) ? STRETCH_IS_LATE : 0;
    search->db = multi_db_after(search->shard, command, p->argv, search->db);
    search->has_script |= command->group == GROUP_SCRIPTING || action == MULTI_EXECUTES;
    search->has_watch |= action == MULTI_WATCHES;
    if (search->may_be_cut)
        stretch_note_cost(search, p, is_queued);
    if (is_queued) {
        search->queued_traits |= stretch_find_queued_traits(search, p);
        return traits;
    }
    traits |=
        action == MULTI_EXECUTES ? stretch_take_exec_traits(search) : stretch_find_own_traits(search, p);
    if (action == MULTI_EXECUTES || action == MULTI_DISCARDS) {
        search->is_queueing = search->has_old_queue = false;
        search->queued_traits = 0;
    }
    search->is_queueing |= action == MULTI_OPENS;
    return traits;
}

/* A pipeline that has begun would be divided by its trial, unless it is retracted first. */
static bool stretch_is_trial(const struct stretch_search *search) {
    return search->unmeasured_count >= TURN_SLOW_COMMANDS && search->command_count >= CONN_WINDOW &&
           !conn_is_in_short_pipeline(search->conn);
}

static bool stretch_is_needed(const struct stretch_search *search) {
    return (search->is_divided && search->has_data) || search->has_long || stretch_is_trial(search);
}

static void stretch_add(struct stretch_search *search, const struct conn_request *p, unsigned traits) {
    struct shard_conn_stretch *found = &search->found;
    search->has_write |= (p->command->flags & (CMD_WRITE | CMD_MAY_WRITE | CMD_MAY_REPLICATE)) != 0;
    search->has_any_wait |= (traits & (STRETCH_IS_LATE | STRETCH_HOLDS_LATER | STRETCH_IS_LONG)) != 0;
    search->has_long |= (traits & STRETCH_IS_LONG) && !conn_is_in_short_pipeline(search->conn);
    search->has_wait |= found->first_offset != 0 && (traits & STRETCH_IS_LATE);
    if (traits & STRETCH_COUNTS) {
        search->has_data |= (traits & STRETCH_USES_DATA) != 0;
        search->is_divided = search->has_wait;
        found->last_offset = conn_input_offset_after(search->conn, p);
        found->is_last_late = (traits & STRETCH_IS_LATE) != 0;
        if (found->first_offset == 0)
            found->first_offset = found->last_offset;
    }
    search->has_wait |= found->first_offset != 0 && (traits & STRETCH_HOLDS_LATER);
    if (LIKELY(!(traits & STRETCH_IS_BOUNDARY)))
        return;
    search->is_final = stretch_is_needed(search);
    if (search->is_final)
        return;
    *found = (struct shard_conn_stretch){};
    search->unmeasured_count = 0;
    search->has_data = search->has_wait = search->is_divided = false;
}

/* Looks through the pipeline from a command of the current window, and records the result in the connection. Returns
 * true if a command may wait. With `has_begun`, the search begins as if a command on data had come before. */
static bool stretch_find(struct shard *shard, struct conn *conn, const struct conn_request *first,
                         bool has_begun) {
    struct shard_conn *state = shard_conn_of(conn);
    const struct conn_window *window = &conn->host->window;
    bool may_be_many = window->count == CONN_WINDOW || window->pipeline->unparsed.len != 0 ||
                       conn_is_in_short_pipeline(conn);
    struct stretch_search search = {
        .shard = shard,
        .conn = conn,
        .may_be_cut = may_be_many && shard->server->shard_count > 1 && !conn->is_shard_port,
        .has_rare_waits =
            shard->engine.ops.on_event != NULL || conn->acl_user_id != 0 || memory_limits_is_any_set(shard),
        .db = multi_db(conn),
        .is_queueing = state->is_queueing,
        .has_old_queue = state->is_queueing,
        .has_write = has_begun || state->is_queueing,
        .found.first_offset = has_begun ? STRETCH_BEGUN_OFFSET : 0,
        .has_data = has_begun};
    struct pipeline_reader reader;
    pipeline_reader_init(&reader, conn, first);
    for (const struct conn_request *p; (p = pipeline_reader_next(&reader)) != NULL; search.command_count++) {
        if (search.is_final)
            continue;
        if (p->is_simple && !search.has_rare_waits && !search.is_queueing)
            stretch_add(&search, p, STRETCH_USES_DATA);
        else if (p->command != NULL && command_arity_ok(p->command, p->argc))
            stretch_add(&search, p, stretch_take_traits(&search, p));
    }
    search.found.has_few_commands = search.command_count < CONN_WINDOW;
    search.found.unmeasured = stretch_is_trial(&search) ? search.found.unmeasured : 0;
    search.found.needs_only_wait = !search.is_divided && search.found.unmeasured == 0;
    search.has_any_wait |= search.unmeasured_count >= TURN_SLOW_COMMANDS;
    state->route.stretch = stretch_is_needed(&search) ? search.found : (struct shard_conn_stretch){};
    state->route.searched_bytes = conn->activity.net_in_bytes; /* I1 */
    state->route.searched_holds = client_pause_count_ended_holds(shard);
    state->route.later_kinds = (uint16_t)reader.needs;
    state->route.looks_ahead |= search.has_any_wait && conn_is_in_short_pipeline(conn);
    pipeline_reader_deinit(&reader);
    return search.has_any_wait;
}

/* False if the connection or the server has done more for a routed command than a retraction can undo. */
static bool stretch_may_retract(const struct shard *shard, const struct conn *conn) {
    const struct shard_conn *state = shard_conn_of(conn);
    return !state->is_asking && !state->can_receive_pushes && conn->input.short_reads == 0 &&
           shard->large_request_bytes > CONN_SHORT_PIPELINE_BYTES &&
           atomic_load_explicit(&shard->server->stats->monitor_count, memory_order_relaxed) == 0;
}

/* Takes back the commands before the current window, if none has had an effect, and at most once per connection. */
static void stretch_try_retract(struct shard *shard, struct conn *conn) {
    struct shard_conn *state = shard_conn_of(conn);
    struct conn_window *window = &conn->host->window;
    uint64_t count = conn->activity.commands - window->pipeline->commands_before;
    if (state->route.has_retracted || !conn_is_in_short_pipeline(conn) || state->solo != NULL ||
        !stretch_may_retract(shard, conn) || !outbox_try_retract(shard, conn, count))
        return;
    conn->activity.commands -= count;
    conn_usage_add(conn->usage, CONN_USAGE_COMMANDS, -count);
    window->pipeline->is_retracted = state->route.has_retracted = state->route.looks_ahead = true;
    window->requests->is_simple = false;
    route_stretch_forget(conn);
}

void route_stretch_note_intake_wait(struct shard *shard, struct conn *conn,
                                    const struct conn_request *parsed) {
    if (parsed == conn->host->window.requests)
        stretch_try_retract(shard, conn);
}

/* True if the input has not been looked through, and may be. */
static bool stretch_is_unknown(const struct shard *shard, const struct conn *conn) {
    const struct shard_conn *state = shard_conn_of(conn);
    const struct conn_window *window = &conn->host->window;
    bool is_searched = state->route.searched_bytes == conn->activity.net_in_bytes &&
                       state->route.searched_holds == client_pause_count_ended_holds(shard); /* I1 */
    return window->pipeline->is_short && !is_searched && state->route.stretch.last_offset == 0 &&
           state->solo == NULL && /* I2 */
           (window->count > 1 || window->pipeline->unparsed.len != 0 || conn_is_in_short_pipeline(conn));
}

/* Runs the rest of a stretch that has begun as a local solo, unless it has an audience, for which no solo can wait. */
static void stretch_continue(struct shard *shard, struct conn *conn, unsigned needs) {
    struct shard_conn_route *route = &shard_conn_of(conn)->route;
    if (audience_matters(shard, (needs | route->later_kinds) & ~(unsigned)AUDIENCE_EXEC)) {
        route->stretch.first_offset = conn_input_offset_after(conn, conn->host->window.requests);
        return;
    }
    solo_begin_local(shard, conn, &route->stretch);
    route->stretch = (struct shard_conn_stretch){};
}

ATTR_NOINLINE static unsigned stretch_check_window(struct shard *shard, struct conn *conn, unsigned needs) {
    struct shard_conn_route *route = &shard_conn_of(conn)->route;
    struct conn_window *window = &conn->host->window;
    if (route->stretch.last_offset != 0 &&
        route->stretch.last_offset < conn_input_offset_after(conn, window->requests))
        route_stretch_forget(conn); /* the stretch's commands have been refused */
    route->has_seen_ahead &= conn_is_in_short_pipeline(conn);
    bool may_wait_ahead = !route->has_seen_ahead && script_wait_is_possible(shard);
    bool has_run_here = conn_is_in_short_pipeline(conn) && route->iteration != shard->iteration &&
                        conn->is_authenticated; /* I4 */
    if ((stretch_is_unknown(shard, conn) && stretch_find(shard, conn, window->requests, has_run_here)) ||
        may_wait_ahead)
        stretch_try_retract(shard, conn);
    if (route->stretch.first_offset == STRETCH_BEGUN_OFFSET)
        stretch_continue(shard, conn, needs);
    for (int i = 0; (route->stretch.last_offset != 0 || may_wait_ahead) && i < window->count; i++)
        window->requests[i].is_simple = false;
    bool has_later = window->pipeline->is_short && window->pipeline->unparsed.len != 0;
    return has_later ? route->later_kinds & AUDIENCE_KINDS : 0;
}

unsigned route_stretch_look_ahead(struct shard *shard, struct conn *conn, unsigned needs) {
    const struct shard_conn_route *route = &shard_conn_of(conn)->route;
    if (!conn->host->window.pipeline->is_short && LIKELY(route->stretch.last_offset == 0))
        return 0;
    if (!(needs & (PREFETCH_NEEDS_ROUTING | PREFETCH_NEEDS_TIMING)) && !route->looks_ahead &&
        conn->activity.commands > STRETCH_TRIAL_COMMANDS)
        return 0;
    return stretch_check_window(shard, conn, needs);
}

void route_stretch_forget(struct conn *conn) {
    shard_conn_of(conn)->route.stretch = (struct shard_conn_stretch){};
    shard_conn_of(conn)->route.searched_bytes = 0;
}

/* ---- waiting ahead ---- */

static bool stretch_may_begin_at(const struct command *command) {
    return stretch_find_use(command) != 0 || multi_action_of(command) == MULTI_EXECUTES;
}

/* Returns true after suspending the connection, if the gate would make this later command wait. A blocking pop waits
 * by itself, so that it is cancelled if the client leaves (gate_request.c). MIGRATE has paused its own keys. */
static bool stretch_awaits_gate(struct shard *shard, struct conn *conn, const struct conn_request *p) {
    if (gate_is_open(shard) || command_has(p->command, TRAIT_BLOCKING_POP))
        return false;
    struct gate_request request = route_wait_gate_request(shard, conn, p);
    request.is_ahead = true;
    request.ignores_moving_keys = shard_conn_of(conn)->migrate_job != NULL;
    struct buf error = {};
    bool is_admitted = admission_check_server(shard, conn, p, &error);
    buf_deinit(&error);
    return is_admitted && gate_request_postpone(shard, conn, GATE_FOR_COMMAND, &request);
}

/* Returns true after suspending the connection, if a command after `first` would wait for the server. The search ends
 * at an administrative command, which may be meant to end that wait. */
ATTR_NOINLINE static bool stretch_waits_ahead(struct shard *shard, struct conn *conn,
                                              const struct conn_request *first) {
    struct stretch_search search = {.shard = shard, .conn = conn, .db = multi_db(conn)};
    struct pipeline_reader reader;
    pipeline_reader_init(&reader, conn, first + 1);
    bool is_waiting = false;
    for (const struct conn_request *p; !is_waiting && (p = pipeline_reader_next(&reader)) != NULL;) {
        const struct command *command = p->command;
        if (command == NULL || !command_arity_ok(command, p->argc) || stretch_is_denied(&search, p))
            continue;
        if ((command->flags & CMD_ADMIN) || stretch_is_boundary(&search, command) ||
            stretch_is_background_read(p))
            break;
        struct request r = {.command = command, .argc = p->argc, .argv = p->argv, .db = search.db};
        is_waiting =
            stretch_awaits_gate(shard, conn, p) ||
            (!command_is_ordered(command) && script_wait_postpone_ahead(shard, conn, &r, search.is_queueing));
        enum multi_action action = multi_action_of(command);
        search.is_queueing = action == MULTI_OPENS ||
                             (search.is_queueing && action != MULTI_EXECUTES && action != MULTI_DISCARDS);
        search.db = multi_db_after(shard, command, p->argv, search.db);
    }
    pipeline_reader_deinit(&reader);
    return is_waiting;
}

/* A script that becomes slow while a pipeline is being routed is not waited for, as if it had become so just after. An
 * ordered command may always wait, because no data follows it outside a stretch. A command that runs in a solo does not
 * wait ahead, or it would miss that solo each time. Nor does an EXEC with an administrative command. */
bool route_stretch_waits_for_server(struct shard *shard, struct conn *conn, const struct conn_request *parsed,
                                    const struct request *request, bool is_busy) {
    const struct command *command = parsed->command;
    struct shard_conn *state = shard_conn_of(conn);
    state->route.has_seen_ahead &= conn_is_in_short_pipeline(conn);
    if (state->route.iteration == shard->iteration && conn_is_in_short_pipeline(conn))
        return route_wait_is_ordered(conn, command) && script_wait_postpone(shard, conn, request, is_busy);
    if (script_wait_postpone(shard, conn, request, is_busy))
        return true;
    if (!route_wait_would_interrupt(conn, parsed) || state->route.has_seen_ahead ||
        LIKELY(gate_is_open(shard) && !script_wait_is_possible(shard)) || is_busy || state->solo != NULL ||
        solo_exempts(shard, conn, parsed) || !stretch_may_begin_at(command) ||
        multi_should_queue(conn, command) || (multi_flags(conn, command) & CMD_ADMIN))
        return false;
    state->route.has_seen_ahead = !stretch_waits_ahead(shard, conn, parsed);
    return !state->route.has_seen_ahead;
}

/* ---- beginning ---- */

/* Returns true after suspending the connection, for the waits that must come before the stretch. */
static bool stretch_waits_first(struct shard *shard, struct conn *conn, const struct conn_request *parsed) {
    const struct shard_conn_route *route = &shard_conn_of(conn)->route;
    if (!reply_order_is_idle(&conn->order)) { /* I3 */
        conn->wait_position = conn->order.next;
        return true;
    }
    if (audience_postpone_input(shard, conn, route->later_kinds, route->stretch.last_offset))
        return true;
    if (!memory_limits_is_any_set(shard) ||
        !memory_limits_must_wait(shard, multi_db(conn), conn, parsed->command, true))
        return false;
    route_stretch_forget(conn); /* once eviction has caught up, there may be no other wait */
    return true;
}

ATTR_NOINLINE static bool stretch_begin(struct shard *shard, struct conn *conn,
                                        const struct conn_request *parsed, const struct request *r) {
    struct shard_conn_route *route = &shard_conn_of(conn)->route;
    uint64_t offset = conn_input_offset_after(conn, parsed);
    route->looks_ahead |= route->stretch.unmeasured == 0; /* a trial is not repeated */
    if (offset < route->stretch.first_offset || busy_is_any(shard->server))
        return false;
    if (offset >= route->stretch.last_offset) { /* the other commands have been refused */
        route_stretch_forget(conn);
        return false;
    }
    if (!stretch_may_begin_at(parsed->command)) /* I4 */
        return false;
    if (stretch_waits_first(shard, conn, parsed))
        return true;
    if (route->stretch.needs_only_wait) {
        route_stretch_forget(conn);
        return false;
    }
    turn_note_trial(conn, route->stretch.unmeasured);
    if (!route->stretch.needs_solo && route_stretch_txn_begin(shard, conn, parsed, r))
        return true;
    solo_begin(shard, conn, &route->stretch);
    route_stretch_forget(conn);
    return true;
}

bool route_stretch_refuses(const struct conn *conn, const struct conn_request *parsed, struct buf *error) {
    uint64_t offset = shard_conn_of(conn)->route.killed_offset;
    if (LIKELY(offset == 0) || offset != conn_input_offset_after(conn, parsed))
        return false;
    BUF_PUT_LIT(error, TXN_RETRY_KILLED);
    return true;
}

/* For a window of simple commands on the slow path: true if it must be looked through nevertheless. */
static bool stretch_must_be_found(struct shard *shard, const struct conn *conn) {
    if (conn->host->window.pipeline->unparsed.len != 0 && stretch_is_unknown(shard, conn) &&
        (!stretch_may_retract(shard, conn) || event_topics_matter(shard)))
        return true;
    return UNLIKELY(memory_limits_is_any_set(shard)) && stretch_is_unknown(shard, conn) &&
           !eviction_has_headroom(memory_limits_of(shard, multi_db(conn)), 0);
}

bool route_stretch_postpone(struct shard *shard, struct conn *conn, const struct conn_request *parsed,
                            const struct request *request) {
    if (solo_includes(conn, parsed))
        return solo_postpone(shard, conn);
    if (stretch_must_be_found(shard, conn))
        (void)stretch_find(shard, conn, parsed, false);
    return UNLIKELY(shard_conn_of(conn)->route.stretch.last_offset != 0) &&
           stretch_begin(shard, conn, parsed, request);
}
