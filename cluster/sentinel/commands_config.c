/* commands_config.c: SENTINEL SET, CONFIG and DEBUG. All arguments are checked before any is applied, so a refused
 * command changes nothing. */
#include "cluster/sentinel/commands_config.h"

#include "cluster/sentinel/event.h"
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/settings.h"
#include "cluster/sentinel/state_file.h"
#include "core/base/min_max.h"
#include "core/ds/glob.h"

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

void sentinel_command_set(struct sentinel_group *group, const struct sentinel_request *r) {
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

void sentinel_command_config(struct sentinel *s, const struct sentinel_request *r) {
    if (bytes_is_word(r->argv[2], "get"))
        reply_options(s, SETTINGS_GLOBAL, r->argv + 3, r->argc - 3, r->out);
    else if (bytes_is_word(r->argv[2], "set") && r->argc >= 5)
        set_globals(s, r);
    else
        resp_errorf(r->out, "ERR Only SENTINEL CONFIG GET <param> [<param> <param> ...] / SET <param> "
                            "<value> [<param> <value> ...] are supported.");
}

/* ---- DEBUG [option milliseconds ...] ---- */

void sentinel_command_debug(struct sentinel *s, const struct sentinel_request *r) {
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
