/* modules.c: reports the built-in modules, with the fields that Redis 8.8.0 reports for its built-in vector sets. */
#include "core/exec/modules.h"

const struct data_type_module *modules_find_by_command(const struct command *command) {
    if (command->group == GROUP_SEARCH)
        return &data_type_modules()[MODULE_SEARCH];
    return command_has_type(command) ? data_type_get((enum value_type)command->group)->module : NULL;
}

const struct data_type_module *modules_of(const struct config *config) {
    static const struct data_type_module none = {NULL, 0};
    return config->is_sentinel ? &none : data_type_modules();
}

void modules_reply_list(struct exec *x) {
    const struct data_type_module *modules = modules_of(x->engine->config);
    size_t count = 0;
    while (modules[count].name != NULL)
        count++;
    resp_array(x->out, count);
    for (size_t i = 0; i < count; i++) {
        resp_map(x->out, 4);
        resp_bulk_cstr(x->out, "name");
        resp_bulk_cstr(x->out, modules[i].name);
        resp_bulk_cstr(x->out, "ver");
        resp_int(x->out, modules[i].version);
        resp_bulk_cstr(x->out, "path");
        resp_bulk_cstr(x->out, "");
        resp_bulk_cstr(x->out, "args");
        resp_array(x->out, 0);
    }
}
