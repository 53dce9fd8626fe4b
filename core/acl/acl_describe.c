/* acl_describe.c: derives a short list of rules from a selector.
 *
 * A selector stores a bitmap of commands, not the rules that produced it. The description starts with `+@all` if
 * future commands are allowed, otherwise with `-@all`. It then greedily removes or adds the category with the fewest
 * exceptions, as long as most of a category's commands match. Rules for single commands fix the remainder. The
 * compatibility tests compare this output with Redis's.
 *
 *   I1  `emitted` is the set produced by the rules written so far.
 *
 * Cost: O(categories^2 * bitmap words), a few microseconds. */
#include "core/acl/acl_describe.h"

#include <limits.h>

struct describer {
    const struct acl_catalog *catalog;
    const struct acl_commands *wanted;
    struct acl_commands emitted;
    struct acl_commands left; /* the target set, ignoring categories already emitted */
    bool is_adding;           /* starts from -@all and emits + rules */
    struct buf *text;
};

static unsigned count_common(const struct acl_commands *a, const struct acl_commands *b) {
    unsigned count = 0;
    for (size_t i = 0; i < ACL_WORDS; i++)
        count += (unsigned)__builtin_popcountll(a->words[i] & b->words[i]);
    return count;
}

static void change_all(struct acl_commands *set, const struct acl_commands *by, bool is_in) {
    for (size_t i = 0; i < ACL_WORDS; i++) {
        if (is_in)
            set->words[i] |= by->words[i];
        else
            set->words[i] &= ~by->words[i];
    }
}

/* Returns the category with the fewest exceptions (ties: most matches), or CATEGORY_COUNT if none helps. */
static unsigned best_category(const struct describer *d, uint32_t done) {
    unsigned best = CATEGORY_COUNT;
    unsigned fewest = UINT_MAX;
    unsigned most = 0;
    for (unsigned k = 0; k < CATEGORY_COUNT; k++) {
        const struct acl_commands *members = &d->catalog->members[k];
        unsigned on = count_common(&d->left, members);
        unsigned off = count_common(members, members) - on;
        unsigned same = d->is_adding ? on : off;
        unsigned different = d->is_adding ? off : on;
        if (done >> k & 1 || same <= different)
            continue;
        if (different < fewest || (different == fewest && same > most)) {
            best = k;
            fewest = different;
            most = same;
        }
    }
    return best;
}

static void emit_categories(struct describer *d) {
    uint32_t done = 0;
    for (unsigned best; (best = best_category(d, done)) != CATEGORY_COUNT; done |= 1U << best) {
        const struct acl_commands *expanded = &d->catalog->expanded[best];
        change_all(&d->emitted, expanded, d->is_adding); /* I1 */
        change_all(&d->left, expanded, !d->is_adding);
        buf_printf(d->text, " %c@%s", d->is_adding ? '+' : '-',
                   command_category_name((enum command_category)best));
    }
}

static void emit_command(struct describer *d, const struct command *c) {
    bool is_in = acl_commands_has(d->wanted, c->id);
    if (is_in == acl_commands_has(&d->emitted, c->id))
        return;
    acl_commands_change(&d->emitted, c, is_in); /* I1 */
    buf_printf(d->text, " %c%s", is_in ? '+' : '-', c->fullname);
}

static void emit_first_args(const struct acl_selector *selector, const struct command *c, struct buf *text) {
    for (size_t i = 0; i < selector->first_args.count; i++) {
        const struct acl_pattern *arg = &selector->first_args.items[i];
        if (arg->tag == c->id && !acl_commands_has(&selector->commands, c->id))
            buf_printf(text, " +%s|%s", c->fullname, arg->text);
    }
}

void acl_describe_commands(const struct acl_selector *selector, const struct acl_catalog *catalog,
                           struct buf *text) {
    bool is_adding = !acl_commands_has(&selector->commands, COMMAND_NONE);
    struct describer d = {
        .catalog = catalog,
        .wanted = &selector->commands,
        .emitted = acl_commands_all(!is_adding),
        .left = selector->commands,
        .is_adding = is_adding,
        .text = text,
    };
    buf_printf(text, "%c@all", is_adding ? '-' : '+');
    emit_categories(&d);
    for (unsigned id = COMMAND_NONE + 1; id < COMMAND_COUNT; id++) {
        const struct command *c = command_get((enum command_id)id);
        if (c->flags & CMD_INTERNAL)
            continue;
        emit_command(&d, c);
        if (selector->first_args.count)
            emit_first_args(selector, c, text);
    }
}

/* ---- keys, channels, users ---- */

void acl_describe_keys(const struct acl_selector *selector, struct buf *text) {
    static const char *const before[] = {
        [ACL_READ] = "%R~", [ACL_WRITE] = "%W~", [ACL_READ | ACL_WRITE] = "~"};
    if (selector->has_all_keys)
        BUF_PUT_LIT(text, "~*");
    for (size_t i = 0; i < selector->keys.count; i++) {
        const struct acl_pattern *key = &selector->keys.items[i];
        buf_printf(text, "%s%s%s", i ? " " : "", before[key->tag], key->text);
    }
}

void acl_describe_channels(const struct acl_selector *selector, struct buf *text) {
    if (selector->has_all_channels)
        BUF_PUT_LIT(text, "&*");
    for (size_t i = 0; i < selector->channels.count; i++)
        buf_printf(text, "%s&%s", i ? " " : "", selector->channels.items[i].text);
}

static void describe_selector(const struct acl_selector *selector, const struct acl_catalog *catalog,
                              struct buf *text) {
    size_t before = text->len;
    acl_describe_keys(selector, text);
    if (text->len > before)
        buf_put_char(text, ' ');
    if (!selector->has_all_channels)
        BUF_PUT_LIT(text, "resetchannels ");
    before = text->len;
    acl_describe_channels(selector, text);
    if (text->len > before)
        buf_put_char(text, ' ');
    acl_describe_commands(selector, catalog, text);
}

void acl_describe_user(const struct acl_user *user, const struct acl_catalog *catalog, struct buf *text) {
    static const char *const sanitize[] = {
        [ACL_SANITIZE_UNSET] = "",
        [ACL_SANITIZE_SKIP] = "skip-sanitize-payload ",
        [ACL_SANITIZE_YES] = "sanitize-payload ",
    };
    buf_printf(text, "%s %s%s", user->is_on ? "on" : "off", user->is_nopass ? "nopass " : "",
               sanitize[user->sanitize]);
    for (size_t i = 0; i < user->password_count; i++)
        buf_printf(text, "#%.*s ", SHA256_HEX_BYTES, user->passwords[i].hex);
    describe_selector(&user->selectors[0], catalog, text);
    for (size_t i = 1; i < user->selector_count; i++) {
        BUF_PUT_LIT(text, " (");
        describe_selector(&user->selectors[i], catalog, text);
        buf_put_char(text, ')');
    }
}
