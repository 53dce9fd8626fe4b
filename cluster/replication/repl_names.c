/* repl_names.c: applies repl-command-names. */
#include "cluster/replication/repl_names.h"

#include "core/command/command_id.h"
#include "core/config/sections/replication.h"

static struct bytes original_name(const struct command *command) {
    return bytes_of(command->fullname, strcspn(command->fullname, "|"));
}

struct bytes repl_names_choose(const struct engine *engine, const struct command *command,
                               struct bytes original) {
    if (config_replication(engine->config)->repl_command_names != REPL_NAMES_RENAMED)
        return original;
    struct bytes current = command_names_current(engine->names, command);
    return current.len == 0 || bytes_equal_nocase(current, original) ? original : current;
}

bool repl_names_is_known(const struct engine *engine, const struct command *command, struct bytes name) {
    enum repl_command_names setting = config_replication(engine->config)->repl_command_names;
    return (setting == REPL_NAMES_RENAMED || bytes_equal_nocase(name, original_name(command))) &&
           (setting == REPL_NAMES_ORIGINAL ||
            bytes_equal_nocase(name, command_names_current(engine->names, command)));
}

bool repl_names_can_relay(const struct engine *engine, const struct conn_request *request) {
    const struct command *command = request->command;
    if (command == NULL || !command_arity_ok(command, request->argc) || command->group == GROUP_SEARCH)
        return true;
    bool is_needed = command->id == COMMAND_SELECT ? !bytes_is_word(request->argv[1], "0")
                                                   : (command->flags & (CMD_WRITE | CMD_MAY_REPLICATE)) != 0;
    return !is_needed || repl_names_is_known(engine, command, request->argv[0]);
}

const struct command *repl_names_find(const struct engine *engine, bool is_from_stock, int argc,
                                      const struct bytes *argv) {
    bool prefers_renamed =
        is_from_stock || config_replication(engine->config)->repl_command_names == REPL_NAMES_RENAMED;
    return command_names_find_either(engine->names, prefers_renamed, argc, argv);
}

bool repl_names_is_ambiguous(const struct engine *engine, const struct conn_request *request) {
    return request->command != NULL &&
           request->command != repl_names_find(engine, false, request->argc, request->argv);
}

struct bytes repl_names_translate(const struct engine *engine, int argc, const struct bytes *argv) {
    const struct command *command = repl_names_find(engine, true, argc, argv);
    return command == repl_names_find(engine, false, argc, argv) ? argv[0] : original_name(command);
}

void repl_names_resolve(const struct engine *engine, bool is_from_stock, struct conn_request *request) {
    const struct command *command = repl_names_find(engine, is_from_stock, request->argc, request->argv);
    if (command == request->command)
        return;
    request->command = command;
    request->is_simple = request->has_hash = false;
}
