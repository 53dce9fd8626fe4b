/* workload_announced.c: two clients write new keys and publish their names, and the others subscribe.
 *
 * A key that a message or a keyspace event has named survives a crash like one whose write was acknowledged,
 * and one whose expiry has been reported stays gone. */
#include "core/base/num.h"
#include "test/sim/harness/harness.h"

enum { ANNOUNCED_WRITERS = 2, ANNOUNCED_OPS_MAX = 500, ANNOUNCED_PIPELINE_MAX = 3 };
enum { ANNOUNCED_KEYS_MAX = ANNOUNCED_WRITERS * ANNOUNCED_OPS_MAX * ANNOUNCED_PIPELINE_MAX };

struct announced {
    unsigned key_count;
    bool is_named[ANNOUNCED_KEYS_MAX];
    bool is_volatile[ANNOUNCED_KEYS_MAX]; /* it gets a TTL, and only its expiry counts as naming it */
};

static void announced_on_connect(struct client *c) {
    if (c->role < ANNOUNCED_WRITERS)
        return;
    client_command(c, "CONFIG SET notify-keyspace-events %s", c->harness->seed % 2 != 0 ? "E$x" : "Ex");
    client_command(c, "SUBSCRIBE news");
    client_command(c, "SUBSCRIBE __keyevent@0__:set");
    client_command(c, "SUBSCRIBE __keyevent@0__:expired");
}

static void announced_expire(struct client *c, unsigned key) {
    struct announced *shared = c->shared;
    shared->is_named[key] &= shared->is_volatile[key];
    shared->is_volatile[key] = true;
    client_command(c, "PEXPIRE %u 1", key);
}

static void announced_write(struct client *c, unsigned key) {
    static const char write[] = "redis.call('set',ARGV[1],1)redis.call('publish','news',ARGV[1])";
    switch (client_pick(c, 7)) {
    case 0: client_command(c, "SET %u 1", key); break;
    case 1: client_command(c, "MSET %u 1 other 1", key); break;
    case 2: client_command(c, "EVAL %s 1 %u %u", write, key, key); return;
    case 3: client_command(c, "EVAL %s 2 %u other %u", write, key, key); return;
    case 4: client_command(c, "EVAL %s 0 %u", write, key); return;
    case 5: announced_expire(c, client_pick(c, key + 1)); return;
    default:
        client_command(c, "MULTI");
        client_command(c, "SET %u 1", key);
        client_command(c, "PUBLISH news %u", key);
        client_command(c, "EXEC");
        return;
    }
    client_command(c, "PUBLISH news %u", key);
}

static void announced_request(struct client *c) {
    struct announced *shared = c->shared;
    if (c->role >= ANNOUNCED_WRITERS) {
        client_command(c, "PING");
        c->ops_left++;
        return;
    }
    for (unsigned count = 1 + client_pick(c, ANNOUNCED_PIPELINE_MAX); count > 0; count--) {
        must(shared->key_count < ANNOUNCED_KEYS_MAX);
        announced_write(c, shared->key_count++);
    }
}

static void announced_check([[maybe_unused]] struct client *c) {
}

static void announced_on_message(struct client *c, struct bytes message) {
    struct announced *shared = c->shared;
    struct bytes name = client_element(c, message, 2);
    if (bytes_equal(name, BYTES_LIT("$5\r\nother\r\n")))
        return;
    int64_t key = client_number(c, name);
    bool is_expiry =
        bytes_equal(client_element(c, message, 1), BYTES_LIT("$22\r\n__keyevent@0__:expired\r\n"));
    shared->is_named[key] |= is_expiry == shared->is_volatile[key];
}

/* While the disk fails, a PUBLISH may follow a write that has got an error. */
static void announced_check_recovery(struct harness *h, void *ctx) {
    struct announced *shared = ctx;
    for (unsigned key = 0; key < shared->key_count; key++) {
        if (shared->is_named[key] && !harness_may_lose(h) && !h->is_disk_broken &&
            harness_value(h, 0, NUM_TEXT(key).ptr, NULL) == shared->is_volatile[key])
            harness_fail(h, "a subscriber has been told of a change of the key %u, which is lost", key);
        shared->is_named[key] = false;
    }
}

const struct workload workload_announced = {
    .name = "announced",
    .shared_bytes = sizeof(struct announced),
    .clients_min = ANNOUNCED_WRITERS + 1,
    .clients_max = ANNOUNCED_WRITERS + 2,
    .may_receive_pushes = true,
    .on_connect = announced_on_connect,
    .request = announced_request,
    .check = announced_check,
    .on_message = announced_on_message,
    .check_recovery = announced_check_recovery,
};
