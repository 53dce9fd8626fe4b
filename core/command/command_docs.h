/* command_docs.h: syntax, tips and deprecation notes from command_docs.def. Constant; usable from any thread. */
#pragma once

#include "core/command/command.h"

struct command_docs {
    const char *fullname;
    const char *syntax;           /* see command_docs.def */
    const char *tips;             /* separated by spaces */
    const char *deprecated_since; /* NULL if not deprecated */
    const char *replaced_by;
    bool is_system; /* meant for servers and tests, not for applications */
};

/* Returns the command's documentation, with empty strings if it has none; never NULL. Uses linear search. */
const struct command_docs *command_docs_get(const struct command *c);
