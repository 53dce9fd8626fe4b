/* training.c: the life of a sample.
 *
 *   I1  A kind has at most one sample, and its history has is_busy exactly then.
 *   I2  A closed sample is in one message or job, and only shard 0 frees it.
 *   I3  A new dictionary must beat those of its database on values that it was not trained on. So kinds that are alike
 *       share one, and data that stays the same causes no new ones.
 *
 * A new dictionary is kept if it beats all of its database by 8 % on the eighth of the sample that was set aside. A
 * kind is hopeless if nothing saves an eighth, and its new values then get no mark. Old values keep their old
 * dictionary, which suits them best.
 *
 * Only a few kinds are sampled at a time, and a load may bring all values of another meanwhile. So while a kind has no
 * dictionary, its values are also probed and sampled when they are compressed, and in a review.
 *
 * A small kind may never fill its sample, which therefore makes way for a waiting kind after a while. A kind that has
 * found no room for its dictionary is trained again as soon as there is some. */
#include "shards/storage/compression/training.h"

#include "core/base/time_units.h"
#include "core/config/memory_policy.h"
#include "core/io/io_system.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/server.h"
#include "shards/storage/compression/compressor.h"
#include "shards/storage/compression/value_kind.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"

#include <limits.h>
#include <math.h>

#define TRAINING_DRIFT    0.12  /* a window whose ratio differs by this fraction makes its kind due */
#define TRAINING_GAIN     0.92  /* I3: of the best rival's ratio */
#define TRAINING_HOPELESS 0.875 /* a kind with a higher ratio is left alone */

enum {
    TRAINING_FIRST_PROBES = 2,
    TRAINING_WINDOW_PROBES = 32,
    TRAINING_DOUBLINGS_MAX = 3,           /* of the window, one for each futile training */
    TRAINING_WINDOWS_MAX = 64,            /* new data may have the old ratio, so a kind is then due anyway */
    TRAINING_PATIENCE_MS = 10 * MS_PER_S, /* after which an open sample makes way for another kind */
    TRAINING_PATIENCE_PROBES = 16,        /* it also does after so many probes without a value of its kind */
    TRAINING_SAVING_DIVISOR = 6,          /* dictionaries may also take this part of what compression saves */
};

void training_deinit(struct training *training) {
    for (unsigned i = 0; i < TRAINING_SAMPLES_MAX; i++)
        trial_deinit(&training->samples[i].trial);
}

/* ---- on the background thread ---- */

static void job_work(struct background_io *job) {
    struct training_sample *sample = CONTAINER_OF(job, struct training_sample, job);
    int64_t begun_ns = io_clock_ns(CLOCK_THREAD_CPUTIME_ID);
    sample->best_rival = 0;
    sample->ratio = trial_ratio(&sample->trial, NULL);
    double plain_ratio = sample->ratio.of_bytes;
    for (unsigned method = METHOD_PLAIN + 1; method < METHOD_COUNT; method++) {
        if (!(sample->rivals >> method & 1))
            continue;
        struct trial_ratio ratio = trial_ratio(&sample->trial, dictionaries_codec(sample->all, method));
        if (ratio.of_bytes < MIN_OF(sample->ratio.of_bytes, plain_ratio * TRAINING_GAIN)) {
            sample->best_rival = method;
            sample->ratio = ratio;
        }
    }
    struct compress_dictionary *candidate = sample->may_add ? trial_train(&sample->trial) : NULL;
    struct trial_ratio ratio = candidate != NULL ? trial_ratio(&sample->trial, candidate) : sample->ratio;
    bool is_better =
        ratio.of_bytes < MIN_OF(sample->ratio.of_bytes * TRAINING_GAIN, TRAINING_HOPELESS); /* I3 */
    sample->candidate =
        is_better ? trial_keep(&sample->trial, compress_dictionary_content(candidate)) : BYTES_NONE;
    if (is_better)
        sample->ratio = ratio;
    compress_dictionary_free(candidate);
    mem_purge(); /* the trainer has used 12 MB, which go back only if this thread keeps no block */
    sample->cpu_ns = io_clock_ns(CLOCK_THREAD_CPUTIME_ID) - begun_ns;
}

