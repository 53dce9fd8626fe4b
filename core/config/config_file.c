/* config_file.c: parses configuration text from a file, standard input or the converted command line.
 *
 * Lines are independent, except that `include` reads another file in place and `save` lines accumulate. Parsing
 * stops at the first error and reports its line, so the server never starts with a partial configuration. With a
 * checker it reports the line and continues.
 *
 *   I1  Includes nest at most INCLUDE_DEPTH_MAX deep, so a cycle is reported instead of overflowing the stack. */
#include "core/config/config_internal.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/text/text_lines.h"
#include "core/config/config_id.h"
#include "core/config/config_redo.h"
#include "core/io/io_system.h"

#include <ctype.h>
#include <errno.h>

enum { INCLUDE_DEPTH_MAX = 16, READ_BYTES = 16384, NAME_BYTES_MAX = 64 };

/* Parser state. */
struct parser {
    struct config *cfg;
    struct buf *error_out;
    int depth;
    /* The depth limit was reached, so no more includes are followed; a cycle of several would take exponential time. */
    bool is_too_deep;
    const struct config_checker *checker; /* NULL: stop at the first error */
    const char *source; /* a path, CONFIG__COMMAND_LINE or CONFIG__STANDARD_INPUT; may be NULL */
    unsigned line_number;
    /* If set, the parser only follows includes and adds their lines here. It skips errors, and has no `cfg`. */
    struct config_lines *external;
    const struct config_lines *pipes; /* with `external`: config.pipes */
    const char *start_dir; /* the prefix for relative includes; NULL: they start from the working directory */
};

static bool read_text(struct parser *parser, struct bytes text);
static bool read_file(struct parser *parser, const char *path);

static bool is_command_line(const struct parser *parser) {
    return parser->depth == 0 && parser->source && strcmp(parser->source, CONFIG__COMMAND_LINE) == 0;
}

/* Appends FILE:LINE, or the name of the command line. */
static void put_place(const struct parser *parser, struct buf *out) {
    buf_printf(out, "%s", parser->source ? parser->source : "configuration");
    if (!is_command_line(parser))
        buf_printf(out, ":%u", parser->line_number);
}

/* ---- directives outside config.def. On failure `why` has the reason, or is empty if it was already reported. */

static bool add_rename(struct parser *parser, const struct config__tokens *tokens, struct buf *why) {
    struct config *cfg = parser->cfg;
    if (tokens->items[1].len == 0)
        return config__reject(why, "No such command in rename-command");
    cfg->renames = mem_realloc(cfg->renames, (cfg->rename_count + 1) * sizeof(*cfg->renames));
    cfg->renames[cfg->rename_count++] =
        (struct config_rename){mem_dup_text(tokens->items[1]), mem_dup_text(tokens->items[2])};
    return true;
}

static bool add_sentinel_line(struct parser *parser, const struct config__tokens *tokens, struct buf *why) {
    struct config *cfg = parser->cfg;
    if (!cfg->is_sentinel)
        return config__reject(why, "sentinel directive while not in sentinel mode");
    if (tokens->count > 1) /* a bare --sentinel only selects the mode */
        config_lines_add(&cfg->sentinel_lines, tokens->items + 1, tokens->count - 1);
    return true;
}

static bool add_acl_line(struct parser *parser, const struct config__tokens *tokens,
                         [[maybe_unused]] struct buf *why) {
    struct config *cfg = parser->cfg;
    config_lines_add(&cfg->acl_lines, tokens->items, tokens->count);
    if (!bytes_is_word(tokens->items[0], "user") || !bytes_equal(tokens->items[1], BYTES_LIT("default")))
        return true;
    struct buf place = {0};
    put_place(parser, &place);
    mem_free(cfg->default_user_place);
    cfg->default_user_place = mem_dup_text(buf_bytes(&place));
    buf_deinit(&place);
    return true;
}

/* Accepts a `loadmodule` line for a module that is built into Basalt, because the configuration files of Redis 8's
 * packages have such lines. A line with arguments is refused: the arguments are settings, which must not be ignored
 * silently. */
