/* workload_vectors.c: searches and changes of vector sets, which continue in slices with their key locked.
 *
 * Each client owns one element of each set, and a search must find it exactly as the client has last left it. Meanwhile
 * transactions replace the first set by a copy, and KEYS and MEMORY PREFIXES must find the sets. The second also has
 * elements that all clients write for a while, which show whether a replica has got the writes in the order in which
 * they ran. */
#include "test/sim/harness/harness.h"

#include <stdio.h>

enum { VECTORS_SETS = 2, VECTORS_CLIENTS_MAX = 6 };

enum vectors_op {
    OP_ADD,
    OP_ADD_IN_EXEC,
    OP_SET_ATTRIBUTE,
    OP_REMOVE,
    OP_REPLACE,
    OP_SHARE,
    OP_SHARE_IN_EXEC,
    OP_KEYS,
    OP_PREFIXES,
    OP_SEARCH
};

struct vectors_element {
    unsigned generation; /* in its name; a new one begins when its state is unknown */
    unsigned number;     /* in its attribute; 0: it is absent */
};

struct vectors {
    struct vectors_element elements[VECTORS_CLIENTS_MAX][VECTORS_SETS];
    unsigned last_number;
};

struct vectors_client {
    enum vectors_op op;
    unsigned set;
    unsigned number; /* after the operation */
};

static struct vectors_element *vectors_own(const struct client *c) {
    return &((struct vectors *)c->shared)->elements[c->role][((const struct vectors_client *)c->own)->set];
}

static void vectors_search(struct client *c, const char *key, unsigned number) {
    client_command(c, "VSIM %s VALUES 2 1 1 COUNT 1000 FILTER .n==%u", key, number);
}

static void vectors_change(struct client *c, const char *key, const char *other) {
    struct vectors_client *own = c->own;
    unsigned fresh = ++((struct vectors *)c->shared)->last_number;
    char name[HARNESS_KEY_MAX];
    snprintf(name, sizeof name, "%u:%u", c->role, vectors_own(c)->generation);
    switch (own->op) {
    case OP_ADD:
    case OP_ADD_IN_EXEC:
        client_command(c, "VADD %s VALUES 2 %u 5 %s M 4 SETATTR {\"n\":%u}", key, client_pick(c, 10), name,
                       fresh);
        own->number = fresh;
        return;
    case OP_SET_ATTRIBUTE:
        client_command(c, "VSETATTR %s %s {\"n\":%u}", key, name, fresh);
        own->number = own->number != 0 ? fresh : 0;
        return;
    case OP_REMOVE:
        client_command(c, "VREM %s %s", key, name);
        own->number = 0;
        return;
    case OP_REPLACE:
        client_command(c, "COPY %s %s", key, other);
        client_command(c, "RENAME %s %s", other, key);
        return;
    case OP_SHARE:
    case OP_SHARE_IN_EXEC:
        client_command(c, "VADD %s VALUES 2 %u 5 %u M 4", key, fresh, fresh / 12 % 16);
        return;
    case OP_KEYS: client_command(c, "KEYS %s", key); return;
    case OP_PREFIXES:
        if (fresh % 2 == 0)
            client_command(c, "MEMORY PREFIXES");
        client_command(c, "MEMORY PREFIXES PREFIX %s", key);
        return;
    case OP_SEARCH: client_command(c, "VSIM %s VALUES 2 1 0 COUNT 2 EF 2", key); return;
    }
}

static void vectors_request(struct client *c) {
    static const enum vectors_op ops[] = {
        OP_ADD,   OP_ADD,   OP_ADD,           OP_ADD_IN_EXEC,   OP_SET_ATTRIBUTE, OP_REMOVE, OP_REPLACE,
        OP_SHARE, OP_SHARE, OP_SHARE_IN_EXEC, OP_SHARE_IN_EXEC, OP_KEYS,          OP_SEARCH, OP_PREFIXES};
    struct vectors_client *own = c->own;
    char key[HARNESS_KEY_MAX], other[HARNESS_KEY_MAX];
    own->op = ops[client_pick(c, COUNT_OF(ops))];
    bool is_shared = own->op == OP_SHARE || own->op == OP_SHARE_IN_EXEC;
    own->set = is_shared ? 1 : own->op == OP_REPLACE ? 0 : client_pick(c, VECTORS_SETS);
    own->number = vectors_own(c)->number;
    harness_key(c->harness, "vec", own->set, key);
    harness_key(c->harness, "vcopy", client_pick(c, HARNESS_KEYS), other);
    bool is_exec = own->op == OP_ADD_IN_EXEC || own->op == OP_SHARE_IN_EXEC || own->op == OP_REPLACE;
    vectors_search(c, key, own->number);
    if (is_exec)
        client_command(c, "MULTI");
    vectors_change(c, key, other);
    if (is_exec)
        client_command(c, "EXEC");
    vectors_search(c, key, own->number != 0 ? own->number : vectors_own(c)->number);
}

static void vectors_expect(struct client *c, unsigned nth, bool is_present) {
    struct bytes reply = client_reply(c, nth), all = client_replies(c);
    if (reply.len < 3 || memcmp(reply.ptr, is_present ? "*1\r" : "*0\r", 3) != 0)
        harness_fail(c->harness, "vectors: reply %u must have %d items: %.*s", nth, is_present, (int)all.len,
                     all.ptr);
}

/* The only group of the report, which is the set, must have exactly one key. */
static void vectors_expect_counted(struct client *c, struct bytes report) {
    enum { GROUPS_AT = 5, KEYS_AT = 5 };
    if (report.ptr[0] != '*' ||
        !bytes_equal(client_element(c, client_element(c, client_element(c, report, GROUPS_AT), 0), KEYS_AT),
                     BYTES_LIT(":1\r\n")))
        harness_fail(c->harness, "vectors: the set must be counted once: %.*s", (int)report.len, report.ptr);
}

static void vectors_forget(struct vectors_element *element) {
    *element = (struct vectors_element){.generation = element->generation + 1};
}

static void vectors_check(struct client *c) {
    const struct vectors_client *own = c->own;
    struct vectors_element *element = vectors_own(c);
    vectors_expect(c, 0, element->number != 0);
    if (own->op == OP_KEYS && element->number != 0)
        vectors_expect(c, 1, true);
    if (own->op == OP_PREFIXES && element->number != 0)
        vectors_expect_counted(c, client_reply(c, c->got - 2));
    if (client_reply(c, c->got - 2).ptr[0] == '-' && c->harness->is_disk_broken) {
        vectors_forget(element);
        return;
    }
    vectors_expect(c, c->got - 1, own->number != 0);
    element->number = own->number;
}

static void vectors_lost(struct client *c) {
    vectors_forget(vectors_own(c));
}

static void vectors_crashed(struct harness *h, void *shared) {
    for (unsigned i = 0; i < VECTORS_CLIENTS_MAX * VECTORS_SETS && harness_may_lose(h); i++)
        vectors_forget(&((struct vectors *)shared)->elements[i / VECTORS_SETS][i % VECTORS_SETS]);
}

const struct workload workload_vectors = {
    .name = "vectors",
    .shared_bytes = sizeof(struct vectors),
    .client_bytes = sizeof(struct vectors_client),
    .clients_min = 3,
    .clients_max = VECTORS_CLIENTS_MAX,
    .may_disconnect = true,
    .request = vectors_request,
    .check = vectors_check,
    .on_indeterminate = vectors_lost,
    .check_recovery = vectors_crashed,
};
