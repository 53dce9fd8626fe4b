/* config_value.c: parses, formats and resets the value of one directive.
 *
 *   I1  A value that fails validation leaves the field unchanged.
 *   I2  config_print output round-trips through config__set_text with CONFIG__RESTORE. CONFIG SET rollback and
 *       config_copy depend on this.
 *   I3  A string field is NULL if and only if it is empty. */
#include "core/config/config_internal.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/config/config_id.h"
#include "core/io/io_system.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>

/* Values outside these limits are clamped, not rejected. */
enum { HZ_MIN = 1, HZ_MAX = 500, BACKLOG_BYTES_MIN = 16384 };

void *config__field(struct config *cfg, const struct config__row *row) {
    return (char *)cfg + row->offset;
}

const void *config__field_const(const struct config *cfg, const struct config__row *row) {
    return (const char *)cfg + row->offset;
}

/* ---- validation of specific string directives */

/* Validates proc-title-template: each {variable} must be known, and {{ is a literal brace. */
static bool check_title(const char *text) {
    static const char *const variables[] = {"title",    "listen-addr", "server-mode", "port",
                                            "tls-port", "unixsocket",  "config-file"};
    if (*text == 0)
        return false;
    while (*text) {
        if (*text++ != '{')
            continue;
        if (*text == '{') {
            text++;
            continue;
        }
        size_t len = strcspn(text, "}");
        bool is_known = false;
        for (size_t i = 0; i < COUNT_OF(variables); i++)
            is_known |= bytes_equal(bytes_of(text, len), bytes_cstr(variables[i]));
        if (!is_known || text[len] == 0)
            return false;
        text += len + 1;
    }
    return true;
}

static bool check_file_name(unsigned id, const char *text, struct buf *error_out) {
    const char *name = config_name(id);
    if (*text == 0) {
        buf_printf(error_out, "%s can't be empty", name);
        return false;
    }
    if (strchr(text, '/')) {
        buf_printf(error_out, "%s can't be a path, just a %s", name,
                   id == CONFIG_appenddirname || id == CONFIG_backupdirname ? "dirname" : "filename");
        return false;
    }
    return true;
}

static bool check_preload_file(const char *text, struct buf *error_out) {
    if (strncmp(text, "aof:/", 5) != 0 && strncmp(text, "rdb:/", 5) != 0)
        return config__reject(error_out,
                              "argument must be in the format aof:/PATH or rdb:/PATH, with an absolute path");
    const char *dot = strrchr(strrchr(text, '/'), '.');
    return (dot != NULL && dot[1] != 0) ||
           config__reject(error_out, "preload-file must end with an extension; name a file such as dump.rdb, "
                                     "or the appendonly.aof.manifest of a backup");
}

static bool check_directory(const char *text, struct buf *error_out) {
    struct stat info;
    enum err e = io_fs_stat(io_system_fs(), text, &info);
    if (e != ERR_OK)
        return config__reject(error_out, err_text(e));
    return S_ISDIR(info.st_mode) || config__reject(error_out, strerror(ENOTDIR));
}

static bool check_hostname(const char *text, struct buf *error_out) {
    if (strlen(text) >= 256)
        return config__reject(error_out, "Hostnames must be less than 256 characters");
    static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-.";
    return text[strspn(text, allowed)] == 0 ||
           config__reject(error_out, "Hostnames may only contain alphanumeric characters, hyphens or dots");
}

static bool check_announced_ip(const char *text, struct buf *error_out) {
    if (strlen(text) >= 46)
        return config__reject(error_out, "Hostnames for cluster-announce-ip must be less than 46 characters");
    return (strchr(text, ':') && config_is_host(bytes_cstr(text))) || check_hostname(text, error_out);
}

static bool check_nodename(const char *text, struct buf *error_out) {
    for (const char *at = text; *at; at++)
        if ((uint8_t)*at <= ' ' || strchr(",=\"'\\", *at))
            return config__reject(error_out, "Announced human node name contained invalid character");
    return strlen(text) < 256 || config__reject(error_out, "Node names must be less than 256 characters");
}

