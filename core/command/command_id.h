/* command_id.h: a name for the ID of each command, such as COMMAND_GET or COMMAND_CONFIG_SET.
 *
 * Every new command changes this enum, so only source files that name a command include it, and no header does.
 * Prefer a flag or trait of the command's row to a comparison of IDs. To visit all
 * commands, count up to command_id_end (command.h). */
#pragma once

#include "core/command/command.h"

enum command_id {
    COMMAND__BEFORE_FIRST = COMMAND_NONE,
#define COMMAND(id, ...)            COMMAND_##id,
#define SUBCOMMAND(parent, id, ...) COMMAND_##parent##_##id,
#include "core/command/commands.def"
#undef COMMAND
#undef SUBCOMMAND
    COMMAND_COUNT
};
