/* state_file.c: reads and writes the lines of sentinel.conf, so a file can move between Basalt, Redis and Valkey.
 *
 * Reading takes three passes, because rewritten files have their lines in any order: global options (they decide how
 * addresses are read), then `monitor` lines, then the lines that refer to a group. */
#include "cluster/sentinel/state_file.h"

#include "cluster/sentinel/address.h"
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/parse.h"
#include "cluster/sentinel/settings.h"
#include "core/base/min_max.h"

enum { SAVE_RETRY_MS = 1000, LINE_WORDS_MAX = 5 };
enum pass { PASS_GLOBAL, PASS_MONITOR, PASS_GROUP, PASS_COUNT };

/* ---- reading: each function returns why the line is refused, or NULL ---- */

struct line {
    struct sentinel *sentinel;
    struct sentinel_group *group; /* in PASS_GROUP */
    const struct bytes *args;     /* after the directive and, in PASS_GROUP, the group's name */
};

static const char *read_id(const struct line *line) {
    bool is_valid =
        line->args[0].len == SENTINEL_ID_CHARS && sentinel_parse_id(line->args[0], line->sentinel->id);
    return is_valid ? NULL : "The id must have 40 characters; remove the line to get a new one";
}

static const char *read_monitor(const struct line *line) {
    const char *why;
    sentinel_group_add(line->sentinel, line->args, false, &why);
    return why;
}

static bool parse_address(const struct line *line, struct sentinel_address *address_out) {
    if (!sentinel_address_parse(line->sentinel, line->args[0], line->args[1], address_out))
        return false;
    sentinel_address_resolve(line->sentinel, address_out, true);
    return true;
}

static const char *read_replica(const struct line *line) {
    struct sentinel_address address;
    if (!parse_address(line, &address))
        return "Invalid host or port";
    if (sentinel_group_find_data_node(line->group, &address))
        return NULL;
    return sentinel_group_add_replica(line->group, &address) ? NULL : "Too many replicas";
}

static const char *read_peer(const struct line *line) {
    struct sentinel_address address;
    char id[SENTINEL_ID_CHARS + 1];
    if (!parse_address(line, &address) || !sentinel_parse_id(line->args[2], id))
        return "Invalid host, port or id";
    if (strcmp(id, line->sentinel->id) == 0 || sentinel_group_find_peer(line->group, id) ||
        sentinel_nodes_find(&line->group->peers, &address))
        return NULL;
    return sentinel_group_add_peer(line->group, &address, id) ? NULL : "Too many sentinels";
}

static const char *read_rename(const struct line *line) {
    if (!sentinel_is_storable(line->args[0]) || !sentinel_is_storable(line->args[1]))
        return "Invalid command name";
    return sentinel_rename_put(line->group, line->args[0], line->args[1]) ? NULL
                                                                          : "Too many renamed commands";
}

static const char *read_setting(const struct line *line, const struct sentinel_setting *row) {
    if (!sentinel_setting_is_valid(line->sentinel, row, line->args[0]))
        return row->kind == SETTING_SCRIPT ? "The script does not exist or is not executable"
                                           : "Invalid value";
    if (line->group)
        line->group->settings_in_file |= 1u << (row - sentinel_settings(SETTINGS_GROUP));
    else
        line->sentinel->settings_in_file |= 1u << (row - sentinel_settings(SETTINGS_GLOBAL));
    sentinel_setting_put(row, line->group ? (void *)line->group : (void *)line->sentinel, line->args[0]);
    return NULL;
}

static const struct directive {
    const char *name;
    size_t word_count;
    enum pass pass;
    const char *(*read)(const struct line *line);
} directives[] = {
    {"myid", 2, PASS_GLOBAL, read_id},
    {"monitor", 5, PASS_MONITOR, read_monitor},
    {"known-replica", 4, PASS_GROUP, read_replica},
    {"known-slave", 4, PASS_GROUP, read_replica},
    {"known-sentinel", 5, PASS_GROUP, read_peer},
    {"rename-command", 4, PASS_GROUP, read_rename},
};

static const char *read_line(struct sentinel *s, const struct config_list *list, enum pass pass) {
    struct bytes words[LINE_WORDS_MAX] = {0};
    const struct directive *directive = NULL;
    const struct sentinel_setting *setting = NULL;
    for (size_t i = 0; i < list->count && i < LINE_WORDS_MAX; i++)
        words[i] = bytes_cstr(list->items[i]);
    if (bytes_is_word(words[0], "primary-reboot-down-after-period")) /* Valkey's spelling */
        words[0] = BYTES_LIT("master-reboot-down-after-period");
    for (size_t i = 0; i < COUNT_OF(directives); i++)
        if (list->count == directives[i].word_count && bytes_is_word(words[0], directives[i].name))
            directive = &directives[i];
    if (list->count == 2 || list->count == 3)
        setting = sentinel_setting_find(list->count == 2 ? SETTINGS_GLOBAL : SETTINGS_GROUP, words[0],
                                        SETTING_COMMAND_ONLY);
    if (!directive && !setting)
        return pass == PASS_GLOBAL ? "Unknown sentinel directive or wrong number of arguments" : NULL;
    if (pass != (directive ? directive->pass : list->count == 2 ? PASS_GLOBAL : PASS_GROUP))
        return NULL;
    struct line line = {s, NULL, words + 1};
    if (pass == PASS_GROUP) {
        line = (struct line){s, sentinel_group_find(s, words[1]), words + 2};
        if (!line.group)
            return "No 'sentinel monitor' line has this master name";
    }
    return directive ? directive->read(&line) : read_setting(&line, setting);
}

