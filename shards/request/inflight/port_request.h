/* port_request.h: how a request from a shard port differs from others.
 *
 * With `shard-ports yes`, each shard has a port of its own and presents itself as a node of a cluster. Cluster clients
 * send some commands to every node and combine the replies, so they would count each key of DBSIZE once per shard. Such
 * a command therefore either covers only the port's shard, which is the request's coordinator, or tolerates that the
 * same command on another port has done the work. The caller holds the shard's baton. */
#pragma once

#include "shards/runtime/shard.h"

enum { PORT_REQUEST_HISTORY = 128 };

/* The latest server-wide commands that succeeded on a shard port; older ones are overwritten. Shard 0 only. */
struct port_history {
    unsigned next;
    struct port_history_entry {
        uint64_t hash;          /* the hash of the command's arguments */
        struct shard_set ports; /* the ports on which the command has been answered */
    } entries[PORT_REQUEST_HISTORY];
};

/* True if the request came from a shard port. Any thread. */
static inline bool port_request_is(const struct request *r) {
    return r->to.conn != NULL && r->to.conn->is_shard_port; /* constant */
}

/* True if the shard (NULL during replay) is running a request from a shard port. */
static inline bool port_request_is_running(const struct shard *shard) {
    return shard != NULL && shard->run->request != NULL && port_request_is(shard->run->request);
}

/* For statistics: true if the reply includes this shard. */
static inline bool port_request_covers(const struct request *r, unsigned shard_index) {
    return !port_request_is(r) || r->to.coordinator == shard_index;
}

/* True for the SCOPE_ALL commands that a shard port runs on its own shard only. A flush also runs on the others if it
 * has search indexes to drop. */
bool port_request_is_local(const struct shard *shard, const struct command *command);

/* On shard 0: records that the running command has succeeded, if it came from a shard port. */
void port_request_note_done(const struct exec *x);

/* On shard 0: true, once per port, if the same command has succeeded on another shard port. */
bool port_request_take_repeat(const struct exec *x);
