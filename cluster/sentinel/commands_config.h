/* commands_config.h: SENTINEL SET, CONFIG and DEBUG. Each writes one reply. */
#pragma once

#include "cluster/sentinel/state.h"

void sentinel_command_set(struct sentinel_group *group, const struct sentinel_request *r);
void sentinel_command_config(struct sentinel *s, const struct sentinel_request *r);
void sentinel_command_debug(struct sentinel *s, const struct sentinel_request *r);
