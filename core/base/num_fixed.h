/* num_fixed.h: formats a number with a given count of decimals. Pure; does not allocate. */
#pragma once

#include "core/base/num.h"

enum { NUM_FIXED_DECIMALS_MAX = 19 };

/* Formats exactly as printf's "%.*Lf" does. `text` has room for NUM_DOUBLE_TEXT_MAX bytes. Returns the length; a NUL
 * need not follow. */
size_t num_fixed_format(char *text, long double value, unsigned decimals);
