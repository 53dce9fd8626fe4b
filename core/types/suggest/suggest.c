/* suggest.c: stores suggestions so that the best completions of a prefix are found early.
 *
 * In alphabetical order, a prefix of one letter would have to read a large part of the dictionary. So the suggestions
 * are first divided into *bands* by their scores, each of which spans a factor of 4, and are alphabetical within a
 * band:
 *
 *     scores 32 to 128     | help 100 | tea 40 |
 *     scores 2 to 8        | heap 2 | Hello 7 | hello 3 | team 5 |
 *
 * A query reads its prefix in one band after the other, and stops when a band cannot improve its result. In return, a
 * lookup by text searches each band that is in use: about ten for scores from 1 to a million, and at most 128.
 *
 *   I1  A suggestion's band is that of its score, and no two suggestions have the same text.
 *   I2  `bytes` is exact. */
#include "core/types/suggest/suggest.h"

#include "core/value/value.h"

#include <math.h>

/* A band is the upper seven bits of a float's exponent, inverted. The last band also has all negative scores. */
enum { BAND_SHIFT = 24, BAND_LAST = 127 };

static uint8_t band_of(float score) {
    uint32_t bits;
    memcpy(&bits, &score, sizeof bits);
    return (uint8_t)(score > 0 ? BAND_LAST - (bits >> BAND_SHIFT) : BAND_LAST);
}

float suggest_band_score_max(unsigned band) {
    float score;
    memcpy(&score, &(uint32_t){(BAND_LAST + 1 - band) << BAND_SHIFT}, sizeof score);
    return band == 0 ? INFINITY : score;
}

static struct suggest_position position_of(const struct suggestion *s) {
    return (struct suggest_position){s->band, suggest_folded_of(s), suggest_text_of(s)};
}

static int compare_position(const void *wanted, const void *key) {
    const struct suggest_position *position = wanted;
    const struct suggestion *s = suggest_of_item(key);
    if (position->band != s->band)
        return position->band < s->band ? -1 : 1;
    int order = bytes_compare(position->folded, suggest_folded_of(s));
    return order != 0 ? order : bytes_compare(position->text, suggest_text_of(s));
}

static int compare_keys(const void *a, const void *b) {
    struct suggest_position position = position_of(suggest_of_item(a));
    return compare_position(&position, b);
}

static const struct ordset_type ordered_type = {sizeof(void *), sizeof(void *), compare_position,
                                                compare_keys};

struct suggest *suggest_new(void) {
    struct suggest *dictionary = mem_zalloc(sizeof *dictionary);
    ordset_init(&dictionary->ordered, &ordered_type, &dictionary->bytes);
    ordset_use_cow(&dictionary->ordered, &dictionary->cow);
    return dictionary;
}

struct suggestion *suggest_find(const struct suggest *dictionary, const struct suggest_text *text) {
    struct suggest_position position = {0, text->folded, text->given};
    for (struct ordset_iter iter;;) {
        struct suggestion *s = suggest_of_item(ordset_seek_ge(&dictionary->ordered, &position, &iter));
        if (s == NULL || bytes_equal(suggest_text_of(s), text->given))
            return s;
        position.band = MAX_OF(position.band + 1, (unsigned)s->band);
    }
}

/* ---- changes ---- */

static size_t bytes_with_payload(const struct suggestion *s) {
    return mem_usable(s) + (s->payload != NULL ? mem_usable(s->payload) : 0);
}

static void link_suggestion(struct suggest *dictionary, struct suggestion *s) {
    s->band = band_of(s->score); /* I1 */
    struct suggest_position position = position_of(s);
    (void)ordset_add(&dictionary->ordered, &position, &s);
    dictionary->bytes += bytes_with_payload(s); /* I2 */
}

static void unlink_suggestion(struct suggest *dictionary, const struct suggestion *s) {
    struct suggest_position position = position_of(s);
    bool was_present = ordset_remove(&dictionary->ordered, &position, NULL);
    must(was_present);
    dictionary->bytes -= bytes_with_payload(s); /* I2 */
}

static size_t size_of_suggestion(size_t text_len, size_t folded_len) {
    return MAX_OF(sizeof(struct suggestion), offsetof(struct suggestion, data) + text_len + 1 + folded_len);
}

static struct suggestion *new_suggestion(const struct suggest_text *text) {
    size_t folded_len = bytes_equal(text->folded, text->given) ? 0 : text->folded.len;
    struct suggestion *s = mem_zalloc(size_of_suggestion(text->given.len, folded_len));
    s->text_len = (uint16_t)text->given.len;
    s->folded_len = (uint16_t)folded_len;
    s->character_count = (uint8_t)text->character_count;
    memcpy(s->data, text->given.ptr, s->text_len);
    memcpy(s->data + s->text_len + 1, text->folded.ptr, folded_len);
    return s;
}

bool suggest_try_new_payload(struct bytes data, struct flat **payload_out) {
    *payload_out = data.len != 0 ? flat_try_new(data.len + 1) : NULL;
    if (*payload_out != NULL)
        memcpy((*payload_out)->data, data.ptr, data.len);
    return data.len == 0 || *payload_out != NULL;
}

