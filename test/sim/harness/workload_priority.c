/* workload_priority.c: a producer pushes to several lists in turn, and one consumer pops from the first that has an
 * element.
 *
 * The n-th element of a list is pushed after that of each earlier list, so it is also popped after them. */
#include "test/sim/harness/harness.h"

enum { PRIORITY_LISTS = 3 };

struct priority_client {
    unsigned pushed;
    unsigned popped[PRIORITY_LISTS];
};

static void priority_request(struct client *c) {
    struct priority_client *own = c->own;
    char keys[PRIORITY_LISTS][HARNESS_KEY_MAX];
    for (unsigned k = 0; k < PRIORITY_LISTS; k++)
        harness_key(c->harness, "priority", k, keys[k]);
    if (c->role == 0) {
        unsigned list = own->pushed++ % PRIORITY_LISTS;
        client_command(c, "RPUSH %s %u", keys[list], list);
    } else {
        client_command(c, "BLPOP %s %s %s 0", keys[0], keys[1], keys[2]);
    }
}

static void priority_check(struct client *c) {
    struct priority_client *own = c->own;
    if (c->role == 0)
        return;
    int64_t list = client_number(c, client_element(c, client_reply(c, 0), 1));
    own->popped[list]++;
    if (list > 0 && own->popped[list] > own->popped[list - 1])
        harness_fail(c->harness, "BLPOP has skipped a list with elements");
}

const struct workload workload_priority = {
    .name = "priority",
    .client_bytes = sizeof(struct priority_client),
    .clients_min = 2,
    .clients_max = 2,
    .request = priority_request,
    .check = priority_check,
};
