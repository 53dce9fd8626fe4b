/* lua_words.h: a minimal Lua tokenizer. Tokens borrow from the source; nothing allocates or fails. Thread:
 * any. */
#pragma once

#include "core/base/bytes.h"

enum word_kind { WORD_NAME, WORD_NUMBER, WORD_STRING, WORD_SIGN, WORD_END };

struct lua_word {
    struct bytes text; /* for a string: without the quotes */
    enum word_kind kind;
};

/* Bytes of whitespace or comment at the start of `text`, which must not be empty; 0 if a token starts there. */
size_t lua_words_skip(struct bytes text);

/* Reads the first token and returns its length in bytes, including quotes. */
size_t lua_words_read(struct bytes text, struct lua_word *word_out);
