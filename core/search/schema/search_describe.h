/* search_describe.h: a schema as the arguments of FT.CREATE, and as FT.INFO shows it. Thread: any. */
#pragma once

#include "core/resp/resp_write.h"
#include "core/search/schema/search_schema.h"

/* Arguments from which search_schema_new makes an equal schema. Equal schemas have equal arguments. They point into the
 * schema and the arena. */
const struct bytes *search_describe_arguments(const struct search_schema *schema, struct arena *arena,
                                              int *argc_out);

/* Each writes pairs of FT.INFO's map, and returns their number. The first writes index_name, index_options,
 * index_definition and attributes; the second stopwords_list, unless the list is the default one. */
size_t search_describe_info(const struct search_schema *schema, struct resp_out *out);
size_t search_describe_stop_words(const struct search_schema *schema, struct resp_out *out);
