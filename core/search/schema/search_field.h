/* search_field.h: the syntax of one field after SCHEMA, and the keywords of index definitions. Thread: any. */
#pragma once

#include "core/search/schema/search_args.h"
#include "core/search/schema/search_schema.h"

/* The keywords for the enumerators of search_schema.h, indexed by enumerator. Each list ends with NULL. */
extern const char *const search_field_kinds[];
extern const char *const search_field_algorithms[]; /* indexed by is_hnsw */
extern const char *const search_field_components[];
extern const char *const search_field_metrics[];

struct search_flag_word {
    const char *word;
    unsigned flag;
    unsigned kinds; /* one bit per search_field_kind that accepts it directly after the type */
};

/* The keywords for the flags of fields and of schemas, in the order of FT.INFO. Each list ends with a NULL word. */
extern const struct search_flag_word search_field_flag_words[];
extern const struct search_flag_word search_schema_flag_words[];

#define SEARCH_EPSILON_DEFAULT 0.01

/* Parses one field from `args`, which must not be empty. The field points into the arguments. Its `path` and
 * `text_number` are left for the caller to set. Fails with false. */
bool search_field_parse(struct search_args *args, bool is_json, struct search_field *field_out);
