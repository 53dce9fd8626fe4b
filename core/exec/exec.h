/* exec.h: the execution context of a command handler, and the per-shard engine behind it.
 *
 * A command can come from a client, a script, the AOF or a primary. Its keys can be in this shard, or lent by other
 * shards (lent.h). A handler should not have to know which, so it sees only a struct exec:
 *
 *     x->argv --> void cmd_xyz(struct exec *x) --> x->out     the reply, in RESP2 or RESP3
 *                     |                 |
 *                     v                 v
 *                key_view.h         effect_put --> AOF and replicas
 *                     |
 *                     v
 *         the engine's keyspace, or lent keys
 *
 * For `SET k v EX 60`, the handler opens `k`, stores the value, propagates the *effect* `SET k v PXAT <time>`,
 * publishes the keyspace events "set" and "expire", and replies +OK. An effect is a command that repeats the change
 * exactly, whenever and wherever it is replayed.
 *
 *   I1  A handler writes exactly one reply. If x->is_deferred or x->needs_retry is set when it returns, it writes none.
 *   I2  A handler propagates every change as an effect. The AOF and the replicas learn of changes in no other way.
 *   I3  A handler takes the time from exec_now_ms only if its command's row says that it uses the clock, so that all
 *       shards of a transaction can be given the same time.
 *
 * struct engine holds one shard's keyspaces, clock, configuration and statistics. It is not thread-safe: only the
 * thread currently running the shard may use it.
 *
 * Arity, authentication, maxmemory and MISCONF checks happen before the handler is called. */
#pragma once

#include "core/base/budget.h"
#include "core/base/buf.h"
#include "core/base/dynarray.h"
#include "core/base/placement.h"
#include "core/base/rng.h"
#include "core/base/shard_set.h"
#include "core/command/command_names.h"
#include "core/config/config.h"
#include "core/exec/counters.h"
#include "core/keyspace/evict.h"
#include "core/resp/reply_err.h"
#include "core/resp/resp_write.h"
#include "core/value/hash_names.h"
#include "core/value/lazyfree.h"

struct cold_compressor;
struct cold_tier;
struct conn;
struct databases;
struct engine;
struct engine_snapshot;
struct exec;
struct lent_set;
struct exec_query_ops;
struct function_store;
struct undo;

typedef void exec_handler(struct exec *x);

/* Sequence numbers of an engine. Unlike its counters (counters.h), CONFIG RESETSTAT does not reset them. */
struct engine_stats {
    uint64_t commands; /* commands run */
    uint64_t dirty;    /* changes to the data */
};

/* A live key with a TTL. Keys are numbered (`nth`) in the order they are opened or, for KEYS, listed. */
struct exec_expiring_key {
    int64_t expire_ms;
    int64_t nth;
};

/* What one shard records about its part of a multi-shard command, so that one time applies to all (part_clock.h). */
struct exec_part {
    /* Returns the `now_ms` of the first part that calls it. NULL once this part has called it. */
    int64_t (*agree)(void *ctx, int64_t now_ms);
    void *ctx;
    int64_t now_ms; /* the earliest time at which the part's result is right; 0: any */
    int64_t seen;   /* keys opened or listed so far */
    struct DYNARRAY(struct exec_expiring_key) expiring;
};

/* The remaining work of a long command, such as KEYS on a large database. A task runs in steps, with other commands in
 * between. It owns copies of the arguments it needs.
 *
 * With `keeps_key`, the command's only key, argv[1], stays locked until the task ends, so the command is still atomic.
 * The value is not changed by other commands, nor expired, evicted or moved, and the task may point into it. A write
 * command must make its visible change and emit its effect before it starts the task. The task may then only rearrange
 * the value, without changing its size, and with the usual calls of core/ds/cow.h.
 *
 * A read command that also has `resume`, and TRAIT_WAITS_UNORDERED in its row, lets other commands use its key between
 * steps. Its task is freed without a reply if the client leaves, or if `resume` fails. In the second case the command
 * starts again. */
struct exec_task {
    /* Advances until the budget ends. Returns true when done, with the reply written to `out`. */
    bool (*step)(struct engine *engine, struct exec_task *task, struct resp_out *out, struct budget *budget);
    void (*free)(struct exec_task *task);
    /* Optional. Called before the task continues after other commands have used its key. `e` is what the key now holds,
     * or NULL. Returns false if that is no longer the value that the task has been reading. */
    bool (*resume)(struct exec_task *task, const struct entry *e);
    struct exec_part part; /* for a multi-shard command; taken by the code that sends the reply */
    bool keeps_key;
};

/* A write on all shards that has TRAIT_WRITES_IN_STEPS may take several *write steps*, with other commands in
 * between. Each write step calls the handler on every shard, as a write of its own. The handler does one slice of the
 * work and calls exec_reply_write_step, or it ends the command with an ordinary reply. It must make the same choice on
 * all shards. */
