/* logger.c: formats each line on the stack and writes it in one call, so lines of different threads never
 * interleave.
 *
 * Like Redis, it opens the log file for each write, so log rotation needs no signal. Log lines are too rare for the
 * two extra system calls to matter. */
#include "core/log/logger.h"

#include "core/base/time_units.h"
#include "core/config/sections/process.h"
#include "core/io/io_system.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum {
    LOGGER_MESSAGE_MAX = 2048,
    LOGGER_LINE_MAX = 6 * LOGGER_MESSAGE_MAX + 256, /* JSON may need six bytes for one */
};

static const char LOGGER_SYSTEM_SOCKET[] = "/dev/log";

void logger_set_level(struct logger *logger, enum loglevel level) {
    atomic_store(&logger->level, (int)level);
}

void logger_configure(struct logger *logger, const struct config *config) {
    logger_set_level(logger, config_process(config)->loglevel);
    atomic_store(&logger->format, (int)config_process(config)->log_format);
    atomic_store(&logger->timestamp, (int)config_process(config)->log_timestamp_format);
    atomic_store(&logger->hides_user_data, config_process(config)->hide_user_data_from_log);
}

bool logger_open(struct logger *logger, const struct config *config) {
    logger_configure(logger, config);
    if (config_process(config)->syslog_enabled)
        logger->system = system_log_open(LOGGER_SYSTEM_SOCKET, config_process(config)->syslog_ident,
                                         config_process(config)->syslog_facility);
    logger->is_sentinel = config->is_sentinel;
    logger->fd = STDOUT_FILENO;
    logger->path = config_process(config)->logfile && config_process(config)->logfile[0]
                       ? config_process(config)->logfile
                       : NULL;
    int fd = logger_begin(logger);
    logger_end(logger, fd);
    return fd >= 0;
}

void logger_close(struct logger *logger) {
    logger->path = NULL;
    logger->fd = -1;
    system_log_close(logger->system);
    logger->system = NULL;
}

int logger_begin(const struct logger *logger) {
    return logger->path ? open(logger->path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644) : logger->fd;
}

void logger_end(const struct logger *logger, int fd) {
    if (logger->path && fd >= 0)
        close(fd);
}

void logger_put(const struct logger *logger, struct bytes text) {
    int fd = logger_begin(logger);
    ssize_t written = fd >= 0 ? write(fd, text.ptr, text.len) : 0;
    (void)written;
    logger_end(logger, fd);
}

/* ---- formats ---- */

static const struct {
    char symbol;
    const char *name;
} logger_levels[] = {
    [LOGLEVEL_DEBUG] = {'.', "debug"},     [LOGLEVEL_VERBOSE] = {'-', "info"},
    [LOGLEVEL_NOTICE] = {'*', "notice"},   [LOGLEVEL_WARNING] = {'#', "warning"},
    [LOGLEVEL_NOTHING] = {'#', "warning"},
};

static void logger_format_time(enum log_timestamp format, char *to, size_t size) {
    struct timespec now = io_timespec(io_clock_ns(CLOCK_REALTIME));
    struct tm local;
    char date[32];
    localtime_r(&now.tv_sec, &local);
    int ms = (int)(now.tv_nsec / NS_PER_MS), offset_minutes = (int)(local.tm_gmtoff / 60);
    switch (format) {
    case LOG_TIMESTAMP_LEGACY:
        strftime(date, sizeof date, "%d %b %Y %H:%M:%S", &local);
        snprintf(to, size, "%s.%03d", date, ms);
        break;
    case LOG_TIMESTAMP_ISO8601:
        strftime(date, sizeof date, "%Y-%m-%dT%H:%M:%S", &local);
        snprintf(to, size, "%s.%03d%c%02d:%02d", date, ms, offset_minutes < 0 ? '-' : '+',
                 abs(offset_minutes) / 60, abs(offset_minutes) % 60);
        break;
    case LOG_TIMESTAMP_MILLISECONDS:
        snprintf(to, size, "%" PRId64, (int64_t)now.tv_sec * MS_PER_S + ms);
        break;
    }
}

/* Writes the message as a quoted string of JSON or logfmt, which share these escapes. Bytes above ASCII count as
 * Latin-1, so that the line is valid whatever the message holds. Returns the length. */
static size_t logger_quote(const char *message, char *to) {
    char *at = to;
    *at++ = '"';
    for (const unsigned char *c = (const unsigned char *)message; *c; c++) {
        if (*c < ' ' || *c > '~') {
            at += snprintf(at, sizeof "\\u0000", "\\u%04x", *c);
            continue;
        }
        if (*c == '"' || *c == '\\')
            *at++ = '\\';
        *at++ = (char)*c;
    }
    *at++ = '"';
    return (size_t)(at - to);
}

static void logger_write(const struct logger *logger, enum loglevel level, const char *message) {
    char line[LOGGER_LINE_MAX], time[80] = "";
    bool is_replica = atomic_load(&logger->is_replica);
    const char *role = logger->is_sentinel ? "sentinel" : is_replica ? "replica" : "primary";
    size_t len = 0;
    logger_format_time((enum log_timestamp)atomic_load(&logger->timestamp), time, sizeof time);
    switch ((enum log_format)atomic_load(&logger->format)) {
    case LOG_FORMAT_LEGACY:
        len = (size_t)snprintf(line, sizeof line, "%d:%c %s %c %s", (int)getpid(),
                               logger->is_sentinel ? 'X'
                               : is_replica        ? 'S'
                                                   : 'M',
                               time, logger_levels[level].symbol, message);
        break;
    case LOG_FORMAT_LOGFMT:
        len = (size_t)snprintf(line, sizeof line,
                               "pid=%d role=%s timestamp=\"%s\" level=%s message=", (int)getpid(), role, time,
                               logger_levels[level].name);
        len += logger_quote(message, line + len);
        break;
    case LOG_FORMAT_JSON:
        len = (size_t)snprintf(
            line, sizeof line,
            "{\"pid\":%d,\"role\":\"%s\",\"timestamp\":\"%s\",\"level\":\"%s\",\"message\":", (int)getpid(),
            role, time, logger_levels[level].name);
        len += logger_quote(message, line + len);
        line[len++] = '}';
        break;
    }
    line[len++] = '\n';
    if (logger->system)
        system_log_send(logger->system, level, bytes_cstr(message));
    logger_put(logger, bytes_of(line, len));
}

/* ---- logging ---- */

void logger_log(const struct logger *logger, enum loglevel level, const char *format, ...) {
    if ((int)level < atomic_load_explicit(&logger->level, memory_order_relaxed) || logger->fd < 0)
        return;
    char message[LOGGER_MESSAGE_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(message, sizeof message, format, args);
    va_end(args);
    logger_write(logger, level, message);
}

void logger_log_detail(const struct logger *logger, enum loglevel level, const char *detail,
                       const char *format, ...) {
    char subject[LOGGER_MESSAGE_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(subject, sizeof subject, format, args);
    va_end(args);
    size_t shown = strcspn(detail, atomic_load(&logger->hides_user_data) ? "'(" : "");
    logger_log(logger, level, "%s: %.*s%s", subject, (int)shown, detail,
               detail[shown] ? "[hidden by hide-user-data-from-log]" : "");
}
