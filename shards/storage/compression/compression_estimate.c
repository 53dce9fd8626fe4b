/* compression_estimate.c: the survey.
 *
 * Each table, which is one database of one shard, gets a *quota* of the sample in proportion to its bytes. It is
 * scanned from its start, which is a random order without repeats. A value then has the *weight* of the keys that it
 * stands for. One dictionary serves all values, so the estimate is a little low for data of several kinds.
 *
 * A result is kept for 10 seconds, and MEMORY DOCTOR in MULTI or a script can only repeat it. It assumes that no
 * value is hot. It is too high for many small databases, each of which needs a dictionary.
 *
 *   I1  A survey is in one message, task or job at a time, and belongs to whoever runs that.
 *   I2  No quota is below QUOTA_BYTES_MIN. Tables that would get less take turns, and have more weight. So the work is
 *       the same for any number of keys and shards. */
#include "shards/storage/compression/compression_estimate.h"

#include "core/base/time_units.h"
#include "core/config/sections/compression.h"
#include "core/rdb/rdb_exact.h"
#include "core/value/str.h"
#include "shards/request/gate/gate.h"
#include "shards/request/waiting/busy.h"
#include "shards/runtime/background_io.h"
#include "shards/runtime/server.h"
#include "shards/storage/compression/compressor.h"
#include "shards/storage/compression/trial.h"
#include "shards/storage/memory/ranking.h"

enum {
    ESTIMATE_DATA_BYTES_MIN = 4 << 20,
    ESTIMATE_FRESH_MS = 10 * MS_PER_S,
    ESTIMATE_USABLE_MS = 600 * MS_PER_S,
    SURVEY_BYTES = TRIAL_BYTES / 2 * 3,
    SURVEY_BYTES_MAX = 2 * SURVEY_BYTES, /* the tables may grow during the survey */
    SURVEY_VALUES_MAX = 64 << 10,
    SURVEY_SCAN_KEYS = 16,
    SURVEY_KEY_WORK = 1000,
    QUOTA_BYTES_MIN = 4 * TRIAL_VALUE_BYTES_MAX,
    QUOTA_BYTES_PER_KEY = 8, /* the scan of a table whose values do not suit must end too */
};

#define ESTIMATE_FRESH_FACTOR  1.125 /* by which the amount of data may have changed */
#define ESTIMATE_USABLE_FACTOR 2.0

struct surveyed_value {
    uint32_t at, bytes;  /* the start of its exact form, in survey.data */
    uint32_t form_bytes; /* of the whole form */
    uint32_t entry_bytes, stub_bytes;
    float weight;
};

struct survey {
    struct message message;
    struct task task;
    struct background_io job;
    struct shard *shard;
    uint64_t data_bytes;
    int db;
    double credit_bytes; /* the quotas of the small tables that were left out (I2) */
    struct {
        bool is_open, is_done;
        uint64_t position;
        size_t quota_bytes, bytes, key_count;
        unsigned first;   /* of its values */
        double all_count; /* the keys that it stands for */
    } table;
    double saved_bytes;
    uint32_t bytes, count;
    struct surveyed_value values[SURVEY_VALUES_MAX];
    char data[SURVEY_BYTES_MAX];
};

/* ---- on the background thread ---- */

static struct bytes surveyed_form(const struct survey *s, const struct surveyed_value *v) {
    return bytes_of(s->data + v->at, v->bytes);
}

static void survey_shuffle(struct survey *s) {
    struct rng rng;
    rng_init(&rng, s->data_bytes);
    for (uint32_t left = s->count; left > 1; left--) {
        struct surveyed_value *other = &s->values[rng_below(&rng, left)], last = s->values[left - 1];
        s->values[left - 1] = *other;
        *other = last;
    }
}

/* The share of the tested values' memory that compression frees. Those are the values from `first` on. */
static double survey_test(const struct survey *s, uint32_t first,
                          const struct compress_dictionary *dictionary) {
    struct compress_zstd zstd = {0};
    double saved_bytes = 0, tested_bytes = 0;
    for (const struct surveyed_value *v = s->values + first; v < s->values + s->count; v++) {
        double ratio = trial_probe(
            &zstd, v->form_bytes <= COMPRESSOR_DICTIONARY_BYTES_MAX ? dictionary : NULL, surveyed_form(s, v));
        size_t stored_bytes = (size_t)(ratio * v->form_bytes);
        tested_bytes += (double)v->weight * v->entry_bytes;
        if (stored_bytes <= compressor_stored_bytes_max(v->entry_bytes, v->stub_bytes))
            saved_bytes +=
                v->weight * (v->entry_bytes - (double)entry_block_bytes(v->stub_bytes + stored_bytes));
    }
    compress_zstd_deinit(&zstd);
    return saved_bytes / tested_bytes;
}

