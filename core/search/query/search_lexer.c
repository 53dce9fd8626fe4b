/* search_lexer.c: splits a query into tokens. The longest reading wins: "1e3" is a number, "1e3x" a word, and "1.5x" a
 * number and a word. Each *_end function returns where its construct ends, or `at` if none begins there. */
#include "core/search/query/search_lexer.h"

#include "core/search/text/search_text.h"

static bool is_one_of(struct bytes text, size_t at, const char *set) {
    return at < text.len && text.ptr[at] != '\0' && strchr(set, text.ptr[at]) != NULL;
}

static bool has_at(struct bytes text, size_t at, const char *word) {
    size_t len = strlen(word);
    return at + len <= text.len && bytes_is_word(bytes_of(text.ptr + at, len), word);
}

bool search_lexer_is_escape(struct bytes text, size_t at) {
    return at + 1 < text.len && text.ptr[at] == '\\' &&
           (text.ptr[at + 1] == '_' || !search_text_is_letter(text.ptr[at + 1]));
}

static size_t word_end(struct bytes text, size_t at) {
    for (; at < text.len; at++) {
        if (search_lexer_is_escape(text, at))
            at++;
        else if (!search_text_is_letter(text.ptr[at]))
            break;
    }
    return at;
}

static size_t digits_end(struct bytes text, size_t at) {
    while (at < text.len && text.ptr[at] >= '0' && text.ptr[at] <= '9')
        at++;
    return at;
}

static size_t number_end(const struct search_lexer *lexer, size_t at) {
    struct bytes text = lexer->text;
    const char *signs = lexer->dialect == 1 ? "-" : "+-";
    size_t start = at + is_one_of(text, at, signs);
    if (has_at(text, start, "inf") && word_end(text, start) == start + 3)
        return start + 3;
    size_t end = digits_end(text, start);
    if (is_one_of(text, end, ".")) {
        size_t fraction_end = digits_end(text, end + 1);
        bool has_whole = end > start, has_fraction = fraction_end > end + 1;
        if (lexer->dialect == 1 ? has_whole && has_fraction : has_whole || has_fraction)
            end = fraction_end;
    }
    if (end == start)
        return at;
    if (!is_one_of(text, end, "eE"))
        return end;
    size_t exponent = end + 1 + is_one_of(text, end + 1, signs), exponent_end = digits_end(text, exponent);
    return exponent_end > exponent ? exponent_end : end;
}

static size_t quoted_end(const struct search_lexer *lexer, size_t at) {
    struct bytes text = lexer->text;
    if (lexer->dialect == 1 || !is_one_of(text, at, "\"'"))
        return at;
    for (size_t i = at + 1; i < text.len; i += text.ptr[i] == '\\' ? 2 : 1)
        if (text.ptr[i] == text.ptr[at])
            return i + 1;
    return at;
}

/* Makes the bytes in [from, to) the current token. Returns false if that range is empty. */
static bool take(struct search_lexer *lexer, int kind, size_t from, size_t to) {
    if (from == to)
        return false;
    size_t quote = kind == TOKEN_QUOTED || kind == TOKEN_WILDCARD;
    lexer->token.kind = kind;
    lexer->token.text = bytes_of(lexer->text.ptr + from + quote, to - from - 2 * quote);
    lexer->token.is_parameter = kind == TOKEN_PARAMETER;
    lexer->at = to;
    return true;
}

static bool take_plain_value(struct search_lexer *lexer, size_t at) {
    if (is_one_of(lexer->text, at, "$"))
        return take(lexer, TOKEN_PARAMETER, at + 1, word_end(lexer->text, at + 1));
    size_t word = word_end(lexer->text, at), number = number_end(lexer, at);
    if (word > number)
        return take(lexer, TOKEN_WORD, at, word);
    return take(lexer, TOKEN_NUMBER, at, number) || take(lexer, TOKEN_QUOTED, at, quoted_end(lexer, at));
}

static bool take_value(struct search_lexer *lexer) {
    struct search_token *token = &lexer->token;
    bool has_star = is_one_of(lexer->text, lexer->at, "*");
    if (!take_plain_value(lexer, lexer->at + has_star))
        return false;
    token->has_star_before = has_star;
    token->has_star_after = is_one_of(lexer->text, lexer->at, "*");
    lexer->at += token->has_star_after;
    if (token->has_star_before || token->has_star_after)
        token->kind = TOKEN_AFFIX;
    return true;
}

static bool take_wildcard(struct search_lexer *lexer) {
    struct search_token *token = &lexer->token;
    size_t at = lexer->at;
    if (lexer->text.ptr[at] != 'w' || !take(lexer, TOKEN_WILDCARD, at + 1, quoted_end(lexer, at + 1)))
        return false;
    token->is_parameter = is_one_of(token->text, 0, "$");
    if (token->is_parameter)
        token->text = bytes_of(token->text.ptr + 1, token->text.len - 1);
    return true;
}

static size_t blanks_end(struct bytes text, size_t at) {
    while (is_one_of(text, at, " \t\r\n"))
        at++;
    return at;
}

/* True if a number or a parameter follows, with nothing but blanks and one sign before it. */
static bool has_operand_at(const struct search_lexer *lexer, size_t at) {
    at = blanks_end(lexer->text, at);
    return number_end(lexer, at) > at || is_one_of(lexer->text, at + is_one_of(lexer->text, at, "+-"), "$");
}

static bool take_field(struct search_lexer *lexer) {
    static const struct {
        const char *text;
        unsigned comparison;
    } operators[] = {
        {"==", COMPARE_EQUAL},
        {"!=", COMPARE_LESS | COMPARE_GREATER},
        {"<=", COMPARE_LESS | COMPARE_EQUAL},
        {">=", COMPARE_GREATER | COMPARE_EQUAL},
        {"<", COMPARE_LESS},
        {">", COMPARE_GREATER},
    };
    size_t at = lexer->at;
    if (lexer->text.ptr[at] != '@' || !take(lexer, TOKEN_FIELD, at + 1, word_end(lexer->text, at + 1)))
        return false;
    lexer->at = blanks_end(lexer->text, lexer->at);
    for (size_t i = 0; i < COUNT_OF(operators) && lexer->dialect != 1; i++) {
        if (has_at(lexer->text, lexer->at, operators[i].text) &&
            has_operand_at(lexer, lexer->at + strlen(operators[i].text))) {
            lexer->token.comparison = operators[i].comparison;
            lexer->at += strlen(operators[i].text);
            break;
        }
    }
    return true;
}

static bool take_punctuation(struct search_lexer *lexer) {
    if (has_at(lexer->text, lexer->at, "=>"))
        return take(lexer, TOKEN_ARROW, lexer->at, lexer->at + 2);
    if (!is_one_of(lexer->text, lexer->at, "\"()[]{}|:;-~*%"))
        return false;
    lexer->token.kind = (uint8_t)lexer->text.ptr[lexer->at++];
    return true;
}

void search_lexer_next(struct search_lexer *lexer) {
    lexer->token = (struct search_token){.offset = lexer->token.offset, .text = lexer->token.text};
    for (; lexer->at < lexer->text.len; lexer->at++) {
        size_t start = lexer->at;
        if (lexer->text.ptr[start] == ' ')
            continue;
        if (take_field(lexer) || take_wildcard(lexer) || take_value(lexer) || take_punctuation(lexer)) {
            lexer->token.offset = start;
            return;
        }
    }
}
