/* rdb_load.c: distributes RDB records to threads and turns them into keyspace entries.
 *
 * The input has three parts: a head, the blocks of the index, and a tail. Without an index the first two are empty.
 * Thread 0 reads the head, then all threads read blocks, then thread 0 reads the tail. If the blocks of a stream
 * arrive apart, the head follows them.
 *
 *   I1  The index is proved, not trusted. The parts adjoin, and each must end between two records, so by induction each
 *       starts where a sequential reader would start one. A key must follow a SELECTDB of its own part, and an item
 *       with an effect outside the engines must not be in a block. So the result is that of a sequential reader.
 *   I2  Until `is_read`, corruption in an attempt with an index creates `retry`. No thread leaves before `is_read`
 *       unless the load has failed, so either all go on to `retry` or none does.
 *   I3  Whoever changes a condition that a thread may wait for then notifies it. The thread checks its condition after
 *       it has cleared has_news, so no change is missed.
 *   I4  A thread's batches in flight exceed sent_bytes_max by at most one. While it waits for that, it loads the
 *       batches that it has received, so two threads never wait for each other. */
#include "persist/rdb/rdb_load.h"

#include "core/base/link.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/process.h"
#include "core/config/sections/snapshots.h"
#include "core/config/sections/testing.h"
#include "core/handlers/generic/cmd_dump.h"
#include "core/io/io_system.h"
#include "persist/rdb/rdb_index.h"
#include "persist/rdb/rdb_insert.h"
#include "persist/rdb/rdb_load_batch.h"
#include "persist/rdb/rdb_quota.h"
#include "persist/rdb/snapshot_writer.h"

#include <pthread.h>
#include <stdio.h>

enum {
    RECORD_BYTES_MIN = 3,          /* type, key, value */
    INDEXED_RECORD_BYTES_MIN = 16, /* stricter, because a client's value can pass for an index */
    BATCH_BYTES = 128 << 10,       /* of a batch, if only one thread reads */
    FILLING_BYTES = 256 << 10,     /* if all threads read: of all batches that one thread is filling */
    QUEUED_BYTES_MAX = 16 << 20,
    QUEUED_INPUT_DIVISOR = 32, /* keeps the queues small beside the data */
    QUEUED_THREAD_BYTES = 2 * BATCH_BYTES,
    COPIED_BYTES_MAX = 256 << 10,      /* a larger value is not copied to its thread */
    COPIED_STREAM_BYTES_MAX = 2 << 20, /* higher, because the reader of a stream decodes those itself */
};

enum stage { STAGE_HEAD, STAGE_BLOCKS, STAGE_TAIL /* thread 0 only */, STAGE_READ, STAGE_FAILED };

/* What a thread learns from the others. Each has its own, so that they rarely contend for a mutex. */
struct mailbox {
    pthread_mutex_t mutex; /* guards the rest */
    pthread_cond_t changed;
    struct link batches;
    enum stage stage;  /* only advances */
    size_t sent_bytes; /* of this thread's batches that have not been taken */
    size_t wake_bytes; /* the thread is notified when sent_bytes falls to this */
    bool has_news, is_waiting;
};

struct rdb_loader {
    struct rdb_load_options options; /* a copy, with thread_count lowered to the threads that have work */

    /* Written by thread 0 while no other thread reads the input, and before the records that depend on them. */
    struct rdb_index index;
    uint64_t blocks_offset, blocks_end; /* the range of all blocks */
    uint64_t items_end;                 /* on_item has seen the items up to this offset */
    bool has_repl_id;                   /* expired keys are loaded, so that replicas get their deletion */

    uint64_t *db_keys; /* per database: expected keys + 1; set once, under the mutex */
    struct rdb_quota quota;
    struct rdb_template_table *templates; /* left by thread 0, because batches may outlive its reader */

    pthread_mutex_t mutex;   /* guards the fields from here to `retry` */
    uint64_t presize_budget; /* keys that tables may still be presized for */
    unsigned reading_count;  /* threads that have not finished their blocks */
    uint64_t sum;            /* XOR of the sums of the threads that have finished */
    bool is_read;            /* the whole input has been read (I2) */
    struct rdb_load_result result;
    struct rdb_loader *retry; /* the second attempt, without the index; usually NULL */
    struct mailbox mailboxes[];
};

