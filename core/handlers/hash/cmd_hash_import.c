/* cmd_hash_import.c: HIMPORT SET, which creates a hash from a prepared list of field names (a fieldset).
 *
 * Fieldsets belong to the caller. The router inserts the field names before sending the command to the key's
 * owner, so the handler receives
 *
 *   HIMPORT SET key fieldset field value [field value ...]
 *
 * It replaces an existing hash and its TTL.
 *
 * The hash is an ordinary one. Its fields begin in the sorted order of Redis's templates only while it is a listpack. A
 * script has its own fieldsets, which end with it. */
#include "core/handlers/hash/cmd_hash.h"

void cmd_himport_set(struct exec *x) {
    struct key_view kv;
    (void)key_open_write(x, x->argv[2], &kv);
    if (!key_check_type(&kv, VALUE_HASH))
        return;
    struct cmd_hash_pairs pairs = {4, (size_t)(x->argc - 4) / 2};
    struct entry *e = hash_new_entry(kv.key);
    size_t added;
    if (UNLIKELY(cmd_hash_fill(&kv, e, &pairs, HASH_NO_EXPIRE, &added) < pairs.count)) {
        entry_free(e);
        cmd_reply_no_memory(x);
        return;
    }
    key_put(&kv, e);
    resp_ok(x->out);
    cmd_effect_full_value(&kv);
    field_event_publish_pairs(&kv, "hset", &x->argv[4], pairs.count);
}
