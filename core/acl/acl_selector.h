/* acl_selector.h: one set of permissions: commands, patterns of keys, patterns of channels.
 *
 * A user has one such set for itself (the root) and may have more, written in parentheses; a command may run if one
 * of them allows all of it. Rules change a selector one after another: `+get`, `-@string`, `~cache:*`, `%R~*`,
 * `&news`. */
#pragma once

#include "core/acl/acl_commands.h"

/* What is wrong with a rule. */
enum acl_error {
    ACL_ERROR_NONE,
    ACL_ERROR_COMMAND, /* there is no such command or category */
    ACL_ERROR_SYNTAX,
    ACL_ERROR_ALL_KEYS,     /* a pattern where all keys are allowed already */
    ACL_ERROR_ALL_CHANNELS, /* the same for channels */
    ACL_ERROR_NO_PASSWORD,  /* to be removed, and not there */
    ACL_ERROR_HASH,         /* not 64 lower-case hexadecimal digits */
    ACL_ERROR_SUBCOMMAND,   /* a first argument of a subcommand */
    ACL_ERROR_COUNT
};

/* Redis's text, without a full stop. */
const char *acl_error_text(enum acl_error error);

enum acl_permission { ACL_READ = 1, ACL_WRITE = 2 };

struct acl_pattern {
    char *text;
    size_t len;
    unsigned tag; /* of a key: enum acl_permission, one or both; of a first argument: the command's id */
};

struct acl_patterns {
    struct acl_pattern *items;
    size_t count;
};

struct acl_selector {
    struct acl_commands commands;
    bool has_all_keys;
    bool has_all_channels;
    struct acl_patterns keys;
    struct acl_patterns channels;
    struct acl_patterns first_args; /* `+select|0`: commands that may run with these first arguments only */
};

/* Allows nothing, except all channels if `acl-pubsub-default` says so. */
void acl_selector_init(struct acl_selector *selector, bool has_all_channels);
void acl_selector_deinit(struct acl_selector *selector);

/* Makes `copy_out` (not initialised) an independent copy. */
void acl_selector_copy(const struct acl_selector *selector, struct acl_selector *copy_out);

/* Changes the selector by one rule; after a fault it is as it was. */
enum acl_error acl_selector_apply(struct acl_selector *selector, const struct acl_catalog *catalog,
                                  struct bytes rule) ATTR_MUST_USE;

/* Names and patterns have neither blanks nor NULs, so that rules can be written in a line. */
bool acl_text_has_whitespace(struct bytes text);

static inline struct bytes acl_pattern_text(const struct acl_pattern *pattern) {
    return bytes_of(pattern->text, pattern->len);
}
