/* cmd_list_block.c: BLPOP, BRPOP, BLMOVE, BRPOPLPUSH and BLMPOP.
 *
 * Each handler tries the non-blocking operation and calls exec_block if there is nothing to pop. When a key becomes
 * ready, the same handler runs again (core/exec/exec.h). There is no separate code for serving blocked clients, and
 * keys are always tried in argument order. */
#include "core/handlers/list/cmd_list.h"

static void pop_or_block(struct exec *x, enum list_end end) {
    int64_t timeout_ms;
    if (!cmd_arg_timeout_seconds(x, x->argc - 1, &timeout_ms))
        return;
    for (int i = 1; i < x->argc - 1; i++) {
        struct key_view kv;
        if (!key_open_write(x, x->argv[i], &kv))
            continue;
        if (!key_check_type(&kv, VALUE_LIST))
            return;
        resp_array(x->out, 2);
        resp_bulk(x->out, kv.key);
        cmd_list_reply_end(&kv, end);
        cmd_list_pop(&kv, end, 1);
        cmd_list_effect_pop(&kv, end, 0);
        return;
    }
    exec_block(
        x, &(struct exec_block){
               .first_key = 1, .key_count = x->argc - 2, .timeout_ms = timeout_ms, .is_null_array = true});
}

/* BLPOP key [key ...] timeout */
void cmd_blpop(struct exec *x) {
    pop_or_block(x, LIST_HEAD);
}

/* BRPOP key [key ...] timeout */
void cmd_brpop(struct exec *x) {
    pop_or_block(x, LIST_TAIL);
}

/* Moves an element or blocks on the source. The destination is not checked until the source exists. */
static void move_or_block(struct exec *x, enum list_end from, enum list_end to, int64_t timeout_ms) {
    struct key_view source;
    if (key_open_write(x, x->argv[1], &source))
        cmd_list_move(x, from, to);
    else
        exec_block(x, &(struct exec_block){.first_key = 1,
                                           .key_count = 1,
                                           .timeout_ms = timeout_ms,
                                           .is_null_array = true,
                                           .is_null_if_nonblocking = true});
}

/* BLMOVE source destination LEFT|RIGHT LEFT|RIGHT timeout */
void cmd_blmove(struct exec *x) {
    enum list_end from;
    enum list_end to;
    int64_t timeout_ms;
    if (cmd_list_arg_end(x, 3, &from) && cmd_list_arg_end(x, 4, &to) &&
        cmd_arg_timeout_seconds(x, 5, &timeout_ms))
        move_or_block(x, from, to, timeout_ms);
}

/* BRPOPLPUSH source destination timeout */
void cmd_brpoplpush(struct exec *x) {
    int64_t timeout_ms;
    if (cmd_arg_timeout_seconds(x, 3, &timeout_ms))
        move_or_block(x, LIST_TAIL, LIST_HEAD, timeout_ms);
}

/* BLMPOP timeout numkeys key [key ...] LEFT|RIGHT [COUNT count] */
void cmd_blmpop(struct exec *x) {
    struct cmd_list_mpop args;
    int64_t timeout_ms;
    if (!cmd_list_arg_mpop(x, 2, &args) || !cmd_arg_timeout_seconds(x, 1, &timeout_ms))
        return;
    if (cmd_list_try_mpop(x, &args))
        return;
    exec_block(x, &(struct exec_block){.first_key = args.first_key,
                                       .key_count = args.key_count,
                                       .timeout_ms = timeout_ms,
                                       .is_null_array = true});
}