static bool load_module([[maybe_unused]] struct parser *parser, const struct config__tokens *tokens,
                        struct buf *why) {
    static const char *const built_in[] = {
#define MODULE(id, name, version, file) file,
#include "core/types/types.def"
    };
    struct bytes path = tokens->items[1];
    size_t at = path.len;
    while (at != 0 && path.ptr[at - 1] != '/')
        at--;
    at += path.len - at > 3 && memcmp(path.ptr + at, "lib", 3) == 0 ? 3 : 0;
    for (size_t i = 0; i < COUNT_OF(built_in); i++) {
        if (bytes_equal(bytes_of(path.ptr + at, path.len - at), bytes_cstr(built_in[i])))
            return tokens->count == 2 ||
                   config__reject(why, "this module is built in; replace its arguments with its directives");
    }
    return config__reject(
        why,
        "this server cannot load modules; remove the line, and keep data that needs the module on Redis");
}

static bool read_match(void *parser, const char *path) {
    return read_file(parser, path);
}

static bool include(struct parser *parser, const struct config__tokens *tokens, struct buf *why) {
    parser->is_too_deep |= parser->depth == INCLUDE_DEPTH_MAX;
    if (parser->is_too_deep)
        return config__reject(why, "include directives are nested too deeply"); /* I1 */
    struct bytes given = tokens->items[1];
    bool has_prefix = parser->start_dir != NULL && given.len != 0 && given.ptr[0] != '/';
    struct buf full = {0};
    buf_printf(&full, "%s%.*s%c", has_prefix ? parser->start_dir : "", (int)given.len, given.ptr, '\0');
    const char *path = full.ptr;
    bool is_read =
        strpbrk(path, "*?[") ? io_fs_glob(io_system_fs(), path, read_match, parser) : read_file(parser, path);
    buf_deinit(&full);
    return is_read;
}

static const struct statement {
    const char *name;
    size_t args_min, args_max;
    /* NULL: an obsolete Redis directive, which is accepted and ignored. */
    bool (*apply)(struct parser *parser, const struct config__tokens *tokens, struct buf *why);
} statements[] = {
    {"include", 1, 1, include},
    {"rename-command", 2, 2, add_rename},
    {"user", 1, SIZE_MAX, add_acl_line},
    {"role", 1, SIZE_MAX, add_acl_line},
    {"loadmodule", 1, SIZE_MAX, load_module},
    {"sentinel", 0, SIZE_MAX, add_sentinel_line},
    {"list-max-ziplist-entries", 1, 1, NULL},
    {"list-max-ziplist-value", 1, 1, NULL},
    {"lua-replicate-commands", 1, 1, NULL},
};

static const struct statement *find_statement(struct bytes name) {
    for (size_t i = 0; i < COUNT_OF(statements); i++)
        if (bytes_is_word(name, statements[i].name))
            return &statements[i];
    return NULL;
}

/* ---- unknown directives */

/* The number of insertions, deletions, replacements and swaps of neighbours that turn `typed` into `name`. */
static size_t edit_distance(struct bytes typed, const char *name) {
    uint8_t cost[NAME_BYTES_MAX + 1][NAME_BYTES_MAX + 1];
    size_t len = strlen(name);
    if (typed.len > NAME_BYTES_MAX || len > NAME_BYTES_MAX)
        return SIZE_MAX;
    for (size_t i = 0; i <= typed.len; i++) {
        for (size_t k = 0; k <= len; k++) {
            size_t best = i + k;
            if (i > 0 && k > 0) {
                char letter = (char)tolower((unsigned char)typed.ptr[i - 1]);
                size_t gap = 1 + (size_t)MIN_OF(cost[i - 1][k], cost[i][k - 1]);
                best = (size_t)cost[i - 1][k - 1] + (letter != name[k - 1]);
                best = MIN_OF(gap, best);
                bool is_swap = i > 1 && k > 1 && letter == name[k - 2] &&
                               tolower((unsigned char)typed.ptr[i - 2]) == name[k - 1];
                if (is_swap)
                    best = MIN_OF(best, cost[i - 2][k - 2] + 1u);
            }
            cost[i][k] = (uint8_t)best;
        }
    }
    return cost[typed.len][len];
}

