/* search_schema.h: the definition of an index, as FT.CREATE gives it.
 *
 * A schema is immutable and owns all that it points to. Each shard has its own copy, because evaluating a JSON path is
 * not thread-safe. */
#pragma once

#include "core/search/expr/search_expr.h"
#include "core/search/text/search_text.h"

struct json_path;

enum {
    SEARCH_FIELDS_MAX = 1024,
    SEARCH_TEXT_FIELDS_MAX = 128,
    SEARCH_PREFIXES_MAX = 4096,
    SEARCH_STOP_WORDS_MAX = 1024,
    SEARCH_NAME_BYTES_MAX = 1 << 16, /* of any argument in a definition */
    SEARCH_EF_MAX = 1000000,         /* EF_CONSTRUCTION and EF_RUNTIME */
    SEARCH_CREATOR_BYTES_MAX = 512,  /* of search_schema.creator */
};

enum search_field_kind { SEARCH_TEXT, SEARCH_TAG, SEARCH_NUMERIC, SEARCH_GEO, SEARCH_VECTOR };

enum search_field_flag {
    SEARCH_SORTABLE = 1 << 0,
    SEARCH_UNF = 1 << 1, /* sorted without folding */
    SEARCH_NOINDEX = 1 << 2,
    SEARCH_NOSTEM = 1 << 3,
    SEARCH_CASESENSITIVE = 1 << 4,
    SEARCH_INDEXEMPTY = 1 << 5,
    SEARCH_INDEXMISSING = 1 << 6,
    SEARCH_WITHSUFFIXTRIE = 1 << 7, /* changes no result */
};

/* RDB files hold the values of the next two. */
enum search_component {
    SEARCH_FLOAT32,
    SEARCH_FLOAT64,
    SEARCH_BFLOAT16,
    SEARCH_FLOAT16,
    SEARCH_INT8,
    SEARCH_UINT8,
};

enum search_metric { SEARCH_L2, SEARCH_IP, SEARCH_COSINE };

struct search_vector_options {
    bool is_hnsw; /* else FLAT */
    enum search_component component;
    enum search_metric metric;
    uint32_t dimension;
    uint32_t blob_bytes; /* of a vector in a hash or a query */
    uint32_t degree;     /* M */
    uint32_t ef_construction;
    uint32_t ef_runtime;
    double epsilon;
};

struct search_field {
    struct bytes name;       /* in queries */
    struct bytes identifier; /* the field of a hash, or the text of `path` */
    struct json_path *path;  /* NULL for hashes */
    enum search_field_kind kind;
    unsigned flags;       /* enum search_field_flag */
    unsigned text_number; /* TEXT: its position among the TEXT fields */
    double weight;        /* TEXT */
    char separator;       /* TAG; 0: none */
    struct search_vector_options vector;
};

enum search_schema_flag {
    SEARCH_NOOFFSETS = 1 << 0,
    SEARCH_NOHL = 1 << 1,
    SEARCH_NOFIELDS = 1 << 2,
    SEARCH_NOFREQS = 1 << 3,
    SEARCH_MAXTEXTFIELDS = 1 << 4,
    SEARCH_SKIPINITIALSCAN = 1 << 5,
    SEARCH_INDEXALL = 1 << 6, /* changes no result */
};

struct search_schema {
    struct bytes name;
    bool is_json;
    unsigned flags;               /* enum search_schema_flag */
    const struct bytes *prefixes; /* at least one, which may be empty */
    unsigned prefix_count;
    const struct search_field *fields;
    unsigned field_count;
    unsigned text_field_count;
    const struct search_language *language;
    struct search_stop_words *stop_words;
    double score;                    /* of a document without the next */
    struct search_field score_field; /* only its identifier and path are set */
    int64_t idle_ms_max;             /* TEMPORARY; 0: permanent */
    struct bytes creator;     /* the stored form of search_schema_creator; empty for the user `default` */
    struct bytes filter_text; /* empty without FILTER */
    const struct search_expr *filter; /* may be NULL */
    const struct bytes *filter_names; /* of the columns that it reads */
    unsigned filter_name_count;
    struct arena arena;
};

/* Parses the arguments of FT.CREATE from the index's name on, and copies them. Fails with NULL. */
struct search_schema *search_schema_new(const struct bytes *argv, int argc, struct buf *why);

/* Gives a copy with the fields that follow SCHEMA ADD in FT.ALTER. Fails with NULL. */
struct search_schema *search_schema_extend(const struct search_schema *schema, const struct bytes *argv,
                                           int argc, struct buf *why);

/* Gives a copy. Any thread may call it. */
struct search_schema *search_schema_copy(const struct search_schema *schema);
void search_schema_free(struct search_schema *schema);

/* The name of the ACL user who has created a TEMPORARY index. Empty if it is not known, and `default` for an index that
 * Redis has created.
 *
 * Redis's formats have no place for it, so files and replicas get it as `PAYLOAD_FIELD basalt-creator:NAME`. Basalt
 * does not support that option otherwise, and in Redis it names a field that no document has. */
struct bytes search_schema_creator(const struct search_schema *schema);

/* Copies the name, before the schema is first used. A name that is too long is recorded as not known. */
void search_schema_set_creator(struct search_schema *schema, struct bytes name);

/* As json_path_init, but "$name" means "$.name", as in all FT.* commands. */
bool search_schema_init_path(struct json_path *path, struct bytes text);

/* NULL if no field has that name. */
const struct search_field *search_schema_find_field(const struct search_schema *schema, struct bytes name);

bool search_schema_has_prefix_of(const struct search_schema *schema, struct bytes key);
