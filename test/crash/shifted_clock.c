/* shifted_clock.c: clocks that a test can set, preloaded into the server by the fixture set_clock and by
 * test/generators.
 *
 * The file that SHIFTED_CLOCK names holds a `struct setting`, or only its first fields. It is read on every call. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>

struct setting {
    int64_t shift_s;      /* added to the time */
    int64_t stopped_at_s; /* if not 0, the clock always shows this Unix time */
    int64_t cpu_shift_s;  /* added to the CPU time of the process */
};

static int (*real_gettime)(clockid_t clock, struct timespec *t);
static volatile const struct setting *setting;

__attribute__((constructor)) static void begin(void) {
    int fd = open(getenv("SHIFTED_CLOCK"), O_RDONLY);
    setting = mmap(NULL, sizeof *setting, PROT_READ, MAP_SHARED, fd, 0);
    *(void **)&real_gettime = dlsym(RTLD_NEXT, "clock_gettime");
}

int clock_gettime(clockid_t clock, struct timespec *t) {
    if (real_gettime == NULL) /* another library's constructor */
        begin();
    int result = real_gettime(clock, t);
    if (clock == CLOCK_REALTIME && setting->stopped_at_s != 0)
        *t = (struct timespec){.tv_sec = setting->stopped_at_s};
    else if (clock == CLOCK_REALTIME)
        t->tv_sec += setting->shift_s;
    else if (clock == CLOCK_PROCESS_CPUTIME_ID)
        t->tv_sec += setting->cpu_shift_s;
    return result;
}
