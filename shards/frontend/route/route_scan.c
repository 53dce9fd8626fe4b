/* route_scan.c: SCAN, BLESS SCAN or RM on several shards.
 *
 * The rule: a read that begins and ends with the cursor 0 shows the keys of one moment, as KEYS does. An iteration of
 * several calls promises only the keys that exist throughout.
 *
 * So a read with the cursor 0 is a multicast to all shards. The reply has the keys of the first shards, up to the one
 * that uses up COUNT. The work of the others is wasted, which can at most double that of an iteration.
 *
 * Every other call is a *chain*: a fan-out that grows by one part whenever a shard ends before COUNT is used up. Most
 * chains have one part. Sleeping shards without keys are skipped, except the last. The first call of a SCAN is a chain
 * too if the coordinator alone has more than COUNT keys. Nobody can then expect it to be the last, and it never is.
 *
 * A chain's first part is routed like any command. The others are plain messages, because a reply may arrive during a
 * visit, which cannot route. They follow the connection's earlier commands, which were pushed no later than the first.
 *
 * A write cannot be a plain message: it needs a place in the logs, and the gate may have closed. So each later part of
 * RM is a write step (route_write_steps.h), which the coordinator's own thread checks and routes. Each part is a
 * transaction of one shard. If a later one is refused, the client gets the result so far, and the error with its next
 * call. The reply waits for the effects of all parts. */
#include "shards/frontend/route/route_scan.h"

#include "core/base/mem.h"
#include "core/exec/hidden_slots.h"
#include "core/handlers/generic/cmd_scan.h"
#include "core/resp/resp_read.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/execute/owner/execute.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/frontend/route/route_inspect.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/fanout.h"
#include "shards/request/inflight/fanout_merge.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/output_limit.h"

static void scan_arrive(struct shard *shard, struct message *message) {
    struct deferred *p = CONTAINER_OF(message, struct deferred, message);
    p->owner = shard->index;
    if (!execute_request(shard, &p->request, &p->reply, &p->lsn)) {
        deferred_free(p); /* a copy waits for lent keys */
        return;
    }
    p->undelivered_bytes = output_limit_count_reply(shard, p->request.to.conn, &p->reply, 0, true);
    deferred_reply(shard, p);
}

static bool is_bless_scan(const struct command *command) {
    return command->parent != COMMAND_NONE;
}

/* The cursor follows the name of the command or, in BLESS SCAN, of the subcommand. */
static int cursor_index(const struct command *command) {
    return is_bless_scan(command) ? 2 : 1;
}

static bool is_first_read(const struct request *r) {
    return !request_may_write(r) && cmd_scan_is_start(r->argv[cursor_index(r->command)]);
}

static int64_t count_of(const struct request *r) {
    return cmd_scan_count(is_bless_scan(r->command), r->argc, r->argv);
}

/* fanout.extend: repeats the command on the next shard, with its first cursor and a last COUNT option. */
static void scan_extend(struct shard *shard, struct fanout *f) {
    const struct fanout_part *last = &f->parts[f->part_count - 1];
    int64_t count_left = fanout_merge_count_left(last);
    struct request r = ((const struct deferred *)f->ctx)->request;
    struct acl_request again = {ACL_CONTEXT_TOPLEVEL, r.command, r.argc, r.argv, r.db};
    bool is_write = request_may_write(&r);
    if (count_left == 0 || !acl_enforce_is_allowed(shard, f->conn->acl_user_id, &again) ||
        (is_write && turn_is_slice_over(shard, 0, f->ticks)))
        return;
    unsigned next = last->shard + 1;
    must(next < shard->server->shard_count);
    while (next + 1 < shard->server->shard_count && route_inspect_is_empty(shard, next, r.db))
        next++;
    if (next + 1 == shard->server->shard_count && is_first_read(&r))
        return; /* the chain could reach the cursor 0 */
    char cursor[NUM_INT_TEXT_MAX];
    char count[NUM_INT_TEXT_MAX];
    struct bytes *argv = mem_alloc((size_t)(r.argc + 2) * sizeof *argv);
    memcpy(argv, r.argv, (size_t)r.argc * sizeof *argv);
    argv[cursor_index(r.command)] = bytes_of(cursor, num_from_uint(cursor, next));
    argv[r.argc++] = BYTES_LIT("COUNT");
    argv[r.argc++] = bytes_of(count, num_from_int(count, count_left));
    r.argv = argv;
    r.flags |= REQUEST_IS_PART;
    /* Until a write step is routed, its part is on this shard, which may have to refuse it. */
    r.to = (struct reply_to){.conn = f->conn,
                             .fanout = f,
                             .part = (uint16_t)fanout_add_part(f, is_write ? shard->index : next),
                             .coordinator = (uint16_t)shard->index};
    struct deferred *p = deferred_new(shard, &r);
    mem_free(argv);
    if (is_write) {
        txn_retry_write_step(shard, p, (struct exec_write_step){0});
        return;
    }
    p->message.run = scan_arrive;
    shard_send(shard, next, &p->message);
}

