/* resp_parse.c: the request parser.
 *
 * Most commands are small and arrive in one read, and parsing is a large share of their cost. But a command may also
 * span many reads, be a gigabyte long or have a million arguments. Supporting that must not slow the common case.
 *
 * One pass writes the argument views directly. Only if the input ends early is the state saved and the views converted
 * to offsets, because the buffer may move. They are converted back when the command is complete, so each argument is
 * converted at most once each way.
 *
 * For example, GET key arrives in two reads:
 *
 *   input                            result         state afterwards
 *   *2\r\n$3\r\nGET\r\n$3\r\nk       RESP_MORE      argv[0] holds the offset 8; at = 17, bulk_bytes = 3
 *   the same bytes, then ey\r\n      RESP_COMMAND   argv = {"GET", "key"}; 22 bytes are used
 *
 *   I1  Between calls the parser is either reset (at = scanned = args_done = 0, args_left = bulk_bytes = -1) or in a
 *       partial command.
 *   I2  In a partial command, argv[0 .. args_done) hold offsets, and `at` and `scanned` are within the last input.
 *   I3  args_cap grows only by doubling as arguments arrive, regardless of the declared count.
 *   I4  The result does not depend on how the input is split: line limits apply to the line's length, not to the amount
 *       buffered.
 *
 * Because of I4 an oversized inline command is always rejected, whereas Redis accepts one that arrives in a single
 * read. I4 has one exception: for a command that both exceeds query_max_bytes and is malformed, either error may be
 * reported.
 *
 * As in Redis, the byte after a CR and the two bytes after an argument are skipped unchecked. A NUL in a line is an
 * ordinary byte; Redis would buffer 64 KiB and then fail.
 *
 * Rejected alternatives: a bytewise state machine (several times slower), copying arguments (the engine copies what it
 * stores) and memchr for headers (typically four bytes long). */
#include "core/resp/resp_parse.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/base/text/text_lines.h"
#include "core/base/text/text_quoted.h"

#include <limits.h>
#include <stdio.h>

enum {
    ARGS_FIRST = 8,                /* initial capacity of argv */
    ARGS_KEEP = 1024,              /* argv up to this capacity is kept between commands */
    LENGTH_DIGITS_MAX = 18,        /* this many digits always fit an int64_t */
    UNAUTHENTICATED_ARGS_MAX = 10, /* as in Redis: limits buffering before AUTH */
    UNAUTHENTICATED_BULK_MAX = 16384,
};

#define NO_POSITION SIZE_MAX

/* ---- Lifecycle ---- */

static void parser_start_command(struct resp_parser *p) { /* I1 */
    p->args_done = 0;
    p->args_left = -1;
    p->bulk_bytes = -1;
    p->at = 0;
    p->scanned = 0;
}

void resp_parser_init(struct resp_parser *p) {
    *p = (struct resp_parser){.argv = NULL};
    parser_start_command(p);
}

void resp_parser_deinit(struct resp_parser *p) {
    mem_free(p->argv);
    mem_free(p->scratch);
    resp_parser_init(p);
}

void resp_parser_trim(struct resp_parser *p) {
    if (resp_parser_is_midway(p))
        return;
    mem_free(p->argv);
    mem_free(p->scratch);
    p->argv = NULL;
    p->scratch = NULL;
    p->args_cap = 0;
    p->argc = 0;
}

size_t resp_parser_memory(const struct resp_parser *p) {
    return (p->argv ? mem_usable(p->argv) : 0) + (p->scratch ? mem_usable(p->scratch) : 0);
}

struct resp_pending_arg resp_parser_unread_arg(struct resp_parser *p, struct bytes data) {
    must(p->bulk_bytes >= 0);
    struct resp_pending_arg arg = {p->args_done, p->at - 3, p->at, (size_t)p->bulk_bytes};
    while (data.ptr[arg.header_at] != '$')
        arg.header_at--;
    p->at = p->scanned = arg.header_at;
    p->need_bytes = p->at + 1;
    p->bulk_bytes = -1;
    return arg;
}

/* ---- Outcomes ---- */

ATTR_COLD static enum resp_status parser_fail(struct resp_parser *p, const char *error) {
    p->error = error;
    return RESP_ERROR;
}

