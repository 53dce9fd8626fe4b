/* search_stemmer.c: languages, and their stemmers from Snowball.
 *
 * Snowball expects valid UTF-8, and some of its algorithms are quadratic. An invalid or very long word is therefore its
 * own stem. */
#include "core/base/mem.h"
#include "core/search/text/search_text.h"

#include <libstemmer.h>
#include <utf8proc.h>

enum { STEMMED_BYTES_MAX = 256 };

struct search_stemmer {
    struct sb_stemmer *snowball;
};

static const struct search_language languages[] = {
    {"arabic", 1},    {"armenian", 26},   {"basque", 2},     {"catalan", 3},     {"danish", 5},
    {"dutch", 6},     {"english", 0},     {"finnish", 7},    {"french", 8},      {"german", 9},
    {"greek", 10},    {"hindi", 11},      {"hungarian", 12}, {"indonesian", 14}, {"irish", 15},
    {"italian", 13},  {"lithuanian", 16}, {"nepali", 17},    {"norwegian", 18},  {"portuguese", 19},
    {"romanian", 20}, {"russian", 21},    {"serbian", 27},   {"spanish", 22},    {"swedish", 23},
    {"tamil", 24},    {"turkish", 25},    {"yiddish", 28},
};

static bool is_in_library(const char *name) {
    const char **at = sb_stemmer_list();
    while (*at != NULL && strcmp(*at, name) != 0)
        at++;
    return *at != NULL;
}

const struct search_language *search_language_find(struct bytes name) {
    for (size_t i = 0; i < COUNT_OF(languages); i++)
        if (bytes_is_word(name, languages[i].name) && is_in_library(languages[i].name))
            return &languages[i];
    return NULL;
}

const char *search_language_name(uint64_t rdb_number) {
    for (size_t i = 0; i < COUNT_OF(languages); i++)
        if (languages[i].rdb_number == rdb_number)
            return languages[i].name;
    return NULL;
}

struct search_stemmer *search_stemmer_new(const struct search_language *language) {
    struct search_stemmer *stemmer = mem_alloc(sizeof *stemmer);
    stemmer->snowball = sb_stemmer_new(language->name, "UTF_8");
    must(stemmer->snowball != NULL);
    return stemmer;
}

void search_stemmer_free(struct search_stemmer *stemmer) {
    if (stemmer == NULL)
        return;
    sb_stemmer_delete(stemmer->snowball);
    mem_free(stemmer);
}

static bool is_utf8(struct bytes word) {
    const uint8_t *at = (const uint8_t *)word.ptr, *end = at + word.len;
    while (at < end) {
        utf8proc_int32_t code;
        utf8proc_ssize_t len = *at < 128 ? 1 : utf8proc_iterate(at, end - at, &code);
        if (len < 0)
            return false;
        at += len;
    }
    return true;
}

struct bytes search_stemmer_stem(struct search_stemmer *stemmer, struct bytes word) {
    if (word.len == 0 || word.len > STEMMED_BYTES_MAX || !is_utf8(word))
        return word;
    const sb_symbol *stem = sb_stemmer_stem(stemmer->snowball, (const sb_symbol *)word.ptr, (int)word.len);
    must(stem != NULL);
    size_t len = (size_t)sb_stemmer_length(stemmer->snowball);
    return len == 0 ? word : bytes_of(stem, len);
}
