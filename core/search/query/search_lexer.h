/* search_lexer.h: the tokens of a query. A lexer borrows the text, cannot fail, and may be copied to look ahead. */
#pragma once

#include "core/base/bytes.h"

/* Each of the characters "()[]{}|:;-~*% is a token whose kind is the character itself. Other punctuation only
 * separates tokens, as a space does. */
enum search_token_kind {
    TOKEN_END,
    TOKEN_WORD,
    TOKEN_NUMBER,
    TOKEN_QUOTED,         /* only in dialect 2; in dialect 1, each quote is a token */
    TOKEN_PARAMETER,      /* $name */
    TOKEN_AFFIX,          /* a word, number, quoted text or parameter with a star before or after it */
    TOKEN_WILDCARD,       /* w'...' */
    TOKEN_FIELD,          /* @name */
    TOKEN_ARROW,          /* => */
    TOKEN_KIND_END = 128, /* all kinds are below this */
};

enum search_comparison { COMPARE_LESS = 1, COMPARE_EQUAL = 2, COMPARE_GREATER = 4 };

struct search_token {
    int kind;
    size_t offset; /* in the query; TOKEN_END keeps the offset of the last token */
    /* The text with its escapes, but without quotes, "@", "$" or stars. A punctuation token keeps the text of the
     * token before it, which a syntax error then quotes. */
    struct bytes text;
    bool is_parameter; /* `text` is the name of a parameter */
    bool has_star_before, has_star_after;
    /* For TOKEN_FIELD: the operator after the name, as in "@a>=", as bits of enum search_comparison; 0 if it has
     * none. */
    unsigned comparison;
};

struct search_lexer {
    struct bytes text;
    unsigned dialect;
    size_t at; /* the offset after the current token */
    struct search_token token;
};

/* Replaces lexer->token with the next token. At the end of the text, its kind is TOKEN_END. */
void search_lexer_next(struct search_lexer *lexer);

/* True if text[at] is a backslash that escapes the next byte. */
bool search_lexer_is_escape(struct bytes text, size_t at);
