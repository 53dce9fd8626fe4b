/* rdb_load.c: distributes RDB records to threads and turns them into keyspace entries.
 *
 *   I1  `mutex` guards the queues, queued_bytes, is_read, is_waiting and the result. It is taken per batch.
 *   I2  a thread sets is_waiting in the critical section in which it found that it must wait, and whoever changes that
 *       condition wakes it.
 *   I3  queued batches exceed queued_bytes_max by at most one batch.
 *
 * Each insertion hits a random bucket and costs a cache miss. Entries are therefore inserted in groups: an entry's
 * bucket is prefetched while the next entries are decoded. */
#include "persist/rdb/rdb_load.h"

#include "core/base/link.h"
#include "core/base/mem.h"
#include "core/handlers/generic/cmd_dump.h"

#include <pthread.h>
#include <stdio.h>
#include <unistd.h>

enum {
    GROUP_ENTRIES = 16,
    RECORD_BYTES_MIN = 3, /* type, key, value */
    BATCH_BYTES = 128 << 10,
    QUEUED_BYTES_MAX = 16 << 20,
    QUEUED_INPUT_DIVISOR = 32, /* keeps the queues small beside the data */
    QUEUED_THREAD_BYTES = 2 * BATCH_BYTES,
    READ_SHARE = 32, /* reading a byte is one part in this many of its progress; decoding it is the rest */
};

/* In a batch it is stored unaligned, and followed by the key and the encoded value. */
struct record {
    uint64_t offset; /* in the input */
    int64_t expire_ms;
    struct rdb_access access;
    size_t key_bytes, value_bytes;
    int db;
    uint16_t engine, type;
};

struct batch {
    struct link link;
    size_t len, cap;
    char data[];
};

struct queue {
    struct link batches;
    struct batch *filling; /* the reader's; may be NULL */
    pthread_cond_t changed;
    bool is_waiting;
};

struct rdb_loader {
    struct rdb_load_options options;
    uint64_t *db_keys; /* per database: expected keys + 1; the reader sets it once, before its first record */
    pthread_mutex_t mutex;
    size_t queued_bytes, queued_bytes_max;
    bool is_read;
    struct rdb_load_result result;
    struct queue queues[];
};

/* One thread's private state. */
struct worker {
    struct rdb_loader *loader;
    const struct rdb_load_options *options;
    unsigned thread;
    struct rdb_rules rules;
    struct pace pace;        /* input_bytes: of the current record */
    uint64_t decoded_bytes;  /* of the records that this thread has finished */
    uint64_t reported_bytes; /* passed to on_progress */
    uint64_t keys, expired, empty;
    unsigned count;
    struct pending_entry {
        struct entry *entry;
        uint64_t hash;
        struct keyspace *ks;
    } group[GROUP_ENTRIES];

    /* The reader only. */
    uint64_t read_bytes;
    uint64_t forwarded_bytes; /* of the values that other threads decode */
    uint64_t presize_budget;  /* keys */
    bool has_repl_id;         /* expired keys are loaded, so that replicas get their deletion */
    uint64_t kept_expired;
};

struct rdb_loader *rdb_load_new(const struct rdb_load_options *options) {
    struct rdb_loader *l = mem_zalloc(sizeof *l + options->thread_count * sizeof l->queues[0]);
    l->options = *options;
    uint64_t bytes =
        options->trusted_bytes / QUEUED_INPUT_DIVISOR + (uint64_t)options->thread_count * QUEUED_THREAD_BYTES;
    l->queued_bytes_max = bytes < QUEUED_BYTES_MAX ? (size_t)bytes : QUEUED_BYTES_MAX;
    pthread_mutex_init(&l->mutex, NULL);
    for (unsigned i = 0; i < options->thread_count; i++) {
        link_init_head(&l->queues[i].batches);
        pthread_cond_init(&l->queues[i].changed, NULL);
    }
    return l;
}

void rdb_load_free(struct rdb_loader *l) {
    if (l == NULL)
        return;
    for (unsigned i = 0; i < l->options.thread_count; i++) {
        for (struct link *node; (node = link_pop_front(&l->queues[i].batches)) != NULL;)
            mem_free(CONTAINER_OF(node, struct batch, link));
        mem_free(l->queues[i].filling);
        pthread_cond_destroy(&l->queues[i].changed);
    }
    pthread_mutex_destroy(&l->mutex);
    mem_free(l->db_keys);
    mem_free(l);
}

const struct rdb_load_result *rdb_load_result(const struct rdb_loader *l) {
    return &l->result;
}

/* ---- waiting and failing. Below, false means that the load has failed. ---- */

