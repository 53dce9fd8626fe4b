/* runtime_file.h: a file that announces a running server and is deleted when the server stops: the PID file or the UNIX
 * socket.
 *
 * By the time the server stops, another server may have taken the name over, and the working directory may have
 * changed. This module therefore remembers the file's absolute path and identity, and deletes only the file that this
 * process made. All calls block. Thread: one at a time. */
#pragma once

#include <stdint.h>
#include <sys/stat.h>

struct io_fs;

/* All zeros: no file. */
struct runtime_file {
    char path[4096]; /* absolute */
    struct stat status;
};

/* Records that this process has just finished creating the file. */
void runtime_file_adopt(struct runtime_file *file, const char *path);

/* Deletes the adopted file, if there is one and nobody has replaced or written it since. */
void runtime_file_remove(const struct runtime_file *file);

/* True if two results of stat describe the same file, and it was not written between them. */
bool runtime_file_is_same(const struct stat *a, const struct stat *b);

/* Adds a file's inode, size and modification time to `hash`, so that a later process can tell the file from a copy.
 * A missing file leaves the hash as it is. The device and the time of the last status change are left out, because a
 * new container may mount the volume elsewhere and change its owner. */
uint64_t runtime_file_hash(struct io_fs *fs, uint64_t hash, const char *path);
