/* ts_exchange.h: the matches of a label query, on their way from the nodes of a cluster to the one that replies.
 *
 * A node either exports its matches, or adds those of any number of other nodes. A step returns true when it is done.
 * Thread: one at a time. */
#pragma once

#include "core/types/timeseries/ts_lookup.h"

struct ts_exchange {
    struct ts_matches matches;     /* owned */
    const struct reply_err *error; /* NULL unless the query has failed */
    size_t imported_bytes;         /* the memory of the matches that have been decoded */
    /* private */
    const struct ts_lookup_request *request;
    struct DYNARRAY(struct buf) messages; /* that have not been read completely; `reader` reads the last */
    struct pack_reader reader;
    uint64_t matches_left; /* in the message that is being read */
    bool is_in_message;    /* the header has been written or read */
    bool is_in_range_copy; /* the range copy of the last match is being written or read */
    struct ts_range_copy_import import;
};

/* Takes the matches of a finished lookup, and borrows the request. */
void ts_exchange_init(struct ts_exchange *exchange, const struct ts_lookup_request *request,
                      struct ts_lookup *lookup);

/* A zeroed exchange is allowed. */
void ts_exchange_deinit(struct ts_exchange *exchange);

/* As step_export and add_exported of struct exec_query_ops. */
bool ts_exchange_export_step(struct ts_exchange *exchange, struct buf *out, struct budget *budget);
void ts_exchange_add(struct ts_exchange *exchange, struct buf *exported);

/* Decodes the added messages into `matches`, or sets `error`. */
bool ts_exchange_import_step(struct ts_exchange *exchange, struct budget *budget);
