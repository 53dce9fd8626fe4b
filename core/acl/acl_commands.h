/* acl_commands.h: sets of commands, and the categories as such sets.
 *
 * A set has a bit for each command and subcommand. The bit of COMMAND_NONE stands for commands that are yet to come:
 * it is set by `+@all` alone, and decides whether a set is described by what it has or by what it lacks.
 *
 * Rows that exist for routing only (CMD_INTERNAL) have no bit; who may run the command that they belong to may run
 * them. */
#pragma once

#include "core/command/command_category.h"

enum { ACL_WORDS = (COMMAND_COUNT + 63) / 64 };

struct acl_commands {
    uint64_t words[ACL_WORDS];
};

static inline bool acl_commands_has(const struct acl_commands *set, unsigned id) {
    return set->words[id / 64] >> (id % 64) & 1;
}

/* Adds the command with all its subcommands to the set, or takes them out. */
void acl_commands_change(struct acl_commands *set, const struct command *command, bool is_in);

/* The set of all commands, present and to come, or of none. */
struct acl_commands acl_commands_all(bool is_in);

/* The categories. A container in a category brings its subcommands with it, even those that are not in the category;
 * how well a set suits a category is judged by the members alone. Constant once made; any thread may read it. */
struct acl_catalog {
    struct acl_commands members[CATEGORY_COUNT];
    struct acl_commands expanded[CATEGORY_COUNT];
};

void acl_catalog_init(struct acl_catalog *catalog);

/* The command whose bit counts for this row: the row itself, or its container's. */
const struct command *acl_command_of(const struct command *row);

/* The command called so ("get", "config|get"), in any case; NULL: there is none. */
const struct command *acl_command_find(struct bytes name);

/* True if the command has subcommands with bits of their own. */
bool acl_command_is_container(const struct command *command);