/* ---- with the mutex ---- */

static void set_sampled(struct dictionaries *all, int place, bool is_sampled) {
    struct kind_advice advice = dictionaries_advice_at(all, place);
    advice.is_sampled = is_sampled;
    dictionaries_set_advice(all, place, advice);
}

/* Ends the tie between a sample and its kind (I1). */
static void sample_leave_kind(struct dictionaries *all, struct training_sample *sample) {
    int place = sample->kind != 0 ? dictionaries_find_kind(all, sample->kind, false) : -1;
    sample->kind = 0;
    if (place < 0)
        return;
    set_sampled(all, place, false);
    all->histories[place].is_busy = false;
}

static void sample_free(struct dictionaries *all, struct training_sample *sample) {
    sample_leave_kind(all, sample);
    trial_deinit(&sample->trial);
    sample->state = SAMPLE_FREE;
}

/* Applies the result of a job to its kind. */
static void sample_apply(struct shard *shard, struct training_sample *sample, int place) {
    struct dictionaries *all = shard->server->dictionaries;
    struct kind_history *history = &all->histories[place];
    struct kind_advice before = dictionaries_advice_at(all, place);
    struct kind_advice advice = {.method = sample->best_rival,
                                 .is_hopeless = sample->ratio.of_bytes > TRAINING_HOPELESS};
    struct compress_dictionary *codec =
        sample->candidate.len != 0 ? compress_dictionary_new(sample->candidate) : NULL;
    unsigned added =
        codec != NULL ? dictionaries_add(all, 0, codec, value_kind_db(sample->kind), shard->host.now_ms) : 0;
    if (added != 0)
        advice.method = added;
    else
        compress_dictionary_free(codec);
    bool is_futile = advice.method == before.method && advice.is_hopeless == before.is_hopeless &&
                     history->expected_ratio != 0;
    *history = (struct kind_history){.futile_count = is_futile ? history->futile_count + 1 : 0,
                                     .expected_ratio = sample->ratio.of_values,
                                     .lacked_room = !sample->may_add};
    dictionaries_set_advice(all, place, advice);
    if ((advice.method != 0 && advice.method != before.method) || (before.is_hopeless && !advice.is_hopeless))
        atomic_fetch_add_explicit(&all->version, 1, memory_order_relaxed);
}

/* ---- on shard 0 ---- */

static void job_done(struct shard *shard, struct background_io *job) {
    struct training_sample *sample = CONTAINER_OF(job, struct training_sample, job);
    struct dictionaries *all = shard->server->dictionaries;
    struct training *training = shard->server->training;
    training->finished_count++;
    training->cpu_ns += (uint64_t)sample->cpu_ns;
    pthread_mutex_lock(&all->mutex);
    int place = sample->kind != 0 ? dictionaries_find_kind(all, sample->kind, false) : -1;
    if (place >= 0)
        sample_apply(shard, sample, place);
    for (unsigned method = METHOD_PLAIN + 1; method < METHOD_COUNT; method++)
        all->holds[method] -= (unsigned)(sample->rivals >> method & 1);
    sample_free(all, sample); /* I2 */
    atomic_fetch_sub_explicit(&training->closed_count, 1, memory_order_relaxed);
    pthread_mutex_unlock(&all->mutex);
}

/* What compression must save after a load, so that the limited databases keep their keys. */
static int64_t excess_of_load(const struct shard *shard) {
    int64_t bytes = 0;
    if (!gate_is_loading(shard->server))
        return 0;
    MEMORY_LIMITS_FOR_EACH (limit, shard)
        if (!eviction_is_of_server(limit))
            bytes += MAX_OF((int64_t)(eviction_peek_total_bytes(limit) - limit->limit_bytes), 0);
    return bytes;
}

