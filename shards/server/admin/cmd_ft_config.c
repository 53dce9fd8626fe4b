/* cmd_ft_config.c: FT.CONFIG, the older interface to the directives of search. Source: RediSearch 8.8.0.
 *
 * It has no state. Each *option* is a directive under another name: DEFAULT_DIALECT is search-default-dialect. A few
 * values are spelled differently too. The caller also needs the permission for CONFIG (core/acl/acl_check.c).
 *
 * It concerns one node, and scripts cannot call it. Options without a directive, such as GC_POLICY, are unknown.
 *
 * FT.CONFIG HELP * lists the options. An invalid value gets the error of CONFIG SET, but a directive of words that has
 * no effect, such as search-on-timeout, accepts any word. */
#include "core/config/config.h"
#include "core/handlers/cmd.h"
#include "shards/runtime/server.h"
#include "shards/server/admin/cmd_config.h"

#include <ctype.h>

#define DIRECTIVE_PREFIX "search-"
#define UNLIMITED_ROWS   "2147483648"

enum { OPTION_NAME_BYTES_MAX = 80 };

/* The options whose names do not follow from their directives. */
static const struct irregular_option {
    const char *name, *directive;
    bool limits_rows; /* a number out of range means UNLIMITED_ROWS, which is shown as "unlimited" */
} irregular_options[] = {
    {"EXTLOAD", "search-ext-load", false},
    {"FORKGC_SLEEP_BEFORE_EXIT", "search-fork-gc-sleep-before-exit", false},
    {"FRISOINI", "search-friso-ini", false},
    {"GCSCANSIZE", "search-gc-scan-size", false},
    {"MAXAGGREGATERESULTS", "search-max-aggregate-results", true},
    {"MAXDOCTABLESIZE", "search-max-doctablesize", false},
    {"MAXEXPANSIONS", "search-max-prefix-expansions", false},
    {"MAXPREFIXEXPANSIONS", "search-max-prefix-expansions", false},
    {"MAXSEARCHRESULTS", "search-max-search-results", true},
    {"MINPREFIX", "search-min-prefix", false},
    {"MINSTEMLEN", "search-min-stem-len", false},
    {"NOGC", "search-no-gc", false},
    {"SEARCH_IO_THREADS", "search-io-threads", false},
    {"SEARCH_THREADS", "search-threads", false},
};

/* Zeroed, it stands before the first option. */
struct search_option {
    size_t next; /* counts the irregular options, and then all directives */
    unsigned id; /* of the directive */
    bool limits_rows;
    char name[OPTION_NAME_BYTES_MAX];
};

static bool has_regular_option(const char *directive) {
    bool is_regular = strncmp(directive, DIRECTIVE_PREFIX, strlen(DIRECTIVE_PREFIX)) == 0;
    for (size_t i = 0; is_regular && i < COUNT_OF(irregular_options); i++)
        is_regular = strcmp(directive, irregular_options[i].directive) != 0;
    return is_regular;
}

/* Moves to the next option. Returns false after the last. */
static bool next_option(struct search_option *option) {
    if (option->next < COUNT_OF(irregular_options)) {
        const struct irregular_option *row = &irregular_options[option->next++];
        option->id = config_id_of(row->directive);
        option->limits_rows = row->limits_rows;
        snprintf(option->name, sizeof option->name, "%s", row->name);
        return true;
    }
    do {
        option->id = (unsigned)(option->next++ - COUNT_OF(irregular_options));
        if (option->id == config_id_end)
            return false;
    } while (!has_regular_option(config_name(option->id)));
    option->limits_rows = false;
    snprintf(option->name, sizeof option->name, "%s", config_name(option->id) + strlen(DIRECTIVE_PREFIX));
    for (char *c = option->name; *c != '\0'; c++)
        *c = *c == '-' ? '_' : (char)toupper((unsigned char)*c);
    return true;
}

static void reply_option_value(struct exec *x, const struct search_option *option) {
    const struct shard *shard = x->host;
    struct buf text = {0};
    config_print(shard->server->config, option->id, &text);
    if (text.len == 0)
        resp_null(x->out);
    else if (config_is_boolean(option->id))
        resp_bulk_cstr(x->out, bytes_is_word(buf_bytes(&text), "yes") ? "true" : "false");
    else if (option->limits_rows && bytes_equal(buf_bytes(&text), BYTES_LIT(UNLIMITED_ROWS)))
        resp_bulk_cstr(x->out, "unlimited");
    else
        resp_bulk(x->out, buf_bytes(&text));
    buf_deinit(&text);
}

/* Replies with the option argv[2], or with all for "*": a map in RESP3, and an array for each option in RESP2. */
static void reply_options(struct exec *x, bool has_descriptions) {
    bool is_map = x->out->proto == 3;
    size_t mark = resp_defer(x->out), count = 0;
    for (struct search_option option = {0}; next_option(&option);) {
        if (!bytes_equal(x->argv[2], BYTES_LIT("*")) &&
            !bytes_equal_nocase(x->argv[2], bytes_cstr(option.name)))
            continue;
        if (!is_map)
            resp_array(x->out, has_descriptions ? 5 : 2);
        resp_simple(x->out, bytes_cstr(option.name));
        if (has_descriptions) {
            if (is_map)
                resp_map(x->out, 2);
            resp_simple(x->out, bytes_cstr("Description"));
            resp_simple(x->out, bytes_cstr(config_description(option.id)));
            resp_simple(x->out, bytes_cstr("Value"));
        }
        reply_option_value(x, &option);
        count++;
    }
    (is_map ? resp_defer_map : resp_defer_array)(x->out, mark, count);
}

/* FT.CONFIG GET option */
void cmd_ft_config_get(struct exec *x) {
    reply_options(x, false);
}

/* FT.CONFIG HELP option */
void cmd_ft_config_help(struct exec *x) {
    reply_options(x, true);
}

static struct bytes value_for_directive(const struct search_option *option, struct bytes value) {
    int64_t rows;
    if (option->limits_rows &&
        (num_parse_int(value, &rows) ? rows < 0 || rows > INT32_MAX : bytes_is_word(value, "unlimited")))
        return BYTES_LIT(UNLIMITED_ROWS);
    if (config_is_boolean(option->id) && bytes_is_word(value, "true"))
        return BYTES_LIT("yes");
    return config_is_boolean(option->id) && bytes_is_word(value, "false") ? BYTES_LIT("no") : value;
}

/* FT.CONFIG SET option value */
void cmd_ft_config_set(struct exec *x) {
    for (struct search_option option = {0}; next_option(&option);) {
        if (!bytes_equal_nocase(x->argv[2], bytes_cstr(option.name)))
            continue;
        struct bytes words[] = {bytes_cstr(config_name(option.id)), value_for_directive(&option, x->argv[3])};
        cmd_config_set_directives(x, words, COUNT_OF(words));
        return;
    }
    resp_errorf(x->out, "SEARCH_OPTION_INVALID Invalid option");
}
