/* lua_source.h: a Lua 5.1 source text that is being translated: its current token, its first error, and the edits that
 * turn it into Lua 5.4. Private to lua_translate.c. */
#pragma once

#include "core/base/buf.h"
#include "core/base/dynarray.h"
#include "core/script/lua_lexer.h"

/* Replaces `removed_bytes` of the source with a text from lua_source.edit_texts. */
struct source_edit {
    size_t at; /* offset in the source */
    size_t removed_bytes;
    size_t text_at; /* offset of the replacement in edit_texts */
    size_t text_len;
    int rank; /* sort key among the edits at one offset; negative for a prefix */
};

struct lua_source {
    struct bytes text;
    struct lua_token token; /* TOKEN_END at the end of the text, and after an error */
    size_t token_begin;     /* offsets in `text` */
    size_t token_end;
    size_t previous_end;
    int line; /* line on which the current token ends */
    int previous_line;
    struct buf error; /* "LINE: message"; empty while there is none */
    struct DYNARRAY(struct source_edit) edits;
    struct buf edit_texts; /* the replacement texts of all edits, concatenated */
};

/* Borrows `text` until lua_source_deinit, and reads the first token. */
void lua_source_init(struct lua_source *s, struct bytes text);
void lua_source_deinit(struct lua_source *s);

void lua_source_next(struct lua_source *s);

/* True if the current token is this keyword or symbol. */
bool lua_source_is(const struct lua_source *s, const char *word);

/* True if the current token is a name and not a keyword. */
bool lua_source_is_name(const struct lua_source *s);

/* True if the token after the current one is this symbol. */
bool lua_source_is_followed_by(const struct lua_source *s, const char *symbol);

/* Records an error, unless one is already recorded, and makes TOKEN_END the current token. lua_source_fail_near also
 * quotes the token in the message. */
void lua_source_fail(struct lua_source *s, const char *format, ...) ATTR_PRINTF(2, 3);
void lua_source_fail_near(struct lua_source *s, const char *format, ...) ATTR_PRINTF(2, 3);

/* Replaces `removed_bytes` at offset `at`. Insertions at one offset apply in the order they were made. Too many edits
 * are an error. An edit inside the bytes that another removes is dropped. */
void lua_source_edit(struct lua_source *s, size_t at, size_t removed_bytes, const char *format, ...)
    ATTR_PRINTF(4, 5);

/* Inserts `text` at offset `at`, after the other insertions at that offset, but in front of the earlier prefixes. */
void lua_source_prefix(struct lua_source *s, size_t at, const char *text);

/* Appends the source text, with all edits applied, to `out`. */
void lua_source_write(struct lua_source *s, struct buf *out);