struct exec_write_step {
    uint64_t subject; /* what the handler has passed to exec_reply_write_step; 0 in the first write step */
    bool is_last; /* all shards were ready in the previous write step, so the handler must end the command */
};

/* Parameters of exec_block(). */
struct exec_block {
    int first_key; /* the command blocks on argv[first_key .. first_key + key_count - 1] */
    int key_count;
    int64_t timeout_ms;          /* 0: no timeout */
    int64_t retry_at_ms;         /* Unix time at which to retry even if no key changes; 0: never */
    bool is_null_array;          /* the timeout reply is a null array instead of a null */
    bool is_null_if_nonblocking; /* reply a plain null where blocking is not allowed (BLMOVE) */
    /* Retry also when a key is deleted or changes type, and always with access to all keys (XREADGROUP). */
    bool needs_all_keys;
    /* Arguments for the retry, e.g. XREAD with "$" resolved; NULL: the original ones. Borrowed for the call. */
    const struct bytes *argv;
};

/* A command to propagate to replicas. Everything is borrowed. */
struct effect {
    int db;
    int argc;
    const struct bytes *argv;  /* a RESTORE may lack its payload; the receiver then serializes `entry` */
    struct bytes key;          /* the key that the command changed; empty if there is none */
    const struct entry *entry; /* the new value; valid only if the command leaves the key in existence */
    bool is_incidental;        /* no client has asked for a change: a message, an expiry or an eviction */
};

/* A keyspace notification. Everything is borrowed. */
struct key_event {
    int db;
    unsigned event_class; /* enum event_class */
    const char *name;     /* a static string */
    struct bytes key;
    struct bytes fields; /* "<length>:<name>" for each hash field, joined by commas; usually empty */
};

/* Whether the running command can open a key that its arguments do not name, such as a linked key (key_links.h). */
enum exec_reach {
    EXEC_REACH_HERE,  /* the command may open the key now */
    EXEC_REACH_RETRY, /* the command must be run again, with access to the key */
    /* The keys were linked after the command was routed, or the key may be on another node. */
    EXEC_REACH_NEVER,
};

/* Callbacks from the engine to the shard that hosts it. */
struct engine_ops {
    void *ctx;
    /* Takes `task` and replies when it completes. If NULL, handlers run to completion. */
    void (*defer)(void *ctx, struct exec *x, struct exec_task *task);
    /* Blocks the client; see exec_block. A false result or a NULL callback means blocking is not allowed. */
    bool (*block)(void *ctx, struct exec *x, const struct exec_block *how);
    /* A key may now be able to serve blocked clients; see exec_ready. May be NULL. */
    void (*on_ready)(void *ctx, int db, struct bytes key, uint64_t hash);
    /* Publishes a keyspace notification. May be NULL. */
    void (*on_event)(void *ctx, const struct key_event *event);
    /* A key of this shard was created, modified or deleted (for WATCH and client tracking). Called at least once per
     * mutation, when its effect is emitted; for a lent key, when it is returned to its owner. `is_implicit` is set
     * for an expiry, an eviction or a script's write, which the client has only triggered. May be NULL. */
    void (*on_changed)(void *ctx, int db, struct bytes key, uint64_t hash, bool is_implicit);
    /* A database was flushed or swapped. May be NULL. */
    void (*on_db_replaced)(void *ctx, int db);
    /* For a command with x->undo: empties a database and keeps its keys for a rollback, or, if `other_db` differs,
     * records that the two are swapped. */
    void (*save_db)(struct exec *x, int db, int other_db);
    /* FLUSHALL has emptied this shard. The callback may take over the reply by setting x->is_deferred. May be NULL. */
    void (*on_flushed)(void *ctx, struct exec *x);
    /* True if the running SCAN or flush covers this shard only, and not the whole server. May be NULL. */
    bool (*is_shard_only)(void *ctx);
    /* Asked only if is_shard_only is true. True if the running flush is meant for another shard, and runs here only to
     * drop the search indexes. */
    bool (*is_other_shard)(void *ctx);
    /* RESTORE received a payload with a valid checksum but malformed contents. May be NULL. */
    void (*on_corrupt_payload)(void *ctx, const char *what);
    /* Borrows the blob whose data is this argument of the running command, or returns NULL. May be NULL. */
    struct blob *(*find_arg_blob)(void *ctx, struct bytes arg);
    /* True if replaying the command might find other values in its keys than the command did, so that its result must
     * be propagated instead (effect_try_put_command). May be NULL. */
    bool (*may_replay_differ)(void *ctx, const struct exec *x);
    /* Returns how many bytes one command may add to `db`, counting what eviction could free. The result includes
     * `allocated_bytes`, which the command has taken already. If the callback is NULL, there is no limit. */
    uint64_t (*room_bytes)(void *ctx, int db, uint64_t allocated_bytes);
    /* True if the command may add `bytes`, for which it has allocated `allocated_bytes` so far. Commands on other
     * shards then cannot take the same memory. For 0 bytes: true up to the overrun. NULL: there is no limit. */
    bool (*claim_bytes)(void *ctx, int db, uint64_t bytes, uint64_t allocated_bytes);
    /* Called from time to time during a long command (exec_check_in). Returns false if the command has been killed. If
     * the callback is NULL, commands are never killed. */
    bool (*on_check_in)(void *ctx, struct exec *x, bool may_stop);
    /* Called when a command that has called on_check_in ends, unless it is part of EXEC or a script. Set both callbacks
     * or neither. */
    void (*on_check_out)(void *ctx);
    /* Receives the effects of the commands that this engine runs, in order, whichever shard owns the keys. NULL
     * without a replication backlog. */
    void (*on_effect)(void *ctx, const struct effect *effect);
    /* See exec_reach. If NULL, every key can be reached. */
    enum exec_reach (*reach_keys)(void *ctx, struct exec *x, const struct bytes *keys, size_t count,
                                  bool is_write);
    /* True if the client of the running command has the permission for this other call. If NULL, it has. */
    bool (*may_call)(void *ctx, int db, int argc, const struct bytes *argv);
    /* Learns of linked keys; see struct keyspace_link_observer. Each keyspace copies this pointer when it is created,
     * so set it before the first key is stored. */
    void (*on_link)(void *ctx, struct bytes key, struct bytes other);
    /* See exec_query_run. If NULL, the query runs in one piece on this engine. */
    void (*run_query)(struct exec *x, const struct exec_query_ops *ops);
    /* What search indexes need from the shard (core/search/catalog). May be NULL. */
    const struct search_catalog_ops *search;
    /* A search index from a file or the primary could not be created, because of the error `why`. May be NULL. */
    void (*on_index_skipped)(void *ctx, struct bytes name, struct bytes why);
    /* See exec_note_ambiguous. May be NULL. */
    void (*on_ambiguous_write)(void *ctx, struct bytes key, const char *why);
};

