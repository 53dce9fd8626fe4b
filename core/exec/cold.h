/* cold.h: how commands reach *cold* values, which are compressed or on flash.
 *
 * The table holds a stub for such a value (core/value/entry.h). The stub is enough for TTL, EXISTS, DEL or a plain SET.
 * For any other command, key_view.h replaces it, so no handler needs to know where the value is:
 *
 *   - A key that is opened for reading yields a *copy* of the value. The stub stays, so a read causes no write.
 *   - A key that is opened for writing is *promoted*: the copy takes the place of the stub.
 *
 * Usually the shard has fetched the records before the command runs (shards/execute/owner/keys.h). If it has not, the
 * functions here read them and block meanwhile. So the result of a command never depends on what was fetched. A
 * compressed value needs no fetch, only memory: it is expanded when its key is opened.
 *
 *   I1  The declared values that a command needs are read before its handler runs. If that fails, nothing has changed.
 *       The exception is the compressed value of a command with one key, which no limit refuses.
 *   I2  A stub that is outside its table, and may return to it, is pinned (cold_pin.h).
 *   I3  An unreadable value that the policy may evict becomes a *lost* entry. That is an expired one, so its deletion
 *       takes its proper place in the logs as any expiry does. Only the event and the counter are those of an eviction.
 *
 * Thread: the one that runs the engine. */
#pragma once

#include "core/exec/cold_pin.h"
#include "core/exec/exec.h"
#include "core/keyspace/keyspace_tier.h"

struct evict_victim;
struct lent_key;

enum cold_use {
    COLD_READ,
    COLD_WRITE,
    COLD_REPLAY, /* a command from the AOF or the primary, for which no limit applies */
    COLD_OPEN,   /* like COLD_READ, unless a use of this copy has been counted already */
    COLD_INDEX,  /* a read outside a command (read_ahead.h) */
};

