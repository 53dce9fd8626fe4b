/* workload_pause.c: writes that take a second attempt lengthen a list and a vector set, while one client pauses writes.
 *
 * From the reply to CLIENT PAUSE WRITE until CLIENT UNPAUSE, neither changes. */
#include "test/sim/harness/harness.h"

enum { PAUSE_READS = 4 };

enum pause_role {
    PAUSE_ADMIN,
    PAUSE_PRODUCER,
    PAUSE_MOVER,
    PAUSE_EXEC,
    PAUSE_VECTORS_FIRST = 10,
    PAUSE_ROLES = 13
}; /* between those: scripts */

struct pause_client {
    unsigned step; /* of the admin: 0 pauses, then it reads, and the last unpauses */
    int64_t length;
};

static void pause_request(struct client *c) {
    const struct pause_client *own = c->own;
    const char *list = c->harness->keys[0], *other = c->harness->keys[1];
    if (c->role == PAUSE_PRODUCER) {
        client_command(c, "RPUSH source%s x", other);
    } else if (c->role == PAUSE_MOVER) {
        client_command(c, "BLMOVE source%s paused%s LEFT RIGHT 0", other, list);
    } else if (c->role >= PAUSE_VECTORS_FIRST) {
        client_command(c, "VADD vectors%s VALUES 2 %u 5 %u:%u EF 4 M 4", list, c->ops_left, c->role,
                       c->ops_left);
    } else if (c->role != PAUSE_ADMIN) { /* each script is new, and queues behind the others for its keys */
        if (c->role == PAUSE_EXEC)
            client_command(c, "MULTI");
        client_command(c, "EVAL redis.call('rpush',ARGV[1],'%u:%u') 2 %s %s paused%s", c->role, c->ops_left,
                       other, c->harness->keys[2], list);
        if (c->role == PAUSE_EXEC)
            client_command(c, "EXEC");
    } else if (own->step == 0) {
        /* It must not end in a pause. */
        c->ops_left += PAUSE_READS + 1 - c->ops_left % (PAUSE_READS + 2);
        client_command(c, "CLIENT PAUSE 100000000 WRITE");
    } else if (own->step <= PAUSE_READS) {
        client_command(c, "LLEN paused%s", list);
        client_command(c, "VCARD vectors%s", list);
    } else {
        client_command(c, "CLIENT UNPAUSE");
    }
}

static void pause_check(struct client *c) {
    struct pause_client *own = c->own;
    if (c->role != PAUSE_ADMIN)
        return;
    if (own->step >= 1 && own->step <= PAUSE_READS) {
        int64_t length = client_number(c, client_reply(c, 0)) + client_number(c, client_reply(c, 1));
        if (own->step > 1 && length != own->length)
            harness_fail(c->harness, "a write during CLIENT PAUSE WRITE");
        own->length = length;
    }
    own->step = (own->step + 1) % (PAUSE_READS + 2);
}

const struct workload workload_pause = {
    .name = "pause",
    .client_bytes = sizeof(struct pause_client),
    .clients_min = PAUSE_ROLES,
    .clients_max = PAUSE_ROLES,
    .request = pause_request,
    .check = pause_check,
};
