/* resp_parse.h: the incremental, zero-copy request parser.
 *
 * Each connection has a parser that tracks its progress through the current command. It does not own the input: each
 * call passes all unconsumed bytes again, possibly at a new address.
 *
 *     for (;;) {
 *         switch (resp_parse(&p, &limits, unconsumed, &used)) {
 *         case RESP_COMMAND: run p.argv[0 .. p.argc); drop `used` bytes from the front; continue;
 *         case RESP_MORE:    keep the bytes; read more, at least up to p.need_bytes in all;
 *         case RESP_ERROR:   reply "-ERR " + p.error unless p.is_silent; close;
 *
 * It accepts multibulk requests and inline commands with Redis's quoting rules.
 *
 * Memory: an argument array that grows with the arguments received, never with the declared count, and a scratch buffer
 * for quoted inline commands. Time is linear in the input, and neither it nor the result depends on how the input is
 * split across reads. Thread: the connection's. */
#pragma once

#include "core/base/bytes.h"

struct resp_limits {
    int64_t bulk_max_bytes;  /* longest argument: proto-max-bulk-len */
    int64_t args_max;        /* maximum arguments per command; capped at INT32_MAX */
    size_t inline_max_bytes; /* longest inline line, and longest header line: 64 KiB */
    size_t query_max_bytes;  /* per command: client-query-buffer-limit; 0 = no limit */
    bool authenticated;      /* false: arrays have at most 10 arguments of at most 16 KiB each */
};

enum resp_status {
    RESP_COMMAND, /* a complete command; argv, argc and *used_out are set */
    RESP_MORE,    /* more input is needed */
    RESP_ERROR,   /* protocol error; all later calls fail too */
};

struct resp_parser {
    /* Results of the last call. */
    int argc;           /* 0 unless it returned RESP_COMMAND */
    struct bytes *argv; /* views into the data of that call, or into `scratch`; valid until the next call */
    const char *error;  /* after RESP_ERROR: the message to send after "-ERR "; otherwise NULL */
    bool is_silent;     /* after RESP_ERROR: close without a reply, as Redis does */
    /* After RESP_MORE: the input length needed to make progress. The client controls it, so allocate only in
     * proportion to the bytes received. */
    size_t need_bytes;

    /* Private state of a partial command. Offsets are relative to the start of the input. */
    size_t args_cap;    /* capacity of argv */
    size_t args_done;   /* arguments parsed; their argv[i].ptr hold offsets between calls */
    int64_t args_left;  /* arguments still to come; -1 = the array's header has not been read */
    int64_t bulk_bytes; /* length of the argument at `at`; -1 = its header has not been read */
    size_t at;          /* first unparsed byte */
    size_t scanned;     /* the search for the line end resumes here */
    char *scratch;      /* unquoted words of an inline command, or NULL */
    char error_text[40];
};

/* Initialises a parser. Allocates nothing. */
void resp_parser_init(struct resp_parser *p);

/* Frees the parser's buffers. */
void resp_parser_deinit(struct resp_parser *p);

/* Frees the buffers of an idle connection's parser and invalidates argv. Does nothing during a partial command. */
void resp_parser_trim(struct resp_parser *p);

/* True while a command has begun and is not complete. */
static inline bool resp_parser_is_midway(const struct resp_parser *p) {
    return p->at != 0 || p->scanned != 0;
}

/* After RESP_MORE: the declared length of the argument whose header has been read, or -1. */
static inline int64_t resp_parser_pending_bytes(const struct resp_parser *p) {
    return p->bulk_bytes;
}

/* The position of the pending argument: the one whose header has been read, but whose data is incomplete. */
struct resp_pending_arg {
    size_t index;     /* in argv */
    size_t header_at; /* offsets in the input */
    size_t data_at;
    size_t len;
};

/* Steps back to before the header of the pending argument, so that the caller can replace the input from there on.
 * `data` is the input of the last call. */
struct resp_pending_arg resp_parser_unread_arg(struct resp_parser *p, struct bytes data);

/* Bytes of heap memory that the parser holds. */
size_t resp_parser_memory(const struct resp_parser *p);

/* Parses the command at the start of `data` (borrowed). After RESP_MORE, pass the same bytes again, followed by any new
 * ones. *used_out is the number of bytes consumed on RESP_COMMAND, otherwise 0. argc is 0 for an empty line, "*0" and
 * "*-1", which the caller skips. */
enum resp_status resp_parse(struct resp_parser *p, const struct resp_limits *limits, struct bytes data,
                            size_t *used_out);