static bool check_string(unsigned id, const char *text, enum config__source source, struct buf *error_out) {
    if (id == CONFIG_dbfilename || id == CONFIG_appendfilename || id == CONFIG_appenddirname ||
        id == CONFIG_backupdirname)
        return check_file_name(id, text, error_out);
    if (id == CONFIG_preload_file && *text != 0)
        return check_preload_file(text, error_out);
    if (id == CONFIG_dir && source != CONFIG__RESTORE)
        return check_directory(text, error_out);
    if (id == CONFIG_availability_zone && strpbrk(text, "\r\n"))
        return config__reject(error_out, "argument must not contain a line break");
    if (id == CONFIG_cluster_announce_ip)
        return check_announced_ip(text, error_out);
    if (id == CONFIG_cluster_announce_human_nodename)
        return check_nodename(text, error_out);
    if (id == CONFIG_cluster_announce_hostname)
        return check_hostname(text, error_out);
    if (id == CONFIG_proc_title_template && !check_title(text))
        return config__reject(error_out, "template format is invalid or contains unknown variables");
    return true;
}

/* ---- parsing */

static bool set_bool(bool *field, struct bytes text, struct buf *error_out) {
    bool is_yes = bytes_is_word(text, "yes");
    if (!is_yes && !bytes_is_word(text, "no"))
        return config__reject(error_out, "argument must be 'yes' or 'no'");
    *field = is_yes;
    return true;
}

/* Parses an integer and checks it against the directive's bounds. */
static bool read_int(const struct config__row *row, struct bytes text, int64_t *value_out,
                     struct buf *error_out) {
    int64_t value, min = (int64_t)row->min, max = (int64_t)row->max;
    if (!num_parse_int(text, &value))
        return config__reject(error_out, "argument couldn't be parsed into an integer");
    if (value < min || value > max) {
        buf_printf(error_out, "argument must be between %" PRId64 " and %" PRId64 " inclusive", min, max);
        return false;
    }
    *value_out = value;
    return true;
}

static bool set_int(unsigned id, int *field, struct bytes text, struct buf *error_out) {
    int64_t value;
    if (!read_int(&config__rows[id], text, &value, error_out))
        return false;
    if (id == CONFIG_hz)
        value = CLAMP(value, HZ_MIN, HZ_MAX);
    *field = (int)value;
    return true;
}

/* Parses a floating-point value and checks its range. The error texts are those of Redis 8.8 for bf-error-rate. */
static bool set_double(const struct config__row *row, double *field, struct bytes text,
                       struct buf *error_out) {
    const struct config__real *real = row->real;
    double value;
    if (!num_parse_double(text, &value)) {
        buf_printf(error_out, "Invalid value for `%s`", row->name);
        return false;
    }
    if (value <= real->min || value >= real->max) {
        buf_printf(error_out, "Value for `%s` must be in the range (%f, %f)", row->name, real->min,
                   real->max);
        return false;
    }
    *field = MIN_OF(value, real->cap);
    return true;
}

static bool set_memory(unsigned id, uint64_t *field, struct bytes text, struct buf *error_out) {
    const struct config__row *row = &config__rows[id];
    uint64_t value = 0; /* an empty string means 0 */
    if (text.len && !num_parse_memory(text, &value))
        return config__reject(error_out, "argument must be a memory value");
    if (value < row->min || value > row->max) {
        buf_printf(error_out, "argument must be between %" PRIu64 " and %" PRIu64 " inclusive", row->min,
                   row->max);
        return false;
    }
    if (id == CONFIG_repl_backlog_size)
        value = MAX_OF(value, BACKLOG_BYTES_MIN);
    *field = value;
    return true;
}

