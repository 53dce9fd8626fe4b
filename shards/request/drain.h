/* drain.h: waits until every command that has been admitted so far is out of flight.
 *
 * A coordinator admits a command before it runs. A change of what may be admitted, such as ACL SETUSER or CLIENT PAUSE,
 * is therefore installed on all shards and then drains, before it replies (ADR 122).
 *
 * After a drain, each such command has run on all its shards, or is back with its coordinator as a blocked client or a
 * retry. Those are checked again there. Its effects count in the replication offset. It costs four messages per
 * shard, and a replication round. */
#pragma once

struct shard;

/* Embedded in a larger object, which must stay valid until `on_done` is called on the initiating shard, possibly during
 * a visit. */
struct drain {
    void (*on_done)(struct shard *shard, struct drain *drain);
};

/* Returns before on_done is called. The caller holds the baton of `shard`. A drain waits for global transactions, so a
 * command inside one must not start it. */
void drain_start(struct shard *shard, struct drain *drain);
