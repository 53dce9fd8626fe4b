/* search_field.h: the syntax of one field after SCHEMA, and the words of definitions. Thread: any. */
#pragma once

#include "core/search/schema/search_args.h"
#include "core/search/schema/search_schema.h"

/* By enumerator; each ends with NULL. */
extern const char *const search_field_kinds[];
extern const char *const search_field_algorithms[]; /* by is_hnsw */
extern const char *const search_field_components[];
extern const char *const search_field_metrics[];

struct search_flag_word {
    const char *word;
    unsigned flag;
    unsigned kinds; /* one bit for each kind of field that takes it directly after its type */
};

/* In the order of FT.INFO; each ends with a NULL word. */
extern const struct search_flag_word search_field_flag_words[];
extern const struct search_flag_word search_schema_flag_words[];

#define SEARCH_EPSILON_DEFAULT 0.01

/* Takes a field from arguments that are not empty, and borrows its texts. Sets neither `path` nor `text_number`. Fails
 * with false. */
bool search_field_parse(struct search_args *args, bool is_json, struct search_field *field_out);
