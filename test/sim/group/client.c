/* client.c: one command at a time, on the simulated network. */
#include "test/sim/group/client.h"

#include "core/base/time_units.h"
#include "core/resp/resp_read.h"

#include <stdio.h>
#include <stdlib.h>

enum { COMMAND_BYTES_MAX = 256, REPLY_READ_BYTES = 16 << 10, ASK_TIMEOUT_MS = 1000 };

void connection_close(struct connection *connection) {
    if (connection->fd > 0)
        io_sim_close_fd(simulation.sim, connection->fd);
    connection->fd = 0;
}

/* Returns NULL, or the reply that stands for a failure. */
static const char *connection_receive(const struct connection *connection, int64_t until_ns,
                                      struct buf *reply) {
    for (reply->len = 0; resp_reply_skip(buf_bytes(reply)) == 0;) {
        simulation.current->fd = connection->fd;
        thread_wait(until_ns);
        ssize_t got =
            io_sim_read(simulation.sim, connection->fd, buf_room(reply, REPLY_READ_BYTES), REPLY_READ_BYTES);
        if (got == IO_SIM_NOTHING && simulation_now_ns() >= until_ns)
            return "-TIMEOUT";
        if (got == 0 || got == IO_SIM_RESET)
            return "-CLOSED";
        if (got > 0)
            buf_commit(reply, (size_t)got);
    }
    buf_put_char(reply, '\0');
    return NULL;
}

const char *connection_ask(struct connection *connection, int64_t timeout_ms, const char *command) {
    struct buf *reply = &simulation.current->reply;
    char line[COMMAND_BYTES_MAX + sizeof "\r\n"];
    ssize_t len = snprintf(line, sizeof line, "%s\r\n", command);
    const char *failure = "-CLOSED";
    if (connection->fd == 0)
        connection->fd = io_sim_connect(simulation.sim, connection->port);
    if (connection->fd > 0 && io_sim_write(simulation.sim, connection->fd, bytes_cstr(line)) == len)
        failure = connection_receive(connection, simulation_now_ns() + timeout_ms * NS_PER_MS, reply);
    if (failure == NULL)
        return reply->ptr;
    connection_close(connection);
    return failure;
}

static const char *ask_once(const struct machine *machine, const char *command) {
    struct connection connection = {.port = machine->port};
    const char *reply = connection_ask(&connection, ASK_TIMEOUT_MS, command);
    connection_close(&connection);
    return reply;
}

const char *ask(const struct machine *machine, const char *format, ...) {
    char command[COMMAND_BYTES_MAX];
    va_list args;
    va_start(args, format);
    vsnprintf(command, sizeof command, format, args);
    va_end(args);
    return ask_once(machine, command);
}

bool order(const struct machine *machine, const char *format, ...) {
    char command[COMMAND_BYTES_MAX];
    va_list args;
    va_start(args, format);
    vsnprintf(command, sizeof command, format, args);
    va_end(args);
    const char *reply = ask_once(machine, command);
    simulation_log("%d %s: %.*s", machine->port, command, (int)strcspn(reply, "\r"), reply);
    return reply[0] != '-';
}

bool reply_has(const char *reply, const char *text) {
    return strstr(reply, text) != NULL;
}

int64_t reply_number(const char *reply, const char *prefix) {
    const char *found = strstr(reply, prefix);
    return found != NULL ? strtoll(found + strlen(prefix), NULL, 10) : -1;
}
