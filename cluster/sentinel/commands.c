/* commands.c: the handlers of a sentinel's commands, and their table. The server has already checked arity and
 * permissions against core/command/table/sentinel.def. */
#include "cluster/sentinel/commands.h"

#include "cluster/sentinel/address.h"
#include "cluster/sentinel/commands_config.h"
#include "cluster/sentinel/describe.h"
#include "cluster/sentinel/election.h"
#include "cluster/sentinel/event.h"
#include "cluster/sentinel/failover.h"
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/hello.h"
#include "cluster/sentinel/parse.h"
#include "cluster/sentinel/replicas.h"
#include "cluster/sentinel/state_file.h"
#include "core/command/command_id.h"
#include "core/ds/glob.h"

#include <inttypes.h>

/* ---- commands about the group that argv[2] names ---- */

static void run_master(struct sentinel_group *group, const struct sentinel_request *r) {
    sentinel_describe_node(group->primary, r->out);
}

static void run_remove(struct sentinel_group *group, const struct sentinel_request *r) {
    struct sentinel *s = group->sentinel;
    sentinel_event_warning(group->primary, "-monitor");
    sentinel_group_remove(group);
    sentinel_save_and_reply(s, r);
}

static void run_failover(struct sentinel_group *group, const struct sentinel_request *r) {
    bool may_lose_writes = r->argc == 4 && bytes_is_word(r->argv[3], "force");
    enum sentinel_failover_kind kind = may_lose_writes ? FAILOVER_UNPROVEN : FAILOVER_MANUAL;
    if (r->argc > 3 && !may_lose_writes)
        resp_err(r->out, REPLY_ERR_SYNTAX);
    else if (!sentinel_failover_may_start(group, kind))
        resp_errorf(r->out, "INPROG Failover already in progress");
    else if (!sentinel_replicas_select(group, NULL).candidate)
        resp_errorf(r->out, "NOGOODSLAVE No suitable replica to promote");
    else if (!sentinel_failover_start(group, kind))
        resp_errorf(r->out, "ERR Failed to save a new epoch in the config file; see the log");
    else
        resp_ok(r->out);
}

static void run_ckquorum(struct sentinel_group *group, const struct sentinel_request *r) {
    struct buf text = {0};
    if (sentinel_describe_quorum(group, &text))
        buf_printf(r->out->buf, "+%.*s\r\n", (int)text.len, text.ptr);
    else
        resp_errorf(r->out, "%.*s", (int)text.len, text.ptr);
    buf_deinit(&text);
}

/* ---- the others ---- */

static void run_masters(struct sentinel *s, const struct sentinel_request *r) {
    resp_array(r->out, s->group_count);
    for (size_t i = 0; i < s->group_count; i++)
        sentinel_describe_node(s->groups[i]->primary, r->out);
}

static void run_get_address(struct sentinel *s, const struct sentinel_request *r) {
    const struct sentinel_group *group = sentinel_group_find(s, r->argv[2]);
    if (!group) {
        resp_null_array(r->out);
        return;
    }
    const struct sentinel_address *address = &sentinel_group_current_primary(group)->address;
    resp_array(r->out, 2);
    resp_bulk_cstr(r->out, sentinel_address_host(s, address));
    resp_bulk_int(r->out, address->port);
}

static struct sentinel_group *find_by_primary(const struct sentinel *s, struct bytes host,
                                              struct bytes port) {
    struct sentinel_address address;
    if (!sentinel_address_parse(s, host, port, &address))
        return NULL;
    for (size_t i = 0; i < s->group_count; i++)
        if (sentinel_address_equal(&s->groups[i]->primary->address, &address))
            return s->groups[i];
    return NULL;
}

/* IS-MASTER-DOWN-BY-ADDR host port epoch candidate; the candidate "*" asks for no vote. */
static void run_is_down(struct sentinel *s, const struct sentinel_request *r) {
    struct sentinel_vote vote = {0};
    char candidate[SENTINEL_ID_CHARS + 1];
    int64_t port, epoch;
    if (!num_parse_int(r->argv[3], &port) || !num_parse_int(r->argv[4], &epoch)) {
        resp_err(r->out, REPLY_ERR_NOT_INT);
        return;
    }
    struct sentinel_group *group = find_by_primary(s, r->argv[2], r->argv[3]);
    /* Our own request comes back if we now have a former peer's address. That must not give us a second vote. */
    if (bytes_equal(r->argv[5], bytes_cstr(s->id)))
        group = NULL;
    if (group && !bytes_is_word(r->argv[5], "*") && sentinel_parse_id(r->argv[5], candidate)) {
        sentinel_election_vote(group, candidate, epoch);
        vote = group->vote;
    }
    if (group)
        sentinel_election_ask_again(group);
    resp_array(r->out, 3);
    resp_int(r->out, group && group->primary->sdown_at && !s->tilt_at);
    resp_bulk_cstr(r->out, vote.leader[0] ? vote.leader : "*");
    resp_int(r->out, vote.epoch);
}

static void run_monitor(struct sentinel *s, const struct sentinel_request *r) {
    const char *why;
    const struct sentinel_group *group = sentinel_group_add(s, r->argv + 2, true, &why);
    if (!group) {
        resp_errorf(r->out, "ERR %s", why);
        return;
    }
    sentinel_event_detail(group->primary, LOGLEVEL_WARNING, "+monitor", " quorum %" PRId64, group->quorum);
    sentinel_save_and_reply(s, r);
}

