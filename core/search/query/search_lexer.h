/* search_lexer.h: the tokens of a query. A lexer borrows the text, cannot fail, and may be copied to look ahead. */
#pragma once

#include "core/base/bytes.h"

/* The kind of one of "()[]{}|:;-~*% is that character. Other punctuation separates tokens, as a space does. */
enum search_token_kind {
    TOKEN_END,
    TOKEN_WORD,
    TOKEN_NUMBER,
    TOKEN_QUOTED,    /* only in dialect 2; in dialect 1, each quote is a token */
    TOKEN_PARAMETER, /* $name */
    TOKEN_AFFIX,     /* one of those four with a star before it, after it, or both */
    TOKEN_WILDCARD,  /* w'...' */
    TOKEN_FIELD,     /* @name */
    TOKEN_ARROW,     /* => */
    TOKEN_KIND_END = 128,
};

enum search_comparison { COMPARE_LESS = 1, COMPARE_EQUAL = 2, COMPARE_GREATER = 4 };

struct search_token {
    int kind;
    size_t offset; /* at the end, that of the last token */
    struct bytes
        text; /* with escapes, without delimiters. Punctuation keeps that of the token before, for errors */
    bool is_parameter; /* `text` is the name of one */
    bool has_star_before, has_star_after;
    unsigned comparison; /* FIELD: the enum search_comparison that an operator after it accepts; 0: none */
};

struct search_lexer {
    struct bytes text;
    unsigned dialect;
    size_t at;
    struct search_token token;
};

void search_lexer_next(struct search_lexer *lexer);

/* True if text[at] is a backslash that escapes the next byte. */
bool search_lexer_is_escape(struct bytes text, size_t at);
