/* acl_check.c: the positions of keys come from the table of commands, and are looked up once for all selectors, if
 * any of them asks.
 *
 * Arguments that do not fit the command's key specification have no keys: the handler will answer what is wrong with
 * them. A pattern of channels that somebody subscribes to is not matched but compared: `news.*` may be subscribed to
 * by who has the permission `news.*`, not by who has `*.*`. */
#include "core/acl/acl_check.h"

#include "core/ds/glob.h"

/* A command with its arguments, seen by one selector after another. */
struct seen {
    const struct command *command;
    int argc;
    const struct bytes *argv;
    struct command_keys keys;
    bool has_keys; /* keys are filled in */
    int at;        /* position of the last key or channel that was denied */
};

/* Which arguments are channels. Unsubscribing is free. */
static const struct {
    const char *command;
    bool is_one; /* only the first */
    bool is_pattern;
} channel_commands[] = {
    {"publish", true, false},     {"spublish", true, false},   {"subscribe", false, false},
    {"ssubscribe", false, false}, {"psubscribe", false, true},
};

/* ---- commands ---- */

static bool allows_command(const struct acl_selector *selector, const struct seen *seen) {
    const struct command *c = acl_command_of(seen->command);
    if (acl_commands_has(&selector->commands, c->id) || (c->flags & CMD_NO_AUTH))
        return true;
    for (size_t i = 0; i < selector->first_args.count && seen->argc > 1; i++) {
        const struct acl_pattern *arg = &selector->first_args.items[i];
        if (arg->tag == c->id && bytes_equal_nocase(acl_pattern_text(arg), seen->argv[1]))
            return true;
    }
    return false;
}

/* ---- keys ---- */

static unsigned rights_for(uint16_t key_flags) {
    unsigned rights = key_flags & KEY_ACCESS ? ACL_READ : 0;
    return key_flags & (KEY_INSERT | KEY_UPDATE | KEY_DELETE) ? rights | ACL_WRITE : rights;
}

static bool allows_key(const struct acl_selector *selector, struct bytes key, unsigned rights) {
    for (size_t i = 0; i < selector->keys.count; i++) {
        const struct acl_pattern *p = &selector->keys.items[i];
        if ((p->tag & rights) == rights && glob_match(acl_pattern_text(p), key, GLOB_CASE))
            return true;
    }
    return false;
}

static bool allows_keys(const struct acl_selector *selector, struct seen *seen) {
    if (selector->has_all_keys || seen->command->keyspec_count == 0)
        return true;
    if (!seen->has_keys) {
        seen->has_keys = true;
        if (!command_keys_find(seen->command, seen->argc, seen->argv, &seen->keys))
            return true;
    }
    for (int i = 0; i < seen->keys.count; i++) {
        int at = seen->keys.index[i];
        if ((seen->keys.flags[i] & KEY_NOT_KEY) || /* a shard channel */
            allows_key(selector, seen->argv[at], rights_for(seen->keys.flags[i])))
            continue;
        seen->at = at;
        return false;
    }
    return true;
}

/* ---- channels ---- */

static bool allows_channel(const struct acl_selector *selector, struct bytes channel, bool is_pattern) {
    if (selector->has_all_channels)
        return true;
    for (size_t i = 0; i < selector->channels.count; i++) {
        struct bytes allowed = acl_pattern_text(&selector->channels.items[i]);
        if (is_pattern ? bytes_equal(allowed, channel) : glob_match(allowed, channel, GLOB_CASE))
            return true;
    }
    return false;
}

static bool allows_channels(const struct acl_selector *selector, struct seen *seen) {
    if (selector->has_all_channels || seen->command->group != GROUP_PUBSUB)
        return true;
    size_t k = 0;
    while (k < COUNT_OF(channel_commands) &&
           strcmp(channel_commands[k].command, seen->command->fullname) != 0)
        k++;
    if (k == COUNT_OF(channel_commands))
        return true;
    int end = channel_commands[k].is_one ? 2 : seen->argc;
    for (int i = 1; i < end; i++) {
        if (allows_channel(selector, seen->argv[i], channel_commands[k].is_pattern))
            continue;
        seen->at = i;
        return false;
    }
    return true;
}

/* ---- all together ---- */

static enum acl_verdict judge(const struct acl_selector *selector, struct seen *seen) {
    if (!allows_command(selector, seen))
        return ACL_DENIED_COMMAND;
    if (!allows_keys(selector, seen))
        return ACL_DENIED_KEY;
    return allows_channels(selector, seen) ? ACL_ALLOWED : ACL_DENIED_CHANNEL;
}

static void seen_init(struct seen *seen, const struct command *command, int argc, const struct bytes *argv) {
    seen->command = command;
    seen->argc = argc;
    seen->argv = argv;
    seen->has_keys = false;
    seen->at = 0;
    command_keys_init(&seen->keys);
}

enum acl_verdict acl_check(const struct acl_user *user, const struct command *command, int argc,
                           const struct bytes *argv, int *at_out) {
    struct seen seen;
    enum acl_verdict worst = ACL_DENIED_COMMAND;
    *at_out = 0;
    if (user->is_unlimited)
        return ACL_ALLOWED;
    seen_init(&seen, command, argc, argv);
    for (size_t i = 0; i < user->selector_count; i++) {
        enum acl_verdict verdict = judge(&user->selectors[i], &seen);
        if (verdict == ACL_ALLOWED) {
            worst = ACL_ALLOWED;
            *at_out = 0;
            break;
        }
        if (verdict > worst || (verdict == worst && seen.at > *at_out)) {
            worst = verdict;
            *at_out = seen.at;
        }
    }
    command_keys_deinit(&seen.keys);
    return worst;
}

static bool reads_all(const struct acl_selector *selector) {
    if (selector->has_all_keys)
        return true;
    for (size_t i = 0; i < selector->keys.count; i++) {
        const struct acl_pattern *p = &selector->keys.items[i];
        if ((p->tag & ACL_READ) && bytes_equal(acl_pattern_text(p), BYTES_LIT("*")))
            return true;
    }
    return false;
}

bool acl_may_read_all(const struct acl_user *user, const struct command *command, int argc,
                      const struct bytes *argv) {
    struct seen seen;
    bool may = user->is_unlimited;
    seen_init(&seen, command, argc, argv);
    for (size_t i = 0; i < user->selector_count && !may; i++)
        may = reads_all(&user->selectors[i]) && judge(&user->selectors[i], &seen) == ACL_ALLOWED;
    command_keys_deinit(&seen.keys);
    return may;
}

bool acl_may_subscribe(const struct acl_user *user, struct bytes channel, bool is_pattern) {
    for (size_t i = 0; i < user->selector_count; i++)
        if (allows_channel(&user->selectors[i], channel, is_pattern))
            return true;
    return false;
}