/* One thread's private state. */
struct worker {
    struct rdb_loader *loader;
    const struct rdb_load_options *options;
    unsigned thread;
    struct rdb_rules rules;
    struct rdb_meter meter;
    uint64_t done_bytes;     /* of the records that this thread has finished */
    uint64_t reported_bytes; /* passed to on_progress */
    uint64_t keys, expired, kept_expired, empty;
    struct rdb_inserter inserter;

    struct rdb_file_reader file;
    bool reads_arrivals;
    uint64_t sized_db;      /* 1 + the database of the last key */
    uint64_t sum;           /* XOR of snapshot_sum_of_block over the parts that it has read */
    uint64_t counted_at;    /* offset up to which `file` is in done_bytes, or left to other threads */
    struct batch **filling; /* per thread; each may be NULL */
    size_t batch_bytes, sent_bytes_max;
};

static void batch_free(struct batch *batch) {
    if (batch != NULL)
        entry_free(batch->entry);
    mem_free(batch);
}

struct rdb_loader *rdb_load_new(const struct rdb_load_options *options) {
    struct rdb_loader *l = mem_zalloc(sizeof *l + options->thread_count * sizeof l->mailboxes[0]);
    l->options = *options;
    if (options->engines != NULL)
        l->options.thread_count = MIN_OF(options->thread_count, options->engine_count);
    l->db_keys = mem_zalloc((size_t)config_process(options->config)->databases * sizeof *l->db_keys);
    l->presize_budget = options->bytes / RECORD_BYTES_MIN;
    l->reading_count = l->options.thread_count;
    rdb_quota_init(&l->quota, options);
    pthread_mutex_init(&l->mutex, NULL);
    for (unsigned i = 0; i < l->options.thread_count; i++) {
        link_init_head(&l->mailboxes[i].batches);
        pthread_mutex_init(&l->mailboxes[i].mutex, NULL);
        pthread_cond_init(&l->mailboxes[i].changed, NULL);
    }
    return l;
}

void rdb_load_free(struct rdb_loader *l) {
    if (l == NULL)
        return;
    rdb_load_free(l->retry);
    for (unsigned i = 0; i < l->options.thread_count; i++) {
        LINK_POP_EACH (struct batch, batch, &l->mailboxes[i].batches, link)
            batch_free(batch);
        pthread_cond_destroy(&l->mailboxes[i].changed);
        pthread_mutex_destroy(&l->mailboxes[i].mutex);
    }
    pthread_mutex_destroy(&l->mutex);
    rdb_quota_deinit(&l->quota);
    rdb_template_free_table(l->templates);
    rdb_index_deinit(&l->index);
    buf_deinit(&l->result.reasons);
    mem_free(l->db_keys);
    mem_free(l);
}

const struct rdb_load_result *rdb_load_result(const struct rdb_loader *l) {
    return l->retry != NULL ? &l->retry->result : &l->result;
}

/* ---- waiting and failing. Below, false means that the load has failed. ---- */

static struct mailbox *lock_mailbox(struct rdb_loader *l, unsigned thread) {
    pthread_mutex_lock(&l->mailboxes[thread].mutex);
    return &l->mailboxes[thread];
}

/* Notifies a thread whose mailbox the caller has locked (I3). Releases the mutex first, so that the woken thread does
 * not block on it. */
static void unlock_and_notify(struct rdb_loader *l, unsigned thread) {
    struct mailbox *box = &l->mailboxes[thread];
    bool is_waiting = box->is_waiting;
    box->is_waiting = false;
    box->has_news = true;
    pthread_mutex_unlock(&box->mutex);
    if (is_waiting && l->options.wake != NULL)
        l->options.wake(l->options.ctx, thread);
    else if (is_waiting)
        pthread_cond_signal(&box->changed);
}

static void advance(struct rdb_loader *l, unsigned thread, enum stage stage) {
    struct mailbox *box = lock_mailbox(l, thread);
    box->stage = (enum stage)MAX_OF(stage, box->stage);
    unlock_and_notify(l, thread);
}

static void advance_all(struct rdb_loader *l, enum stage stage) {
    for (unsigned i = 0; i < l->options.thread_count; i++)
        advance(l, i, stage);
}

static bool is_going_on(struct rdb_loader *l, unsigned thread) {
    struct mailbox *box = lock_mailbox(l, thread);
    bool has_failed = box->stage == STAGE_FAILED;
    pthread_mutex_unlock(&box->mutex);
    return !has_failed;
}

static bool is_going(const struct worker *w) {
    return is_going_on(w->loader, w->thread);
}

