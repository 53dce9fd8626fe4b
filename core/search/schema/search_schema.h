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
    SEARCH_EF_MAX = 1000000,         /* the limit of EF_CONSTRUCTION and EF_RUNTIME */
    SEARCH_CREATOR_BYTES_MAX = 512,  /* of search_schema.creator */
};

enum search_field_kind { SEARCH_TEXT, SEARCH_TAG, SEARCH_NUMERIC, SEARCH_GEO, SEARCH_VECTOR };

enum search_field_flag {
    SEARCH_SORTABLE = 1 << 0,
    SEARCH_UNF = 1 << 1, /* un-normalized form: sorts without converting to lower case */
    SEARCH_NOINDEX = 1 << 2,
    SEARCH_NOSTEM = 1 << 3,
    SEARCH_CASESENSITIVE = 1 << 4,
    SEARCH_INDEXEMPTY = 1 << 5,
    SEARCH_INDEXMISSING = 1 << 6,
    SEARCH_WITHSUFFIXTRIE = 1 << 7, /* accepted, but changes no result */
};

/* The type of a vector's components. RDB files store the numbers of this enum and of enum search_metric. */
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
    uint32_t blob_bytes;      /* of a vector in a hash or a query */
    uint32_t degree;          /* M: the target number of edges per node of the graph */
    uint32_t ef_construction; /* candidates that are kept while a vector enters the graph */
    uint32_t ef_runtime;      /* candidates that KNN keeps, unless the query overrides it */
    double epsilon;           /* a range search explores up to radius * (1 + epsilon) */
};

struct search_field {
    struct bytes name;       /* the name that queries use: AS, or else the identifier */
    struct bytes identifier; /* the field of a hash, or the text of `path` */
    struct json_path *path;  /* NULL for hashes */
    enum search_field_kind kind;
    unsigned flags;       /* enum search_field_flag */
    unsigned text_number; /* TEXT: its position among the TEXT fields */
    double weight;        /* TEXT */
    char separator;       /* TAG: splits a value into tags; 0: the value is one tag */
    struct search_vector_options vector;
};

enum search_schema_flag {
    SEARCH_NOOFFSETS = 1 << 0,
    SEARCH_NOHL = 1 << 1,
    SEARCH_NOFIELDS = 1 << 2,
    SEARCH_NOFREQS = 1 << 3,
    SEARCH_MAXTEXTFIELDS = 1 << 4,
    SEARCH_SKIPINITIALSCAN = 1 << 5,
    SEARCH_INDEXALL = 1 << 6, /* accepted, but changes no result */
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
    struct search_stop_words *stop_words; /* NULL: the default set */
    double score;                         /* SCORE: for a document that has no valid `score_field` */
    struct search_field score_field;      /* SCORE_FIELD; only its identifier and path are set */
    int64_t idle_ms_max;                  /* TEMPORARY; 0: permanent */
    struct bytes creator;     /* the stored form of search_schema_creator; empty for the user `default` */
    struct bytes filter_text; /* empty without FILTER */
    const struct search_expr *filter; /* may be NULL */
    const struct bytes *filter_names; /* the property in each column of the row that `filter` reads */
    unsigned filter_name_count;
    struct arena arena;
};

/* Parses the arguments of FT.CREATE from the index's name on, and copies them. Fails with NULL. */
struct search_schema *search_schema_new(const struct bytes *argv, int argc, struct buf *why);

/* Gives a copy of the schema with more fields. `argv` is what follows SCHEMA ADD in FT.ALTER. Fails with NULL. */
struct search_schema *search_schema_extend(const struct search_schema *schema, const struct bytes *argv,
                                           int argc, struct buf *why);

/* Gives a copy. Any thread may call it, because it does not evaluate the paths. */
struct search_schema *search_schema_copy(const struct search_schema *schema);
void search_schema_free(struct search_schema *schema);

/* The name of the ACL user who has created a TEMPORARY index. Empty if it is not known, and `default` for an index
 * that Redis has created.
 *
 * Redis's formats have no place for the name, so files and replicas get it as `PAYLOAD_FIELD basalt-creator:NAME`.
 * Basalt does not support that option otherwise, and in Redis it names a field that no document has. */
struct bytes search_schema_creator(const struct search_schema *schema);

/* Records a copy of the creator's name. Call it before the schema is first used. A name that is too long is recorded
 * as not known. */
void search_schema_set_creator(struct search_schema *schema, struct bytes name);

/* Compiles a path like json_path_init, but "$name" means "$.name", as in all FT.* commands. Returns false if the
 * text is not a path. Call json_path_deinit in either case. */
bool search_schema_init_path(struct json_path *path, struct bytes text);

/* NULL if no field has that name. */
const struct search_field *search_schema_find_field(const struct search_schema *schema, struct bytes name);

/* True if the key begins with one of the schema's prefixes. */
bool search_schema_has_prefix_of(const struct search_schema *schema, struct bytes key);
