/* logger.c: formats each line on the stack and writes it in one call, so lines of different threads never
 * interleave.
 *
 * Like Redis, it opens the log file for each write, so log rotation needs no signal. Log lines are too rare for the
 * two extra system calls to matter. */
#include "core/log/logger.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { LOGGER_LINE_MAX = 2048 };

static const char LOGGER_SYSTEM_SOCKET[] = "/dev/log";

void logger_set_level(struct logger *logger, enum loglevel level) {
    atomic_store_explicit(&logger->level, (int)level, memory_order_relaxed);
}

bool logger_open(struct logger *logger, const struct config *config) {
    logger_set_level(logger, config->loglevel);
    if (config->syslog_enabled)
        logger->system = system_log_open(LOGGER_SYSTEM_SOCKET, config->syslog_ident, config->syslog_facility);
    logger->is_sentinel = config->is_sentinel;
    logger->fd = STDOUT_FILENO;
    logger->path = config->logfile && config->logfile[0] ? config->logfile : NULL;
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

static char logger_level_symbol(enum loglevel level) {
    switch (level) {
    case LOGLEVEL_DEBUG: return '.';
    case LOGLEVEL_VERBOSE: return '-';
    case LOGLEVEL_NOTICE: return '*';
    case LOGLEVEL_WARNING:
    case LOGLEVEL_NOTHING: return '#';
    }
    return ' ';
}

void logger_log(const struct logger *logger, enum loglevel level, const char *format, ...) {
    if ((int)level < atomic_load_explicit(&logger->level, memory_order_relaxed) || logger->fd < 0)
        return;
    char line[LOGGER_LINE_MAX];
    struct timespec now;
    struct tm local;
    clock_gettime(CLOCK_REALTIME, &now);
    localtime_r(&now.tv_sec, &local);
    char date[32];
    strftime(date, sizeof date, "%d %b %Y %H:%M:%S", &local);
    int at = snprintf(line, sizeof line, "%d:%c %s.%03ld %c ", (int)getpid(), logger->is_sentinel ? 'X' : 'M',
                      date, now.tv_nsec / 1000000, logger_level_symbol(level));
    va_list args;
    va_start(args, format);
    int more = vsnprintf(line + at, sizeof line - (size_t)at - 1, format, args);
    va_end(args);
    size_t len = strnlen(line, sizeof line - 2);
    if (logger->system)
        system_log_send(logger->system, level, bytes_of(line + at, len - (size_t)at));
    (void)more;
    line[len++] = '\n';
    logger_put(logger, bytes_of(line, len));
}
