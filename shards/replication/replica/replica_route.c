/* replica_route.c: divides records into *slices*, and takes each slice's batches out of the outbox.
 *
 * The shards of the primary had different keys, so their records can be applied in any relative order. There are two
 * exceptions, and each begins a slice, which has the place of its first record:
 *
 *   I1  each phase of a request with a fence is a slice. So what any shard logged before the request has a lower place,
 *       and what it logged afterwards a higher one.
 *   I2  a request with a message begins a slice, so subscribers get messages in the primary's order.
 *   I3  the places of one part never fall. */
#include "shards/replication/replica/replica_route.h"

#include "cluster/replication/repl_names.h"
#include "cluster/replication/repl_relay.h"
#include "cluster/replication/repl_types.h"
#include "core/command/command_id.h"
#include "core/resp/resp_parse_fast.h"
#include "shards/replication/replica/replica_policy.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/request/stats/monitor.h"
#include "shards/runtime/batch.h"
#include "shards/storage/memory/eviction.h"

enum { KEEP_BYTES = 256 << 10, KEEP_REPLIES = 16384 };

/* What precedes a command in the pipeline, and follows it. */
struct route_step {
    struct repl_order order;
    int db;
    bool begins_slice;
    bool begins_transaction, ends_transaction;
    bool needs_newer_level;
};

struct pass {
    struct shard *shard;
    struct replica_router *router;
    struct replica_place place;
    struct replica_batch_array *batches;
    struct replica_outcome *outcome;
    struct route_step steps[CONN_WINDOW]; /* of the commands in the window */
    int queued_db;                        /* inside a transaction */
};

void replica_route__deinit(struct replica_router *router) {
    if (router->conn != NULL)
        conn_free(router->conn);
    resp_parser_deinit(&router->parser);
    DYNARRAY_DEINIT(&router->commands);
}

/* ---- checking ---- */

/* The handshake does not change while a link has shard streams. */
static enum repl_names_peer stream_writer(const struct shard *shard) {
    return repl_handshake_writer(&shard->server->repl.replica->handshake);
}

static bool is_parallel(const struct command *command, int argc) {
    if (!replica_policy__is_supported(command, argc) || (command->flags & CMD_ADMIN))
        return false;
    return command->scope == SCOPE_KEY || command->scope == SCOPE_SPLIT || command->scope == SCOPE_LEND ||
           command->scope == SCOPE_SUBSCRIBERS;
}

/* `source` is that of the span in which the command lies. */
static bool has_large_values(const struct buf *source, struct bytes command) {
    return UNLIKELY(source != NULL) && buf_span_size(buf_span_in(source, command)) != command.len;
}

/* Returns false if the command is malformed. Sets *is_serial if it cannot be applied in parallel. */
ATTR_NOINLINE static bool check_large_command(struct shard *shard, struct buf_span command, bool *is_serial) {
    struct repl_record_args args = {0};
    bool is_valid = repl_record_parse_args(command, &args);
    int argc = (int)args.argv.count;
    if (is_valid)
        *is_serial |=
            !is_parallel(repl_names_find(&shard->engine, stream_writer(shard), argc, args.argv.items), argc);
    repl_record_deinit_args(&args);
    return is_valid;
}