static void survey_work(struct background_io *job) {
    struct survey *s = CONTAINER_OF(job, struct survey, job);
    struct trial trial = {0};
    uint32_t trained_count = s->count / 3 * 2;
    double suited_bytes = 0;
    if (s->count == 0)
        return;
    survey_shuffle(s);
    for (uint32_t i = 0; i < s->count; i++) {
        suited_bytes += (double)s->values[i].weight * s->values[i].entry_bytes;
        if (i < trained_count)
            trial_add(&trial, surveyed_form(s, &s->values[i]));
    }
    struct compress_dictionary *dictionary = trial_train(&trial);
    s->saved_bytes = suited_bytes * survey_test(s, trained_count, dictionary) -
                     (dictionary != NULL ? (double)compress_dictionary_bytes(dictionary) : 0);
    compress_dictionary_free(dictionary);
    trial_deinit(&trial);
    mem_purge(); /* the trainer has used several megabytes */
}

/* ---- on shard 0 ---- */

static void survey_end(struct shard *shard, struct survey *s, bool has_result) {
    struct compression_estimate *estimate = shard->server->estimate;
    struct link served;
    link_init_head(&served);
    pthread_mutex_lock(&estimate->mutex);
    estimate->is_running = false;
    estimate->data_bytes = has_result ? s->data_bytes : 0;
    estimate->saved_share = CLAMP(s->saved_bytes / (double)s->data_bytes, 0.0, 1.0);
    estimate->ended_ms = shard->host.now_ms;
    LINK_POP_EACH (struct compression_estimate_waiter, waiter, &estimate->waiters, link)
        link_push_back(&served, &waiter->link);
    pthread_mutex_unlock(&estimate->mutex);
    mem_free(s);
    LINK_POP_EACH (struct compression_estimate_waiter, waiter, &served, link)
        waiter->on_ready(shard, waiter);
}

static void survey_on_tested(struct shard *shard, struct background_io *job) {
    survey_end(shard, CONTAINER_OF(job, struct survey, job), true);
}

static void survey_on_abandoned(struct shard *shard, struct message *message) {
    survey_end(shard, CONTAINER_OF(message, struct survey, message), false);
}

static void survey_on_collected(struct shard *shard, struct message *message) {
    struct survey *s = CONTAINER_OF(message, struct survey, message);
    s->job =
        (struct background_io){.queue = BACKGROUND_TRAINING, .work = survey_work, .done = survey_on_tested};
    background_io_submit(shard, &s->job);
}

/* ---- on each shard ---- */

/* Copies the start of a value. Returns false if the table's quota has no room for it. */
static bool survey_add(struct survey *s, const struct entry *e) {
    struct buf form = {0};
    bool is_string = entry_type(e) == VALUE_STRING;
    bool has_form = rdb_exact_save(e, &form, is_string ? TRIAL_VALUE_BYTES_MAX : SIZE_MAX);
    uint32_t bytes = (uint32_t)MIN_OF(form.len, TRIAL_VALUE_BYTES_MAX);
    bool fits = s->table.bytes + bytes <= s->table.quota_bytes && s->bytes + bytes <= SURVEY_BYTES_MAX &&
                s->count < SURVEY_VALUES_MAX;
    if (has_form && fits) {
        s->values[s->count++] =
            (struct surveyed_value){.at = s->bytes,
                                    .bytes = bytes,
                                    .form_bytes = (uint32_t)MAX_OF(form.len, is_string ? str_len(e) : 0),
                                    .entry_bytes = (uint32_t)entry_bytes(e),
                                    .stub_bytes = (uint32_t)compressor_stub_bytes(e)};
        memcpy(s->data + s->bytes, form.ptr, bytes);
        s->bytes += bytes;
        s->table.bytes += bytes;
    }
    buf_deinit(&form);
    return fits;
}

/* The value of a locked key may be in the middle of a change. */
static void survey_visit(void *ctx, struct entry *e, uint64_t hash) {
    struct survey *s = ctx;
    if (s->table.is_done)
        return;
    bool suits = !entry_is_stub(e) && !ranking_is_in_use(s->shard, hash) &&
                 compressor_suits(s->shard->compressor, e, entry_bytes(e));
    s->table.is_done =
        s->table.key_count >= s->table.quota_bytes / QUOTA_BYTES_PER_KEY || (suits && !survey_add(s, e));
    s->table.key_count += !s->table.is_done;
}

/* Returns false if the table is left out (I2). */
static bool survey_open_table(struct survey *s, const struct keyspace *ks) {
    double share_bytes = SURVEY_BYTES * MIN_OF((double)keyspace_bytes(ks) / (double)s->data_bytes, 1.0);
    if (share_bytes < QUOTA_BYTES_MIN) {
        s->credit_bytes += share_bytes;
        if (s->credit_bytes < QUOTA_BYTES_MIN)
            return false;
        s->credit_bytes -= QUOTA_BYTES_MIN;
    }
    memset(&s->table, 0, sizeof s->table);
    s->table.is_open = true;
    s->table.quota_bytes = MAX_OF((size_t)share_bytes, QUOTA_BYTES_MIN);
    s->table.first = s->count;
    s->table.all_count = (double)keyspace_count(ks) * (double)s->table.quota_bytes / share_bytes;
    return true;
}

