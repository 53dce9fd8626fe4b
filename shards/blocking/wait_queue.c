/* wait_queue.c: queues of tickets, one for each key that is waited for.
 *
 *   I1  a waited_key exists while tickets stand in its queue, or while it is about to be served.
 *   I2  tickets of a queue stand in the order in which their commands found the key empty.
 *   I3  engine_ops.on_ready is set exactly while somebody waits: a server without blocked clients pays one comparison.
 *
 * Why a wake-up cannot be lost: a ticket is taken in the same step in which the key was seen empty (for lent keys: in
 * the step in which they come home and are unlocked), so whatever makes the key ready comes later and finds the
 * ticket. It is then served at once, or found TAKEN, and who has it looks again (blocked_client.h), or a run is under
 * way that looks at the key after this moment (is_told). */
#include "shards/blocking/wait_queue_internal.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/exec/lent.h"
#include "shards/blocking/blocked_client.h"
#include "shards/blocking/blocking.h"
#include "shards/blocking/wait_queue.h"
#include "shards/runtime/shard.h"

void wait_queue_init(struct wait_queue *waiters) {
    *waiters = (struct wait_queue){0};
    link_init_head(&waiters->ready);
    link_init_head(&waiters->served);
    link_init_head(&waiters->to_queue);
}

void wait_queue_deinit(struct wait_queue *waiters) {
    for (struct hashtable_node *n = hashtable_first(&waiters->keys), *next; n; n = next) {
        next = hashtable_next(&waiters->keys, n);
        mem_free(CONTAINER_OF(n, struct wait_queue_key, node));
    }
    hashtable_deinit(&waiters->keys);
}

/* ---- the table ---- */

static struct wait_queue_key *find_key(const struct wait_queue *waiters, int db, struct bytes name,
                                       uint64_t hash) {
    for (struct hashtable_node *n = hashtable_find(&waiters->keys, hash); n; n = hashtable_find_next(n)) {
        struct wait_queue_key *key = CONTAINER_OF(n, struct wait_queue_key, node);
        if (key->db == db && bytes_equal(bytes_of(key->name, key->name_bytes), name))
            return key;
    }
    return NULL;
}

static struct wait_queue_key *get_key(struct shard *shard, int db, struct bytes name, uint64_t hash) {
    struct wait_queue *waiters = shard->wait_queue;
    struct wait_queue_key *key = find_key(waiters, db, name, hash);
    if (key)
        return key;
    key = mem_zalloc(sizeof *key + name.len + 1);
    key->node.hash = hash;
    key->db = db;
    key->name_bytes = name.len;
    if (name.len)
        memcpy(key->name, name.ptr, name.len);
    link_init_head(&key->tickets);
    hashtable_add(&waiters->keys, &key->node);
    shard->engine.ops.on_ready = wait_queue_note_ready; /* I3 */
    return key;
}

/* I1 */
void wait_queue__drop_key(struct shard *shard, struct wait_queue_key *key) {
    if (key->count || key->is_busy || link_is_linked(&key->ready))
        return;
    hashtable_remove(&shard->wait_queue->keys, &key->node);
    mem_free(key);
    if (shard->wait_queue->keys.count == 0)
        shard->engine.ops.on_ready = NULL; /* I3 */
}

/* ---- tickets ---- */

static void take_places(struct shard *shard, struct blocked_client_part *part) {
    for (unsigned i = 0; i < part->ticket_count; i++) {
        struct wait_queue_entry *ticket = &part->tickets[i];
        ticket->key = get_key(shard, part->waiter->request.db, ticket->name, ticket->hash);
        ticket->seen = ticket->key->events;
        link_push_back(&ticket->key->tickets, &ticket->link); /* I2 */
        ticket->key->count++;
        ticket->key->nokey_count += part->waiter->needs_all_keys;
        shard->wait_queue->looking +=
            blocked_client_has_timed_retry(part->waiter, BLOCKED_CLIENT_SINGLE_SHARD);
    }
}

