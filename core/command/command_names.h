/* command_names.h: the rename-command mapping from client-visible names to commands.
 *
 * The command table itself never changes. The AOF, COMMAND replies and all internal code use the original names.
 *
 * The mapping is built at startup and is immutable afterwards, so any thread may read it. */
#pragma once

#include "core/command/command.h"

struct command_names;

/* Gives an empty mapping. */
struct command_names *command_names_new(void);
void command_names_free(struct command_names *names);

/* Restricts an empty mapping to the commands of a sentinel. */
void command_names_select_sentinel(struct command_names *names);

/* Renames the command currently called `from` (case-insensitive); an empty `to` disables it. Copies `to`. Does
 * nothing for a command in command_absent.h. On failure returns false, changes nothing and points *why_out to a static
 * message. */
bool command_names_rename(struct command_names *names, struct bytes from, struct bytes to,
                          const char **why_out);

/* Borrows the name by which clients call `command` or its container; empty if it is disabled. */
struct bytes command_names_current(const struct command_names *names, const struct command *command);

/* The slow path of command_names_find, for a mapping that is not NULL. */
const struct command *command_names_find_changed(const struct command_names *names, int argc,
                                                 const struct bytes *argv);

/* Like command_find, with the renames in `names` applied. `names` may be NULL if nothing is renamed. */
static inline const struct command *command_names_find(const struct command_names *names, int argc,
                                                       const struct bytes *argv) {
    return LIKELY(!names) ? command_find(argc, argv) : command_names_find_changed(names, argc, argv);
}

/* The static name under which Redis propagates a search command that writes. */
struct bytes command_names_propagated(const struct command *command);

/* Looks up a command from an AOF or a replication stream, which may contain both original and renamed names. If a name
 * was taken from one command and given to another, `prefers_renamed` selects the latter. It also knows the names that
 * Redis uses only for propagation, such as _FT._CREATEIFNX. `names` may be NULL. */
const struct command *command_names_find_either(const struct command_names *names, bool prefers_renamed,
                                                int argc, const struct bytes *argv);
