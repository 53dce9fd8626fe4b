/* cmd_set_ttl.c: SADDEX, and what SADD and SMOVE need to add to a set with member TTLs.
 *
 * A client's command replaces an expired member in place, without an event or an SREM. A replayed SADD finds no member
 * expired, and so leaves the TTL of each stored one. Redis 8.12 sends an SREM for the expired ones first.
 *
 *   I1  Basalt's own effects need no SREM. They list only the members that changed, and are an SADD only if none of
 *       them was stored before. Otherwise they are an SADDEX with PXAT or without any option. */
#include "core/base/mem.h"
#include "core/handlers/fields/cmd_fields_ttl.h"
#include "core/handlers/set/cmd_set.h"

/* Emits SADD key member ..., or SADDEX key [PXAT ms] MEMBERS count member ... (I1). */
static void effect_changes(struct key_view *kv, const struct cmd_set_changes *changes, int64_t expire_ms) {
    enum { OPTION_ARGS_MAX = 4 };
    char time[NUM_INT_TEXT_MAX];
    char count[NUM_INT_TEXT_MAX];
    struct cmd_fields_effect effect;
    bool is_sadd = expire_ms == HASH_NO_EXPIRE && !changes->has_updates;
    cmd_fields_effect_begin(&effect, kv, is_sadd ? "SADD" : "SADDEX", OPTION_ARGS_MAX + changes->count);
    if (expire_ms != HASH_NO_EXPIRE) {
        cmd_fields_effect_add(&effect, BYTES_LIT("PXAT"));
        cmd_fields_effect_add(&effect, bytes_of(time, num_from_int(time, expire_ms)));
    }
    if (!is_sadd) {
        cmd_fields_effect_add(&effect, BYTES_LIT("MEMBERS"));
        cmd_fields_effect_add(&effect, bytes_of(count, num_from_uint(count, changes->count)));
    }
    for (size_t i = 0; i < changes->count; i++)
        cmd_fields_effect_add(&effect, changes->members[i]);
    cmd_fields_effect_end(&effect, kv, true);
    *effect_dirty_counter(kv) += changes->count - 1;
}

/* Creates the key if it is missing, and gives it the encoding that the members need. */
static void prepare_set(struct key_view *kv, struct value_elements members, bool has_ttl,
                        const struct set_rules *rules) {
    struct hash_limits limits = set_ttl_limits(rules);
    if (kv->entry == NULL) {
        struct set_member first = set_member_text(members.at[0]);
        struct set set = set_new(&first, members.count, rules);
        key_put(kv, entry_new_object(kv->key, VALUE_SET, (uint8_t)set.encoding, set.object));
    }
    if (has_ttl)
        set_enable_ttls(kv->entry, &limits);
    if (hash_has_ttls(kv->entry))
        hash_reserve(kv->entry, &limits, members.count);
}

/* Returns false if out of memory. */
static bool batch_put(struct cmd_fields_batch *batch, struct bytes text, int64_t expire_ms,
                      const struct set_rules *rules) {
    if (!batch->is_plain_set)
        return hash_batch_put(&batch->hash, text, BYTES_LIT(""), expire_ms) != HASH_NO_MEMORY;
    struct set set = set_of(batch->kv->entry);
    struct set_member member = set_member_text(text);
    enum set_added result = set_add(&set, &member, rules);
    entry_set_object(batch->kv->entry, (uint8_t)set.encoding, set.object);
    return result != SET_NO_MEMORY;
}

