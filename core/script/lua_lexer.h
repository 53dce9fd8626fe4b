/* lua_lexer.h: a minimal Lua tokenizer. Tokens borrow from the source; nothing allocates or fails. Thread:
 * any. */
#pragma once

#include "core/base/bytes.h"

enum token_kind { TOKEN_NAME, TOKEN_NUMBER, TOKEN_STRING, TOKEN_SYMBOL, TOKEN_END };

struct lua_token {
    struct bytes text; /* for a string: without the quotes */
    enum token_kind kind;
};

/* Bytes of whitespace or comment at the start of `text`, which must not be empty; 0 if a token starts there. */
size_t lua_lexer_skip(struct bytes text);

/* Reads the first token and returns its length in bytes, including quotes. */
size_t lua_lexer_read(struct bytes text, struct lua_token *token_out);

/* Length of the opening long bracket, "[[" or "[=[" and so on, at the start of `text`; 0 if there is none. */
size_t lua_lexer_long_opening(struct bytes text);

/* `text` starts with an opening long bracket of `opening_len` bytes. Returns the offset after the matching closing
 * bracket, or 0 if there is none. */
size_t lua_lexer_long_end(struct bytes text, size_t opening_len);