/* Returns the closest name, or NULL if a third of the letters would have to change. */
static const char *nearest_directive(struct bytes typed) {
    const char *nearest = NULL;
    size_t best = typed.len / 3 + 1;
    for (size_t i = 0; i < 2 * CONFIG_COUNT + COUNT_OF(statements); i++) {
        const char *name = i >= 2 * CONFIG_COUNT ? statements[i - 2 * CONFIG_COUNT].name
                           : i >= CONFIG_COUNT   ? config__rows[i - CONFIG_COUNT].alias
                                                 : config__rows[i].name;
        size_t distance = name ? edit_distance(typed, name) : SIZE_MAX;
        if (distance < best) {
            best = distance;
            nearest = name;
        }
    }
    return nearest;
}

/* Messages omit the value of "name=value", "name:value" or a quoted "name value", since it may be a password. */
static struct bytes up_to_separator(struct bytes word) {
    size_t len = 0;
    while (len < word.len && word.ptr[len] != '=' && word.ptr[len] != ':' &&
           !text_lines_is_blank(word.ptr[len]))
        len++;
    return bytes_of(word.ptr, len);
}

/* Explains an unknown directive, and suggests the nearest known one. The message begins with Redis's words, which tools
 * look for. */
static bool reject_unknown(const struct parser *parser, struct bytes word, struct buf *why) {
    const char *dashes = is_command_line(parser) ? "--" : "";
    struct bytes name = up_to_separator(word);
    bool is_known = config_find(name) != CONFIG_COUNT || find_statement(name);
    const char *nearest = nearest_directive(name);
    config__reject(why, "Bad directive or wrong number of arguments:");
    if (!is_known)
        buf_printf(why, " there is no directive '%.*s'.", (int)name.len, name.ptr);
    if (!is_known && nearest)
        buf_printf(why, " Did you mean '%s%s'?", dashes, nearest);
    if (name.len == word.len || nearest == NULL)
        return false;
    char separator = word.ptr[name.len];
    if (text_lines_is_blank(separator))
        buf_printf(why, " %s the name out of the quotes", is_known ? "keep" : "Also keep");
    else
        buf_printf(why, " %s a space instead of '%c'", is_known ? "use" : "Also use", separator);
    buf_printf(why, ": %s%s VALUE", dashes, nearest);
    return false;
}

static bool apply_non_table_directive(struct parser *parser, const struct config__tokens *tokens,
                                      struct buf *why) {
    const struct statement *statement = find_statement(tokens->items[0]);
    if (!statement)
        return reject_unknown(parser, tokens->items[0], why);
    if (tokens->count - 1 < statement->args_min || tokens->count - 1 > statement->args_max)
        return config__reject(why, "wrong number of arguments");
    return !statement->apply || statement->apply(parser, tokens, why);
}

/* ---- lines */

static bool apply_tokens(struct parser *parser, const struct config__tokens *tokens, struct buf *why) {
    unsigned id = config_find(tokens->items[0]);
    if (id == CONFIG_COUNT)
        return apply_non_table_directive(parser, tokens, why);
    /* A multi-argument directive may have all its values in one argument: --save "900 1". */
    if (tokens->count == 2)
        return config__set_text(parser->cfg, id, tokens->items[1], CONFIG__FILE, why);
    return config__set_args(parser->cfg, id, tokens->items + 1, tokens->count - 1, CONFIG__FILE, why);
}

static bool collect_tokens(struct parser *parser, const struct config__tokens *tokens, struct buf *why) {
    if (tokens->count == 2 && bytes_is_word(tokens->items[0], "include"))
        return include(parser, tokens, why);
    if (parser->depth != 0 && tokens->count > 1)
        config_lines_add(parser->external, tokens->items, tokens->count);
    return true;
}

