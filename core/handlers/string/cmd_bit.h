/* cmd_bit.h: helpers shared by SETBIT, GETBIT and BITFIELD. */
#pragma once

#include "core/handlers/cmd.h"

/* Parses argv[i] as a bit offset. If width > 0, "#n" means n * width. Returns false after replying with an error. */
bool cmd_bit_offset(struct exec *x, int i, unsigned width, uint64_t *offset_out) ATTR_MUST_USE;

/* Opens the key for writing and zero-extends its string to include `last_bit`. Returns the bytes as str_extend does,
 * valid until the entry changes, or NULL after replying with an error.
 * Sets *grew_out if the string was created or extended. */
char *cmd_bit_open(struct key_view *kv, struct bytes key, struct exec *x, uint64_t last_bit, bool *grew_out);
