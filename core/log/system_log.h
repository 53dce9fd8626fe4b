/* system_log.h: sends lines to syslog, one datagram each (RFC 3164):
 *
 *   <133>Nov 22 16:01:02 redis[12345]: Ready to accept connections
 *
 * The number is facility * 8 + severity. syslog(3) keeps its socket and ident in globals, which two servers in one
 * process would share. Each line is addressed by path, so a restarted daemon is found again. Sending never blocks;
 * undeliverable lines are dropped. Any thread. */
#pragma once

#include "core/config/config.h"

struct system_log;

/* Gives a sender for the socket at `path`, which need not exist yet. Copies `path` and `ident`. Returns NULL if the
 * path is too long or no socket can be created. */
struct system_log *system_log_open(const char *path, const char *ident, enum syslog_facility facility);

/* Closes and frees it. Accepts NULL. */
void system_log_close(struct system_log *log);

void system_log_send(const struct system_log *log, enum loglevel level, struct bytes text);
