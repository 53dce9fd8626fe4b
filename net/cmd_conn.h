/* cmd_conn.h: the part of the connection commands that scripts and transactions share. Any shard's thread. */
#pragma once

#include "core/exec/exec.h"

/* SELECT: stores `index` in *db_out and replies OK, or replies with an error and leaves *db_out unchanged. */
void cmd_conn_select(const struct engine *engine, struct bytes index, int *db_out, struct resp_out *out);
