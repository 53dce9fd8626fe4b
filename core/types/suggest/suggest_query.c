/* suggest_query.c: walks the bands of a dictionary, and keeps the best completions in a second ordered set.
 *
 * The walk steps from one match to the next suggestion. From a suggestion that does not match, it seeks to the next
 * text that could. For example, the fuzzy prefix "team" first differs from "tidy" at the "i". So the *variants* of
 * the prefix that matter there are "tiam", "tieam" and "tam". "tidy" begins with none of them, and the walk seeks to
 * the least that follows it, "tieam". If none follows, it seeks past all that begin with "ti".
 *
 * A rank is the score divided by the square root of 1 + the difference in length, and by 7.4 for a typo. The suggestion
 * that equals the prefix in lower case has the score 2^31. Redis also gives that to one of the same length whose first
 * half is equal, may miss the exact match under MAX, and may order equal ranks differently.
 *
 *   I1  Every seek moves forward, and passes no match.
 *   I2  Apart from the exact matches, which are ranked first, no rank exceeds suggest_band_score_max. */
#include "core/types/suggest/suggest_query.h"

#include <math.h>
#include <stdlib.h>

enum { STEP_WORK = 50, SEEK_WORK = 500, KEEP_WORK = 150, CHARACTER_WORK = 10 };
enum { VARIANT_BYTES_MAX = SUGGEST_FOLDED_BYTES_MAX + SUGGEST_CHARACTER_BYTES_MAX + 1 };

#define EXACT_SCORE 0x1p31f
#define TYPO_FACTOR exp(-2)

struct completion {
    struct ordset_id order; /* by falling rank, and then in the order of the walk */
    const struct suggestion *suggestion;
    float rank;
};

static const struct ordset_type completion_type = {sizeof(struct completion), sizeof(struct ordset_id), NULL,
                                                   NULL};

struct walk {
    const struct suggest_query *query;
    struct budget *budget;
    struct ordset best; /* of struct completion */
    uint64_t kept_count;
    float rank_min;               /* of the last in `best` once that is full, and NaN before */
    struct suggest_position next; /* where to seek after a suggestion that does not match */
    char room[VARIANT_BYTES_MAX]; /* for next.folded */
};

/* Maps a higher rank to a lower integer. */
static uint32_t order_of(float rank) {
    uint32_t bits;
    memcpy(&bits, &rank, sizeof bits);
    return signbit(rank) ? bits : INT32_MAX - bits;
}

/* Keeps a match if it is among the best. As in RediSearch, the length of the prefix is counted in bytes, and that of
 * the suggestion in characters. */
static void offer(struct walk *walk, const struct suggestion *s, float score) {
    float rank = (float)(score / sqrt(1 + abs(s->character_count - (int)walk->query->prefix.given.len)));
    if (rank <= walk->rank_min)
        return;
    struct completion completion = {{order_of(rank), walk->kept_count++}, s, rank};
    (void)ordset_add(&walk->best, &completion.order, &completion);
    if (walk->best.count > walk->query->count_max)
        (void)ordset_pop_last(&walk->best, NULL);
    if (walk->best.count == walk->query->count_max)
        walk->rank_min = ((const struct completion *)ordset_last(&walk->best))->rank;
    budget_charge(walk->budget, KEEP_WORK);
}

static bool is_inside_character(struct bytes text, size_t at) {
    return at < text.len && ((uint8_t)text.ptr[at] & 0xc0) == 0x80;
}

static size_t end_of_character(struct bytes text, size_t at) {
    do
        at++;
    while (is_inside_character(text, at));
    return MIN_OF(at, text.len);
}

static bool begins_with(struct bytes text, struct bytes prefix) {
    return text.len >= prefix.len && memcmp(text.ptr, prefix.ptr, prefix.len) == 0;
}

/* True if `text` begins with the variant that consists of its own first `kept` bytes and of the prefix from byte
 * `from` on. Otherwise moves walk->next back to that variant, if it lies between the two. */
static bool try_variant(struct walk *walk, struct bytes text, size_t kept, size_t from) {
    struct bytes prefix = walk->query->prefix.folded;
    char room[VARIANT_BYTES_MAX];
    memcpy(room, text.ptr, kept);
    memcpy(room + kept, prefix.ptr + from, prefix.len - from);
    struct bytes variant = bytes_of(room, kept + prefix.len - from);
    if (begins_with(text, variant))
        return true;
    if (bytes_compare(text, variant) < 0 && bytes_compare(variant, walk->next.folded) < 0) /* I1 */
        walk->next.folded = bytes_of(memcpy(walk->room, room, variant.len), variant.len);
    return false;
}

