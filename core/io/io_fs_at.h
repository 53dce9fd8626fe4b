/* io_fs_at.h: the real file system as seen from an open directory.
 *
 * Relative paths keep naming the files of that directory when it is renamed or the working directory changes. */
#pragma once

#include <stdbool.h>

struct io_fs;

/* Gives a file system for any thread. Borrows `dir_fd` until io_fs_at_free. Its descriptors are ordinary ones: they
 * outlive it and work with io_fs_real. */
struct io_fs *io_fs_at_new(int dir_fd);

/* Does nothing for NULL. */
void io_fs_at_free(struct io_fs *fs);

/* False for a simulated disk. Code that may get such a file system must not compare with io_fs_real instead. */
bool io_fs_is_real(const struct io_fs *fs);
