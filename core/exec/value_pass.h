/* value_pass.h: finds the values of an engine that are not in RAM, in the order in which the device has them.
 *
 * A scan of the tables meets such values (cold.h) in random order, and needs one read for each. A *pass* reads large
 * ranges instead. It may skip values, so a scan of the tables follows it, for the keys that it has not *covered*.
 * Thread: the one that runs the engine. */
#pragma once

#include "core/exec/exec.h"

/* ---- in steps, while commands run ---- */

struct value_pass;

/* True if a pass takes less time than reading this many of the engine's values one by one. */
bool value_pass_is_cheaper(const struct engine *engine, uint64_t count);

/* Gives a pass over an engine for which read_ahead_is_needed. Free it before the engine. */
struct value_pass *value_pass_new(struct engine *engine);

/* NULL is allowed. */
void value_pass_free(struct value_pass *pass);

struct value_pass_key {
    struct entry *entry; /* in its table; NULL if the step has found none */
    uint64_t hash;
    int db;
};

/* Looks at the next value, unless the pass is waiting, and charges the work to `budget`. Returns false at the end. The
 * key that it outputs is ready (read_ahead.h) until the next step. No key may be lent. */
bool value_pass_step(struct value_pass *pass, struct budget *budget, struct value_pass_key *key_out);

/* Frees the buffer of a pass that will not go on soon. The key of its last step is then no longer ready. */
void value_pass_pause(struct value_pass *pass);

/* True while the pass waits for the device. An iteration of the event loop follows. */
bool value_pass_is_waiting(const struct value_pass *pass);

/* True if a step has output this entry's key with the value that it has now, and that is still not in RAM. The
 * exception is a key that a command has changed since. */
bool value_pass_has_covered(const struct value_pass *pass, const struct entry *e);

/* ---- at once, while the engine does nothing else ---- */

struct value_pass_visitor {
    /* Borrows an entry, and the same with its value, which is NULL if it cannot be read. Must not change the keys.
     * Returns false to end the pass. */
    bool (*visit)(void *ctx, int db, const struct entry *e, const struct entry *value);
    void *ctx;
};

/* Visits each key once whose value is not in RAM. Blocks the thread. */
void value_pass_visit_cold(struct engine *engine, struct value_pass_visitor visitor);

/* Visits each key once. Blocks the thread. */
void value_pass_visit_all(struct engine *engine, struct value_pass_visitor visitor);
