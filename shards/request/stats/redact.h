/* redact.h: identifies secret arguments, which MONITOR, the slow log and the server log must hide. Any thread. */
#pragma once

#include "core/command/command.h"

/* The replacement for a secret argument. */
#define REDACT_TEXT "(redacted)"

/* Returns the index from which all arguments must be hidden, or argc if none is secret. */
int redact_from(const struct command *command, int argc, const struct bytes *argv);
