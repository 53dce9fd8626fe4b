/* acl_update.c: changes the ACL users of a running server, and loads them at start-up.
 *
 * Every shard checks permissions for its own clients, and must do so without a lock. Yet once ACL SETUSER has replied,
 * no shard may run a command that the new rules forbid. The users therefore form an immutable table. Shard 0 makes a
 * new table for each change, and one scatter-gather (scatter_gather.h) installs it on all shards:
 *
 *   ACL SETUSER alice -set
 *     shard 0      copies table A to table B, which shares every user with A except alice
 *     each shard   switches to B, and points alice's connections to her new version (acl_enforce_install)
 *     shard 0      waits for the commands that were admitted under A, such as a SET in an inbox (drain.h)
 *     shard 0      replies +OK and frees A
 *
 * ACL SETROLE replaces each user that has the role, so the shards see it as a change of those users.
 *
 * A sleeping shard is woken only if it has connections of a changed user. Otherwise the sender installs the table for
 * it, in a visit (visit.c).
 *
 *   I1  A table never changes after it has been published. Shard 0 frees it once every shard has a newer one.
 *   I2  Every shard installs the tables in the order in which they were made. This holds because all updates use the
 *       same scatter_gather_ops, and each is sent in the step that makes its table.
 *   I3  Only the holder of shard 0's baton makes tables.
 *   I4  While `requirepass` is set, no file leaves the user `default` with `nopass`. Only ACL SETUSER can do that.
 *
 * Long work that has begun is completed even if a change forbids it: KEYS on a large database, a save, or the sending
 * of keys that MIGRATE has read. */
#include "shards/execute/acl/acl_update.h"

#include "core/acl/acl_rule_iter.h"
#include "core/base/mem.h"
#include "core/base/text/text_lines.h"
#include "core/config/sections/security.h"
#include "core/os/whole_file.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/runtime/server.h"

#include <errno.h>

struct acl_rules acl_update_rules(const struct server *server) {
    return (struct acl_rules){.catalog = &server->acl->catalog,
                              .table = server->acl->users,
                              .has_all_channels_by_default =
                                  config_security(server->config)->acl_pubsub_default ==
                                  ACL_PUBSUB_ALLCHANNELS};
}

bool acl_update_has_file(const struct server *server) {
    const char *path = config_security(server->config)->aclfile;
    return path && path[0];
}

static struct bytes acl_update_requirepass(const struct server *server) {
    const struct config_secret *password = &config_security(server->config)->requirepass;
    return bytes_of(password->ptr, password->len);
}

/* ---- publishing ---- */

struct acl_update {
    struct acl_users *before; /* the table that this update replaces; owned */
    struct acl_change step;   /* if step.users is NULL, the update only waits for the earlier ones */
    int64_t count;            /* the integer to reply with; negative: reply +OK */
    struct mem_exemption exemption;
};

static void acl_update_collect(struct shard *shard, const void *input, void *result) {
    const struct acl_update *change = input;
    (void)result;
    if (change->step.users == NULL)
        return;
    dcheck(shard->host.users == change->before); /* I2 */
    acl_enforce_install(shard, &change->step);
}

static bool acl_update_may_visit(const struct shard *shard, const void *input) {
    const struct acl_update *change = input;
    return !acl_enforce_affects_conns(shard, &change->step);
}

static void acl_update_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    const struct acl_update *change = scatter_gather_input(gather);
    (void)shard;
    if (out && change->count >= 0)
        resp_int(out, change->count);
    else if (out)
        resp_ok(out);
}

static void acl_update_free(void *input) {
    struct acl_update *change = input;
    if (change->before)
        acl_users_free(change->before); /* I1 */
    DYNARRAY_DEINIT(&change->step.changed_ids);
    mem_exemption_end(&change->exemption);
    mem_free(change);
}

static const struct scatter_gather_ops acl_update_ops = {
    .collect = acl_update_collect,
    .finish = acl_update_finish,
    .free_input = acl_update_free,
    .needs_thread = true,
    .may_visit = acl_update_may_visit,
    .needs_drain = true,
};