/* Releases the mutex first, so that the woken thread does not block on it. */
static void unlock_and_wake(struct rdb_loader *l, unsigned thread) {
    bool is_waiting = l->queues[thread].is_waiting;
    l->queues[thread].is_waiting = false;
    pthread_mutex_unlock(&l->mutex);
    if (is_waiting && l->options.wake != NULL)
        l->options.wake(l->options.ctx, thread);
    else if (is_waiting)
        pthread_cond_signal(&l->queues[thread].changed);
}

static void wake_all(struct rdb_loader *l) {
    for (unsigned i = 0; i < l->options.thread_count; i++) {
        pthread_mutex_lock(&l->mutex);
        unlock_and_wake(l, i);
    }
}

static bool fail(struct worker *w, enum err error, const char *why) {
    struct rdb_loader *l = w->loader;
    pthread_mutex_lock(&l->mutex);
    if (l->result.error == ERR_OK) {
        l->result.error = error;
        snprintf(l->result.why, sizeof l->result.why, "%s", why);
    }
    pthread_mutex_unlock(&l->mutex);
    wake_all(l);
    return false;
}

/* A value that crosses the window's end is decoded twice, so the estimate can fall; the reported sum does not. */
static void report_progress(struct worker *w) {
    uint64_t bytes =
        (w->read_bytes + (w->decoded_bytes + w->pace.input_bytes) * (READ_SHARE - 1)) / READ_SHARE;
    if (bytes <= w->reported_bytes || w->options->on_progress == NULL)
        return;
    w->options->on_progress(w->options->ctx, bytes - w->reported_bytes);
    w->reported_bytes = bytes;
}

static void finish_record(struct worker *w, uint64_t decoded_bytes) {
    w->decoded_bytes = decoded_bytes;
    w->pace.input_bytes = 0;
}

static bool poll_host(struct worker *w, bool may_sleep) {
    report_progress(w);
    return w->options->poll == NULL || w->options->poll(w->options->ctx, w->thread, may_sleep) ||
           fail(w, ERR_CANCELED, err_text(ERR_CANCELED));
}

static bool on_turn(struct pace *pace) {
    return poll_host(CONTAINER_OF(pace, struct worker, pace), false);
}

/* I2. Releases the mutex meanwhile, and may return early. */
static void wait_locked(struct worker *w) {
    struct rdb_loader *l = w->loader;
    l->queues[w->thread].is_waiting = true;
    if (l->options.poll == NULL) {
        pthread_cond_wait(&l->queues[w->thread].changed, &l->mutex);
        return;
    }
    pthread_mutex_unlock(&l->mutex);
    (void)poll_host(w, true);
    pthread_mutex_lock(&l->mutex);
}

static bool fail_duplicate(struct worker *w, struct bytes key) {
    struct buf text = {0};
    BUF_PUT_LIT(&text, "duplicate key '");
    rdb_file_put_name(&text, key);
    BUF_PUT_LIT(&text, "'\0");
    (void)fail(w, ERR_CORRUPT, text.ptr);
    buf_deinit(&text);
    return false;
}

static bool fail_value(struct worker *w, const struct record *record, struct bytes key,
                       enum rdb_loaded result) {
    char why[RDB_FILE_WHY_MAX];
    rdb_file_describe_failure(key, (uint64_t)record->db, record->offset, result, why);
    return fail(w, ERR_CORRUPT, why);
}

/* ---- inserting ---- */

static bool insert_group(struct worker *w) {
    bool ok = true;
    for (unsigned i = 0; i < w->count; i++) {
        const struct pending_entry *item = &w->group[i];
        if (keyspace_put(item->ks, item->hash, item->entry))
            ok = fail_duplicate(w, entry_key(item->entry));
    }
    w->count = 0;
    return ok;
}

/* Implements key-load-delay for tests; clients are served between keys. */
static bool delay(struct worker *w, int64_t us) {
    if (LIKELY(us == 0) || (us < 0 && w->keys % (uint64_t)-us != 0))
        return true;
    usleep(us > 0 ? (useconds_t)us : 1);
    return poll_host(w, false);
}

/* Takes `e`. */
static bool insert(struct worker *w, const struct record *record, struct entry *e) {
    struct engine *engine = w->options->engines[record->engine];
    const struct rdb_access *access = &record->access;
    int64_t value = access->value > INT64_MAX ? INT64_MAX : (int64_t)access->value;
    entry_set_lru(e, evict_initial_lru(&engine->evict));
    if (access->kind != RDB_ACCESS_NONE)
        cmd_dump_set_access(engine, e, access->kind == RDB_ACCESS_IDLE ? value : -1,
                            access->kind == RDB_ACCESS_FREQ ? value : -1);
    struct keyspace *ks = engine_find_db(engine, record->db);
    if (UNLIKELY(ks == NULL)) {
        ks = engine_get_db(engine, record->db);
        keyspace_reserve(ks, (size_t)(w->loader->db_keys[record->db] - 1) / w->options->engine_count,
                         &w->pace);
    }
    uint64_t hash = keyspace_hash(ks, entry_key(e));
    keyspace_prefetch(ks, hash);
    w->group[w->count++] = (struct pending_entry){e, hash, ks};
    w->keys++;
    return (w->count < GROUP_ENTRIES || insert_group(w)) && delay(w, engine->config->key_load_delay);
}

