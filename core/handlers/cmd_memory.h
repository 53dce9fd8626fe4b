/* cmd_memory.h: checks for a command that is about to need much more memory than its arguments take.
 *
 * Before an ordinary write, the server only checks that it is within maxmemory. That is enough if a command adds about
 * as much as the client has sent. But `SETRANGE k 500000000 x` allocates 500 MB, and SUNIONSTORE can double the data.
 * Such commands have CMD_AMPLIFIES, and their handlers check the size that they are about to allocate.
 *
 *   may_resize, may_store    does a new value fit into maxmemory?
 *   may_drain                may a command that takes jobs from a queue add more than that work needs?
 *   probe                    can the allocator provide the memory at all?
 *
 * In a transaction or script, the limit is the ceiling (shards/execute/owner/nested_memory.h).
 *
 * For a database with a limit of its own (core/exec/databases.h), that limit takes the place of maxmemory here.
 *
 * A *replay* is a command from the AOF or the primary (exec_is_replay). No limit applies to it. */
#pragma once

#include "core/handlers/cmd.h"

/* True if maxmemory allows the command to add `bytes`, for which it has allocated `allocated_bytes` so far. Up to
 * 64 KiB always pass. Does not reply. */
bool cmd_memory_fits_limit(const struct exec *x, uint64_t bytes, uint64_t allocated_bytes);

/* Like cmd_memory_fits_limit, for memory that the command is about to keep. If the result is true, all shards count
 * that memory as used at once, and may evict keys for it. */
bool cmd_memory_claim(const struct exec *x, uint64_t bytes, uint64_t allocated_bytes);

/* True if the key is in another database than the command, and under another limit. Admission has not checked that one,
 * so cmd_memory_may_resize then checks even a small value. */
bool cmd_memory_has_other_limit(const struct key_view *kv);

/* Claims the memory for an open key, which need not exist, to get a value of `new_bytes`. The size of the
 * present value is subtracted. Returns false after replying with the OOM error. */
bool cmd_memory_may_resize(const struct key_view *kv, uint64_t new_bytes) ATTR_MUST_USE;

/* Like cmd_memory_may_resize, for the entry `e`, whose size is known only now that it has been built. `sent_bytes` is
 * the part of the value that the client has sent, and is not counted. If the result is false, `e` has been freed. */
bool cmd_memory_may_store(const struct key_view *kv, struct entry *e, uint64_t sent_bytes) ATTR_MUST_USE;

/* The longest new name of a key or consumer that cmd_memory_may_drain should be told is modest. */
enum { CMD_MEMORY_MODEST_NAME_BYTES = 256 };

/* For a command that needs a little memory before a client can free any, such as XREADGROUP or SMOVE. It runs however
 * full the server is, if what it adds `is_modest`: a series of such calls is then bounded by the data. Else it runs up
 * to the overrun (memory_policy.h). Returns false after replying with the OOM error. */
bool cmd_memory_may_drain(struct exec *x, bool is_modest) ATTR_MUST_USE;

/* Call before work whose allocations abort the process if they fail. Allocates their total, `bytes`, as a trial and
 * frees it again. This reserves nothing, so another shard may still take the memory. Returns false after replying with
 * an error. */
bool cmd_memory_probe(struct exec *x, uint64_t bytes) ATTR_MUST_USE;

/* Calls cmd_memory_probe for a new value of `new_bytes`, which may be 0. If effects are recorded, it adds the copies
 * needed to propagate the key as a payload of `payload_bytes`. */
bool cmd_memory_probe_store(const struct key_view *kv, uint64_t new_bytes,
                            uint64_t payload_bytes) ATTR_MUST_USE;
