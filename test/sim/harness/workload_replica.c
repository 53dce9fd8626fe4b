/* workload_replica.c: readers on a replica must see a growing prefix of the primary's writes, in whole transactions.
 *
 * Write n stores n in key n % HARNESS_KEYS, so one MGET names the prefix. Two connections write in turns, each after
 * the other's replies. The readers also cut the replication link. */
#include "test/sim/harness/harness.h"

enum { WRITERS = 2, WRITES_MAX = 4096 };

enum write_form { WRITE_SET, WRITE_MSET, WRITE_EXEC, WRITE_GLOBAL_EXEC, WRITE_COUNT };

struct sequence {
    int sent;
    int64_t floor; /* a reader or WAIT has shown that the replica has this write */
    bool is_writing;
    unsigned finished_writers;
    bool is_mid_transaction[WRITES_MAX];
};

struct sequence_client {
    bool has_wait;
    int64_t floor; /* when the read began */
};

static void put_two_writes(struct client *c, enum write_form form) {
    struct sequence *shared = c->shared;
    char first[HARNESS_KEY_MAX], second[HARNESS_KEY_MAX];
    int n = shared->sent + 1;
    must(n + 1 < WRITES_MAX);
    shared->sent += 2;
    shared->is_mid_transaction[n] = form != WRITE_SET;
    harness_key(c->harness, "seq", (unsigned)n % HARNESS_KEYS, first);
    harness_key(c->harness, "seq", (unsigned)(n + 1) % HARNESS_KEYS, second);
    if (form == WRITE_MSET) {
        client_command(c, "MSET %s %d %s %d", first, n, second, n + 1);
        return;
    }
    if (form != WRITE_SET)
        client_command(c, "MULTI");
    client_command(c, "SET %s %d", first, n);
    if (form == WRITE_GLOBAL_EXEC)
        client_command(c, "WAIT 1 0");
    client_command(c, "SET %s %d", second, n + 1);
    if (form != WRITE_SET)
        client_command(c, "EXEC");
}

static void request_write(struct client *c) {
    struct sequence *shared = c->shared;
    struct sequence_client *own = c->own;
    if (shared->is_writing) {
        c->ops_left++;
        return;
    }
    shared->is_writing = true;
    for (unsigned count = 1 + client_pick(c, 3); count > 0; count--)
        put_two_writes(c, client_pick(c, 2) ? WRITE_SET : client_pick(c, WRITE_COUNT));
    own->has_wait = client_pick(c, 3) == 0;
    if (own->has_wait)
        client_command(c, "WAIT 1 0");
}

static void check_write(struct client *c) {
    struct sequence *shared = c->shared;
    const struct sequence_client *own = c->own;
    shared->is_writing = false;
    shared->finished_writers += c->ops_left == 0;
    if (own->has_wait && client_number(c, client_reply(c, c->got - 1)) > 0)
        shared->floor = shared->sent;
}

static void request_read(struct client *c) {
    const struct sequence *shared = c->shared;
    struct sequence_client *own = c->own;
    char keys[HARNESS_KEYS][HARNESS_KEY_MAX];
    for (unsigned k = 0; k < HARNESS_KEYS; k++)
        harness_key(c->harness, "seq", k, keys[k]);
    client_command(c, "MGET %s %s %s %s", keys[0], keys[1], keys[2], keys[3]);
    if (shared->floor != own->floor && client_pick(c, 6) == 0) /* only after progress */
        client_command(c, "CLIENT KILL TYPE master");
    own->floor = shared->floor;
    c->ops_left = shared->finished_writers < WRITERS;
}

static void check_read(struct client *c) {
    struct sequence *shared = c->shared;
    const struct sequence_client *own = c->own;
    int64_t values[HARNESS_KEYS], last = 0;
    for (unsigned k = 0; k < HARNESS_KEYS; k++) {
        values[k] = client_number(c, client_element(c, client_reply(c, 0), k));
        last = values[k] > last ? values[k] : last;
    }
    bool is_valid = last >= own->floor && last <= shared->sent && !shared->is_mid_transaction[last];
    for (int64_t n = last; n > 0 && n > last - HARNESS_KEYS; n--)
        is_valid &= values[n % HARNESS_KEYS] == n;
    if (!is_valid)
        harness_fail(c->harness, "the replica shows no prefix of whole transactions with write %lld: %.*s",
                     (long long)own->floor, (int)client_replies(c).len, client_replies(c).ptr);
    if (last > shared->floor)
        shared->floor = last;
}

static void replica_request(struct client *c) {
    (c->role < WRITERS ? request_write : request_read)(c);
}

static void replica_check(struct client *c) {
    (c->role < WRITERS ? check_write : check_read)(c);
}

const struct workload workload_replica = {
    .name = "replica",
    .shared_bytes = sizeof(struct sequence),
    .client_bytes = sizeof(struct sequence_client),
    .clients_min = WRITERS + 1,
    .clients_max = WRITERS + 2,
    .first_replica_role = WRITERS,
    .request = replica_request,
    .check = replica_check,
};
