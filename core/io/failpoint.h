/* failpoint.h: fault injection for real files, in test builds only (BASALT_FAILPOINTS).
 *
 * Each file operation is matched against failpoints.def by operation and file name. DEBUG FAILPOINT sets the action.
 * In other builds the hooks are empty. The simulated disk has its own fault injection (test/sim). Any thread. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/err.h"

enum failpoint_operation {
    FAILPOINT_OPEN, /* for writing */
    FAILPOINT_WRITE,
    FAILPOINT_FSYNC,
    FAILPOINT_TRUNCATE,
    FAILPOINT_RENAME,
    FAILPOINT_UNLINK,
    FAILPOINT_FSYNC_DIR,
    FAILPOINT_DIRECT_READ, /* io_fs_read and io_fs_write do not check these two; their callers may */
    FAILPOINT_DIRECT_WRITE,
};

#if BASALT_FAILPOINTS

enum failpoint_action {
    FAILPOINT_OFF,
    FAILPOINT_EIO,    /* fail with ERR_IO */
    FAILPOINT_ENOSPC, /* fail with ERR_NOSPACE */
    FAILPOINT_SHORT,  /* write half of the data, then fail with ERR_NOSPACE */
    FAILPOINT_DELAY,  /* sleep, then perform the operation */
    FAILPOINT_EXIT,   /* _exit(FAILPOINT_EXIT_STATUS) before the operation */
    FAILPOINT_HANG,   /* block until another action is set */
    FAILPOINT_EROFS,  /* fail with ERR_READONLY */
};

enum { FAILPOINT_EXIT_STATUS = 86 };

struct failpoint_config {
    enum failpoint_action action;
    uint64_t delay_ms; /* FAILPOINT_DELAY only */
    uint64_t times;    /* operations to affect; 0: unlimited */
    uint64_t skip;     /* operations to let through first */
};

/* Parse a failpoint name and an action (such as "eio" or "delay=MS"). Return false if it is unknown. */
bool failpoint_find(struct bytes name, unsigned *point_out);
bool failpoint_parse(struct bytes action, struct failpoint_config *config_out);

/* Replaces the failpoint's configuration. */
void failpoint_set(unsigned point, const struct failpoint_config *config);

/* Applies the environment variable BASALT_FAILPOINT="NAME ACTION [TIMES [SKIP]]", for faults during start-up. Call
 * once. Aborts on a malformed value. */
void failpoint_read_environment(void);

/* Enumerate failpoints 0 to failpoint_count() - 1. *seen_out receives the number of hits since start-up. */
unsigned failpoint_count(void);
const char *failpoint_name(unsigned point, uint64_t *seen_out);

/* Call before an operation; a result other than ERR_OK is the error that it must report. failpoint_write shortens
 * `data` to the part that must still be written. */
enum err failpoint_path(enum failpoint_operation operation, const char *path);
enum err failpoint_file(enum failpoint_operation operation, int fd);
enum err failpoint_write(int fd, struct bytes *data);

/* Like failpoint_path for an operation of IO_QUEUE_DIRECT, but never blocks. Unless *held_until_ns_out is 0, the caller
 * holds the operation back until that time, and then while failpoint_is_direct_hanging. FAILPOINT_SHORT transfers
 * nothing. */
enum err failpoint_direct(bool is_read, int64_t now_ns, int64_t *held_until_ns_out);
bool failpoint_is_direct_hanging(bool is_read);

#else

static inline enum err failpoint_direct(bool is_read, int64_t now_ns, int64_t *held_until_ns_out) {
    (void)is_read;
    (void)now_ns;
    *held_until_ns_out = 0;
    return ERR_OK;
}

static inline bool failpoint_is_direct_hanging(bool is_read) {
    (void)is_read;
    return false;
}

static inline void failpoint_read_environment(void) {
}

static inline enum err failpoint_path(enum failpoint_operation operation, const char *path) {
    (void)operation;
    (void)path;
    return ERR_OK;
}

static inline enum err failpoint_file(enum failpoint_operation operation, int fd) {
    (void)operation;
    (void)fd;
    return ERR_OK;
}

static inline enum err failpoint_write(int fd, struct bytes *data) {
    (void)fd;
    (void)data;
    return ERR_OK;
}

#endif
