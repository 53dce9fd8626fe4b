/* wait_queue_internal.h: what the files of waiters share: the queue of one key. */
#pragma once

#include "core/base/link.h"
#include "core/ds/hashtable.h"
#include "shards/blocking/wait_queue.h"

struct wait_queue_key {
    struct hashtable_node node;
    int db;
    unsigned count;
    uint64_t events;      /* times that it has become ready */
    unsigned nokey_count; /* tickets of waiters that also wait for the key to go away */
    bool is_held;         /* a run for it is under way elsewhere: nobody behind is served */
    bool is_busy;         /* its queue is being walked */
    struct link tickets;
    struct link ready; /* waiters.ready */
    size_t name_bytes;
    char name[];
};

/* Frees the key if nobody waits for it and nobody is about to look at it. */
void wait_queue__drop_key(struct shard *shard, struct wait_queue_key *key);

/* Gives up the places of all the part's tickets. */
void wait_queue__dequeue(struct shard *shard, struct blocked_client_part *part);

/* Those who wait for the key and have not looked at its last event will be looked at. */
void wait_queue__mark_ready(struct shard *shard, struct wait_queue_key *key);

/* The run that the part was told of is over, or will not be: who was kept waiting behind it is looked at. */
void wait_queue__end_retry(struct shard *shard, struct blocked_client_part *part);
