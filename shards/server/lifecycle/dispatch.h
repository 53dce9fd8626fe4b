/* dispatch.h: the tables that map a command's ID to its handler. */
#pragma once

#include "core/exec/exec.h"

/* command_id_end handlers, by command id; constant. */
exec_handler *const *dispatch_handlers(void);

/* The handlers for Sentinel mode, where the sentinel itself handles PUBLISH (hello messages) and ROLE. */
exec_handler *const *dispatch_sentinel_handlers(void);
