/* cmd_acl.c: the ACL subcommands that read and change users and roles.
 *
 * These subcommands run on shard 0 and use the latest user table, which the other shards may not have installed yet. A
 * connection's later commands wait for the reply (shards/frontend/route/route.c), so a pipelined ACL SETUSER followed
 * by AUTH works. Subcommands that need no table, such as WHOAMI and CAT, run on the connection's shard. */
#include "core/acl/acl_check.h"
#include "core/acl/acl_describe.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/security.h"
#include "core/handlers/cmd.h"
#include "core/os/whole_file.h"
#include "net/conn.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/execute/acl/acl_update.h"
#include "shards/runtime/server.h"

#include <errno.h>
#include <sys/random.h>

static const struct acl_users *acl_table(const struct exec *x) {
    return ((const struct shard *)x->host)->server->acl->users;
}

/* Returns true if the command has at most `argc_max` arguments. Otherwise replies with the error for an unknown
 * subcommand. */
static bool acl_has_args(struct exec *x, int argc_max) {
    if (x->argc <= argc_max)
        return true;
    resp_errorf(x->out, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try ACL HELP.",
                (int)x->argv[1].len, x->argv[1].ptr);
    return false;
}

/* ---- reading ---- */

void cmd_acl_whoami(struct exec *x) {
    resp_bulk(x->out, acl_user_name(x->conn->user));
}

static void acl_reply_names(struct exec *x, enum acl_kind kind) {
    const struct acl_users *users = acl_table(x);
    resp_array(x->out, users->counts[kind]);
    for (const struct acl_user *user = NULL; (user = acl_users_next(users, kind, user)) != NULL;)
        resp_bulk(x->out, acl_user_name(user));
}

void cmd_acl_users(struct exec *x) {
    acl_reply_names(x, ACL_USER);
}

void cmd_acl_roles(struct exec *x) {
    acl_reply_names(x, ACL_ROLE);
}

void cmd_acl_list(struct exec *x) {
    const struct acl_users *users = acl_table(x);
    struct buf line = {0};
    resp_array(x->out, users->counts[ACL_ROLE] + users->counts[ACL_USER]);
    for (enum acl_kind kind = 0; kind < ACL_KIND_COUNT; kind++) {
        for (const struct acl_user *user = NULL; (user = acl_users_next(users, kind, user)) != NULL;) {
            line.len = 0;
            acl_users_print_one(user, &line);
            resp_bulk(x->out, buf_bytes(&line));
        }
    }
    buf_deinit(&line);
}

/* ACL DIGEST (Valkey 9.2). The value is Basalt's own: the SHA-256 of the file that ACL SAVE would write. */
void cmd_acl_digest(struct exec *x) {
    struct buf text = {0};
    char hex[SHA256_HEX_BYTES];
    acl_users_print(acl_table(x), &text);
    sha256_hex(buf_bytes(&text), hex);
    resp_bulk(x->out, bytes_of(hex, sizeof hex));
    buf_deinit(&text);
}

/* A selector's entries in ACL GETUSER. Valkey's `databases` appears only for users that are restricted to some. */
static const struct {
    const char *name;
    void (*describe)(const struct acl_selector *selector, struct buf *text);
} acl_selector_fields[] = {
    {"commands", acl_describe_commands},
    {"keys", acl_describe_keys},
    {"channels", acl_describe_channels},
    {"databases", acl_describe_databases},
};

/* Returns how many of acl_selector_fields ACL GETUSER shows for this user. */
static size_t acl_field_count(const struct acl_user *user) {
    for (size_t i = 0; i < user->selector_count; i++)
        if (!user->selectors[i].has_all_databases)
            return COUNT_OF(acl_selector_fields);
    return COUNT_OF(acl_selector_fields) - 1;
}

static void acl_reply_selector(struct exec *x, const struct acl_selector *selector, size_t field_count) {
    struct buf text = {0};
    for (size_t i = 0; i < field_count; i++) {
        text.len = 0;
        acl_selector_fields[i].describe(selector, &text);
        resp_bulk_cstr(x->out, acl_selector_fields[i].name);
        resp_bulk(x->out, buf_bytes(&text));
    }
    buf_deinit(&text);
}

