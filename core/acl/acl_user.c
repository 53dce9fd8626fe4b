/* acl_user.c: applies authentication rules, roles and parenthesized selectors; other rules go to the root selector.
 *
 * Passwords are stored as SHA-256 hashes. Authentication always compares against all of them, so that timing does
 * not reveal which one matched.
 *
 * Users point to their roles, because a lookup in each check would slow every command. ACL SETROLE pays instead: it
 * occupies shard 0 for a time that grows with the role's users. A user with an unlimited role skips all checks.
 *
 * A role takes only the rules of selectors, so `reset` is an error there. */
#include "core/acl/acl_user.h"

#include "core/acl/acl_describe.h"
#include "core/acl/acl_rule_iter.h"
#include "core/acl/acl_users.h"
#include "core/base/mem.h"

#include <stdlib.h>

/* ---- names ---- */

const char *acl_kind_word(enum acl_kind kind) {
    return kind == ACL_ROLE ? "role" : "user";
}

const char *acl_name_check(enum acl_kind kind, struct bytes name) {
    if (kind == ACL_USER)
        return acl_text_has_whitespace(name) ? "Usernames can't contain spaces or null characters" : NULL;
    for (size_t i = 0; i < name.len; i++)
        if (name.ptr[i] <= ' ' || name.ptr[i] > '~' || strchr(",\"'\\", name.ptr[i]))
            return "Role names are printable ASCII without spaces, and can't contain commas, quotes or "
                   "backslashes";
    return name.len == 0 ? "Role names can't be empty" : NULL;
}

/* ---- lifecycle ---- */

static void set_name(struct acl_user *user, struct bytes name) {
    user->name = mem_alloc(name.len + 1);
    if (name.len)
        memcpy(user->name, name.ptr, name.len);
    user->name[name.len] = '\0';
    user->name_len = name.len;
}

static struct acl_selector *add_selector(struct acl_user *user) {
    user->selectors = mem_realloc(user->selectors, (user->selector_count + 1) * sizeof *user->selectors);
    return &user->selectors[user->selector_count++];
}

struct acl_user *acl_user_new(enum acl_kind kind, struct bytes name, const struct acl_rules *rules) {
    struct acl_user *user = mem_zalloc(sizeof *user);
    user->kind = kind;
    set_name(user, name);
    acl_selector_init(add_selector(user), rules->has_all_channels_by_default);
    return user;
}

struct acl_user *acl_user_copy(const struct acl_user *user) {
    struct acl_user *copy = mem_zalloc(sizeof *copy);
    set_name(copy, acl_user_name(user));
    copy->id = user->id;
    copy->kind = user->kind;
    copy->is_on = user->is_on;
    copy->is_nopass = user->is_nopass;
    copy->skips_sanitizing = user->skips_sanitizing;
    if (user->password_count) {
        copy->passwords = mem_alloc(user->password_count * sizeof *copy->passwords);
        memcpy(copy->passwords, user->passwords, user->password_count * sizeof *copy->passwords);
        copy->password_count = user->password_count;
    }
    for (size_t i = 0; i < user->selector_count; i++)
        acl_selector_copy(&user->selectors[i], add_selector(copy));
    DYNARRAY_RESERVE(&copy->roles, user->roles.count);
    for (size_t i = 0; i < user->roles.count; i++)
        DYNARRAY_PUSH(&copy->roles, user->roles.items[i]);
    return copy;
}

static void truncate_selectors(struct acl_user *user, size_t count) {
    while (user->selector_count > count)
        acl_selector_deinit(&user->selectors[--user->selector_count]);
}

void acl_user_free(struct acl_user *user) {
    truncate_selectors(user, 0);
    mem_free(user->selectors);
    DYNARRAY_DEINIT(&user->roles);
    mem_free(user->passwords);
    mem_free(user->rules);
    mem_free(user->name);
    mem_free(user);
}

void acl_user_seal(struct acl_user *user) {
    const struct acl_selector *root = &user->selectors[0];
    struct acl_commands all = acl_commands_all(true);
    struct buf text;
    buf_init(&text);
    user->is_unlimited = root->has_all_keys && root->has_all_channels && root->has_all_databases &&
                         memcmp(&root->commands, &all, sizeof all) == 0;
    for (size_t i = 0; i < user->roles.count; i++)
        user->is_unlimited |= user->roles.items[i]->is_unlimited;
    acl_describe_user(user, &text);
    buf_put_char(&text, '\0');
    user->rules = text.ptr;
    user->rules_len = text.len - 1;
}

/* ---- keyword rules ---- */

static void set_off(struct acl_user *user) {
    user->is_on = false;
}

static void set_on(struct acl_user *user) {
    user->is_on = true;
}

static void set_nopass(struct acl_user *user) {
    user->is_nopass = true;
    user->password_count = 0;
}

static void set_resetpass(struct acl_user *user) {
    user->is_nopass = false;
    user->password_count = 0;
}

static void set_skip_sanitize(struct acl_user *user) {
    user->skips_sanitizing = true;
}

