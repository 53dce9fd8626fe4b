/* blocked_client.c: creates blocked clients and implements their state transitions.
 *
 *   I1  WAITING is left only by compare-and-swap, so exactly one contender wins.
 *   I2  Only the claimer ends a claim, after one handler, which waits for nothing.
 *   I3  DONE is final.
 *
 * Owners could instead ask the coordinator before popping, but during that round trip another client could take the
 * element from the first in the queue. With the atomic state, the owner serves in the same step in which the key
 * becomes ready, as Redis does. */
#include "shards/execute/blocking/blocked_client.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "shards/execute/blocking/blocking_conn.h"
#include "shards/runtime/yield.h"

/* An open-addressing set of entry indexes (plus one), at most half full. Finds duplicate keys. */
struct entry_table {
    unsigned *buckets;
    size_t mask;
};

static struct entry_table entry_table_new(int key_count) {
    size_t size = 2;
    while (size < 2 * (size_t)key_count)
        size *= 2;
    return (struct entry_table){mem_zalloc(size * sizeof(unsigned)), size - 1};
}

/* Adds all[next]. Returns false if an earlier entry has the same key. */
static bool entry_table_add(struct entry_table *table, const struct wait_queue_entry *all, unsigned next) {
    size_t at = all[next].hash & table->mask;
    for (; table->buckets[at]; at = (at + 1) & table->mask)
        if (bytes_equal(all[table->buckets[at] - 1].name, all[next].name))
            return false;
    table->buckets[at] = next + 1;
    return true;
}

/* Creates one entry per distinct key, grouped by part and otherwise in argument order. */
static void make_entries(struct blocked_client *w, const struct exec *x, const struct exec_block *how,
                         const unsigned *key_part) {
    struct wait_queue_entry *all = mem_zalloc((size_t)how->key_count * sizeof *all);
    struct entry_table table = entry_table_new(how->key_count);
    unsigned count = 0;
    w->parts = mem_zalloc(w->part_count * sizeof *w->parts);
    for (unsigned p = 0; p < w->part_count; p++) {
        struct blocked_client_part *part = &w->parts[p];
        part->client = w;
        part->entries = &all[count];
        for (int k = 0; k < how->key_count; k++) {
            struct bytes key = w->argv[how->first_key + k];
            if (key_part && key_part[k] != p)
                continue;
            all[count] = (struct wait_queue_entry){
                .part = part, .name = key, .hash = keyhash_hash(key, x->engine->hash_seed)};
            if (!entry_table_add(&table, all, count))
                continue;
            count++;
            part->entry_count++;
        }
    }
    mem_free(table.buckets);
}

static struct blocked_client *make(const struct request *request, int argc, const struct bytes *argv) {
    struct blocked_client *w = mem_zalloc(sizeof *w);
    atomic_init(&w->state, BLOCKED_CLIENT_WAITING);
    w->request = *request;

    w->request.argc = argc;
    w->request.argv = w->argv = request_copy_args(argc, argv);
    /* The arguments now count towards maxmemory: they are no longer in transit, and may be kept for ever. */
    mem_adjust_count((int64_t)mem_usable(w->argv));
    timer_node_init(&w->timer);
    return w;
}

struct blocked_client *blocked_client_new_for_acks(const struct request *request,
                                                   const struct blocked_client_ack_ops *ack_ops,
                                                   int64_t timeout_ms) {
    struct blocked_client *w = make(request, request->argc, request->argv);
    w->ack_ops = ack_ops;
    w->timeout_ms = timeout_ms;
    return w;
}

struct blocked_client *blocked_client_new(const struct exec *x, const struct request *request,
                                          const struct exec_block *how, unsigned part_count,
                                          const unsigned *key_part) {
    struct blocked_client *w = make(request, x->argc, how->argv ? how->argv : x->argv);
    const struct blocking_conn *client = blocking_conn_find(request->to.conn);
    w->arrived_ns = client != NULL ? client->arrived_ns : 0;
    w->timeout_ms = how->timeout_ms;
    w->retry_at_ms = how->retry_at_ms;
    w->is_null_array = how->is_null_array;
    w->wakes_on_delete = how->needs_all_keys;
    must(command_has_type(x->command));
    w->value_type = x->command->group;
    w->part_count = part_count;
    make_entries(w, x, how, key_part);
    return w;
}

size_t blocked_client_bytes(const struct blocked_client *w) {
    return sizeof *w + mem_usable(w->argv) + (w->parts != NULL ? mem_usable(w->parts[0].entries) : 0);
}

void blocked_client_free(struct blocked_client *w) {
    if (w->parts != NULL)
        mem_free(w->parts[0].entries);
    mem_free(w->parts);
    buf_deinit(&w->reply);
    DYNARRAY_DEINIT(&w->sources);
    mem_adjust_count(-(int64_t)mem_usable(w->argv));
    mem_free(w->argv);
    mem_free(w);
}

/* Tries one transition. On failure, *state is the current state. */
static bool transition(struct blocked_client *w, int *state, int to) {
    YIELD_POINT();
    bool has_moved = atomic_compare_exchange_strong_explicit(&w->state, state, to, memory_order_acq_rel,
                                                             memory_order_acquire);
    YIELD_POINT();
    return has_moved;
}

/* Only the claim keeps the connection alive, so its mark is read afterwards. */
bool blocked_client_claim(struct blocked_client *w) {
    int state = BLOCKED_CLIENT_WAITING;
    for (unsigned spins = 0; !transition(w, &state, BLOCKED_CLIENT_CLAIMED); spins++) { /* I1 */
        if (state == BLOCKED_CLIENT_DONE)
            return false;
        baton_pause(spins); /* I2 */
        state = BLOCKED_CLIENT_WAITING;
    }
    const struct blocking_conn *client = blocking_conn_find(w->request.to.conn);
    if (client == NULL || !atomic_load(&client->has_left))
        return true;
    blocked_client_release(w);
    return false;
}

void blocked_client_release(struct blocked_client *w) {
    int state = BLOCKED_CLIENT_CLAIMED;
    must(transition(w, &state, BLOCKED_CLIENT_WAITING)); /* I2 */
}

void blocked_client_finish(struct blocked_client *w) {
    dcheck(atomic_load_explicit(&w->state, memory_order_relaxed) != BLOCKED_CLIENT_WAITING); /* I2 */
    dcheck(!blocked_client_is_done(w));                                                      /* I3 */
    YIELD_POINT();
    atomic_store_explicit(&w->state, BLOCKED_CLIENT_DONE, memory_order_release); /* I3 */
}

enum blocked_client_race blocked_client_try_end(struct blocked_client *w) {
    int state = BLOCKED_CLIENT_WAITING;
    if (transition(w, &state, BLOCKED_CLIENT_DONE))
        return BLOCKED_CLIENT_RACE_WON;
    return state == BLOCKED_CLIENT_DONE ? BLOCKED_CLIENT_RACE_LOST : BLOCKED_CLIENT_RACE_BUSY;
}
