/* optimization.h: switches for measuring what an optional mechanism gains.
 *
 *   if (OPTIMIZATION(listpack_finder) && lookups >= 8) ...
 *
 * OPTIMIZATION is the constant true, so it costs nothing. bench/compare/mechanisms.py builds the server with
 * -DBASALT_SWITCHES. There, it is false for the one name in the environment variable BASALT_WITHOUT. Each name needs a
 * row in that script, and the server must give the same replies without it. Any thread. */
#pragma once

#ifdef BASALT_SWITCHES
#include <stdlib.h>
#include <string.h>

/* Returns 1 for on and -1 for off, so that 0 can mean "not read yet". */
static inline signed char optimization_read(const char *name) {
    const char *without = getenv("BASALT_WITHOUT");
    return without != NULL && strcmp(without, name) == 0 ? -1 : 1;
}

#define OPTIMIZATION(name)                                                                                   \
    __extension__({                                                                                          \
        static signed char state;                                                                            \
        state > 0 || (state == 0 && (state = optimization_read(#name)) > 0);                                 \
    })
#else
#define OPTIMIZATION(name) 1
#endif