static bool fail(struct worker *w, enum err error, const char *why) {
    struct rdb_loader *l = w->loader;
    pthread_mutex_lock(&l->mutex);
    if (l->result.error == ERR_OK && error == ERR_CORRUPT && l->index.count != 0 && !l->is_read) { /* I2 */
        l->retry = rdb_load_new(&l->options);
        l->retry->result.is_second_attempt = true;
    }
    if (l->result.error == ERR_OK) {
        l->result.error = error;
        snprintf(l->result.why, sizeof l->result.why, "%s", why);
    }
    pthread_mutex_unlock(&l->mutex);
    if (is_going(w))
        advance_all(l, STAGE_FAILED);
    return false;
}

static void report_progress(struct worker *w) {
    uint64_t bytes = w->done_bytes + w->meter.input_bytes;
    if (bytes <= w->reported_bytes || w->options->on_progress == NULL)
        return;
    w->options->on_progress(w->options->ctx, (int64_t)(bytes - w->reported_bytes));
    w->reported_bytes = bytes;
}

static void finish_bytes(struct worker *w, uint64_t bytes) {
    w->done_bytes += bytes;
    w->meter.input_bytes = 0;
}

static bool poll_host(struct worker *w, bool may_sleep) {
    report_progress(w);
    if (w->options->poll != NULL && !w->options->poll(w->options->ctx, w->thread, may_sleep))
        return fail(w, ERR_CANCELED, err_text(ERR_CANCELED));
    return is_going(w);
}

static int64_t renew_budget(struct budget *budget) {
    return poll_host(CONTAINER_OF(budget, struct worker, meter.budget), false) ? RDB_METER_ALLOWANCE : 0;
}

static enum err read_source(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out) {
    struct worker *w = ctx;
    const struct rdb_source *source = &w->options->source;
    if (!poll_host(w, false))
        return ERR_CANCELED;
    return w->reads_arrivals ? w->options->read_block(w->options->ctx, w->thread, to, len, offset, read_out)
                             : source->read(source->ctx, to, len, offset, read_out);
}

/* Waits until another thread notifies this one (I3). May return early. */
static void wait_for_news(struct worker *w) {
    struct mailbox *box = lock_mailbox(w->loader, w->thread);
    box->is_waiting = !box->has_news;
    if (box->is_waiting && w->options->poll == NULL) {
        pthread_cond_wait(&box->changed, &box->mutex);
    } else if (box->is_waiting) {
        pthread_mutex_unlock(&box->mutex);
        (void)poll_host(w, true);
        pthread_mutex_lock(&box->mutex);
    }
    box->has_news = box->is_waiting = false;
    pthread_mutex_unlock(&box->mutex);
}

static bool fail_read(struct worker *w, enum err fault) {
    char why[RDB_FILE_WHY_MAX];
    snprintf(why, sizeof why, "read error: %s", err_text(fault));
    return fail(w, ERR_CORRUPT, why);
}

/* Skips an unloadable key, or fails. The reason is not logged yet, because an attempt with an index may be
 * discarded. */
static bool skip_or_fail(struct worker *w, const char *why, bool is_absent) {
    bool skips = w->options->skips_unloadable || (is_absent && w->options->skips_absent);
    struct rdb_load_result *result = &w->loader->result;
    pthread_mutex_lock(&w->loader->mutex);
    result->is_absent |= !skips && is_absent && result->error == ERR_OK;
    if (!skips)
        result->is_skippable |= result->error == ERR_OK;
    else if (result->skipped++ < RDB_LOAD_REASONS_MAX)
        buf_put(&result->reasons, why, strlen(why) + 1);
    pthread_mutex_unlock(&w->loader->mutex);
    return skips ? is_going(w) : fail(w, ERR_CORRUPT, why);
}

static bool refuse_value(struct worker *w, const struct record *record, struct bytes key,
                         enum rdb_loaded result) {
    char why[RDB_FILE_WHY_MAX];
    rdb_file_describe_failure(key, (uint64_t)record->db, record->key_at, result, why);
    return skip_or_fail(w, why, false);
}

/* ---- inserting ---- */

/* Implements key-load-delay for tests; clients are served between keys. */
static bool delay(struct worker *w, int64_t us) {
    if (LIKELY(us == 0) || (us < 0 && w->keys % (uint64_t)-us != 0))
        return true;
    io_sleep_ns((us > 0 ? us : 1) * NS_PER_US);
    return poll_host(w, false);
}

