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
 * these texts, so the cuts are those of RediSearch 8.0.2, which may drop even the first and last word of the text.
 *
 * As in Redis, a matched word is marked wherever it occurs, also outside its phrase or field, and an index with NOHL or
 * NOOFFSETS refuses both options. Unlike in Redis, a pattern marks all words that it matches, a field that the schema
 * renames is also marked without RETURN, a name in RETURN that the schema lacks is returned unchanged, and FIELDS does
 * not move its fields to the front.
 *
 * As in Redis, SUMMARIZE without HIGHLIGHT cuts a field that has no match to its beginning, and a single word or number
 * to one character. */
#include "core/search/results/search_excerpt.h"

#include "core/base/dynarray.h"
#include "core/base/mem.h"

#include <ctype.h>

enum { FRAGMENT_STEP_MAX = 8, WORD_BYTES = 6, TEXT_BYTE_WORK = 3, MARK_WORK = 20, RANK_WORK = 2 };

enum { PIECE_BYTES_MAX = 8192 }; /* the most text that is written without asking the budget */

struct text_range {
    uint32_t start, end; /* offsets in the text; `end` is not included */
};

struct fragment {
    uint32_t first, last; /* positions in search_excerpt.marks */
    uint32_t other_words; /* the words between its marks */
    float score;
};

struct search_excerpt {
    struct search_excerpt_options options;
    struct budget *budget; /* of the current step */
    struct bytes text;
    size_t stage; /* the count of finished stages of search_excerpt_step */

    /* Finding the marks. */
    struct bytes unread;
    uint32_t skipped; /* the words since the previous mark */
    struct buf word;  /* scratch space */
    struct DYNARRAY(struct text_range) marks;
    struct DYNARRAY(struct fragment) fragments; /* only for a summary */
    /* For each clause: 1 + the first mark of the last fragment to whose score it has added. */
    struct DYNARRAY(uint32_t) scored;

    /* Choosing the best fragments, in passes over all of them. */
    uint64_t rank_min;  /* at least FRAGS fragments reach this rank */
    unsigned rank_bits; /* the count of high bits of rank_min that are final */
    size_t passed,
        chosen; /* the fragments that this pass has seen, and those of them that rank high enough */

    /* Writing. A *passage* is a fragment with its context, or else the whole text or its beginning. */
    struct buf *out;
    size_t passage; /* the count of finished passages */
    bool is_in_passage;
    size_t passage_at;           /* the offset of the current one in `out` */
    struct text_range unwritten; /* the remaining text of that passage */
    size_t mark, mark_end;       /* the remaining marks of that passage */
};

static bool is_separator(char c) {
    return !search_text_is_letter(c) && c != '\\';
}

/* ---- finding the fragments ---- */

static void add_mark(struct search_excerpt *e, struct text_range range, struct search_matched_word word) {
    const struct search_style_option *summary = e->options.style.summary;
    uint32_t mark = (uint32_t)e->marks.count;
    DYNARRAY_PUSH(&e->marks, range);
    if (summary == NULL)
        return;
    if (mark == 0 || e->skipped >= FRAGMENT_STEP_MAX) {
        DYNARRAY_PUSH(&e->fragments, (struct fragment){.first = mark});
        e->skipped = 0;
    }
    struct fragment *fragment = &DYNARRAY_LAST(&e->fragments);
    fragment->last = mark;
    fragment->other_words += e->skipped;
    e->skipped = 0;
    for (; e->scored.count <= word.clause; budget_charge(e->budget, 1))
        DYNARRAY_PUSH(&e->scored, 0);
    if (e->scored.items[word.clause] != fragment->first + 1)
        fragment->score += (float)word.rarity;
    e->scored.items[word.clause] = fragment->first + 1;
}

