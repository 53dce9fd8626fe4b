/* cmd_stream.h: helpers shared by the stream commands: ID parsing, entry replies, and propagation of changes to the
 * pending entries list (PEL).
 *
 * On invalid input, the parsing functions reply with an error and return false. */
#pragma once

#include "core/handlers/opts.h"
#include "core/types/stream/config.h"
#include "core/types/stream/stream_group.h"
#include "core/types/stream/stream_idmp.h"
#include "core/types/stream/stream_iter.h"

/* Replies with the error `text` and returns false. */
static inline bool cmd_stream_fail(struct exec *x, const char *text) {
    resp_error(x->out, bytes_cstr(text));
    return false;
}

/* ---- IDs ---- */

/* A growable array of IDs with inline storage for short ones. Must not be copied. */
struct stream_ids {
    struct stream_id *ids;
    size_t count;
    size_t cap;
    struct stream_id inline_items[8];
};

void cmd_stream_ids_init(struct stream_ids *list);
void cmd_stream_ids_deinit(struct stream_ids *list);
void cmd_stream_ids_put(struct stream_ids *list, struct stream_id id);

/* Parses argv[i] as an ID. The sequence part defaults to `missing_seq`. */
bool cmd_stream_arg_id(struct exec *x, int i, uint64_t missing_seq, struct stream_id *id_out) ATTR_MUST_USE;

/* Parses argv[from..to) as IDs and appends them to `list`. */
bool cmd_stream_arg_ids(struct exec *x, int from, int to, struct stream_ids *list) ATTR_MUST_USE;

/* These parse argv[i] as the start or the end of a range (an ID, "-", "+", or the exclusive "(ID"), and give an
 * inclusive ID. */
bool cmd_stream_arg_start(struct exec *x, int i, struct stream_id *id_out) ATTR_MUST_USE;
bool cmd_stream_arg_end(struct exec *x, int i, struct stream_id *id_out) ATTR_MUST_USE;

/* Parses [KEEPREF | DELREF | ACKED] IDS numids id ... from argv[from..]. `has_target` is false if the key or the group
 * is missing. The IDs are then not parsed, and the list gets 0-0 for each. */
bool cmd_stream_arg_refs_ids(struct exec *x, int from, bool has_target, enum stream_refs *refs_out,
                             struct stream_ids *list) ATTR_MUST_USE;

/* True, and *refs_out set, if argv[i] is KEEPREF, DELREF or ACKED. */
bool cmd_stream_is_refs(struct exec *x, int i, enum stream_refs *refs_out);

/* ---- idempotent producers ---- */

enum { CMD_STREAM_IID_BYTES = 16 };

/* Computes the idempotent ID (iid) for IDMPAUTO, a digest of the fields and values. The result points into
 * `scratch`. */
struct bytes cmd_stream_content_iid(const struct bytes *strings, size_t count,
                                    char scratch[CMD_STREAM_IID_BYTES]);

/* Propagates XIDMPRECORD key producer iid id. */
void cmd_stream_effect_record(struct key_view *kv, struct bytes producer, struct bytes iid,
                              struct stream_id id);

/* ---- keys ---- */

/* The stream of an open key. */
static inline struct stream *cmd_stream(const struct key_view *kv) {
    return entry_object(kv->entry);
}

/* Gives an empty stream with the configured IDMP limits. */
static inline struct stream *cmd_stream_new(const struct exec *x) {
    const struct config *config = x->engine->config;
    struct stream *s = stream_new();
    if (config_stream(config)->stream_idmp_duration != STREAM_IDMP_DURATION_S ||
        config_stream(config)->stream_idmp_maxsize != STREAM_IDMP_MAX_SIZE)
        stream_idmp_configure(s, config_stream(config)->stream_idmp_duration,
                              (uint64_t)config_stream(config)->stream_idmp_maxsize);
    return s;
}

/* Commits an in-place modification of the stream. */
static inline void cmd_stream_changed(struct key_view *kv) {
    if (cmd_stream(kv)->idmp != NULL)
        entry_set_object(kv->entry, stream_idmp_encoding(cmd_stream(kv)), cmd_stream(kv));
    key_swap(kv, kv->entry);
}

