/* acl_users_read.c: parses an ACL file, whose lines are "user NAME RULE..." or "role NAME RULE...". Blank lines and
 * comments are skipped; ACL SAVE does not keep them. One pass reads the roles and a second one the users, so the order
 * of the lines does not matter.
 *
 * As in Redis, all errors are collected into one message. Every unknown command is reported. Of the other invalid
 * rules, only the first on each line is reported, without its text, which may be a password.
 *
 * The format has no quotes. A line with a character that only looks like a space or a quote is refused, unless ACL SAVE
 * may have written it: names and patterns can have such characters. */
#include "core/acl/acl_rule_iter.h"
#include "core/acl/acl_users.h"
#include "core/base/text/text_lines.h"

/* Parser state. */
struct parser {
    struct acl_users *users;
    const struct acl_users *before;
    struct acl_rules rules;
    enum acl_kind kind; /* of the lines that this pass reads */
    const char *path;
    unsigned line;
    struct buf *errors;
};

struct words DYNARRAY(struct bytes);

/* Splits the next line that has content. Returns false at the end of the text. */
static bool next_words(struct text_lines *lines, struct words *words) {
    struct bytes line;
    do {
        if (!text_lines_next(lines, &line))
            return false;
    } while (!text_lines_has_content(line));
    words->count = 0;
    DYNARRAY_PUSH(words, text_lines_take_word(&line));
    /* ACL SAVE writes the user whose name is empty as "user  on ..." or "user  off ...". */
    struct bytes rest = line, second = text_lines_take_word(&rest);
    bool is_flag = bytes_equal(second, BYTES_LIT("on")) || bytes_equal(second, BYTES_LIT("off"));
    if (is_flag && bytes_equal(bytes_of(line.ptr, (size_t)(second.ptr - line.ptr)), BYTES_LIT("  ")))
        DYNARRAY_PUSH(words, BYTES_LIT(""));
    for (struct bytes word; (word = text_lines_take_word(&line)).len != 0;)
        DYNARRAY_PUSH(words, word);
    return true;
}

static enum acl_kind kind_of(const struct words *words) {
    return bytes_is_word(words->items[0], acl_kind_word(ACL_ROLE)) ? ACL_ROLE : ACL_USER;
}

/* Every user that ACL SAVE writes has one of these two flags. */
static bool may_be_saved(const struct words *words) {
    for (size_t i = 2; i < words->count; i++)
        if (bytes_is_word(words->items[i], "sanitize-payload") ||
            bytes_is_word(words->items[i], "skip-sanitize-payload"))
            return true;
    return kind_of(words) == ACL_ROLE;
}

/* Returns the reason why a line is refused as mistyped, or NULL. */
static const char *find_mistake(const struct words *words) {
    enum {
        HASH_BYTES_MIN = 32
    }; /* a shorter word that starts with '#' is not an attempt at a password hash */
    bool is_typed = !may_be_saved(words);
    for (size_t i = 0; i < words->count; i++) {
        struct bytes word = words->items[i];
        if (i >= 2 && word.ptr[0] == '#' && word.len < HASH_BYTES_MIN)
            return TEXT_LINES_TRAILING_COMMENT;
        /* Only a name, a pattern or the first argument of a command can be any text. */
        bool is_free_text = i == 1 || (i >= 2 && (strchr("~%&(", word.ptr[0]) != NULL ||
                                                  (word.ptr[0] == '+' && memchr(word.ptr, '|', word.len))));
        const char *lookalike = text_lines_find_lookalike(word);
        if (lookalike != NULL && (is_typed || !is_free_text))
            return lookalike;
    }
    return NULL;
}

static void apply(const struct parser *r, struct acl_user *user, const struct bytes *args, size_t count) {
    struct acl_rule_iter it;
    struct bytes rule;
    bool has_reported = false;
    acl_rule_iter_init(&it, args, count);
    while (acl_rule_iter_next(&it, &rule)) {
        enum acl_error error = acl_user_apply(user, &r->rules, rule);
        if (error == ACL_ERROR_COMMAND) {
            buf_printf(r->errors, "%s:%u: Error in applying operation '%.*s': %s. ", r->path, r->line,
                       (int)rule.len, rule.ptr, acl_error_text(error));
        } else if (error != ACL_ERROR_NONE && !has_reported) {
            buf_printf(r->errors, "%s:%u: %s. ", r->path, r->line, acl_error_text(error));
            has_reported = true;
        }
    }
    acl_rule_iter_deinit(&it);
}

