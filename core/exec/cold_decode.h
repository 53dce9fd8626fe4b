/* cold_decode.h: turns the exact form of a cold value (core/rdb/rdb_exact.h) into an entry. */
#pragma once

#include "core/config/sections/encodings.h"
#include "core/exec/exec.h"
#include "core/rdb/rdb_exact.h"

/* Like rdb_exact_load, with the seeds and limits of `engine`. On the thread that runs the engine. */
static inline struct entry *cold_decode(const struct engine *engine, const struct entry *stub,
                                        struct rdb_reader *r, enum rdb_loaded *result_out) {
    struct rdb_rules rules = {
        .list = {config_encodings(engine->config)->list_max_listpack_size,
                 config_encodings(engine->config)->list_compress_depth, engine->list_element_max},
        .zset.seed = engine->hash_seed,
        .hash.seed = engine->hash_seed,
    };
    return rdb_exact_load(stub, r, rules, result_out);
}
