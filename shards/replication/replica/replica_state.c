/* replica_state.c: the transitions of a replica's states. Each table lists, per state, the states that may follow it.
 *
 *   link     DOWN -> HANDSHAKE -> SYNC -> UP          full sync
 *                    HANDSHAKE ---------> UP          partial resync
 *            DOWN -> PROMOTING                        no socket: a promotion applies the unapplied writes
 *            any state but DOWN -> CLOSING -> DOWN
 *
 *   data     INTACT -> DIVERGED -> LOST               a command fails, and the next full sync frees the data
 *            INTACT -> FLUSHED --> LOST               a full sync frees the data, and then fails
 *            any state -> INTACT                      a full sync succeeds, or the replica is promoted
 *
 * The target and the data outlast a link. The input and the fault are reset when the link is DOWN.
 *
 *   I1  There is a socket exactly in the states HANDSHAKE, SYNC and UP.
 *   I2  The link follows a new target only from state DOWN.
 *   I3  A link has at most one fault, because it applies nothing after the first. */
#include "shards/replication/replica/replica_state.h"

#define BIT(state) (1u << (state))

void replica_set_state(struct replica *replica, enum replica_link_state state) {
    static const unsigned next[] = {
        [REPLICA_LINK_DOWN] = BIT(REPLICA_LINK_HANDSHAKE) | BIT(REPLICA_LINK_PROMOTING),
        [REPLICA_LINK_HANDSHAKE] = BIT(REPLICA_LINK_SYNC) | BIT(REPLICA_LINK_UP) | BIT(REPLICA_LINK_CLOSING),
        [REPLICA_LINK_SYNC] = BIT(REPLICA_LINK_UP) | BIT(REPLICA_LINK_CLOSING),
        [REPLICA_LINK_UP] = BIT(REPLICA_LINK_CLOSING),
        [REPLICA_LINK_PROMOTING] = BIT(REPLICA_LINK_CLOSING),
        [REPLICA_LINK_CLOSING] = BIT(REPLICA_LINK_DOWN),
    };
    unsigned with_socket = BIT(REPLICA_LINK_HANDSHAKE) | BIT(REPLICA_LINK_SYNC) | BIT(REPLICA_LINK_UP);
    must(next[replica->state] & BIT(state));
    must((replica->socket != NULL) == ((with_socket & BIT(state)) != 0)); /* I1 */
    replica->state = state;
    if (state == REPLICA_LINK_DOWN) {
        dcheck(!replica->load && !replica->rounds && !replica->streams); /* I2 of replica_link.c */
        replica->input = REPLICA_INPUT_OPEN;
        replica->fault = REPLICA_FAULT_NONE;
    }
}

void replica_set_target(struct replica *replica, enum replica_target target) {
    static const unsigned next[] = {
        [REPLICA_TARGET_CURRENT] = BIT(REPLICA_TARGET_CHANGED) | BIT(REPLICA_TARGET_STOPPED),
        [REPLICA_TARGET_CHANGED] = BIT(REPLICA_TARGET_CHANGED) | BIT(REPLICA_TARGET_CURRENT),
        [REPLICA_TARGET_STOPPED] = BIT(REPLICA_TARGET_CHANGED),
    };
    must(next[replica->target] & BIT(target));
    must(target != REPLICA_TARGET_CURRENT || replica->state == REPLICA_LINK_DOWN); /* I2 */
    replica->target = target;
}

void replica_set_data(struct replica *replica, enum replica_data data) {
    static const unsigned next[] = {
        [REPLICA_DATA_INTACT] = BIT(REPLICA_DATA_DIVERGED) | BIT(REPLICA_DATA_FLUSHED),
        [REPLICA_DATA_DIVERGED] = BIT(REPLICA_DATA_DIVERGED) | BIT(REPLICA_DATA_LOST),
        [REPLICA_DATA_FLUSHED] = BIT(REPLICA_DATA_LOST),
        [REPLICA_DATA_LOST] = BIT(REPLICA_DATA_LOST),
    };
    must(data == REPLICA_DATA_INTACT || (next[replica->data] & BIT(data)));
    replica->data = data;
}

void replica_set_input(struct replica *replica, enum replica_input input) {
    must(replica->socket != NULL && input >= replica->input);
    replica->input = input;
}

void replica_set_fault(struct replica *replica, enum replica_fault fault) {
    must(replica->state != REPLICA_LINK_DOWN && replica->fault == REPLICA_FAULT_NONE); /* I3 */
    replica->fault = fault;
}

#undef BIT
