/* terms.h: checks that only the term decides who may write, and that the epochs follow it. */
#pragma once

#include "test/sim/group/deployment.h"

/* While force is allowed, an epoch may name a node without an election, and an earlier term may go on. */
void terms_allow_force(bool is_allowed);

/* Call it when the node at this port has acknowledged a write that a client began at `begun_ms`. */
void terms_check_acknowledgement(int port, int64_t begun_ms);

/* For io_sim_options.on_send. */
void terms_on_send(unsigned from_host, struct bytes data);

/* True if the run has acks, but the node has had them turned off at some time since `since_ms`. */
bool terms_has_waived_acks(int port, int64_t since_ms);

/* Call it before sending FAILOVER to a primary. */
void terms_note_exchange(void);

/* The machines of this group are about to be deployed with empty disks, as a new group. */
void terms_note_new_group(const struct group *group);
