/* rdb_load_test.c: a load gives its host turns and reports progress in small steps, also inside one huge value, and its
 * result does not depend on the index. */
#include "persist/rdb/rdb_load.h"

#include "core/base/digest/crc64.h"
#include "persist/rdb/rdb_index.h"
#include "test/unit/seed.h"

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
    uint64_t cancel_at;       /* progress */
    uint64_t bad_at[THREADS]; /* if not 0: the thread's reads that end beyond this offset fail */
    bool is_stream, is_check;
    struct rdb_index arriving; /* if not empty: its blocks arrive apart from the rest */
    size_t next[THREADS];
    unsigned item_count;
    struct rdb_load_result result;
    uint64_t contents; /* a hash of the engines' databases, keys and TTLs */
};

static thread_local unsigned this_thread;

static enum err read_file(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out) {
    const struct host *host = ctx;
    *read_out = 0;
    if (host->bad_at[this_thread] != 0 && offset + len > host->bad_at[this_thread])
        return ERR_IO;
    *read_out = len < host->file.len - offset ? len : (size_t)(host->file.len - offset);
    memcpy(to, host->file.ptr + offset, *read_out);
    return ERR_OK;
}

static enum rdb_arrival next_block(void *ctx, unsigned thread, uint64_t *offset_out, uint64_t *end_out) {
    struct host *host = ctx;
    const struct rdb_index *index = &host->arriving;
    size_t turn = host->next[thread]++, at = turn / 2 * THREADS + thread;
    bool is_end = at >= index->count;
    *offset_out = index->blocks[is_end ? 0 : at].offset;
    *end_out = index->blocks[is_end ? index->count - 1 : at].end;
    return turn % 2 == 0 ? RDB_NOT_ARRIVED : is_end ? RDB_ALL_ARRIVED : RDB_ARRIVED;
}

static enum err read_block(void *ctx, [[maybe_unused]] unsigned thread, void *to, size_t len, uint64_t offset,
                           size_t *read_out) {
    return read_file(ctx, to, len, offset, read_out);
}

