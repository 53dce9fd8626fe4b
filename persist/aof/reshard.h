/* reshard.h: moves all keys from one set of engines to a set with a different placement.
 *
 * There are two steps, and all threads must finish the first before any begins the second. In each, thread t handles
 * the engines whose index is t modulo the thread count. The source engines end up empty. */
#pragma once

#include "core/exec/exec.h"

struct reshard;

/* Borrows the arrays until reshard_free. */
struct reshard *reshard_new(struct engine **from, unsigned from_count, struct engine **to, unsigned to_count,
                            unsigned threads);
void reshard_free(struct reshard *move);

/* Step 1: removes the entries from this thread's source engines. Both steps spend `budget` only so that its owner can
 * serve clients, and go on when it is exhausted. */
void reshard_take(struct reshard *move, unsigned thread, struct budget *budget);

/* Step 2: inserts the entries into this thread's target engines. */
void reshard_put(struct reshard *move, unsigned thread, struct budget *budget);