/* Writes field_count + 1 entries of a map: the fields of the root selector, and `selectors` with the others. */
static void acl_reply_selectors(struct exec *x, const struct acl_user *user, size_t field_count) {
    acl_reply_selector(x, &user->selectors[0], field_count);
    resp_bulk_cstr(x->out, "selectors");
    resp_array(x->out, user->selector_count - 1);
    for (size_t i = 1; i < user->selector_count; i++) {
        resp_map(x->out, field_count);
        acl_reply_selector(x, &user->selectors[i], field_count);
    }
}

static void acl_reply_flags(struct exec *x, const struct acl_user *user) {
    resp_set(x->out, user->is_nopass ? 3 : 2);
    resp_bulk_cstr(x->out, user->is_on ? "on" : "off");
    if (user->is_nopass)
        resp_bulk_cstr(x->out, "nopass");
    resp_bulk_cstr(x->out, user->skips_sanitizing ? "skip-sanitize-payload" : "sanitize-payload");
}

void cmd_acl_getuser(struct exec *x) {
    const struct acl_user *user = acl_users_find(acl_table(x), x->argv[2]);
    if (!user) {
        resp_null(x->out);
        return;
    }
    size_t field_count = acl_field_count(user);
    resp_map(x->out, 3 + field_count + (user->roles.count != 0));
    resp_bulk_cstr(x->out, "flags");
    acl_reply_flags(x, user);
    resp_bulk_cstr(x->out, "passwords");
    resp_array(x->out, user->password_count);
    for (size_t i = 0; i < user->password_count; i++)
        resp_bulk(x->out, bytes_of(user->passwords[i].hex, SHA256_HEX_BYTES));
    acl_reply_selectors(x, user, field_count);
    if (user->roles.count == 0) /* the reply of Redis, which has no roles */
        return;
    resp_bulk_cstr(x->out, "roles");
    resp_array(x->out, user->roles.count);
    for (size_t i = 0; i < user->roles.count; i++)
        resp_bulk(x->out, acl_user_name(user->roles.items[i]));
}

void cmd_acl_getrole(struct exec *x) {
    const struct acl_users *users = acl_table(x);
    const struct acl_user *role = acl_users_find_kind(users, ACL_ROLE, x->argv[2]);
    if (!role) {
        resp_null(x->out);
        return;
    }
    resp_map(x->out, 2 + COUNT_OF(acl_selector_fields));
    acl_reply_selectors(x, role, COUNT_OF(acl_selector_fields));
    resp_bulk_cstr(x->out, "users");
    size_t mark = resp_defer(x->out), count = 0;
    for (const struct acl_user *user = NULL; (user = acl_users_next_member(users, role, user)) != NULL;
         count++)
        resp_bulk(x->out, acl_user_name(user));
    resp_defer_array(x->out, mark, count);
}

void cmd_acl_cat(struct exec *x) {
    if (!acl_has_args(x, 3))
        return;
    if (x->argc == 2) {
        resp_array(x->out, CATEGORY_COUNT);
        for (unsigned i = 0; i < CATEGORY_COUNT; i++)
            resp_bulk_cstr(x->out, command_category_name((enum command_category)i));
        return;
    }
    enum command_category category = command_category_find(x->argv[2]);
    if (category == CATEGORY_COUNT) {
        int len = (int)MIN_OF(x->argv[2].len, 128);
        resp_errorf(x->out, "ERR Unknown category '%.*s'", len, x->argv[2].ptr);
        return;
    }
    const struct shard *shard = x->host;
    const struct acl_commands *members = &shard->server->acl->catalog.members[category];
    size_t mark = resp_defer(x->out);
    size_t count = 0;
    for (unsigned id = COMMAND_NONE + 1; id < command_id_end; id++) {
        if (!acl_commands_has(members, id))
            continue;
        resp_bulk_cstr(x->out, command_get(id)->fullname);
        count++;
    }
    resp_defer_array(x->out, mark, count);
}

