/* redis_aof.c: a window that slides over commands.
 *
 * When a MULTI comes, the reader first walks on to its EXEC and then goes back: so a transaction that was cut off by
 * a crash is known before any of it has run. It is read twice, and needs no memory.
 *
 *   I1  `next` is where a command, an annotation or the end stands, and lies in the window or right behind it.
 *   I2  the parser stands at the beginning of a command whenever the window moves to another offset. */
#include "persist/aof/redis_aof.h"

#include "core/base/mem.h"

enum { LOG_WINDOW_BYTES = 256 << 10, LOG_ANNOTATION_MAX = 1024 };

void redis_aof_open(struct redis_aof *log, struct io_fs *fs, int fd, uint64_t offset) {
    *log = (struct redis_aof){.fs = fs, .fd = fd, .valid = offset, .next = offset, .window_at = offset};
    resp_parser_init(&log->parser);
}

void redis_aof_close(struct redis_aof *log) {
    resp_parser_deinit(&log->parser);
    mem_free(log->window);
    log->window = NULL;
}

/* Moves the window to `next` and fills it, with more room when it held no more than what is still needed. False:
 * nothing came, because the file ends there or has a fault. */
static bool log_slide(struct redis_aof *log) {
    size_t gone = (size_t)(log->next - log->window_at);
    size_t left = log->window_len - gone, got = 0;
    if (log->is_last || log->fault != ERR_OK)
        return false;
    if (left > 0 && gone > 0)
        memmove(log->window, log->window + gone, left);
    log->window_at = log->next;
    if (left >= log->window_cap / 2) {
        log->window_cap = log->window_cap ? log->window_cap * 2 : LOG_WINDOW_BYTES;
        log->window = mem_realloc(log->window, log->window_cap);
    }
    if (log->on_piece)
        log->fault = log->on_piece(log->ctx, log->window_at + left);
    if (log->fault == ERR_OK)
        log->fault = io_fs_read(log->fs, log->fd, log->window + left, log->window_cap - left,
                                log->window_at + left, &got);
    if (log->fault != ERR_OK)
        got = 0;
    log->is_last = got < log->window_cap - left;
    log->window_len = left + got;
    return got > 0;
}

/* What the window has from `next` on. */
static struct bytes log_rest(const struct redis_aof *log) {
    size_t gone = (size_t)(log->next - log->window_at);
    if (log->window == NULL)
        return BYTES_NONE;
    return bytes_of(log->window + gone, log->window_len - gone);
}

/* Goes back to an offset that was read. */
static void log_return(struct redis_aof *log, uint64_t offset) {
    log->next = offset;
    if (offset >= log->window_at)
        return;
    log->window_at = offset;
    log->window_len = 0;
    log->is_last = false;
}

/* Passes over a line that begins with '#'; false when its end does not come. */
static bool log_pass_annotation(struct redis_aof *log) {
    for (;;) {
        struct bytes rest = log_rest(log);
        const char *end = memchr(rest.ptr, '\n', rest.len);
        if (end) {
            log->next += (uint64_t)(end + 1 - rest.ptr);
            return true;
        }
        if (rest.len > LOG_ANNOTATION_MAX || !log_slide(log))
            return false;
    }
}

/* The next command of whatever kind. */
static enum redis_aof_result log_read(struct redis_aof *log) {
    for (;;) {
        struct bytes rest = log_rest(log);
        if (rest.len == 0 && !log_slide(log))
            return log->fault != ERR_OK ? REDIS_AOF_FAULT : REDIS_AOF_END;
        rest = log_rest(log);
        if (rest.ptr[0] == '#' && !resp_parser_is_midway(&log->parser)) {
            if (!log_pass_annotation(log))
                return log->fault != ERR_OK ? REDIS_AOF_FAULT : log->is_last ? REDIS_AOF_TORN : REDIS_AOF_BAD;
            continue;
        }
        size_t used;
        enum resp_status status = aof_command_parse(&log->parser, rest, &used);
        if (status == RESP_ERROR)
            return REDIS_AOF_BAD;
        if (status == RESP_COMMAND) {
            log->command = (struct aof_command){log->parser.argv, log->parser.argc, log->next};
            log->next += used;
            return REDIS_AOF_COMMAND;
        }
        if (!log_slide(log))
            return log->fault != ERR_OK ? REDIS_AOF_FAULT : REDIS_AOF_TORN;
    }
}

static bool log_is_word(const struct redis_aof *log, const char *word) {
    return log->parser.argc == 1 && bytes_is_word(log->parser.argv[0], word);
}

/* Behind a MULTI: looks for its EXEC, and comes back when it is there. */
static enum redis_aof_result log_find_exec(struct redis_aof *log) {
    uint64_t first = log->next;
    for (;;) {
        enum redis_aof_result found = log_read(log);
        if (found == REDIS_AOF_END)
            return REDIS_AOF_TORN;
        if (found != REDIS_AOF_COMMAND)
            return found;
        if (!log_is_word(log, "EXEC"))
            continue;
        log->exec_end = log->next;
        log_return(log, first);
        return REDIS_AOF_COMMAND;
    }
}

enum redis_aof_result redis_aof_next(struct redis_aof *log) {
    for (;;) {
        if (log->exec_end == 0)
            log->valid = log->next;
        enum redis_aof_result found = log_read(log);
        if (found == REDIS_AOF_END)
            log->valid = log->next;
        if (found != REDIS_AOF_COMMAND)
            return found;
        if (log->exec_end != 0 && log->next == log->exec_end) {
            log->exec_end = 0;
            continue;
        }
        if (!log_is_word(log, "MULTI"))
            return REDIS_AOF_COMMAND;
        found = log_find_exec(log);
        if (found != REDIS_AOF_COMMAND)
            return found;
    }
}