void wait_queue__dequeue(struct shard *shard, struct blocked_client_part *part) {
    for (unsigned i = 0; i < part->ticket_count; i++) {
        struct wait_queue_entry *ticket = &part->tickets[i];
        if (!link_is_linked(&ticket->link))
            continue;
        link_remove(&ticket->link);
        ticket->key->count--;
        ticket->key->nokey_count -= part->waiter->needs_all_keys;
        shard->wait_queue->looking -=
            blocked_client_has_timed_retry(part->waiter, BLOCKED_CLIENT_SINGLE_SHARD);
        wait_queue__drop_key(shard, ticket->key);
    }
}

void wait_queue__mark_ready(struct shard *shard, struct wait_queue_key *key) {
    if (!link_is_linked(&key->ready))
        link_push_back(&shard->wait_queue->ready, &key->ready);
}

void wait_queue__end_retry(struct shard *shard, struct blocked_client_part *part) {
    if (!part->is_told)
        return;
    part->is_told = false;
    for (unsigned i = 0; i < part->ticket_count; i++) {
        struct wait_queue_entry *ticket = &part->tickets[i];
        if (link_is_linked(&ticket->link) && ticket->key->is_held)
            wait_queue__mark_ready(shard, ticket->key);
    }
}

void wait_queue_enqueue(struct shard *shard, struct blocked_client_part *part) {
    if (link_is_linked(&part->tickets[0].link))
        wait_queue__end_retry(shard, part);
    else
        take_places(shard, part);
}

static void note_event(struct shard *shard, struct wait_queue_key *key) {
    key->events++;
    wait_queue__mark_ready(shard, key);
}

void wait_queue_note_ready(void *ctx, int db, struct bytes name, uint64_t hash) {
    struct shard *shard = ctx;
    struct wait_queue_key *key = find_key(shard->wait_queue, db, name, hash);
    if (key)
        note_event(shard, key);
}

void wait_queue_note_returned(struct shard *shard, int db, struct bytes name, uint64_t hash) {
    struct wait_queue_key *key = find_key(shard->wait_queue, db, name, hash);
    if (key && key->is_held)
        wait_queue__mark_ready(shard, key);
}

void wait_queue_note_replaced(struct shard *shard, int db) {
    const struct wait_queue *waiters = shard->wait_queue;
    for (struct hashtable_node *n = hashtable_first(&waiters->keys); n;
         n = hashtable_next(&waiters->keys, n)) {
        struct wait_queue_key *key = CONTAINER_OF(n, struct wait_queue_key, node);
        if (key->db == db)
            note_event(shard, key);
    }
}

/* Only commands that need all their keys are served by time alone. Those over keys of several owners are their
 * coordinator's (blocking_check_retries). */
static bool is_time_due(const struct shard *shard, const struct wait_queue_key *key) {
    for (const struct link *node = key->tickets.next; node != &key->tickets; node = node->next) {
        const struct blocked_client *w = CONTAINER_OF(node, struct wait_queue_entry, link)->part->waiter;
        if (blocked_client_has_timed_retry(w, BLOCKED_CLIENT_SINGLE_SHARD) &&
            w->retry_at_ms <= shard->engine.now_ms)
            return true;
    }
    return false;
}

void wait_queue_check_retries(struct shard *shard) {
    const struct wait_queue *waiters = shard->wait_queue;
    if (waiters->looking == 0)
        return;
    for (struct hashtable_node *n = hashtable_first(&waiters->keys); n;
         n = hashtable_next(&waiters->keys, n)) {
        struct wait_queue_key *key = CONTAINER_OF(n, struct wait_queue_key, node);
        if (key->nokey_count != 0 && is_time_due(shard, key))
            note_event(shard, key);
    }
}

/* ---- beginning to wait ---- */

static int count_keys(const struct exec *x) {
    struct command_keys keys;
    command_keys_init(&keys);
    int count = command_keys_find(x->command, x->argc, x->argv, &keys) ? keys.count : 0;
    command_keys_deinit(&keys);
    return count;
}

/* The keys that are waited for were lent: numbers their owners; part->owner is for now the owner's number in the
 * set. */
