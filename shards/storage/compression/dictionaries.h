/* dictionaries.h: the server's dictionaries, and which of them each kind of value (value_kind.h) is compressed with.
 *
 * A *method* is the number that a stub keeps (entry_method). METHOD_PLAIN is zstd without a dictionary, and each higher
 * one is a slot for a dictionary. A shard counts its own uses of each method, and has a *hold* on the dictionary while
 * that count is not 0. So compressing, expanding and deleting values writes no shared cache line.
 *
 *   I1  A slot keeps its dictionary while it has a hold. Only a hold, or a stub or pin under some shard's hold, allows
 *       reading `codec` without the mutex.
 *   I2  A dictionary has pieces of the values of one database, and compresses only values of that database.
 *   I3  A kind's word names no method whose slot is empty or flushed.
 *   I4  The mutex guards all writes. The atomic fields may be read without it, as hints that publish nothing.
 *
 * Any thread may call these functions. */
#pragma once

#include "core/base/mem.h"
#include "core/base/sync.h"
#include "shards/storage/compression/compress_zstd.h"

#include <pthread.h>
#include <stdatomic.h>

enum {
    METHOD_PLAIN = 1,
    METHOD_COUNT = 64,
    DICTIONARY_KINDS_MAX = 256,
};

struct dictionary {
    struct compress_dictionary *codec; /* NULL: the slot is empty */
    size_t bytes;                      /* counted in used_memory */
    int db;
    bool was_used;      /* a shard has held it */
    int64_t created_ms; /* monotonic */
};

/* What shards need to know of a kind. Zeroed: nothing is known. */
struct kind_advice {
    unsigned method;  /* 0: there is no dictionary */
    bool is_sampled;  /* a sample is being collected (training.h) */
    bool is_hopeless; /* the values do not compress */
};

/* The state of a kind, for training.c. It is zeroed when its place gets another kind. */
struct kind_history {
    unsigned probes;       /* in this window */
    unsigned windows;      /* since the last training */
    unsigned futile_count; /* trainings in a row that have changed nothing */
    double ratio_sum;      /* of the probes */
    double expected_ratio; /* 0: the kind has never been trained */
    bool lacked_room;      /* the last training could not add a dictionary */
    bool is_due, is_busy;  /* it needs a sample; it has one, open or in training */
};

/* server->dictionaries */
struct dictionaries {
    /* Rarely written. A word is the kind, and its struct kind_advice. */
    alignas(CACHE_LINE_BYTES) _Atomic uint64_t kind_words[DICTIONARY_KINDS_MAX];
    atomic_uint special_count; /* kinds that are sampled or hopeless */
    atomic_uint version;       /* changes when values should be looked at again (compression_sweep.h) */
    atomic_uint swaps;         /* counts SWAPDB, which can move a database past a running review */
    _Atomic uint64_t flushed;  /* bit m: the database of method m was flushed */
    atomic_uint count;         /* of dictionaries */
    atomic_size_t bytes;       /* of all dictionaries */
    atomic_uint largest_bytes; /* see cold_compressor; any shard raises it, without the mutex */
    struct dictionary slots[METHOD_COUNT];

    alignas(CACHE_LINE_BYTES) pthread_mutex_t mutex;
    unsigned holds[METHOD_COUNT];
    struct kind_history histories[DICTIONARY_KINDS_MAX];
};

void dictionaries_init(struct dictionaries *all);
void dictionaries_deinit(struct dictionaries *all);

/* Does not lock. */
struct kind_advice dictionaries_advise(const struct dictionaries *all, uint64_t kind);

/* NULL for 0 and METHOD_PLAIN (I1). */
static inline const struct compress_dictionary *dictionaries_codec(const struct dictionaries *all,
                                                                   unsigned method) {
    return all->slots[method].codec;
}

static inline bool dictionaries_is_flushed(const struct dictionaries *all, unsigned method) {
    return (atomic_load_explicit(&all->flushed, memory_order_relaxed) >> method & 1) != 0;
}

/* Takes a shard's hold. With a `kind`, it returns false unless the method is still that kind's. With 0, the caller has
 * a stub that uses the method. */
bool dictionaries_hold(struct dictionaries *all, unsigned method, uint64_t kind);

/* Takes a hold on the kind's dictionary that does not count as a use. Returns its method, or 0 if there is none. */
unsigned dictionaries_borrow(struct dictionaries *all, uint64_t kind);

/* Ends a hold of either sort. */
void dictionaries_release(struct dictionaries *all, unsigned method);

/* Frees the dictionaries that no value uses any more, and those that none has come to use for long, or at all if
 * `is_enabled` is false. On a shard, and not during a load. */
void dictionaries_trim(struct dictionaries *all, int64_t now_ms, bool is_enabled);

/* ---- with the mutex ---- */

/* The place of a kind, or -1. With `may_add`, a new kind takes a free place, or that of a kind which has nothing. */
int dictionaries_find_kind(struct dictionaries *all, uint64_t kind, bool may_add);
struct kind_advice dictionaries_advice_at(const struct dictionaries *all, int place);
void dictionaries_set_advice(struct dictionaries *all, int place, struct kind_advice advice);

/* Takes `codec` into the slot of `method`, which must be empty, or with 0 into any. Returns the method, or 0 without
 * taking anything if no slot is empty. On a shard. */
unsigned dictionaries_add(struct dictionaries *all, unsigned method, struct compress_dictionary *codec,
                          int db, int64_t now_ms);

/* Forgets the kinds of the databases first_db..last_db, and lets their dictionaries compress nothing more. */
void dictionaries_flush(struct dictionaries *all, int first_db, int last_db);

/* Forgets the kinds of both databases. Their next training finds the dictionaries again. */
void dictionaries_swap(struct dictionaries *all, int a, int b);
