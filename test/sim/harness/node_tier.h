/* node_tier.h: the flash tier of a simulated server, and access to its cold values. */
#pragma once

#include "test/sim/harness/node.h"

/* Sets the directives, before the server is created. */
void node_tier_configure(struct config *config, const struct node_options *options);

/* Opens the tier, before the shards are set up. */
void node_tier_open(const struct node *node);

/* Sets how often each kind of fault hits direct I/O. With 0, faults are so rare that the tier's retries hide them. */
void node_tier_set_faults(const struct node *node, unsigned read_one_in, unsigned write_one_in);

/* If *entry is a stub, points it to a copy of the value, and gives that copy. It disturbs no shard. Returns NULL for
 * any other entry, and if the record is gone because its shard is preempted while it replaces the stub. */
struct entry *node_tier_load(const struct node *node, const struct entry **entry);

/* The sum over all shards of a counter, such as COUNTER_flash_reads. */
uint64_t node_tier_count(const struct node *node, unsigned counter);

/* How full the flash file is. */
unsigned node_tier_full_percent(const struct node *node);

/* The values in RAM that may move. If a write gets OOM without any, the node's other memory has filled the limit. */
uint64_t node_tier_movable_bytes(const struct node *node);

/* With SIM_COUNTERS in the environment, prints how a server has ended, and the counters of its cold values. */
void node_tier_report(const struct node *node, const char *end);

/* Makes a stopping shard wait for a stalled disk. It would otherwise leave its event loop open for the process's exit,
 * and node_close could not free it. */
void node_tier_ignore_stalls(struct shard *shard);
