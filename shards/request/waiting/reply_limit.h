/* reply_limit.h: how many replies a connection may have outstanding. The caller holds the coordinator's baton. */
#pragma once

#include "net/conn.h"

enum { REPLY_IN_FLIGHT_MAX = 1024 }; /* the most outstanding commands per connection */

/* True if the in-flight limits and the wait position (conn.h) allow the connection another command. */
bool reply_has_capacity(const struct conn *conn);

/* Schedules a suspended connection to resume if it is not paused and is well below its in-flight limit. */
void reply_check_resume(struct conn *conn);
