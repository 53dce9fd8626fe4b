/* config_locale.h: the order of strings that locale-collate selects, for SORT ALPHA and Lua's comparisons.
 *
 * setlocale would change the process under the feet of the other threads. So each configuration has a locale object of
 * its own, which is as immutable as the rest of it. Thread: any. */
#pragma once

struct config;

/* False if the order is that of strcmp. */
bool config_locale_collates(const struct config *cfg);

/* Compares like strcoll. */
int config_locale_compare(const struct config *cfg, const char *a, const char *b);
