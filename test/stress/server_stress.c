/* server_stress.c: a multi-threaded server with AOF under mixed commands, CONFIG SET and reconnects, mainly for
 * TSan. The server stops under load and restarts with another shard count; MSET must remain atomic. */
#include "core/base/buf.h"
#include "core/base/mem.h"
#include "core/base/rng.h"
#include "core/resp/resp_read.h"
#include "shards/storage/memory/eviction.h"
#include "test/stress/embedded.h"

#include <string.h>
#include <time.h>

enum { CLIENTS = 6, RUN_MS = STRESS_IS_TSAN ? 1500 : 1000, PIPELINE_MAX = 40, LARGE_BYTES = 40000 };
enum { CACHE_ROUNDS = 100, JOURNAL_ROUNDS = 200, JOURNAL_VALUE_BYTES = 12000 };

struct test {
    struct embedded embedded;
    atomic_bool is_done;
    atomic_bool has_failed;
    atomic_uint commands;
    atomic_ullong cursor_id; /* the last that any client has received; relaxed, so that it hides no race */
};

struct client {
    struct test *run;
    struct rng rng;
    unsigned index;
    int fd;
    unsigned due;
    bool is_checking; /* the operation is an MGET of the registers */
    struct buf out, in;
};

static void client_command(struct client *c, const char *format, ...) {
    char text[512];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    buf_put(&c->out, text, strlen(text));
    buf_put(&c->out, "\r\n", 2);
    c->due++;
}

static unsigned client_pick(struct client *c, unsigned bound) {
    return (unsigned)rng_below(&c->rng, bound);
}

static void client_admin_command(struct client *c) {
    static const char *const commands[] = {
        "INFO",
        "CLIENT LIST",
        "ACL STATS",
        "CONFIG SET hz 50",
        "CONFIG SET hz 10",
        "SLOWLOG GET",
        "CONFIG GET *",
        "CONFIG SET visiting no",
        "CONFIG SET visiting yes",
        "DBSIZE",
        "SCAN 0",
        "RM 0 MATCH no-such-key",
        "RANDOMKEY",
        "FLUSHDB",
        "SWAPDB 1 2",
        "LATENCY LATEST",
        "CONFIG RESETSTAT",
        "CONFIG SET appendfsync always",
        "CONFIG SET appendfsync everysec",
    };
    const char *command = commands[client_pick(c, COUNT_OF(commands))];
    if (strcmp(command, "FLUSHDB") == 0) {
        client_command(c, "SELECT 2");
        client_command(c, "FLUSHDB");
        client_command(c, "SELECT 0");
    } else {
        client_command(c, "%s", command);
    }
}

/* Replies on other threads reference these values while their owner changes and frees them. */
static void client_large_command(struct client *c) {
    unsigned a = client_pick(c, 3), b = client_pick(c, 3);
    switch (client_pick(c, 8)) {
    case 0:
        buf_printf(&c->out, "*3\r\n$3\r\nSET\r\n$4\r\nbig%u\r\n$%d\r\n%*s", a, LARGE_BYTES, LARGE_BYTES - 1,
                   "");
        client_command(c, "x");
        return;
    case 1:
    case 2: client_command(c, "SETRANGE big%u %u x", a, client_pick(c, LARGE_BYTES)); return;
    case 3: client_command(c, "RENAME big%u big%u", a, b); return;
    case 4: client_command(c, "MGET big%u k1 big%u", a, b); return;
    default: client_command(c, "GET big%u", a);
    }
}

/* Transactions change and free these values on other threads while a snapshot reads them. */
static void client_snapshot_command(struct client *c) {
    unsigned a = client_pick(c, 3), b = client_pick(c, 3), n = client_pick(c, 300);
    switch (client_pick(c, 32)) {
    case 0: client_command(c, "BGSAVE"); return;
    case 1: client_command(c, "RENAME %c%u %c%u", "lhz"[n % 3], a, "lhz"[n % 3], b); return;
    case 2:
        client_command(c,
                       "EVAL \"if redis.call('LLEN', KEYS[1]) < 60 then for i = 1, 80 do local s = "
                       "string.rep('x', 999) .. i "
                       "redis.call('RPUSH', KEYS[1], s) redis.call('HSET', KEYS[2], i, s) "
                       "redis.call('ZADD', KEYS[3], i, s) end end\" 3 l%u h%u z%u",
                       a, a, a);
        return;
    case 3:
    case 4:
    case 5: /* undeclared keys, so these are also rolled back */
        client_command(
            c,
            "EVAL \"local n = redis.call('HINCRBY', ARGV[1], 'n', 1) n = redis.call('ZINCRBY', ARGV[2], 7, n "
            "%% 300) "
            "return redis.call('LMOVE', ARGV[3], ARGV[4], 'LEFT', 'RIGHT')\" 1 tag%u h%u z%u l%u l%u",
            n, a, b, a, b);
        return;
    default:
        client_command(c, "MULTI");
        client_command(c, "LMOVE l%u l%u LEFT RIGHT", a, b);
        client_command(c, "HINCRBY h%u n%u 1", a, n);
        client_command(c, "ZINCRBY z%u 7 %u", b, n);
        client_command(c, "EXEC");
    }
}