/* What the layers below core/search know of the search indexes. All zero until the first is defined. */
struct engine_indexes {
    struct search_catalog *catalog;
    const struct engine_index_ops *ops;
    size_t bytes; /* memory of all indexes, including dropped ones that are not yet freed */
    unsigned count;
    unsigned scanning_count; /* indexes that are still scanning the existing keys */
    unsigned skipping_count; /* indexes with SKIPINITIALSCAN, including dropped ones that are not yet freed */
    bool has_garbage;        /* dropped indexes, or documents of evicted keys, await lazy free */
};

/* Calls from the engine up into core/search. */
struct engine_index_ops {
    void (*on_db_replaced)(struct search_catalog *catalog); /* after a flush or before a swap of db 0 */
    /* A key of database 0 has been evicted. Its documents are freed now, or become garbage. */
    void (*on_evicted)(struct search_catalog *catalog, struct bytes key, uint64_t hash);
    /* True if an entry of database 0 is a document with the prefix of some index. Its value leaves RAM last. */
    bool (*may_index)(struct search_catalog *catalog, const struct entry *e);
    /* See engine_skip_mark. */
    uint32_t (*find_skip_mark)(struct search_catalog *catalog, const struct entry *e, bool is_for_snapshot);
    /* Pins the indexes that the marks of a snapshot refer to, at its point in time, or releases them at its end. */
    void (*pin_skipping)(struct search_catalog *catalog, bool is_pinned);
    /* Gives a key its skip mark, if it exists. The effect is PEXPIREAT key mark GT, which other servers ignore. */
    void (*put_skip_mark)(struct exec *x, struct bytes key, uint32_t mark);
    /* Before a flush: drops all indexes, with effects. If other primaries still need them, fills the empty buffer
     * `kept`, for redefine after the flush. Every shard must call both. */
    void (*drop_all)(struct exec *x, struct buf *kept);
    void (*redefine)(struct exec *x, struct bytes kept);
    void (*free_step)(struct search_catalog *catalog, struct budget *budget);
    /* Continues a defragmentation pass over all indexes, and returns true at its end. */
    bool (*defrag_step)(struct search_catalog *catalog, struct mem_defrag *defrag);
    void (*free)(struct search_catalog *catalog);
};

/* Accounts for the work of the running command; see exec_spend. */
struct engine_work {
    struct budget budget;            /* private; see exec_budget */
    struct exec *x;                  /* private: the command that has last asked for the budget */
    const struct reply_err *failure; /* private; see exec_fail */
    int64_t query_ns;                /* time of the search queries since the running EXEC or script began */
    bool may_stop_later;             /* the running EXEC has a later command that a kill could stop */
};

