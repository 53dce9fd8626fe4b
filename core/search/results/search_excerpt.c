/* search_excerpt.c: finds the matched words of a text, and writes them with their surroundings.
 *
 * A *mark* is a matched word. Marks that are at most FRAGMENT_STEP_MAX words apart, not counting stop words, form a
 * *fragment*. Its score is the sum of the rarities of its distinct terms. A summary has the best fragments in the order
 * of the text, each with some context on both sides. For the query "tea" with LEN 4:
 *
 *     text       We only ever serve green tea with warm scones here
 *     summary                       green tea with warm...
 *
 * The context is measured in bytes, WORD_BYTES for each word, and is then shortened to whole words. Applications show
 * these texts, so the cuts are those of RediSearch 8.0.2, which may drop even the first and last word of the text. */
#include "core/search/results/search_excerpt.h"

#include "core/base/dynarray.h"

#include <ctype.h>
#include <stdlib.h>

enum { FRAGMENT_STEP_MAX = 8, WORD_BYTES = 6, TEXT_BYTE_WORK = 3 };

struct text_range {
    uint32_t start, end; /* offsets in the text; `end` is not included */
};

struct fragment {
    uint32_t first, last; /* positions in excerpt.marks */
    uint32_t other_words; /* the words between its marks */
    float score;
};

struct excerpt {
    const struct search_excerpt_options *options;
    struct bytes text;
    struct DYNARRAY(struct text_range) marks;
    struct DYNARRAY(struct fragment) fragments;
    struct DYNARRAY(
        size_t) scored; /* for each clause: the count of fragments when it last added to a score */
    struct buf *out;
    size_t bytes; /* used so far; also counts the spaces that a summary has dropped, which bounds the work */
};

static bool reserve_bytes(struct excerpt *e, size_t bytes) {
    e->bytes += bytes;
    return e->bytes <= e->options->bytes_max;
}

static bool is_separator(char c) {
    return !search_text_is_letter(c) && c != '\\';
}

/* ---- finding the fragments ---- */

/* `skipped` is the number of words since the previous mark. */
static void add_mark(struct excerpt *e, struct text_range range, struct search_matched_word word,
                     uint32_t skipped) {
    if (e->marks.count == 0 || skipped >= FRAGMENT_STEP_MAX) {
        DYNARRAY_PUSH(&e->fragments, (struct fragment){.first = (uint32_t)e->marks.count});
        e->bytes += sizeof(struct fragment);
        skipped = 0;
    }
    struct fragment *fragment = &DYNARRAY_LAST(&e->fragments);
    fragment->last = (uint32_t)e->marks.count;
    fragment->other_words += skipped;
    DYNARRAY_PUSH(&e->marks, range);
    for (; e->scored.count <= word.clause; e->bytes += sizeof(size_t))
        DYNARRAY_PUSH(&e->scored, 0);
    if (e->scored.items[word.clause] != e->fragments.count)
        fragment->score += (float)word.rarity;
    e->scored.items[word.clause] = e->fragments.count;
}

/* Uses e->out as scratch space. */
static void find_marks(struct excerpt *e) {
    const struct search_excerpt_options *options = e->options;
    unsigned field = (unsigned)(options->field - options->schema->fields);
    uint32_t skipped = 0;
    if (e->text.len == 0 && (options->field->flags & SEARCH_INDEXEMPTY)) { /* the index has it as a word */
        struct search_matched_word word =
            search_match_find_word(options->match, field, e->text, options->budget);
        if (word.is_matched)
            add_mark(e, (struct text_range){0, 0}, word, 0);
    }
    for (struct bytes rest = e->text; rest.len != 0;) {
        uint32_t start = (uint32_t)(e->text.len - rest.len);
        struct bytes folded = search_text_next_word(&rest, e->out);
        if (folded.len == 0 || search_stop_words_has(options->schema->stop_words, folded))
            continue;
        struct search_matched_word word =
            search_match_find_word(options->match, field, folded, options->budget);
        if (!word.is_matched) {
            skipped++;
            continue;
        }
        if (!reserve_bytes(e, sizeof(struct text_range)))
            return;
        while (is_separator(e->text.ptr[start]))
            start++;
        add_mark(e, (struct text_range){start, (uint32_t)(e->text.len - rest.len)}, word, skipped);
        skipped = 0;
    }
}

static int compare_fragment_places(const void *left, const void *right) {
    const struct fragment *a = left, *b = right;
    return (a->first > b->first) - (a->first < b->first);
}

static int compare_fragment_scores(const void *left, const void *right) {
    const struct fragment *a = left, *b = right;
    return a->score > b->score ? -1 : a->score < b->score ? 1 : compare_fragment_places(a, b);
}

static void keep_best_fragments(struct excerpt *e, size_t count) {
    if (e->fragments.count <= count)
        return;
    qsort(e->fragments.items, e->fragments.count, sizeof(struct fragment), compare_fragment_scores);
    qsort(e->fragments.items, count, sizeof(struct fragment), compare_fragment_places);
    e->fragments.count = count;
}

