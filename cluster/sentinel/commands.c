/* commands.c: the handlers of a sentinel's commands, and their table. The server has already checked arity and
 * permissions against core/command/table/sentinel.def. */
#include "cluster/sentinel/commands.h"

#include "cluster/sentinel/address.h"
#include "cluster/sentinel/describe.h"
#include "cluster/sentinel/election.h"
#include "cluster/sentinel/event.h"
#include "cluster/sentinel/failover.h"
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/hello.h"
#include "cluster/sentinel/parse.h"
#include "cluster/sentinel/replicas.h"
#include "cluster/sentinel/settings.h"
#include "cluster/sentinel/state_file.h"
#include "core/base/min_max.h"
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
    else if (!sentinel_replicas_select(group, false).candidate)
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

/* ---- commands about the whole sentinel ---- */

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

/* ---- options ----
 *
 * SET, CONFIG and DEBUG check all arguments before they apply any, so a refused command changes nothing. */

/* Expands to the two arguments of "%.*s", for at most SENTINEL_TEXT_MAX bytes. */
#define TEXT(bytes) (int)MIN_OF((bytes).len, SENTINEL_TEXT_MAX), (bytes).ptr

/* Checks the option at argv[at] of SET or DEBUG, and its value. False: an error was written. */
static bool check_option(const struct sentinel *s, const struct sentinel_request *r,
                         enum sentinel_scope scope, int at) {
    const char *command = scope == SETTINGS_GROUP ? "SET" : "DEBUG";
    const struct sentinel_setting *row = sentinel_setting_find(scope, r->argv[at], SETTING_FILE_ONLY);
    if (!row || at + 1 == r->argc)
        resp_errorf(r->out, "ERR Unknown option or number of arguments for SENTINEL %s '%.*s'", command,
                    TEXT(r->argv[at]));
    else if (row->kind == SETTING_SCRIPT && s->deny_scripts_reconfig)
        resp_errorf(r->out, "ERR Reconfiguration of scripts path is denied: set the path, or 'sentinel "
                            "deny-scripts-reconfig no', in the configuration file");
    else if (sentinel_setting_is_valid(s, row, r->argv[at + 1]))
        return true;
    else if (row->kind == SETTING_SCRIPT)
        resp_errorf(r->out, "ERR %s script seems non existing or non executable",
                    row->offset == offsetof(struct sentinel_group, reconfig_script) ? "Client reconfiguration"
                                                                                    : "Notification");
    else
        resp_errorf(r->out, "ERR Invalid argument '%.*s' for SENTINEL %s '%.*s'", TEXT(r->argv[at + 1]),
                    command, TEXT(r->argv[at]));
    return false;
}

/* Replies with the options that match one of the patterns. */
static void reply_options(const struct sentinel *s, enum sentinel_scope scope, const struct bytes *patterns,
                          int count, struct resp_out *out) {
    size_t mark = resp_defer(out), pairs = 0;
    char scratch[NUM_INT_TEXT_MAX];
    for (const struct sentinel_setting *row = sentinel_settings(scope); row->name; row++) {
        bool is_wanted = false;
        for (int i = 0; i < count && !is_wanted; i++)
            is_wanted = glob_match(patterns[i], bytes_cstr(row->name), GLOB_NOCASE);
        if (!is_wanted || (row->flags & SETTING_FILE_ONLY))
            continue;
        resp_pair(out, row->name, sentinel_setting_get(row, s, scratch));
        pairs++;
    }
    resp_defer_map(out, mark, pairs);
}

/* ---- SET name option value [option value ...] ---- */

static bool is_rename(const struct sentinel_request *r, int at) {
    return at + 2 < r->argc && bytes_is_word(r->argv[at], "rename-command");
}

static bool check_rename(const struct sentinel_request *r, int at, size_t *rename_count) {
    for (int i = at + 1; i <= at + 2; i++) {
        if (!sentinel_is_storable(r->argv[i])) {
            resp_errorf(r->out, "ERR Invalid argument '%.*s' for SENTINEL SET 'rename-command'",
                        TEXT(r->argv[i]));
            return false;
        }
    }
    *rename_count += !bytes_equal_nocase(r->argv[at + 1], r->argv[at + 2]);
    if (*rename_count > SENTINEL_RENAMES_MAX)
        resp_errorf(r->out, "ERR Too many renamed commands: rename one to itself to remove it");
    return *rename_count <= SENTINEL_RENAMES_MAX;
}

static void set_option(struct sentinel_group *group, struct bytes name, struct bytes value) {
    const struct sentinel_setting *row = sentinel_setting_find(SETTINGS_GROUP, name, 0);
    struct bytes shown = row->flags & SETTING_SECRET ? BYTES_LIT("******") : value;
    sentinel_setting_put(row, group, value);
    for (size_t i = 0; (row->flags & SETTING_RECONNECTS) && i <= group->replicas.count; i++)
        sentinel_node_reconnect(sentinel_group_node(group, i));
    sentinel_event_detail(group->primary, LOGLEVEL_WARNING, "+set", " %s %.*s", row->name, TEXT(shown));
}