static void read_user(const struct parser *r, const struct bytes *args, size_t count) {
    struct bytes name = count >= 2 ? args[1] : BYTES_NONE;
    const char *why = acl_name_check(r->kind, name);
    if (r->kind == ACL_ROLE && why != NULL) {
        buf_printf(r->errors, "%s:%u: invalid role name: %s. ", r->path, r->line, why);
        return;
    }
    if (count < 2 || !bytes_is_word(args[0], acl_kind_word(r->kind))) {
        buf_printf(r->errors, "%s:%u should start with user keyword followed by the username. ", r->path,
                   r->line);
        return;
    }
    if (why != NULL) {
        buf_printf(r->errors, "'%s:%u: username '%.*s' contains invalid characters. ", r->path, r->line,
                   (int)name.len, name.ptr);
        return;
    }
    if (acl_users_find_kind(r->users, r->kind, name)) {
        buf_printf(r->errors, "WARNING: Duplicate %s '%.*s' found on line %u. ", acl_kind_word(r->kind),
                   (int)name.len, name.ptr, r->line);
        return;
    }
    if (acl_rule_find_unclosed(args + 2, count - 2) != count - 2) {
        buf_printf(r->errors, "%s:%u: Unmatched parenthesis in selector definition.", r->path, r->line);
        return;
    }
    const struct acl_user *old = r->before ? acl_users_find_kind(r->before, r->kind, name) : NULL;
    struct acl_user *user = acl_user_new(r->kind, name, &r->rules);
    user->id = old ? old->id : 0;
    apply(r, user, args + 2, count - 2);
    acl_users_put(r->users, user);
}

static void read_lines(struct parser *r, struct bytes text) {
    struct text_lines lines = {.rest = text};
    struct words words = {0};
    while (next_words(&lines, &words)) {
        if (kind_of(&words) != r->kind)
            continue;
        r->line = lines.number;
        const char *mistake = find_mistake(&words);
        if (mistake != NULL)
            buf_printf(r->errors, "%s:%u: %s. ", r->path, r->line, mistake);
        else
            read_user(r, words.items, words.count);
    }
    DYNARRAY_DEINIT(&words);
}

struct acl_users *acl_users_read(struct bytes text, const char *path, const struct acl_rules *rules,
                                 const struct acl_users *before, struct buf *errors_out) {
    struct acl_users *users = acl_users_new(before);
    struct parser r = {.users = users, .before = before, .rules = *rules, .path = path, .errors = errors_out};
    r.rules.table = users;
    size_t errors_before = errors_out->len;
    const char *unreadable = text_lines_check_encoding(text, &r.line);
    if (unreadable != NULL)
        buf_printf(errors_out, "%s:%u: %s. ", path, r.line, unreadable);
    for (r.kind = 0; unreadable == NULL && r.kind < ACL_KIND_COUNT; r.kind++)
        read_lines(&r, text);
    if (errors_out->len != errors_before) {
        acl_users_free(users);
        return NULL;
    }
    acl_users_put_default(users, rules, before ? acl_users_default(before)->id : 0);
    return users;
}

void acl_users_put_doubts(struct bytes text, const char *path, struct buf *warnings_out) {
    struct text_lines lines = {.rest = text};
    struct words words = {0};
    while (next_words(&lines, &words)) {
        const char *lookalike = NULL;
        for (size_t i = 0; i < words.count && lookalike == NULL; i++)
            lookalike = text_lines_find_lookalike(words.items[i]);
        if (lookalike != NULL)
            buf_printf(warnings_out, "%s:%u: %s, unless it is meant.\n", path, lines.number, lookalike);
    }
    DYNARRAY_DEINIT(&words);
}

unsigned acl_users_find_line(struct bytes text, struct bytes name) {
    struct text_lines lines = {.rest = text};
    struct words words = {0};
    bool is_found = false;
    while (!is_found && next_words(&lines, &words))
        is_found = kind_of(&words) == ACL_USER && words.count >= 2 && bytes_equal(words.items[1], name);
    DYNARRAY_DEINIT(&words);
    return is_found ? lines.number : 0;
}
