/* pubsub_stress.c: Pub/Sub ordering on a multi-threaded server.
 *
 * Each publisher sends numbered messages alternately to two channels. A subscriber to both must receive them in
 * order, exactly once. Other clients rapidly change subscriptions and tracking modes and disconnect abruptly. */
#include "core/base/rng.h"
#include "core/resp/resp_read.h"
#include "test/stress/embedded.h"

#include <string.h>
#include <time.h>

enum { PUBLISHERS = 2, SUBSCRIBERS = 3, CHURNERS = 3, RUN_MS = 1500, BURST = 20, RECEIVED_MAX = 4000 };
enum { HANG_SECONDS = 30 }; /* the first message may wait for the other clients' backlog */

struct test {
    struct embedded embedded;
    atomic_bool is_done;
    atomic_bool has_failed;
    atomic_uint received;
};

struct client {
    struct test *run;
    struct rng rng;
    unsigned index;
    int fd;
    struct buf in;
    size_t at; /* offset of the next reply in `in` */
};

static bool client_command(struct client *c, const char *text) {
    size_t len = strlen(text);
    return send(c->fd, text, len, MSG_NOSIGNAL) == (ssize_t)len;
}

/* Returns the next reply or message, valid until the next call; empty after a disconnect. */
static struct bytes client_read(struct client *c) {
    for (;;) {
        struct bytes rest = bytes_of(c->in.ptr + c->at, c->in.len - c->at);
        size_t len = rest.len ? resp_reply_skip(rest) : 0;
        must(len != RESP_REPLY_BROKEN);
        if (len) {
            c->at += len;
            return bytes_of(rest.ptr, len);
        }
        if (c->at)
            buf_consume(&c->in, c->at);
        c->at = 0;
        ssize_t n = recv(c->fd, buf_room(&c->in, 65536), 65536, 0);
        if (n <= 0)
            return BYTES_NONE;
        buf_commit(&c->in, (size_t)n);
    }
}

static bool client_connect(struct client *c) {
    c->in.len = c->at = 0;
    c->fd = embedded_connect(&c->run->embedded);
    return c->fd >= 0;
}

static void client_close(struct client *c) {
    if (c->fd >= 0)
        close(c->fd);
    buf_deinit(&c->in);
}

/* ---- publishers: SET, then "<publisher> <number>" to channel a or b ---- */

static void *publish(void *ctx) {
    struct client *c = ctx;
    bool ok = client_connect(c);
    for (unsigned n = 0; ok && !atomic_load(&c->run->is_done); n += BURST) {
        char text[BURST * 80];
        size_t len = 0;
        for (unsigned i = n; i < n + BURST; i++)
            len += (size_t)snprintf(text + len, sizeof text - len, "SET k%u %u\r\nPUBLISH %c \"%u %u\"\r\n",
                                    i % 7, i, i % 2 ? 'a' : 'b', c->index, i);
        ok = client_command(c, text);
        for (unsigned i = 0; ok && i < 2 * BURST; i++)
            ok = client_read(c).len != 0;
    }
    client_close(c);
    return NULL;
}

/* ---- subscribers ---- */

/* Reads "... <who> <number>\r\n" off the end of a message. */
static bool read_message(struct bytes message, unsigned *publisher, unsigned *number) {
    char text[64];
    size_t len = message.len < sizeof text - 1 ? message.len : sizeof text - 1;
    memcpy(text, message.ptr + message.len - len, len);
    text[len] = '\0';
    char *line = strrchr(text, '$');
    line = line ? strchr(line, '\n') : NULL;
    return line && sscanf(line + 1, "%u %u", publisher, number) == 2;
}

/* Subscribes to both channels and checks a random number of messages. Returns false on a disconnect. */
static bool check_messages(struct client *c) {
    unsigned next[PUBLISHERS] = {0};
    bool is_known[PUBLISHERS] = {false};
    if (!client_command(c, "SUBSCRIBE a b\r\n") || client_read(c).len == 0)
        return false;
    bool is_complete = false; /* both subscriptions are confirmed, so no gaps are allowed */
    for (uint64_t left = rng_below(&c->rng, RECEIVED_MAX); left > 0; left--) {
        struct bytes message = client_read(c);
        unsigned publisher;
        unsigned number;
        if (message.len == 0)
            return false;
        if (!read_message(message, &publisher, &number)) {
            is_complete = true;
            continue;
        }
        must(publisher < PUBLISHERS);
        if (is_known[publisher] && number != next[publisher]) {
            printf("publisher %u: %u instead of %u, %s\n", publisher, number, next[publisher],
                   atomic_load(&c->run->is_done) ? "while the server stops" : "while it runs");
            atomic_store(&c->run->has_failed, true);
        }
        is_known[publisher] = is_complete;
        next[publisher] = number + 1;
        atomic_fetch_add_explicit(&c->run->received, 1, memory_order_relaxed);
    }
    return true;
}

