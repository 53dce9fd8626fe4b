/* replication_stress.c: replicas attach, leave and check the stream's order while real threads write.
 *
 * Each writer sends the values "@writer:0", "@writer:1", ... to random keys, over several connections, in pipelines
 * with cross-shard and global transactions. A replica must see each writer's values without a gap or a swap. The server
 * is stopped in the middle of all this.
 *
 * The writers also store large values, and at once change them. The log shares the blob of such a value with the key,
 * and shard 0 reads and releases it. A replica must still get the original bytes.
 *
 * The hostname cache of replicas and sentinels is read here too, while the background thread fills it. */
#include "core/base/rng.h"
#include "shards/runtime/background_io.h"
#include "shards/runtime/resolver.h"
#include "test/stress/embedded.h"

#include <signal.h>

enum { WRITERS = 3, CONNECTIONS = 3, REPLICAS = 2, SYNCS = 12, VALUES_PER_SYNC = 600, LINE_BYTES = 256 };
enum { MARK_BYTES = 40, LARGE_BYTES = 32 << 10, LARGE_ONE_IN = 8 };

struct test {
    struct embedded server;
    atomic_uint next_writer, syncs;
    atomic_bool is_stopping, is_wrong;
};

static bool send_text(FILE *conn, struct bytes text) {
    return write(fileno(conn), text.ptr, text.len) == (ssize_t)text.len;
}

/* Skips to the next line that starts with `prefix`. False at the end of the input. */
static bool read_until(FILE *conn, const char *prefix, char *line) {
    while (fgets(line, LINE_BYTES, conn) != NULL)
        if (strncmp(line, prefix, strlen(prefix)) == 0)
            return true;
    return false;
}

/* Waits until the server has loaded its data. NULL if it is stopping. */
static FILE *open_conn(struct test *run) {
    char line[LINE_BYTES];
    for (; !atomic_load(&run->is_stopping); stress_pause()) {
        int fd = embedded_connect(&run->server);
        if (fd < 0)
            continue;
        FILE *conn = fdopen(fd, "r");
        if (send_text(conn, BYTES_LIT("DBSIZE\r\n")) && read_until(conn, "", line) && line[0] == ':')
            return conn;
        fclose(conn);
    }
    return NULL;
}

/* SETBIT turns the first '`' into '@', which follow_stream would reject. */
static void put_large_value(struct buf *text, unsigned key) {
    buf_printf(text, "*3\r\n$3\r\nSET\r\n$2\r\nL%u\r\n$%d\r\n", key, LARGE_BYTES);
    memset(buf_room(text, LARGE_BYTES), '`', LARGE_BYTES);
    buf_commit(text, LARGE_BYTES);
    buf_printf(text, "\r\nSETBIT L%u 2 0\r\n", key);
}

static void put_request(struct buf *text, struct rng *rng, unsigned writer, unsigned *value) {
    static const struct {
        const char *before, *after;
        unsigned sets;
    } shapes[] = {
        {"", "", 1},
        {"", "", 5},
        {"", "DEL k1 k2 k3\r\n", 1},
        {"MGET k4 k5 k6\r\n", "", 1},
        {"", "WAIT 0 0\r\n", 1},
        {"MULTI\r\n", "EXEC\r\n", 3},
        {"MULTI\r\n", "DBSIZE\r\nEXEC\r\n", 2},
        {"INFO replication\r\n", "", 1},
    };
    size_t shape = rng_below(rng, COUNT_OF(shapes));
    buf_printf(text, "%s", shapes[shape].before);
    for (unsigned i = 0; i < shapes[shape].sets; i++)
        buf_printf(text, "SET k%u @%u:%u\r\n", (unsigned)rng_below(rng, 16), writer, (*value)++);
    if (rng_below(rng, LARGE_ONE_IN) == 0)
        put_large_value(text, (unsigned)rng_below(rng, 4));
    buf_printf(text, "%s", shapes[shape].after);
}

static void *run_writer(void *ctx) {
    struct test *run = ctx;
    unsigned writer = atomic_fetch_add(&run->next_writer, 1), value = 0;
    FILE *conns[CONNECTIONS], *conn;
    char line[LINE_BYTES];
    struct buf text = {0};
    struct rng rng;
    rng_init(&rng, writer + 1);
    for (unsigned i = 0; i < CONNECTIONS; i++)
        conns[i] = open_conn(run);
    do {
        conn = conns[rng_below(&rng, CONNECTIONS)];
        text.len = 0;
        for (uint64_t count = 1 + rng_below(&rng, 3); count > 0; count--)
            put_request(&text, &rng, writer, &value);
        BUF_PUT_LIT(&text, "PING\r\n");
    } while (conn != NULL && send_text(conn, buf_bytes(&text)) && read_until(conn, "+PONG", line));
    for (unsigned i = 0; i < CONNECTIONS; i++)
        if (conns[i] != NULL)
            fclose(conns[i]);
    buf_deinit(&text);
    return NULL;
}