static void report_finding(const struct parser *parser, enum config_finding kind, struct bytes text) {
    struct buf place = {0};
    put_place(parser, &place);
    buf_put_char(&place, '\0');
    parser->checker->report(parser->checker->context, kind, place.ptr, text);
    buf_deinit(&place);
}

static void report_doubt(const struct parser *parser, const char *why) {
    enum { DOUBTS_BYTES_MAX = 4096 };
    struct config *cfg = parser->cfg;
    if (parser->checker) {
        report_finding(parser, CONFIG_FINDING_WARNING, bytes_cstr(why));
        return;
    }
    struct bytes earlier = bytes_cstr(cfg->doubts ? cfg->doubts : "");
    if (earlier.len > DOUBTS_BYTES_MAX)
        return;
    struct buf text = {0};
    buf_put_bytes(&text, earlier);
    BUF_PUT_LIT(&text, "WARNING ");
    put_place(parser, &text);
    buf_printf(&text, ": %s, unless it is meant.\n", why);
    mem_free(cfg->doubts);
    cfg->doubts = mem_dup_text(buf_bytes(&text));
    buf_deinit(&text);
}

static bool apply_unless_mistyped(struct parser *parser, const struct config__tokens *tokens,
                                  struct buf *why) {
    struct config__doubt doubt = config__find_doubt(tokens);
    if (doubt.verdict == CONFIG__DOUBT_REFUSE)
        return config__reject(why, doubt.why);
    bool is_done = apply_tokens(parser, tokens, why);
    if (doubt.why != NULL && why->len != 0)
        buf_printf(why, "; %s", doubt.why);
    else if (doubt.verdict == CONFIG__DOUBT_WARN)
        report_doubt(parser, doubt.why);
    return is_done;
}

static bool apply_line(struct parser *parser, struct bytes line, struct buf *why) {
    struct config__tokens tokens;
    if (!config__tokens_split_quoted(line, &tokens)) {
        const char *cause = config__explain_open_quote(line);
        buf_printf(why, "Unbalanced quotes in configuration line%s%s", cause ? ". " : "", cause ? cause : "");
        return false;
    }
    bool is_done = (parser->external ? collect_tokens : apply_unless_mistyped)(parser, &tokens, why);
    config__tokens_deinit(&tokens);
    return is_done;
}

static bool is_name_character(char c) {
    return isalnum((unsigned char)c) || c == '-' || c == '_';
}

/* The first name in a line, which need not be valid. */
static struct bytes find_name(struct bytes line) {
    size_t begin = 0;
    while (begin < line.len && !is_name_character(line.ptr[begin]))
        begin++;
    size_t end = begin;
    while (end < line.len && is_name_character(line.ptr[end]))
        end++;
    return bytes_of(line.ptr + begin, end - begin);
}

/* True if a line with this name may have a password, even if the name is misspelled. */
static bool may_have_secret(struct bytes name) {
    const char *nearest = nearest_directive(name);
    if (nearest == NULL)
        return false;
    unsigned id = config_find(bytes_cstr(nearest));
    if (id != CONFIG_COUNT)
        return (config__rows[id].flags & CONFIG_SENSITIVE) != 0;
    return strcmp(nearest, "user") == 0 || strcmp(nearest, "sentinel") == 0;
}

static void put_quotation(struct bytes line, struct buf *out) {
    struct bytes name = find_name(line);
    size_t shown = may_have_secret(name) ? (size_t)(name.ptr + name.len - line.ptr) : line.len;
    BUF_PUT_LIT(out, ">>> '");
    buf_put(out, line.ptr, shown);
    buf_printf(out, "%s'\n", shown < line.len ? " ..." : "");
}

/* `line` is empty if it cannot be shown. */
static void report(const struct parser *parser, struct bytes line, struct bytes why) {
    struct buf *out = parser->error_out;
    BUF_PUT_LIT(out, "\n*** FATAL CONFIG FILE ERROR (Basalt) ***\n");
    if (is_command_line(parser))
        BUF_PUT_LIT(out, "Reading the command line\n");
    else
        buf_printf(out, "Reading the configuration file, at line %u%s%s\n", parser->line_number,
                   parser->source ? " of " : "", parser->source ? parser->source : "");
    if (line.len != 0)
        put_quotation(line, out);
    buf_put_bytes(out, why);
    buf_put_char(out, '\n');
}