void route_scan_resume(struct shard *shard, const struct request *part) {
    struct fanout *f = part->to.fanout;
    unsigned owner =
        cmd_scan_first_shard(part->argv[cursor_index(part->command)], shard->server->shard_count);
    dcheck(part->to.part + 1U == f->part_count);
    f->parts[part->to.part].shard = owner;
    f->txn_id = shard_next_txn_id(shard);
    f->participants = (struct shard_set){{0}};
    shard_set_add(&f->participants, owner);
    outbox_add_later_part(shard, owner, part);
}

/* Replies with the results of the first `part_count` parts. */
static void merge_first_parts(const struct fanout *f, unsigned part_count, struct resp_out *out) {
    struct fanout first = {.command = f->command,
                           .parts = f->parts,
                           .part_count = part_count,
                           .has_copies = f->has_copies,
                           .has_error = f->has_error};
    fanout_merge(&first, out, NULL);
}

static void chain_merge(struct fanout *f, struct resp_out *out) {
    deferred_free(f->ctx);
    bool is_later_write_refused = command_may_write(f->command) && f->part_count > 1 &&
                                  resp_reply_is_error(f->parts[f->part_count - 1].text);
    merge_first_parts(f, f->part_count - is_later_write_refused, out);
}

/* Each part has begun with the whole COUNT. One that has none left may also have stopped within its shard. */
static void multicast_merge(struct fanout *f, struct resp_out *out) {
    int64_t count = count_of(&((const struct deferred *)f->ctx)->request);
    deferred_free(f->ctx);
    unsigned part_count = 0;
    int64_t count_left = count;
    do {
        int64_t part_left = fanout_merge_count_left(&f->parts[part_count++]);
        count_left = part_left > 0 ? count_left - (count - part_left) : 0;
    } while (count_left > 0 && part_count < f->part_count);
    merge_first_parts(f, part_count, out);
}

/* True unless the database is known to be too large for one call. BLESS SCAN passes over most keys, and the
 * connection's earlier commands may still delete some. */
static bool may_be_whole_iteration(const struct shard *shard, const struct request *r) {
    if (!is_first_read(r))
        return false;
    if (is_bless_scan(r->command) || r->to.conn->order.head != r->to.position)
        return true;
    return (int64_t)hidden_slots_visible_keys(&shard->engine, r->db) <= count_of(r);
}

void route_scan(struct shard *shard, const struct request *request) {
    unsigned shard_count = shard->server->shard_count;
    unsigned first = cmd_scan_first_shard(request->argv[cursor_index(request->command)], shard_count);
    bool is_multicast = may_be_whole_iteration(shard, request);
    struct fanout *f = fanout_new(shard, request, shard_count - first, 0);
    f->ctx = deferred_new(shard, request);
    f->extend = is_multicast ? NULL : scan_extend;
    f->merge = is_multicast ? multicast_merge : chain_merge;
    for (unsigned owner = first; owner < (is_multicast ? shard_count : first + 1); owner++)
        (void)fanout_add_part(f, owner);
    for (unsigned part = 0; part < f->part_count; part++)
        fanout_send(shard, f, part, request);
}
