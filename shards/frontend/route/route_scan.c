/* route_scan.c: SCAN or RM as a fan-out that grows by one part whenever a shard ends before COUNT is used up.
 *
 * Most calls have one part. Asking all later shards at once would save round trips in a small database, but each of
 * them would scan COUNT keys in a large one. Sleeping shards without keys are skipped, except the last.
 *
 * The first part is routed like any command. The others are plain messages, because a reply may arrive during a visit,
 * which cannot route. They follow the connection's earlier commands, which were pushed no later than the first part.
 *
 * A write cannot be a plain message: it needs a place in the logs, and the gate may have closed. So each later part of
 * RM is a write step (route_write_steps.h), which the coordinator's own thread checks and routes. Each part is a
 * transaction of one shard. If a later one is refused, the client gets the result so far, and the error with its next
 * call. The reply waits for the effects of all parts. */
#include "shards/frontend/route/route_scan.h"

#include "core/base/mem.h"
#include "core/handlers/generic/cmd_scan.h"
#include "core/resp/resp_read.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/execute/txn/execute.h"
#include "shards/execute/txn/txn_retry.h"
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

/* The cursor follows the name of the command or, in BLESS SCAN, of the subcommand. */
static int cursor_index(const struct command *command) {
    return command->parent == COMMAND_NONE ? 1 : 2;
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

static void scan_merge(struct fanout *f, struct resp_out *out) {
    deferred_free(f->ctx);
    if (command_may_write(f->command) && f->part_count > 1 &&
        resp_reply_is_error(f->parts[f->part_count - 1].text)) {
        struct fanout done = {.command = f->command,
                              .parts = f->parts,
                              .part_count = f->part_count - 1,
                              .has_copies = f->has_copies};
        fanout_merge(&done, out, NULL);
        return;
    }
    fanout_merge(f, out, NULL);
}

void route_scan(struct shard *shard, const struct request *request) {
    unsigned shard_count = shard->server->shard_count;
    unsigned first = cmd_scan_first_shard(request->argv[cursor_index(request->command)], shard_count);
    struct fanout *f = fanout_new(shard, request, shard_count - first, 0);
    f->ctx = deferred_new(shard, request);
    f->extend = scan_extend;
    f->merge = scan_merge;
    fanout_send(shard, f, fanout_add_part(f, first), request);
}
