/* cmd_fields.c: lazy expiry of the fields that a command names, and effects that list fields.
 *
 * A batch works on a hash_batch. The exception is a set without a TTL encoding: it is searched as it is, so that it
 * keeps its smaller encoding until a member really gets a TTL. */
#include "core/handlers/fields/cmd_fields.h"

#include "core/base/mem.h"
#include "core/config/sections/encodings.h"
#include "core/exec/databases.h"

enum { CMD_FIELDS_EFFECT_FIXED_ARGS = 2 /* name and key */ };

ATTR_LINK_INLINE struct hash_limits cmd_fields_hash_limits(const struct key_view *kv) {
    const struct config *config = kv->x->engine->config;
    return (struct hash_limits){
        .fields_max = (size_t)config_encodings(config)->hash_max_listpack_entries,
        .string_bytes_max = (size_t)config_encodings(config)->hash_max_listpack_value,
        .seed = kv->hash, /* differs per key, and is as unpredictable as the server's hash seed */
        .pool = databases_hash_names(key_engine(kv), kv->db),
    };
}

struct hash_limits cmd_fields_set_limits(const struct key_view *kv) {
    const struct config *config = kv->x->engine->config;
    return (struct hash_limits){
        .fields_max = (size_t)config_encodings(config)->set_max_listpack_entries,
        .string_bytes_max = (size_t)config_encodings(config)->set_max_listpack_value,
        .seed = kv->hash,
    };
}

/* ---- lookups and changes ---- */

void cmd_fields_batch_begin(struct cmd_fields_batch *batch, struct key_view *kv,
                            enum cmd_fields_access access, struct value_elements fields) {
    batch->kv = kv;
    batch->access = access;
    batch->expired = (struct field_expiry){0};
    bool is_set = kv->entry != NULL && entry_type(kv->entry) == VALUE_SET;
    batch->is_plain_set = is_set && !hash_has_ttls(kv->entry);
    batch->limits = is_set ? cmd_fields_set_limits(kv) : cmd_fields_hash_limits(kv);
    hash_batch_begin(&batch->hash, batch->is_plain_set ? NULL : kv->entry, &batch->limits, fields);
}

bool cmd_fields__batch_peek_member(struct cmd_fields_batch *batch, struct bytes member,
                                   struct hash_item *item_out) {
    struct set_member wanted = set_member_text(member);
    batch->member = member;
    item_out->value = BYTES_LIT("");
    item_out->expire_ms = HASH_NO_EXPIRE;
    return set_has(set_of(batch->kv->entry), &wanted);
}

void cmd_fields_batch_remove(struct cmd_fields_batch *batch) {
    if (!batch->is_plain_set) {
        hash_batch_remove(&batch->hash);
        return;
    }
    struct set set = set_of(batch->kv->entry);
    struct set_member member = set_member_text(batch->member);
    must(set_remove(&set, &member));
    entry_set_object(batch->kv->entry, (uint8_t)set.encoding, set.object);
}

void cmd_fields_batch_set_expire(struct cmd_fields_batch *batch, int64_t expire_ms) {
    if (UNLIKELY(batch->is_plain_set)) {
        batch->is_plain_set = false;
        set_enable_ttls(batch->kv->entry, &batch->limits);
        hash_batch_attach(&batch->hash, batch->kv->entry);
        must(hash_batch_find(&batch->hash, batch->member, NULL));
    }
    hash_batch_set_expire(&batch->hash, expire_ms);
}

/* Deletes the expired field that was just found, if that is allowed. */
void cmd_fields__batch_expire(struct cmd_fields_batch *batch, struct bytes field) {
    struct key_view *kv = batch->kv;
    if (batch->access == CMD_FIELDS_READ) {
        if (!field_expiry_reader_may_delete(kv))
            return;
        key_edit(kv);
    }
    field_expiry_add(&batch->expired, kv, field);
    hash_batch_remove(&batch->hash);
    key_swap(kv, kv->entry);
}

ATTR_NOINLINE static void expire_field(struct key_view *kv, struct bytes field,
                                       enum cmd_fields_access access) {
    struct cmd_fields_batch batch;
    struct hash_item item;
    cmd_fields_batch_begin(&batch, kv, access, (struct value_elements){&field, 1, 1});
    (void)cmd_fields_batch_find(&batch, 0, &item);
    hash_batch_end(&batch.hash);
    if (batch.expired.event.count > 0)
        cmd_fields_close(kv, &batch.expired, NULL, NULL);
}

ATTR_LINK_INLINE bool cmd_fields_find(struct key_view *kv, struct bytes field, enum cmd_fields_access access,
                                      struct hash_item *item_out) {
    if (kv->entry == NULL || !hash_find(kv->entry, field, item_out))
        return false;
    if (LIKELY(!field_expiry_is_past(kv->x, item_out->expire_ms)))
        return true;
    expire_field(kv, field, access);
    return false;
}

static size_t field_count(const struct entry *e) {
    return entry_type(e) == VALUE_SET ? set_count(set_of(e)) : hash_count(e);
}

void cmd_fields_close(struct key_view *kv, struct field_expiry *expired, struct field_event *changed,
                      const char *name) {
    if (kv->entry != NULL)
        key_swap(kv, kv->entry);
    if (expired != NULL && expired->event.count > 0)
        field_expiry_end(expired, kv);
    if (changed != NULL)
        field_event_publish(changed, kv, name);
    if (kv->entry == NULL || field_count(kv->entry) > 0)
        return;
    key_delete(kv);
    exec_event(kv, EVENT_GENERIC, "del");
}

/* ---- effects ---- */

void cmd_fields_effect_begin(struct cmd_fields_effect *effect, struct key_view *kv, const char *name,
                             size_t count) {
    effect->argv = mem_alloc((CMD_FIELDS_EFFECT_FIXED_ARGS + count) * sizeof *effect->argv);
    effect->argc = 0;
    cmd_fields_effect_add(effect, bytes_cstr(name));
    cmd_fields_effect_add(effect, kv->key);
}

void cmd_fields_effect_end(struct cmd_fields_effect *effect, struct key_view *kv, bool should_emit) {
    if (should_emit)
        effect_put(kv, effect->argc, effect->argv);
    mem_free(effect->argv);
}
