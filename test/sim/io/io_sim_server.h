/* io_sim_server.h: puts a server on a simulated network and disk. */
#pragma once

#include "shards/runtime/server.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/snapshot_budget.h"
#include "shards/storage/persistence/snapshot_path.h"
#include "test/sim/io/io_sim.h"

/* Makes a new server use the network, the clock and one disk of `sim`, which it borrows. Call it before any shard is
 * set up. */
static inline void io_sim_attach_server(struct server *server, struct io_sim *sim, unsigned disk) {
    server->backend = io_sim_backend(sim);
    server->fs = io_sim_fs(sim, disk);
    server->aof->journal_bytes = 4096;                   /* small, so that the commit journal often fills */
    server->snapshot_budget->cgroups.root = "/dev/null"; /* the host's free memory must not decide anything */
    snapshot_path_note_initial(server);
}
