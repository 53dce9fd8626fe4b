/* busy_commands.h: runs the commands that are allowed while a script is busy, such as SCRIPT KILL and SHUTDOWN NOSAVE.
 *
 * Call these functions only on the own thread of the connection's shard. */
#pragma once

struct conn;
struct request;
struct shard;

/* Runs a command that is allowed while a script is busy, on the connection's shard, and answers it. */
void busy_commands_run(struct shard *shard, struct conn *conn, struct request *request);

/* For a command that is allowed while a script is busy, and that would go to shard 0, which may be the busy shard. With
 * `is_busy`, runs it here and returns true. Otherwise returns false, after telling the watchdog if it is SHUTDOWN
 * NOSAVE. */
bool busy_commands_takes(struct shard *shard, struct conn *conn, struct request *request, bool is_busy);