/* Replies with the reason why ACL DRYRUN denies the command. */
static void acl_reply_verdict(struct exec *x, const struct command *command, enum acl_verdict verdict,
                              struct bytes object) {
    struct buf text;
    buf_init(&text);
    buf_printf(&text, "User %.*s has no permissions to ", (int)x->argv[2].len, x->argv[2].ptr);
    if (verdict == ACL_DENIED_COMMAND)
        buf_printf(&text, "run the '%s' command", command->fullname);
    else if (verdict == ACL_DENIED_DATABASE)
        buf_printf(&text, "access database %.*s", (int)object.len, object.ptr);
    else
        buf_printf(&text, "access the '%.*s' %s", (int)object.len, object.ptr,
                   verdict == ACL_DENIED_KEY ? "key" : "channel");
    resp_bulk(x->out, buf_bytes(&text));
    buf_deinit(&text);
}

void cmd_acl_dryrun(struct exec *x) {
    const struct acl_user *user = acl_users_find(acl_table(x), x->argv[2]);
    int argc = x->argc - 3;
    const struct bytes *argv = x->argv + 3;
    if (!user) {
        resp_errorf(x->out, "ERR User '%.*s' not found", (int)x->argv[2].len, x->argv[2].ptr);
        return;
    }
    const struct command *command = command_names_find(x->engine->names, argc, argv);
    if (!command) {
        resp_errorf(x->out, "ERR Command '%.*s' not found", (int)argv[0].len, argv[0].ptr);
        return;
    }
    command = command_visible(command);
    if (!command_arity_ok(command, argc)) {
        resp_errorf(x->out, "ERR wrong number of arguments for '%s' command", command->fullname);
        return;
    }
    int at;
    struct acl_call call = {command, argc, argv, x->db, x->engine->db_count};
    enum acl_verdict verdict = acl_check(user, &call, &at);
    if (verdict == ACL_ALLOWED)
        resp_ok(x->out);
    else
        acl_reply_verdict(x, command, verdict, argv[at]);
}

void cmd_acl_genpass(struct exec *x) {
    enum { BITS_MAX = 4096 };
    int64_t bits = 256;
    uint8_t random[BITS_MAX / 8];
    if (!acl_has_args(x, 3) || (x->argc == 3 && !cmd_arg_int(x, 2, &bits)))
        return;
    if (bits <= 0 || bits > BITS_MAX) {
        resp_errorf(x->out,
                    "ERR ACL GENPASS argument must be the number of bits for the output password, a positive "
                    "number up to %d",
                    BITS_MAX);
        return;
    }
    size_t digits = ((size_t)bits + 3) / 4;
    size_t bytes = (digits + 1) / 2;
    for (size_t got = 0; got < bytes;) {
        ssize_t more = getrandom(random + got, bytes - got, 0);
        must(more > 0 || errno == EINTR);
        got += more > 0 ? (size_t)more : 0;
    }
    char *text = resp_bulk_room(x->out, digits);
    if (text != NULL)
        num_hex(text, random, digits);
}

/* ---- changing ---- */

static void acl_set_rules(struct exec *x, enum acl_kind kind) {
    struct shard *shard = x->host;
    struct server *server = shard->server;
    struct acl_rules rules = acl_update_rules(server);
    struct bytes name = x->argv[2];
    const char *why = acl_name_check(kind, name);
    if (why != NULL) {
        resp_errorf(x->out, "ERR %s", why);
        return;
    }
    struct buf error;
    buf_init(&error);
    int64_t counted_before = mem_counted_bytes();
    const struct acl_user *old = acl_users_find_kind(server->acl->users, kind, name);
    struct acl_user *user = old ? acl_user_copy(old) : acl_user_new(kind, name, &rules);
    if (acl_user_apply_args(user, &rules, x->argv + 3, (size_t)x->argc - 3, &error)) {
        struct acl_users *users = acl_users_copy(server->acl->users);
        acl_users_put(users, user);
        acl_update_publish(x, users, -1, counted_before);
    } else {
        acl_user_free(user);
        resp_error(x->out, buf_bytes(&error));
    }
    buf_deinit(&error);
}

void cmd_acl_setuser(struct exec *x) {
    acl_set_rules(x, ACL_USER);
}

void cmd_acl_setrole(struct exec *x) {
    acl_set_rules(x, ACL_ROLE);
}

static void acl_delete_named(struct exec *x, enum acl_kind kind) {
    int64_t counted_before = mem_counted_bytes();
    struct acl_users *users = acl_users_copy(acl_table(x));
    int64_t count = 0;
    for (int i = 2; i < x->argc; i++)
        count += acl_users_remove(users, kind, x->argv[i]);
    acl_update_publish(x, users, count, counted_before);
}

