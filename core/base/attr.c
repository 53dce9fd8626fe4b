/* attr.c: the assertion failure handler.
 *
 * Writes one line to stderr without allocating or using stdio buffers, then aborts. The server's SIGABRT handler adds
 * registers, a backtrace and the state of the shards. */
#include "core/base/attr.h"

#include "core/base/min_max.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

void attr_must_failed(const char *condition, const char *file, int line) {
    char text[512];
    int n = snprintf(text, sizeof text, "=== BASALT BUG: must(%s) failed at %s:%d\n", condition, file, line);
    if (n > 0) {
        size_t bytes = MIN_OF((size_t)n, sizeof text - 1);
        ssize_t written = write(STDERR_FILENO, text, bytes);
        (void)written;
    }
    abort();
}