static bool skip_empty(struct worker *w, struct bytes key) {
    w->empty++;
    if (w->options->on_empty)
        w->options->on_empty(w->options->ctx, key);
    return true;
}

/* ---- the other threads ---- */

static bool load_record(struct worker *w, const struct record *record, const char *data) {
    struct rdb_load how = {
        .key = bytes_of(data, record->key_bytes), .expire_ms = record->expire_ms, .rules = &w->rules};
    struct rdb_reader r;
    enum rdb_loaded result;
    rdb_reader_init(&r, bytes_of(data + record->key_bytes, record->value_bytes));
    r.pace = &w->pace;
    struct entry *e = rdb_load_value(&r, record->type, &how, &result);
    finish_record(w, w->decoded_bytes + record->value_bytes);
    if (e != NULL)
        return insert(w, record, e);
    return result == RDB_LOAD_EMPTY ? skip_empty(w, how.key) : fail_value(w, record, how.key, result);
}

/* Gives the next batch; NULL at the end and after a failure. */
static struct batch *take_batch(struct worker *w) {
    struct rdb_loader *l = w->loader;
    struct link *batches = &l->queues[w->thread].batches;
    pthread_mutex_lock(&l->mutex);
    while (link_is_empty(batches) && !l->is_read && l->result.error == ERR_OK)
        wait_locked(w);
    struct link *node = l->result.error == ERR_OK ? link_pop_front(batches) : NULL;
    struct batch *batch = node ? CONTAINER_OF(node, struct batch, link) : NULL;
    l->queued_bytes -= batch ? batch->cap : 0;
    if (l->queued_bytes <= l->queued_bytes_max / 2)
        unlock_and_wake(l, 0);
    else
        pthread_mutex_unlock(&l->mutex);
    return batch;
}

static void load_batches(struct worker *w) {
    for (struct batch *batch; poll_host(w, false) && (batch = take_batch(w)) != NULL;) {
        struct record record;
        for (size_t at = 0; at < batch->len; at += sizeof record + record.key_bytes + record.value_bytes) {
            memcpy(&record, batch->data + at, sizeof record);
            if (!load_record(w, &record, batch->data + at + sizeof record))
                break;
        }
        mem_free(batch);
    }
}

/* ---- the reader ---- */

static bool send_batch(struct worker *w, unsigned thread) {
    struct rdb_loader *l = w->loader;
    struct queue *queue = &l->queues[thread];
    if (queue->filling == NULL)
        return true;
    pthread_mutex_lock(&l->mutex);
    while (l->queued_bytes > l->queued_bytes_max && l->result.error == ERR_OK) /* I3 */
        wait_locked(w);
    bool ok = l->result.error == ERR_OK;
    l->queued_bytes += queue->filling->cap;
    link_push_back(&queue->batches, &queue->filling->link);
    queue->filling = NULL;
    unlock_and_wake(l, thread);
    return ok;
}

static bool fail_reader(struct worker *w, const struct rdb_file_reader *f) {
    return fail(w, f->window.fault == ERR_CANCELED ? ERR_CANCELED : ERR_CORRUPT, f->why);
}

static bool forward(struct worker *w, struct rdb_file_reader *f, struct record *record, unsigned thread) {
    struct bytes value;
    if (!rdb_file_take_value(f, &value))
        return fail_reader(w, f);
    record->value_bytes = value.len;
    size_t bytes = sizeof *record + record->key_bytes + value.len;
    struct batch *batch = w->loader->queues[thread].filling;
    if (batch == NULL || batch->cap - batch->len < bytes) {
        size_t cap = bytes > BATCH_BYTES ? bytes : BATCH_BYTES;
        if (!send_batch(w, thread))
            return false;
        batch = w->loader->queues[thread].filling = mem_try_alloc(sizeof *batch + cap);
        if (batch == NULL)
            return fail_value(w, record, f->key.bytes, RDB_LOAD_NO_MEMORY);
        *batch = (struct batch){.cap = cap};
    }
    char *to = mempcpy(batch->data + batch->len, record, sizeof *record);
    pace_copy(&w->pace, mempcpy(to, f->key.bytes.ptr, record->key_bytes), value.ptr, value.len, false);
    w->forwarded_bytes += value.len;
    batch->len += bytes;
    return batch->len < BATCH_BYTES || send_batch(w, thread);
}

