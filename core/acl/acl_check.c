/* acl_check.c: decides whether a user may run a command.
 *
 * A user has one or more selectors, each with its own commands, databases, keys and channels. One selector must allow
 * the whole call; the permissions of several selectors never add up. The selectors of its roles count as further
 * selectors of the user. For example:
 *
 *     ACL SETUSER app on +get +copy ~cache:* (+set +copy ~log:*)
 *
 *     GET cache:1          allowed by the root selector
 *     SET log:1 x          allowed by the second selector
 *     SET cache:1 x        denied: one selector lacks the command, and the other the key
 *     COPY cache:1 log:1   denied: each selector lacks one of the keys
 *
 * Key positions are extracted on demand, once for all selectors. Arguments that do not match the key specification are
 * treated as having no keys; the handler rejects them later. PSUBSCRIBE patterns are compared literally: `&news.*`
 * allows the pattern `news.*`, but `&*.*` does not.
 *
 *   I1  A user or role has at least one selector, the root selector.
 *   I2  An allowed call reports no position. A denied call reports the highest verdict of any selector. */
#include "core/acl/acl_check.h"

#include "core/base/num.h"
#include "core/base/pack.h"
#include "core/command/command_id.h"
#include "core/ds/glob.h"

/* The call being checked. */
struct call {
    const struct command *command;
    int argc;
    const struct bytes *argv;
    int db;
    int db_count;
    struct command_keys keys;
    bool has_keys; /* `keys` has been extracted */
    int at;        /* argv index of the last denied database, key or channel */
};

/* Commands whose arguments are channels. Unsubscribing needs no channel permission. */
static const struct {
    const char *command;
    bool is_first_only; /* only argv[1] is a channel */
    bool is_pattern;
} channel_commands[] = {
    {"publish", true, false},     {"spublish", true, false},   {"subscribe", false, false},
    {"ssubscribe", false, false}, {"psubscribe", false, true},
};

/* ---- selectors ---- */

/* Visits the selectors of a user's roles, and then its own. The order decides no result, but a user with roles usually
 * has only an empty selector of its own. */
struct selector_iter {
    const struct acl_selector *at; /* NULL at the end */
    const struct acl_user *holder; /* the user or role that has `at` */
    const struct acl_user *user;
    size_t role_index; /* of `holder` */
};

static struct selector_iter selectors_of(const struct acl_user *user) {
    const struct acl_user *holder = user->roles.count != 0 ? user->roles.items[0] : user;
    return (struct selector_iter){.at = holder->selectors, .holder = holder, .user = user};
}

static void selectors_next(struct selector_iter *it) {
    if (++it->at != it->holder->selectors + it->holder->selector_count)
        return;
    bool is_last = it->holder == it->user;
    it->holder = ++it->role_index < it->user->roles.count ? it->user->roles.items[it->role_index] : it->user;
    it->at = is_last ? NULL : it->holder->selectors; /* I1 */
}

/* ---- commands ---- */

const struct command *acl_find_underlying(const struct command *command) {
    switch (command->id) {
    case COMMAND_BLESS_SCAN:
    case COMMAND_MEMORY_PREFIXES: return command_get(COMMAND_SCAN);
    case COMMAND_RM: return command_get(COMMAND_DEL);
    case COMMAND_CLUSTER_SKIPKEY: return command_get(COMMAND_RESTORE_ASKING);
    case COMMAND_FT_CONFIG_GET:
    case COMMAND_FT_CONFIG_HELP: return command_get(COMMAND_CONFIG_GET);
    case COMMAND_FT_CONFIG_SET: return command_get(COMMAND_CONFIG_SET);
    default: return NULL;
    }
}

