/* config_doubt.c: finds lines that may not mean what they seem to: those with a trailing comment, or with a character
 * that only looks like a space or a quote. Text in straight quotes is never in doubt.
 *
 * Such a line is refused, unless CONFIG REWRITE or a sentinel of version 0.3.0 or earlier may have written it. Those
 * wrote the words of users, roles and sentinels without quotes, and copied the other statements. */
#include "core/base/text/text_lines.h"
#include "core/config/config_internal.h"

enum { HASH_BYTES_MIN = 32 }; /* a shorter word that starts with '#' is not an attempt at a password hash */

static bool is_statement(const struct config__tokens *tokens, const char *name) {
    return bytes_is_word(tokens->items[0], name);
}

static bool is_directive(const struct config__tokens *tokens) {
    return config_find(tokens->items[0]) != config_id_end;
}

/* Every user that the server writes has one of these two flags. */
static bool has_sanitize_flag(const struct config__tokens *tokens) {
    for (size_t i = 2; i < tokens->count; i++)
        if (bytes_is_word(tokens->items[i], "sanitize-payload") ||
            bytes_is_word(tokens->items[i], "skip-sanitize-payload"))
            return true;
    return false;
}

static bool may_be_saved(const struct config__tokens *tokens, size_t at) {
    if (at == 0 || is_directive(tokens))
        return false;
    if (!is_statement(tokens, "user"))
        return true;
    bool is_name_or_pattern = at == 1 || strchr("~%&(+", tokens->items[at].ptr[0]) != NULL;
    return is_name_or_pattern && has_sanitize_flag(tokens);
}

/* True if the word at `at`, which starts with '#', cannot be a value. */
static bool is_comment(const struct config__tokens *tokens, size_t at) {
    if (at < 2)
        return false;
    if (is_statement(tokens, "user") || is_statement(tokens, "role"))
        return tokens->items[at].len < HASH_BYTES_MIN;
    if (!is_statement(tokens, "sentinel"))
        return is_directive(tokens);
    /* In `sentinel auth-pass NAME PASSWORD`, both values may start with '#'. */
    if (bytes_is_word(tokens->items[1], "rename-command"))
        return at > 4;
    return at > 3 || (at == 3 && tokens->count > 4);
}

struct config__doubt config__find_doubt(const struct config__tokens *tokens) {
    struct config__doubt doubt = {0};
    for (size_t at = 0; at < tokens->count; at++) {
        struct bytes word = tokens->unquoted.items[at];
        bool has_hash_sign = at != 0 && word.len != 0 && word.ptr[0] == '#';
        if (has_hash_sign && is_comment(tokens, at))
            return (struct config__doubt){CONFIG__DOUBT_REFUSE, TEXT_LINES_TRAILING_COMMENT};
        const char *lookalike = text_lines_find_lookalike(word);
        if (lookalike != NULL && !may_be_saved(tokens, at))
            return (struct config__doubt){CONFIG__DOUBT_REFUSE, lookalike};
        if (lookalike != NULL)
            doubt = (struct config__doubt){CONFIG__DOUBT_WARN, lookalike};
        else if (has_hash_sign && doubt.why == NULL)
            doubt = (struct config__doubt){CONFIG__DOUBT_IF_INVALID, TEXT_LINES_TRAILING_COMMENT};
    }
    return doubt;
}

const char *config__explain_open_quote(struct bytes line) {
    enum { QUOTE_BYTES = 3 }; /* of a curly quote */
    for (struct bytes word; (word = text_lines_take_word(&line)).len != 0;) {
        const char *why = text_lines_find_lookalike(word);
        if (why == NULL && word.len > QUOTE_BYTES)
            why = text_lines_find_lookalike(bytes_of(word.ptr + word.len - QUOTE_BYTES, QUOTE_BYTES));
        if (why != NULL)
            return why;
        if (bytes_equal(word, BYTES_LIT("#")))
            return TEXT_LINES_TRAILING_COMMENT;
    }
    return NULL;
}

bool config__is_doubtful(struct bytes text) {
    for (struct bytes word; (word = text_lines_take_word(&text)).len != 0;)
        if ((word.ptr[0] == '#' && word.len < HASH_BYTES_MIN) || text_lines_find_lookalike(word) != NULL)
            return true;
    return false;
}
