/* cmd_fields.h: lookups with lazy expiry, for the commands of hashes and of sets.
 *
 * A field can have a TTL of its own, so any lookup may find an expired field. Looking up such a field by name deletes
 * it (core/exec/field_expiry.h). After `HSET h a 1` and `HPEXPIRE h 10 FIELDS 1 a`, a later `HGET h a` replies null and
 * propagates `HDEL h a`. If that was the last field, the key is deleted too and kv->entry becomes NULL.
 *
 * Commands that iterate over a hash skip expired fields.
 *
 * Unless a function says otherwise, its key may also be a set, whose members are fields with empty values. */
#pragma once

#include "core/exec/field_expiry.h"
#include "core/handlers/opts.h"
#include "core/value/hash_batch.h"
#include "core/value/set.h"

/* Returns the configured thresholds for converting a hash from a listpack to a table. */
struct hash_limits cmd_fields_hash_limits(const struct key_view *kv);

/* Like cmd_fields_hash_limits, for a set with TTLs. */
struct hash_limits cmd_fields_set_limits(const struct key_view *kv);

/* For set_iter and set_is_live: the earliest expiry of a member that the command sees.
 *
 * A command from the AOF or the primary sees every stored member, as on a replica of Redis 8.12: each expiry that it
 * depends on has arrived before it, as an SREM. */
static inline int64_t cmd_fields_live_from_ms(const struct exec *x) {
    return exec_is_replay(x) ? 0 : exec_local_ms(x->engine) + 1;
}

/* Call for each set that a command reads to compute another value. If members may expire, the command is not
 * propagated as it is, because a replica could see other members. */
static inline void cmd_fields_note_source(const struct key_view *kv) {
    if (UNLIKELY(entry_field_expire_ms(kv->entry) != ENTRY_NO_EXPIRE))
        kv->x->has_hidden_key = true;
}

/* How cmd_fields_find treats a field that has expired. */
enum cmd_fields_access {
    CMD_FIELDS_READ,  /* the key was opened for reading */
    CMD_FIELDS_WRITE, /* the key was opened for writing */
};

/* Looks up a field and returns whether it exists; kv->entry may be NULL. An expired field counts as missing and,
 * where allowed, is deleted with its effect and events. A set must have a TTL encoding. */
bool cmd_fields_find(struct key_view *kv, struct bytes field, enum cmd_fields_access access,
                     struct hash_item *item_out);

/* The fields of a multi-field command, in an open key that may be missing:
 *   cmd_fields_batch_begin(&batch, &kv, CMD_FIELDS_WRITE, fields);
 *   for each index: if (cmd_fields_batch_find(&batch, index, &item)) cmd_fields_batch_remove(&batch);
 *   hash_batch_end(&batch.hash);
 *   cmd_fields_close(&kv, &batch.expired, ...); */
struct cmd_fields_batch {
    struct key_view *kv;
    enum cmd_fields_access access;
    bool is_plain_set;   /* the key is a set without a TTL encoding, so `hash` is that of a missing key */
    struct bytes member; /* with is_plain_set: the member that was looked up last */
    struct field_expiry expired; /* the fields that were found expired and deleted */
    struct hash_limits limits;
    struct hash_batch hash;
};

void cmd_fields_batch_begin(struct cmd_fields_batch *batch, struct key_view *kv,
                            enum cmd_fields_access access, struct value_elements fields);

void cmd_fields__batch_expire(struct cmd_fields_batch *batch, struct bytes field);
bool cmd_fields__batch_peek_member(struct cmd_fields_batch *batch, struct bytes member,
                                   struct hash_item *item_out);

/* Looks up the field with this index, expired or not. item_out->field is the argument itself, found or not. */
static inline bool cmd_fields_batch_peek(struct cmd_fields_batch *batch, size_t index,
                                         struct hash_item *item_out) {
    struct bytes field = hash_batch_field(&batch->hash, index);
    bool exists = hash_batch_find(&batch->hash, field, item_out) ||
                  (UNLIKELY(batch->is_plain_set) && cmd_fields__batch_peek_member(batch, field, item_out));
    item_out->field = field;
    return exists;
}

/* Looks up the field with this index, as cmd_fields_find does. An expired field is added to batch->expired instead of
 * being published, and its deletion may leave the hash empty. item_out->field is the argument itself. */
static inline bool cmd_fields_batch_find(struct cmd_fields_batch *batch, size_t index,
                                         struct hash_item *item_out) {
    if (!cmd_fields_batch_peek(batch, index, item_out))
        return false;
    if (LIKELY(!field_expiry_is_past(batch->kv->x, item_out->expire_ms)))
        return true;
    cmd_fields__batch_expire(batch, item_out->field);
    return false;
}

/* Removes the field that was just found. */
void cmd_fields_batch_remove(struct cmd_fields_batch *batch);

/* Sets or clears the expiry of the field that was just found. A hash must have had TTLs enabled when the batch began.
 * A set gets its TTL encoding here. */
void cmd_fields_batch_set_expire(struct cmd_fields_batch *batch, int64_t expire_ms);

/* Commits a modification of an open hash. Publishes the expiry of `expired`, then the event `name` for `changed`
 * (either may be NULL), and deletes the key if the hash is empty. */
void cmd_fields_close(struct key_view *kv, struct field_expiry *expired, struct field_event *changed,
                      const char *name);

/* Builder for an effect with a variable number of arguments (HDEL, HPEXPIREAT). Borrows the arguments. */
struct cmd_fields_effect {
    struct bytes *argv;
    int argc;
};

/* Starts the effect `name key`, with capacity for `count` more arguments. */
void cmd_fields_effect_begin(struct cmd_fields_effect *effect, struct key_view *kv, const char *name,
                             size_t count);

static inline void cmd_fields_effect_add(struct cmd_fields_effect *effect, struct bytes arg) {
    effect->argv[effect->argc++] = arg;
}

/* Propagates the effect if should_emit, and frees the builder. */
void cmd_fields_effect_end(struct cmd_fields_effect *effect, struct key_view *kv, bool should_emit);

/* The arguments of HRANDFIELD or SRANDMEMBER. */
struct cmd_fields_sample {
    bool has_count; /* otherwise the reply is one field instead of an array */
    int64_t count;  /* negative: with repetition. 1 without has_count; never INT64_MIN. */
    bool has_values;
};

/* Replies with random live fields of a key that is open for reading, and may be missing. A set must have a TTL
 * encoding. */
void cmd_fields_reply_sample(struct key_view *kv, struct cmd_fields_sample sample);
