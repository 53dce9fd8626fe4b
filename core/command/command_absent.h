/* command_absent.h: commands and ACL categories of Redis 8.8, its bundled modules and Valkey 9.1 that Basalt lacks.
 *
 * ACL rules and rename-command may name them, so that the files of those servers load. Any other unknown name stays
 * an error, because a misspelled `-flushall` must not pass. Constant data; any thread. */
#pragma once

#include "core/base/bytes.h"

/* `name` is a full name (such as "clusterscan") or a category with its "@", in any case. Ask only after the lookup in
 * the command table has failed. */
bool command_absent_has(struct bytes name);

/* The same, for the FT.* commands only. */
bool command_absent_is_search(struct bytes name);
