/* lock.c: a mutex built from MSETNX on two or five keys, which the clients name in different orders.
 *
 * At most one client holds the lock, and all keys contain its number until it sends DEL. If the lock is free, one of
 * the concurrent attempts must succeed. */
#include "test/workloads/traffic.h"

struct lock {
    long holder;       /* role + 1; 0 if the lock is free, is being released, or has an unknown holder */
    int hold_count;    /* clients between the reply to their MSETNX and the reply to their DEL */
    int attempt_count; /* MSETNX in flight */
    int64_t released;  /* round->clock at the last reply to DEL */
    bool needs_winner; /* an attempt has failed, which only one that is still in flight can explain */
};

struct lock_client {
    bool must_inspect; /* its last write is in flight, or has an unknown outcome */
};

static unsigned key_count(const struct traffic_client *client) {
    return traffic_variant(client, 2) ? 2 : 5;
}

static struct traffic_call *add_command(struct traffic_client *client, const char *expected, const char *name,
                                        const char *value) {
    unsigned count = key_count(client);
    client->number = client->role + 1;
    return traffic_add(client, expected, "%s%s", name,
                       traffic_keys(client, "x", traffic_pick(client, count), count, count, value).text);
}

static void acquire(struct traffic_client *client) {
    struct lock *lock = client->round->shared;
    if (lock->holder != 0 && lock->holder != client->role + 1)
        traffic_fail(client, "it has acquired the lock of client %ld", lock->holder - 1);
    lock->holder = client->role + 1;
}

static void on_attempt(struct traffic_client *client, const struct traffic_call *call) {
    struct lock *lock = client->round->shared;
    ((struct lock_client *)client->own)->must_inspect = false;
    if (traffic_element(client, call, 0) == 1) {
        acquire(client);
        lock->hold_count++;
        lock->needs_winner = false;
    } else if (lock->hold_count == 0 && lock->released < client->begun) {
        lock->needs_winner = true;
    }
    if (--lock->attempt_count == 0 && lock->needs_winner && !client->round->options.has_disk_faults)
        traffic_fail(client, "all attempts to acquire the free lock have failed");
}

static void on_release(struct traffic_client *client, const struct traffic_call *call) {
    struct lock *lock = client->round->shared;
    ((struct lock_client *)client->own)->must_inspect = false;
    lock->hold_count--;
    lock->released = client->round->clock;
    if (traffic_element(client, call, 0) != key_count(client))
        traffic_fail(client, "the lock that it has released was incomplete");
}

/* The common value of all keys. */
static long read_holder(struct traffic_client *client, const struct traffic_call *call) {
    long holder = traffic_element(client, call, 0);
    for (unsigned k = 1; k < key_count(client); k++)
        if (traffic_element(client, call, k) != holder)
            traffic_fail(client, "the keys of the lock differ");
    return holder;
}

static void on_inspection(struct traffic_client *client, const struct traffic_call *call) {
    const struct lock *lock = client->round->shared;
    ((struct lock_client *)client->own)->must_inspect = false;
    if (read_holder(client, call) == client->role + 1)
        acquire(client);
    else if (lock->holder == client->role + 1)
        traffic_fail(client, "it has lost the lock");
}

static void lock_request(struct traffic_client *client) {
    struct lock *lock = client->round->shared;
    struct lock_client *own = client->own;
    bool is_holder = lock->holder == client->role + 1;
    if (own->must_inspect || traffic_pick(client, is_holder ? 2 : 4) == 0) {
        add_command(client, TRAFFIC_NO_ERROR, "MGET", "")->on_reply = on_inspection;
        return;
    }
    own->must_inspect = true;
    if (is_holder) {
        lock->holder = 0;
        add_command(client, ":*", traffic_pick(client, 2) ? "DEL" : "UNLINK", "")->on_reply = on_release;
    } else {
        lock->attempt_count++;
        add_command(client, ":0|:1", "MSETNX", " $n")->on_reply = on_attempt;
    }
}

static void on_recovered(struct traffic_client *client, const struct traffic_call *call) {
    struct lock *lock = client->round->shared;
    if (read_holder(client, call) != lock->holder && lock->holder != 0 && !client->round->crash.may_lose)
        traffic_fail(client, "the crash has lost the lock of client %ld", lock->holder - 1);
    *lock = (struct lock){0};
}

static void lock_recover(struct traffic_client *client) {
    if (client->step == 0)
        add_command(client, TRAFFIC_NO_ERROR, "MGET", "")->on_reply = on_recovered;
}

/* Breaks a lock from before a crash. */
static void lock_setup(struct traffic_client *client) {
    if (client->step == 0)
        add_command(client, ":*", "DEL", "");
}

const struct traffic_workload traffic_lock = {
    .name = "lock",
    .shared_bytes = sizeof(struct lock),
    .client_bytes = sizeof(struct lock_client),
    .clients_min = 2,
    .may_crash = true,
    .recover = lock_recover,
    .setup = lock_setup,
    .request = lock_request,
};
