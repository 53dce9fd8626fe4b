/* failpoint.h: making real disks fail on purpose, in builds for tests only (BASALT_FAILPOINTS).
 *
 * A full or broken disk is hard
 * to come by at the one moment that a test is about. So such a build looks at every operation on a real file before
 * it is carried out. What the file is for is told by its name; failpoints.def lists the places. DEBUG FAILPOINT sets
 * them. The simulated disk has faults of its own (io_sim.h).
 *
 * In all other builds nothing of this exists, and what the rest of core/io calls is empty. Any thread. */
#pragma once

#include "core/io/io.h"

enum failpoint_operation {
    FAILPOINT_OPEN, /* for writing */
    FAILPOINT_WRITE,
    FAILPOINT_FSYNC,
    FAILPOINT_TRUNCATE,
    FAILPOINT_RENAME,
    FAILPOINT_UNLINK,
    FAILPOINT_FSYNC_FOLDER,
};

#if BASALT_FAILPOINTS

enum failpoint_action {
    FAILPOINT_OFF,
    FAILPOINT_EIO,    /* nothing is done, and the answer is ERR_IO */
    FAILPOINT_ENOSPC, /* nothing is done, and the answer is ERR_NOSPACE */
    FAILPOINT_SHORT,  /* of a write, the first half; then ERR_NOSPACE */
    FAILPOINT_DELAY,  /* it is done later */
    FAILPOINT_EXIT, /* the process ends before it, with status FAILPOINT_EXIT_STATUS, as if it were killed there */
    FAILPOINT_HANG, /* it blocks until the failpoint is set to another action */
};

enum { FAILPOINT_EXIT_STATUS = 86 };

struct failpoint_order {
    enum failpoint_action action;
    uint64_t delay_ms; /* of FAILPOINT_DELAY */
    uint64_t times;    /* so many operations are hit; 0: all */
    uint64_t skip;     /* after so many have passed */
};

/* What a place's name and an action's word ("delay=MS" for a delay) mean; false: nothing. */
bool failpoint_find(struct bytes name, unsigned *point_out);
bool failpoint_parse(struct bytes action, struct failpoint_order *order_out);

/* Replaces what was ordered for the place. */
void failpoint_set(unsigned point, const struct failpoint_order *order);

/* Obeys the variable BASALT_FAILPOINT, which holds a place, an action and perhaps the two numbers: for what happens
 * before anybody can be asked. Once, at the start. */
void failpoint_read_environment(void);

/* The place's name, and how many operations have come by since the start. Places count from 0 to failpoint_count() -
 * 1. */
unsigned failpoint_count(void);
const char *failpoint_name(unsigned point, uint64_t *seen_out);

/* To be asked before an operation; anything but ERR_OK is its answer. failpoint_write leaves in `data` what is to be
 * written all the same. */
enum err failpoint_path(enum failpoint_operation operation, const char *path);
enum err failpoint_file(enum failpoint_operation operation, int fd);
enum err failpoint_write(int fd, struct bytes *data);

#else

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
