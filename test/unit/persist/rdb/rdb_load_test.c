/* rdb_load_test.c: a load gives its host turns and reports progress in small steps, also inside one huge value. */
#include "persist/rdb/rdb_load.h"

#include <criterion/criterion.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>

enum { THREADS = 2, ELEMENTS = 100000, STRING_BYTES = 16 << 20 };

struct host {
    struct buf file;
    struct rdb_loader *loader;
    atomic_uint_fast64_t loaded;
    uint64_t since_turn[THREADS]; /* progress */
    uint64_t step_max[THREADS];
    uint64_t cancel_at; /* progress */
};

static _Thread_local unsigned this_thread;

static enum err read_file(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out) {
    const struct host *host = ctx;
    *read_out = len < host->file.len - offset ? len : (size_t)(host->file.len - offset);
    memcpy(to, host->file.ptr + offset, *read_out);
    return ERR_OK;
}

static void on_progress(void *ctx, uint64_t bytes) {
    struct host *host = ctx;
    host->loaded += bytes;
    host->since_turn[this_thread] += bytes;
    if (host->since_turn[this_thread] > host->step_max[this_thread])
        host->step_max[this_thread] = host->since_turn[this_thread];
}

static bool poll(void *ctx, unsigned thread, bool may_sleep) {
    struct host *host = ctx;
    host->since_turn[thread] = 0;
    if (may_sleep)
        sched_yield();
    return host->loaded < host->cancel_at;
}

static void wake(void *ctx, unsigned thread) {
    (void)ctx;
    (void)thread;
}

static bool on_item(void *ctx, enum rdb_item item, struct rdb_file_reader *f) {
    (void)ctx;
    (void)item;
    (void)f;
    return true;
}

static void *run_second(void *ctx) {
    this_thread = 1;
    rdb_load_run(((struct host *)ctx)->loader, 1);
    return NULL;
}

static struct buf file_of_one_value(enum rdb_type type, const char *key) {
    struct buf file = {0};
    struct rdb_writer w;
    char member[32];
    rdb_writer_init(&w, &file, false);
    rdb_file_put_magic(&w, RDB_VERSION_COMMON);
    rdb_writer_byte(&w, type);
    rdb_writer_string(&w, bytes_cstr(key));
    rdb_writer_length(&w, type == RDB_STRING ? STRING_BYTES : ELEMENTS);
    if (type == RDB_STRING) {
        memset(buf_room(&file, STRING_BYTES), 'x', STRING_BYTES);
        buf_commit(&file, STRING_BYTES);
    }
    for (int i = 0; type != RDB_STRING && i < ELEMENTS; i++) {
        rdb_writer_string(&w, bytes_of(member, (size_t)snprintf(member, sizeof member, "member:%d", i)));
        if (type == RDB_ZSET_2)
            rdb_writer_double(&w, i);
        else if (type == RDB_HASH)
            rdb_writer_string(&w, BYTES_LIT("value"));
    }
    rdb_file_put_end_no_checksum(&w);
    return file;
}

static enum err load(struct host *host) {
    struct config config;
    struct engine engines[THREADS], *pointers[THREADS];
    pthread_t second;
    config_init_defaults(&config);
    for (unsigned k = 0; k < THREADS; k++)
        engine_init(pointers[k] = &engines[k], &config, 1, k, THREADS, NULL);
    host->loader = rdb_load_new(&(struct rdb_load_options){.source = {read_file, host},
                                                           .engines = pointers,
                                                           .engine_count = THREADS,
                                                           .thread_count = THREADS,
                                                           .ctx = host,
                                                           .poll = poll,
                                                           .wake = wake,
                                                           .on_progress = on_progress,
                                                           .on_item = on_item});
    cr_assert_eq(pthread_create(&second, NULL, run_second, host), 0);
    rdb_load_run(host->loader, 0);
    pthread_join(second, NULL);
    enum err e = rdb_load_result(host->loader)->error;
    rdb_load_free(host->loader);
    for (unsigned k = 0; k < THREADS; k++)
        engine_deinit(&engines[k]);
    config_deinit(&config);
    return e;
}

/* The key "b" belongs to the reader and "a" to the other thread. */
Test(rdb_load, a_huge_value_loads_in_steps_below_one_percent_and_can_be_canceled) {
    static const enum rdb_type types[] = {RDB_STRING, RDB_SET, RDB_HASH, RDB_ZSET_2};
    for (size_t i = 0; i < 2 * COUNT_OF(types); i++) {
        struct host host = {.file = file_of_one_value(types[i / 2], i % 2 ? "a" : "b"),
                            .cancel_at = UINT64_MAX};
        uint64_t percent = host.file.len / 100;
        cr_assert_eq(load(&host), ERR_OK);
        cr_assert(host.loaded <= host.file.len && host.loaded > host.file.len - percent, "case %zu", i);
        cr_assert(host.step_max[0] < percent && host.step_max[1] < percent, "case %zu: steps of %zu and %zu",
                  i, (size_t)host.step_max[0], (size_t)host.step_max[1]);
        cr_assert_eq(host.step_max[1] > 0, i % 2 == 1);
        host = (struct host){.file = host.file, .cancel_at = 50 * percent};
        cr_assert_eq(load(&host), ERR_CANCELED, "case %zu", i);
        buf_deinit(&host.file);
    }
}
