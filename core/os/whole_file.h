/* whole_file.h: small files that are read and replaced as a whole: the configuration, the aclfile. */
#pragma once

#include "core/base/buf.h"
#include "core/io/io_fs.h"

/* Reads the file's text (config_redo.h) into the empty `text`. Returns false and sets errno on failure. */
bool whole_file_read(struct io_fs *fs, const char *path, struct buf *text) ATTR_MUST_USE;

/* Replaces the file's text atomically and durably. False: errno says why, and the file has the old text or, if the disk
 * failed late, the new one. A file that is a mount point is overwritten in place. */
bool whole_file_replace(struct io_fs *fs, const char *path, struct bytes text) ATTR_MUST_USE;

/* Like whole_file_replace, for state that must be saved for a failover to proceed. If the disk is full or the directory
 * is not writable, it overwrites the file in place. On a full disk, overwriting needs no space unless the file grows by
 * a block, but it is not atomic. Creates a missing directory. */
bool whole_file_save_state(struct io_fs *fs, const char *path, struct bytes text) ATTR_MUST_USE;
