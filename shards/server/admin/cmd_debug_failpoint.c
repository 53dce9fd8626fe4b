/* cmd_debug_failpoint.c: DEBUG FAILPOINT, which injects I/O errors in test builds (core/io/failpoint.h).
 *
 * Without arguments it lists the failpoints with their hit counts, so that a test can verify that one was reached. */
#include "core/base/min_max.h"
#include "shards/server/admin/cmd_debug_state.h"

#include "core/handlers/cmd.h"
#include "core/io/failpoint.h"

#if BASALT_FAILPOINTS

static void failpoint_list(struct resp_out *out) {
    resp_array(out, failpoint_count());
    for (unsigned i = 0; i < failpoint_count(); i++) {
        uint64_t seen;
        const char *name = failpoint_name(i, &seen);
        resp_array(out, 2);
        resp_bulk_cstr(out, name);
        resp_int(out, (int64_t)seen);
    }
}

/* Parses optional argument `at`, default 0. Returns false after replying with an error. */
static bool failpoint_number(struct exec *x, int at, uint64_t *number_out) {
    int64_t number = 0;
    if (x->argc > at && (!cmd_arg_int(x, at, &number)))
        return false;
    *number_out = (uint64_t)MAX_OF(number, 0);
    return true;
}

void cmd_debug_state_failpoint(struct exec *x) {
    struct failpoint_config order;
    unsigned point;
    if (x->argc == 2) {
        failpoint_list(x->out);
        return;
    }
    if (x->argc == 3 || !failpoint_find(x->argv[2], &point) || !failpoint_parse(x->argv[3], &order)) {
        resp_errorf(x->out, "ERR no such failpoint or action");
        return;
    }
    if (!failpoint_number(x, 4, &order.times) || !failpoint_number(x, 5, &order.skip))
        return;
    failpoint_set(point, &order);
    resp_ok(x->out);
}

#endif
