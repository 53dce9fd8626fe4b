/* cmd_set.h: helpers shared by the set commands. */
#pragma once

#include "core/handlers/cmd.h"
#include "core/value/set.h"

/* Returns the configured encoding thresholds, with a new hash seed. */
struct set_rules cmd_set_rules(struct exec *x);

/* Opens a set for reading. Returns false, with set_out->object NULL, if the key is missing or has another type. In
 * the latter case it also replies WRONGTYPE and sets *is_error_out. */
bool cmd_set_open_read(struct exec *x, struct bytes key, struct set *set_out, bool *is_error_out);

/* Writes a member as a bulk string. */
void cmd_set_reply(struct resp_out *out, const struct set_member *member);

/* Commits a modification: stores `set` back in the key's entry. If it is empty, deletes the key and returns true.
 * The caller emits effects and events. */
bool cmd_set_close(struct key_view *kv, struct set set);
