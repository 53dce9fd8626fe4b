/* cold.h: how commands reach *cold* values, which a flash tier has moved out of RAM (docs/design/flash.md).
 *
 * The table holds a stub for such a value (core/value/entry.h). The stub is enough for TTL, EXISTS, DEL or a plain SET.
 * For any other command, key_view.h replaces it, so no handler needs to know about the tier:
 *
 *   - A key that is opened for reading yields a *copy* of the value. The stub stays, so a read causes no write.
 *   - A key that is opened for writing is *promoted*: the copy takes the place of the stub.
 *
 * Usually the shard has fetched the records before the command runs (shards/execute/txn/keys.h). If it has not, the
 * functions here read them and block meanwhile. So the result of a command never depends on what was fetched.
 *
 *   I1  The values of a command's declared keys are read before its handler runs. If that fails, nothing has changed.
 *   I2  A stub that is outside its table, and may return to it, is pinned.
 *   I3  An unreadable value that the policy may evict becomes a *lost* entry. That is an expired one, so its deletion
 *       takes its proper place in the logs as any expiry does. Only the event and the counter are those of an eviction.
 *
 * Thread: the one that runs the engine. */
#pragma once

#include "core/exec/exec.h"
#include "core/keyspace/keyspace_tier.h"

struct lent_key;

enum cold_use {
    COLD_READ,
    COLD_WRITE,
    COLD_REPLAY, /* a command from the AOF or the primary, for which no limit applies */
    COLD_INDEX,  /* a read outside a command (read_ahead.h) */
};

/* The options of cold_tier_ops.read. */
enum {
    COLD_IS_LIMITED = 1 << 0,   /* fail if the running command has already read more than one command may */
    COLD_IS_LENT = 1 << 1,      /* the stub belongs to another shard, or is outside its table */
    COLD_IS_FOR_WRITE = 1 << 2, /* fail if RAM is far above its limit, and no value can leave it */
};

/* Calls from the engine up into the tier. */
struct cold_tier_ops {
    /* Outputs the tier's copy of a value, with the stub's present metadata, and returns NULL; or returns the error. */
    const struct reply_err *(*read)(struct cold_tier *tier, const struct entry *stub, unsigned options,
                                    struct entry **copy_out);
    /* Gives the copy that `read` has just output. `is_promotion`: it replaces the stub, in the table `ks` unless that
     * is NULL. */
    struct entry *(*take)(struct cold_tier *tier, const struct entry *stub, bool is_promotion,
                          const struct keyspace *ks);
    /* Tells the tier that no copy is borrowed any more. */
    void (*trim)(struct cold_tier *tier);
    /* Like `trim`, and may also move values that the running request has promoted back to flash. So no entry of the
     * tier's shard may be borrowed. */
    void (*make_room)(struct cold_tier *tier);
    /* Counts a use of the value by a command. Returns true if the value should return to RAM. */
    bool (*note_hit)(struct cold_tier *tier, const struct entry *stub, enum cold_use use);
    /* Keeps a record from being overwritten, or undoes one such call. Any thread. */
    void (*pin)(struct cold_tier *tier, uint64_t location, bool is_pinned);
    /* Two databases are about to be swapped. */
    void (*on_swap)(struct cold_tier *tier, int a, int b);
    /* Counts an unreadable value whose key the policy may evict. Returns false if the key must stay. */
    bool (*admit_loss)(struct cold_tier *tier);
    /* True if the tier has a copy of the value, or has fetched it for a request. */
    bool (*has_value)(struct cold_tier *tier, const struct entry *stub);
};

struct cold_batch;
struct read_ahead_waiter;
struct value_pass_key;

/* What read_ahead.h needs for stubs. A *batch* is the reads of one struct read_ahead. */
struct cold_batch_ops {
    bool (*is_ready)(struct cold_tier *tier, const struct entry *stub);
    /* Takes a batch that is not full, or NULL. Gives it back, or a new one. */
    struct cold_batch *(*add)(struct cold_tier *tier, struct cold_batch *batch, const struct entry *stub);
    bool (*is_full)(const struct cold_batch *batch);
    bool (*is_waiting)(struct cold_batch *batch);
    void (*free)(struct cold_batch *batch);
    void (*await)(struct cold_tier *tier, struct read_ahead_waiter *waiter);
    /* Blocks until the reads of all these batches have ended. The batches may belong to several shards. */
    void (*finish)(struct cold_batch *const *batches, unsigned count);
};

