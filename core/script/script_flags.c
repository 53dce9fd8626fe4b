/* script_flags.c: parses the shebang line. It has the syntax of an inline command, including quotes. */
#include "core/script/script_flags.h"

#include "core/resp/resp_parse.h"

static const struct {
    const char *word;
    enum script_flag flag;
} script_flag_names[] = {
    {"no-writes", SCRIPT_NO_WRITES},
    {"allow-oom", SCRIPT_ALLOW_OOM},
    {"allow-stale", SCRIPT_ALLOW_STALE},
    {"no-cluster", SCRIPT_NO_CLUSTER},
    {"allow-cross-slot-keys", SCRIPT_ALLOW_CROSS_SLOT},
};

uint32_t script_flags_find(struct bytes word) {
    for (size_t i = 0; i < COUNT_OF(script_flag_names); i++)
        if (bytes_is_word(word, script_flag_names[i].word))
            return script_flag_names[i].flag;
    return 0;
}

const char *script_flags_name(unsigned i, uint32_t *flag_out) {
    *flag_out = i < COUNT_OF(script_flag_names) ? script_flag_names[i].flag : 0;
    return i < COUNT_OF(script_flag_names) ? script_flag_names[i].word : NULL;
}

/* Cuts the next word off the front of *rest. */
static struct bytes next_word(struct bytes *rest, const char *separators) {
    size_t begin = 0;
    while (begin < rest->len && strchr(separators, rest->ptr[begin]))
        begin++;
    size_t end = begin;
    while (end < rest->len && !strchr(separators, rest->ptr[end]))
        end++;
    struct bytes word = bytes_of(rest->ptr + begin, end - begin);
    *rest = bytes_of(rest->ptr + end, rest->len - end);
    return word;
}

static bool read_flags(struct bytes list, uint32_t *flags, struct buf *error) {
    while (list.len != 0) {
        struct bytes word = next_word(&list, ",");
        size_t i = 0;
        while (i < COUNT_OF(script_flag_names) && !bytes_equal(word, bytes_cstr(script_flag_names[i].word)))
            i++;
        if (i == COUNT_OF(script_flag_names)) {
            buf_printf(error, "ERR Unexpected flag in script shebang: %.*s", (int)word.len, word.ptr);
            return false;
        }
        *flags |= script_flag_names[i].flag;
    }
    return true;
}

static bool read_options(const struct resp_parser *line, uint32_t *flags, struct buf *error) {
    const struct bytes option = BYTES_LIT("flags=");
    struct bytes engine = line->argv[0];
    if (!bytes_equal(engine, BYTES_LIT("#!lua"))) {
        buf_printf(error, "ERR Unexpected engine in script shebang: %.*s", (int)engine.len, engine.ptr);
        return false;
    }
    *flags = SCRIPT_HAS_FLAGS;
    for (int i = 1; i < line->argc; i++) {
        struct bytes word = line->argv[i];
        if (word.len < option.len || memcmp(word.ptr, option.ptr, option.len) != 0) {
            buf_printf(error, "ERR Unknown lua shebang option: %.*s", (int)word.len, word.ptr);
            return false;
        }
        if (!read_flags(bytes_of(word.ptr + option.len, word.len - option.len), flags, error))
            return false;
    }
    return true;
}

bool script_flags_read(struct bytes text, uint32_t *flags_out, size_t *skip_out, struct buf *error) {
    *flags_out = 0;
    *skip_out = 0;
    if (text.len < 2 || memcmp(text.ptr, "#!", 2) != 0)
        return true;
    const char *end = memchr(text.ptr, '\n', text.len);
    if (!end) {
        BUF_PUT_LIT(error, "ERR Invalid script shebang");
        return false;
    }
    *skip_out = (size_t)(end - text.ptr);
    struct resp_limits limits = {.inline_max_bytes = text.len, .args_max = INT32_MAX, .authenticated = true};
    struct resp_parser line;
    size_t used;
    resp_parser_init(&line);
    bool is_parsed = resp_parse(&line, &limits, text, &used) == RESP_COMMAND;
    if (!is_parsed)
        BUF_PUT_LIT(error, "ERR Invalid engine in script shebang");
    bool ok = is_parsed && read_options(&line, flags_out, error);
    resp_parser_deinit(&line);
    return ok;
}
