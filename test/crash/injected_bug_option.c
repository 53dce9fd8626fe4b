/* injected_bug_option.c: lets the environment variable BASALT_INJECTED_BUG choose the bug that a server has. Only the
 * server of the preset `injected` links this file. */
#include "shards/runtime/injected_bugs.h"

#include <stdlib.h>

static enum injected chosen_bug;

__attribute__((constructor)) static void choose_bug(void) {
    const char *number = getenv("BASALT_INJECTED_BUG");
    chosen_bug = number != NULL ? (enum injected)strtol(number, NULL, 10) : INJECTED_NOTHING;
}

enum injected injected_bugs_current(void) {
    return chosen_bug;
}