struct value_pass {
    const struct cold_pass_ops *ops;
};

/* What value_pass.h needs for stubs. A pass with `is_blocking` never waits. */
struct cold_pass_ops {
    bool (*is_cheaper)(struct cold_tier *tier, uint64_t count);
    struct value_pass *(*begin)(struct engine *engine, bool is_blocking);
    void (*end)(struct value_pass *pass);
    bool (*step)(struct value_pass *pass, struct budget *budget, struct value_pass_key *key_out);
    void (*pause)(struct value_pass *pass);
    bool (*is_waiting)(const struct value_pass *pass);
    bool (*has_covered)(const struct value_pass *pass, const struct entry *stub);
};

struct cold_tier {
    struct keyspace_tier keyspace;
    uint64_t size_bytes; /* of the whole store, which all shards share */
    const struct cold_tier_ops *ops;
    const struct cold_batch_ops *batches;
    const struct cold_pass_ops *passes;
};

/* A key in its table. The functions below require that `entry` is a stub, and update it if they replace the stub. */
struct cold_key {
    struct engine *engine;
    struct keyspace *ks;
    uint64_t hash;
    struct entry *entry;
};

/* False if this call can run on stubs. */
bool cold_needs_values(const struct command *command, int argc, const struct bytes *argv);

/* A quick test for the most frequent case: true if the command has only the key argv[1], and that is no stub. `hash` is
 * the hash of that key; with 0, the result is false. */
static inline bool cold_is_in_ram(const struct engine *engine, const struct command *command,
                                  const struct bytes *argv, int db, uint64_t hash) {
    const struct keyspace *ks = engine_find_db(engine, db);
    if (hash == 0 || command->scope != SCOPE_KEY || ks == NULL)
        return false;
    dcheck(command->keys[0].first == 1);
    const struct entry *e = keyspace_peek_next(ks, argv[1], hash);
    return e == NULL || !entry_is_stub(e);
}

/* Reads a value for one use by a command. Returns the error, or NULL. After NULL, key->entry is the promoted value, a
 * lost entry (I3), or still the stub. In the last case, cold_take and cold_promote may follow. */
const struct reply_err *cold_prepare(struct cold_key *key, enum cold_use use) ATTR_MUST_USE;

/* Calls cold_prepare for the declared keys of a command (I1). Returns the first error, or NULL. */
const struct reply_err *cold_prepare_command(const struct exec *x) ATTR_MUST_USE;

/* In a global transaction, which cannot wait for the device: reads the values of keys that the command will open,
 * many at the same time. Opening a key reports any error. */
void cold_read_together(const struct exec *x, const struct bytes *names, size_t count);

/* Outputs a copy of the value, which is borrowed until the next command, or returns the error. If the value is lost,
 * the result and *copy_out are both NULL. After a copy was output, cold_take and cold_promote may follow. */
const struct reply_err *cold_read(struct cold_key *key, enum cold_use use, struct entry **copy_out);

/* Like cold_read, for a lent key whose entry is a stub. With `is_write`, the value replaces that entry. */
const struct reply_err *cold_read_lent(const struct exec *x, struct lent_key *key, bool is_write,
                                       struct entry **copy_out);

/* Gives the copy that has just been read. */
struct entry *cold_take(const struct cold_key *key);

/* Replaces the stub with the copy that has just been read. The copy keeps its address. */
void cold_promote(struct cold_key *key);

/* Gives a copy of a value, or NULL if it cannot be read. For walks over a table, because it changes no entry. */
struct entry *cold_load(const struct engine *engine, const struct entry *stub);

/* Replaces an unreadable value with a lost entry (I3). Returns false if the key must not be evicted. */
bool cold_try_evict(struct cold_key *key);

/* True for a lost entry (I3). */
bool cold_is_lost(const struct entry *e);

/* Pins `e` if it is a stub (I2), and returns what cold_unpin needs: its location, or else 0. `engine` may be that of
 * any shard. */
static inline uint64_t cold_pin(const struct engine *engine, const struct entry *e) {
    if (e == NULL || !entry_is_stub(e))
        return 0;
    engine->tier->ops->pin(engine->tier, entry_location(e), true);
    return entry_location(e);
}

static inline void cold_unpin(const struct engine *engine, uint64_t location) {
    if (UNLIKELY(location != 0))
        engine->tier->ops->pin(engine->tier, location, false);
}
