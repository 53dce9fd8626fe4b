/* script_keys.h: static check that a script uses only its declared keys.
 *
 * A script that may use an undeclared key of another shard needs an undo log and delays later commands until
 * it ends. Scripts that pass this check skip both. Thread: any. */
#pragma once

#include "core/base/bytes.h"

#include <stdbool.h>

/* True if every command in `text` takes its keys from KEYS; false if not, or if unknown. */
bool script_keys_are_declared(struct bytes text);
