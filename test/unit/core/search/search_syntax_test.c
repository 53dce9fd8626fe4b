/* Text, definitions and queries. Trees, error texts and the RDB record were compared with those of RediSearch 8.0. */
#include "core/rdb/rdb_module.h"
#include "core/search/query/search_query.h"
#include "core/search/schema/search_describe.h"
#include "core/search/schema/search_rdb.h"

#include <criterion/criterion.h>
#include <stdio.h>

static struct arena arena;
static struct buf said;

/* Empties `said` into a C string. */
static const char *take_said(void) {
    buf_put_char(&said, '\0');
    const char *text = arena_copy(&arena, buf_bytes(&said)).ptr;
    said.len = 0;
    return text;
}

static void expect_said(const char *expected, const char *input) {
    const char *text = take_said();
    cr_expect_str_eq(text, expected, "%.200s gave %.600s, not %s", input, text, expected);
}

static void expect_said_part(const char *part, const char *input) {
    const char *text = take_said();
    cr_expect_not_null(strstr(text, part), "%.200s gave %.600s, without %s", input, text, part);
}

static struct search_args split(const char *line) {
    struct bytes *argv = arena_alloc(&arena, (strlen(line) + 1) * sizeof *argv);
    int argc = 0;
    for (; *line != '\0'; line += strspn(line, " ")) {
        argv[argc] = bytes_of(line, strcspn(line, " "));
        line += argv[argc++].len;
    }
    return (struct search_args){argv, argc, &said};
}

/* `head`, and `count` times `part`, in which "#" is a counter. */
static const char *repeat(const char *head, const char *part, int count) {
    buf_put_bytes(&said, bytes_cstr(head));
    for (int i = 0; i < count; i++)
        for (const char *at = part; *at != '\0'; at++)
            *at == '#' ? buf_printf(&said, "%d", i) : buf_put_char(&said, *at);
    return take_said();
}

/* ---- text ---- */

Test(search_text, splits_and_folds) {
    static const char *const cases[][2] = {
        {"", ""},
        {" Hello,world_1!\nnext\tline", "hello|world_1|next|line|"},
        {"a\\-B c\\ d e\\\\ f\\", "a-b|c d|e\\|f|"},
        {"ÉCOLE Straße İ Ⱥ", "école|straße|i\xcc\x87|ⱥ|"},
        {"\xffX\xc3", "\xffx\xc3|"},
    };
    struct buf scratch = {0};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct bytes rest = bytes_cstr(cases[i][0]), word;
        while ((word = search_text_next_word(&rest, &scratch)).len != 0)
            buf_printf(&said, "%.*s|", SEARCH_SHOWN(word));
        expect_said(cases[i][1], cases[i][0]);
    }
    buf_deinit(&scratch);
}

Test(search_text, stems) {
    static const char *const cases[][3] = {{"English", "running", "run"},
                                           {"german", "häuser", "haus"},
                                           {"english", "\xffrunning", "\xffrunning"}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct search_stemmer *stemmer = search_stemmer_new(search_language_find(bytes_cstr(cases[i][0])));
        buf_put_bytes(&said, search_stemmer_stem(stemmer, bytes_cstr(cases[i][1])));
        expect_said(cases[i][2], cases[i][1]);
        search_stemmer_free(stemmer);
    }
}

Test(search_text, finds_every_default_stop_word) {
    for (size_t i = 0; i < search_stop_words_count(NULL); i++)
        cr_expect(search_stop_words_has(NULL, search_stop_words_get(NULL, i)));
    cr_expect_not(search_stop_words_has(NULL, BYTES_LIT("th")));
    cr_expect_not(search_stop_words_has(NULL, BYTES_NONE));
}

/* ---- definitions ---- */

#define PLAIN "i ON HASH PREFIX 1  LANGUAGE english SCORE 1 SCHEMA "
#define SPACE "TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"

static struct search_schema *define(const char *line) {
    struct search_args args = split(line);
    return search_schema_new(args.at, args.count, &said);
}