/* Takes `users` and makes it the server's latest table. */
static struct acl_update *acl_update_new(struct server *server, struct acl_users *users) {
    struct acl_update *change = mem_zalloc_uncounted(sizeof *change);
    change->before = server->acl->users;
    server->acl->is_unsaved = true;
    pthread_mutex_lock(&server->acl->mutex);
    change->step.users = server->acl->users = users;
    pthread_mutex_unlock(&server->acl->mutex);
    acl_users_list_changed(change->before, users, &change->step.changed_ids);
    return change;
}

bool acl_update_admits(struct exec *x) {
    struct shard *shard = x->host;
    struct buf error = {0};
    bool is_allowed = x->is_nested || acl_enforce_check_latest(shard, shard->run->request, &error);
    if (!is_allowed)
        resp_error(x->out, buf_bytes(&error));
    buf_deinit(&error);
    return is_allowed;
}

/* Warns if a change opens `default`, but saving the users will not make that last. CONFIG REWRITE of a data node
 * removes `requirepass` itself. A sentinel keeps it, because it also logs in to the other sentinels with it. */
static void acl_update_note_opening(const struct server *server, const struct acl_users *users) {
    bool is_opened = acl_users_default(users)->is_nopass && !acl_users_default(server->acl->users)->is_nopass;
    bool keeps_requirepass = acl_update_has_file(server) || server->config->is_sentinel;
    if (is_opened && keeps_requirepass && acl_update_requirepass(server).len != 0)
        logger_log(
            &server->logger, LOGLEVEL_WARNING,
            "WARNING The user 'default' now has no password, but requirepass is still set, and applies "
            "again when the users are next loaded. Remove requirepass to prevent that.");
}

void acl_update_publish(struct exec *x, struct acl_users *users, int64_t count, int64_t counted_before) {
    struct shard *shard = x->host;
    if (!acl_update_admits(x)) {
        acl_users_free(users);
        return;
    }
    const struct conn *caller = shard->run->request->to.conn; /* alive until it gets the reply */
    acl_update_note_opening(shard->server, users);
    struct acl_update *change = acl_update_new(shard->server, users);
    dcheck(shard->index == 0); /* I3 */
    mem_exemption_add(&change->exemption, counted_before);
    change->step.caller_id = caller ? caller->id : 0;
    change->count = count;
    scatter_gather_start(x, &acl_update_ops, change);
}

/* ---- requirepass ---- */

void acl_update_reply_when_installed(struct shard *shard, struct scatter_gather *gather) {
    struct acl_update *none = mem_zalloc_uncounted(sizeof *none);
    none->count = -1;
    scatter_gather_again(shard, gather, &acl_update_ops, none); /* I2 */
}

/* ---- the user `default` ---- */

static struct acl_user *acl_update_new_default(const struct server *server, const struct acl_users *users) {
    struct acl_user *user = acl_user_copy(acl_users_default(users));
    acl_user_set_password(user, acl_update_requirepass(server));
    return user;
}

/* Reconciles `requirepass` with the `default` user of a table that has just been loaded, and appends a line about what
 * is overridden. `place` is the line that declares the user; if that is NULL, the aclfile has none. */
static void acl_update_apply_requirepass(const struct server *server, struct acl_users *users,
                                         const char *place, struct buf *overridden) {
    const struct acl_user *user = acl_users_default(users);
    struct bytes password = acl_update_requirepass(server);
    if (password.len == 0 || acl_user_has_password(user, password))
        return;
    if (!user->is_nopass) {
        buf_printf(
            overridden,
            "requirepass is not a password of the user 'default', because the line 'user default' (%s) "
            "wins. Add the password to that line, or remove one of the two.\n",
            place);
        return;
    }
    acl_users_put(users, acl_update_new_default(server, users)); /* I4: the password applies */
    if (place != NULL)
        buf_printf(overridden,
                   "requirepass overrides 'nopass' in the line 'user default' (%s), so that user needs the "
                   "password. Remove one of the two.\n",
                   place);
    else
        buf_printf(
            overridden,
            "requirepass applies to the user 'default', because the aclfile %s has no line for that user.\n",
            config_security(server->config)->aclfile);
}

bool acl_update_saves_no_password(const struct server *server) {
    return !acl_update_has_file(server) && acl_users_default(server->acl->users)->is_nopass;
}