/* Takes `e`. */
static bool insert(struct worker *w, const struct record *record, struct entry *e) {
    struct engine *engine = w->options->engines[record->engine];
    if (UNLIKELY(w->options->discards_values)) {
        struct entry *whole = e;
        e = w->options->discards_keys ? NULL : entry_new_int(entry_key(whole), 0, ENTRY_NO_EXPIRE);
        entry_free(whole);
        if (e == NULL)
            return true;
    }
    struct keyspace *ks = engine_find_db(engine, record->db);
    if (UNLIKELY(ks == NULL)) {
        size_t keys = (size_t)(w->loader->db_keys[record->db] - 1) / w->options->engine_count;
        ks = rdb_insert_open_db(engine, record->db, keys, &w->meter.budget);
    }
    w->keys++;
    if (!rdb_insert_put(&w->inserter, engine, ks, e, record->access))
        return fail(w, ERR_CORRUPT, w->inserter.why);
    return delay(w, config_testing(engine->config)->key_load_delay);
}

static bool flush_inserter(struct worker *w) {
    return rdb_insert_flush(&w->inserter) || fail(w, ERR_CORRUPT, w->inserter.why);
}

static bool skip_empty(struct worker *w, struct bytes key) {
    w->empty++;
    if (w->options->on_empty)
        w->options->on_empty(w->options->ctx, key);
    return true;
}

/* ---- receiving ---- */

static bool decode(struct worker *w, const struct record *record, struct bytes key, struct rdb_reader *r) {
    struct rdb_load how = {.key = key, .expire_ms = record->expire_ms, .rules = &w->rules};
    enum rdb_loaded result;
    r->meter = &w->meter;
    struct entry *e = rdb_stub_is_type(record->type)
                          ? rdb_stub_load(r, record->type, w->options->stubs, &how, &result)
                          : rdb_load_value(r, record->type, &how, &result);
    finish_bytes(w, w->meter.input_bytes);
    if (e != NULL)
        return insert(w, record, e);
    enum err fault = r->chunk != NULL ? CONTAINER_OF(r, struct rdb_window, reader)->fault : ERR_OK;
    if (fault != ERR_OK)
        return fail_read(w, fault);
    return result == RDB_LOAD_EMPTY ? skip_empty(w, key) : refuse_value(w, record, key, result);
}

static bool load_record(struct worker *w, struct batch *batch, const struct record *record,
                        const char *data) {
    struct bytes key = bytes_of(data, record->key_bytes);
    uint64_t done_bytes = w->done_bytes;
    bool ok;
    if (LIKELY(record->value_at == 0)) {
        struct rdb_reader r;
        rdb_reader_init(&r, bytes_of(data + key.len, record->value_bytes));
        r.templates = batch->templates;
        ok = decode(w, record, key, &r);
        w->done_bytes = done_bytes + record->value_bytes;
    } else if (batch->entry != NULL) {
        ok = insert(w, record, batch->entry);
        batch->entry = NULL;
    } else {
        struct rdb_window window;
        rdb_window_init(&window, (struct rdb_source){read_source, w});
        rdb_window_jump(&window, record->value_at, w->options->bytes);
        window.reader.templates = batch->templates;
        ok = decode(w, record, key, &window.reader);
        w->done_bytes = done_bytes + rdb_window_tell(&window) - record->value_at;
        rdb_window_deinit(&window);
    }
    return ok;
}

/* Gives the next batch; NULL if there is none or the load has failed. */
static struct batch *take_batch(struct worker *w) {
    struct mailbox *box = lock_mailbox(w->loader, w->thread);
    struct batch *batch = box->stage != STAGE_FAILED ? LINK_POP(struct batch, &box->batches, link) : NULL;
    pthread_mutex_unlock(&box->mutex);
    if (batch == NULL)
        return NULL;
    box = lock_mailbox(w->loader, batch->sender);
    box->sent_bytes -= batch->charged_bytes;
    if (box->sent_bytes <= box->wake_bytes && box->sent_bytes + batch->charged_bytes > box->wake_bytes)
        unlock_and_notify(w->loader, batch->sender);
    else
        pthread_mutex_unlock(&box->mutex);
    return batch;
}

/* Loads all batches that have arrived. */
static bool load_batches(struct worker *w) {
    for (struct batch *batch; (batch = take_batch(w)) != NULL;) {
        struct record record;
        struct bytes *mark = &record.access.name_mark;
        for (const char *at = batch->data; at < batch->data + batch->len; at = mark->ptr + mark->len) {
            memcpy(&record, at, sizeof record);
            mark->ptr = at + sizeof record + record.key_bytes + record.value_bytes;
            if (!load_record(w, batch, &record, at + sizeof record))
                break;
        }
        batch_free(batch);
    }
    return is_going(w);
}

