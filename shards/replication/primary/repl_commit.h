/* repl_commit.h: the two conditions of the commit rule that follow the rounds (commit.h).
 *
 *   COMMIT_REPLICAS   min-replicas-to-ack replicas have acknowledged the round that holds the write
 *   COMMIT_MERGED     that round has been handed to the kernel for the replicas that read the standard stream
 *
 * The caller holds the shard's baton. */
#pragma once

#include <stdint.h>

struct server;
struct shard;

/* ---- every shard ---- */

/* Applies the shard's configuration, before it runs another command. */
void repl_commit_configure(struct shard *shard);

/* Ends the wait of replies after min-replicas-ack-timeout. */
void repl_commit_tick(struct shard *shard);

/* True if repl_commit_tick has replies to watch. */
bool repl_commit_has_timeouts(const struct shard *shard);

/* On shard 0, deinit also frees primary->goals. */
void repl_commit__init(struct shard *shard);
void repl_commit__deinit(struct shard *shard);

/* At the marker of a round. */
void repl_commit__seal(struct shard *shard, uint64_t round);

/* After each iteration and visit. Returns true if an LSN has been used since the last marker, which needs a round. */
bool repl_commit__check(struct shard *shard);

/* ---- shard 0 ---- */

struct repl_goals *repl_commit__new_goals(const struct shard *shard);

/* The writes of history->merged_round have just got their offsets. */
void repl_commit__note_round(struct shard *shard);

/* Releases the replies that wait for the standard stream, as far as it has reached the sockets. */
void repl_commit__advance_sent(struct shard *shard);

/* The number of replicas that count for min-replicas-to-ack and have acknowledged `offset`. */
int repl_commit__count_acks(const struct server *server, int64_t offset);

/* What the role knows, and the commit rule depends on. The role also keeps each session's `may_count` current. */
struct repl_commit_facts {
    bool is_role_changing; /* a promotion or demotion waits for the shards */
    bool is_regrouping;    /* the membership has just changed, so writes should wait rather than fail */
    int64_t count_limit;   /* no write beyond this offset counts as acknowledged yet */
};

/* Tells the shards how far the replicas are. On its own thread, before they are served. */
void repl_commit_run(struct shard *shard, struct repl_commit_facts facts);

/* The server is about to tell clients that it is a primary. Its data counts as unacknowledged. */
void repl_commit_lead(struct shard *shard);
