/* search_args.c: a cursor over arguments. The options of FT.* commands nest and have counted lists, which the flat
 * tables of core/handlers/opts.h cannot describe. */
#include "core/search/schema/search_args.h"

#include "core/base/num.h"

static const char is_missing[] = "Expected an argument, but none provided";
static const char is_malformed[] = "Could not convert argument to expected type";
static const char is_out_of_range[] = "Value is outside acceptable bounds";

bool search_fail(struct buf *why, const char *format, ...) {
    va_list values;
    va_start(values, format);
    buf_vprintf(why, format, values);
    va_end(values);
    return false;
}

bool search_fail_unsupported(struct buf *why, const char *feature) {
    return search_fail(why, "SEARCH_UNSUPPORTED %s is not supported", feature);
}

static bool refuse(const struct search_args *args, const char *name, const char *reason) {
    return search_fail(args->why, "SEARCH_PARSE_ARGS Bad arguments for %s: %s", name, reason);
}

bool search_args_fail_unknown(const struct search_args *args, const struct bytes *first, const char *name) {
    return search_fail(args->why, "SEARCH_ARG_UNRECOGNIZED Unknown argument `%.*s` at position %td for %s",
                       SEARCH_SHOWN(args->at[0]), args->at - first, name);
}

struct bytes search_args_property(struct bytes text) {
    return text.len != 0 && text.ptr[0] == '@' ? bytes_of(text.ptr + 1, text.len - 1) : text;
}

struct bytes search_args_take(struct search_args *args) {
    must(args->count > 0);
    args->count--;
    return *args->at++;
}

bool search_args_accept(struct search_args *args, const char *word) {
    if (args->count == 0 || !bytes_is_word(args->at[0], word))
        return false;
    search_args_take(args);
    return true;
}

bool search_args_text(struct search_args *args, const char *name, struct bytes *text_out) {
    *text_out = BYTES_NONE;
    if (args->count == 0)
        return refuse(args, name, is_missing);
    *text_out = search_args_take(args);
    return true;
}

bool search_args_int(struct search_args *args, const char *name, int64_t min, int64_t max,
                     int64_t *value_out) {
    struct bytes text;
    *value_out = 0;
    if (!search_args_text(args, name, &text))
        return false;
    if (!num_parse_int(text, value_out)) {
        double number; /* such as "16.0" */
        if (!num_parse_double(text, &number) || number < -0x1p63 || number >= 0x1p63 ||
            number != (double)(int64_t)number)
            return refuse(args, name, is_malformed);
        *value_out = (int64_t)number;
    }
    return (*value_out >= min && *value_out <= max) || refuse(args, name, is_out_of_range);
}

bool search_args_double(struct search_args *args, const char *name, double min, double max,
                        double *value_out) {
    struct bytes text;
    *value_out = 0;
    if (!search_args_text(args, name, &text))
        return false;
    if (!num_parse_double(text, value_out))
        return refuse(args, name, is_malformed);
    return (*value_out >= min && *value_out <= max) || refuse(args, name, is_out_of_range);
}

bool search_args_choice(struct search_args *args, const char *name, const char *const *words,
                        unsigned *nth_out) {
    *nth_out = 0;
    for (unsigned i = 0; words[i] != NULL; i++) {
        if (search_args_accept(args, words[i])) {
            *nth_out = i;
            return true;
        }
    }
    return refuse(args, name, args->count == 0 ? is_missing : "Unknown argument");
}

bool search_args_list(struct search_args *args, const char *name, struct search_args *list_out) {
    int64_t count;
    *list_out = (struct search_args){.why = args->why};
    if (!search_args_int(args, name, 0, INT64_MAX, &count))
        return false;
    if (count > args->count)
        return refuse(args, name, is_missing);
    list_out->at = args->at;
    list_out->count = (int)count;
    args->at += count;
    args->count -= (int)count;
    return true;
}

bool search_args_language(struct search_args *args, const char *unknown,
                          const struct search_language **language_out) {
    struct bytes name;
    *language_out = NULL;
    if (!search_args_text(args, "LANGUAGE", &name))
        return false;
    if (bytes_is_word(name, "chinese") || bytes_is_word(name, "tagalog"))
        return search_fail(args->why, "SEARCH_UNSUPPORTED LANGUAGE %.*s is not supported",
                           SEARCH_SHOWN(name));
    *language_out = search_language_find(name);
    return *language_out != NULL || search_fail(args->why, "%s", unknown);
}