static bool allows_command(const struct acl_selector *selector, const struct call *call) {
    const struct command *c = command_visible(call->command);
    const struct command *underlying = acl_find_underlying(call->command);
    if (underlying != NULL && c != call->command) /* no rule can name an internal row */
        return acl_commands_has(&selector->commands, underlying->id);
    if (underlying != NULL && !acl_commands_has(&selector->commands, underlying->id))
        return false;
    if (acl_commands_has(&selector->commands, c->id) || (c->flags & CMD_NO_AUTH))
        return true;
    for (size_t i = 0; i < selector->first_args.count && call->argc > 1; i++) {
        const struct acl_pattern *arg = &selector->first_args.items[i];
        if (arg->tag == c->id && bytes_equal_nocase(acl_pattern_text(arg), call->argv[1]))
            return true;
    }
    return false;
}

/* ---- databases ---- */

/* An argument that names no existing database is left to the handler, which rejects it. */
static bool allows_database_at(const struct acl_selector *selector, struct call *call, int at) {
    int64_t db;
    if (!num_parse_int(call->argv[at], &db) || db < 0 || db >= call->db_count ||
        acl_selector_has_database(selector, (int)db))
        return true;
    call->at = at;
    return false;
}

static bool allows_every_database(const struct acl_selector *selector, int db_count) {
    return selector->database_count >= (size_t)db_count && selector->databases[db_count - 1] == db_count - 1;
}

static bool uses_selected_database(const struct command *command) {
    uint32_t data = 1U << CATEGORY_KEYSPACE | 1U << CATEGORY_READ | 1U << CATEGORY_WRITE;
    return command->keyspec_count ? command->group != GROUP_PUBSUB
                                  : (command_category_implied_bits(command) & data) != 0;
}

static bool allows_databases(const struct acl_selector *selector, struct call *call) {
    if (selector->has_all_databases)
        return true;
    switch (call->command->id) {
    case COMMAND_SELECT: return allows_database_at(selector, call, 1);
    case COMMAND_SWAPDB:
        return allows_database_at(selector, call, 1) && allows_database_at(selector, call, 2);
    case COMMAND_FLUSHALL: return allows_every_database(selector, call->db_count);
    case COMMAND_MOVE:
        if (!allows_database_at(selector, call, 2))
            return false;
        break;
    case COMMAND_COPY:
        for (int i = 3; i + 1 < call->argc; i++)
            if (bytes_is_word(call->argv[i], "db") && !allows_database_at(selector, call, i + 1))
                return false;
        break;
    case COMMAND_MEMORY_PREFIXES:
        for (int i = 2; i < call->argc && !bytes_is_word(call->argv[i], "prefix"); i++)
            if (bytes_is_word(call->argv[i], "alldbs"))
                return allows_every_database(selector, call->db_count);
        break;
    default: break;
    }
    return acl_selector_has_database(selector, call->db) || !uses_selected_database(call->command);
}

/* ---- keys ---- */

static unsigned required_permissions(uint16_t key_flags) {
    unsigned permissions = key_flags & KEY_ACCESS ? ACL_READ : 0;
    return key_flags & (KEY_INSERT | KEY_UPDATE | KEY_DELETE) ? permissions | ACL_WRITE : permissions;
}

static bool has_option(const struct call *call, int from, int end, const char *word) {
    for (int i = from; i < end; i++)
        if (bytes_is_word(call->argv[i], word))
            return true;
    return false;
}

/* True for a write whose reply contains stored values, and which therefore also needs read permission. The key
 * specifications of these commands lack KEY_ACCESS, because COMMAND must print them as Redis does. */
static bool returns_values(const struct call *call) {
    enum { CLAIM_IDS_AT = 5 };
    switch (call->command->id) {
    case COMMAND_XCLAIM:
    case COMMAND_XAUTOCLAIM: return !has_option(call, CLAIM_IDS_AT, call->argc, "justid");
    case COMMAND_ZADD: {
        int scores_at = 2;
        while (scores_at < call->argc && !num_parse_double(call->argv[scores_at], &(double){0}))
            scores_at++;
        return has_option(call, 2, scores_at, "incr");
    }
    default: return false;
    }
}

