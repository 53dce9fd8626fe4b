/* redis_aof.c: parses commands from a sliding window over the file.
 *
 * At MULTI the reader looks ahead for EXEC and then rewinds, so a truncated transaction is detected before any of it
 * runs. Reading it twice avoids buffering it.
 *   I1  `next` is at a command, an annotation or the end of the file, inside the window or at its end.
 *   I2  The parser is at a command boundary whenever the reader seeks. */
#include "persist/aof/redis_aof.h"

#include "core/base/mem.h"
#include "core/base/num.h"

enum { WINDOW_BYTES = 256 << 10, ANNOTATION_BYTES_MAX = 1024 };

void redis_aof_open(struct redis_aof *aof, struct io_fs *fs, int fd, uint64_t offset) {
    *aof = (struct redis_aof){.fs = fs, .fd = fd, .valid = offset, .next = offset, .window_at = offset};
    resp_parser_init(&aof->parser);
}

void redis_aof_close(struct redis_aof *aof) {
    resp_parser_deinit(&aof->parser);
    mem_free(aof->window);
    aof->window = NULL;
}

/* Slides the window to `next` and refills it, doubling it if at least half is still needed. Returns false at the end
 * of the file or on error. */
static bool refill(struct redis_aof *aof) {
    size_t consumed = (size_t)(aof->next - aof->window_at);
    size_t left = aof->window_len - consumed, got = 0;
    if (aof->is_last || aof->fault != ERR_OK)
        return false;
    if (left > 0 && consumed > 0)
        memmove(aof->window, aof->window + consumed, left);
    aof->window_at = aof->next;
    if (left >= aof->window_cap / 2) {
        aof->window_cap = aof->window_cap ? aof->window_cap * 2 : WINDOW_BYTES;
        aof->window = mem_realloc(aof->window, aof->window_cap);
    }
    if (aof->on_chunk)
        aof->fault = aof->on_chunk(aof->ctx, aof->valid);
    if (aof->fault == ERR_OK)
        aof->fault = io_fs_read(aof->fs, aof->fd, aof->window + left, aof->window_cap - left,
                                aof->window_at + left, &got);
    if (aof->fault != ERR_OK)
        got = 0;
    aof->is_last = got < aof->window_cap - left;
    aof->window_len = left + got;
    return got > 0;
}

/* The buffered bytes from `next` on. */
static struct bytes buffered(const struct redis_aof *aof) {
    size_t consumed = (size_t)(aof->next - aof->window_at);
    if (aof->window == NULL)
        return BYTES_NONE;
    return bytes_of(aof->window + consumed, aof->window_len - consumed);
}

/* Seeks back to an earlier offset. */
static void seek_back(struct redis_aof *aof, uint64_t offset) {
    aof->next = offset;
    if (offset >= aof->window_at)
        return;
    aof->window_at = offset;
    aof->window_len = 0;
    aof->is_last = false;
}

/* Records the time of a "#TS:seconds" annotation. `line` includes the CR but not the LF. */
static void note_timestamp(struct redis_aof *aof, struct bytes line) {
    const size_t prefix = sizeof "#TS:" - 1;
    uint64_t seconds;
    if (line.len > prefix && memcmp(line.ptr, "#TS:", prefix) == 0 &&
        num_parse_uint((struct bytes){line.ptr + prefix, line.len - prefix - 1}, &seconds) &&
        seconds > aof->timestamp_s)
        aof->timestamp_s = seconds;
}

/* Skips a line that begins with '#'. Returns false if it is unterminated. */
static bool skip_annotation(struct redis_aof *aof) {
    for (;;) {
        struct bytes rest = buffered(aof);
        const char *end = memchr(rest.ptr, '\n', rest.len);
        if (end) {
            note_timestamp(aof, (struct bytes){rest.ptr, (size_t)(end - rest.ptr)});
            aof->next += (uint64_t)(end + 1 - rest.ptr);
            return true;
        }
        if (rest.len > ANNOTATION_BYTES_MAX || !refill(aof))
            return false;
    }
}

/* Reads the next command, including MULTI and EXEC. */
static enum redis_aof_result read_command(struct redis_aof *aof) {
    for (;;) {
        struct bytes rest = buffered(aof);
        if (rest.len == 0 && !refill(aof))
            return aof->fault != ERR_OK ? REDIS_AOF_FAULT : REDIS_AOF_END;
        rest = buffered(aof);
        if (rest.ptr[0] == '#' && !resp_parser_is_midway(&aof->parser)) {
            if (!skip_annotation(aof))
                return aof->fault != ERR_OK ? REDIS_AOF_FAULT : aof->is_last ? REDIS_AOF_TORN : REDIS_AOF_BAD;
            continue;
        }
        size_t used;
        enum resp_status status = aof_command_parse(&aof->parser, rest, &used);
        if (status == RESP_ERROR)
            return REDIS_AOF_BAD;
        if (status == RESP_COMMAND) {
            aof->command =
                (struct aof_command){.argv = aof->parser.argv, .argc = aof->parser.argc, .offset = aof->next};
            aof->next += used;
            return REDIS_AOF_COMMAND;
        }
        if (!refill(aof))
            return aof->fault != ERR_OK ? REDIS_AOF_FAULT : REDIS_AOF_TORN;
    }
}

static bool is_command(const struct redis_aof *aof, const char *word) {
    return aof->parser.argc == 1 && bytes_is_word(aof->parser.argv[0], word);
}

/* After MULTI: looks for EXEC and rewinds if it is found. */
static enum redis_aof_result find_exec(struct redis_aof *aof) {
    uint64_t first = aof->next;
    for (;;) {
        enum redis_aof_result found = read_command(aof);
        if (found == REDIS_AOF_END)
            return REDIS_AOF_TORN;
        if (found != REDIS_AOF_COMMAND)
            return found;
        if (!is_command(aof, "EXEC"))
            continue;
        aof->exec_end = aof->next;
        seek_back(aof, first);
        return REDIS_AOF_COMMAND;
    }
}

enum redis_aof_result redis_aof_next(struct redis_aof *aof) {
    for (;;) {
        if (aof->exec_end == 0)
            aof->valid = aof->next;
        enum redis_aof_result found = read_command(aof);
        if (found == REDIS_AOF_END)
            aof->valid = aof->next;
        if (found != REDIS_AOF_COMMAND)
            return found;
        if (aof->exec_end != 0 && aof->next == aof->exec_end) {
            aof->exec_end = 0;
            continue;
        }
        if (!is_command(aof, "MULTI"))
            return REDIS_AOF_COMMAND;
        found = find_exec(aof);
        if (found != REDIS_AOF_COMMAND)
            return found;
    }
}