/* The range of a fragment with its context, which ends before the marks of the neighbouring fragments. */
static struct text_range range_with_context(const struct excerpt *e, size_t nth) {
    const struct fragment *fragment = &e->fragments.items[nth];
    const struct text_range *marks = e->marks.items;
    struct text_range own = {marks[fragment->first].start, marks[fragment->last].end};
    int64_t words = (int64_t)e->options->style.summary->context_words - fragment->other_words;
    if (words <= 0)
        return own;
    int64_t reach = words / 2 * WORD_BYTES;
    int64_t first = nth > 0 ? marks[fragment[-1].last].end : 0;
    int64_t last = nth + 1 < e->fragments.count ? marks[fragment[1].first].start : (int64_t)e->text.len - 1;
    first = MAX_OF(first, own.start - reach);
    last = MIN_OF(last, own.end + reach);
    for (int pass = 0; pass < 2;
         pass++) { /* drops a part of a word from each side, and then the separators */
        while (first < own.start && is_separator(e->text.ptr[first]) == (pass == 1))
            first++;
        while (last > own.end && is_separator(e->text.ptr[last]) == (pass == 1))
            last--;
    }
    return (struct text_range){(uint32_t)first, (uint32_t)last + 1};
}

/* ---- writing ---- */

static void put_piece(struct excerpt *e, struct bytes piece) {
    if (reserve_bytes(e, piece.len))
        buf_put_bytes(e->out, piece);
}

/* Writes a range of the text, which contains the marks from `first` up to but not including `end`. */
static void put_range(struct excerpt *e, struct text_range range, size_t first, size_t end) {
    const struct search_style_option *highlight = e->options->style.highlight;
    for (size_t i = first; highlight != NULL && i < end; i++) {
        struct text_range mark = e->marks.items[i];
        put_piece(e, bytes_of(e->text.ptr + range.start, mark.start - range.start));
        put_piece(e, highlight->open_tag);
        put_piece(e, bytes_of(e->text.ptr + mark.start, mark.end - mark.start));
        put_piece(e, highlight->close_tag);
        range.start = mark.end;
    }
    put_piece(e, bytes_of(e->text.ptr + range.start, range.end - range.start));
}

/* Replaces each run of white space from offset `from` on by one space. */
static void squeeze_spaces(struct buf *text, size_t from) {
    size_t len = from;
    for (size_t at = from; at < text->len; at++) {
        if (!isspace((unsigned char)text->ptr[at]))
            text->ptr[len++] = text->ptr[at];
        else if (len == from || text->ptr[len - 1] != ' ')
            text->ptr[len++] = ' ';
    }
    text->len = len;
}

static void put_summary(struct excerpt *e) {
    const struct search_style_option *summary = e->options->style.summary;
    keep_best_fragments(e, summary->fragment_count);
    for (size_t i = 0; i < e->fragments.count; i++) {
        size_t from = e->out->len;
        put_range(e, range_with_context(e, i), e->fragments.items[i].first, e->fragments.items[i].last + 1u);
        squeeze_spaces(e->out, from);
        put_piece(e, summary->separator);
    }
}

/* The summary of a text without marks: its beginning up to a separator, or else its first character. */
static void put_beginning(struct excerpt *e) {
    const struct search_style_option *summary = e->options->style.summary;
    struct buf *out = e->out;
    uint64_t words = MIN_OF((uint64_t)summary->context_words * summary->fragment_count + 1, e->text.len);
    put_piece(e, bytes_of(e->text.ptr, MIN_OF(words * WORD_BYTES, e->text.len)));
    squeeze_spaces(out, 0);
    size_t len_min = 1;
    while (len_min < out->len && ((uint8_t)out->ptr[len_min] & 0xc0) == 0x80)
        len_min++;
    while (out->len > len_min && !is_separator(out->ptr[out->len - 1]))
        out->len--;
    if (out->len != 0 && out->ptr[out->len - 1] == ' ')
        out->len--;
}

bool search_excerpt_write(const struct search_excerpt_options *options, struct bytes text, struct buf *out) {
    struct excerpt e = {.options = options, .text = text.len != 0 ? text : BYTES_LIT(""), .out = out};
    const struct search_field *field = options->field;
    if (field != NULL && field->kind == SEARCH_TEXT && !(field->flags & SEARCH_NOINDEX))
        find_marks(&e);
    out->len = 0;
    if (options->style.summary != NULL && e.marks.count != 0)
        put_summary(&e);
    else if (options->style.highlight == NULL)
        put_beginning(&e);
    else
        put_range(&e, (struct text_range){0, (uint32_t)text.len}, 0, e.marks.count);
    budget_charge(options->budget,
                  (int64_t)(text.len * TEXT_BYTE_WORK + MIN_OF(e.bytes, options->bytes_max)));
    DYNARRAY_DEINIT(&e.marks);
    DYNARRAY_DEINIT(&e.fragments);
    DYNARRAY_DEINIT(&e.scored);
    return e.bytes <= options->bytes_max;
}