/* With INDEXEMPTY, the index has an empty text as a word. */
static void read_next_word(struct search_excerpt *e) {
    const struct search_excerpt_options *options = &e->options;
    struct text_range range = {.start = (uint32_t)(e->text.len - e->unread.len)};
    struct bytes folded = e->text.len != 0 ? search_text_next_word(&e->unread, &e->word) : e->text;
    range.end = (uint32_t)(e->text.len - e->unread.len);
    budget_charge(e->budget, (int64_t)(range.end - range.start) * TEXT_BYTE_WORK);
    if (folded.len != 0 ? search_stop_words_has(options->schema->stop_words, folded)
                        : e->text.len != 0 || !(options->field->flags & SEARCH_INDEXEMPTY))
        return;
    struct search_matched_word word =
        search_match_find_word(options->match, options->clauses,
                               (unsigned)(options->field - options->schema->fields), folded, e->budget);
    if (!word.is_matched) {
        e->skipped++;
        return;
    }
    while (range.start < range.end && is_separator(e->text.ptr[range.start]))
        range.start++;
    add_mark(e, range, word);
}

static bool find_marks(struct search_excerpt *e) {
    const struct search_field *field = e->options.field;
    if (field == NULL || field->kind != SEARCH_TEXT || (field->flags & SEARCH_NOINDEX))
        return true;
    do
        read_next_word(e);
    while (e->unread.len != 0 && budget_has_left(e->budget));
    return e->unread.len == 0;
}

/* Higher for a better fragment, and among equals for an earlier one. Scores are not negative, so their bits have the
 * order of their values. */
static uint64_t fragment_rank(const struct fragment *fragment) {
    uint32_t bits;
    memcpy(&bits, &fragment->score, sizeof bits);
    return (uint64_t)bits << 32 | ~fragment->first;
}

/* Finds a rank that exactly FRAGS fragments reach, one bit per pass. Unlike a sort, that can pause anywhere. */
static bool find_rank_min(struct search_excerpt *e) {
    const struct search_style_option *summary = e->options.style.summary;
    if (summary == NULL || e->fragments.count <= summary->fragment_count)
        return true;
    for (bool is_exact = false; !is_exact && e->rank_bits < 64; e->rank_bits++) {
        uint64_t tried = e->rank_min | UINT64_C(1) << (63 - e->rank_bits);
        while (e->passed < e->fragments.count) {
            e->chosen += fragment_rank(&e->fragments.items[e->passed++]) >= tried;
            if (!budget_spend(e->budget, RANK_WORK))
                return false;
        }
        if (e->chosen >= summary->fragment_count)
            e->rank_min = tried;
        is_exact = e->chosen == summary->fragment_count;
        e->passed = e->chosen = 0;
    }
    return true;
}

static bool keep_best_fragments(struct search_excerpt *e) {
    while (e->passed < e->fragments.count) {
        struct fragment fragment = e->fragments.items[e->passed++];
        if (fragment_rank(&fragment) >= e->rank_min)
            e->fragments.items[e->chosen++] = fragment;
        if (!budget_spend(e->budget, RANK_WORK))
            return false;
    }
    e->fragments.count = e->chosen;
    return true;
}