struct cmd_set_changes cmd_set_put(struct key_view *kv, struct value_elements members, int64_t expire_ms) {
    struct cmd_set_changes changes = {.members = mem_alloc(members.count * sizeof *changes.members)};
    struct set_rules rules = cmd_set_rules(kv->x);
    struct cmd_fields_batch batch;
    struct hash_item item;
    bool keeps_ttls = expire_ms == HASH_KEEP_EXPIRE;
    int64_t live_from_ms = cmd_fields_live_from_ms(kv->x);
    expire_ms = keeps_ttls ? HASH_NO_EXPIRE : expire_ms;
    prepare_set(kv, members, expire_ms != HASH_NO_EXPIRE, &rules);
    cmd_fields_batch_begin(&batch, kv, CMD_FIELDS_WRITE, members);
    for (size_t i = 0; i < members.count; i++) {
        if (cmd_fields_batch_peek(&batch, i, &item)) {
            if (keeps_ttls ? set_is_live(item.expire_ms, live_from_ms) : item.expire_ms == expire_ms)
                continue;
            cmd_fields_batch_set_expire(&batch, expire_ms);
            changes.has_updates = true;
        } else if (!batch_put(&batch, item.field, expire_ms, &rules)) {
            changes.is_out_of_memory = true;
            break;
        }
        changes.members[changes.count++] = item.field;
    }
    hash_batch_end(&batch.hash);
    cmd_fields_close(kv, NULL, NULL, NULL);
    if (changes.count > 0)
        effect_changes(kv, &changes, expire_ms);
    return changes;
}

/* ---- SADDEX ---- */

/* Evaluates MNX or MXX. Redis propagates them only after they were met, perhaps thanks to an expired member. */
static bool saddex_is_allowed(struct key_view *kv, const struct cmd_fields_args *args) {
    if (!(args->seen & (CMD_FIELDS_MNX | CMD_FIELDS_MXX)) || exec_is_replay(kv->x))
        return true;
    struct cmd_fields_batch batch;
    struct hash_item item;
    bool is_met = true;
    cmd_fields_batch_begin(&batch, kv, CMD_FIELDS_WRITE, args->fields);
    for (size_t i = 0; is_met && i < args->fields.count; i++) {
        bool exists = cmd_fields_batch_peek(&batch, i, &item) && !field_expiry_is_past(kv->x, item.expire_ms);
        is_met = !(args->seen & (exists ? CMD_FIELDS_MNX : CMD_FIELDS_MXX));
    }
    hash_batch_end(&batch.hash);
    return is_met;
}

/* Handles a time in the past by deleting the members from an existing set. Returns false if it has none of them. */
static bool saddex_delete(struct key_view *kv, const struct cmd_fields_args *args) {
    struct cmd_fields_ttl_update update;
    struct hash_item item;
    cmd_fields_ttl_update_begin(&update, kv, args->expire_ms, 0, args->fields);
    for (size_t i = 0; i < args->fields.count; i++)
        if (cmd_fields_batch_peek(&update.batch, i, &item))
            (void)cmd_fields_ttl_update_field(&update, &item);
    cmd_fields_ttl_update_end(&update);
    return update.changed.count > 0;
}

/* SADDEX key [MNX | MXX] [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | KEEPTTL]
 *     MEMBERS nummembers member [member ...]
 * Replies 1 if anything has changed. If memory runs out, the members already added are kept and propagated. */
void cmd_saddex(struct exec *x) {
    static const struct cmd_fields_grammar grammar = {
        2, OPT_TIMES | OPT_KEEPTTL | CMD_FIELDS_MNX | CMD_FIELDS_MXX, 1};
    struct key_view kv;
    struct cmd_fields_args args;
    if (!cmd_fields_args_parse(x, &grammar, &args))
        return;
    bool exists = key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_SET))
        return;
    if (!saddex_is_allowed(&kv, &args)) {
        resp_int(x->out, 0);
        return;
    }
    if (field_expiry_is_past(x, args.expire_ms)) {
        resp_int(x->out, exists && saddex_delete(&kv, &args));
        return;
    }
    struct cmd_set_changes changes =
        cmd_set_put(&kv, args.fields, args.seen & OPT_KEEPTTL ? HASH_KEEP_EXPIRE : args.expire_ms);
    struct value_elements changed = {changes.members, changes.count, 1};
    field_event_publish_all(&kv, "sadd", changed);
    if (args.seen & OPT_TIMES)
        field_event_publish_all(&kv, "sexpire", changed);
    mem_free(changes.members);
    if (changes.is_out_of_memory)
        cmd_reply_no_memory(x);
    else
        resp_int(x->out, changes.count > 0);
}
