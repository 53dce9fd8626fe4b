/* setting.h: the steps that change min-replicas-to-ack ("Changing the setting" in REPLICATION.md). */
#pragma once

#include "test/sim/group/round.h"

void setting_raise_and_lower(struct round *round);
void setting_toggle(struct round *round);
void setting_off_with_one_node(struct round *round);
void setting_missed_by_replica(struct round *round);
