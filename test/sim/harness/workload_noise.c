/* workload_noise.c: administrative commands (CLIENT, CONFIG, INFO, MONITOR) and mid-command disconnects. Checks only
 * that replies are well formed; its purpose is to disturb the other workloads. */
#include "test/sim/harness/harness.h"

enum { NOISE_LISTEN_STEPS = 300 };

struct noise {
    int64_t victim; /* client ID to kill */
};

enum noise_op { NOISE_OTHER, NOISE_ID, NOISE_MONITOR, NOISE_HALF };

struct noise_client {
    enum noise_op op;
};

static void noise_config_set(struct client *c) {
    static const char *const settings[] = {"hz 10",
                                           "hz 100",
                                           "visiting yes",
                                           "visiting no",
                                           "timeout 1000000",
                                           "maxclients 5000",
                                           "latency-monitor-threshold 1",
                                           "slowlog-log-slower-than 0"};
    client_command(c, "CONFIG SET %s", settings[client_pick(c, COUNT_OF(settings))]);
}

static void noise_request(struct client *c) {
    static const char *const commands[] = {
        "INFO",
        "CLIENT LIST",
        "CLIENT INFO",
        "SLOWLOG GET",
        "SLOWLOG RESET",
        "CONFIG GET *",
        "TIME",
        "LATENCY LATEST",
        "COMMAND COUNT",
        "CONFIG RESETSTAT",
        "MEMORY STATS",
        "CLIENT UNPAUSE",
        "CLIENT PAUSE 1",
        "CLIENT PAUSE 1 WRITE",
        "CLIENT NO-EVICT on",
        "HELLO 3",
        "RESET",
        "NOSUCHCOMMAND a b",
        "DBSIZE extra",
        "SELECT 99999",
        "SCAN 0 COUNT 3",
        "RANDOMKEY",
        "QUIT",
    };
    const struct noise *shared = c->shared;
    struct noise_client *own = c->own;
    unsigned choice = client_pick(c, COUNT_OF(commands) + 8);
    own->op = NOISE_OTHER;
    if (choice < COUNT_OF(commands)) {
        client_command(c, "%s", commands[choice]);
    } else if (choice == COUNT_OF(commands)) {
        own->op = NOISE_ID;
        client_command(c, "CLIENT ID");
    } else if (choice == COUNT_OF(commands) + 1) {
        own->op = NOISE_MONITOR;
        client_command(c, "MONITOR");
    } else if (choice == COUNT_OF(commands) + 2) {
        client_command(c, "CLIENT KILL ID %lld", (long long)shared->victim);
    } else if (choice == COUNT_OF(commands) + 3) {
        client_command(c, "PING");
        buf_printf(&c->to_send, "*3\r\n$3\r\nSET\r\n$5\r\nhalf"); /* truncated command */
        own->op = NOISE_HALF;
    } else {
        noise_config_set(c);
    }
}

/* Also if the PING before it got MISCONF: the next command would continue the truncated one. */
static void noise_leave_if_truncated(struct client *c) {
    const struct noise_client *own = c->own;
    if (own->op == NOISE_HALF)
        c->steps_to_disconnect = 1;
}

static void noise_check(struct client *c) {
    struct noise *shared = c->shared;
    const struct noise_client *own = c->own;
    if (own->op == NOISE_ID)
        shared->victim = client_number(c, client_reply(c, 0));
    noise_leave_if_truncated(c);
    if (own->op == NOISE_MONITOR)
        c->steps_to_monitor = 1 + client_pick(c, NOISE_LISTEN_STEPS);
}

static void noise_crashed(struct harness *h, void *shared) {
    struct noise *noise = shared;
    (void)h;
    noise->victim = 0; /* client IDs restart */
}

const struct workload workload_noise = {
    .name = "noise",
    .shared_bytes = sizeof(struct noise),
    .client_bytes = sizeof(struct noise_client),
    .clients_min = 1,
    .clients_max = 3,
    .may_disconnect = true,
    .request = noise_request,
    .check = noise_check,
    .on_indeterminate = noise_leave_if_truncated,
    .check_recovery = noise_crashed,
};
