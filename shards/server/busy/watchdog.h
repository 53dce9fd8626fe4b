/* watchdog.h: ends the server on request while a shard's thread is stuck.
 *
 * A long command normally lets its shard answer BUSY and accept SHUTDOWN NOSAVE (script_busy.h). One that never checks
 * in, such as DEBUG SLEEP, leaves its thread *stuck*: it runs no event loop iteration for busy-reply-threshold plus
 * WATCHDOG_MARGIN_MS. The main thread notices this, and then
 *
 *   - exits for a SHUTDOWN NOSAVE that another shard has received, and for a signal if nothing has to be saved;
 *   - keeps new connections away from the stuck shard;
 *   - takes new connections itself if shard 0, which accepts them, is stuck (fallback_server.h).
 *
 * A shard that waits for the disk is not stuck; see disk_stall.h. But a server that is stopping has nothing left to
 * save, so the watchdog ends it if a file operation is stalled. The exception is a server that has yet to save the only
 * copy of its data in the keys file. A blocking read from flash is part of its command, so it does leave the shard
 * stuck. */
#pragma once

struct server;

enum { WATCHDOG_MARGIN_MS = 2000 }; /* an idle shard wakes at least once a second */

/* Watches the shards and their file I/O until every shard has closed. It may end the process. On the main thread. */
void watchdog_run(struct server *server);
