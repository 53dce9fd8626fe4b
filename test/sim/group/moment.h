/* moment.h: chooses when a fault begins. */
#pragma once

#include "test/sim/group/deployment.h"

/* The two ends of a message that is in flight, in a random order. Each may be NULL. */
struct moment {
    struct node *first, *second;
};

/* Blocks until a random moment in the next few seconds. */
struct moment moment_await(void);

/* Call it shortly before a step, so that the messages of that step count as new. */
void moment_forget_words(void);

/* For io_sim_options.on_send. */
void moment_on_send(unsigned from_host, unsigned to_host, struct bytes data);