ATTR_COLD static enum resp_status parser_too_long(struct resp_parser *p) {
    p->is_silent = true;
    return parser_fail(p, "Protocol error: query buffer limit exceeded");
}

/* Requests more input; `need` is the total length required to make progress. */
static enum resp_status parser_need(struct resp_parser *p, const struct resp_limits *limits, size_t need) {
    if (limits->query_max_bytes && need > limits->query_max_bytes)
        return parser_too_long(p);
    p->need_bytes = need;
    return RESP_MORE;
}

static enum resp_status parser_done(struct resp_parser *p, const struct resp_limits *limits, size_t argc,
                                    size_t used, size_t *used_out) {
    parser_start_command(p);
    if (UNLIKELY(limits->query_max_bytes && used > limits->query_max_bytes))
        return parser_too_long(p); /* I4 */
    p->argc = (int)argc;
    *used_out = used;
    return RESP_COMMAND;
}

ATTR_COLD static void parser_grow_args(struct resp_parser *p) { /* I3 */
    size_t cap = p->args_cap ? 2 * p->args_cap : ARGS_FIRST;
    p->argv = mem_realloc(p->argv, cap * sizeof *p->argv);
    p->args_cap = cap;
}

/* Releases buffers that only the previous command needed. */
ATTR_COLD static void parser_shrink(struct resp_parser *p) {
    mem_free(p->scratch);
    p->scratch = NULL;
    if (p->args_cap > ARGS_KEEP && (size_t)p->argc < p->args_cap / 4)
        resp_parser_trim(p);
}

/* ---- Lines ---- */

/* Offset of the first `end_byte` within inline_max_bytes of `at`, or NO_POSITION. Sets p->error to `too_big` if the
 * limit was exceeded. */
static size_t find_line_end(struct resp_parser *p, const struct resp_limits *limits, struct bytes data,
                            size_t at, char end_byte, const char *too_big) {
    size_t from = MAX_OF(p->scanned, at);
    bool is_over = data.len - at > limits->inline_max_bytes;
    size_t stop = is_over ? at + limits->inline_max_bytes + 1 : data.len;
    const char *found = from < stop ? memchr(data.ptr + from, end_byte, stop - from) : NULL;
    if (found) {
        p->scanned = (size_t)(found - data.ptr);
        return p->scanned;
    }
    p->scanned = data.len;
    if (is_over)
        parser_fail(p, too_big);
    return NO_POSITION;
}

/* Fast path for a complete, short, canonical length line; `ptr` is just past the type byte. Returns the end of the
 * line, or NULL to fall back to read_length_slow. */
static inline const char *read_length(const char *ptr, const char *end, int64_t *value_out) {
    if (UNLIKELY(end - ptr < 3))
        return NULL;
    unsigned digit = (unsigned)(unsigned char)ptr[0] - '0';
    if (UNLIKELY(digit > 9))
        return NULL;
    int64_t value = digit;
    if (LIKELY(ptr[1] == '\r')) {
        *value_out = value;
        return ptr + 3;
    }
    if (UNLIKELY(digit == 0))
        return NULL;
    const char *stop = end - ptr > LENGTH_DIGITS_MAX + 2 ? ptr + LENGTH_DIGITS_MAX : end - 2;
    for (ptr++; ptr < stop; ptr++) {
        digit = (unsigned)(unsigned char)*ptr - '0';
        if (digit > 9)
            break;
        value = value * 10 + digit;
    }
    if (UNLIKELY(*ptr != '\r'))
        return NULL;
    *value_out = value;
    return ptr + 2;
}

/* Parses the length line whose type byte is at `at`. Returns the offset after it, or NO_POSITION if it is incomplete or
 * too long (p->error is then set). *is_number_out is false if it is not an integer. */
ATTR_COLD static size_t read_length_slow(struct resp_parser *p, const struct resp_limits *limits,
                                         struct bytes data, size_t at, const char *too_big,
                                         int64_t *value_out, bool *is_number_out) {
    *value_out = 0;
    *is_number_out = false;
    size_t line_end = find_line_end(p, limits, data, at, '\r', too_big);
    if (line_end == NO_POSITION || data.len - line_end < 2)
        return NO_POSITION;
    if (line_end > at)
        *is_number_out = num_parse_int(bytes_of(data.ptr + at + 1, line_end - at - 1), value_out);
    return line_end + 2;
}

/* ---- Arrays of bulk strings ---- */

