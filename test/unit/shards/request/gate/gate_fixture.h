/* gate_fixture.h: a server of one shard, in which a test can put any reason of the gate in force. */
#pragma once

#include "core/config/sections/aof.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/snapshots.h"
#include "shards/request/gate/client_pause.h"
#include "shards/request/gate/gate_state.h"
#include "test/unit/shards/aof_fixture.h"

static struct aof_fixture fixture;
static struct config config;
static struct shard *shard;
static struct server *server;

static void begin(void) {
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, 1));
    server = fixture.server;
    shard = server->shards[0];
    config = *shard->engine.config;
    config_snapshots_mut(&config)->save.count = 1;
    shard->engine.config = &config;
}

static void end(void) {
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

static bool is_any_key([[maybe_unused]] const struct shard *owner, [[maybe_unused]] struct bytes key) {
    return true;
}

/* Brings the server into or out of the state in which this reason is in force, and as few others as possible. */
static void set_state(enum gate_reason reason, bool is_on) {
    config_replication_mut(&config)->replica_read_only = reason == GATE_DEMOTED || reason == GATE_READ_ONLY;
    config_replication_mut(&config)->replica_serve_stale_data = reason != GATE_STALE;
    config_replication_mut(&config)->replica_ignore_disk_write_errors = reason != GATE_REPLICA_AOF_ERROR;
    config_replication_mut(&config)->min_replicas_to_write = is_on && reason == GATE_TOO_FEW_REPLICAS;
    gate_configure(shard);
    switch (reason) {
    case GATE_LOADING:
    case GATE_SUPERSEDED:
    case GATE_SNAPSHOT_ERROR:
    case GATE_SNAPSHOT_STALL:
    case GATE_AOF_STALL:
    case GATE_BACKPRESSURE:
    case GATE_SEALED:
    case GATE_STREAM_PAUSED:
    case GATE_FAILOVER:
    case GATE_HANDOVER:
    case GATE_PROMOTION: gate_set(server, reason, is_on); break;
    case GATE_DEMOTED:
    case GATE_REPLICA: shard->engine.is_replica = is_on; break;
    case GATE_STALE:
    case GATE_READ_ONLY: server_set_primary(server, is_on ? "primary" : "", 1); break;
    case GATE_AOF_ERROR:
    case GATE_REPLICA_AOF_ERROR: gate_set_aof_fault(server, is_on ? ERR_NOSPACE : ERR_OK); break;
    case GATE_PAUSE_WRITES:
    case GATE_PAUSE_ALL:
        is_on ? client_pause_begin(shard, INT64_MAX, reason == GATE_PAUSE_ALL) : client_pause_end(shard);
        break;
    case GATE_HOLD: (is_on ? client_pause_hold : client_pause_release)(shard); break;
    case GATE_SOLO:
        client_pause_set_solo(shard, is_on ? CLIENT_PAUSE_SOLO_GRANTED : CLIENT_PAUSE_NO_SOLO);
        break;
    case GATE_KEYS_MOVING:
    case GATE_SLOTS_MOVING:
        gate_pause_keys(shard, is_on ? is_any_key : NULL, is_on && reason == GATE_SLOTS_MOVING);
        break;
    case GATE_TOO_FEW_REPLICAS:
    case GATE_REASON_COUNT: break;
    }
}

/* The verdict of the gate's table while these reasons are in force. */
static inline enum gate_verdict verdict_of(uint32_t reasons, enum gate_caller caller, uint32_t flags) {
    if (gate__select(reasons, caller, flags, GATE_WAIT) != 0)
        return GATE_WAIT;
    return gate__select(reasons, caller, flags, GATE_REFUSE) != 0 ? GATE_REFUSE : GATE_RUN;
}
