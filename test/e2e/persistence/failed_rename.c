/* failed_rename.c: a library for LD_PRELOAD that fails the rename of a repaired file, NAME.fixed, to its final name. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <string.h>

int renameat(int from_dir, const char *from, int to_dir, const char *to) {
    const char *suffix = strrchr(from, '.');
    if (suffix == NULL || strcmp(suffix, ".fixed") != 0)
        return renameat2(from_dir, from, to_dir, to, 0);
    errno = EIO;
    return -1;
}
