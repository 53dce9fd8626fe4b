/* tier_restart.h: keeps the records of the flash file across a clean shutdown (FORMATS.md, "Warm restart").
 *
 * The *keys file* begins with an RDB file of stubs and hot values, which shards/storage/recovery writes and loads. The
 * tier appends the state of its regions, and then puts a *token* into the header of the flash file. The keys file
 * counts only while that token names it.
 *
 * All functions may block. One thread at a time. */
#pragma once

#include "core/io/atomic_file.h"

struct rdb_stub_check;
struct server;
struct tier_file;
struct tier_file_options;
struct tier_restart;

/* Two hashes of what the server would load without the tier. A warm start requires those of the shutdown. */
struct tier_restart_context {
    uint64_t settings; /* of the directives that choose the files, and the cluster's node ID */
    uint64_t files;    /* of the state of those files; 0 if there is no snapshot */
};

/* The part of the token that shards/storage/recovery provides. */
struct tier_restart_note {
    struct tier_restart_context context;
    uint64_t rdb_bytes, rdb_crc; /* of the RDB part of the keys file */
    uint64_t dirty;              /* changes since the last snapshot */
    uint64_t is_only_copy;       /* 1 if neither a snapshot nor an AOF has the same keys */
};

/* The server's state for restarts, or NULL if it has no tier or tier_open was given no context. */
struct tier_restart *tier_restart_find(const struct server *server);

/* The absolute path of the keys file. */
const char *tier_restart_path(const struct tier_restart *restart);

/* True if the keys file in `dir` has data that no snapshot or AOF has. It locks and changes nothing. */
bool tier_restart_has_only_copy(struct io_fs *fs, const char *dir);

/* ---- starting ---- */

/* The note of the shutdown, from tier_open until tier_restart_finish. Otherwise NULL, also for a NULL `restart`. */
const struct tier_restart_note *tier_restart_pending(const struct tier_restart *restart);

/* Accepts the locations within the records of the shutdown. Valid while the start is pending. */
const struct rdb_stub_check *tier_restart_check(const struct tier_restart *restart);

/* Clears the token durably, deletes the keys file and lets the old regions be collected and reused. Call it when all
 * stubs are in their tables, and before any key can change. After an error, the server must not serve. */
enum err tier_restart_finish(struct tier_restart *restart) ATTR_MUST_USE;

/* ---- before a shutdown, while the shards run ---- */

/* Returns the error that would now prevent the saving of a keys file of this size. It leaves no file. */
enum err tier_restart_probe(const struct tier_restart *restart, uint64_t bytes) ATTR_MUST_USE;

/* ---- stopping, when no shard runs any more ---- */

/* True if some value is known to be unreadable. */
bool tier_restart_has_damage(const struct tier_restart *restart);

/* Writes the records that are still in RAM, and opens the temporary keys file. Call atomic_file_close whatever the
 * result. After any error, the save may begin again. */
enum err tier_restart_begin_save(const struct tier_restart *restart,
                                 struct atomic_file *keys_out) ATTR_MUST_USE;

/* Makes the records durable. It must succeed before tier_restart_end_save. */
enum err tier_restart_sync(const struct tier_restart *restart) ATTR_MUST_USE;

/* Completes and commits the keys file, whose RDB part has been written, and then stores the token. */
enum err tier_restart_end_save(const struct tier_restart *restart, struct atomic_file *keys,
                               const struct tier_restart_note *note) ATTR_MUST_USE;

/* ---- private to shards/storage/flash ---- */

/* Like tier_file_open, but keeps the regions of the last shutdown if a warm start is possible. */
struct tier_file *tier_restart__open(struct server *server, const struct tier_restart_context *context,
                                     struct tier_file_options options, char *why, size_t why_size);
void tier_restart__free(struct tier_restart *restart);
