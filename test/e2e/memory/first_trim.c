/* first_trim.c: a library for LD_PRELOAD that aborts unless the first malloc_trim comes from the main thread. */
#define _GNU_SOURCE
#include <malloc.h>
#include <stdlib.h>
#include <unistd.h>

int malloc_trim(size_t pad) {
    static bool is_ready;
    (void)pad;
    if (gettid() == getpid())
        is_ready = true;
    if (!is_ready)
        abort();
    return 0;
}