/* Appends what an operator should know about a valid directive, and returns the kind of that finding. Returns
 * CONFIG_FINDING_KINDS if there is nothing to report. */
static enum config_finding describe_directive(struct bytes name, struct buf *text) {
    static const char *const differences[CONFIG_COUNT] = {
#define ROW_DIFFERENCE(id, how) [CONFIG_##id] = how,
#include "core/config/config.def"
    };
    unsigned id = config_find(name);
    if (id == CONFIG_COUNT) {
        BUF_PUT_LIT(text, "Obsolete.");
        return find_statement(name)->apply == NULL ? CONFIG_FINDING_IGNORED : CONFIG_FINDING_KINDS;
    }
    if (config__rows[id].flags & CONFIG_ACCEPTED) {
        buf_put_bytes(text, bytes_cstr(config__rows[id].help));
        return CONFIG_FINDING_IGNORED;
    }
    buf_put_bytes(text, bytes_cstr(differences[id] ? differences[id] : ""));
    return differences[id] ? CONFIG_FINDING_DIFFERENT : CONFIG_FINDING_KINDS;
}

static void check_line(const struct parser *parser, struct bytes line, struct bytes why) {
    struct buf text = {0};
    struct config__tokens tokens;
    enum config_finding kind = CONFIG_FINDING_ERROR;
    if (config__tokens_split_quoted(line, &tokens)) {
        struct bytes name = find_name(line);
        buf_printf(&text, "%.*s%s", (int)name.len, name.ptr, name.len ? ": " : "");
        if (why.len == 0)
            kind = describe_directive(tokens.items[0], &text);
    }
    buf_put_bytes(&text, why);
    if (kind != CONFIG_FINDING_KINDS && text.len)
        report_finding(parser, kind, buf_bytes(&text));
    config__tokens_deinit(&tokens);
    buf_deinit(&text);
}

static bool check_encoding(struct parser *parser, struct bytes text) {
    const char *why = text_lines_check_encoding(text, &parser->line_number);
    if (why != NULL && parser->checker)
        report_finding(parser, CONFIG_FINDING_ERROR, bytes_cstr(why));
    else if (why != NULL)
        report(parser, BYTES_NONE, bytes_cstr(why));
    return why == NULL;
}

static bool read_text(struct parser *parser, struct bytes text) {
    struct text_lines lines = {.rest = text};
    struct buf why = {0};
    bool is_done = check_encoding(parser, text);
    for (struct bytes line; is_done && text_lines_next(&lines, &line);) {
        if (!text_lines_has_content(line))
            continue;
        parser->line_number = lines.number;
        why.len = 0;
        is_done = apply_line(parser, line, &why) || parser->external != NULL;
        if (parser->checker) {
            check_line(parser, line, buf_bytes(&why));
            is_done = true;
        } else if (!is_done && why.len) {
            report(parser, line, buf_bytes(&why));
        }
    }
    buf_deinit(&why);
    return is_done;
}

bool config__read_stream(FILE *stream, struct buf *text_out) {
    do {
        size_t got = fread(buf_room(text_out, READ_BYTES), 1, READ_BYTES, stream);
        buf_commit(text_out, got);
    } while (!feof(stream) && !ferror(stream));
    return !ferror(stream);
}

static bool read_whole(const char *path, struct buf *text_out, struct buf *error_out) {
    enum err e = io_fs_read_file(io_system_fs(), path, text_out);
    if (e != ERR_OK)
        buf_printf(error_out, "Fatal error, can't open config file '%s': %s\n", path, err_text(e));
    config_redo_apply(text_out);
    return e == ERR_OK;
}