/* Loads batches until `stage` is reached and the thread may send (I4), and then those that had arrived by then. */
static bool load_until(struct worker *w, enum stage stage) {
    for (;;) {
        struct mailbox *box = lock_mailbox(w->loader, w->thread);
        bool is_done = box->stage >= stage && box->sent_bytes <= w->sent_bytes_max;
        box->wake_bytes = w->sent_bytes_max / 2;
        pthread_mutex_unlock(&box->mutex);
        if (!load_batches(w) || is_done)
            return is_going(w);
        wait_for_news(w);
    }
}

/* ---- sending ---- */

/* The memory for batches is the same whether one thread sends them or all do. */
static void set_batch_sizes(struct worker *w, bool is_shared) {
    unsigned threads = w->options->thread_count;
    uint64_t bytes = w->options->bytes / QUEUED_INPUT_DIVISOR + (uint64_t)threads * QUEUED_THREAD_BYTES;
    w->sent_bytes_max = MIN_OF(bytes, QUEUED_BYTES_MAX) / (is_shared ? threads : 1);
    w->batch_bytes = is_shared ? FILLING_BYTES / threads : BATCH_BYTES;
}

static bool send_batch(struct worker *w, unsigned thread) {
    struct batch *batch = w->filling[thread];
    if (batch == NULL)
        return true;
    if (!load_until(w, STAGE_HEAD))
        return false;
    w->filling[thread] = NULL;
    struct mailbox *own = lock_mailbox(w->loader, w->thread);
    own->sent_bytes += batch->charged_bytes;
    pthread_mutex_unlock(&own->mutex);
    link_push_back(&lock_mailbox(w->loader, thread)->batches, &batch->link);
    unlock_and_notify(w->loader, thread);
    return true;
}

static bool send_batches(struct worker *w) {
    for (unsigned i = 0; i < w->options->thread_count; i++)
        if (!send_batch(w, i))
            return false;
    return true;
}

static bool add_to_batch(struct worker *w, unsigned thread, struct record *record, struct bytes value) {
    struct bytes key = w->file.key.bytes, mark = record->access.name_mark;
    size_t bytes = sizeof *record + key.len + value.len + mark.len;
    struct batch *batch = w->filling[thread];
    if (batch == NULL || batch->cap - batch->len < bytes) {
        size_t cap = MAX_OF(bytes, w->batch_bytes);
        if (!send_batch(w, thread))
            return false;
        batch = w->filling[thread] = mem_try_alloc_uncounted(sizeof *batch + cap);
        if (batch == NULL)
            return fail(w, ERR_CORRUPT, "it does not fit in memory");
        *batch = (struct batch){.sender = w->thread, .cap = cap, .charged_bytes = cap};
        batch->templates = w->file.templates;
    }
    record->value_bytes = value.len;
    char *to = mempcpy(mempcpy(batch->data + batch->len, record, sizeof *record), key.ptr, key.len);
    rdb_meter_copy(&w->meter, to, value.ptr, value.len, false);
    rdb_meter_copy(&w->meter, to + value.len, mark.ptr, mark.len, false);
    batch->len += bytes;
    return true;
}

/* ---- reading ---- */

static bool fail_reader(struct worker *w) {
    return fail(w, ERR_CORRUPT, w->file.why); /* poll_host has already recorded a cancellation */
}

/* Counts what has been read since the last call as this thread's progress. */
static void count_input(struct worker *w) {
    uint64_t at = rdb_window_tell(&w->file.window);
    finish_bytes(w, at - w->counted_at);
    w->counted_at = at;
}

/* Decodes the value at the position. *entry_out is NULL if it is empty. A corrupt one cannot be skipped. */
static bool read_value(struct worker *w, struct entry **entry_out) {
    enum rdb_loaded result;
    *entry_out = rdb_file_load(&w->file, &w->rules, &result);
    bool is_fatal = w->file.window.fault != ERR_OK || w->options->skips_unloadable;
    if (*entry_out == NULL && result != RDB_LOAD_EMPTY)
        return is_fatal ? fail_reader(w) : skip_or_fail(w, w->file.why, false);
    count_input(w);
    return *entry_out != NULL || skip_empty(w, w->file.key.bytes);
}

