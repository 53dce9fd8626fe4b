/* training.h: decides when a kind of value needs a dictionary, and has it trained on a background thread.
 *
 *   probes ----> due ----> sampled ----> in training ----> a new dictionary, an existing one, none, or hopeless
 *
 * A shard reports a *probe*, the ratio of one new value, about once for each 128 KiB of them. A kind is due after its
 * first probes, and whenever the mean of a *window* of probes departs from the ratio of its last training. The shards
 * then add all its new values to a sample. The caller holds the shard's baton. */
#pragma once

#include "shards/runtime/background_io.h"
#include "shards/storage/compression/dictionaries.h"
#include "shards/storage/compression/trial.h"

enum { TRAINING_SAMPLES_MAX = 4 };

/* The fields belong to training.c, and are guarded by the mutex of the dictionaries. During SAMPLE_CLOSED, the trial,
 * the message and the results belong to the job instead. */
struct training_sample {
    enum { SAMPLE_FREE, SAMPLE_OPEN, SAMPLE_CLOSED } state;
    uint64_t kind;         /* 0: its database was flushed or swapped while the sample was closed */
    int64_t opened_ms;     /* monotonic */
    unsigned other_probes; /* of other kinds, since its last value */
    bool is_unsent;        /* closed by the shard that has the mutex, which sends it after the unlock */
    struct trial trial;
    struct message message; /* takes a closed sample to shard 0 */
    struct background_io job;
    const struct dictionaries *all;
    uint64_t rivals;          /* bit m: the job holds method m, and compares with it */
    bool may_add;             /* the server has room for another dictionary */
    struct bytes candidate;   /* a dictionary in `trial`; empty unless it is clearly better than all rivals */
    unsigned best_rival;      /* 0: no dictionary */
    struct trial_ratio ratio; /* of the winner */
    int64_t cpu_ns;
};

/* server->training */
struct training {
    struct training_sample samples[TRAINING_SAMPLES_MAX];
    atomic_uint closed_count; /* a hint, except on shard 0 after training_stop */
    bool is_stopped;
    uint64_t finished_count, cpu_ns; /* on shard 0; since the start or CONFIG RESETSTAT */
};

void training_deinit(struct training *training);

/* Reports a new value of a kind. `form` is the start of its exact form. `ratio` is that of a probe, or 0 if the value
 * is only for the kind's sample. */
void training_add(struct shard *shard, uint64_t kind, struct bytes form, double ratio);

/* Trains with the open samples as they are, because no more values will come. Those that are too small are dropped. */
void training_end_samples(struct shard *shard);

/* True while a better dictionary may be about to arrive. Any thread. */
static inline bool training_is_running(const struct training *training) {
    return atomic_load_explicit(&training->closed_count, memory_order_relaxed) != 0;
}

/* Discards the samples of the databases first_db..last_db. Call it with the mutex of the dictionaries. */
void training_discard(struct server *server, int first_db, int last_db);

/* Lets no further training begin. On shard 0, which then waits until training_is_running is false. */
void training_stop(struct server *server);
