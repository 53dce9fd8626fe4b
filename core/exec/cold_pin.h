/* cold_pin.h: keeps the value of a stub readable while the stub is outside its table (I2 of cold.h). */
#pragma once

#include <stdint.h>

struct engine;
struct entry;
struct keyspace_compressor;

/* Zeroed: nothing is pinned. Fields are private. */
struct cold_pin {
    uint64_t location;                      /* of the record on flash, or 0 */
    struct keyspace_compressor *compressor; /* which counts a use of `method`, or NULL */
    unsigned method;
};

/* Pins `e` if it is a stub. `e` may be NULL. `engine` may be any that this thread runs. */
struct cold_pin cold_pin(const struct engine *engine, const struct entry *e);

/* Ends a pin, also on another shard. */
void cold_unpin(const struct engine *engine, struct cold_pin pin);
