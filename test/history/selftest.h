/* selftest.h: the checker against histories whose verdict is known. */
#pragma once

#include <stdio.h>

/* Prints each result to `out`; returns true if all pass. */
bool selftest_run(FILE *out);
