/* cmd_himport.c: HIMPORT PREPARE, DISCARD, DISCARDALL. HIMPORT SET is in core/handlers/hash/cmd_hash_import.c. */
#include "core/base/mem.h"
#include "core/exec/exec.h"
#include "net/fieldsets.h"

#include <stdlib.h>

static int compare_fields(const void *a, const void *b) {
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

static bool has_duplicates(int count, const struct bytes *fields) {
    struct bytes *sorted = mem_alloc((size_t)count * sizeof *sorted);
    memcpy(sorted, fields, (size_t)count * sizeof *sorted);
    qsort(sorted, (size_t)count, sizeof *sorted, compare_fields);
    bool is_found = false;
    for (int i = 1; i < count && !is_found; i++)
        is_found = bytes_equal(sorted[i - 1], sorted[i]);
    mem_free(sorted);
    return is_found;
}

/* HIMPORT PREPARE fieldset field [field ...] */
void cmd_himport_prepare(struct exec *x) {
    if (has_duplicates(x->argc - 3, x->argv + 3)) {
        resp_errorf(x->out, "ERR duplicate field name in fieldset");
        return;
    }
    fieldsets_put(x->conn, x->argv[2], x->argc - 3, x->argv + 3);
    resp_ok(x->out);
}

/* HIMPORT DISCARD fieldset */
void cmd_himport_discard(struct exec *x) {
    resp_int(x->out, fieldsets_drop(x->conn, x->argv[2]));
}

/* HIMPORT DISCARDALL */
void cmd_himport_discardall(struct exec *x) {
    resp_int(x->out, fieldsets_drop_all(x->conn));
}
