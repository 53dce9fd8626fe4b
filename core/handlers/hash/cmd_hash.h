/* cmd_hash.h: helpers shared by the hash commands.
 *
 * A field can have a TTL of its own, so any lookup may find an expired field. Looking up such a field by name deletes
 * it (core/exec/field_expiry.h). After `HSET h a 1` and `HPEXPIRE h 10 FIELDS 1 a`, a later `HGET h a` replies null and
 * propagates `HDEL h a`. If that was the last field, the key is deleted too and kv->entry becomes NULL.
 *
 * Commands that iterate over a hash skip expired fields. */
#pragma once

#include "core/exec/field_expiry.h"
#include "core/handlers/opts.h"
#include "core/value/hash_batch.h"

/* Returns the configured thresholds for converting a listpack to a hash table. */
struct hash_limits cmd_hash_limits(const struct key_view *kv);

/* How cmd_hash_find treats a field that has expired. */
enum cmd_hash_access {
    CMD_HASH_READ,  /* the key was opened for reading */
    CMD_HASH_WRITE, /* the key was opened for writing */
};

/* Looks up a field and returns whether it exists; kv->entry may be NULL. An expired field counts as missing and,
 * where allowed, is deleted with its effect and events. */
bool cmd_hash_find(struct key_view *kv, struct bytes field, enum cmd_hash_access access,
                   struct hash_item *item_out);

/* The fields of a multi-field command, in an open key that may be missing:
 *   cmd_hash_batch_begin(&batch, &kv, CMD_HASH_WRITE, fields);
 *   for each index: if (cmd_hash_batch_find(&batch, index, &item)) hash_batch_remove(&batch.hash);
 *   hash_batch_end(&batch.hash);
 *   cmd_hash_close(&kv, &batch.expired, ...); */
struct cmd_hash_batch {
    struct key_view *kv;
    enum cmd_hash_access access;
    struct field_event expired; /* the fields that were found expired and deleted */
    struct hash_limits limits;
    struct hash_batch hash;
};

void cmd_hash_batch_begin(struct cmd_hash_batch *batch, struct key_view *kv, enum cmd_hash_access access,
                          struct value_elements fields);

void cmd_hash__batch_expire(struct cmd_hash_batch *batch, struct bytes field);

/* Looks up the field with this index, as cmd_hash_find does. An expired field is added to batch->expired instead of
 * being published, and its deletion may leave the hash empty. item_out->field is the argument itself. */
static inline bool cmd_hash_batch_find(struct cmd_hash_batch *batch, size_t index,
                                       struct hash_item *item_out) {
    struct bytes field = hash_batch_field(&batch->hash, index);
    if (!hash_batch_find(&batch->hash, field, item_out))
        return false;
    item_out->field = field;
    if (LIKELY(!field_expiry_is_past(batch->kv->x, item_out->expire_ms)))
        return true;
    cmd_hash__batch_expire(batch, field);
    return false;
}

/* Commits a modification of an open hash. Publishes "hexpired" for `expired`, then the event `name` for `changed`
 * (either may be NULL), and deletes the key if the hash is empty. */
void cmd_hash_close(struct key_view *kv, struct field_event *expired, struct field_event *changed,
                    const char *name);

/* `count` field-value pairs starting at argv[first]. */
struct cmd_hash_pairs {
    int first;
    size_t count;
};

/* Sets the pairs in `e`, and returns how many were set; fewer when out of memory. *added_out counts new fields. */
size_t cmd_hash_fill(const struct key_view *kv, struct entry *e, const struct cmd_hash_pairs *pairs,
                     int64_t expire_ms, size_t *added_out);

/* Sets the pairs, creating the hash if needed, and returns how many were set. A short count means out of memory,
 * which the caller must report. *added_out is the number of new fields. */
size_t cmd_hash_put_pairs(struct key_view *kv, const struct cmd_hash_pairs *pairs, int64_t expire_ms,
                          size_t *added_out);

/* Removes fields, expired or not, from an existing hash and adds them to `removed`, which may be NULL. Call
 * cmd_hash_close afterwards. */
void cmd_hash_remove(struct key_view *kv, struct value_elements fields, struct field_event *removed);

/* Builder for an effect with a variable number of arguments (HDEL, HPEXPIREAT). Borrows the arguments. */
struct cmd_hash_effect {
    struct bytes *argv;
    int argc;
};

/* Starts the effect `name key`, with capacity for `count` more arguments. */
void cmd_hash_effect_begin(struct cmd_hash_effect *effect, struct key_view *kv, const char *name,
                           size_t count);

static inline void cmd_hash_effect_add(struct cmd_hash_effect *effect, struct bytes arg) {
    effect->argv[effect->argc++] = arg;
}

/* Propagates the effect if should_emit, and frees the builder. */
void cmd_hash_effect_end(struct cmd_hash_effect *effect, struct key_view *kv, bool should_emit);