void acl_update_init(struct server *server) {
    pthread_mutex_init(&server->acl->mutex, NULL);
    acl_catalog_init(&server->acl->catalog, server->config->is_sentinel);
    struct acl_rules rules = acl_update_rules(server);
    server->acl->users = acl_users_new(NULL);
    acl_users_put_default(server->acl->users, &rules, 0);
    acl_users_put(server->acl->users, acl_update_new_default(server, server->acl->users));
}

void acl_update_deinit(struct server *server) {
    acl_users_free(server->acl->users);
}

void acl_update_password(struct server *server) {
    struct acl_users *users = acl_users_copy(server->acl->users);
    acl_users_put(users, acl_update_new_default(server, users));
    scatter_gather_start_silent(server->shards[0], &acl_update_ops, acl_update_new(server, users));
}

/* ---- files ---- */

/* Like acl_user_apply_args, but the error is for the log. It omits the rule, which may be a password. */
static bool acl_update_apply_words(struct acl_user *user, const struct acl_rules *rules,
                                   const struct bytes *words, size_t count, struct buf *error_out) {
    if (acl_rule_find_unclosed(words, count) != count) {
        BUF_PUT_LIT(error_out, "Unmatched parenthesis in a selector");
        return false;
    }
    struct acl_rule_iter it;
    enum acl_error error = ACL_ERROR_NONE;
    size_t number = 0;
    acl_rule_iter_init(&it, words, count);
    for (struct bytes rule; error == ACL_ERROR_NONE && acl_rule_iter_next(&it, &rule); number++)
        error = acl_user_apply(user, rules, rule);
    acl_rule_iter_deinit(&it);
    if (error != ACL_ERROR_NONE)
        buf_printf(error_out, "rule %zu after the name: %s", number, acl_error_text(error));
    return error == ACL_ERROR_NONE;
}

/* Gives the user or role that a directive declares. Returns NULL and appends to `error` if a rule is invalid. */
static struct acl_user *acl_update_parse_line(const struct server *server, enum acl_kind kind,
                                              const struct config_list *line, struct buf *error) {
    struct acl_rules rules = acl_update_rules(server);
    struct acl_user *user = acl_user_new(kind, bytes_cstr(line->items[1]), &rules);
    struct bytes *words = mem_alloc(line->count * sizeof *words);
    for (size_t i = 2; i < line->count; i++)
        words[i - 2] = bytes_cstr(line->items[i]);
    bool is_done = acl_update_apply_words(user, &rules, words, line->count - 2, error);
    mem_free(words);
    if (is_done)
        return user;
    acl_user_free(user);
    return NULL;
}

/* True if a start would make of a directive exactly the user or role that the server has. */
static bool acl_update_is_current(const struct server *server, enum acl_kind kind,
                                  const struct config_list *line) {
    const struct acl_user *current =
        acl_users_find_kind(server->acl->users, kind, bytes_cstr(line->items[1]));
    struct buf of_line = {0}, of_server = {0};
    struct acl_user *declared = current ? acl_update_parse_line(server, kind, line, &of_line) : NULL;
    bool is_current = false;
    if (declared != NULL) {
        if (current == acl_users_default(server->acl->users) && declared->is_nopass && !current->is_nopass)
            acl_user_set_password(declared, acl_update_requirepass(server)); /* I4: as a start would */
        acl_user_seal(declared);
        acl_users_print_one(declared, &of_line);
        acl_users_print_one(current, &of_server);
        is_current = bytes_equal(buf_bytes(&of_line), buf_bytes(&of_server));
        acl_user_free(declared);
    }
    buf_deinit(&of_line);
    buf_deinit(&of_server);
    return is_current;
}

static enum acl_kind acl_update_kind_of(struct bytes word) {
    return bytes_is_word(word, acl_kind_word(ACL_ROLE)) ? ACL_ROLE : ACL_USER;
}

/* Gives a table with the names that external lines declare, and reports the first conflict. CONFIG REWRITE then writes
 * nothing. It can be repeated once an included file is corrected, but a changed command line needs a restart. */