/* Passes on a key whose value is too large to copy. The owning thread reads the value from the file itself, while this
 * thread looks for its end. A stream cannot be read twice, so there this thread decodes the value. */
static bool forward_large(struct worker *w, struct record *record, unsigned thread) {
    struct entry *e = NULL;
    record->value_at = rdb_window_tell(&w->file.window);
    if (w->options->is_stream && (!read_value(w, &e) || e == NULL))
        return is_going(w);
    if (!add_to_batch(w, thread, record, BYTES_NONE)) {
        entry_free(e);
        return false;
    }
    w->filling[thread]->entry = e;
    w->filling[thread]->charged_bytes += COPIED_BYTES_MAX;
    return send_batch(w, thread) && (e != NULL || rdb_file_skip_value(&w->file) || fail_reader(w));
}

static bool forward(struct worker *w, struct record *record, unsigned thread) {
    struct bytes value;
    bool ok = false;
    count_input(w);
    switch (rdb_file_take_value(&w->file, w->options->is_stream ? COPIED_STREAM_BYTES_MAX : COPIED_BYTES_MAX,
                                &value)) {
    case RDB_TAKEN:
        ok = add_to_batch(w, thread, record, value) &&
             (w->filling[thread]->len < w->batch_bytes || send_batch(w, thread));
        break;
    case RDB_TAKE_TOO_LARGE: ok = forward_large(w, record, thread); break;
    case RDB_TAKE_BAD: ok = fail_reader(w); break;
    }
    w->counted_at = rdb_window_tell(&w->file.window);
    return ok;
}

static void expect_keys(struct rdb_loader *l, uint64_t db, uint64_t keys) {
    pthread_mutex_lock(&l->mutex);
    if (l->db_keys[db] == 0) {
        keys = MIN_OF(keys, l->presize_budget);
        l->presize_budget -= keys;
        l->db_keys[db] = keys + 1;
    }
    pthread_mutex_unlock(&l->mutex);
}

static bool read_entry(struct worker *w) {
    struct rdb_file_reader *f = &w->file;
    if (f->db >= (uint64_t)config_process(w->options->config)->databases) /* also I1 */
        return fail(w, ERR_CORRUPT,
                    "it has more databases than are configured. Raise the 'databases' directive");
    if (w->options->engines == NULL) /* rdb_file_next checks the value's structure */
        return (rdb_file_is_value_supported(f) || skip_or_fail(w, f->why, true)) &&
               (rdb_file_admit_expansion(f, &w->rules.expansion) || skip_or_fail(w, f->why, false));
    const struct engine *own = w->options->engines[w->thread];
    if (UNLIKELY(w->sized_db != f->db + 1)) /* has no effect with an index */
        expect_keys(w->loader, f->db, f->db_keys);
    w->sized_db = f->db + 1;
    if (f->expire_ms != ENTRY_NO_EXPIRE && f->expire_ms < own->now_ms && !w->options->keeps_expired) {
        w->expired++;
        if (!w->loader->has_repl_id)
            return true;
        w->kept_expired++;
    }
    if (UNLIKELY(!rdb_file_is_value_supported(f)))
        return skip_or_fail(w, f->why, true);
    struct record record = {
        .key_at = f->key_at,
        .expire_ms = f->expire_ms,
        .access = f->access,
        .key_bytes = f->key.bytes.len,
        .db = (int)f->db,
        .engine = (uint16_t)placement_owner(&own->placement, f->key.bytes),
        .type = (uint16_t)f->type,
    };
    unsigned thread = record.engine % w->options->thread_count;
    struct entry *e;
    if (thread != w->thread ||
        w->options->skips_unloadable) /* forward finds the value's end first, so it can be skipped */
        return forward(w, &record, thread);
    return read_value(w, &e) && (e == NULL || insert(w, &record, e));
}

/* Reads keys up to the next item that is not one, which is RDB_ITEM_BAD after a failure. */
static enum rdb_item read_entries(struct worker *w) {
    for (;;) {
        enum rdb_item item = rdb_file_next(&w->file);
        if (item == RDB_ITEM_BAD && !w->file.is_at_limit) {
            (void)fail_reader(w);
            return item;
        }
        count_input(w);
        if (item != RDB_ITEM_ENTRY)
            return item;
        if (!read_entry(w) || !rdb_meter_spend(&w->meter, 0, 0))
            return RDB_ITEM_BAD;
    }
}