enum replica_check replica_route__check(struct shard *shard, struct buf_span records,
                                        struct repl_summary *summary) {
    struct repl_cursor cursor = {.rest = records.text};
    struct bytes args[RESP_PARSE_FAST_ARGS_MAX], last_name = BYTES_NONE;
    struct conn_request request;
    int last_argc = 0;
    if (!repl_summary_add_records(summary, records))
        return REPLICA_CHECK_MALFORMED;
    bool is_serial = summary->has_global;
    while (repl_cursor_next_command(&cursor)) {
        is_serial |= cursor.record.db >= shard->engine.db_count;
        if (has_large_values(records.source, cursor.record.command)) {
            if (!check_large_command(shard, buf_span_in(records.source, cursor.record.command), &is_serial))
                return REPLICA_CHECK_MALFORMED;
            continue;
        }
        if (!repl_stream_parse_one(&shard->as_replica->router.parser, cursor.record.command, args, &request))
            return REPLICA_CHECK_MALFORMED;
        if (request.argc == last_argc && bytes_equal(request.argv[0], last_name))
            continue;
        const struct command *command =
            repl_names_find(&shard->engine, stream_writer(shard), request.argc, request.argv);
        is_serial |= !is_parallel(command, request.argc);
        last_name = request.argv[0];
        last_argc = command != NULL && command->parent == COMMAND_NONE ? request.argc : 0;
    }
    return is_serial ? REPLICA_CHECK_SERIAL : REPLICA_CHECK_PARALLEL;
}

/* ---- routing ---- */

static void keep_batch(void *ctx, struct batch *batch) {
    const struct pass *pass = ctx;
    DYNARRAY_PUSH(pass->batches, (struct replica_batch){pass->place, batch, batch->to});
    [[maybe_unused]] const struct replica_batch *last = &pass->batches->items[pass->batches->count - 1];
    dcheck(pass->batches->count == 1 || last[-1].place.part != last->place.part ||
           replica_route__compare(last - 1, last) <= 0); /* I3 */
}

static void end_slice(struct pass *pass) {
    if (pass->batches != NULL)
        outbox_take(pass->shard, keep_batch, pass);
    pass->place.slice++;
}

static void route(const struct pass *pass, const struct conn_request *request) {
    DYNARRAY_PUSH(&pass->router->commands, request->command);
    pass->shard->server->hooks->route_streamed(pass->router->conn, request);
}

static void route_words(const struct pass *pass, enum command_id id, int argc, const struct bytes *argv) {
    route(pass, &(struct conn_request){.command = command_get(id), .argc = argc, .argv = argv});
}

static void select_db(struct pass *pass, int db) {
    struct conn *conn = pass->router->conn;
    if (!shard_conn_of(conn)->is_queueing)
        conn->db = db;
    else if (db != pass->queued_db)
        route_words(pass, COMMAND_SELECT, 2, (struct bytes[]){BYTES_LIT("SELECT"), NUM_TEXT(db)});
    pass->queued_db = db;
}

static void route_step(struct pass *pass, const struct route_step *step, struct conn_request *request) {
    const struct engine *engine = &pass->shard->engine;
    if (UNLIKELY(step->begins_slice)) {
        end_slice(pass);
        if (repl_order_compare(step->order, pass->place.order) > 0) /* I3 */
            pass->place.order = step->order;
    }
    if (UNLIKELY(engine->names != NULL || request->command == NULL))
        pass->outcome->needs_basalt |=
            !replica_policy__resolve(pass->shard, stream_writer(pass->shard), request);
    if (UNLIKELY(step->needs_newer_level)) {
        pass->outcome->has_store |= repl_relay_is_store(request->command);
        /* The record's level follows the primary's repl-redis-modules, which may list more than this server's. */
        pass->outcome->needs_basalt |=
            repl_types_level_of_call(engine->config, request->command, request->argv) == REPL_LEVEL_BASALT;
    }
    select_db(pass, step->db);
    if (UNLIKELY(step->begins_transaction))
        route_words(pass, COMMAND_MULTI, 1, &BYTES_LIT("MULTI"));
    route(pass, request);
    if (UNLIKELY(step->ends_transaction))
        route_words(pass, COMMAND_EXEC, 1, &BYTES_LIT("EXEC"));
}

static void route_window(struct pass *pass) {
    struct shard *shard = pass->shard;
    struct conn *conn = pass->router->conn;
    struct conn_window *window = &pass->router->conn_host.window;
    if (window->count == 0)
        return;
    if (replica_policy__can_evict(shard->engine.config))
        eviction_enforce(shard->eviction);
    if (!shard_conn_of(conn)->is_queueing)
        conn->db = pass->steps[0].db;
    shard->host.on_prefetch(conn, window);
    for (int i = 0; i < window->count; i++)
        route_step(pass, &pass->steps[i], &window->requests[i]);
    window->count = window->arg_count = 0;
}

