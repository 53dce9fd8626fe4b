/* cmd_docs.h: the reply of COMMAND DOCS. */
#pragma once

#include "core/handlers/cmd.h"

/* Writes a command's name followed by its documentation map, including subcommands. */
void cmd_docs_reply(struct exec *x, const struct command *c);
