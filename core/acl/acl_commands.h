/* acl_commands.h: bitmaps of commands, and the bitmap of each ACL category.
 *
 * There is one bit per command and subcommand. The COMMAND_NONE bit represents future commands. Only `+@all` sets
 * it, and it determines whether a description starts with `+@all` or `-@all`.
 *
 * Routing-only rows (CMD_INTERNAL) use the bit of their parent command. */
#pragma once

#include "core/command/command_category.h"

enum { ACL_WORDS = (COMMAND_IDS_MAX + 63) / 64 };

struct acl_commands {
    uint64_t words[ACL_WORDS];
};

static inline bool acl_commands_has(const struct acl_commands *set, unsigned id) {
    return set->words[id / 64] >> (id % 64) & 1;
}

/* Adds (is_in) or removes a command and all its subcommands. */
void acl_commands_change(struct acl_commands *set, const struct command *command, bool is_in);

/* Returns the full set, including future commands, if is_in; otherwise the empty set. */
struct acl_commands acl_commands_all(bool is_in);

/* The commands of each category. `members` is the exact membership; `expanded` adds all subcommands of member
 * containers and is what `+@category` grants. `implied` is what `-@category` takes away: it also has the commands whose
 * flags imply the category, so that `+@all -@write` denies FT.CREATE. Immutable after acl_catalog_init; any thread may
 * read it. */
struct acl_catalog {
    struct acl_commands members[CATEGORY_COUNT];
    struct acl_commands expanded[CATEGORY_COUNT];
    struct acl_commands implied[CATEGORY_COUNT];
};

void acl_catalog_init(struct acl_catalog *catalog, bool is_sentinel);

/* Looks up a full name ("get", "config|get"), case-insensitively. Returns NULL if it is unknown or internal. */
const struct command *acl_command_find(struct bytes name);
