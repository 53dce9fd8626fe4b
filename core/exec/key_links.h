/* key_links.h: values that name other keys, such as the source and the destination of a compaction rule (ADR 180).
 *
 * A link is stored at both ends (value_link_ops), and is *valid* only while they agree. So deleting, replacing or
 * moving one end needs no access to the other: the rest of the link is *stale*, and a later write removes it. In
 * cluster mode a link between two slots is never valid.
 *
 * A command with TRAIT_FOLLOWS_LINKS must *reach* a key before it opens it, and before it changes anything. It emits an
 * effect for each key that it changes. Basalt's AOF and shard streams are therefore applied without following links.
 * Redis follows them itself, so those effects must be harmless when they are applied a second time. */
#pragma once

#include "core/exec/key_view.h"

/* False if the changes to linked keys arrive as effects of their own. The command must then open only its own keys. */
static inline bool key_links_are_followed(const struct exec *x) {
    return !exec_is_basalt_effect(x);
}

bool key_links_has_any(const struct entry *e);
size_t key_links_count(const struct entry *e);

/* Removes all links of an entry that is in no keyspace. */
void key_links_clear(struct entry *e);

/* False if the two keys can never have a valid link. */
bool key_links_can_join(const struct exec *x, struct bytes a, struct bytes b);

/* Asks whether the command may open this key, and sets x->needs_retry with EXEC_REACH_RETRY. For TRAIT_FINDS_KEYS,
 * BYTES_NONE stands for all keys, which are never here while another node of a cluster has some. */
enum exec_reach key_links_try(struct exec *x, struct bytes key, bool is_write);

/* Returns true if the command may open this key. Otherwise the handler must return without a change: x->needs_retry is
 * set and it must leave no reply, or an error has been written. */
bool key_links_reach(struct exec *x, struct bytes key, bool is_write) ATTR_MUST_USE;

/* The same for all keys that an existing key is linked to. */
bool key_links_reach_all(const struct key_view *kv, bool is_write) ATTR_MUST_USE;

/* Opens the other end of the nth link, which has been reached, without side effects. False if the link is stale. */
bool key_links_peek(const struct key_view *kv, size_t nth, struct key_view *other_out);

/* Reaches all links of a key that is open for writing, and removes the stale ones. Fails as key_links_reach does. */
bool key_links_prepare(struct key_view *kv) ATTR_MUST_USE;

/* Removes the link to `other`, without an effect. False if there is none. Finish with key_swap. */
bool key_links_remove(const struct key_view *kv, struct bytes other);

/* Before RENAME: lets the other ends of the key's links name `to`. Fails as key_links_reach does. */
bool key_links_rename(struct key_view *kv, struct bytes to) ATTR_MUST_USE;

/* For the handler of value_link_ops.effect_name, with its key. If the command is an effect of this module, applies it
 * and returns true. Where links are followed, a new name is left to the RENAME. */
bool key_links_apply(struct key_view *kv) ATTR_MUST_USE;