/* Scans a few keys, or goes on to the next database. Returns the work. */
static int64_t survey_advance(struct survey *s) {
    const struct keyspace *ks = engine_find_db(&s->shard->engine, s->db);
    if (!s->table.is_open && (ks == NULL || !survey_open_table(s, ks))) {
        s->db++;
        return 1;
    }
    size_t bytes = s->bytes;
    if (ks != NULL)
        s->table.position = keyspace_scan(ks, s->table.position, SURVEY_SCAN_KEYS,
                                          (struct keyspace_visitor){survey_visit, s});
    if (ks == NULL || s->table.is_done || s->table.position == KEYSPACE_POSITION_END) {
        for (uint32_t i = s->table.first; i < s->count; i++)
            s->values[i].weight = (float)(s->table.all_count / (double)s->table.key_count);
        s->table.is_open = false;
        s->db++;
    }
    return SURVEY_SCAN_KEYS * SURVEY_KEY_WORK + (int64_t)(s->bytes - bytes);
}

static bool survey_has_tables(const struct survey *s) {
    return s->table.is_open || s->db < s->shard->engine.db_end;
}

static void survey_on_arrival(struct shard *shard, struct message *message);

/* A loader and an interrupted command may be changing any value. */
static bool survey_step(struct shard *shard, struct task *task, struct budget *budget) {
    struct survey *s = CONTAINER_OF(task, struct survey, task);
    unsigned next = (shard->index + 1) % shard->server->shard_count;
    if (atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed) ||
        gate_is_loading(shard->server) || busy_interrupts_command(shard)) {
        s->message = (struct message){.run = survey_on_abandoned};
        shard_send(shard, 0, &s->message);
        return false;
    }
    while (survey_has_tables(s))
        if (!budget_spend(budget, survey_advance(s)))
            return true;
    s->message = (struct message){.run = next != 0 ? survey_on_arrival : survey_on_collected};
    shard_send(shard, next, &s->message); /* I1 */
    return false;
}

static void survey_on_arrival(struct shard *shard, struct message *message) {
    struct survey *s = CONTAINER_OF(message, struct survey, message);
    s->shard = shard;
    s->db = 0;
    s->task = (struct task){.step = survey_step, .task_class = TASK_CLASS_BACKGROUND};
    task_add(shard, &s->task);
}

/* ---- the callers ---- */

void compression_estimate_init(struct compression_estimate *estimate) {
    pthread_mutex_init(&estimate->mutex, NULL);
    link_init_head(&estimate->waiters);
}

/* Returns true once no survey is running. */
static bool estimate_try_stop(struct compression_estimate *estimate) {
    pthread_mutex_lock(&estimate->mutex);
    bool is_running = estimate->is_running;
    estimate->is_stopped = true;
    pthread_mutex_unlock(&estimate->mutex);
    return !is_running;
}

void compression_estimate_stop(struct shard *shard) {
    SHARD_WAIT_UNTIL(shard, estimate_try_stop(shard->server->estimate));
}

/* Like compression_estimate_saved_bytes, for a result of at most this age and with data that differs by `factor`. */
static int64_t estimate_read(struct shard *shard, uint64_t data_bytes, int64_t age_ms, double factor) {
    struct compression_estimate *estimate = shard->server->estimate;
    if (config_compression(shard->engine.config)->compression_enabled || data_bytes < ESTIMATE_DATA_BYTES_MIN)
        return 0;
    pthread_mutex_lock(&estimate->mutex);
    double now = (double)data_bytes, then = (double)estimate->data_bytes;
    bool applies =
        shard->host.now_ms - estimate->ended_ms <= age_ms && now <= then * factor && then <= now * factor;
    int64_t saved_bytes = applies ? (int64_t)(now * estimate->saved_share) : -1;
    pthread_mutex_unlock(&estimate->mutex);
    return saved_bytes;
}

bool compression_estimate_is_due(struct shard *shard, uint64_t data_bytes) {
    return estimate_read(shard, data_bytes, ESTIMATE_FRESH_MS, ESTIMATE_FRESH_FACTOR) < 0;
}

int64_t compression_estimate_saved_bytes(struct shard *shard, uint64_t data_bytes) {
    return estimate_read(shard, data_bytes, ESTIMATE_USABLE_MS, ESTIMATE_USABLE_FACTOR);
}

void compression_estimate_await(struct shard *shard, uint64_t data_bytes,
                                struct compression_estimate_waiter *waiter) {
    struct compression_estimate *estimate = shard->server->estimate;
    struct survey *s = NULL;
    pthread_mutex_lock(&estimate->mutex);
    if (!estimate->is_running && !estimate->is_stopped)
        s = mem_try_alloc_uncounted(sizeof *s);
    bool is_running = estimate->is_running |= s != NULL;
    if (is_running)
        link_push_back(&estimate->waiters, &waiter->link);
    pthread_mutex_unlock(&estimate->mutex);
    if (!is_running)
        waiter->on_ready(shard, waiter);
    if (s == NULL)
        return;
    memset(s, 0, offsetof(struct survey, values));
    s->data_bytes = data_bytes;
    s->credit_bytes = QUOTA_BYTES_MIN / 2.0;
    s->message.run = survey_on_arrival;
    shard_send(shard, 0, &s->message);
}