/* Reads up to the limit or the end marker, and returns the last item. */
static enum rdb_item read_items(struct worker *w) {
    struct rdb_loader *l = w->loader;
    struct rdb_file_reader *f = &w->file;
    enum rdb_item item;
    while ((item = read_entries(w)) != RDB_ITEM_BAD && item != RDB_ITEM_END) {
        l->has_repl_id |= item == RDB_ITEM_AUX && bytes_is_word(f->name.bytes, "repl-id");
        if (w->counted_at <= l->items_end)
            continue;
        if (item == RDB_ITEM_COMMAND && !(send_batches(w) && load_batches(w) && flush_inserter(w)))
            return RDB_ITEM_BAD;
        if (!w->options->on_item(w->options->ctx, item, f)) {
            (void)fail_reader(w);
            return RDB_ITEM_BAD;
        }
        l->items_end = w->counted_at;
    }
    return item;
}

static void begin_part(struct worker *w, uint64_t from, uint64_t limit) {
    rdb_file_jump(&w->file, from, limit);
    w->counted_at = from;
}

/* I1: checks that a part has ended where the index says, with `item`, and adds its checksum. */
static bool end_part(struct worker *w, enum rdb_item item) {
    if (item != RDB_ITEM_BAD || !w->file.is_at_limit)
        return fail(w, ERR_CORRUPT, "a block does not end between two keys");
    rdb_window_update_checksum(&w->file.window);
    w->sum ^= snapshot_sum_of_block(w->file.window.crc, w->counted_at);
    return load_batches(w);
}

/* ---- the parts ---- */

static bool read_head(struct worker *w) {
    w->file.version = 0;
    begin_part(w, 0, w->loader->blocks_offset);
    if (!end_part(w, read_items(w)))
        return false;
    w->loader->result.version = w->file.version;
    return w->file.templates == NULL || fail(w, ERR_CORRUPT, "blocks cannot use hash templates"); /* I1 */
}

static void read_index(struct worker *w) {
    struct rdb_loader *l = w->loader;
    struct rdb_index index = {0};
    int db_count = config_process(w->options->config)->databases;
    if (!w->options->is_stream && !l->result.is_second_attempt)
        rdb_index_read((struct rdb_source){read_source, w}, w->options->bytes, db_count, &index);
    pthread_mutex_lock(&l->mutex);
    l->index = index;
    pthread_mutex_unlock(&l->mutex);
    if (index.count != 0) {
        l->presize_budget = w->options->bytes / INDEXED_RECORD_BYTES_MIN;
        for (int db = 0; db < db_count; db++)
            expect_keys(l, (uint64_t)db, index.db_keys[db]);
        l->blocks_offset = index.blocks[0].offset;
        l->blocks_end = index.blocks[index.count - 1].end;
        set_batch_sizes(w, true);
        if (!read_head(w))
            return;
    }
    advance_all(l, STAGE_BLOCKS);
}

static bool read_block(struct worker *w, uint64_t offset, uint64_t end) {
    if (offset == 0)
        return fail(w, ERR_CORRUPT, "a block overlaps the header");
    begin_part(w, offset, end);
    return end_part(w, read_entries(w));
}

static bool read_arrivals(struct worker *w) {
    uint64_t offset = 0, end = 0;
    w->file.version = RDB_VERSION_NEWEST;
    w->reads_arrivals = true;
    for (enum rdb_arrival next = RDB_NOT_ARRIVED; next != RDB_ALL_ARRIVED;) {
        if (!load_batches(w))
            return false;
        next = w->options->next_block(w->options->ctx, w->thread, &offset, &end);
        if (next == RDB_ARRIVED && !read_block(w, offset, end))
            return false;
        if (next == RDB_NOT_ARRIVED)
            wait_for_news(w);
    }
    w->reads_arrivals = false;
    if (w->thread != 0)
        return true;
    w->loader->blocks_offset = offset;
    w->loader->blocks_end = end;
    return read_head(w);
}

static bool read_blocks(struct worker *w) {
    struct rdb_loader *l = w->loader;
    if (w->options->next_block != NULL && !read_arrivals(w))
        return false;
    for (size_t i = 0; i < l->index.count; i++) {
        const struct rdb_index_block *block = &l->index.blocks[i];
        w->file.version = l->result.version;
        if (rdb_index_reader_of(&l->index, block, w->options->thread_count) == w->thread &&
            !read_block(w, block->offset, block->end))
            return false;
    }
    if (!send_batches(w))
        return false;
    pthread_mutex_lock(&l->mutex);
    l->sum ^= w->sum;
    bool is_last = --l->reading_count == 0;
    pthread_mutex_unlock(&l->mutex);
    if (is_last)
        advance(l, 0, STAGE_TAIL);
    return true;
}