static bool read_entry(struct worker *w, struct rdb_file_reader *f) {
    const struct engine *own = w->options->engines[0];
    if (f->db >= (uint64_t)own->db_count)
        return fail(w, ERR_CORRUPT, "it has more databases than are configured (databases)");
    if (UNLIKELY(w->loader->db_keys[f->db] == 0)) {
        uint64_t keys = f->db_keys < w->presize_budget ? f->db_keys : w->presize_budget;
        w->presize_budget -= keys;
        w->loader->db_keys[f->db] = keys + 1;
    }
    if (f->expire_ms != ENTRY_NO_EXPIRE && f->expire_ms < own->now_ms && !w->options->keeps_expired) {
        w->expired++;
        if (!w->has_repl_id)
            return true;
        w->kept_expired++;
    }
    struct record record = {
        .offset = f->key_at,
        .expire_ms = f->expire_ms,
        .access = f->access,
        .key_bytes = f->key.bytes.len,
        .db = (int)f->db,
        .engine = (uint16_t)placement_owner(&own->placement, f->key.bytes),
        .type = (uint16_t)f->type,
    };
    unsigned thread = record.engine % w->options->thread_count;
    if (thread != 0)
        return forward(w, f, &record, thread);
    enum rdb_loaded result;
    struct entry *e = rdb_file_load(f, &w->rules, &result);
    if (e != NULL)
        return insert(w, &record, e);
    return result == RDB_LOAD_EMPTY ? skip_empty(w, f->key.bytes) : fail_reader(w, f);
}

static bool read_item(struct worker *w, struct rdb_file_reader *f, enum rdb_item item) {
    if (item == RDB_ITEM_ENTRY)
        return read_entry(w, f);
    w->has_repl_id |= item == RDB_ITEM_AUX && bytes_is_word(f->name.bytes, "repl-id");
    return (item != RDB_ITEM_BAD && w->options->on_item(w->options->ctx, item, f)) || fail_reader(w, f);
}

static enum err read_source(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out) {
    struct worker *w = ctx;
    const struct rdb_source *source = &w->options->source;
    w->read_bytes = offset;
    return poll_host(w, false) ? source->read(source->ctx, to, len, offset, read_out) : ERR_CANCELED;
}

static void read_input(struct worker *w) {
    struct rdb_loader *l = w->loader;
    struct rdb_file_reader f;
    enum rdb_item item;
    l->db_keys = mem_zalloc((size_t)w->options->engines[0]->db_count * sizeof *l->db_keys);
    w->presize_budget = w->options->trusted_bytes / RECORD_BYTES_MIN;
    rdb_file_open(&f, (struct rdb_source){read_source, w});
    f.is_strict = w->options->engines[0]->config->rdb_version_check == RDB_VERSION_CHECK_STRICT;
    f.window.pace = &w->pace;
    do {
        finish_record(w, rdb_window_tell(&f.window) - w->forwarded_bytes);
        item = rdb_file_next(&f);
    } while (read_item(w, &f, item) && item != RDB_ITEM_END && pace_step(&w->pace, 0, 0));
    w->read_bytes = rdb_window_tell(&f.window);
    for (unsigned i = 1; i < w->options->thread_count; i++)
        (void)send_batch(w, i);
    pthread_mutex_lock(&l->mutex);
    l->is_read = true;
    l->result.version = f.version;
    l->result.end = f.end;
    l->result.checksum_stored = f.checksum_stored;
    l->result.is_checksum_valid = rdb_file_is_checksum_valid(f.checksum_stored, f.checksum_computed);
    pthread_mutex_unlock(&l->mutex);
    wake_all(l);
    rdb_file_close(&f);
}

void rdb_load_run(struct rdb_loader *l, unsigned thread) {
    if (thread >= l->options.engine_count || thread >= l->options.thread_count)
        return;
    struct worker w = {.loader = l,
                       .options = &l->options,
                       .thread = thread,
                       .pace = {.on_turn = on_turn},
                       .rules = cmd_dump_rules(l->options.engines[thread])};
    if (thread == 0)
        read_input(&w);
    else
        load_batches(&w);
    (void)insert_group(&w);
    report_progress(&w);
    pthread_mutex_lock(&l->mutex);
    l->result.keys += w.keys - w.kept_expired;
    l->result.expired += w.expired;
    l->result.empty += w.empty;
    pthread_mutex_unlock(&l->mutex);
}
