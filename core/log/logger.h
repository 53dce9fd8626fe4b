/* logger.h: the server log, by default in Redis's format:
 *
 *   12345:M 22 Nov 2026 16:01:02.345 * Ready to accept connections
 *
 * The symbol is the level: . debug, - verbose, * notice, # warning. Any thread; each line is one write.
 * log-format selects logfmt or JSON instead, with the fields of Valkey. With syslog-enabled, lines also go to syslog
 * (system_log.h). */
#pragma once

#include "core/base/attr.h"
#include "core/config/config.h"
#include "core/log/system_log.h"

#include <stdarg.h>
#include <stdatomic.h>

struct logger {
    int fd;                 /* used when `path` is NULL; negative: logging is off */
    const char *path;       /* log file, borrowed from the configuration; or NULL */
    bool is_sentinel;       /* lines show the role X instead of M */
    atomic_bool is_replica; /* lines show the role S instead of M */
    atomic_bool hides_user_data;
    atomic_int format;         /* enum log_format */
    atomic_int timestamp;      /* enum log_timestamp */
    atomic_int level;          /* enum loglevel */
    struct system_log *system; /* NULL: syslog is off */
};

/* Applies logfile (empty: standard output), loglevel and the syslog directives. Returns false and sets errno if the
 * file cannot be opened. */
bool logger_open(struct logger *logger, const struct config *config);
void logger_close(struct logger *logger);

/* Returns a descriptor for writing to the log directly, as the crash handler does; negative if there is none. Pass
 * it to logger_end afterwards. Async-signal-safe. */
int logger_begin(const struct logger *logger);
void logger_end(const struct logger *logger, int fd);

/* Writes raw text, regardless of the log level. Any thread. */
void logger_put(const struct logger *logger, struct bytes text);

/* Sets the least severe level that is still logged. Any thread. */
void logger_set_level(struct logger *logger, enum loglevel level);

/* Applies loglevel, the two formats and hide-user-data-from-log. Any thread. */
void logger_configure(struct logger *logger, const struct config *config);

/* Writes the line if `level` is at least the logger's. */
void logger_log(const struct logger *logger, enum loglevel level, const char *format, ...) ATTR_PRINTF(3, 4);

/* Like logger_log, and appends ": " and `detail` to the message. The detail may contain keys and values, but only after
 * its first single quote or opening parenthesis. With hide-user-data-from-log, the detail is cut off at that
 * character. */
void logger_log_detail(const struct logger *logger, enum loglevel level, const char *detail,
                       const char *format, ...) ATTR_PRINTF(4, 5);
