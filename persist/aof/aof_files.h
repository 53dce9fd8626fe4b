/* aof_files.h: locks the AOF directory and creates, renames and removes the files of a generation.
 *
 * All calls block. On failure, `why` receives a one-line message. Thread: one at a time, in recovery or background
 * I/O. */
#pragma once

#include "persist/aof/manifest.h"

/* Creates the directory if needed and locks the AOF in it, because two servers appending to the same files would
 * corrupt them. *lock_out is a descriptor that holds the lock until it is closed, or -1 after an error. */
enum err aof_files_lock(const struct manifest_location *location, int *lock_out, char *why,
                        size_t why_size) ATTR_MUST_USE;

/* Like aof_files_lock, but the directory must exist. */
enum err aof_files_lock_existing(const struct manifest_location *location, int *lock_out, char *why,
                                 size_t why_size) ATTR_MUST_USE;

/* True if a server has the lock. Takes none. */
bool aof_files_is_locked(const struct manifest_location *location);

/* Checks that a new AOF can be created in a directory without a manifest. With `may_delete`, it removes the leftovers
 * of an interrupted attempt. Returns ERR_EXISTS if a file may hold data; `why` names the file and the remedy. */
enum err aof_files_check(const struct manifest_location *location, bool may_delete, char *why,
                         size_t why_size) ATTR_MUST_USE;

/* Writes the final and the temporary path of a base file (MANIFEST_PATH_MAX bytes each). aof_files_publish_base
 * renames the file once the manifest lists it. It is idempotent, so recovery can complete an interrupted rename. */
void aof_files_base_paths(const struct manifest_location *location, uint64_t number, char *path_out,
                          char *temporary_out);
enum err aof_files_publish_base(const struct manifest_location *location, uint64_t number) ATTR_MUST_USE;

/* Adds a generation: creates its empty segments and journal, then writes the manifest. */
enum err aof_files_add(const struct manifest_location *location, struct manifest *manifest,
                       struct placement placement, char *why, size_t why_size) ATTR_MUST_USE;

/* Like aof_files_add, but changes the manifest only in memory. */
enum err aof_files_create(const struct manifest_location *location, struct manifest *manifest,
                          struct placement placement, char *why, size_t why_size) ATTR_MUST_USE;

/* Removes the files of all generations before `first`. The manifest must no longer list them. */
void aof_files_remove_old(const struct manifest_location *location, uint64_t first);

/* Returns the highest generation number of any file in the directory, or 0. */
uint64_t aof_files_highest(const struct manifest_location *location);

/* What aof_files_hide_segments appends to a name. */
#define AOF_FILES_HIDDEN ".tmp"

/* An AOF enabled at run time is unusable until its base is complete, so its segments have temporary names until the
 * manifest lists them. aof_files_publish_segments restores the final names and is idempotent. */
enum err aof_files_hide_segments(const struct manifest_location *location,
                                 const struct manifest_generation *g) ATTR_MUST_USE;
enum err aof_files_publish_segments(const struct manifest_location *location,
                                    const struct manifest_generation *g) ATTR_MUST_USE;

/* For a reader that must not change the directory. `path` (MANIFEST_PATH_MAX bytes) is that of a base or segment that
 * the manifest lists. If a crash has left the file under its temporary name, `path` is changed to that name. */
void aof_files_find_listed(const struct manifest_location *location, char *path);

/* Removes the generation's segments, under either name, its tail table and its commit journal. */
void aof_files_remove_segments(const struct manifest_location *location, const struct manifest_generation *g);