static void say_schema(const struct search_schema *schema) {
    int argc;
    const struct bytes *argv = search_describe_arguments(schema, &arena, &argc);
    for (int i = 0; i < argc; i++)
        buf_printf(&said, "%s%.*s", i == 0 ? "" : " ", SEARCH_SHOWN(argv[i]));
}

static void say_found([[maybe_unused]] void *ctx, const struct search_rdb_index *index) {
    say_schema(index->schema);
    for (size_t i = 0; i < index->alias_count; i++)
        buf_printf(&said, " =%.*s", SEARCH_SHOWN(index->aliases[i]));
}

static void say_refused([[maybe_unused]] void *ctx, struct bytes name, struct bytes why) {
    buf_printf(&said, "; %.*s: %.*s", SEARCH_SHOWN(name), SEARCH_SHOWN(why));
}

static bool say_record(struct bytes record) {
    struct rdb_reader r;
    rdb_reader_init(&r, record);
    rdb_reader_byte(&r);
    search_rdb_read(&r, rdb_module_version(rdb_reader_length(&r)),
                    (struct search_rdb_visitor){say_found, say_refused, NULL});
    return !rdb_reader_has_failed(&r);
}

static struct bytes record_of(struct search_rdb_index index) {
    struct buf out = {0};
    struct rdb_writer w;
    rdb_writer_init(&w, &out, false);
    search_rdb_write(&w, &index, 1);
    struct bytes record = arena_copy(&arena, buf_bytes(&out));
    buf_deinit(&out);
    return record;
}

/* Takes the schema. */
static void expect_schema(struct search_schema *schema, const char *expected) {
    cr_assert_not_null(schema, "%s", take_said());
    struct search_schema *copy = search_schema_copy(schema);
    say_schema(schema);
    expect_said(expected, "the schema");
    search_schema_free(schema);
    cr_expect(say_record(record_of((struct search_rdb_index){.schema = copy})));
    expect_said(expected, "the record of its copy");
    search_schema_free(copy);
}

Test(search_schema, keeps_every_option) {
    const char *all =
        "i ON JSON PREFIX 2 a: b: FILTER @n>@n LANGUAGE german SCORE 0.5 SCORE_FIELD $.s TEMPORARY 9 "
        "INDEXALL ENABLE NOFREQS NOOFFSETS NOHL MAXTEXTFIELDS SKIPINITIALSCAN STOPWORDS 2 x y SCHEMA "
        "$.t AS t TEXT WEIGHT 2.5 NOSTEM WITHSUFFIXTRIE INDEXEMPTY INDEXMISSING $.g[*] AS g TAG "
        "CASESENSITIVE $.n AS n NUMERIC SORTABLE UNF NOINDEX "
        "$.f AS f VECTOR FLAT 6 " SPACE " $.v AS v VECTOR HNSW 14 TYPE INT8 DIM 3 DISTANCE_METRIC IP M 5 "
        "EF_CONSTRUCTION 6 EF_RUNTIME 7 EPSILON 0.5 INDEXMISSING";
    expect_schema(define(all), all);
    expect_schema(define("i prefix 0 schema t text sortable weight numeric sortable g tag v vector flat 8 "
                         "block_size 5.0 " SPACE),
                  PLAIN "t AS t TEXT WEIGHT 1 SORTABLE weight AS weight NUMERIC SORTABLE UNF g AS g TAG "
                        "SEPARATOR , v AS v VECTOR FLAT 6 " SPACE);
    expect_schema(define("i PREFIX 1 p STOPWORDS 3 b A a NOFIELDS SCHEMA l GEO"),
                  "i ON HASH PREFIX 1 p LANGUAGE english SCORE 1 NOFIELDS STOPWORDS 2 a b SCHEMA l AS l GEO");
}

Test(search_schema, adds_a_field_named_like_an_option) {
    struct search_schema *schema = define("i SCHEMA t TEXT");
    cr_expect_null(search_schema_extend(schema, split("t TAG").at, 2, &said));
    expect_said("SEARCH_QUERY_BAD Duplicate field in schema - t", "t TAG");
    expect_schema(search_schema_extend(schema, split("weight NUMERIC").at, 2, &said),
                  PLAIN "t AS t TEXT WEIGHT 1 weight AS weight NUMERIC");
    search_schema_free(schema);
}