void cmd_acl_deluser(struct exec *x) {
    for (int i = 2; i < x->argc; i++) {
        if (bytes_equal(x->argv[i], BYTES_LIT("default"))) {
            resp_errorf(x->out, "ERR The 'default' user cannot be removed");
            return;
        }
    }
    acl_delete_named(x, ACL_USER);
}

void cmd_acl_delrole(struct exec *x) {
    for (int i = 2; i < x->argc; i++) {
        const struct acl_user *role = acl_users_find_kind(acl_table(x), ACL_ROLE, x->argv[i]);
        if (role != NULL && acl_users_next_member(acl_table(x), role, NULL) != NULL) {
            resp_errorf(x->out, "ERR Role '%.128s' is assigned to one or more users; ACL GETROLE lists them",
                        role->name);
            return;
        }
    }
    acl_delete_named(x, ACL_ROLE);
}

/* ---- the aclfile ---- */

static bool acl_has_file(struct exec *x) {
    const struct shard *shard = x->host;
    if (acl_update_has_file(shard->server))
        return true;
    resp_errorf(
        x->out,
        "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via "
        "the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis configuration "
        "file set) in order to store users in the Redis configuration.");
    return false;
}

void cmd_acl_load(struct exec *x) {
    struct shard *shard = x->host;
    if (!acl_has_file(x))
        return;
    struct buf errors;
    buf_init(&errors);
    BUF_PUT_LIT(&errors, "ERR ");
    int64_t counted_before = mem_counted_bytes();
    struct acl_users *users = acl_update_read_file(shard->server, &errors);
    if (users) {
        acl_update_publish(x, users, -1, counted_before);
    } else {
        resp_error(x->out, buf_bytes(&errors));
    }
    buf_deinit(&errors);
}

void cmd_acl_save(struct exec *x) {
    const struct shard *shard = x->host;
    const struct server *server = shard->server;
    if (!acl_has_file(x))
        return;
    struct buf text;
    buf_init(&text);
    acl_users_print(server->acl->users, &text);
    if (whole_file_replace(server->fs, config_security(server->config)->aclfile, buf_bytes(&text))) {
        resp_ok(x->out);
    } else {
        logger_log(&server->logger, LOGLEVEL_WARNING, "Writing the aclfile for ACL SAVE: %s: %s",
                   config_security(server->config)->aclfile, err_explain_errno(errno));
        resp_errorf(x->out,
                    "ERR There was an error trying to save the ACLs. Please check the server logs for more "
                    "information");
    }
    buf_deinit(&text);
}

void cmd_acl_help(struct exec *x) {
    static const char *const lines[] = {
        "CAT [<category>]",
        "    List the categories of commands, or the commands of one.",
        "DELROLE <rolename> [<rolename> ...]",
        "    Remove roles that no user has.",
        "DELUSER <username> [<username> ...]",
        "    Remove users and close their connections.",
        "DIGEST",
        "    Show a hash of all users and roles.",
        "DRYRUN <username> <command> [<arg> ...]",
        "    Check whether the user may run the command, without running it.",
        "GETROLE <rolename>",
        "    Describe a role and list its users.",
        "GETUSER <username>",
        "    Describe a user.",
        "GENPASS [<bits>]",
        "    Generate a random password, of 256 bits by default.",
        "LIST",
        "    List all roles and users in aclfile format.",
        "LOAD",
        "    Read the aclfile again.",
        "LOG [<count> | RESET]",
        "    Show or clear the recent denials.",
        "ROLES",
        "    List the names of all roles.",
        "SAVE",
        "    Write the roles and users into the aclfile.",
        "SETROLE <rolename> [<rule> ...]",
        "    Create a role or change its rules. The user rule role=<rolename> assigns it.",
        "SETUSER <username> <rule> [<rule> ...]",
        "    Create a user or change its rules.",
        "STATS [<username>]",
        "    Show the connections, commands, CPU time and traffic of each user, or of one.",
        "USERS",
        "    List the names of all users.",
        "WHOAMI",
        "    Show the name of this connection's user.",
    };
    cmd_reply_help(x, "ACL", lines, COUNT_OF(lines));
}
