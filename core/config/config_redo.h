/* config_redo.h: lets a text file that must be overwritten in place survive a crash.
 *
 * Before the text is overwritten, a record with the new text is appended to the file and made durable. Afterwards the
 * record is cut off. After a crash, a complete record provides the new text, and a partial one means that the old text
 * is still intact. The record has this layout:
 *
 *   bytes  contents
 *   16     a NUL and "basalt-update:\n"
 *   n      the new text
 *   8      the CRC-64 of the two fields above, little-endian
 *
 * Any thread. */
#pragma once

#include "core/base/buf.h"

/* Appends the record for `text`. */
void config_redo_put(struct buf *out, struct bytes text);

/* Returns the length of what precedes a complete or partial record; file.len if there is none. */
size_t config_redo_offset(struct bytes file);

/* Reduces the contents of a file, in memory, to its valid text. That is the text in the record if the record is
 * complete, and otherwise whatever precedes the record. */
void config_redo_apply(struct buf *file);
