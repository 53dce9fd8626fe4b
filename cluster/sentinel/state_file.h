/* state_file.h: the persistent state, as `sentinel` lines of the configuration file. */
#pragma once

#include "cluster/sentinel/state.h"

/* Saves now. False: the state stays dirty and sentinel_save_if_dirty retries. */
bool sentinel_save(struct sentinel *s);
void sentinel_save_if_dirty(struct sentinel *s);

/* Saves now and replies +OK, or an error that says the change is in effect but not saved. */
void sentinel_save_and_reply(struct sentinel *s, const struct sentinel_request *r);
