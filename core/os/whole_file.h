/* whole_file.h: small files that are read and replaced as a whole: the configuration, the aclfile. */
#pragma once

#include "core/base/buf.h"

/* Appends the file. False: errno says why. */
bool whole_file_read(const char *path, struct buf *text) ATTR_MUST_USE;

/* Replaces the file at once: whoever reads it sees the old text or the new one. False: errno says why, and the old
 * one is there. */
bool whole_file_replace(const char *path, struct bytes text) ATTR_MUST_USE;
