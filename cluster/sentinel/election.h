/* election.h: agreement between sentinels: ODOWN, epochs and votes. */
#pragma once

#include "cluster/sentinel/state.h"

/* Raises the current epoch to `epoch`, if that is higher. One call raises it by at most 2^32, so that a false message
 * cannot use up the epochs. The caller must not act on an epoch that is still beyond the current one. */
void sentinel_election_observe_epoch(struct sentinel_group *group, int64_t epoch);

/* Votes for the candidate, unless the epoch is stale, we have voted in it, we lead a failover, or the vote cannot be
 * saved. True if the vote was cast; group->vote is our latest vote either way. */
bool sentinel_election_vote(struct sentinel_group *group, const char *candidate, int64_t epoch);

/* While the primary is SDOWN, asks the peers that are due for their view of it and, in a failover, for their vote.
 * Also asks for the votes for a handover. */
void sentinel_election_ask_peers(struct sentinel_group *group);

/* Call when a peer has asked about the primary, which shows that it now sees the primary down. Makes the next tick
 * repeat our own question to the peers that have not agreed yet. */
void sentinel_election_ask_again(struct sentinel_group *group);

/* How long this sentinel waits before it becomes a candidate. The reachable sentinels take turns in the order of their
 * IDs, so the first does not wait, and the others get its request for a vote before their turn. `voting_ms` is how long
 * collecting the votes is known to take, or 0. It lengthens each turn. */
int64_t sentinel_election_delay_ms(const struct sentinel_group *group, int64_t voting_ms);

/* Enters or leaves ODOWN according to the peers' recent answers. */
void sentinel_election_update_odown(struct sentinel_group *group);

/* More than half of all known sentinels, reachable or not, including this one. */
int64_t sentinel_election_majority(const struct sentinel_group *group);

/* The majority or the quorum, whichever is more. */
int64_t sentinel_election_votes_needed(const struct sentinel_group *group);

/* True if as many sentinels as a failover needs have just sent their hellos, so that this one would know of it. */
bool sentinel_election_is_informed(const struct sentinel_group *group);

/* True if a majority has voted in the epoch of the running failover, and the sentinels that answer can give no
 * candidate a majority. */
bool sentinel_election_is_split(const struct sentinel_group *group);

/* True if both a majority and the quorum voted for us in the epoch of the running failover. */
bool sentinel_election_is_won(const struct sentinel_group *group);