/* Parses "*<count>" and sets `at` and args_left. Returns false on an error or incomplete input. */
static bool read_array_header(struct resp_parser *p, const struct resp_limits *limits, struct bytes data) {
    int64_t count;
    size_t next;
    const char *after = read_length(data.ptr + 1, data.ptr + data.len, &count);
    if (LIKELY(after != NULL)) {
        next = (size_t)(after - data.ptr);
    } else {
        bool is_number;
        next = read_length_slow(p, limits, data, 0, "Protocol error: too big mbulk count string", &count,
                                &is_number);
        if (next == NO_POSITION)
            return false;
        if (!is_number) {
            parser_fail(p, "Protocol error: invalid multibulk length");
            return false;
        }
    }
    if (UNLIKELY(count > limits->args_max || count > INT_MAX)) {
        parser_fail(p, "Protocol error: invalid multibulk length");
        return false;
    }
    if (UNLIKELY(!limits->authenticated && count > UNAUTHENTICATED_ARGS_MAX)) {
        parser_fail(p, "Protocol error: unauthenticated multibulk length");
        return false;
    }
    p->at = next;
    p->args_left = MAX_OF(count, 0);
    return true;
}

/* Slow path for an unusual, invalid or incomplete "$<length>" line. Returns the offset after it, or NO_POSITION. */
ATTR_COLD static size_t read_bulk_header_slow(struct resp_parser *p, const struct resp_limits *limits,
                                              struct bytes data, size_t at, int64_t *bytes_out) {
    bool is_number;
    size_t next = read_length_slow(p, limits, data, at, "Protocol error: too big bulk count string",
                                   bytes_out, &is_number);
    if (next == NO_POSITION)
        return NO_POSITION;
    if (data.ptr[at] != '$') {
        char got = data.ptr[at] == '\r' || data.ptr[at] == '\n'
                       ? ' '
                       : data.ptr[at]; /* keep the error on one line */
        snprintf(p->error_text, sizeof p->error_text, "Protocol error: expected '$', got '%c'", got);
        parser_fail(p, p->error_text);
        return NO_POSITION;
    }
    if (!is_number || *bytes_out < 0 || *bytes_out > limits->bulk_max_bytes) {
        parser_fail(p, "Protocol error: invalid bulk length");
        return NO_POSITION;
    }
    if (!limits->authenticated && *bytes_out > UNAUTHENTICATED_BULK_MAX) {
        parser_fail(p, "Protocol error: unauthenticated bulk length");
        return NO_POSITION;
    }
    return next;
}

/* Saves the state of a partial command, converting the views from `first` onward to offsets. */
ATTR_COLD static void parser_suspend(struct resp_parser *p, struct bytes data, size_t first, size_t done,
                                     size_t at, int64_t bulk_bytes) { /* I2 */
    for (size_t i = first; i < done; i++)
        p->argv[i].ptr = (const char *)(uintptr_t)(p->argv[i].ptr - data.ptr);
    p->args_left -= (int64_t)(done - p->args_done);
    p->args_done = done;
    p->at = at;
    p->bulk_bytes = bulk_bytes;
}

/* Converts the first `count` arguments from offsets back to views into `data` (I2). */
ATTR_COLD static void parser_resolve(struct resp_parser *p, struct bytes data, size_t count) {
    for (size_t i = 0; i < count; i++)
        p->argv[i].ptr = data.ptr + (uintptr_t)p->argv[i].ptr;
}

