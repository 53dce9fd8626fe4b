/* shifted_clock.c: a wall clock that a test can set, preloaded into the server by test_clock.py.
 *
 * The file that SHIFTED_CLOCK names holds one number, the seconds to add, and is read on every clock call. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>

static int (*real_gettime)(clockid_t clock, struct timespec *t);
static volatile const int64_t *shift_s;

__attribute__((constructor)) static void begin(void) {
    int fd = open(getenv("SHIFTED_CLOCK"), O_RDONLY);
    shift_s = mmap(NULL, sizeof *shift_s, PROT_READ, MAP_SHARED, fd, 0);
    *(void **)&real_gettime = dlsym(RTLD_NEXT, "clock_gettime");
}

int clock_gettime(clockid_t clock, struct timespec *t) {
    if (real_gettime == NULL) /* another library's constructor */
        begin();
    int result = real_gettime(clock, t);
    if (clock == CLOCK_REALTIME)
        t->tv_sec += *shift_s;
    return result;
}
