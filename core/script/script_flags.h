/* script_flags.h: the shebang line of a script, such as "#!lua flags=no-writes,allow-oom". Thread: any. */
#pragma once

#include "core/script/script_vm.h"

/* Parses the line if `text` starts with "#!". *flags_out gets enum script_flag bits. *skip_out is the offset
 * of the line feed, which keeps line numbers intact, or 0 without a shebang. On failure returns false and
 * appends the reply text to `error`. */
bool script_flags_read(struct bytes text, uint32_t *flags_out, size_t *skip_out, struct buf *error);

/* Returns the flag with this name, ignoring case, or 0. */
uint32_t script_flags_find(struct bytes word);

/* Returns the name of flag `i` in FUNCTION LIST order, or NULL past the last. */
const char *script_flags_name(unsigned i, uint32_t *flag_out);
