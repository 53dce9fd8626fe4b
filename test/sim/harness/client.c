/* client.c: simulated clients, advanced one step at a time. */
#include "core/base/mem.h"
#include "core/resp/resp_read.h"
#include "test/sim/harness/harness.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

enum { CLIENT_LEAVE_STEPS = 60, CLIENT_AWAIT_STEPS = 1000000 };

void client_put(struct client *c, int argc, const char *const *argv) {
    buf_printf(&c->to_send, "*%d\r\n", argc);
    for (int i = 0; i < argc; i++)
        buf_printf(&c->to_send, "$%zu\r\n%s\r\n", strlen(argv[i]), argv[i]);
    c->due++;
}

void client_command(struct client *c, const char *format, ...) {
    char text[1024];
    const char *argv[64];
    int argc = 0;
    va_list args;
    va_start(args, format);
    int len = vsnprintf(text, sizeof text, format, args);
    va_end(args);
    must(len >= 0 && (size_t)len < sizeof text);
    char *rest = NULL;
    for (char *word = strtok_r(text, " ", &rest); word; word = strtok_r(NULL, " ", &rest)) {
        must(argc < (int)COUNT_OF(argv));
        argv[argc++] = word;
    }
    client_put(c, argc, argv);
}

struct bytes client_reply(const struct client *c, unsigned n) {
    must(n < c->got);
    size_t from = n ? c->ends[n - 1] : 0;
    return bytes_of(c->received.ptr + from, c->ends[n] - from);
}

struct bytes client_replies(const struct client *c) {
    return bytes_of(c->received.ptr, c->parsed < 300 ? c->parsed : 300);
}

unsigned client_pick(struct client *c, unsigned bound) {
    return (unsigned)rng_below(&c->harness->rng, bound);
}

int64_t client_number(struct client *c, struct bytes reply) {
    bool is_bulk = reply.len > 1 && reply.ptr[0] == '$';
    if (is_bulk && reply.ptr[1] == '-')
        return CLIENT_NULL;
    if (!is_bulk && (reply.len < 2 || reply.ptr[0] != ':')) {
        harness_fail(c->harness, "%s: no number: %.*s", c->workload->name, (int)reply.len, reply.ptr);
        return CLIENT_NULL;
    }
    const char *digits = is_bulk ? (const char *)memchr(reply.ptr, '\n', reply.len) + 1 : reply.ptr + 1;
    return strtoll(digits, NULL, 10);
}

struct bytes client_element(struct client *c, struct bytes reply, unsigned n) {
    const char *end = reply.len ? memchr(reply.ptr, '\n', reply.len) : NULL;
    if (!end || reply.ptr[0] != '*' || strtol(reply.ptr + 1, NULL, 10) <= (long)n) {
        harness_fail(c->harness, "%s: no array with %u elements: %.*s", c->workload->name, n + 1,
                     (int)reply.len, reply.ptr);
        return BYTES_LIT("$-1\r\n");
    }
    struct bytes rest = bytes_of(end + 1, reply.len - (size_t)(end + 1 - reply.ptr));
    for (;; n--) {
        size_t len = resp_reply_skip(rest);
        must(len != 0 && len != RESP_REPLY_BROKEN);
        if (n == 0)
            return bytes_of(rest.ptr, len);
        rest = bytes_of(rest.ptr + len, rest.len - len);
    }
}

static void client_end_operation(struct client *c) {
    if (c->workload->may_receive_pushes)
        buf_consume(&c->received, c->parsed);
    else if (!c->steps_to_monitor)
        buf_clear(&c->received, 0);
    c->due = c->got = 0;
    c->parsed = 0;
    c->is_in_setup = c->is_refused = false;
}

static void client_forget(struct client *c) {
    c->parsed = c->received.len; /* drops a partial message too */
    c->steps_to_disconnect = c->steps_to_monitor = 0;
    buf_clear(&c->to_send, 0);
    client_end_operation(c);
}

/* True if a reply received for this operation is a MISCONF error, or an EXECABORT that quotes one. */
static bool client_is_refused(struct client *c) {
    for (unsigned n = 0; n < c->got && !c->is_refused; n++) {
        struct bytes reply = client_reply(c, n);
        c->is_refused = reply.ptr[0] == '-' && memmem(reply.ptr, reply.len, "MISCONF", 7) != NULL;
        c->was_executed = c->is_refused && memmem(reply.ptr, reply.len, "executed", 8) != NULL;
    }
    return c->is_refused;
}

void client_drop(struct client *c) {
    if (c->fd < 0)
        return;
    if (client_pick(c, 2))
        io_sim_close_fd(c->harness->sim, c->fd);
    else
        io_sim_reset(c->harness->sim, c->fd);
    c->fd = -1;
    client_is_refused(c);
    if (c->due && !c->is_in_setup && c->workload->on_indeterminate)
        c->workload->on_indeterminate(c);
    client_forget(c);
}

static void client_connect(struct client *c) {
    bool is_on_replica = c->workload->first_replica_role != 0 && c->role >= c->workload->first_replica_role;
    c->fd = io_sim_connect(c->harness->sim, c->port         ? c->port
                                            : is_on_replica ? NODE_REPLICA_PORT
                                                            : NODE_PORT);
    if (c->fd < 0 || !c->workload->on_connect)
        return;
    c->is_in_setup = true;
    c->workload->on_connect(c);
}

