/* incremental.h: commands that finish as an incremental task (task.h), such as KEYS on a large database. */
#pragma once

struct exec;
struct exec_task;

/* engine_ops.defer: takes `rest`, runs it in slices and replies when it is done. `ctx` is the shard. */
void incremental_start(void *ctx, struct exec *x, struct exec_task *rest);
