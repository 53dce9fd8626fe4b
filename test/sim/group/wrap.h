/* wrap.h: puts a function of the simulator in place of one that the server calls.
 *
 * The linker redirects the server's calls of each function with a WRAP (ld --wrap; cmake/tests.cmake lists the files),
 * so the server needs no hooks for them. It can redirect only calls between translation units, and a directory is
 * compiled as one unit. A function of the server can therefore be wrapped only for the callers in other directories.
 *
 * Outside a simulated process, each wrapper calls the real function. */
#pragma once

#include "test/sim/group/machine.h"

/* The machine of the calling thread, or NULL. */
static inline struct machine *calling_machine(void) {
    return simulation.current != NULL ? simulation.current->machine : NULL;
}

/* Begins the definition of the simulated version of a function. `arguments` repeats the names of the `parameters`. */
#define WRAP(type, name, parameters, arguments)                                                              \
    type __real_##name parameters;                                                                           \
    type __wrap_##name parameters;                                                                           \
    static type simulated_##name parameters;                                                                 \
    type __wrap_##name parameters {                                                                          \
        __extension__({ return (calling_machine() != NULL ? simulated_##name : __real_##name) arguments; }); \
    }                                                                                                        \
    static type simulated_##name parameters
