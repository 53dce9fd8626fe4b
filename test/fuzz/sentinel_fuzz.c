/* sentinel_fuzz.c: arbitrary input from data nodes, peers and clients. Every command must give exactly one well-formed
 * reply, and whatever state results must load again.
 *
 * The input is a list of steps separated by ';'. The first byte of a step selects it:
 *   t     ticks for a second          c ARGS  SENTINEL ARGS           h TEXT  a hello
 *   rN X  raw bytes X on socket N     aN X    X as a bulk string, once for each command pending on socket N
 *   xN    socket N fails              eN X    raw bytes X, once for each pending command */
#include "cluster/sentinel/link.h"
#include "cluster/sentinel/parse.h"
#include "core/command/command_id.h"
#include "core/resp/resp_read.h"

#include <stdio.h>

enum { SOCKETS = 16, ARGS_MAX = 12, STEPS_MAX = 100 };

struct rig {
    struct sentinel *sentinel;
    struct sentinel_link *sockets[SOCKETS];
    int64_t now;
};

static int64_t env_now(void *ctx) {
    return ((struct rig *)ctx)->now;
}

static void *env_connect(void *ctx, struct sentinel_link *link, const struct sentinel_target *to,
                         char *local_ip_out) {
    struct rig *rig = ctx;
    snprintf(local_ip_out, SENTINEL_IP_SIZE, "%s", to->ip);
    for (int i = 0; i < SOCKETS; i++) {
        if (!rig->sockets[i]) {
            rig->sockets[i] = link;
            return &rig->sockets[i];
        }
    }
    return NULL;
}

static void env_send([[maybe_unused]] void *ctx, [[maybe_unused]] void *socket, struct bytes data) {
    must(resp_reply_skip(data) == data.len);
}

static void env_close([[maybe_unused]] void *ctx, void *socket) {
    *(struct sentinel_link **)socket = NULL;
}

static void env_resolve([[maybe_unused]] void *ctx, const char *host, [[maybe_unused]] bool may_block,
                        char *ip_out) {
    if (host[0] & 1)
        snprintf(ip_out, SENTINEL_IP_SIZE, "::%d", host[1] & 3);
}

static bool env_save([[maybe_unused]] void *ctx) {
    return true;
}

static void env_event([[maybe_unused]] void *ctx, [[maybe_unused]] enum loglevel level,
                      [[maybe_unused]] const char *type, struct bytes text) {
    must(text.len > 0);
}

static void env_set_loglevel([[maybe_unused]] void *ctx, enum loglevel level) {
    must(level <= LOGLEVEL_NOTHING);
}

static void env_crash([[maybe_unused]] void *ctx) {
}

static const struct sentinel_env env = {.now_ms = env_now,
                                        .connect = env_connect,
                                        .send = env_send,
                                        .close = env_close,
                                        .resolve = env_resolve,
                                        .save = env_save,
                                        .event = env_event,
                                        .set_loglevel = env_set_loglevel,
                                        .crash = env_crash};

static void run(struct rig *rig, enum command_id id, int argc, const struct bytes *argv) {
    struct buf reply = {0};
    struct resp_out out;
    resp_out_init(&out, &reply, rig->now % 2000 ? 3 : 2);
    sentinel_command(rig->sentinel, &(struct sentinel_request){id, argc, argv, &out});
    must(reply.len > 0 && resp_reply_skip(buf_bytes(&reply)) == reply.len);
    buf_deinit(&reply);
}

static void run_subcommand(struct rig *rig, struct bytes text) {
    struct bytes argv[ARGS_MAX] = {BYTES_LIT("sentinel")};
    int argc = 1;
    while (text.len && argc < ARGS_MAX)
        argv[argc++] = bytes_take_field(&text, ' ');
    for (const struct command *c = NULL; (c = command_sub_next(command_get(COMMAND_SENTINEL), c));)
        if (c->id != COMMAND_SENTINEL_HELP && command_arity_ok(c, argc) && bytes_is_word(argv[1], c->name))
            run(rig, c->id, argc, argv);
}

static void feed(struct sentinel_link **socket, char kind, struct bytes text) {
    struct buf data = {0};
    struct resp_out out;
    resp_out_init(&out, &data, 2);
    (kind == 'a' ? resp_bulk : resp_raw)(&out, text);
    for (size_t count = kind == 'r' ? 1 : (*socket)->pending.count; count && *socket; count--)
        sentinel_link_receive(*socket, buf_bytes(&data));
    buf_deinit(&data);
}

static void run_step(struct rig *rig, struct bytes text) {
    struct bytes head = bytes_take_field(&text, ' ');
    char kind = head.len ? head.ptr[0] : 't';
    struct sentinel_link **socket = &rig->sockets[head.len > 1 ? (unsigned char)head.ptr[1] % SOCKETS : 0];
    if (kind == 't') {
        rig->now += 1000;
        sentinel_tick(rig->sentinel);
    } else if (kind == 'c') {
        run_subcommand(rig, text);
    } else if (kind == 'h') {
        run(rig, COMMAND_PUBLISH, 3,
            (struct bytes[]){BYTES_LIT("publish"), BYTES_LIT(SENTINEL_HELLO_CHANNEL), text});
    } else if (*socket && kind == 'x') {
        sentinel_link_close(*socket);
    } else if (*socket) {
        feed(socket, kind, text);
    }
}

static void start(struct rig *rig, const struct config_lines *lines) {
    struct buf error = {0};
    rig->sentinel = sentinel_new(&(struct sentinel_options){.env = &env, .ctx = rig, .port = 26379});
    must(sentinel_load(rig->sentinel, lines, &error));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct rig rig = {0};
    struct config_lines lines = {0};
    struct bytes input = bytes_of(data, size);
    start(&rig, &lines);
    run_subcommand(&rig, BYTES_LIT("monitor m ::1 1 1"));
    run_subcommand(&rig, BYTES_LIT("set m down-after-milliseconds 3000 failover-timeout 5000"));
    for (int i = 0; i < STEPS_MAX && input.len; i++)
        run_step(&rig, bytes_take_field(&input, ';'));
    sentinel_export(rig.sentinel, &lines);
    sentinel_free(rig.sentinel);
    start(&rig, &lines);
    sentinel_free(rig.sentinel);
    config_lines_clear(&lines);
    return 0;
}
