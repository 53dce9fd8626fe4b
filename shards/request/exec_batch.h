/* exec_batch.h: the commands that MULTI has queued, on their way to be run by EXEC.
 *
 * The coordinator fills it while the client queues; from EXEC on it is constant, travels as the only argument of the
 * EXEC request (its address), and is freed by whoever has run it. So a queue of any length costs a hop no more than a
 * GET.
 *
 * `keys` are those of all commands and of WATCH, in the databases that the commands will see: SELECT inside the queue
 * counts. */
#pragma once

#include "shards/request/key_list.h"

struct conn;
struct exec;
struct shard;

struct exec_batch_item {
    const struct command *command;
    int argc;
    struct bytes *argv; /* one block with the bytes behind it */
};

struct exec_batch {
    struct exec_batch_item *items;
    unsigned count;
    unsigned cap;
    size_t bytes;   /* memory of the arguments */
    uint32_t flags; /* enum command_flag of all commands together */

    /* from EXEC on */
    int db; /* selected when it begins */
    struct key_list keys;
    const struct conn *watcher; /* whose marks must be clean; NULL: nothing was watched */
    struct key_list watched;    /* names belong to the bundle */
    bool has_changed;           /* a watched key has; known before it runs where keys are lent */
};

struct exec_batch *exec_batch_new(void);
void exec_batch_free(struct exec_batch *bundle);

/* Copies the arguments. */
void exec_batch_add(struct exec_batch *bundle, const struct command *command, int argc,
                    const struct bytes *argv);

/* The bundle of an EXEC request. */
struct exec_batch *exec_batch_of(int argc, const struct bytes *argv);

/* The hashes of its keys, as request_key_hashes. */
unsigned exec_batch_key_hashes(const struct exec_batch *bundle, uint64_t seed, uint64_t *hashes,
                               unsigned max);