/* The options of cold_tier_ops.read. */
enum {
    COLD_IS_LIMITED = 1 << 0,   /* fail if the running command has already read more than one command may */
    COLD_IS_LENT = 1 << 1,      /* the stub belongs to another shard, or is outside its table */
    COLD_IS_FOR_WRITE = 1 << 2, /* fail if RAM is far above its limit, and no value can leave it */
    COLD_MAY_WAIT =
        1 << 3, /* the command may wait for another key, and needs its compressed value afterwards */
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

/* Calls from the engine and from the flash tier up into compression. */
struct cold_compressor_ops {
    /* These three are like those of cold_tier_ops, for a compressed stub. `note_hit` counts once for each copy. */
    const struct reply_err *(*read)(struct cold_compressor *c, const struct entry *stub, unsigned options,
                                    struct entry **copy_out);
    struct entry *(*take)(struct cold_compressor *c, const struct entry *stub, bool is_promotion);
    bool (*note_hit)(struct cold_compressor *c, const struct entry *stub, enum cold_use use);
    /* Frees the copies of the running command, or else those of tasks. */
    void (*trim)(struct cold_compressor *c);
    /* Gives a copy, or NULL. Unlike `read`, it may be called at any time. */
    struct entry *(*load)(struct cold_compressor *c, const struct entry *stub);
    /* True if the budget for cold values allows taking the value of this stub now. */
    bool (*has_room)(struct cold_compressor *c, const struct entry *stub);
    /* True if the plain value `e` may have been compressed, or may be later. It is then built anew from its form. */
    bool (*may_rebuild)(struct cold_compressor *c, const struct entry *e);
    /* Compresses the value of a key that a command has just used, unless something may point into it. */
    void (*compress_key)(struct cold_compressor *c, struct engine *engine, const struct evict_victim *key);
    /* Like compress_key, for a lent entry. Takes it and gives its stub, or returns NULL. */
    struct entry *(*compress_lent)(struct cold_compressor *c, int db, struct entry *e);
    /* Compresses the exact form of `e`. The result is borrowed until the next call, and has the method 0 if
     * compression is off or does not pay. Its method is valid for a stub that enters a table in this iteration. */
    struct entry_packed (*pack)(struct cold_compressor *c, int db, const struct entry *e, struct bytes form);
    /* Returns the exact form, which is borrowed until the next call. It is empty if `packed` is corrupt. */
    struct bytes (*expand)(struct cold_compressor *c, struct entry_packed packed);
    void (*on_flush)(struct cold_compressor *c, int first_db, int last_db);
    void (*on_swap)(struct cold_compressor *c, int a, int b); /* once for all shards */
};

struct cold_compressor {
    struct keyspace_compressor keyspace;
    const struct cold_compressor_ops *ops;
    bool is_due; /* the running command has copies, or must_compress is set */
    /* The running command has promoted more than the budget allows, so its values are compressed again at its end. */
    bool must_compress;
    /* No value that the server has had compressed was larger in its plain form. It may lag by one iteration. */
    uint32_t largest_bytes;
    size_t uncharged_bytes; /* what a request may expand without a charge to the budget; as recent as that */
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

/* For a call that needs values: how many of its first `key_count` declared keys that concerns. All of these are in the
 * call's database. COPY only replaces its destination, which may be in another. */
int cold_count_value_keys(const struct command *command, int key_count);

/* A quick test for the most frequent case: true if the command has only the key argv[1], and that is not on flash.
 * `hash` is the hash of that key; with 0, the result is false. */
static inline bool cold_is_in_ram(const struct engine *engine, const struct command *command,
                                  const struct bytes *argv, int db, uint64_t hash) {
    const struct keyspace *ks = engine_find_db(engine, db);
    if (hash == 0 || command->scope != SCOPE_KEY || ks == NULL)
        return false;
    dcheck(command->keys[0].first == 1);
    const struct entry *e = keyspace_peek_next(ks, argv[1], hash);
    return e == NULL || !entry_is_on_flash(e);
}

/* Reads a value for one use by a command. Returns the error, or NULL. After NULL, key->entry is the promoted value, a
 * lost entry (I3), or still the stub. In the last case, cold_take and cold_promote may follow. */
const struct reply_err *cold_prepare(struct cold_key *key, enum cold_use use) ATTR_MUST_USE;

const struct reply_err *cold__prepare_command(const struct exec *x) ATTR_MUST_USE;
void cold__finish_command(const struct exec *x);

/* Reads the values of the declared keys of a command (I1). Returns the first error, or NULL. */
static inline const struct reply_err *cold_begin_command(const struct exec *x) {
    return x->engine->tier != NULL || x->command->scope != SCOPE_KEY ? cold__prepare_command(x) : NULL;
}

/* Call when a handler has returned. Its copies of compressed values are invalid afterwards. */
static inline void cold_end_command(const struct exec *x) {
    if (UNLIKELY(x->engine->may_have_stubs) && x->engine->compressor != NULL && x->engine->compressor->is_due)
        cold__finish_command(x);
}

/* Counts a read of a value that cold_read has just output, and promotes the value if it is hot. */
void cold_note_read(struct cold_key *key);

/* In a global transaction, which cannot wait for the device: reads the values of keys that the command will open,
 * many at the same time. Opening a key reports any error. */
void cold_read_together(const struct exec *x, const struct bytes *names, size_t count);

/* Outputs a copy of the value, which is borrowed until the next command, or returns the error. If the value is lost,
 * the result and *copy_out are both NULL. After a copy was output, cold_take and cold_promote may follow. */
const struct reply_err *cold_read(struct cold_key *key, enum cold_use use, struct entry **copy_out);

/* Like cold_read, cold_promote and cold_note_read, for a lent key whose entry is a stub. */
const struct reply_err *cold_read_lent(const struct exec *x, const struct lent_key *key,
                                       struct entry **copy_out);
void cold_promote_lent(const struct exec *x, struct lent_key *key);
void cold_note_lent_read(const struct exec *x, struct lent_key *key);

/* Gives the copy that has just been read. */
struct entry *cold_take(const struct cold_key *key);

/* Replaces the stub with the copy that has just been read. The copy keeps its address. */
void cold_promote(struct cold_key *key);

/* Gives a copy of a value, or NULL if it cannot be read. For walks over a table, because it changes no entry. */
struct entry *cold_load(const struct engine *engine, const struct entry *stub);

/* The entry_bytes of a value, which is no stub, as a client may see it. It does not tell whether the value has
 * compressed. So once compression has been on, a value that qualifies counts without spare room or shared names. */
size_t cold_usage_bytes(const struct engine *engine, const struct entry *e);

/* Replaces an unreadable value with a lost entry (I3). Returns false if the key must not be evicted. */
bool cold_try_evict(struct cold_key *key);

/* True for a lost entry (I3). */
bool cold_is_lost(const struct entry *e);

/* About what a compressed value takes when it is expanded; 0 for any other entry. */
static inline size_t cold_expanded_bytes(const struct entry *e) {
    return entry_is_compressed(e) ? entry_compressed_sizes(e).plain_bytes : 0;
}

/* Gives a copy of a compressed value, or NULL if memory is lacking. It may be called in the middle of any work. */
static inline struct entry *cold_expand(const struct engine *engine, const struct entry *stub) {
    return engine->compressor->ops->load(engine->compressor, stub);
}
