/* search_excerpt.h: shows the text of a field with its matched words in tags (HIGHLIGHT), or only the passages around
 * them (SUMMARIZE). Thread: that of the matcher. */
#pragma once

#include "core/search/index/search_match.h"
#include "core/search/results/search_style.h"

struct search_excerpt_options {
    struct search_match *match; /* search_match_open_words has selected the document */
    const struct search_schema *schema;
    const struct search_field *field; /* whose value the text is; NULL if the schema has none */
    struct search_style style;        /* not plain */
    size_t bytes_max;                 /* for the result and the working memory together */
    struct budget *budget;            /* is charged, but does not stop the work */
};

/* Replaces the contents of `out` by the excerpt of a text of less than 4 GiB. Returns false, with an incomplete result,
 * if that needs more than `bytes_max`. */
bool search_excerpt_write(const struct search_excerpt_options *options, struct bytes text,
                          struct buf *out) ATTR_MUST_USE;
