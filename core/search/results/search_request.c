/* search_request.c: parses the arguments of the query commands with one table of keywords. An argument that
 * is not in the table is offered to search_query_options_add.
 *
 * BATCH_SIZE, SHARD_K_RATIO, WITHCOUNT and WITHOUTCOUNT have no effect, and Redis's internal options, such as
 * WITHRAWIDS, are unknown. search-max-search-results limits the offset and the count separately, where Redis also cuts
 * off the rows beyond their sum. Of several mistakes in a command, another one may be reported than in Redis.
 *
 * Unlike in Redis, WITHCOUNT is accepted together with WITHCURSOR.
 *
 * Some errors for invalid arguments, values and JSON types have other words than in Redis. */
#include "core/search/results/search_request.h"

#include "core/base/min_max.h"

#include <inttypes.h>

enum { QUERY_AT = 2, DEFAULT_CURSOR_COUNT = 1000 };

struct parser {
    struct search_args args;
    struct search_request *request;
    const struct search_limits *limits;
    struct arena *arena;
    enum search_command command;
    struct search_clause **end; /* where the next clause is appended */
    struct search_clause *sort; /* the SORT clause since the last GROUPBY; may be NULL */
};

static bool refuse(struct parser *parser, const char *reason) {
    return search_fail(parser->args.why, "SEARCH_PARSE_ARGS %s", reason);
}

static bool take_count(struct parser *parser, int64_t *count_out) {
    *count_out = 0;
    return num_parse_int(search_args_take(&parser->args), count_out) && *count_out >= 0;
}

/* ---- clauses ---- */

static struct search_clause *add_clause(struct parser *parser, enum search_clause_kind kind) {
    struct search_clause *clause = arena_alloc(parser->arena, sizeof *clause);
    *clause = (struct search_clause){.kind = kind, .count = SEARCH_DEFAULT_LIMIT};
    clause->next = *parser->end;
    *parser->end = clause;
    if (parser->command != SEARCH_COMMAND_SEARCH ||
        kind != SEARCH_CLAUSE_SORT) /* the SORT of FT.SEARCH stays last */
        parser->end = &clause->next;
    parser->request->clause_count++;
    return clause;
}

static bool check_clause_count(struct parser *parser) {
    return parser->request->clause_count <= SEARCH_CLAUSES_MAX ||
           search_fail(parser->args.why, "SEARCH_LIMIT_OVER More than %d steps and reducers",
                       SEARCH_CLAUSES_MAX);
}

static struct search_clause *sort_clause(struct parser *parser) {
    if (parser->sort != NULL)
        return parser->sort;
    parser->sort = add_clause(parser, SEARCH_CLAUSE_SORT);
    if (parser->command != SEARCH_COMMAND_AGGREGATE)
        parser->sort->count = MIN_OF(SEARCH_DEFAULT_LIMIT, parser->limits->search_rows_max);
    return parser->sort;
}

static bool parse_limit(struct parser *parser) {
    int64_t offset, count;
    if (parser->args.count < 2)
        return refuse(parser, "LIMIT requires two arguments");
    if (!take_count(parser, &offset) || !take_count(parser, &count))
        return refuse(parser, "LIMIT needs two numeric arguments");
    if (count == 0 && offset != 0)
        return search_fail(parser->args.why,
                           "SEARCH_LIMIT_OVER The `offset` of the LIMIT must be 0 when `num` is 0");
    struct search_clause *sort = sort_clause(parser);
    sort->offset = (uint64_t)offset;
    sort->count = (uint64_t)count;
    uint64_t max = parser->command == SEARCH_COMMAND_AGGREGATE ? parser->limits->aggregate_rows_max
                                                               : parser->limits->search_rows_max;
    return (sort->count <= max && sort->offset <= max) ||
           search_fail(parser->args.why, "SEARCH_LIMIT_OVER %s exceeds maximum of %" PRIu64,
                       sort->count > max ? "LIMIT" : "OFFSET", max);
}

static bool parse_sort_field(struct parser *parser) {
    struct search_args *args = &parser->args, *list = &sort_clause(parser)->list;
    if (list->at != NULL)
        return refuse(parser, "Multiple SORTBY steps are not allowed");
    if (args->count == 0)
        return refuse(parser, "Bad SORTBY arguments");
    *list = *args;
    search_args_take(args);
    list->count = search_args_accept(args, "ASC") || search_args_accept(args, "DESC") ? 2 : 1;
    return !search_args_accept(args, "MAX") || refuse(parser, "SORTBY MAX is not supported by FT.SEARCH");
}

