/* request_keys.h: the key hashes of a request, as key locks and the AOF use them. */
#pragma once

#include <stdint.h>

struct request;
struct shard;

/* Collects the hashes of all keys of the request into `hashes` (at most max); returns their number, which may be more
 * than max. */
unsigned request_key_hashes(const struct shard *shard, const struct request *request, uint64_t *hashes,
                            unsigned max);