/* Reads a file, and remembers the text of a pipe, whose second read would wait for ever. */
static bool read_first_time(struct parser *parser, const char *path, struct buf *text_out) {
    bool is_regular = io_fs_is_regular(io_system_fs(), path);
    if (!read_whole(path, text_out, parser->error_out))
        return false;
    if (is_regular)
        return true;
    const char *start_dir = parser->cfg->start_dir;
    struct buf full = {0};
    buf_printf(&full, "%s%s", path[0] != '/' && start_dir != NULL ? start_dir : "", path);
    config_lines_add(&parser->cfg->pipes, (struct bytes[]){buf_bytes(&full), buf_bytes(text_out)}, 2);
    buf_deinit(&full);
    return true;
}

/* Gives what the next start will read. A pipe is expected to have the same text as last time. */
static bool read_again(const struct parser *parser, const char *path, struct buf *text_out) {
    for (size_t i = 0; i < parser->pipes->count; i++) {
        if (strcmp(parser->pipes->items[i].items[0], path) == 0) {
            buf_put_bytes(text_out, bytes_cstr(parser->pipes->items[i].items[1]));
            return true;
        }
    }
    return !io_fs_is_regular(io_system_fs(), path) || read_whole(path, text_out, parser->error_out);
}

static bool read_file(struct parser *parser, const char *path) {
    struct buf text;
    buf_init(&text);
    bool is_read =
        parser->external != NULL ? read_again(parser, path, &text) : read_first_time(parser, path, &text);
    if (is_read) {
        struct parser inner = *parser;
        inner.depth++;
        inner.source = path;
        is_read = read_text(&inner, buf_bytes(&text));
        parser->is_too_deep |= inner.is_too_deep;
    } else if (parser->checker) {
        parser->checker->report(parser->checker->context, CONFIG_FINDING_ERROR, path,
                                text_lines_trim(buf_bytes(parser->error_out)));
        parser->error_out->len = 0;
    }
    buf_deinit(&text);
    return is_read;
}

bool config__load_text(struct config *cfg, const char *source, struct bytes text, struct buf *error_out) {
    return read_text(&(struct parser){.cfg = cfg, .error_out = error_out, .source = source}, text);
}

bool config_load_text(struct config *cfg, struct bytes text, struct buf *error_out) {
    return config__load_text(cfg, NULL, text, error_out);
}

bool config_load_file(struct config *cfg, const char *path, struct buf *error_out) {
    struct parser parser = {.cfg = cfg, .error_out = error_out};
    return read_file(&parser, path);
}

/* Gives the external lines, in the order of a start. If `depth` is not 0, those of `text` count as external. */
static void collect_lines(const struct config *cfg, struct bytes text, int depth,
                          struct config_lines *lines_out) {
    struct buf error = {0};
    struct parser parser = {.error_out = &error,
                            .depth = depth,
                            .external = lines_out,
                            .pipes = &cfg->pipes,
                            .start_dir = cfg->start_dir};
    *lines_out = (struct config_lines){0};
    (void)read_text(&parser, text);
    parser.depth++;
    (void)read_text(&parser, bytes_cstr(cfg->overrides ? cfg->overrides : ""));
    buf_deinit(&error);
}

void config_find_external(const struct config *cfg, struct bytes text, struct config_lines *lines_out) {
    collect_lines(cfg, text, 0, lines_out);
}

bool config_requires_password(const struct config *cfg, struct bytes text) {
    struct config_lines lines;
    bool is_required = false;
    collect_lines(cfg, text, 1, &lines);
    for (size_t i = 0; i < lines.count; i++)
        if (config_find(bytes_cstr(lines.items[i].items[0])) == CONFIG_requirepass)
            is_required = lines.items[i].items[1][0] != '\0';
    config_lines_clear(&lines);
    return is_required;
}

void config__check_file(struct config *cfg, const char *path, const struct config_checker *checker) {
    struct buf error = {0};
    (void)read_file(&(struct parser){.cfg = cfg, .error_out = &error, .checker = checker}, path);
    buf_deinit(&error);
}

void config__check_text(struct config *cfg, const char *source, struct bytes text,
                        const struct config_checker *checker) {
    struct buf error = {0};
    (void)read_text(&(struct parser){.cfg = cfg, .error_out = &error, .checker = checker, .source = source},
                    text);
    buf_deinit(&error);
}
