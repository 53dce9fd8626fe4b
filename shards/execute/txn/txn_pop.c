/* txn_pop.c: one probe for each key before the tried one.
 *
 *   I1  The probes and the request are parts of one multicast, and each waits for its key's lock. So all of them see
 *       their key at one point of the serial order.
 *   I2  The probes are queued before the request, which locks the names of all its keys and waits for them.
 *   I3  A key whose last write is not committed counts as present, because the reply would not wait for that write.
 *
 * A pop that its first key serves costs two messages, its second six, and each further empty key three more. */
#include "shards/execute/txn/txn_pop.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "shards/execute/command/commit_command.h"
#include "shards/execute/txn/escalations.h"
#include "shards/execute/txn/lock_wait.h"
#include "shards/request/inflight/deferred.h"
#include "shards/runtime/callback.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/shard.h"

enum {
    /* How long a key counts as empty. A queue with a backlog is never empty, so it is tried again soon. */
    POP_EMPTY_TTL_MS = 100,
    POP_KEYS_MAX = 16,      /* later keys are not tried */
    POP_NO_KEY = UINT8_MAX, /* request.tried_key after a probe has found its key */
};

struct probe {
    struct callback callback;
    struct lock_waiter waiter;
    struct message message;
    struct deferred *pop; /* the request; only pop_shard may change it */
    unsigned pop_shard;
    struct bytes key; /* in the pop's arguments */
    uint64_t hash;
    bool is_missing;
};

int txn_pop_choose_key(const struct shard *shard, const struct request *r, const struct command_keys *keys) {
    if (!command_has(r->command, TRAIT_BLOCKING_POP))
        return -1;
    for (int i = 0; i < keys->count && i < POP_KEYS_MAX; i++)
        if (!escalations_has(shard, r->command->id, r->argv[keys->index[i]]))
            return i;
    return -1;
}

/* ---- probes ---- */

static void on_report(struct shard *shard, struct message *message) {
    struct probe *probe = CONTAINER_OF(message, struct probe, message);
    struct deferred *pop = probe->pop;
    if (!probe->is_missing && !INJECTED(NO_POP_PROBE))
        pop->request.tried_key = POP_NO_KEY;
    mem_free(probe);
    lock_wait_meet_condition(shard, pop);
}

static void on_probe_ready(struct shard *shard, struct lock_waiter *waiter) {
    struct probe *probe = CONTAINER_OF(waiter, struct probe, waiter);
    const struct request *r = &probe->pop->request;
    const struct keyspace *ks = engine_find_db(&shard->engine, r->db);
    bool exists = ks != NULL && keyspace_find(ks, probe->key, probe->hash) != NULL;
    if (exists)
        escalations_remove(shard, r->command->id, probe->key);
    probe->is_missing = !exists && commit_read_lsn(shard, probe->hash) == 0; /* I3 */
    key_locks_leave(&shard->locks, waiter);
    probe->message.run = on_report;
    shard_send(shard, probe->pop_shard, &probe->message);
}

static void on_probe(struct shard *shard, struct callback *callback) {
    struct probe *probe = CONTAINER_OF(callback, struct probe, callback);
    probe->waiter.on_ready = on_probe_ready;
    key_locks_enter(&shard->locks, &probe->waiter, &probe->hash, 1, shard->host.now_ms); /* I1 */
    key_locks_run_ready(shard, &shard->locks);
}

void txn_pop_begin(struct shard *shard, const struct request *request, const struct command_keys *keys,
                   int tried_key) {
    struct deferred *pop = deferred_new(shard, request);
    unsigned owner = shard_of_key(shard->server, pop->argv[keys->index[tried_key]]);
    pop->request.flags |= REQUEST_ONE_KEY;
    pop->request.tried_key = (uint8_t)tried_key;
    pop->conditions = (unsigned)tried_key;
    for (unsigned i = 0; i < pop->conditions; i++) {
        struct bytes key = pop->argv[keys->index[i]];
        struct probe *probe = mem_alloc_uncounted(sizeof *probe);
        *probe = (struct probe){.callback.run = on_probe,
                                .pop = pop,
                                .pop_shard = owner,
                                .key = key,
                                .hash = keyhash_hash(key, shard->engine.hash_seed)};
        outbox_add_callback(shard, shard_of_key(shard->server, key), &probe->callback, i, 0);
    }
    lock_wait_send(shard, owner, pop, pop->conditions); /* I2 */
}

const struct bytes *txn_pop_get_key(const struct request *r) {
    if (r->tried_key == POP_NO_KEY)
        return NULL;
    struct command_keys keys;
    command_keys_init(&keys);
    must(command_keys_find(r->command, r->argc, r->argv, &keys));
    const struct bytes *key = &r->argv[keys.index[r->tried_key]];
    command_keys_deinit(&keys);
    return key;
}

void txn_pop_note_miss(const struct shard *shard, const struct request *r) {
    const struct bytes *key = txn_pop_get_key(r);
    if (key != NULL)
        escalations_put(shard, r->command->id, *key, POP_EMPTY_TTL_MS);
}