Test(search_schema, refuses_mistakes) {
    const char *cases[][2] = {
        {"i", "No schema found"},
        {"i SCHEMA", "Fields arguments are missing"},
        {"i x", "Unknown argument `x`"},
        {"i ON x", "Invalid rule type: x"},
        {"i PREFIX 2 a", "Bad arguments for PREFIX: Expected an argument"},
        {"i TEMPORARY 1.5", "Could not convert"},
        {"i SCORE 2", "Invalid score"},
        {"i FILTER ( SCHEMA t TEXT", "SEARCH_"},
        {"i LANGUAGE x", "Invalid language"},
        {"i LANGUAGE chinese", "LANGUAGE chinese is not supported"},
        {"i LANGUAGE_FIELD x", "LANGUAGE_FIELD is not supported"},
        {"i SCHEMA t", "Field `t` does not have a type"},
        {"i SCHEMA t AS", "AS requires an argument"},
        {"i SCHEMA t x", "Invalid field type for field `t`"},
        {"i SCHEMA t TEXT PHONETIC dm:en", "PHONETIC is not supported"},
        {"i SCHEMA t GEOSHAPE", "GEOSHAPE is not supported"},
        {"i SCHEMA t TAG SEPARATOR ab", "single character"},
        {"i SCHEMA t TAG INDEXMISSING NOINDEX", "both"},
        {"i ON JSON SCHEMA $.a TAG $.[ TAG", "Invalid JSONPath '$.['"},
        {"i SCHEMA v VECTOR FLAT 2 DIM 1", "without specifying TYPE"},
        {"i SCHEMA v VECTOR FLAT 2 DIM 0", "FLAT index `DIM`: Value is outside"},
        {"i SCHEMA v VECTOR FLAT 2 M 4", "algorithm FLAT: M"},
        {"i SCHEMA v VECTOR SVS-VAMANA 0", "SVS-VAMANA is not supported"},
        {repeat("i SCHEMA", " f# TEXT", 129), "128 TEXT fields"},
        {repeat("i SCHEMA", " f# GEO", 1025), "1024 fields"},
        {repeat("i", "i", SEARCH_NAME_BYTES_MAX), "65536 bytes"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        cr_expect_null(define(cases[i][0]));
        expect_said_part(cases[i][1], cases[i][0]);
    }
}

Test(search_schema, is_shown_in_both_protocols) {
    static const char *const tags[] = {[2] = "+SEPARATOR\r\n$1\r\n\n\r\n+SORTABLE\r\n*18\r\n",
                                       [3] = "+flags\r\n*1\r\n+SORTABLE\r\n%10\r\n"};
    struct search_schema *schema =
        define("i PREFIX 2 a: b: STOPWORDS 1 X SCHEMA g TAG SEPARATOR \n SORTABLE v VECTOR HNSW 6 " SPACE);
    cr_expect(search_schema_has_prefix_of(schema, BYTES_LIT("b:")));
    cr_expect_not(search_schema_has_prefix_of(schema, BYTES_LIT("b")));
    for (uint8_t proto = 2; proto <= 3; proto++) {
        struct resp_out out;
        resp_out_init(&out, &said, proto);
        cr_expect_eq(search_describe_info(schema, &out), 4);
        expect_said_part(tags[proto], "FT.INFO");
        cr_expect_eq(search_describe_stop_words(schema, &out), 1);
        expect_said("+stopwords_list\r\n*1\r\n$1\r\nx\r\n", "FT.INFO");
    }
    search_schema_free(schema);
}

#define SHOP                                                                                                 \
    "shop ON HASH PREFIX 1 p: FILTER @n>1 LANGUAGE german SCORE 1 STOPWORDS 1 der SCHEMA t AS title TEXT "   \
    "WEIGHT 2 SORTABLE g AS g TAG SEPARATOR | CASESENSITIVE n AS n NUMERIC l AS l GEO v AS v VECTOR HNSW "   \
    "14 TYPE FLOAT16 DIM 3 DISTANCE_METRIC COSINE M 5 EF_CONSTRUCTION 200 EF_RUNTIME 10 EPSILON 0.01 f AS "  \
    "f VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC IP"

Test(search_rdb, agrees_with_a_record_of_redis) {
    char record[1024];
    FILE *file = fopen("test/fuzz/corpus/search/redis-8.0-record", "rb");
    cr_assert_not_null(file);
    size_t len = fread(record, 1, sizeof record, file);
    fclose(file);
    cr_expect(say_record(bytes_of(record, len)));
    expect_said(SHOP " =store; shapes: SEARCH_UNSUPPORTED GEOSHAPE is not supported"
                     "; sounds: SEARCH_UNSUPPORTED PHONETIC is not supported"
                     "; synonyms: SEARCH_UNSUPPORTED FT.SYNUPDATE is not supported"
                     "; payloads: SEARCH_UNSUPPORTED PAYLOAD_FIELD is not supported",
                "the record");

    struct search_schema *shop = define(SHOP);
    struct bytes ours = record_of((struct search_rdb_index){shop, &BYTES_LIT("store"), 1});
    search_schema_free(shop);
    for (size_t at = 0; at < len; at++) {
        cr_assert_not(say_record(bytes_of(record, at)));
        record[at] ^= 0x21;
        say_record(bytes_of(record, len));
        record[at] ^= 0x21;
    }
    record[1 + RDB_MODULE_ID_BYTES + 3] = 1; /* the number of indexes */
    cr_expect_arr_eq(ours.ptr, record, ours.len - 1);
}

/* ---- queries ---- */

static void show_term(const struct search_node *node, struct buf *out) {
    static const char *const patterns[] = {"", "+", "prefix:", "glob:", "fuzzy:"};
    buf_printf(out, "%s%.*s", patterns[node->term.pattern], SEARCH_SHOWN(node->term.text));
}

/* A word is followed by the bits of its fields, unless it is searched in all four. */
static void show_node(const struct search_node *node, struct buf *out) {
    static const char *const kinds[] = {"none", "all",   "and", "or",     "not",     "optional", "",
                                        "tag",  "range", "geo", "vector", "missing", "keys"};
    buf_printf(out, "%s", kinds[node->kind]);
    if (node->kind == SEARCH_NODE_WORD) {
        show_term(node, out);
        if (node->term.fields.bits[0] != 15)
            buf_printf(out, "@%u", (unsigned)node->term.fields.bits[0]);
    } else if (node->kind == SEARCH_NODE_TAG) {
        buf_put_char(out, '{');
        show_term(node, out);
        buf_put_char(out, '}');
    } else if (node->kind == SEARCH_NODE_RANGE) {
        buf_printf(out, "[%.17g,%.17g]", node->range.min, node->range.max);
    } else if (node->kind == SEARCH_NODE_GEO) {
        buf_printf(out, "[%g,%g,%g]", node->circle.centre.lon, node->circle.centre.lat, node->circle.radius);
    } else if (node->kind == SEARCH_NODE_AND && (node->phrase.slop >= 0 || node->phrase.is_in_order)) {
        buf_printf(out, "%c%d", node->phrase.is_in_order ? '<' : '~', node->phrase.slop);
    }
    for (const struct search_node *child = node->first_child; child != NULL; child = child->next_sibling) {
        buf_put_char(out, child == node->first_child ? '(' : ' ');
        show_node(child, out);
    }
    if (node->first_child != NULL)
        buf_put_char(out, ')');
    if (node->weight != 1)
        buf_printf(out, "^%g", node->weight);
}

static void say_query(const char *text, unsigned dialect, const char *more) {
    struct search_schema *schema =
        define("i SCHEMA t TEXT u TEXT e TEXT INDEXEMPTY INDEXMISSING s TEXT NOSTEM g TAG c TAG "
               "CASESENSITIVE INDEXEMPTY "
               "a-b TAG NOINDEX n NUMERIC l GEO v VECTOR HNSW 6 " SPACE " f VECTOR FLAT 6 " SPACE);
    struct search_args args = split(repeat("PARAMS 6 k 3 b abcd p A\\-b ", more, more != NULL));
    struct search_query_options options;
    search_query_options_init(&options, dialect);
    int taken = 1;
    for (int at = 0; at < args.count && taken > 0; at += taken)
        taken = search_query_options_add(&options, args.at + at, args.count - at, &said);
    const struct search_query *query =
        taken > 0 ? search_query_parse(bytes_cstr(text), schema, &options, &arena, &said) : NULL;
    search_schema_free(schema);
    if (query == NULL)
        return;
    show_node(query->root, &said);
    for (unsigned i = 0; i < query->vector_count; i++) {
        const struct search_vector_query *vector = &query->vectors[i];
        buf_printf(&said, "; %.*s ", SEARCH_SHOWN(vector->distance_name));
        if (query->has_knn && i == query->vector_count - 1)
            buf_printf(&said, "k=%u ef=%u%s", (unsigned)vector->count, vector->ef_runtime,
                       vector->is_exact ? " exact" : "");
        else
            buf_printf(&said, "radius=%g epsilon=%g", vector->radius, vector->epsilon);
    }
}

Test(search_query, dialects_differ) {
    static const char *const cases[][3] = {
        {"-x y", "not(and(x y))", "and(not(x) y)"},
        {"-x -y", "and(not(x) not(y))", "and(not(x) not(y))"},
        {"-x yy*", "not(and(x prefix:yy))", "not(and(x prefix:yy))"},
        {"~x|y", "optional(or(x y))", "or(optional(x) y)"},
        {"x 1|y z", "or(and(x 1) and(y z))", "or(and(x 1) and(y z))"},
        {"w|x|y z @t:q", "and(or(w x and(y z)) q@1)", "and(or(w x and(y z)) q@1)"},
        {"(x) y|z", "and(x or(y z))", "or(and(x y) z)"},
        {"@t:x y|z", "or(and(x@1 y@1) z@1)", "or(and(x@1 y) z)"},
        {"@t:x yy*", "and(x@1 prefix:yy)", "and(x@1 prefix:yy@1)"},
        {"@t:x=>{} yy*", "and(x@1 prefix:yy)", "and(x@1 prefix:yy)"},
        {"x y=>{$weight:2}", "and(x y)^2", "and(x y^2)"},
        {"\"x of y\" z", "and(and<0(x y) z)", "and(and<0(x y) z)"},
        {"'x y'", "and(x y)", "and<0(x y)"},
        {"x @no:{y}", "x", "SEARCH_SYNTAX Unknown field at offset 2 near no"},
        {"@g:x", "none", "SEARCH_SYNTAX Expected a TEXT field at offset 0 near g"},
        {"@t:(@u:x)", "none", "SEARCH_SYNTAX Syntax error at offset 4 near u"},
        {"$k", "SEARCH_SYNTAX Syntax error at offset 0 near k", "3"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        for (unsigned dialect = 1; dialect <= 2; dialect++) {
            say_query(cases[i][0], dialect, "VERBATIM");
            expect_said(cases[i][dialect], cases[i][0]);
        }
    }
}

Test(search_query, builds_trees) {
    const char *cases[][3] = {
        {"", "none"},
        {"((*))", "all"},
        {"-the", "none"},
        {"the", "+the", "NOSTOPWORDS LANGUAGE german"},
        {"Éa|the 1.5e3 $p \"x\" @s:y -info", "or(+éa and(1.5e3 +a-b x y@8 not(+info)))"},
        {"@t|e:\"\" ismissing(@e)", "and(@5 missing)"},
        {"x* *$p *\"a*\"* w'A?[\\*'", "and(none glob:*a-b glob:*a\\** glob:a?\\[\\*)"},
        {"@g:{ Lord  of x | \"a|b\" | x\\.y* }", "or(tag{lord of x} tag{a|b} tag{prefix:x.y})"},
        {"@c:{A B|$p|''} @a\\-b:{x}", "and(or(tag{A B} tag{A-b} tag{}) none)"},
        {"@n:[(1 +inf] @n:[-$k] @n:[(inf inf]", "and(range[1.0000000000000002,inf] range[-3,-3] none)"},
        {"(@n!=$k) @n <= 2 @n>1", "and(not(range[3,3]) range[-inf,2] range[1.0000000000000002,inf])"},
        {"@l:[1 -2 $k KM]", "geo[1,-2,3000]"},
        {"(x y)=>{$slop:1; $inorder:true;} z", "and(and<1(+x +y) +z)"},
        {"x (y z)", "and<2(+x@2 +y@2 +z@2)", "SLOP 2 INORDER INFIELDS 2 u no"},
        {"x", "and(keys range[1,2] geo[1,2,3] +x)", "FILTER n 1 2 GEOFILTER l 1 2 3 m INKEYS 1 k"},
        {"*=>[KNN $k @v $b]", "all; __v_score k=3 ef=10"},
        {"x=>[KNN 1 @v $b EF_RUNTIME 5 BATCH_SIZE 2 AS D]=>{$shard_k_ratio:1}", "+x; D k=1 ef=5"},
        {"@v:[VECTOR_RANGE .5 $b]=>{$epsilon:2;$yield_distance_as:d}=>[KNN 1 @f $b HYBRID_POLICY ADHOC_BF]",
         "vector; d radius=0.5 epsilon=2; __f_score k=1 ef=10 exact"},
        {repeat(repeat(repeat("", "(", 500), "x", 1), ")", 500), "+x"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        say_query(cases[i][0], 2, cases[i][2]);
        expect_said(cases[i][1], cases[i][0]);
    }
}

Test(search_query, refuses_mistakes) {
    const char *cases[][3] = {
        {"foo)", "Syntax error at offset 3 near foo"},
        {"(foo", "Syntax error at offset 1 near foo"},
        {"@g:{a-b}", "Syntax error at offset 5 near a"},
        {"* x", "Syntax error at offset 2 near x"},
        {"%%x%", "Syntax error"},
        {"@l:[WITHIN $p]", "SEARCH_UNSUPPORTED GEOSHAPE"},
        {"x", "DIALECT requires", "DIALECT 0"},
        {"x", "Multiple PARAMS", "PARAMS 2 a b"},
        {"x", "FILTER requires 3", "FILTER n 1"},
        {"x", "not a numeric field", "FILTER t 1 2"},
        {"$no", "Parameter not found `no`"},
        {"@g:{''}", "INDEXEMPTY"},
        {"@t:''", "INDEXEMPTY"},
        {"ismissing(@t)", "INDEXMISSING"},
        {"@n:[2 1]", "(min > max)"},
        {"@n:[1 $b]", "Bad upper range: abcd"},
        {"@l:[1 2 3 x]", "Invalid GeoFilter unit"},
        {"x=>{$weight:-1}", "Invalid value (-1) for `weight`"},
        {"x=>{$epsilon:1}", "Invalid attribute epsilon"},
        {"*=>[KNN 1 @v $b]", "Syntax error at offset 1", "DIALECT 1"},
        {"*=>[KNN 1 @v $k]", "blob size (1)"},
        {"*=>[KNN 1 @f $b EF_RUNTIME 1]", "Invalid option"},
        {"*=>[KNN 1 @v $b AS n]", "already exists in schema"},
        {"@v:[VECTOR_RANGE -1 $b]", "negative radius"},
        {repeat("", "(", 100000), "levels of nesting"},
        {repeat(repeat("", "-", SEARCH_QUERY_DEPTH_MAX), "x", 1), "levels of operators"},
        {repeat("", "1 ", SEARCH_QUERY_NODES_MAX), "terms and operators"},
        {repeat("*", "x", SEARCH_QUERY_PATTERN_BYTES_MAX + 1), "bytes in a pattern"},
        {repeat("", "@v:[VECTOR_RANGE 1 $b]", SEARCH_QUERY_VECTORS_MAX + 1), "64 vectors"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        say_query(cases[i][0], 2, cases[i][2]);
        expect_said_part(cases[i][1], cases[i][0]);
    }
}