static void free_payload(struct suggest *dictionary, const struct suggestion *s) {
    if (s->payload != NULL)
        cow_free(&dictionary->cow, s->payload);
}

void suggest_put(struct suggest *dictionary, const struct suggest_text *text, struct suggest_change change) {
    must(text->given.len != 0);
    struct suggestion *s = suggest_find(dictionary, text);
    if (s != NULL) {
        unlink_suggestion(dictionary, s);
        cow_preserve(&dictionary->cow, s);
    } else {
        s = new_suggestion(text);
        cow_note_new(&dictionary->cow, s);
    }
    float score = change.is_increment ? s->score + change.score : change.score;
    s->score = isnan(score) ? 0 : score;
    if (change.payload != NULL) {
        free_payload(dictionary, s);
        cow_note_new(&dictionary->cow, change.payload);
        s->payload = change.payload;
    }
    link_suggestion(dictionary, s);
}

void suggest_remove(struct suggest *dictionary, struct suggestion *s) {
    unlink_suggestion(dictionary, s);
    free_payload(dictionary, s);
    cow_free(&dictionary->cow, s);
}

/* ---- value_ops ---- */

static bool ops_free_step(void *object, [[maybe_unused]] uint8_t encoding, struct budget *budget) {
    struct suggest *dictionary = object;
    if (cow_abandon(&dictionary->cow))
        return true;
    for (struct suggestion *s; ordset_pop_last(&dictionary->ordered, &s);) {
        mem_free(s->payload);
        mem_free(s);
        if (!budget_spend(budget, 2 * BUDGET_BLOCK_WORK))
            return false;
    }
    mem_free(dictionary);
    return true;
}

static void ops_free(void *object, uint8_t encoding) {
    (void)ops_free_step(object, encoding, BUDGET_UNLIMITED);
}

static size_t ops_bytes(const void *object, [[maybe_unused]] uint8_t encoding) {
    return mem_usable(object) + ((const struct suggest *)object)->bytes;
}

static size_t ops_free_effort(const void *object, [[maybe_unused]] uint8_t encoding) {
    return 1 + ((const struct suggest *)object)->ordered.count;
}

static bool defrag_suggestion(void *defrag, void *item) {
    struct suggestion *s = mem_defrag(defrag, suggest_of_item(item));
    s->payload = mem_defrag(defrag, s->payload);
    *(struct suggestion **)item = s;
    return true;
}

static bool ops_defrag(void **object, [[maybe_unused]] uint8_t encoding, struct value_cursor *cursor,
                       struct mem_defrag *defrag) {
    struct suggest *dictionary = *object;
    if (cursor->at[0]++ == 0) {
        dictionary = *object = mem_defrag(defrag, dictionary);
        dictionary->ordered.bytes = &dictionary->bytes;
        ordset_use_cow(&dictionary->ordered, &dictionary->cow);
    }
    return ordset_defrag(&dictionary->ordered, &cursor->at[1], defrag, defrag_suggestion, defrag);
}

static void *ops_dup(const void *object, [[maybe_unused]] uint8_t encoding) {
    const struct suggest *from = object;
    struct suggest *dictionary = suggest_new();
    struct ordset_iter iter;
    for (const void *item = ordset_seek_first(&from->ordered, &iter); item != NULL;
         item = ordset_next(&iter)) {
        const struct suggestion *original = suggest_of_item(item);
        size_t size = size_of_suggestion(original->text_len, original->folded_len);
        struct suggestion *s = memcpy(mem_alloc(size), original, size);
        s->payload = s->payload != NULL ? flat_dup(s->payload) : NULL;
        link_suggestion(dictionary, s);
    }
    return dictionary;
}

static struct cow **ops_cow(void *object, [[maybe_unused]] uint8_t encoding) {
    return &((struct suggest *)object)->cow;
}

static void ops_check(const void *object, [[maybe_unused]] uint8_t encoding) {
    const struct suggest *dictionary = object;
    size_t bytes = ordset_check(&dictionary->ordered);
    struct ordset_iter iter;
    for (const void *item = ordset_seek_first(&dictionary->ordered, &iter); item != NULL;
         item = ordset_next(&iter)) {
        const struct suggestion *s = suggest_of_item(item);
        struct suggest_text text;
        bool is_valid = suggest_text_init(&text, suggest_text_of(s));
        must(is_valid);
        must(s->band == band_of(s->score));         /* I1 */
        must(suggest_find(dictionary, &text) == s); /* I1 */
        bytes += bytes_with_payload(s);
    }
    must(bytes == dictionary->bytes); /* I2 */
}

const struct value_ops suggest_value_ops = {
    .free = ops_free,
    .free_step = ops_free_step,
    .bytes = ops_bytes,
    .free_effort = ops_free_effort,
    .defrag = ops_defrag,
    .dup = ops_dup,
    .cow = ops_cow,
    .check = ops_check,
};
