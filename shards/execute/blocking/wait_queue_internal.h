/* wait_queue_internal.h: the wait queue of one key, private to this directory. */
#pragma once

#include "core/base/link.h"
#include "core/ds/hashtable.h"
#include "shards/execute/blocking/wait_queue.h"

struct wait_queue_key {
    struct hashtable_node node;
    struct shard *owner;
    struct link in_db; /* in wait_queue.keys_by_db */
    uint64_t hash;     /* of the name */
    int db;
    unsigned count;        /* entries in the queue */
    uint64_t events;       /* how often the key has become ready */
    unsigned nokey_count;  /* entries that are also woken when the key is deleted */
    unsigned shared_count; /* entries of clients with several keys */
    unsigned move_count;   /* entries that need more keys of this shard to be served, as BLMOVE does */
    uint16_t rank;         /* orders the keys that one request has made ready, also across shards */
    bool is_pending;       /* `ready` is in wait_queue.pending */
    bool is_busy;          /* serve_key is walking the queue */
    struct link entries;   /* struct wait_queue_entry, oldest first */
    struct link ready;     /* in a list of ready or of pending keys */
    size_t name_bytes;
    char name[];
};

/* Shards whose clients are served together. */
struct wait_queue_group {
    struct link ready;                  /* the ready keys of all, in one order */
    struct engine *engines[SHARDS_MAX]; /* by shard; NULL for the others */
};

/* Frees the key if its queue is empty and it is neither ready nor being served. */
void wait_queue__drop_key(struct shard *shard, struct wait_queue_key *key);

/* Removes all the part's entries from their queues. */
void wait_queue__dequeue(struct shard *shard, struct blocked_client_part *part);

/* Adds the key to the ready list, to retry the clients that have not seen its last event. */
void wait_queue__mark_ready(struct shard *shard, struct wait_queue_key *key);
