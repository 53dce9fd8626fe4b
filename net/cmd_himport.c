/* cmd_himport.c: HIMPORT PREPARE, DISCARD, DISCARDALL. HIMPORT SET is in core/handlers/hash/cmd_hash_import.c. */
#include "core/exec/exec.h"
#include "net/fieldsets.h"

static struct fieldsets fieldsets_of_caller(const struct exec *x) {
    return x->is_in_script ? fieldsets_of_script(x->engine) : fieldsets_of_conn(x->conn);
}

/* HIMPORT PREPARE fieldset field [field ...] */
void cmd_himport_prepare(struct exec *x) {
    const char *error = fieldsets_put(fieldsets_of_caller(x), x->argv[2], x->argc - 3, x->argv + 3);
    if (error != NULL)
        resp_error(x->out, bytes_cstr(error));
    else
        resp_ok(x->out);
}

/* HIMPORT DISCARD fieldset */
void cmd_himport_discard(struct exec *x) {
    resp_int(x->out, fieldsets_drop(fieldsets_of_caller(x), x->argv[2]));
}

/* HIMPORT DISCARDALL */
void cmd_himport_discardall(struct exec *x) {
    resp_int(x->out, fieldsets_drop_all(fieldsets_of_caller(x)));
}
