/* tier_state.h: one shard's part of the flash tier. Private to shards/storage/flash.
 *
 * It belongs to the holder of the shard's baton. A visitor only queues reads and writes, and the shard's own thread
 * submits them. A completion may arrive inside a long command, so it only changes lists, and tier.c does the rest. */
#pragma once

#include "core/base/mem.h"
#include "core/exec/cold.h"
#include "core/io/io_read_batch.h"
#include "core/keyspace/evict_pool.h"
#include "persist/flash/tier_record.h"
#include "shards/request/gate/gate.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/request/waiting/busy.h"
#include "shards/runtime/shard.h"
#include "shards/storage/flash/tier_counters.h"
#include "shards/storage/flash/tier_split.h"
#include "shards/storage/flash/tier_status.h"
#include "shards/storage/memory/recent_uses.h"

/* Records that have survived a collection will probably live on, so they get regions of their own. */
enum tier_stream_id { TIER_STREAM_NEW, TIER_STREAM_SURVIVORS, TIER_STREAM_COUNT };

/* Reads of the queues take turns, so that a large request does not hold up the small ones. */
enum tier_queue {
    TIER_QUEUE_SMALL,
    TIER_QUEUE_LARGE,
    TIER_QUEUE_COUNT,
};

struct tier_stream {
    struct tier_region *region; /* the region that is being filled, or NULL */
    struct tier_block *open;    /* the block that is being filled, or NULL */
    size_t unwritten_bytes;     /* of its sealed blocks */
};

/* A key that is noted for a later move. */
struct tier_changed_key {
    const struct keyspace *ks; /* only compared */
    uint64_t hash;
};

struct tier {
    struct cold_tier cold;
    struct shard *shard;
    struct tier_file *file;
    struct DYNARRAY(struct engine *) engines; /* the shard's engine, and then those that it is loading */
    int64_t reset_ms; /* monotonic time of the last CONFIG RESETSTAT, or else of the first tick */
    /* The change of the live bytes that file->live_bytes lacks. Atomic, because one thread frees the engines of a
     * failed load. */
    _Atomic int64_t unpublished_bytes;
    _Atomic int64_t published_bytes; /* this shard's part of file->live_bytes */
    bool is_paused;                  /* nothing spills or is collected */
    bool is_stalled;                 /* the oldest operation has taken longer than disk-stall-timeout */
    bool is_in_blocking_pass;        /* a value_pass is blocking the thread until it ends */
    bool has_progress;               /* a task that waits for the disk may be able to go on */
    struct task poll;                /* a delayed task that only ends the shard's sleep */

    struct { /* tier_write.c */
        struct tier_stream streams[TIER_STREAM_COUNT];
        struct link blocks; /* all that are not on the device yet */
        struct link queue;  /* sealed blocks to submit */
        struct link failed; /* blocks to submit again at the next tick */
        unsigned in_flight;
        bool is_blocking;       /* each block is written at once, so those in flight take no room */
        bool is_closed;         /* the shard is stopping, and submits no more writes */
        unsigned failing_count; /* blocks that have failed repeatedly, and are not written yet */
        enum err fault;         /* the error of such a block; ERR_OK if there is none */
        uint64_t daily_bytes;   /* on shard 0: flash-write-limit at the last tick */
        int64_t credited_ns;    /* on shard 0: when file->credit_bytes was last raised */
    } write;

    struct { /* tier_read.c */
        struct link queues[TIER_QUEUE_COUNT];
        struct link in_flight;
        struct link done; /* reads whose on_done is due */
        unsigned turn;    /* the queue that was served last */
        size_t in_flight_bytes;
        atomic_uint blocking_edges;  /* beginnings and ends of blocking reads or writes; odd during one */
        struct io_read_batch batch;  /* for blocking reads */
        struct histogram *latencies; /* of the reads of single records, in microseconds */
    } read;

    struct {                     /* tier_fetch.c */
        struct hashtable values; /* by location */
        struct link decoded;     /* the values that have been decoded */
        size_t decoded_bytes;
        unsigned partial_count; /* of the fetches whose requests are running, those that lack some values */
        uint64_t slice_ticks;   /* when the running tier__run_completions began; else 0 */
        struct link postponed;  /* fetches without reads, which wait for the next slice */
        size_t command_bytes;   /* what the command that this shard runs has decoded, on any shard */
    } fetch;

    struct {                      /* tier_ahead.c */
        struct hashtable records; /* by location */
        struct link waiters;      /* struct read_ahead_waiter */
    } ahead;

    struct {              /* tier_wanted.c */
        uint64_t *hashes; /* sorted; NULL: none */
        unsigned count;
    } wanted;