static void *subscribe(void *ctx) {
    struct client *c = ctx;
    while (!atomic_load(&c->run->is_done)) {
        if (client_connect(c))
            (void)check_messages(c);
        close(c->fd);
        c->fd = -1;
    }
    client_close(c);
    return NULL;
}

/* ---- subscription churn ---- */

static void *churn(void *ctx) {
    static const char *const texts[] = {
        "SUBSCRIBE a c\r\nUNSUBSCRIBE\r\nPING\r\n",
        "PSUBSCRIBE * a* __key*\r\nPUNSUBSCRIBE a*\r\n",
        "SSUBSCRIBE a\r\nSPUBLISH a x\r\nSUNSUBSCRIBE a\r\n",
        "CLIENT TRACKING ON\r\nMGET k1 k2 k3 k4\r\nGET k5\r\nSET k5 x\r\n",
        "CLIENT TRACKING OFF\r\nCLIENT TRACKING ON BCAST PREFIX k\r\n",
        "CLIENT TRACKING OFF\r\nCLIENT TRACKING ON BCAST NOLOOP\r\nSET k9 x\r\n",
        "PUBSUB CHANNELS\r\nPUBSUB NUMSUB a b c\r\nPUBSUB NUMPAT\r\n",
        "CONFIG SET notify-keyspace-events KEA\r\n",
        "CONFIG SET notify-keyspace-events \"\"\r\n",
        "CONFIG SET tracking-table-max-keys 3\r\n",
        "CONFIG SET tracking-table-max-keys 1000000\r\n",
        "BLPOP q1 q2 0.001\r\n",
        "CLIENT LIST\r\nINFO\r\n",
        "RESET\r\nHELLO 3\r\n",
        "FLUSHALL\r\n",
    };
    struct client *c = ctx;
    c->fd = -1;
    while (!atomic_load(&c->run->is_done)) {
        if (c->fd < 0 && (!client_connect(c) || !client_command(c, "HELLO 3\r\n")))
            continue;
        bool ok = client_command(c, texts[rng_below(&c->rng, COUNT_OF(texts))]);
        for (uint64_t i = rng_below(&c->rng, 30); ok && i > 0; i--) {
            char byte[4096];
            ok = recv(c->fd, byte, sizeof byte, MSG_DONTWAIT) != 0;
            stress_pause();
        }
        if (ok && rng_below(&c->rng, 40) != 0)
            continue;
        close(c->fd);
        c->fd = -1;
    }
    client_close(c);
    return NULL;
}

static bool holds(const char *socket, const char *backend, const char *shards) {
    struct test run = {.embedded = {.socket = socket, .backend = backend}};
    struct client clients[PUBLISHERS + SUBSCRIBERS + CHURNERS];
    struct stress_threads threads = {0};
    embedded_start(&run.embedded, shards, "no");
    for (unsigned i = 0; i < COUNT_OF(clients); i++) {
        clients[i] = (struct client){.run = &run, .index = i, .fd = -1};
        rng_init(&clients[i].rng, i + 1);
        while (i == 0 && !client_connect(&clients[0])) /* until it listens */
            stress_pause();
        if (i == 0)
            close(clients[0].fd);
        stress_start(&threads,
                     i < PUBLISHERS                 ? publish
                     : i < PUBLISHERS + SUBSCRIBERS ? subscribe
                                                    : churn,
                     &clients[i]);
    }
    nanosleep(&(struct timespec){RUN_MS / 1000, RUN_MS % 1000 * 1000000}, NULL);
    for (int i = 0; i < HANG_SECONDS && atomic_load(&run.received) == 0; i++)
        nanosleep(&(struct timespec){.tv_sec = 1}, NULL);
    atomic_store(&run.is_done, true);
    embedded_stop(&run.embedded);
    stress_join(&threads);
    printf("%u messages; ", atomic_load(&run.received));
    return !atomic_load(&run.has_failed) && atomic_load(&run.received) != 0;
}

int main(void) {
    struct stress_tally tally = {0};
    char dir[] = "/tmp/pubsub-stress-XXXXXX";
    char socket[64];
    embedded_enter(dir, socket, sizeof socket);
    stress_expect(&tally, "three shards", holds(socket, "auto", "3"), true);
    stress_expect(&tally, "two shards, epoll", holds(socket, "epoll", "2"), true);
    embedded_leave(dir);
    return stress_end(&tally);
}
