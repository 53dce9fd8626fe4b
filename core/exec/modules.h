/* modules.h: how clients see the types that Redis implements in modules and Basalt has built in (core/types/types.def).
 * Thread: any. */
#pragma once

#include "core/exec/exec.h"
#include "core/value/data_type.h"

/* The module that has this command in Redis, or NULL. */
const struct data_type_module *modules_find_by_command(const struct command *command);

/* The modules that this server reports: data_type_modules, or none in a sentinel. A NULL name ends the array. */
const struct data_type_module *modules_of(const struct config *config);

/* Replies with the array of MODULE LIST and HELLO. */
void modules_reply_list(struct exec *x);
