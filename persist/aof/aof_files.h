/* aof_files.h: beginning a log: a directory without a manifest, and a new generation of segments.
 *
 * Texts `why` name the file. Owner: one thread of recovery. */
#pragma once

#include "persist/aof/manifest.h"

/* Makes the directory if it is missing, and takes the lock on it, which nobody else must have: two servers that
 * append to the same files destroy them. *lock_out is the descriptor that holds the lock until it is closed, or -1 on
 * a simulated disk. */
enum err aof_files_lock(const struct manifest_location *place, int *lock_out, char *why,
                        size_t why_size) ATTR_MUST_USE;

/* The same for a directory that must be there. */
enum err aof_files_lock_existing(const struct manifest_location *place, int *lock_out, char *why,
                                 size_t why_size) ATTR_MUST_USE;

/* There is no manifest: is the folder free, so that a log may begin there? What an interrupted beginning has left is
 * removed. ERR_EXISTS when something may hold data: `why` says what, and what to do. */
enum err aof_files_check(const struct manifest_location *place, char *why, size_t why_size) ATTR_MUST_USE;

/* The path of the manifest's base, and of the same file while it is being written: it gets its name when the manifest
 * has been replaced. If that was interrupted, aof_files_publish_base makes up for it. */
void aof_files_base_paths(const struct manifest_location *place, uint64_t number, char *path_out,
                          char *temporary_out);
enum err aof_files_publish_base(const struct manifest_location *place, uint64_t number) ATTR_MUST_USE;

/* Adds a generation for `shard_count` shards to the manifest: writes its segments, which hold a header only, and then
 * the manifest. */
enum err aof_files_add(const struct manifest_location *place, struct manifest *manifest, unsigned shard_count,
                       char *why, size_t why_size) ATTR_MUST_USE;

/* The same without writing the manifest. */
enum err aof_files_create(const struct manifest_location *place, struct manifest *manifest,
                          unsigned shard_count, char *why, size_t why_size) ATTR_MUST_USE;

/* Removes segments and bases of generations before number `first`: the manifest names none of them any more. */
void aof_files_remove_old(const struct manifest_location *place, uint64_t first);

/* The highest generation of which there is any file; 0: there is none. */
uint64_t aof_files_highest(const struct manifest_location *place);

/* A log that is begun while the server runs has no meaning before its base is complete. Until the manifest names
 * them, its segments are hidden under other names; aof_files_publish_segments gives them theirs, also after an
 * interruption. */
enum err aof_files_hide_segments(const struct manifest_location *place,
                                 const struct manifest_generation *g) ATTR_MUST_USE;
enum err aof_files_publish_segments(const struct manifest_location *place,
                                    const struct manifest_generation *g) ATTR_MUST_USE;

/* Removes them, whether hidden or not. */
void aof_files_remove_segments(const struct manifest_location *place, const struct manifest_generation *g);