static void set_sanitize(struct acl_user *user) {
    user->skips_sanitizing = false;
}

static void set_resetroles(struct acl_user *user) {
    user->roles.count = 0;
}

/* The keywords that a role cannot have, apart from `reset`. */
static const struct {
    const char *word;
    void (*set)(struct acl_user *user);
} user_keywords[] = {
    {"on", set_on},
    {"off", set_off},
    {"nopass", set_nopass},
    {"resetpass", set_resetpass},
    {"sanitize-payload", set_sanitize},
    {"skip-sanitize-payload", set_skip_sanitize},
    {"resetroles", set_resetroles},
};

static void reset(struct acl_user *user, const struct acl_rules *rules) {
    set_off(user);
    set_resetpass(user);
    set_sanitize(user);
    set_resetroles(user);
    truncate_selectors(user, 0);
    acl_selector_init(add_selector(user), rules->has_all_channels_by_default);
}

void acl_user_allow_all(struct acl_user *user, const struct acl_rules *rules) {
    static const char *const args[] = {"on", "nopass", "~*", "&*", "+@all"};
    for (size_t i = 0; i < COUNT_OF(args); i++) {
        enum acl_error error = acl_user_apply(user, rules, bytes_cstr(args[i]));
        must(error == ACL_ERROR_NONE);
    }
}

/* ---- passwords ---- */

static size_t find_password(const struct acl_user *user, const struct acl_password *password) {
    size_t i = 0;
    while (i < user->password_count && memcmp(&user->passwords[i], password, sizeof *password) != 0)
        i++;
    return i;
}

static void add_password(struct acl_user *user, const struct acl_password *password) {
    user->is_nopass = false;
    if (find_password(user, password) < user->password_count)
        return;
    user->passwords = mem_realloc(user->passwords, (user->password_count + 1) * sizeof *user->passwords);
    user->passwords[user->password_count++] = *password;
}

static enum acl_error remove_password(struct acl_user *user, const struct acl_password *password) {
    size_t at = find_password(user, password);
    if (at == user->password_count)
        return ACL_ERROR_NO_PASSWORD;
    user->password_count--;
    memmove(&user->passwords[at], &user->passwords[at + 1],
            (user->password_count - at) * sizeof *user->passwords);
    return ACL_ERROR_NONE;
}

static bool is_hash(struct bytes text) {
    for (size_t i = 0; i < text.len; i++) {
        char c = text.ptr[i];
        if (!((c >= '0' && c <= '9') || (c >= 'a' && c <= 'f')))
            return false;
    }
    return text.len == SHA256_HEX_BYTES;
}

/* `>secret` and `#digest` add a password, `<secret` and `!digest` remove it. */
static enum acl_error apply_password(struct acl_user *user, struct bytes rule) {
    struct acl_password password;
    char kind = rule.ptr[0];
    struct bytes text = bytes_of(rule.ptr + 1, rule.len - 1);
    if (kind == '>' || kind == '<')
        sha256_hex(text, password.hex);
    else if (is_hash(text))
        memcpy(password.hex, text.ptr, text.len);
    else
        return ACL_ERROR_HASH;
    if (kind == '<' || kind == '!')
        return remove_password(user, &password);
    add_password(user, &password);
    return ACL_ERROR_NONE;
}

void acl_user_set_password(struct acl_user *user, struct bytes password) {
    struct acl_password digest;
    if (password.len == 0) {
        set_nopass(user);
        return;
    }
    set_resetpass(user);
    sha256_hex(password, digest.hex);
    add_password(user, &digest);
}

bool acl_user_has_password(const struct acl_user *user, struct bytes password) {
    struct acl_password given;
    bool is_match = false;
    sha256_hex(password, given.hex);
    for (size_t i = 0; i < user->password_count; i++)
        is_match |= bytes_equal_secret(bytes_of(given.hex, sizeof given.hex),
                                       bytes_of(user->passwords[i].hex, sizeof given.hex));
    return is_match;
}

bool acl_user_authenticate(const struct acl_user *user, struct bytes password) {
    return user->is_on && (user->is_nopass || acl_user_has_password(user, password));
}

/* ---- roles ---- */

static int compare_roles(const void *left, const void *right) {
    return bytes_compare(acl_user_name(*(const struct acl_user *const *)left),
                         acl_user_name(*(const struct acl_user *const *)right));
}

/* Appends the roles that a list such as "a,b" names. On error some of them may have been appended. */
static enum acl_error find_roles(const struct acl_users *table, struct bytes list, struct acl_roles *roles) {
    for (size_t begin = 0, end = 0; end <= list.len; begin = ++end) {
        while (end < list.len && list.ptr[end] != ',')
            end++;
        struct bytes name = bytes_of(list.ptr + begin, end - begin);
        const struct acl_user *role = table != NULL ? acl_users_find_kind(table, ACL_ROLE, name) : NULL;
        if (role == NULL)
            return name.len == 0 ? ACL_ERROR_SYNTAX : ACL_ERROR_NO_ROLE;
        DYNARRAY_PUSH(roles, role);
    }
    return ACL_ERROR_NONE;
}

