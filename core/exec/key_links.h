/* key_links.h: linked keys, whose values name each other.
 *
 * After `TS.CREATERULE raw hourly ...`, the value of `raw` names `hourly` and that of `hourly` names `raw`. TS.ADD on
 * `raw` may then change `hourly`, although the command does not name that key and another shard may own it. In this
 * module, a *link* is such a relation between two keys.
 *
 * A link is stored at both ends (value_link_ops), and is *valid* only while the ends agree. So deleting, replacing or
 * moving one end needs no access to the other. The end that remains is *stale*, and a later write removes it. In
 * cluster mode a link between two slots is never valid.
 *
 * A command with TRAIT_FOLLOWS_LINKS must *reach* a linked key, which means to ask for access to it, before it opens
 * that key and before it changes anything. The command emits an effect for each key that it changes. Basalt's AOF and
 * per-shard replication streams are therefore applied without following links. A Redis replica follows the links
 * itself, so the effects on linked keys must be harmless when they are applied a second time. */
#pragma once

#include "core/exec/key_view.h"

/* False if the changes to linked keys arrive as effects of their own. The command must then open only its own keys. */
static inline bool key_links_are_followed(const struct exec *x) {
    return !exec_is_basalt_effect(x);
}

bool key_links_has_any(const struct entry *e);

/* Removes all links of an entry that is in no keyspace. */
void key_links_clear(struct entry *e);

/* False if the two keys can never have a valid link. */
bool key_links_can_join(const struct exec *x, struct bytes a, struct bytes b);

/* Returns true if the command may open this key. Otherwise the handler must return without changing anything. Then
 * either x->needs_retry is set and the handler must leave no reply, or this function has written an error reply. */
bool key_links_reach(struct exec *x, struct bytes key, bool is_write) ATTR_MUST_USE;

/* Calls key_links_reach for each key that the value of `kv` names, and fails as that function does. The key of `kv`
 * must exist. */
bool key_links_reach_all(const struct key_view *kv, bool is_write) ATTR_MUST_USE;

/* Opens the key at the other end of the nth link, without side effects. The caller must have reached that key. Returns
 * false if the link is stale. */
bool key_links_peek(const struct key_view *kv, size_t nth, struct key_view *other_out);

/* Reaches all links of a key that is open for writing, and removes the stale ones. Fails as key_links_reach does. */
bool key_links_prepare(struct key_view *kv) ATTR_MUST_USE;

/* Removes the link to `other`, without an effect. False if there is none. Finish with key_swap. */
bool key_links_remove(const struct key_view *kv, struct bytes other);

/* Call before RENAME. Changes the values of all keys linked to `kv`, so that they name `to` instead. Fails as
 * key_links_reach does. */
bool key_links_rename(struct key_view *kv, struct bytes to) ATTR_MUST_USE;

/* The handler of the command value_link_ops.effect_name calls this with its key. If the command is a replayed RELINK
 * effect (key_links.c), applies it and returns true. If the replay follows links, only removals are applied, because
 * the RENAME that comes next changes the names itself. */
bool key_links_apply(struct key_view *kv) ATTR_MUST_USE;