/* For a suggestion that does not begin with the prefix: true if it matches with a typo. Otherwise sets walk->next. */
static bool has_typo(struct walk *walk, const struct suggestion *s) {
    struct bytes text = suggest_folded_of(s), prefix = walk->query->prefix.folded;
    if (!walk->query->is_fuzzy) {
        walk->next.band = bytes_compare(text, prefix) < 0 ? s->band : s->band + 1u;
        walk->next.folded = prefix;
        return false;
    }
    size_t same = 0;
    while (same < text.len && text.ptr[same] == prefix.ptr[same])
        same++;
    while (is_inside_character(prefix, same))
        same--;
    size_t text_end = end_of_character(text, same), prefix_end = end_of_character(prefix, same);
    memcpy(walk->room, text.ptr, text_end);
    walk->room[text_end] = same == text.len ? '\0' : '\xff'; /* before, or after, all longer texts */
    walk->next.band = s->band;
    walk->next.folded = bytes_of(walk->room, text_end + 1);
    return try_variant(walk, text, text_end, prefix_end) || try_variant(walk, text, text_end, same) ||
           try_variant(walk, text, same, prefix_end);
}

/* True if a suggestion is the prefix in lower case. There can be several, because a sigma has two such forms. */
static bool is_exact_match(struct walk *walk, const struct suggestion *s) {
    if (!bytes_equal(suggest_folded_of(s), walk->query->prefix.folded))
        return false;
    budget_charge(walk->budget, (int64_t)s->character_count * CHARACTER_WORK);
    return suggest_text_is_lower_case_of(suggest_text_of(s), walk->query->prefix.given);
}

static void offer_exact_matches(struct walk *walk, const struct suggest *dictionary) {
    struct suggest_position position = {0, walk->query->prefix.folded, BYTES_LIT("")};
    struct ordset_iter iter;
    const void *item = ordset_seek_ge(&dictionary->ordered, &position, &iter);
    while (item != NULL && budget_spend(walk->budget, STEP_WORK)) {
        const struct suggestion *s = suggest_of_item(item);
        int order = bytes_compare(suggest_folded_of(s), position.folded);
        if (order == 0) {
            if (is_exact_match(walk, s))
                offer(walk, s, EXACT_SCORE);
            item = ordset_next(&iter);
        } else {
            position.band = order < 0 ? s->band : s->band + 1u; /* I1 */
            item = ordset_seek_ge(&dictionary->ordered, &position, &iter);
            budget_charge(walk->budget, SEEK_WORK);
        }
    }
}

static void find_best(struct walk *walk, const struct suggest *dictionary) {
    struct bytes prefix = walk->query->prefix.folded;
    offer_exact_matches(walk, dictionary);
    struct ordset_iter iter;
    const void *item = ordset_seek_first(&dictionary->ordered, &iter);
    while (item != NULL && budget_spend(walk->budget, STEP_WORK)) {
        const struct suggestion *s = suggest_of_item(item);
        if (suggest_band_score_max(s->band) <= walk->rank_min) /* I2 */
            return;
        bool has_prefix = begins_with(suggest_folded_of(s), prefix);
        if (has_prefix || has_typo(walk, s)) {
            if (!is_exact_match(walk, s))
                offer(walk, s, has_prefix ? s->score : (float)(s->score * TYPO_FACTOR));
            item = ordset_next(&iter);
        } else {
            item = ordset_seek_ge(&dictionary->ordered, &walk->next, &iter);
            budget_charge(walk->budget, SEEK_WORK);
        }
    }
}

void suggest_query_run(const struct suggest *dictionary, const struct suggest_query *query,
                       struct budget *budget) {
    struct walk walk = {.query = query, .budget = budget, .rank_min = NAN, .next.text = BYTES_LIT("")};
    struct ordset_iter iter;
    size_t bytes = 0;
    ordset_init(&walk.best, &completion_type, &bytes);
    find_best(&walk, dictionary);
    const struct completion *c = ordset_seek_first(&walk.best, &iter);
    while (c != NULL && budget_spend(budget, KEEP_WORK) && query->visit(query->ctx, c->suggestion, c->rank))
        c = ordset_next(&iter);
    (void)ordset_clear_step(&walk.best, SIZE_MAX);
}