static void run_reset(struct sentinel *s, const struct sentinel_request *r) {
    int64_t count = 0;
    for (size_t i = 0; i < s->group_count; i++) {
        if (glob_match(r->argv[2], bytes_cstr(s->groups[i]->name), GLOB_CASE)) {
            sentinel_group_reset(s->groups[i]);
            sentinel_event_warning(s->groups[i]->primary, "+reset-master");
            count++;
        }
    }
    sentinel_save_if_dirty(s);
    resp_int(r->out, count);
}

static void run_myid(struct sentinel *s, const struct sentinel_request *r) {
    resp_bulk_cstr(r->out, s->id);
}

static void run_info_cache(struct sentinel *s, const struct sentinel_request *r) {
    size_t mark = resp_defer(r->out), count = 0;
    for (size_t i = 0; i < s->group_count; i++) {
        struct bytes name = bytes_cstr(s->groups[i]->name);
        bool is_wanted = false;
        for (int k = 2; k < r->argc && !is_wanted; k++)
            is_wanted = bytes_equal(r->argv[k], name);
        if (is_wanted) {
            resp_bulk(r->out, name);
            sentinel_describe_info_cache(s->groups[i], r->out);
            count += 2;
        }
    }
    resp_defer_array(r->out, mark, count);
}

static void run_simulate_failure(struct sentinel *s, const struct sentinel_request *r) {
    unsigned points = s->crash_points = 0;
    for (int i = 2; i < r->argc; i++) {
        if (bytes_is_word(r->argv[i], "crash-after-election")) {
            points |= CRASH_AFTER_ELECTION;
        } else if (bytes_is_word(r->argv[i], "crash-after-promotion")) {
            points |= CRASH_AFTER_PROMOTION;
        } else if (bytes_is_word(r->argv[i], "help")) {
            resp_array(r->out, 2);
            resp_bulk_cstr(r->out, "crash-after-election");
            resp_bulk_cstr(r->out, "crash-after-promotion");
            return;
        } else {
            resp_errorf(r->out, "ERR Unknown failure simulation specified");
            return;
        }
    }
    s->crash_points = points;
    resp_ok(r->out);
}

static void run_publish(struct sentinel *s, const struct sentinel_request *r) {
    if (!bytes_equal(r->argv[1], BYTES_LIT(SENTINEL_HELLO_CHANNEL))) {
        resp_errorf(r->out, "ERR Only HELLO messages are accepted by Sentinel instances.");
        return;
    }
    sentinel_hello_receive(s, r->argv[2]);
    resp_int(r->out, 1);
}

static void run_role(struct sentinel *s, const struct sentinel_request *r) {
    resp_array(r->out, 2);
    resp_bulk_cstr(r->out, "sentinel");
    resp_array(r->out, s->group_count);
    for (size_t i = 0; i < s->group_count; i++)
        resp_bulk_cstr(r->out, s->groups[i]->name);
}

static const struct {
    void (*run)(struct sentinel *s, const struct sentinel_request *r);
    void (*run_on_group)(struct sentinel_group *group, const struct sentinel_request *r);
} handlers[COMMAND_COUNT] = {
    [COMMAND_PUBLISH] = {.run = run_publish},
    [COMMAND_ROLE] = {.run = run_role},
    [COMMAND_SENTINEL_CKQUORUM] = {.run_on_group = run_ckquorum},
    [COMMAND_SENTINEL_CONFIG] = {.run = sentinel_command_config},
    [COMMAND_SENTINEL_DEBUG] = {.run = sentinel_command_debug},
    [COMMAND_SENTINEL_FAILOVER] = {.run_on_group = run_failover},
    [COMMAND_SENTINEL_FLUSHCONFIG] = {.run = sentinel_save_and_reply},
    [COMMAND_SENTINEL_GET_MASTER_ADDR_BY_NAME] = {.run = run_get_address},
    [COMMAND_SENTINEL_INFO_CACHE] = {.run = run_info_cache},
    [COMMAND_SENTINEL_IS_MASTER_DOWN_BY_ADDR] = {.run = run_is_down},
    [COMMAND_SENTINEL_MASTER] = {.run_on_group = run_master},
    [COMMAND_SENTINEL_MASTERS] = {.run = run_masters},
    [COMMAND_SENTINEL_MONITOR] = {.run = run_monitor},
    [COMMAND_SENTINEL_MYID] = {.run = run_myid},
    [COMMAND_SENTINEL_PENDING_SCRIPTS] = {.run = sentinel_describe_scripts},
    [COMMAND_SENTINEL_REMOVE] = {.run_on_group = run_remove},
    [COMMAND_SENTINEL_REPLICAS] = {.run_on_group = sentinel_describe_nodes},
    [COMMAND_SENTINEL_RESET] = {.run = run_reset},
    [COMMAND_SENTINEL_SENTINELS] = {.run_on_group = sentinel_describe_nodes},
    [COMMAND_SENTINEL_SET] = {.run_on_group = sentinel_command_set},
    [COMMAND_SENTINEL_SIMULATE_FAILURE] = {.run = run_simulate_failure},
    [COMMAND_SENTINEL_SLAVES] = {.run_on_group = sentinel_describe_nodes},
};

void sentinel_commands_dispatch(struct sentinel *s, const struct sentinel_request *r) {
    if (handlers[r->id].run) {
        handlers[r->id].run(s, r);
        return;
    }
    must(handlers[r->id].run_on_group);
    struct sentinel_group *group = sentinel_group_find(s, r->argv[2]);
    if (group)
        handlers[r->id].run_on_group(group, r);
    else
        resp_errorf(r->out, "ERR No such master with that name");
}
