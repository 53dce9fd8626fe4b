/* config_journal.h: lets a text file that must be overwritten in place survive a crash (ADR 157).
 *
 * Before the text changes, a record with the new text is appended and made durable. It is cut off afterwards.
 *
 *   bytes  contents
 *   16     a NUL and "basalt-update:\n"
 *   n      the new text
 *   8      its CRC-64, little-endian
 *
 * Any thread. */
#pragma once

#include "core/base/buf.h"

/* Appends the record for `text`. */
void config_journal_put(struct buf *out, struct bytes text);

/* Returns the length of what precedes a complete or partial record; file.len if there is none. */
size_t config_journal_offset(struct bytes file);

/* Replaces the contents of a file by its text: that of a complete record, or else what precedes a partial one. */
void config_journal_apply(struct buf *file);