struct engine {
    struct keyspace **dbs; /* db_count pointers; each NULL until its first key */
    int db_count;
    int db_end;                              /* dbs[db_end..] are all NULL */
    struct expire_schedule *expire_schedule; /* tells which of `dbs` have keys to expire */
    struct databases *databases;             /* the limits, counters and totals of `dbs` (databases.h) */
    struct engine_entered {                  /* the database of the key that was opened last */
        int db;
        const struct evict_rules *rules;
    } entered;
    struct DYNARRAY(struct keyspace *) dropped; /* flushed keyspaces awaiting lazy free */
    size_t dropped_bytes;                       /* the memory that `dropped` still holds */
    struct heap *heap;                          /* the shard's heap, borrowed; may be NULL */
    struct lazyfree lazyfree;                   /* large values awaiting lazy free */
    struct engine_snapshot *snapshot;           /* the snapshot in progress, or NULL */
    struct hash_names_store *hash_names;        /* the field names that small hashes share */
    struct hidden_slots *hidden_slots;          /* hidden_slots.h; usually NULL */
    struct cold_tier *tier;                     /* the flash tier (cold.h), borrowed; NULL: none */
    struct cold_compressor *compressor;         /* cold.h; borrowed; NULL: none, as in unit tests */
    bool may_have_stubs;                        /* there is a tier, or compression has been used */
    uint64_t hash_seed;                         /* equal in all shards of a server */
    const struct config *config;                /* borrowed, read-only; see engine_set_config */
    int64_t now_ms;                             /* Unix time, constant during a command or transaction */
    int64_t now_us;                             /* now_ms in microseconds, for TIME */
    struct rng rng;
    struct engine_stats stats;
    uint64_t counters[COUNTERS_MAX];
    struct engine_ops ops;
    struct buf effects;        /* RESP commands for the AOF, from this event loop iteration */
    int effects_db;            /* database last SELECTed in `effects`; -1: none */
    bool effects_on;           /* false without an AOF */
    bool is_replaying;         /* loading data: keys do not expire and no effects are written */
    bool is_replica;           /* expired keys are only hidden, until the primary deletes them */
    bool is_active_expiry_off; /* DEBUG SET-ACTIVE-EXPIRE 0 */
    bool is_script_denial_off; /* DEBUG SET-DISABLE-DENY-SCRIPTS 1 */
    size_t list_element_max;   /* DEBUG QUICKLIST-PACKED-THRESHOLD; 0: none */
    /* DEBUG SET-SKIP-CHECKSUM-VALIDATION 1: RESTORE accepts payloads with a bad checksum. */
    bool is_checksum_skipped;
    struct evict_rules evict; /* maxmemory-policy and its clock; for a key, see databases_rules */
    unsigned shard_index;
    unsigned shard_count;
    struct placement placement;        /* engine_placement, unless recovery has replaced it */
    exec_handler *const *handlers;     /* indexed by command ID */
    const struct command_names *names; /* rename-command mapping; NULL if nothing is renamed */
    /* The server-wide function libraries, for the FUNCTION handlers. Borrowed. */
    struct function_store *functions;
    /* The unit of work for a task's steps, normally BUDGET_ALLOWANCE. The simulator lowers it, so that small commands
     * take many steps. */
    int64_t allowance;
    /* Version numbers given to values (vector sets) so far; a rollback does not lower it. */
    uint64_t version_count;
    struct engine_indexes indexes;
    /* The skip marks of loaded keys, until their indexes are defined: a packed text and a u32 for each. */
    struct buf skip_marks;
    struct engine_work work;
    struct engine_fieldsets {
        struct fieldset *list;
        size_t bytes, bytes_max;
    } script_fieldsets; /* of the running script (net/fieldsets.h) */
    /* While this engine runs a global transaction: opening a key adds its owner
     * (shards/storage/memory/held_usage.h). */
    struct shard_set used_shards;
    struct seen_expiries *seen_expiries; /* part_clock.h */
};

/* Returns the rule that assigns keys to shards in a server with this configuration. */
struct placement engine_placement(const struct config *config, unsigned shard_count);

/* Initializes an empty engine. Borrows `config` and `handlers` (command_id_end entries). */
void engine_init(struct engine *e, const struct config *config, uint64_t hash_seed, unsigned shard_index,
                 unsigned shard_count, exec_handler *const *handlers);
/* Like engine_init, for an engine that the thread of `own` loads beside that one. It hashes keys, runs commands and
 * stores values as `own` does, so that entries can move between them. */
void engine_init_beside(struct engine *e, const struct engine *own, const struct config *config,
                        unsigned shard_index, unsigned shard_count);
void engine_deinit(struct engine *e);

/* What the engines of a server can hold in addition to maxmemory. All zero if values stay in RAM. */
struct engine_overflow {
    uint64_t bytes;
    size_t entry_bytes_max; /* a larger entry stays in RAM */
};

/* The result is constant, and the same for all shards. Any thread. */
struct engine_overflow engine_overflow(const struct engine *e);

/* Replaces the configuration, which the engine borrows. */
void engine_set_config(struct engine *e, const struct config *config);

/* Sets the time seen by subsequent commands (Unix time in microseconds). Called once per event loop iteration. */
void engine_set_clock(struct engine *e, int64_t wall_us);