/* The allowance grows with the saving, so that the kinds that came first cannot keep later ones from a dictionary. */
static bool has_room_for_dictionary(const struct shard *shard) {
    const struct server *server = shard->server;
    uint64_t maxmemory = shard->eviction->limit_bytes;
    int64_t saved_bytes = excess_of_load(shard);
    for (unsigned i = 0; i < server->shard_count; i++) {
        const struct compressor *c = server->shards[i]->compressor;
        saved_bytes += atomic_load(&c->plain_bytes) - atomic_load(&c->stored_bytes);
    }
    uint64_t allowed_bytes =
        maxmemory / MEMORY_FEATURE_DIVISOR + (uint64_t)MAX_OF(saved_bytes, 0) / TRAINING_SAVING_DIVISOR;
    return atomic_load(&server->dictionaries->count) < METHOD_COUNT - METHOD_PLAIN - 1 &&
           (maxmemory == 0 || atomic_load(&server->dictionaries->bytes) < allowed_bytes);
}

/* The rivals are chosen when the job is queued. So jobs that wait behind each other may each add a dictionary. */
static void sample_on_closed(struct shard *shard, struct message *message) {
    struct training_sample *sample = CONTAINER_OF(message, struct training_sample, message);
    struct dictionaries *all = shard->server->dictionaries;
    pthread_mutex_lock(&all->mutex);
    sample->all = all;
    sample->rivals = 0;
    for (unsigned method = METHOD_PLAIN + 1; method < METHOD_COUNT; method++) {
        const struct dictionary *rival = &all->slots[method];
        if (rival->codec == NULL || rival->db != value_kind_db(sample->kind) ||
            dictionaries_is_flushed(all, method))
            continue;
        all->holds[method]++;
        sample->rivals |= UINT64_C(1) << method;
    }
    sample->may_add = has_room_for_dictionary(shard);
    pthread_mutex_unlock(&all->mutex);
    sample->job = (struct background_io){.queue = BACKGROUND_TRAINING, .work = job_work, .done = job_done};
    background_io_submit(shard, &sample->job);
}

/* ---- on any shard, with the mutex ---- */

static void sample_close(struct shard *shard, struct training_sample *sample) {
    struct dictionaries *all = shard->server->dictionaries;
    set_sampled(all, dictionaries_find_kind(all, sample->kind, false), false);
    sample->state = SAMPLE_CLOSED;
    sample->is_unsent = true;
    atomic_fetch_add_explicit(&shard->server->training->closed_count, 1, memory_order_relaxed);
}

/* Releases the mutex, and then sends the samples that this shard has closed. A send may have to wake shard 0, and other
 * shards should not wait for that. */
static void unlock_and_send(struct shard *shard) {
    struct training_sample *samples = shard->server->training->samples, *closed[TRAINING_SAMPLES_MAX];
    unsigned count = 0;
    for (struct training_sample *sample = samples; sample < samples + TRAINING_SAMPLES_MAX; sample++) {
        if (sample->is_unsent)
            closed[count++] = sample;
        sample->is_unsent = false;
    }
    pthread_mutex_unlock(&shard->server->dictionaries->mutex);
    for (unsigned i = 0; i < count; i++) {
        closed[i]->message = (struct message){.run = sample_on_closed};
        shard_send(shard, 0, &closed[i]->message); /* I2 */
    }
}

/* Time alone is not enough, because a load can bring all values of a large kind within seconds. */
static bool sample_is_overdue(const struct shard *shard, const struct training_sample *sample) {
    return sample->state == SAMPLE_OPEN && (shard->host.now_ms - sample->opened_ms >= TRAINING_PATIENCE_MS ||
                                            sample->other_probes >= TRAINING_PATIENCE_PROBES);
}

/* Trains with what an open sample has, or frees it if that is too little. */
static void sample_end(struct shard *shard, struct training_sample *sample) {
    if (sample->trial.bytes >= TRIAL_BYTES_MIN)
        sample_close(shard, sample);
    else
        sample_free(shard->server->dictionaries, sample);
}

