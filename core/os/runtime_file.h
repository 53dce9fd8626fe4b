/* runtime_file.h: a file that announces a running server and is deleted when it stops: PID file or UNIX socket.
 *
 * Another server may have taken the name over by then, and the working directory may have changed. All calls block.
 * Thread: one at a time. */
#pragma once

#include <stdbool.h>
#include <sys/stat.h>

/* All zeros: no file. */
struct runtime_file {
    char path[4096]; /* absolute */
    struct stat status;
};

/* Records that this process has just finished creating the file. */
void runtime_file_adopt(struct runtime_file *file, const char *path);

/* Deletes the adopted file, if there is one and nobody has replaced or written it since. */
void runtime_file_remove(const struct runtime_file *file);

/* True if both describe one file, which was not written in between. */
bool runtime_file_is_same(const struct stat *a, const struct stat *b);