static void client_send(struct client *c) {
    if (!c->to_send.len)
        return;
    ssize_t n = io_sim_write(c->harness->sim, c->fd, buf_bytes(&c->to_send));
    if (n > 0)
        buf_consume(&c->to_send, (size_t)n);
}

/* If the `len` bytes after the replies so far are a message for on_message, passes them on and removes them. */
static bool client_take_message(struct client *c, size_t len) {
    char *text = c->received.ptr + c->parsed;
    if (!c->workload->on_message || !memmem(text, len < 18 ? len : 18, "message\r\n", 9))
        return false;
    c->workload->on_message(c, bytes_of(text, len));
    c->received.len -= len;
    memmove(text, text + len, c->received.len - c->parsed);
    return true;
}

/* Records the boundaries of complete replies. */
static void client_parse(struct client *c) {
    while (c->got < c->due || (c->workload->on_message && c->parsed < c->received.len)) {
        size_t len = resp_reply_skip(bytes_of(c->received.ptr + c->parsed, c->received.len - c->parsed));
        if (len == RESP_REPLY_BROKEN) {
            harness_fail(c->harness, "%s: not a reply: %.*s", c->workload->name, 80,
                         c->received.ptr + c->parsed);
            return;
        }
        if (len == 0)
            return;
        if (client_take_message(c, len))
            continue;
        if (c->got == c->due)
            return;
        if (c->got == c->ends_cap) {
            c->ends_cap = c->ends_cap ? c->ends_cap * 2 : 16;
            c->ends = mem_realloc(c->ends, c->ends_cap * sizeof *c->ends);
        }
        c->parsed += len;
        c->ends[c->got++] = c->parsed;
    }
}

/* Reads a part of what has arrived. False: the connection has ended. */
static bool client_read(struct client *c) {
    char bytes[16384];
    size_t room = c->is_slow ? 1 + client_pick(c, 64) : sizeof bytes;
    ssize_t n = io_sim_read(c->harness->sim, c->fd, bytes, room);
    if (n == 0 || n == IO_SIM_RESET)
        return false;
    if (n < 0)
        return true;
    buf_put(&c->received, bytes, (size_t)n);
    client_parse(c);
    return true;
}

/* Validates and discards MONITOR output. */
static void client_monitor(struct client *c) {
    bool is_open = client_read(c);
    size_t len;
    while (is_open && (len = resp_reply_skip(buf_bytes(&c->received))) != 0) {
        if (len == RESP_REPLY_BROKEN || c->received.ptr[0] != '+') {
            harness_fail(c->harness, "not a line of MONITOR: %.*s", 80, c->received.ptr);
            return;
        }
        buf_consume(&c->received, len);
    }
    if (--c->steps_to_monitor == 0 || !is_open)
        client_drop(c);
}

void client_step(struct client *c) {
    if (c->workload->step) {
        c->workload->step(c);
        return;
    }
    if (c->fd < 0) {
        if (c->ops_left)
            client_connect(c);
        return;
    }
    if (c->steps_to_monitor) {
        client_monitor(c);
        return;
    }
    if (c->due == 0 && c->ops_left) {
        c->ops_left--;
        c->begun = c->harness->step;
        const struct harness *h = c->harness;
        if (h->disconnect_one_in && c->workload->may_disconnect && client_pick(c, h->disconnect_one_in) == 0)
            c->steps_to_disconnect = 1 + client_pick(c, CLIENT_LEAVE_STEPS);
        c->workload->request(c);
        if (c->received.len)
            client_parse(c);
    }
    client_send(c);
    if (!client_read(c)) {
        if (c->harness->node.is_up && !c->workload->may_disconnect)
            harness_fail(c->harness, "%s: the server has closed a connection", c->workload->name);
        client_drop(c);
        return;
    }
    if (c->due == 0 && c->received.len && !c->workload->may_receive_pushes)
        harness_fail(c->harness, "%s: unsolicited reply: %.*s", c->workload->name, 80, c->received.ptr);
    if (c->due && c->got == c->due) {
        if (c->is_in_setup)
            c->is_in_setup = false;
        else if (!client_is_refused(c))
            c->workload->check(c);
        else if (c->workload->on_indeterminate)
            c->workload->on_indeterminate(c);
        if (c->steps_to_monitor)
            buf_consume(&c->received, c->parsed); /* the remainder is MONITOR output */
        else if (c->received.len != c->parsed && !c->workload->may_receive_pushes)
            harness_fail(c->harness, "%s: extra reply: %.*s", c->workload->name, 80,
                         c->received.ptr + c->parsed);
        client_end_operation(c);
    }
    if (c->steps_to_disconnect && --c->steps_to_disconnect == 0)
        client_drop(c);
}

struct client client_of_port(struct harness *h, int port) {
    static const struct workload driver = {.name = "driver"};
    return (struct client){
        .harness = h, .workload = &driver, .port = port, .fd = io_sim_connect(h->sim, port)};
}

bool client_await(struct client *c) {
    for (unsigned i = 0; i < CLIENT_AWAIT_STEPS && c->got < c->due && !c->harness->has_failed; i++) {
        client_send(c);
        harness_step_server(c->harness);
        if (!client_read(c))
            break;
    }
    if (c->got < c->due)
        harness_fail(c->harness, "port %d does not answer", c->port);
    return !c->harness->has_failed;
}

void client_free(struct client *c) {
    if (c->workload->free_client)
        c->workload->free_client(c);
    buf_deinit(&c->to_send);
    buf_deinit(&c->received);
    mem_free(c->ends);
    mem_free(c->own);
}
