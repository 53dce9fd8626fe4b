/* cmd_memory.h: checks for a command that is about to need much more memory than its arguments take. */
#pragma once

#include "core/handlers/cmd.h"

/* True if maxmemory allows `bytes` more. A small amount and a replay always pass. Does not reply. */
bool cmd_memory_fits_limit(const struct exec *x, uint64_t bytes);

/* The same before an open key, which need not exist, gets a value of `new_bytes`. The size of its present value is
 * subtracted. Returns false after replying with the OOM error. */
bool cmd_memory_may_resize(const struct key_view *kv, uint64_t new_bytes) ATTR_MUST_USE;

/* Like cmd_memory_may_resize, for a value that is made from existing data. Inside a transaction or script, the total
 * may grow by another maxmemory. */
bool cmd_memory_may_copy(const struct key_view *kv, uint64_t new_bytes) ATTR_MUST_USE;

/* Like cmd_memory_may_copy, for a value whose size is known only after it has been built. The client has sent
 * `sent_bytes` of it, which are subtracted. Frees `e` if it returns false. */
bool cmd_memory_may_store(const struct key_view *kv, struct entry *e, uint64_t sent_bytes) ATTR_MUST_USE;

/* For a command without CMD_DENYOOM, which also runs on a full server, before it makes a value larger by `bytes`.
 * Returns false after replying with the OOM error. Unlike above, small amounts are checked too, because nothing else
 * stops a series of such commands. A replay always passes. */
bool cmd_memory_may_grow(struct exec *x, uint64_t bytes) ATTR_MUST_USE;

/* Some work needs a little memory before it can free any: a consumer reads a message before it deletes it. Such work
 * may take the server above maxmemory by the *overdraft*, which is 1/32 of it and at least 128 KiB, for all clients
 * together. Returns the bytes that it may still add; UINT64_MAX without a limit and in a replay. */
uint64_t cmd_memory_room_with_overdraft(const struct exec *x);

/* Like cmd_memory_may_grow, for such work. */
bool cmd_memory_may_overdraw(struct exec *x, uint64_t bytes) ATTR_MUST_USE;

/* Where a full server must accept a new name, such as that of a renamed key, it accepts one of this length. */
enum { CMD_MEMORY_SHORT_NAME_BYTES = 128 };

/* For work whose allocations abort if they fail: tries to allocate their total first. Reserves nothing, so another
 * shard may still take it. Returns false after replying with an error. */
bool cmd_memory_probe(struct exec *x, uint64_t bytes) ATTR_MUST_USE;

/* The same for a new value of `new_bytes`, which may be 0, and the copies that it takes to propagate the key as a
 * payload of `payload_bytes`. */
bool cmd_memory_probe_store(const struct key_view *kv, uint64_t new_bytes,
                            uint64_t payload_bytes) ATTR_MUST_USE;