bool sentinel_import(struct sentinel *s, const struct config_lines *lines, struct buf *error_out) {
    bool is_valid = true;
    for (enum pass pass = PASS_GLOBAL; pass < PASS_COUNT; pass++) {
        for (size_t i = 0; i < lines->count; i++) {
            const struct config_list *list = &lines->items[i];
            const char *why = read_line(s, list, pass);
            if (!why)
                continue;
            /* Values are left out: they may be passwords. */
            buf_printf(error_out, "%sBad line 'sentinel %s %s...': %s", is_valid ? "" : "\n",
                       list->count ? list->items[0] : "", pass == PASS_GLOBAL ? "" : list->items[1], why);
            is_valid = false;
        }
    }
    for (size_t i = 0; i < s->group_count; i++) { /* I1 of state.h */
        s->current_epoch = MAX_OF(s->current_epoch, s->groups[i]->config_epoch);
        s->current_epoch = MAX_OF(s->current_epoch, s->groups[i]->vote.epoch);
    }
    return is_valid;
}

/* ---- writing ---- */

/* group is NULL for a global line. */
static void put_value(struct config_lines *out, const char *name, const struct sentinel_group *group,
                      struct bytes value) {
    struct bytes words[] = {bytes_cstr(name), group ? bytes_cstr(group->name) : value, value};
    config_lines_add(out, words, group ? 3 : 2);
}

static void put_settings(struct config_lines *out, const struct sentinel *s,
                         const struct sentinel_group *group) {
    const void *owner = group ? (const void *)group : (const void *)s;
    char scratch[NUM_INT_TEXT_MAX];
    const struct sentinel_setting *row = sentinel_settings(group ? SETTINGS_GROUP : SETTINGS_GLOBAL);
    for (unsigned in_file = group ? group->settings_in_file : s->settings_in_file; row->name;
         row++, in_file >>= 1) {
        struct bytes value = sentinel_setting_get(row, owner, scratch);
        bool is_needed = !(row->flags & SETTING_COMMAND_ONLY) && !sentinel_setting_is_default(row, owner);
        if (is_needed || (row->flags & SETTING_STATE) || ((in_file & 1) && value.len))
            put_value(out, row->name, group, value);
    }
}

static void put_node_line(struct config_lines *out, const char *name, const struct sentinel_node *node,
                          struct bytes last) {
    const struct sentinel_address *address = &node->address;
    bool keeps_hostname = node->group->sentinel->resolve_hostnames || !address->ip[0];
    struct bytes words[] = {bytes_cstr(name), bytes_cstr(node->group->name),
                            bytes_cstr(keeps_hostname ? address->host : address->ip), NUM_TEXT(address->port),
                            last};
    config_lines_add(out, words, COUNT_OF(words) - (last.len == 0));
}

static void put_group(struct config_lines *out, const struct sentinel_group *group) {
    const struct sentinel_node *primary = sentinel_group_current_primary(group), *node;
    put_node_line(out, "monitor", primary, NUM_TEXT(group->quorum));
    put_settings(out, group->sentinel, group);
    for (size_t i = 0; i < group->rename_count; i++) {
        struct bytes words[] = {BYTES_LIT("rename-command"), bytes_cstr(group->name),
                                bytes_cstr(group->renames[i].from), bytes_cstr(group->renames[i].to)};
        config_lines_add(out, words, COUNT_OF(words));
    }
    for (size_t i = 0; (node = sentinel_group_node(group, i)); i++) {
        if (node->role == SENTINEL_PEER)
            put_node_line(out, "known-sentinel", node, bytes_cstr(node->id));
        else if (node != primary && !node->is_unconfirmed)
            put_node_line(out, "known-replica", node, BYTES_NONE);
    }
}

void sentinel_export(const struct sentinel *s, struct config_lines *lines_out) {
    put_value(lines_out, "myid", NULL, bytes_cstr(s->id));
    put_settings(lines_out, s, NULL);
    for (size_t i = 0; i < s->group_count; i++)
        put_group(lines_out, s->groups[i]);
}

bool sentinel_save(struct sentinel *s) {
    s->is_dirty = !s->env->save(s->ctx);
    s->save_failed_at = s->is_dirty ? s->now : 0;
    return !s->is_dirty;
}

void sentinel_save_if_dirty(struct sentinel *s) {
    if (s->is_dirty && s->now - s->save_failed_at >= SAVE_RETRY_MS)
        sentinel_save(s);
}

void sentinel_save_and_reply(struct sentinel *s, const struct sentinel_request *r) {
    if (sentinel_save(s))
        resp_ok(r->out);
    else
        resp_errorf(r->out,
                    "ERR Failed to save config file: changes are in effect but not durable; see the log");
}
