/* pipeline_reader.h: reads ahead in the pipeline that is being routed, without taking anything from the input.
 *
 * Only on the own thread of the connection's shard, while the connection is being read. */
#pragma once

#include "core/resp/resp_parse_fast.h"
#include "net/conn.h"

/* The fields are private, except `needs`. */
struct pipeline_reader {
    unsigned needs; /* of the commands beyond the current window so far (prefetch.h) */
    const struct conn *conn;
    const struct conn_request *next; /* in the current window */
    struct bytes unparsed;
    struct resp_parser parser;
    struct conn_request parsed;
    struct bytes args[RESP_PARSE_FAST_ARGS_MAX];
};

/* Begins at a command of the current window. */
void pipeline_reader_init(struct pipeline_reader *reader, const struct conn *conn,
                          const struct conn_request *first);
void pipeline_reader_deinit(struct pipeline_reader *reader);

/* Returns the next command, which is valid until the next call; NULL if the rest is incomplete or invalid. Its key is
 * not hashed. */
const struct conn_request *pipeline_reader_next(struct pipeline_reader *reader);
