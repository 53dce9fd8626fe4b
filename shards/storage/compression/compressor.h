/* compressor.h: one shard's part of compression, and the functions that turn values into stubs and back. Private to
 * shards/storage/compression. The caller holds the shard's baton. */
#pragma once

#include "core/base/dynarray.h"
#include "core/ds/hashtable.h"
#include "core/exec/cold.h"
#include "core/keyspace/evict_pool.h"
#include "shards/runtime/shard.h"
#include "shards/storage/compression/dictionaries.h"
#include "shards/storage/memory/recent_uses.h"

enum { COMPRESSOR_DICTIONARY_BYTES_MAX = 64 << 10 }; /* a larger value gains little from a dictionary */

/* A new value that training.h wants to see. The keyspace reports it in the middle of a command, so it is read later. */
struct noted_value {
    const struct keyspace *ks; /* only compared */
    uint64_t hash, kind;
    bool is_probe;
};

/* shard->compressor */
struct compressor {
    struct cold_compressor cold;
    struct shard *shard;
    bool is_configured;  /* compression-enabled; cold.keyspace.is_enabled may be set without it */
    bool has_been_used;  /* values may have been compressed since the start */
    bool compresses_all; /* compress-all-values */
    struct DYNARRAY(struct engine *) loading; /* the engines whose values a load lets this shard compress */
    size_t seen_bytes; /* of the compressible values, at the end of the last iteration */
    struct task poll;  /* a delayed task that only ends the shard's sleep */

    /* compressor.c. The sums are over the values in all tables that the shard fills or frees. */
    _Atomic int64_t value_count, stored_bytes, plain_bytes;
    struct compress_zstd zstd;
    struct buf form;
    bool has_worked;                    /* `zstd` was used since `rested_ms` */
    int64_t rested_ms;                  /* monotonic */
    uint64_t holds;                     /* bit m: this shard has a hold on method m */
    _Atomic int64_t uses[METHOD_COUNT]; /* stubs and pins; atomic because any thread may end a use */
    int64_t probe_countdown;            /* in bytes of new values */
    struct rng rng;                     /* not the engine's, whose numbers a retried script must draw again */
    struct DYNARRAY(struct noted_value) noted;

    struct { /* compression_copies.c */
        struct hashtable table;
        struct link list;
        size_t bytes;
        struct mem_exemption taken; /* values that requests have taken in this iteration */
        int64_t parked_bytes;       /* the part of the budget for cold values that `taken` has */
        struct recent_uses recent;
    } copies;

    struct { /* compression_sweep.c */
        struct task task;
        bool is_running;
        bool is_review, needs_review;
        bool has_unseen;  /* values that were there before compression was turned on have no mark yet */
        unsigned version; /* of the dictionaries, at the last review */
        unsigned swaps;   /* dictionaries.swaps when the sweep began */
        int db;
        uint64_t position;
        struct DYNARRAY(uint64_t) hashes; /* of the keys before `position` that are still to do */
        uint64_t commands;                /* of the engine, after the last slice */
        int64_t scan_ns;                  /* spent by this sweep on finding keys */
        int64_t ended_ms, rest_ms;        /* monotonic; the next sweep waits at least this long */
    } sweep;
};

static inline struct compressor *compressor_of(struct cold_compressor *cold) {
    return CONTAINER_OF(cold, struct compressor, cold);
}

/* The values that are compressed in RAM. */
static inline size_t compressor_value_count(const struct compressor *c) {
    return (size_t)atomic_load_explicit(&c->value_count, memory_order_relaxed);
}

void compressor_init(struct compressor *c, struct shard *shard);
void compressor_deinit(struct compressor *c);

/* True if the type and size of a value allow compressing it. `bytes` is its entry_bytes. */
bool compressor_suits(const struct compressor *c, const struct entry *e, size_t bytes);

/* The entry_size of a value's stub, without the compressed bytes. */
size_t compressor_stub_bytes(const struct entry *e);

/* The most compressed bytes that are worth keeping in place of a value whose entry_bytes is `bytes`. */
size_t compressor_stored_bytes_max(size_t bytes, size_t stub_bytes);

/* These implement cold_compressor_ops.pack and .expand. */
struct entry_packed compressor_pack(struct cold_compressor *cold, int db, const struct entry *e,
                                    struct bytes form);
struct bytes compressor_expand(struct cold_compressor *cold, struct entry_packed packed);

/* Gives the stub for a value that suits, or NULL if that would not save enough. */
struct entry *compressor_make_stub(struct compressor *c, int db, const struct entry *e);

/* Gives the value of a compressed stub, or NULL if memory is lacking or the stub is corrupt. */
struct entry *compressor_make_value(struct compressor *c, const struct entry *stub);

/* Replaces a compressible value with its stub, or else takes its mark. Nothing may point into the value. Returns the
 * work, in nanoseconds. */
int64_t compressor_compress(struct compressor *c, struct engine *engine, const struct evict_victim *victim);

/* True for a stub in RAM that was compressed without a dictionary, but could have one. */
bool compressor_lacks_dictionary(const struct compressor *c, const struct entry *e);

/* Like compressor_compress, for a stub whose method may be outdated. */
int64_t compressor_renew(struct compressor *c, struct engine *engine, const struct evict_victim *victim);

/* If the kind of a plain value has no dictionary, shows the value to the training as if it were new, and returns true.
 * A load can bring all values of a kind while the samples are in use for other kinds. */
bool compressor_offer_if_untrained(struct compressor *c, const struct keyspace *ks, int db,
                                   const struct entry *e);

/* Passes the noted values on to training.h. No command may be running. */
void compressor_report_noted(struct compressor *c);

/* Gives up the holds without a use, and the buffers if they have not been used for a while. */
void compressor_trim(struct compressor *c);

/* True if compressor_trim may still have work. */
bool compressor_has_spare(const struct compressor *c);
