/* recorded.h: checks a register history that another program has recorded.
 *
 * Line n describes transaction n (check.h) in decimal numbers:
 *   conn sent_ns replied_ns reads {key value}... writes {key}... */
#pragma once

#include <stdio.h>

/* Returns the exit status that main.c describes. */
int recorded_check(FILE *in, FILE *why);
