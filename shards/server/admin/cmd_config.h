/* cmd_config.h: the part of CONFIG SET that FT.CONFIG SET shares. Thread: the one that runs shard 0. */
#pragma once

#include "core/exec/exec.h"

/* Sets directives as CONFIG SET does, and replies once every shard has the new values. Borrows `words`, which are
 * `word_count` names and values in turn. The caller has checked that the directives may change now, and that none
 * needs another thread (live_config_needs_thread). */
void cmd_config_set_directives(struct exec *x, const struct bytes *words, int word_count);
