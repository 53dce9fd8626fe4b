/* cmd_search_query.c: the commands that query an index, FT.EXPLAIN and FT.CURSOR.
 *
 * A cursor of another user or index is reported as missing, so that the error does not confirm a guessed ID.
 *
 * Any connection to the same server can read a cursor, and each reply has the total of the whole result. FT.CURSOR GC
 * frees the user's expired cursors, which the server also does by itself.
 *
 * Every shard parses a query, and all those copies count as its memory. A long query is cancelled even if its client
 * closes only its sending side.
 *
 * Queries also run while memory is above maxmemory, whatever search-on-oom says. INFO lacks Redis's counts of
 * queries, warnings, fields and worker threads.
 *
 * A query on a shard port covers the whole server. In a cluster, a cursor holds the whole result, so it outlasts
 * changes on other nodes, and those reply "Cursor not found". Running queries displace no keys, and cursors at most a
 * 16th of maxmemory. */
#include "core/config/sections/search.h"
#include "core/handlers/cmd.h"
#include "core/search/catalog/search_catalog.h"
#include "core/search/schema/search_args.h"
#include "shards/runtime/shard.h"
#include "shards/search/query/search_indexing.h"
#include "shards/search/query/search_message.h"
#include "shards/search/query/search_run.h"

#include <inttypes.h>

void cmd_ft_search(struct exec *x) {
    search_run_query(x, SEARCH_COMMAND_SEARCH);
}

void cmd_ft_aggregate(struct exec *x) {
    search_run_query(x, SEARCH_COMMAND_AGGREGATE);
}

void cmd_ft_tagvals(struct exec *x) {
    search_run_query(x, SEARCH_COMMAND_TAGVALS);
}

void cmd_ft_hybrid(struct exec *x) {
    search_run_query(x, SEARCH_COMMAND_HYBRID);
}

void cmd_ft_profile(struct exec *x) {
    search_run_query(x, SEARCH_COMMAND_PROFILE);
}

/* An explanation depends only on the definition of the index, so this shard's copy of that is enough. */
static void explain(struct exec *x, void (*reply)(struct resp_out *out, struct bytes text)) {
    struct buf text = {0}, why = {0};
    struct search_handle *handle = search_catalog_find(x->engine, x->db, x->argv[1], &why);
    struct search_part_options options = {
        .argv = x->argv,
        .argc = x->argc,
        .index = handle != NULL ? search_catalog_index(handle) : NULL,
        .limits = {.search_rows_max = UINT64_MAX,
                   .aggregate_rows_max = UINT64_MAX,
                   .default_dialect = (unsigned)config_search(x->engine->config)->search_default_dialect,
                   .affix_bytes_min = (uint64_t)config_search(x->engine->config)->search_min_prefix},
    };
    if (handle != NULL)
        search_indexing_report_use(x->host, handle);
    if (handle != NULL && search_part_explain(&options, &text, &why))
        reply(x->out, buf_bytes(&text));
    else
        resp_error(x->out, buf_bytes(&why));
    buf_deinit(&text);
    buf_deinit(&why);
}

/* As in Redis, an empty line follows the last line break. */
static void reply_lines(struct resp_out *out, struct bytes text) {
    size_t mark = resp_defer(out), count = 0;
    for (size_t start = 0, end = 0; end <= text.len; end++) {
        if (end < text.len && text.ptr[end] != '\n')
            continue;
        resp_simple(out, bytes_of(text.ptr + start, end - start));
        start = end + 1;
        count++;
    }
    resp_defer_array(out, mark, count);
}

void cmd_ft_explain(struct exec *x) {
    explain(x, resp_bulk);
}

void cmd_ft_explaincli(struct exec *x) {
    explain(x, reply_lines);
}

/* CLUSTER QUERY subquery command [argument ...]
 *
 * The handler of a query only names its kind to search_run.h, which then unpacks the arguments. */
