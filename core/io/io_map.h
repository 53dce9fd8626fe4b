/* io_map.h: stores 64-bit words into a file through a shared mapping, without a system call.
 *
 * A store is in the page cache when it returns, so it survives a process crash. Where the file cannot be mapped (some
 * network file systems, the simulated disk) a store is an ordinary write. One thread uses a map at a time. */
#pragma once

#include "core/io/io.h"

/* All zero: closed. Fields are private. */
struct io_map {
    struct io_fs *fs;
    int fd;     /* valid if base is NULL */
    void *base; /* the mapping */
    size_t bytes;
};

/* Maps the first `bytes` of a file that is at least that long and open for reading and writing. Takes `fd`. */
void io_map_open(struct io_map *map, struct io_fs *fs, int fd, size_t bytes);

/* Does nothing if the map is closed. */
void io_map_close(struct io_map *map);

/* Stores `value`, little-endian, at `offset`, a multiple of 8. Fails if the file system refuses to dirty the page
 * (it is read-only after an error, or copy-on-write and full); the word is unchanged then. */
enum err io_map_store(struct io_map *map, size_t offset, uint64_t value) ATTR_MUST_USE;

/* The process's SIGBUS handler must call this first. If the thread is inside io_map_store, that call fails and this
 * one does not return. Async-signal-safe. */
void io_map_on_sigbus(void);