/* The numbers that replayed commands must leave unchanged. Save them before a replay, and restore them after it. */
struct engine_saved_stats {
    struct engine_stats stats;
    uint64_t counters[COUNTERS_NOT_REPLAYED];
};

void engine_save_stats(const struct engine *e, struct engine_saved_stats *saved_out);
void engine_restore_stats(struct engine *e, const struct engine_saved_stats *saved);

/* Return the keyspace of database `db`. If it has none yet, get creates one and find returns NULL. */
struct keyspace *engine_get_db(struct engine *e, int db);
static inline struct keyspace *engine_find_db(const struct engine *e, int db) {
    return e->dbs[db];
}

/* Empties a database in O(1); engine_free_step frees the entries later. Calls on_db_replaced. */
void engine_drop_db(struct engine *e, int db);

/* True if even a GET may have to expand a large value. */
bool engine__reads_may_be_slow(const struct engine *e);
static inline bool engine_reads_may_be_slow(const struct engine *e) {
    return UNLIKELY(e->may_have_stubs) && engine__reads_may_be_slow(e);
}

/* True if TRAIT_CONSTANT_COST must be ignored for this call, because reads may be slow and it uses a value. */
bool engine_call_may_be_slow(const struct engine *e, const struct command *command, int argc,
                             const struct bytes *argv);

/* Drops the databases first..last, and also what compression has learned from their values. */
void engine_flush_dbs(struct engine *e, int first, int last);

/* Frees the keyspaces that have lost their last key. No command or loader may hold a pointer to one. Database 0 keeps
 * its keyspace, which a slot import may have sized in advance. */
void engine_free_empty_dbs(struct engine *e);

/* Replaces a database's keyspace by a detached one, and gives the old one. Either may be NULL. Only for an engine
 * without stubs, indexes and a snapshot. Calls on_db_replaced. */
struct keyspace *engine_exchange_db(struct engine *e, int db, struct keyspace *ks) ATTR_MUST_USE;

/* Takes a detached keyspace and queues it for lazy free. */
void engine_discard(struct engine *e, struct keyspace *ks);

/* Drops all databases and takes those of `from`, which has the same seed and db_count. Calls on_db_replaced. */
void engine_replace_dbs(struct engine *e, struct engine *from);

/* Returns the *skip mark* that a key takes into a file or to another node, from 1 to INT32_MAX. It names the indexes
 * that leave the key out because of SKIPINITIALSCAN. Returns 0 if there are none. For the
 * running snapshot, the pinned indexes count instead of the current ones. */
static inline uint32_t engine_skip_mark(const struct engine *engine, const struct entry *e,
                                        bool is_for_snapshot) {
    const struct engine_indexes *indexes = &engine->indexes;
    return LIKELY(indexes->skipping_count == 0)
               ? 0
               : indexes->ops->find_skip_mark(indexes->catalog, e, is_for_snapshot);
}

/* Exchanges two databases. Calls on_db_replaced for both. */
void engine_swap_dbs(struct engine *e, int a, int b);

/* True if deleted values or indexes, or the field names of a flushed database, have yet to be freed. */
static inline bool engine_has_deleted_data(const struct engine *e) {
    return e->dropped.count != 0 || e->lazyfree.queued.count != 0 || e->indexes.has_garbage ||
           hash_names_store_has_dropped_garbage(e->hash_names);
}

/* True if lazy free work is pending. */
static inline bool engine_has_garbage(const struct engine *e) {
    return engine_has_deleted_data(e) || hash_names_store_has_garbage(e->hash_names);
}

/* Does lazy free work until the budget ends. Returns true when none is left. */
bool engine_free_step(struct engine *e, struct budget *budget);

/* How many bytes one command may allocate; see engine_ops.room_bytes. UINT64_MAX if there is no limit. */
static inline uint64_t engine_room_bytes(const struct engine *e, int db) {
    return e->ops.room_bytes != NULL ? e->ops.room_bytes(e->ops.ctx, db, 0) : UINT64_MAX;
}

/* Estimates what evicting every key would free. It loops over all databases, so do not call it per command. used_memory
 * does not come from this function, but from the allocator. */
size_t engine_dataset_bytes(const struct engine *e);

/* One call of a handler. The caller zeroes the struct and fills in the command and the inputs. */
struct exec {
    struct engine *engine;
    const struct command *command;
    const struct bytes *argv; /* borrowed; argv[0] is the command name as the client sent it */
    int argc;
    int db;
    struct resp_out *out;
    struct conn *conn; /* the client connection for SCOPE_CONN handlers, otherwise NULL */
    void *host;        /* the shard for handlers in net/ and shards/, otherwise NULL */

