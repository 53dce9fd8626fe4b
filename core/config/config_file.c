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
    /* If set, the parser only follows includes and adds their lines here. It skips errors, and has no `cfg`. */
    struct config_lines *external;
    const char *start_dir; /* the prefix for relative includes; NULL: they start from the working directory */
};

static bool read_text(struct parser *parser, struct bytes text);
static bool read_file(struct parser *parser, const char *path);

static bool is_command_line(const struct parser *parser) {
    return parser->depth == 0 && parser->source && strcmp(parser->source, CONFIG__COMMAND_LINE) == 0;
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
    config_lines_add(&parser->cfg->acl_lines, tokens->items, tokens->count);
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

/* Messages omit what follows the '=' of "name=value", since it may be a password. */
static struct bytes up_to_equals(struct bytes word) {
    const char *equals = word.len ? memchr(word.ptr, '=', word.len) : NULL;
    return equals ? bytes_of(word.ptr, (size_t)(equals - word.ptr)) : word;
}

/* Explains an unknown directive, and suggests the nearest known one. The message begins with Redis's words, which tools
 * look for. */
static bool reject_unknown(const struct parser *parser, struct bytes word, struct buf *why) {
    const char *dashes = is_command_line(parser) ? "--" : "";
    struct bytes name = up_to_equals(word);
    bool is_known = config_find(name) != CONFIG_COUNT || find_statement(name);
    const char *nearest = nearest_directive(name);
    config__reject(why, "Bad directive or wrong number of arguments:");
    if (!is_known)
        buf_printf(why, " there is no directive '%.*s'.", (int)name.len, name.ptr);
    if (!is_known && nearest)
        buf_printf(why, " Did you mean '%s%s'?", dashes, nearest);
    if (name.len != word.len && nearest)
        buf_printf(why, " %s a space instead of '=': %s%s VALUE", is_known ? "use" : "Also use", dashes,
                   nearest);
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

static bool apply_line(struct parser *parser, struct bytes line, struct buf *why) {
    struct config__tokens tokens;
    if (!config__tokens_split_quoted(line, &tokens))
        return config__reject(why, "Unbalanced quotes in configuration line");
    bool is_done =
        tokens.count == 0 || (parser->external ? collect_tokens : apply_tokens)(parser, &tokens, why);
    config__tokens_deinit(&tokens);
    return is_done;
}

static void report(const struct parser *parser, unsigned line_number, struct bytes line, struct bytes why) {
    struct buf *out = parser->error_out;
    BUF_PUT_LIT(out, "\n*** FATAL CONFIG FILE ERROR (Basalt) ***\n");
    if (is_command_line(parser))
        BUF_PUT_LIT(out, "Reading the command line");
    else
        buf_printf(out, "Reading the configuration file, at line %u%s%s", line_number,
                   parser->source ? " of " : "", parser->source ? parser->source : "");
    BUF_PUT_LIT(out, "\n>>> '");
    buf_put_bytes(out, line);
    BUF_PUT_LIT(out, "'\n");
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

static void check_line(const struct parser *parser, unsigned number, struct bytes line, struct bytes why) {
    struct buf place = {0}, text = {0};
    struct config__tokens tokens;
    enum config_finding kind = CONFIG_FINDING_ERROR;
    if (config__tokens_split_quoted(line, &tokens) && tokens.count > 0) {
        struct bytes name = up_to_equals(tokens.items[0]);
        buf_printf(&text, "%.*s: ", (int)name.len, name.ptr);
        if (why.len == 0)
            kind = describe_directive(tokens.items[0], &text);
    }
    buf_put_bytes(&text, why);
    buf_printf(&place, "%s", parser->source);
    if (!is_command_line(parser))
        buf_printf(&place, ":%u", number);
    buf_put_char(&place, '\0');
    if (kind != CONFIG_FINDING_KINDS && text.len)
        parser->checker->report(parser->checker->context, kind, place.ptr, buf_bytes(&text));
    config__tokens_deinit(&tokens);
    buf_deinit(&place);
    buf_deinit(&text);
}

static bool read_text(struct parser *parser, struct bytes text) {
    struct buf why;
    buf_init(&why);
    bool is_done = true;
    unsigned number = 0;
    for (size_t begin = 0; begin < text.len && is_done; number++) {
        const char *newline = memchr(text.ptr + begin, '\n', text.len - begin);
        size_t len = newline ? (size_t)(newline - text.ptr) - begin : text.len - begin;
        struct bytes line = config__trim(bytes_of(text.ptr + begin, len));
        begin += len + 1;
        if (line.len == 0 || line.ptr[0] == '#')
            continue;
        is_done = apply_line(parser, line, &why) || parser->external != NULL;
        if (parser->checker) {
            check_line(parser, number + 1, line, buf_bytes(&why));
            why.len = 0;
            is_done = true;
        } else if (!is_done && why.len) {
            report(parser, number + 1, line, buf_bytes(&why));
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

static bool read_file(struct parser *parser, const char *path) {
    if (parser->external != NULL && !io_fs_is_regular(io_system_fs(), path))
        return true; /* a second read of a pipe would wait for ever */
    struct buf text;
    buf_init(&text);
    bool is_read = read_whole(path, &text, parser->error_out);
    if (is_read) {
        struct parser inner = *parser;
        inner.depth++;
        inner.source = path;
        is_read = read_text(&inner, buf_bytes(&text));
        parser->is_too_deep |= inner.is_too_deep;
    } else if (parser->checker) {
        parser->checker->report(parser->checker->context, CONFIG_FINDING_ERROR, path,
                                config__trim(buf_bytes(parser->error_out)));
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

void config_find_external(const struct config *cfg, struct bytes text, struct config_lines *lines_out) {
    struct buf error = {0};
    struct parser parser = {.error_out = &error, .external = lines_out, .start_dir = cfg->start_dir};
    *lines_out = (struct config_lines){0};
    (void)read_text(&parser, text);
    parser.depth++;
    (void)read_text(&parser, bytes_cstr(cfg->overrides ? cfg->overrides : ""));
    buf_deinit(&error);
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
