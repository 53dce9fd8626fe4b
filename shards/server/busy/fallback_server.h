/* fallback_server.h: answers new connections on the main thread while shard 0 is stuck (watchdog.h).
 *
 * It runs AUTH and SHUTDOWN NOSAVE, with the checks of ACL and protected mode, and replies BUSY to everything else. It
 * does not serve the shard ports. It never waits for a client. Main thread only. */
#pragma once

struct server;

/* The state of the fallback server. Initialize it with zeros. Fields are private. */
struct fallback_server {
    struct fallback_client *clients; /* oldest first; NULL unless it is serving */
    unsigned count;
};

/* Accepts the waiting connections, and answers what they have sent so far. May end the process. Beyond a few hundred
 * connections it closes the oldest. */
void fallback_server_serve(struct fallback_server *fallback, struct server *server);

/* Stops serving, and passes the connections to shard 0. A connection whose state shard 0 could not continue is closed
 * instead: one that uses TLS, has run AUTH, has tried to begin a transaction, or has sent part of a command. Does
 * nothing if the fallback server is not serving. */
void fallback_server_end(struct fallback_server *fallback, struct server *server);
