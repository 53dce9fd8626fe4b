/* search_stop_words.c: sets of stop words, as sorted arrays. Most words are rejected by their length, and most steps of
 * the binary search are decided by the first byte.
 *
 * I1. The words are folded, not empty, and strictly ascending. */
#include "core/base/arena.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/search/text/search_text.h"

#include <stdlib.h>

struct search_stop_words {
    const struct bytes *words;
    size_t count;
    size_t len_max; /* bytes of the longest word */
    struct arena arena;
};

#define WORD(text) {text, sizeof(text) - 1}

static const struct bytes default_words[] = {
    WORD("a"),    WORD("an"),  WORD("and"),   WORD("are"),  WORD("as"),    WORD("at"),    WORD("be"),
    WORD("but"),  WORD("by"),  WORD("for"),   WORD("if"),   WORD("in"),    WORD("into"),  WORD("is"),
    WORD("it"),   WORD("no"),  WORD("not"),   WORD("of"),   WORD("on"),    WORD("or"),    WORD("such"),
    WORD("that"), WORD("the"), WORD("their"), WORD("then"), WORD("there"), WORD("these"), WORD("they"),
    WORD("this"), WORD("to"),  WORD("was"),   WORD("will"), WORD("with"),
};
#undef WORD

static const struct search_stop_words default_set = {
    .words = default_words,
    .count = COUNT_OF(default_words),
    .len_max = sizeof "their" - 1,
};

static const struct search_stop_words *or_default(const struct search_stop_words *set) {
    return set != NULL ? set : &default_set;
}

static int compare_words(const void *left, const void *right) {
    const struct bytes *a = left, *b = right;
    int order = (uint8_t)a->ptr[0] - (uint8_t)b->ptr[0];
    return order != 0 ? order : bytes_compare(*a, *b);
}

struct search_stop_words *search_stop_words_new(const struct bytes *words, size_t count) {
    struct search_stop_words *set = mem_zalloc(sizeof *set);
    struct bytes *folded = arena_alloc(&set->arena, count * sizeof *folded);
    size_t folded_count = 0;
    struct buf scratch = {0};
    for (size_t i = 0; i < count; i++)
        if (words[i].len != 0)
            folded[folded_count++] = arena_copy(&set->arena, search_text_fold(words[i], &scratch));
    buf_deinit(&scratch);
    qsort(folded, folded_count, sizeof *folded, compare_words);
    for (size_t i = 0; i < folded_count; i++) {
        set->len_max = MAX_OF(set->len_max, folded[i].len);
        if (i == 0 || !bytes_equal(folded[i], folded[set->count - 1])) /* I1 */
            folded[set->count++] = folded[i];
    }
    set->words = folded;
    return set;
}

void search_stop_words_free(struct search_stop_words *set) {
    if (set == NULL)
        return;
    arena_deinit(&set->arena);
    mem_free(set);
}

bool search_stop_words_has(const struct search_stop_words *set, struct bytes folded) {
    set = or_default(set);
    return folded.len != 0 && folded.len <= set->len_max &&
           bsearch(&folded, set->words, set->count, sizeof folded, compare_words) != NULL;
}

size_t search_stop_words_count(const struct search_stop_words *set) {
    return or_default(set)->count;
}

struct bytes search_stop_words_get(const struct search_stop_words *set, size_t nth) {
    return or_default(set)->words[nth];
}
