/* nested_memory.h: applies maxmemory to the writes inside one EXEC or script.
 *
 * Admission judges a request only before it starts. What it will add is not known then: a script can loop, and the size
 * of a copy depends on the commands before it. So each write is checked again, against the *room* of the request:
 *
 *   - the memory that one command may take (eviction_room_bytes), plus the overdraft (cmd_memory.h), plus the credit;
 *   - at least the credit, less what the request has added so far. Other clients therefore cannot take that part.
 *
 * In a database with a limit of its own, that limit takes the place of maxmemory.
 *
 * The *credit* is 256 KiB, plus about what the arguments that the client has sent take when they are stored.
 *
 * A full server runs scripts, and transactions of commands such as DEL and RENAME. Each has a credit. Once they have
 * together added too much (eviction_has_grown_while_full), no new credit is given. A script whose source names a
 * command that adds data is then refused at its first write, so that it is not applied in part. Other scripts still
 * run, because they release locks and delete data.
 *
 * A refusal does not end a transaction, and a script can ignore it. After `SUNIONSTORE all a b` has been refused,
 * `DEL a b` would lose both sets. So later writes that may depend on a refused one are refused too:
 *
 *   in EXEC       writes that name a key of a refused command, or that name no key
 *   in a script   all writes, because a script can carry a value from any key to any other
 *
 * The state lives on the stack of the thread that runs the request. The caller holds the shard's baton. */
#pragma once

#include "core/exec/exec.h"
#include "shards/runtime/request.h"

struct eviction;
struct shard;

enum { NESTED_MEMORY_KEYS_MAX = 64 }; /* if refused commands name more keys, all writes are refused */

/* What the running command of an EXEC or script may add, beyond the limit of a command that runs alone. */
struct nested_room {
    const struct eviction *limit; /* of the command's database; under any other, it has no extra room */
    uint64_t overdraft_bytes;     /* is treated as if it were part of maxmemory */
    uint64_t bytes_min;           /* is allowed whatever other clients add */
    uint64_t unseen_bytes; /* what the request has added to a limited database, beyond what the total shows */
};

struct nested_memory {
    struct bytes
        unchecked_source; /* of the running script; empty once it is known to name no command that adds */
    uint64_t credit_bytes;
    struct nested_room room; /* zero between two commands */
    struct nested_growth {
        bool is_measured;
        int64_t start_bytes, last_bytes, largest_step_bytes;
    } growth; /* the memory usage of the request's shards since its first write */
    /* What the request may still add to each limited database that it has written to. Growth in lent keys, and on
     * stopped shards, reaches the total of a database only when the request ends. */
    struct DYNARRAY(struct nested_db_room {
        int db;
        int64_t left_bytes;
    }) dbs;
    int last_db;      /* of the last measured write */
    bool has_written; /* a write has run */
    bool lacks_room;  /* see keys_lack_room */
    bool refuses_all;
    unsigned key_count;
    uint64_t *key_hashes; /* the keys of the refused commands */
};

/* Call around the commands of an EXEC or script, whose handler has `x`. Sets run.nested_memory. A script inside EXEC
 * shares the state of the transaction, and leaves `memory` unused. `source` is that of the script or of the
 * function's library, and is empty for EXEC. */
void nested_memory_begin(struct nested_memory *memory, const struct exec *x, struct bytes source);
void nested_memory_end(struct nested_memory *memory, const struct exec *x);

/* Call after a wait, in which other commands have changed the shard's memory usage by `bytes`. */
void nested_memory_exclude(struct shard *shard, int64_t bytes);

/* True if the functions below must be called for this nested command. */
bool nested_memory_applies(const struct exec *outer, const struct command *command);

enum nested_memory_verdict {
    NESTED_MEMORY_RUN,
    NESTED_MEMORY_FULL,    /* the command does not fit */
    NESTED_MEMORY_DEPENDS, /* the command may depend on one that was refused */
};

/* Decides whether a write may run. It may free deleted values to make room. */
enum nested_memory_verdict nested_memory_admit(const struct exec *outer, const struct request *r);

/* Returns the room in `db` of the command that nested_memory_admit has let run, and zeros for any other command. */
struct nested_room nested_memory_room(const struct shard *shard, int db);

/* Call after nested_memory_admit, once the write has run or has been refused, by the verdict or by its handler. */
void nested_memory_record(const struct exec *outer, const struct request *r, bool is_refused);
