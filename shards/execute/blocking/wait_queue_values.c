/* wait_queue_values.c: follows the blocked moves from a request's keys to their destinations, and from those on.
 *
 * The search is limited, because it runs for each push. A move that it does not reach is left to the
 * serving transaction (txn_serve.h).
 *
 * Such a move then runs a little later, as one between shards does. While a push waits for destinations, so do the
 * clients behind it on its keys. */
#include "shards/execute/blocking/wait_queue_values.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/exec/read_ahead.h"
#include "shards/execute/blocking/blocked_client.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/blocking/wait_queue_internal.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/runtime/server.h"

enum {
    VALUES_MOVES_MIN = 16
}; /* the moves that are followed, besides one for each argument of the request */

struct values_wait {
    struct task task;
    struct read_ahead ahead;
    struct read_ahead_waiter reader;
    struct shard *shard;
    const struct request *request;
    enum wait_queue_needs needs;
    struct wait_queue_resumption then;
};

/* A push that stands for the cause of a pending key. */
struct values_push {
    struct request request;
    struct bytes *argv;
    struct wait_queue_resumption then;
};

enum { VALUES_PUSH_ARGS = 64 };

/* Appends the other keys of the first moves that wait for `source`. Lowers *moves_left by their number. */
static void values_add_moves(const struct shard *shard, struct key_ref source, struct key_list *keys,
                             size_t *moves_left) {
    uint64_t hash = keyhash_in_db(keyhash_hash(source.name, shard->engine.hash_seed), source.db);
    struct hashtable_node *node = hashtable_find(&shard->wait_queue->keys, hash);
    const struct wait_queue_key *key = node != NULL ? CONTAINER_OF(node, struct wait_queue_key, node) : NULL;
    if (key == NULL || key->move_count == 0)
        return;
    LINK_FOR_EACH (const struct wait_queue_entry, entry, &key->entries, link) {
        const struct request *r = &entry->part->client->request;
        if (*moves_left == 0)
            return;
        --*moves_left;
        if (entry->part->client->is_any_key || shard_set_count(&entry->part->client->owners) > 1)
            continue;
        unsigned kept = keys->count;
        key_list_add_command(keys, shard->server, r->command, r->argc, r->argv, r->db);
        for (unsigned i = kept; i < keys->count; i++)
            if (!bytes_equal(keys->items[i].name, source.name))
                keys->items[kept++] = keys->items[i];
        keys->count = kept;
    }
}

/* Returns true if a value is not ready. With `ahead`, starts to read all such values. */
static bool values_search(struct shard *shard, const struct request *r, enum wait_queue_needs needs,
                          struct read_ahead *ahead) {
    const struct engine *engine = &shard->engine;
    struct key_list keys = {0};
    if (r->multi == NULL)
        key_list_add_command(&keys, shard->server, r->command, r->argc, r->argv, r->db);
    for (unsigned i = 0; r->multi != NULL && i < r->multi->keys.count; i++)
        key_list_add(&keys, shard->server, r->multi->keys.items[i].name, r->multi->keys.items[i].db);
    unsigned first = needs == WAIT_QUEUE_OF_WOKEN ? keys.count : 0;
    size_t moves_left = needs == WAIT_QUEUE_OF_SELF ? 0 : VALUES_MOVES_MIN + (size_t)r->argc + keys.count;
    bool is_lacking = false;
    for (unsigned i = 0; i < keys.count; i++) {
        struct key_ref key = keys.items[i];
        const struct keyspace *ks = i >= first && key.needs_value ? engine_find_db(engine, key.db) : NULL;
        const struct entry *e =
            ks != NULL ? keyspace_find(ks, key.name, keyhash_hash(key.name, engine->hash_seed)) : NULL;
        bool is_ready = read_ahead_is_ready(engine, e);
        is_lacking |= !is_ready;
        if (!is_ready && ahead != NULL)
            (void)read_ahead_add(ahead, engine, e);
        values_add_moves(shard, key, &keys, &moves_left);
    }
    key_list_deinit(&keys);
    return is_lacking;
}

static bool values_may_lack(const struct shard *shard, const struct request *r) {
    return shard->wait_queue->keys.count != 0 && read_ahead_is_needed(&shard->engine) && request_may_write(r);
}

ATTR_LINK_INLINE bool wait_queue_lacks_values(struct shard *shard, const struct request *r,
                                              enum wait_queue_needs needs) {
    return values_may_lack(shard, r) && values_search(shard, r, needs, NULL);
}

static void values_on_read(struct read_ahead_waiter *reader) {
    struct values_wait *wait = CONTAINER_OF(reader, struct values_wait, reader);
    task_add(wait->shard, &wait->task);
}

/* Searches again after each wait, because a value may have moved on the device. That ends when `ahead` is full. */
static bool values_step(struct shard *shard, struct task *task, [[maybe_unused]] struct budget *budget) {
    struct values_wait *wait = CONTAINER_OF(task, struct values_wait, task);
    if (!read_ahead_is_waiting(&wait->ahead))
        (void)values_search(shard, wait->request, wait->needs, &wait->ahead);
    if (read_ahead_is_waiting(&wait->ahead)) {
        read_ahead_await(&shard->engine, &wait->reader);
        return false;
    }
    wait->then.resume(shard, wait->then.ctx);
    read_ahead_clear(&wait->ahead);
    mem_free(wait);
    key_locks_run_ready(shard, &shard->locks);
    return false;
}

bool wait_queue_await_values(struct shard *shard, const struct request *r, enum wait_queue_needs needs,
                             struct wait_queue_resumption then) {
    if (LIKELY(!wait_queue_lacks_values(shard, r, needs)))
        return false;
    struct values_wait *wait = mem_alloc(sizeof *wait);
    *wait = (struct values_wait){.task = {.step = values_step, .task_class = TASK_CLASS_COMMAND},
                                 .reader.wake = values_on_read,
                                 .shard = shard,
                                 .request = r,
                                 .needs = needs,
                                 .then = then};
    task_add(shard, &wait->task);
    return true;
}

static void values_free_push(struct values_push *push) {
    mem_free(push->argv);
    mem_free(push);
}

static void values_on_pending(struct shard *shard, void *ctx) {
    struct values_push *push = ctx;
    push->then.resume(shard, push->then.ctx);
    values_free_push(push);
}

bool wait_queue_await_pending(struct shard *shard, struct wait_queue_resumption then) {
    const struct wait_queue_key *key =
        LINK_FIRST(const struct wait_queue_key, &shard->wait_queue->pending, ready);
    if (key == NULL || !read_ahead_is_needed(&shard->engine))
        return false;
    struct bytes argv[VALUES_PUSH_ARGS] = {BYTES_LIT("rpush"), bytes_of(key->name, key->name_bytes)};
    for (unsigned i = 2; i < VALUES_PUSH_ARGS; i++)
        argv[i] = argv[0];
    struct values_push *push = mem_alloc(sizeof *push);
    *push = (struct values_push){.argv = request_copy_args(VALUES_PUSH_ARGS, argv), .then = then};
    push->request = (struct request){
        .command = command_find_name(argv[0]), .argc = VALUES_PUSH_ARGS, .argv = push->argv, .db = key->db};
    if (wait_queue_await_values(shard, &push->request, WAIT_QUEUE_OF_ALL,
                                (struct wait_queue_resumption){values_on_pending, push}))
        return true;
    values_free_push(push);
    return false;
}
