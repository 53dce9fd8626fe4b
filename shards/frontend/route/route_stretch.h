/* route_stretch.h: keeps other clients out of a short pipeline in which a command must wait.
 *
 * The commands of a short pipeline normally share one multicast (route.c). A wait (route_wait.h) would divide them, and
 * so would a command that may take a later place, such as a script that is retried. That matters only between two
 * commands on data:
 *
 *   HELLO 3; SELECT 1; GET a; DEL a     the wait comes before all data
 *   INFO; CLIENT LIST; CONFIG GET save  there is no data
 *   HGETALL k; INFO; DEL k              another client's HINCRBY would be lost
 *   FCALL read 1 k; DEL k               likewise
 *
 * So the router looks through a pipeline before it begins. In the last two cases, the commands from the first on data
 * to the last are a *stretch*. A stretch runs as one transaction on its keys if that gives the same results
 * (route_stretch_txn.h), and otherwise as a solo (solo.h).
 *
 * Commands such as SINTER are often slow, and cannot be stopped once they are sent. So the first pipeline in which a
 * connection sends several is a stretch too, a *trial*. It is measured as it runs, and cut only if it proves slow.
 *
 * A command may also have to wait for the server: for a slow script (script_wait.h), or at the gate. Holding up the
 * others would prolong that. So its pipeline waits *ahead*, before its first command on data. Backpressure that begins
 * later lets it finish.
 *
 * Only on the own thread of the connection's shard. */
#pragma once

#include "shards/runtime/shard.h"

/* Call for each window that has a command that is not simple, or that is not the last of its pipeline. `needs` are
 * those of its commands (prefetch.h). Sends the commands of a stretch to the slow path. Returns the enum audience_kind
 * bits of later windows, because a short pipeline must wait for its audience before it begins.
 *
 * Looking into later windows parses them twice, which GET and SET cannot afford. So a pipeline that begins with a whole
 * window of such commands is looked through only among a connection's first few hundred commands, or once one of its
 * commands has had to wait. The earlier commands of that pipeline have not been sent yet. They are *retracted*, and the
 * pipeline begins again. With one shard or a shard port they have run, and the rest follows as a local solo. */
unsigned route_stretch_look_ahead(struct shard *shard, struct conn *conn, unsigned needs);

/* Call for an admitted command that has passed the gate. Returns true after suspending the connection, if the command
 * must wait for a script, or its pipeline must wait ahead. `is_busy` is what the caller has read from busy_is_any. */
bool route_stretch_waits_for_server(struct shard *shard, struct conn *conn, const struct conn_request *parsed,
                                    const struct request *request, bool is_busy);

/* Call for an admitted command that is about to be routed as `request`. Returns true if it must stay in the input,
 * because it begins a stretch. The connection is resumed when its turn has come, or the stretch has run. */
bool route_stretch_postpone(struct shard *shard, struct conn *conn, const struct conn_request *parsed,
                            const struct request *request);

/* Call when `parsed` has to wait for the intake (audience.h). May retract its pipeline. */
void route_stretch_note_intake_wait(struct shard *shard, struct conn *conn,
                                    const struct conn_request *parsed);

/* For a command with TRAIT_WAITS_UNORDERED that is being routed: true if it must wait in order instead. */
bool route_stretch_keeps_place(struct conn *conn, const struct conn_request *parsed);

/* Returns true after appending the error, for a script that has been killed in a transaction that has then failed. */
bool route_stretch_refuses(const struct conn *conn, const struct conn_request *parsed, struct buf *error);

/* Has the connection's remaining input looked through anew. Any holder of the baton may call it. */
void route_stretch_forget(struct conn *conn);
