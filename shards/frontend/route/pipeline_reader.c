/* pipeline_reader.c: goes through the current window, and then parses the rest with a parser of its own. */
#include "shards/frontend/route/pipeline_reader.h"

#include "shards/frontend/route/prefetch.h"

void pipeline_reader_init(struct pipeline_reader *reader, const struct conn *conn,
                          const struct conn_request *first) {
    reader->needs = 0;
    reader->conn = conn;
    reader->next = first;
    reader->unparsed = conn->host->window.pipeline->unparsed;
    resp_parser_init(&reader->parser);
}

void pipeline_reader_deinit(struct pipeline_reader *reader) {
    resp_parser_deinit(&reader->parser);
}

/* Sets the arguments of reader->parsed, of which there may be none. Returns false if no command is complete. */
static bool pipeline_reader_parse(struct pipeline_reader *reader, size_t *used_out) {
    struct conn_request *parsed = &reader->parsed;
    parsed->argv = reader->args;
    parsed->argc = resp_parse_fast(reader->unparsed, reader->args, used_out);
    if (LIKELY(parsed->argc != 0))
        return true;
    struct resp_limits limits = reader->conn->host->limits;
    limits.authenticated = true; /* the pipeline may log in */
    if (resp_parse(&reader->parser, &limits, reader->unparsed, used_out) != RESP_COMMAND)
        return false;
    parsed->argc = reader->parser.argc;
    parsed->argv = reader->parser.argv;
    return true;
}

const struct conn_request *pipeline_reader_next(struct pipeline_reader *reader) {
    const struct conn_host *host = reader->conn->host;
    if (reader->next != host->window.requests + host->window.count)
        return reader->next++;
    struct conn_request *parsed = &reader->parsed;
    size_t used;
    while (reader->unparsed.len != 0 && pipeline_reader_parse(reader, &used)) {
        reader->unparsed = bytes_of(reader->unparsed.ptr + used, reader->unparsed.len - used);
        if (parsed->argc == 0)
            continue;
        parsed->end = host->window.pipeline->bytes - reader->unparsed.len;
        parsed->has_hash = parsed->is_simple = false;
        reader->needs |= prefetch_look_up(host->ctx, parsed);
        return parsed;
    }
    return NULL;
}
