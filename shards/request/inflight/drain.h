/* drain.h: waits until every command that has been admitted so far is out of flight.
 *
 * A coordinator checks a command (it *admits* it) some time before the key's owner runs it. So when `ACL SETUSER bob
 * -set` has been installed on all shards, a SET of bob's that was admitted a moment earlier may still be in an inbox.
 * It must not run after the +OK. A change of what may be admitted, such as ACL SETUSER or CLIENT PAUSE, therefore
 * *drains* before it replies.
 *
 * After a drain, each command that was admitted earlier has run on all its shards, or is back with its coordinator as a
 * blocked client or a retry, where it is checked again. The effects of the commands that have run count in the
 * replication offset. A drain costs four messages per shard, and a replication round. */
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
