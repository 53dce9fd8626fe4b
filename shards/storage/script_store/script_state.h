/* script_state.h: what one script leaves to the next, apart from keys and the variables of libraries.
 *
 * Redis has one generator for math.random, and one set of cjson's settings each for scripts and for functions. So has
 * a Basalt server, although each shard has its own interpreters. */
#pragma once

#include "core/base/attr.h"
#include "core/base/buf.h"

#include <stdatomic.h>

struct rng;

/* The settings of cjson. They change only while one thread holds all batons, so the holder of any may read them. */
struct script_settings {
    struct buf cjson; /* see script_run.settings */
    uint64_t version; /* counts the changes */
    unsigned
        flushes; /* of the scripts or functions, at the last change; a later flush restores the defaults */
};

/* A request *takes* the generator at its first draw, keeps it through its retries, and *returns* it before it replies.
 * So requests that follow each other continue one sequence, and no state is used twice. A request that finds the
 * generator taken does not wait, but starts at a random place of its cycle. Any thread. */
struct script_random {
    alignas(CACHE_LINE_BYTES) _Atomic uint64_t state; /* see script_host.random; 0: taken */
    alignas(CACHE_LINE_BYTES) atomic_bool is_seeded;  /* some script has called math.randomseed */
};

struct script_state {
    struct script_random random;
    struct script_settings of_scripts, of_functions;
};

void script_state_init(struct script_state *state);
void script_state_deinit(struct script_state *state);

/* Takes the generator. `rng` chooses the place if another request has it. */
uint64_t script_state_take_random(struct script_state *state, struct rng *rng);

/* Returns the generator at *random, unless that is 0, and sets it to 0. */
void script_state_return_random(struct script_state *state, uint64_t *random);
