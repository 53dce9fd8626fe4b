/* acl_describe.c: finding few rules that say what a set of commands is.
 *
 * Problem: a selector keeps which commands it allows, not by which rules that came about. People want to read rules,
 * and files must give the same set again.
 *
 * The way is Redis's, because its texts are compared with ours: begin with `+@all` if commands to come are allowed,
 * else with `-@all`. Then take categories greedily, each time the one in which the set differs least from "all of it"
 * (or "none of it"), as long as more of it agrees than differs. At last name single commands until the set is exact.
 *
 * I1  `said` is the set that the rules written so far give.
 *
 * Cost: categories squared times the words of a set; some microseconds. */
#include "core/acl/acl_describe.h"

#include <limits.h>

struct describer {
    const struct acl_catalog *catalog;
    const struct acl_commands *wanted;
    struct acl_commands said;
    struct acl_commands left; /* the wanted set, where categories that were said count as settled */
    bool is_adding;           /* from -@all, by plus */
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

/* The category that says most with the fewest exceptions; CATEGORY_COUNT if none is worth it. */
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

static void say_categories(struct describer *d) {
    uint32_t done = 0;
    for (unsigned best; (best = best_category(d, done)) != CATEGORY_COUNT; done |= 1U << best) {
        const struct acl_commands *expanded = &d->catalog->expanded[best];
        change_all(&d->said, expanded, d->is_adding); /* I1 */
        change_all(&d->left, expanded, !d->is_adding);
        buf_printf(d->text, " %c@%s", d->is_adding ? '+' : '-',
                   command_category_name((enum command_category)best));
    }
}

static void say_command(struct describer *d, const struct command *c) {
    bool is_in = acl_commands_has(d->wanted, c->id);
    if (is_in == acl_commands_has(&d->said, c->id))
        return;
    acl_commands_change(&d->said, c, is_in); /* I1 */
    buf_printf(d->text, " %c%s", is_in ? '+' : '-', c->fullname);
}

static void say_first_args(const struct acl_selector *selector, const struct command *c, struct buf *text) {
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
        .said = acl_commands_all(!is_adding),
        .left = selector->commands,
        .is_adding = is_adding,
        .text = text,
    };
    buf_printf(text, "%c@all", is_adding ? '-' : '+');
    say_categories(&d);
    for (unsigned id = COMMAND_NONE + 1; id < COMMAND_COUNT; id++) {
        const struct command *c = command_get((enum command_id)id);
        if (c->flags & CMD_INTERNAL)
            continue;
        say_command(&d, c);
        if (selector->first_args.count)
            say_first_args(selector, c, text);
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
