/* cmd_rm.c: RM, which deletes the keys that match a pattern.
 *
 * The scan is that of SCAN (cmd_scan.h), and route_scan.c takes it from shard to shard. This file adds what only a
 * shard knows: the permissions of the client and the time. A call gets one slice (turn.h), by the clock, because the
 * cost of a key depends on the pattern, the user's rules, the indexes and the subscribers.
 *
 * A call also ends after about COUNT deletions, 10 by default, and may delete nothing. Each deletion has the effects
 * of DEL, and reaches the AOF and the replicas as DEL, so Redis can follow. No value is read from flash. A key is
 * skipped unless one selector of the user allows RM, DEL and that key. In MULTI or a script, a call has the same
 * limits and stops all shards.
 *
 * Each shard's part runs under its shard lock, so it meets no lent key.
 *
 * A script that loops until the cursor is 0 deletes atomically, but all clients wait for it. */
#include "core/handlers/cmd.h"
#include "core/handlers/generic/cmd_scan.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"

struct rm_call {
    const struct shard *shard;
    uint64_t begun_ticks;
    bool is_unrestricted;
    const struct acl_user *user; /* NULL if it has been deleted */
    struct acl_call call;
};

static bool rm_may_delete(void *ctx, struct bytes key) {
    const struct rm_call *rm = ctx;
    return rm->is_unrestricted || (rm->user != NULL && acl_may_write_key(rm->user, &rm->call, key));
}

static bool rm_has_time(void *ctx) {
    const struct rm_call *rm = ctx;
    return !turn_is_slice_over(rm->shard, rm->begun_ticks, cycles_now());
}

/* RM cursor [MATCH pattern] [TYPE type] [COUNT count] */
void cmd_rm(struct exec *x) {
    if (exec_is_replay(x)) { /* a cursor means other keys in another process */
        resp_errorf(x->out,
                    "ERR RM is not accepted from a primary or an AOF, which must name the deleted keys");
        return;
    }
    const struct shard *shard = x->host;
    uint32_t user_id = shard->run->request->user;
    struct rm_call rm = {.shard = shard,
                         .begun_ticks = cycles_now(),
                         .is_unrestricted = user_id == 0,
                         .user = user_id != 0 ? acl_users_find_id(shard->host.users, user_id) : NULL,
                         .call = {x->command, x->argc, x->argv, x->db, shard->engine.db_count}};
    cmd_scan_delete(x, &(struct cmd_scan_deleter){&rm, rm_may_delete, rm_has_time});
}
