/* wait_queue_internal.h: the wait queue of one key, private to this directory. */
#pragma once

#include "core/base/link.h"
#include "core/ds/hashtable.h"
#include "shards/execute/blocking/wait_queue.h"

struct wait_queue_key {
    struct hashtable_node node;
    struct link in_db; /* in wait_queue.keys_by_db */
    uint64_t hash;     /* of the name */
    int db;
    unsigned count;        /* entries in the queue */
    uint64_t events;       /* how often the key has become ready */
    unsigned nokey_count;  /* entries that are also woken when the key is deleted */
    unsigned move_count;   /* entries that need more keys of this shard to be served, as BLMOVE does */
    bool is_held;          /* serving is suspended until a pending retry ends */
    bool is_reserved;      /* is_held, and not just because the key may be lent */
    bool is_busy;          /* serve_key is walking the queue */
    struct link entries;   /* struct wait_queue_entry, oldest first */
    struct link followers; /* struct wait_queue_follower; empty unless is_reserved */
    struct link ready;     /* in wait_queue.ready */
    size_t name_bytes;
    char name[];
};

/* Frees the key if its queue is empty and it is neither ready nor being served. */
void wait_queue__drop_key(struct shard *shard, struct wait_queue_key *key);

/* Sets key->is_reserved. If it is false, resumes the key's followers. */
void wait_queue__set_reserved(struct shard *shard, struct wait_queue_key *key, bool is_reserved);

/* Removes all the part's entries from their queues. */
void wait_queue__dequeue(struct shard *shard, struct blocked_client_part *part);

/* Adds the key to the ready list, to retry the clients that have not seen its last event. */
void wait_queue__mark_ready(struct shard *shard, struct wait_queue_key *key);

/* Clears the part's pending retry, finished or cancelled, and resumes the queues that it held. */
void wait_queue__end_retry(struct shard *shard, struct blocked_client_part *part);