static bool parse_sort_list(struct parser *parser) {
    struct search_args *args = &parser->args;
    struct search_args list;
    int64_t max = -1;
    if (parser->sort != NULL && parser->sort->list.at != NULL)
        return refuse(parser, "Multiple SORTBY steps are not allowed. Sort multiple fields in a single step");
    if (!search_args_list(args, "SORTBY", &list) ||
        (search_args_accept(args, "MAX") && !search_args_int(args, "MAX", 0, INT64_MAX, &max)))
        return false;
    if (list.count == 0 && max <= 0) /* SORTBY 0 does not limit the rows either */
        return true;
    struct search_clause *sort = sort_clause(parser);
    sort->list = list;
    if (max >= 0 && sort->count != 0) /* MAX replaces an earlier LIMIT, except LIMIT 0 0 */
        sort->count = max != 0 ? (uint64_t)max : SEARCH_DEFAULT_LIMIT;
    return true;
}

static bool parse_load(struct parser *parser) {
    struct search_args *args = &parser->args;
    int64_t count;
    if (search_args_accept(args, "*")) {
        add_clause(parser, SEARCH_CLAUSE_LOAD_ALL);
        return true;
    }
    if (args->count != 0 && !num_parse_int(args->at[0], &count))
        return refuse(parser, "Bad arguments for LOAD: Expected number of fields or `*`");
    return search_args_list(args, "LOAD", &add_clause(parser, SEARCH_CLAUSE_LOAD)->list);
}

static bool parse_filter(struct parser *parser) {
    return search_args_text(&parser->args, "APPLY/FILTER", &add_clause(parser, SEARCH_CLAUSE_FILTER)->text);
}

static bool parse_apply(struct parser *parser) {
    struct search_clause *apply = add_clause(parser, SEARCH_CLAUSE_APPLY);
    if (!search_args_text(&parser->args, "APPLY/FILTER", &apply->text))
        return false;
    if (!search_args_accept(&parser->args, "AS"))
        return true;
    if (parser->args.count == 0)
        return refuse(parser, "AS needs argument");
    apply->alias = search_args_take(&parser->args);
    return true;
}

static bool parse_group(struct parser *parser) {
    struct search_args *args = &parser->args;
    parser->sort = NULL;
    if (!search_args_list(args, "GROUPBY", &add_clause(parser, SEARCH_CLAUSE_GROUP)->list))
        return false;
    while (search_args_accept(args, "REDUCE")) {
        struct search_clause *reduce = add_clause(parser, SEARCH_CLAUSE_REDUCE);
        if (!check_clause_count(parser) || !search_args_text(args, "REDUCE", &reduce->text))
            return false;
        char *name = arena_zalloc(parser->arena, reduce->text.len + 1);
        bytes_copy_short(name, reduce->text);
        if (!search_args_list(args, name, &reduce->list) ||
            (search_args_accept(args, "AS") && !search_args_text(args, "AS", &reduce->alias)))
            return false;
    }
    return true;
}

/* ---- options ---- */

static bool parse_return(struct parser *parser) {
    return search_args_list(&parser->args, "RETURN", &parser->request->returned);
}

static bool parse_style(struct parser *parser, bool is_summary) {
    if (parser->command != SEARCH_COMMAND_SEARCH)
        return search_fail(parser->args.why, "SEARCH_PARSE_ARGS %s is not supported on FT.AGGREGATE",
                           is_summary ? "SUMMARIZE" : "HIGHLIGHT");
    parser->request->clause_count++; /* so that SEARCH_CLAUSES_MAX limits these options too */
    return search_style_parse(&parser->args, is_summary, parser->arena, &parser->request->styles);
}

static bool parse_highlight(struct parser *parser) {
    return parse_style(parser, false);
}

static bool parse_summarize(struct parser *parser) {
    return parse_style(parser, true);
}

static bool parse_timeout(struct parser *parser) {
    if (parser->args.count == 0)
        return refuse(parser, "Need argument for TIMEOUT");
    return take_count(parser, &parser->request->timeout_ms) ||
           refuse(parser, "TIMEOUT requires a non negative integer");
}

static bool set_scorer(struct parser *parser, struct bytes name) {
    parser->request->scorer = search_scorer_find(name);
    return parser->request->scorer != NULL ||
           search_fail(parser->args.why, "SEARCH_UNSUPPORTED SCORER %.*s is not supported",
                       SEARCH_SHOWN(name));
}

static bool parse_scorer(struct parser *parser) {
    struct bytes name;
    return search_args_text(&parser->args, "SCORER", &name) && set_scorer(parser, name);
}

static bool parse_format(struct parser *parser) {
    struct bytes name;
    return search_args_text(&parser->args, "FORMAT", &name) &&
           (bytes_is_word(name, "STRING") ||
            search_fail(parser->args.why, "SEARCH_UNSUPPORTED FORMAT %.*s is not supported",
                        SEARCH_SHOWN(name)));
}

