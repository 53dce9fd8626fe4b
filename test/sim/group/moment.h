/* moment.h: chooses when a fault begins. */
#pragma once

#include "test/sim/group/deployment.h"

/* The two ends of a message that is in flight, in a random order. Each may be NULL. */
struct moment {
    struct node *first, *second;
};

/* Blocks until a random moment of the step, or of the few seconds after it. The operator logs an action when it sets
 * `*has_step_ended`. */
struct moment moment_await(const bool *has_step_ended);

/* Call it shortly before a step, so that the messages of that step count as new. */
void moment_forget_words(void);

/* For io_sim_options.on_send. */
void moment_on_send(unsigned from_host, unsigned to_host, struct bytes data);