static enum resp_status parse_array(struct resp_parser *p, const struct resp_limits *limits,
                                    struct bytes data, size_t *used_out) {
    if (p->args_left < 0 && !read_array_header(p, limits, data))
        return p->error ? RESP_ERROR : parser_need(p, limits, data.len + 1);

    const size_t first = p->args_done;
    const size_t total = first + (size_t)p->args_left;
    const char *end = data.ptr + data.len;
    int64_t bulk_max = limits->bulk_max_bytes;
    if (UNLIKELY(!limits->authenticated && bulk_max > UNAUTHENTICATED_BULK_MAX))
        bulk_max = UNAUTHENTICATED_BULK_MAX;

    size_t at = p->at;
    int64_t bulk_bytes = p->bulk_bytes;
    for (size_t done = first; done < total; done++) {
        if (LIKELY(bulk_bytes < 0)) {
            const char *after = NULL;
            if (LIKELY(at < data.len && data.ptr[at] == '$'))
                after = read_length(data.ptr + at + 1, end, &bulk_bytes);
            if (LIKELY(after != NULL && bulk_bytes <= bulk_max)) {
                at = (size_t)(after - data.ptr);
            } else {
                size_t next = read_bulk_header_slow(p, limits, data, at, &bulk_bytes);
                if (next == NO_POSITION) {
                    parser_suspend(p, data, first, done, at, -1);
                    return p->error ? RESP_ERROR : parser_need(p, limits, data.len + 1);
                }
                at = next;
            }
        }
        if (UNLIKELY(data.len - at < (size_t)bulk_bytes + 2)) {
            parser_suspend(p, data, first, done, at, bulk_bytes);
            return parser_need(p, limits, at + (size_t)bulk_bytes + 2);
        }
        if (UNLIKELY(done == p->args_cap))
            parser_grow_args(p);
        p->argv[done] = bytes_of(data.ptr + at, (size_t)bulk_bytes);
        at += (size_t)bulk_bytes + 2;
        bulk_bytes = -1;
    }
    if (UNLIKELY(first != 0))
        parser_resolve(p, data, first);
    return parser_done(p, limits, total, at, used_out);
}

/* ---- Inline commands ---- */

/* True if `c` ends an unquoted argument. As in Redis, vertical tab and form feed do not. */
static bool ends_word(char c) {
    return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

/* Parses the argument at *in. A quoted argument is copied to *scratch; others are views. Returns false on unbalanced
 * quotes. */
static bool take_word(const char **in, const char *end, char **scratch, struct bytes *word_out) {
    const char *begin = *in;
    const char *at = begin;
    while (at < end && !ends_word(*at) && *at != '"' && *at != '\'')
        at++;
    *word_out = bytes_of(begin, (size_t)(at - begin));
    *in = at;
    if (at == end || ends_word(*at))
        return true;

    char *out = *scratch;
    dcheck(out != NULL); /* allocated for a line with a quote */
    memcpy(out, begin, word_out->len);
    char *after = out + word_out->len;
    *in = text_quoted_read(at, end, &after);
    *word_out = bytes_of(out, (size_t)(after - out));
    *scratch = after;
    return *in != NULL;
}

static enum resp_status parse_inline(struct resp_parser *p, const struct resp_limits *limits,
                                     struct bytes data, size_t *used_out) {
    size_t line_end = find_line_end(p, limits, data, 0, '\n', "Protocol error: too big inline request");
    if (line_end == NO_POSITION)
        return p->error ? RESP_ERROR : parser_need(p, limits, data.len + 1);

    const char *in = data.ptr;
    const char *end = in + line_end;
    if (end > in && end[-1] == '\r')
        end--;
    size_t line_bytes = (size_t)(end - in);
    if (line_bytes && (memchr(in, '"', line_bytes) || memchr(in, '\'', line_bytes)))
        p->scratch = mem_alloc(line_bytes);

    char *scratch = p->scratch;
    size_t argc = 0;
    for (;;) {
        while (in < end && text_lines_is_blank(*in))
            in++;
        if (in == end)
            break;
        if (argc == p->args_cap)
            parser_grow_args(p);
        if (!take_word(&in, end, &scratch, &p->argv[argc++]))
            return parser_fail(p, "Protocol error: unbalanced quotes in request");
    }
    return parser_done(p, limits, argc, line_end + 1, used_out);
}

/* ---- Entry point ---- */

enum resp_status resp_parse(struct resp_parser *p, const struct resp_limits *limits, struct bytes data,
                            size_t *used_out) {
    *used_out = 0;
    if (UNLIKELY(p->error != NULL))
        return RESP_ERROR;
    if (UNLIKELY(p->scratch != NULL || p->args_cap > ARGS_KEEP) && !resp_parser_is_midway(p))
        parser_shrink(p);
    p->argc = 0;
    if (UNLIKELY(data.len == 0))
        return parser_need(p, limits, 1);
    dcheck(p->at <= data.len);           /* I2 */
    dcheck(p->args_done <= p->args_cap); /* I3 */
    if (LIKELY(data.ptr[0] == '*'))
        return parse_array(p, limits, data, used_out);
    return parse_inline(p, limits, data, used_out);
}