/* The parser owns the arguments of a long command, so that ends the window. */
static void add_command(struct pass *pass, struct bytes command, struct route_step step) {
    struct conn_window *window = &pass->router->conn_host.window;
    struct bytes *args = &window->args[window->arg_count];
    struct conn_request *request = &window->requests[window->count];
    must(repl_stream_parse_one(&pass->router->parser, command, args, request));
    pass->steps[window->count++] = step;
    window->arg_count += request->argv == args ? request->argc : 0;
    if (request->argv != args || window->count == CONN_WINDOW ||
        window->arg_count + RESP_PARSE_FAST_ARGS_MAX > CONN_WINDOW_ARGS)
        route_window(pass);
}

/* Ends the window with a command that has large values. Its batch shares their blobs, and so can the key. */
ATTR_NOINLINE static void add_large_command(struct pass *pass, struct buf_span command,
                                            struct route_step step) {
    struct conn_host *own = &pass->router->conn_host;
    struct repl_record_args args = {0};
    must(repl_record_parse_args(command, &args));
    own->window.requests[own->window.count] =
        (struct conn_request){.argc = (int)args.argv.count, .argv = args.argv.items};
    pass->steps[own->window.count++] = step;
    struct run run;
    run_enter(&pass->shard->run, &run);
    run.arg_blobs = &args.blobs;
    route_window(pass);
    run_leave(&pass->shard->run, &run);
    repl_record_deinit_args(&args);
}

/* A cursor that also knows whether its command belongs to a request with a fence. */
struct reader {
    struct repl_cursor cursor;
    struct repl_record fence;
    bool has_fence;
    bool is_fenced;
    bool is_after_fence; /* the previous command was fenced, or a fence lies between the two */
};

static bool read_command(struct reader *reader) {
    const struct repl_record *record = &reader->cursor.record;
    reader->is_after_fence = reader->is_fenced;
    while (repl_cursor_next(&reader->cursor)) {
        if (LIKELY(repl_record_has_command(record))) {
            reader->is_fenced = reader->has_fence && repl_record_is_same_request(record, &reader->fence);
            return true;
        }
        if (record->kind == REPL_RECORD_FENCE) {
            reader->fence = *record;
            reader->has_fence = reader->is_after_fence = true;
        }
    }
    return false;
}

/* True if the reader's command is applied in one transaction with `last`. */
static bool is_joined(const struct reader *reader, const struct repl_record *last) {
    const struct repl_record *record = &reader->cursor.record;
    return repl_record_is_same_request(record, last) && (!reader->is_fenced || record->phase == last->phase);
}

/* Looks through the rest of a transaction. */
static bool has_message(struct reader reader) {
    struct repl_record last;
    do {
        last = reader.cursor.record;
    } while (last.kind != REPL_RECORD_MESSAGE && read_command(&reader) && is_joined(&reader, &last));
    return last.kind == REPL_RECORD_MESSAGE;
}

static struct conn *get_conn(struct shard *shard, const struct conn *like) {
    struct replica_router *router = &shard->as_replica->router;
    if (router->conn == NULL)
        router->conn = shard_new_primary_conn(shard, &router->conn_host, like->id);
    router->conn->id = like->id;
    memcpy(router->conn->addr, like->addr, sizeof like->addr);
    router->conn_host.now_ms = shard->host.now_ms;
    return router->conn;
}

