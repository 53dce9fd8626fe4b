/* cmd_fcall.c: FCALL and FCALL_RO. */
#include "core/exec/exec.h"
#include "shards/execute/scripts/functions.h"
#include "shards/execute/scripts/scripting.h"

static void fcall_run(struct exec *x, bool is_read_only) {
    struct functions_found found;
    struct scripting_call call = {0};
    if (!functions_find(x->host, x->argv[1], scripting_is_attempt(x, NULL), &found, x->out))
        return;
    struct script_run run = {
        .x = x,
        .name = found.name,
        .flags = found.flags | SCRIPT_HAS_FLAGS,
        .is_function = true,
        .is_read_only = is_read_only,
        .variables = found.variables,
    };
    call.vm = found.vm;
    call.function = found.function;
    if (scripting_read_keys(x, &call, BYTES_LIT("ERR Bad number of keys provided")))
        scripting_run(x->host, &run, &call);
    functions_release(x->host, &found, run.has_changed_variables);
}

void cmd_fcall(struct exec *x) {
    fcall_run(x, false);
}

void cmd_fcall_ro(struct exec *x) {
    fcall_run(x, true);
}
