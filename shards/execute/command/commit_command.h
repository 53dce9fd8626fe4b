/* commit_command.h: the commit rule (commit.h), as the code that runs commands sees it.
 *
 * Thread: the holder of the shard's baton. Functions work without shard->has_lsns unless stated otherwise. */
#pragma once

#include "shards/request/commit/commit.h"

/* Call before and after each command if shard->has_lsns; the command itself may change that. commit_end returns the LSN
 * that the reply must wait for, or 0, and has requested a notice for it. */
void commit_begin(struct shard *shard, const struct request *request);
uint64_t commit_end(struct shard *shard, const struct request *request);

/* Like commit_begin_group and commit_end_group, and enclose the batch in the AOF if its group is a transaction. */
void commit_begin_batch(struct shard *shard, struct commit_member *member);
void commit_end_batch(struct shard *shard);

/* Reports that the effects of the reserved `lsn` are complete. Returns the LSN that their reply must wait for, or 0.
 * `effects` holds flags of enum commit_effect. `is_in_aof`: some of the effects went to this shard's AOF. */
uint64_t commit_fill(struct shard *shard, uint64_t lsn, uint8_t effects, bool is_in_aof);

/* Returns the LSN that a read of this key must wait for, or 0. */
uint64_t commit_read_lsn(const struct shard *shard, uint64_t hash);

/* Like commit_read_lsn, for a read that may touch any key. */
uint64_t commit_read_all_lsn(const struct shard *shard);

/* Arranges that the coordinator of `request` gets a notice when `lsn`, which may be 0, is committed. Returns the LSN to
 * send with the reply. Call it before any limit changes. */
uint64_t commit_await(struct shard *shard, const struct request *request, uint64_t lsn) ATTR_MUST_USE;

/* Like commit_await, for a reply that may depend on any write so far, including the effects of the running command. */
uint64_t commit_await_all(struct shard *shard, const struct request *request) ATTR_MUST_USE;