/* Returns the group argv[2] of the stream argv[1], which is open for writing. Returns NULL after replying WRONGTYPE, or
 * NOGROUP if the key or group is missing. */
struct stream_group *cmd_stream_group_of(struct key_view *kv) ATTR_MUST_USE;

/* ---- replies ---- */

void cmd_stream_reply_id(struct exec *x, struct stream_id id);

/* Replies with the iterator's current entry as [id, [field, value, ...]]. */
void cmd_stream_reply_entry(struct exec *x, struct stream_iter *it);

/* Replies with the entry `id`. Returns false, writing nothing, if it does not exist. */
bool cmd_stream_reply_one(struct exec *x, const struct stream *s, struct stream_id id);

/* Replies with an array of at most `max` entries (0: no limit) from `start` to `end` inclusive. */
void cmd_stream_reply_range(struct exec *x, const struct stream *s, struct stream_id start,
                            struct stream_id end, uint64_t max, bool is_reverse);

/* Replies "NOGROUP No such key 'k' or consumer group 'g'" followed by `suffix`. */
void cmd_stream_reply_no_group(struct exec *x, struct bytes key, struct bytes group, const char *suffix);

/* Replies "unknown subcommand or wrong number of arguments", for invalid XGROUP and XINFO options. */
void cmd_stream_reply_subcommand(struct exec *x);

/* ---- consumers and effects ---- */

/* Returns the named consumer and updates its seen time. A missing consumer is created, with effect and event. The
 * stream must be open for writing. */
struct stream_consumer *cmd_stream_touch_consumer(struct key_view *kv, struct stream_group *g,
                                                  struct bytes name);

/* Calls cmd_memory_may_drain for the named consumer of the group `g` of `s`. A new one is modest unless its name is
 * long or the group has far more consumers than messages. One that `takes_new` messages is not if it has stopped
 * acknowledging them. */
bool cmd_stream_may_consume(struct exec *x, const struct stream *s, const struct stream_group *g,
                            struct bytes name, bool takes_new) ATTR_MUST_USE;

/* For exec_spend: the estimated nanoseconds to find an ID, which takes a pass over a node. */
enum { CMD_STREAM_SEEK_WORK = 3000 };

/* Charges the command for one ID that a write looks up in the stream, and possibly in each group. */
static inline void cmd_stream_spend_lookup(const struct key_view *kv) {
    const struct stream *s = entry_object(kv->entry);
    exec_spend_unstoppable(kv->x, CMD_STREAM_SEEK_WORK + (int64_t)s->groups.count * CMD_ELEMENT_WORK);
}

/* Batches new and updated PEL entries into XCLAIM effects. */
struct stream_claims {
    struct key_view *kv;
    struct stream_group *group;
    struct stream_ids run; /* IDs with the same delivery count, not yet propagated */
    struct bytes consumer;
    int64_t delivery_ms;
    int64_t deliveries;
};

/* Starts a batch of messages delivered to `consumer` at Unix time `delivery_ms`. */
void cmd_stream_claims_init(struct stream_claims *claims, struct key_view *kv, struct stream_group *g,
                            struct bytes consumer, int64_t delivery_ms);

/* Adds a message. Consecutive messages with the same delivery count share one XCLAIM ... FORCE JUSTID. */
void cmd_stream_claims_put(struct stream_claims *claims, struct stream_id id, int64_t deliveries);

/* Propagates the remaining messages and frees the batch. */
void cmd_stream_claims_end(struct stream_claims *claims);

/* Propagates the group's last delivered ID as XGROUP SETID key group id ENTRIESREAD n. */
void cmd_stream_effect_cursor(struct key_view *kv, const struct stream_group *g);

/* Propagates `keyword key [group] id ...` (XDEL, XACK) unless `list` is empty. The group is omitted if `g` is NULL. */
void cmd_stream_effect_ids(struct key_view *kv, const char *keyword, const struct stream_group *g,
                           const struct stream_ids *list);