    struct { /* tier_spill.c */
        struct tier_encoder encoder;
        struct eviction *borrower;    /* the last result of spill_find_borrower */
        struct tier_read *recall;     /* of a borrower's value that returns to RAM; may be NULL */
        struct evict_victim recalled; /* that value's key; the entry may be gone */
        struct buf recalled_name;
        bool has_given_up;   /* on some limit's values, so the next tick must try again */
        size_t loaded_keys;  /* at the last tier_spill__load_needs_turn */
        int64_t loose_bytes; /* the lowest spill_loose_bytes since loaded_keys changed */
        unsigned published_verdict;
        int64_t progress_ns;           /* when spill_admit_promoted last saw progress */
        struct mem_exemption promoted; /* values that writes have promoted, and that do not count yet */
        bool holds_gate;               /* this shard has closed GATE_BACKPRESSURE */
        struct DYNARRAY(struct tier_changed_key) changed; /* for flash-spill-all */
        /* The values that requests have promoted without a fetch in this iteration, oldest first, and their size. */
        struct DYNARRAY(struct tier_changed_key) unplanned;
        size_t unplanned_bytes;
    } spill;

    struct {                     /* tier_large.c */
        struct large_move *move; /* NULL unless one is under way */
        unsigned given_way;      /* moves in a row that have ended for a request */
        int64_t wary_until_ms;   /* monotonic; until then, a move needs free regions for all of its value */
    } large;

    struct {                                  /* tier_decode.c */
        struct DYNARRAY(struct fiber *) idle; /* freed at the next tick */
        unsigned count;                       /* decodings under way */
    } decode;

    struct { /* tier_promoted.c */
        struct hashtable values;
        size_t staying_bytes; /* of the values in constant use (I4 there) */
        struct link held;     /* the values that must not move for now (I5 there) */
        size_t sweep_bucket;
        uint64_t swaps; /* of databases */
        struct recent_uses recent;
    } promoted;

    struct {                         /* tier_health.c */
        struct hashtable unreadable; /* by location */
        struct link probe_order;
        struct tier_read *probe;                  /* may be NULL */
        int64_t next_probe_ms, log_period_end_ms; /* monotonic */
        unsigned logged_count;
        unsigned published[TIER_FAULT_COUNT]; /* TIER_FAULT_BLOCKED belongs to the main thread */
    } health;

    struct {                       /* tier_health_sample; belongs to the main thread */
        unsigned edges;            /* read.blocking_edges at the last sample */
        int64_t first_ms, last_ms; /* the samples that have seen the same blocking read */
    } sample;

    struct link passes;             /* each value_pass of this shard, oldest first (tier_pass.c) */
    struct link collections;        /* those that are on this shard now (tier_collect.c) */
    struct tier_snapshot *snapshot; /* NULL unless a snapshot needs cold values */
};

static inline struct tier_region *tier__region(const struct tier *tier, uint64_t location) {
    return tier_file_region(tier->file, tier_location_offset(location));
}

static inline void tier__pin(const struct tier *tier, uint64_t location) {
    if (tier_location_is_split(location))
        tier_split_retain(tier_split_find(tier->file, location), TIER_PIN);
    else
        tier_file_retain(tier__region(tier, location), TIER_PIN);
}

static inline void tier__unpin(const struct tier *tier, uint64_t location) {
    if (tier_location_is_split(location))
        tier_split_release(tier->file, tier_split_find(tier->file, location), TIER_PIN);
    else
        tier_file_release(tier->file, tier__region(tier, location), TIER_PIN);
}

/* Makes the records of a location live on this shard, or undoes one such call. */
static inline void tier__set_live(struct tier *tier, uint64_t location, bool is_live) {
    tier->cold.keyspace.on_stub(&tier->cold.keyspace, location, is_live);
}

/* The most bytes of a value that fit into one record with this key. */
static inline size_t tier__value_bytes_max(const struct tier *tier, const struct entry *e) {
    return tier->file->record_bytes_max - TIER_RECORD_HEADER_BYTES - entry_key(e).len;
}

/* Records that a value has left RAM, or that the device has taken a block. */
static inline void tier__note_progress(const struct tier *tier) {
    gate_cause_note_progress(tier->shard->server, GATE_CAUSE_FLASH);
    gate_cause_note_progress(tier->shard->server, GATE_CAUSE_FLASH_LOAD);
}

/* Replaces a victim's value with its stub. Takes the stub, and gives the victim's entry. */
static inline void tier__exchange(const struct tier *tier, const struct engine *engine,
                                  const struct evict_victim *victim, struct entry *stub) {
    tier->shard->engine.counters[COUNTER_flash_spills]++;
    tier__note_progress(tier);
    keyspace_tier_exchange(engine->dbs[victim->db], victim->hash, victim->entry, stub);
}

static inline bool tier__is_broken(const struct tier *tier) {
    return tier->write.fault != ERR_OK || tier->is_stalled;
}

static inline bool tier__is_loading(const struct tier *tier) {
    return tier->engines.count > 1 || gate_is_loading(tier->shard->server);
}

/* The live bytes of the file. They are exact for this shard. */
static inline int64_t tier__live_bytes(const struct tier *tier) {
    return atomic_load_explicit(&tier->file->live_bytes, memory_order_relaxed) +
           atomic_load_explicit(&tier->unpublished_bytes, memory_order_relaxed);
}

/* The stub in `ks`, which may be NULL, that points to this record; else NULL. */
static inline struct entry *tier__find_stub(const struct keyspace *ks, struct bytes key, uint64_t hash,
                                            uint64_t location) {
    struct entry *e = ks != NULL ? keyspace_find(ks, key, hash) : NULL;
    return e != NULL && entry_is_on_flash(e) && entry_location(e) == location ? e : NULL;
}
