/* slow_disk.c: an in-memory FUSE file with a fixed write latency.
 *
 * Usage: basalt-slow-disk FILE MICROSECONDS
 *
 * It models a network volume: each write costs one round trip regardless of size, writes may overlap, and there is
 * no cache to flush. bench/lib/disk.py creates a file system on it, so journal writes are delayed too.
 * FILE stays mounted until the process is terminated. */
#define FUSE_USE_VERSION 31

#include <errno.h>
#include <fuse.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <time.h>

static const size_t DISK_BYTES = (size_t)2 << 30;
static const long SECOND_NS = 1000000000;

struct disk {
    char *bytes;
    long write_ns;
};

/* Returns when a write that starts now is complete. */
static struct timespec disk_schedule(const struct disk *disk) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    long ns = now.tv_sec * SECOND_NS + now.tv_nsec + disk->write_ns;
    return (struct timespec){ns / SECOND_NS, ns % SECOND_NS};
}

static int disk_getattr(const char *path, struct stat *stat_out, struct fuse_file_info *file) {
    (void)path, (void)file;
    *stat_out = (struct stat){.st_mode = S_IFREG | 0600, .st_nlink = 1, .st_size = (off_t)DISK_BYTES};
    return 0;
}

static int disk_read(const char *path, char *to, size_t len, off_t offset, struct fuse_file_info *file) {
    const struct disk *disk = fuse_get_context()->private_data;
    (void)path, (void)file;
    if ((size_t)offset + len > DISK_BYTES)
        return -EINVAL;
    memcpy(to, disk->bytes + offset, len);
    return (int)len;
}

static int disk_write(const char *path, const char *from, size_t len, off_t offset,
                      struct fuse_file_info *file) {
    struct disk *disk = fuse_get_context()->private_data;
    (void)path, (void)file;
    if ((size_t)offset + len > DISK_BYTES)
        return -ENOSPC;
    struct timespec until = disk_schedule(disk);
    memcpy(disk->bytes + offset, from, len);
    clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL);
    return (int)len;
}

int main(int argc, char **argv) {
    static const struct fuse_operations operations = {
        .getattr = disk_getattr, .read = disk_read, .write = disk_write};
    long us = argc == 3 ? strtol(argv[2], NULL, 10) : 0;
    if (us <= 0 || us > SECOND_NS / 1000) {
        fprintf(stderr, "usage: %s FILE MICROSECONDS (at most a second)\n", argv[0]);
        return 2;
    }
    struct disk disk = {
        .bytes =
            mmap(NULL, DISK_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0),
        .write_ns = us * 1000,
    };
    if (disk.bytes == MAP_FAILED) {
        perror("memory for the disk");
        return 1;
    }
    prctl(PR_SET_TIMERSLACK, 1UL);
    char foreground[] = "-f";
    char threads[] = "-omax_idle_threads=10";
    char *words[] = {argv[0], foreground, threads, argv[1], NULL};
    return fuse_main(4, words, &operations, &disk);
}
