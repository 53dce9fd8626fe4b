/* cmd.h: helpers for all command handlers: argument parsing, replies, storing strings, and common effects.
 *
 * Most write commands have the same six steps. This is INCRBY, with its helpers written out:
 *
 *     if (!cmd_arg_int(x, 2, &by))                         1. parse the arguments
 *         return;
 *     key_open_write(x, x->argv[1], &kv);                  2. open the key, and check its type
 *     if (!key_check_type(&kv, VALUE_STRING))
 *         return;
 *     ... read the value, add, and check for overflow ...
 *     key_swap(&kv, str_set_int(kv.entry, value));         3. change the value (key_put for a new key)
 *     resp_int(x->out, value);                             4. reply
 *     effect_put_verbatim(&kv);                            5. propagate the change to the AOF and replicas
 *     exec_event(&kv, EVENT_STRING, "incrby");             6. publish the keyspace notification
 *
 * Besides the invariants of core/exec/exec.h, handlers keep these:
 *
 *   I1  A handler validates its arguments before it changes anything, so a rejected command has no effect or event.
 *       Only a failed allocation may stop a command halfway, and the part that was done is then propagated.
 *   I2  An effect depends neither on the clock nor on chance.
 *   I3  A list, set, hash or sorted set that becomes empty is deleted by the same command.
 *
 * Each effect adds one to the dirty counter, which drives the save points. Where Redis counts a change per element,
 * the handler adds the rest, as in `*effect_dirty_counter(&kv) += added - 1`.
 *
 * Unless noted, a function that parses, validates or stores writes the error reply itself and returns false. The
 * handler must then return without replying again.
 *
 * The rules for effects:
 *
 * - Make times absolute: `SET k v EX 10` is propagated as `SET k v PXAT t`.
 * - Propagate the result of random choices and of floating-point arithmetic: INCRBYFLOAT becomes `SET k v KEEPTTL`.
 * - Emit one effect per key, because each shard's segment is replayed on its own. For a value that is computed from
 *   other keys, cmd_effect_store propagates the command where a replay must give the same result, and otherwise the
 *   value. A replay may differ if the keys are on several shards, if a source has expired but is not deleted yet, if an
 *   earlier write was not propagated, or if the result depends on an unspecified order.
 * - An effect is the client's command unchanged, or is built from the result. In an edited copy of the arguments, a
 *   name could be taken for an option.
 * - Emit nothing if nothing has changed.
 *
 * One refused value stops a start. So store a value in a form that its effect can express, and take each limit of a
 * loader and its writers from one constant. Where they must differ, clients get the lower limit.
 *
 * Handlers know nothing of sockets, threads or shards. Commands that need connections, files or other threads, such
 * as CLIENT, CONFIG, INFO and SAVE, are in net and shards. The directories of the data types do not include each
 * other, and share only fields/. generic/ may use them, and server/ may use generic/.
 *
 * A handler is tested by a table of steps in test/unit/core/handlers (cmd_harness.h). */
#pragma once

#include "core/exec/key_view.h"
#include "core/value/str.h"

/* ---- arguments ---- */

/* Every `stride`th argument from argv[first] on. */
static inline struct value_elements cmd_arg_elements(const struct exec *x, int first, int stride) {
    return (struct value_elements){x->argv + first, (size_t)(x->argc - first + stride - 1) / (size_t)stride,
                                   (size_t)stride};
}

/* Returns `is_valid`, and replies with `err` if it is false. */
static inline bool cmd_require(struct exec *x, bool is_valid, const struct reply_err *err) {
    if (UNLIKELY(!is_valid))
        resp_err(x->out, err);
    return is_valid;
}

/* Parses argv[i] as a 64-bit integer; replies with `err` on failure. */
bool cmd_arg_int_or(struct exec *x, int i, int64_t *value_out, const struct reply_err *err) ATTR_MUST_USE;

/* Like cmd_arg_int_or, with the error "value is not an integer or out of range". */
bool cmd_arg_int(struct exec *x, int i, int64_t *value_out) ATTR_MUST_USE;

/* Parses argv[i] as a valid database index. */
bool cmd_arg_db(struct exec *x, int i, int *db_out) ATTR_MUST_USE;

/* Checks that `db` is a valid database index. */
bool cmd_db_exists(struct exec *x, int64_t db) ATTR_MUST_USE;

/* Parses argv[i] as a blocking timeout in (fractional) seconds and converts it to milliseconds, rounding up. */
bool cmd_arg_timeout_seconds(struct exec *x, int i, int64_t *timeout_ms_out) ATTR_MUST_USE;

/* Parses argv[i] as a non-negative timeout in milliseconds that can be added to the current time without overflow. */
bool cmd_arg_timeout_ms(struct exec *x, int i, int64_t *timeout_ms_out) ATTR_MUST_USE;

/* For exec_spend: the estimated nanoseconds to look up one element, or to reply with it. */
enum { CMD_ELEMENT_WORK = 50 };

/* Finds the repeated ones among `count` arguments. Gives an array, to be freed with mem_free, whose
 * element i is the position of the first argument with the same text as argument i. For
 * `a b a` the array is {0, 1, 0}, so argument i is a repetition if element i is not i. */
uint32_t *cmd_find_repeats(const struct bytes *argv, size_t count);

enum { CMD_SAMPLE_COUNT_MAX = 1 << 28 };

/* Checks the count of SRANDMEMBER, HRANDFIELD or ZRANDMEMBER. A negative count samples with replacement, so the
 * collection does not bound the reply size; counts below -2^28 are rejected. */