bool config__set_enum(const struct config__row *row, int *field, struct bytes text, struct buf *error_out) {
    for (const struct config__enum_value *word = row->words; word->text; word++)
        if (bytes_is_word(text, word->text)) {
            *field = word->value;
            return true;
        }
    BUF_PUT_LIT(error_out, "argument(s) must be one of the following: ");
    for (const struct config__enum_value *word = row->words; word->text; word++)
        buf_printf(error_out, "%s%s", word == row->words ? "" : ", ", word->text);
    return false;
}

static bool set_string(unsigned id, char **field, struct bytes text, enum config__source source,
                       struct buf *error_out) {
    if (text.len && memchr(text.ptr, 0, text.len))
        return config__reject(error_out, "argument must not contain a zero byte");
    char *copy = mem_dup_text(text);
    if (!check_string(id, copy, source, error_out)) {
        mem_free(copy);
        return false;
    }
    mem_free(*field);
    if (text.len == 0) {
        mem_free(copy);
        copy = NULL; /* I3 */
    }
    dcheck(copy == NULL || *copy != '\0'); /* I3 */
    *field = copy;
    return true;
}

#define ROW_CHECK(id, function) bool function(struct bytes text, struct buf *error_out);
#include "core/config/config.def"

static bool (*const checks[CONFIG_COUNT])(struct bytes text, struct buf *error_out) = {
#define ROW_CHECK(id, function) [CONFIG_##id] = function,
#include "core/config/config.def"
};

static bool set_single(struct config *cfg, unsigned id, struct bytes text, enum config__source source,
                       struct buf *error_out) {
    const struct config__row *row = &config__rows[id];
    void *field = config__field(cfg, row);
    if (checks[id] != NULL && !checks[id](text, error_out))
        return false;
    switch (row->kind) {
    case CONFIG__BOOL: return set_bool(field, text, error_out);
    case CONFIG__INT: return set_int(id, field, text, error_out);
    case CONFIG__INT64: return read_int(row, text, field, error_out);
    case CONFIG__DOUBLE: return set_double(row, field, text, error_out);
    case CONFIG__MEMORY: return set_memory(id, field, text, error_out);
    case CONFIG__ENUM: return config__set_enum(row, field, text, error_out);
    case CONFIG__STRING: return set_string(id, field, text, source, error_out);
    case CONFIG__SPECIAL: break;
    }
    must(row->kind != CONFIG__SPECIAL);
    return false;
}

/* Resets a CONFIG_ONLY_DEFAULT directive and reports that the feature is unsupported. */
static bool reject_non_default(struct config *cfg, unsigned id, struct buf *error_out) {
    config__free_field(cfg, id);
    config__set_default(cfg, id);
    buf_printf(error_out, "'%s' is not supported by this server; leave it at its default (hint: %s)",
               config_name(id), config_description(id));
    return false;
}

bool config__set_args(struct config *cfg, unsigned id, const struct bytes *args, size_t count,
                      enum config__source source, struct buf *error_out) {
    const struct config__row *row = &config__rows[id];
    bool is_set;
    if (row->kind == CONFIG__SPECIAL)
        is_set = row->special->set(cfg, config__field(cfg, row), args, count, source, error_out);
    else if (count != 1)
        is_set = config__reject(error_out, "wrong number of arguments");
    else
        is_set = set_single(cfg, id, args[0], source, error_out);
    if (!is_set && source != CONFIG__RESTORE)
        config__put_hint(id, count, error_out);
    if (is_set && (row->flags & CONFIG_ONLY_DEFAULT) && !config__is_default(cfg, id))
        return reject_non_default(cfg, id, error_out);
    return is_set;
}

bool config__set_text(struct config *cfg, unsigned id, struct bytes value, enum config__source source,
                      struct buf *error_out) {
    if (!(config__rows[id].flags & CONFIG_MULTI_ARG))
        return config__set_args(cfg, id, &value, 1, source, error_out);
    struct config__tokens words;
    config__tokens_split_spaces(value, &words);
    bool is_set = config__set_args(cfg, id, words.items, words.count, source, error_out);
    config__tokens_deinit(&words);
    return is_set;
}

/* ---- defaults */