/* `header` is the line before the file. */
static bool skip_rdb(FILE *conn, const char *header) {
    char last[MARK_BYTES] = "";
    for (long rdb_bytes = strtol(header + 1, NULL, 10); rdb_bytes > 0; rdb_bytes--)
        (void)fgetc(conn);
    while (header[1] == 'E' && memcmp(last, header + strlen("$EOF:"), MARK_BYTES) != 0) {
        memmove(last, last + 1, MARK_BYTES - 1);
        if (fread(&last[MARK_BYTES - 1], 1, 1, conn) != 1)
            return false;
    }
    return send_text(conn, BYTES_LIT("REPLCONF ACK 0\r\n"));
}

static bool follow_stream(FILE *conn, bool is_diskless) {
    char line[LINE_BYTES];
    unsigned expected[WRITERS] = {0}, writer, value;
    struct bytes setup = BYTES_LIT("CONFIG SET repl-diskless-sync-delay 0\r\nREPLCONF capa eof\r\nPING\r\n");
    if (is_diskless && !(send_text(conn, setup) && read_until(conn, "+PONG", line)))
        return false;
    if (!send_text(conn, BYTES_LIT("PSYNC ? -1\r\n")) || !read_until(conn, "$", line) ||
        !skip_rdb(conn, line))
        return false;
    for (unsigned i = 0; i < VALUES_PER_SYNC; i++) {
        if (!read_until(conn, "@", line) || sscanf(line, "@%u:%u", &writer, &value) != 2 ||
            (expected[writer] != 0 && value != expected[writer]))
            return false;
        expected[writer] = value + 1;
        if (i % 100 == 0 && !send_text(conn, BYTES_LIT("REPLCONF ACK 1\r\n")))
            return false;
    }
    return true;
}

static void *run_replica(void *ctx) {
    struct test *run = ctx;
    FILE *conn;
    while ((conn = open_conn(run)) != NULL) {
        unsigned kind = atomic_fetch_add(&run->syncs, 1) % 4;
        bool leaves_at_once = kind == 3;
        bool ok = leaves_at_once ? send_text(conn, BYTES_LIT("SYNC\r\n")) : follow_stream(conn, kind != 0);
        if (!ok && !atomic_load(&run->is_stopping))
            atomic_store(&run->is_wrong, true);
        fclose(conn);
    }
    return NULL;
}

static bool is_ordered(const char *socket, const char *shards, const char *appendonly) {
    struct test run = {.server = {.socket = socket, .backend = "auto"}};
    struct stress_threads threads = {0};
    embedded_start(&run.server, shards, appendonly);
    for (unsigned i = 0; i < WRITERS + REPLICAS; i++)
        stress_start(&threads, i < WRITERS ? run_writer : run_replica, &run);
    while (atomic_load(&run.syncs) < SYNCS)
        nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
    atomic_store(&run.is_stopping, true);
    embedded_stop(&run.server);
    stress_join(&threads);
    return !atomic_load(&run.is_wrong);
}

/* Belongs to shard 0 from the post of `message` until is_answered. */
struct lookups {
    struct message message;
    struct resolver resolver;
    unsigned found, wrong;
    bool is_done;
    atomic_bool is_answered;
};

/* A numeric name resolves to itself without a DNS server. */
static void look_up_hosts([[maybe_unused]] struct shard *shard, struct message *message) {
    enum { HOSTS = 200 }; /* more than may be pending at once */
    struct lookups *lookups = CONTAINER_OF(message, struct lookups, message);
    for (unsigned i = lookups->found; i < HOSTS; i++) {
        char host[INET6_ADDRSTRLEN];
        struct outbound_addresses addresses = {0};
        const char *ip = addresses.ips[0];
        snprintf(host, sizeof host, "127.0.0.%u", i);
        resolver_find_cached(&lookups->resolver, host, &addresses);
        lookups->found += ip[0] != '\0' && i == lookups->found;
        lookups->wrong += ip[0] != '\0' && strcmp(ip, host) != 0;
    }
    lookups->is_done = lookups->found == HOSTS && lookups->resolver.pending == 0;
    atomic_store(&lookups->is_answered, true);
}

static bool resolves_hosts(const char *socket) {
    struct test run = {.server = {.socket = socket, .backend = "auto"}};
    struct lookups lookups = {.message.run = look_up_hosts};
    embedded_start(&run.server, "1", "no");
    fclose(open_conn(&run));
    resolver_init(&lookups.resolver, run.server.server->shards[0]);
    while (!lookups.is_done) {
        must(background_io_post(run.server.server, &lookups.message));
        while (!atomic_exchange(&lookups.is_answered, false))
            stress_pause();
    }
    embedded_stop(&run.server);
    resolver_deinit(&lookups.resolver);
    return lookups.wrong == 0;
}

int main(void) {
    struct stress_tally tally = {0};
    char dir[] = "/tmp/replication-stress-XXXXXX";
    char socket[64];
    signal(SIGPIPE, SIG_IGN);
    embedded_enter(dir, socket, sizeof socket);
    stress_expect(&tally, "five shards", is_ordered(socket, "5", "no"), true);
    stress_expect(&tally, "three shards with an AOF", is_ordered(socket, "3", "yes"), true);
    stress_expect(&tally, "hostname cache", resolves_hosts(socket), true);
    embedded_leave(dir);
    return stress_end(&tally);
}
