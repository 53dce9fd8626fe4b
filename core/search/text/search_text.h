/* search_text.h: splits text into words, folds their case and finds their stems, as RediSearch 8 does.
 *
 * Documents and queries pass through the same functions. Text need not be valid UTF-8. Thread: any, unless noted. */
#pragma once

#include "core/base/buf.h"

/* True for the bytes that a word may contain without an escape: ASCII letters and digits, "_", and all above 127. */
bool search_text_is_letter(char c);

/* Folds the case of `text`, which means converting it to lower case. Returns `text` itself if it has only ASCII
 * bytes and no capital. Otherwise the result replaces the contents of `scratch`. */
struct bytes search_text_fold(struct bytes text, struct buf *scratch);

/* Like search_text_fold, but with the full case folding of Unicode, in which a sharp s becomes "ss". Redis uses it
 * only for SORTABLE values. The result has up to three times as many bytes. */
struct bytes search_text_fold_fully(struct bytes text, struct buf *scratch);

/* Removes the next word from *rest, and returns it in lower case and without escapes. The word points into the
 * original text or into `scratch`. Returns an empty word when no word is left. */
struct bytes search_text_next_word(struct bytes *rest, struct buf *scratch);

/* True if the fuzzy word `query` finds `word`: at most `edits` insertions, deletions or replacements of a character
 * turn one into the other (the Levenshtein distance). As in Redis, the last character of `word` is free if `word` is
 * also that close to a prefix of `query`. So with one edit, "form" finds "fomr". Takes about 3^edits passes. */
bool search_text_is_near(struct bytes query, struct bytes word, unsigned edits);

/* ---- stems ---- */

struct search_language {
    const char *name;    /* as in LANGUAGE, in lower case */
    unsigned rdb_number; /* the number that Redis stores for the language in an RDB file */
};

/* Finds a language by its name, in any case. Returns a static row, or NULL if there is no stemmer for it. */
const struct search_language *search_language_find(struct bytes name);

/* The name of the language with this number in an RDB file, or NULL if it is not supported. */
const char *search_language_name(uint64_t rdb_number);

/* A stemmer reduces the forms of a word to one stem: "roasted" and "roasting" become "roast". Not thread-safe. */
struct search_stemmer;

struct search_stemmer *search_stemmer_new(const struct search_language *language);
void search_stemmer_free(struct search_stemmer *stemmer);

/* Returns the stem of a lower-case word, valid until the next call. A word that cannot be stemmed is returned as it
 * is. A call takes about a microsecond. */
struct bytes search_stemmer_stem(struct search_stemmer *stemmer, struct bytes word);

/* ---- stop words ---- */

/* An immutable set of words that are too common to be indexed, such as "the". All functions take NULL for the
 * default set of English words. */
struct search_stop_words;

/* Gives a set with lower-case copies of the words. Empty and repeated words are left out. */
struct search_stop_words *search_stop_words_new(const struct bytes *words, size_t count);
void search_stop_words_free(struct search_stop_words *set);
/* True if the set has the word, which must be in lower case. */
bool search_stop_words_has(const struct search_stop_words *set, struct bytes folded);
size_t search_stop_words_count(const struct search_stop_words *set);
/* Borrows the word at position `nth` in byte order. */
struct bytes search_stop_words_get(const struct search_stop_words *set, size_t nth);
