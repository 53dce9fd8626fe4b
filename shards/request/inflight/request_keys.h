/* request_keys.h: the key hashes of a request, as key locks and the AOF use them. */
#pragma once

#include "core/command/command.h"

#include <stdint.h>

struct request;
struct shard;

/* Collects the hashes of all keys of the request into `hashes` (at most max, which is not 0); returns their number,
 * which may be more than max. A request that publishes has KEY_LOCKS_SUBSCRIBERS among them. */
unsigned request_key_hashes(const struct shard *shard, const struct request *request, uint64_t *hashes,
                            unsigned max);

/* True if the request may access keys that request_key_hashes does not list: a whole-keyspace command, SORT with key
 * patterns, a script that may build key names, or an EXEC with one of these. The caller holds the shard's baton. */
bool request_has_undeclared_keys(struct shard *shard, const struct request *request);

/* True for a command that may read keys on any shard: SORT with patterns, or one with TRAIT_FINDS_KEYS. */
bool request_finds_keys(const struct command *command, int argc, const struct bytes *argv);