static bool allows_key(const struct acl_selector *selector, struct bytes key, unsigned permissions) {
    for (size_t i = 0; i < selector->keys.count; i++) {
        const struct acl_pattern *p = &selector->keys.items[i];
        if ((p->tag & permissions) == permissions && glob_match(acl_pattern_text(p), key, GLOB_CASE))
            return true;
    }
    return false;
}

static bool allows_keys(const struct acl_selector *selector, struct call *call) {
    if (selector->has_all_keys || call->command->keyspec_count == 0)
        return true;
    if (!call->has_keys) {
        call->has_keys = true;
        if (!command_keys_find(call->command, call->argc, call->argv, &call->keys))
            return true;
    }
    unsigned also = returns_values(call) ? ACL_READ : 0;
    for (int i = 0; i < call->keys.count; i++) {
        int at = call->keys.index[i];
        if ((call->keys.flags[i] & KEY_NOT_KEY) || /* a shard channel */
            allows_key(selector, call->argv[at], required_permissions(call->keys.flags[i]) | also))
            continue;
        call->at = at;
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

static bool allows_channels(const struct acl_selector *selector, struct call *call) {
    if (selector->has_all_channels || call->command->group != GROUP_PUBSUB)
        return true;
    size_t k = 0;
    while (k < COUNT_OF(channel_commands) &&
           strcmp(channel_commands[k].command, call->command->fullname) != 0)
        k++;
    if (k == COUNT_OF(channel_commands))
        return true;
    int end = channel_commands[k].is_first_only ? 2 : call->argc;
    for (int i = 1; i < end; i++) {
        if (allows_channel(selector, call->argv[i], channel_commands[k].is_pattern))
            continue;
        call->at = i;
        return false;
    }
    return true;
}

/* ---- complete check ---- */

static enum acl_verdict check_selector(const struct acl_selector *selector, struct call *call) {
    call->at = 0;
    if (!allows_databases(selector, call))
        return ACL_DENIED_DATABASE;
    if (!allows_command(selector, call))
        return ACL_DENIED_COMMAND;
    if (!allows_keys(selector, call))
        return ACL_DENIED_KEY;
    return allows_channels(selector, call) ? ACL_ALLOWED : ACL_DENIED_CHANNEL;
}

static void call_init(struct call *call, const struct acl_call *given) {
    call->command = given->command;
    call->argc = given->argc;
    call->argv = given->argv;
    call->db = given->db;
    call->db_count = given->db_count;
    call->has_keys = false;
    call->at = 0;
    command_keys_init(&call->keys);
}

enum acl_verdict acl_check(const struct acl_user *user, const struct acl_call *given, int *at_out) {
    struct call call;
    enum acl_verdict worst = ACL_DENIED_DATABASE;
    *at_out = 0;
    if (user->is_unlimited)
        return ACL_ALLOWED;
    dcheck(user->selector_count >= 1); /* I1 */
    call_init(&call, given);
    for (struct selector_iter it = selectors_of(user); it.at; selectors_next(&it)) {
        enum acl_verdict verdict = check_selector(it.at, &call);
        if (verdict == ACL_ALLOWED) {
            worst = ACL_ALLOWED;
            *at_out = 0;
            break;
        }
        if (verdict > worst || (verdict == worst && call.at > *at_out)) {
            worst = verdict;
            *at_out = call.at;
        }
    }
    dcheck(worst != ACL_ALLOWED || *at_out == 0); /* I2 */
    command_keys_deinit(&call.keys);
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

bool acl_may_read_all(const struct acl_user *user, const struct acl_call *given) {
    struct call call;
    bool is_allowed = user->is_unlimited;
    call_init(&call, given);
    for (struct selector_iter it = selectors_of(user); it.at && !is_allowed; selectors_next(&it))
        is_allowed = reads_all(it.at) && check_selector(it.at, &call) == ACL_ALLOWED;
    command_keys_deinit(&call.keys);
    return is_allowed;
}

void acl_list_readable(const struct acl_user *user, const struct acl_call *given, struct buf *patterns) {
    if (acl_may_read_all(user, given)) {
        pack_put_text(patterns, BYTES_LIT("*"));
        return;
    }
    struct call call;
    call_init(&call, given);
    for (struct selector_iter it = selectors_of(user); it.at; selectors_next(&it)) {
        const struct acl_patterns *keys = &it.at->keys;
        if (check_selector(it.at, &call) != ACL_ALLOWED)
            continue;
        for (size_t k = 0; k < keys->count; k++)
            if (keys->items[k].tag & ACL_READ)
                pack_put_text(patterns, acl_pattern_text(&keys->items[k]));
    }
    command_keys_deinit(&call.keys);
}

/* That holds if the pattern matches the prefix and ends in a `*`, which then also matches whatever follows. After a
 * backslash or a bracket, that `*` might be a plain character. */
bool acl_pattern_covers_prefix(struct bytes pattern, struct bytes prefix) {
    return pattern.len != 0 && pattern.ptr[pattern.len - 1] == '*' &&
           !memchr(pattern.ptr, '\\', pattern.len) && !memchr(pattern.ptr, '[', pattern.len) &&
           (pattern.len == 1 || glob_match(pattern, prefix, GLOB_CASE));
}

/* True if the selector has `permission` for every key that starts with `prefix`. */
static bool allows_prefix(const struct acl_selector *selector, struct bytes prefix,
                          enum acl_permission permission) {
    for (size_t i = 0; i < selector->keys.count; i++)
        if ((selector->keys.items[i].tag & permission) &&
            acl_pattern_covers_prefix(acl_pattern_text(&selector->keys.items[i]), prefix))
            return true;
    return selector->has_all_keys;
}

bool acl_may_use_prefix(const struct acl_user *user, const struct acl_call *given, struct bytes prefix,
                        bool is_write) {
    struct call call;
    bool is_allowed = user->is_unlimited;
    call_init(&call, given);
    for (struct selector_iter it = selectors_of(user); it.at && !is_allowed; selectors_next(&it)) {
        is_allowed = allows_prefix(it.at, prefix, is_write ? ACL_WRITE : ACL_READ) &&
                     check_selector(it.at, &call) == ACL_ALLOWED;
    }
    command_keys_deinit(&call.keys);
    return is_allowed;
}

bool acl_may_read_key(const struct acl_user *user, int db, struct bytes key) {
    for (struct selector_iter it = selectors_of(user); it.at; selectors_next(&it))
        if (acl_selector_has_database(it.at, db) && (it.at->has_all_keys || allows_key(it.at, key, ACL_READ)))
            return true;
    return false;
}

bool acl_may_write_key(const struct acl_user *user, const struct acl_call *given, struct bytes key) {
    struct call call;
    bool is_allowed = user->is_unlimited;
    call_init(&call, given);
    for (struct selector_iter it = selectors_of(user); it.at && !is_allowed; selectors_next(&it))
        is_allowed = (it.at->has_all_keys || allows_key(it.at, key, ACL_WRITE)) &&
                     check_selector(it.at, &call) == ACL_ALLOWED;
    command_keys_deinit(&call.keys);
    return is_allowed;
}

bool acl_may_subscribe(const struct acl_user *user, struct bytes channel, bool is_pattern) {
    for (struct selector_iter it = selectors_of(user); it.at; selectors_next(&it))
        if (allows_channel(it.at, channel, is_pattern))
            return true;
    return false;
}

bool acl_keeps_channels(const struct acl_user *before, const struct acl_user *after) {
    for (struct selector_iter it = selectors_of(after); it.at; selectors_next(&it))
        if (it.at->has_all_channels)
            return true;
    for (struct selector_iter it = selectors_of(before); it.at; selectors_next(&it))
        if (it.at->has_all_channels || it.at->channels.count != 0)
            return false;
    return true;
}
