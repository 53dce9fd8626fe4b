/* repl_counters.h: the replication counters of INFO, which both roles add to. */
#pragma once

#include <stdint.h>

/* Since the start or CONFIG RESETSTAT. */
struct repl_counters {
    uint64_t full_syncs, partial_syncs, partial_sync_errors, output_bytes, input_bytes, apply_errors;
};