static void run_set(struct sentinel_group *group, const struct sentinel_request *r) {
    size_t rename_count = group->rename_count;
    for (int i = 3; i < r->argc; i += is_rename(r, i) ? 3 : 2)
        if (is_rename(r, i) ? !check_rename(r, i, &rename_count)
                            : !check_option(group->sentinel, r, SETTINGS_GROUP, i))
            return;
    for (int i = 3; i < r->argc; i += is_rename(r, i) ? 3 : 2) {
        if (is_rename(r, i)) {
            must(sentinel_rename_put(group, r->argv[i + 1], r->argv[i + 2]));
            sentinel_event_detail(group->primary, LOGLEVEL_WARNING, "+set", " rename-command %.*s %.*s",
                                  TEXT(r->argv[i + 1]), TEXT(r->argv[i + 2]));
        } else {
            set_option(group, r->argv[i], r->argv[i + 1]);
        }
    }
    sentinel_save_and_reply(group->sentinel, r);
}

/* ---- CONFIG GET pattern [pattern ...], CONFIG SET option value [option value ...] ---- */

static bool check_global(const struct sentinel *s, const struct sentinel_request *r, int at) {
    struct bytes name = r->argv[at];
    const struct sentinel_setting *row = sentinel_setting_find(SETTINGS_GLOBAL, name, SETTING_FILE_ONLY);
    bool is_duplicate = false;
    for (int i = 3; i < at; i += 2)
        is_duplicate |= bytes_equal_nocase(r->argv[i], name);
    if (!row)
        resp_errorf(r->out, "ERR Invalid argument '%.*s' to SENTINEL CONFIG SET", TEXT(name));
    else if (is_duplicate)
        resp_errorf(r->out, "ERR Duplicate argument '%.*s' to SENTINEL CONFIG SET", TEXT(name));
    else if (at + 1 == r->argc)
        resp_errorf(r->out, "ERR Missing argument '%.*s' value", TEXT(name));
    else if (!sentinel_setting_is_valid(s, row, r->argv[at + 1]))
        resp_errorf(r->out, "ERR Invalid value '%.*s' to SENTINEL CONFIG SET '%.*s'", TEXT(r->argv[at + 1]),
                    TEXT(name));
    else
        return true;
    return false;
}

static void reconnect_peers(struct sentinel *s) {
    for (size_t i = 0; i < s->group_count; i++)
        for (size_t k = 0; k < s->groups[i]->peers.count; k++)
            sentinel_node_reconnect(s->groups[i]->peers.items[k]);
}

static void set_globals(struct sentinel *s, const struct sentinel_request *r) {
    for (int i = 3; i < r->argc; i += 2)
        if (!check_global(s, r, i))
            return;
    for (int i = 3; i < r->argc; i += 2) {
        const struct sentinel_setting *row = sentinel_setting_find(SETTINGS_GLOBAL, r->argv[i], 0);
        sentinel_setting_put(row, s, r->argv[i + 1]);
        if (row->flags & SETTING_RECONNECTS)
            reconnect_peers(s);
    }
    s->env->set_loglevel(s->ctx, (enum loglevel)s->loglevel);
    sentinel_save_and_reply(s, r);
}

static void run_config(struct sentinel *s, const struct sentinel_request *r) {
    if (bytes_is_word(r->argv[2], "get"))
        reply_options(s, SETTINGS_GLOBAL, r->argv + 3, r->argc - 3, r->out);
    else if (bytes_is_word(r->argv[2], "set") && r->argc >= 5)
        set_globals(s, r);
    else
        resp_errorf(r->out, "ERR Only SENTINEL CONFIG GET <param> [<param> <param> ...] / SET <param> "
                            "<value> [<param> <value> ...] are supported.");
}

/* ---- DEBUG [option milliseconds ...] ---- */

static void run_debug(struct sentinel *s, const struct sentinel_request *r) {
    if (r->argc == 2) {
        reply_options(s, SETTINGS_TIMING, &BYTES_LIT("*"), 1, r->out);
        return;
    }
    for (int i = 2; i < r->argc; i += 2)
        if (!check_option(s, r, SETTINGS_TIMING, i))
            return;
    for (int i = 2; i < r->argc; i += 2)
        sentinel_setting_put(sentinel_setting_find(SETTINGS_TIMING, r->argv[i], 0), s, r->argv[i + 1]);
    resp_ok(r->out);
}

#undef TEXT

/* ---- the table ---- */

static const struct {
    void (*run)(struct sentinel *s, const struct sentinel_request *r);
    void (*run_on_group)(struct sentinel_group *group, const struct sentinel_request *r);
} handlers[COMMAND_COUNT] = {
    [COMMAND_PUBLISH] = {.run = run_publish},
    [COMMAND_ROLE] = {.run = run_role},
    [COMMAND_SENTINEL_CKQUORUM] = {.run_on_group = run_ckquorum},
    [COMMAND_SENTINEL_CONFIG] = {.run = run_config},
    [COMMAND_SENTINEL_DEBUG] = {.run = run_debug},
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
    [COMMAND_SENTINEL_SET] = {.run_on_group = run_set},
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
