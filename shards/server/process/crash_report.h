/* crash_report.h: logs a crash report with the signal, registers, stack trace and shard states.
 *
 * The report has no user data: it gives only the name and the argument lengths of the running command. */
#pragma once

struct server;

/* Makes SIGSEGV, SIGBUS, SIGFPE, SIGILL and SIGABRT log a report before their default action, if crash-log-enabled is
 * set. Signal handlers are process-wide, so a later call replaces `server`. */
void crash_configure(struct server *server);

/* Disables the report. */
void crash_stop(void);
