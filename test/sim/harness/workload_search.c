/* workload_search.c: queries that run in slices on all shards while their documents and indexes change.
 *
 * Each client owns one document with a word of its own, and a query must find it exactly as the client left it.
 * Meanwhile the others borrow that document, replace the index by FT.ALTER, and drop a second index in use. Each
 * also fills a private index and drops it with its keys, which takes several write steps. */
#include "test/sim/harness/harness.h"

#include <stdio.h>

enum { SEARCH_CLIENTS_MAX = 4, SEARCH_KEY_MAX = 2 * HARNESS_KEY_MAX };

enum search_op {
    OP_SET,
    OP_SET_IN_EXEC,
    OP_SET_IN_SCRIPT,
    OP_RENAME,
    OP_DELETE,
    OP_BORROW,
    OP_ALTER,
    OP_DROP,
    OP_DROP_KEYS,
    OP_CURSOR
};

struct owned_document {
    unsigned place;        /* which of the client's keys holds it */
    unsigned number;       /* in its word; 0: it is absent, or its state is unknown */
    unsigned generation;   /* in its key; a new one begins when its state is unknown */
    bool has_dropped_keys; /* the request ends with search_drop_keys */
};

struct search_workload {
    struct owned_document documents[SEARCH_CLIENTS_MAX];
    unsigned last_number;
};

static struct owned_document *search_own(const struct client *c) {
    return &((struct search_workload *)c->shared)->documents[c->role];
}

static void search_key(const struct client *c, unsigned role, const struct owned_document *d, char *key) {
    snprintf(key, SEARCH_KEY_MAX, "ft:%u:%u%s", role, d->generation, c->harness->keys[d->place]);
}

/* Scores need a round for statistics. */
static void search_find(struct client *c, unsigned number) {
    client_command(c, "FT.SEARCH ft w%u TIMEOUT 0%s", number, client_pick(c, 2) ? " SORTBY t" : "");
}

/* One shard gets more keys than the last write step deletes. The last command counts the keys that are left. */
static void search_drop_keys(struct client *c) {
    static const char each[] =
        "local\tn=0\tfor\ti=1,200\tdo\tn=n+redis.call(ARGV[1],KEYS[1]..i,unpack(ARGV,2))end\treturn\tn";
    ((struct owned_document *)c->own)->has_dropped_keys = true;
    client_command(c, "FT.CREATE dd%u PREFIX 1 {dd%u} SCHEMA t TAG", c->role, c->role);
    client_command(c, "EVAL %s 1 {dd%u} HSET t a", each, c->role);
    client_command(c, "FT.DROPINDEX dd%u DD", c->role);
    client_command(c, "EVAL %s 1 {dd%u} EXISTS", each, c->role);
}

static void search_disturb(struct client *c, enum search_op op, unsigned fresh) {
    unsigned role = client_pick(c, SEARCH_CLIENTS_MAX);
    char key[SEARCH_KEY_MAX];
    search_key(c, role, &((struct search_workload *)c->shared)->documents[role], key);
    for (unsigned i = 0; i < (op == OP_BORROW ? 4 : 1) * HARNESS_KEYS; i++)
        client_command(c, "COPY %s ftcopy%s REPLACE", key, c->harness->keys[i % HARNESS_KEYS]);
    if (op == OP_ALTER)
        client_command(c, "FT.ALTER ft SCHEMA ADD f%u TAG", fresh % 16);
    if (op == OP_DROP)
        client_command(c, "FT.DROPINDEX ft2");
    if (op == OP_CURSOR) {
        client_command(c, "FT.CREATE ft2 PREFIX 1 ft: SCHEMA t TEXT");
        client_command(c, "FT.AGGREGATE ft2 all ADDSCORES LOAD 1 @t WITHCURSOR COUNT 1 MAXIDLE 1");
    }
}

