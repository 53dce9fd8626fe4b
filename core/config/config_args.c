/* config_args.c: parses a redis-server style command line.
 *
 *   basalt-server [file] [-] [--directive value...]...
 *
 * Options are converted to configuration lines (`--port 7000` becomes `port "7000"`) and applied after
 * the file and standard input. They therefore override the file and share its validation and error reports.
 *
 * An argument starting with `--` begins a directive only where no value is expected, so `--requirepass --secret`
 * sets a password. The exception is `--save`, whose missing value is treated as "". `--sentinel` needs no value. */
#include "core/config/config_internal.h"

#include "core/base/mem.h"
#include "core/config/sections/network.h"
#include "core/io/io_system.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>

static bool is_either(const char *text, const char *a, const char *b) {
    return strcmp(text, a) == 0 || strcmp(text, b) == 0;
}

static bool begins_directive(const char *word) {
    return word[0] == '-' && word[1] == '-';
}

/* True if the argument is only a name, unlike the single argument "--port 7000". */
static bool is_name_only(const char *word) {
    struct config__tokens tokens;
    bool is_only = config__tokens_split_quoted(bytes_cstr(word), &tokens) && tokens.count == 1;
    config__tokens_deinit(&tokens);
    return is_only;
}

struct modes {
    bool wants_input; /* the first or last argument is `-` */
    bool is_sentinel;
};

/* Converts argv[first..] to configuration lines. */
static struct modes options_to_lines(int argc, char *const argv[], int first, struct buf *lines_out) {
    const char *suffix = argc > 0 ? strrchr(argv[0], '-') : NULL;
    struct modes modes = {.is_sentinel = suffix && strcmp(suffix, "-sentinel") == 0};
    bool awaits_value = false;
    for (int i = first; i < argc; i++) {
        if (strcmp(argv[i], "-") == 0 && (i == 1 || i == argc - 1)) {
            modes.wants_input = true;
            continue;
        }
        if (awaits_value || !begins_directive(argv[i])) {
            buf_put_quoted(lines_out, bytes_cstr(argv[i]));
            buf_put_char(lines_out, ' ');
            awaits_value = false;
            continue;
        }
        buf_printf(lines_out, "%s%s ", lines_out->len ? "\n" : "", argv[i] + 2);
        bool is_sentinel = strcmp(argv[i], "--sentinel") == 0;
        modes.is_sentinel |= is_sentinel;
        awaits_value = !is_sentinel && is_name_only(argv[i]);
        bool is_value_missing = i == argc - 1 || begins_directive(argv[i + 1]);
        if (awaits_value && is_value_missing && bytes_is_word(bytes_cstr(argv[i]), "--save")) {
            BUF_PUT_LIT(lines_out, "\"\"");
            awaits_value = false;
        }
    }
    return modes;
}

/* Changes the defaults that depend on how the server was started. The container image turns protected mode off with
 * BASALT_PROTECTED_MODE. It cannot use an option for that, because an option would override the configuration file, and
 * would be lost with another entrypoint. */
static void set_defaults(struct config *cfg, bool is_sentinel) {
    enum { SENTINEL_PORT = 26379 };
    const char *protected_mode = getenv("BASALT_PROTECTED_MODE");
    if (is_sentinel || (protected_mode && strcmp(protected_mode, "no") == 0))
        config_network_mut(cfg)->protected_mode = false;
    if (is_sentinel) {
        cfg->is_sentinel = true;
        config_network_mut(cfg)->port = SENTINEL_PORT;
    }
}

/* Gives an absolute version of `path`, without resolving symbolic links. */
static char *absolute_path(const char *path) {
    if (path[0] == '/')
        return mem_dup_text(bytes_cstr(path));
    char directory[PATH_MAX];
    if (io_fs_realpath(io_system_fs(), ".", directory) != ERR_OK)
        return mem_dup_text(bytes_cstr(path));
    while (path[0] == '.' && path[1] == '/')
        path += 2;
    struct buf text;
    buf_init(&text);
    buf_printf(&text, "%s%s%s", directory, strcmp(directory, "/") == 0 ? "" : "/", path);
    char *copy = mem_dup_text(buf_bytes(&text));
    buf_deinit(&text);
    return copy;
}

void config_check_args(struct config *cfg, int argc, char *const argv[], FILE *standard_input,
                       const struct config_checker *checker) {
    struct buf text = {0}, lines = {0};
    bool has_file = argc > 1 && argv[1][0] != '-';
    struct modes modes = options_to_lines(argc, argv, has_file ? 2 : 1, &lines);
    set_defaults(cfg, modes.is_sentinel);
    if (has_file)
        config__check_file(cfg, argv[1], checker);
    if (modes.wants_input && !config__read_stream(standard_input, &text))
        checker->report(checker->context, CONFIG_FINDING_ERROR, CONFIG__STANDARD_INPUT,
                        bytes_cstr(strerror(errno)));
    config__check_text(cfg, CONFIG__STANDARD_INPUT, buf_bytes(&text), checker);
    config__check_text(cfg, CONFIG__COMMAND_LINE, buf_bytes(&lines), checker);
    buf_deinit(&text);
    buf_deinit(&lines);
}

enum config_args config_load_args(struct config *cfg, int argc, char *const argv[], FILE *standard_input,
                                  struct buf *error_out) {
    if (argc >= 2 && is_either(argv[1], "-v", "--version"))
        return CONFIG_ARGS_VERSION;
    if (argc >= 2 && is_either(argv[1], "-h", "--help"))
        return CONFIG_ARGS_HELP;
    if (argc >= 2 && strcmp(argv[1], "--help-config") == 0)
        return CONFIG_ARGS_HELP_CONFIG;
    struct buf text, lines;
    buf_init(&text);
    buf_init(&lines);
    bool has_file = argc > 1 && argv[1][0] != '-';
    bool is_read = true;
    struct modes modes = options_to_lines(argc, argv, has_file ? 2 : 1, &lines);
    set_defaults(cfg, modes.is_sentinel);
    if (has_file) {
        mem_free(cfg->config_file);
        cfg->config_file = absolute_path(argv[1]);
        mem_free(cfg->start_dir);
        cfg->start_dir = absolute_path("");
        is_read = config_load_file(cfg, cfg->config_file, error_out);
    }
    if (is_read && modes.wants_input && !config__read_stream(standard_input, &text)) {
        buf_printf(error_out, "Fatal error, can't read the configuration from standard input: %s\n",
                   strerror(errno));
        is_read = false;
    }
    bool is_done = is_read && config__load_text(cfg, CONFIG__STANDARD_INPUT, buf_bytes(&text), error_out) &&
                   config__load_text(cfg, CONFIG__COMMAND_LINE, buf_bytes(&lines), error_out);
    buf_put_char(&text, '\n');
    buf_put_bytes(&text, buf_bytes(&lines));
    mem_free(cfg->overrides);
    cfg->overrides = mem_dup_text(buf_bytes(&text));
    buf_deinit(&text);
    buf_deinit(&lines);
    return is_done ? CONFIG_ARGS_RUN : CONFIG_ARGS_ERROR;
}