    /* Inputs, set by the caller. */
    struct exec_part *part; /* non-NULL for one shard's part of a SCOPE_SPLIT or SCOPE_ALL command */
    struct lent_set *lent;  /* if non-NULL, keys are looked up here instead of in `engine` */
    /* In a global transaction, which stops other shards to use their data (shards/execute/txn/txn_global.h): the
     * engines by shard index. NULL outside a global transaction. */
    struct engine *const *engines;
    /* Undo log of a script or EXEC that may have to be rolled back and restarted; otherwise NULL. */
    struct undo *undo;
    uint64_t first_key_hash; /* precomputed hash of argv[1], or 0 */
    /* When the command began, in the caller's unit of time. A handler lowers it to include work that was done before
     * the call, as MIGRATE does for its transfer. */
    uint64_t begun_ticks;
    bool is_block_retry;  /* a blocked command is being retried */
    bool is_from_primary; /* the command comes from the replication stream */
    bool is_no_touch;     /* CLIENT NO-TOUCH: accesses do not update LRU/LFU data */
    /* Reads hide expired keys instead of deleting them, because requests are queued on key locks or writes are
     * paused. */
    bool is_lazy_expiry_paused;
    bool is_nested;        /* inside EXEC or a script: the command can neither block nor be deferred */
    bool is_in_exec : 1;   /* called directly by EXEC */
    bool is_in_script : 1; /* called by a script */
    bool is_implicit : 1;  /* inside effect_put_implicit */
    bool may_retry;        /* the command may be run again with more keys; see exec_reach */
    /* The command came on a per-shard replication stream, which only a Basalt primary sends. */
    bool is_streamed;
    uint8_t omitted_sinks; /* mask of enum effect_sink that redis.set_repl has turned off */

    /* Outputs, set by the handler. */
    bool is_deferred; /* no reply yet: the client is blocked, or an upper layer replies later */
    /* The handler changed nothing and must be restarted with access to more keys. */
    bool needs_retry;
    bool is_own_effect;        /* replayed from Basalt's AOF, not from one written by Redis */
    bool has_hidden_key;       /* a read treated an expired key or field as missing without deleting it */
    bool has_remote_source;    /* a SORT pattern has named a key on another shard than the destination */
    bool is_replicated;        /* replicas got the command itself; its further effects are for the AOF only */
    bool is_waiting;           /* exec_block has blocked the client */
    int64_t block_retry_at_ms; /* with is_waiting, a copy of exec_block.retry_at_ms */
};

static_assert(sizeof(struct exec) <= 136, "each command clears it, and GCC clears a larger one more slowly");

/* The Unix time in milliseconds, for a handler whose reply or effect depends on it. */
static inline int64_t exec_now_ms(const struct exec *x) {
    dcheck(command_uses_clock(x->command, x->argc)); /* I3 */
    return x->engine->now_ms;
}

/* True if the engine has each key of the server, with its value, at any time. Otherwise requests may wait for keys, or
 * be retried with more of them. Turning compression on makes it false for good, because large values wait for
 * memory. */
static inline bool engine_has_all_keys(const struct engine *engine) {
    return engine->shard_count == 1 && !engine->may_have_stubs;
}

/* The Unix time in milliseconds, for uses where the shards of a transaction need not agree on it: timeouts, idle times,
 * and testing whether a stored key or field has expired. */
static inline int64_t exec_local_ms(const struct engine *engine) {
    return engine->now_ms;
}

/* True if the command repeats an effect from the AOF or the primary. Such a command treats no key as expired, because
 * each expiry arrives as a deletion of its own. */
static inline bool exec_is_replay(const struct exec *x) {
    return x->engine->is_replaying || x->is_from_primary;
}

/* True if the replayed effect is known to come from Basalt. Such an effect states the exact result, and each key that
 * the original command changed has an effect of its own. Redis may instead propagate the command that its client
 * sent. */
static inline bool exec_is_basalt_effect(const struct exec *x) {
    return x->is_own_effect || x->is_streamed;
}

/* True if the command is replayed, and Redis may have propagated it. */
static inline bool exec_may_replay_redis(const struct exec *x) {
    return exec_is_replay(x) && !exec_is_basalt_effect(x);
}

/* Reports a replayed write to `key` that Redis 8.12 may have applied differently, in a way that its stream does not
 * show. Failing instead would stop the replicas of all servers that agree with Basalt. `why` is for the log. */
static inline void exec_note_ambiguous(const struct exec *x, struct bytes key, const char *why) {
    if (x->engine->ops.on_ambiguous_write != NULL)
        x->engine->ops.on_ambiguous_write(x->engine->ops.ctx, key, why);
}

/* The size to which the command may grow a string: proto-max-bulk-len. A replayed command may reach at least
 * UINT32_MAX, because it has already passed the limit that was in force where it first ran. */
uint64_t exec_string_bytes_max(const struct exec *x);

/* True if the running SCAN or flush covers only this shard; see engine_ops.is_shard_only. */
static inline bool exec_is_shard_only(const struct exec *x) {
    return x->engine->ops.is_shard_only != NULL && x->engine->ops.is_shard_only(x->engine->ops.ctx);
}

