/* search_describe.h: a schema as the arguments of FT.CREATE, and as FT.INFO shows it. Thread: any. */
#pragma once

#include "core/resp/resp_write.h"
#include "core/search/schema/search_schema.h"

/* Returns the arguments of FT.CREATE, from the index's name on, from which search_schema_new makes an equal schema.
 * Equal schemas have equal arguments. The arguments point into the schema and the arena. */
const struct bytes *search_describe_arguments(const struct search_schema *schema, struct arena *arena,
                                              int *argc_out);

/* Writes the pairs index_name, index_options, index_definition and attributes of FT.INFO. Returns their number. */
size_t search_describe_info(const struct search_schema *schema, struct resp_out *out);

/* Writes the pair stopwords_list of FT.INFO, unless the list is the default one. Returns the number of pairs. */
size_t search_describe_stop_words(const struct search_schema *schema, struct resp_out *out);