/* The range of a fragment with its context, which ends before the marks of the neighbouring fragments. */
static struct text_range range_with_context(const struct search_excerpt *e, size_t nth) {
    const struct fragment *fragment = &e->fragments.items[nth];
    const struct text_range *marks = e->marks.items;
    struct text_range own = {marks[fragment->first].start, marks[fragment->last].end};
    int64_t words = (int64_t)e->options.style.summary->context_words - fragment->other_words;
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

/* A highlighted text without marks is shown in full, even with SUMMARIZE. */
static bool is_summarized(const struct search_excerpt *e) {
    return e->options.style.summary != NULL && (e->marks.count != 0 || e->options.style.highlight == NULL);
}

/* A summary has one space for each run of white space in a passage. */
static void put_piece(struct search_excerpt *e, struct bytes piece) {
    struct buf *out = e->out;
    size_t len = out->len;
    budget_charge(e->budget, (int64_t)piece.len);
    buf_put_bytes(out, piece);
    if (!is_summarized(e))
        return;
    for (size_t at = len; at < out->len; at++) {
        if (!isspace((unsigned char)out->ptr[at]))
            out->ptr[len++] = out->ptr[at];
        else if (len == e->passage_at || out->ptr[len - 1] != ' ')
            out->ptr[len++] = ' ';
    }
    out->len = len;
}

static void put_text_until(struct search_excerpt *e, uint32_t end) {
    put_piece(e, bytes_of(e->text.ptr + e->unwritten.start, end - e->unwritten.start));
    e->unwritten.start = end;
}

/* The summary of a text without marks is its beginning up to a separator, or else its first character. */
static struct text_range range_of_beginning(const struct search_excerpt *e) {
    const struct search_style_option *summary = e->options.style.summary;
    uint64_t words = MIN_OF((uint64_t)summary->context_words * summary->fragment_count + 1, e->text.len);
    return (struct text_range){0, (uint32_t)MIN_OF(words * WORD_BYTES, e->text.len)};
}

static void trim_beginning(struct buf *out) {
    size_t len_min = 1;
    while (len_min < out->len && ((uint8_t)out->ptr[len_min] & 0xc0) == 0x80)
        len_min++;
    while (out->len > len_min && !is_separator(out->ptr[out->len - 1]))
        out->len--;
    if (out->len != 0 && out->ptr[out->len - 1] == ' ')
        out->len--;
}

static void begin_passage(struct search_excerpt *e) {
    e->is_in_passage = true;
    e->passage_at = e->out->len;
    if (e->fragments.count != 0) {
        e->unwritten = range_with_context(e, e->passage);
        e->mark = e->fragments.items[e->passage].first;
        e->mark_end = e->fragments.items[e->passage].last + 1u;
    } else {
        e->unwritten =
            is_summarized(e) ? range_of_beginning(e) : (struct text_range){0, (uint32_t)e->text.len};
        e->mark_end = e->marks.count;
    }
}

static void end_passage(struct search_excerpt *e) {
    if (e->fragments.count != 0) {
        budget_charge(e->budget, (int64_t)e->options.style.summary->separator.len);
        buf_put_bytes(e->out, e->options.style.summary->separator);
    } else if (is_summarized(e)) {
        trim_beginning(e->out);
    }
    e->is_in_passage = false;
    e->passage++;
}

/* Writes a piece of the current passage, at most up to the end of its next mark. */
static void put_next(struct search_excerpt *e) {
    const struct search_style_option *highlight = e->options.style.highlight;
    bool has_mark = highlight != NULL && e->mark < e->mark_end;
    uint32_t end = has_mark ? e->marks.items[e->mark].start : e->unwritten.end;
    put_text_until(e, e->unwritten.start + MIN_OF(end - e->unwritten.start, (uint32_t)PIECE_BYTES_MAX));
    if (e->unwritten.start != end)
        return;
    if (has_mark) {
        put_piece(e, highlight->open_tag);
        put_text_until(e, e->marks.items[e->mark++].end);
        put_piece(e, highlight->close_tag);
    } else {
        end_passage(e);
    }
}

static bool put_passages(struct search_excerpt *e) {
    size_t count = is_summarized(e) && e->marks.count != 0 ? e->fragments.count : 1;
    while (e->passage < count) {
        if (!e->is_in_passage)
            begin_passage(e);
        put_next(e);
        if (!budget_spend(e->budget, MARK_WORK))
            break;
    }
    return e->passage == count;
}

struct search_excerpt *search_excerpt_new(const struct search_excerpt_options *options, struct bytes text,
                                          struct buf *out) {
    struct search_excerpt *e = mem_alloc(sizeof *e);
    *e = (struct search_excerpt){
        .options = *options, .text = text.len != 0 ? text : BYTES_LIT(""), .unread = text, .out = out};
    out->len = 0;
    return e;
}

void search_excerpt_free(struct search_excerpt *e) {
    buf_deinit(&e->word);
    DYNARRAY_DEINIT(&e->marks);
    DYNARRAY_DEINIT(&e->fragments);
    DYNARRAY_DEINIT(&e->scored);
    mem_free(e);
}

size_t search_excerpt_bytes(const struct search_excerpt *e) {
    return sizeof *e + e->word.cap + e->marks.capacity * sizeof *e->marks.items +
           e->fragments.capacity * sizeof *e->fragments.items + e->scored.capacity * sizeof *e->scored.items;
}

bool search_excerpt_step(struct search_excerpt *e, struct budget *budget) {
    /* A stage returns false if the budget has ended first, and is then called again. */
    static bool (*const stages[])(struct search_excerpt *) = {find_marks, find_rank_min, keep_best_fragments,
                                                              put_passages};
    e->budget = budget;
    while (e->stage < COUNT_OF(stages) && stages[e->stage](e))
        e->stage++;
    return e->stage == COUNT_OF(stages);
}