/* True if the command can open any key at once, so that exec_reach has nothing to do. */
static inline bool exec_has_all_keys(const struct exec *x) {
    return x->engines != NULL ? x->engine->tier == NULL : engine_has_all_keys(x->engine);
}

/* Asks whether the command may open these keys, which its arguments do not name. Other commands may run on this engine
 * before the call returns, but none that uses a key of this command. Sets x->needs_retry if the result is
 * EXEC_REACH_RETRY. */
enum exec_reach exec_reach(struct exec *x, const struct bytes *keys, size_t count, bool is_write);

/* Calls the command's handler and updates the command and error counters. Debug builds check that it wrote exactly
 * one reply. If a value that the command needs cannot be read from flash, it replies with an error instead. */
void exec_run(struct exec *x);

/* Like exec_run, for a caller that knows that the values of the declared keys are in RAM. */
void exec_run_in_ram(struct exec *x);

/* Sets the number of failures charged to this command. For handlers whose reply may nest errors that were already
 * counted individually. */
void exec_set_failures(struct exec *x, uint64_t failures);

/* ---- long commands ----
 *
 * A handler whose loop can run for long, and cannot continue as a task, reports its work as it goes:
 *
 *     for (each member) {
 *         if (!exec_spend(x, MEMBER_WORK))
 *             break;
 *         ...
 *     }
 *
 * The shard then gets the chance to answer other clients with BUSY, once the command has run for busy-reply-threshold.
 * The keys and values that the handler has opened stay as they are.
 *
 * A false result tells the handler to stop: the command has been killed, or its reply has been dropped. The handler
 * must then free what it has built and return without changing anything. It need not complete its reply, which
 * exec_run replaces. So a write may call exec_spend only before its first change, and exec_spend_unstoppable after it.
 * A write inside EXEC or a script is never told to stop, and neither is a replayed command. */

/* The running command's budget, for lower layers. Valid until the handler returns. */
static inline struct budget *exec_budget(struct exec *x) {
    x->engine->work.x = x;
    return &x->engine->work.budget;
}

/* Records `work`, in estimated nanoseconds. Once false, the result stays false for this command. */
static inline bool exec_spend(struct exec *x, int64_t work) {
    return budget_spend(exec_budget(x), work);
}

/* Records work of the running command at a place where it cannot check in. Its next exec_spend sees that work. */
static inline void exec_charge(struct engine *engine, int64_t work) {
    budget_charge(&engine->work.budget, work);
}

void exec__renew_unstoppable(struct exec *x);

/* Records `work` of a write that must run to its end. Other clients get BUSY as with exec_spend, but killing the
 * command has no effect on it. */
static inline void exec_spend_unstoppable(struct exec *x, int64_t work) {
    budget_charge(&x->engine->work.budget, work);
    if (UNLIKELY(budget_allowance(&x->engine->work.budget) <= 0))
        exec__renew_unstoppable(x);
}

/* Stops the command as a kill does, and makes `error` its reply. */
void exec_fail(struct exec *x, const struct reply_err *error);

/* True if exec_spend has returned false. */
static inline bool exec_is_stopped(const struct exec *x) {
    return UNLIKELY(budget_has_ended(&x->engine->work.budget));
}

/* Tells the shard that the command is still running, so that it can answer other clients with BUSY. exec_spend calls
 * this from time to time. EXEC calls it directly, and goes on whatever the result is. `may_stop` says whether a kill
 * would save the caller any work. Returns false if the command has been killed. */
bool exec_check_in(struct exec *x, bool may_stop);

/* The most work, in estimated nanoseconds, that a short command may cause by repetition, such as a merge of the same
 * source many times. The directive command-work-limit sets it. A handler may add what the size of its input justifies,
 * and refuses the command beyond that. A replayed command gets EXEC_WORK_UNLIMITED. */
#define EXEC_WORK_UNLIMITED (INT64_MAX / 4)
int64_t exec_work_max(const struct exec *x);

/* Like exec_work_max, for a client's work outside a handler. */
int64_t exec_engine_work_max(const struct engine *e);

/* Gives `work` a fresh budget. engine_init calls it. */
void exec_init_work(struct engine_work *work);

/* ---- blocking ----
 *
 * A blocking handler (BLPOP, XREAD BLOCK) first tries the non-blocking operation. If there is nothing to serve, it
 * changes nothing and calls exec_block, which blocks the client or, where that is not allowed, writes the timeout
 * reply.
 *
 * When one of the keys becomes ready, the handler is called again with x->is_block_retry set. If it calls exec_block
 * again, the client keeps its deadline, keys and arguments, and goes to the end of the queues of its other keys.
 *
 * A command may be retried on the owner of the ready key only; its other keys then appear to be missing. With
 * needs_all_keys, it must then fail or block again. One that blocks on a subset of its keys (BLMOVE) sees them all.
 *
 * Any mutation that can unblock a client must call exec_ready, e.g. appending to a stream or destroying a consumer
 * group. key_put and key_take call it when a collection is created or deleted. */