/* Rules come and go, so their shards replace the marks that coordinators read. No command may get TRYAGAIN. */
static void client_series_command(struct client *c) {
    unsigned a = client_pick(c, 6), b = client_pick(c, 6);
    switch (client_pick(c, 12)) {
    case 0: client_command(c, "DEL ts%u", a); return;
    case 1: client_command(c, "RENAME ts%u ts%u", a, b); return;
    case 2:
        client_command(c,
                       "EVAL \"redis.call('DBSIZE') return redis.pcall('TS.CREATERULE', KEYS[1], KEYS[2], "
                       "'AGGREGATION', 'sum', 2)\" 2 ts%u ts%u",
                       a, b);
        return;
    default: client_command(c, "TS.ADD ts%u * 1 ON_DUPLICATE sum", a);
    }
}

/* Rows and cursors move between threads while their keys and their index change. */
static void client_search_command(struct client *c) {
    unsigned a = client_pick(c, 20), b = client_pick(c, 20);
    switch (client_pick(c, 12)) {
    case 0: client_command(c, a == 0 ? "FT.DROPINDEX ft" : "FT.CREATE ft PREFIX 1 ft SCHEMA t TEXT"); return;
    case 1: client_command(c, "RENAME ft%u ft%u", a, b); return;
    case 2: client_command(c, "FT.SEARCH ft all|w%u", a); return;
    case 3:
        client_command(c, "FT.AGGREGATE ft * LOAD 1 @t WITHCURSOR COUNT 1 MAXIDLE %u", 1 + 20 * a);
        return;
    case 4:
        client_command(c, "FT.CURSOR READ ft %llu",
                       atomic_load_explicit(&c->run->cursor_id, memory_order_relaxed));
        return;
    default: client_command(c, "HSET ft%u t all,w%u", a, b);
    }
}

/* Lists of field names gain and lose their last hash on any thread. */
static void client_shared_hash_command(struct client *c) {
    unsigned a = client_pick(c, 12), b = client_pick(c, 12), n = client_pick(c, 3);
    switch (client_pick(c, 6)) {
    case 0: client_command(c, "RENAME sh%u sh%u", a, b); return;
    case 1: client_command(c, "EVAL \"return redis.call('DEL', unpack(KEYS))\" 2 sh%u sh%u", a, b); return;
    case 2:
        client_command(
            c, "EVAL \"return redis.call('HSET', KEYS[2], 'a', 1, 'b', 1, ARGV[1], 1)\" 2 sh%u sh%u f%u", a,
            b, n);
        return;
    default: client_command(c, "HSET sh%u a 1 b 1 f%u 1", a, n);
    }
}

static void client_random_command(struct client *c) {
    unsigned a = client_pick(c, 30), b = client_pick(c, 30), n = client_pick(c, 100000);
    switch (client_pick(c, 17)) {
    case 16: client_shared_hash_command(c); return;
    case 15: client_search_command(c); return;
    case 13: client_series_command(c); return;
    case 0: client_command(c, "GET k%u", a); return;
    case 1: client_command(c, "SET k%u %u", a, n); return;
    case 2: client_command(c, "SET k%u %u PX %u", a, n, 1 + n % 20); return;
    case 3: client_command(c, "RENAME k%u k%u", a, b); return;
    case 4: client_command(c, "COPY k%u k%u REPLACE", a, b); return;
    case 5: client_command(c, "MSETNX k%u 1 k%u 2 k%u 3", a, b, n % 30); return;
    case 6: client_command(c, "DEL k%u k%u", a, b); return;
    case 7: client_command(c, "APPEND k%u x", a); return;
    case 8: client_command(c, "MGET k%u k%u k%u", a, b, n % 30); return;
    case 9: client_command(c, "BITOP OR k%u k%u k%u", a, b, n % 30); return;
    case 10: client_command(c, "MSET r1 %u r2 %u r3 %u r4 %u", n, n, n, n); return;
    case 12: client_snapshot_command(c); return;
    case 11: client_large_command(c); return;
    default:
        if (client_pick(c, 10) == 0)
            client_admin_command(c);
        else
            client_command(c, "PING");
    }
}

static bool client_connect(struct client *c) {
    c->fd = embedded_connect(&c->run->embedded);
    return c->fd >= 0;
}

