/* tier_restart.h: keeps the records of the flash file across a clean shutdown (FORMATS.md, "Warm restart").
 *
 * This is the tier's part in a warm restart (shards/storage/recovery/warm.h), whose keys file then has stubs. The
 * tier appends the state of its regions, and then puts a *token* into the header of the flash file. The keys file
 * counts only while that token names it.
 *
 * All functions may block. One thread at a time. Where `restart` may be NULL, that means no tier and nothing to do. */
#pragma once

#include "core/io/atomic_file.h"
#include "persist/rdb/keys_file.h"

struct server;
struct tier_file;
struct tier_file_options;
struct tier_restart;

struct tier_restart_context {
    /* Called by tier_open when the flash file is locked and unchanged. Returns false, with the reason in `why`, to
     * refuse the start. Otherwise tier_restart_try or tier_restart_discard must have succeeded. `restart` lives as long
     * as the tier. */
    bool (*choose)(struct server *server, struct tier_restart *restart, char *why, size_t why_size);
};

/* True if the token in `dir` names data that no snapshot or AOF has. It locks and changes nothing. */
bool tier_restart_has_only_copy(struct io_fs *fs, const char *dir);

/* Calls `choose` as tier_open would with these options, and returns its result, but locks and changes nothing. Its
 * `restart` lasts only for that call, and must not be discarded. */
bool tier_restart_inspect(struct server *server, const struct tier_restart_context *context,
                          const struct tier_file_options *options, char *why, size_t why_size);

/* ---- within `choose` ---- */

/* True if the token is of a version that this one cannot read. Accepts NULL. */
bool tier_restart_is_unknown(const struct tier_restart *restart);

/* True if no server has used the flash file yet. */
bool tier_restart_is_new(const struct tier_restart *restart);

/* Outputs the token's note, or zeros. Appends the reason to `text` if there is no usable token. */
void tier_restart_read_note(const struct tier_restart *restart, struct keys_file_note *note_out,
                            struct buf *text);

/* Keeps the records of the shutdown, or appends to `text` what prevents that. `fd` is the keys file, or -1.
 * Requires a token of a known version. */
void tier_restart_try(struct tier_restart *restart, int fd, struct buf *text);

/* Clears the token durably. Call it before the keys file, if there is one, is deleted. Accepts NULL. */
enum err tier_restart_discard(const struct tier_restart *restart, bool has_keys) ATTR_MUST_USE;

/* ---- loading, after tier_restart_try; these accept NULL ---- */

/* True if a stub of the keys file may have this untrusted location. Any thread. */
bool tier_restart_has_location(const struct tier_restart *restart, uint64_t location);

/* Clears the token durably, and lets the old regions be collected and reused. Call it when all stubs are in their
 * tables or freed, and before any key can change. After an error, the server must not serve. */
enum err tier_restart_finish(struct tier_restart *restart) ATTR_MUST_USE;

/* ---- before a shutdown, while the shards run ---- */

/* Returns the error of the device that would now prevent a save. Accepts NULL. */
enum err tier_restart_fault(const struct tier_restart *restart) ATTR_MUST_USE;

/* ---- stopping, when no shard runs any more; all but the last accept NULL ---- */

/* True if some value is known to be unreadable. */
bool tier_restart_has_damage(const struct tier_restart *restart);

/* Writes the records that are still in RAM. After any error, the save may begin again. */
enum err tier_restart_begin_save(const struct tier_restart *restart) ATTR_MUST_USE;

/* Makes the records durable. It must succeed before tier_restart_end_save. */
enum err tier_restart_sync(const struct tier_restart *restart) ATTR_MUST_USE;

/* Completes and commits the keys file, whose RDB part has been written, and then stores the token. */
enum err tier_restart_end_save(const struct tier_restart *restart, struct atomic_file *keys,
                               const struct keys_file_note *note) ATTR_MUST_USE;

/* ---- private to shards/storage/flash ---- */

/* Like tier_file_open, but keeps the regions of the last shutdown if a warm start is possible. */
struct tier_file *tier_restart__open(struct server *server, const struct tier_restart_context *context,
                                     struct tier_file_options options, char *why, size_t why_size);
void tier_restart__free(struct tier_restart *restart);
