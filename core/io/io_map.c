/* io_map.c: stores through a shared mapping.
 *
 * If the file system refuses a store to a mapping, the kernel raises SIGBUS. store_mapped sets a jump target before the
 * store, and io_map_on_sigbus jumps there from the signal handler, which turns the signal into ERR_IO. */
#include "core/io/io_map.h"

#include "core/io/io_fs_ops.h"

#include <endian.h>
#include <setjmp.h>
#include <signal.h>
#include <sys/mman.h>

static thread_local sigjmp_buf *volatile io_map_fault_target;

void io_map_open(struct io_map *map, struct io_fs *fs, int fd, size_t bytes) {
    *map = (struct io_map){.fs = fs->whole, .fd = fd, .bytes = bytes}; /* a view may be freed first */
    if (!io_fs__is_real(fs))
        return;
    void *base = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (base == MAP_FAILED)
        return;
    map->base = base;
    io_fs_close(fs, fd);
}

void io_map_close(struct io_map *map) {
    if (map->base)
        munmap(map->base, map->bytes);
    else if (map->fs)
        io_fs_close(map->fs, map->fd);
    *map = (struct io_map){0};
}

static enum err store_mapped(volatile uint64_t *to, uint64_t word) {
    sigjmp_buf target;
    if (sigsetjmp(target, 0) != 0) /* saving the signal mask would be a system call */
        return ERR_IO;
    io_map_fault_target = &target;
    *to = word;
    io_map_fault_target = NULL;
    return ERR_OK;
}

enum err io_map_store(struct io_map *map, size_t offset, uint64_t value) {
    uint64_t word = htole64(value);
    dcheck(offset % sizeof word == 0);
    dcheck(offset + sizeof word <= map->bytes);
    if (map->base)
        return store_mapped((uint64_t *)map->base + offset / sizeof word, word);
    return io_fs_write(map->fs, map->fd, bytes_of(&word, sizeof word), offset);
}

void io_map_on_sigbus(void) {
    sigjmp_buf *target = io_map_fault_target;
    sigset_t blocked;
    if (target == NULL)
        return;
    io_map_fault_target = NULL;
    sigemptyset(&blocked);
    sigaddset(&blocked, SIGBUS);
    pthread_sigmask(SIG_UNBLOCK, &blocked, NULL);
    siglongjmp(*target, 1);
}