static bool is_loading_error(struct bytes reply) {
    return reply.len > 8 && memcmp(reply.ptr, "-LOADING", 8) == 0;
}

/* True if all values in the MGET reply are equal. */
static bool are_values_equal(struct bytes reply) {
    if (is_loading_error(reply))
        return true;
    const char *first = memchr(reply.ptr, '\n', reply.len);
    if (!first)
        return false;
    struct bytes rest = bytes_of(first + 1, reply.len - (size_t)(first + 1 - reply.ptr));
    size_t len = resp_reply_skip(rest);
    if (len == 0 || len == RESP_REPLY_BROKEN || rest.len != 4 * len)
        return false;
    for (int i = 1; i < 4; i++)
        if (memcmp(rest.ptr, rest.ptr + (size_t)i * len, len) != 0)
            return false;
    return true;
}

/* A cursor's reply is its total with one row, and then its ID. */
static void note_cursor(struct test *run, struct bytes reply) {
    struct bytes start = BYTES_LIT("*2\r\n*2\r\n:");
    if (reply.len <= start.len || memcmp(reply.ptr, start.ptr, start.len) != 0)
        return;
    const char *colon = memrchr(reply.ptr, ':', reply.len);
    atomic_store_explicit(&run->cursor_id, strtoull(colon + 1, NULL, 10), memory_order_relaxed);
}

/* Sends the operation and reads all its replies. False: the connection has ended. */
static bool client_exchange(struct client *c) {
    size_t sent = 0, at = 0;
    buf_clear(&c->in, SIZE_MAX);
    while (c->due) {
        if (sent < c->out.len) {
            ssize_t n = send(c->fd, c->out.ptr + sent, c->out.len - sent, MSG_NOSIGNAL);
            if (n <= 0)
                return false;
            sent += (size_t)n;
        }
        ssize_t n = recv(c->fd, buf_room(&c->in, 65536), 65536, 0);
        if (n <= 0)
            return false;
        buf_commit(&c->in, (size_t)n);
        for (size_t len; c->due && (len = resp_reply_skip(bytes_of(c->in.ptr + at, c->in.len - at))) != 0;
             c->due--) {
            must(len != RESP_REPLY_BROKEN);
            if (c->is_checking ? !are_values_equal(bytes_of(c->in.ptr + at, len))
                               : memmem(c->in.ptr + at, len, "-TRYAGAIN", 9) != NULL)
                atomic_store(&c->run->has_failed, true);
            note_cursor(c->run, bytes_of(c->in.ptr + at, len));
            at += len;
            atomic_fetch_add_explicit(&c->run->commands, 1, memory_order_relaxed);
        }
    }
    return true;
}

static void *client_main(void *ctx) {
    struct client *c = ctx;
    rng_init(&c->rng, c->index + 1);
    c->fd = -1;
    while (!atomic_load(&c->run->is_done)) {
        if (c->fd < 0 && !client_connect(c)) {
            stress_pause();
            continue;
        }
        buf_clear(&c->out, SIZE_MAX);
        c->due = 0;
        c->is_checking = client_pick(c, 4) == 0;
        if (c->is_checking)
            client_command(c, "MGET r1 r2 r3 r4");
        for (unsigned i = client_pick(c, PIPELINE_MAX) + 1; i > 0 && !c->is_checking; i--)
            client_random_command(c);
        bool leaves = client_pick(c, 50) == 0;
        if (leaves)
            (void)!send(c->fd, c->out.ptr, c->out.len, MSG_NOSIGNAL);
        if (leaves || !client_exchange(c)) {
            close(c->fd);
            c->fd = -1;
        }
    }
    if (c->fd >= 0)
        close(c->fd);
    buf_deinit(&c->in);
    buf_deinit(&c->out);
    return NULL;
}

/* Runs under load, then restarts and checks the recovered data. */
static bool run_and_restart(const char *socket, const char *backend, const char *shards, const char *then) {
    struct test run = {.embedded = {.socket = socket, .backend = backend}};
    struct client clients[CLIENTS];
    struct stress_threads threads = {0};
    embedded_start(&run.embedded, shards, "yes");
    for (unsigned i = 0; i < CLIENTS; i++) {
        clients[i] = (struct client){.run = &run, .index = i};
        stress_start(&threads, client_main, &clients[i]);
    }
    nanosleep(&(struct timespec){RUN_MS / 1000, RUN_MS % 1000 * 1000000}, NULL);
    embedded_stop(&run.embedded); /* under load */
    atomic_store(&run.is_done, true);
    stress_join(&threads);
    printf("%u commands; ", atomic_load(&run.commands));
    embedded_start(&run.embedded, then, "yes");
    struct client c = {.run = &run, .is_checking = true};
    while (!client_connect(&c))
        stress_pause();
    bool ok;
    do {
        buf_clear(&c.out, SIZE_MAX);
        client_command(&c, "MGET r1 r2 r3 r4");
        ok = client_exchange(&c);
    } while (ok && is_loading_error(buf_bytes(&c.in)));
    close(c.fd);
    embedded_stop(&run.embedded);
    buf_deinit(&c.in);
    buf_deinit(&c.out);
    return ok && !atomic_load(&run.has_failed);
}