void exec_block(struct exec *x, const struct exec_block *how);

/* True if the running command may hand its remaining work to engine_ops.defer. */
static inline bool exec_can_defer(const struct exec *x) {
    return x->engine->ops.defer != NULL && !x->is_nested;
}

/* Takes the task and runs it. If the command can be deferred, only `first_steps` times engine.allowance of the work is
 * done now, and engine_ops.defer gets the rest. Otherwise the task runs to its end. */
void exec_run_task(struct exec *x, struct exec_task *task, unsigned first_steps);

/* Asks for another write step (struct exec_write_step). `subject` is from 1 to INT64_MAX, and equal on all shards.
 * `is_ready` says that this shard could do its remaining work in one short write step. */
static inline void exec_reply_write_step(struct exec *x, uint64_t subject, bool is_ready) {
    resp_int(x->out, is_ready ? (int64_t)subject : -(int64_t)subject);
}

struct key_view;

/* Signals that the key may now serve blocked clients. Call it after the mutation. Cheap if no client is blocked. */
void exec_ready(struct key_view *kv);

/* ---- effects: the only way to propagate a mutation to the AOF and replicas (effect.c) ---- */

/* Where effects go. The values are those of redis.REPL_AOF, REPL_REPLICA and REPL_ALL. */
enum effect_sink { EFFECT_SINK_AOF = 1, EFFECT_SINK_REPLICAS = 2, EFFECT_SINK_ALL = 3 };

/* Propagates argv, a deterministic command that reproduces a mutation of the key. Copies argv. Also increments the
 * dirty counter and signals the key as modified. */
void effect_put(struct key_view *kv, int argc, const struct bytes *argv);

/* If effect_put would only increment the dirty counter, does that and returns true. Saves building the arguments. */
bool effect_try_count(struct key_view *kv) ATTR_MUST_USE;

/* Signals the key as modified to WATCH and client tracking without propagating anything. For commands that do so in
 * Redis even when they change nothing. */
void effect_signal_modified(struct key_view *kv);

/* Propagates x->argv unchanged; the command must be deterministic. For a split command, that is this shard's part. */
void effect_put_verbatim(struct key_view *kv);

/* For a deterministic command that has computed `dest` from other keys. Propagates x->argv, as a mutation of `dest`,
 * if replay will find the same sources in the same AOF segment. Otherwise returns false; the caller must then
 * propagate the result. Replicas get x->argv instead of that result even if the keys are on several shards. */
bool effect_try_put_command(struct key_view *dest) ATTR_MUST_USE;

/* Like effect_try_put_command, but propagates `argv`, another command with the same keys, such as LMOVE for BLMOVE. */
bool effect_try_put(struct key_view *dest, int argc, const struct bytes *argv) ATTR_MUST_USE;

/* Propagates DEL key. */
void effect_put_del(struct key_view *kv);

/* Propagates an expiry or eviction. Unlike effect_put, ignores x->omitted_sinks and does not count as a change. */
void effect_put_implicit(struct key_view *kv, int argc, const struct bytes *argv);

/* Propagates DEL key for an expiry or eviction, as effect_put_implicit does. */
void effect_put_implicit_del(struct key_view *kv);

/* Propagates a keyless command (SWAPDB). Every shard emits its own copy; only shard 0 counts it as a change. */
void effect_put_global(struct exec *x, int argc, const struct bytes *argv);

/* Propagates a command to replicas only, such as PUBLISH. */
void effect_put_for_replicas(const struct exec *x, struct effect effect);

/* False if effects are only counted: there is neither an AOF nor a replication backlog. */
static inline bool effect_is_wanted(const struct engine *engine) {
    return engine->effects_on || engine->ops.on_effect != NULL;
}

/* Appends SELECT db to engine->effects unless that database is already selected. */
void effect_put_select(struct engine *engine, int db);

/* Returns the dirty counter of the key's owner, which drives save points and rdb_changes_since_last_save. Each
 * effect adds one; handlers adjust the counter where Redis counts differently. */
uint64_t *effect_dirty_counter(const struct key_view *kv);

/* ---- keyspace events: classes of notify-keyspace-events ---- */
enum event_class {
    EVENT_GENERIC = 1 << 0,
    EVENT_EXPIRED = 1 << 1,
    EVENT_EVICTED = 1 << 2,
    EVENT_NEW = 1 << 3,
    EVENT_KEY_MISS = 1 << 4,
    EVENT_OVERWRITTEN = 1 << 5,
    EVENT_TYPE_CHANGED = 1 << 6,
    EVENT_MODULE = 1 << 7, /* of all module types */
#define TYPE(id, ...) EVENT_##id = EVENT_MODULE << (1 + GROUP_##id),
#include "core/types/types.def"
};

/* Publishes the keyspace notification `name` ("set", "expire", "del" ...). Call it after the mutation. */
void exec_event(struct key_view *kv, enum event_class event_class, const char *name);
