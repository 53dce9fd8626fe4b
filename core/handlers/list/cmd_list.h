/* cmd_list.h: helpers shared by the list commands.
 *
 * The blocking, moving and multi-key commands are all built from the same pushes and pops. A helper changes the list
 * and publishes the events, and its caller chooses the effect. For example, BLPOP calls cmd_list_reply_end and
 * cmd_list_pop, and then propagates a plain LPOP with cmd_list_effect_pop. */
#pragma once

#include "core/handlers/cmd.h"
#include "core/value/list.h"

/* Returns the configured list encoding and compression settings. */
struct list_rules cmd_list_rules(const struct exec *x);

/* Parses argv[i] as LEFT or RIGHT. Returns false after replying with an error. */
bool cmd_list_arg_end(struct exec *x, int i, enum list_end *end_out) ATTR_MUST_USE;

/* Commits a modification: takes `l` and stores it back in the key's entry. Does not delete an empty list. */
void cmd_list_close(struct key_view *kv, struct list *l);

/* Pushes copies of `values`, creating the list if needed, and publishes the event; the caller emits the effect. If
 * out of memory, pushes nothing, replies with an error and returns false. */
bool cmd_list_push(struct key_view *kv, enum list_end end, const struct bytes *values,
                   size_t count) ATTR_MUST_USE;

/* Replies with the element at `end` of an existing list, as a bulk string. */
void cmd_list_reply_end(struct key_view *kv, enum list_end end);

/* Replies with an array of up to `count` elements starting at `end`. Returns its length. */
size_t cmd_list_reply_ends(struct key_view *kv, enum list_end end, size_t count);

/* Removes up to `count` elements from `end`, deletes the key if none is left, and publishes the events. The caller
 * emits the effect. */
void cmd_list_pop(struct key_view *kv, enum list_end end, size_t count);

/* Propagates LPOP or RPOP, with a count argument unless `count` is 0. */
void cmd_list_effect_pop(struct key_view *kv, enum list_end end, size_t count);

/* Moves one element from list argv[1] to list argv[2] and replies with it, or with null if the source is missing. */
void cmd_list_move(struct exec *x, enum list_end from, enum list_end to);

/* Parsed arguments of LMPOP and BLMPOP. */
struct cmd_list_mpop {
    int first_key;
    int key_count;
    enum list_end end;
    size_t count;
};

/* Parses the arguments starting with numkeys at argv[i]. Returns false after replying with an error. */
bool cmd_list_arg_mpop(struct exec *x, int i, struct cmd_list_mpop *args_out) ATTR_MUST_USE;

/* Pops from the first existing key and replies. Returns false, without replying, if none of the keys exists. */
bool cmd_list_try_mpop(struct exec *x, const struct cmd_list_mpop *args) ATTR_MUST_USE;
