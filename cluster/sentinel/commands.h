/* commands.h: the commands that clients and peers send to a sentinel. */
#pragma once

#include "cluster/sentinel/state.h"

/* Runs the request's handler, which writes one reply. */
void sentinel_commands_dispatch(struct sentinel *s, const struct sentinel_request *r);