static void *cache_client_main(void *ctx) {
    struct client *c = ctx;
    rng_init(&c->rng, c->index);
    while (!client_connect(c))
        stress_pause();
    client_command(c, "CONFIG SET maxmemory-policy allkeys-auto maxmemory-clients 2mb maxmemory %llu",
                   (unsigned long long)c->run->embedded.server->base_bytes + (2 << 20));
    client_command(c, "SELECT %u", c->index % 2);
    for (unsigned i = 0; i < CACHE_ROUNDS; i++) {
        if (c->index == 0 && i % 16 == 0)
            client_command(c, "CONFIG SET db-maxmemory \"1 %umb allkeys-auto\"", i % 64 != 48);
        for (unsigned k = 0; k < 8; k++)
            client_command(c, "SETRANGE k%u 10000 x", client_pick(c, 1000));
        client_command(c, "COPY k%u {tag}%u REPLACE", client_pick(c, 1000), i);
        if (!client_exchange(c))
            atomic_store(&c->run->has_failed, true);
        buf_clear(&c->out, SIZE_MAX);
    }
    close(c->fd);
    buf_deinit(&c->in);
    buf_deinit(&c->out);
    return NULL;
}

/* Eviction across shards: offers, reclaim runs and the shared statistics of allkeys-auto, for maxmemory and for a
 * database whose limit comes and goes. */
static bool run_cache(const char *socket) {
    struct test run = {.embedded = {.socket = socket, .backend = "epoll"}};
    struct client clients[CLIENTS];
    struct stress_threads threads = {0};
    embedded_start(&run.embedded, "4", "no");
    for (unsigned i = 0; i < CLIENTS; i++) {
        clients[i] = (struct client){.run = &run, .index = i};
        stress_start(&threads, cache_client_main, &clients[i]);
    }
    stress_join(&threads);
    int64_t bytes =
        (int64_t)eviction_published_bytes(run.embedded.server) - (int64_t)run.embedded.server->base_bytes;
    embedded_stop(&run.embedded);
    return bytes < 4 << 20 && !atomic_load(&run.has_failed);
}

static void *journal_client_main(void *ctx) {
    struct client *c = ctx;
    rng_init(&c->rng, c->index);
    while (!client_connect(c))
        stress_pause();
    for (unsigned i = 0; i < JOURNAL_ROUNDS; i += !is_loading_error(buf_bytes(&c->in))) {
        buf_printf(&c->out, "SET k%u %0*d", client_pick(c, 20), JOURNAL_VALUE_BYTES, 0);
        client_command(c, "x");
        if (c->index == 0 && i == JOURNAL_ROUNDS * 9 / 10)
            client_command(c, "BGREWRITEAOF");
        if (!client_exchange(c))
            atomic_store(&c->run->has_failed, true);
        buf_clear(&c->out, SIZE_MAX);
    }
    close(c->fd);
    buf_deinit(&c->in);
    buf_deinit(&c->out);
    return NULL;
}

/* Concurrent writers under appendfsync always write more than the commit journal holds; then a rewrite replaces it. */
static bool run_journal(const char *socket) {
    struct test run = {
        .embedded = {.socket = socket,
                     .backend = "auto",
                     .more_config = "appendfsync always\nappenddirname journal\ndbfilename journal.rdb\n"}};
    struct client clients[CLIENTS];
    struct stress_threads threads = {0};
    embedded_start(&run.embedded, "3", "yes");
    for (unsigned i = 0; i < CLIENTS; i++) {
        clients[i] = (struct client){.run = &run, .index = i};
        stress_start(&threads, journal_client_main, &clients[i]);
    }
    stress_join(&threads);
    embedded_stop(&run.embedded);
    return !atomic_load(&run.has_failed);
}

int main(void) {
    struct stress_tally tally = {0};
    char dir[] = "/tmp/server-stress-XXXXXX";
    char socket[64];
    embedded_enter(dir, socket, sizeof socket);
    stress_expect(&tally, "three shards, then two", run_and_restart(socket, "auto", "3", "2"), true);
    stress_expect(&tally, "two shards, then four", run_and_restart(socket, "epoll", "2", "4"), true);
    stress_expect(&tally, "a full cache", run_cache(socket), true);
    stress_expect(&tally, "the commit journal", run_journal(socket), true);
    embedded_leave(dir);
    return stress_end(&tally);
}