static struct blocked_client *new_over_lent(const struct exec *x, const struct request *r,
                                            const struct exec_block *how, bool is_any) {
    unsigned part_count = 0;
    unsigned *key_part = mem_alloc((size_t)how->key_count * sizeof *key_part);
    unsigned *part_owner = mem_alloc((size_t)how->key_count * sizeof *part_owner);
    for (int k = 0; k < how->key_count; k++) {
        const struct lent_key *lent = lent_set_find(x->lent, x->db, x->argv[how->first_key + k]);
        must(lent != NULL);
        unsigned part = 0;
        while (part < part_count && part_owner[part] != lent->owner)
            part++;
        if (part == part_count)
            part_owner[part_count++] = lent->owner;
        key_part[k] = part;
    }
    struct blocked_client *w = blocked_client_new(
        x, r, how, is_any ? BLOCKED_CLIENT_PER_KEY : BLOCKED_CLIENT_TXN, part_count, key_part);
    for (unsigned part = 0; part < part_count; part++)
        w->parts[part].owner = part_owner[part];
    mem_free(key_part);
    mem_free(part_owner);
    return w;
}

bool wait_queue_block(void *ctx, struct exec *x, const struct exec_block *how) {
    struct shard *shard = ctx;
    const struct request *r = shard->current;
    if (!r || r->argv != x->argv || !(r->command->flags & CMD_BLOCKING))
        return false; /* run on behalf of another command, which does not wait */
    if (x->is_block_retry)
        return true;
    bool is_any = !how->needs_all_keys && how->key_count == count_keys(x);
    if (x->lent) {
        must(shard->wait_queue->fresh == NULL);
        shard->wait_queue->fresh = new_over_lent(x, r, how, is_any);
        shard->wait_queue->fresh->is_any = is_any;
        return true;
    }
    struct blocked_client *w = blocked_client_new(x, r, how, BLOCKED_CLIENT_SINGLE_SHARD, 1, NULL);
    w->is_any = is_any;
    w->parts[0].owner = shard->index;
    take_places(shard, &w->parts[0]);
    w->begun.run = blocking_on_begun;
    if (r->to.coordinator == shard->index)
        blocking_on_begun(shard, &w->begun);
    else
        shard_send(shard, r->to.coordinator, &w->begun);
    return true;
}

/* ---- looking ---- */

unsigned wait_queue_nokey_count(const struct wait_queue *waiters) {
    unsigned count = 0;
    for (struct hashtable_node *n = hashtable_first(&waiters->keys); n;
         n = hashtable_next(&waiters->keys, n)) {
        const struct wait_queue_key *key = CONTAINER_OF(n, struct wait_queue_key, node);
        count += key->nokey_count != 0;
    }
    return count;
}

void wait_queue_check(const struct wait_queue *waiters) {
    hashtable_check(&waiters->keys);
    for (struct hashtable_node *n = hashtable_first(&waiters->keys); n;
         n = hashtable_next(&waiters->keys, n)) {
        const struct wait_queue_key *key = CONTAINER_OF(n, struct wait_queue_key, node);
        unsigned count = 0;
        unsigned needy = 0;
        for (const struct link *node = key->tickets.next; node != &key->tickets; node = node->next) {
            const struct wait_queue_entry *ticket = CONTAINER_OF(node, struct wait_queue_entry, link);
            must(ticket->key == key);
            must(ticket->hash == key->node.hash);
            count++;
            needy += ticket->part->waiter->needs_all_keys;
        }
        must(count == key->count); /* I1 */
        must(needy == key->nokey_count);
        must(count != 0 || key->is_busy || link_is_linked(&key->ready));
    }
}

void wait_queue_dump(const struct wait_queue *waiters, struct buf *text) {
    for (struct hashtable_node *n = hashtable_first(&waiters->keys); n;
         n = hashtable_next(&waiters->keys, n)) {
        const struct wait_queue_key *key = CONTAINER_OF(n, struct wait_queue_key, node);
        buf_printf(text, "db %d key %.*s: %u wait%s%s\n", key->db, (int)key->name_bytes, key->name,
                   key->count, key->is_held ? ", held" : "", link_is_linked(&key->ready) ? ", ready" : "");
    }
}