void replica_route__run(struct shard *shard, const struct conn *like, struct buf_span records,
                        struct replica_place place, struct replica_batch_array *batches,
                        struct replica_outcome *outcome) {
    struct pass pass = {.shard = shard,
                        .router = &shard->as_replica->router,
                        .place = place,
                        .batches = batches,
                        .outcome = outcome};
    struct reader reader = {.cursor.rest = records.text,
                            .is_fenced = true}; /* so that the first begins a slice */
    struct conn *conn = get_conn(shard, like);
    if (batches != NULL) {
        outbox_push(shard);
        shard_conn_of(conn)->route.iteration = shard->iteration; /* nothing runs at once */
        shard_conn_of(conn)->route.destination = -1;
    }
    bool is_joined_to_last = false;
    for (bool has_next = read_command(&reader); has_next;) {
        struct repl_record record = reader.cursor.record;
        bool is_after_fence = reader.is_after_fence; /* I1 */
        has_next = read_command(&reader);
        bool is_joined_to_next = has_next && is_joined(&reader, &record);
        bool is_published = record.kind == REPL_RECORD_MESSAGE ||
                            (is_joined_to_next && !is_joined_to_last && has_message(reader)); /* I2 */
        struct route_step step = {.order = repl_record_order(&record),
                                  .db = record.db,
                                  .begins_slice = !is_joined_to_last && (is_after_fence || is_published),
                                  .begins_transaction = is_joined_to_next && !is_joined_to_last,
                                  .ends_transaction = is_joined_to_last && !is_joined_to_next,
                                  .needs_newer_level = record.level != REPL_LEVEL_REDIS_7};
        if (has_large_values(records.source, record.command))
            add_large_command(&pass, buf_span_in(records.source, record.command), step);
        else
            add_command(&pass, record.command, step);
        is_joined_to_last = is_joined_to_next;
    }
    route_window(&pass);
    end_slice(&pass);
    monitor_flush(shard);
}

int replica_route__compare(const void *a, const void *b) {
    const struct replica_place *x = &((const struct replica_batch *)a)->place;
    const struct replica_place *y = &((const struct replica_batch *)b)->place;
    int order = repl_order_compare(x->order, y->order);
    if (x->round != y->round)
        return x->round < y->round ? -1 : 1;
    if (order != 0)
        return order;
    if (x->part != y->part)
        return x->part < y->part ? -1 : 1;
    return (x->slice > y->slice) - (x->slice < y->slice);
}

/* ---- replies ---- */

/* Returns the number of the next command. */
static size_t check_replies(struct shard *shard, struct bytes replies, size_t at, int64_t offset,
                            struct replica_outcome *outcome) {
    const struct command *const *commands = shard->as_replica->router.commands.items;
    char text[REPL_ERROR_SIZE];
    for (; replies.len != 0; at++) {
        struct bytes error = repl_stream_take_error(&replies, commands[at]->scope == SCOPE_MULTI);
        if (LIKELY(error.ptr == NULL))
            continue;
        repl_stream_describe(text, bytes_cstr(commands[at]->fullname), offset, error);
        if (replica_policy__may_skip(shard, text))
            outcome->skipped++;
        else if (outcome->error[0] == '\0')
            memcpy(outcome->error, text, sizeof text);
    }
    return at;
}

bool replica_route__finish(struct shard *shard, int64_t offset, struct replica_outcome *outcome) {
    struct replica_router *router = &shard->as_replica->router;
    struct conn *conn = router->conn;
    size_t at = 0;
    link_remove(&conn->output_link);
    if (conn->in_flight != 0 || !reply_order_is_idle(&conn->order))
        return false;
    while (conn->waiting.count != 0) {
        struct buf block = out_queue_pop(&conn->waiting);
        at = check_replies(shard, buf_bytes(&block), at, offset, outcome);
        buf_deinit(&block);
    }
    at = check_replies(shard, buf_bytes(&conn->out), at, offset, outcome);
    must(at == router->commands.count);
    buf_clear(&conn->out, KEEP_BYTES);
    router->commands.count = 0;
    if (router->commands.capacity * sizeof(struct command *) > KEEP_BYTES)
        DYNARRAY_DEINIT(&router->commands);
    resp_parser_trim(&router->parser);
    if (conn->order.cap > KEEP_REPLIES)
        reply_order_trim(&conn->order);
    return true;
}
