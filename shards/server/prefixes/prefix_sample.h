/* prefix_sample.h: a sample of keys, weighted by their bytes, that does not depend on the order in which they are seen.
 *
 * The *priority* of a key is its bytes divided by a hash of its name, scaled to (0, 1]. The sample is the keys with the
 * highest priorities (Duffield, Lund and Thorup, "Priority sampling for estimation of arbitrary subset sums", JACM
 * 2007). So it has every very large key, and is the same however the keys are divided among shards.
 *
 * A shard collects *candidates*, the keys above the sample's threshold, and the coordinator merges them. Each
 * struct belongs to one thread at a time, and begins zeroed. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/dynarray.h"

enum { PREFIX_SAMPLE_KEYS = 4096 };

struct sampled_key {
    double priority;
    uint64_t bytes;
    int db;
    uint8_t name_len;
    char name[]; /* key_segment_name */
};

struct prefix_candidates DYNARRAY(struct sampled_key *);

struct prefix_sample {
    struct prefix_candidates heap; /* the lowest priority first */
    double threshold;              /* the lowest priority of a full sample; otherwise 0 */
    size_t bytes;                  /* of `heap` and its keys */
};

/* Adds a copy of the key to `candidates` if it could enter the sample. Several threads may share `sample` for this. */
void prefix_sample_offer(const struct prefix_sample *sample, int db, struct bytes key, uint64_t bytes,
                         struct prefix_candidates *candidates);

/* Takes all candidates, and leaves that array empty. */
void prefix_sample_merge(struct prefix_sample *sample, struct prefix_candidates *candidates);

/* Gives the key with the lowest priority, for mem_free. The sample must not be empty. Its threshold stays. */
struct sampled_key *prefix_sample_pop(struct prefix_sample *sample);

/* Frees the keys and the array. Also for the heap of a sample. */
void prefix_candidates_deinit(struct prefix_candidates *candidates);
