/* suggest.h: a dictionary of suggestions: distinct texts, each with a score and an optional payload. As in RediSearch,
 * a dictionary may be empty. Thread: the value's owner. */
#pragma once

#include "core/ds/flat.h"
#include "core/ds/ordset.h"
#include "core/types/suggest/suggest_text.h"

struct suggestion {
    struct flat *payload; /* ends with a NUL that is not a part of it; NULL if there is none */
    float score;          /* never NaN */
    uint16_t text_len;
    uint16_t folded_len; /* 0 if the folded text equals the text */
    uint8_t character_count;
    uint8_t band; /* scores of about the same size share a band; a higher band has lower scores */
    char data[];  /* the text, a NUL, and the folded text */
};

struct suggest {
    struct ordset ordered; /* pointers to the suggestions, in the order of struct suggest_position */
    size_t bytes;          /* of all blocks except this one */
    struct cow *cow;
};

/* A place in a dictionary, whose suggestions are ordered by these fields in turn. */
struct suggest_position {
    unsigned band;
    struct bytes folded, text;
};

/* The suggestion of an item of suggest.ordered, or NULL for NULL. */
static inline struct suggestion *suggest_of_item(const void *item) {
    return item != NULL ? *(struct suggestion *const *)item : NULL;
}

static inline struct bytes suggest_text_of(const struct suggestion *s) {
    return bytes_of(s->data, s->text_len);
}

static inline struct bytes suggest_folded_of(const struct suggestion *s) {
    return s->folded_len == 0 ? suggest_text_of(s) : bytes_of(s->data + s->text_len + 1, s->folded_len);
}

/* A positive number that no score in this band or a higher one exceeds. */
float suggest_band_score_max(unsigned band);

/* Gives an empty dictionary, for an entry of the type VALUE_SUGGEST. */
struct suggest *suggest_new(void);

/* The suggestion with exactly this text, or NULL. It is valid until it is removed or defragmented. */
struct suggestion *suggest_find(const struct suggest *dictionary, const struct suggest_text *text);

/* Gives a payload with a copy of `data`, or NULL if `data` is empty. Returns false if there is no memory. */
bool suggest_try_new_payload(struct bytes data, struct flat **payload_out) ATTR_MUST_USE;

struct suggest_change {
    float score;
    bool is_increment;    /* adds to the present score. A result that is NaN is stored as 0. */
    struct flat *payload; /* taken; NULL keeps the present payload */
};

/* Adds a copy of `text`, which must not be empty, or changes the suggestion that has it. */
void suggest_put(struct suggest *dictionary, const struct suggest_text *text, struct suggest_change change);

/* Removes and frees a suggestion of the dictionary. */
void suggest_remove(struct suggest *dictionary, struct suggestion *s);
