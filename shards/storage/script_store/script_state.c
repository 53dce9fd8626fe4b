/* script_state.c: the generator is one word, which only an exchange reads.
 *
 * A request that ends without returning it, such as a retry that is refused, loses only the place in the sequence: the
 * next one to draw returns its own. */
#include "shards/storage/script_store/script_state.h"

#include "core/base/rng.h"
#include "core/script/script_vm.h"

void script_state_init(struct script_state *state) {
    atomic_init(&state->random.state, SCRIPT_RANDOM_FIRST);
}

void script_state_deinit(struct script_state *state) {
    buf_deinit(&state->of_scripts.cjson);
    buf_deinit(&state->of_functions.cjson);
}

uint64_t script_state_take_random(struct script_state *state, struct rng *rng) {
    uint64_t random = atomic_exchange(&state->random.state, 0);
    return random != 0 ? random : SCRIPT_RANDOM_IS_SET | (rng_next(rng) & SCRIPT_RANDOM_BITS);
}

void script_state_return_random(struct script_state *state, uint64_t *random) {
    if (LIKELY(*random == 0))
        return;
    if ((*random & SCRIPT_RANDOM_IS_SEEDED) && !atomic_load(&state->random.is_seeded))
        atomic_store(&state->random.is_seeded, true);
    atomic_store(&state->random.state, *random);
    *random = 0;
}
