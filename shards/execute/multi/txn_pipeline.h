/* txn_pipeline.h: runs the commands of a pipeline that has been sent as a transaction (multi_batch.is_pipeline).
 *
 * The client has not sent MULTI, so each command must do what it would do alone. It has its own time and its own check
 * of memory. The transaction is always an attempt (txn_retry.h). It fails and
 * asks for all shards wherever it would differ from single commands: if a command would be refused, or would wake a
 * blocked client that the later ones must find served. The coordinator then runs the commands in another way. */
#pragma once

struct exec;
struct multi_batch;

/* Runs the commands under x->undo, until they prove slow (turn.h), and sets batch->run_count. The reply is an
 * array, with nil for each command that has not run. Returns false if the attempt has failed. */
bool txn_pipeline_run(struct exec *x, struct multi_batch *batch);
