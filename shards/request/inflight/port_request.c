/* port_request.c: recognises the copies of a command that a client has sent to all shard ports.
 *
 * On a shard port, commands differ from those on the main port as follows:
 *
 *   - Keys in one slot of another shard get MOVED. Keys in several slots, and MULTI, run as usual.
 *   - DBSIZE, KEYS, SCAN, RM, RANDOMKEY, the flushes, keyspace events, CLIENT LIST, PUBSUB and the counters of INFO
 *     cover only the port's shard. A flush still drops all search indexes, and with replicas or tracking it reports
 *     each key.
 *   - FUNCTION LOAD, DELETE and RESTORE, BGSAVE and BGREWRITEAOF apply to the server. The first does the work, and
 *     the same command then succeeds once on each other port, unless the library has changed in between.
 *   - CLUSTER only describes the topology, and counts or lists a slot's keys by reading all keys of the shard.
 *
 * All other commands apply to the whole server, such as PUBLISH, searches, label queries, CONFIG SET and SHUTDOWN. So
 * do the figures of INFO on the process's memory, CPU time and replication. A flush that reports each key pauses its
 * shard meanwhile, and only FLUSHALL on the main port is sure to leave an empty RDB file.
 *
 * MOVED corrects a client's stale map of the slots. A command that spans slots is not refused, because the server can
 * run it. */
#include "shards/request/inflight/port_request.h"

#include "shards/runtime/server.h"

bool port_request_is_local(const struct shard *shard, const struct command *command) {
    return command->scope == SCOPE_ALL &&
           ((command->flags & CMD_READONLY) || command->merge == MERGE_CURSOR ||
            (command_has(command, TRAIT_FLUSHES) && shard->engine.indexes.count == 0));
}

static uint64_t arguments_hash(const struct exec *x) {
    uint64_t hash = x->engine->hash_seed;
    for (int i = 0; i < x->argc; i++)
        hash = keyhash_hash(x->argv[i], hash);
    return hash;
}

static struct port_history_entry *history_find(struct port_history *history, uint64_t hash) {
    for (unsigned i = 0; i < PORT_REQUEST_HISTORY; i++)
        if (history->entries[i].hash == hash)
            return &history->entries[i];
    return NULL;
}

void port_request_note_done(const struct exec *x) {
    const struct shard *shard = x->host;
    if (!port_request_is_running(shard))
        return;
    struct port_history *history = shard->server->port_history;
    uint64_t hash = arguments_hash(x);
    struct port_history_entry *entry = history_find(history, hash);
    if (!entry)
        entry = &history->entries[history->next++ % PORT_REQUEST_HISTORY];
    *entry = (struct port_history_entry){.hash = hash};
    shard_set_add(&entry->ports, shard->run->request->to.coordinator);
}

bool port_request_take_repeat(const struct exec *x) {
    const struct shard *shard = x->host;
    if (!port_request_is_running(shard))
        return false;
    struct port_history_entry *entry = history_find(shard->server->port_history, arguments_hash(x));
    if (!entry || shard_set_has(&entry->ports, shard->run->request->to.coordinator))
        return false;
    shard_set_add(&entry->ports, shard->run->request->to.coordinator);
    return true;
}
