/* metrics_stress.c: scrapes a server and reads its status history while clients change its statistics and HOTKEYS
 * sessions, then stops it with reports and probes in flight. */
#include "test/stress/embedded.h"

#include <arpa/inet.h>
#include <stdatomic.h>

enum { PORT = 9121, REPLIES = 30 };

struct test {
    struct embedded embedded;
    struct in_addr address;
    atomic_uint reports, samples, batches;
    atomic_bool is_done;
};

/* Sends the request and reads until the text ends with `ending`. False if the connection ends first. */
static bool exchange(int fd, const char *request, struct bytes ending) {
    struct buf reply = {0};
    bool is_complete = false;
    ssize_t got = send(fd, request, strlen(request), MSG_NOSIGNAL);
    while (got > 0 && !is_complete && (got = recv(fd, buf_room(&reply, 65536), 65536, 0)) > 0) {
        buf_commit(&reply, (size_t)got);
        is_complete = reply.len >= ending.len &&
                      memcmp(reply.ptr + reply.len - ending.len, ending.ptr, ending.len) == 0;
    }
    buf_deinit(&reply);
    close(fd);
    return is_complete;
}

static bool fetch(const struct test *run, const char *request, struct bytes ending) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(PORT), .sin_addr = run->address};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (connect(fd, (struct sockaddr *)&address, sizeof address) == 0)
        return exchange(fd, request, ending);
    close(fd);
    return false;
}

static void *scrape(void *ctx) {
    struct test *run = ctx;
    while (!atomic_load(&run->is_done)) {
        if (fetch(run, "GET /metrics HTTP/1.0\r\n\r\n", BYTES_LIT("{err=\"other\"} 0\n")))
            atomic_fetch_add(&run->reports, 1);
        if (fetch(run, "GET /status.json HTTP/1.0\r\n\r\n", BYTES_LIT("\"other\":0}}]}\n")))
            atomic_fetch_add(&run->samples, 1); /* the last one is complete */
        stress_pause();
    }
    return NULL;
}

static void *send_commands(void *ctx) {
    static const char batch[] =
        "HOTKEYS START METRICS 2 CPU NET\r\nMSET a 1 b 2 c 3\r\nRENAME a b\r\nHOTKEYS GET\r\n"
        "MULTI\r\nHOTKEYS STOP\r\nGET c\r\nEXEC\r\nHOTKEYS RESET\r\nCONFIG RESETSTAT\r\nECHO end\r\n";
    struct test *run = ctx;
    while (!atomic_load(&run->is_done)) {
        int fd = embedded_connect(&run->embedded);
        if (fd >= 0 && exchange(fd, batch, BYTES_LIT("$3\r\nend\r\n")))
            atomic_fetch_add(&run->batches, 1);
        stress_pause();
    }
    return NULL;
}

static bool has_enough(struct test *run) {
    return atomic_load(&run->reports) >= REPLIES && atomic_load(&run->batches) >= REPLIES &&
           atomic_load(&run->samples) != 0;
}

/* The address is a loopback address that no other process uses. */
static bool holds(const char *socket, const char *backend) {
    char lines[128];
    struct test run = {.embedded = {.socket = socket, .backend = backend, .more_config = lines},
                       .address = {htonl(127u << 24 | 1u << 23 | (uint32_t)getpid())}};
    struct stress_threads threads = {0};
    snprintf(lines, sizeof lines, "metrics-port %d\nmetrics-bind %s\nmetrics-users 2\n", PORT,
             inet_ntoa(run.address));
    embedded_start(&run.embedded, "3", "no");
    for (int i = 0; i < 4; i++)
        stress_start(&threads, i % 2 ? scrape : send_commands, &run);
    for (int ms = 0; ms < 120000 && !has_enough(&run); ms++)
        usleep(1000);
    embedded_stop(&run.embedded);
    atomic_store(&run.is_done, true);
    stress_join(&threads);
    return has_enough(&run);
}

int main(void) {
    struct stress_tally tally = {0};
    char dir[] = "/tmp/metrics-stress-XXXXXX";
    char socket[64];
    embedded_enter(dir, socket, sizeof socket);
    stress_expect(&tally, "io_uring if possible", holds(socket, "auto"), true);
    stress_expect(&tally, "epoll", holds(socket, "epoll"), true);
    embedded_leave(dir);
    return stress_end(&tally);
}
