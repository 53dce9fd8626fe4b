/* io_fs_at.h: the real file system as seen from an open directory.
 *
 * Relative paths keep naming the files of that directory when it is renamed or the working directory changes. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct io_fs;

/* Gives a file system for any thread. Borrows `dir_fd` until io_fs_at_free. Its descriptors are ordinary ones: they
 * outlive it and work with io_fs_real. */
struct io_fs *io_fs_at_new(int dir_fd);

/* Does nothing for NULL. */
void io_fs_at_free(struct io_fs *fs);

/* True for io_fs_real and for a result of io_fs_at_new; false for a simulated disk. Use this instead of comparing with
 * io_fs_real wherever a file system from io_fs_at_new can occur. */
bool io_fs_is_real(const struct io_fs *fs);

/* Identifies a file by its birth time, because inode numbers are reused at once. Uses the inode number if the file
 * system records no birth time. Returns 0 if neither is known. */
uint64_t io_fs_identify(const struct io_fs *fs, int fd);