/* Returns a free sample, or NULL. If there is none, the oldest that is overdue ends. */
static struct training_sample *find_free_sample(struct shard *shard) {
    struct training_sample *samples = shard->server->training->samples, *oldest = NULL;
    for (struct training_sample *sample = samples; sample < samples + TRAINING_SAMPLES_MAX; sample++) {
        if (sample->state == SAMPLE_FREE)
            return sample;
        if (sample_is_overdue(shard, sample) && (oldest == NULL || sample->opened_ms < oldest->opened_ms))
            oldest = sample;
    }
    if (oldest == NULL)
        return NULL;
    sample_end(shard, oldest);
    return oldest->state == SAMPLE_FREE ? oldest : NULL;
}

static void history_add_probe(struct kind_history *history, double ratio) {
    bool is_new = history->expected_ratio == 0;
    unsigned window = is_new ? TRAINING_FIRST_PROBES
                             : (unsigned)TRAINING_WINDOW_PROBES
                                   << MIN_OF(history->futile_count, TRAINING_DOUBLINGS_MAX);
    history->ratio_sum += ratio;
    if (++history->probes < window)
        return;
    double drift = fabs(history->ratio_sum / history->probes - history->expected_ratio);
    history->is_due |=
        drift > TRAINING_DRIFT * history->expected_ratio || ++history->windows >= TRAINING_WINDOWS_MAX;
    history->probes = 0;
    history->ratio_sum = 0;
}

static void kind_add_probe(struct shard *shard, uint64_t kind, double ratio) {
    struct dictionaries *all = shard->server->dictionaries;
    int place = dictionaries_find_kind(all, kind, true);
    if (place < 0 || all->histories[place].is_busy)
        return;
    history_add_probe(&all->histories[place], ratio);
    all->histories[place].is_due |= all->histories[place].lacked_room && has_room_for_dictionary(shard);
    struct training_sample *sample = all->histories[place].is_due ? find_free_sample(shard) : NULL;
    if (sample == NULL)
        return;
    *sample = (struct training_sample){.state = SAMPLE_OPEN, .kind = kind, .opened_ms = shard->host.now_ms};
    all->histories[place].is_busy = true; /* I1 */
    set_sampled(all, place, true);
}

void training_add(struct shard *shard, uint64_t kind, struct bytes form, double ratio) {
    struct training *training = shard->server->training;
    pthread_mutex_lock(&shard->server->dictionaries->mutex);
    if (ratio != 0 && !training->is_stopped)
        kind_add_probe(shard, kind, ratio);
    for (struct training_sample *s = training->samples; s < training->samples + TRAINING_SAMPLES_MAX; s++) {
        s->other_probes = s->kind == kind ? 0 : s->other_probes + (ratio != 0);
        if (s->state != SAMPLE_OPEN || s->kind != kind)
            continue;
        trial_add(&s->trial, form);
        if (trial_is_full(&s->trial))
            sample_close(shard, s);
    }
    unlock_and_send(shard);
}

void training_end_samples(struct shard *shard) {
    struct training_sample *samples = shard->server->training->samples;
    pthread_mutex_lock(&shard->server->dictionaries->mutex);
    for (struct training_sample *sample = samples; sample < samples + TRAINING_SAMPLES_MAX; sample++)
        if (sample->state == SAMPLE_OPEN)
            sample_end(shard, sample);
    unlock_and_send(shard);
}

void training_discard(struct server *server, int first_db, int last_db) {
    struct training_sample *samples = server->training->samples;
    for (struct training_sample *sample = samples; sample < samples + TRAINING_SAMPLES_MAX; sample++) {
        if (sample->kind == 0 || value_kind_db(sample->kind) < first_db ||
            value_kind_db(sample->kind) > last_db)
            continue;
        if (sample->state == SAMPLE_OPEN)
            sample_free(server->dictionaries, sample);
        else
            sample_leave_kind(server->dictionaries, sample); /* I2 */
    }
}

void training_stop(struct server *server) {
    pthread_mutex_lock(&server->dictionaries->mutex);
    server->training->is_stopped = true;
    training_discard(server, 0, INT_MAX);
    pthread_mutex_unlock(&server->dictionaries->mutex);
}