/* Leaves the document's next state in c->own. */
static void search_change(struct client *c, enum search_op op) {
    struct owned_document *next = c->own;
    unsigned fresh = ++((struct search_workload *)c->shared)->last_number;
    char key[SEARCH_KEY_MAX], other[SEARCH_KEY_MAX];
    search_key(c, c->role, next, key);
    next->number = op <= OP_SET_IN_SCRIPT ? fresh : op == OP_DELETE ? 0 : next->number;
    switch (op) {
    case OP_SET: client_command(c, "HSET %s t all,w%u", key, fresh); return;
    case OP_SET_IN_EXEC:
        client_command(c, "MULTI");
        client_command(c, "HSET %s t all,w%u", key, fresh);
        search_find(c, fresh);
        client_command(c, "EXEC");
        return;
    case OP_SET_IN_SCRIPT:
        client_command(c, "EVAL %s%s 1 %s w%u", "redis.call('HSET',KEYS[1],'t','all,'..ARGV[1])",
                       "return{0,redis.call('FT.SEARCH','ft',ARGV[1])}", key, fresh);
        return;
    case OP_RENAME:
        next->place = client_pick(c, HARNESS_KEYS);
        search_key(c, c->role, next, other);
        client_command(c, "RENAME %s %s", key, other);
        return;
    case OP_DELETE: client_command(c, "DEL %s", key); return;
    case OP_DROP_KEYS: search_drop_keys(c); return;
    case OP_BORROW:
    case OP_ALTER:
    case OP_DROP:
    case OP_CURSOR: search_disturb(c, op, fresh); return;
    }
}

static void search_request(struct client *c) {
    struct owned_document *next = c->own;
    *next = *search_own(c);
    next->has_dropped_keys = false;
    client_command(c, next->number == 0 ? "FT.CREATE ft PREFIX 1 ft: SCHEMA t TEXT" : "PING");
    search_find(c, next->number);
    enum search_op op = client_pick(c, next->number == 0 ? OP_RENAME : OP_CURSOR + 1);
    search_change(c, op == OP_DROP_KEYS && client_pick(c, 4) != 0 ? OP_DROP : op); /* it takes many steps */
    search_find(c, next->number != 0 ? next->number : search_own(c)->number);
}

static void search_expect(struct client *c, struct bytes reply, const struct owned_document *d) {
    char key[SEARCH_KEY_MAX], text[SEARCH_KEY_MAX], wanted[4 * SEARCH_KEY_MAX] = "*1\r\n:0\r\n";
    search_key(c, c->role, d, key);
    snprintf(text, sizeof text, "all,w%u", d->number);
    if (d->number != 0)
        snprintf(wanted, sizeof wanted, "*3\r\n:1\r\n$%zu\r\n%s\r\n*2\r\n$1\r\nt\r\n$%zu\r\n%s\r\n",
                 strlen(key), key, strlen(text), text);
    struct bytes all = client_replies(c);
    if (!bytes_equal(reply, bytes_cstr(wanted)))
        harness_fail(c->harness, "search: %.*s must be %s in %.*s", (int)reply.len, reply.ptr, wanted,
                     (int)all.len, all.ptr);
}

static void search_forget(struct owned_document *d) {
    *d = (struct owned_document){.generation = d->generation + 1};
}

static void search_lost(struct client *c) {
    search_forget(search_own(c));
}

static void search_check(struct client *c) {
    struct bytes changed = client_reply(c, c->got - 2);
    const struct owned_document *next = c->own;
    if (changed.ptr[0] == '-' && c->harness->is_disk_broken) {
        search_lost(c);
        return;
    }
    if (next->has_dropped_keys && !c->harness->is_disk_broken && !bytes_equal(changed, BYTES_LIT(":0\r\n")))
        harness_fail(c->harness, "search: FT.DROPINDEX DD has replied %.*s and left %.*s",
                     (int)client_reply(c, c->got - 3).len, client_reply(c, c->got - 3).ptr, (int)changed.len,
                     changed.ptr);
    search_expect(c, client_reply(c, 1), search_own(c));
    if (changed.ptr[0] == '*' && next->number != search_own(c)->number) /* EXEC or the script */
        search_expect(c, client_element(c, changed, 1), next);
    search_expect(c, client_reply(c, c->got - 1), next);
    *search_own(c) = *next;
}

static void search_crashed(struct harness *h, void *shared) {
    for (unsigned i = 0; i < SEARCH_CLIENTS_MAX && harness_may_lose(h); i++)
        search_forget(&((struct search_workload *)shared)->documents[i]);
}

const struct workload workload_search = {
    .name = "search",
    .shared_bytes = sizeof(struct search_workload),
    .client_bytes = sizeof(struct owned_document),
    .clients_min = 3,
    .clients_max = SEARCH_CLIENTS_MAX,
    .may_disconnect = true,
    .request = search_request,
    .check = search_check,
    .on_indeterminate = search_lost,
    .check_recovery = search_crashed,
};