static struct acl_users *acl_update_find_external(const struct server *server, struct bytes file,
                                                  struct buf *conflict) {
    struct acl_rules rules = acl_update_rules(server);
    struct acl_users *names = acl_users_new(NULL);
    struct config_lines external;
    config_find_external(server->config, file, &external);
    for (size_t i = 0; i < external.count; i++) {
        const struct config_list *line = &external.items[i];
        struct bytes word = bytes_cstr(line->items[0]), name = bytes_cstr(line->items[1]);
        enum acl_kind kind = acl_update_kind_of(word);
        if (conflict->len == 0 && bytes_is_word(word, "aclfile") && name.len != 0)
            BUF_PUT_LIT(conflict,
                        "an included file names an aclfile that is not in use. Restart the server first");
        if (!bytes_is_word(word, acl_kind_word(kind)) || acl_name_check(kind, name) != NULL)
            continue;
        if (acl_users_find_kind(names, kind, name) == NULL)
            acl_users_put(names, acl_user_new(kind, name, &rules));
        if (conflict->len == 0 && !acl_update_is_current(server, kind, line))
            buf_printf(conflict,
                       "the %s '%s' differs from its declaration in an included file or on the command line. "
                       "Make that declaration match ACL LIST, or remove it",
                       acl_kind_word(kind), line->items[1]);
    }
    config_lines_clear(&external);
    return names;
}

void acl_update_put_config(struct server *server, struct bytes file, struct buf *conflict) {
    if (acl_update_has_file(server))
        return;
    struct buf text = {0};
    struct DYNARRAY(struct bytes) words = {0};
    struct acl_users *external = acl_update_find_external(server, file, conflict);
    acl_users_print(server->acl->users, &text);
    for (size_t begin = 0, end = 0; end < text.len; end++) {
        if (text.ptr[end] != ' ' && text.ptr[end] != '\n')
            continue;
        DYNARRAY_PUSH(&words, bytes_of(text.ptr + begin, end - begin));
        begin = end + 1;
        if (text.ptr[end] == '\n') {
            if (acl_users_find_kind(external, acl_update_kind_of(words.items[0]), words.items[1]) == NULL)
                config_lines_add(&server->config->acl_lines, words.items, words.count);
            words.count = 0;
        }
    }
    acl_users_free(external);
    DYNARRAY_DEINIT(&words);
    buf_deinit(&text);
}

static void acl_update_review_file(const struct server *server, struct bytes text, struct acl_users *users,
                                   struct acl_update_notes *notes) {
    const char *path = config_security(server->config)->aclfile;
    unsigned line = acl_users_find_line(text, BYTES_LIT("default"));
    struct buf place = {0};
    buf_printf(&place, "%s:%u%c", path, line, '\0');
    acl_users_put_doubts(text, path, &notes->doubts);
    acl_update_apply_requirepass(server, users, line != 0 ? place.ptr : NULL, &notes->overridden);
    buf_deinit(&place);
}

static void acl_update_log_lines(const struct server *server, struct buf *text) {
    struct text_lines lines = {.rest = buf_bytes(text)};
    for (struct bytes line; text_lines_next(&lines, &line);)
        logger_log(&server->logger, LOGLEVEL_WARNING, "WARNING %.*s", (int)line.len, line.ptr);
    buf_deinit(text);
}

/* Logs the notes, and frees them. */
static void acl_update_log_notes(const struct server *server, struct acl_update_notes *notes) {
    acl_update_log_lines(server, &notes->doubts);
    acl_update_log_lines(server, &notes->overridden);
}

static struct acl_users *acl_update_parse_file(const struct server *server, struct buf *errors,
                                               struct acl_update_notes *notes) {
    const char *path = config_security(server->config)->aclfile;
    struct acl_rules rules = acl_update_rules(server);
    struct acl_users *users = NULL;
    struct buf text;
    buf_init(&text);
    if (whole_file_read(server->fs, path, &text)) {
        users = acl_users_read(buf_bytes(&text), path, &rules, server->acl->users, errors);
        if (users)
            acl_update_review_file(server, buf_bytes(&text), users, notes);
        else
            BUF_PUT_LIT(errors,
                        "WARNING: ACL errors detected, no change to the previously active ACL rules was "
                        "performed");
    } else {
        buf_printf(errors, "Error loading ACLs, opening file '%s': %s", path, err_explain_errno(errno));
    }
    buf_deinit(&text);
    return users;
}