static bool parse_cursor(struct parser *parser) {
    struct search_args *args = &parser->args;
    int64_t count = DEFAULT_CURSOR_COUNT, idle_ms = 0;
    bool is_valid = true;
    while (is_valid) {
        if (search_args_accept(args, "COUNT"))
            is_valid = search_args_int(args, "COUNT", 1, UINT32_MAX, &count);
        else if (search_args_accept(args, "MAXIDLE"))
            is_valid = search_args_int(args, "MAXIDLE", 1, UINT32_MAX, &idle_ms);
        else
            break;
    }
    parser->request->cursor = (struct search_cursor_options){true, (uint64_t)count, idle_ms};
    return is_valid;
}

/* ---- FT.HYBRID ---- */

static bool refuse_dialect(struct parser *parser) {
    return refuse(parser, SEARCH_HYBRID_DIALECT_ERROR);
}

static bool refuse_cursor(struct parser *parser) {
    return search_fail_unsupported(parser->args.why, "WITHCURSOR in FT.HYBRID");
}

static bool parse_combine(struct parser *parser) {
    return search_hybrid_parse_combine(&parser->args, parser->request->hybrid);
}

static bool begin_hybrid(struct parser *parser) {
    struct search_request *request = parser->request;
    struct search_hybrid *hybrid = arena_alloc(parser->arena, sizeof *hybrid);
    if (!search_hybrid_parse(&parser->args, hybrid))
        return false;
    request->hybrid = hybrid;
    request->text = hybrid->queries[SEARCH_LIST_TEXT];
    request->query.dialect = MAX_OF(request->query.dialect, 2);
    request->query.is_hybrid = true;
    return hybrid->scorer.ptr == NULL || hybrid->fusion.is_normalized || set_scorer(parser, hybrid->scorer);
}

/* Checks that the properties of a LOAD, SORTBY or REDUCE begin with "@" or "$", which only FT.HYBRID demands. */
static bool check_prefixes(const struct search_clause *clause, struct bytes keyword) {
    for (struct search_args list = clause->list; list.count != 0;) {
        struct bytes name = search_args_take(&list);
        if (name.len == 0 || (name.ptr[0] != '@' && name.ptr[0] != '$'))
            return search_fail(
                list.why,
                "SEARCH_PARSE_ARGS Missing prefix: name requires '@' prefix, JSON path require "
                "'$' prefix, got: %.*s in %.*s",
                SEARCH_SHOWN(name), SEARCH_SHOWN(keyword));
        if (clause->kind == SEARCH_CLAUSE_REDUCE)
            break;
        if (clause->kind == SEARCH_CLAUSE_SORT)
            (void)(search_args_accept(&list, "ASC") || search_args_accept(&list, "DESC"));
        else if (search_args_accept(&list, "AS") && list.count != 0)
            search_args_take(&list);
    }
    return true;
}

static bool end_hybrid(struct parser *parser) {
    bool is_sorted = !(parser->request->flags & SEARCH_NOSORT);
    for (const struct search_clause *c = parser->request->clauses; c != NULL; c = c->next) {
        if (c->kind == SEARCH_CLAUSE_SORT && c->list.at != NULL && !is_sorted)
            return refuse(parser, "NOSORT is not allowed with SORTBY");
        if ((c->kind == SEARCH_CLAUSE_LOAD && !check_prefixes(c, BYTES_LIT("LOAD"))) ||
            (c->kind == SEARCH_CLAUSE_SORT && !check_prefixes(c, BYTES_LIT("SORTBY"))) ||
            (c->kind == SEARCH_CLAUSE_REDUCE && !check_prefixes(c, c->text)))
            return false;
    }
    if (is_sorted)
        sort_clause(parser);
    return true;
}

/* ---- keywords ---- */

enum commands {
    UNSUPPORTED,
    IN_SEARCH = 1 << SEARCH_COMMAND_SEARCH,
    IN_AGGREGATE = 1 << SEARCH_COMMAND_AGGREGATE,
    IN_HYBRID = 1 << SEARCH_COMMAND_HYBRID,
    IN_BOTH = IN_SEARCH | IN_AGGREGATE,
};