static void on_progress(void *ctx, int64_t bytes) {
    struct host *host = ctx;
    host->loaded += (uint64_t)bytes;
    host->since_turn[this_thread] += (uint64_t)bytes;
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
    (void)item;
    (void)f;
    ((struct host *)ctx)->item_count++;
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

static void add_entry(void *ctx, struct entry *e, uint64_t hash) {
    *(uint64_t *)ctx += hash ^ (uint64_t)entry_expire_ms(e);
}

static enum err load(struct host *host) {
    struct config config;
    struct engine engines[THREADS], *pointers[THREADS];
    pthread_t second;
    config_init_defaults(&config);
    for (unsigned k = 0; k < THREADS; k++)
        engine_init(pointers[k] = &engines[k], &config, 1, k, THREADS, NULL);
    host->loader =
        rdb_load_new(&(struct rdb_load_options){.source = {read_file, host},
                                                .is_stream = host->is_stream,
                                                .bytes = host->file.len,
                                                .config = &config,
                                                .engines = host->is_check ? NULL : pointers,
                                                .keeps_expired = true,
                                                .engine_count = THREADS,
                                                .thread_count = THREADS,
                                                .ctx = host,
                                                .poll = poll,
                                                .wake = wake,
                                                .next_block = host->arriving.count ? next_block : NULL,
                                                .read_block = read_block,
                                                .on_progress = on_progress,
                                                .on_item = on_item});
    cr_assert_eq(pthread_create(&second, NULL, run_second, host), 0);
    rdb_load_run(host->loader, 0);
    pthread_join(second, NULL);
    host->result = *rdb_load_result(host->loader);
    for (unsigned k = 0; k < THREADS; k++)
        for (int db = 0; db < engines[k].db_count; db++) {
            struct keyspace *ks = engine_find_db(&engines[k], db);
            uint64_t sum = 0;
            for (uint64_t at = ks ? 0 : KEYSPACE_POSITION_END; at != KEYSPACE_POSITION_END;)
                at = keyspace_scan(ks, at, 256, (struct keyspace_visitor){add_entry, &sum});
            host->contents += sum * (1 + k + THREADS * (uint64_t)db);
        }
    rdb_load_free(host->loader);
    for (unsigned k = 0; k < THREADS; k++)
        engine_deinit(&engines[k]);
    config_deinit(&config);
    return host->result.error;
}

/* The key "b" belongs to the reader and "a" to the other thread. */
Test(rdb_load, a_huge_value_loads_in_steps_below_one_percent_and_can_be_canceled) {
    static const enum rdb_type types[] = {RDB_STRING, RDB_SET, RDB_HASH, RDB_ZSET_2};
    for (size_t i = 0; i < 2 * COUNT_OF(types); i++) {
        if (test_rounds(2) == 1 && i % 2 == i / 2 % 2) /* a short run loads each type on only one thread */
            continue;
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

/* The owner of the key "a" reads the value from the file itself. */
Test(rdb_load, a_read_error_inside_a_huge_value_is_not_reported_as_bad_data) {
    static const enum rdb_type types[] = {RDB_STRING, RDB_HASH};
    char expected[RDB_FILE_WHY_MAX];
    snprintf(expected, sizeof expected, "read error: %s", err_text(ERR_IO));
    for (size_t i = 0; i < THREADS * COUNT_OF(types); i++) {
        size_t thread = i % THREADS;
        struct host host = {.file = file_of_one_value(types[i / THREADS], thread ? "a" : "b"),
                            .cancel_at = UINT64_MAX};
        host.bad_at[thread] = host.file.len / 2;
        cr_assert_neq(load(&host), ERR_OK, "case %zu", i);
        cr_assert_str_eq(host.result.why, expected, "case %zu: %s", i, host.result.why);
        cr_assert_eq(host.contents, 0);
        buf_deinit(&host.file);
    }
}

/* Bytes that a value may hold, and that would be a key and a function library if a block began among them. */
static const char decoy[] = "\xfe\x00\x00\x01x\x01y\xf5\x01z\xfe\x00\x00\x01w\x01y";

/* Two small blocks between large ones. The index puts the start of the second small one `shift` bytes too early. */
static struct buf file_with_index(int64_t shift, size_t *small_bytes_out) {
    enum { BLOCKS = 4, LARGE_KEYS = 400, VALUE_BYTES = 400 };
    static const char filler[VALUE_BYTES];
    struct buf file = {0}, index = {0};
    struct rdb_writer w;
    char key[32];
    rdb_writer_init(&w, &file, false);
    rdb_file_put_magic(&w, RDB_VERSION_COMMON);
    rdb_file_put_aux(&w, "first", BYTES_LIT("field"));
    for (int block = 0; block < BLOCKS; block++) {
        bool is_small = block == 1 || block == 2;
        size_t begin = file.len;
        rdb_index_begin_section(&index, (unsigned)block % THREADS);
        rdb_index_add_block(&index, begin - (uint64_t)(block == 2 ? shift : 0));
        rdb_file_put_db(&w, block);
        for (int i = 0; i < (is_small ? 3 : LARGE_KEYS); i++) {
            if (i % 2 == 1) {
                rdb_writer_byte(&w, RDB_OP_EXPIRE_MS);
                rdb_writer_time(&w, 1000 + i);
                rdb_file_put_db(&w, block); /* the expiry still applies */
            }
            rdb_writer_byte(&w, RDB_STRING);
            rdb_writer_string(&w, bytes_of(key, (size_t)snprintf(key, sizeof key, "%d:%d", block, i)));
            rdb_writer_string(&w,
                              is_small ? bytes_of(decoy, sizeof decoy - 1) : bytes_of(filler, sizeof filler));
        }
        if (is_small)
            *small_bytes_out = file.len - begin;
    }
    uint64_t end = file.len;
    rdb_index_put(&file, buf_bytes(&index), end);
    rdb_index_put_locator(&file, end);
    rdb_file_put_end(&w, crc64_feed(0, file.ptr, file.len));
    buf_deinit(&index);
    return file;
}

Test(rdb_load, a_wrong_index_changes_nothing_but_the_speed) {
    size_t small_bytes;
    unsigned second_attempts = 0;
    struct host plain = {
        .file = file_with_index(0, &small_bytes), .cancel_at = UINT64_MAX, .is_stream = true};
    cr_assert_eq(load(&plain), ERR_OK);
    cr_assert(plain.result.block_count == 0 && plain.result.is_checksum_valid);
    int64_t steps = (int64_t)(small_bytes / test_stride());
    for (int64_t step = -steps; step <= steps; step++) {
        int64_t shift = step * test_stride();
        struct host host = {
            .file = file_with_index(shift, &small_bytes), .cancel_at = UINT64_MAX, .is_check = step % 5 == 1};
        cr_assert_eq(load(&host), ERR_OK, "shift %d: %s", (int)shift, host.result.why);
        cr_assert(host.is_check || (host.contents == plain.contents && host.result.keys == plain.result.keys),
                  "shift %d", (int)shift);
        cr_assert(host.result.is_checksum_valid && host.result.end == host.file.len);
        cr_assert_eq(host.item_count, plain.item_count);
        cr_assert_eq(host.loaded, host.file.len);
        cr_assert(shift != 0 || host.result.block_count == 4);
        second_attempts += host.result.is_second_attempt;
        buf_deinit(&host.file);
    }
    cr_assert_gt(second_attempts, steps);
    buf_deinit(&plain.file);
}

Test(rdb_load, blocks_that_arrive_apart_load_like_the_whole_stream_or_fail) {
    size_t small_bytes;
    struct buf file = file_with_index(0, &small_bytes);
    struct host plain = {.file = file, .cancel_at = UINT64_MAX, .is_stream = true};
    cr_assert_eq(load(&plain), ERR_OK);
    for (int fault = 0; fault < 5; fault++) {
        struct host host = {.file = file, .cancel_at = UINT64_MAX, .is_stream = true};
        rdb_index_read((struct rdb_source){read_file, &host}, file.len, 16, &host.arriving);
        struct rdb_index_block *blocks = host.arriving.blocks;
        if (fault == 1 || fault == 2)
            blocks[fault - 1].offset = 0;
        blocks[1].end -= fault == 3;
        blocks[2].offset += fault == 4 ? 2 : 0; /* after its SELECTDB */
        cr_assert_eq(load(&host), fault ? ERR_CORRUPT : ERR_OK, "%d: %s", fault, host.result.why);
        cr_assert(fault || (host.contents == plain.contents && host.item_count == plain.item_count &&
                            host.result.is_checksum_valid && host.result.end == file.len));
        rdb_index_deinit(&host.arriving);
    }
    buf_deinit(&file);
}

Test(rdb_load, damage_in_any_part_of_an_indexed_file_is_noticed) {
    size_t small_bytes;
    struct buf file = file_with_index(0, &small_bytes);
    for (size_t at = RDB_FILE_MAGIC_BYTES; at < file.len;
         at += test_stride() * (at < 30 || at > file.len - 9000 ? 1 + (file.len - at) % 97 / 2 : 8191)) {
        struct host host = {.file = file, .cancel_at = UINT64_MAX, .is_check = at % 2};
        file.ptr[at] ^= 4;
        cr_assert(load(&host) == ERR_CORRUPT || !host.result.is_checksum_valid, "offset %zu", at);
        file.ptr[at] ^= 4;
    }
    buf_deinit(&file);
}