void cmd_search_subquery(struct exec *x) {
    const struct shard *shard = x->host;
    const struct command *query = command_find_name(x->argv[SEARCH_SUBQUERY_ARGS]);
    if (shard->slots == NULL || x->conn == NULL || !x->conn->is_internal)
        resp_errorf(x->out, "ERR CLUSTER QUERY is only allowed for other nodes of a cluster");
    else if (query == NULL || query->parent != COMMAND_NONE || !command_has(query, TRAIT_FINDS_KEYS) ||
             !command_has(query, TRAIT_QUERIES_SHARDS) ||
             !command_arity_ok(query, x->argc - SEARCH_SUBQUERY_ARGS))
        resp_error(x->out, BYTES_LIT(SEARCH_ERROR_SUBQUERY));
    else
        x->engine->handlers[query->id](x);
}

/* Fills in what search_cursor_take looks for. Returns false after replying with an error. */
static bool parse_cursor(struct exec *x, struct search_cursor *cursor_out) {
    struct shard *shard = x->host;
    *cursor_out = (struct search_cursor){.user = acl_enforce_version(shard, shard->run->request)};
    int64_t id;
    if (!num_parse_int(x->argv[3], &id)) {
        resp_error(x->out, BYTES_LIT("Bad cursor ID"));
        return false;
    }
    cursor_out->id = (uint64_t)id;
    struct buf why = {0};
    const struct search_handle *handle = search_catalog_find(x->engine, x->db, x->argv[2], &why);
    if (handle != NULL) {
        cursor_out->index_id = search_catalog_id(handle);
        search_indexing_report_use(shard, handle);
    } else {
        resp_error(x->out, buf_bytes(&why));
    }
    buf_deinit(&why);
    return handle != NULL;
}

/* As in Redis, COUNT also applies to later reads, 0 leaves it as it is, and a negative one reads all rows. */
void cmd_ft_cursor_read(struct exec *x) {
    struct search_cursor cursor;
    int64_t count = 0;
    if (!parse_cursor(x, &cursor))
        return;
    if (x->argc > 5 && !bytes_is_word(x->argv[4], "count")) {
        resp_errorf(x->out, "Unknown argument `%.*s`", SEARCH_SHOWN(x->argv[4]));
    } else if (x->argc > 5 && !num_parse_int(x->argv[5], &count)) {
        resp_errorf(x->out, "Bad value for COUNT: `%.*s`", SEARCH_SHOWN(x->argv[5]));
    } else if (!search_cursor_take(x->host, &cursor)) {
        resp_errorf(x->out, "Cursor not found, id: %" PRId64, (int64_t)cursor.id);
    } else {
        cursor.count = count != 0 ? (uint64_t)count : cursor.count;
        search_run_cursor(x, &cursor);
    }
}

/* As in Redis, the cursor's ID is ignored. */
void cmd_ft_cursor_gc(struct exec *x) {
    struct search_cursor cursor;
    if (parse_cursor(x, &cursor))
        resp_int(x->out, (int64_t)search_cursor_collect(x->host, &cursor));
}

void cmd_ft_cursor_del(struct exec *x) {
    struct search_cursor cursor;
    if (!parse_cursor(x, &cursor))
        return;
    if (!search_cursor_take(x->host, &cursor)) {
        resp_error(x->out, BYTES_LIT("Cursor does not exist"));
        return;
    }
    search_rows_free(cursor.rows);
    resp_ok(x->out);
}

void cmd_ft_cursor_help(struct exec *x) {
    static const char *const lines[] = {
        "READ <index> <cursor> [COUNT <count>]",
        "    Return the next rows of FT.AGGREGATE ... WITHCURSOR.",
        "DEL <index> <cursor>",
        "    Free a cursor before its last row.",
        "GC <index> 0",
        "    Free your cursors that have been idle for too long.",
    };
    cmd_reply_help(x, "FT.CURSOR", lines, COUNT_OF(lines));
}