void config__set_default(struct config *cfg, unsigned id) {
    const struct config__row *row = &config__rows[id];
    void *field = config__field(cfg, row);
    switch (row->kind) {
    case CONFIG__BOOL: *(bool *)field = row->number != 0; break;
    case CONFIG__INT: *(int *)field = (int)(int64_t)row->number; break;
    case CONFIG__INT64: *(int64_t *)field = (int64_t)row->number; break;
    case CONFIG__DOUBLE: *(double *)field = row->real->value; break;
    case CONFIG__MEMORY: *(uint64_t *)field = row->number; break;
    case CONFIG__ENUM: *(int *)field = (int)row->number; break;
    case CONFIG__STRING: *(char **)field = row->text ? mem_dup_text(bytes_cstr(row->text)) : NULL; break;
    case CONFIG__SPECIAL: {
        struct buf error;
        buf_init(&error);
        bool is_set = config__set_text(cfg, id, bytes_cstr(row->text), CONFIG__RESTORE, &error);
        must(is_set);
        buf_deinit(&error);
        break;
    }
    }
}

void config__free_field(struct config *cfg, unsigned id) {
    const struct config__row *row = &config__rows[id];
    void *field = config__field(cfg, row);
    if (row->kind == CONFIG__STRING) {
        mem_free(*(char **)field);
        *(char **)field = NULL;
    } else if (row->kind == CONFIG__SPECIAL && row->special->deinit) {
        row->special->deinit(field);
    }
}

bool config__is_default(const struct config *cfg, unsigned id) {
    const struct config__row *row = &config__rows[id];
    const void *field = config__field_const(cfg, row);
    switch (row->kind) {
    case CONFIG__BOOL: return *(const bool *)field == (row->number != 0);
    case CONFIG__INT: return *(const int *)field == (int)(int64_t)row->number;
    case CONFIG__INT64: return *(const int64_t *)field == (int64_t)row->number;
    case CONFIG__DOUBLE: return *(const double *)field == row->real->value;
    case CONFIG__MEMORY: return *(const uint64_t *)field == row->number;
    case CONFIG__ENUM: return *(const int *)field == (int)row->number;
    case CONFIG__STRING:
    case CONFIG__SPECIAL: break;
    }
    struct buf text;
    buf_init(&text);
    config_print(cfg, id, &text);
    bool is_default = bytes_equal(buf_bytes(&text), row->text ? bytes_cstr(row->text) : BYTES_NONE);
    buf_deinit(&text);
    return is_default;
}

/* ---- formatting */

const char *config__enum_name(const struct config__row *row, int value) {
    const struct config__enum_value *word = row->words;
    while (word->text && word->value != value)
        word++;
    must(word->text);
    return word->text;
}

void config_print(const struct config *cfg, unsigned id, struct buf *text_out) {
    const struct config__row *row = &config__rows[id];
    const void *field = config__field_const(cfg, row);
    switch (row->kind) {
    case CONFIG__BOOL: buf_printf(text_out, "%s", *(const bool *)field ? "yes" : "no"); break;
    case CONFIG__INT: buf_printf(text_out, "%d", *(const int *)field); break;
    case CONFIG__INT64: buf_printf(text_out, "%" PRId64, *(const int64_t *)field); break;
    case CONFIG__DOUBLE: {
        char text[NUM_DOUBLE_SHORT_MAX];
        buf_put(text_out, text, num_from_double(text, *(const double *)field));
        break;
    }
    case CONFIG__MEMORY: buf_printf(text_out, "%" PRIu64, *(const uint64_t *)field); break;
    case CONFIG__ENUM: buf_printf(text_out, "%s", config__enum_name(row, *(const int *)field)); break;
    case CONFIG__STRING: {
        const char *text = *(char *const *)field;
        buf_put_bytes(text_out, text ? bytes_cstr(text) : BYTES_NONE);
        break;
    }
    case CONFIG__SPECIAL: row->special->print(field, text_out); break;
    }
}
