/* cmd_slot_trim.c: the commands that delete the keys of whole slots. They run on every shard.
 *
 * Unlike in Redis, CLUSTER INFO has no key counts for a running trim, and no count of canceled trims. */
#include "core/base/mem.h"
#include "core/config/sections/cluster.h"
#include "core/exec/hidden_slots.h"
#include "core/handlers/cmd.h"
#include "shards/cluster/migration/slot_internal.h"

static bool command_step(struct engine *engine, [[maybe_unused]] struct exec_task *task, struct resp_out *out,
                         struct budget *budget) {
    while (!hidden_slots_trim_step(engine))
        if (!budget_spend(budget, BUDGET_ALLOWANCE))
            return false;
    resp_ok(out);
    return true;
}

static void command_free(struct exec_task *task) {
    mem_free(task);
}

/* Deletes this shard's keys in the slots, in time slices if the command can be deferred. Later commands of the
 * connection wait for the reply (route.c), so the keys that they write survive. */
static void trim_and_reply(struct exec *x, const struct slot_set *slots) {
    if (!exec_can_defer(x) || x->engine->is_replaying ||
        !config_cluster(x->engine->config)->cluster_enabled) {
        hidden_slots_trim_now(x->engine, slots);
        resp_ok(x->out);
        return;
    }
    struct exec_task *task = mem_alloc(sizeof *task);
    *task = (struct exec_task){.step = command_step, .free = command_free};
    hidden_slots_begin_trim(x->engine, slots);
    x->engine->ops.defer(x->engine->ops.ctx, x, task);
}

/* True if a client may trim the slots, because this node neither serves nor imports any of them. Otherwise replies with
 * an error. */
static bool client_may_trim(struct exec *x, const struct slot_set *slots) {
    const struct hidden_slots *hidden = x->engine->hidden_slots;
    SLOT_SET_EACH(slot, slots) {
        if (slot_trim__is_in_use(slots_view(x->host), slot) ||
            (hidden != NULL && slot_set_has(&hidden->importing, slot))) {
            resp_errorf(x->out, "ERR the slot %u is served by this node", slot);
            return false;
        }
    }
    return true;
}

/* TRIMSLOTS RANGES count first last [first last ...] */
void cmd_trimslots(struct exec *x) {
    struct slot_set slots;
    char error[SLOT_TASK_ERROR_SIZE];
    int64_t count;
    if (!config_cluster(x->engine->config)->cluster_enabled && !exec_is_replay(x))
        resp_err(x->out, REPLY_ERR_CLUSTER_OFF);
    else if (!bytes_is_word(x->argv[1], "ranges"))
        resp_errorf(x->out, "ERR missing ranges argument");
    else if (!num_parse_int(x->argv[2], &count) || x->argc % 2 == 0 || count != (x->argc - 3) / 2)
        resp_errorf(x->out, "ERR invalid number of ranges");
    else if (!slot_task_parse_ranges(x->argc - 3, x->argv + 3, &slots, error))
        resp_errorf(x->out, "ERR %s", error);
    else if (exec_is_replay(x) || client_may_trim(x, &slots))
        trim_and_reply(x, &slots);
}

/* CLUSTER FLUSHSLOT slot [SYNC | ASYNC], from the stream or AOF of Valkey 9 */
void cmd_cluster_flushslot(struct exec *x) {
    struct slot_set slots;
    char error[SLOT_TASK_ERROR_SIZE];
    if (!exec_is_replay(x))
        resp_errorf(x->out, "ERR CLUSTER FLUSHSLOT is accepted only from a Valkey primary");
    else if (!slot_task_parse_ranges(2, (struct bytes[]){x->argv[2], x->argv[2]}, &slots, error))
        resp_errorf(x->out, "ERR %s", error);
    else
        trim_and_reply(x, &slots);
}
