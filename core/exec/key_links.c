/* key_links.c: validates and maintains links.
 *
 * Redis has no command that changes one end of a link. The effect for that is the type's effect_name with arguments
 * that Redis ignores: `name key RELINK =old [=new]`. The prefix `=` keeps Redis from mistaking a key name for an
 * option. */
#include "core/exec/key_links.h"

#include "core/config/sections/cluster.h"

#define RELINK BYTES_LIT("RELINK")

enum { RELINK_OLD_AT = 3, RELINK_NEW_AT = 4 };

static const struct value_link_ops *ops_of(const struct entry *e) {
    return entry_payload(e) == ENTRY_OBJECT ? value_ops(entry_type(e))->links : NULL;
}

static bool get_link(const struct entry *e, size_t nth, struct bytes *key_out) {
    const struct value_link_ops *ops = ops_of(e);
    *key_out = BYTES_NONE;
    return ops != NULL && ops->get(entry_object(e), nth, key_out);
}

static bool find_link(const struct entry *e, struct bytes key, size_t *nth_out) {
    struct bytes other;
    for (*nth_out = 0; get_link(e, *nth_out, &other); ++*nth_out)
        if (bytes_equal(other, key))
            return true;
    return false;
}

bool key_links_has_any(const struct entry *e) {
    struct bytes other;
    return get_link(e, 0, &other);
}

void key_links_clear(struct entry *e) {
    while (key_links_has_any(e))
        ops_of(e)->replace(entry_object(e), 0, NULL);
}

bool key_links_can_join(const struct exec *x, struct bytes a, struct bytes b) {
    return !config_cluster(x->engine->config)->cluster_enabled || keyhash_slot(a) == keyhash_slot(b);
}

bool key_links_reach(struct exec *x, struct bytes key, bool is_write) {
    enum exec_reach reach = exec_reach(x, &key, 1, is_write);
    if (reach == EXEC_REACH_NEVER)
        resp_err(x->out, REPLY_ERR_LINK_UNREACHED);
    return reach == EXEC_REACH_HERE;
}

/* The loop continues after a key that needs a retry, so that one retry gets all the keys. */
bool key_links_reach_all(const struct key_view *kv, bool is_write) {
    struct exec *x = kv->x;
    struct bytes other;
    for (size_t i = 0; get_link(kv->entry, i, &other); i++)
        if (key_links_can_join(x, kv->key, other) && !key_links_reach(x, other, is_write) && !x->needs_retry)
            return false;
    return !x->needs_retry;
}

/* True if `other` has the same type as the key's value, names that key, and is the opposite end of the link. */
static bool are_linked(const struct key_view *kv, const struct entry *other) {
    const struct value_link_ops *ops = ops_of(kv->entry);
    size_t nth;
    return entry_type(other) == entry_type(kv->entry) && find_link(other, kv->key, &nth) &&
           ops->is_target(entry_object(other)) != ops->is_target(entry_object(kv->entry));
}

bool key_links_peek(const struct key_view *kv, size_t nth, struct key_view *other_out) {
    struct bytes other;
    *other_out = (struct key_view){0};
    return get_link(kv->entry, nth, &other) && key_links_can_join(kv->x, kv->key, other) &&
           key_open_no_effects(kv->x, other, other_out) && are_linked(kv, other_out->entry);
}

bool key_links_remove(const struct key_view *kv, struct bytes other) {
    size_t nth;
    bool is_found = find_link(kv->entry, other, &nth);
    if (is_found)
        ops_of(kv->entry)->replace(entry_object(kv->entry), nth, NULL);
    return is_found;
}

/* Changes or removes this end of the link to `old`, if there is one, and emits the effect. */
static void relink(struct key_view *kv, struct bytes old, const struct bytes *new) {
    const struct value_link_ops *ops = ops_of(kv->entry);
    size_t nth;
    if (!find_link(kv->entry, old, &nth))
        return;
    struct buf names = {0}; /* `old` may be stored in the link */
    buf_put_char(&names, '=');
    buf_put_bytes(&names, old);
    buf_put_char(&names, '=');
    struct bytes argv[] = {bytes_cstr(ops->effect_name), kv->key, RELINK, BYTES_NONE, BYTES_NONE};
    size_t stale;
    bool has_stale = new != NULL && find_link(kv->entry, *new, &stale) && stale != nth;
    buf_put_bytes(&names, new != NULL ? *new : BYTES_NONE);
    ops->replace(entry_object(kv->entry), nth, new);
    if (has_stale)
        ops->replace(entry_object(kv->entry), stale, NULL);
    key_swap(kv, kv->entry);
    if (new != NULL)
        key_reindex(kv);
    argv[RELINK_OLD_AT] = bytes_of(names.ptr, old.len + 1);
    argv[RELINK_NEW_AT] = bytes_of(names.ptr + old.len + 1, names.len - old.len - 1);
    kv->is_metadata_only = new == NULL; /* no reply has shown the stale link */
    effect_put(kv, new != NULL ? RELINK_NEW_AT + 1 : RELINK_NEW_AT, argv);
    kv->is_metadata_only = false;
    --*effect_dirty_counter(kv); /* it is part of another change */
    buf_deinit(&names);
}

bool key_links_prepare(struct key_view *kv) {
    if (!key_links_reach_all(kv, true))
        return false;
    struct bytes name;
    struct key_view other;
    for (size_t i = 0; get_link(kv->entry, i, &name);) {
        /* Opening the other key for writing deletes it if it has expired. A Redis replica must get that DEL before the
         * command. */
        if (key_links_can_join(kv->x, kv->key, name) && key_open_write(kv->x, name, &other) &&
            are_linked(kv, other.entry))
            i++;
        else
            relink(kv, name, NULL);
    }
    return true;
}

bool key_links_rename(struct key_view *kv, struct bytes to) {
    if (LIKELY(!key_links_has_any(kv->entry)) || !key_links_are_followed(kv->x))
        return true;
    if (!key_links_prepare(kv))
        return false;
    relink(kv, to, NULL); /* RENAME overwrites the key `to`, so a link to it ends */
    struct bytes name;
    struct key_view other;
    for (size_t i = 0; get_link(kv->entry, i, &name); i++)
        if (key_open_write(kv->x, name, &other))
            relink(&other, kv->key, &to);
    return true;
}

static struct bytes without_prefix(struct bytes arg) {
    return arg.len != 0 ? bytes_of(arg.ptr + 1, arg.len - 1) : arg;
}

bool key_links_apply(struct key_view *kv) {
    const struct exec *x = kv->x;
    if (!exec_is_replay(x) || x->argc <= RELINK_OLD_AT || !bytes_equal(x->argv[2], RELINK))
        return false;
    struct bytes new = without_prefix(x->argv[x->argc - 1]);
    /* A removal is always applied, because the command that caused it may have failed and is then not replayed. */
    bool is_removal = x->argc == RELINK_NEW_AT;
    if (kv->entry != NULL && (is_removal || !key_links_are_followed(x)))
        relink(kv, without_prefix(x->argv[RELINK_OLD_AT]), is_removal ? NULL : &new);
    return true;
}