/* `role=a,b` replaces all roles of the user. */
static enum acl_error apply_roles(struct acl_user *user, const struct acl_users *table, struct bytes list) {
    struct acl_roles named = {0};
    enum acl_error error = find_roles(table, list, &named);
    if (error == ACL_ERROR_NONE) {
        qsort(named.items, named.count, sizeof(const struct acl_user *), compare_roles);
        set_resetroles(user);
        for (size_t i = 0; i < named.count; i++)
            if (i == 0 || named.items[i] != named.items[i - 1])
                DYNARRAY_PUSH(&user->roles, named.items[i]);
    }
    DYNARRAY_DEINIT(&named);
    return error;
}

/* ---- rule dispatch ---- */

static bool is_blank(char c) {
    return c == ' ' || c == '\0' || (c >= '\t' && c <= '\r');
}

/* Adds a selector such as `(~a* +get)` if all its rules are valid. An inner rule ending in `)` is rejected, because
 * it would close the selector early when the saved ACL file is loaded. */
static enum acl_error apply_selector(struct acl_user *user, const struct acl_rules *rules,
                                     struct bytes text) {
    struct acl_selector selector;
    enum acl_error error = ACL_ERROR_NONE;
    acl_selector_init(&selector, rules->has_all_channels_by_default);
    for (size_t at = 0; at < text.len && error == ACL_ERROR_NONE;) {
        size_t begin = at;
        while (at < text.len && !is_blank(text.ptr[at]))
            at++;
        if (at == begin)
            at++;
        else if (text.ptr[at - 1] == ')')
            error = ACL_ERROR_SYNTAX;
        else
            error = acl_selector_apply(&selector, rules->catalog, bytes_of(text.ptr + begin, at - begin));
    }
    if (error == ACL_ERROR_NONE)
        *add_selector(user) = selector;
    else
        acl_selector_deinit(&selector);
    return error;
}

/* Applies a rule that only a user can have. Returns ACL_ERROR_SYNTAX for any other rule. */
static enum acl_error apply_user_rule(struct acl_user *user, const struct acl_rules *rules,
                                      struct bytes rule) {
    enum { PREFIX_BYTES = sizeof "role=" - 1 };
    if (memchr("><#!", rule.ptr[0], 4))
        return apply_password(user, rule);
    if (rule.len >= PREFIX_BYTES && bytes_is_word(bytes_of(rule.ptr, PREFIX_BYTES), "role="))
        return apply_roles(user, rules->table, bytes_of(rule.ptr + PREFIX_BYTES, rule.len - PREFIX_BYTES));
    if (bytes_is_word(rule, "reset")) {
        reset(user, rules);
        return ACL_ERROR_NONE;
    }
    for (size_t i = 0; i < COUNT_OF(user_keywords); i++) {
        if (bytes_is_word(rule, user_keywords[i].word)) {
            user_keywords[i].set(user);
            return ACL_ERROR_NONE;
        }
    }
    return ACL_ERROR_SYNTAX;
}

enum acl_error acl_user_apply(struct acl_user *user, const struct acl_rules *rules, struct bytes rule) {
    if (rule.len == 0)
        return ACL_ERROR_NONE;
    if (rule.len >= 2 && rule.ptr[0] == '(' && rule.ptr[rule.len - 1] == ')')
        return apply_selector(user, rules, bytes_of(rule.ptr + 1, rule.len - 2));
    if (bytes_is_word(rule, "clearselectors")) {
        truncate_selectors(user, 1);
        return ACL_ERROR_NONE;
    }
    enum acl_error error = acl_selector_apply(&user->selectors[0], rules->catalog, rule);
    if (error != ACL_ERROR_SYNTAX)
        return error;
    return user->kind == ACL_USER ? apply_user_rule(user, rules, rule) : ACL_ERROR_ROLE_SYNTAX;
}

bool acl_user_apply_args(struct acl_user *user, const struct acl_rules *rules, const struct bytes *args,
                         size_t arg_count, struct buf *error_out) {
    size_t open = acl_rule_find_unclosed(args, arg_count);
    if (open < arg_count) {
        buf_printf(error_out, "ERR Unmatched parenthesis in acl selector starting at '%.*s'.",
                   (int)args[open].len, args[open].ptr);
        return false;
    }
    struct acl_rule_iter it;
    struct bytes rule;
    enum acl_error error = ACL_ERROR_NONE;
    acl_rule_iter_init(&it, args, arg_count);
    while (error == ACL_ERROR_NONE && acl_rule_iter_next(&it, &rule))
        error = acl_user_apply(user, rules, rule);
    if (error != ACL_ERROR_NONE)
        buf_printf(error_out, "ERR Error in ACL %s modifier '%.*s': %s",
                   user->kind == ACL_ROLE ? "SETROLE" : "SETUSER", (int)rule.len, rule.ptr,
                   acl_error_text(error));
    acl_rule_iter_deinit(&it);
    return error == ACL_ERROR_NONE;
}
