/* harness_handlers.c: the parts of test/unit/core/handlers/cmd_harness.h that depend on the tables of commands and
 * directives, so that its tests do not.
 *
 * Connection and server handlers are mostly in upper layers, so they are declared weak and tests link without them. */
#include "core/command/command_id.h"
#include "core/config/sections/clients.h"
#include "core/exec/exec.h"

#define HARNESS_SCOPE_KEY
#define HARNESS_SCOPE_SPLIT
#define HARNESS_SCOPE_LEND
#define HARNESS_SCOPE_ALL
#define HARNESS_SCOPE_CONN        __attribute__((weak))
#define HARNESS_SCOPE_SUBSCRIBERS __attribute__((weak))
#define HARNESS_SCOPE_NODE        __attribute__((weak))
#define HARNESS_SCOPE_MULTI       __attribute__((weak))
/* These handlers are in upper layers too, despite their scope. */
#pragma weak cmd_cluster_countkeysinslot
#pragma weak cmd_cluster_getkeysinslot
#pragma weak cmd_cluster_indexapply
#pragma weak cmd_cluster_indexinfo
#pragma weak cmd_cluster_indexoffer
#pragma weak cmd_cluster_indexpurge
#pragma weak cmd_cluster_indexput
#pragma weak cmd_cluster_skipkey
#pragma weak cmd_debug_reload
#pragma weak cmd_eval
#pragma weak cmd_eval_ro
#pragma weak cmd_evalsha
#pragma weak cmd_evalsha_ro
#pragma weak cmd_fcall
#pragma weak cmd_fcall_ro
#pragma weak cmd_ft_aliasadd
#pragma weak cmd_ft_aliasdel
#pragma weak cmd_ft_aliasupdate
#pragma weak cmd_ft_alter
#pragma weak cmd_ft_create
#pragma weak cmd_ft_drop
#pragma weak cmd_ft_dropindex
#pragma weak cmd_ft_info
#pragma weak cmd_ft_list
#pragma weak cmd_ft_restoreifnx
#pragma weak cmd_ft_synupdate
#pragma weak cmd_rm
#define COMMAND(id, name, handler, arity, flags, scope, ...)            HARNESS_##scope exec_handler handler;
#define SUBCOMMAND(parent, id, name, handler, arity, flags, scope, ...) HARNESS_##scope exec_handler handler;
#include "core/command/commands.def"
#undef COMMAND
#undef SUBCOMMAND
__attribute__((weak)) exec_handler cmd_debug_reload, cmd_migrate, cmd_trimslots, cmd_cluster_flushslot,
    cmd_eval, cmd_eval_ro, cmd_evalsha, cmd_evalsha_ro, cmd_fcall, cmd_fcall_ro;
#define COMMAND(id, name, handler, ...)            [COMMAND_##id] = handler,
#define SUBCOMMAND(parent, id, name, handler, ...) [COMMAND_##parent##_##id] = handler,

exec_handler *const harness_handlers[COMMAND_COUNT] = {
#include "core/command/commands.def"
};

void harness_set_bulk_limit(struct config *config, uint64_t bytes) {
    config_clients_mut(config)->proto_max_bulk_len = bytes;
}
