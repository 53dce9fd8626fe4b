/* fallback_server.h: answers new connections on the main thread while shard 0 is stuck (watchdog.h).
 *
 * It runs AUTH and SHUTDOWN NOSAVE, with the checks of ACL and protected mode, and replies BUSY to everything else. It
 * does not serve the shard ports. It never waits for a client. Main thread only. */
#pragma once

struct server;

/* The state of the stand-in. Initialize it with zeros. Fields are private. */
struct stand_in {
    struct stand_in_client *clients; /* oldest first; NULL unless it is serving */
    unsigned count;
};

/* Accepts the waiting connections, and answers what they have sent so far. May end the process. Beyond a few hundred
 * connections it closes the oldest. */
void stand_in_serve(struct stand_in *stand_in, struct server *server);

/* Stops serving, and passes the connections to shard 0. A connection whose state shard 0 could not continue is closed
 * instead: one that uses TLS, has run AUTH, has tried to begin a transaction, or has sent part of a command. Does
 * nothing if the stand-in is not serving. */
void stand_in_end(struct stand_in *stand_in, struct server *server);
