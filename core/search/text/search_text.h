/* search_text.h: splits text into words, folds their case and finds their stems, as RediSearch 8 does.
 *
 * Documents and queries pass through the same functions. Text need not be valid UTF-8. Thread: any, unless noted. */
#pragma once

#include "core/base/buf.h"

/* True for the bytes that words consist of without an escape: ASCII letters and digits, "_", and all above 127. */
bool search_text_is_letter(char c);

/* Returns `text` in lower case: the text itself, or the new contents of `scratch`. */
struct bytes search_text_fold(struct bytes text, struct buf *scratch);

/* Removes the next word from *rest, and returns it folded and without escapes, in the text or in `scratch`. Returns an
 * empty word at the end. */
struct bytes search_text_next_word(struct bytes *rest, struct buf *scratch);

/* True if at most `edits` insertions, deletions or replacements of a character turn one word into the other. Reads
 * the words up to 3^edits times. */
bool search_text_is_near(struct bytes a, struct bytes b, unsigned edits);

/* ---- stems ---- */

struct search_language {
    const char *name; /* as in LANGUAGE, in lower case */
    unsigned rdb_number;
};

/* A static row; NULL if there is no stemmer for it. Ignores case. */
const struct search_language *search_language_find(struct bytes name);

/* NULL if no row has that number. */
const char *search_language_name(uint64_t rdb_number);

/* Not thread-safe. */
struct search_stemmer;

struct search_stemmer *search_stemmer_new(const struct search_language *language);
void search_stemmer_free(struct search_stemmer *stemmer);

/* The stem of a folded word, valid until the next call, or the word itself. It takes about a microsecond. */
struct bytes search_stemmer_stem(struct search_stemmer *stemmer, struct bytes word);

/* ---- stop words ---- */

/* An immutable set. NULL is the default one. */
struct search_stop_words;

/* Copies and folds the words. */
struct search_stop_words *search_stop_words_new(const struct bytes *words, size_t count);
void search_stop_words_free(struct search_stop_words *set);
bool search_stop_words_has(const struct search_stop_words *set, struct bytes folded);
size_t search_stop_words_count(const struct search_stop_words *set);
struct bytes search_stop_words_get(const struct search_stop_words *set, size_t nth);