struct acl_users *acl_update_read_file(const struct server *server, struct buf *errors) {
    struct acl_update_notes notes = {0};
    struct acl_users *users = acl_update_parse_file(server, errors, &notes);
    acl_update_log_notes(server, &notes);
    return users;
}

/* Loads one `user` or `role` directive. Each name may be declared once; `default` is reset first. */
static bool acl_update_load_line(struct server *server, enum acl_kind kind, const struct config_list *line,
                                 bool *has_default, struct buf *error) {
    struct bytes name = bytes_cstr(line->items[1]);
    bool is_default = kind == ACL_USER && bytes_equal(name, BYTES_LIT("default"));
    bool is_duplicate =
        is_default ? *has_default : acl_users_find_kind(server->acl->users, kind, name) != NULL;
    *has_default |= is_default;
    if (is_duplicate) {
        buf_printf(error, "Duplicate %s found. A %s can only be defined once in config files",
                   acl_kind_word(kind), acl_kind_word(kind));
        return false;
    }
    const char *why = acl_name_check(kind, name);
    if (why != NULL) {
        buf_printf(error, "%s", kind == ACL_USER ? "Spaces not allowed in ACL usernames" : why);
        return false;
    }
    struct acl_user *user = acl_update_parse_line(server, kind, line, error);
    if (user == NULL)
        return false;
    if (kind == ACL_USER && !user->is_on)
        logger_log(
            &server->logger, LOGLEVEL_NOTICE,
            "The user '%s' is disabled (there is no 'on' modifier in the user description). Make sure this "
            "is not a configuration error.",
            user->name);
    acl_users_put(server->acl->users, user);
    return true;
}

/* Loads the directives that declare this kind. */
static bool acl_update_load_lines(struct server *server, enum acl_kind kind, struct buf *errors_out) {
    const struct config *config = server->config;
    bool is_done = true, has_default = false;
    for (size_t i = 0; i < config->acl_lines.count; i++) {
        const struct config_list *line = &config->acl_lines.items[i];
        struct buf error = {0};
        if (bytes_is_word(bytes_cstr(line->items[0]), acl_kind_word(kind)) &&
            !acl_update_load_line(server, kind, line, &has_default, &error)) {
            buf_printf(errors_out, "Error in the declaration of %s '%s': %.*s\n", acl_kind_word(kind),
                       line->items[1], (int)error.len, error.ptr);
            is_done = false;
        }
        buf_deinit(&error);
    }
    return is_done;
}

bool acl_update_load_noting(struct server *server, struct acl_update_notes *notes, struct buf *errors_out) {
    const struct config *config = server->config;
    if (!acl_update_has_file(server)) {
        bool is_done = acl_update_load_lines(server, ACL_ROLE, errors_out);
        is_done &= acl_update_load_lines(server, ACL_USER, errors_out);
        config_lines_clear(&server->config->acl_lines); /* server->acl->users is authoritative from now on */
        if (is_done && config->default_user_place != NULL)
            acl_update_apply_requirepass(server, server->acl->users, config->default_user_place,
                                         &notes->overridden);
        return is_done;
    }
    if (config->acl_lines.count) {
        BUF_PUT_LIT(errors_out, "Users or roles are declared in the configuration and in the aclfile. "
                                "Declare them in one of the two.\n");
        return false;
    }
    struct buf errors;
    buf_init(&errors);
    struct acl_users *users = acl_update_parse_file(server, &errors, notes);
    if (users) {
        acl_users_free(server->acl->users);
        server->acl->users = users;
    } else {
        buf_printf(errors_out, "Aborting startup because of ACL errors: %.*s\n", (int)errors.len, errors.ptr);
    }
    buf_deinit(&errors);
    return users != NULL;
}

bool acl_update_load(struct server *server, struct buf *errors_out) {
    struct acl_update_notes notes = {0};
    bool is_done = acl_update_load_noting(server, &notes, errors_out);
    acl_update_log_notes(server, &notes);
    return is_done;
}
