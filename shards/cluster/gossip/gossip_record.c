/* gossip_record.c: carries the slot record (cluster/gossip/moves.c) from a primary to its replicas. On shard 0.
 *
 *   primary   the revision is saved and applied -> replicas acknowledge it (repl_ack_wait.h) -> gossip_moves_confirm
 *   replica   gossip_moves_follow -> nodes.conf is saved -> the stream goes on, and so the record is acknowledged
 *
 * A replica waits for nodes.conf only under min-replicas-to-ack. A newer revision replaces one that is still waiting,
 * because each record is complete.
 *
 * The record travels as REPLCONF capa, which Redis and Valkey ignore. So all replicas share one stream, but only those
 * of Basalt learn the record. */
#include "core/config/sections/replication.h"
#include "shards/cluster/gossip/gossip_internal.h"
#include "shards/cluster/migration/migration.h"
#include "shards/replication/role/replication.h"

/* ---- on a primary ---- */

void gossip_record__begin(struct gossip_host *host, uint64_t revision) {
    struct gossip_record *record = &host->record;
    if (revision == record->revision)
        return;
    record->ack_wait = (struct repl_ack_wait){0};
    record->text.len = 0;
    const struct gossip *g = gossip_host__lock(host);
    record->revision = revision == gossip_moves_revision(g) ? revision : 0; /* or a later version follows */
    if (record->revision != 0)
        gossip_moves_put_record(g, &record->text);
    gossip_host__unlock(host);
}

static void confirm_revision(struct shard *shard, struct gossip_host *host) {
    uint64_t revision = host->record.revision;
    host->record.revision = 0;
    bool is_confirmed = gossip_moves_confirm(gossip_host__lock(host), revision);
    gossip_host__unlock(host);
    if (!is_confirmed)
        return;
    gossip_host__wake(host);
    cmd_cluster__note_confirmed(shard, revision);
    migration_note_confirmed(shard, revision);
}

uint64_t gossip_host_change_slots(struct server *server, const struct slot_change *change) {
    struct gossip *g = gossip_host__lock(server->gossip);
    uint64_t revision = gossip_change_slots(g, change);
    gossip_host__unlock_and_wake(server->gossip);
    return revision;
}

/* ---- on a replica ---- */

bool gossip_host_follow_slots(struct shard *shard, struct bytes text, const struct bytes *snapshot_task) {
    struct gossip_host *host = shard->server->gossip;
    bool is_snapshot = snapshot_task != NULL;
    if (is_snapshot && snapshot_task->len != 0)
        migration_follow_task(shard, *snapshot_task);
    if (host == NULL || host->is_stopped)
        return true;
    struct gossip_record *record = &host->record;
    if (!is_snapshot && bytes_equal(text, buf_bytes(&record->followed)))
        return record->unsaved_version == 0;
    record->followed.len = 0;
    buf_put_bytes(&record->followed, text);
    struct gossip *g = gossip_host__lock(host);
    gossip_moves_follow(g, text);
    if (config_replication(shard->engine.config)->min_replicas_to_ack != 0)
        record->unsaved_version = gossip_version(g);
    gossip_host__unlock_and_wake(host);
    atomic_store(&shard->wants_owner, true);
    return record->unsaved_version == 0;
}

static void check_saved(struct shard *shard, struct gossip_host *host) {
    gossip_host__lock(host);
    bool is_saved = host->is_stopped || host->saved_version >= host->record.unsaved_version;
    gossip_host__unlock(host);
    if (!is_saved)
        return;
    host->record.unsaved_version = 0;
    replication_note_slots_saved(shard);
}

void gossip_record__run(struct shard *shard, struct gossip_host *host) {
    struct gossip_record *record = &host->record;
    if (UNLIKELY(record->unsaved_version != 0))
        check_saved(shard, host);
    if (LIKELY(record->revision == 0) || host->is_stopped || shard->server->actor != NULL)
        return;
    if (repl_ack_wait_poll(shard, &record->ack_wait, buf_bytes(&record->text)))
        confirm_revision(shard, host);
}