static void read_tail(struct worker *w) {
    struct rdb_loader *l = w->loader;
    struct rdb_file_reader *f = &w->file;
    begin_part(w, l->blocks_end, w->options->is_stream ? RDB_WINDOW_NO_LIMIT : w->options->bytes);
    f->window.crc = snapshot_sum_to_crc(l->sum, l->blocks_end);
    if (read_items(w) != RDB_ITEM_END)
        (void)fail_reader(w);
    if (!send_batches(w))
        return;
    pthread_mutex_lock(&l->mutex);
    l->is_read = true; /* I2 */
    l->result.version = f->version;
    l->result.end = f->end;
    l->result.checksum_stored = f->checksum_stored;
    l->result.checksum_computed = f->checksum_computed;
    l->result.is_checksum_valid = rdb_file_is_checksum_valid(f->checksum_stored, f->checksum_computed);
    l->result.block_count = l->index.count;
    pthread_mutex_unlock(&l->mutex);
    advance_all(l, STAGE_READ);
}

/* ---- a thread ---- */

/* Returns the progress that it has reported. */
static uint64_t run_attempt(struct rdb_loader *l, unsigned thread) {
    const struct rdb_load_options *options = &l->options;
    struct worker w = {.loader = l,
                       .options = options,
                       .thread = thread,
                       .meter.budget = budget_renewable(RDB_METER_ALLOWANCE, renew_budget)};
    if (options->engines != NULL)
        w.rules = cmd_dump_rules(options->engines[thread]);
    w.rules.expansion = l->quota.expansion;
    w.filling = mem_zalloc(options->thread_count * sizeof(struct batch *));
    rdb_file_open(&w.file, (struct rdb_source){read_source, &w});
    w.file.is_strict = config_snapshots(options->config)->rdb_version_check == RDB_VERSION_CHECK_STRICT;
    w.file.meter = &w.meter;
    w.file.stubs = options->stubs;
    if (thread == 0)
        read_index(&w);
    if (load_until(&w, STAGE_BLOCKS)) {
        set_batch_sizes(&w, l->index.count != 0 || options->next_block != NULL);
        if (read_blocks(&w) && thread == 0 && load_until(&w, STAGE_TAIL))
            read_tail(&w);
        (void)load_until(&w, STAGE_READ);
    }
    (void)flush_inserter(&w);
    report_progress(&w);
    if (thread == 0) /* only it reads the start of the file */
        l->templates = w.file.templates;
    w.file.templates = NULL;
    rdb_file_close(&w.file);
    for (unsigned i = 0; i < options->thread_count; i++)
        batch_free(w.filling[i]);
    mem_free(w.filling);
    pthread_mutex_lock(&l->mutex);
    l->result.keys += w.keys - w.kept_expired;
    l->result.expired += w.expired;
    l->result.empty += w.empty;
    pthread_mutex_unlock(&l->mutex);
    return w.reported_bytes;
}

void rdb_load_discard(const struct rdb_loader *l, unsigned thread) {
    const struct rdb_load_options *options = &l->options;
    for (unsigned k = thread; options->engines != NULL && k < options->engine_count;
         k += options->thread_count) {
        struct engine *engine = options->engines[k];
        for (int db = 0; db < engine->db_count; db++)
            engine_drop_db(engine, db);
        buf_deinit(&engine->skip_marks);
        while (!engine_free_step(engine, BUDGET_FIXED(BUDGET_ALLOWANCE)) &&
               (options->poll == NULL || options->poll(options->ctx, thread, false)))
            continue;
    }
}

bool rdb_load_run(struct rdb_loader *l, unsigned thread) {
    if (thread >= l->options.thread_count)
        return false;
    uint64_t reported_bytes = run_attempt(l, thread);
    if (l->retry == NULL) /* I2: it no longer changes */
        return is_going_on(l, thread);
    if (l->options.on_progress != NULL)
        l->options.on_progress(l->options.ctx, -(int64_t)reported_bytes);
    rdb_load_discard(l, thread);
    if (thread == 0)
        l->retry->items_end = l->items_end;
    (void)run_attempt(l->retry, thread);
    return is_going_on(l->retry, thread);
}