static const struct keyword {
    const char *name;
    unsigned commands; /* enum commands */
    unsigned flags;
    bool (*parse)(struct parser *parser); /* NULL: it has no arguments */
} keywords[] = {
    {"LIMIT", IN_BOTH | IN_HYBRID, 0, parse_limit},
    {"SORTBY", IN_SEARCH, 0, parse_sort_field},
    {"SORTBY", IN_AGGREGATE | IN_HYBRID, 0, parse_sort_list},
    {"RETURN", IN_BOTH, 0, parse_return},
    {"HIGHLIGHT", IN_BOTH, 0, parse_highlight},
    {"SUMMARIZE", IN_BOTH, 0, parse_summarize},
    {"NOCONTENT", IN_BOTH, SEARCH_NOCONTENT, NULL},
    {"WITHSCORES", IN_BOTH, SEARCH_WITHSCORES, NULL},
    {"WITHSORTKEYS", IN_BOTH, SEARCH_WITHSORTKEYS, NULL},
    {"ADDSCORES", IN_BOTH, SEARCH_ADDSCORES, NULL},
    {"LOAD", IN_BOTH | IN_HYBRID, 0, parse_load},
    {"APPLY", IN_AGGREGATE | IN_HYBRID, 0, parse_apply},
    {"FILTER", IN_AGGREGATE | IN_HYBRID, 0, parse_filter},
    {"GROUPBY", IN_AGGREGATE | IN_HYBRID, 0, parse_group},
    {"WITHCURSOR", IN_BOTH, 0, parse_cursor},
    {"TIMEOUT", IN_BOTH | IN_HYBRID, 0, parse_timeout},
    {"SCORER", IN_BOTH, 0, parse_scorer},
    {"FORMAT", IN_BOTH | IN_HYBRID, 0, parse_format},
    {"NOSORT", IN_HYBRID, SEARCH_NOSORT, NULL},
    {"DIALECT", IN_HYBRID, 0, refuse_dialect},
    {"WITHCURSOR", IN_HYBRID, 0, refuse_cursor},
    {"COMBINE", IN_HYBRID, 0, parse_combine},
    {"WITHCOUNT", IN_BOTH, 0, NULL}, /* totals are always exact */
    {"WITHOUTCOUNT", IN_BOTH, 0, NULL},
    {"BM25STD_TANH_FACTOR", UNSUPPORTED, 0, NULL},
    {"EXPANDER", UNSUPPORTED, 0, NULL},
    {"EXPLAINSCORE", UNSUPPORTED, 0, NULL},
    {"PAYLOAD", UNSUPPORTED, 0, NULL},
    {"WITHPAYLOADS", UNSUPPORTED, 0, NULL},
};

static bool parse_option(struct parser *parser, const struct bytes *query) {
    struct search_args *args = &parser->args;
    for (const struct keyword *keyword = keywords; keyword < keywords + COUNT_OF(keywords); keyword++) {
        bool applies = keyword->commands == UNSUPPORTED || (keyword->commands >> parser->command & 1);
        if (!applies || !search_args_accept(args, keyword->name))
            continue;
        if (keyword->commands == UNSUPPORTED)
            return search_fail_unsupported(args->why, keyword->name);
        parser->request->flags |= keyword->flags;
        return keyword->parse == NULL || keyword->parse(parser);
    }
    if (parser->command == SEARCH_COMMAND_HYBRID && !bytes_is_word(args->at[0], "PARAMS"))
        return search_fail(args->why, "SEARCH_PARSE_ARGS %.*s: Unknown argument", SEARCH_SHOWN(args->at[0]));
    int used = search_query_options_add(&parser->request->query, args->at, args->count, args->why);
    if (used <= 0)
        return used == 0 && search_args_fail_unknown(args, query, "<main>");
    args->at += used;
    args->count -= used;
    return true;
}

bool search_request_parse(const struct search_part_options *options, struct arena *arena, struct buf *why,
                          struct search_request *request_out) {
    must(options->argc > QUERY_AT);
    *request_out = (struct search_request){.scorer = search_scorer_at(options->limits.default_scorer),
                                           .timeout_ms = options->limits.timeout_ms};
    search_query_options_init(&request_out->query, options->limits.default_dialect);
    request_out->query.affix_bytes_min = MAX_OF(options->limits.affix_bytes_min, 1);
    struct parser parser = {.args = {options->argv + QUERY_AT, options->argc - QUERY_AT, why},
                            .request = request_out,
                            .limits = &options->limits,
                            .arena = arena,
                            .command = options->command,
                            .end = &request_out->clauses};
    bool is_search = options->command == SEARCH_COMMAND_SEARCH;
    if (options->command != SEARCH_COMMAND_HYBRID)
        request_out->text = search_args_take(&parser.args);
    else if (!begin_hybrid(&parser))
        return false;
    if (is_search)
        sort_clause(&parser);
    while (parser.args.count != 0)
        if (!parse_option(&parser, options->argv + QUERY_AT) || !check_clause_count(&parser))
            return false;
    if (options->is_profiled && request_out->cursor.is_wanted)
        return refuse(&parser, "FT.PROFILE does not support cursor");
    if (request_out->hybrid != NULL)
        return end_hybrid(&parser);
    bool has_return = request_out->returned.at != NULL;
    if (!is_search)
        return !has_return || refuse(&parser, "RETURN is not supported on FT.AGGREGATE");
    if (has_return && request_out->returned.count == 0)
        request_out->flags |= SEARCH_NOCONTENT;
    return !(request_out->flags & SEARCH_ADDSCORES) ||
           refuse(&parser, "ADDSCORES is not supported on FT.SEARCH");
}
