/* key_view.h: a handler's access to one key, whether local or lent by another shard.
 *
 * Opening a key looks it up, deletes it if it has expired (with DEL effect and event), counts a hit or miss, and
 * updates its LRU/LFU data. Even opening for reading may therefore free that key's entry, but never another key's.
 * The clock is constant during a handler, so an entry that it has already seen cannot expire.
 *
 * The entry is read and modified with core/value functions. These may reallocate it, so every modification must end
 * with key_put, key_swap or key_delete, which update the hash table, expiry schedule and memory accounting, or the lent
 * set.
 *
 *   struct key_view kv;
 *   if (!key_open_write(x, x->argv[1], &kv)) key_put(&kv, entry_new_str(x->argv[1], value, -1));
 *   else key_swap(&kv, str_append(kv.entry, value));
 *   effect_put_verbatim(&kv);
 *   exec_event(&kv, EVENT_STRING, "append");
 *
 * A view lives on the handler's stack, borrows the key name and needs no cleanup. At most one view of a key may be
 * open for writing. Modifying a key invalidates its other views. */
#pragma once

#include "core/base/keyhash.h"
#include "core/exec/exec.h"
#include "core/value/entry.h"

struct lent_key;

struct key_view {
    struct exec *x;
    struct bytes key;
    uint64_t hash;
    int db;
    struct entry *entry;       /* NULL: no such key */
    struct keyspace *ks;       /* NULL: database has no keys yet, or the key is lent */
    struct lent_key *lent;     /* NULL: the key is in ks */
    struct keyspace_edit edit; /* in progress once an existing entry is opened for writing */
    bool is_metadata_only;     /* e.g. a consumer group change: WATCH and client tracking ignore it */
};

/* Returns the engine that owns the key. Not valid for lent keys. */
static inline struct engine *key_engine(const struct key_view *kv) {
    const struct exec *x = kv->x;
    if (LIKELY(x->engines == NULL))
        return x->engine;
    return x->engines[placement_owner(&x->engine->placement, kv->key)];
}

/* Opens a key for reading, counts a hit or miss and updates LRU/LFU data. Like all key_open functions, it always
 * initializes *kv_out and returns whether the key exists. */
bool key_open_read(struct exec *x, struct bytes key, struct key_view *kv_out);

/* Opens a key for writing. Updates LRU/LFU data but counts no hit or miss. */
bool key_open_write(struct exec *x, struct bytes key, struct key_view *kv_out);

/* key_open_read and key_open_write for the key argv[1]. These are inlined, so they are meant for the few most frequent
 * commands. */
bool key_open_first_read(struct exec *x, struct key_view *kv_out);
bool key_open_first_write(struct exec *x, struct key_view *kv_out);

/* Like key_open_read, without the LRU/LFU update and the "keymiss" event (OBJECT). */
bool key_open_quiet(struct exec *x, struct bytes key, struct key_view *kv_out);

/* Opens a key without any side effect; an expired key is hidden, not deleted (DEBUG, MEMORY USAGE). */
bool key_open_no_effects(struct exec *x, struct bytes key, struct key_view *kv_out);

/* The memory that replacing a key would free; 0 if it is missing. Has no side effect, and loads no cold value. */
size_t key_ram_bytes(struct exec *x, struct bytes key);

/* What MEMORY USAGE reports for an open key that exists. */
size_t key_usage_bytes(const struct key_view *kv);

/* The space of a key and its value, for a walk over a table. Measuring changes no entry, and reads no device. */
struct key_size {
    size_t ram_bytes;
    size_t device_bytes; /* of a value on flash */
};

/* What the entry takes now. O(1). */
struct key_size key_size_as_stored(const struct engine *engine, const struct entry *e);

/* A size that does not tell how well the value compresses: key_usage_bytes for a value in RAM, which may have to be
 * expanded for that, and no device_bytes. */
struct key_size key_size_in_isolation(const struct engine *engine, const struct entry *e);

/* Like key_open_write, in database `db`, for a key that is only tested, replaced or deleted (MOVE, COPY). The entry may
 * be a stub. */
bool key_open_write_db(struct exec *x, int db, struct bytes key, struct key_view *kv_out);

/* Applies lazy expiry to the key, as key_open_read would. */
void key_expire_if_due(struct exec *x, struct bytes key);

/* Counts the expired entry `e`, and emits its DEL effect and its event. The caller removes it. */
void key_report_expiry(struct key_view *kv, const struct entry *e);

/* Makes a view opened for reading writable, so that a read command can remove expired fields. Finish with key_swap. */
void key_edit(struct key_view *kv);

/* Takes `e` and stores it under the key, freeing any previous entry. Sets kv->entry. Publishes "new", or the events of
 * key_publish_overwrite. */
void key_put(struct key_view *kv, struct entry *e);

enum key_overwrite { KEY_CREATED, KEY_OVERWRITTEN, KEY_TYPE_CHANGED };

/* Like key_put, but publishes nothing. */
void key_put_silently(struct key_view *kv, struct entry *e);

/* Like key_put, but publishes "new" even if the key existed (RENAME, COPY, RESTORE). The caller passes the result to
 * key_publish_overwrite after its own events. */
enum key_overwrite key_put_as_new(struct key_view *kv, struct entry *e) ATTR_MUST_USE;

/* Publishes "overwritten" and "type_changed", as far as they apply. */
void key_publish_overwrite(struct key_view *kv, enum key_overwrite overwrite);

/* Commits a modification of kv->entry. `updated` is the entry returned by the value function, which may have
 * reallocated it. */
void key_swap(struct key_view *kv, struct entry *updated);

/* Call after key_swap if the value's terms have changed, or if it names a new linked key (value_ops.term and
 * value_ops.links). */
void key_reindex(const struct key_view *kv);

/* Deletes the key; returns false if it does not exist. The caller emits the effect and the event. */
bool key_delete(struct key_view *kv);

/* Removes the key and gives its entry to the caller (RENAME, MOVE). Returns NULL if it does not exist. */
struct entry *key_take(struct key_view *kv);

/* Returns true if the key is missing or has this type. Otherwise replies WRONGTYPE and returns false. */
bool key_check_type(struct key_view *kv, enum value_type type);

/* Sets or clears the mark of BLESS on an existing key that is open for writing. The mark belongs to the key: an entry
 * that replaces another one, in key_put or key_put_as_new, gets the mark of the old one. */
void key_set_blessed(struct key_view *kv, bool is_blessed);