bool cmd_check_sample_count(struct exec *x, int64_t count) ATTR_MUST_USE;

/* ---- replies ---- */

/* Replies with the entry's string value as a bulk string. */
void cmd_reply_str(struct exec *x, const struct entry *e);

/* Replies with `part`, a range of str_view(e). */
void cmd_reply_substr(struct exec *x, const struct entry *e, struct bytes part);

/* Replies "wrong number of arguments for 'name' command", for constraints that the arity cannot express. It is also
 * the handler of container commands, which lack a subcommand. */
void cmd_reply_arity(struct exec *x);

/* Replies with an OOM error after an allocation of client-controlled size has failed. */
void cmd_reply_no_memory(struct exec *x);

/* Writes a HELP reply, an array of simple strings: a title for command `name`, then `lines`, then HELP's own entry. */
void cmd_reply_help(struct exec *x, const char *name, const char *const *lines, size_t count);

/* ---- keys ---- */

/* Prefetches the keys at[0], at[stride] and so on: `count` of them, but at most KEYSPACE_PLAN_MAX. */
void cmd_prefetch_key_batch(struct exec *x, const struct bytes *at, size_t count, size_t stride);

/* Call before opening the nth of a command's keys. Prefetches the following keys, a batch at a time. */
static inline void cmd_prefetch_keys(struct exec *x, struct value_elements keys, size_t nth) {
    if (UNLIKELY(keys.count - nth > 2) && nth % KEYSPACE_PLAN_MAX == 0)
        cmd_prefetch_key_batch(x, keys.at + nth * keys.stride, keys.count - nth, keys.stride);
}

/* Like key_open_write, but counts a hit or miss. For writes that return the old value. */
bool cmd_open_counted(struct exec *x, struct bytes key, struct key_view *kv_out);

/* Like key_open_read, without updating LRU/LFU data (EXISTS, TTL, TYPE). */
bool cmd_open_no_touch(struct exec *x, struct bytes key, struct key_view *kv_out);

/* Copies `value` into an open key, replacing a value of any type. expire_ms is a Unix time or ENTRY_NO_EXPIRE. If
 * out of memory, returns false without changing the key or replying. */
bool cmd_str_try_store(struct key_view *kv, struct bytes value, int64_t expire_ms) ATTR_MUST_USE;

/* Like cmd_str_try_store, for a value that does not derive from the old one (SET): publishes "overwritten". */
bool cmd_str_try_overwrite(struct key_view *kv, struct bytes value, int64_t expire_ms) ATTR_MUST_USE;

/* Like cmd_str_try_store, but replies with the error. */
bool cmd_str_store(struct key_view *kv, struct bytes value, int64_t expire_ms) ATTR_MUST_USE;

/* Like key_swap, but `updated` may be NULL (out of memory), which is reported as an error. */
bool cmd_str_swap(struct key_view *kv, struct entry *updated) ATTR_MUST_USE;

/* Checks that a string of offset + len bytes is within proto-max-bulk-len. */
bool cmd_str_fits(struct exec *x, uint64_t offset, uint64_t len) ATTR_MUST_USE;

/* Pads a string that is open for writing with zeros to at least `len` bytes, and creates it if it is missing. Returns
 * its bytes as str_extend does, or NULL after replying with the OOM error. Long padding can make the command busy. */
char *cmd_str_extend(struct key_view *kv, size_t len);

/* Returns the key's expire time in Unix milliseconds, or ENTRY_NO_EXPIRE if it has none or does not exist. */
static inline int64_t cmd_expire_ms(const struct key_view *kv) {
    return kv->entry == NULL ? ENTRY_NO_EXPIRE : entry_expire_ms(kv->entry);
}

/* Sets the expire time of an existing key. Emits no effect or event. */
void cmd_set_expire(struct key_view *kv, int64_t expire_ms);

/* Deletes an existing key, propagates DEL and publishes "del". */
void cmd_delete(struct key_view *kv);

/* Opens a key and calls cmd_delete, without reading its value. Returns false if it does not exist. */
bool cmd_delete_named(struct exec *x, struct bytes key);

/* ---- effects ---- */

/* SET key value [PXAT ms]. */
void cmd_effect_set(struct key_view *kv, struct bytes value, int64_t expire_ms);

/* SET key value KEEPTTL. */
void cmd_effect_set_keepttl(struct key_view *kv, struct bytes value);

/* PEXPIREAT key ms. */
void cmd_effect_expire(struct key_view *kv, int64_t expire_ms);

/* PERSIST key. */
void cmd_effect_persist(struct key_view *kv);

/* Emits BLESS SET or BLESS CLEAR, whichever gives the existing key its present mark. */
void cmd_effect_bless(struct key_view *kv);

/* False if effects on this key are only counted, so that their arguments need not be built. */
bool cmd_effect_is_recorded(const struct key_view *kv);

/* Propagates the key's complete value and TTL: SET for a string, otherwise RESTORE. */
void cmd_effect_full_value(struct key_view *kv);

/* Propagates a value computed from other keys (COPY, the STORE commands): as the command itself where possible (see
 * effect_try_put_command), otherwise as the full value. Pass `is_reproducible` only if this call, given equal sources,
 * has the same result with any encoding limits, and in every Redis version that has the command and its options. */
void cmd_effect_store(struct key_view *kv, bool is_reproducible);

/* ---- called by handlers in upper layers ---- */

/* DEBUG RELOAD [NOFLUSH MERGE]: serializes and reloads every value of this shard in memory, and replies. */
void cmd_debug_reload_in_memory(struct exec *x);
